//! The state of one partition, as its nodes report it.

use synod_api::v1alpha1::Configuration;
use synod_proto::admin::v1 as wire;
use synod_proto::types::v1::Limits as WireLimits;
use synod_types::{FeatureLevel, Limits, LogIndex, MemberId, PartitionId, StatePressure, Term};

use super::bootstrap_configuration::NewMember;

/// The state of one partition at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observation {
    /// Every node that should have a member or might have one, in order of preference.
    pub nodes: Vec<Node>,
}

/// A node and its replica of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// The name, unique in the group.
    pub name: String,
    /// The address for other replicas, as host:port.
    pub peer_address: String,
    /// The address for clients and administrators, as host:port.
    pub client_address: String,
    /// Whether the partition should have a member on this node.
    pub desired: bool,
    /// The replica on this node.
    pub replica: Replica,
    /// Where the node runs.
    pub location: Location,
}

/// The failure domains of a node. The planner assumes that it shares an unknown one with no other node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Location {
    /// The machine or Kubernetes node.
    pub host: Option<String>,
    /// The zone of the host.
    pub zone: Option<String>,
}

/// A change in which a learner takes the place of a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Swap {
    /// The member that becomes a voter.
    pub learner: MemberId,
    /// The member that is removed.
    pub voter: MemberId,
}

/// The state of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Replica {
    /// The node does not respond, so the state is unknown.
    Unreachable,
    /// The replica has neither data nor a member ID.
    Uninitialized,
    /// The replica has a member ID but no data. It waits for the bootstrap or for its first snapshot.
    Waiting {
        /// The member ID.
        member: MemberId,
        /// Why the replica could not receive a snapshot. Empty if there was no error.
        problem: String,
        /// The highest feature level that the replica supports.
        supported_level: FeatureLevel,
    },
    /// The replica has data and takes part in the partition.
    Running(Running),
    /// The replica stopped permanently, because it cannot use its data.
    Failed {
        /// The member ID, if known.
        member: Option<MemberId>,
        /// The cause, and what to do about it.
        problem: String,
        /// Whether the cause is damage beyond repair. After other failures, the data can be intact, and even the only copy.
        is_damaged: bool,
    },
    /// The replica stopped because its disk is full, it rebuilds a file, or its version of Synod is too old. It has all its data, and restarts
    /// when that is fixed.
    Stalled {
        /// The member ID, if known.
        member: Option<MemberId>,
        /// What it could not write or read.
        problem: String,
        /// Why it has stopped.
        cause: Stall,
    },
}

/// Why a replica has stopped that has all its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stall {
    /// Its disk is full.
    DiskFull,
    /// Its disk has been full for too long, so the planner can replace it.
    DiskStaysFull,
    /// It rebuilds a damaged file.
    Rebuilding,
    /// Its version of Synod is too old.
    Outdated,
    /// A cause that only the host knows, with its advice.
    Other(&'static str),
}

impl Stall {
    /// What the user must do.
    pub const fn advice(self) -> &'static str {
        match self {
            Self::DiskFull => {
                "it restarts automatically when there is disk space: raise spec.storage.size if the storage class \
                 supports volume expansion, or free disk space on the volume"
            }
            Self::DiskStaysFull => {
                "a new member replaces it when the other replicas are healthy, or it restarts when there is disk \
                 space: raise spec.storage.size, or free disk space on the volume"
            }
            Self::Rebuilding => "it rebuilds the file from its log and restarts automatically",
            Self::Outdated => {
                "run the same or a newer version of Synod there as on the other nodes: the replica then continues \
                 with its data"
            }
            Self::Other(advice) => advice,
        }
    }
}

/// The state of a running replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Running {
    /// The member ID.
    pub member: MemberId,
    /// The role.
    pub role: Role,
    /// The latest term that the replica knows.
    pub term: Term,
    /// The leader, if the replica knows it.
    pub leader: Option<MemberId>,
    /// The last applied entry.
    pub applied: LogIndex,
    /// The commit index that the replica knows.
    pub commit: LogIndex,
    /// The last entry of its log, committed or not.
    pub last: LogIndex,
    /// The term of that entry.
    pub last_term: Term,
    /// The members, as of `applied`.
    pub members: Vec<Member>,
    /// With protocol `Log`: the latest configuration that the replica knows. It has epoch 0 if the replica knows none.
    pub configuration: Option<Box<Configuration>>,
    /// The next configuration, if the replica proposes one.
    pub proposal: Option<Box<Configuration>>,
    /// With protocol `Paxos`: how many voters store a write before it is acknowledged. 0 for a majority.
    pub accept_quorum: u32,
    /// With protocol `Paxos`: whether the log has a membership change after `applied`. It already counts in elections.
    pub has_pending_change: bool,
    /// The swap in progress. `members` has both of its members.
    pub swap: Option<Swap>,
    /// The feature level of the partition, as of `applied`.
    pub feature_level: FeatureLevel,
    /// The highest feature level that the replica supports.
    pub supported_feature_level: FeatureLevel,
    /// Why the replica cannot apply an entry, or save or receive a snapshot. Empty if there is no error.
    pub problem: String,
    /// Whether the replica cannot apply its next entry.
    pub is_blocked: bool,
    /// Why the replica is unfit.
    pub unfit_cause: wire::UnfitCause,
    /// That cause and its remedy. Empty if the replica is fit.
    pub unfit_message: String,
    /// Two members with different states, if this replica is the leader and no majority has the same state. Empty if there
    /// are none.
    pub state_difference: String,
    /// The limits of the partition, as of `applied`.
    pub limits: Option<Box<WireLimits>>,
    /// How close the state is to its limit.
    pub state_pressure: StatePressure,
}

