//! File access behind the traits [`Disk`] and [`DiskFile`], so that tests can simulate the failures of a real disk.
//!
//! - [`RealDisk`]: the file system of the host.
//! - [`SimDisk`]: a disk in memory with failures that depend only on a seed.
//!
//! Invariants:
//! - This crate accesses files only through these traits. Only [`make_private`] does not, because they have no permissions.
//! - Written bytes are durable only after [`DiskFile::sync_data`] of their file, and names only after
//!   [`Disk::sync_dir`] of their directory.
//! - After a failed sync, the state of the covered data is unknown. A later successful sync proves nothing, because the
//!   kernel might have dropped the data and cleared the error.
//!
//! What must not go here: the meaning of the bytes.

mod error;
mod private;
mod real;
mod sim;

pub use error::{DiskError, DiskErrorKind, Operation, Result};
pub use private::make_private;
pub use real::RealDisk;
pub use sim::{FaultRule, SimDisk, Trigger};

use std::path::Path;

/// The file operations that Synod needs.
pub trait Disk: Send + Sync {
    /// Opens an existing file for reading and writing.
    ///
    /// # Errors
    /// [`DiskErrorKind::NotFound`] if the file does not exist.
    fn open(&self, path: &Path) -> Result<Box<dyn DiskFile>>;

    /// Creates an empty file. Its name is durable only after [`Disk::sync_dir`].
    ///
    /// # Errors
    /// [`DiskErrorKind::AlreadyExists`] if the name exists.
    fn create(&self, path: &Path) -> Result<Box<dyn DiskFile>>;

    /// Renames a file within its directory, and replaces a file that already has the new name. Atomic; durable only
    /// after [`Disk::sync_dir`]. Open files stay open.
    ///
    /// # Errors
    /// [`DiskErrorKind::NotFound`] if the file does not exist.
    fn rename(&self, from: &Path, to: &Path) -> Result<()>;

    /// Removes a file. Durable only after [`Disk::sync_dir`]. Open files stay readable.
    ///
    /// # Errors
    /// [`DiskErrorKind::NotFound`] if the file does not exist.
    fn remove(&self, path: &Path) -> Result<()>;

    /// Returns the names of all files and directories in a directory, sorted. Skips names that are not valid UTF-8,
    /// because Synod does not create them.
    ///
    /// # Errors
    /// [`DiskErrorKind::NotFound`] if the directory does not exist.
    fn list(&self, dir: &Path) -> Result<Vec<String>>;

    /// Creates a directory and its missing parents, durably. Does nothing if it exists.
    ///
    /// # Errors
    /// If the file system returns an error.
    fn create_dir_all(&self, dir: &Path) -> Result<()>;

    /// Makes creations, renames and removals in a directory durable.
    ///
    /// # Errors
    /// If the names might not be durable.
    fn sync_dir(&self, dir: &Path) -> Result<()>;

    /// Returns whether a file or directory exists.
    ///
    /// # Errors
    /// If the file system returns an error.
    fn exists(&self, path: &Path) -> Result<bool>;

    /// Locks a directory until the guard is dropped or the process ends. Does not wait. The lock is advisory: it
    /// excludes only other callers of this function.
    ///
    /// # Errors
    /// [`DiskErrorKind::Locked`] if the directory is already locked.
    fn lock_dir(&self, dir: &Path) -> Result<Box<dyn DirLock>>;
}

/// An open file. Dropping it closes the file without a sync.
pub trait DiskFile: Send + Sync {
    /// Fills `buffer` from `offset` on, and returns the number of bytes read. It is less than the buffer's size only at
    /// the end of the file.
    ///
    /// # Errors
    /// If any part cannot be read.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize>;

    /// Writes all bytes. The file grows as needed, and a gap reads as zeros.
    ///
    /// # Errors
    /// If not all bytes were written. Any part of them might have been written.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<()>;

    /// Makes all written data and the file size durable (`fdatasync`).
    ///
    /// # Errors
    /// If any of the data might not be durable. See the [module documentation](self) for the consequences.
    fn sync_data(&self) -> Result<()>;

    /// Returns the size in bytes.
    ///
    /// # Errors
    /// If the file system returns an error.
    fn size(&self) -> Result<u64>;

    /// Advises that the whole file will be read soon. Does not wait for it.
    fn will_need(&self) {}
}

/// The lock of a directory. Dropping it releases the lock.
pub trait DirLock: Send + Sync {}

/// Replaces the file `name` in `dir`. After a crash, the file contains either all old or all new bytes. Durable on
/// return.
///
/// # Errors
/// Any disk error. The file then has the old or the new content.
pub fn replace_file(disk: &dyn Disk, dir: &Path, name: &str, bytes: &[u8]) -> Result<()> {
    let temporary = dir.join(format!("{name}.tmp"));
    remove_if_exists(disk, &temporary)?;
    let file = disk.create(&temporary)?;
    file.write_at(0, bytes)?;
    file.sync_data()?;
    disk.rename(&temporary, &dir.join(name))?;
    disk.sync_dir(dir)
}

/// Removes a file. Succeeds if it does not exist.
pub(crate) fn remove_if_exists(disk: &dyn Disk, path: &Path) -> Result<()> {
    match disk.remove(path) {
        Err(error) if error.kind == DiskErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Reads a whole file.
pub(crate) fn read_all(file: &dyn DiskFile) -> Result<Vec<u8>> {
    let size = usize::try_from(file.size()?).unwrap_or(usize::MAX);
    let mut bytes = vec![0; size];
    let read = file.read_at(0, &mut bytes)?;
    bytes.truncate(read);
    Ok(bytes)
}
