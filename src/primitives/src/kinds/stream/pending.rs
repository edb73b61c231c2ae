//! The pending messages of a consumer: what is known about each, and `stream pending`, which lists them.

use synod_proto::primitive::v1::MessageState;
use synod_proto::stream::v1::{ListPendingRequest, ListPendingResponse, PendingMessage};
use synod_storage::state::Blob;
use synod_types::{LogTime, PastFeature};

use super::record::{Consumer, Details, Header, Pending, Receipt};
use super::transition::Transition;
use super::{consumers, envelope};
use crate::engine::context::{Failure, Outcome, View, decode};
use crate::engine::query::Execute;
use crate::engine::quota;
use crate::features::{failures, leases};
use crate::records::keys::Record;
use crate::records::page::Page;

impl Pending {
    /// The message in a record, unless it belongs to another consumer.
    pub(super) fn of(consumer: &Consumer, subkey: &[u8], stored: Blob) -> Outcome<Option<(Receipt, Self)>> {
        let Some(place) = subkey.strip_prefix(&consumer.number.to_be_bytes()) else { return Ok(None) };
        let receipt = Receipt::at(place).ok_or_else(|| Failure::unreadable("pending message"))?;
        let pending: Self = decode(stored, "pending message")?;
        Ok(Some((Receipt { deliveries: pending.deliveries, ..receipt }, pending)))
    }

    /// The deliveries that count toward the maximum and the backoff.
    pub(super) const fn counted(&self) -> u32 {
        self.deliveries.saturating_sub(self.excused)
    }

    /// When the message can be delivered again.
    pub(super) fn due(&self, view: &View<'_>, receipt: &Receipt) -> Outcome<LogTime> {
        if receipt.is_parked() {
            let now = view.environment.now;
            return Ok(self.details.as_ref().map_or(now, |details| now.min(LogTime(details.since_ms))));
        } else if self.wait_ms == 0 {
            return Ok(receipt.deadline);
        }
        leases::end(view, LogTime(receipt.deadline.get().saturating_sub(self.wait_ms)), self.wait_ms)
    }

    /// The last error, after a client has reported this one, which can be empty.
    pub(super) fn error_after(&self, reported: &str) -> String {
        match &self.details {
            Some(details) if reported.is_empty() => details.error.clone(),
            _ => failures::error_text(reported),
        }
    }

    /// The last error of a message that is due.
    pub(super) fn error_when_due(&self) -> String {
        self.error_after(if self.wait_ms > 0 { failures::TIMED_OUT } else { "" })
    }

    /// The message after a client has returned it.
    pub(super) fn returned(self, now: LogTime, error: &str) -> Self {
        let (error, worker) = (self.error_after(error), self.details.unwrap_or_default().worker);
        let details = Some(Details { error, worker, since_ms: now.get(), ..Details::default() });
        Self {
            deliveries: self.deliveries,
            excused: self.excused,
            wait_ms: 0,
            details,
            blame: self.blame,
            turn: 0,
        }
    }

    fn shown(self, view: &View<'_>, receipt: &Receipt, subject: String) -> Outcome<PendingMessage> {
        let (now, due) = (view.environment.now.get(), self.due(view, receipt)?.get());
        let details = self.details.as_ref();
        let (state, since_ms, last_error) = if due <= now {
            (MessageState::Ready, Some(due), self.error_when_due())
        } else {
            let state = match details {
                _ if self.wait_ms > 0 => MessageState::Running,
                Some(Details { is_retrying: true, .. }) => MessageState::Retrying,
                _ => MessageState::Delayed,
            };
            (state, details.map(|it| it.since_ms), self.error_after(""))
        };
        Ok(PendingMessage {
            sequence: receipt.sequence,
            subject,
            state: state.into(),
            deliveries: self.deliveries,
            excused: self.excused,
            age_ms: since_ms.map(|since_ms| now.saturating_sub(since_ms)),
            due_in_ms: due.checked_sub(now).filter(|left_ms| *left_ms > 0),
            worker: self.details.unwrap_or_default().worker,
            last_error,
        })
    }
}

impl Transition<'_, '_> {
    /// Whether to store details of this size. They never use the reserve, which a full partition needs for its deliveries.
    pub(super) fn has_space_for_details(&self, bytes: usize) -> bool {
        !self.context.environment.replays_before(PastFeature::MessageRecords)
            && quota::has_space(&self.view(), bytes)
    }
}

impl Execute for ListPendingRequest {
    type Response = ListPendingResponse;

    /// Rejects with `NotFound` if the consumer does not exist.
    fn execute(&self, view: &View<'_>) -> Outcome<ListPendingResponse> {
        if !self.after.is_empty() && Receipt::at(&self.after).is_none() {
            return Err(Failure::invalid_field(
                "after",
                "invalid after: use the field next of the last page",
            ));
        }
        let header = Header::read(view)?;
        let (contents, log) = (view.within(header.contents), view.within(header.log()));
        let consumer = consumers::named(&contents, &self.consumer)?;
        let from = [&consumer.number.to_be_bytes()[..], &self.after[..]].concat();
        let mut page = Page::new(self.limit.into());
        for (examined, pair) in contents.scan_from(Record::Holder, &from).enumerate() {
            let (subkey, stored) = pair?;
            let bytes = stored.len();
            let Some((receipt, pending)) = Pending::of(&consumer, &subkey, stored)? else { break };
            if examined > 0 && view.is_exhausted() {
                page.more = true;
            } else if let Some(message) = envelope::get(&log, receipt.sequence)? {
                let bytes = bytes + message.subject.len();
                page.push(pending.shown(view, &receipt, message.subject)?, bytes);
            }
            if page.more {
                return Ok(ListPendingResponse {
                    messages: page.items,
                    next: receipt.place().to_vec().into(),
                });
            }
        }
        Ok(ListPendingResponse { messages: page.items, ..ListPendingResponse::default() })
    }
}
