//! Selects the snapshot from which a replica starts, and loads it, without reading the bulk of it twice.
//!
//! A replica changes no file until it knows that its snapshot and its log are intact and of its version. But to load a table
//! with files can write some. So the check keeps only the pairs that stay in memory. The loading then skips their blocks.

use super::error::Result;
use super::reader::{Loaded, verify_content};
use super::{Newest, SectionSink, SnapshotReader, SnapshotStore};
use crate::state::{Loader, MemoryStore, StateHash, StateRead as _, StateStore as _, Table};

/// The part of a state that the check of its snapshot has loaded.
pub struct Preloaded {
    store: MemoryStore,
    /// `None` if the store is empty.
    loaded: Option<Loaded>,
}

impl Preloaded {
    /// As [`verify_content`]. Changes no file.
    fn check(reader: &SnapshotReader, mut store: MemoryStore) -> Result<Self> {
        if reader.is_first_version() {
            return verify_content(reader, &mut |_| {}).map(|()| Self { store, loaded: None });
        }
        let mut hash = StateHash::default();
        let mut loaded = Loaded::default();
        let mut loader = Loader::new(&[], None);
        let put = &mut |table: Table, key: &[u8], value: &[u8]| {
            if table.is_in_files() {
                hash.add(table, key, value);
            } else {
                store.put(table, key, value)?;
            }
            Ok(())
        };
        let footer = reader.visit(put, &mut loader, &mut |_, _, _| Ok(()), &mut |_| {}, &mut loaded)?;
        hash.add_hash(loader.hash.as_u128());
        hash.add_hash(store.hash().as_u128());
        reader.check_hash(&footer, hash)?;
        Ok(Self { store, loaded: Some(loaded) })
    }

    /// Loads the rest of the same snapshot.
    ///
    /// # Errors
    /// As [`SnapshotReader::load`].
    pub fn finish(mut self, reader: &SnapshotReader, section: &mut SectionSink<'_>) -> Result<MemoryStore> {
        reader.load_rest(&mut self.store, section, self.loaded)?;
        Ok(self.store)
    }
}

/// Whether a snapshot is usable if a file that it refers to is missing or damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamagedFiles {
    /// As [`SnapshotStore::newest`].
    Rejected,
    /// As [`newest_despite_files`](crate::newest_despite_files).
    Accepted,
}

/// Finds the newest intact snapshot, and begins to load it into a copy of an empty store. Changes no file.
///
/// # Errors
/// As [`SnapshotStore::newest`].
pub fn preload_newest(
    snapshots: &SnapshotStore,
    empty: &MemoryStore,
    files: DamagedFiles,
) -> Result<(Newest, Option<Preloaded>)> {
    let mut intact = None;
    let newest = snapshots.newest_with(|reader| {
        let preloaded = Preloaded::check(reader, empty.clone())?;
        reader.check_files(files)?;
        intact = Some(preloaded);
        Ok(())
    })?;
    Ok((newest, intact))
}
