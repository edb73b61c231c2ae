//! Planning and execution of membership changes for one partition.
//!
//! [`plan`] is a pure function from an [`Observation`] to the next [`Step`]. [`carry_out`] executes its action.

pub mod register;

use synod_types::{Error, FeatureLevel, Limits, MemberId, PartitionId};

pub use super::observation::{Node, Observation, Replica, Running};
pub use super::step::{Action, BootstrapConfiguration, Restart, Step};
use crate::internal::membership as working;
pub use crate::internal::membership::{
    AdminChannel, CAUGHT_UP_ENTRIES, Member, NewMember, Nodes, Role, is_rejection,
};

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
    working::plan_up_to(
        &observation.working(),
        bootstrap_configuration.cloned().map(Into::into).as_ref(),
        level_max,
    )
    .into()
}

/// Whether a node that is not desired can be shut down permanently and its data deleted, as far as one partition is
/// concerned. True if no replica counts the node as a member. The node must not be used again with its old data.
pub fn can_decommission(
    observation: &Observation,
    bootstrap_configuration: Option<&BootstrapConfiguration>,
    node: &str,
) -> bool {
    working::can_decommission(
        &observation.working(),
        bootstrap_configuration.cloned().map(Into::into).as_ref(),
        node,
    )
}

/// Plans to change the limits of a partition if they differ from the spec. Otherwise returns `step`, the next membership
/// step. Changes of members come first. Limits do not wait for missing members, so a full partition can be enlarged at
/// any time.
pub fn with_limits(step: Step, observation: &Observation, limits: &Limits) -> Step {
    working::with_limits(step.into(), &observation.working(), &limits.into()).into()
}

/// Plans the recovery of a partition without a leader: it continues with only the member `survivor`. `is_empty`
/// returns whether a node that does not respond is known to have no data.
pub fn plan_recovery(
    observation: &Observation,
    survivor: MemberId,
    is_empty: impl Fn(&Node) -> bool,
) -> Step {
    working::plan_recovery(&observation.working(), survivor, |node| is_empty(&node.clone().into())).into()
}

/// The running replica with the most up-to-date log: the latest last term decides, then the length of the log.
pub fn most_up_to_date(observation: &Observation) -> Option<(&Node, &Running)> {
    let node = observation.node(&working::most_up_to_date(&observation.working())?.0.name)?;
    Some((node, node.running()?))
}

/// Plans the restart of a node, as far as one partition is concerned. `prefers` returns whether a node is a preferred
/// new leader.
pub fn plan_restart(observation: &Observation, node: &str, prefers: impl Fn(&str) -> bool) -> Restart {
    working::plan_restart(&observation.working(), node, prefers).into()
}

/// The snapshot errors of running and waiting replicas, and what to do about them. Returns `None` if there are no
/// errors. They do not affect the membership plan.
pub fn snapshot_problems(observation: &Observation) -> Option<(String, &'static str)> {
    working::snapshot_problems(&observation.working())
}

/// The members of a partition that have different states without a majority that agrees, and what to do. Returns `None` if
/// there are none. They do not affect the membership plan.
pub fn state_difference(observation: &Observation) -> Option<(String, &'static str)> {
    working::state_difference(&observation.working())
}

/// Whether enough voters respond to get a leader, according to the most recent membership that a responding replica
/// knows.
pub fn has_quorum(observation: &Observation) -> bool {
    working::has_quorum(&observation.working())
}

/// How many more replicas can fail, including the leader, while the partition stays available. `None` without a leader.
pub fn tolerated_failures(observation: &Observation) -> Option<usize> {
    working::tolerated_failures(&observation.working())
}

/// Executes an action on a partition of a group ("namespace/name"). Returns when the nodes have confirmed it. If the
/// call is canceled or fails, the action might still take effect. In either case, the next observation shows the
/// result, and the next plan continues from there.
pub async fn carry_out(
    action: &Action,
    group: &str,
    partition: PartitionId,
    nodes: &Nodes,
) -> Result<(), Error> {
    working::carry_out(&action.clone().into(), group, partition, nodes).await
}
