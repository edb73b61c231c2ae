//! The index follows the clock, so that numbers rise even if the replicas have lost history and cannot know it.
//!
//! Fencing tokens, terms and versions are indexes. Replicas that start from older volumes elect a leader, whose first entry has
//! the current wall time. That entry advances the index before any timer or command runs. The clock counts faster than a
//! partition works, so the index is then above all that the lost entries have used.
//!
//! The index never goes back with the clock. Between leader changes it only counts, so it stays behind the clock.

use synod_primitives::{GAP, NUMBERS_PER_MS, indexes_skipped};
use synod_storage::state::Fault;
use synod_types::{Feature, Index, LogTime};

use super::Machine;
use super::restore::number_by_clock;

/// A clock beyond the year 2109 is wrong. Ignoring it keeps indexes far below 2^53, which JSON can represent.
const WALL_MS_MAX: u64 = 1 << 42;

/// The index that belongs to a wall time. It is below that of an epoch in the same millisecond, which would otherwise find the
/// partition ahead of the clock, and add a gap.
const fn index_by_clock(wall_ms: u64) -> Index {
    Index(if wall_ms < WALL_MS_MAX { number_by_clock(LogTime(wall_ms)) - NUMBERS_PER_MS } else { 0 })
}

impl Machine {
    /// Advances the index to the wall time at this log time.
    pub(super) fn follow_clock(&mut self, time: LogTime) -> Result<(), Fault> {
        let applied = &mut self.context.applied;
        let index = index_by_clock(time.get().saturating_add_signed(applied.wall_offset_ms.unwrap_or(0)));
        if index <= applied.index || !self.context.configuration.feature_level.has(Feature::TokensByClock) {
            return Ok(());
        }
        let before = std::mem::replace(&mut applied.index, index);
        indexes_skipped(&mut *self.store, index.get() - before.get())
    }

    /// An index above those of all entries that can have followed this state until `now_ms`. Such an entry can have raised the
    /// feature level, so this holds at every level.
    pub(super) fn index_after_loss(&self, now_ms: u64) -> Index {
        let last = self.context.applied.index.max(index_by_clock(self.query_environment().wall_ms()));
        let by_clock = index_by_clock(now_ms);
        // A gap in every case would put the index ahead of the clock, where a rollback repeats it.
        if by_clock > last { by_clock } else { Index(last.get().saturating_add(GAP)) }
    }
}
