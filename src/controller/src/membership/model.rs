//! Random tests of the planner with a small model of a partition.
//!
//! Hosts crash, lose their data, fill their disks, and are scaled and moved in any order. As long as a majority keeps its data, the planner must
//! restore the partition. It must bootstrap the partition only once, and every membership change must be committable at
//! once.
//!
//! Two operators plan at the same time, as during a leader change of the operator. Each can plan from an old observation.
//! Nodes check each request as in the product, and reject it if it no longer applies.
//!
//! The model of consensus is simple: an entry is committed when a majority of the voters has it. For a membership
//! change, these are the voters after the change. If a majority is up, the voter with the most entries is the leader.

mod zones;

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use synod_effort::by_effort;
use synod_types::{FeatureLevel, Limits, LogIndex, MemberId, Term};

use super::observation::{Location, Member, Node, Observation, Replica, Role, Running, Stall};
use super::plan::{Action, Step, can_decommission, plan};
use super::scenario::majority_of;
use super::{BootstrapConfiguration, CAUGHT_UP_ENTRIES};

/// The number of entries per write. A member that lacks two writes has not caught up.
const WRITE: u64 = CAUGHT_UP_ENTRIES / 2 + 1;

/// The number of operators that plan concurrently.
const OPERATORS: usize = 2;

const ZONES: usize = 3;

#[derive(Clone, Debug)]
enum Event {
    Crash(usize),
    Restart(usize),
    Wipe(usize),
    /// The replica stops until its data is discarded, or the user frees space.
    Fill(usize),
    Scale(usize),
    /// Desires new hosts, of which the first one is in this zone.
    Move(usize),
    /// Desires the hosts before the last move, if they still exist.
    MoveBack,
    CrashZone(usize),
    /// Commits a write on as few voters as possible, starting with this one.
    Write(usize),
    CatchUp(usize),
    /// One of the operators observes the partition, for its next plan.
    Observe(usize),
    /// One of the operators plans a step and executes it. If interrupted, only on one node.
    Plan {
        operator: usize,
        interrupted: bool,
    },
    /// Removes a node that can be decommissioned.
    Decommission(usize),
}

