//! `stream publish`: adds messages at the end.

use std::collections::BTreeSet;

use synod_proto::stream::v1::event::{Appended, Event as EventKind};
use synod_proto::stream::v1::{Message, NewMessage, PublishRequest, PublishResponse, Published};
use synod_types::{ErrorCode, Limits, PastFeature};

use super::transition::Transition;
use super::{CHANGES, record, subject};
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Failure, Outcome};
use crate::engine::{bounds, recovery};

/// Maximum size of a message ID.
const MESSAGE_ID_BYTES_MAX: u64 = 255;

/// Maximum size of the headers of a message.
const HEADERS_BYTES_MAX: u64 = 65_536;

impl Apply for PublishRequest {
    type Response = PublishResponse;

    /// Rejects with `Conflict` if an expected sequence number differs, and with `ResourceExhausted` if the stream is full.
    fn apply(self, context: &mut Context<'_>) -> Outcome<PublishResponse> {
        let limits = context.limits();
        bounds::count("messages", self.messages.len(), limits.transaction_operations.min(1_000))?;
        let time_ms = context.environment.wall_ms();
        let mut transition = Transition::start(context)?;
        let last_sequence = transition.header.last_sequence;
        let mut messages = Vec::with_capacity(self.messages.len());
        // A retry finds its own messages where it expects earlier ones.
        let mut is_retry = !self.messages.is_empty();
        for NewMessage { subject, headers, payload, message_id, expected_subject_sequence } in self.messages {
            let message = Message { subject, headers, payload, sequence: 0, time_ms };
            transition.check(limits, &message, &message_id)?;
            let is_duplicate =
                !transition.context.environment.replays_before(PastFeature::RetriesWithoutConflict)
                    && transition.duplicate_of(&message_id)?.is_some();
            is_retry &= is_duplicate;
            if let Some(expected) = expected_subject_sequence.filter(|_| !is_duplicate) {
                let last = record::last_of(&transition.log_view(), &message.subject)?;
                check_sequence("last message of the subject", expected, last.map_or(0, |(last, _)| last))?;
            }
            messages.push((message_id, message));
        }
        if let Some(expected) = self.expected_sequence.filter(|_| !is_retry) {
            check_sequence("last message", expected, last_sequence)?;
        }
        transition.check_space(&messages)?;

        if last_sequence == 0 && !messages.is_empty() {
            transition.header.last_sequence = recovery::floor(&transition.context.view())?;
        }
        let last_sequence = transition.header.last_sequence;
        let mut published = Vec::with_capacity(messages.len());
        for (message_id, message) in messages {
            if let Some(sequence) = transition.duplicate_of(&message_id)? {
                published.push(Published { sequence, duplicate: true });
                continue;
            }
            let subject = message.subject.clone();
            let sequence = transition.append(message)?;
            transition.remember(&message_id, sequence)?;
            transition.limit_subject(&subject)?;
            published.push(Published { sequence, duplicate: false });
        }
        let count = transition.header.last_sequence - last_sequence;
        if count > 0 {
            transition.apply_limits(count)?;
            let event = Appended { count, last_sequence: transition.header.last_sequence };
            super::emit(transition.context, CHANGES, EventKind::Appended(event));
            transition.serve_all(0)?;
        }
        transition.finish()?;
        Ok(PublishResponse { messages: published })
    }
}

fn check_sequence(name: &str, expected: u64, found: u64) -> Outcome<()> {
    if expected == found {
        return Ok(());
    }
    let message = format!("expected that the {name} has sequence number {expected}, but found {found}");
    Err(Failure::rejected(ErrorCode::Conflict, message))
}

impl Transition<'_, '_> {
    /// Checks a message by itself.
    fn check(&self, limits: &Limits, message: &Message, message_id: &str) -> Outcome<()> {
        subject::check(&message.subject)?;
        if !subject::is_selected(self.meter(), &self.options.subjects, &message.subject) {
            let message = format!("the stream does not accept the subject \"{}\"", message.subject);
            return Err(Failure::rejected(ErrorCode::Invalid, message));
        }
        bounds::text("message ID", message_id, MESSAGE_ID_BYTES_MAX)?;
        bounds::value(limits, &message.payload)?;
        let headers =
            message.headers.iter().map(|header| header.name.len() + header.value.len()).sum::<usize>();
        bounds::number("size of the headers", headers as u64, 0, HEADERS_BYTES_MAX)?;
        let (bytes, max) = (
            (message.subject.len() + headers + message.payload.len()) as u64,
            self.options.max_message_bytes,
        );
        if max > 0 {
            bounds::number("size of the message", bytes, 0, max)?;
        }
        // Otherwise, the limit would remove all other messages, and then this one.
        if self.options.max_bytes > 0 {
            let stored = record::size(message) as u64;
            bounds::number("stored size of the message", stored, 0, self.options.max_bytes)?;
        }
        Ok(())
    }

    /// Rejects the messages that are no duplicates if the stream has no space for them.
    fn check_space(&self, messages: &[(String, Message)]) -> Outcome<()> {
        if !self.options.reject_new {
            return Ok(());
        }
        let (mut added, mut ids) = (Vec::new(), BTreeSet::new());
        for (message_id, message) in messages {
            let is_new =
                message_id.is_empty() || (ids.insert(message_id) && self.duplicate_of(message_id)?.is_none());
            if is_new {
                added.push(message);
            }
        }
        self.check_limits(&added)
    }
}
