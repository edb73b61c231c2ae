//! What the index knows about a value. For the layout, see [formats](crate::formats).

use smallvec::SmallVec;

use crate::fields::{Fields, write_varint};
use crate::state::{PieceId, Table, hash};

/// An encoded place.
pub(super) type Encoded = SmallVec<u8, 40>;

const INLINE: u8 = 0;
const SHORT_HASH: u8 = 1;
const LONG_HASH: u8 = 2;

/// Where a value is.
#[derive(Clone, Copy)]
pub(super) enum Place<'a> {
    /// In the index itself.
    Inline(&'a [u8]),
    Record(Record),
}

/// A record in a segment.
#[derive(Clone, Copy)]
pub(super) struct Record {
    pub(super) position: u64,
    pub(super) value_bytes: u32,
    /// The hash of the key and the value. It also verifies each read.
    pub(super) hash: u128,
}

impl Record {
    pub(super) fn id(self, table: Table, key: &[u8]) -> PieceId {
        PieceId { table, key: key.to_vec(), hash: self.hash, bytes: self.value_bytes }
    }
}

impl<'a> Place<'a> {
    pub(super) fn decode(encoded: &'a [u8]) -> Option<Self> {
        let mut fields = Fields(encoded);
        let kind = fields.u8()?;
        if kind == INLINE {
            return Some(Self::Inline(fields.0));
        }
        let (position, value_bytes) = (fields.varint()?, u32::try_from(fields.varint()?).ok()?);
        let hash = match kind {
            SHORT_HASH => fields.u64()?.into(),
            LONG_HASH => fields.u128()?,
            _ => return None,
        };
        Some(Self::Record(Record { position, value_bytes, hash }))
    }

    pub(super) fn encode(self) -> Encoded {
        let mut encoded = Encoded::new();
        match self {
            Self::Inline(value) => {
                encoded.push(INLINE);
                encoded.extend_from_slice_copy(value);
            }
            Self::Record(Record { position, value_bytes, hash }) => {
                let short = u64::try_from(hash).ok();
                encoded.push(if short.is_some() { SHORT_HASH } else { LONG_HASH });
                write_varint(position, &mut encoded);
                write_varint(value_bytes.into(), &mut encoded);
                match short {
                    Some(short) => encoded.extend_from_slice_copy(&short.to_le_bytes()),
                    None => encoded.extend_from_slice_copy(&hash.to_le_bytes()),
                }
            }
        }
        encoded
    }

    pub(super) const fn value_bytes(self) -> usize {
        match self {
            Self::Inline(value) => value.len(),
            Self::Record(record) => record.value_bytes as usize,
        }
    }

    /// The hash of the pair.
    pub(super) fn hash(self, table: Table, key: &[u8]) -> u128 {
        match self {
            Self::Inline(value) => hash::pair(table, key, value),
            Self::Record(record) => record.hash,
        }
    }
}
