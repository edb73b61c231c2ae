//! Writes, from the queue of the leader to the disk.

pub(crate) mod answers;
mod flow;
pub(crate) mod proposals;
pub(crate) mod queue;
mod window;
