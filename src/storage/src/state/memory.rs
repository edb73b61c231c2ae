//! In-memory engine on a persistent B-tree.

use std::sync::Arc;

use super::pair::Pair;
use super::sizes::{Size, Sizes};
use super::tree::Tree;
use super::{
    ArchivedPairs, Blob, ChunkDir, Deleted, Fault, FileTables, KeyRange, Piece, Scan, StateHash, StateRead,
    StateSnapshot, StateStore, Table, hash, pair_bytes, read_and_write, scan_and_delete,
};

/// A [`StateStore`] in memory. With a directory, it keeps the older values of [some tables](Table::is_in_files) in files. A
/// snapshot shares the tree's nodes until they are written.
///
/// Its only faults are a key of 4 GiB or more, a file that cannot be read, and more than 16 MiB of a table that cannot be
/// written to files.
#[derive(Clone, Default)]
pub struct MemoryStore {
    tables: Tables,
    /// The hash and the size of these tables.
    hash: StateHash,
    bytes: u64,
    /// The sizes of the pairs in the table `Data`, by the prefix of their keys.
    sizes: Sizes,
    files: FileTables,
    writes: u64,
}

/// One tree for each table without files, which keeps small tables shallow.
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
    /// The tree of a table; none for one with files.
    const fn get(&self, table: Table) -> Option<&Tree> {
        Some(match table {
            Table::Meta => &self.meta,
            Table::Registry => &self.registry,
            Table::Sessions => &self.sessions,
            Table::Results => &self.results,
            Table::Ownership => &self.ownership,
            Table::Timers => &self.timers,
            Table::Data => &self.data,
            Table::Chunks | Table::Archive | Table::Payloads => return None,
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
            Table::Chunks | Table::Archive | Table::Payloads => return None,
        })
    }
}

impl MemoryStore {
    /// Creates an empty store that keeps objects, past versions and messages in a directory.
    pub fn with_chunks_in(dir: Arc<ChunkDir>) -> Self {
        Self { files: FileTables::new(Some(dir)), ..Self::default() }
    }

    /// Removes a pair from the hash and the size.
    #[inline(always)]
    fn subtract(&mut self, table: Table, old: &Pair) {
        let (key, value) = (old.key_slice(), old.value_slice());
        self.hash.remove_hash(old.kept_hash().unwrap_or_else(|| hash::pair(table, key, value)));
        self.bytes -= pair_bytes(table, key, value);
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
            None => self.files.get(table).get(key),
        }
    }

    fn scan<'a>(&'a self, table: Table, range: KeyRange) -> Scan<'a> {
        match (range.bounds(), self.tables.get(table)) {
            (Some(_), Some(tree)) => {
                Box::new(pairs_in(tree, range).map(|pair| Ok((pair.key(), pair.value()))))
            }
            (Some(_), None) => Box::new(self.files.get(table).ascending(range)),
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
            (Some(_), None) => Box::new(self.files.get(table).descending(range)),
            (None, _) => Box::new(std::iter::empty()),
        }
    }

    fn keys<'a>(&'a self, table: Table, range: KeyRange) -> Box<dyn Iterator<Item = Blob> + 'a> {
        match (range.bounds(), self.tables.get(table)) {
            (Some(_), Some(tree)) => Box::new(pairs_in(tree, range).map(Pair::key)),
            (Some(_), None) => Box::new(self.files.get(table).keys(range)),
            (None, _) => Box::new(std::iter::empty()),
        }
    }

    fn last_archived(&self, range: KeyRange) -> Option<(Blob, usize)> {
        self.files.archive.last(range)
    }

    fn last_key(&self, table: Table, range: KeyRange) -> Option<Blob> {
        if table.is_in_files() {
            return self.files.get(table).last(range).map(|(key, _)| key);
        }
        Some(self.scan_back(table, range).next()?.ok()?.0)
    }

    fn piece(&self, table: Table, key: &[u8]) -> Result<Option<Piece>, Fault> {
        if table.is_in_files() {
            return self.files.get(table).piece(key);
        }
        Ok(self.get(table, key)?.map(|value| Piece::in_memory(table, key, value)))
    }

    fn len(&self) -> u64 {
        let trees = Table::ALL.iter().filter_map(|table| self.tables.get(*table)).map(Tree::len);
        trees.chain(self.files.all().map(|table| table.len())).sum::<usize>() as u64
    }

    fn bytes(&self) -> u64 {
        self.bytes + self.files.all().iter().map(|table| table.totals().bytes).sum::<u64>()
    }

    fn disk_bytes(&self) -> u64 {
        self.files.chunks.totals().disk_bytes
    }

    fn payload_bytes(&self) -> u64 {
        self.files.payloads.totals().disk_bytes
    }

    fn size(&self, table: Table, prefix: &[u8]) -> Size {
        match table {
            Table::Data => self.sizes.of(prefix),
            _ if table.is_in_files() => self.files.get(table).totals().sizes.of(prefix),
            _ => Size::default(),
        }
    }

    fn hash(&self) -> StateHash {
        let mut hash = self.hash;
        self.files.all().iter().for_each(|table| hash.add_hash(table.totals().hash.as_u128()));
        hash
    }
}

