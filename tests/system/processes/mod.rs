//! Groups of real processes under load, while their processes are killed and paused, and their data is deleted.
//!
//! `SYNOD_TEST_PROTOCOL=log` or `paxos` runs the tests with that protocol instead of Raft. All groups here have three
//! replicas, so Paxos uses majorities. `tests/system/dev/quorums.rs` and the simulator test other accept quorums.
//!
//! `SYNOD_CONNECTION_THREADS=2` gives the nodes threads for connections, which they have by default with more than two cores.

mod backlog;
mod cluster;
mod data_loss;
mod expiry;
mod kills;
mod large_object;
mod limits;
mod memory;
mod overload;
mod past_versions;
mod pause;
mod transactions;
