//! The file format of bbolt, version 2, as little-endian processors write it.
//!
//! ```text
//!   page            ID u64, kind u16, elements u16, further pages u32; the elements; their keys and values
//!   leaf element    flags u32, distance to the key u32, key length u32, value length u32
//!   branch element  distance to the key u32, key length u32, child page u64
//!   pages 0 and 1   magic u32, version u32, page size u32, flags u32, root bucket, page of the free list u64,
//!                   number of pages u64, transaction u64, FNV-1a of these fields u64
//!   bucket          root page u64, sequence u64; if the root page is 0, a leaf page follows
//! ```
//!
//! A bucket is a B+ tree. The values of the root bucket are the other buckets.

mod read;
mod write;

pub(crate) use self::read::{Database, Entries};
pub(crate) use self::write::{Layout, Writer};

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;

/// The kinds of pages.
const BRANCH: u16 = 0x01;
const LEAF: u16 = 0x02;
const META: u16 = 0x04;
const FREE_LIST: u16 = 0x10;

/// The flag of a leaf element whose value is a bucket.
const IS_BUCKET: u32 = 1;

const HEADER_BYTES: usize = 16;
const ELEMENT_BYTES: usize = 16;
const BUCKET_BYTES: usize = 16;

/// Size of the fields of pages 0 and 1, without their checksum.
const META_BYTES: usize = 56;

fn fnv1a(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3))
}
