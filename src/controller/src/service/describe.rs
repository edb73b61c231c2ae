//! Conversion of observed groups to the format of the controller service.

use synod_proto::admin::v1::UnfitCause;
use synod_proto::controller::v1 as wire;
use synod_types::MemberId;

use crate::backup::Progress;
use crate::decide::status::append;
use crate::membership::{
    Action, CAUGHT_UP_ENTRIES, Member, Node, Observation, Replica, Role, Running, Step, state_difference,
};
use crate::message::{Problem, summarize};

/// The observed state of a group.
pub struct GroupView<'a> {
    /// The namespace.
    pub namespace: &'a str,
    /// The name.
    pub name: &'a str,
    /// The protocol, as in manifests.
    pub protocol: String,
    /// The desired number of replicas per partition.
    pub replicas: u32,
    /// The number of hash slots.
    pub slots: u32,
    /// The partitions, ordered by ID.
    pub partitions: Vec<PartitionView<'a>>,
}

/// The observed state of a partition.
pub struct PartitionView<'a> {
    /// The state of the nodes.
    pub observation: &'a Observation,
    /// The next planned step.
    pub step: &'a Step,
}

impl GroupView<'_> {
    /// Converts the group. The revision is not set.
    pub fn describe(&self) -> wire::Group {
        let partitions: Vec<_> = (0..).zip(&self.partitions).map(|(id, view)| view.describe(id)).collect();
        let problems = self.problems(&partitions);
        wire::Group {
            namespace: self.namespace.to_owned(),
            name: self.name.to_owned(),
            revision: 0,
            protocol: self.protocol.clone(),
            replicas: self.replicas,
            slots: self.slots,
            moved_slots: Vec::new(),
            partitions,
            ready: problems.is_empty(),
            message: summarize("", &problems),
            ca_pem: String::new(),
            requires_grant: false,
            // Known only to the program that manages the nodes.
            atomix_2019_endpoints: Vec::new(),
            sets: None,
            restore: self.restore(&problems),
            origin: None,
        }
    }

    /// The failures of the restore, or else the progress of its slowest partition.
    fn restore(&self, problems: &[Problem]) -> Option<wire::RestoreProgress> {
        let percents = self.partitions.iter().filter_map(|view| match view.step {
            Step::Restore(Progress::Loading(percent)) => Some(*percent),
            Step::Restore(_) => Some(0),
            _ => None,
        });
        let percent = percents.min()?;
        let has_failed = |it: &&Problem| {
            self.partitions.get(it.partition as usize).is_some_and(|view| view.step.is_failed_restore())
        };
        let failed: Vec<_> = problems.iter().filter(has_failed).cloned().collect();
        Some(wire::RestoreProgress { percent, failure: summarize("", &failed) })
    }

    /// The problems of partitions that are not ready. `partitions` is the result of the conversion.
    pub fn problems(&self, partitions: &[wire::Partition]) -> Vec<Problem> {
        let views = self.partitions.iter().zip(partitions);
        views.filter_map(|(view, partition)| view.problem(partition, self.replicas)).collect()
    }
}

