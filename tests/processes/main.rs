//! Groups of real processes under load, while their processes are killed and paused, their data is deleted, and their
//! network and disks fail.
//!
//! The checkers of `synod-testkit` verify the recorded history: no acknowledged write is lost, every operation is
//! executed once, no read is stale, watches receive every change once and in order, and a lock has only one holder.
//!
//! `SYNOD_TEST_PROTOCOL=log` or `paxos` runs the tests with that protocol instead of Raft. All groups here have three
//! replicas, so Paxos uses majorities. `tests/dev/quorums.rs` and the simulator test other accept quorums.

mod agreement;
mod backlog;
mod cluster;
mod data_loss;
mod disks;
mod expiry;
mod history_checker;
mod holders;
mod host_cluster;
mod kills;
mod large_object;
mod limits;
mod load;
mod memory;
mod network;
mod overload;
mod past_versions;
mod pause;
mod record;
mod transactions;
mod versions;
mod view;
mod watchers;
