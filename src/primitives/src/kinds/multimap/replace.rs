//! `multimap replace`: replaces all values of a key.

use std::collections::BTreeSet;

use synod_proto::multimap::v1::event::{Event as EventKind, Replaced};
use synod_proto::multimap::v1::{ReplaceRequest, ReplaceResponse};

use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};
use crate::records::collection;
use crate::records::tree::Place;

impl Apply for ReplaceRequest {
    type Response = ReplaceResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<ReplaceResponse> {
        super::check(context, &self.key, &self.values)?;
        let values: Vec<_> = self.values.into_iter().collect::<BTreeSet<_>>().into_iter().collect();
        let replaced = collection::change(context, self.key.as_bytes(), |contents, collection| {
            let replaced = collection.elements.len();
            super::admit(contents, collection, (values.len() as u64).saturating_sub(replaced))?;
            collection.version = contents.version().get();
            collection.remove_all(contents)?;
            for value in &values {
                collection.elements.put(contents, Place::Key(value.as_bytes()), super::element(value))?;
            }
            Ok(replaced)
        })?;
        if replaced > 0 || !values.is_empty() {
            super::emit(context, &self.key, EventKind::Replaced(Replaced { values }));
        }
        Ok(ReplaceResponse { replaced })
    }
}
