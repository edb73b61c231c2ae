//! `indexed-map list`: returns entries in the order of their indexes, in either direction.

use synod_proto::indexed_map::v1::{ListRequest, ListResponse};

use super::{Header, Stored};
use crate::engine::context::{Failure, Outcome, View, decode};
use crate::engine::query::Execute;
use crate::records::keys::{self, Record};
use crate::records::page::Page;

impl Execute for ListRequest {
    type Response = ListResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<ListResponse> {
        let header = Header::read(view)?;
        let contents = view.within(header.contents);
        let mut page = Page::before(self.end.map(u64::to_be_bytes), self.limit);
        let mut next = self.after;
        loop {
            let found = if self.backward {
                let before = if next == 0 { u64::MAX } else { next };
                contents.last_before(Record::Item, &before.min(self.end.unwrap_or(u64::MAX)).to_be_bytes())?
            } else {
                contents.scan_from(Record::Item, &next.saturating_add(1).to_be_bytes()).next().transpose()?
            };
            let Some((subkey, stored)) = found else { break };
            let index = keys::subkey_number(&subkey).ok_or_else(|| Failure::unreadable("entry"))?;
            let bytes = stored.len();
            if !page.push_at(&index.to_be_bytes(), decode::<Stored>(stored, "entry")?.entry(index), bytes) {
                break;
            }
            next = index;
        }
        Ok(ListResponse { entries: page.items, more: page.more, total: header.entries })
    }
}
