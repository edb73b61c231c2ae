//! The next step for one partition: an ordered list of checks, of which the first one that applies decides.

mod limits;
mod recovery;
mod restart;
mod succession;
mod with_leader;
mod without_leader;

use synod_proto::types::v1::Limits;
use synod_types::{FeatureLevel, MemberId, Term};

use super::bootstrap_configuration::{BootstrapConfiguration, NewMember};
use super::observation::{Node, Observation, Replica};
use super::quorum::is_known_to_be_removed;
use crate::backup::Progress;
use crate::message::{join_names, truncated};
pub use limits::with_limits;
pub use recovery::{most_up_to_date, plan_recovery};
pub use restart::{Restart, plan_restart};
use with_leader::WithLeader;
use without_leader::WithoutLeader;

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
    /// Wait for the restore of the partition. This step replaces that of the planner while the group starts from a backup.
    Restore(Progress),
}

impl Step {
    /// Whether manual intervention is required.
    pub const fn is_stuck(&self) -> bool {
        matches!(self, Self::Stuck { .. }) || self.is_failed_restore()
    }

    /// Whether a backup keeps the partition from starting: it cannot be read or restored, or needs a decision.
    pub const fn is_failed_restore(&self) -> bool {
        self.restore_obstacle().is_some()
    }

    /// The reason of the condition `Ready` in that case.
    pub const fn restore_obstacle(&self) -> Option<&'static str> {
        match self {
            Self::Restore(progress) => progress.obstacle(),
            _ => None,
        }
    }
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
    /// Promotes a learner and removes a voter, in one change.
    Swap {
        /// The node of the leader.
        leader: String,
        /// The learner.
        learner: MemberId,
        /// The voter, which is not the leader.
        voter: MemberId,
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

/// Plans the next step. `bootstrap_configuration` is the persisted result of [`Step::Bootstrap`], if the partition
/// was ever bootstrapped.
pub fn plan(observation: &Observation, bootstrap_configuration: Option<&BootstrapConfiguration>) -> Step {
    plan_up_to(observation, bootstrap_configuration, None)
}

/// Like [`plan`], but does not raise the feature level above `level_max`.
pub fn plan_up_to(
    observation: &Observation,
    bootstrap_configuration: Option<&BootstrapConfiguration>,
    level_max: Option<FeatureLevel>,
) -> Step {
    let Some((node, running)) = observation.leader() else {
        let partition = WithoutLeader { observation, bootstrap_configuration };
        let checks = [
            WithoutLeader::plan_bootstrap,
            WithoutLeader::bootstrap,
            WithoutLeader::data_lost,
            WithoutLeader::primary,
        ];
        return checks.into_iter().find_map(|check| check(&partition)).unwrap_or_else(|| partition.quorum());
    };
    let partition = WithLeader { observation, node, leader: running, level_max };
    let checks = [
        WithLeader::await_swap,
        WithLeader::prepare_uninitialized,
        WithLeader::remove_replaced,
        WithLeader::replace_stopped,
        WithLeader::remove_undesired_learner,
        WithLeader::remove_surplus_voter,
        WithLeader::finish_learner,
        WithLeader::await_copy,
        WithLeader::add_learner,
        WithLeader::discard_removed,
        WithLeader::report_failed,
        WithLeader::report_held,
        WithLeader::raise_feature_level,
        WithLeader::await_missing,
    ];
    checks.into_iter().find_map(|check| check(&partition)).unwrap_or(Step::Nothing)
}

/// Why a partition has members on nodes that are not desired. An observation does not show that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intent {
    /// Other nodes take their places. The fault tolerance must stay.
    Move,
    /// The user has asked for fewer replicas.
    ScaleDown,
}

/// Adapts the next step of a partition to the reason why members leave it.
pub fn with_intent(step: Step, observation: &Observation, intent: Intent) -> Step {
    let Some((node, leader)) = observation.leader() else { return step };
    let partition = WithLeader { observation, node, leader, level_max: None };
    let instead = match (intent, &step) {
        (Intent::Move, _) => partition.hold_predecessor(&step),
        (Intent::ScaleDown, Step::Wait(_) | Step::Stuck { .. }) => partition.continue_scale_down(),
        (Intent::ScaleDown, _) => None,
    };
    instead.unwrap_or(step)
}

/// Adapts the next step of a partition whose nodes host other partitions, too. `is_foreign` selects the nodes of the sets that it
/// leaves, or has left.
///
/// These nodes keep running, so a removed replica there must be discarded.
pub(crate) fn during_move(step: Step, observation: &Observation, is_foreign: impl Fn(&str) -> bool) -> Step {
    match observation.leader() {
        Some((node, leader)) if !matches!(step, Step::Act { .. }) => {
            WithLeader { observation, node, leader, level_max: None }
                .discard_foreign(is_foreign)
                .unwrap_or(step)
        }
        _ => step,
    }
}

