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
//! A driver calls [`Replica::handle`] for each input, then [`Replica::flush`], and carries out the [`Effect`]s in
//! order. It calls [`Replica::flush`] again no later than [`Replica::deadline`].
//!
//! Invariants:
//! - The reply to a write is returned only after the write is committed and applied here.
//! - A linearizable read sees every write that was acknowledged before the read arrived.
//! - A session never ends before its timeout has passed since the last answered keep-alive.
//! - All state kept for clients is bounded. Requests beyond a limit are rejected immediately with RESOURCE_EXHAUSTED.
//!
//! Not in this crate: the semantics of primitives (`synod-primitives`), log replication (`synod-protocol`), and data
//! formats on disk (`synod-storage`).

mod access;
mod admin;
mod buffers;
mod event;
#[doc(hidden)]
pub mod internal;
mod leader;
mod legacy;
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
pub use event::{Admin, ClientId, DamagedFile, Effect, Input, Options, SnapshotJob, Tag};
pub use machine::feature_level::{FIRST_LEVEL, Features};
pub use machine::{BootstrapConfiguration, Configuration, History};
pub use reads::reply_budget::{SMALL_BYTES as SMALL_REPLY_BYTES, payload_bytes};
pub use replica::{Replica, Status};
pub use snapshots::recovery::{PersistedState, Recovered, recover};
