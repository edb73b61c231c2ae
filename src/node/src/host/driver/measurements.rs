//! The metrics and warnings that the task of a replica updates.

use std::time::Duration;

use synod_protocol::Persist;
use synod_replica::Status;
use synod_types::{Clock as _, Monotonic, REDUCE_STATE, StatePressure};

use super::Worker;
use crate::clock::SystemClock;

/// Interval for updating counts that are expensive to compute.
const COUNT_INTERVAL: Duration = Duration::from_secs(1);

impl Worker {
    /// Updates the metrics after a step.
    pub(super) fn measure(&mut self, begin: Monotonic) {
        let (metrics, now) = (&self.context.metrics, SystemClock.now());
        metrics.step_finished(now.since(begin));
        metrics.observe(&self.replica, self.clients.len());
        let applied = self.replica.machine().applied().log_index;
        while let Some((_, arrived)) = self.unapplied.pop_front_if(|(index, _)| *index <= applied) {
            metrics.committed(now.since(arrived));
        }
        if now >= self.next_count {
            self.next_count = now + COUNT_INTERVAL;
            let status = self.replica.status();
            metrics.observe_counts(&status);
            self.warn_of_pressure(&status);
        }
    }

    /// Logs a warning each time the state comes closer to its limit.
    fn warn_of_pressure(&mut self, Status { limits, state_bytes, .. }: &Status) {
        let pressure = StatePressure::of(*state_bytes, limits);
        let before = std::mem::replace(&mut self.state_pressure, pressure);
        if let Some(warning) = pressure.warning(limits).filter(|_| pressure > before) {
            tracing::warn!(replica = self.context.name, state_bytes, "{warning}: {REDUCE_STATE}");
        }
    }

    /// Records when entries arrived. They replace earlier entries with the same indexes.
    pub(super) fn note_entries(&mut self, persist: &Persist) {
        if let (Some(first), Some(last)) = (persist.entries.first(), persist.entries.last()) {
            while self.unapplied.pop_back_if(|(index, _)| *index >= first.index).is_some() {}
            self.unapplied.push_back((last.index, SystemClock.now()));
        }
    }
}
