//! The store as commands, timers and queries see it: every access is charged to the [`Meter`], and writes can be undone.

use std::ops::{Deref, DerefMut};

use smallvec::SmallVec;
use synod_storage::state::{
    Blob, Fault, KeyRange, SMALL_BYTES, Scan, StateHash, StateRead, StateSnapshot, StateStore, Table,
};
use synod_storage::{Piece, Replaced};

use crate::engine::context::{Failure, Outcome};
use crate::engine::meter::{self, Meter};

/// The work of finding a key.
const LOOKUP: u64 = 300;

/// The work of passing and decoding one more pair.
const ITEM: u64 = 150;

/// The work of setting or removing a key.
const WRITE: u64 = 1_000;

/// The work of opening, creating or removing a file.
const FILE: u64 = 20_000;

/// The work of reading a message, which can be in a file with many others, and that of changing the index of messages.
const MESSAGE: u64 = 3_000;

/// How often a command can copy a value that it replaces: into its events and its result.
const COPIES: u64 = 4;

/// How many bytes in memory can be compared for one unit of work.
const BYTES_COMPARED: u64 = 16;

/// The work of copying bytes into the state, an event or a response.
pub(crate) const fn copying(bytes: usize) -> u64 {
    bytes as u64
}

/// The work of comparing bytes.
pub(crate) const fn comparing(bytes: usize) -> u64 {
    bytes as u64 / BYTES_COMPARED
}

/// The work of finding the first key of a range, if it has this size.
pub(crate) const fn finding(key_bytes: usize) -> u64 {
    LOOKUP + ITEM + copying(key_bytes)
}

/// Turns the outcome of an operation that is over its budget into its rejection.
pub(crate) fn check_budget<T>(meter: &Meter, outcome: Outcome<T>) -> Outcome<T> {
    match outcome {
        Err(Failure::Fault(fault)) if !fault.is_aborted() => Err(fault.into()),
        _ if meter.is_over_budget() => Err(meter::over_budget().into()),
        outcome => outcome,
    }
}

/// Ends an operation that is over its budget. It takes the path of a fault, which no command can handle.
fn aborted() -> Fault {
    Fault::aborted("over budget")
}

/// A store and the meter of its accesses.
pub(crate) struct Metered<'a, S> {
    store: S,
    meter: &'a Meter,
    /// What the writes have replaced. `None` if they cannot be undone.
    journal: Option<Journal>,
}

/// Most commands have so few writes that they need no allocation.
type Journal = SmallVec<(Table, Key, Previous), 8>;

type Key = SmallVec<u8, 48>;

enum Previous {
    Value(Option<Blob>),
    /// The place of the previous value in a table with files. Neither the write nor its undoing reads a file.
    Place(Option<Replaced>),
}

impl Previous {
    fn value_bytes(&self) -> Option<usize> {
        match self {
            Self::Value(value) => value.as_ref().map(|value| value.len()),
            Self::Place(place) => place.as_ref().map(Replaced::value_bytes),
        }
    }
}

impl<'a, S> Metered<'a, S> {
    /// A store whose writes are final.
    pub(crate) const fn new(store: S, meter: &'a Meter) -> Self {
        Self { store, meter, journal: None }
    }

    /// A store whose writes can be [undone](Self::undo).
    pub(crate) fn with_journal(store: S, meter: &'a Meter) -> Self {
        Self { store, meter, journal: Some(Journal::new()) }
    }

    fn charge(&self, work: u64) -> Result<(), Fault> {
        self.meter.charge(work);
        if self.meter.is_over_budget() { Err(aborted()) } else { Ok(()) }
    }

    fn reading(&self, table: Table, bytes: usize) -> u64 {
        match table {
            Table::Chunks => FILE + copying(bytes),
            Table::Archive => WRITE + copying(bytes),
            Table::Payloads if bytes > SMALL_BYTES => {
                let work = MESSAGE + copying(bytes) + self.meter.decoding(bytes as u64);
                // Only messages of earlier feature levels are read to learn their subject.
                self.meter.earn(work);
                work
            }
            Table::Payloads => LOOKUP,
            _ => comparing(bytes) + self.meter.decoding(bytes as u64),
        }
    }

