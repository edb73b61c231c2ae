//! Ranges of keys.

use std::ops::Bound;

use smallvec::SmallVec;

/// Most bounds consist of a few numbers, and need no allocation.
type Key = SmallVec<u8, 32>;

/// A lower and an upper bound.
pub(super) type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// A range of keys in byte order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    start: Key,
    end: Option<Key>,
}

impl KeyRange {
    /// All keys.
    pub fn all() -> Self {
        Self { start: Key::new(), end: None }
    }

    /// The keys from `start`, inclusive, to `end`, exclusive. Empty if `end` is not greater than `start`.
    pub fn between(start: impl AsRef<[u8]>, end: impl AsRef<[u8]>) -> Self {
        Self { start: Key::from(start.as_ref()), end: Some(Key::from(end.as_ref())) }
    }

    /// The keys that start with `prefix`.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        let start = Key::from(prefix.as_ref());
        let mut end = start.clone();
        while let Some(last) = end.pop() {
            if last < u8::MAX {
                end.push(last + 1);
                return Self { start, end: Some(end) };
            }
        }
        Self { start, end: None }
    }

    /// Limits the range to keys from `start` on.
    #[must_use]
    pub fn starting_at(mut self, start: impl AsRef<[u8]>) -> Self {
        self.start = self.start.max(Key::from(start.as_ref()));
        self
    }

    /// Limits the range to keys before `end`.
    #[must_use]
    pub fn ending_before(mut self, end: &[u8]) -> Self {
        if self.ends_after(end) {
            self.end = Some(Key::from(end));
        }
        self
    }

    /// The least key.
    pub(super) fn start(&self) -> &[u8] {
        &self.start
    }

    /// The key after the range, if there is one.
    pub(super) fn end(&self) -> Option<&[u8]> {
        self.end.as_deref()
    }

    /// Whether a key is before the end of the range.
    pub(super) fn ends_after(&self, key: &[u8]) -> bool {
        self.end().is_none_or(|end| key < end)
    }

    /// The lower and upper bound, unless the range is empty.
    pub(super) fn bounds(&self) -> Option<Bounds<'_>> {
        match &self.end {
            Some(end) if *end <= self.start => None,
            Some(end) => Some((Bound::Included(&self.start), Bound::Excluded(end))),
            None => Some((Bound::Included(&self.start), Bound::Unbounded)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::RangeBounds;

    use proptest::prelude::*;

    use super::*;

    fn contains(range: &KeyRange, key: &[u8]) -> bool {
        range.bounds().is_some_and(|bounds| RangeBounds::<[u8]>::contains(&bounds, key))
    }

    #[test]
    fn reversed_range_is_empty() {
        assert_eq!(KeyRange::between(*b"b", *b"a").bounds(), None);
        assert_eq!(KeyRange::between(*b"a", *b"a").bounds(), None);
    }

    proptest! {
        #[test]
        fn prefix_range_contains_exactly_the_keys_with_the_prefix(prefix: Vec<u8>, key: Vec<u8>) {
            let range = KeyRange::prefix(prefix.clone());
            prop_assert_eq!(contains(&range, &key), key.starts_with(&prefix));
            let longer = [prefix.as_slice(), key.as_slice()].concat();
            prop_assert!(contains(&range, &longer));
        }
    }
}
