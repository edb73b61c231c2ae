//! Replicated log time, the monotonic clock, and the traits through which drivers provide clocks and randomness.

use std::fmt;
use std::ops::{Add, Sub};
use std::time::Duration;

use crate::ids::number;

number! {
    /// The timestamp of a log entry, in milliseconds. State machines measure all durations with it.
    ///
    /// It starts at the wall-clock time of the bootstrap and then advances with the monotonic clock of the leader. A
    /// new leader adds the time since it received the last entry. Log time never goes back, and does not follow a
    /// wall clock that is set. It skips the time in which no replica ran. Leases do not count that time.
    LogTime, u64
}

impl LogTime {
    /// This time plus a duration in milliseconds. Saturates instead of wrapping.
    pub const fn plus_ms(self, duration_ms: u64) -> Self {
        Self(self.0.saturating_add(duration_ms))
    }
}

/// A reading of a monotonic clock, in nanoseconds since an arbitrary start. The clock also advances while the host is
/// suspended. Compare only readings of the same process.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Monotonic(u64);

impl Monotonic {
    /// The reading `nanos` after the start of the clock.
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// Nanoseconds since the start of the clock.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// The time from `earlier` to this reading; zero if `earlier` is later.
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

/// The first multiple of an interval after `time`. Periodic work that is due at such times shares one wake-up.
pub fn next_multiple(time: Monotonic, interval: Duration) -> Monotonic {
    let nanos = u64::try_from(interval.as_nanos()).unwrap_or(u64::MAX);
    Monotonic(time.0 - time.0.checked_rem(nanos).unwrap_or(0)) + interval
}

impl Add<Duration> for Monotonic {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl Sub<Duration> for Monotonic {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl fmt::Debug for Monotonic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", Duration::from_nanos(self.0))
    }
}

/// The clocks of a driver. The sans-I/O crates never use them: they receive the time with each event.
pub trait Clock: Send + Sync {
    /// The monotonic clock. It must also advance while the host is suspended.
    fn now(&self) -> Monotonic;

    /// The wall clock, in milliseconds since 1970. For timestamps, and for the time in which no replica ran.
    fn wall_ms(&self) -> u64;
}

/// The random number generator of a driver, for member IDs and back-off jitter. Replicated state never depends on it.
pub trait Random: Send {
    /// The next 64 random bits.
    fn next_u64(&mut self) -> u64;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn monotonic_differences_saturate_at_zero() {
        let early = Monotonic::from_nanos(5);
        let late = early + Duration::from_nanos(7);
        assert_eq!(late.since(early), Duration::from_nanos(7));
        assert_eq!(early.since(late), Duration::ZERO);
        assert_eq!(early - Duration::from_secs(1), Monotonic::from_nanos(0));
    }
}
