//! `queue list` and `queue len`: return messages without delivering them, and their numbers.

use bytes::Bytes;
use synod_proto::queue::v1::{LenRequest, LenResponse, ListRequest, ListResponse};

use super::record::{Header, Stored};
use crate::engine::context::{Outcome, View, decode};
use crate::engine::query::Execute;
use crate::records::keys::{self, Record};
use crate::records::page::Page;

impl Execute for ListRequest {
    type Response = ListResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<ListResponse> {
        let contents = view.within(Header::read(view)?.contents);
        let record = if self.dead { Record::Dead } else { Record::Item };
        let (mut page, mut next) = (Page::new(self.limit.into()), Bytes::new());
        for pair in contents.scan_from(record, &self.after) {
            let (place, stored) = pair?;
            let (record_bytes, stored) = (stored.len(), decode::<Stored>(stored, "message")?);
            let mut message = stored.message(stored.value(&contents)?, 0);
            let bytes = record_bytes + message.value.len() - stored.value.len();
            if self.dead {
                message.dead_letter_id = keys::subkey_number(&place).unwrap_or_default();
            } else {
                message.ttl_left_ms =
                    stored.deadline_ms.map(|end| end.saturating_sub(view.environment.now.get()));
            }
            if !page.push(message, bytes) {
                next = place.into();
                break;
            }
        }
        Ok(ListResponse { messages: page.items, next })
    }
}

impl Execute for LenRequest {
    type Response = LenResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<LenResponse> {
        let Header { ready, delayed, received, dead, waiting, .. } = Header::read(view)?;
        Ok(LenResponse { ready, delayed, received, dead, waiting })
    }
}
