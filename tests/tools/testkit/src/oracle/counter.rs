//! Counter bounds: a read value must lie between the sum of certain changes and the sum of possible changes.
//!
//! This applies to counters that clients only increment and decrement, far from the limits of the integer range. An
//! increment that was answered before a read was sent must be included in the read. An increment that was sent before
//! the read was answered can be included. The oracle thus detects lost increments, increments counted twice, and stale
//! reads, unless other changes in flight hide them.

use synod_types::Monotonic;

use super::RunningAggregate;

/// An increment, or a decrement if negative, including all its retries if the session deduplicates them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    /// The amount added.
    pub delta: i64,
    /// No later than the first time the request was sent.
    pub invoked_at: Monotonic,
    /// When the reply arrived, and the value in it. `None` if the outcome is unknown: the change can take effect at any
    /// later time, or never.
    pub answered: Option<(Monotonic, i64)>,
}

/// A linearizable read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Read {
    /// The value that was read.
    pub value: i64,
    /// When the read was sent.
    pub invoked_at: Monotonic,
    /// When the reply arrived.
    pub returned_at: Monotonic,
}

/// The history of one counter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The value of the counter before the history.
    pub initial: i64,
    /// The changes, in any order.
    pub changes: Vec<Change>,
    /// The reads, in any order. A read after all changes have completed reliably detects a change that was lost or
    /// counted twice.
    pub reads: Vec<Read>,
}

/// A violation. Reads and changes are identified by their index in the history.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    /// A read value is out of bounds.
    #[error("read #{read} is {value}, which is not between {least} and {most}")]
    Read {
        /// The index of the read.
        read: usize,
        /// The value that was read.
        value: i64,
        /// The smallest possible value.
        least: i128,
        /// The largest possible value.
        most: i128,
    },
    /// The reply to a change contains a value out of bounds.
    #[error("change #{change} returned {value}, which is not between {least} and {most}")]
    Answer {
        /// The index of the change.
        change: usize,
        /// The value in the reply.
        value: i64,
        /// The smallest possible value, including this change.
        least: i128,
        /// The largest possible value, including this change.
        most: i128,
    },
    /// Two changes of a counter that only grows returned the same value.
    #[error("changes #{first} and #{second} both returned {value}: one of them was lost")]
    SameAnswer {
        /// The index of one change.
        first: usize,
        /// The index of the other change.
        second: usize,
        /// The value that both returned.
        value: i64,
    },
    /// A counter without decrements decreased.
    #[error("read #{read} is {value}, although {seen} was returned before the read was sent")]
    WentBack {
        /// The index of the read.
        read: usize,
        /// The value that was read.
        value: i64,
        /// A value that was returned earlier.
        seen: i64,
    },
}

/// The sum of the positive changes and the sum of the negative changes.
#[derive(Clone, Copy, Debug, Default)]
struct Sum {
    up: i128,
    down: i128,
}

impl Sum {
    fn add(self, delta: i64) -> Self {
        let delta = i128::from(delta);
        Self { up: self.up + delta.max(0), down: self.down + delta.min(0) }
    }
}

struct Bounds {
    initial: i128,
    invoked: RunningAggregate<Sum>,
    answered: RunningAggregate<Sum>,
}

impl Bounds {
    fn new(history: &History) -> Self {
        let invoked = history.changes.iter().map(|change| (change.invoked_at, change.delta));
        let answered = history.changes.iter().filter_map(|change| Some((change.answered?.0, change.delta)));
        Self {
            initial: i128::from(history.initial),
            invoked: RunningAggregate::new(invoked, Sum::default(), Sum::add),
            answered: RunningAggregate::new(answered, Sum::default(), Sum::add),
        }
    }

    /// The smallest and largest possible value of the counter at any moment between these two.
    fn between(&self, from: Monotonic, to: Monotonic) -> (i128, i128) {
        let certain = self.answered.earlier_than(from).unwrap_or_default();
        let possible = self.invoked.no_later_than(to).unwrap_or_default();
        // Certain changes are also in the possible ones, so only the difference is uncertain.
        (self.initial + certain.up + possible.down, self.initial + possible.up + certain.down)
    }
}

/// Finds all violations in the history of a counter, in O(n log n).
pub fn violations(history: &History) -> Vec<Violation> {
    let bounds = Bounds::new(history);
    let mut violations = Vec::new();
    for (read, Read { value, invoked_at, returned_at }) in history.reads.iter().copied().enumerate() {
        let (least, most) = bounds.between(invoked_at, returned_at);
        if !(least..=most).contains(&i128::from(value)) {
            violations.push(Violation::Read { read, value, least, most });
        }
    }
    for (change, Change { delta, invoked_at, answered }) in history.changes.iter().copied().enumerate() {
        let Some((answered_at, value)) = answered else { continue };
        let (least, most) = bounds.between(invoked_at, answered_at);
        // The change itself is among the uncertain ones, but it certainly took effect.
        let (least, most) = (least + i128::from(delta.max(0)), most + i128::from(delta.min(0)));
        if !(least..=most).contains(&i128::from(value)) {
            violations.push(Violation::Answer { change, value, least, most });
        }
    }
    if history.changes.iter().all(|change| change.delta >= 0) {
        growth(history, &mut violations);
    }
    violations
}

/// Additional checks for a counter without decrements.
fn growth(history: &History, violations: &mut Vec<Violation>) {
    let answers = || {
        history.changes.iter().enumerate().filter_map(|(change, Change { delta, answered, .. })| {
            let (answered_at, value) = (*answered)?;
            Some((value, change, answered_at, *delta))
        })
    };
    let mut by_value: Vec<_> = answers().filter(|(_, _, _, delta)| *delta > 0).collect();
    by_value.sort_unstable();
    for pair in by_value.windows(2) {
        if let [(value, first, ..), (other, second, ..)] = pair
            && value == other
        {
            violations.push(Violation::SameAnswer { first: *first, second: *second, value: *value });
        }
    }
    let reads = history.reads.iter().map(|read| (read.returned_at, read.value));
    let seen = reads.chain(answers().map(|(value, _, answered_at, _)| (answered_at, value)));
    let seen = RunningAggregate::new(seen, i64::MIN, i64::max);
    for (read, Read { value, invoked_at, .. }) in history.reads.iter().copied().enumerate() {
        if let Some(seen) = seen.earlier_than(invoked_at).filter(|seen| *seen > value) {
            violations.push(Violation::WentBack { read, value, seen });
        }
    }
}
