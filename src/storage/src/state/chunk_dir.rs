//! The directory with the parts of a state that are not in memory: large values, and segments of the archive.
//!
//! Every access to these files passes through here. So the directory knows whether one of them is damaged, regardless of
//! whether a command, a scan, a snapshot or the background check has read it. The files are copies: loading the state again
//! from the snapshot and the log rebuilds them.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::archive::MEMORY_BYTES;
use super::{Fault, LARGE_BYTES};
use crate::disk::{self, Disk, DiskError, DiskErrorKind, read_all, remove_if_exists};

/// Maximum total size of the values that a state keeps in memory because their files could not be written.
pub(super) const UNWRITTEN_BYTES_MAX: usize = if cfg!(test) { 64 << 10 } else { 16 << 20 };

/// The sizes from which parts of a state are in files. They affect neither its hash nor its limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FileThresholds {
    /// Minimum size of a chunk that gets a file, in bytes. Defaults to 4 KiB.
    pub value_bytes: usize,
    /// Size of the newest past versions, which stay in memory, in bytes. Defaults to 16 MiB.
    pub archive_bytes: u64,
}

impl FileThresholds {
    /// Thresholds with which even a small state has both kinds of files.
    pub const SMALLEST: Self = Self { value_bytes: 1, archive_bytes: 256 };
}

impl Default for FileThresholds {
    fn default() -> Self {
        Self { value_bytes: LARGE_BYTES, archive_bytes: MEMORY_BYTES }
    }
}

/// A directory for the values that are not in memory. Several stores can share it.
pub struct ChunkDir {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    thresholds: FileThresholds,
    files: Mutex<Files>,
}

/// The files that were written since [`ChunkDir::reset`], and what went wrong with them.
#[derive(Default)]
struct Files {
    /// The number of the last file. No number is used twice.
    last: u64,
    /// The checksum of each file, by its number.
    checksums: BTreeMap<u64, u32>,
    damage: Option<Fault>,
    unwritten_bytes: usize,
    write_error: Option<DiskError>,
}

impl ChunkDir {
    /// Opens a directory and removes all files in it. Creates the directory if it does not exist. Use only one at a time
    /// for a path.
    ///
    /// # Errors
    /// Disk errors.
    pub fn open(disk: Arc<dyn Disk>, path: PathBuf) -> disk::Result<Arc<Self>> {
        Self::open_with(disk, path, FileThresholds::default())
    }

    /// As [`ChunkDir::open`], with other thresholds.
    ///
    /// # Errors
    /// Disk errors.
    pub fn open_with(
        disk: Arc<dyn Disk>,
        path: PathBuf,
        thresholds: FileThresholds,
    ) -> disk::Result<Arc<Self>> {
        disk.create_dir_all(&path)?;
        for name in disk.list(&path)? {
            remove_if_exists(&*disk, &path.join(name))?;
        }
        Ok(Arc::new(Self { disk, path, thresholds, files: Mutex::default() }))
    }

    /// Forgets the existing files and their problems, before the state is loaded again. They stay readable for the scans that
    /// still use them.
    pub fn reset(&self) {
        let mut files = self.files();
        *files = Files { last: files.last, ..Files::default() };
    }

    /// The disk error that made a store return a fault, once.
    pub fn take_load_error(&self) -> Option<DiskError> {
        self.files().write_error.take()
    }

    /// The first damaged or missing file that a read or [`ChunkDir::check`] has found.
    pub fn damage(&self) -> Option<Fault> {
        self.files().damage.clone()
    }

