//! Clients that load a group during faults, and the checks of their history.
//!
//! No acknowledged write is lost, every operation is executed once, no read is stale, watches receive every change once and in
//! order, and a lock has only one holder.

pub mod agreement;
pub mod driver;
pub mod drivers;
pub mod history_checker;
pub mod holders;
pub mod load;
pub mod record;
pub mod view;
pub mod watchers;
