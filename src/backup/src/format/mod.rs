//! The bytes of a backup. PERSISTED: every later release reads them.

pub(crate) mod frames;
pub(crate) mod keys;
pub(crate) mod messages;
pub(crate) mod names;
pub(crate) mod owner;
pub(crate) mod state;