fn event() -> impl Strategy<Value = Event> {
    let node = 0..8_usize;
    prop_oneof![
        2 => node.clone().prop_map(Event::Crash),
        3 => node.clone().prop_map(Event::Restart),
        2 => node.clone().prop_map(Event::Wipe),
        2 => node.clone().prop_map(Event::Fill),
        1 => prop_oneof![Just(1), Just(3), Just(5)].prop_map(Event::Scale),
        1 => prop_oneof![(0..ZONES).prop_map(Event::Move), Just(Event::MoveBack), (0..ZONES).prop_map(Event::CrashZone)],
        3 => node.clone().prop_map(Event::Write),
        3 => node.clone().prop_map(Event::CatchUp),
        2 => (0..OPERATORS).prop_map(Event::Observe),
        8 => (0..OPERATORS, any::<bool>())
            .prop_map(|(operator, interrupted)| Event::Plan { operator, interrupted }),
        2 => node.prop_map(Event::Decommission),
    ]
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Disk {
    Uninitialized,
    Waiting(MemberId),
    Data { id: MemberId, applied: u64 },
}

#[derive(Debug)]
struct Host {
    is_up: bool,
    /// The member that has stopped because the disk is full.
    filled: Option<MemberId>,
    desired: bool,
    zone: usize,
    disk: Disk,
}

impl Host {
    fn is_full(&self) -> bool {
        matches!(self.disk, Disk::Data { id, .. } if self.filled == Some(id))
    }

    fn works(&self) -> bool {
        self.is_up && !self.is_full()
    }
}

/// The membership from one log entry on.
#[derive(Clone, Debug, Default)]
struct Config {
    from: u64,
    voters: BTreeSet<MemberId>,
    learners: BTreeSet<MemberId>,
}

#[derive(Debug, Default)]
struct Model {
    hosts: BTreeMap<String, Host>,
    configs: Vec<Config>,
    commit: u64,
    /// The current or last leader.
    last_leader: Option<MemberId>,
    bootstrap_configuration: Option<BootstrapConfiguration>,
    /// The last observation of each operator, and the bootstrap configuration at that time.
    observations: [Option<(Observation, Option<BootstrapConfiguration>)>; OPERATORS],
    node_names: BTreeMap<MemberId, String>,
    last_id: u64,
    last_name: usize,
    level: FeatureLevel,
    /// The zone of the first desired host. The others follow in turn.
    first_zone: usize,
    /// The desired hosts before the last move.
    left: Vec<String>,
}

impl Model {
    fn new(size: usize, level: u32) -> Self {
        let mut model = Self { level: FeatureLevel(level), ..Self::default() };
        model.scale(size);
        model
    }

    fn scale(&mut self, size: usize) {
        let desired = self.hosts.values().filter(|host| host.desired).count();
        for host in self.hosts.values_mut().filter(|host| host.desired).skip(size) {
            host.desired = false;
        }
        for place in desired..size {
            let zone = (self.first_zone + place) % ZONES;
            self.last_name += 1;
            let host = Host { is_up: true, filled: None, desired: true, zone, disk: Disk::Uninitialized };
            self.hosts.insert(format!("n{:04}", self.last_name), host);
        }
    }

    fn desire(&mut self, names: &[String]) {
        self.left =
            self.hosts.iter().filter(|(_, host)| host.desired).map(|(name, _)| name.clone()).collect();
        self.hosts.iter_mut().for_each(|(name, host)| host.desired = names.contains(name));
    }

    fn name(&self, number: usize) -> String {
        self.hosts.keys().nth(number % self.hosts.len()).unwrap().clone()
    }

    fn pick(&mut self, number: usize) -> &mut Host {
        self.hosts.get_mut(&self.name(number)).unwrap()
    }

    fn host_of(&self, member: MemberId) -> Option<&Host> {
        let host = self.hosts.get(self.node_names.get(&member)?)?;
        matches!(host.disk, Disk::Data { id, .. } | Disk::Waiting(id) if id == member).then_some(host)
    }

    fn applied(&self, member: MemberId) -> Option<u64> {
        match self.host_of(member)?.disk {
            Disk::Data { applied, .. } => Some(applied),
            _ => None,
        }
    }

    /// The members of a set that are running and have data.
    fn running_members(&self, members: &BTreeSet<MemberId>) -> Vec<MemberId> {
        let works = |id: &&MemberId| self.applied(**id).is_some() && self.host_of(**id).unwrap().works();
        members.iter().filter(works).copied().collect()
    }

    fn leader(&self) -> Option<MemberId> {
        let config = self.configs.last()?;
        let running = self.running_members(&config.voters);
        let order = |id: &MemberId| (self.applied(*id), self.last_leader == Some(*id));
        let leader = running.iter().copied().max_by_key(order)?;
        let elected = running.len() >= majority_of(config.voters.len());
        if elected {
            assert_eq!(self.applied(leader), Some(self.commit), "acknowledged entries are lost: {self:#?}");
        }
        elected.then_some(leader)
    }

    fn set_applied(&mut self, member: MemberId, applied: u64) {
        let name = self.node_names[&member].clone();
        self.hosts.get_mut(&name).unwrap().disk = Disk::Data { id: member, applied };
    }

    /// Commits entries on as few voters as possible: the leader, then those from `first` on.
    fn commit(&mut self, leader: MemberId, entries: u64, first: usize) {
        self.commit += entries;
        let voters = self.configs.last().unwrap().voters.clone();
        let mut running = self.running_members(&voters);
        let needed = majority_of(voters.len());
        let shift = first % running.len();
        running.rotate_left(shift);
        running.retain(|id| *id != leader);
        running.insert(0, leader);
        for member in running.into_iter().take(needed) {
            self.set_applied(member, self.commit);
        }
    }

    /// Whether a majority keeps its data without this host.
    fn can_lose(&self, name: &str) -> bool {
        let initial_members = self.bootstrap_configuration.iter().flat_map(|bootstrap_configuration| {
            bootstrap_configuration.initial_members.iter().map(|first| first.id)
        });
        let voters =
            self.configs.last().map_or_else(|| initial_members.collect(), |config| config.voters.clone());
        let keeps = |id: &&MemberId| self.node_names[*id] != name && self.host_of(**id).is_some();
        voters.is_empty() || voters.iter().filter(keeps).count() >= majority_of(voters.len())
    }

    /// What an operator bases a plan on.
    fn look(&self) -> (Observation, Option<BootstrapConfiguration>) {
        (self.observe(), self.bootstrap_configuration.clone())
    }

    fn apply(&mut self, event: &Event) {
        match event {
            Event::Crash(number) => self.pick(*number).is_up = false,
            Event::Restart(number) => self.pick(*number).is_up = true,
            Event::Wipe(number) => {
                let name = self.name(*number);
                if self.can_lose(&name) {
                    self.hosts.get_mut(&name).unwrap().disk = Disk::Uninitialized;
                    if self.bootstrap_configuration.is_none() {
                        // A majority of the initial members must keep its data from the moment that they are chosen.
                        self.observations = Default::default();
                    }
                }
            }
            Event::Fill(number) => {
                let host = self.pick(*number);
                if let Disk::Data { id, .. } = host.disk {
                    host.filled = Some(id);
                }
            }
            Event::Scale(size) => self.scale(*size),
            Event::Move(zone) => {
                self.desire(&[]);
                self.first_zone = *zone;
                self.scale(self.left.len());
            }
            Event::MoveBack => {
                if !self.left.is_empty() && self.left.iter().all(|name| self.hosts.contains_key(name)) {
                    self.first_zone = self.hosts[&self.left[0]].zone;
                    self.desire(&self.left.clone());
                }
            }
            Event::CrashZone(zone) => {
                self.hosts.values_mut().for_each(|host| host.is_up &= host.zone != *zone)
            }
            Event::Write(first) => {
                if let Some(leader) = self.leader() {
                    self.commit(leader, WRITE, *first);
                }
            }
            Event::CatchUp(number) => self.catch_up(&self.name(*number)),
            Event::Observe(operator) => self.observations[*operator] = Some(self.look()),
            Event::Plan { operator, interrupted } => {
                let before = self.observations[*operator].take();
                let (observation, configuration) = before.unwrap_or_else(|| self.look());
                self.carry_out(plan(&observation, configuration.as_ref()), *interrupted);
            }
            Event::Decommission(number) => self.decommission(&self.name(*number)),
        }
    }

    /// A member that the leader can reach receives all missing entries, from the log or as a snapshot.
    fn catch_up(&mut self, name: &str) {
        let Some(config) = self.configs.last().filter(|_| self.leader().is_some()) else { return };
        let host = &self.hosts[name];
        if let Disk::Waiting(id) | Disk::Data { id, .. } = host.disk
            && host.works()
            && (config.voters.contains(&id) || config.learners.contains(&id))
        {
            self.set_applied(id, self.commit);
        }
    }

    fn decommission(&mut self, name: &str) {
        if !self.hosts[name].desired
            && can_decommission(&self.observe(), self.bootstrap_configuration.as_ref(), name)
        {
            self.hosts.remove(name);
        }
    }

    fn observe(&self) -> Observation {
        let leader = self.leader();
        let nodes = self.hosts.iter().map(|(name, host)| Node {
            name: name.clone(),
            peer_address: format!("{name}:2"),
            client_address: format!("{name}:1"),
            desired: host.desired,
            location: Location { host: Some(name.clone()), zone: Some(host.zone.to_string()) },
            replica: match host.disk {
                _ if !host.is_up => Replica::Unreachable,
                Disk::Uninitialized => Replica::Uninitialized,
                Disk::Waiting(id) => Replica::Waiting {
                    member: id,
                    problem: String::new(),
                    supported_level: Default::default(),
                },
                Disk::Data { id, .. } if host.is_full() => {
                    Replica::Stalled { member: Some(id), problem: String::new(), cause: Stall::DiskStaysFull }
                }
                Disk::Data { id, applied } => Replica::Running(self.running(id, applied, leader)),
            },
        });
        Observation { nodes: nodes.collect() }
    }

    fn running(&self, id: MemberId, applied: u64, leader: Option<MemberId>) -> Running {
        let config = self.configs.iter().rfind(|config| config.from <= applied).unwrap();
        let member = |id: &MemberId| Member {
            id: *id,
            node: self.node_names[id].clone(),
            client_address: String::new(),
            votes: config.voters.contains(id),
            matched: LogIndex(self.applied(*id).unwrap_or(0)),
            active: self.host_of(*id).is_some_and(Host::works),
        };
        Running {
            member: id,
            role: if leader == Some(id) { Role::Leader } else { Role::Follower },
            term: Term(1),
            leader: leader.filter(|_| applied > 1),
            applied: LogIndex(applied),
            commit: LogIndex(applied),
            members: config.voters.union(&config.learners).map(member).collect(),
            feature_level: self.level,
            ..Running::default()
        }
    }

    fn carry_out(&mut self, step: Step, interrupted: bool) {
        let node_limit = if interrupted { 1 } else { usize::MAX };
        match step {
            Step::Nothing | Step::Wait(_) | Step::Stuck { .. } | Step::Restore(_) => {}
            Step::Bootstrap { initial_members } => {
                // The API server accepts the configuration only once.
                self.bootstrap_configuration.get_or_insert_with(|| {
                    BootstrapConfiguration::new(initial_members, 1, &Limits::default(), 0).unwrap()
                });
            }
            Step::Act { action: Action::Prepare { nodes }, .. } => {
                for name in nodes.iter().take(node_limit) {
                    let Some(host) = self.hosts.get_mut(name).filter(|host| host.is_up) else { continue };
                    if host.disk == Disk::Uninitialized {
                        self.last_id += 1;
                        let id = MemberId(self.last_id);
                        self.node_names.insert(id, name.clone());
                        host.disk = Disk::Waiting(id);
                    }
                }
            }
            Step::Act { action: Action::Bootstrap { nodes, bootstrap_configuration }, .. } => {
                self.bootstrap(nodes.iter().take(node_limit), &bootstrap_configuration);
            }
            Step::Act { action: Action::Discard { leader, node, member, .. }, .. } => {
                // The operator asks the leader again, and the node compares the member ID.
                let newest = self.configs.last().unwrap();
                let is_member = newest.voters.contains(&member) || newest.learners.contains(&member);
                let confirms = !is_member && self.leader().is_some_and(|id| self.node_names[&id] == leader);
                if let Some(host) = self.hosts.get_mut(&node).filter(|host| host.is_up && confirms)
                    && matches!(host.disk, Disk::Data { id, .. } if id == member)
                {
                    host.disk = Disk::Uninitialized;
                }
            }
            Step::Act { action, reason } if self.accepts(&action) => self.change(&action, &reason),
            Step::Act { .. } => {}
        }
    }

    fn bootstrap<'a>(
        &mut self,
        nodes: impl Iterator<Item = &'a String>,
        bootstrap_configuration: &BootstrapConfiguration,
    ) {
        assert_eq!(Some(bootstrap_configuration), self.bootstrap_configuration.as_ref());
        let voters: BTreeSet<_> =
            bootstrap_configuration.initial_members.iter().map(|new_member| new_member.id).collect();
        let is_up = |name: &&String| self.hosts.get(*name).is_some_and(|host| host.is_up);
        let nodes: Vec<_> = nodes.filter(is_up).collect();
        if self.configs.is_empty() && !nodes.is_empty() {
            self.configs.push(Config { from: 1, voters: voters.clone(), learners: BTreeSet::new() });
            self.commit = 1;
        }
        for name in nodes {
            if let Some(host) = self.hosts.get_mut(name)
                && let Disk::Waiting(id) = host.disk
                && voters.contains(&id)
            {
                host.disk = Disk::Data { id, applied: 1 };
            }
        }
    }

    /// Whether the leader accepts a membership change (`synod_replica`).
    fn accepts(&self, action: &Action) -> bool {
        let (Action::AddLearner { leader: node, .. }
        | Action::Promote { leader: node, .. }
        | Action::Swap { leader: node, .. }
        | Action::Remove { leader: node, .. }
        | Action::TransferLeadership { leader: node, .. }) = action
        else {
            return false;
        };
        let Some(leader) = self.leader().filter(|id| self.node_names[id] == *node) else { return false };
        let config = &self.configs[self.configs.len() - 1];
        let is_up = |id: &MemberId| self.host_of(*id).is_some_and(Host::works);
        let has_caught_up = |id: &MemberId| {
            is_up(id) && self.applied(*id).is_some_and(|applied| applied + CAUGHT_UP_ENTRIES >= self.commit)
        };
        match action {
            Action::AddLearner { learner, .. } => {
                config.voters.union(&config.learners).all(|id| *id != learner.id)
            }
            Action::Promote { member, .. } => config.learners.contains(member) && has_caught_up(member),
            Action::Swap { learner, voter, .. } => {
                let others = config.voters.iter().filter(|other| *other != voter && has_caught_up(other));
                config.learners.contains(learner)
                    && has_caught_up(learner)
                    && config.voters.contains(voter)
                    && *voter != leader
                    && others.count() + 1 >= majority_of(config.voters.len())
            }
            Action::Remove { member, .. } if config.voters.contains(member) => {
                let others = || config.voters.iter().filter(|voter| *voter != member);
                let available = others().filter(|voter| has_caught_up(voter)).count();
                *member != leader && available >= majority_of(others().count())
            }
            Action::Remove { member, .. } => config.learners.contains(member),
            Action::TransferLeadership { to, .. } => config.voters.contains(to) && has_caught_up(to),
            _ => false,
        }
    }

    /// Executes a membership change. It must be possible to commit the change at once; otherwise it must not be
    /// planned.
    fn change(&mut self, action: &Action, reason: &str) {
        let leader = self.leader().expect("the partition must have a leader");
        let old = self.configs.last().unwrap().clone();
        let mut new = Config { from: self.commit + 1, ..old.clone() };
        match action {
            Action::AddLearner { learner, .. } => assert!(new.learners.insert(learner.id)),
            Action::Promote { member, .. } => {
                assert!(new.learners.remove(member) && new.voters.insert(*member));
            }
            Action::Swap { learner, voter, .. } => {
                assert!(self.level >= FeatureLevel::OLDEST_SERVED);
                assert!(
                    new.learners.remove(learner) && new.voters.insert(*learner) && new.voters.remove(voter)
                );
            }
            Action::Remove { member, .. } => {
                assert!(new.learners.remove(member) | new.voters.remove(member));
            }
            Action::TransferLeadership { to, .. } => {
                self.set_applied(*to, self.commit);
                return self.last_leader = Some(*to);
            }
            _ => unreachable!("not a change of members: {action:?}"),
        }
        let running = self.running_members(&new.voters);
        assert!(running.len() >= majority_of(new.voters.len()), "{reason}: {action:?} in {self:#?}");
        self.configs.push(new);
        self.commit(leader, 1, 0);
        for member in self.running_members(&old.voters) {
            self.set_applied(member, self.commit);
        }
    }

    /// The user frees space. One full disk next to a majority must not need that.
    fn free_disks(&mut self, step: &Step) {
        let full = self.hosts.values().filter(|host| host.is_full()).count();
        assert!(
            full != 1 || self.leader().is_none(),
            "a full disk is a dead end, next step {step:?}: {self:#?}"
        );
        self.hosts.values_mut().for_each(|host| host.filled = None);
    }

    /// Starts all hosts and runs the planner until there is nothing left to do.
    fn restore(&mut self) {
        let (mut steps, mut waits) = (0, 0);
        loop {
            // Start all hosts first. A member cannot catch up before a majority is running.
            self.hosts.values_mut().for_each(|host| host.is_up = true);
            for name in self.hosts.keys().cloned().collect::<Vec<_>>() {
                self.catch_up(&name);
                self.decommission(&name);
            }
            let step = plan(&self.observe(), self.bootstrap_configuration.as_ref());
            if step == Step::Nothing {
                return;
            }
            waits = if matches!(step, Step::Wait(_) | Step::Stuck { .. }) { waits + 1 } else { 0 };
            if waits > 2 {
                self.free_disks(&step);
            }
            steps += 1;
            assert!(steps < 200, "the partition was not restored, next step {step:?}: {self:#?}");
            self.carry_out(step, false);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: by_effort(50, 1_000), ..ProptestConfig::default() })]
    #[test]
    fn planner_restores_the_partition_after_any_events(
        size in prop_oneof![Just(1_usize), Just(3), Just(5)],
        events in prop::collection::vec(event(), 0..120),
        level in 4..=5_u32,
    ) {
        let mut model = Model::new(size, level);
        for event in &events {
            model.apply(event);
        }
        model.restore();
        let config = model.configs.last().unwrap();
        let nodes: BTreeSet<_> = config.voters.iter().map(|id| model.node_names[id].clone()).collect();
        let hosts: BTreeSet<_> = model.hosts.keys().cloned().collect();
        prop_assert!(model.hosts.values().all(|host| host.desired));
        prop_assert_eq!(nodes, hosts, "every host must have exactly one voter");
        prop_assert!(config.learners.is_empty());
        prop_assert!(config.voters.iter().all(|id| model.applied(*id) == Some(model.commit)));
    }
}
