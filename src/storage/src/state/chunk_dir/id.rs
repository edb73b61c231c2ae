//! The name of a file with a segment.

use std::fmt;

use xxhash_rust::xxh3::xxh3_64;

use crate::fields::Fields;

/// Identifies a file and its content, on every replica that has it. It is displayed as the name of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChunkId {
    /// Counts the files of the replica that wrote it, so that a file with the same checksum has another name.
    pub(super) number: u64,
    pub(crate) bytes: u64,
    checksum: u64,
}

impl ChunkId {
    /// A list as snapshots and peers have it: number (8), size (8) and checksum (8) of each file.
    pub fn encode_all(ids: impl IntoIterator<Item = Self>) -> Vec<u8> {
        ids.into_iter().flat_map(|id| [id.number, id.bytes, id.checksum]).flat_map(u64::to_le_bytes).collect()
    }

    /// Decodes such a list.
    pub fn decode_all(encoded: &[u8]) -> Option<Vec<Self>> {
        let (ids, []) = encoded.as_chunks::<24>() else { return None };
        ids.iter().map(|id| Self::decode(&mut Fields(id))).collect()
    }

    /// Parses the name of a file; none for other files.
    pub(super) fn of_file(name: &str) -> Option<Self> {
        let mut parts = name.strip_suffix(".chunk")?.split('-');
        let mut next =
            |digits| u64::from_str_radix(parts.next().filter(|part| part.len() == digits)?, 16).ok();
        let id = Self { number: next(16)?, bytes: next(8)?, checksum: next(16)? };
        parts.next().is_none().then_some(id)
    }

    pub(super) fn of(number: u64, content: &[u8]) -> Self {
        Self { number, bytes: content.len() as u64, checksum: xxh3_64(content) }
    }

    /// The ID of a file that was never written.
    pub(super) const fn missing(number: u64, bytes: u64) -> Self {
        Self { number, bytes, checksum: 0 }
    }

    pub(crate) fn matches(self, content: &[u8]) -> bool {
        Self::of(self.number, content) == self
    }

    pub(crate) fn decode(fields: &mut Fields<'_>) -> Option<Self> {
        Some(Self { number: fields.u64()?, bytes: fields.u64()?, checksum: fields.u64()? })
    }
}

impl fmt::Display for ChunkId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{:08x}-{:016x}.chunk", self.number, self.bytes, self.checksum)
    }
}
