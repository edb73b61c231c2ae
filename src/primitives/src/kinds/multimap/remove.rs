//! `multimap remove`: removes values from a key.

use synod_proto::multimap::v1::event::{Event as EventKind, Removed};
use synod_proto::multimap::v1::{RemoveRequest, RemoveResponse};

use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};
use crate::records::collection;
use crate::records::tree::Place;

impl Apply for RemoveRequest {
    type Response = RemoveResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<RemoveResponse> {
        super::check(context, &self.key, &self.values)?;
        let values = collection::change(context, self.key.as_bytes(), |contents, collection| {
            let mut removed = Vec::new();
            for value in self.values {
                if collection.elements.remove(contents, Place::Key(value.as_bytes()))?.is_some() {
                    removed.push(value);
                    collection.version = contents.version().get();
                }
            }
            Ok(removed)
        })?;
        let removed = values.len() as u64;
        if removed > 0 {
            super::emit(context, &self.key, EventKind::Removed(Removed { values }));
        }
        Ok(RemoveResponse { removed })
    }
}
