//! System clocks and random numbers.

use std::time::{SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};
use synod_types::{Clock, Monotonic, Random};

#[cfg(not(target_vendor = "apple"))]
const WITH_SLEEP: ClockId = ClockId::Boottime;
/// On macOS, this clock continues while the host sleeps. That of `std::time::Instant` does not.
#[cfg(target_vendor = "apple")]
const WITH_SLEEP: ClockId = ClockId::Monotonic;

/// The system clocks. The monotonic clock includes time in which the host is suspended, so that
/// leases have expired when a laptop wakes up. It might exclude time in which a hypervisor pauses the host.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> Monotonic {
        let time = clock_gettime(WITH_SLEEP);
        let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
        let nanos = u64::try_from(time.tv_nsec).unwrap_or(0);
        Monotonic::from_nanos(seconds.saturating_mul(1_000_000_000).saturating_add(nanos))
    }

    fn wall_ms(&self) -> u64 {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX)
    }
}

/// Random numbers from the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SystemRandom;

impl Random for SystemRandom {
    fn next_u64(&mut self) -> u64 {
        // Every supported system has a source of randomness. Without one, IDs would collide: the clock is a last
        // resort.
        getrandom::u64().unwrap_or_else(|_| SystemClock.now().as_nanos())
    }
}
