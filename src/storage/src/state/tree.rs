//! An ordered set of pairs that is cheap to clone: a B+ tree whose nodes are copied when a shared one is written.
//!
//! Only leaves have values. The persistent maps of libraries keep copies of some entries in their branches after these were
//! replaced or removed. Those values would stay in memory, beyond any limit.

use std::slice::Iter;

use smallvec::SmallVec;
use triomphe::Arc;

use super::KeyRange;
use super::pair::Pair;
use super::sorted::{PAIRS_MAX, PAIRS_MIN, Sorted};

/// The set.
#[derive(Clone, Default)]
pub(super) struct Tree {
    root: Arc<Node>,
    len: usize,
}

/// A leaf has no children. The pairs of a branch are bounds without values, one for each child except the last. A key belongs to
/// the first child whose bound is not less than the key.
#[derive(Clone, Default)]
struct Node {
    sorted: Sorted,
    children: Vec<Arc<Node>>,
}

/// The children that an iteration has not visited yet, for each branch from the root down.
type Path<'a> = SmallVec<Iter<'a, Arc<Node>>, 4>;

/// The position of a pair in each node from the root down, until the tree changes.
pub(super) type Position = SmallVec<u8, 16>;

impl Tree {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Pair> {
        let mut node = &self.root;
        loop {
            let found @ (Ok(at) | Err(at)) = node.sorted.search(key);
            let Some(child) = node.children.get(at) else { return node.sorted.pairs().get(found.ok()?) };
            node = child;
        }
    }

    /// The first pair from a key on. Appends its position to an empty one.
    pub(super) fn first_from(&self, key: &[u8], position: &mut Position) -> Option<&Pair> {
        self.root.first_from(key, position)
    }

    /// Replaces the pair at a position by one with the same key.
    pub(super) fn replace(&mut self, position: &Position, pair: Pair) -> Option<Pair> {
        let (last, branches) = position.split_last()?;
        let mut node = Arc::make_mut(&mut self.root);
        for at in branches {
            node = Arc::make_mut(node.children.get_mut(usize::from(*at))?);
        }
        node.sorted.replace(usize::from(*last), pair)
    }

    /// Returns the previous pair with this key.
    pub(super) fn insert(&mut self, pair: Pair) -> Option<Pair> {
        let old = Arc::make_mut(&mut self.root).insert(pair);
        if self.root.len() > PAIRS_MAX {
            let mut root = Node { sorted: Sorted::default(), children: vec![std::mem::take(&mut self.root)] };
            root.split_if_large(0);
            self.root = Arc::new(root);
        }
        self.len += usize::from(old.is_none());
        old
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Option<Pair> {
        let old = self.shrink_leaf(key, |leaf, found| Some(leaf.remove(found.ok()?)))?;
        self.len -= 1;
        Some(old)
    }

    /// Removes the pairs in a range, and returns them in ascending order.
    pub(super) fn remove_range(&mut self, range: &KeyRange) -> Vec<Pair> {
        let mut removed = Vec::new();
        while let Some(first) = self.first_from(range.start(), &mut Position::new()).cloned()
            && range.ends_after(first.key_slice())
        {
            self.shrink_leaf(first.key_slice(), |leaf, (Ok(start) | Err(start))| {
                let end =
                    range.end().map_or(leaf.pairs().len(), |end| leaf.search(end).unwrap_or_else(|at| at));
                removed.extend(leaf.drain(start..end));
            });
        }
        self.len -= removed.len();
        removed
    }

    /// Calls `remove` with the leaf of a key and the result of the search in it. Then merges small nodes.
    fn shrink_leaf<T>(
        &mut self,
        key: &[u8],
        remove: impl FnOnce(&mut Sorted, Result<usize, usize>) -> T,
    ) -> T {
        let old = Arc::make_mut(&mut self.root).shrink_leaf(key, remove);
        if let [only] = self.root.children.as_slice() {
            self.root = only.clone();
        }
        old
    }

    /// The pairs from a key on, in ascending order.
    pub(super) fn ascending<'a>(&'a self, start: &[u8]) -> impl Iterator<Item = &'a Pair> + use<'a> {
        let (mut node, mut path) = (&self.root, Path::new());
        let first = loop {
            let at = node.position(start);
            let Some([child, later @ ..]) = node.children.get(at..) else {
                break node.sorted.pairs().split_at(at).1;
            };
            path.push(later.iter());
            node = child;
        };
        first.iter().chain(leaves(path, Iterator::next).flatten())
    }

