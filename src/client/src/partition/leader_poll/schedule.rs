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

/// How long the question to the silent replica precedes those to the others.
const PROBE_LEAD: Duration = Duration::from_millis(300);

/// A question for the leader.
#[derive(Debug)]
pub(crate) struct Question {
    pub(crate) address: String,
    /// After this time without an answer, the connection is not used again.
    pub(crate) limit: Duration,
}

/// What is known about the silent address. It can be another name for the address that the replicas report as their leader's. So
/// their responses count only while this address does not respond either.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Probe {
    Due,
    InFlight,
    /// A later question has used a new connection to the address.
    Abandoned,
}

/// The questions during one silence. The first is for the silent replica. The others take turns, and each has at most one question.
#[derive(Debug)]
pub(crate) struct Schedule {
    silent: String,
    since: Monotonic,
    due: Monotonic,
    turn: usize,
    probe: Probe,
    /// When the questions without an answer end, by address.
    in_flight: BTreeMap<String, Monotonic>,
}

impl Schedule {
    /// The replica at `silent` has not responded since a time. `seed` selects the first replica, so that clients spread.
    pub(crate) fn new(silent: &str, since: Monotonic, seed: u64) -> Self {
        Self {
            silent: silent.to_owned(),
            since,
            due: since + FIRST_QUESTION,
            turn: usize::from(seed as u16),
            probe: Probe::Due,
            in_flight: BTreeMap::new(),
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
        self.in_flight.retain(|_, until| *until > now);
        let is_only = endpoints.len() == 1;
        let address = if self.probe == Probe::Due {
            self.probe = Probe::InFlight;
            self.due = now + PROBE_LEAD;
            self.silent.clone()
        } else {
            let can_ask =
                |it: &&String| (is_only || **it != self.silent) && !self.in_flight.contains_key(*it);
            let candidates = Vec::from_iter(endpoints.iter().filter(can_ask));
            self.turn += 1;
            let address = *candidates.get(self.turn.checked_rem(candidates.len())?)?;
            if *address == self.silent {
                self.probe = Probe::Abandoned;
            }
            address.clone()
        };
        let limit = if is_only { ONLY_ADDRESS_LIMIT.max(silence / 2) } else { LIMIT };
        self.in_flight.insert(address.clone(), now + limit);
        Some(Question { address, limit })
    }

    /// A replica has responded. Returns whether the leader that it names is a reason to leave the silent one.
    pub(crate) fn responded(&mut self, now: Monotonic, address: &str) -> bool {
        self.in_flight.remove(address);
        if self.probe == Probe::InFlight && address == self.silent {
            self.probe = Probe::Due;
            self.due = now + FIRST_QUESTION;
        }
        self.probe != Probe::Due
    }
}
