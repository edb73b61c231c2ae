//! All pairs of a state, for snapshots and backups.

use std::collections::VecDeque;

use super::{ArchivedPairs, Blob, Fault, KeyRange, StateSnapshot, Table};

/// How many bytes of pairs one scan reads ahead.
const BATCH_BYTES: usize = if cfg!(test) { 32 } else { 256 << 10 };

/// The table, key and value of each pair of a state. [`Table::Archive`] is last and in no defined order: the other tables are
/// dropped before it. Stop at the first fault.
pub struct StatePairs {
    /// Until all tables before the archive are read.
    state: Option<Box<dyn StateSnapshot>>,
    /// The tables that are left, and the first key of the next scan.
    tables: VecDeque<Table>,
    next_key: Vec<u8>,
    batch: VecDeque<(Table, Blob, Blob)>,
    archive: ArchivedPairs,
}

impl StatePairs {
    /// The pairs of all tables.
    pub fn new(state: Box<dyn StateSnapshot>) -> Self {
        let others = Table::ALL.into_iter().filter(|table| *table != Table::Archive);
        Self::of(state, others.chain([Table::Archive]).collect())
    }

    /// The pairs of the tables that are always in memory.
    pub(crate) fn without_files(state: Box<dyn StateSnapshot>) -> Self {
        Self::of(state, Table::ALL.into_iter().filter(|table| !table.is_in_files()).collect())
    }

    fn of(state: Box<dyn StateSnapshot>, tables: VecDeque<Table>) -> Self {
        let archive = Box::new(std::iter::empty());
        Self { state: Some(state), tables, next_key: Vec::new(), batch: VecDeque::new(), archive }
    }

    fn read_batch(&mut self, table: Table) -> Result<(), Fault> {
        if let Some(state) = self.state.take_if(|_| table == Table::Archive) {
            self.archive = state.into_archive();
        }
        let range = KeyRange::all().starting_at(std::mem::take(&mut self.next_key));
        let mut bytes = 0;
        for pair in self.state.iter().flat_map(|state| state.scan(table, range.clone())) {
            let (key, value) = pair?;
            bytes += 1 + key.len() + value.len();
            if bytes >= BATCH_BYTES {
                // The smallest key that is greater than this one.
                self.next_key = [&key[..], &[0]].concat();
                self.batch.push_back((table, key, value));
                return Ok(());
            }
            self.batch.push_back((table, key, value));
        }
        self.tables.pop_front();
        Ok(())
    }
}

/// The pairs of the tables that are always in memory, and those of the archive.
pub fn pairs_without_contents(state: Box<dyn StateSnapshot>) -> StatePairs {
    let others = Table::ALL.into_iter().filter(|table| !table.is_in_files());
    StatePairs::of(state, others.chain([Table::Archive]).collect())
}

impl Iterator for StatePairs {
    type Item = Result<(Table, Blob, Blob), Fault>;

    fn next(&mut self) -> Option<Self::Item> {
        while let Some(table) = self.tables.front().filter(|_| self.batch.is_empty()) {
            if let Err(fault) = self.read_batch(*table) {
                return Some(Err(fault));
            }
        }
        let archived = || Some(self.archive.next()?.map(|(key, value)| (Table::Archive, key, value)));
        self.batch.pop_front().map(Ok).or_else(archived)
    }
}
