//! The metrics and warnings that follow a step.

use std::time::Duration;

use synod_replica::{Status, memory_share};
use synod_types::space::Volume;
use synod_types::{Clock as _, Monotonic, REDUCE_STATE, StatePressure};

use super::Worker;
use crate::clock::SystemClock;

/// Interval for updating counts that are expensive to compute.
const COUNT_INTERVAL: Duration = Duration::from_secs(1);

/// The weight of the last of these intervals in the average rate of requests.
const RATE_WEIGHT: f64 = 0.2;

impl Worker {
    /// Updates the metrics after a step.
    pub(super) fn measure(&mut self, begin: Monotonic, volume: Option<Volume>) {
        let metrics = &self.context.metrics;
        let now = SystemClock.now();
        metrics.step_finished(now.since(begin));
        if let Some(request) = self.slow.step_finished(now) {
            let caller = self.clients.get(&request.client).and_then(|(_, origin)| origin.user.as_ref());
            request.log(&self.context.name, &self.accounts, caller);
        }
        metrics.observe(&self.replica, self.clients.len());
        let applied = self.replica.machine().applied().log_index;
        while let Some((_, arrived)) = self.unapplied.pop_front_if(|(index, _)| *index <= applied) {
            metrics.committed(now.since(arrived));
        }
        if now >= self.next_count {
            self.next_count = now + COUNT_INTERVAL;
            self.count(now, volume);
        }
    }

    /// Updates the figures that are too expensive for each step.
    fn count(&mut self, now: Monotonic, volume: Option<Volume>) {
        let metrics = &self.context.metrics;
        let status = self.replica.status();
        let message_limit = synod_primitives::message_limit(self.replica.machine().store());
        let shared_bytes = status.state_bytes + self.replica.neighbor_state_bytes();
        metrics.observe_counts(&status, shared_bytes, message_limit.ok().flatten());
        let application_limit = synod_primitives::application_limit(self.replica.machine().store());
        metrics.application_limit(application_limit.unwrap_or(0));
        let spare_bytes = match volume {
            Some(volume) => volume.free_bytes.saturating_sub(volume.reserve_bytes),
            None => u64::MAX,
        };
        self.backups.measure(&mut self.replica, spare_bytes);
        let requests = std::mem::take(&mut self.requests) as f64;
        self.summary.send_if_modified(|summary| {
            summary.volume = volume;
            summary.requests_per_second += (requests - summary.requests_per_second) * RATE_WEIGHT;
            // No task waits for these figures.
            false
        });
        if !self.has_failed {
            self.health.observe(&status, &self.replica, volume);
        }
        self.accounts.observe(&self.replica, now);
        self.context.buffers.set_state_bytes(&self.context.name, memory_share(self.replica.machine()));
        self.warn_of_pressure(&status, shared_bytes);
    }

    /// Logs a warning each time the state comes closer to its limit.
    fn warn_of_pressure(&mut self, Status { limits, state_bytes, .. }: &Status, shared_bytes: u64) {
        let pressure = StatePressure::of(shared_bytes, limits);
        let before = std::mem::replace(&mut self.state_pressure, pressure);
        if pressure > before
            && let Some(warning) = pressure.warning(limits)
        {
            tracing::warn!(
                replica = self.context.name,
                state_bytes,
                shared_bytes,
                "{warning}: {REDUCE_STATE}"
            );
        }
    }
}
