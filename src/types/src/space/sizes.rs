//! The space that logs and data need on a volume.

/// The default size of the segments of a log.
pub const SEGMENT_BYTES: u64 = 64 << 20;

/// Their maximum size in a set.
pub const SET_SEGMENT_BYTES: u64 = 8 << 20;

/// The reserve for entries that were admitted before the volume was measured again.
const IN_FLIGHT_BYTES: u64 = 16 << 20;

/// The least that remains of the log between two snapshots, however many replicas divide it.
const SNAPSHOT_LOG_BYTES_MIN: u64 = 8 << 20;

/// The event history in a snapshot, at most.
const HISTORY_BYTES: u64 = 16 << 20;

/// The space of the state as a percentage of its size: two snapshots, with the longer log of a large state.
const STATE_PERCENT: u64 = 250;

/// The space of objects and messages as a percentage of their size.
const FILES_PERCENT: u64 = 125;

/// The part of a volume that its file system leaves for data.
pub const fn usable_bytes(volume_bytes: u64) -> u64 {
    volume_bytes / 100 * 95
}

/// The space to plan for a state, with objects and messages. It includes the reserve for the next snapshot.
pub const fn data_bytes(state: u64, files: u64) -> u64 {
    state.saturating_mul(STATE_PERCENT).saturating_add(files.saturating_mul(FILES_PERCENT)) / 100
}

/// The [room](super::Account::room_bytes) that a node needs to receive such a partition.
pub const fn arrival_bytes(state: u64, files: u64) -> u64 {
    data_bytes(state, files) + 2 * HISTORY_BYTES
}

/// The size of the objects and messages that fit into this space.
pub const fn files_that_fit(bytes: u64) -> u64 {
    bytes / FILES_PERCENT * 100
}

/// An eighth of what the replicas of a set share is divided evenly, so that a full partition does not stop a small one.
pub fn guaranteed_bytes(shared_bytes: u64, replicas: u64) -> u64 {
    shared_bytes / 8 / replicas.max(1)
}

/// The log between two snapshots, for each of the replicas of a node in a set.
pub fn shared_snapshot_log_bytes(of_node: u64, replicas: u64) -> u64 {
    (of_node / replicas.max(1)).max(SNAPSHOT_LOG_BYTES_MIN.min(of_node))
}

/// The reserve for the entries of one log. It is bounded, so that sums cannot overflow.
pub fn log_reserve_bytes(snapshot_log_bytes: u64) -> u64 {
    2 * snapshot_log_bytes.min(1 << 44)
}

/// The size of new segments while space is short.
pub fn small_segment_bytes(segment_bytes: u64) -> u64 {
    (segment_bytes / 8).min(1 << 20)
}

/// The settings of the logs of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Logs {
    /// The size of a segment.
    pub segment_bytes: u64,
    /// The log between two snapshots.
    pub snapshot_log_bytes: u64,
    /// In a set, the replicas divide that size, and each has its own reserve. Otherwise, they share one reserve.
    pub is_in_set: bool,
}

impl Logs {
    /// Logs whose segments have the default size.
    pub const fn new(snapshot_log_bytes: u64, is_in_set: bool) -> Self {
        let segment_bytes = if is_in_set { SET_SEGMENT_BYTES } else { SEGMENT_BYTES };
        Self { segment_bytes, snapshot_log_bytes, is_in_set }
    }

    /// The reserve for the entries of one of these replicas.
    pub(super) fn own_reserve_bytes(self, replicas: u64) -> u64 {
        let shares = if self.is_in_set { replicas } else { 1 };
        log_reserve_bytes(shared_snapshot_log_bytes(self.snapshot_log_bytes, shares))
    }

    /// The free space with which the logs can continue in small segments. They have these before the reserve is reached.
    pub fn running_bytes(self, replicas: u64) -> u64 {
        replicas * 2 * small_segment_bytes(self.segment_bytes) + self.segment_bytes.min(IN_FLIGHT_BYTES)
    }

    /// The reserve for all logs.
    pub fn reserve_bytes(self, replicas: u64) -> u64 {
        let reserves = if self.is_in_set { replicas } else { 1 };
        reserves * self.own_reserve_bytes(replicas) + self.running_bytes(replicas)
    }

    /// That reserve, and the segments that remain when the node has freed all it can.
    pub fn least_bytes(self, replicas: u64) -> u64 {
        self.reserve_bytes(replicas) + replicas * 3 * small_segment_bytes(self.segment_bytes)
    }

    /// The next segment of a log while space is ample, and the one that is prepared in the meantime.
    pub const fn spare_bytes(self) -> u64 {
        2 * self.segment_bytes
    }

    /// The space of a single log while space is ample, with its reserve.
    pub fn ample_bytes(self) -> u64 {
        (self.spare_bytes() + self.own_reserve_bytes(1)).saturating_add(self.snapshot_log_bytes)
    }
}
