//! The space of a node. Its guard, the default limits, the planner of sets and all views use these calculations.
//!
//! A log shrinks only after a snapshot, and files are removed only after one. So a volume must always have space for the next
//! snapshots, and for the logs until these are complete. That is the *reserve*.

mod account;
mod sizes;
#[cfg(test)]
mod tests;

pub use self::account::{Account, Allowance, Claim, Measurement};
pub use self::sizes::{
    Logs, SEGMENT_BYTES, SET_SEGMENT_BYTES, arrival_bytes, data_bytes, files_that_fit, guaranteed_bytes,
    log_reserve_bytes, shared_snapshot_log_bytes, small_segment_bytes, usable_bytes,
};
use crate::{Limits, StatePressure};

/// What to do about a volume that is nearly full.
pub const FREE_VOLUME: &str = "delete data, or raise spec.storage.size";

/// Only this much of a volume counts for its warnings. A large disk can be mostly full of other data.
const WARNED_BYTES_MAX: u64 = 10 << 30;

/// How much space a volume has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Space {
    /// Spare segments and a second snapshot fit.
    #[default]
    Ample,
    /// The reserve is near. A replica keeps only one snapshot.
    Short,
    /// Less than the reserve is free. Writes that add data are rejected.
    Full,
    /// Half of the reserve for the log is used.
    Exhausted,
}

impl Space {
    /// The space for one replica, from its [free space](Allowance::free_bytes) and its own reserve.
    pub fn of(free_bytes: u64, reserve_bytes: u64, snapshot_log_bytes: u64) -> Self {
        match free_bytes {
            free if free < reserve_bytes - log_reserve_bytes(snapshot_log_bytes) / 2 => Self::Exhausted,
            free if free < reserve_bytes => Self::Full,
            free if free < reserve_bytes.saturating_mul(2) => Self::Short,
            _ => Self::Ample,
        }
    }
}

/// How close a size is to its limit.
pub fn pressure(bytes: u64, limit: u64) -> StatePressure {
    StatePressure::of(bytes, &Limits { state_bytes: limit, ..Limits::default() })
}

/// A volume, as all views show it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Volume {
    /// Its size.
    pub total_bytes: u64,
    /// Its free space.
    pub free_bytes: u64,
    /// With less free space, writes that add data fail.
    pub reserve_bytes: u64,
}

impl Volume {
    /// The space above the reserve. It is never 0.
    pub fn limit_bytes(self) -> u64 {
        self.total_bytes.saturating_sub(self.reserve_bytes).clamp(1, WARNED_BYTES_MAX)
    }

    /// The part of that space that is not free.
    pub fn used_bytes(self) -> u64 {
        self.limit_bytes().saturating_sub(self.free_bytes.saturating_sub(self.reserve_bytes))
    }

    /// It is full exactly if the guard rejects writes.
    pub fn pressure(self) -> StatePressure {
        if self.free_bytes < self.reserve_bytes {
            return StatePressure::Full;
        }
        pressure(self.used_bytes(), self.limit_bytes()).min(StatePressure::Above85Percent)
    }

    /// The warning for users, if there is one. It does not change with every write.
    pub fn warning(self, node: &str) -> Option<String> {
        let used = match self.pressure() {
            StatePressure::Low => return None,
            StatePressure::Above70Percent => "more than 70 % full",
            StatePressure::Above85Percent => "more than 85 % full",
            StatePressure::Full => "too full for more data",
        };
        Some(format!("the volume of {node} is {used}"))
    }
}