    /// Reads and checks all existing files, until it finds [damage](ChunkDir::damage). Calls `pause` with the size of each file.
    pub fn check(&self, pause: &mut dyn FnMut(u64)) {
        let (mut next, last, mut bytes) = (0, self.files().last, Vec::new());
        while let Some((number, checksum)) = self.intact_file_from(next).filter(|(number, _)| *number <= last)
        {
            match self.disk.open(&self.path_of(number)).and_then(|file| read_all(&*file, &mut bytes)) {
                Ok(()) if crc32c::crc32c(&bytes) != checksum => drop(self.damaged(number)),
                Err(error) if error.is_damage() => drop(self.unreadable(number, &error)),
                Ok(()) | Err(_) => {}
            }
            pause(bytes.len() as u64);
            next = number + 1;
        }
    }

    pub(super) const fn thresholds(&self) -> FileThresholds {
        self.thresholds
    }

    pub(super) fn write(self: &Arc<Self>, value: &[u8]) -> disk::Result<ChunkFile> {
        let number = {
            let mut files = self.files();
            files.last += 1;
            files.last
        };
        let (file, path) = (ChunkFile { dir: self.clone(), number }, self.path_of(number));
        let created = self.disk.create(&path).or_else(|error| match error.kind {
            DiskErrorKind::NotFound => {
                self.disk.create_dir_all(&self.path).and_then(|()| self.disk.create(&path))
            }
            _ => Err(error),
        });
        created?.write_at(0, value)?;
        let checksum = crc32c::crc32c(value);
        self.files().checksums.insert(number, checksum);
        Ok(file)
    }

    /// Whether one more value whose file could not be written can stay in memory.
    pub(super) fn admit_unwritten(&self, bytes: usize) -> bool {
        let mut files = self.files();
        files.unwritten_bytes += bytes;
        files.unwritten_bytes <= UNWRITTEN_BYTES_MAX
    }

    /// The fault for a file that could not be written, if its content cannot stay in memory.
    pub(super) fn give_up(&self, error: DiskError) -> Fault {
        let fault = Fault(format!("cannot store a chunk: {error}"));
        self.files().write_error = Some(error);
        fault
    }

    fn files(&self) -> MutexGuard<'_, Files> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn path_of(&self, number: u64) -> PathBuf {
        self.path.join(format!("{number:016x}.chunk"))
    }

    /// The number and checksum of the next file, unless any file is damaged.
    fn intact_file_from(&self, number: u64) -> Option<(u64, u32)> {
        let files = self.files();
        let (number, checksum) = files.checksums.range(number..).next()?;
        files.damage.is_none().then_some((*number, *checksum))
    }

    fn damaged(&self, number: u64) -> Fault {
        self.note(number, format!("the chunk in \"{}\" is damaged", self.path_of(number).display()))
    }

    fn unreadable(&self, number: u64, error: &DiskError) -> Fault {
        self.note(number, format!("cannot read a chunk: {error}"))
    }

    /// Records damage, unless the current state no longer has the file.
    fn note(&self, number: u64, problem: String) -> Fault {
        let (fault, mut files) = (Fault(problem), self.files());
        if files.checksums.contains_key(&number) {
            files.damage.get_or_insert_with(|| fault.clone());
        }
        fault
    }
}

/// A file with one value, or with a segment of the archive. Removed when dropped.
pub(super) struct ChunkFile {
    dir: Arc<ChunkDir>,
    number: u64,
}

impl ChunkFile {
    pub(super) fn read(&self, offset: u64, bytes: usize) -> Result<Vec<u8>, Fault> {
        let mut value = vec![0; bytes];
        let file = self.dir.disk.open(&self.dir.path_of(self.number));
        let read = file.and_then(|file| file.read_at(offset, &mut value));
        value.truncate(read.map_err(|error| self.dir.unreadable(self.number, &error))?);
        Ok(value)
    }

    /// Records that the file has the wrong content, and returns the fault.
    pub(super) fn damaged(&self) -> Fault {
        self.dir.damaged(self.number)
    }
}

impl Drop for ChunkFile {
    fn drop(&mut self) {
        self.dir.files().checksums.remove(&self.number);
        // If this fails, the file is removed when the directory is opened again.
        let _ = self.dir.disk.remove(&self.dir.path_of(self.number));
    }
}
