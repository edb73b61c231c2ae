//! Exponential backoff for each object.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, Hash, RandomState};
use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder};
use parking_lot::Mutex;

/// Maximum delay after the first failure.
const PAUSE_MIN: Duration = Duration::from_millis(500);

/// Maximum delay of a reconciliation.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// The delays of each object that has failed since its last success.
#[derive(Debug)]
pub(super) struct Backoff<K> {
    failures: Mutex<HashMap<K, ExponentialBackoff>>,
    pause_max: Duration,
}

impl<K: Eq + Hash> Backoff<K> {
    pub(super) fn new() -> Self {
        Self::up_to(PAUSE_MAX)
    }

    pub(super) fn up_to(pause_max: Duration) -> Self {
        Self { failures: Mutex::new(HashMap::new()), pause_max }
    }

    /// Records a failure and returns the delay before the next attempt. It doubles with each failure, up to the maximum.
    pub(super) fn failed(&self, key: K) -> Duration {
        let mut failures = self.failures.lock();
        // The jitter adds up to the same again.
        let delays =
            ExponentialBuilder::new().with_min_delay(PAUSE_MIN / 2).with_max_delay(self.pause_max / 2);
        let delays = failures.entry(key).or_insert_with(|| delays.with_jitter().without_max_times().build());
        delays.next().unwrap_or(self.pause_max)
    }

    /// Resets the backoff of an object, after a success or because the object was deleted.
    pub(super) fn forget(&self, key: &K) {
        self.failures.lock().remove(key);
    }
}

/// A random duration between `most / 2` and `most`, so that objects that failed together are not retried together.
pub(super) fn jittered(most: Duration) -> Duration {
    // Each `RandomState` has its own random keys.
    let random = RandomState::new().hash_one(0_u8) % 512;
    most / 2 + most.saturating_mul(u32::try_from(random).unwrap_or(0)) / 1_024
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_up_to_a_minute_and_resets_after_success() {
        let backoff = Backoff::new();
        let mut most = PAUSE_MIN;
        for _ in 0..20 {
            let pause = backoff.failed("a");
            assert!(pause >= most / 2 && pause <= most, "{pause:?} of {most:?}");
            most = (most * 2).min(PAUSE_MAX);
        }
        assert!(backoff.failed("b") <= PAUSE_MIN, "each object has its own backoff");
        backoff.forget(&"a");
        assert!(backoff.failed("a") <= PAUSE_MIN);
    }
}
