//! Watches compared with the log: a watch receives every change that matches its filter, once, in order and unmodified.
//! It can resume on any replica, and progress never runs ahead of deliveries.
//!
//! A watcher can miss changes only explicitly: it receives COMPACTED, reads the state again, and continues from the
//! position of that state.

use std::collections::BTreeSet;

use bytes::Bytes;

/// A change in the history of a partition, which is the same on all replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change<E> {
    /// The position. Positions increase by one.
    pub position: u64,
    /// The index of the command that caused the change.
    pub index: u64,
    /// The primitive that changed.
    pub primitive: u64,
    /// The key that filters compare.
    pub key: Bytes,
    /// The event.
    pub event: E,
}

/// The changes that a watch selects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Filter {
    /// The primitive.
    pub primitive: u64,
    /// The keys of the primitive.
    pub keys: Keys,
}

/// The selected keys of a primitive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Keys {
    /// All keys.
    All,
    /// This key.
    Exactly(Bytes),
    /// All keys with this prefix.
    Prefix(Bytes),
}

impl Filter {
    /// Whether the filter matches a change.
    pub fn matches<E>(&self, change: &Change<E>) -> bool {
        self.primitive == change.primitive
            && match &self.keys {
                // A change without a key is about the whole primitive.
                _ if change.key.is_empty() => true,
                Keys::All => true,
                Keys::Exactly(key) => change.key == *key,
                Keys::Prefix(prefix) => change.key.starts_with(prefix),
            }
    }
}

/// A change as received by a watcher.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event<E> {
    /// The position in the history.
    pub position: u64,
    /// The index of the command that caused the change.
    pub index: u64,
    /// The event.
    pub event: E,
}

/// What a watcher received, in order. A broken stream is not recorded: the next start contains the position from which
/// the watcher continues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Received<E> {
    /// A watch was accepted.
    Started {
        /// The position after which the watcher asked to continue; 0 for new changes only.
        after: u64,
        /// The position after which the server delivers.
        position: u64,
    },
    /// Events, or a progress notification if there are none.
    Delivered {
        /// The events, in order of arrival.
        events: Vec<Event<E>>,
        /// The position up to which everything was delivered, according to the server.
        position: u64,
    },
    /// The watch was rejected or ended, because the history no longer contains its position.
    Compacted,
    /// The watcher read the state again at this position.
    StateRead {
        /// The position of the listing.
        position: u64,
    },
}

/// A watcher, over all its streams.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watcher<E> {
    /// The filter of the watch.
    pub filter: Filter,
    /// What the watcher received.
    pub received: Vec<Received<E>>,
    /// The position up to which the watcher must have received everything; `None` if it had no time to catch up.
    pub caught_up_to: Option<u64>,
}

/// A violation. `step` is the index in what the watcher received.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    /// The history itself is inconsistent: a position is missing or repeated, or an index decreases.
    #[error("change #{change} of the history is out of sequence: position {position}, index {index}")]
    History {
        /// The index of the change in the list.
        change: usize,
        /// The position of the change.
        position: u64,
        /// The command index of the change.
        index: u64,
    },
    /// Events were delivered before a watch was accepted, or after it ended with COMPACTED.
    #[error("step {step} delivers events without an active watch")]
    NotStarted {
        /// The step.
        step: usize,
    },
    /// The watch does not start at the requested position.
    #[error("step {step} starts after position {position}, although the watcher asked for {after}")]
    StartedElsewhere {
        /// The step.
        step: usize,
        /// The requested position.
        after: u64,
        /// The actual position.
        position: u64,
    },
    /// The watcher restarts before a position it has already passed, and will receive changes twice.
    #[error(
        "step {step} goes back to position {position}, although the watcher has received everything up to {known}"
    )]
    WentBack {
        /// The step.
        step: usize,
        /// The position at which the watcher restarts.
        position: u64,
        /// The position up to which the watcher has received everything.
        known: u64,
    },
    /// A change was skipped.
    #[error("step {step} skips the change at position {missing}")]
    Gap {
        /// The step.
        step: usize,
        /// The position of the first skipped change.
        missing: u64,
    },
    /// A change was delivered twice.
    #[error("step {step} delivers the change at position {position} again")]
    Duplicate {
        /// The step.
        step: usize,
        /// The position of the change.
        position: u64,
    },
    /// A change was delivered after a later one, or after progress beyond its position.
    #[error("step {step} delivers the change at position {position} after position {known}")]
    OutOfOrder {
        /// The step.
        step: usize,
        /// The position of the change.
        position: u64,
        /// The position up to which the watcher had received everything.
        known: u64,
    },
    /// A change was delivered that does not match the filter.
    #[error("step {step} delivers the change at position {position}, which does not match the filter")]
    NotRequested {
        /// The step.
        step: usize,
        /// The position of the change.
        position: u64,
    },
    /// A delivered change differs from the one in the history.
    #[error("step {step} delivers a change at position {position} that differs from the history")]
    Altered {
        /// The step.
        step: usize,
        /// The position of the change.
        position: u64,
    },
    /// The server reported a position that does not exist in the history.
    #[error("step {step} reports position {position}, which is beyond the history")]
    Future {
        /// The step.
        step: usize,
        /// The position.
        position: u64,
    },
    /// Progress was reported beyond a change that was not delivered.
    #[error("step {step} reports progress to position {position} without the change at {missing}")]
    ProgressAhead {
        /// The step.
        step: usize,
        /// The reported progress.
        position: u64,
        /// The position of the first missing change.
        missing: u64,
    },
    /// Changes are missing at the end.
    #[error("at the end the change at position {missing} is missing")]
    Missing {
        /// The position of the first missing change.
        missing: u64,
    },
}

