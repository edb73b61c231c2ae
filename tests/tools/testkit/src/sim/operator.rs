//! The simulated operators. They run the planner of the real operator on the status that the nodes report.
//!
//! The active operator takes one step at a time. While faults occur, some of its calls time out, some of its requests arrive
//! late, and a second operator acts on an observation that is partly outdated.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_controller::membership::{
    Action, Location, Node as Observed, Observation, Replica, Step, plan_up_to, with_limits,
};
use synod_proto::admin::v1 as wire;
use synod_protocol::Swap;
use synod_replica::Admin;
use synod_types::{Error, Limits, MemberId, Monotonic};

use super::invariants::Check;
use super::node::{Mail, Node, Stage};
use super::world::{Event, GROUP, World, address, member, node_at};

/// Maximum duration of a request. After it, the request is abandoned.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The desired nodes and the pending request.
#[derive(Debug)]
pub(super) struct Operator {
    /// The nodes that must have a member.
    pub(super) desired: BTreeSet<usize>,
    /// The zone of each node. Empty if there are no zones.
    pub(super) zones: Vec<usize>,
    /// The desired limit of the state, while it is lower than that of the plan.
    pub(super) state_bytes: Option<u64>,
    pending: Option<(u64, Monotonic)>,
    /// When the last request arrives. A late request comes from a former operator, and can contradict later ones.
    last_arrival: Monotonic,
    requests: u64,
    /// What the second operator has last seen on each node, and in which process.
    outdated: Vec<(u64, Observed)>,
    /// Number of completed membership changes.
    pub(super) changes: u64,
    /// Whether it has asked a leader to raise the feature level.
    pub(super) has_raised_feature_level: bool,
}

impl Operator {
    pub(super) const fn new(desired: BTreeSet<usize>) -> Self {
        Self {
            desired,
            zones: Vec::new(),
            state_bytes: None,
            pending: None,
            last_arrival: Monotonic::from_nanos(0),
            requests: 0,
            outdated: Vec::new(),
            changes: 0,
            has_raised_feature_level: false,
        }
    }

    pub(super) fn answered(&mut self, request: u64, answer: &Result<u64, Error>) {
        if self.pending.is_some_and(|(pending, _)| pending == request) {
            self.pending = None;
            self.changes += u64::from(answer.is_ok());
        }
    }
}

impl World {
    pub(super) fn run_operator(&mut self) -> Check {
        let at = self.now + self.random.ms(100, 400);
        self.schedule.at(at, Event::Operator);
        self.maintain_nodes()?;
        if !self.faults_ended && self.random.one_in(3) {
            self.run_second_operator();
        }
        let is_late = |(_, sent_at): (u64, Monotonic)| self.now.since(sent_at) > REQUEST_TIMEOUT;
        if self.operator.pending.is_some_and(|pending| !is_late(pending)) {
            return Ok(());
        }
        self.operator.pending = None;
        let nodes = (0..self.nodes.len()).map(|node| self.observe(node)).collect();
        if let Step::Act { action, .. } = self.next_step(&Observation { nodes }) {
            self.try_execute(action);
        }
        Ok(())
    }

    fn next_step(&self, observation: &Observation) -> Step {
        let state_bytes = self.operator.state_bytes.unwrap_or(self.plan.limits.state_bytes);
        let limits = Limits { state_bytes, ..self.plan.limits.clone() };
        with_limits(plan_up_to(observation, None, self.plan.level), observation, &(&limits).into())
    }

    /// Plans with the earlier status of some nodes, and does not wait for the other operator.
    fn run_second_operator(&mut self) {
        let earlier = std::mem::take(&mut self.operator.outdated);
        for node in 0..self.nodes.len() {
            let incarnation = self.nodes[node].incarnation;
            let kept =
                earlier.get(node).filter(|(seen_in, _)| *seen_in == incarnation && self.random.one_in(2));
            let current = self.observe(node);
            let replica = kept.map_or(current.replica, |(_, kept)| kept.replica.clone());
            self.operator.outdated.push((incarnation, Observed { replica, ..current }));
        }
        let nodes = self.operator.outdated.iter().map(|(_, node)| node.clone()).collect();
        // The real operator asks the leader again before it deletes data.
        if let Step::Act { action, .. } = self.next_step(&Observation { nodes })
            && !matches!(action, Action::Discard { .. })
        {
            self.try_execute(action);
        }
    }

    /// Requests the status of a node.
    fn observe(&mut self, node: usize) -> Observed {
        let is_paused = self.nodes[node].paused_until.is_some_and(|until| until > self.now);
        let times_out = is_paused || (!self.faults_ended && self.random.one_in(20));
        Observed {
            name: address(node),
            peer_address: address(node),
            client_address: address(node),
            desired: self.operator.desired.contains(&node),
            location: Location {
                host: Some(address(node)),
                zone: self.operator.zones.get(node).map(usize::to_string),
            },
            replica: if times_out { Replica::Unreachable } else { status(&self.nodes[node]) },
        }
    }

