//! The other replicas on a node of a set. They divide the buffers, and can share the limit of the state.

use crate::Options;
use crate::machine::Machine;

/// One part in this number of the limit of the state is divided evenly. So a full partition does not stop a small one, and the
/// states together can exceed the limit by this part.
const GUARANTEED_SHARE: u64 = 8;

/// The least that remains of the log between two snapshots, and of its tail in memory.
const SNAPSHOT_LOG_BYTES_MIN: u64 = 8 << 20;
const LOG_TAIL_BYTES_MIN: u64 = 256 << 10;

/// The other replicas of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Neighbors {
    /// The number of other replicas.
    pub replicas: u64,
    /// The size of their states, if it counts toward the limit of this one.
    pub state_bytes: u64,
}

impl Neighbors {
    /// The part of a size that each replica gets. It is not divided below `min`.
    pub(crate) fn share(self, bytes: u64, min: u64) -> u64 {
        (bytes / (self.replicas + 1)).max(min.min(bytes))
    }

    /// How much of the limit of the state this replica must leave to the others.
    pub(crate) fn claim(self, limit: u64) -> u64 {
        self.state_bytes.min(limit - self.share(limit / GUARANTEED_SHARE, 0))
    }

    /// The options of one replica, from those of the node.
    pub(crate) fn divide(self, options: &Options) -> Options {
        Options {
            snapshot_log_bytes: self.share(options.snapshot_log_bytes, SNAPSHOT_LOG_BYTES_MIN),
            log_tail_bytes: self.share(options.log_tail_bytes, LOG_TAIL_BYTES_MIN),
            ..options.clone()
        }
    }
}

/// The part of the limit of the state by which a replica [sizes its buffers](crate::buffer_bytes).
pub fn memory_share(machine: &Machine) -> u64 {
    machine.neighbors.share(machine.configuration().limits.state_bytes, 1)
}
