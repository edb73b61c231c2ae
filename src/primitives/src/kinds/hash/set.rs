//! `hash set`: sets fields of a key, optionally only if they do not exist, or if a field has an expected version.

use synod_proto::hash::v1::event::{Event as EventKind, Updated};
use synod_proto::hash::v1::{SetRequest, SetResponse};
use synod_types::ErrorCode;

use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::records::collection;
use crate::records::collection::Collection;
use crate::records::tree::{Element, Place};

impl Apply for SetRequest {
    type Response = SetResponse;

    fn apply(mut self, context: &mut Context<'_>) -> Outcome<SetResponse> {
        super::check(&context.view(), &self.key, self.fields.iter().map(|field| &field.name))?;
        bounds::ttl(self.ttl_ms)?;
        bounds::ttl(self.key_ttl_ms)?;
        for field in &self.fields {
            bounds::value(context.limits(), &field.value)?;
        }
        super::check_one_field(self.expected_version, self.fields.len())?;
        let version = context.version().get();
        let ttl_ms = context.view().ttl_ms(self.ttl_ms);
        let deadline_ms = ttl_ms.map(|ttl_ms| context.now().plus_ms(ttl_ms).get());
        let key_deadline_ms = self.key_ttl_ms.map(|ttl_ms| context.now().plus_ms(ttl_ms).get());
        let key = std::mem::take(&mut self.key);
        let added = collection::change(context, key.as_bytes(), |contents, collection| {
            check_condition(&self, &contents.view(), collection)?;
            collection.deadline_ms = key_deadline_ms.or(collection.deadline_ms);
            let mut added = 0;
            for field in &mut self.fields {
                field.version = version;
                let (name, value) = (field.name.clone().into_bytes().into(), field.value.clone());
                let element = Element { key: name, value, version, deadline_ms };
                let place = Place::Key(field.name.as_bytes());
                added += u64::from(collection.elements.put(contents, place, element)?.is_none());
            }
            Ok(added)
        })?;
        if !self.fields.is_empty() {
            super::emit(context, &key, EventKind::Updated(Updated { fields: self.fields }));
        }
        Ok(SetResponse { added, version })
    }
}

/// Rejects with `AlreadyExists` or `Conflict`.
fn check_condition(request: &SetRequest, view: &View<'_>, collection: &Collection) -> Outcome<()> {
    if !request.if_absent && request.expected_version == 0 {
        return Ok(());
    }
    for field in &request.fields {
        let found = collection.elements.get(view, Place::Key(field.name.as_bytes()))?;
        let found = found.map(|element| element.version);
        if request.if_absent
            && let Some(version) = found
        {
            let message = format!("the field \"{}\" already exists, with version {version}", field.name);
            return Err(Failure::rejected(ErrorCode::AlreadyExists, message));
        }
        super::check_version(request.expected_version, found)?;
    }
    Ok(())
}
