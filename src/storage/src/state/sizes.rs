//! The number and the size of the pairs with each key prefix, so that the size of a primitive needs no scan.
//!
//! They follow from the content, so snapshots do not store them.

use super::pair::Pair;
use super::tree::Tree;
use super::{Table, disk_bytes, memory_bytes};

/// The length of the counted prefixes: a primitive or its contents, and the type of a record.
const PREFIX_BYTES: usize = 9;

/// The changes of this many prefixes are collected before the tree is written.
const RECENT_MAX: usize = if cfg!(test) { 3 } else { 16 };

/// The size of some pairs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// The number of pairs.
    pub pairs: u64,
    /// The size of the pairs in memory and on disk.
    pub bytes: u64,
}

impl Size {
    pub(super) const fn of_pair(table: Table, key: &[u8], value_bytes: usize) -> Self {
        Self { pairs: 1, bytes: memory_bytes(table, key, value_bytes) + disk_bytes(table, value_bytes) }
    }

    /// Wraps around, so a size can also be a negative difference.
    pub(super) const fn plus(self, other: Self) -> Self {
        Self { pairs: self.pairs.wrapping_add(other.pairs), bytes: self.bytes.wrapping_add(other.bytes) }
    }

    const fn minus(self, other: Self) -> Self {
        Self { pairs: self.pairs.wrapping_sub(other.pairs), bytes: self.bytes.wrapping_sub(other.bytes) }
    }

    fn decode(stored: &Pair) -> Self {
        let mut numbers = stored.value_slice().as_chunks().0.iter().copied().map(u64::from_le_bytes);
        Self { pairs: numbers.next().unwrap_or(0), bytes: numbers.next().unwrap_or(0) }
    }
}

/// The sizes of one table.
#[derive(Clone, Default)]
pub(super) struct Sizes {
    tree: Tree,
    /// The last prefixes that have changed, each with the difference that is not in the tree yet.
    recent: Vec<([u8; PREFIX_BYTES], Size)>,
}

impl Sizes {
    /// Counts a write. The last two arguments are the lengths of the value before and after it. A short key is not counted.
    pub(super) fn change(&mut self, table: Table, key: &[u8], before: Option<usize>, after: Option<usize>) {
        let Some(prefix) = key.first_chunk::<PREFIX_BYTES>().filter(|_| before != after) else { return };
        let size = |value: Option<usize>| value.map(|it| Size::of_pair(table, key, it)).unwrap_or_default();
        let difference = size(after).minus(size(before));
        if let Some((_, sum)) = self.recent.iter_mut().rfind(|(other, _)| other == prefix) {
            *sum = sum.plus(difference);
            return;
        }
        if self.recent.len() == RECENT_MAX {
            self.store_recent();
        }
        self.recent.push((*prefix, difference));
    }

    fn store_recent(&mut self) {
        for (prefix, difference) in self.recent.drain(..).filter(|(_, sum)| *sum != Size::default()) {
            let size = self.tree.get(&prefix).map(Size::decode).unwrap_or_default().plus(difference);
            match Pair::new(&prefix, [size.pairs, size.bytes].map(u64::to_le_bytes).as_flattened()) {
                Ok(pair) if size.pairs > 0 => self.tree.insert(pair),
                _ => self.tree.remove(&prefix),
            };
        }
    }

    /// The size of the pairs with a prefix of up to [`PREFIX_BYTES`].
    pub(super) fn of(&self, prefix: &[u8]) -> Size {
        let stored = self.tree.ascending(prefix).take_while(|pair| pair.key_slice().starts_with(prefix));
        let recent = self.recent.iter().filter(|(other, _)| other.starts_with(prefix)).map(|(_, sum)| *sum);
        stored.map(Size::decode).chain(recent).fold(Size::default(), Size::plus)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::state::{KeyRange, MemoryStore, StateRead as _, StateStore as _};

    const TABLES: [Table; 4] = [Table::Data, Table::Chunks, Table::Archive, Table::Payloads];

    proptest! {
        #[test]
        fn sizes_equal_those_of_a_scan(
            writes in prop::collection::vec((0..4_usize, [0..2_u8, 0..2, 0..2], prop::option::of(0..5_000_usize)), 0..60),
        ) {
            let mut store = MemoryStore::default();
            for (table, [owner, record, subkey], len) in writes {
                let (key, value) = ([0, 0, 0, 0, 0, 0, 0, owner, record, subkey], len.map(|len| vec![1; len]));
                store.replace(TABLES[table], &key, value.as_deref()).unwrap();
                for prefix in [&key[..0], &key[..8], &key[..9]] {
                    let pairs = store.scan(TABLES[table], KeyRange::prefix(prefix)).map(Result::unwrap);
                    let sizes = pairs.map(|(key, value)| Size::of_pair(TABLES[table], &key, value.len()));
                    prop_assert_eq!(store.size(TABLES[table], prefix), sizes.fold(Size::default(), Size::plus));
                }
            }
        }
    }
}
