//! Receives a snapshot from a peer in chunks.

use std::path::Path;
use std::sync::Arc;

use super::error::{Result, SnapshotError};
use super::temporary::TemporaryFile;
use super::{SnapshotFile, SnapshotId, SnapshotReader};
use crate::disk::{Disk, DiskFile};
use crate::state::ChunkDir;

/// Number of received bytes after which the file is synced.
const SYNC_BYTES: u64 = 8 * 1_048_576;

/// Receives a snapshot. If it is dropped before [`SnapshotReceiver::finish`], no file remains.
pub struct SnapshotReceiver {
    disk: Arc<dyn Disk>,
    id: SnapshotId,
    total_bytes: u64,
    received_bytes: u64,
    unsynced_bytes: u64,
    file: Box<dyn DiskFile>,
    temporary: TemporaryFile,
    chunks: Option<Arc<ChunkDir>>,
}

impl SnapshotReceiver {
    pub(super) fn create(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        id: SnapshotId,
        total_bytes: u64,
        chunks: Option<Arc<ChunkDir>>,
    ) -> Result<Self> {
        let (temporary, file) = TemporaryFile::create(disk, dir, id, "receiving")?;
        Ok(Self {
            disk: Arc::clone(disk),
            id,
            total_bytes,
            received_bytes: 0,
            unsynced_bytes: 0,
            file,
            temporary,
            chunks,
        })
    }

    /// Returns the number of bytes received, which is the required offset of the next chunk.
    pub const fn received_bytes(&self) -> u64 {
        self.received_bytes
    }

    /// Appends the next chunk.
    ///
    /// # Errors
    /// [`SnapshotError::OutOfOrder`] if the chunk does not start where the last one ended, or exceeds the announced
    /// size. The chunk is ignored, and the correct one can follow. Disk errors: drop the receiver.
    pub fn append(&mut self, offset: u64, chunk: &[u8]) -> Result<()> {
        let bytes = chunk.len() as u64;
        if offset != self.received_bytes || bytes > self.total_bytes - offset {
            return Err(SnapshotError::OutOfOrder {
                offset,
                bytes,
                expected: self.received_bytes,
                total: self.total_bytes,
            });
        }
        self.file.write_at(offset, chunk)?;
        self.received_bytes += bytes;
        self.unsynced_bytes += bytes;
        if self.unsynced_bytes >= SYNC_BYTES {
            self.file.sync_data()?;
            self.unsynced_bytes = 0;
        }
        Ok(())
    }

    /// Checks the received data and makes it a snapshot. Durable on return. One that refers to files needs [`open_foreign`].
    ///
    /// # Errors
    /// [`SnapshotError::Incomplete`], [`SnapshotError::WrongSnapshot`], [`SnapshotError::Damaged`],
    /// [`SnapshotError::InvalidFile`], [`SnapshotError::NewerVersion`], and disk errors. There is no new snapshot then, except that there might be one
    /// if only the last sync of the directory failed.
    pub fn finish(self) -> Result<SnapshotFile> {
        let reader = self.open()?;
        if let Some(first) = reader.file_ids().first() {
            return Err(SnapshotError::InvalidFile { file: *first });
        }
        self.file.sync_data()?;
        reader.verify()?;
        let path = self.temporary.install(self.id)?;
        Ok(SnapshotFile { id: self.id, path, bytes: self.total_bytes })
    }

    fn open(&self) -> Result<SnapshotReader> {
        if self.received_bytes < self.total_bytes {
            return Err(SnapshotError::Incomplete { received: self.received_bytes, total: self.total_bytes });
        }
        let reader = SnapshotReader::open(&*self.disk, &self.temporary.path)?;
        let found = reader.meta().id;
        if found != self.id {
            return Err(SnapshotError::WrongSnapshot { found, expected: self.id });
        }
        Ok(reader)
    }
}

/// Opens the received data without making it a snapshot. The files that it refers to are those of the sender: a
/// state that is loaded from it cannot read them.
///
/// # Errors
/// As [`SnapshotReceiver::finish`].
pub fn open_foreign(receiver: &SnapshotReceiver) -> Result<SnapshotReader> {
    let mut reader = receiver.open()?;
    if let Some(chunks) = &receiver.chunks
        && !reader.file_ids().is_empty()
    {
        let dir = chunks.foreign();
        reader.files = Some((dir.clone(), reader.file_ids().iter().map(|id| dir.listed(*id)).collect()));
    }
    Ok(reader)
}
