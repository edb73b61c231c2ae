//! The state of one partition, as its nodes report it.

use synod_api::Configuration;
use synod_proto::admin::v1 as wire;
use synod_types::{FeatureLevel, Limits, LogIndex, MemberId, PartitionId, StatePressure, Term};

use crate::internal::membership::{self as working, Member, NewMember, Role, Stall};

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
        /// What the user must do.
        next: &'static str,
    },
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
    /// The feature level of the partition, as of `applied`.
    pub feature_level: FeatureLevel,
    /// The highest feature level that the replica supports.
    pub supported_feature_level: FeatureLevel,
    /// Why the replica cannot apply an entry, or save or receive a snapshot. Empty if there is no error.
    pub problem: String,
    /// Two members with different states, if this replica is the leader and no majority has the same state. Empty if there
    /// are none.
    pub state_difference: String,
    /// The limits of the partition, as of `applied`.
    pub limits: Option<Box<Limits>>,
    /// How close the state is to its limit.
    pub state_pressure: StatePressure,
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

    /// The leader, with its node. If several replicas report that they are the leader, returns the one with the
    /// latest term. The others have been replaced and cannot commit anything.
    pub fn leader(&self) -> Option<(&Node, &Running)> {
        let leaders = self.running().filter(|(_, running)| running.role == Role::Leader);
        leaders.max_by_key(|(_, running)| running.term)
    }

    pub(super) fn working(&self) -> working::Observation {
        self.clone().into()
    }
}

impl Replica {
    /// The replica of a partition in the status of a node. It is uninitialized if the status does not contain the partition.
    pub fn of_status(status: &wire::StatusResponse, group: &str, partition: PartitionId) -> Self {
        working::Replica::of_status(status, group, partition).into()
    }

    /// Why the replica cannot save or receive a snapshot, if it is running or waiting.
    pub fn snapshot_problem(&self) -> Option<&str> {
        let (Self::Running(Running { problem, .. }) | Self::Waiting { problem, .. }) = self else {
            return None;
        };
        working::Replica::from(self.clone()).snapshot_problem().and(Some(problem))
    }
}

impl From<&wire::Replica> for Replica {
    fn from(replica: &wire::Replica) -> Self {
        working::Replica::from(replica).into()
    }
}

impl Running {
    /// Whether the partition has a primary and backups, and the member is none of them.
    pub fn excludes(&self, member: MemberId) -> bool {
        self.configuration.as_ref().is_some_and(|known| !known.members.contains(&member.get()))
    }
}

impl From<Observation> for working::Observation {
    fn from(it: Observation) -> Self {
        Self { nodes: it.nodes.into_iter().map(Into::into).collect() }
    }
}

impl From<working::Observation> for Observation {
    fn from(it: working::Observation) -> Self {
        Self { nodes: it.nodes.into_iter().map(Into::into).collect() }
    }
}

impl From<Node> for working::Node {
    fn from(it: Node) -> Self {
        Self {
            name: it.name,
            peer_address: it.peer_address,
            client_address: it.client_address,
            desired: it.desired,
            location: working::Location::default(),
            replica: it.replica.into(),
        }
    }
}

impl From<working::Node> for Node {
    fn from(it: working::Node) -> Self {
        Self {
            name: it.name,
            peer_address: it.peer_address,
            client_address: it.client_address,
            desired: it.desired,
            replica: it.replica.into(),
        }
    }
}

impl From<Replica> for working::Replica {
    fn from(it: Replica) -> Self {
        match it {
            Replica::Unreachable => Self::Unreachable,
            Replica::Uninitialized => Self::Uninitialized,
            Replica::Waiting { member, problem } => {
                Self::Waiting { member, problem, supported_level: Default::default() }
            }
            Replica::Failed { member, problem, is_damaged } => Self::Failed { member, problem, is_damaged },
            Replica::Running(running) => Self::Running(running.into()),
            Replica::Stalled { member, problem, next } => {
                let known = [Stall::DiskFull, Stall::DiskStaysFull, Stall::Rebuilding, Stall::Outdated];
                let cause =
                    known.into_iter().find(|cause| cause.advice() == next).unwrap_or(Stall::Other(next));
                Self::Stalled { member, problem, cause }
            }
        }
    }
}

impl From<working::Replica> for Replica {
    fn from(it: working::Replica) -> Self {
        match it {
            working::Replica::Unreachable => Self::Unreachable,
            working::Replica::Uninitialized => Self::Uninitialized,
            working::Replica::Waiting { member, problem, .. } => Self::Waiting { member, problem },
            working::Replica::Failed { member, problem, is_damaged } => {
                Self::Failed { member, problem, is_damaged }
            }
            working::Replica::Running(running) => Self::Running(running.into()),
            working::Replica::Stalled { member, problem, cause } => {
                Self::Stalled { member, problem, next: cause.advice() }
            }
        }
    }
}

impl From<Running> for working::Running {
    fn from(it: Running) -> Self {
        Self {
            is_blocked: synod_proto::internal::is_blocked(&wire::Replica {
                problem: it.problem.clone(),
                ..Default::default()
            }),
            member: it.member,
            role: it.role,
            term: it.term,
            leader: it.leader,
            applied: it.applied,
            commit: it.commit,
            last: it.last,
            last_term: it.last_term,
            members: it.members,
            configuration: it.configuration,
            proposal: it.proposal,
            accept_quorum: it.accept_quorum,
            has_pending_change: it.has_pending_change,
            swap: None,
            unfit_cause: wire::UnfitCause::Unspecified,
            unfit_message: String::new(),
            feature_level: it.feature_level,
            supported_feature_level: it.supported_feature_level,
            problem: it.problem,
            state_difference: it.state_difference,
            limits: it.limits.map(|limits| Box::new((&*limits).into())),
            state_pressure: it.state_pressure,
        }
    }
}

impl From<working::Running> for Running {
    fn from(it: working::Running) -> Self {
        Self {
            member: it.member,
            role: it.role,
            term: it.term,
            leader: it.leader,
            applied: it.applied,
            commit: it.commit,
            last: it.last,
            last_term: it.last_term,
            members: it.members,
            configuration: it.configuration,
            proposal: it.proposal,
            accept_quorum: it.accept_quorum,
            has_pending_change: it.has_pending_change,
            feature_level: it.feature_level,
            supported_feature_level: it.supported_feature_level,
            problem: it.problem,
            state_difference: it.state_difference,
            limits: it.limits.map(|limits| Box::new((&*limits).into())),
            state_pressure: it.state_pressure,
        }
    }
}
