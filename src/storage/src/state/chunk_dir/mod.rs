//! The directory with the segments of a state that are not in memory.
//!
//! A file never changes, and its name has its size and checksum. It is temporary at first: it is not synced, and is removed with
//! its last handle. Loading the state again from the snapshot and the log rebuilds it. Once a snapshot refers to a file, it is
//! durable, and only a [sweep](crate::snapshot::SnapshotStore::sweep) removes it.
//!
//! A damaged file is not repaired in place. Its values are written again, from the file or from another replica, and it ends
//! like any other.
//!
//! Every access to these files passes through here. So the directory knows whether one of them is damaged, regardless of
//! whether a command, a scan, a snapshot or the background check has read it.

mod file;
mod id;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

pub(crate) use self::file::ChunkFile;
pub(super) use self::file::{OpenFile, RECORD_HEADER_BYTES};
pub use self::id::ChunkId;
use super::{Fault, Piece, PieceId};
use crate::disk::{self, Disk, DiskError, DiskErrorKind, DiskFile, remove_if_exists};

/// The sizes from which parts of a state are in files. They affect neither its hash nor its limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileThresholds {
    /// Size from which chunks of objects get a file, in bytes. Defaults to 64 KiB.
    pub chunk_bytes: u64,
    /// Size of the newest past versions, which stay in memory, in bytes. Messages get half as much. Defaults to 16 MiB.
    pub recent_bytes: u64,
    /// Size of all files up to which a snapshot copies them, so that it can rebuild a damaged one, in bytes. Defaults to 64 MiB.
    pub copied_bytes: u64,
}

impl FileThresholds {
    /// Thresholds with which even a small state has all kinds of files. Its snapshots copy them.
    pub const SMALLEST: Self = Self { chunk_bytes: 1, recent_bytes: 256, copied_bytes: u64::MAX };
}

impl Default for FileThresholds {
    fn default() -> Self {
        Self { chunk_bytes: 64 << 10, recent_bytes: 16 << 20, copied_bytes: 64 << 20 }
    }
}

/// A directory for the values that are not in memory. Several stores can share it.
pub struct ChunkDir {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    thresholds: FileThresholds,
    files: Mutex<Files>,
    /// Held during a sweep, and while a snapshot with files gets its name or is opened.
    listing: Mutex<()>,
}

/// The files that have handles, and what went wrong.
#[derive(Default)]
struct Files {
    /// The greatest number of a file. No number is used twice.
    last: u64,
    used: BTreeMap<ChunkId, Use>,
    /// The files that are missing or have the wrong content, and their first problem.
    suspects: BTreeMap<ChunkId, Fault>,
    write_error: Option<DiskError>,
    is_space_short: bool,
}

impl Files {
    fn is_in_state(&self, id: &ChunkId) -> bool {
        self.used.get(id).is_some_and(|file| file.is_in_state)
    }
}

#[derive(Default)]
struct Use {
    handles: usize,
    is_temporary: bool,
    is_synced: bool,
    /// A later sync would prove nothing.
    has_failed_sync: bool,
    /// Whether a state has got the file since [`ChunkDir::reset`].
    is_in_state: bool,
}

impl ChunkDir {
    /// A directory whose existing files stay. Does not access the disk yet. Use only one at a time for a path.
    pub fn new(disk: Arc<dyn Disk>, path: PathBuf, thresholds: FileThresholds) -> Arc<Self> {
        Arc::new(Self { disk, path, thresholds, files: Mutex::default(), listing: Mutex::default() })
    }

    /// Opens a directory and removes all files in it. Creates the directory if it does not exist. Use only one at a time
    /// for a path.
    ///
    /// # Errors
    /// Disk errors.
    pub fn open(disk: Arc<dyn Disk>, path: PathBuf) -> disk::Result<Arc<Self>> {
        disk.create_dir_all(&path)?;
        let dir = Self::new(disk, path, FileThresholds::default());
        dir.remove_unused(dir.unused(&BTreeSet::new())?)?;
        Ok(dir)
    }

    /// Forgets the current state and its problems, before it is loaded again. Its files stay readable for the scans that
    /// still use them.
    pub fn reset(&self) {
        let mut files = self.files();
        files.used.values_mut().for_each(|file| file.is_in_state = false);
        files.write_error = None;
    }

    /// The disk error that made a store return a fault, once.
    pub fn take_load_error(&self) -> Option<DiskError> {
        self.files().write_error.take()
    }

