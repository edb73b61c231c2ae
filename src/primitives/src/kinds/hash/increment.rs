//! `hash increment`: adds to the number in a field and returns the sum. Numbers are stored as in
//! [`map increment`](crate::records::number).

use synod_proto::hash::v1::event::{Event as EventKind, Updated};
use synod_proto::hash::v1::{Field, IncrementRequest, IncrementResponse};
use synod_types::ErrorCode;

use crate::engine::apply::Apply;
use crate::engine::context::{Context, Failure, Outcome};
use crate::records::tree::{Element, Place};
use crate::records::{collection, number};

impl Apply for IncrementRequest {
    type Response = IncrementResponse;

    /// Rejects with `Invalid` if the value is not a number, or the sum overflows.
    fn apply(self, context: &mut Context<'_>) -> Outcome<IncrementResponse> {
        super::check(&context.view(), &self.key, std::iter::once(&self.name))?;
        let version = context.version().get();
        let default_ms = context.view().ttl_ms(None).map(|ttl_ms| context.now().plus_ms(ttl_ms).get());
        let value = collection::change(context, self.key.as_bytes(), |contents, collection| {
            let place = Place::Key(self.name.as_bytes());
            let found = collection.elements.get(&contents.view(), place)?;
            let previous = number::parse(found.as_ref().map(|element| &*element.value))?;
            let value = previous.checked_add(self.delta).ok_or_else(|| {
                Failure::rejected(ErrorCode::Invalid, "the sum does not fit in a 64-bit signed integer")
            })?;
            let element = Element {
                key: self.name.clone().into_bytes().into(),
                value: value.to_string().into(),
                version,
                deadline_ms: found.map_or(default_ms, |element| element.deadline_ms),
            };
            collection.elements.put(contents, place, element)?;
            Ok(value)
        })?;
        let field = Field { name: self.name, value: value.to_string().into(), version };
        super::emit(context, &self.key, EventKind::Updated(Updated { fields: vec![field] }));
        Ok(IncrementResponse { value, version })
    }
}
