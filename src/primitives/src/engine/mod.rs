//! What runs the commands, queries and timers of all types: dispatch, validation, context and registry.

pub(crate) mod access;
pub(crate) mod account;
pub(crate) mod apply;
pub(crate) mod bounds;
pub(crate) mod change;
pub(crate) mod context;
pub(crate) mod deferred;
#[cfg(test)]
mod determinism;
#[cfg(test)]
mod ends;
pub(crate) mod files;
#[cfg(test)]
mod first_level;
pub(crate) mod meter;
pub(crate) mod metered;
pub(crate) mod ownership;
pub(crate) mod query;
pub(crate) mod quota;
pub(crate) mod recovery;
pub(crate) mod references;
pub(crate) mod registry;
pub(crate) mod restore;
pub(crate) mod scan;
pub(crate) mod split;
pub(crate) mod state_machine;
pub(crate) mod timers;
#[cfg(test)]
mod worst_cases;
