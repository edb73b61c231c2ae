//! Deterministic state machines that apply commands, queries and timers to the state store.
//!
//! Each primitive type has a folder, and the list of them is in `state_machine.rs`. Each command has a file. The file
//! contains the command's execution, limits, response and tests; its request message comes from `synod-proto`. All
//! primitive types share the context in which a command runs and the [`keys`] under which state is stored.
//!
//! Invariants:
//! - Execution is deterministic: the result depends only on the store, the command and the [`Environment`].
//! - A rejected command changes nothing. Its writes are undone, except in the replay of the first feature level: so the commands
//!   of that level validate first, and write afterward.
//! - A branch on `replays_before` is a data format. Only old logs and backups take it, and it never changes.
//! - The [`Meter`] bounds the work of every command, timer and query. The limit of the state bounds what a command adds.
//! - Every change that a watcher can see is emitted in the order in which it was made.
//! - The version of an item is the index of the command that wrote it.
//! - Deleting a primitive removes everything that it stores. Fencing tokens and versions come from the index, so they
//!   still never repeat.
//!
//! What must not go here: sessions and exactly-once execution (`synod-replica`), routing (the client), any I/O.

mod engine;
mod features;
mod kinds;
mod records;

pub use engine::access::{
    application_of, application_of_command, description_of, descriptions, is_registered, key_of_query,
    keys_of, name_of, required_level, required_level_of_query,
};
pub use engine::account::{application_limit, set_application_limit};
pub use engine::apply::{apply, apply_in_place, end_session_later, fire_timer, session_ended};
pub use engine::change::Change;
pub use engine::context::{Environment, Placement, UnfinishedTransaction};
pub use engine::deferred::{Completed, Deferred};
pub use engine::files::{discard_lost, might_need, might_read_files, name_pieces, read_ahead};
pub use engine::meter::Meter;
pub use engine::ownership::indexes_skipped;
pub use engine::query::query;
pub use engine::quota::{
    VolumeUse, message_bytes_max, message_limit, set_message_limit, state_bytes_with_reserve, volume_full,
    volume_use,
};
pub use engine::recovery::epoch::{GAP, Loss, NUMBERS_PER_MS, epoch, set_epoch, skip_lost};
pub use engine::references::{References, piece_from_wire, piece_to_wire};
pub use engine::registry::might_exist;
pub use engine::registry::sizes::stored_sizes;
pub use engine::restore::release_all;
pub use engine::scan::{ScanChunks, scan};
pub use engine::split::{end_transaction, keep_share};
pub use engine::timers::next_deadline;
pub use features::cache::{
    CacheEntries, CacheEntry, CacheExcess, cache_entries, cache_excess, caches, crowded_caches,
};
pub use features::leases::leader_changed;
pub use features::stages::{Stage, StepObserver, TransactionStep, open_transactions};
pub use features::undo::extract::{Portion, Settled};
pub use features::undo::layout::can_undo;
pub use features::undo::tokens::token_record;
pub use kinds::keyspace::protection::{
    any_protected_keyspace, etcd_level_of_command, etcd_level_of_query, might_enable_auth, protected_keyspace,
};
pub use records::contents::{free_unused_chunks, has_unused_chunks};
pub use records::keys;

#[cfg(test)]
mod testing;
