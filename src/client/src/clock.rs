//! The monotonic clock and the source of randomness of the client.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use synod_types::Monotonic;

#[cfg(not(target_vendor = "apple"))]
const WITH_SLEEP: ClockId = ClockId::Boottime;
/// On macOS, this clock continues while the host sleeps. That of `std::time::Instant` does not.
#[cfg(target_vendor = "apple")]
const WITH_SLEEP: ClockId = ClockId::Monotonic;

/// The current time. This clock includes the time during which the host was suspended, so a lock is
/// reported as lost as soon as a laptop wakes up.
pub(crate) fn now() -> Monotonic {
    let time = clock_gettime(WITH_SLEEP);
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let nanos = u64::try_from(time.tv_nsec).unwrap_or(0);
    Monotonic::from_nanos(seconds.saturating_mul(1_000_000_000).saturating_add(nanos))
}

/// Sleeps until `deadline`, but no longer than `chunk`. Timers of the runtime stop while the host is suspended, so
/// callers sleep in short steps and read the clock after each.
pub(crate) async fn sleep_until(deadline: Monotonic, chunk: Duration) {
    tokio::time::sleep(deadline.since(now()).min(chunk)).await;
}

/// 64 random bits, for unique IDs and jitter.
pub(crate) fn random() -> u64 {
    // Fall back to the clock if the system has no source of randomness.
    getrandom::u64().unwrap_or_else(|_| now().as_nanos())
}

/// 128 random bits as text, with one system call.
pub(crate) fn unique_id() -> String {
    let mut bits = [0; 16];
    let id =
        getrandom::fill(&mut bits).map_or_else(|_| now().as_nanos().into(), |()| u128::from_le_bytes(bits));
    format!("{id:032x}")
}

/// Converts to whole milliseconds for the wire, rounded up.
pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}
