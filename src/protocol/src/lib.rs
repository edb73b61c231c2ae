//! Consensus protocols as state machines without I/O, behind one trait: [`Protocol`].
//!
//! The caller reports events: a received message, elapsed time, a durable write. The protocol returns an [`Output`]:
//! what to write, what to send, and which entries are committed. It owns no socket, file, clock or thread, so the
//! server and the simulator run the same code.
//!
//! - [`raft`]: Raft, based on the `raft` crate, with our own leader leases.
//! - [`primary_backup`]: a primary with backups, based on PacificA. Two replicas survive the loss of one.
//! - [`paxos`]: multi-Paxos with flexible quorums. Writes need fewer replicas, and elections need more.
//!
//! Every implementation keeps these invariants, provided that the caller follows the rules of [`Protocol`]:
//! - Two members never commit different entries at the same index.
//! - A committed entry stays committed in all later terms.
//! - A confirmed read sees every entry that was committed before the read began.
//! - The protocol is deterministic: equal inputs give equal outputs.
//!
//! Out of scope: the meaning of entries, the encoding of messages, logging.

mod configuration;
mod contract;
mod kind;
mod lease;
mod membership;
mod message;
mod options;
pub mod paxos;
pub mod primary_backup;
pub mod raft;
mod replication;
#[cfg(test)]
mod tests;

pub use configuration::Configuration;
pub use contract::{
    Entry, EntryKind, HardState, Leadership, Output, Persist, Progress, Protocol, ReadReady, Rejected, Role,
    SnapshotMetadata, Start, Status, Token,
};
pub use kind::ProtocolKind;
pub use membership::{Change, Membership, Swap};
pub use message::{Message, MessageKind, StateCheck};
pub use options::Options;
