//! How many bytes can wait for their commit. The log is first in, first out, so a backlog belongs in the admission queue.
//!
//! As in TCP Vegas, the window grows while commits are about as fast as that of a lone entry, and shrinks when they take longer.

use std::time::Duration;

/// The window begins with two of the largest entries, and keeps at least one part in this number of such an entry.
const SHARE_MIN: usize = 16;

/// A commit can take twice as long as that of a lone entry, and this much more.
const SLACK: Duration = Duration::from_millis(25);

#[derive(Debug)]
pub(super) struct Window {
    bytes: usize,
    bytes_min: usize,
    /// The time that a lone entry takes.
    lone: Option<Duration>,
}

impl Window {
    pub(super) fn new(entry_bytes_max: usize) -> Self {
        let bytes_min = (entry_bytes_max / SHARE_MIN).max(1);
        Self { bytes: entry_bytes_max.saturating_mul(2).max(bytes_min), bytes_min, lone: None }
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adapts to an entry that was applied. `waiting_bytes` has the entry, those that waited when it was proposed, and those
    /// that were proposed with it.
    pub(super) fn committed(&mut self, took: Duration, bytes: usize, waiting_bytes: usize, writes: usize) {
        if waiting_bytes <= 2 * self.bytes_min || waiting_bytes == bytes && writes <= 1 {
            self.lone = Some(self.lone.map_or(took, |lone| (3 * lone + took) / 4));
        }
        let lone = *self.lone.insert(self.lone.map_or(took, |lone| lone.min(took)));
        let target = 2 * lone + SLACK;
        if took <= target {
            self.bytes += if waiting_bytes >= self.bytes / 2 { bytes / 2 } else { 0 };
        } else if waiting_bytes > 2 * self.bytes_min {
            let fitting = waiting_bytes as u128 * target.as_micros() / took.as_micros();
            self.bytes = self.bytes.min(usize::try_from(fitting).unwrap_or(usize::MAX)).max(self.bytes_min);
        }
    }
}
