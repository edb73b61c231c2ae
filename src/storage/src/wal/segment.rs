//! Segments of the log: their names, headers and metadata. For the layout, see [formats](crate::formats).

use std::path::{Path, PathBuf};

use synod_types::{LogIndex, MemberId};

use super::Lsn;
use super::error::{Result, WalError};
use crate::disk::Disk;
use crate::fields::{Fields, newer_version};
use crate::formats::{SEGMENT_MAGIC, SEGMENT_VERSION};

/// Length of the header. The first record follows it.
pub(crate) const HEADER_BYTES: usize = 64;
/// Name of the file that is being prepared as a segment.
pub(super) const PREPARING: &str = "preparing.tmp";

/// Upper limit of sequence numbers and epochs.
pub(super) const COUNT_MAX: u64 = 1 << 62;

const SUFFIX: &str = ".wal";

/// The header of a segment in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    /// The member that owns the log.
    pub(crate) member: MemberId,
    /// A random number that is the same in all segments of a log.
    pub(crate) salt: u64,
    /// The number of the segment in the log, counted from 1. Also its name.
    pub(crate) sequence: u64,
    /// The epoch in which the segment was started.
    pub(crate) epoch: u64,
    /// The first record in the segment. All earlier records were durable before this header was written.
    pub(crate) first_lsn: Lsn,
    /// Size of the file in bytes.
    pub(crate) size: u32,
}

/// The state of a segment file, according to its header.
pub(super) enum Start {
    /// A segment in use, whose header matches the file name.
    Segment(Header),
    /// A spare segment: empty, or with the content of an earlier segment.
    Spare,
}

impl Header {
    pub(crate) fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut bytes = Vec::with_capacity(HEADER_BYTES);
        bytes.extend_from_slice(&SEGMENT_MAGIC);
        bytes.extend_from_slice(&[0; 4]);
        bytes.extend_from_slice(&SEGMENT_VERSION.to_le_bytes());
        bytes.extend_from_slice(&self.member.get().to_le_bytes());
        bytes.extend_from_slice(&self.salt.to_le_bytes());
        bytes.extend_from_slice(&self.sequence.to_le_bytes());
        bytes.extend_from_slice(&self.epoch.to_le_bytes());
        bytes.extend_from_slice(&self.first_lsn.get().to_le_bytes());
        bytes.extend_from_slice(&self.size.to_le_bytes());
        let mut out = [0; HEADER_BYTES];
        for (to, from) in out.iter_mut().zip(&bytes) {
            *to = *from;
        }
        let checksum = crc32c::crc32c(out.get(12..).unwrap_or_default());
        if let Some(slot) = out.get_mut(8..12) {
            slot.copy_from_slice(&checksum.to_le_bytes());
        }
        out
    }

    /// Decodes the header at the start of `bytes` if it is valid.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut fields = Fields(bytes.get(..HEADER_BYTES)?);
        let magic = fields.array::<8>()?;
        let checksum = fields.u32()?;
        if magic != SEGMENT_MAGIC || crc32c::crc32c(fields.0) != checksum {
            return None;
        }
        let version = fields.u32()?;
        let header = Self {
            member: MemberId(fields.u64()?),
            salt: fields.u64()?,
            sequence: fields.u64()?,
            epoch: fields.u64()?,
            first_lsn: Lsn(fields.u64()?),
            size: fields.u32()?,
        };
        // Real sequence numbers and epochs never come near the limit, so a greater value is not valid.
        let plausible = header.first_lsn > Lsn(0) && header.first_lsn.get().max(header.epoch) < COUNT_MAX;
        (plausible && version == SEGMENT_VERSION).then_some(header)
    }

    /// The seed of this log's checksums. The salt is secret, so no payload can be crafted to look like a record.
    pub(crate) fn seed(&self) -> u32 {
        seed(self.salt)
    }
}

pub(super) fn seed(salt: u64) -> u32 {
    crc32c::crc32c(&salt.to_le_bytes())
}

/// Checks that a newer version of Synod wrote none of the segments in a directory. Reads only their headers, and changes
/// nothing.
///
/// # Errors
/// [`WalError::NewerVersion`], and disk errors.
pub fn check_versions(disk: &dyn Disk, dir: &Path) -> Result<()> {
    if !disk.exists(dir)? {
        return Ok(());
    }
    for name in disk.list(dir)?.iter().filter(|name| name.ends_with(SUFFIX)) {
        let (path, mut header) = (dir.join(name), [0; HEADER_BYTES]);
        disk.open(&path)?.read_at(0, &mut header)?;
        check_version(&header, &path)?;
    }
    Ok(())
}

fn check_version(bytes: &[u8], path: &Path) -> Result<()> {
    let header = bytes.get(..HEADER_BYTES).unwrap_or(bytes);
    newer_version(header, SEGMENT_MAGIC, SEGMENT_VERSION).map_or(Ok(()), |version| {
        Err(WalError::NewerVersion {
            segment: path.to_owned(),
            offset: 0,
            found: format!("format version {version}"),
        })
    })
}

/// Reads the header of the file that is named as segment `sequence` of the log of `member`. `bytes` are the first
/// of its `file_bytes`.
pub(super) fn read_start(
    bytes: &[u8],
    file_bytes: usize,
    path: &Path,
    sequence: u64,
    member: MemberId,
) -> Result<Start> {
    check_version(bytes, path)?;
    if bytes.len() < HEADER_BYTES {
        // This could have been the last segment in use, and sealed. Then nothing else shows what it contained.
        let evidence =
            format!("the file has {} bytes, and segment files always have their full size", bytes.len());
        return Err(WalError::Corrupt { segment: path.to_owned(), offset: 0, lsn: Lsn(0), evidence });
    }
    let Some(header) = Header::decode(bytes) else {
        return Ok(Start::Spare);
    };
    if header.member != member {
        return Err(WalError::WrongMember {
            segment: path.to_owned(),
            found: header.member,
            expected: member,
        });
    }
    let corrupt = |evidence: String| WalError::Corrupt {
        segment: path.to_owned(),
        offset: 0,
        lsn: header.first_lsn,
        evidence,
    };
    if header.sequence > sequence {
        return Err(corrupt(format!("its header is that of segment {}", header.sequence)));
    }
    if header.sequence < sequence {
        return Ok(Start::Spare);
    }
    if (file_bytes as u64) < u64::from(header.size) {
        let evidence = format!("the file had {} bytes and now has {file_bytes}", header.size);
        return Err(corrupt(evidence));
    }
    Ok(Start::Segment(header))
}

/// Metadata of a segment in use.
#[derive(Clone, Copy, Debug)]
pub(super) struct Segment {
    pub(super) sequence: u64,
    /// Where its records must end. 0 if it was abandoned.
    pub(super) size: u64,
    pub(super) file_bytes: u64,
    /// The greatest index of its entries; 0 if there are none.
    pub(super) index_max: LogIndex,
    /// The record that completes the segment's copy of hard state and snapshot mark. Once it is durable, they need no
    /// earlier segment.
    pub(super) preamble: Lsn,
}

/// Returns the path of a segment.
pub(super) fn path(dir: &Path, sequence: u64) -> PathBuf {
    dir.join(format!("{sequence:016x}{SUFFIX}"))
}

/// Parses the file name of a segment; none for other files.
pub(super) fn sequence_of(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(SUFFIX)?;
    let valid = digits.len() == 16 && digits.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    valid.then(|| u64::from_str_radix(digits, 16).ok()).flatten()
}
