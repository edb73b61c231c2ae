//! Counts the messages that a consumer has not delivered yet.

use synod_proto::stream::v1::{BacklogRequest, BacklogResponse};

use super::record::{self, Header};
use super::{consumers, envelope, subject};
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;

/// How many messages a query examines.
const EXAMINED_MAX: usize = 10_000;

impl Execute for BacklogRequest {
    type Response = BacklogResponse;

    /// Rejects with `NotFound` if the consumer does not exist.
    fn execute(&self, view: &View<'_>) -> Outcome<BacklogResponse> {
        let header = Header::read(view)?;
        let consumer = consumers::named(&view.within(header.contents), &self.consumer)?;
        let (log, filters) = (view.within(header.log()), &consumer.options.filters);
        let Some(first) = record::sequences(&log, None, &(0..u64::MAX)).next() else {
            return Ok(BacklogResponse::default());
        };
        let from = self.sequence.max(consumer.next_sequence).max(first);
        let count_from = |from: u64| (header.last_sequence + 1).saturating_sub(from);
        let has_gaps = count_from(first) != header.messages;
        if filters.is_empty() && !has_gaps && from > consumer.only_last_until {
            return Ok(BacklogResponse { messages: count_from(from), next_sequence: 0 });
        }
        let mut messages = 0;
        for (examined, message) in envelope::scan(&log, from).enumerate() {
            let message = message?;
            let next_sequence = message.sequence + 1;
            let is_replaced = message.sequence <= consumer.only_last_until
                && record::next_of(&log, &message.subject, next_sequence)?
                    .is_some_and(|later| later <= consumer.only_last_until);
            let is_selected = subject::is_selected(view.environment.meter, filters, &message.subject);
            messages += u64::from(is_selected && !is_replaced);
            if examined == EXAMINED_MAX || view.is_exhausted() {
                return Ok(BacklogResponse { messages, next_sequence });
            }
        }
        Ok(BacklogResponse { messages, next_sequence: 0 })
    }
}
