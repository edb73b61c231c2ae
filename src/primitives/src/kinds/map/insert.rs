//! `map insert`: creates an entry if the key does not exist.

use synod_proto::map::v1::{InsertRequest, InsertResponse};
use synod_types::ErrorCode;

use super::{Plan, Step, Write};
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome, View};

/// Rejects with `AlreadyExists` if the key exists.
pub(super) fn plan(request: InsertRequest, view: &View<'_>) -> Outcome<Plan> {
    bounds::key(&view.environment, "key", &request.key)?;
    super::check_value(view, &request.key, &request.value)?;
    bounds::ttl(request.ttl_ms)?;
    if let Some(found) = super::read(view, &request.key)? {
        let message = format!("the key already exists, with version {}", found.version);
        return Err(Failure::rejected(ErrorCode::AlreadyExists, message));
    }
    let InsertRequest { key, value, ttl_ms, .. } = request;
    let ttl_ms = view.ttl_ms(ttl_ms);
    Ok(Plan { key, step: Step::Write(Write { value, ttl_ms }, None) })
}

impl Apply for InsertRequest {
    type Response = InsertResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<InsertResponse> {
        let done = plan(self, &context.view())?.perform(context)?;
        Ok(InsertResponse { version: done.version.get() })
    }
}

#[cfg(test)]
mod tests {
    use synod_types::ErrorCode;

    use super::super::tests::Map;

    #[test]
    fn insert_rejects_existing_key() {
        let mut map = Map::new();
        let version = map.insert("k", b"a").unwrap().version;
        assert_eq!(map.insert("k", b"b"), Err(ErrorCode::AlreadyExists));
        assert_eq!(map.get("k"), Ok((b"a".to_vec(), version)));
        map.remove("k", 0).unwrap();
        assert!(map.insert("k", b"b").unwrap().version > version);
    }
}
