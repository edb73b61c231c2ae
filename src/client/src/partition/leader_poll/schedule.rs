//! Selects the replica to ask for the leader, and the time, without any I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_types::Monotonic;

/// The silence before the first question: half of the default election timeout.
pub(crate) const FIRST_QUESTION: Duration = Duration::from_millis(500);

/// Minimum time between two questions. It grows with the silence, of which it is then a sixteenth.
const INTERVAL: Duration = Duration::from_millis(50);

/// The time for an answer. A replica that gives none is not asked again before it ends.
const LIMIT: Duration = Duration::from_secs(3);

/// The minimum of that time for the only address, where it is half of the silence. If that is a Service, the question can have
/// reached the silent node, and only a new connection leads to another.
const ONLY_ADDRESS_LIMIT: Duration = Duration::from_millis(300);

/// A question for the leader.
#[derive(Debug)]
pub(crate) struct Question {
    pub(crate) address: String,
    /// After this time without an answer, the connection is not used again.
    pub(crate) limit: Duration,
}

/// The questions during one silence. The replicas take turns, and each has at most one question.
#[derive(Debug)]
pub(crate) struct Schedule {
    silent: String,
    since: Monotonic,
    due: Monotonic,
    turn: usize,
    /// When the questions without an answer end, by address.
    unanswered: BTreeMap<String, Monotonic>,
}

impl Schedule {
    /// The replica at `silent` has not responded since a time. `seed` selects the first replica, so that clients spread.
    pub(crate) fn new(silent: &str, since: Monotonic, seed: u64) -> Self {
        Self {
            silent: silent.to_owned(),
            since,
            due: since + FIRST_QUESTION,
            turn: usize::from(seed as u16),
            unanswered: BTreeMap::new(),
        }
    }

    /// When the silence has begun.
    pub(crate) const fn since(&self) -> Monotonic {
        self.since
    }

    /// The earliest time of the next question.
    pub(crate) const fn due(&self) -> Monotonic {
        self.due
    }

    /// The question to send now, if any.
    pub(crate) fn next(&mut self, now: Monotonic, endpoints: &[String]) -> Option<Question> {
        if now < self.due {
            return None;
        }
        let silence = now.since(self.since);
        self.due = now + INTERVAL.max(silence / 16);
        self.unanswered.retain(|_, until| *until > now);
        let is_only = endpoints.len() == 1;
        let can_ask = |it: &&String| (is_only || **it != self.silent) && !self.unanswered.contains_key(*it);
        let candidates = Vec::from_iter(endpoints.iter().filter(can_ask));
        self.turn += 1;
        let address = (*candidates.get(self.turn.checked_rem(candidates.len())?)?).clone();
        let limit = if is_only { ONLY_ADDRESS_LIMIT.max(silence / 2) } else { LIMIT };
        self.unanswered.insert(address.clone(), now + limit);
        Some(Question { address, limit })
    }

    /// A replica has answered, with or without a leader.
    pub(crate) fn answered(&mut self, address: &str) {
        self.unanswered.remove(address);
    }
}
