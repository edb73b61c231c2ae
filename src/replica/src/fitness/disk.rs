//! The pending writes of the log, and the duration of its recent syncs.

use std::collections::VecDeque;
use std::time::Duration;

use synod_protocol::Token;
use synod_types::Monotonic;

use super::Lasting;
use crate::event::Options;

/// Number of successive disk writes until a new leader acknowledges a write: two votes and two entries.
const TRANSFER_WRITES: u32 = 4;

/// One sync in this interval is a sample, so that a burst of slow syncs counts little.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
const SAMPLES: usize = 9;

/// Without writes, the speed of the disk is unknown again after this time.
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(60);

/// A slow disk takes at least this long for a sync, and this many times as long as those of a majority.
const SLOW_SYNC_MIN: Duration = Duration::from_millis(50);
const SLOW_FACTOR: u32 = 4;

/// From this duration on, a write loses more by waiting for a sync than an entry of its own costs.
const LONG_SYNC: Duration = Duration::from_micros(750);

/// A write that is pending for this many of the shortest syncs is overdue.
const OVERDUE_SYNCS: u32 = 8;

#[derive(Debug, Default)]
pub(crate) struct Disk {
    /// The last write that was handed out and is not durable yet.
    last: Option<Token>,
    /// When the disk started with the oldest pending write.
    since: Monotonic,
    /// How long the replica has seen that write pending.
    writing: Lasting,
    /// Since when entries that the others have committed wait for that write.
    committed_at: Option<Monotonic>,
    /// The end and the duration of recent syncs, oldest first.
    samples: VecDeque<(Monotonic, Duration)>,
    quartiles: Option<[Duration; 3]>,
    /// The shortest recent sync. It rises slowly, because a busy host makes single syncs seem long.
    shortest: Duration,
    /// Whether the last sync was also that of other logs.
    is_shared: bool,
}

impl Disk {
    /// Whether a write is pending.
    pub(crate) const fn is_busy(&self) -> bool {
        self.last.is_some()
    }

    /// Whether even the shortest recent sync was long, as on a volume in a network.
    pub(crate) fn has_long_syncs(&self) -> bool {
        self.shortest >= LONG_SYNC
    }

    /// The duration of a sync, if syncs are long and shared, and the pending write is not overdue.
    pub(crate) fn long_shared_sync(&self, now: Monotonic) -> Option<Duration> {
        let is_overdue = now.since(self.since) > self.shortest * OVERDUE_SYNCS;
        (self.has_long_syncs() && self.is_shared && !is_overdue).then_some(self.shortest)
    }

    /// Records that a write was handed out.
    pub(crate) fn begin(&mut self, token: Token, now: Monotonic) {
        if self.last.replace(token).is_none() {
            self.since = now;
        }
    }

    /// Records that a write, and with it every earlier one, is durable.
    pub(crate) fn done(&mut self, token: Token, now: Monotonic) {
        self.last = self.last.filter(|last| *last > token);
        (self.since, self.writing, self.committed_at) = (now, Lasting::default(), None);
    }

    /// Records the duration of a sync.
    pub(crate) fn synced(&mut self, took: Duration, is_shared: bool, now: Monotonic) {
        self.is_shared = is_shared;
        self.shortest = took.min(self.shortest + LONG_SYNC / 32);
        if self.samples.back().is_some_and(|(at, _)| now.since(*at) < SAMPLE_INTERVAL) {
            return;
        }
        if self.samples.len() == SAMPLES {
            self.samples.pop_front();
        }
        self.samples.push_back((now, took));
        let mut sorted: Vec<_> = self.samples.iter().map(|(_, took)| *took).collect();
        sorted.sort_unstable();
        if let Ok([_, _, lower, _, median, _, upper, _, _]) = <[Duration; SAMPLES]>::try_from(sorted) {
            self.quartiles = Some([lower, median, upper]);
        }
    }

    /// Lets time pass. Returns how long the oldest write has been pending.
    pub(super) fn advance(&mut self, now: Monotonic, passed: Duration) -> Duration {
        if self.samples.back().is_some_and(|(at, _)| now.since(*at) > SAMPLE_AGE_MAX) {
            self.samples.clear();
            self.quartiles = None;
        }
        self.writing.count(self.last.is_some(), passed)
    }

    pub(super) fn upper_quartile(&self) -> Option<Duration> {
        self.quartiles.map(|[_, _, upper]| upper)
    }

    /// Compares the fast syncs here with the slow ones of a majority. So disks that slow down or recover together never differ.
    pub(super) fn is_slow(&self, majority: Option<Duration>, was_slow: bool) -> bool {
        let Some(([lower, median, _], majority)) = self.quartiles.zip(majority) else { return false };
        let limit = majority.saturating_mul(SLOW_FACTOR).max(SLOW_SYNC_MIN);
        if was_slow { median >= limit / 2 } else { lower >= limit }
    }

    /// Whether one write has delayed entries that the others have committed for longer than a transfer to them would take.
    pub(super) fn delays_commit(&mut self, now: Monotonic, options: &Options, is_behind: bool) -> bool {
        self.committed_at = (self.is_busy() && is_behind).then(|| self.committed_at.unwrap_or(now));
        self.committed_at.is_some_and(|committed_at| {
            let transfer = (committed_at.since(self.since) * TRANSFER_WRITES).min(options.transfer_timeout);
            now >= (self.since + options.slow_disk_timeout).max(committed_at + transfer)
        })
    }
}