    /// A damaged or missing file of the state that a read or [`ChunkDir::check`] has found.
    pub fn damage(&self) -> Option<Fault> {
        let files = self.files();
        files.suspects.iter().find(|(id, _)| files.is_in_state(id)).map(|(_, fault)| fault.clone())
    }

    /// Reads and checks all files of the state, to find [damage](ChunkDir::damage). Calls `pause` with the size of each.
    pub fn check(&self, pause: &mut dyn FnMut(u64)) {
        self.check_from(0, pause);
    }

    /// The size of all files up to which a snapshot copies them.
    pub(super) fn copied_bytes(&self) -> u64 {
        if self.files().is_space_short { 0 } else { self.thresholds.copied_bytes }
    }

    pub(super) fn has_files(&self) -> bool {
        !self.files().used.is_empty()
    }

    pub(super) fn suspects(&self) -> BTreeSet<ChunkId> {
        self.files().suspects.keys().copied().collect()
    }

    /// A file for a state that was never written: its records are missing.
    pub(super) fn hole(self: &Arc<Self>, bytes: u64) -> ChunkFile {
        let file = self.listed(ChunkId::missing(self.next_number(), bytes)).for_state();
        file.damaged();
        file
    }

    /// An empty directory for the handles of the files of another replica.
    pub(crate) fn foreign(&self) -> Arc<Self> {
        Self::new(self.disk.clone(), self.path.join("foreign"), self.thresholds)
    }

    /// Removes all files but these, also if they are in use. Reads then find them damaged.
    pub(super) fn remove_all_but(&self, kept: &BTreeSet<ChunkId>) -> disk::Result<()> {
        let removed: Vec<_> = self.files().used.keys().filter(|id| !kept.contains(id)).copied().collect();
        removed.into_iter().try_for_each(|id| remove_if_exists(&*self.disk, &self.path_of(id)))?;
        self.remove_unused(self.unused(kept)?)
    }

    fn next_number(&self) -> u64 {
        let mut files = self.files();
        files.last += 1;
        files.last
    }

    pub(super) const fn thresholds(&self) -> FileThresholds {
        self.thresholds
    }

    /// Writes a temporary file for a state.
    pub(super) fn write(self: &Arc<Self>, content: &[u8]) -> disk::Result<ChunkFile> {
        let file = self
            .handle(ChunkId::of(self.next_number(), content), |file| file.is_temporary = file.handles == 1);
        self.create(&self.path_of(file.id()))?.write_at(0, content)?;
        // Only now, so that a check does not take the unfinished file for a damaged one.
        Ok(file.for_state())
    }

    /// The fault for a file that could not be written, if its content cannot stay in memory.
    pub(super) fn give_up(&self, error: DiskError) -> Fault {
        let fault = Fault::new(format!("cannot store a chunk: {error}"));
        self.files().write_error = Some(error);
        fault
    }

