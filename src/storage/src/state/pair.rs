//! A key and its value in one allocation. These pairs use most of a replica's memory.

use std::cmp::Ordering;
use std::fmt;
use std::ops::{Deref, Range};

use equivalent::{Comparable, Equivalent};
use smallvec::SmallVec;
use triomphe::ThinArc;

use super::Fault;

/// The length of the key as the header, then the key and the value. The pointer takes one word.
type Bytes = ThinArc<u32, u8>;

/// A key and its value. Pairs are compared and looked up by their key alone.
#[derive(Clone)]
pub(super) struct Pair(Bytes);

impl Pair {
    /// # Errors
    /// [`Fault`] for a key of 4 GiB or more.
    pub(super) fn new(key: &[u8], value: &[u8]) -> Result<Self, Fault> {
        let length = u32::try_from(key.len())
            .map_err(|_| Fault(format!("a key has {} bytes: use less than 4 GiB", key.len())))?;
        let mut joined = SmallVec::<[u8; 512]>::new();
        joined.reserve_exact(key.len() + value.len());
        joined.extend_from_slice(key);
        joined.extend_from_slice(value);
        Ok(Self(ThinArc::from_header_and_slice(length, &joined)))
    }

    /// A copy that does not keep the value in memory.
    pub(super) fn without_value(&self) -> Self {
        Self(ThinArc::from_header_and_slice(self.0.header.header, self.key_slice()))
    }

    fn end_of_key(&self) -> usize {
        self.0.header.header as usize
    }

    fn part(&self, range: Range<usize>) -> Blob {
        Blob { bytes: self.0.clone(), range }
    }

    pub(super) fn key(&self) -> Blob {
        self.part(0..self.end_of_key())
    }

    pub(super) fn key_slice(&self) -> &[u8] {
        self.0.slice.get(..self.end_of_key()).unwrap_or_default()
    }

    pub(super) fn value_slice(&self) -> &[u8] {
        self.0.slice.get(self.end_of_key()..).unwrap_or_default()
    }

    pub(super) fn value(&self) -> Blob {
        self.part(self.end_of_key()..self.0.slice.len())
    }
}

/// A key to search for.
pub(super) struct Key<'a>(pub(super) &'a [u8]);

impl Comparable<Pair> for Key<'_> {
    /// Keys start with one or two numbers, which often decide without a call of `memcmp`.
    #[inline]
    fn compare(&self, pair: &Pair) -> Ordering {
        let (mut own, mut other) = (self.0, pair.key_slice());
        for _ in 0..2 {
            let Some(((first, rest), (other_first, other_rest))) =
                own.split_first_chunk::<8>().zip(other.split_first_chunk::<8>())
            else {
                break;
            };
            if first != other_first {
                return u64::from_be_bytes(*first).cmp(&u64::from_be_bytes(*other_first));
            }
            (own, other) = (rest, other_rest);
        }
        own.cmp(other)
    }
}

impl Equivalent<Pair> for Key<'_> {
    fn equivalent(&self, pair: &Pair) -> bool {
        self.0 == pair.key_slice()
    }
}

impl Ord for Pair {
    fn cmp(&self, other: &Self) -> Ordering {
        Key(self.key_slice()).compare(other)
    }
}

impl PartialOrd for Pair {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Pair {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Pair {}

/// A key or a value that was read from a store. It shares the memory of the pair, and keeps both key and value in
/// memory.
#[derive(Clone)]
pub struct Blob {
    bytes: Bytes,
    range: Range<usize>,
}

#[cfg(test)]
impl Blob {
    /// Whether anything else keeps the pair in memory.
    pub(super) fn is_shared(&self) -> bool {
        ThinArc::strong_count(&self.bytes) > 1
    }
}

impl Deref for Blob {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.bytes.slice.get(self.range.clone()).unwrap_or_default()
    }
}

impl AsRef<[u8]> for Blob {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl PartialEq for Blob {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for Blob {}

impl fmt::Debug for Blob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}
