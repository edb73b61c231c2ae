//! Planning and execution of membership changes for one partition.
//!
//! ```text
//!   status of each node ──► Observation ──► plan ──► Step ──► carry_out ──► nodes
//!                              ▲             ▲
//!                        desired nodes    BootstrapConfiguration, if the partition was ever bootstrapped
//! ```
//!
//! The planner ([`plan()`]) is a pure function. It runs an ordered list of checks. The first check that finds something
//! to do returns the next step and its reason. The planner keeps no state, so any process can call it, whatever the
//! outcome of the previous step was: the next observation shows it.
//!
//! Rules:
//! - A partition is bootstrapped once. [`Step::Bootstrap`] is planned only if the partition was never bootstrapped,
//!   every desired node responds, and none has data. The decision is persisted as a [`BootstrapConfiguration`] before
//!   anything else happens.
//! - A replica that lost its data becomes a new member. The old member is removed first. Then the new one is added as
//!   a learner and promoted when it has caught up.
//! - A replica that is damaged beyond repair is replaced in the same way, but only while a majority is healthy. No message advises
//!   deleting data. So is a replica whose disk stays full, if the host allows it and no other replica has stopped.
//! - Members are changed one at a time. Each change must leave a quorum that has caught up (`quorum`).
//! - A voter leaves only for a successor, or if there are too many. The pairs keep the hosts and zones that the partition can
//!   lose (`spread`).
//! - If manual intervention is required, [`Step::Stuck`] names the exact next step. The planner never guesses.
//!
//! Out of scope: how nodes are started and found.

mod bootstrap_configuration;
mod carry_out;
mod nodes;
mod observation;
mod plan;
mod quorum;
pub mod register;
mod spread;

#[cfg(test)]
mod model;
#[cfg(test)]
mod move_tests;
#[cfg(test)]
pub(crate) mod scenario;
#[cfg(test)]
mod tests;

pub use bootstrap_configuration::{BootstrapConfiguration, NewMember};
pub use carry_out::{carry_out, is_rejection};
pub(crate) use nodes::within;
pub use nodes::{AdminChannel, Nodes, Unanswered, probe};
pub use observation::{Location, Member, Node, Observation, Replica, Role, Running, Stall, Swap};
pub(crate) use plan::during_move;
pub use plan::{
    Action, Intent, Restart, Step, can_decommission, most_up_to_date, plan, plan_recovery, plan_restart,
    plan_up_to, snapshot_problems, state_difference, with_intent, with_limits,
};
pub use quorum::{CAUGHT_UP_ENTRIES, copies, has_quorum, tolerated_failures};
pub use spread::keeps_spread;
