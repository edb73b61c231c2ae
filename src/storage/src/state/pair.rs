//! A key and its value in one allocation. These pairs use most of a replica's memory.

use std::fmt;
use std::ops::{Deref, Range};

use smallvec::SmallVec;
use triomphe::ThinArc;

use super::Fault;

/// The length of the key as the header, then the key and the value. The pointer takes one word.
type Bytes = ThinArc<u32, u8>;

/// A key and its value.
#[derive(Clone)]
pub(super) struct Pair(Bytes);

impl Pair {
    /// # Errors
    /// [`Fault`] for a key of 4 GiB or more.
    pub(super) fn new(key: &[u8], value: &[u8]) -> Result<Self, Fault> {
        if key.is_empty() || value.is_empty() {
            return Self::from_joined(key.len(), if key.is_empty() { value } else { key });
        }
        let mut joined = SmallVec::<[u8; 512]>::new();
        joined.reserve_exact(key.len() + value.len());
        joined.extend_from_slice(key);
        joined.extend_from_slice(value);
        Self::from_joined(key.len(), &joined)
    }

    /// As [`Pair::new`], from a key that is followed by its value.
    #[inline]
    pub(super) fn from_joined(key_bytes: usize, joined: &[u8]) -> Result<Self, Fault> {
        Ok(Self(ThinArc::from_header_and_slice(key_length(key_bytes)?, joined)))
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

#[inline]
fn key_length(bytes: usize) -> Result<u32, Fault> {
    u32::try_from(bytes).map_err(|_| Fault(format!("a key has {bytes} bytes: use less than 4 GiB")))
}

/// The length of the common prefix of two keys.
pub(super) fn shared_bytes(own: &[u8], other: &[u8]) -> usize {
    let words = own.as_chunks::<8>().0.iter().zip(other.as_chunks::<8>().0);
    let skipped = 8 * words.take_while(|(own, other)| own == other).count();
    let bytes = own.iter().skip(skipped).zip(other.iter().skip(skipped));
    skipped + bytes.take_while(|(own, other)| own == other).count()
}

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
