//! The free space of the volume. The threads that write measure it, because a disk that hangs must not block a replica.

use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use rustix::fs::{StatVfs, statvfs};
use synod_types::space::Measurement;

/// Number of files that the disk must be able to create.
const INODES_FREE: u64 = 16;

pub(crate) struct Gauge {
    dir: PathBuf,
    last: Mutex<Option<Measurement>>,
}

impl Gauge {
    pub(crate) fn new(dir: &Path) -> Self {
        Self { dir: std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned()), last: Mutex::new(None) }
    }

    /// A new node has no data directory yet. Some file systems report no size.
    fn read(&self) -> Option<StatVfs> {
        self.dir.ancestors().find_map(|dir| statvfs(dir).ok()).filter(|disk| disk.f_blocks > 0)
    }

    /// Accesses the disk.
    pub(crate) fn measure(&self) -> Option<Measurement> {
        let measured = self.read().map(|disk| Measurement {
            total_bytes: disk.f_blocks.saturating_mul(disk.f_frsize),
            free_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
        });
        *self.last.lock() = measured;
        measured
    }

    pub(crate) fn last(&self) -> Option<Measurement> {
        *self.last.lock()
    }

    /// Whether the disk can take new files of this size. True if that is unknown. Accesses the disk.
    pub(crate) fn has_free(&self, bytes: u64) -> bool {
        // Some file systems report no number of inodes.
        self.read().is_none_or(|disk| disk.f_files == 0 || disk.f_favail >= INODES_FREE)
            && self.measure().is_none_or(|it| it.free_bytes >= bytes)
    }
}
