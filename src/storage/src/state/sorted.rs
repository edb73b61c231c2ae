//! The pairs of one node of a tree, in the order of their keys.
//!
//! Each pair is its own allocation, so a comparison with its key is usually a cache miss. A search compares heads instead: the four
//! bytes of each key after the prefix that all keys share.

use std::cmp::Ordering;

use smallvec::SmallVec;

use super::pair::{Pair, shared_bytes};

/// A node with more pairs is split. The first write to a node after a clone copies this many pointers.
pub(super) const PAIRS_MAX: usize = if cfg!(test) { 8 } else { 48 };

/// The pairs.
#[derive(Clone, Default)]
pub(super) struct Sorted {
    /// All keys start with these bytes.
    prefix: SmallVec<[u8; 32]>,
    heads: SmallVec<[u32; 64]>,
    pairs: Vec<Pair>,
}

impl Sorted {
    pub(super) fn new(pairs: Vec<Pair>) -> Self {
        let [first, last] = [pairs.first(), pairs.last()].map(|pair| pair.map_or(&[][..], Pair::key_slice));
        let prefix = SmallVec::from_slice(first.split_at(shared_bytes(first, last)).0);
        let heads = pairs.iter().map(|pair| head(pair.key_slice(), prefix.len())).collect();
        Self { prefix, heads, pairs }
    }

    pub(super) fn pairs(&self) -> &[Pair] {
        &self.pairs
    }

    pub(super) fn into_pairs(self) -> Vec<Pair> {
        self.pairs
    }

    /// The position of a key, or where it would be.
    pub(super) fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let (prefix, heads) = (self.prefix.as_slice(), self.heads.as_slice());
        if !prefix.is_empty() {
            match key.get(..prefix.len()).unwrap_or(key).cmp(prefix) {
                Ordering::Less => return Err(0),
                Ordering::Greater => return Err(heads.len()),
                Ordering::Equal => {}
            }
        }
        let head = head(key, prefix.len());
        let mut start = heads.partition_point(|other| *other < head);
        let mut end = match heads.get(start..).unwrap_or_default() {
            [_, second, later @ ..] if *second == head => {
                start + 2 + later.partition_point(|other| *other == head)
            }
            [first, ..] if *first == head => start + 1,
            _ => start,
        };
        // Unlike `binary_search_by`, this ends at a match and compares no key twice.
        while start < end {
            let middle = (start + end) / 2;
            match self.pairs.get(middle).map(|pair| pair.key_slice().cmp(key)) {
                Some(Ordering::Equal) => return Ok(middle),
                Some(Ordering::Less) => start = middle + 1,
                _ => end = middle,
            }
        }
        Err(start)
    }

    /// Replaces the pair at a position by one with the same key.
    pub(super) fn replace(&mut self, at: usize, pair: Pair) -> Option<Pair> {
        self.pairs.get_mut(at).map(|old| std::mem::replace(old, pair))
    }

    /// Adds a pair at the position that a search has returned.
    pub(super) fn insert(&mut self, at: usize, pair: Pair) {
        // A root starts empty. Without a prefix, its heads would be the leading zeros of IDs.
        let needs_prefix = self.pairs.len() == 1 && self.prefix.is_empty();
        if !needs_prefix && pair.key_slice().starts_with(&self.prefix) {
            self.heads.insert(at, head(pair.key_slice(), self.prefix.len()));
            self.pairs.insert(at, pair);
        } else {
            self.pairs.insert(at, pair);
            *self = Self::new(std::mem::take(&mut self.pairs));
        }
    }

    pub(super) fn remove(&mut self, at: usize) -> Pair {
        self.heads.remove(at);
        self.pairs.remove(at)
    }
}

/// The four bytes of a key after a prefix, filled with zeros. A smaller head means a smaller key.
#[inline]
fn head(key: &[u8], prefix_bytes: usize) -> u32 {
    match *key.get(prefix_bytes..).unwrap_or_default() {
        [a, b, c, d, ..] => u32::from_be_bytes([a, b, c, d]),
        [a, b, c] => u32::from_be_bytes([a, b, c, 0]),
        [a, b] => u32::from_be_bytes([a, b, 0, 0]),
        [a] => u32::from_be_bytes([a, 0, 0, 0]),
        [] => 0,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn search_matches_binary_search_of_whole_keys(
            keys in prop::collection::vec((0..8_usize, prop::collection::vec(0..3_u8, 0..4)), 0..60),
        ) {
            let mut sorted = Sorted::default();
            for (zeros, end) in keys {
                let key = [vec![0; zeros], end].concat();
                let found = sorted.search(&key);
                prop_assert_eq!(found, sorted.pairs().binary_search_by(|pair| pair.key_slice().cmp(key.as_slice())));
                match found {
                    Ok(at) => drop(sorted.remove(at)),
                    Err(at) => sorted.insert(at, Pair::new(&key, &[]).unwrap()),
                }
            }
        }
    }
}
