//! The files that snapshots refer to: how they become durable, arrive from a peer, and are removed.
//!
//! A file stays while it has a handle, or a snapshot lists it. A snapshot that is being written, received or read has handles.
//! It gets its name and its handles only between sweeps, so a sweep always sees one or the other.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;

use super::error::{Result, SnapshotError};
use super::temporary::TemporaryFile;
use super::{SnapshotId, SnapshotReader, SnapshotStore};
use crate::state::{ChunkDir, ChunkFile, ChunkId};

/// The directory of the files.
pub(super) struct Files {
    pub(super) dir: Arc<ChunkDir>,
    /// The files of the snapshot that a peer is about to send, and those of them that are here. They outlast a transfer that
    /// fails, so the next one continues it.
    expected: Mutex<BTreeMap<ChunkId, Option<ChunkFile>>>,
}

impl Files {
    pub(super) fn new(dir: Arc<ChunkDir>) -> Self {
        Self { dir, expected: Mutex::default() }
    }

    /// The files of a received snapshot.
    pub(super) fn take_received(&self, ids: &[ChunkId]) -> Result<(Arc<ChunkDir>, Vec<ChunkFile>)> {
        let mut expected = self.expected.lock();
        let file = |id: &ChunkId| {
            expected.get(id).cloned().flatten().ok_or(SnapshotError::InvalidFile { file: *id })
        };
        let files = ids.iter().map(file).collect::<Result<_>>()?;
        expected.clear();
        Ok((self.dir.clone(), files))
    }

    pub(super) fn forget_received(&self) {
        self.expected.lock().clear();
    }
}

/// Makes the files of a complete snapshot durable, and then gives it its name.
pub(super) fn install(
    temporary: TemporaryFile,
    id: SnapshotId,
    files: Option<&(Arc<ChunkDir>, Vec<ChunkFile>)>,
) -> Result<PathBuf> {
    let Some((dir, files)) = files else { return Ok(temporary.install(id)?) };
    files.iter().try_for_each(ChunkFile::make_durable)?;
    dir.sync()?;
    let _listing = dir.lock_listing();
    Ok(temporary.install(id)?)
}

impl SnapshotStore {
    /// Removes the files that neither a state nor a snapshot needs. Does nothing while a snapshot cannot be opened.
    ///
    /// # Errors
    /// Disk errors.
    pub fn sweep(&self) -> Result<()> {
        let Some(chunks) = self.files.as_ref().map(|files| &files.dir) else { return Ok(()) };
        let _listing = chunks.lock_listing();
        let mut listed = BTreeSet::new();
        let exists = self.disk.exists(&self.dir)?;
        for id in if exists { self.list()? } else { Vec::new() } {
            let Ok(reader) = SnapshotReader::open(&*self.disk, &id.path(&self.dir)) else { return Ok(()) };
            listed.extend(reader.file_ids());
        }
        let unused = chunks.unused(&listed)?;
        if exists && !unused.is_empty() {
            // A snapshot that was removed must not return after a crash.
            self.disk.sync_dir(&self.dir)?;
        }
        Ok(chunks.remove_unused(unused)?)
    }

    /// Prepares to receive a snapshot that refers to these files. Returns those that the peer must [send](Self::add_file) first.
    ///
    /// # Errors
    /// Disk errors.
    pub fn missing_files(&self, ids: &[ChunkId]) -> Result<Vec<ChunkId>> {
        let Some(files) = &self.files else { return Ok(ids.to_vec()) };
        let found =
            ids.iter().map(|id| Ok((*id, files.dir.find(*id)?))).collect::<Result<BTreeMap<_, _>>>()?;
        let missing = found.iter().filter(|(_, file)| file.is_none()).map(|(id, _)| *id).collect();
        *files.expected.lock() = found;
        self.sweep()?;
        Ok(missing)
    }

    /// Stores a [missing](Self::missing_files) file.
    ///
    /// # Errors
    /// [`SnapshotError::InvalidFile`] if it is not expected or has the wrong content, and disk errors.
    pub fn add_file(&self, id: ChunkId, content: &[u8]) -> Result<()> {
        let files = self
            .files
            .as_ref()
            .filter(|files| files.expected.lock().contains_key(&id) && id.matches(content));
        let files = files.ok_or(SnapshotError::InvalidFile { file: id })?;
        let file = files.dir.receive(id, content)?;
        files.expected.lock().insert(id, Some(file));
        Ok(())
    }
}

#[cfg(test)]
mod tests;
