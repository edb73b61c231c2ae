//! Exponential backoff between attempts.

use std::time::Duration;

/// Delays that double with each attempt up to a maximum. Random jitter shortens each by up to half, so that clients
/// that failed together do not retry together.
#[derive(Clone, Debug)]
pub(crate) struct Backoff {
    first: Duration,
    max: Duration,
    failures: u32,
    random: u64,
}

impl Backoff {
    /// Starts at `first` and grows to `max`.
    pub(crate) const fn new(first: Duration, max: Duration, seed: u64) -> Self {
        Self { first, max, failures: 0, random: seed | 1 }
    }

    /// Number of failures since the last success.
    pub(crate) const fn failures(&self) -> u32 {
        self.failures
    }

    /// Restarts from the first delay after a success.
    pub(crate) const fn reset(&mut self) {
        self.failures = 0;
    }

    /// Records a failure and returns the delay before the next attempt.
    pub(crate) fn next(&mut self) -> Duration {
        let wait = self.after(self.failures);
        self.failures = self.failures.saturating_add(1);
        wait
    }

    /// The delay after `failures` failures, for callers that count them.
    pub(crate) fn after(&mut self, failures: u32) -> Duration {
        let full = self.first.saturating_mul(1 << failures.min(16)).min(self.max);
        // xorshift64 is random enough to keep clients apart.
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        let share = u32::try_from(self.random % 1_024).unwrap_or(0);
        full.mul_f64(1.0 - f64::from(share) / 2_048.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Duration = Duration::from_millis(10);
    const MAX: Duration = Duration::from_millis(500);

    #[test]
    fn delays_grow_to_the_maximum_and_restart_after_a_success() {
        let mut backoff = Backoff::new(FIRST, MAX, 7);
        let mut full = FIRST;
        for _ in 0..20 {
            let wait = backoff.next();
            assert!(wait <= full && wait >= full / 2, "{wait:?} of {full:?}");
            full = (full * 2).min(MAX);
        }
        backoff.reset();
        assert!(backoff.next() <= FIRST);
    }

    #[test]
    fn delays_differ_between_clients() {
        let waits = |seed| {
            let mut backoff = Backoff::new(FIRST, MAX, seed);
            [(); 8].map(|()| backoff.next())
        };
        assert_ne!(waits(1), waits(12_345));
    }
}
