//! Model of the stream: a log of messages, and the positions of its consumers.
//!
//! It checks that sequence numbers have the order in which messages were published, that a message ID is stored once, that no
//! message is lost, and that no consumer skips a message. It does not cover retention by consumption, limits, and when a message
//! is delivered again: the simulator checks these on the committed log.

mod log;

use std::time::Duration;

use bytes::Bytes;
use synod_types::{ErrorCode, PrimitiveId};

pub use self::log::Log;
use self::log::matches;
use super::{Answer, ClockBound};
use crate::linearizability::model::{Call, Model, Scope};

/// How long a message ID prevents duplicates by default.
const WINDOW: Duration = Duration::from_secs(120);

/// A message.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Message {
    /// The subject.
    pub subject: String,
    /// The bytes.
    pub payload: Bytes,
}

/// A message to publish.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewMessage {
    /// The message.
    pub message: Message,
    /// The message ID; empty for none.
    pub id: String,
    /// The expected sequence number of the last message of the subject.
    pub expected: Option<u64>,
}

/// Where a consumer starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// At this sequence number.
    At(u64),
    /// After the last message.
    New,
    /// At a message that the model does not determine.
    Unknown,
}

/// An action on a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Adds messages: all or none.
    Publish {
        /// The messages.
        messages: Vec<NewMessage>,
        /// The expected last sequence number.
        expected: Option<u64>,
    },
    /// Removes a message.
    Remove(u64),
    /// Removes all messages that match, except for the last ones.
    Purge {
        /// The filter; empty for all.
        filter: String,
        /// Only messages from this sequence number on.
        from: u64,
        /// Only messages before this sequence number; 0 for all.
        before: u64,
        /// The number of messages to keep.
        keep: u64,
    },
    /// Creates a consumer.
    CreateConsumer {
        /// The name.
        name: String,
        /// The filters.
        filters: Vec<String>,
        /// The first message.
        start: Start,
        /// Whether the consumer can expire.
        expires: bool,
    },
    /// Deletes a consumer.
    DeleteConsumer(String),
    /// Fetches messages of a consumer.
    Fetch(String),
    /// Returns a message: by its number, the next one of a subject, or its last one.
    Get {
        /// The sequence number, or 0.
        sequence: u64,
        /// The subject, or empty.
        subject: String,
    },
    /// Returns a page of messages.
    List {
        /// The first sequence number.
        sequence: u64,
        /// The filter; empty for all.
        filter: String,
    },
    /// Returns the size.
    Info,
}

/// An action on a certain stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Input {
    /// The stream.
    pub stream: PrimitiveId,
    /// The action.
    pub action: Action,
}

/// A message in a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shown {
    /// The sequence number.
    pub sequence: u64,
    /// The message.
    pub message: Message,
}

/// The response of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// For each message, its sequence number, and whether it was a duplicate.
    Published(Vec<(u64, bool)>),
    /// Number of removed messages.
    Removed(u64),
    /// Whether a consumer was created or deleted.
    Changed(bool),
    /// The messages, and how often each was delivered.
    Fetched(Vec<(Shown, u32)>),
    /// The request waits for a message.
    Waits,
    /// One message.
    Found(Shown),
    /// A page of messages, and where the next one starts.
    Listed(Vec<Shown>, u64),
    /// The size.
    Size {
        /// Number of messages.
        messages: u64,
        /// The sequence number of the first message, or of the next one.
        first: u64,
        /// The last sequence number.
        last: u64,
        /// Number of subjects.
        subjects: u64,
    },
}

/// The model.
#[derive(Clone, Copy, Debug, Default)]
pub struct StreamModel {
    /// The accuracy of the clock that measures how long message IDs are remembered.
    pub clock: ClockBound,
}

impl Model for StreamModel {
    type Input = Input;
    type Output = Answer<Output>;
    type State = Log;
    type Key = PrimitiveId;

    fn scope(&self, input: &Input) -> Scope<PrimitiveId> {
        Scope::One(input.stream)
    }

    fn initial(&self, _: &[PrimitiveId]) -> Log {
        Log::default()
    }