/// The role of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// Appends entries to the log and replicates them.
    Leader,
    /// Replicates the log of the leader and votes.
    #[default]
    Follower,
    /// Requests votes to become the leader.
    Candidate,
    /// Replicates the log of the leader and does not vote.
    Learner,
}

/// A member, as a replica knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The member ID. A replica gets a new one after data loss.
    pub id: MemberId,
    /// The node of the replica.
    pub node: String,
    /// The address for clients, as host:port.
    pub client_address: String,
    /// Whether the member is a voter.
    pub votes: bool,
    /// The last entry that is known to be durable on the member. Only the leader knows it.
    pub matched: LogIndex,
    /// Whether the leader heard from the member recently, and the member needs no snapshot. Only the leader knows it.
    pub active: bool,
}

impl Node {
    /// The replica, if it is running.
    pub fn running(&self) -> Option<&Running> {
        match &self.replica {
            Replica::Running(running) => Some(running),
            _ => None,
        }
    }

    /// The replica, if it is running under this member ID.
    pub fn running_as(&self, member: MemberId) -> Option<&Running> {
        self.running().filter(|running| running.member == member)
    }

    /// The replica on this node as a new member with this ID.
    pub fn new_member(&self, id: MemberId) -> NewMember {
        NewMember {
            id,
            node: self.name.clone(),
            peer_address: self.peer_address.clone(),
            client_address: self.client_address.clone(),
        }
    }
}

impl Observation {
    /// The node with this name.
    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.name == name)
    }

    /// All running replicas, with their nodes.
    pub fn running(&self) -> impl Iterator<Item = (&Node, &Running)> {
        self.nodes.iter().filter_map(|node| Some((node, node.running()?)))
    }

    /// Whether the replica of a member runs and is fit.
    pub(super) fn is_fit(&self, member: &Member) -> bool {
        let running = self.node(&member.node).and_then(|node| node.running_as(member.id));
        running.is_some_and(|it| it.unfit_cause == wire::UnfitCause::Unspecified)
    }

    /// The replica that knows the latest membership.
    pub(super) fn newest(&self) -> Option<&Running> {
        self.running().map(|(_, running)| running).max_by_key(|running| (running.applied, running.term))
    }

    /// The leader, or else the replica that has applied most.
    pub fn leader_or_newest(&self) -> Option<&Running> {
        let newest = || self.running().max_by_key(|(_, running)| running.applied);
        Some(self.leader().or_else(newest)?.1)
    }

    /// With protocol `Log`: the latest configuration that a replica knows.
    pub(super) fn configuration(&self) -> Option<&Configuration> {
        let known = self.running().filter_map(|(_, running)| running.configuration.as_deref());
        known.max_by_key(|known| (known.term, known.epoch))
    }

    /// The leader, with its node. If several replicas report that they are the leader, returns the one with the
    /// latest term. The others have been replaced and cannot commit anything.
    pub fn leader(&self) -> Option<(&Node, &Running)> {
        let leaders = self.running().filter(|(_, running)| running.role == Role::Leader);
        leaders.max_by_key(|(_, running)| running.term)
    }
}

impl Replica {
    /// The replica of a partition in the status of a node. If the status does not contain the partition, the replica
    /// is uninitialized.
    pub fn of_status(status: &wire::StatusResponse, group: &str, partition: PartitionId) -> Self {
        let fits = |replica: &&wire::Replica| replica.group == group && replica.partition == partition.get();
        status.replicas.iter().find(fits).map_or(Self::Uninitialized, Self::from)
    }

