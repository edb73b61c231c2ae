//! Schedule of the operations.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;

/// Resolution of the schedule. Operations within this time start together, but the latency of each is measured from its
/// own scheduled start.
const GRAIN: Duration = Duration::from_micros(100);

/// Maximum number of operations that start at once.
const BURST: u64 = 10_000;

/// Decides when the next operation starts.
#[derive(Clone, Debug)]
pub(super) enum Pace {
    /// Closed loop: as soon as a client is free.
    Closed,
    /// Open loop: at a fixed rate, independent of free clients.
    Open(Arc<Arrivals>),
}

/// A schedule with a fixed rate.
#[derive(Debug)]
pub(super) struct Arrivals {
    begin: Instant,
    per_second: u32,
    due: Semaphore,
    taken: AtomicU64,
    is_over: AtomicBool,
}

impl Pace {
    /// Starts the schedule.
    pub(super) fn begin(rate: Option<u32>) -> anyhow::Result<Self> {
        let Some(per_second) = rate else { return Ok(Self::Closed) };
        let arrivals = Arc::new(Arrivals {
            begin: Instant::now(),
            per_second,
            due: Semaphore::new(0),
            taken: AtomicU64::new(0),
            is_over: AtomicBool::new(false),
        });
        // A separate thread, because the timers of the runtime have a resolution of only 1 ms.
        let clock = arrivals.clone();
        std::thread::Builder::new().name("pace".to_owned()).spawn(move || clock.tick())?;
        Ok(Self::Open(arrivals))
    }

    /// Waits for the next operation. Returns its scheduled start, from which its latency is measured.
    pub(super) async fn next(&self) -> Instant {
        let Self::Open(arrivals) = self else { return Instant::now() };
        if let Ok(permit) = arrivals.due.acquire().await {
            permit.forget();
        }
        arrivals.at(arrivals.taken.fetch_add(1, Ordering::Relaxed))
    }

    /// Returns the number of operations that are due but wait for a free client.
    pub(super) fn waiting(&self) -> usize {
        match self {
            Self::Closed => 0,
            Self::Open(arrivals) => arrivals.due.available_permits(),
        }
    }

    /// Ends the schedule.
    pub(super) fn end(&self) {
        if let Self::Open(arrivals) = self {
            arrivals.is_over.store(true, Ordering::Relaxed);
        }
    }
}

impl Arrivals {
    /// Returns the scheduled start of an operation.
    fn at(&self, number: u64) -> Instant {
        let nanos = u128::from(number) * 1_000_000_000 / u128::from(self.per_second.max(1));
        self.begin + Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    fn tick(&self) {
        let mut started = 0_u64;
        while !self.is_over.load(Ordering::Relaxed) {
            let passed = self.begin.elapsed().as_nanos();
            // The first operation starts immediately, not after one interval.
            let scheduled = 1 + passed * u128::from(self.per_second) / 1_000_000_000;
            let due = u64::try_from(scheduled).unwrap_or(u64::MAX);
            let more = due.saturating_sub(started).min(BURST);
            let has_capacity = self.due.available_permits() < Semaphore::MAX_PERMITS / 2;
            if more > 0 && has_capacity {
                self.due.add_permits(usize::try_from(more).unwrap_or(0));
                started += more;
            } else {
                std::thread::sleep(GRAIN);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn next_returns_scheduled_starts() {
        let begin = Instant::now();
        let pace = Pace::begin(Some(1_000)).unwrap();
        let first = pace.next().await;
        for _ in 0..20 {
            pace.next().await;
        }
        let last = pace.next().await;
        assert_eq!(last - first, Duration::from_millis(21));
        assert!(first >= begin);
        assert!(begin.elapsed() >= Duration::from_millis(21), "an operation started early");
        pace.end();
    }

    #[tokio::test]
    async fn first_operation_starts_immediately() {
        // At this rate, the first interval never ends.
        let pace = Pace::begin(Some(0)).unwrap();
        let first = synod_harness::soon("the first operation", pace.next()).await;
        assert!(matches!(&pace, Pace::Open(arrivals) if arrivals.begin == first));
        pace.end();
    }
}
