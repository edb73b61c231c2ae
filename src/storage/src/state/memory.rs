//! In-memory engine on a persistent B-tree.

use std::sync::Arc;

use super::archive::{Archive, Place};
use super::chunks::{Chunk, Chunks};
use super::pair::Pair;
use super::tree::Tree;
use super::{
    ArchivedPairs, Blob, ChunkDir, Fault, KeyRange, Scan, StateHash, StateRead, StateSnapshot, StateStore,
    Table, disk_bytes, memory_bytes, pair_bytes,
};

/// A [`StateStore`] in memory. With a directory, it keeps large values of [`Table::Chunks`] and older ones of
/// [`Table::Archive`] in files. A snapshot shares the tree's nodes until they are written.
///
/// Its only faults are a key of 4 GiB or more, a file that cannot be read, and files that cannot be written: before the first
/// commit any chunk, and later more than 16 MiB.
#[derive(Clone, Default)]
pub struct MemoryStore {
    tables: Tables,
    chunks: Chunks,
    archive: Archive,
    hash: StateHash,
    bytes: u64,
    disk_bytes: u64,
}

/// One tree for each table except `Chunks` and `Archive`, which keeps small tables shallow.
#[derive(Clone, Default)]
struct Tables {
    meta: Tree,
    registry: Tree,
    sessions: Tree,
    results: Tree,
    ownership: Tree,
    timers: Tree,
    data: Tree,
}

impl Tables {
    /// The tree of a table; none for `Chunks` and `Archive`.
    const fn get(&self, table: Table) -> Option<&Tree> {
        Some(match table {
            Table::Meta => &self.meta,
            Table::Registry => &self.registry,
            Table::Sessions => &self.sessions,
            Table::Results => &self.results,
            Table::Ownership => &self.ownership,
            Table::Timers => &self.timers,
            Table::Data => &self.data,
            Table::Chunks | Table::Archive => return None,
        })
    }

    const fn get_mut(&mut self, table: Table) -> Option<&mut Tree> {
        Some(match table {
            Table::Meta => &mut self.meta,
            Table::Registry => &mut self.registry,
            Table::Sessions => &mut self.sessions,
            Table::Results => &mut self.results,
            Table::Ownership => &mut self.ownership,
            Table::Timers => &mut self.timers,
            Table::Data => &mut self.data,
            Table::Chunks | Table::Archive => return None,
        })
    }
}

impl MemoryStore {
    /// Creates an empty store that keeps large values and past versions in a directory.
    pub fn with_chunks_in(dir: Arc<ChunkDir>) -> Self {
        Self { chunks: Chunks::in_dir(dir.clone()), archive: Archive::in_dir(dir), ..Self::default() }
    }

    /// Updates hash and size after a pair was removed. Returns whether there was one.
    fn removed(&mut self, table: Table, key: &[u8], pair: Option<&Pair>) -> bool {
        let Some(value) = pair.map(Pair::value_slice) else { return false };
        self.hash.remove(table, key, value);
        self.bytes -= pair_bytes(table, key, value);
        true
    }

    /// As [`MemoryStore::removed`], for a chunk.
    fn chunk_removed(&mut self, key: &[u8], chunk: Option<&Chunk>) -> bool {
        let Some(chunk) = chunk else { return false };
        self.hash.remove_hash(chunk.hash);
        self.bytes -= memory_bytes(Table::Chunks, key.len(), chunk.bytes);
        self.disk_bytes -= disk_bytes(chunk.bytes);
        true
    }

    /// As [`MemoryStore::removed`], for the archive.
    fn archived_removed(&mut self, key: &[u8], place: Option<Place>) -> bool {
        let Some(place) = place else { return false };
        self.hash.remove_hash(place.hash.into());
        self.bytes -= memory_bytes(Table::Archive, key.len(), place.value_bytes as usize);
        true
    }

    fn put_archived(&mut self, key: &[u8], value: &[u8]) -> Result<bool, Fault> {
        let (place, old) = self.archive.put(key, value)?;
        self.hash.add_hash(place.hash.into());
        self.bytes += pair_bytes(Table::Archive, key, value);
        Ok(self.archived_removed(key, old))
    }

    fn put_chunk(&mut self, key: &[u8], value: &[u8]) -> Result<bool, Fault> {
        let (chunk, old) = self.chunks.put(key, value)?;
        self.hash.add_hash(chunk.hash);
        self.bytes += pair_bytes(Table::Chunks, key, value);
        self.disk_bytes += disk_bytes(value.len());
        Ok(self.chunk_removed(key, old.as_deref()))
    }
}

