//! A key and its value in one allocation. These pairs use most of a replica's memory.

use std::fmt;
use std::ops::{Deref, Range};

use triomphe::ThinArc;

use super::Fault;
use super::buffer::Buffer;

/// A value of this size keeps its hash, which adds less than 2 % to it.
const HASHED_BYTES_MIN: usize = 1_024;

/// The key, the value and an optional hash. The pointer takes one word.
type Bytes = ThinArc<Lengths, u8>;

#[derive(Clone, Copy)]
struct Lengths {
    key: u32,
    hash: u8,
    /// For a page of an index: its entries and the bytes of their keys. No entries if they are not known.
    entries: u8,
    entry_keys: u16,
}

impl Lengths {
    const NONE: Self = Self { key: 0, hash: 0, entries: 0, entry_keys: 0 };
}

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
        let mut joined = Buffer::<512>::new();
        joined.extend_from_slice(key);
        joined.extend_from_slice(value);
        Self::from_joined(key.len(), &joined)
    }

    /// As [`Pair::new`], from a key that is followed by its value.
    #[inline]
    fn from_joined(key_bytes: usize, joined: &[u8]) -> Result<Self, Fault> {
        Ok(Self(ThinArc::from_header_and_slice(
            Lengths { key: key_length(key_bytes)?, ..Lengths::NONE },
            joined,
        )))
    }

    /// As [`Pair::new`]. A large pair keeps its hash, so that its removal does not read the value.
    #[inline]
    pub(super) fn with_hash(key: &[u8], value: &[u8], hash: u128) -> Result<Self, Fault> {
        if value.len() < HASHED_BYTES_MIN {
            return Self::new(key, value);
        }
        let hash = hash.to_le_bytes();
        let lengths = Lengths { key: key_length(key.len())?, hash: hash.len() as u8, ..Lengths::NONE };
        let joined: Vec<u8> = [key, value, hash.as_slice()].concat();
        Ok(Self(ThinArc::from_header_and_slice(lengths, &joined)))
    }

    /// As [`Pair::from_joined`], for a page of an index. Keeps the number of its entries and the bytes of their keys, if they fit.
    pub(super) fn page(key_bytes: usize, joined: &[u8], size: (usize, usize)) -> Result<Self, Fault> {
        let (entries, entry_keys) =
            u8::try_from(size.0).ok().zip(u16::try_from(size.1).ok()).unwrap_or_default();
        let lengths = Lengths { key: key_length(key_bytes)?, hash: 0, entries, entry_keys };
        Ok(Self(ThinArc::from_header_and_slice(lengths, joined)))
    }

    /// The size of a page, if it has kept it.
    pub(super) fn kept_size(&self) -> Option<(usize, usize)> {
        let Lengths { entries, entry_keys, .. } = self.0.header.header;
        (entries > 0).then_some((entries.into(), entry_keys.into()))
    }

    /// The hash, if the pair has kept it.
    pub(super) fn kept_hash(&self) -> Option<u128> {
        self.0.slice.get(self.end_of_value()..)?.first_chunk().copied().map(u128::from_le_bytes)
    }

    /// A copy that does not keep the value in memory.
    pub(super) fn without_value(&self) -> Self {
        Self(ThinArc::from_header_and_slice(
            Lengths { key: self.0.header.header.key, ..Lengths::NONE },
            self.key_slice(),
        ))
    }

    fn end_of_key(&self) -> usize {
        self.0.header.header.key as usize
    }

    fn end_of_value(&self) -> usize {
        self.0.slice.len() - self.0.header.header.hash as usize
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
        self.0.slice.get(self.end_of_key()..self.end_of_value()).unwrap_or_default()
    }

    pub(super) fn value(&self) -> Blob {
        self.part(self.end_of_key()..self.end_of_value())
    }
}

#[inline]
fn key_length(bytes: usize) -> Result<u32, Fault> {
    u32::try_from(bytes).map_err(|_| Fault::new(format!("a key has {bytes} bytes: use less than 4 GiB")))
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

    #[inline]
    fn deref(&self) -> &[u8] {
        self.bytes.slice.get(self.range.clone()).unwrap_or_default()
    }
}

impl AsRef<[u8]> for Blob {
    #[inline]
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
