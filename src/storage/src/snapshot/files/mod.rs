//! The files that snapshots refer to: how they become durable, and are removed.
//!
//! A file stays while it has a handle, or a snapshot lists it. A snapshot that is being written or read has handles.
//! It gets its name and its handles only between sweeps, so a sweep always sees one or the other.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use super::error::Result;
use super::temporary::TemporaryFile;
use super::{SnapshotId, SnapshotReader, SnapshotStore};
use crate::state::{ChunkDir, ChunkFile};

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
        let Some(chunks) = &self.chunks else { return Ok(()) };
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
}

#[cfg(test)]
mod tests;
