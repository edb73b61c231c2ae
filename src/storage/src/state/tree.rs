//! An ordered set of pairs that is cheap to clone.
//!
//! The pairs are in sorted leaves, and a persistent map finds the leaf of a key. The pairs cannot be in that map themselves: its
//! branches keep copies of some entries after these were replaced or removed. Their values would stay in memory, beyond any limit.

use std::ops::Bound;
use std::sync::Arc;

use equivalent::Comparable as _;
use imbl::OrdMap;

use super::pair::{Key, Pair};

/// A leaf with more pairs is split. The first write to a leaf after a clone copies this many pointers.
const LEAF_PAIRS_MAX: usize = if cfg!(test) { 8 } else { 48 };

/// A leaf with fewer pairs is merged with the next one.
const LEAF_PAIRS_MIN: usize = LEAF_PAIRS_MAX / 4;

type Leaf = Arc<Vec<Pair>>;

/// The set. A key belongs to the first leaf whose bound is not less than the key.
#[derive(Clone, Default)]
pub(super) struct Tree {
    /// By their bound, which has no value.
    leaves: OrdMap<Pair, Leaf>,
    /// The leaf after these, which has no bound. It can be empty.
    last: Leaf,
    len: usize,
}

impl Tree {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Pair> {
        let leaf = self.leaf(key);
        leaf.get(search(leaf, key).ok()?)
    }

    /// Returns the previous pair with this key.
    pub(super) fn insert(&mut self, pair: Pair) -> Option<Pair> {
        let leaf = self.leaf_mut(pair.key_slice());
        match search(leaf, pair.key_slice()) {
            Ok(at) => leaf.get_mut(at).map(|old| std::mem::replace(old, pair)),
            Err(at) => {
                leaf.insert(at, pair);
                let first_half = split(leaf);
                self.leaves.extend(first_half);
                self.len += 1;
                None
            }
        }
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Option<Pair> {
        let leaf = self.leaf_mut(key);
        let old = leaf.remove(search(leaf, key).ok()?);
        if leaf.len() < LEAF_PAIRS_MIN {
            self.merge_with_next(key);
        }
        self.len -= 1;
        Some(old)
    }

    /// The pairs from a key on, in ascending order.
    pub(super) fn ascending<'a>(&'a self, start: &[u8]) -> impl Iterator<Item = &'a Pair> + use<'a> {
        let leaves = self.leaves.range::<_, Key<'_>>((Bound::Included(Key(start)), Bound::Unbounded));
        let mut leaves = leaves.map(|(_, leaf)| leaf).chain([&self.last]);
        let first = leaves.next().map_or(&[][..], |leaf| split_before(leaf, start).1);
        first.iter().chain(leaves.flat_map(|leaf| leaf.iter()))
    }

    /// The pairs before a key, or all of them, in descending order.
    pub(super) fn descending<'a>(&'a self, end: Option<&[u8]>) -> impl Iterator<Item = &'a Pair> + use<'a> {
        let (first, end) = match end {
            Some(end) => (split_before(self.leaf(end), end).0, Bound::Excluded(Key(end))),
            None => (self.last.as_slice(), Bound::Unbounded),
        };
        let leaves = self.leaves.range::<_, Key<'_>>((Bound::Unbounded, end));
        leaves.flat_map(|(_, leaf)| leaf.iter()).chain(first).rev()
    }

    /// All pairs, in ascending order.
    pub(super) fn into_pairs(self) -> impl Iterator<Item = Pair> {
        self.leaves.into_iter().map(|(_, leaf)| leaf).chain([self.last]).flat_map(Arc::unwrap_or_clone)
    }

    fn leaf(&self, key: &[u8]) -> &[Pair] {
        self.leaves.get_next(&Key(key)).map_or(&self.last, |(_, leaf)| leaf)
    }

    fn leaf_mut(&mut self, key: &[u8]) -> &mut Vec<Pair> {
        Arc::make_mut(self.leaves.get_next_mut(&Key(key)).map_or(&mut self.last, |(_, leaf)| leaf))
    }

    /// Moves the pairs from the leaf of a key to the next leaf, if there is one.
    fn merge_with_next(&mut self, key: &[u8]) {
        let bound = self.leaves.get_next(&Key(key)).map(|(bound, _)| bound.clone());
        let Some(small) = bound.and_then(|bound| self.leaves.remove(&bound)) else { return };
        let next = self.leaf_mut(key);
        next.splice(..0, Arc::unwrap_or_clone(small));
        let first_half = split(next);
        self.leaves.extend(first_half);
    }
}

/// The position of a key in a leaf, or where it would be.
fn search(leaf: &[Pair], key: &[u8]) -> Result<usize, usize> {
    leaf.binary_search_by(|pair| Key(key).compare(pair).reverse())
}

/// The pairs before a key, and the others.
fn split_before<'a>(leaf: &'a [Pair], key: &[u8]) -> (&'a [Pair], &'a [Pair]) {
    leaf.split_at(search(leaf, key).unwrap_or_else(|at| at))
}

/// If a leaf is too large, removes its first half and returns that as a new leaf with its bound.
fn split(leaf: &mut Vec<Pair>) -> Option<(Pair, Leaf)> {
    if leaf.len() <= LEAF_PAIRS_MAX {
        return None;
    }
    let first: Vec<_> = leaf.drain(..leaf.len() / 2).collect();
    leaf.shrink_to_fit();
    Some((first.last()?.without_value(), Arc::new(first)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    type Model = BTreeMap<u8, u8>;

    fn decode(pair: &Pair) -> (u8, u8) {
        (pair.key_slice()[0], pair.value_slice()[0])
    }

    fn assert_matches(tree: &Tree, model: &Model) {
        let copy = |(key, value): (&u8, &u8)| (*key, *value);
        assert_eq!(tree.len(), model.len());
        assert!(tree.descending(None).map(decode).eq(model.iter().rev().map(copy)));
        for key in 0..=u8::MAX {
            assert_eq!(tree.get(&[key]).map(decode), model.get_key_value(&key).map(copy));
            assert!(tree.ascending(&[key]).map(decode).eq(model.range(key..).map(copy)));
            assert!(tree.descending(Some(&[key])).map(decode).eq(model.range(..key).rev().map(copy)));
        }
        assert!(tree.leaves.values().all(|leaf| (LEAF_PAIRS_MIN..=LEAF_PAIRS_MAX).contains(&leaf.len())));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        /// Each write sets or removes consecutive keys, so that leaves are split and merged.
        #[test]
        fn tree_and_its_earlier_clones_match_their_models(
            writes in prop::collection::vec((any::<u8>(), 1..40_usize, any::<Option<u8>>()), 0..60),
        ) {
            let (mut tree, mut model, mut clones) = (Tree::default(), Model::new(), Vec::new());
            for (number, (first, count, value)) in writes.into_iter().enumerate() {
                for key in (first..=u8::MAX).take(count) {
                    let (old, expected) = match value {
                        Some(value) => (tree.insert(Pair::new(&[key], &[value]).unwrap()), model.insert(key, value)),
                        None => (tree.remove(&[key]), model.remove(&key)),
                    };
                    prop_assert_eq!(old.map(|old| decode(&old).1), expected);
                }
                if number % 16 == 15 {
                    clones.push((tree.clone(), model.clone()));
                }
            }
            clones.push((tree, model));
            clones.iter().for_each(|(tree, model)| assert_matches(tree, model));
        }
    }
}
