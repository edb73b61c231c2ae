//! The state of the stream model.

use std::collections::{BTreeMap, BTreeSet};

use synod_types::Monotonic;

use super::{Message, NewMessage, Output, Shown, Start, is_selected};

/// The messages and consumers of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Log {
    last: u64,
    messages: BTreeMap<u64, Message>,
    /// The sequence number of each message ID, and the earliest time at which it is forgotten.
    ids: BTreeMap<String, (u64, Monotonic)>,
    consumers: BTreeMap<String, Consumer>,
}

/// A consumer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Consumer {
    filters: Vec<String>,
    /// The next message to deliver for the first time is the first one that matches from a number in this range on.
    next: (u64, u64),
    /// Requests have waited, and can receive messages at any time.
    waits: bool,
    /// The model knows neither the position of the consumer, nor whether it has expired.
    is_unknown: bool,
}

/// Whether a filter matches a subject, token by token.
pub(super) fn matches(filter: &str, subject: &str) -> bool {
    let (filter, subject): (Vec<_>, Vec<_>) = (filter.split('.').collect(), subject.split('.').collect());
    let is_open = filter.last() == Some(&">");
    let fixed = filter.len() - usize::from(is_open);
    let has_length = if is_open { subject.len() > fixed } else { subject.len() == fixed };
    has_length
        && filter.iter().take(fixed).zip(&subject).all(|(token, found)| *token == "*" || token == found)
}

fn is_valid(subject: &str) -> bool {
    !subject.is_empty()
        && subject.split('.').all(|token| !token.is_empty() && !token.contains(['*', '>', ' ']))
}

impl Log {
    fn last_of(&self, subject: &str) -> u64 {
        let of_subject = self.messages.iter().rfind(|(_, message)| message.subject == subject);
        of_subject.map_or(0, |(sequence, _)| *sequence)
    }

    /// Whether the messages are valid and have the expected places.
    pub(super) fn accepts(&self, messages: &[NewMessage], expected: Option<u64>) -> bool {
        let fits = |new: &NewMessage| {
            is_valid(&new.message.subject)
                && new.expected.is_none_or(|expected| expected == self.last_of(&new.message.subject))
        };
        expected.is_none_or(|expected| expected == self.last) && messages.iter().all(fits)
    }

    /// As [`Log::accepts`], but duplicates need no place. Without a response, each known ID is one.
    pub(super) fn accepts_retry(
        &self,
        messages: &[NewMessage],
        expected: Option<u64>,
        published: Option<&[(u64, bool)]>,
    ) -> bool {
        let is_duplicate = |number: usize, new: &NewMessage| {
            self.ids.contains_key(&new.id)
                && published.and_then(|all| all.get(number)).is_none_or(|(_, is)| *is)
        };
        let others = messages.iter().enumerate().filter(|(number, new)| !is_duplicate(*number, new));
        let others: Vec<_> = others.map(|(_, new)| new.clone()).collect();
        self.accepts(&others, expected.filter(|_| !others.is_empty() || messages.is_empty()))
    }

    /// The states after messages were published. IDs that can have been forgotten by `latest` can be published again. New ones
    /// are remembered until `ends`, or longer.
    pub(super) fn publish(
        &self,
        messages: &[NewMessage],
        published: Option<&[(u64, bool)]>,
        (latest, ends): (Monotonic, Monotonic),
    ) -> Vec<Self> {
        if published.is_some_and(|published| published.len() != messages.len()) {
            return Vec::new();
        }
        let mut states = vec![self.clone()];
        for (number, new) in messages.iter().enumerate() {
            let expected = published.and_then(|published| published.get(number));
            let mut after = Vec::new();
            for state in states {
                let known = state.ids.get(&new.id).filter(|_| !new.id.is_empty()).copied();
                if known.is_none_or(|(_, ends)| ends <= latest) {
                    let mut state = state.clone();
                    state.append(new, ends);
                    after.extend((expected.is_none_or(|is| *is == (state.last, false))).then_some(state));
                }
                if let Some((sequence, _)) = known
                    && expected.is_none_or(|is| *is == (sequence, true))
                {
                    after.push(state);
                }
            }
            states = after;
        }
        states
    }

    fn append(&mut self, new: &NewMessage, ends: Monotonic) {
        self.last += 1;
        self.messages.insert(self.last, new.message.clone());
        if !new.id.is_empty() {
            self.ids.insert(new.id.clone(), (self.last, ends));
        }
    }

    /// Removes messages, and returns how many of them existed.
    pub(super) fn remove(&mut self, sequences: &[u64]) -> u64 {
        let removed = sequences.iter().filter(|sequence| self.messages.remove(sequence).is_some());
        removed.count() as u64
    }

