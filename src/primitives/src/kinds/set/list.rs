//! `set list`: lists the elements on this partition in order.

use synod_proto::set::v1::{ListRequest, ListResponse};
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
        ListResponse { elements: Vec::new(), position: position.get() }
    }

    fn push(chunk: &mut ListResponse, element: Vec<u8>, _: Item) -> Outcome<()> {
        chunk.elements.push(super::text(element)?);
        Ok(())
    }
}
