//! The clocks of nodes: each has its own speed and can jump.

use synod_types::Monotonic;

/// The monotonic clock of one node, as a function of simulated time.
///
/// Drift is within the assumptions of the product; see `synod_protocol::raft` for its bounds. Jumps violate them.
#[derive(Clone, Debug)]
pub(super) struct NodeClock {
    /// A simulated time, and the reading of the clock at that time.
    base: (Monotonic, Monotonic),
    /// The speed difference in parts per million; negative if the clock is slow.
    drift_ppm: i64,
}

const MILLION: i128 = 1_000_000;

impl NodeClock {
    /// A clock that starts at `reading` and runs at the exact speed.
    pub(super) const fn starting_at(reading: Monotonic) -> Self {
        Self { base: (Monotonic::from_nanos(0), reading), drift_ppm: 0 }
    }

    /// The reading of the clock.
    pub(super) fn read(&self, now: Monotonic) -> Monotonic {
        let (began, reading) = self.base;
        let passed = scale(now.as_nanos() - began.as_nanos(), MILLION + i128::from(self.drift_ppm), MILLION);
        Monotonic::from_nanos(reading.as_nanos() + passed)
    }

    /// The first simulated time at which the clock shows at least `reading`.
    pub(super) fn when(&self, reading: Monotonic) -> Monotonic {
        let (began, from) = self.base;
        let left = reading.as_nanos().saturating_sub(from.as_nanos());
        let passed = scale(left, MILLION, MILLION + i128::from(self.drift_ppm));
        Monotonic::from_nanos(began.as_nanos() + passed + 1)
    }

    /// Changes the speed of the clock from now on.
    pub(super) fn set_drift(&mut self, now: Monotonic, drift_ppm: i64) {
        self.base = (now, self.read(now));
        self.drift_ppm = drift_ppm;
    }

    /// Makes the clock jump, backwards if negative, but not before its start.
    pub(super) fn jump(&mut self, now: Monotonic, by_ms: i64) {
        let nanos = by_ms.saturating_mul(1_000_000);
        let reading = self.read(now).as_nanos().saturating_add_signed(nanos);
        self.base = (now, Monotonic::from_nanos(reading));
    }
}

fn scale(nanos: u64, numerator: i128, denominator: i128) -> u64 {
    u64::try_from(i128::from(nanos) * numerator / denominator).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn when_is_the_inverse_of_read() {
        let mut clock = NodeClock::starting_at(Monotonic::from_nanos(5_000));
        for drift_ppm in [0, 40_000, -40_000] {
            let now = Monotonic::from_nanos(1_000_000_000);
            clock.set_drift(now, drift_ppm);
            let reading = Monotonic::from_nanos(clock.read(now).as_nanos() + 777_777);
            let when = clock.when(reading);
            assert!(clock.read(when) >= reading, "{drift_ppm}");
            assert!(clock.read(Monotonic::from_nanos(when.as_nanos() - 3)) <= reading, "{drift_ppm}");
        }
    }
}
