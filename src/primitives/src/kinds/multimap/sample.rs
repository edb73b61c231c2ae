//! `multimap sample`: returns one value of a key. The caller provides the random number, because a query must give the same
//! result on every replica.

use synod_proto::multimap::v1::{SampleRequest, SampleResponse};
use synod_types::ErrorCode;

use crate::engine::bounds;
use crate::engine::context::{Failure, Outcome, View};
use crate::engine::query::Execute;
use crate::records::collection;
use crate::records::tree::Place;

impl Execute for SampleRequest {
    type Response = SampleResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<SampleResponse> {
        bounds::key(&view.environment, "key", &self.key)?;
        collection::read(view, &self.key, |contents, collection| {
            let position = self.random.checked_rem(collection.elements.len()).unwrap_or(0);
            let found = collection.elements.get(contents, Place::Position(position))?;
            let found = found.ok_or_else(|| Failure::rejected(ErrorCode::NotFound, "key not found"))?;
            Ok(SampleResponse { value: super::text(&found.key)? })
        })
    }
}
