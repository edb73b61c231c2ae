//! The writes that wait in the client, because an overloaded server takes only some at a time.
//!
//! If callers add more than it takes, the first write is always about to time out. Each one that is sent would then be too late.

use std::time::Duration;

use synod_types::Monotonic;

use super::Tag;

#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// Whether the last frame has left writes behind.
    pub(super) exists: bool,
    /// The write that is being timed.
    timed: Option<(Tag, Monotonic)>,
    /// The time that the previous one has taken.
    latency: Duration,
}

impl Backlog {
    pub(super) fn sent(&mut self, tag: Tag, now: Monotonic) {
        self.timed.get_or_insert((tag, now));
    }

    /// A write that the server has pushed back has not waited there.
    pub(super) fn answered(&mut self, tag: Tag, now: Monotonic, is_pushed_back: bool) {
        if let Some((_, sent)) = self.timed.take_if(|(timed, _)| *timed == tag)
            && !is_pushed_back
        {
            self.latency = now.since(sent);
        }
    }

    /// Whether a waiting write would probably get its reply after its deadline. It first waits for a fifth of its time, so that
    /// callers do not spin.
    pub(super) fn is_too_late(&self, since: Monotonic, deadline: Monotonic, now: Monotonic) -> bool {
        if !self.exists {
            return false;
        }
        let time_left = deadline.since(now);
        let waited = now.since(since);
        time_left < self.latency * 3 / 2 && time_left < 4 * waited
    }
}
