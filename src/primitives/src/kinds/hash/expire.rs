//! `hash expire`: sets or ends the TTL of a key with all its fields.

use synod_proto::hash::v1::{ExpireRequest, ExpireResponse};
use synod_types::ErrorCode;

use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome};
use crate::records::collection;

impl Apply for ExpireRequest {
    type Response = ExpireResponse;

    /// Rejects with `NotFound` if the key does not exist.
    fn apply(self, context: &mut Context<'_>) -> Outcome<ExpireResponse> {
        bounds::key(&context.environment, "key", &self.key)?;
        bounds::ttl(self.ttl_ms)?;
        let deadline_ms = self.ttl_ms.map(|ttl_ms| context.now().plus_ms(ttl_ms).get());
        collection::change(context, self.key.as_bytes(), |_, collection| {
            if collection.elements.len() == 0 {
                return Err(Failure::rejected(ErrorCode::NotFound, "key not found"));
            }
            collection.deadline_ms = deadline_ms;
            Ok(ExpireResponse {})
        })
    }
}
