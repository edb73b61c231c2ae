//! Temporary file that becomes a snapshot.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::SnapshotId;
use crate::disk::{Disk, DiskFile, Result, remove_if_exists};

/// Suffix of the names of unfinished files.
pub(super) const SUFFIX: &str = ".tmp";

/// A file with a temporary name. It is removed if it is dropped before it is installed.
pub(super) struct TemporaryFile {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    pub(super) path: PathBuf,
    installed: bool,
}

impl TemporaryFile {
    /// Creates the file. `purpose` distinguishes a snapshot being written from one being received.
    pub(super) fn create(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        id: SnapshotId,
        purpose: &str,
    ) -> Result<(Self, Box<dyn DiskFile>)> {
        let path = dir.join(format!("{}.{purpose}{SUFFIX}", id.file_name()));
        if !disk.exists(dir)? {
            disk.create_dir_all(dir)?;
        }
        remove_if_exists(&**disk, &path)?;
        let file = disk.create(&path)?;
        let temporary = Self { disk: Arc::clone(disk), dir: dir.to_owned(), path, installed: false };
        Ok((temporary, file))
    }

    /// Renames the file to its final name, durably, and returns its path. The content must be durable already.
    pub(super) fn install(mut self, id: SnapshotId) -> Result<PathBuf> {
        let path = id.path(&self.dir);
        self.disk.rename(&self.path, &path)?;
        self.installed = true;
        self.disk.sync_dir(&self.dir)?;
        Ok(path)
    }
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        if !self.installed {
            // If this fails, the file is removed when the store is opened again.
            let _ = self.disk.remove(&self.path);
        }
    }
}
