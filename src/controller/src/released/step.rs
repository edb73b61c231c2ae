//! The results of the planner.

use serde::{Deserialize, Serialize};
use synod_api::LimitsSpec;
use synod_types::{Error, FeatureLevel, Limits, MemberId, Term};

use crate::internal::backup::Restore;
use crate::internal::membership::{self as working, NewMember};

/// The next step for a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Nothing to do: every desired node has a voter that has caught up, and there are no other members.
    Nothing,
    /// Wait for a change that happens without intervention. Contains the reason, as a message for users.
    Wait(String),
    /// Manual intervention is required.
    Stuck {
        /// The problem, as a message for users.
        problem: String,
        /// What the user must do.
        next: String,
    },
    /// Bootstrap the partition with these members. Persist them as a [`BootstrapConfiguration`], then plan again.
    Bootstrap {
        /// The initial members.
        initial_members: Vec<NewMember>,
    },
    /// Execute an action on the nodes.
    Act {
        /// The action.
        action: Action,
        /// The reason, as a message for users.
        reason: String,
    },
}

/// An action that nodes can execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Assigns member IDs to uninitialized replicas.
    Prepare {
        /// The nodes of the replicas.
        nodes: Vec<String>,
    },
    /// Sends the bootstrap configuration to waiting replicas.
    Bootstrap {
        /// The nodes of the replicas.
        nodes: Vec<String>,
        /// The persisted configuration.
        bootstrap_configuration: Box<BootstrapConfiguration>,
    },
    /// Removes a member.
    Remove {
        /// The node of the leader.
        leader: String,
        /// The member to remove.
        member: MemberId,
    },
    /// Adds a learner.
    AddLearner {
        /// The node of the leader.
        leader: String,
        /// The new member.
        learner: NewMember,
    },
    /// Promotes a learner to voter.
    Promote {
        /// The node of the leader.
        leader: String,
        /// The learner.
        member: MemberId,
    },
    /// Deletes the data of a removed member, so that a new member can take its place. The node sets damaged data aside instead.
    Discard {
        /// The node of the leader, which is asked again before anything is deleted.
        leader: String,
        /// The node with the data.
        node: String,
        /// The removed member; 0 if its identity is damaged.
        member: MemberId,
        /// The latest term that this member knows; 0 if it is damaged.
        term: Term,
    },
    /// Continues with one member, without the lost ones.
    Recover {
        /// The node of the member.
        node: String,
        /// The member.
        member: MemberId,
    },
    /// Raises the feature level of the partition.
    RaiseFeatureLevel {
        /// The node of the leader.
        leader: String,
        /// The new level, which all members support.
        level: FeatureLevel,
    },
    /// Changes the limits of the partition.
    SetLimits {
        /// The node of the leader.
        leader: String,
        /// The new limits.
        limits: Box<Limits>,
    },
    /// Transfers leadership.
    TransferLeadership {
        /// The node of the leader.
        leader: String,
        /// The new leader.
        to: MemberId,
    },
}

/// What must happen before a node is restarted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Restart {
    /// Nothing. The node can be restarted now.
    Now,
    /// The node is the leader: transfer leadership first.
    TransferFirst(Action),
    /// The partition would lose its quorum. Contains the reason, as a message for users.
    NotYet(String),
}

/// The configuration with which a partition is bootstrapped.
///
/// It must be persisted before any member receives it, and must never change for the same partition. Then it is safe
/// to send it to a waiting initial member at any time and any number of times. Such a member never had data, so it
/// ends in the same state as if it had received the configuration at once and then been shut down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "working::BootstrapConfiguration", into = "working::BootstrapConfiguration")]
pub struct BootstrapConfiguration {
    /// The initial members.
    pub initial_members: Vec<NewMember>,
    /// The number of partitions in the group.
    pub partitions: u32,
    /// The number of hash slots.
    pub slots: u32,
    /// The limits of the partition. All fields are set, because the defaults can change in a later version.
    pub limits: LimitsSpec,
    /// The time of the decision, in milliseconds since 1970. It is the first value of the partition's clock.
    pub bootstrapped_ms: u64,
    /// With protocol `Paxos`: how many voters store a write before it is acknowledged. `None` for a majority.
    pub accept_quorum: Option<u32>,
    /// The backup with which the partition starts. `None` if it starts empty.
    pub restore: Option<Restore>,
}

impl BootstrapConfiguration {
    /// Creates the configuration for a partition of a new group. Fails if the number of partitions is invalid.
    pub fn new(
        initial_members: Vec<NewMember>,
        partitions: u32,
        limits: &Limits,
        bootstrapped_ms: u64,
    ) -> Result<Self, Error> {
        working::BootstrapConfiguration::new(initial_members, partitions, limits, bootstrapped_ms)
            .map(Self::from)
    }

