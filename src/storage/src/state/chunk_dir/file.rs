//! The handle of a file with a segment.

use std::sync::Arc;

use super::{ChunkDir, ChunkId};
use crate::disk::{self, DiskFile};
use crate::state::Fault;

/// Keeps a file from being removed. It is opened for each access, so the number of files has no limit.
pub(crate) struct ChunkFile {
    dir: Arc<ChunkDir>,
    id: ChunkId,
}

impl ChunkFile {
    /// A handle that the directory has counted.
    pub(super) const fn counted(dir: Arc<ChunkDir>, id: ChunkId) -> Self {
        Self { dir, id }
    }

    pub(crate) const fn id(&self) -> ChunkId {
        self.id
    }

    /// Another handle, for a state. Its file is checked in the background.
    pub(in crate::state) fn for_state(&self) -> Self {
        self.dir.handle(self.id, |file| file.is_in_state = true)
    }

    pub(in crate::state) fn read(&self, offset: u64, bytes: usize) -> Result<Vec<u8>, Fault> {
        let mut value = vec![0; bytes];
        let read = self.open().and_then(|file| file.read_at(offset, &mut value));
        value.truncate(read.map_err(|error| self.dir.unreadable(self.id, &error))?);
        Ok(value)
    }

    /// Reads and checks the whole file.
    pub(crate) fn read_all(&self) -> Result<Vec<u8>, Fault> {
        let content = self.dir.read(self.id).map_err(|error| self.dir.unreadable(self.id, &error))?;
        content.ok_or_else(|| self.damaged())
    }

    /// Asks the operating system to read the file in the background.
    pub(in crate::state) fn prefetch(&self) {
        // The read that follows reports an error.
        if let Ok(file) = self.open() {
            file.will_need();
        }
    }

    /// Records that the file has the wrong content, and returns the fault.
    pub(in crate::state) fn damaged(&self) -> Fault {
        self.dir.damaged(self.id)
    }

    /// Whether the file exists and is not known to be damaged. Otherwise, records the damage.
    pub(crate) fn is_intact(&self) -> disk::Result<bool> {
        let is_intact = self.dir.is_intact(self.id, false)?;
        if !is_intact {
            self.damaged();
        }
        Ok(is_intact)
    }

    /// Makes the content durable, before a snapshot refers to it. A failure counts as damage.
    pub(crate) fn make_durable(&self) -> Result<(), Fault> {
        let state = self.dir.update(self.id, |file| (file.is_synced, file.has_failed_sync));
        let (is_synced, has_failed_sync) = state.unwrap_or_default();
        if has_failed_sync || self.dir.files().suspects.contains(&self.id) {
            return Err(self.damaged());
        }
        if !is_synced {
            let file = self.open().map_err(|error| self.dir.unreadable(self.id, &error))?;
            if let Err(error) = file.sync_data() {
                self.dir.update(self.id, |file| file.has_failed_sync = true);
                return Err(self.dir.note(self.id, format!("cannot store a chunk: {error}")));
            }
        }
        self.dir.update(self.id, |file| (file.is_temporary, file.is_synced) = (false, true));
        Ok(())
    }

    fn open(&self) -> disk::Result<Box<dyn DiskFile>> {
        self.dir.disk.open(&self.dir.path_of(self.id))
    }
}

impl Clone for ChunkFile {
    fn clone(&self) -> Self {
        self.dir.handle(self.id, |_| {})
    }
}

impl Drop for ChunkFile {
    fn drop(&mut self) {
        let mut files = self.dir.files();
        let Some(file) = files.used.get_mut(&self.id) else { return };
        file.handles -= 1;
        if file.handles == 0 && files.used.remove(&self.id).is_some_and(|file| file.is_temporary) {
            // If this fails, the next sweep removes the file.
            let _ = self.dir.disk.remove(&self.dir.path_of(self.id));
        }
    }
}
