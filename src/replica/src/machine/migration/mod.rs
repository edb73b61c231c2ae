//! Migration of a partition that release `cd5f0c6` wrote.
//!
//! Replicas have different snapshots and logs, and no replica knows which of its last entries are committed. So a replica
//! cannot convert its files alone. The migration is an entry of the replicated log instead:
//!
//! 1. A replica loads its old snapshot and [adopts](adopt) it. The state keeps its old layout, and serves no request.
//! 2. Raft elects a leader and decides about the last entries, as after any restart. Each replica executes the committed
//!    entries by the rules of `cd5f0c6` (`replay`, `items`, `lock`, `election`).
//! 3. The leader appends [`ENTRY`]. Each replica converts its state when it applies that entry (`convert`), and then saves
//!    a snapshot.
//!
//! No file is rewritten. The old snapshot and log are removed like any others, after newer snapshots are durable. A replica
//! that crashes before then repeats the steps.
//!
//! `cd5f0c6` cannot decode [`ENTRY`]. A replica of that release stops there, and never executes a later entry by its own rules.
//!
//! Everything here is replicated, so its results never change. For that reason the module has its own copies of the
//! messages and layouts, both of `cd5f0c6` and of feature level 1.

mod convert;
mod election;
mod items;
mod lock;
mod messages;
mod records;
mod replay;

use bytes::Bytes;
use synod_storage::state::{Fault, KeyRange, StateStore, Table};
use synod_types::{FeatureLevel, Position};

use super::Machine;
use super::meta::{Applied, Configuration};

/// The data of the log entry that converts the state. It is not a protobuf message, because no field has the number 0.
pub const ENTRY: &[u8] = b"\0migrate from cd5f0c6";

/// The stored feature level of a state that still has the old layout. No release supports this level, so none mistakes a
/// snapshot of such a state for one of its own.
pub const UNMIGRATED: FeatureLevel = FeatureLevel(u32::MAX);

/// Prepares the state in a snapshot of `cd5f0c6` for [`Machine::load`], which takes it with an empty
/// history.
///
/// Removes the contents of results and the position of the history, which the replay does not compute. So replicas that
/// start from different snapshots have the same state hash after the same entry.
///
/// # Errors
/// [`Fault`] if the store fails or does not contain the state of a partition.
pub fn adopt(store: &mut dyn StateStore) -> Result<(), Fault> {
    Configuration { feature_level: UNMIGRATED, ..Configuration::load(store)? }.save(store)?;
    Applied { position: Position(0), ..Applied::load(store)? }.save(store)?;
    for key in store.keys(Table::Results, KeyRange::all()).collect::<Vec<_>>() {
        store.put(Table::Results, &key, &[])?;
    }
    store.commit()
}

impl Machine {
    /// Applies the data of a normal entry to a state that still has the old layout.
    pub(super) fn migrate(&mut self, data: &Bytes) -> Result<(), Fault> {
        if data == ENTRY {
            self.convert()?;
            self.needs_migration = false;
        } else if !data.is_empty() {
            self.replay(data)?;
        }
        Ok(())
    }
}
