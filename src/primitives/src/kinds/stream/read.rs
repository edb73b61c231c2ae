//! Queries of a stream.

use std::ops::Range;

use synod_proto::stream::v1::{
    self as wire, GetRequest, GetResponse, InfoRequest, InfoResponse, ListConsumersRequest,
    ListConsumersResponse, ListRequest, ListResponse,
};
use synod_types::ErrorCode;

use super::envelope::{self, Envelope};
use super::record::{self, Consumer, Header};
use super::subject;
use crate::engine::context::{Failure, Outcome, View, decode};
use crate::engine::query::Execute;
use crate::records::keys::Record;
use crate::records::page::Page;

/// How many messages a query examines.
const EXAMINED_MAX: usize = 10_000;

impl Execute for GetRequest {
    type Response = GetResponse;

    /// Rejects with `NotFound` if there is no such message.
    fn execute(&self, view: &View<'_>) -> Outcome<GetResponse> {
        let log = view.within(Header::read(view)?.log());
        let sequence = match (self.sequence, &*self.subject) {
            (sequence, "") => Some(sequence),
            (0, subject) => record::last_of(&log, subject)?.map(|(last, _)| last),
            (from, subject) => record::next_of(&log, subject, from)?,
        };
        let message = sequence.map_or(Ok(None), |sequence| envelope::get(&log, sequence))?;
        let not_found = || Failure::rejected(ErrorCode::NotFound, "message not found");
        Ok(GetResponse { message: Some(message.ok_or_else(not_found)?.read(&log)?) })
    }
}

impl Execute for ListRequest {
    type Response = ListResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<ListResponse> {
        let filters = super::filters(&self.filter)?;
        let header = Header::read(view)?;
        let (log, mut page) = (view.within(header.log()), Page::new(self.limit.into()));
        let first = match self.since_ms {
            0 => 0,
            since_ms => envelope::first_at(&log, header.last_sequence, since_ms)?,
        };
        if self.newest_first {
            let end = if self.sequence == 0 { u64::MAX } else { self.sequence.saturating_add(1) };
            let next_sequence = push_newest(&mut page, &log, &filters, first..end)?;
            return Ok(ListResponse { messages: page.items, next_sequence });
        }
        let from = self.sequence.max(first);
        if let Some(exact) = filters.first().filter(|filter| subject::is_exact(filter)) {
            let mut next = record::next_of(&log, exact, from)?;
            while let Some(sequence) = next
                && let Some(message) = envelope::get(&log, sequence)?
                && push(&mut page, &log, message)?
            {
                next = record::next_of(&log, exact, sequence + 1)?;
            }
            return Ok(ListResponse { messages: page.items, next_sequence: next.unwrap_or(0) });
        }
        for (examined, message) in envelope::scan(&log, from).enumerate() {
            let message = message?;
            let sequence = message.sequence;
            let is_full = subject::is_selected(view.environment.meter, &filters, &message.subject)
                && !push(&mut page, &log, message)?;
            if is_full || examined == EXAMINED_MAX || view.is_exhausted() {
                return Ok(ListResponse {
                    messages: page.items,
                    next_sequence: sequence + u64::from(!is_full),
                });
            }
        }
        Ok(ListResponse { messages: page.items, next_sequence: 0 })
    }
}

/// Adds the last messages of a range that match. Returns where the next page starts, or 0.
fn push_newest(
    page: &mut Page<wire::Message>,
    log: &View<'_>,
    filters: &[String],
    mut range: Range<u64>,
) -> Outcome<u64> {
    let exact = filters.first().filter(|filter| subject::is_exact(filter));
    for _ in 0..EXAMINED_MAX {
        let previous = match exact {
            Some(exact) => {
                record::previous_of(log, exact, range.end)?.map_or(Ok(None), |it| envelope::get(log, it))?
            }
            None => envelope::previous(log, range.end)?,
        };
        let Some(message) = previous.filter(|it| it.sequence >= range.start) else { return Ok(0) };
        range.end = message.sequence;
        if subject::is_selected(log.environment.meter, filters, &message.subject)
            && !push(page, log, message)?
        {
            return Ok(range.end);
        }
        if log.is_exhausted() {
            break;
        }
    }
    Ok(range.end.saturating_sub(1))
}

/// Adds a message, unless the page is full. A page also ends before one that is damaged, so that only the next page fails.
fn push(page: &mut Page<wire::Message>, log: &View<'_>, message: Envelope) -> Outcome<bool> {
    let bytes = message.size;
    match (!page.is_full(bytes)).then(|| message.read(log)) {
        Some(Err(Failure::Fault(fault))) if fault.is_of_file() && !page.items.is_empty() => Ok(false),
        Some(message) => Ok(page.push(message?, bytes)),
        None => Ok(false),
    }
}

impl Execute for InfoRequest {
    type Response = InfoResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<InfoResponse> {
        let header = Header::read(view)?;
        let Header { last_sequence, messages, bytes, subjects, consumers, .. } = header;
        let first = record::sequences(&view.within(header.log()), None, &(0..u64::MAX)).next();
        let first_sequence = first.unwrap_or(last_sequence + 1);
        Ok(InfoResponse { messages, bytes, first_sequence, last_sequence, subjects, consumers })
    }
}

impl Execute for ListConsumersRequest {
    type Response = ListConsumersResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<ListConsumersResponse> {
        let contents = view.within(Header::read(view)?.contents);
        let mut page = Page::new(0);
        for pair in contents.scan_from(Record::Consumer, self.after.as_bytes()) {
            let (subkey, stored) = pair?;
            let bytes = stored.len();
            if subkey == self.after.as_bytes() {
                continue;
            }
            let Consumer { name, options, next_sequence, pending, waiting, outcomes, .. } =
                decode(stored, "consumer")?;
            let consumer =
                wire::Consumer { name, options: Some(options), next_sequence, pending, waiting, outcomes };
            if !page.push(consumer, bytes) {
                break;
            }
        }
        Ok(ListConsumersResponse { consumers: page.items, more: page.more })
    }
}
