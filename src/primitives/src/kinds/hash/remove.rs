//! `hash remove`: removes fields of a key, optionally only if a field has an expected version.

use synod_proto::hash::v1::event::{Event as EventKind, Removed};
use synod_proto::hash::v1::{RemoveRequest, RemoveResponse};

use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};
use crate::records::collection;
use crate::records::tree::Place;

impl Apply for RemoveRequest {
    type Response = RemoveResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<RemoveResponse> {
        super::check(&context.view(), &self.key, self.names.iter())?;
        super::check_one_field(self.expected_version, self.names.len())?;
        let names = collection::change(context, self.key.as_bytes(), |contents, collection| {
            let mut removed = Vec::new();
            for name in self.names {
                if self.expected_version != 0 {
                    let found = collection.elements.get(&contents.view(), Place::Key(name.as_bytes()))?;
                    super::check_version(self.expected_version, found.map(|element| element.version))?;
                }
                if collection.elements.remove(contents, Place::Key(name.as_bytes()))?.is_some() {
                    removed.push(name);
                }
            }
            Ok(removed)
        })?;
        let removed = names.len() as u64;
        if removed > 0 {
            super::emit(context, &self.key, EventKind::Removed(Removed { names, expired: false }));
        }
        Ok(RemoveResponse { removed })
    }
}
