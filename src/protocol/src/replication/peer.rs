//! What the primary knows about another member, and what it sends next.

use std::collections::VecDeque;

use synod_types::LogIndex;

use crate::Options;

/// The replication progress of one member.
#[derive(Debug)]
pub(crate) struct Peer {
    /// The last entry that is durable on the member, together with everything before it. It is in the log of this primary.
    pub(crate) matched: LogIndex,
    /// The next entry to send.
    pub(super) next: LogIndex,
    pub(super) flow: Flow,
    /// The last entry of each append that was not acknowledged.
    in_flight: VecDeque<LogIndex>,
    pub(crate) pace: Pace,
}

/// How entries are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flow {
    /// The last matching entry is unknown. One append is sent at a time.
    Probe {
        /// An append was sent, and neither a response nor a later heartbeat response has arrived.
        asked: bool,
    },
    /// Appends are sent without waiting for responses.
    Stream,
    /// A snapshot is being sent.
    Snapshot,
}

impl Peer {
    /// A member whose log is unknown. The first append starts after `last`.
    pub(super) fn new(last: LogIndex) -> Self {
        Self {
            matched: LogIndex(0),
            next: last.next(),
            flow: Flow::Probe { asked: false },
            in_flight: VecDeque::new(),
            pace: Pace::default(),
        }
    }

    /// Whether another append can be sent now.
    pub(super) fn can_send(&self, options: &Options) -> bool {
        match self.flow {
            Flow::Probe { asked } => !asked,
            Flow::Stream => self.in_flight.len() < options.appends_in_flight_max,
            Flow::Snapshot => false,
        }
    }

    /// Records that an append with entries up to `last` was sent.
    pub(super) fn sent(&mut self, last: LogIndex) {
        match &mut self.flow {
            Flow::Probe { asked } => *asked = true,
            Flow::Stream if last >= self.next => {
                self.in_flight.push_back(last);
                self.next = last.next();
            }
            Flow::Stream | Flow::Snapshot => {}
        }
    }

    /// Records that the member has everything up to `index` on disk.
    pub(super) fn acknowledged(&mut self, index: LogIndex) {
        self.matched = self.matched.max(index);
        self.next = self.next.max(self.matched.next());
        while self.in_flight.pop_front_if(|last| *last <= index).is_some() {}
        if matches!(self.flow, Flow::Probe { .. }) {
            self.flow = Flow::Stream;
            self.next = self.matched.next();
        }
    }

    /// Records that the member has no matching entry at `index`. The last one might be at `hint`.
    pub(super) fn rejected(&mut self, index: LogIndex, hint: LogIndex) {
        let is_latest = match self.flow {
            Flow::Probe { .. } => self.next == index.next(),
            Flow::Stream => index > self.matched,
            Flow::Snapshot => false,
        };
        if is_latest {
            self.probe(hint.min(index).max(self.matched).next());
        }
    }

    /// Sends one append at a time again, starting with `next`.
    pub(super) fn probe(&mut self, next: LogIndex) {
        self.in_flight.clear();
        self.next = next;
        self.flow = Flow::Probe { asked: false };
    }

    /// Records the result of a snapshot up to `index`. The next append waits for a heartbeat response, because the member
    /// must load the snapshot first.
    pub(super) fn snapshot_sent(&mut self, index: LogIndex, success: bool) {
        if self.flow == Flow::Snapshot {
            let next = if success { index.next().max(self.next) } else { self.next };
            self.probe(next);
            self.flow = Flow::Probe { asked: true };
        }
    }
}

/// How well a member keeps pace with the log, in ticks.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pace {
    /// The last entry in the log at an earlier tick.
    goal: LogIndex,
    /// Number of ticks for which the member has lacked that entry.
    late: usize,
    /// Number of ticks without a response.
    silent: usize,
    /// Number of ticks without a longer delay.
    steady: usize,
}

impl Pace {
    /// Counts a tick. `matched` is the last durable entry of the member, and `last` the end of the log.
    pub(super) fn tick(&mut self, matched: LogIndex, last: LogIndex, timeout_ticks: usize) {
        self.silent += 1;
        if matched >= self.goal {
            (self.goal, self.late) = (last, 0);
        } else {
            self.late += 1;
        }
        let is_delayed = self.late.max(self.silent) > (timeout_ticks / 4).max(2);
        self.steady = if is_delayed { 0 } else { self.steady + 1 };
    }

    /// Records a response.
    pub(super) const fn heard(&mut self) {
        self.silent = 0;
    }

    /// Whether the member has responded in the last `ticks` ticks.
    pub(super) const fn is_active(&self, ticks: usize) -> bool {
        self.silent < ticks
    }

    /// Whether the member has delayed writes, or has not responded, for this many ticks.
    pub(crate) const fn is_lost(&self, ticks: usize) -> bool {
        self.late >= ticks || self.silent >= ticks
    }

    /// Whether the member has kept pace for this many ticks.
    pub(crate) const fn is_steady(&self, ticks: usize) -> bool {
        self.steady >= ticks
    }
}
