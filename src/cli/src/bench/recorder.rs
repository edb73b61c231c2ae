//! Counts operations and records their latency.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use hdrhistogram::Histogram;
use parking_lot::Mutex;
use synod_client::Error;

use super::mix::Mix;
use super::operation::Operation;

/// Maximum recorded latency: 1 hour. Longer latencies are recorded as this.
const LATENCY_NS_MAX: u64 = 3_600_000_000_000;

/// The results of one type of operation.
#[derive(Clone, Debug)]
pub(super) struct Tally {
    pub(super) operation: &'static Operation,
    /// Latency of successful operations, in nanoseconds.
    pub(super) latency_ns: Histogram<u64>,
    /// Number of errors and the first message, by error code.
    pub(super) errors: BTreeMap<&'static str, (u64, String)>,
}

/// Records the operations of all clients.
#[derive(Debug)]
pub(super) struct Recorder {
    is_measuring: AtomicBool,
    succeeded: AtomicU64,
    failed: AtomicU64,
    tallies: Mutex<Vec<Tally>>,
}

impl Recorder {
    /// Creates a recorder that does not measure yet.
    pub(super) fn new(mix: &Mix) -> anyhow::Result<Self> {
        let tally = |operation| {
            let latency_ns = Histogram::new_with_bounds(1, LATENCY_NS_MAX, 3)?;
            anyhow::Ok(Tally { operation, latency_ns, errors: BTreeMap::new() })
        };
        Ok(Self {
            is_measuring: AtomicBool::new(false),
            succeeded: AtomicU64::new(0),
            failed: AtomicU64::new(0),
            tallies: Mutex::new(mix.operations().map(tally).collect::<anyhow::Result<_>>()?),
        })
    }

    /// Starts or ends the measurement.
    pub(super) fn measure(&self, is_measuring: bool) {
        self.is_measuring.store(is_measuring, Ordering::Relaxed);
    }

    /// Records the end of an operation.
    pub(super) fn record(&self, operation: &Operation, took: Duration, outcome: Result<(), &Error>) {
        let total = if outcome.is_ok() { &self.succeeded } else { &self.failed };
        total.fetch_add(1, Ordering::Relaxed);
        if !self.is_measuring.load(Ordering::Relaxed) {
            return;
        }
        let mut tallies = self.tallies.lock();
        let Some(tally) = tallies.iter_mut().find(|tally| tally.operation == operation) else { return };
        match outcome {
            Ok(()) => tally.latency_ns.saturating_record(u64::try_from(took.as_nanos()).unwrap_or(u64::MAX)),
            Err(error) => {
                let first = || (0, error.to_string());
                let (count, _) = tally.errors.entry(error.code().as_str()).or_insert_with(first);
                *count += 1;
            }
        }
    }

    /// Returns the number of successful and of failed operations since the start, including the warm-up.
    pub(super) fn totals(&self) -> (u64, u64) {
        (self.succeeded.load(Ordering::Relaxed), self.failed.load(Ordering::Relaxed))
    }

    /// Returns the results of the measurement.
    pub(super) fn results(&self) -> Vec<Tally> {
        self.tallies.lock().clone()
    }
}
