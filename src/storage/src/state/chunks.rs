//! The table of large values, which an engine can keep in files instead of memory.
//!
//! Each large value has a file. Memory contains only its key and a handle. The file is removed with the last handle, so
//! snapshots keep the files that they need.
//!
//! The files need no sync: after a restart, the state is loaded again from a snapshot, and old files are removed.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use imbl::OrdMap;

use super::pair::{Key, Pair};
use super::range::Bounds;
use super::{Blob, Fault, Table, hash, is_large};
use crate::disk::{self, Disk, DiskError, remove_if_exists};

/// A directory for the values that are not in memory. Several stores can share it.
pub struct ChunkDir {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// The number of the next file.
    next: AtomicU64,
    /// Why a value of a snapshot could not be stored.
    load_error: Mutex<Option<DiskError>>,
}

impl ChunkDir {
    /// Opens a directory and removes all files in it. Creates the directory if it does not exist. Use only one at a time
    /// for a path.
    ///
    /// # Errors
    /// Disk errors.
    pub fn open(disk: Arc<dyn Disk>, path: PathBuf) -> disk::Result<Arc<Self>> {
        disk.create_dir_all(&path)?;
        for name in disk.list(&path)? {
            remove_if_exists(&*disk, &path.join(name))?;
        }
        Ok(Arc::new(Self { disk, path, next: AtomicU64::new(1), load_error: Mutex::default() }))
    }

    /// The disk error that ended the loading of a snapshot, once.
    pub fn take_load_error(&self) -> Option<DiskError> {
        self.load_error.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    pub(super) fn write(self: &Arc<Self>, value: &[u8]) -> disk::Result<ChunkFile> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let file = ChunkFile { dir: self.clone(), number };
        self.disk.create(&file.path())?.write_at(0, value)?;
        Ok(file)
    }
}

/// A file with one value, or with a segment of the archive. Removed when dropped.
pub(super) struct ChunkFile {
    dir: Arc<ChunkDir>,
    number: u64,
}

impl ChunkFile {
    fn path(&self) -> PathBuf {
        self.dir.path.join(format!("{:016x}.chunk", self.number))
    }

    pub(super) fn read(&self, offset: u64, bytes: usize) -> disk::Result<Vec<u8>> {
        let mut value = vec![0; bytes];
        let read = self.dir.disk.open(&self.path())?.read_at(offset, &mut value)?;
        value.truncate(read);
        Ok(value)
    }
}

impl Drop for ChunkFile {
    fn drop(&mut self) {
        // If this fails, the file is removed when the directory is opened again.
        let _ = self.dir.disk.remove(&self.path());
    }
}

enum Place {
    Memory(Blob),
    File(ChunkFile),
}

/// A value.
pub(super) struct Chunk {
    /// The length of the value.
    pub(super) bytes: usize,
    /// The hash of the key and the value. It also verifies the file.
    pub(super) hash: u128,
    place: Place,
}

impl Chunk {
    /// Reads the value.
    fn value(&self, key: &[u8]) -> Result<Blob, Fault> {
        let file = match &self.place {
            Place::Memory(value) => return Ok(value.clone()),
            Place::File(file) => file,
        };
        let value =
            file.read(0, self.bytes).map_err(|error| Fault(format!("cannot read a chunk: {error}")))?;
        if hash::pair(Table::Chunks, key, &value) != self.hash {
            return Err(Fault(format!("the chunk in \"{}\" is damaged", file.path().display())));
        }
        Ok(Pair::new(&[], &value)?.value())
    }
}

/// The table.
#[derive(Clone, Default)]
pub(super) struct Chunks {
    /// Where large values are. Without it, they are in memory.
    dir: Option<Arc<ChunkDir>>,
    /// Whether the state is complete. Until then, a snapshot is being loaded.
    is_complete: bool,
    /// The keys have no value of their own.
    chunks: OrdMap<Pair, Arc<Chunk>>,
}

impl Chunks {
    /// An empty table with large values in a directory.
    pub(super) fn in_dir(dir: Arc<ChunkDir>) -> Self {
        Self { dir: Some(dir), ..Self::default() }
    }

    /// The state is complete: from now on, the log changes it.
    pub(super) const fn complete(&mut self) {
        self.is_complete = true;
    }

    pub(super) fn len(&self) -> usize {
        self.chunks.len()
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Blob>, Fault> {
        self.chunks.get(&Key(key)).map(|chunk| chunk.value(key)).transpose()
    }

    /// Returns the new chunk and the previous one.
    pub(super) fn put(
        &mut self,
        key: &[u8],
        value: &[u8],
    ) -> Result<(Arc<Chunk>, Option<Arc<Chunk>>), Fault> {
        let place = match self.dir.as_ref().filter(|_| is_large(value)).map(|dir| (dir, dir.write(value))) {
            Some((_, Ok(file))) => Place::File(file),
            // A snapshot can have more than fits into memory.
            Some((dir, Err(error))) if !self.is_complete => {
                let fault = Fault(format!("cannot store a chunk: {error}"));
                *dir.load_error.lock().unwrap_or_else(PoisonError::into_inner) = Some(error);
                return Err(fault);
            }
            // If the disk cannot store a new value, it stays in memory. The log is on the same disk: if the problem persists,
            // the replica stops before memory is full.
            Some((_, Err(_))) | None => Place::Memory(Pair::new(&[], value)?.value()),
        };
        let hash = hash::pair(Table::Chunks, key, value);
        let chunk = Arc::new(Chunk { bytes: value.len(), hash, place });
        let old = self.chunks.insert(Pair::new(key, &[])?, chunk.clone());
        Ok((chunk, old))
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Option<Arc<Chunk>> {
        self.chunks.remove(&Key(key))
    }

    pub(super) fn keys<'a>(&'a self, bounds: Bounds<'_>) -> impl Iterator<Item = Blob> + use<'a> {
        self.chunks.range::<_, Key<'_>>((bounds.0.map(Key), bounds.1.map(Key))).map(|(key, _)| key.key())
    }

    /// Reads the pairs in a range. Each file is read when the iterator reaches it.
    pub(super) fn range<'a>(
        &'a self,
        bounds: Bounds<'_>,
    ) -> impl DoubleEndedIterator<Item = Result<(Blob, Blob), Fault>> + use<'a> {
        self.chunks.range::<_, Key<'_>>((bounds.0.map(Key), bounds.1.map(Key))).map(|(key, chunk)| {
            let key = key.key();
            let value = chunk.value(&key)?;
            Ok((key, value))
        })
    }
}
