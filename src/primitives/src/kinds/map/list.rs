//! `map list`: lists the entries on this partition in key order.

use synod_proto::map::v1::{Entry, ListRequest, ListResponse};
use synod_types::Position;

use crate::engine::context::Outcome;
use crate::engine::scan::{List, Selection};
use crate::records::item::Item;

impl List for ListRequest {
    type Chunk = ListResponse;

    fn selection(&self) -> Selection {
        let Self { prefix, start, end, limit, .. } = self.clone();
        Selection { prefix, start, end, limit }
    }

    fn start(position: Position) -> ListResponse {
        ListResponse { entries: Vec::new(), position: position.get() }
    }

    fn push(chunk: &mut ListResponse, key: Vec<u8>, item: Item) -> Outcome<()> {
        chunk.entries.push(Entry { key: super::text(key)?, value: item.value, version: item.version.get() });
        Ok(())
    }
}
