//! Errors of disk operations.

use std::path::{Path, PathBuf};
use std::{fmt, io};

/// A result whose error is [`DiskError`].
pub type Result<T, E = DiskError> = std::result::Result<T, E>;

/// A disk operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Operation {
    /// Opening an existing file.
    Open,
    /// Creating a new file.
    Create,
    /// Reading from a file.
    Read,
    /// Writing to a file.
    Write,
    /// Making a file's data durable.
    SyncData,
    /// Getting the size of a file.
    Size,
    /// Renaming a file.
    Rename,
    /// Removing a file.
    Remove,
    /// Listing a directory.
    List,
    /// Creating directories.
    CreateDir,
    /// Making the names in a directory durable.
    SyncDir,
    /// Locking a directory.
    Lock,
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Open => "open",
            Self::Create => "create",
            Self::Read => "read",
            Self::Write => "write",
            Self::SyncData => "sync",
            Self::Size => "get the size of",
            Self::Rename => "rename",
            Self::Remove => "remove",
            Self::List => "list",
            Self::CreateDir => "create directory",
            Self::SyncDir => "sync directory",
            Self::Lock => "lock directory",
        })
    }
}

/// The kind of a disk error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DiskErrorKind {
    /// The file or directory does not exist.
    NotFound,
    /// The name already exists.
    AlreadyExists,
    /// The disk or the quota is full.
    NoSpace,
    /// The directory is already locked.
    Locked,
    /// Anything else.
    Io,
}

/// A failed disk operation: the operation, the path and the message of the operating system.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot {operation} \"{}\": {detail}", path.display())]
pub struct DiskError {
    /// The operation.
    pub operation: Operation,
    /// The file or directory.
    pub path: PathBuf,
    /// The kind of error, for decisions in code.
    pub kind: DiskErrorKind,
    /// The message of the operating system, for people.
    pub detail: String,
}

impl DiskError {
    /// Creates an error.
    pub fn new(operation: Operation, path: &Path, kind: DiskErrorKind, detail: impl Into<String>) -> Self {
        Self { operation, path: path.to_owned(), kind, detail: detail.into() }
    }

    /// Whether the error shows that stored data is lost: a file is missing, or cannot be read.
    pub fn is_damage(&self) -> bool {
        self.kind == DiskErrorKind::NotFound || self.operation == Operation::Read
    }

    /// Converts an error of the operating system.
    pub(super) fn from_io(operation: Operation, path: &Path, error: &io::Error) -> Self {
        let kind = match error.kind() {
            io::ErrorKind::NotFound => DiskErrorKind::NotFound,
            io::ErrorKind::AlreadyExists => DiskErrorKind::AlreadyExists,
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => DiskErrorKind::NoSpace,
            _ => DiskErrorKind::Io,
        };
        Self::new(operation, path, kind, error.to_string())
    }
}