    /// Executes a planned action. `None` if it does not apply.
    fn try_execute(&mut self, action: Action) -> Option<()> {
        let (leader, request) = match action {
            Action::Prepare { nodes } => {
                nodes.iter().filter_map(|node| node_at(node)).for_each(|node| self.prepare(node));
                return Some(());
            }
            Action::Discard { node, .. } => return node_at(&node).map(|node| self.wipe(node)),
            Action::AddLearner { leader, learner } => {
                (leader, Admin::AddLearner(member(node_at(&learner.node)?, learner.id.get())))
            }
            Action::Promote { member, .. } if self.depends_on_damaged_disk(Some(member), None) => {
                return None;
            }
            Action::Remove { member, .. } if self.depends_on_damaged_disk(None, Some(member)) => return None,
            Action::Swap { leader, learner, voter } => {
                let leader =
                    node_at(&leader).filter(|_| !self.depends_on_damaged_disk(Some(learner), Some(voter)))?;
                let swap = Swap { learner, voter };
                self.note(leader, format_args!("receives an operator request: {swap:?}"));
                self.send_operator_mail(leader, |request| Mail::Swap(request, swap));
                return Some(());
            }
            Action::Promote { leader, member } => (leader, Admin::Promote(member)),
            Action::Remove { leader, member } => (leader, Admin::Remove(member)),
            Action::TransferLeadership { leader, to } => (leader, Admin::Transfer(Some(to))),
            Action::RaiseFeatureLevel { leader, level } => (leader, Admin::RaiseFeatureLevel(level)),
            Action::SetLimits { leader, limits } => (leader, Admin::SetLimits((&*limits).into())),
            Action::Bootstrap { .. } | Action::Recover { .. } => return None,
        };
        self.send_admin_request(node_at(&leader)?, request);
        Some(())
    }

    /// Sends an administrative request to a node.
    pub(super) fn send_admin_request(&mut self, leader: usize, step: Admin) {
        self.note(leader, format_args!("receives an operator request: {step:?}"));
        self.operator.has_raised_feature_level |= matches!(step, Admin::RaiseFeatureLevel(_));
        self.send_operator_mail(leader, |request| Mail::Admin(request, step));
    }

    fn send_operator_mail(&mut self, leader: usize, mail: impl FnOnce(u64) -> Mail) {
        self.operator.requests += 1;
        let request = self.operator.requests;
        self.operator.pending = Some((request, self.now));
        let (incarnation, mail) = (Some(self.nodes[leader].incarnation), mail(request));
        let is_late = !self.faults_ended && self.random.one_in(8);
        let delay = if is_late { self.random.ms(0, 10_000) } else { self.network.delay() };
        let at = self.now + delay;
        self.operator.last_arrival = at.max(self.operator.last_arrival);
        self.schedule.at(at, Event::Arrival { node: leader, incarnation, mail });
    }

    /// Gives a new identity to a node that has none.
    fn prepare(&mut self, node: usize) {
        if !matches!(self.nodes[node].stage, Stage::Uninitialized) {
            return;
        }
        match self.nodes[node].replica_dir.prepare(
            &address(node),
            GROUP,
            self.plan.partition,
            &mut self.random,
        ) {
            Ok(identity) => {
                self.note(node, format_args!("is prepared as member {}", identity.member));
                self.nodes[node].stage = Stage::Waiting(identity);
            }
            Err(_) => self.nodes[node].has_disk_error = true,
        }
        self.cut_power_if_off(node);
    }

    /// Whether a request is pending.
    pub(super) fn is_changing_members(&self) -> bool {
        self.operator.pending.is_some() || self.operator.last_arrival >= self.now
    }

    /// Whether an election after a change would need a replica with damaged data. No operator can know that, so
    /// such a run would have more faults than a partition tolerates.
    fn depends_on_damaged_disk(&self, promoted: Option<MemberId>, removed: Option<MemberId>) -> bool {
        let mut voters: BTreeSet<MemberId> = self.checker.membership().voters.iter().copied().collect();
        voters.extend(promoted);
        voters.retain(|voter| Some(*voter) != removed);
        let votes = |node: &&Node| node.working().is_some_and(|process| voters.contains(&process.member));
        let whole = self.nodes.iter().filter(votes).filter(|node| !node.is_damaged).count();
        // A replica that has just stopped can still count as running in an observation.
        let is_damaged_voter =
            |node: &Node| node.is_damaged && node.data_of.is_some_and(|member| voters.contains(&member));
        self.nodes.iter().any(is_damaged_voter) && whole < self.checker.election_quorum(voters.len())
    }

    /// The leader with the highest term that is currently visible.
    pub(super) fn leader(&self) -> Option<usize> {
        let leads = |node: &usize| {
            let leadership = self.nodes[*node].working()?.replica.leadership();
            (leadership.role == synod_protocol::Role::Leader).then_some((leadership.term, *node))
        };
        (0..self.nodes.len()).filter_map(|node| leads(&node)).max().map(|(_, node)| node)
    }
}

/// The replica on a node, as the node reports it.
fn status(node: &Node) -> Replica {
    match &node.stage {
        Stage::Down => Replica::Unreachable,
        Stage::Uninitialized => Replica::Uninitialized,
        Stage::Waiting(identity) => Replica::Waiting {
            member: identity.member,
            problem: String::new(),
            supported_level: Default::default(),
        },
        Stage::Running(process) if process.failed.is_none() => {
            let swap = process.replica.current_swap();
            let swap =
                swap.map(|it| wire::MemberSwap { learner_id: it.learner.get(), voter_id: it.voter.get() });
            let unfit_cause = process.replica.unfit().map_or(0, |it| it.to_wire() as i32);
            let base = wire::Replica { swap, unfit_cause, ..Default::default() };
            Replica::from(&synod_node::running_replica(base, &process.replica.status()))
        }
        Stage::Running(_) | Stage::Failed => {
            Replica::Failed { member: node.member(), problem: String::new(), is_damaged: node.is_damaged }
        }
    }
}
