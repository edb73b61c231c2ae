//! `hash fields`: returns the fields of a key in order.

use synod_proto::hash::v1::{FieldsRequest, FieldsResponse};

use crate::engine::bounds;
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;
use crate::records::collection;
use crate::records::page::{Page, first_key};
use crate::records::tree::Place;

impl Execute for FieldsRequest {
    type Response = FieldsResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<FieldsResponse> {
        bounds::key(&view.environment, "key", &self.key)?;
        collection::read(view, &self.key, |contents, collection| {
            let mut page = Page::before(self.end.as_deref(), self.limit);
            let from = first_key(&self.start, &self.after);
            collection.elements.fill(contents, Place::Key(&from), &mut page)?;
            let fields = page.items.into_iter().map(super::field).collect::<Outcome<_>>()?;
            Ok(FieldsResponse { fields, more: page.more, total: collection.elements.len() })
        })
    }
}
