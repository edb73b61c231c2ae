//! `queue list` and `queue get`: return messages without delivering them.

use bytes::Bytes;
use synod_proto::primitive::v1::MessageState;
use synod_proto::queue::v1::{GetRequest, GetResponse, ListRequest, ListResponse};

use super::checks;
use super::lookup::Found;
use super::record::{Header, POSTPONED, RETRYING};
use crate::engine::context::{Failure, Outcome, View};
use crate::engine::query::Execute;
use crate::records::keys::Record;
use crate::records::page::Page;

/// How many messages in other states a page passes. Only `Holder` has messages in several states.
const SKIPPED_MAX: usize = 1_000;

impl Execute for ListRequest {
    type Response = ListResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<ListResponse> {
        let state = match MessageState::try_from(self.state) {
            Ok(MessageState::Unspecified) if self.dead => MessageState::Dead,
            Ok(MessageState::Unspecified) => MessageState::Ready,
            Ok(state) => state,
            Err(_) => {
                return Err(Failure::invalid_field("state", format!("state is {}: use 0 to 5", self.state)));
            }
        };
        let header = Header::read(view)?;
        let contents = view.within(header.contents);
        let (mut page, mut skipped) = (Page::new(self.limit.into()), 0);
        for (record, from) in ranges(&header, state, &self.after) {
            for pair in contents.scan_from(record, from) {
                let (subkey, stored) = pair?;
                let (record_bytes, found) = (stored.len(), Found::new(record, &subkey, stored)?);
                let continues = if found.state() == state {
                    let message = found.show(&contents)?;
                    let bytes = record_bytes + message.value.len() - found.message.value.len();
                    page.push(message, bytes)
                } else {
                    skipped += 1;
                    skipped <= SKIPPED_MAX
                };
                if !continues {
                    return Ok(ListResponse { messages: page.items, next: subkey.into() });
                }
            }
        }
        Ok(ListResponse { messages: page.items, next: Bytes::new() })
    }
}

/// The records that have the messages in a state, each with its first subkey.
fn ranges<'a>(header: &Header, state: MessageState, from: &'a [u8]) -> Vec<(Record, &'a [u8])> {
    let start: &[u8] = &[];
    match state {
        MessageState::Unspecified | MessageState::Ready => vec![(Record::Item, from)],
        MessageState::Dead => vec![(Record::Dead, from)],
        MessageState::Retrying => vec![(RETRYING, from)],
        MessageState::Running if header.received == 0 => Vec::new(),
        MessageState::Running => vec![(Record::Holder, from)],
        // A place is longer than a receipt.
        MessageState::Delayed if from.len() > size_of::<u64>() => vec![(POSTPONED, from)],
        MessageState::Delayed if header.held() == 0 => vec![(POSTPONED, start)],
        MessageState::Delayed => vec![(Record::Holder, from), (POSTPONED, start)],
    }
}

impl Execute for GetRequest {
    type Response = GetResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<GetResponse> {
        checks::id(&self.id)?;
        let contents = view.within(Header::read(view)?.contents);
        let message = Found::by_id(&contents, &self.id)?.map(|found| found.show(&contents)).transpose()?;
        Ok(GetResponse { message })
    }
}