/// Whether a node that is not desired can be shut down permanently and its data deleted, as far as one partition is
/// concerned. True if no replica counts the node as a member. The node must not be used again with its old data.
pub fn can_decommission(
    observation: &Observation,
    bootstrap_configuration: Option<&BootstrapConfiguration>,
    node: &str,
) -> bool {
    match observation.leader() {
        Some((_, leader)) => {
            // A rebuilt configuration can still rely on a removed member.
            let mut configured = leader.configuration.iter().flat_map(|known| &known.members);
            configured.all(|id| leader.members.iter().any(|member| member.id.get() == *id))
                && is_known_to_be_removed(observation, leader, |member| member.node == node)
        }
        None => bootstrap_configuration.is_none() && observation.running().next().is_none(),
    }
}

fn act(action: Action, reason: impl Into<String>) -> Option<Step> {
    Some(Step::Act { action, reason: reason.into() })
}

fn wait(reason: impl Into<String>) -> Option<Step> {
    Some(Step::Wait(reason.into()))
}

/// What to do about a replica that cannot save or receive a snapshot.
const FIX_SNAPSHOTS: &str = "it retries automatically: if the disk is full, raise spec.storage.size if the \
                             storage class supports volume expansion, or free disk space on the volume";

/// What to do about members with different states.
const FIX_STATES: &str = "find out which data is right, and make a member with that data the leader. Only if a majority is \
                          ready without the other member, move the data directory of that member to a safe place: it \
                          returns with the data of the leader. Otherwise, restore a backup";

/// Maximum length of a replica's error in a message, in bytes. Leaves space for the instructions.
const PROBLEM_BYTES_MAX: usize = 200;

/// The message for a replica that has stopped, but has its data.
fn stalled(node: &str, problem: &str) -> String {
    format!("{node} has stopped: {}", truncated(problem, PROBLEM_BYTES_MAX))
}

/// The message for a failed replica.
fn failed(node: &str, problem: &str) -> String {
    format!("{node} has failed: {}", truncated(problem, PROBLEM_BYTES_MAX))
}

/// The message for all replicas that have stopped, but have their data, and what to do about the first one. `None` if there
/// are none.
fn all_stalled<'a>(nodes: impl Iterator<Item = &'a Node>) -> Option<(String, &'static str)> {
    let mut first = None;
    let message = and_others(nodes.filter_map(|node| match &node.replica {
        Replica::Stalled { problem, cause, .. } => {
            first.get_or_insert(cause.advice());
            Some((node, stalled(&node.name, problem)))
        }
        _ => None,
    }));
    message.zip(first)
}

/// The message for all failed replicas, if there are any.
fn all_failed<'a>(nodes: impl Iterator<Item = &'a Node>) -> Option<String> {
    and_others(nodes.filter_map(|node| match &node.replica {
        Replica::Failed { problem, .. } => Some((node, failed(&node.name, problem))),
        _ => None,
    }))
}

/// The snapshot errors of running and waiting replicas, and what to do about them. Returns `None` if there are no
/// errors. They do not affect the membership plan.
pub fn snapshot_problems(observation: &Observation) -> Option<(String, &'static str)> {
    let snapshot_problems = observation.nodes.iter().filter_map(|node| {
        let problem = node.replica.snapshot_problem()?;
        Some((node, format!("{}: {}", node.name, truncated(problem, PROBLEM_BYTES_MAX))))
    });
    and_others(snapshot_problems).map(|message| (message, FIX_SNAPSHOTS))
}

/// The members of a partition that have different states without a majority that agrees, and what to do. Returns `None` if
/// there are none. They do not affect the membership plan.
pub fn state_difference(observation: &Observation) -> Option<(String, &'static str)> {
    let (_, leader) = observation.leader()?;
    let difference = Some(leader.state_difference.clone()).filter(|difference| !difference.is_empty())?;
    Some((difference, FIX_STATES))
}

/// Returns the message for the first node, followed by the names of the others.
fn and_others<'a>(mut messages: impl Iterator<Item = (&'a Node, String)>) -> Option<String> {
    let (_, first) = messages.next()?;
    let others = names(messages.map(|(node, _)| node));
    Some(if others.is_empty() { first } else { format!("{first}; also {}", join_names(&others)) })
}

fn names<'a>(nodes: impl IntoIterator<Item = &'a Node>) -> Vec<String> {
    nodes.into_iter().map(|node| node.name.clone()).collect()
}

fn waiting(node: &Node) -> Option<MemberId> {
    match node.replica {
        Replica::Waiting { member, .. } => Some(member),
        _ => None,
    }
}