    /// The member ID, if the replica has stopped because its disk is full.
    pub fn with_full_disk(&self) -> Option<MemberId> {
        match self {
            Self::Stalled { member, cause: Stall::DiskFull | Stall::DiskStaysFull, .. } => *member,
            _ => None,
        }
    }

    /// Lets the planner replace the replica, if it has stopped because its disk is full.
    pub fn allow_replacement(&mut self) {
        if let Self::Stalled { cause: cause @ Stall::DiskFull, .. } = self {
            *cause = Stall::DiskStaysFull;
        }
    }

    /// Why the replica cannot save or receive a snapshot, if it is running or waiting.
    pub fn snapshot_problem(&self) -> Option<&str> {
        self.problem().filter(|_| self.blocked().is_none())
    }

    /// Why the replica runs, but applies no entries.
    pub(crate) fn blocked(&self) -> Option<&str> {
        self.problem().filter(|_| matches!(self, Self::Running(Running { is_blocked: true, .. })))
    }

    fn problem(&self) -> Option<&str> {
        match self {
            Self::Running(Running { problem, .. }) | Self::Waiting { problem, .. } => {
                Some(problem.as_str()).filter(|problem| !problem.is_empty())
            }
            Self::Unreachable | Self::Uninitialized | Self::Failed { .. } | Self::Stalled { .. } => None,
        }
    }
}

impl From<&wire::Replica> for Replica {
    fn from(replica: &wire::Replica) -> Self {
        let member = Some(MemberId(replica.member_id)).filter(|member| member.get() != 0);
        match (replica.phase(), member) {
            (wire::Phase::Uninitialized, _) => Self::Uninitialized,
            (wire::Phase::Waiting, Some(member)) => {
                let supported_level = FeatureLevel(replica.supported_feature_level);
                Self::Waiting { member, problem: replica.problem.clone(), supported_level }
            }
            (wire::Phase::Running, Some(member)) => Self::Running(Running::of(member, replica)),
            (wire::Phase::Failed, member) => {
                Self::Failed { member, problem: replica.problem.clone(), is_damaged: replica.is_damaged }
            }
            (wire::Phase::Stalled, member) if replica.is_damaged => {
                Self::Stalled { member, problem: replica.problem.clone(), cause: Stall::Rebuilding }
            }
            (wire::Phase::Stalled, member) => {
                Self::Stalled { member, problem: replica.problem.clone(), cause: Stall::DiskFull }
            }
            (wire::Phase::Outdated, member) => {
                Self::Stalled { member, problem: replica.problem.clone(), cause: Stall::Outdated }
            }
            // Unknown phases of newer versions are treated as unreachable.
            _ => Self::Unreachable,
        }
    }
}

impl Running {
    /// Whether the replica has had no leader for longer than an election takes.
    pub(crate) const fn is_cut_off(&self) -> bool {
        matches!(self.unfit_cause, wire::UnfitCause::CutOff)
    }

    /// Whether the replica is unfit because its disk hangs, is slow or is full.
    pub const fn has_unfit_disk(&self) -> bool {
        use wire::UnfitCause::{FullVolume, HangingDisk, SlowDisk};
        matches!(self.unfit_cause, HangingDisk | SlowDisk | FullVolume)
    }

    /// Whether the partition has a primary and backups, and the member is none of them.
    pub(crate) fn excludes(&self, member: MemberId) -> bool {
        self.configuration.as_ref().is_some_and(|known| !known.members.contains(&member.get()))
    }

    /// The voters that decide whether the members that `counts` selects are a quorum. A swap needs quorums of both the old and
    /// the new voters, so these are the ones with fewer such members.
    pub(super) fn deciding_voters(&self, counts: impl Fn(&Member) -> bool) -> Vec<&Member> {
        let Some(Swap { learner, voter }) = self.swap else {
            return self.members.iter().filter(|member| member.votes).collect();
        };
        let left_out =
            if self.members.iter().any(|it| it.id == learner && counts(it)) { learner } else { voter };
        self.members.iter().filter(|it| (it.votes || it.id == learner) && it.id != left_out).collect()
    }

