//! `multimap get` and `multimap contains`: return the values of a key, and whether it has a certain one.

use synod_proto::multimap::v1::{ContainsRequest, ContainsResponse, GetRequest, GetResponse};

use crate::engine::bounds;
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;
use crate::records::collection;
use crate::records::page::{Page, first_key};
use crate::records::tree::Place;

impl Execute for GetRequest {
    type Response = GetResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<GetResponse> {
        bounds::key(&view.environment, "key", &self.key)?;
        collection::read(view, &self.key, |contents, collection| {
            let mut page = Page::before(self.end.as_deref(), self.limit);
            let from = first_key(&self.start, &self.after);
            collection.elements.fill(contents, Place::Key(&from), &mut page)?;
            let values = page.items.into_iter().map(|element| super::text(&element.key));
            let (more, total) = (page.more, collection.elements.len());
            Ok(GetResponse { values: values.collect::<Outcome<_>>()?, more, total })
        })
    }
}

impl Execute for ContainsRequest {
    type Response = ContainsResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<ContainsResponse> {
        bounds::key(&view.environment, "key", &self.key)?;
        collection::read(view, &self.key, |contents, collection| {
            let found = collection.elements.get(contents, Place::Key(self.value.as_bytes()))?;
            Ok(ContainsResponse { contains: found.is_some() })
        })
    }
}