    /// The pairs before a key, or all of them, in descending order.
    pub(super) fn descending<'a>(&'a self, end: Option<&[u8]>) -> impl Iterator<Item = &'a Pair> + use<'a> {
        let (mut node, mut path) = (&self.root, Path::new());
        let first = loop {
            let at = end.map_or(node.len(), |end| node.position(end));
            let Some([earlier @ .., child]) = node.children.get(..=at) else {
                break node.sorted.pairs().split_at(at).0;
            };
            path.push(earlier.iter());
            node = child;
        };
        let earlier = leaves(path, DoubleEndedIterator::next_back);
        first.iter().rev().chain(earlier.flat_map(|pairs| pairs.iter().rev()))
    }

    /// All pairs, in ascending order. Releases each node when it is reached.
    pub(super) fn into_pairs(self) -> impl Iterator<Item = Pair> {
        let mut left = vec![self.root];
        let leaves = std::iter::from_fn(move || {
            let node = Arc::unwrap_or_clone(left.pop()?);
            let pairs = node.is_leaf().then(|| node.sorted.into_pairs());
            left.extend(node.children.into_iter().rev());
            Some(pairs)
        });
        leaves.flatten().flatten()
    }
}

/// The pairs of each leaf below a path. `next` takes a child from one end of a branch.
fn leaves<'a>(
    mut path: Path<'a>,
    next: impl Fn(&mut Iter<'a, Arc<Node>>) -> Option<&'a Arc<Node>>,
) -> impl Iterator<Item = &'a [Pair]> {
    std::iter::from_fn(move || {
        loop {
            match next(path.last_mut()?) {
                Some(node) if node.is_leaf() => return Some(node.sorted.pairs()),
                Some(node) => path.push(node.children.iter()),
                None => drop(path.pop()),
            }
        }
    })
}

impl Node {
    const fn is_leaf(&self) -> bool {
        self.children.is_empty()
    }

    fn len(&self) -> usize {
        self.sorted.pairs().len()
    }

    /// The number of pairs before a key. In a branch, that is the position of the key's child.
    #[inline]
    fn position(&self, key: &[u8]) -> usize {
        self.sorted.search(key).unwrap_or_else(|at| at)
    }

    fn first_from(&self, key: &[u8], position: &mut Position) -> Option<&Pair> {
        // A bound can be greater than the last key of its child.
        for at in self.position(key)..self.len() + 1 {
            position.push(at as u8);
            let first = match self.children.get(at) {
                Some(child) => child.first_from(key, position),
                None => self.sorted.pairs().get(at),
            };
            if first.is_some() {
                return first;
            }
            position.pop();
        }
        None
    }

    fn insert(&mut self, pair: Pair) -> Option<Pair> {
        let found @ (Ok(at) | Err(at)) = self.sorted.search(pair.key_slice());
        match self.children.get_mut(at) {
            Some(child) => {
                let old = Arc::make_mut(child).insert(pair);
                if old.is_none() {
                    self.split_if_large(at);
                }
                old
            }
            None if found.is_ok() => self.sorted.replace(at, pair),
            None => {
                self.sorted.insert(at, pair);
                None
            }
        }
    }

    fn shrink_leaf<T>(
        &mut self,
        key: &[u8],
        remove: impl FnOnce(&mut Sorted, Result<usize, usize>) -> T,
    ) -> T {
        let found @ (Ok(at) | Err(at)) = self.sorted.search(key);
        let Some(child) = self.children.get_mut(at) else { return remove(&mut self.sorted, found) };
        let old = Arc::make_mut(child).shrink_leaf(key, remove);
        if child.len() < PAIRS_MIN {
            self.merge_with_next(at.min(self.len() - 1));
        }
        old
    }