impl PartitionView<'_> {
    fn describe(&self, id: u32) -> wire::Partition {
        let nodes = &self.observation.nodes;
        let leader = self.observation.leader().map(|(_, leader)| leader);
        let members = match self.observation.leader_or_newest() {
            Some(replica) => replica.members.iter().map(|member| self.member(leader, member)).collect(),
            None => nodes.iter().filter(|node| node.desired).map(without_data).collect(),
        };
        wire::Partition {
            id,
            leader: leader.map_or(0, |leader| leader.member.get()),
            term: leader.map_or(0, |leader| leader.term.get()),
            members,
            placement: None,
        }
    }

    fn member(&self, leader: Option<&Running>, member: &Member) -> wire::Member {
        let node = self.observation.node(&member.node);
        let running = node.and_then(|node| node.running_as(member.id));
        let lag = match (leader, running) {
            (Some(leader), Some(running)) => {
                let known = running.applied.max(member.matched);
                leader.commit.get().saturating_sub(known.get())
            }
            _ => 0,
        };
        let snapshot_problem = || node.and_then(|node| node.replica.snapshot_problem()).map(str::to_owned);
        // The leader cannot send it the entries that it lacks, however few they are.
        let is_stuck = |leader: &Running| {
            lag > 0 && !member.active && member.id != leader.member && !leader.excludes(member.id)
        };
        let swap = self.observation.leader_or_newest().and_then(|replica| replica.swap);
        let unfit = || running.map(|it| it.unfit_message.clone()).unwrap_or_default();
        let message = match node.map(|node| &node.replica) {
            None | Some(Replica::Unreachable) => "not responding".to_owned(),
            Some(Replica::Failed { problem, .. } | Replica::Stalled { problem, .. }) => problem.clone(),
            _ if running.is_none() => not_running_message(node, member.id),
            Some(replica) if replica.blocked().is_some() => replica.blocked().unwrap_or_default().to_owned(),
            _ if running.is_some_and(|it| it.has_unfit_disk() || (leader.is_some() && it.is_cut_off())) => {
                let mut message = unfit();
                append(&mut message, snapshot_problem());
                message
            }
            _ if leader.is_some() && running.is_some_and(|running| running.role == Role::Candidate) => {
                "looking for the leader".to_owned()
            }
            _ if lag > CAUGHT_UP_ENTRIES || leader.is_some_and(is_stuck) => {
                snapshot_problem().unwrap_or_else(|| "catching up".to_owned())
            }
            _ if swap.is_some_and(|swap| swap.learner == member.id) => {
                "taking the place of a voter".to_owned()
            }
            _ if !member.votes => "not a voter yet".to_owned(),
            _ if leader.is_some_and(|leader| leader.excludes(member.id)) => "not a backup yet".to_owned(),
            // Without a leader, the partition has the problem. A short lag counts only as above.
            _ if leader.is_none() || running.is_some_and(|it| it.unfit_cause == UnfitCause::CatchingUp) => {
                String::new()
            }
            _ => unfit(),
        };
        let ready = message.is_empty();
        wire::Member {
            id: member.id.get(),
            node: member.node.clone(),
            role: running.map_or(wire::Role::Unspecified, |running| role(running, leader)) as i32,
            endpoint: member.client_address.clone(),
            // Known only to the program that manages the nodes.
            admin_endpoint: String::new(),
            zone: node.and_then(|node| node.location.zone.clone()).unwrap_or_default(),
            ready,
            lag,
            message: if ready { snapshot_problem().unwrap_or_default() } else { message },
        }
    }

    /// Why a partition is not ready, if it is not.
    fn problem(&self, partition: &wire::Partition, replicas: u32) -> Option<Problem> {
        let report = |what: String, next| Problem { partition: partition.id, problem: what, next };
        let planned = || match self.step {
            Step::Nothing => None,
            Step::Wait(why) => Some(report(why.clone(), None)),
            Step::Stuck { problem, next } => Some(report(problem.clone(), Some(next.clone()))),
            Step::Restore(progress) => {
                Some(report(progress.to_string(), progress.advice().map(str::to_owned)))
            }
            Step::Bootstrap { .. } => Some(report("bootstrapping the partition".to_owned(), None)),
            Step::Act { reason, .. } => Some(report(reason.clone(), None)),
        };
        if partition.leader == 0 {
            return Some(planned().unwrap_or_else(|| report("no leader".to_owned(), None)));
        }
        let missing = partition.members.iter().find(|member| !member.ready);
        let observed = || missing.map(|member| report(format!("{}: {}", member.node, member.message), None));
        let ready = partition.members.iter().filter(|member| member.ready).count();
        let votes = |member: &&wire::Member| member.role() != wire::Role::Learner;
        let voters = partition.members.iter().filter(votes).count();
        let fits = ready == partition.members.len() && u32::try_from(voters) == Ok(replicas);
        let few = || report(format!("{ready} of {replicas} members are ready"), None);
        let difference =
            || state_difference(self.observation).map(|(what, next)| report(what, Some(next.to_owned())));
        // Otherwise, the first calls to a new group would have the results of a lower level.
        let is_raised = !matches!(self.step, Step::Act { action: Action::RaiseFeatureLevel { .. }, .. });
        if fits && is_raised { difference() } else { Some(planned().or_else(observed).unwrap_or_else(few)) }
    }
}

