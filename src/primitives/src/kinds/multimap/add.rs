//! `multimap add`: adds values to a key.

use std::collections::BTreeSet;

use synod_proto::multimap::v1::event::{Added, Event as EventKind};
use synod_proto::multimap::v1::{AddRequest, AddResponse};

use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};
use crate::records::collection;
use crate::records::tree::Place;

impl Apply for AddRequest {
    type Response = AddResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<AddResponse> {
        super::check(context, &self.key, &self.values)?;
        let values = collection::change(context, self.key.as_bytes(), |contents, collection| {
            let (mut added, mut seen) = (Vec::new(), BTreeSet::new());
            for value in self.values.iter().filter(|value| seen.insert(*value)) {
                if collection.elements.get(&contents.view(), Place::Key(value.as_bytes()))?.is_none() {
                    added.push(value.clone());
                }
            }
            super::admit(contents, collection, added.len() as u64)?;
            for value in &added {
                collection.elements.put(contents, Place::Key(value.as_bytes()), super::element(value))?;
                collection.version = contents.version().get();
            }
            Ok(added)
        })?;
        let added = values.len() as u64;
        if added > 0 {
            super::emit(context, &self.key, EventKind::Added(Added { values }));
        }
        Ok(AddResponse { added })
    }
}
