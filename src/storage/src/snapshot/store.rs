//! Directory of a replica's snapshots.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::error::{Result, SnapshotError};
use super::{SnapshotId, SnapshotMeta, SnapshotReader, SnapshotReceiver, SnapshotWriter, temporary};
use crate::disk::{Disk, remove_if_exists};
use crate::state::{ChunkDir, StateSnapshot};
use crate::{DamagedFiles, verify_content};

/// Size in bytes at which a block of records is written.
const BLOCK_BYTES: usize = 256 * 1024;

/// The snapshots of one replica. Use only one store per directory at a time.
pub struct SnapshotStore {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    block_bytes: usize,
    /// The directory of the files that snapshots can refer to.
    pub(super) chunks: Option<Arc<ChunkDir>>,
}

/// The newest intact snapshot, and the newer damaged ones.
pub struct Newest {
    /// The newest intact snapshot, if there is one.
    pub reader: Option<SnapshotReader>,
    /// Newer snapshots that cannot be used, newest first, and the error of each. The replica can start from an older
    /// snapshot only if its log still reaches back to it.
    pub damaged: Vec<(SnapshotId, SnapshotError)>,
}

impl SnapshotStore {
    /// Opens a directory and removes unfinished files. Creates the directory if it does not exist.
    ///
    /// # Errors
    /// Disk errors.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path) -> Result<Self> {
        disk.create_dir_all(dir)?;
        for name in disk.list(dir)? {
            if name.ends_with(temporary::SUFFIX) {
                remove_if_exists(&*disk, &dir.join(name))?;
            }
        }
        disk.sync_dir(dir)?;
        Ok(Self { disk, dir: dir.to_owned(), block_bytes: BLOCK_BYTES, chunks: None })
    }

    /// The snapshots in a directory, without the changes that [`SnapshotStore::open`] makes. `None` if it does not exist.
    ///
    /// # Errors
    /// Disk errors.
    pub fn inspect(disk: Arc<dyn Disk>, dir: &Path) -> Result<Option<Self>> {
        Ok(disk.exists(dir)?.then(|| Self {
            disk,
            dir: dir.to_owned(),
            block_bytes: BLOCK_BYTES,
            chunks: None,
        }))
    }

    /// The same store for snapshots that can refer to the files in a directory. Removes none of them before a
    /// [sweep](SnapshotStore::sweep).
    #[must_use]
    pub fn with_chunks(self, dir: Arc<ChunkDir>) -> Self {
        Self { chunks: Some(dir), ..self }
    }

    #[cfg(test)]
    pub(crate) fn with_block_bytes(mut self, block_bytes: usize) -> Self {
        self.block_bytes = block_bytes;
        self
    }

    /// Returns the IDs of all snapshots, newest first, without checking their content.
    ///
    /// # Errors
    /// Disk errors.
    pub fn list(&self) -> Result<Vec<SnapshotId>> {
        let names = self.disk.list(&self.dir)?;
        let mut ids: Vec<_> = names.iter().filter_map(|name| SnapshotId::of_file(name)).collect();
        ids.sort_unstable_by(|a, b| b.cmp(a));
        Ok(ids)
    }

    /// Opens a snapshot and checks only its header.
    ///
    /// # Errors
    /// [`SnapshotError::WrongSnapshot`] if the ID in the file differs from its name, and as [`SnapshotReader::open`].
    pub fn reader(&self, id: SnapshotId) -> Result<SnapshotReader> {
        let chunks = self.chunks.as_ref();
        let _listing = chunks.map(|dir| dir.lock_listing());
        let mut reader = SnapshotReader::open(&*self.disk, &id.path(&self.dir))?;
        if let Some(dir) = chunks.filter(|_| !reader.file_ids().is_empty()) {
            reader.files = Some((dir.clone(), reader.file_ids().iter().map(|id| dir.listed(*id)).collect()));
        }
        let found = reader.meta().id;
        if found != id {
            return Err(SnapshotError::WrongSnapshot { found, expected: id });
        }
        Ok(reader)
    }

    /// Reads and checks snapshots, newest first, until it finds an intact one.
    ///
    /// # Errors
    /// [`SnapshotError::NewerVersion`] or [`SnapshotError::OlderVersion`] if one of them has another format, and disk
    /// errors while listing the directory.
    pub fn newest(&self) -> Result<Newest> {
        self.newest_with(SnapshotReader::verify)
    }

    pub(super) fn newest_with(
        &self,
        mut verify: impl FnMut(&SnapshotReader) -> Result<()>,
    ) -> Result<Newest> {
        let mut damaged = Vec::new();
        for id in self.list()? {
            let checked = self.reader(id).and_then(|reader| verify(&reader).map(|()| reader));
            match checked {
                Ok(reader) => {
                    let reader = Some(reader);
                    return Ok(Newest { reader, damaged });
                }
                // The log continues from this snapshot, with entries that this version might not know.
                Err(error @ (SnapshotError::NewerVersion { .. } | SnapshotError::OlderVersion { .. })) => {
                    return Err(error);
                }
                Err(error) => damaged.push((id, error)),
            }
        }
        Ok(Newest { reader: None, damaged })
    }

    /// Starts a snapshot of a state. That of a large state refers to its files. When finished, it replaces a snapshot with the
    /// same ID.
    ///
    /// # Errors
    /// [`SnapshotError::TooLarge`] if the header is too large, and disk errors.
    pub fn writer(&self, meta: &SnapshotMeta, state: Box<dyn StateSnapshot>) -> Result<SnapshotWriter> {
        let chunks = self.chunks.as_ref();
        SnapshotWriter::create(&self.disk, &self.dir, meta, state, chunks, self.block_bytes)
    }

    /// Starts to receive a snapshot of `total_bytes` from a peer.
    ///
    /// # Errors
    /// Disk errors.
    pub fn receiver(&self, id: SnapshotId, total_bytes: u64) -> Result<SnapshotReceiver> {
        SnapshotReceiver::create(&self.disk, &self.dir, id, total_bytes, self.chunks.clone())
    }

    /// Removes all snapshots except the newest `keep`, durably, and the files that only they needed. Call it only when the newest snapshot is known to be
    /// intact and the log starts at or before it. Keep two, so that one is left if the other gets damaged.
    ///
    /// # Errors
    /// Disk errors.
    pub fn prune(&self, keep: usize) -> Result<()> {
        let ids = self.list()?;
        let old = ids.get(keep..).unwrap_or_default();
        for id in old {
            remove_if_exists(&*self.disk, &id.path(&self.dir))?;
        }
        if !old.is_empty() {
            self.disk.sync_dir(&self.dir)?;
        }
        self.sweep()
    }

    /// Removes one snapshot, durably. Succeeds if it does not exist.
    ///
    /// # Errors
    /// Disk errors.
    pub fn remove(&self, id: SnapshotId) -> Result<()> {
        remove_if_exists(&*self.disk, &id.path(&self.dir))?;
        Ok(self.disk.sync_dir(&self.dir)?)
    }
}

/// As [`SnapshotStore::newest`], but the files that the snapshot refers to can be damaged.
///
/// # Errors
/// As [`SnapshotStore::newest`].
pub fn newest_despite_files(store: &SnapshotStore) -> Result<Newest> {
    store.newest_with(|reader| {
        verify_content(reader, &mut |_| {})?;
        reader.check_files(DamagedFiles::Accepted)
    })
}
