//! `hash delete`: removes a key with all its fields.

use synod_proto::hash::v1::event::{Deleted, Event as EventKind};
use synod_proto::hash::v1::{DeleteRequest, DeleteResponse};

use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Outcome};
use crate::records::collection;

impl Apply for DeleteRequest {
    type Response = DeleteResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<DeleteResponse> {
        bounds::key(&context.environment, "key", &self.key)?;
        let removed = collection::change(context, self.key.as_bytes(), |contents, collection| {
            let removed = collection.elements.len();
            collection.remove_all(contents)?;
            Ok(removed)
        })?;
        if removed > 0 {
            super::emit(context, &self.key, EventKind::Deleted(Deleted { expired: false, evicted: false }));
        }
        Ok(DeleteResponse { removed })
    }
}
