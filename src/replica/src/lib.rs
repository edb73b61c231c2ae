//! One replica of a partition as a pure state machine: inputs in, effects out.
//!
//! ```text
//!   requests, messages, time, completions            replies, messages, writes, events
//!        │                                                        ▲
//!        ▼                                                        │
//!   ┌─ Replica ───────────────────────────────────────────────────┴──┐
//!   │ protocol (raft)    leader: clock, expiry, proposals   reads    │
//!   │ machine: sessions, timers, primitives, history        watches  │
//!   └────────────────────────────────────────────────────────────────┘
//! ```
//!
//! A replica owns no socket, file, clock, thread or random number generator. The server (threads, tonic, disk) and the
//! simulator (one thread, a seed) therefore run the same code.
//!
//! # The contract of a driver
//!
//! Only `handle`, `flush_writes` and `flush` change a replica. In each step, a driver does the following:
//!
//! 1. It reports its measurements to `handle`: `WallClock`, `FreeBytes`, `NodeSpace` and `Neighbors`. Each is optional, and holds until the next
//!    report.
//! 2. It calls `handle` for each input that has arrived.
//! 3. It can call `flush_writes` and carry out those effects, so that the disk of a follower starts early.
//! 4. It calls `flush`, and carries out the effects in order.
//! 5. It begins the next step when an input arrives, and no later than `deadline`.
//!
//! | effect | input that reports its end |
//! |---|---|
//! | `Persist` | `Synced` and `Persisted`, or `DiskFailed` |
//! | `SaveSnapshot` | `SnapshotSaved` |
//! | `SendSnapshot` | `SnapshotSent` |
//! | `LoadPayloads` | `PayloadsLoaded` |
//! | `Reply` | `RepliesSent` |
//! | `Deliver` | `EventsSent` |
//!
//! All other methods only read. Four of them describe a state that the driver must act on:
//!
//! - While `needs_repair` is true, it runs rounds of repair at its own pace. Any thread that reads a file can find damage, so this is
//!   not the effect of a step. A round begins with `damage`, and reports `Rewrite` and `Repaired`. The drivers of the other members
//!   answer it from `copies`, and report `PeerBlocked`.
//! - It sends `fitness_report` with each message. The receiving driver reports `PeerFitness`.
//! - While `unfit` returns a cause, the replica is not ready, and the driver sends its clients elsewhere.
//! - With a primary and backups, it passes `proposed_configuration` to the register, and reports `Configured`.
//!
//! # Invariants
//!
//! - The reply to a write is returned only after the write is committed and applied here.
//! - A linearizable read sees every write that was acknowledged before the read arrived.
//! - No request and no timer is executed below feature level 5. A leader first raises the level: see `replica::upgrade`.
//! - A session never ends before its timeout has passed since the last answered keep-alive.
//! - All state kept for clients is bounded. Requests beyond a limit are rejected immediately with RESOURCE_EXHAUSTED.
//!
//! Not in this crate: the semantics of primitives (`synod-primitives`), log replication (`synod-protocol`), and data
//! formats on disk (`synod-storage`).

mod access;
mod admin;
mod buffers;
mod event;
mod fitness;
mod leader;
pub mod machine;
mod neighbors;
mod reads;
mod repair;
mod replica;
mod snapshots;
pub mod wire;
mod writes;

#[cfg(test)]
mod tests;

pub use access::Caller;
pub use buffers::buffer_bytes;
pub use event::{Admin, ClientId, ClockKeyspace, DamagedFile, Effect, Input, Options, SnapshotJob, Tag};
pub use fitness::balance::{BalanceView, Balancer, Offer};
pub use fitness::{FitnessReport, Unfit};
pub use machine::feature_level::Features;
pub use machine::restore::number_by_clock;
pub use machine::{BootstrapConfiguration, Configuration, History};
pub use neighbors::{Neighbors, memory_share};
pub use reads::reply_budget::{SMALL_BYTES as SMALL_REPLY_BYTES, payload_bytes};
pub use repair::{Copies, Damage, PIECES_BYTES_MAX, RepairHost, RepairReport, take_batch};
pub use replica::{Replica, Status};
pub use snapshots::recovery::{PersistedState, Recovered, recover};
pub use snapshots::replayed::Replayed;
