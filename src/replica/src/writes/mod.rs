//! Writes, from the queue of the leader to the disk.

pub(crate) mod answers;
pub(crate) mod proposals;