fn pairs_in(tree: &Tree, range: KeyRange) -> impl Iterator<Item = &Pair> {
    // Most scans end after a few pairs. To compare these costs less than to search for the end.
    tree.ascending(range.start()).take_while(move |pair| range.ends_after(pair.key_slice()))
}

impl StateRead for MemoryStore {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Blob>, Fault> {
        match self.tables.get(table) {
            Some(tree) => Ok(tree.get(key).map(Pair::value)),
            None if table == Table::Archive => self.archive.get(key),
            None => self.chunks.get(key),
        }
    }

    fn scan<'a>(&'a self, table: Table, range: KeyRange) -> Scan<'a> {
        match (range.bounds(), self.tables.get(table)) {
            (Some(_), Some(tree)) => {
                Box::new(pairs_in(tree, range).map(|pair| Ok((pair.key(), pair.value()))))
            }
            (Some(_), None) if table == Table::Archive => {
                Box::new(self.archive.index().ascending(range).map(|entry| self.archive.read(entry)))
            }
            (Some(bounds), None) => Box::new(self.chunks.range(bounds)),
            (None, _) => Box::new(std::iter::empty()),
        }
    }

    fn scan_back<'a>(&'a self, table: Table, range: KeyRange) -> Scan<'a> {
        match (range.bounds(), self.tables.get(table)) {
            (Some(_), Some(tree)) => {
                let pairs =
                    tree.descending(range.end()).take_while(move |pair| pair.key_slice() >= range.start());
                Box::new(pairs.map(|pair| Ok((pair.key(), pair.value()))))
            }
            (Some(_), None) if table == Table::Archive => {
                Box::new(self.archive.index().descending(range).map(|entry| self.archive.read(entry)))
            }
            (Some(bounds), None) => Box::new(self.chunks.range(bounds).rev()),
            (None, _) => Box::new(std::iter::empty()),
        }
    }

    fn keys<'a>(&'a self, table: Table, range: KeyRange) -> Box<dyn Iterator<Item = Blob> + 'a> {
        match (range.bounds(), self.tables.get(table)) {
            (Some(_), Some(tree)) => Box::new(pairs_in(tree, range).map(Pair::key)),
            (Some(_), None) if table == Table::Archive => {
                Box::new(self.archive.index().ascending(range).map(|(key, _)| key))
            }
            (Some(bounds), None) => Box::new(self.chunks.keys(bounds)),
            (None, _) => Box::new(std::iter::empty()),
        }
    }

    fn last_archived(&self, range: KeyRange) -> Option<(Blob, usize)> {
        let (key, place) = self.archive.index().descending(range).next()?;
        Some((key, place.value_bytes as usize))
    }

    fn len(&self) -> u64 {
        let trees = Table::ALL.iter().filter_map(|table| self.tables.get(*table));
        trees.map(|tree| tree.len() as u64).sum::<u64>()
            + (self.chunks.len() + self.archive.index().len()) as u64
    }

    fn bytes(&self) -> u64 {
        self.bytes
    }

    fn disk_bytes(&self) -> u64 {
        self.disk_bytes
    }

    fn hash(&self) -> StateHash {
        self.hash
    }
}

impl StateStore for MemoryStore {
    fn put(&mut self, table: Table, key: &[u8], value: &[u8]) -> Result<bool, Fault> {
        if table == Table::Archive {
            return self.put_archived(key, value);
        }
        let Some(tree) = self.tables.get_mut(table) else { return self.put_chunk(key, value) };
        let old = tree.insert(Pair::new(key, value)?);
        self.hash.add(table, key, value);
        self.bytes += pair_bytes(table, key, value);
        Ok(self.removed(table, key, old.as_ref()))
    }

    fn delete(&mut self, table: Table, key: &[u8]) -> Result<bool, Fault> {
        if table == Table::Archive {
            let old = self.archive.remove(key)?;
            return Ok(self.archived_removed(key, old));
        }
        let Some(tree) = self.tables.get_mut(table) else {
            let old = self.chunks.remove(key);
            return Ok(self.chunk_removed(key, old.as_deref()));
        };
        let old = tree.remove(key);
        Ok(self.removed(table, key, old.as_ref()))
    }

    fn commit(&mut self) -> Result<(), Fault> {
        self.chunks.complete();
        Ok(())
    }

    fn snapshot(&self) -> Box<dyn StateSnapshot> {
        Box::new(self.clone())
    }
}

impl StateSnapshot for MemoryStore {
    fn into_archive(self: Box<Self>) -> ArchivedPairs {
        Box::new(self.archive.into_pairs())
    }
}

#[cfg(test)]
mod tests;
