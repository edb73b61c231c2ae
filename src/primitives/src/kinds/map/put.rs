//! `map put`: creates or replaces an entry, optionally only if it has an expected version.

use synod_proto::map::v1::{PutRequest, PutResponse};
use synod_types::PastFeature;

use super::{Plan, Step, Write};
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Outcome, View};
use crate::records::item::Item;

/// Validates a put and decides what it writes. It changes nothing, so that a transaction can validate all its operations first.
///
/// Rejects with `Conflict` if the entry does not have the expected version. With `skip_if_equal`, a put without a TTL changes
/// nothing if the entry already has this value and no TTL.
pub(super) fn plan(request: PutRequest, view: &View<'_>) -> Outcome<Plan> {
    let PutRequest { key, value, ttl_ms, expected_version, skip_if_equal, .. } = request;
    bounds::key(&view.environment, "key", &key)?;
    super::check_value(view, &key, &value)?;
    bounds::ttl(ttl_ms)?;
    let current = super::read(view, &key)?;
    Item::expect_version(current.as_ref(), expected_version)?;

    // The map can have a default TTL.
    let ttl_ms = view.ttl_ms(ttl_ms);
    let skips_equal = skip_if_equal || view.environment.replays_before(PastFeature::EqualWritesChangeVersion);
    // A put with a TTL always moves the deadline, and one without removes it.
    let is_equal = |item: &Item| item.value == value && item.deadline.is_none() && ttl_ms.is_none();
    let step = match &current {
        Some(item) if skips_equal && is_equal(item) => Step::Keep(current),
        _ => Step::Write(Write { value, ttl_ms }, current),
    };
    Ok(Plan { key, step })
}

impl Apply for PutRequest {
    type Response = PutResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<PutResponse> {
        let omit_previous = self.omit_previous;
        let planned = plan(self, &context.view())?;
        let done = planned.perform(context)?;
        let previous = if omit_previous { None } else { done.previous };
        Ok(PutResponse { version: done.version.get(), previous })
    }
}

#[cfg(test)]
mod tests {
    use synod_proto::primitive::v1::command::Operation;
    use synod_types::ErrorCode;

    use super::super::tests::{Map, versioned};
    use super::{PutRequest, PutResponse};

    #[test]
    fn bug_put_with_version_on_missing_key_is_a_conflict() {
        let mut map = Map::new();
        assert_eq!(map.put_if("k", b"a", 7), Err(ErrorCode::Conflict));
        assert_eq!(map.machine.last_error(), "expected version 7, but the key does not exist");
    }

    #[test]
    fn bug_put_with_wrong_version_changes_nothing() {
        let mut map = Map::new();
        let version = map.put("k", b"a", None).unwrap().version;
        assert_eq!(map.put_if("k", b"b", version + 1), Err(ErrorCode::Conflict));
        assert_eq!(map.get("k"), Ok((b"a".to_vec(), version)));
        assert!(map.put_if("k", b"b", version).unwrap().version > version);
    }

    #[test]
    fn put_of_equal_value_writes_a_new_version_and_emits_an_event() {
        let mut map = Map::new();
        let version = map.put("k", b"a", None).unwrap().version;
        map.machine.take_events();
        let again = map.put("k", b"a", None).unwrap();
        assert_eq!((again.version > version, again.previous), (true, Some(versioned(b"a", version))));
        assert_eq!(map.machine.take_events().len(), 1);
    }

    #[test]
    fn put_of_equal_value_without_ttl_changes_nothing_at_the_first_level() {
        let mut map = Map::new();
        map.machine.level = synod_types::FeatureLevel::FIRST;
        let version = map.put("k", b"a", None).unwrap().version;
        map.machine.take_events();
        let hash = map.machine.hash();
        let again = map.put("k", b"a", None).unwrap();
        assert_eq!((again.version, again.previous), (version, Some(versioned(b"a", version))));
        assert_eq!(map.machine.hash(), hash);
        assert_eq!(map.machine.take_events(), []);
    }

    /// The last acknowledged write decides whether the entry expires (hazelcast#10580).
    #[test]
    fn bug_put_of_equal_value_without_ttl_ends_the_ttl() {
        let mut map = Map::new();
        let version = map.put("k", b"a", Some(1_000)).unwrap().version;
        let again = map.put("k", b"a", None).unwrap();
        assert!(again.version > version);
        assert_eq!(map.machine.advance_ms(1_000), 0);
        assert_eq!(map.get("k"), Ok((b"a".to_vec(), again.version)));
    }

    #[test]
    fn put_of_equal_value_with_ttl_writes_a_new_version() {
        let mut map = Map::new();
        let version = map.put("k", b"a", None).unwrap().version;
        assert!(map.put("k", b"a", Some(1_000)).unwrap().version > version);
        assert_eq!(map.machine.advance_ms(1_000), 1);
        assert_eq!(map.get("k"), Err(ErrorCode::NotFound));
    }

    #[test]
    fn response_can_omit_the_previous_value() {
        let mut map = Map::new();
        map.put("k", b"a", None).unwrap();
        let put =
            PutRequest { key: "k".into(), value: "b".into(), omit_previous: true, ..Default::default() };
        let response: PutResponse = map.machine.apply(map.id, Operation::MapPut(put)).unwrap();
        assert_eq!((response.previous, map.get("k")), (None, Ok((b"b".to_vec(), response.version))));
    }

    #[test]
    fn put_of_equal_value_rejects_wrong_version() {
        let mut map = Map::new();
        let version = map.put("k", b"a", None).unwrap().version;
        assert_eq!(map.put_if("k", b"a", version + 1), Err(ErrorCode::Conflict));
    }
}
