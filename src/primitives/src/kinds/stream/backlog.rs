//! Counts the messages that consumers have not delivered yet.

use synod_proto::primitive::v1::Usage;
use synod_proto::stream::v1::{BacklogRequest, BacklogResponse};

use super::envelope::{self, Envelope};
use super::record::{self, Consumer, Header};
use super::{consumers, redrive, subject};
use crate::engine::context::{Outcome, View, decode};
use crate::engine::query::Execute;
use crate::features::usage;
use crate::records::keys::Record;

/// How many messages a query examines.
const EXAMINED_MAX: usize = 10_000;

/// The sequence number of the first message.
fn first(log: &View<'_>) -> Option<u64> {
    record::sequences(log, None, &(0..u64::MAX)).next()
}

/// The most messages that a consumer can deliver from a sequence number on, and whether it delivers all of them.
fn most(header: &Header, first: u64, consumer: &Consumer, from: u64) -> (u64, bool) {
    let count_from = |from: u64| (header.last_sequence + 1).saturating_sub(from);
    let (messages, has_gaps) = (count_from(from).min(header.messages), count_from(first) != header.messages);
    let skips_some = has_gaps || !consumer.options.filters.is_empty() || from <= consumer.only_last_until;
    (messages, messages == 0 || !skips_some)
}

/// The usage of a stream, with the sums over its consumers.
pub(super) fn usage(view: &View<'_>) -> Outcome<Usage> {
    let header = Header::read(view)?;
    let (contents, log) = (view.within(header.contents), view.within(header.log()));
    let mut sum = usage::with_contents(view, header.contents, Some(header.messages));
    if header.log() != header.contents {
        sum.bytes += usage::bytes(view, header.log());
    }
    let (mut backlog, mut dead_letters) = (0, 0);
    if let Some(first) = first(&log) {
        for pair in contents.scan(Record::Consumer) {
            let consumer: Consumer = decode(pair?.1, "consumer")?;
            let (messages, is_exact) = most(&header, first, &consumer, consumer.next_sequence.max(first));
            let is_counted = consumer.failed == 0 || !view.is_exhausted();
            backlog += messages;
            dead_letters += match consumer.failed {
                1.. if is_counted => redrive::count(&contents, &log, &consumer),
                failed => failed,
            };
            sum.is_upper_bound |= !(is_exact && is_counted);
        }
    }
    Ok(Usage {
        backlog: Some(backlog),
        dead_letters: Some(dead_letters),
        waiters: Some(header.waiting),
        ..sum
    })
}

impl Execute for BacklogRequest {
    type Response = BacklogResponse;

    /// Rejects with `NotFound` if the consumer does not exist.
    fn execute(&self, view: &View<'_>) -> Outcome<BacklogResponse> {
        let header = Header::read(view)?;
        let consumer = consumers::named(&view.within(header.contents), &self.consumer)?;
        let (log, filters) = (view.within(header.log()), &consumer.options.filters);
        let Some(first) = first(&log) else {
            return Ok(BacklogResponse::default());
        };
        let from = self.sequence.max(consumer.next_sequence).max(first);
        let age_ms = |message: Envelope| view.environment.now.get().saturating_sub(message.published.get());
        if let (messages, true) = most(&header, first, &consumer, from) {
            // A damaged message still counts.
            let oldest_age_ms = envelope::next(&log, from).ok().flatten().map(age_ms);
            return Ok(BacklogResponse { messages, next_sequence: 0, oldest_age_ms });
        }
        let (mut messages, mut oldest_age_ms) = (0, None);
        for (examined, message) in envelope::scan(&log, from).enumerate() {
            let message = message?;
            let next_sequence = message.sequence + 1;
            let is_replaced = message.sequence <= consumer.only_last_until
                && record::next_of(&log, &message.subject, next_sequence)?
                    .is_some_and(|later| later <= consumer.only_last_until);
            let is_selected = subject::is_selected(view.environment.meter, filters, &message.subject);
            if is_selected && !is_replaced {
                messages += 1;
                oldest_age_ms = oldest_age_ms.or(Some(age_ms(message)));
            }
            if examined == EXAMINED_MAX || view.is_exhausted() {
                return Ok(BacklogResponse { messages, next_sequence, oldest_age_ms });
            }
        }
        Ok(BacklogResponse { messages, next_sequence: 0, oldest_age_ms })
    }
}