    fn step(&self, state: &Log, call: Call<'_, Input, Answer<Output>>, next: &mut Vec<Log>) {
        let output = match call.output {
            None => None,
            Some(Ok(output)) => Some(output),
            Some(Err(code)) => {
                next.extend(can_fail(state, &call.input.action, *code).then(|| state.clone()));
                return;
            }
        };
        match &call.input.action {
            Action::Publish { messages, expected } => {
                let ends = self.clock.earliest_end(call.invoked_at, WINDOW);
                let published = match output {
                    Some(Output::Published(published)) => Some(&**published),
                    Some(_) => return,
                    None => None,
                };
                if state.accepts_retry(messages, *expected, published) {
                    next.extend(state.publish(messages, published, (call.latest, ends)));
                }
                if output.is_none() && !state.accepts(messages, *expected) {
                    next.push(state.clone());
                }
            }
            action => next.extend(after(state, action, output)),
        }
    }

    fn is_read_only(&self, input: &Input, output: Option<&Answer<Output>>) -> bool {
        let reads = matches!(input.action, Action::Get { .. } | Action::List { .. } | Action::Info);
        reads || matches!(output, Some(Err(_) | Ok(Output::Removed(0))))
    }

    fn are_interchangeable(&self, one: &Input, other: &Input) -> bool {
        let has_ids = match &one.action {
            Action::Publish { messages, .. } => messages.iter().any(|message| !message.id.is_empty()),
            _ => false,
        };
        one.action == other.action && !has_ids
    }
}

/// Whether an action can fail with this error. Limits and the validity of names are not modeled.
fn can_fail(state: &Log, action: &Action, code: ErrorCode) -> bool {
    match (action, code) {
        (Action::Publish { messages, expected }, ErrorCode::Conflict) => !state.accepts(messages, *expected),
        (Action::Get { sequence, subject }, ErrorCode::NotFound) => state.find(*sequence, subject).is_none(),
        (Action::Fetch(consumer), ErrorCode::NotFound) => !state.has_consumer(consumer),
        (Action::CreateConsumer { name, .. }, ErrorCode::AlreadyExists) => state.can_have_consumer(name),
        // Another session has a waiting request with the same ID.
        (Action::Fetch(_), ErrorCode::AlreadyExists) => true,
        (_, code) => matches!(code, ErrorCode::Invalid | ErrorCode::ResourceExhausted),
    }
}

/// The state after an action, or `None` if the response is impossible.
fn after(state: &Log, action: &Action, output: Option<&Output>) -> Option<Log> {
    let is = |expected: &Output| output.is_none_or(|output| output == expected);
    let mut after = state.clone();
    let fits = match action {
        Action::Publish { .. } => false,
        Action::Remove(sequence) => is(&Output::Removed(after.remove(&[*sequence]))),
        Action::Purge { filter, from, before, keep } => {
            let selected = state.selected(filter, *from, *before, *keep);
            is(&Output::Removed(after.remove(&selected)))
        }
        Action::CreateConsumer { name, filters, start, expires } => {
            let can_exist = state.can_have_consumer(name);
            let created = output.map_or(!can_exist, |output| *output == Output::Changed(true));
            if created {
                after.create_consumer(name, filters, *start, *expires);
            }
            if created { !state.has_consumer(name) } else { can_exist || output.is_none() }
        }
        Action::DeleteConsumer(name) => {
            after.delete_consumer(name);
            match output {
                Some(Output::Changed(true)) => state.can_have_consumer(name),
                Some(_) => !state.has_consumer(name),
                None => true,
            }
        }
        Action::Fetch(consumer) => match output {
            Some(Output::Fetched(deliveries)) => after.deliver(consumer, deliveries),
            // Later deliveries to the request are not part of the history.
            _ => {
                after.wait(consumer);
                true
            }
        },
        Action::Get { sequence, subject } => match output {
            Some(Output::Found(found)) => state.find(*sequence, subject).as_ref() == Some(found),
            _ => output.is_none(),
        },
        Action::List { sequence, filter } => match output {
            Some(Output::Listed(page, next)) => state.is_page(*sequence, filter, page, *next),
            _ => output.is_none(),
        },
        Action::Info => is(&state.size()),
    };
    fits.then_some(after)
}

/// Whether one of the filters matches a subject. No filters match all subjects.
pub(crate) fn is_selected(filters: &[String], subject: &str) -> bool {
    filters.is_empty() || filters.iter().any(|filter| matches(filter, subject))
}