    pub(crate) fn lock_listing(&self) -> MutexGuard<'_, ()> {
        self.listing.lock()
    }

    /// A file that a complete snapshot refers to.
    pub(crate) fn listed(self: &Arc<Self>, id: ChunkId) -> ChunkFile {
        self.handle(id, |file| (file.is_temporary, file.is_synced) = (false, true))
    }

    /// Makes the names of the files durable.
    pub(crate) fn sync(&self) -> disk::Result<()> {
        match self.disk.sync_dir(&self.path) {
            // The first file creates the directory, so a state with only holes has none.
            Err(error) if error.kind == DiskErrorKind::NotFound => Ok(()),
            synced => synced,
        }
    }

    /// The names in the directory that are neither listed nor in use. The directory does not have to exist.
    pub(crate) fn unused(&self, listed: &BTreeSet<ChunkId>) -> disk::Result<Vec<String>> {
        let mut names = if self.disk.exists(&self.path)? { self.disk.list(&self.path)? } else { Vec::new() };
        let Files { last, used, suspects, .. } = &mut *self.files();
        let is_needed = |id: &ChunkId| listed.contains(id) || used.contains_key(id);
        suspects.retain(|id, _| is_needed(id));
        names.retain(|name| {
            let id = ChunkId::of_file(name);
            *last = id.map_or(0, |id| id.number).max(*last);
            !id.is_some_and(|id| is_needed(&id))
        });
        Ok(names)
    }

    /// Removes the [unused](ChunkDir::unused) files that have not got a handle since.
    pub(crate) fn remove_unused(&self, names: Vec<String>) -> disk::Result<()> {
        for name in names {
            let files = self.files();
            if !ChunkId::of_file(&name).is_some_and(|id| files.used.contains_key(&id)) {
                remove_if_exists(&*self.disk, &self.path.join(name))?;
            }
        }
        Ok(())
    }

    /// Whether a file exists and has its size. Checks its content if it was found damaged.
    fn is_intact(&self, id: ChunkId) -> disk::Result<bool> {
        let is_intact = if self.files().suspects.contains_key(&id) {
            self.read(id).map(|content| content.is_some())
        } else {
            self.disk.open(&self.path_of(id)).and_then(|file| Ok(file.size()? == id.bytes))
        };
        match is_intact {
            Ok(true) => {
                self.files().suspects.remove(&id);
                Ok(true)
            }
            Err(error) if error.is_damage() => Ok(false),
            other => other,
        }
    }

    /// The content of a file, unless it differs from its name.
    fn read(&self, id: ChunkId) -> disk::Result<Option<Vec<u8>>> {
        let content = disk::read_all(&*self.disk.open(&self.path_of(id))?)?;
        Ok(id.matches(&content).then_some(content))
    }

    fn create(&self, path: &std::path::Path) -> disk::Result<Box<dyn DiskFile>> {
        self.disk.create(path).or_else(|error| match error.kind {
            DiskErrorKind::NotFound => {
                self.disk.create_dir_all(&self.path).and_then(|()| self.disk.create(path))
            }
            _ => Err(error),
        })
    }

    fn handle(self: &Arc<Self>, id: ChunkId, change: impl FnOnce(&mut Use)) -> ChunkFile {
        let mut files = self.files();
        files.last = files.last.max(id.number);
        let file = files.used.entry(id).or_default();
        file.handles += 1;
        change(file);
        ChunkFile::counted(self.clone(), id)
    }

    fn update<T>(&self, id: ChunkId, change: impl FnOnce(&mut Use) -> T) -> Option<T> {
        self.files().used.get_mut(&id).map(change)
    }

    fn files(&self) -> MutexGuard<'_, Files> {
        self.files.lock()
    }

    fn path_of(&self, id: ChunkId) -> PathBuf {
        self.path.join(id.to_string())
    }

    fn damaged(&self, id: ChunkId) -> Fault {
        self.note(id, Fault::of_file(format_args!("\"{}\" is damaged", self.path_of(id).display())))
    }

    /// Only lost data is damage, unlike too many open files.
    fn unreadable(&self, id: ChunkId, error: &DiskError) -> Fault {
        let fault = Fault::of_file(error);
        if error.is_damage() { self.note(id, fault) } else { fault }
    }

    /// Records a problem of a file. It is damage only if the current state has the file.
    fn note(&self, id: ChunkId, fault: Fault) -> Fault {
        self.files().suspects.entry(id).or_insert_with(|| fault.clone());
        fault
    }

    /// All files of the state with [damage](ChunkDir::damage).
    pub fn damaged_files(&self) -> BTreeSet<ChunkId> {
        let files = self.files();
        files.suspects.keys().filter(|id| files.is_in_state(id)).copied().collect()
    }

    /// As [`ChunkDir::check`], beginning at the file that a number selects. With a random one, checks that are
    /// interrupted still cover all files.
    pub fn check_from(&self, start: u64, pause: &mut dyn FnMut(u64)) {
        let mut ids: Vec<_> = self.files().used.keys().copied().collect();
        let first = start.checked_rem(ids.len() as u64).and_then(|first| usize::try_from(first).ok());
        ids.rotate_left(first.unwrap_or(0));
        for id in ids.into_iter().filter(|id| self.files().is_in_state(id)) {
            match self.read(id) {
                Ok(Some(_)) => {}
                Ok(None) => drop(self.damaged(id)),
                Err(error) => drop(self.unreadable(id, &error)),
            }
            pause(id.bytes);
        }
    }

    /// The piece whose record is at an offset of a file, if the file is in use.
    pub fn piece_at(self: &Arc<Self>, file: ChunkId, offset: u64, id: PieceId) -> Option<Piece> {
        self.update(file, |file| file.handles += 1)?;
        Some(Piece::in_file(id, ChunkFile::counted(self.clone(), file), offset))
    }

    /// Sets whether snapshots must save space, and refer to all files instead of copying small states.
    pub fn set_space_short(&self, is_short: bool) {
        self.files().is_space_short = is_short;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::SimDisk;

    #[test]
    fn state_with_only_a_hole_becomes_durable_without_a_directory() {
        let dir = ChunkDir::new(Arc::new(SimDisk::new(1)), "/chunks".into(), FileThresholds::SMALLEST);
        dir.hole(100).make_durable().unwrap();
        dir.sync().unwrap();
    }
}