    fn pairs<'s>(&'s self, table: Table, mut pairs: Scan<'s>) -> Scan<'s> {
        self.meter.charge(LOOKUP);
        let mut has_ended = false;
        Box::new(std::iter::from_fn(move || {
            let pair = if has_ended { None } else { pairs.next() }?.and_then(|(key, value)| {
                self.charge(ITEM + copying(key.len()) + self.reading(table, value.len()))?;
                Ok((key, value))
            });
            has_ended = pair.is_err();
            Some(pair)
        }))
    }
}

impl<'a, S: DerefMut<Target = dyn StateStore + 'a>> Metered<'_, S> {
    /// Restores what the writes have replaced.
    pub(crate) fn undo(mut self) -> Result<(), Fault> {
        for (table, key, previous) in self.journal.unwrap_or_default().into_iter().rev() {
            match previous {
                Previous::Value(value) => drop(self.store.replace(table, &key, value.as_deref())?),
                Previous::Place(place) => {
                    self.store.files_mut().map_or(Ok(()), |files| files.restore(table, &key, place))?;
                }
            }
        }
        Ok(())
    }

    /// Sets a value or removes a key, records what that replaces, and charges it. Returns whether the key had a value. Only
    /// operations with a journal are aborted, so a write that exceeds the budget is undone like the others.
    fn write(&mut self, table: Table, key: &[u8], value: Option<&[u8]>) -> Result<bool, Fault> {
        let file = match table {
            Table::Chunks => FILE,
            Table::Payloads => MESSAGE,
            _ => 0,
        };
        let previous = match self.store.files_mut().filter(|_| table.is_in_files()) {
            Some(files) => Previous::Place(files.replace(table, key, value)?),
            None => Previous::Value(self.store.replace(table, key, value)?),
        };
        let existed = previous.value_bytes().is_some();
        // The hash of the state needs the previous value, unless the index of the files has its hash.
        let hashed = previous.value_bytes().filter(|_| value.is_some() || !table.is_in_files()).unwrap_or(0);
        if let Some(journal) = &mut self.journal {
            journal.push((table, Key::from(key), previous));
        }
        let work = WRITE + file + copying(key.len() + value.map_or(0, <[u8]>::len)) + comparing(hashed);
        self.meter.earn(work + COPIES * copying(hashed));
        self.charge(work)?;
        Ok(existed)
    }
}

impl<S: Deref<Target: StateRead>> StateRead for Metered<'_, S> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Blob>, Fault> {
        let value = self.store.get(table, key)?;
        let read = value.as_ref().map_or(0, |value| self.reading(table, value.len()));
        self.charge(LOOKUP + comparing(key.len()) + read)?;
        Ok(value)
    }

    fn scan<'a>(&'a self, table: Table, range: KeyRange) -> Scan<'a> {
        self.pairs(table, self.store.scan(table, range))
    }

    fn scan_back<'a>(&'a self, table: Table, range: KeyRange) -> Scan<'a> {
        self.pairs(table, self.store.scan_back(table, range))
    }

    fn keys<'a>(&'a self, table: Table, range: KeyRange) -> Box<dyn Iterator<Item = Blob> + 'a> {
        self.meter.charge(LOOKUP);
        Box::new(self.store.keys(table, range).inspect(|key| self.meter.charge(ITEM + copying(key.len()))))
    }

    fn last_archived(&self, range: KeyRange) -> Option<(Blob, usize)> {
        self.meter.charge(LOOKUP + ITEM);
        self.store.last_archived(range)
    }

    fn last_key(&self, table: Table, range: KeyRange) -> Option<Blob> {
        self.meter.charge(LOOKUP + ITEM);
        self.store.last_key(table, range)
    }

    fn piece(&self, table: Table, key: &[u8]) -> Result<Option<Piece>, Fault> {
        self.charge(LOOKUP + ITEM + comparing(key.len()))?;
        self.store.piece(table, key)
    }

    fn len(&self) -> u64 {
        self.store.len()
    }

    fn bytes(&self) -> u64 {
        self.store.bytes()
    }

    fn disk_bytes(&self) -> u64 {
        self.store.disk_bytes()
    }

    fn payload_bytes(&self) -> u64 {
        self.store.payload_bytes()
    }

    fn size(&self, table: Table, prefix: &[u8]) -> synod_storage::Size {
        self.meter.charge(LOOKUP);
        self.store.size(table, prefix)
    }

    fn hash(&self) -> StateHash {
        self.store.hash()
    }
}

