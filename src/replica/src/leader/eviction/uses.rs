//! How recently and how often keys of caches were read, in a fixed amount of memory.
//!
//! A *count-min sketch* (Cormode and Muthukrishnan, 2005): each key has a cell in each row, and shares it with other keys. So the
//! smallest of its cells is never too low, and rarely much too high. All counts are halved regularly, as in TinyLFU (Einziger,
//! Friedman and Manes, 2017), so that old reads are forgotten. Reads of missing keys count too: such a key is often written next.

use std::collections::{BTreeMap, BTreeSet};

use synod_types::{Index, PrimitiveId};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Number of cells in a row: one for each value of 16 bits of the hash.
const ROW_CELLS: usize = 1 << 16;
const ROWS: usize = 4;

/// After how many reads the counts are halved.
const HALVING_READS: u64 = 10 * ROW_CELLS as u64;

/// A point in time: the index of the last write, and the number of reads since.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Moment {
    write: u64,
    reads: u32,
}

impl Moment {
    /// The moment of the write that assigned this version.
    pub(super) const fn of_write(version: u64) -> Self {
        Self { write: version, reads: 0 }
    }

    /// The moment of the next read, when the state has this index.
    fn next(self, index: Index) -> Self {
        let Self { write, reads } = self.max(Self::of_write(index.get()));
        Self { write, reads: reads.saturating_add(1) }
    }
}

/// The reads of the caches on this replica. Uses no memory until the first read, and then 4.5 MB.
#[derive(Debug, Default)]
pub(crate) struct Uses {
    /// For each cell, the last read of one of its keys.
    last: Vec<Moment>,
    /// For each cell, the number of reads of its keys.
    counts: Vec<u8>,
    now: Moment,
    until_halving: u64,
    /// Hits and misses of each cache.
    reads: BTreeMap<PrimitiveId, (u64, u64)>,
}

/// The cells of a key.
fn cells(cache: PrimitiveId, key: &[u8]) -> impl Iterator<Item = usize> {
    let hash = xxh3_64_with_seed(key, cache.get());
    (0..ROWS).map(move |row| row * ROW_CELLS + usize::from((hash >> (16 * row)) as u16))
}

impl Uses {
    /// Records a read.
    pub(super) fn read(
        &mut self,
        caches: &BTreeSet<PrimitiveId>,
        cache: PrimitiveId,
        key: &[u8],
        is_hit: bool,
        index: Index,
    ) {
        if self.reads.len() > 2 * caches.len() {
            self.reads.retain(|cache, _| caches.contains(cache));
        }
        let (hits, misses) = self.reads.entry(cache).or_default();
        *(if is_hit { hits } else { misses }) += 1;
        if self.last.is_empty() {
            self.last = vec![Moment::default(); ROWS * ROW_CELLS];
            self.counts = vec![0; ROWS * ROW_CELLS];
            self.until_halving = HALVING_READS;
        }
        self.now = self.now.next(index);
        for cell in cells(cache, key) {
            if let (Some(last), Some(count)) = (self.last.get_mut(cell), self.counts.get_mut(cell)) {
                *last = self.now;
                *count = count.saturating_add(1);
            }
        }
        self.until_halving = self.until_halving.saturating_sub(1);
        if self.until_halving == 0 {
            self.until_halving = HALVING_READS;
            self.counts.iter_mut().for_each(|count| *count /= 2);
        }
    }

    /// The number of hits and misses of a cache.
    pub(super) fn reads_of(&self, cache: PrimitiveId) -> (u64, u64) {
        self.reads.get(&cache).copied().unwrap_or_default()
    }

    /// When a key was last read.
    pub(super) fn last_read(&self, cache: PrimitiveId, key: &[u8]) -> Moment {
        cells(cache, key).filter_map(|cell| self.last.get(cell)).min().copied().unwrap_or_default()
    }

    /// How often a key was read.
    pub(super) fn frequency(&self, cache: PrimitiveId, key: &[u8]) -> u8 {
        cells(cache, key).filter_map(|cell| self.counts.get(cell)).min().copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CACHE: PrimitiveId = PrimitiveId(7);

    #[test]
    fn reads_are_ordered_among_writes() {
        // The indexes of a group start at the time of its bootstrap, so they are high.
        for first in [5, 1 << 53] {
            let (mut uses, caches) = (Uses::default(), BTreeSet::from([CACHE]));
            uses.read(&caches, CACHE, b"a", true, Index(first));
            uses.read(&caches, CACHE, b"b", false, Index(first));
            uses.read(&caches, CACHE, b"c", true, Index(first + 1));
            let read = |key: &[u8]| uses.last_read(CACHE, key);
            assert!(Moment::of_write(first) < read(b"a") && read(b"a") < read(b"b"));
            assert!(read(b"b") < Moment::of_write(first + 1) && Moment::of_write(first + 1) < read(b"c"));
            assert_eq!(read(b"never"), Moment::default());
            assert_eq!(uses.reads_of(CACHE), (2, 1));
        }
    }

    #[test]
    fn old_reads_count_less() {
        let (mut uses, caches) = (Uses::default(), BTreeSet::from([CACHE]));
        for _ in 0..100 {
            uses.read(&caches, CACHE, b"old", true, Index(1));
        }
        assert_eq!(uses.frequency(CACHE, b"old"), 100);
        for number in 0..HALVING_READS {
            uses.read(&caches, CACHE, &(number % 50).to_be_bytes(), true, Index(2));
        }
        assert_eq!(uses.frequency(CACHE, b"old"), 50);
    }
}