    /// The messages that a purge removes.
    pub(super) fn selected(&self, filter: &str, from: u64, before: u64, keep: u64) -> Vec<u64> {
        let end = if before == 0 { u64::MAX } else { before };
        let mut selected: Vec<_> = self.matching(filter, from).map(|(sequence, _)| sequence).collect();
        selected.retain(|sequence| *sequence < end);
        selected.truncate(selected.len().saturating_sub(usize::try_from(keep).unwrap_or(usize::MAX)));
        selected
    }

    fn matching<'a>(&'a self, filter: &'a str, from: u64) -> impl Iterator<Item = (u64, &'a Message)> {
        let filters = if filter.is_empty() { Vec::new() } else { vec![filter.to_owned()] };
        let found = self.messages.range(from..).map(|(sequence, message)| (*sequence, message));
        found.filter(move |(_, message)| is_selected(&filters, &message.subject))
    }

    /// The message that a `get` returns.
    pub(super) fn find(&self, sequence: u64, subject: &str) -> Option<Shown> {
        let sequence = match (sequence, subject) {
            (sequence, "") => sequence,
            (0, subject) => self.last_of(subject),
            (from, subject) => self.matching(subject, from).next()?.0,
        };
        let message = self.messages.get(&sequence)?.clone();
        Some(Shown { sequence, message })
    }

    /// Whether a page has the next messages that match, and the following page starts at the next one or before.
    pub(super) fn is_page(&self, sequence: u64, filter: &str, page: &[Shown], next: u64) -> bool {
        let mut found = self.matching(filter, sequence);
        let fits = page.iter().all(|shown| found.next() == Some((shown.sequence, &shown.message)));
        let after = page.last().map_or(0, |last| last.sequence);
        fits && match found.next() {
            None => next == 0 || next > after,
            Some((missing, _)) => next > after && next <= missing,
        }
    }

    pub(super) fn size(&self) -> Output {
        let subjects: BTreeSet<_> = self.messages.values().map(|message| &message.subject).collect();
        Output::Size {
            messages: self.messages.len() as u64,
            first: self.messages.keys().next().copied().unwrap_or(self.last + 1),
            last: self.last,
            subjects: subjects.len() as u64,
        }
    }

    /// Whether a consumer certainly exists.
    pub(super) fn has_consumer(&self, name: &str) -> bool {
        self.consumers.get(name).is_some_and(|consumer| !consumer.is_unknown)
    }

    /// Whether a consumer can exist.
    pub(super) fn can_have_consumer(&self, name: &str) -> bool {
        self.consumers.contains_key(name)
    }

    pub(super) fn create_consumer(&mut self, name: &str, filters: &[String], start: Start, expires: bool) {
        let next = match start {
            Start::At(sequence) => sequence.max(1),
            Start::New | Start::Unknown => self.last + 1,
        };
        let is_unknown = expires || start == Start::Unknown;
        let consumer = Consumer { filters: filters.to_vec(), next: (next, next), waits: false, is_unknown };
        self.consumers.insert(name.to_owned(), consumer);
    }

    pub(super) fn delete_consumer(&mut self, name: &str) {
        self.consumers.remove(name);
    }

    /// Messages can be delivered to a request of this consumer at any later time.
    pub(super) fn wait(&mut self, name: &str) {
        if let Some(consumer) = self.consumers.get_mut(name) {
            consumer.waits = true;
            consumer.next.1 = u64::MAX;
        }
    }

    /// Moves a consumer behind these deliveries. Returns whether they are possible.
    pub(super) fn deliver(&mut self, name: &str, deliveries: &[(Shown, u32)]) -> bool {
        let Self { messages, consumers, .. } = self;
        let Some(consumer) = consumers.get_mut(name) else { return false };
        let exists = |shown: &Shown| messages.get(&shown.sequence) == Some(&shown.message);
        if !deliveries.iter().all(|(shown, _)| exists(shown)) {
            return false;
        }
        if consumer.is_unknown {
            return true;
        }
        for (Shown { sequence, message }, count) in deliveries {
            if !is_selected(&consumer.filters, &message.subject) {
                return false;
            }
            let (low, high) = consumer.next;
            if *count > 1 {
                if *sequence >= high {
                    return false;
                }
                continue;
            }
            let earlier = messages.range(..*sequence).rev();
            let mut earlier = earlier.filter(|(_, other)| is_selected(&consumer.filters, &other.subject));
            let is_next = earlier.next().is_none_or(|(skipped, _)| *skipped < high);
            if *sequence < low || !is_next {
                return false;
            }
            consumer.next = (sequence + 1, if consumer.waits { u64::MAX } else { sequence + 1 });
        }
        true
    }
}