    fn of(member: MemberId, replica: &wire::Replica) -> Self {
        let limits = replica.limits.as_ref().map(Limits::from);
        let configuration = |wire::Configuration { epoch, term, primary, members }| {
            Box::new(Configuration { partition: replica.partition, epoch, term, primary, members })
        };
        Self {
            member,
            role: match replica.role() {
                wire::Role::Leader => Role::Leader,
                wire::Role::Candidate => Role::Candidate,
                wire::Role::Learner => Role::Learner,
                wire::Role::Follower | wire::Role::Unspecified => Role::Follower,
            },
            term: Term(replica.term),
            leader: Some(MemberId(replica.leader)).filter(|leader| leader.get() != 0),
            applied: LogIndex(replica.applied_log_index),
            commit: LogIndex(replica.commit_log_index),
            last: LogIndex(replica.last_log_index),
            last_term: Term(replica.last_log_term),
            members: replica.members.iter().filter_map(|status| Member::of(status, replica)).collect(),
            configuration: replica.configuration.clone().map(configuration),
            proposal: replica.proposal.clone().map(configuration),
            accept_quorum: replica.accept_quorum,
            has_pending_change: replica.has_pending_change,
            swap: replica
                .swap
                .map(|it| Swap { learner: MemberId(it.learner_id), voter: MemberId(it.voter_id) }),
            feature_level: FeatureLevel(replica.feature_level),
            supported_feature_level: FeatureLevel(replica.supported_feature_level),
            problem: replica.problem.clone(),
            is_blocked: replica.is_blocked(),
            unfit_cause: replica.unfit_cause(),
            unfit_message: replica.unfit_message.clone(),
            state_difference: replica.state_difference.clone(),
            state_pressure: limits.as_ref().map_or_else(StatePressure::default, |limits| {
                StatePressure::of(replica.state_bytes.saturating_add(replica.neighbor_state_bytes), limits)
            }),
            // A limit that a node does not know counts as its default. Otherwise, the planner would set it again and again, and
            // that would block the update of a held group to 0.1.3.
            limits: replica.limits.zip(limits).map(|(reported, known)| {
                let WireLimits { message_bytes, application_bytes, .. } = reported;
                Box::new(WireLimits { message_bytes, application_bytes, ..(&known).into() })
            }),
        }
    }
}

impl Member {
    fn of(status: &wire::MemberStatus, replica: &wire::Replica) -> Option<Self> {
        let member = status.member.as_ref()?;
        // A few large entries are enough for that, so the number of missing entries does not show it.
        let needs_snapshot = member.id != replica.member_id
            && status.matched_log_index.saturating_add(1) < replica.first_log_index;
        Some(Self {
            id: MemberId(member.id),
            node: member.node.clone(),
            client_address: member.client_address.clone(),
            votes: member.role() != synod_proto::types::v1::MemberRole::Learner,
            matched: LogIndex(status.matched_log_index),
            active: status.active && !needs_snapshot,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(replica: wire::Replica) -> wire::StatusResponse {
        let replica = wire::Replica { group: "default/sample".into(), partition: 1, ..replica };
        wire::StatusResponse { replicas: vec![replica], ..wire::StatusResponse::default() }
    }

    #[test]
    fn of_status_finds_a_replica_by_group_and_partition() {
        let waiting =
            wire::Replica { phase: wire::Phase::Waiting as i32, member_id: 7, ..wire::Replica::default() };
        let status = status(waiting);
        let found = |group, partition| Replica::of_status(&status, group, PartitionId(partition));
        assert_eq!(
            found("default/sample", 1),
            Replica::Waiting {
                member: MemberId(7),
                problem: String::new(),
                supported_level: FeatureLevel(0)
            }
        );
        assert_eq!(found("default/sample", 2), Replica::Uninitialized);
        assert_eq!(found("other/sample", 1), Replica::Uninitialized);
    }

    #[test]
    fn problem_of_a_replica_that_is_not_blocked_is_about_its_snapshots() {
        for (is_blocked, expected) in [(Some(true), true), (Some(false), false), (None, false)] {
            let (phase, problem) = (wire::Phase::Running as i32, "lost".to_owned());
            let replica = Replica::from(&wire::Replica {
                phase,
                member_id: 7,
                is_blocked,
                problem,
                ..Default::default()
            });
            assert_eq!(
                (replica.blocked().is_some(), replica.snapshot_problem().is_some()),
                (expected, !expected)
            );
        }
    }

    #[test]
    fn unknown_phases_are_treated_as_unreachable() {
        for (phase, member_id) in [(99, 7), (0, 7), (wire::Phase::Waiting as i32, 0)] {
            let odd = wire::Replica { phase, member_id, ..wire::Replica::default() };
            assert_eq!(Replica::from(&odd), Replica::Unreachable, "phase {phase}, member {member_id}");
        }
    }

    #[test]
    fn leader_is_the_one_with_the_latest_term() {
        let node = |name: &str, term| Node {
            name: name.into(),
            peer_address: String::new(),
            client_address: String::new(),
            desired: true,
            location: Default::default(),
            replica: Replica::Running(Running { role: Role::Leader, term: Term(term), ..Running::default() }),
        };
        let observation = Observation { nodes: vec![node("a", 3), node("b", 4), node("c", 2)] };
        assert_eq!(observation.leader().map(|(node, _)| node.name.as_str()), Some("b"));
    }
}
