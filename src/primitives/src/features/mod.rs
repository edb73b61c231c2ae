//! Behavior that several types share, such as versions, fence guards and waiting.

pub(crate) mod blame;
pub(crate) mod cache;
pub(crate) mod expiry;
pub(crate) mod failures;
mod fence_window;
pub(crate) mod fences;
pub(crate) mod leases;
pub(crate) mod moves;
pub(crate) mod option_changes;
pub(crate) mod options;
pub(crate) mod outcomes;
pub(crate) mod sketch;
pub(crate) mod stages;
pub(crate) mod transfers;
mod ttl;
pub(crate) mod undo;
pub(crate) mod usage;
pub(crate) mod versions;
pub(crate) mod waiting;
