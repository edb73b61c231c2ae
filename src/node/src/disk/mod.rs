//! The files of a replica, and the threads that write them.

pub(crate) mod data_dir;
pub(crate) mod gauge;
pub(crate) mod log;
mod offer_delays;
pub(crate) mod pieces;
pub(crate) mod replica_dir;
pub(crate) mod rounds;
pub(crate) mod snapshot_receiver;
pub(crate) mod snapshots;
mod spares;
pub(crate) mod writer;