impl StateStore for MemoryStore {
    fn put(&mut self, table: Table, key: &[u8], value: &[u8]) -> Result<bool, Fault> {
        if table.is_in_files() {
            return Ok(self.files.replace(table, key, Some(value))?.is_some());
        }
        Ok(self.replace(table, key, Some(value))?.is_some())
    }

    fn delete(&mut self, table: Table, key: &[u8]) -> Result<bool, Fault> {
        if table.is_in_files() {
            return Ok(self.files.replace(table, key, None)?.is_some());
        }
        Ok(self.replace(table, key, None)?.is_some())
    }

    fn replace(&mut self, table: Table, key: &[u8], value: Option<&[u8]>) -> Result<Option<Blob>, Fault> {
        let Some(tree) = self.tables.get_mut(table) else { return read_and_write(self, table, key, value) };
        self.writes += 1;
        let old = match value {
            Some(value) => {
                let added = hash::pair(table, key, value);
                let old = tree.insert(Pair::with_hash(key, value, added)?);
                self.hash.add_hash(added);
                self.bytes += pair_bytes(table, key, value);
                old
            }
            None => tree.remove(key),
        };
        if let Some(old) = &old {
            self.subtract(table, old);
        }
        if table == Table::Data {
            self.sizes.change(
                table,
                key,
                old.as_ref().map(|old| old.value_slice().len()),
                value.map(<[u8]>::len),
            );
        }
        Ok(old.as_ref().map(Pair::value))
    }

    fn delete_pairs(&mut self, table: Table, range: KeyRange, deleted: Deleted<'_>) -> Result<(), Fault> {
        let Some(tree) = self.tables.get_mut(table) else {
            return scan_and_delete(self, table, range, deleted);
        };
        for old in tree.remove_range(&range) {
            let (key, value) = (old.key_slice(), old.value_slice());
            self.writes += 1;
            self.subtract(table, &old);
            if table == Table::Data {
                self.sizes.change(table, key, Some(value.len()), None);
            }
            deleted(key, value);
        }
        Ok(())
    }

    fn writes(&self) -> u64 {
        self.writes + self.files.writes
    }

    fn commit(&mut self) -> Result<(), Fault> {
        Ok(())
    }

    fn snapshot(&self) -> Box<dyn StateSnapshot> {
        Box::new(self.clone())
    }

    fn set_file_tables(&mut self, tables: FileTables) -> Result<(), Fault> {
        self.files = tables;
        Ok(())
    }

    fn files(&self) -> Option<&FileTables> {
        Some(&self.files)
    }

    fn files_mut(&mut self) -> Option<&mut FileTables> {
        Some(&mut self.files)
    }

    fn fork(&self) -> Option<Box<dyn StateStore>> {
        Some(Box::new(self.clone()))
    }
}

impl StateSnapshot for MemoryStore {
    fn into_archive(self: Box<Self>) -> ArchivedPairs {
        Box::new(self.files.archive.into_pairs())
    }

    fn file_tables(&self) -> Option<FileTables> {
        Some(self.files.clone())
    }
}

#[cfg(test)]
mod tests;