/// The entry for a node of a partition that is not bootstrapped, or whose data is lost.
fn without_data(node: &Node) -> wire::Member {
    let (id, message) = match &node.replica {
        Replica::Unreachable => (0, "not responding".to_owned()),
        Replica::Uninitialized => (0, "uninitialized".to_owned()),
        Replica::Waiting { member, .. } => {
            (member.get(), "waiting for the bootstrap of the partition".to_owned())
        }
        Replica::Running(running) => (running.member.get(), String::new()),
        Replica::Failed { member, problem, .. } | Replica::Stalled { member, problem, .. } => {
            (member.map_or(0, MemberId::get), problem.clone())
        }
    };
    wire::Member {
        id,
        node: node.name.clone(),
        endpoint: node.client_address.clone(),
        message,
        ..wire::Member::default()
    }
}

/// The message for a member that is not running.
fn not_running_message(node: Option<&Node>, member: MemberId) -> String {
    match node.map(|node| &node.replica) {
        Some(replica @ Replica::Waiting { member: id, .. }) if *id == member => {
            replica.snapshot_problem().unwrap_or("waiting for its first snapshot").to_owned()
        }
        _ => "data lost: a new member will replace it".to_owned(),
    }
}

/// The nodes answer at different times, so a replaced leader can still report its earlier role.
fn role(running: &Running, leader: Option<&Running>) -> wire::Role {
    match running.role {
        Role::Leader if leader.is_some_and(|leader| leader.term > running.term) => wire::Role::Follower,
        Role::Leader => wire::Role::Leader,
        Role::Follower => wire::Role::Follower,
        Role::Candidate => wire::Role::Candidate,
        Role::Learner => wire::Role::Learner,
    }
}

#[cfg(test)]
mod tests {
    use synod_types::Term;

    use super::*;
    use crate::membership::scenario;

    #[test]
    fn restore_is_that_of_a_failed_partition_or_of_the_slowest() {
        let (observation, loading) =
            (&Observation::default(), |percent| Step::Restore(Progress::Loading(percent)));
        for (steps, expected) in [
            ([loading(70), loading(8)], Some((8, false))),
            ([loading(70), Step::Restore(Progress::Failed("no access".to_owned()))], Some((0, true))),
            ([Step::Nothing, Step::Wait("electing a leader".to_owned())], None),
        ] {
            let partitions = steps.iter().map(|step| PartitionView { observation, step }).collect();
            let view = GroupView {
                namespace: "",
                name: "",
                protocol: String::new(),
                replicas: 1,
                slots: 2,
                partitions,
            };
            let found = view.describe().restore;
            assert_eq!(found.as_ref().map(|it| (it.percent, !it.failure.is_empty())), expected, "{found:?}");
            assert!(found.is_none_or(|it| it.failure.is_empty() || it.failure.contains("no access")));
        }
    }

    #[test]
    fn unfit_member_is_not_ready_and_has_the_message_of_its_replica() {
        for cause in
            [UnfitCause::HangingDisk, UnfitCause::SlowDisk, UnfitCause::FullVolume, UnfitCause::Lagging]
        {
            let mut seen = scenario::observation("a=leader:1 b=follower:2 c=follower:3", "a1 b2 c3");
            let Replica::Running(running) = &mut seen.nodes[2].replica else { panic!("not running") };
            (running.unfit_cause, running.unfit_message) = (cause, "cause: remedy".to_owned());
            let view = PartitionView { observation: &seen, step: &Step::Nothing };
            let partition = view.describe(0);
            assert_eq!(Vec::from_iter(partition.members.iter().map(|it| it.ready)), [true, true, false]);
            assert_eq!(view.problem(&partition, 3).unwrap().problem, "c: cause: remedy");
        }
    }

    #[test]
    fn candidate_that_is_cut_off_from_the_leader_has_the_message_of_its_replica() {
        let mut seen = scenario::observation("a=leader:1 b=follower:2 c=follower:3", "a1 b2 c3");
        let Replica::Running(running) = &mut seen.nodes[2].replica else { panic!("not running") };
        running.role = Role::Candidate;
        (running.unfit_cause, running.unfit_message) = (UnfitCause::CutOff, "cause: remedy".to_owned());
        let view = PartitionView { observation: &seen, step: &Step::Nothing };
        assert_eq!(view.describe(0).members[2].message, "cause: remedy");
    }

    #[test]
    fn leader_of_an_earlier_term_is_a_follower() {
        let [old, new] =
            [4, 5].map(|term| Running { role: Role::Leader, term: Term(term), ..Running::default() });
        assert_eq!(
            [&old, &new].map(|running| role(running, Some(&new))),
            [wire::Role::Follower, wire::Role::Leader]
        );
    }
}
