//! The pairs of one node of a tree, in the order of their keys.
//!
//! Each pair is its own allocation, so a comparison with its key is usually a cache miss. A search compares heads instead: the four
//! bytes of each key after the prefix that all keys share.

use std::cmp::Ordering;
use std::ops::Range;

use smallvec::SmallVec;

use super::pair::{Pair, shared_bytes};

/// A node with more pairs is split. The first write to a node after a clone copies this many pointers.
pub(super) const PAIRS_MAX: usize = if cfg!(test) { 8 } else { 48 };

/// A node with fewer pairs is merged with a neighbor, unless it is the root.
pub(super) const PAIRS_MIN: usize = PAIRS_MAX / 4;

/// More than the pairs of two merged nodes. With a fixed number, a search needs no loop.
const HEADS: usize = 64;
const _: () = assert!(PAIRS_MAX + PAIRS_MIN < HEADS);

/// The pairs.
#[derive(Clone)]
pub(super) struct Sorted {
    /// All keys start with these bytes.
    prefix: SmallVec<u8, 32>,
    /// The unused ones are `u32::MAX`.
    heads: [u32; HEADS],
    pairs: Vec<Pair>,
}

impl Default for Sorted {
    fn default() -> Self {
        Self { prefix: SmallVec::new(), heads: [u32::MAX; HEADS], pairs: Vec::new() }
    }
}

impl Sorted {
    pub(super) fn new(pairs: Vec<Pair>) -> Self {
        let [first, last] = [pairs.first(), pairs.last()].map(|pair| pair.map_or(&[][..], Pair::key_slice));
        let prefix = first.split_at(shared_bytes(first, last)).0;
        let mut heads = [u32::MAX; HEADS];
        for (own, pair) in heads.iter_mut().zip(&pairs) {
            *own = head(pair.key_slice(), prefix.len());
        }
        Self { prefix: SmallVec::from(prefix), heads, pairs }
    }

    pub(super) fn pairs(&self) -> &[Pair] {
        &self.pairs
    }

    pub(super) fn into_pairs(self) -> Vec<Pair> {
        self.pairs
    }

    /// The position of a key, or where it would be.
    #[inline(always)]
    pub(super) fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let prefix = self.prefix.as_slice();
        match compare(key.get(..prefix.len()).unwrap_or(key), prefix, 0) {
            Ordering::Less => return Err(0),
            Ordering::Greater => return Err(self.pairs.len()),
            Ordering::Equal => {}
        }
        let head = head(key, prefix.len());
        let mut start = self.count_heads(|other| other < head);
        if self.heads.get(start) != Some(&head) {
            return Err(start);
        }
        let is_repeated = self.heads.get(start + 1) == Some(&head);
        let mut end = if is_repeated { self.count_heads(|other| other <= head) } else { start + 1 };
        // Unlike `binary_search_by`, this ends at a match and compares no key twice.
        while start < end {
            let middle = (start + end) / 2;
            match self.pairs.get(middle).map(|pair| compare(pair.key_slice(), key, prefix.len() + 4)) {
                Some(Ordering::Equal) => return Ok(middle),
                Some(Ordering::Less) => start = middle + 1,
                _ => end = middle,
            }
        }
        Err(start)
    }

    /// As `partition_point`, without the last head.
    #[inline(always)]
    fn count_heads(&self, is_before: impl Fn(u32) -> bool) -> usize {
        let (mut count, mut step) = (0, HEADS / 2);
        while step > 0 {
            count +=
                step * usize::from(self.heads.get(count + step - 1).is_some_and(|head| is_before(*head)));
            step /= 2;
        }
        count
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
            self.heads.copy_within(at..self.pairs.len(), at + 1);
            if let Some(own) = self.heads.get_mut(at) {
                *own = head(pair.key_slice(), self.prefix.len());
            }
            self.pairs.insert(at, pair);
        } else {
            self.pairs.insert(at, pair);
            *self = Self::new(std::mem::take(&mut self.pairs));
        }
    }

    pub(super) fn drain(&mut self, range: Range<usize>) -> impl Iterator<Item = Pair> {
        self.heads.copy_within(range.end.., range.start);
        self.heads.split_at_mut(HEADS - range.len()).1.fill(u32::MAX);
        self.pairs.drain(range)
    }

    pub(super) fn remove(&mut self, at: usize) -> Pair {
        self.heads.copy_within(at + 1..self.pairs.len() + 1, at);
        self.pairs.remove(at)
    }
}

/// The order of two keys that do not differ before `start`. For short keys, a call of `memcmp` costs more.
#[inline(always)]
fn compare(own: &[u8], other: &[u8], mut start: usize) -> Ordering {
    let len = own.len().min(other.len());
    let Some(last) = len.checked_sub(8).filter(|last| *last < 64) else {
        return if len == 0 { own.len().cmp(&other.len()) } else { own.cmp(other) };
    };
    let word = |key: &[u8], at: usize| {
        key.get(at..at + 8).and_then(<[u8]>::first_chunk).map_or(0, |word| u64::from_be_bytes(*word))
    };
    let (left, right) = (own.split_at(len).0, other.split_at(len).0);
    while start < last {
        if word(left, start) != word(right, start) {
            return if word(left, start) < word(right, start) { Ordering::Less } else { Ordering::Greater };
        }
        start += 8;
    }
    if word(left, last) != word(right, last) {
        return if word(left, last) < word(right, last) { Ordering::Less } else { Ordering::Greater };
    }
    own.len().cmp(&other.len())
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
            (fill, common) in (prop::sample::select(vec![0, u8::MAX]), 0..70_usize),
            keys in prop::collection::vec((0..20_usize, prop::collection::vec(0..3_u8, 0..4)), 0..60),
        ) {
            let mut sorted = Sorted::default();
            for (more, end) in keys {
                let key = [vec![fill; common + more], end].concat();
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
