//! The part of a long log that was applied before its replica started. No snapshot includes it.

use synod_protocol::Entry;
use synod_storage::state::Fault;
use synod_types::Error;

use super::{FRAMING_BYTES, Snapshots, bytes_in_files};
use crate::machine::Machine;

/// The entries between a snapshot and the state of a new replica. They count toward the next snapshot.
#[derive(Clone, Copy, Debug, Default)]
#[must_use = "pass it to `Replica::continue_after`"]
pub struct Replayed {
    log_bytes: u64,
    /// The size of the files that the snapshot keeps on the disk.
    file_bytes: u64,
}

impl Replayed {
    /// No entry yet. `machine` has the state of the snapshot.
    pub fn new(machine: &Machine) -> Self {
        Self { log_bytes: 0, file_bytes: bytes_in_files(machine) }
    }

    /// Applies a normal entry without reading the payloads of its results. The inner error is that of a file which the entry
    /// needs. The state has not changed then.
    ///
    /// # Errors
    /// As [`Machine::apply`].
    pub fn step(machine: &mut Machine, entry: &Entry) -> Result<Result<(), Fault>, Error> {
        Ok(machine.step(entry)?.map(drop))
    }

    /// Counts an entry that was applied.
    pub fn add(&mut self, entry: &Entry) {
        self.log_bytes += entry.data.len() as u64 + FRAMING_BYTES;
    }

    /// Whether the state is that of the snapshot.
    pub const fn is_empty(&self) -> bool {
        self.log_bytes == 0
    }
}

impl Snapshots {
    pub(crate) const fn replayed(&mut self, replayed: Replayed) {
        self.bytes_since += replayed.log_bytes;
        self.kept_bytes = [0, replayed.file_bytes];
    }
}