    /// Whether a member is one of the initial members.
    pub fn is_initial_member(&self, member: MemberId) -> bool {
        self.initial_members.iter().any(|new_member| new_member.id == member)
    }
}

impl From<BootstrapConfiguration> for working::BootstrapConfiguration {
    fn from(it: BootstrapConfiguration) -> Self {
        Self {
            initial_members: it.initial_members,
            partitions: it.partitions,
            slots: it.slots,
            limits: it.limits.into(),
            bootstrapped_ms: it.bootstrapped_ms,
            accept_quorum: it.accept_quorum,
            restore: it.restore,
            feature_level: None,
        }
    }
}

impl From<working::BootstrapConfiguration> for BootstrapConfiguration {
    fn from(it: working::BootstrapConfiguration) -> Self {
        Self {
            initial_members: it.initial_members,
            partitions: it.partitions,
            slots: it.slots,
            limits: it.limits.into(),
            bootstrapped_ms: it.bootstrapped_ms,
            accept_quorum: it.accept_quorum,
            restore: it.restore,
        }
    }
}

impl From<Step> for working::Step {
    fn from(it: Step) -> Self {
        match it {
            Step::Nothing => Self::Nothing,
            Step::Wait(reason) => Self::Wait(reason),
            Step::Stuck { problem, next } => Self::Stuck { problem, next },
            Step::Bootstrap { initial_members } => Self::Bootstrap { initial_members },
            Step::Act { action, reason } => Self::Act { action: action.into(), reason },
        }
    }
}

impl From<working::Step> for Step {
    fn from(it: working::Step) -> Self {
        match it {
            working::Step::Nothing => Self::Nothing,
            working::Step::Wait(reason) => Self::Wait(reason),
            working::Step::Stuck { problem, next } => Self::Stuck { problem, next },
            working::Step::Bootstrap { initial_members } => Self::Bootstrap { initial_members },
            working::Step::Act { action, reason } => Self::Act { action: action.into(), reason },
            working::Step::Restore(progress) => match progress.advice() {
                Some(next) => Self::Stuck { problem: progress.to_string(), next: next.to_owned() },
                None => Self::Wait(progress.to_string()),
            },
        }
    }
}

impl From<Action> for working::Action {
    fn from(it: Action) -> Self {
        match it {
            Action::Prepare { nodes } => Self::Prepare { nodes },
            Action::Remove { leader, member } => Self::Remove { leader, member },
            Action::AddLearner { leader, learner } => Self::AddLearner { leader, learner },
            Action::Promote { leader, member } => Self::Promote { leader, member },
            Action::Discard { leader, node, member, term } => Self::Discard { leader, node, member, term },
            Action::Recover { node, member } => Self::Recover { node, member },
            Action::RaiseFeatureLevel { leader, level } => Self::RaiseFeatureLevel { leader, level },
            Action::TransferLeadership { leader, to } => Self::TransferLeadership { leader, to },
            Action::Bootstrap { nodes, bootstrap_configuration: stored } => {
                Self::Bootstrap { nodes, bootstrap_configuration: Box::new((*stored).into()) }
            }
            Action::SetLimits { leader, limits } => {
                Self::SetLimits { leader, limits: Box::new((&*limits).into()) }
            }
        }
    }
}

impl From<working::Action> for Action {
    fn from(it: working::Action) -> Self {
        match it {
            working::Action::Prepare { nodes } => Self::Prepare { nodes },
            working::Action::Remove { leader, member } => Self::Remove { leader, member },
            working::Action::AddLearner { leader, learner } => Self::AddLearner { leader, learner },
            working::Action::Promote { leader, member } => Self::Promote { leader, member },
            // The next plan removes the voter.
            working::Action::Swap { leader, learner, .. } => Self::Promote { leader, member: learner },
            working::Action::Discard { leader, node, member, term } => {
                Self::Discard { leader, node, member, term }
            }
            working::Action::Recover { node, member } => Self::Recover { node, member },
            working::Action::RaiseFeatureLevel { leader, level } => Self::RaiseFeatureLevel { leader, level },
            working::Action::TransferLeadership { leader, to } => Self::TransferLeadership { leader, to },
            working::Action::Bootstrap { nodes, bootstrap_configuration: stored } => {
                Self::Bootstrap { nodes, bootstrap_configuration: Box::new((*stored).into()) }
            }
            working::Action::SetLimits { leader, limits } => {
                Self::SetLimits { leader, limits: Box::new((&*limits).into()) }
            }
        }
    }
}

impl From<working::Restart> for Restart {
    fn from(it: working::Restart) -> Self {
        match it {
            working::Restart::Now => Self::Now,
            working::Restart::NotYet(reason) => Self::NotYet(reason),
            working::Restart::TransferFirst(action) => Self::TransferFirst(action.into()),
        }
    }
}
