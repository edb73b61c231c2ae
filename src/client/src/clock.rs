//! The monotonic clock and the source of randomness of the client.

use std::time::{Duration, SystemTime};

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

/// Waits until the clock has reached `deadline`.
pub(crate) async fn reached(deadline: Monotonic) {
    while now() < deadline {
        sleep_until(deadline, Duration::from_secs(1)).await;
    }
}

/// Lengthens a delay at random by up to a quarter. If that could exceed `max`, shortens it by up to a fifth instead.
pub(crate) fn jittered(delay: Duration, max: Duration) -> Duration {
    let share = u32::try_from(random() % 1_024).unwrap_or(0);
    if delay.checked_add(delay / 4).is_some_and(|longest| longest <= max) {
        delay + delay / 4 / 1_024 * share
    } else {
        delay.saturating_sub(delay / 5 / 1_024 * share)
    }
}

/// Sleeps before a retry, so that clients that failed together do not retry together.
pub(crate) async fn pause(delay: Duration) {
    tokio::time::sleep(jittered(delay, Duration::MAX)).await;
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

/// Converts to milliseconds since 1970 for the wire. An earlier time is 0.
pub(crate) fn unix_millis(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).map_or(0, millis)
}
