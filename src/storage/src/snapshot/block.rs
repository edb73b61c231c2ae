//! Blocks of a snapshot file. For the layout, see [formats](crate::formats).

use std::path::{Path, PathBuf};

use super::error::{Result, SnapshotError};
use crate::disk::DiskFile;
use crate::fields::Fields;
use crate::formats::{
    FIRST_SNAPSHOT_VERSION, SNAPSHOT_MAGIC, SNAPSHOT_VERSION, SNAPSHOT_WITHOUT_FILES_VERSION,
};
use crate::state::StateHash;

/// Length of the file's prefix, before the first block.
const PREFIX_BYTES: usize = 16;
/// Length of a block's header, before its payload.
const HEADER_BYTES: usize = 12;
/// Number of written bytes after which the file is synced, which keeps the last sync short.
const SYNC_BYTES: u64 = 8 * 1_048_576;

/// The kinds of blocks. The numbers are persisted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum BlockKind {
    Header = 1,
    Records = 2,
    Footer = 3,
    Files = 4,
}

/// The content of the last block.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Footer {
    /// The number of records of the state.
    pub(crate) pairs: u64,
    /// The number of records of sections.
    pub(crate) section_records: u64,
    /// The hash of the state.
    pub(crate) hash: StateHash,
}

impl Footer {
    fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(32);
        bytes.extend_from_slice(&self.pairs.to_le_bytes());
        bytes.extend_from_slice(&self.section_records.to_le_bytes());
        bytes.extend_from_slice(&self.hash.as_u128().to_le_bytes());
        bytes
    }

    pub(super) fn decode(payload: &[u8]) -> Option<Self> {
        let mut fields = Fields(payload);
        let footer = Self {
            pairs: fields.u64()?,
            section_records: fields.u64()?,
            hash: StateHash::from_u128(fields.u128()?),
        };
        fields.is_empty().then_some(footer)
    }
}

fn prefix(version: u32) -> [u8; PREFIX_BYTES] {
    let mut prefix = [0; PREFIX_BYTES];
    let fields = SNAPSHOT_MAGIC.iter().copied().chain(version.to_le_bytes());
    for (to, from) in prefix.iter_mut().zip(fields) {
        *to = from;
    }
    prefix
}

/// Writes blocks sequentially.
pub(super) struct BlockWriter {
    file: Box<dyn DiskFile>,
    offset: u64,
    unsynced_bytes: u64,
    /// The checksum of the last block, which seeds that of the next one.
    chain: u32,
    /// The current block of records, with space for its header.
    block: Vec<u8>,
    block_bytes: usize,
}

impl BlockWriter {
    /// Starts a snapshot in an empty file. A block of records is written when it reaches `block_bytes`.
    pub(super) fn start(file: Box<dyn DiskFile>, version: u32, block_bytes: usize) -> Result<Self> {
        let prefix = prefix(version);
        file.write_at(0, &prefix)?;
        Ok(Self {
            file,
            offset: PREFIX_BYTES as u64,
            unsynced_bytes: 0,
            chain: crc32c::crc32c(&prefix),
            block: vec![0; HEADER_BYTES],
            block_bytes,
        })
    }

    /// Writes a single block.
    pub(super) fn write(&mut self, kind: BlockKind, payload: &[u8]) -> Result<()> {
        self.flush()?;
        self.block.extend_from_slice(payload);
        self.write_block(kind)
    }

    pub(super) fn finish(&mut self, footer: &Footer) -> Result<u64> {
        self.write(BlockKind::Footer, &footer.encode())?;
        self.file.sync_data()?;
        Ok(self.offset)
    }

    /// Appends a record and returns its encoded size in bytes.
    pub(super) fn record(&mut self, number: u8, key: &[u8], value: &[u8]) -> Result<u64> {
        let bytes = 9 + key.len() as u64 + value.len() as u64;
        let length = |part: &[u8]| u32::try_from(part.len()).map_err(|_| SnapshotError::TooLarge { bytes });
        let (key_bytes, value_bytes) = (length(key)?, length(value)?);
        u32::try_from(bytes + self.block_bytes as u64).map_err(|_| SnapshotError::TooLarge { bytes })?;
        self.block.push(number);
        self.block.extend_from_slice(&key_bytes.to_le_bytes());
        self.block.extend_from_slice(&value_bytes.to_le_bytes());
        self.block.extend_from_slice(key);
        self.block.extend_from_slice(value);
        if self.block.len() >= self.block_bytes {
            self.flush()?;
        }
        Ok(bytes)
    }

    fn flush(&mut self) -> Result<()> {
        if self.block.len() == HEADER_BYTES {
            return Ok(());
        }
        self.write_block(BlockKind::Records)
    }