    /// Splits a child in halves if it has too many pairs.
    fn split_if_large(&mut self, at: usize) {
        let Some(child) = self.children.get_mut(at).filter(|child| child.len() > PAIRS_MAX) else { return };
        let child = Arc::make_mut(child);
        let mut pairs = std::mem::take(&mut child.sorted).into_pairs();
        let mut next = Self { sorted: Sorted::new(pairs.split_off(pairs.len() / 2)), children: Vec::new() };
        let bound = if child.is_leaf() {
            pairs.last().map(Pair::without_value)
        } else {
            next.children = child.children.split_off(pairs.len());
            pairs.pop()
        };
        pairs.shrink_to_fit();
        child.sorted = Sorted::new(pairs);
        if let Some(bound) = bound {
            self.sorted.insert(at, bound);
            self.children.insert(at + 1, Arc::new(next));
        }
    }

    /// Moves the content of the next child into a child.
    fn merge_with_next(&mut self, at: usize) {
        let (bound, next) = (self.sorted.remove(at), Arc::unwrap_or_clone(self.children.remove(at + 1)));
        let Some(child) = self.children.get_mut(at).map(Arc::make_mut) else { return };
        let mut pairs = std::mem::take(&mut child.sorted).into_pairs();
        pairs.extend((!next.is_leaf()).then_some(bound).into_iter().chain(next.sorted.into_pairs()));
        child.sorted = Sorted::new(pairs);
        child.children.extend(next.children);
        self.split_if_large(at);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;
    use synod_effort::by_effort;

    use super::*;

    type Model = BTreeMap<Vec<u8>, u8>;

    /// Keys with different prefixes and with equal heads. Some start with others, or differ from them only by zeros at the end.
    fn key(number: u8) -> Vec<u8> {
        let (group, middle, last) = (number >> 6, (number >> 2) & 15, usize::from(number & 3));
        [vec![group; 1 + 13 * usize::from(group)], vec![middle], vec![0; last * last]].concat()
    }

    fn decode(pair: &Pair) -> (Vec<u8>, u8) {
        (pair.key_slice().to_vec(), pair.value_slice()[0])
    }

    /// Checks the sizes below a node, and returns its height.
    fn height(node: &Node) -> usize {
        let Some(first) = node.children.first().map(|child| height(child)) else { return 0 };
        assert_eq!(node.children.len(), node.len() + 1);
        assert!(node.sorted.pairs().iter().all(|bound| bound.value_slice().is_empty()));
        for child in &node.children {
            assert!((PAIRS_MIN..=PAIRS_MAX).contains(&child.len()) && height(child) == first);
        }
        first + 1
    }

    fn assert_matches(tree: &Tree, model: &Model) {
        let copy = |(key, value): (&Vec<u8>, &u8)| (key.clone(), *value);
        assert_eq!(tree.len(), model.len());
        assert!(tree.descending(None).map(decode).eq(model.iter().rev().map(copy)));
        assert!(tree.clone().into_pairs().map(|pair| decode(&pair)).eq(model.iter().map(copy)));
        for key in (0..=u8::MAX).map(key).chain([vec![], vec![1; 7], vec![9]]) {
            assert_eq!(tree.get(&key).map(decode), model.get_key_value(&key).map(copy));
            let mut position = Position::new();
            let first = tree.first_from(&key, &mut position);
            assert_eq!(first.map(decode), model.range(key.clone()..).next().map(copy));
            let replaced = first.and_then(|first| tree.clone().replace(&position, first.clone()));
            assert_eq!(replaced.as_ref().map(decode), first.map(decode));
            assert!(tree.ascending(&key).map(decode).eq(model.range(key.clone()..).map(copy)));
            assert!(tree.descending(Some(&key)).map(decode).eq(model.range(..key).rev().map(copy)));
        }
        assert!(height(&tree.root) <= 5);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(by_effort(4, 64)))]

        /// Each write sets or removes consecutive keys, so that leaves and branches are split and merged.
        #[test]
        fn tree_and_its_earlier_clones_match_their_models(
            writes in prop::collection::vec((any::<u8>(), 1..80_usize, any::<Option<u8>>()), 0..60),
        ) {
            let (mut tree, mut model, mut clones) = (Tree::default(), Model::new(), Vec::new());
            for (number, (first, count, value)) in writes.into_iter().enumerate() {
                for key in (first..=u8::MAX).take(count).map(key) {
                    let (old, expected) = match value {
                        Some(value) => (tree.insert(Pair::new(&key, &[value]).unwrap()), model.insert(key, value)),
                        None => (tree.remove(&key), model.remove(&key)),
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
