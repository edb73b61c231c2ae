//! What manages groups, wherever their nodes run. The operator uses it for pods, and `synod dev` for local processes.
//!
//! - [`membership`]: plans the next membership change of a partition with pure functions, and executes it through the
//!   admin services of the nodes.
//! - [`backup`]: the settings of nodes for backups, and the restore of a backup into a new group.
//! - [`service`]: the gRPC service with which clients discover groups.
//!
//! Invariants:
//! - Code that decides does no I/O, and code that does I/O makes no decisions.
//! - At most one disruptive step per partition is in progress. Each step is checked to be safe before it starts.
//!
//! Out of scope: how nodes are started.

pub mod backup;
pub mod certificates;
pub mod channel;
pub mod decide;
pub mod membership;
pub mod message;
pub mod revocations;
pub mod service;
pub mod sets;

#[cfg(test)]
mod tests;
