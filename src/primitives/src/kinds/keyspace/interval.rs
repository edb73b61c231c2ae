//! Intervals of keys. `range_end` is exclusive; empty means only the key, and a single 0 byte means all keys from the key on.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

/// Keys from `start` on.
#[derive(Clone, Debug)]
pub(super) struct Interval {
    pub(super) start: Bytes,
    /// The first key after the interval; `None` if there is no end.
    pub(super) end: Option<Bytes>,
}

impl Interval {
    pub(super) fn new(key: &Bytes, range_end: &Bytes) -> Self {
        let end = match &**range_end {
            [] => Some(successor(key).into()),
            [0] => None,
            _ => Some(range_end.clone()),
        };
        Self { start: key.clone(), end }
    }

    /// Whether a key from the start on is in the interval.
    pub(super) fn reaches(&self, key: &[u8]) -> bool {
        self.end.as_ref().is_none_or(|end| key < &**end)
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        key >= &*self.start && self.reaches(key)
    }
}

/// The next possible key.
pub(super) fn successor(key: &[u8]) -> Vec<u8> {
    [key, b"\0"].concat()
}

/// Intervals that do not overlap, by their starts. An interval without an end is the last one.
#[derive(Debug, Default)]
pub(super) struct Intervals(BTreeMap<Bytes, Option<Bytes>>);

impl Intervals {
    pub(super) fn insert(&mut self, Interval { mut start, mut end }: Interval) {
        if end.as_ref().is_some_and(|end| *end <= start) {
            return;
        }
        let reaches = |end: &Option<Bytes>, key: &Bytes| end.as_ref().is_none_or(|end| end >= key);
        if let Some((before, before_end)) = self.0.range(..=start.clone()).next_back()
            && reaches(before_end, &start)
        {
            start = before.clone();
        }
        let last = end.clone().map_or(Bound::Unbounded, Bound::Included);
        let merged: Vec<_> =
            self.0.range((Bound::Included(start.clone()), last)).map(|(key, _)| key.clone()).collect();
        for key in merged {
            let other = self.0.remove(&key).flatten();
            end = end.zip(other).map(|(one, other)| one.max(other));
        }
        self.0.insert(start, end);
    }

    pub(super) fn contain(&self, key: &Bytes) -> bool {
        let before = self.0.range(..=key.clone()).next_back();
        before.is_some_and(|(_, end)| end.as_ref().is_none_or(|end| key < end))
    }

    /// Whether all keys of an interval are in these ones.
    pub(super) fn cover(&self, interval: &Interval) -> bool {
        let before = self.0.range(..=interval.start.clone()).next_back();
        before.is_some_and(|(_, end)| match (end, &interval.end) {
            (None, _) => true,
            (Some(_), None) => false,
            (Some(end), Some(wanted)) => interval.start < end && wanted <= end,
        })
    }
}

impl IntoIterator for Intervals {
    type Item = Interval;
    type IntoIter = std::iter::Map<
        std::collections::btree_map::IntoIter<Bytes, Option<Bytes>>,
        fn((Bytes, Option<Bytes>)) -> Interval,
    >;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter().map(|(start, end)| Interval { start, end })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interval(start: &'static str, end: &'static str) -> Interval {
        Interval { start: start.into(), end: Some(end.into()).filter(|end: &Bytes| !end.is_empty()) }
    }

    #[test]
    fn overlapping_intervals_are_merged() {
        let mut intervals = Intervals::default();
        for (start, end) in [("b", "d"), ("f", "h"), ("x", "a"), ("c", "g"), ("k", "l"), ("k", "n")] {
            intervals.insert(interval(start, end));
        }
        let merged = [("b".into(), Some("h".into())), ("k".into(), Some("n".into()))];
        assert_eq!(intervals.0, BTreeMap::from(merged));
        for (key, is_contained) in
            [("a", false), ("b", true), ("g", true), ("h", false), ("m", true), ("n", false)]
        {
            assert_eq!(intervals.contain(&Bytes::from(key)), is_contained, "{key}");
        }
        intervals.insert(interval("g", ""));
        assert_eq!(intervals.0, BTreeMap::from([("b".into(), None)]));
        assert!(intervals.contain(&Bytes::from("z")));
    }

    #[test]
    fn adjacent_intervals_cover_a_larger_one() {
        let mut intervals = Intervals::default();
        for (start, end) in [("a", "c"), ("c", "e"), ("x", "y")] {
            intervals.insert(interval(start, end));
        }
        for (start, end, is_covered) in [
            ("a", "e", true),
            ("b", "d", true),
            ("a", "f", false),
            ("e", "f", false),
            ("d", "", false),
            ("0", "b", false),
        ] {
            assert_eq!(intervals.cover(&interval(start, end)), is_covered, "{start} to {end}");
        }
        intervals.insert(interval("x", ""));
        assert!(intervals.cover(&interval("z", "")) && intervals.cover(&interval("y", "z")));
    }
}
