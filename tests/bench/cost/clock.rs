//! The time of this process. libfaketime reads it from a file, so it passes only on request.
//!
//! The monotonic clock shows this time, too. It is decades ahead of the kernel's, so no wait of a thread times out.

use std::path::PathBuf;
use std::time::{Duration, Instant, UNIX_EPOCH};

use synod_node::SystemClock;
use synod_types::Clock as _;

pub(crate) struct Clock {
    file: PathBuf,
    since_epoch: Duration,
}

impl Clock {
    pub(crate) fn new() -> Self {
        let file = std::env::var_os("FAKETIME_TIMESTAMP_FILE").expect("start this program with `make cost`");
        let read = || (Instant::now(), SystemClock.now());
        assert_eq!(read(), read(), "libfaketime has not stopped the clocks");
        Self { file: file.into(), since_epoch: UNIX_EPOCH.elapsed().unwrap() }
    }

    /// No other thread must run meanwhile.
    pub(crate) fn advance(&mut self, step: Duration) {
        self.since_epoch += step;
        std::fs::write(&self.file, format!("{:.3}\n", self.since_epoch.as_secs_f64())).unwrap();
    }
}