    fn write_block(&mut self, kind: BlockKind) -> Result<()> {
        let payload_bytes = (self.block.len() - HEADER_BYTES) as u32;
        let fields = payload_bytes.to_le_bytes().into_iter().chain([kind as u8, 0, 0, 0]);
        for (to, from) in self.block.iter_mut().skip(4).zip(fields) {
            *to = from;
        }
        self.chain = crc32c::crc32c_append(self.chain, self.block.get(4..).unwrap_or_default());
        if let Some(slot) = self.block.get_mut(..4) {
            slot.copy_from_slice(&self.chain.to_le_bytes());
        }
        self.file.write_at(self.offset, &self.block)?;
        self.offset += self.block.len() as u64;
        self.unsynced_bytes += self.block.len() as u64;
        self.block.truncate(HEADER_BYTES);
        if self.unsynced_bytes >= SYNC_BYTES {
            self.file.sync_data()?;
            self.unsynced_bytes = 0;
        }
        Ok(())
    }
}

/// The start of a block, and the checksum of the one before.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    offset: u64,
    chain: u32,
}

/// Reads blocks sequentially.
pub(super) struct BlockReader<'a> {
    file: &'a dyn DiskFile,
    path: PathBuf,
    size: u64,
    offset: u64,
    chain: u32,
    payload: Vec<u8>,
    pub(super) version: u32,
}

impl<'a> BlockReader<'a> {
    pub(super) fn start(file: &'a dyn DiskFile, path: &Path) -> Result<Self> {
        let mut found = [0; PREFIX_BYTES];
        let size = file.size()?;
        let mut reader =
            Self { file, path: path.to_owned(), size, offset: 0, chain: 0, payload: Vec::new(), version: 0 };
        if file.read_at(0, &mut found)? < PREFIX_BYTES {
            return Err(reader.damaged("unexpected end of file in the prefix"));
        }
        let mut fields = Fields(&found);
        if fields.array() != Some(SNAPSHOT_MAGIC) {
            return Err(reader.damaged("wrong magic number or prefix"));
        }
        let version = fields.u32().unwrap_or_default();
        if version > SNAPSHOT_VERSION {
            return Err(reader.newer(format!("format version {version}")));
        }
        if (FIRST_SNAPSHOT_VERSION + 1..SNAPSHOT_WITHOUT_FILES_VERSION).contains(&version) {
            return Err(SnapshotError::OlderVersion { path: reader.path, version });
        }
        if version < FIRST_SNAPSHOT_VERSION || found != prefix(version) {
            return Err(reader.damaged("wrong magic number or prefix"));
        }
        reader.version = version;
        reader.offset = PREFIX_BYTES as u64;
        reader.chain = crc32c::crc32c(&found);
        Ok(reader)
    }

    /// Reads the next block and returns its kind and payload.
    pub(super) fn next(&mut self) -> Result<(BlockKind, &[u8])> {
        let mut header = [0; HEADER_BYTES];
        if self.file.read_at(self.offset, &mut header)? < HEADER_BYTES {
            return Err(self.damaged("unexpected end of file before the last block"));
        }
        let mut fields = Fields(&header);
        let checksum = fields.u32().unwrap_or_default();
        let checked = fields.0;
        let payload_bytes = fields.u32().unwrap_or_default();
        let kind = fields.array::<4>().unwrap_or_default();
        let start = self.offset + HEADER_BYTES as u64;
        // A wrong length in a damaged header must not cause a huge allocation.
        if u64::from(payload_bytes) > self.size.saturating_sub(start) {
            return Err(self.damaged("a block is longer than the rest of the file"));
        }
        self.payload.resize(payload_bytes as usize, 0);
        let read = self.file.read_at(start, &mut self.payload)?;
        let chain = crc32c::crc32c_append(crc32c::crc32c_append(self.chain, checked), &self.payload);
        if read < self.payload.len() || chain != checksum {
            return Err(self.damaged("checksum mismatch in a block"));
        }
        let kind = match kind {
            [1, 0, 0, 0] => BlockKind::Header,
            [2, 0, 0, 0] => BlockKind::Records,
            [3, 0, 0, 0] => BlockKind::Footer,
            [4, 0, 0, 0] if self.version == SNAPSHOT_VERSION => BlockKind::Files,
            _ => return Err(self.newer(format!("block kind {kind:?}"))),
        };
        self.chain = chain;
        self.offset = start + u64::from(payload_bytes);
        Ok((kind, &self.payload))
    }

    /// The position of the next block.
    pub(super) const fn position(&self) -> Position {
        Position { offset: self.offset, chain: self.chain }
    }

    /// Continues at a position that an earlier reader has reached.
    pub(super) const fn seek(&mut self, position: Position) {
        self.offset = position.offset;
        self.chain = position.chain;
    }

    /// Whether the whole file was read.
    pub(super) const fn is_at_end(&self) -> bool {
        self.offset == self.size
    }

    /// Creates an error at the position of the last block.
    pub(super) fn damaged(&self, reason: impl Into<String>) -> SnapshotError {
        SnapshotError::Damaged { path: self.path.clone(), offset: self.offset, reason: reason.into() }
    }

    pub(super) fn newer(&self, found: String) -> SnapshotError {
        SnapshotError::NewerVersion { path: self.path.clone(), found }
    }
}
