//! Deterministic state machines that apply commands, queries and timers to the state store.
//!
//! Each primitive type has a folder, and the list of them is in `state_machine.rs`. Each command has a file. The file
//! contains the command's execution, limits, response and tests; its request message comes from `synod-proto`. All
//! primitive types share the context in which a command runs and the [`keys`] under which state is stored.
//!
//! Invariants:
//! - Execution is deterministic: the result depends only on the store, the command and the [`Environment`].
//! - A rejected command changes nothing. Commands validate first and write afterward.
//! - Every change that a watcher can see is emitted in the order in which it was made.
//! - The version of an item is the index of the command that wrote it.
//! - Deleting a primitive removes everything that it stores. Fencing tokens and versions come from the index, so they
//!   still never repeat.
//!
//! What must not go here: sessions and exactly-once execution (`synod-replica`), routing (the client), any I/O.

mod access;
mod apply;
mod bounds;
mod cache;
mod change;
mod collection;
mod contents;
mod context;
mod count;
mod deadlines;
mod expiry;
mod fences;
mod item;
pub mod keys;
mod moves;
mod number;
mod options;
mod ownership;
mod page;
mod purge;
mod query;
mod quota;
mod registry;
mod scan;
mod sketch;
mod state_machine;
mod timers;
mod tree;
mod versions;
mod waiting;

mod bloom;
mod count_min;
mod counter;
mod election;
mod hash;
mod hyperloglog;
mod indexed_map;
mod keyspace;
mod list;
mod lock;
mod map;
mod multimap;
mod objects;
mod queue;
mod semaphore;
mod set;
mod stream;
mod t_digest;
mod top_k;
mod value;

pub use access::{
    application_of, application_of_command, key_of_query, keys_of, name_of, required_level,
    required_level_of_query,
};
pub use apply::{apply, fire_timer, session_ended};
pub use cache::{CacheEntries, CacheEntry, CacheExcess, cache_entries, cache_excess, caches, crowded_caches};
pub use change::Change;
pub use context::{Environment, Placement, UnfinishedTransaction};
pub use query::query;
pub use scan::{ScanChunks, scan};
pub use timers::next_deadline;

#[cfg(test)]
mod determinism;
#[cfg(test)]
mod testing;
