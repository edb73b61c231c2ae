//! `list remove`: removes and returns values from a position on.

use synod_proto::list::v1::event::{Event as EventKind, Removed};
use synod_proto::list::v1::{RemoveRequest, RemoveResponse};

use super::Values;
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Outcome};
use crate::records::page::Page;
use crate::records::tree::Place;

impl Apply for RemoveRequest {
    type Response = RemoveResponse;

    /// Rejects with `Invalid` if there is no value at the position.
    fn apply(self, context: &mut Context<'_>) -> Outcome<RemoveResponse> {
        let (position, count) = (self.position, self.count.max(1));
        bounds::number("count", count, 1, context.limits().transaction_operations)?;
        let mut list = Values::expect(&context.view(), self.expected_version)?;
        list.check_position(position)?;
        let mut page = Page::new(count);
        list.values.fill(&context.view(), Place::Position(position), &mut page)?;
        for _ in &page.items {
            list.values.remove(context, Place::Position(position))?;
        }
        list.note_removed(position..position + page.items.len() as u64);
        let values: Vec<_> = page.items.into_iter().map(|element| element.value).collect();
        let len = list.values.len();
        let version = list.write(context)?;
        super::emit(context, EventKind::Removed(Removed { position, values: values.clone() }));
        Ok(RemoveResponse { values, len, version })
    }
}