/// Checks the history of a partition itself: positions increase by one, and indexes never decrease.
pub fn history_violations<E>(log: &[Change<E>]) -> Vec<Violation> {
    let mut violations = Vec::new();
    for (change, pair) in (1..).zip(log.windows(2)) {
        if let [before, Change { position, index, .. }] = pair
            && (before.position + 1 != *position || before.index > *index)
        {
            violations.push(Violation::History { change, position: *position, index: *index });
        }
    }
    violations
}

/// Finds all violations in what a watcher received, given the complete ordered history of the partition, in linear
/// time.
pub fn violations<E: PartialEq>(log: &[Change<E>], watcher: &Watcher<E>) -> Vec<Violation> {
    let matching = log.iter().filter(|change| watcher.filter.matches(change));
    let mut replay = Replay {
        log,
        filter: &watcher.filter,
        matching: matching.map(|change| change.position).collect(),
        known: None,
        is_started: false,
        delivered: BTreeSet::new(),
        violations: history_violations(log),
    };
    for (step, received) in watcher.received.iter().enumerate() {
        replay.receive(step, received);
    }
    if let Some(end) = watcher.caught_up_to
        && let Some(missing) = replay.skipped(end)
    {
        replay.violations.push(Violation::Missing { missing });
    }
    replay.violations
}

/// The state of a watcher during the replay.
struct Replay<'a, E> {
    log: &'a [Change<E>],
    filter: &'a Filter,
    /// The positions of all matching changes.
    matching: Vec<u64>,
    /// The watcher has received everything up to this position. `None` before the first start.
    known: Option<u64>,
    is_started: bool,
    delivered: BTreeSet<u64>,
    violations: Vec<Violation>,
}

impl<E: PartialEq> Replay<'_, E> {
    /// The first matching change up to and including `up_to` that the watcher has not received.
    fn skipped(&self, up_to: u64) -> Option<u64> {
        let known = self.known?;
        let next = self.matching.partition_point(|position| *position <= known);
        self.matching.get(next).copied().filter(|position| *position <= up_to)
    }

    fn change_at(&self, position: u64) -> Option<&Change<E>> {
        let first = self.log.first()?.position;
        self.log.get(usize::try_from(position.checked_sub(first)?).ok()?)
    }

    /// Checks that a position exists in the history. A history without changes ends where it starts, which the watcher
    /// learns first.
    fn check_exists(&mut self, step: usize, position: u64) {
        let last = self.log.last().map(|change| change.position).or(self.known).unwrap_or(position);
        if position > last {
            self.violations.push(Violation::Future { step, position });
        }
    }

    fn receive(&mut self, step: usize, received: &Received<E>) {
        match received {
            Received::Started { after, position } => self.start(step, *after, *position),
            Received::StateRead { position } => {
                self.check_exists(step, *position);
                self.check_forward(step, *position);
                self.known = self.known.max(Some(*position));
            }
            Received::Compacted => self.is_started = false,
            Received::Delivered { .. } if !self.is_started => {
                self.violations.push(Violation::NotStarted { step });
            }
            Received::Delivered { events, position } => {
                for event in events {
                    self.deliver(step, event);
                }
                self.progress(step, *position);
            }
        }
    }

    fn check_forward(&mut self, step: usize, position: u64) {
        if let Some(known) = self.known.filter(|known| position < *known) {
            self.violations.push(Violation::WentBack { step, position, known });
        }
    }

    fn start(&mut self, step: usize, after: u64, position: u64) {
        self.check_exists(step, position);
        if after != 0 && after != position {
            self.violations.push(Violation::StartedElsewhere { step, after, position });
        }
        self.check_forward(step, position);
        if let Some(missing) = self.skipped(position) {
            self.violations.push(Violation::Gap { step, missing });
        }
        self.known = self.known.max(Some(position));
        self.is_started = true;
    }

    fn deliver(&mut self, step: usize, event: &Event<E>) {
        let position = event.position;
        let known = self.known.unwrap_or(0);
        match self.change_at(position) {
            None => return self.violations.push(Violation::Future { step, position }),
            Some(change) if !self.filter.matches(change) => {
                return self.violations.push(Violation::NotRequested { step, position });
            }
            Some(change) if change.index != event.index || change.event != event.event => {
                self.violations.push(Violation::Altered { step, position });
            }
            Some(_) => {}
        }
        if !self.delivered.insert(position) {
            self.violations.push(Violation::Duplicate { step, position });
        } else if position <= known {
            self.violations.push(Violation::OutOfOrder { step, position, known });
        } else if let Some(missing) = self.skipped(position - 1) {
            self.violations.push(Violation::Gap { step, missing });
        }
        self.known = self.known.max(Some(position));
    }

    fn progress(&mut self, step: usize, position: u64) {
        self.check_exists(step, position);
        self.check_forward(step, position);
        if let Some(missing) = self.skipped(position) {
            self.violations.push(Violation::ProgressAhead { step, position, missing });
        }
        self.known = self.known.max(Some(position));
    }
}
