//! The other replicas on a node of a set. They divide the buffers, and can share the limit of the state.

use synod_types::space::{guaranteed_bytes, shared_snapshot_log_bytes};

use crate::Options;
use crate::machine::Machine;

/// The least that remains of the tail of the log in memory.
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

    /// How much of the limit of the state this replica must leave to the others. Together, they can exceed it by the guaranteed shares.
    pub(crate) fn claim(self, limit: u64) -> u64 {
        self.state_bytes.min(limit - guaranteed_bytes(limit, self.replicas + 1))
    }

    /// The options of one replica, from those of the node.
    pub(crate) fn divide(self, options: &Options) -> Options {
        Options {
            snapshot_log_bytes: shared_snapshot_log_bytes(options.snapshot_log_bytes, self.replicas + 1),
            log_tail_bytes: self.share(options.log_tail_bytes, LOG_TAIL_BYTES_MIN),
            ..options.clone()
        }
    }
}

/// The part of the limit of the state by which a replica [sizes its buffers](crate::buffer_bytes).
pub fn memory_share(machine: &Machine) -> u64 {
    machine.neighbors.share(machine.configuration().limits.state_bytes, 1)
}
