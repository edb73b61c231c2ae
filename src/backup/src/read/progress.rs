//! The progress of a restore.

/// How much of a backup was read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The bytes that were read.
    pub done_bytes: u64,
    /// All bytes to read.
    pub total_bytes: u64,
}

/// Is called after each frame of a base, and after each segment.
pub type OnProgress<'a> = &'a mut dyn FnMut(Progress);
