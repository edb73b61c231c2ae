//! `map update`: replaces an existing entry, optionally only if it has an expected version.

use synod_proto::map::v1::{UpdateRequest, UpdateResponse};

use super::{Plan, Step, Write};
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Outcome, View};
use crate::records::item::Item;

/// Rejects with `NotFound` if the key does not exist, and with `Conflict` if the entry has another version.
pub(super) fn plan(request: UpdateRequest, view: &View<'_>) -> Outcome<Plan> {
    bounds::key(&view.environment, "key", &request.key)?;
    super::check_value(view, &request.key, &request.value)?;
    bounds::ttl(request.ttl_ms)?;
    let found = super::read(view, &request.key)?.ok_or_else(super::no_entry)?;
    Item::expect_version(Some(&found), request.expected_version)?;
    let UpdateRequest { key, value, ttl_ms, .. } = request;
    let ttl_ms = view.ttl_ms(ttl_ms);
    Ok(Plan { key, step: Step::Write(Write { value, ttl_ms }, Some(found)) })
}

impl Apply for UpdateRequest {
    type Response = UpdateResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<UpdateResponse> {
        let done = plan(self, &context.view())?.perform(context)?;
        Ok(UpdateResponse { version: done.version.get(), previous: done.previous })
    }
}

#[cfg(test)]
mod tests {
    use synod_types::ErrorCode;

    use super::super::tests::{Map, versioned};

    #[test]
    fn bug_update_with_wrong_version_changes_nothing() {
        let mut map = Map::new();
        let version = map.put("k", b"a", None).unwrap().version;
        assert_eq!(map.update("k", b"b", version + 1), Err(ErrorCode::Conflict));
        assert_eq!(map.get("k"), Ok((b"a".to_vec(), version)));
    }

    #[test]
    fn update_rejects_missing_key_and_writes_equal_value() {
        let mut map = Map::new();
        assert_eq!(map.update("k", b"a", 0), Err(ErrorCode::NotFound));
        assert_eq!(map.update("k", b"a", 9), Err(ErrorCode::NotFound));
        let first = map.put("k", b"a", None).unwrap().version;
        let second = map.update("k", b"a", first).unwrap();
        assert!(second.version > first);
        assert_eq!(second.previous, Some(versioned(b"a", first)));
    }
}
