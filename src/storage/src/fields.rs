//! Sequential reader for the fields of persisted formats. All integers are little-endian.

use smallvec::SmallVec;

/// The unread bytes. Every read takes bytes from the front, and returns `None` if there are not enough.
#[derive(Clone, Copy)]
pub(crate) struct Fields<'a>(pub(crate) &'a [u8]);

impl<'a> Fields<'a> {
    pub(crate) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (first, rest) = self.0.split_first_chunk::<N>()?;
        self.0 = rest;
        Some(*first)
    }

    pub(crate) fn u8(&mut self) -> Option<u8> {
        self.array().map(|[byte]| byte)
    }

    pub(crate) fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    pub(crate) fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    pub(crate) fn u128(&mut self) -> Option<u128> {
        self.array().map(u128::from_le_bytes)
    }

    /// A number with 7 bits in each byte, the lowest first. The highest bit of a byte says that another one follows.
    pub(crate) fn varint(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.u8()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                break;
            }
        }
        Some(number)
    }

    /// The next `count` bytes.
    pub(crate) fn bytes(&mut self, count: u32) -> Option<&'a [u8]> {
        let (first, rest) = self.0.split_at_checked(usize::try_from(count).ok()?)?;
        self.0 = rest;
        Some(first)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Appends a number for [`Fields::varint`].
#[inline]
pub(crate) fn write_varint<const N: usize>(mut number: u64, encoded: &mut SmallVec<u8, N>) {
    while number >= 0x80 {
        encoded.push(number as u8 | 0x80);
        number >>= 7;
    }
    encoded.push(number as u8);
}

/// The version in a header of magic (8), checksum (4), version (4) and more fields, if it is greater than `known`.
///
/// A newer version can have another checksum, so a mismatch does not prove damage. Only a checksum that matches with the
/// known version does.
pub(crate) fn newer_version(header: &[u8], magic: [u8; 8], known: u32) -> Option<u32> {
    let mut fields = Fields(header);
    let (found, checksum, version) = (fields.array()?, fields.u32()?, fields.u32()?);
    let is_damaged = || crc32c::crc32c_append(crc32c::crc32c(&known.to_le_bytes()), fields.0) == checksum;
    (found == magic && version > known && !is_damaged()).then_some(version)
}
