//! Deterministic state machines that apply commands, queries and timers to the state store.
//!
//! Each primitive type has a folder, and the list of them is in `state_machine.rs`. Each command has a file. The file
//! contains the command's execution, limits, response and tests; its request message comes from `synod-proto`. All
//! primitive types share the context in which a command runs and the [`keys`] under which state is stored.
//!
//! Invariants:
//! - Execution is deterministic: the result depends only on the store, the command and the [`Environment`].
//! - A rejected command changes nothing. At the first feature level, commands must validate first and write afterward. At later
//!   ones, their writes are undone.
//! - The [`Meter`] bounds the work of every command, timer and query. The limit of the state bounds what a command adds.
//! - Every change that a watcher can see is emitted in the order in which it was made.
//! - The version of an item is the index of the command that wrote it.
//! - Deleting a primitive removes everything that it stores. Fencing tokens and versions come from the index, so they
//!   still never repeat.
//!
//! What must not go here: sessions and exactly-once execution (`synod-replica`), routing (the client), any I/O.

mod engine;
mod features;
#[doc(hidden)]
pub mod internal;
mod kinds;
mod records;

pub use engine::access::{
    application_of, application_of_command, description_of, descriptions, is_registered, key_of_query,
    keys_of, name_of, required_level, required_level_of_query,
};
pub use engine::apply::{apply, end_session_later, fire_timer, session_ended};
pub use engine::change::Change;
pub use engine::context::{Environment, Placement, UnfinishedTransaction};
pub use engine::meter::Meter;
pub use engine::query::query;
pub use engine::quota::{message_bytes_max, state_bytes_with_reserve};
pub use engine::recovery::{raise_floor, skip_numbers};
pub use engine::restore::release_all;
pub use engine::scan::{ScanChunks, scan};
pub use engine::timers::next_deadline;
pub use features::cache::{
    CacheEntries, CacheEntry, CacheExcess, cache_entries, cache_excess, caches, crowded_caches,
};
pub use features::stages::{Stage, StepObserver, TransactionStep, open_transactions};
pub use records::keys;

#[cfg(test)]
mod testing;
