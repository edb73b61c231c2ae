//! Why a file cannot be read.

use std::io;

/// Why a file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The operating system has reported an error.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The file has another format.
    #[error("the file is not a snapshot of etcd: {0}")]
    NotASnapshot(&'static str),
    /// The end of the file is missing.
    #[error("the snapshot is truncated: it has {bytes} of {expected} bytes")]
    Truncated {
        /// The size of the file.
        bytes: u64,
        /// The size according to its header.
        expected: u64,
    },
    /// The database is complete, but no checksum follows it.
    #[error("the snapshot does not end with a checksum")]
    NoChecksum,
    /// The file contradicts its checksum or itself.
    #[error("the snapshot is damaged: {0}")]
    Damaged(String),
    /// A later version of etcd has written the file.
    #[error("the snapshot is of etcd {0}, but only versions up to 3.7 are supported")]
    Unsupported(String),
}

pub(crate) fn damaged(why: impl Into<String>) -> Error {
    Error::Damaged(why.into())
}
