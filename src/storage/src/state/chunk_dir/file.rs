//! The handle of a file with a segment.

use std::sync::Arc;

use super::{ChunkDir, ChunkId};
use crate::disk::{self, DiskFile};
use crate::state::{Blob, Fault, PieceId, piece};

/// The bytes of a record before its key.
pub(in crate::state) const RECORD_HEADER_BYTES: u64 = 8;

/// The file of the last read, which the next one can use.
#[derive(Default)]
pub(in crate::state) struct OpenFile(Option<(ChunkId, Box<dyn DiskFile>)>);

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

    /// Reads and checks the value of the record at an offset.
    pub(in crate::state) fn read_piece(
        &self,
        id: &PieceId,
        offset: u64,
        OpenFile(open): &mut OpenFile,
    ) -> Result<Blob, Fault> {
        let mut value = vec![0; id.bytes as usize];
        let file =
            open.take().filter(|(of, _)| *of == self.id).map_or_else(|| self.open(), |(_, file)| Ok(file));
        let start = offset.saturating_add(RECORD_HEADER_BYTES + id.key.len() as u64);
        match file.and_then(|file| open.insert((self.id, file)).1.read_at(start, &mut value)) {
            Ok(read) => value.truncate(read),
            Err(error) if error.is_damage() => value.clear(),
            Err(error) => return Err(Fault::of_file(error)),
        }
        piece::checked(id, &value).ok_or_else(|| {
            self.damaged();
            self.damage_at(offset)
        })
    }

    /// The fault for a record that is damaged.
    pub(in crate::state) fn damage_at(&self, offset: u64) -> Fault {
        Fault::of_file(format_args!(
            "\"{}\" is damaged at offset {offset}",
            self.dir.path_of(self.id).display()
        ))
    }

    /// Whether the file is known to be damaged.
    pub(crate) fn is_suspect(&self) -> bool {
        self.dir.files().suspects.contains_key(&self.id)
    }

    /// Whether no snapshot refers to the file yet.
    pub(in crate::state) fn is_temporary(&self) -> bool {
        self.dir.update(self.id, |file| file.is_temporary).unwrap_or_default()
    }

    /// Treats the file like one that a snapshot refers to, whatever its condition.
    pub(in crate::state) fn keep(&self) {
        self.dir.update(self.id, |file| file.is_temporary = false);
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
        let is_intact = self.dir.is_intact(self.id)?;
        if !is_intact {
            self.damaged();
        }
        Ok(is_intact)
    }

    /// Makes the content durable, before a snapshot refers to it. A failure counts as damage.
    ///
    /// Fails for a damaged file that no snapshot refers to yet, because the log can still rebuild it.
    pub(crate) fn make_durable(&self) -> Result<(), Fault> {
        let state =
            self.dir.update(self.id, |file| (file.is_temporary, file.is_synced, file.has_failed_sync));
        let (is_temporary, is_synced, has_failed_sync) = state.unwrap_or_default();
        if has_failed_sync || self.is_suspect() {
            return if is_temporary { Err(self.damaged()) } else { Ok(()) };
        }
        if !is_synced {
            let file = self.open().map_err(|error| self.dir.unreadable(self.id, &error))?;
            if let Err(error) = file.sync_data() {
                self.dir.update(self.id, |file| file.has_failed_sync = true);
                return Err(self.dir.note(self.id, Fault::of_file(error)));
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