impl<'a, S: DerefMut<Target = dyn StateStore + 'a> + Send> StateStore for Metered<'_, S> {
    fn put(&mut self, table: Table, key: &[u8], value: &[u8]) -> Result<bool, Fault> {
        self.write(table, key, Some(value))
    }

    fn delete(&mut self, table: Table, key: &[u8]) -> Result<bool, Fault> {
        self.write(table, key, None)
    }

    fn commit(&mut self) -> Result<(), Fault> {
        self.store.commit()
    }

    fn snapshot(&self) -> Box<dyn StateSnapshot> {
        self.store.snapshot()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use synod_storage::state::MemoryStore;

    use super::*;

    fn writes() -> impl Strategy<Value = Vec<(Table, u8, Option<u8>)>> {
        let table = prop::sample::select(vec![Table::Data, Table::Chunks, Table::Archive, Table::Payloads]);
        prop::collection::vec((table, 0u8..4, prop::option::of(0u8..4)), 0..24)
    }

    fn write(store: &mut dyn StateStore, writes: &[(Table, u8, Option<u8>)]) {
        for (table, key, value) in writes {
            match value {
                Some(value) => store.put(*table, &[*key], &vec![*value; 200 * usize::from(*value)]).unwrap(),
                None => store.delete(*table, &[*key]).unwrap(),
            };
        }
    }

    proptest! {
        #[test]
        fn undo_restores_every_table(earlier in writes(), undone in writes()) {
            let (mut store, meter) = (MemoryStore::default(), Meter::default());
            write(&mut store, &earlier);
            let content = |store: &MemoryStore| {
                let pairs = Table::ALL.map(|table| Vec::from_iter(store.scan(table, KeyRange::all())));
                (pairs, store.hash(), store.bytes(), store.len(), store.files().unwrap().usage().archived_bytes)
            };
            let before = content(&store);
            let mut metered = Metered::with_journal(&mut store as &mut dyn StateStore, &meter);
            write(&mut metered, &undone);
            metered.undo().unwrap();
            prop_assert_eq!(content(&store), before);
        }
    }

    #[test]
    fn write_that_exceeds_the_budget_is_undone() {
        let (mut store, meter) = (MemoryStore::default(), Meter::default());
        store.put(Table::Data, b"k", b"old").unwrap();
        meter.begin(true, true);
        meter.charge(Meter::BUDGET);
        let mut metered = Metered::with_journal(&mut store as &mut dyn StateStore, &meter);
        assert_eq!(metered.put(Table::Data, b"k", b"new"), Err(aborted()));
        metered.undo().unwrap();
        assert_eq!(store.get(Table::Data, b"k").unwrap().as_deref(), Some(&b"old"[..]));
    }

    #[test]
    fn fault_of_the_store_is_not_taken_for_the_end_of_the_budget() {
        let meter = Meter::default();
        meter.begin(true, true);
        meter.charge(Meter::BUDGET + 1);
        let damaged = Failure::Fault(Fault::new("damaged"));
        assert_eq!(check_budget::<()>(&meter, Err(damaged.clone())), Err(damaged));
        assert_eq!(check_budget::<()>(&meter, Err(aborted().into())), Err(meter::over_budget().into()));
    }
}
