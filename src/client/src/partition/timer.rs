//! A timer that is set often and fires rarely.

use std::pin::Pin;
use std::time::Duration;

use synod_types::Monotonic;
use tokio::time::{Instant, Sleep, sleep_until};

use crate::clock;

/// When the timer fires if nothing is due.
const IDLE: Duration = Duration::from_secs(3_600);

/// Moving the deadline to a later time does not touch the underlying timer: it fires early and is then set again.
#[derive(Debug)]
pub(crate) struct Timer {
    sleep: Pin<Box<Sleep>>,
    at: Monotonic,
}

impl Timer {
    pub(crate) fn new() -> Self {
        let sleep = Box::pin(sleep_until(Instant::now() + IDLE));
        Self { sleep, at: clock::now() + IDLE }
    }

    /// Fires at `at` or earlier.
    pub(crate) fn set(&mut self, at: Option<Monotonic>) {
        let now = clock::now();
        let at = at.unwrap_or(now + IDLE);
        if at < self.at || self.sleep.is_elapsed() {
            self.sleep.as_mut().reset(Instant::now() + at.since(now));
            self.at = at;
        }
    }

    /// Waits until the timer fires.
    pub(crate) async fn fired(&mut self) {
        self.sleep.as_mut().await;
    }
}
