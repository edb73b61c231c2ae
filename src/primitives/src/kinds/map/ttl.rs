//! The writes that change only the TTL of an entry, or only its value.

use synod_proto::map::v1::{
    ExpireRequest, ExpireResponse, PutRequest, PutResponse, UpdateRequest, UpdateResponse,
};
use synod_types::{ErrorCode, LogTime};

use super::{Plan, Step, put, update};
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome};
use crate::records::item::Item;

/// The TTL with which an entry keeps its deadline. An entry whose timer is due, but has not fired yet, still exists.
pub(super) fn left_ms(item: &Item, now: LogTime) -> Option<u64> {
    item.deadline.map(|deadline| deadline.get().saturating_sub(now.get()).max(1))
}

/// A write after which an existing entry has the same deadline as before.
pub(super) struct KeepTtl<R>(pub(super) R);

impl Plan {
    fn keeping_ttl(mut self, now: LogTime) -> Self {
        if let Step::Write(write, Some(found)) = &mut self.step {
            write.ttl_ms = left_ms(found, now);
        }
        self
    }
}

impl Apply for KeepTtl<PutRequest> {
    type Response = PutResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<PutResponse> {
        let PutRequest { omit_previous, skip_if_equal, .. } = self.0;
        let mut plan = put::plan(self.0, &context.view())?.keeping_ttl(context.now());
        if let Step::Write(write, Some(found)) = &plan.step
            && skip_if_equal
            && write.value == found.value
        {
            plan.step = Step::Keep(Some(found.clone()));
        }
        let done = plan.perform(context)?;
        Ok(PutResponse { version: done.version.get(), previous: done.previous.filter(|_| !omit_previous) })
    }
}

impl Apply for KeepTtl<UpdateRequest> {
    type Response = UpdateResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<UpdateResponse> {
        if self.0.ttl_ms.is_some() {
            let message = "an update cannot both keep the TTL and set one: use one of them";
            return Err(Failure::rejected(ErrorCode::Invalid, message));
        }
        let done = update::plan(self.0, &context.view())?.keeping_ttl(context.now()).perform(context)?;
        Ok(UpdateResponse { version: done.version.get(), previous: done.previous })
    }
}

impl Apply for ExpireRequest {
    type Response = ExpireResponse;

    /// Keeps the version and emits no event. So renewals do not make conditional writes fail, and cost watchers nothing.
    fn apply(self, context: &mut Context<'_>) -> Outcome<ExpireResponse> {
        bounds::key(&context.environment, "key", &self.key)?;
        bounds::ttl(self.ttl_ms)?;
        let found = super::read(&context.view(), &self.key)?.ok_or_else(super::no_entry)?;
        let (key, value) = (self.key.as_bytes(), found.value.clone());
        Item::write(&mut context.at(found.version), key, value, self.ttl_ms, Some(&found))?;
        Ok(ExpireResponse {})
    }
}

#[cfg(test)]
mod tests {
    use synod_proto::primitive::v1::command::Operation;

    use super::super::tests::{Map, versioned};
    use super::*;

    impl Map {
        fn expire(&mut self, key: &str, ttl_ms: Option<u64>) -> Result<ExpireResponse, ErrorCode> {
            let request = ExpireRequest { primitive: None, key: key.into(), ttl_ms };
            self.machine.apply(self.id, Operation::MapExpire(request))
        }

        fn put_keeping(
            &mut self,
            value: &'static str,
            request: PutRequest,
        ) -> Result<PutResponse, ErrorCode> {
            let request = PutRequest { key: "k".into(), value: value.into(), ..request };
            self.machine.apply(self.id, Operation::MapPutKeepTtl(request))
        }

        fn update_keeping(&mut self, ttl_ms: Option<u64>) -> Result<UpdateResponse, ErrorCode> {
            let request = UpdateRequest { key: "k".into(), value: "u".into(), ttl_ms, ..Default::default() };
            self.machine.apply(self.id, Operation::MapUpdateKeepTtl(request))
        }

        fn assert_expires_after(&mut self, ms: u64) {
            assert_eq!((self.machine.advance_ms(ms - 1), self.machine.advance_ms(1)), (0, 1));
            assert_eq!(self.get("k"), Err(ErrorCode::NotFound));
        }
    }

    #[test]
    fn expire_renews_the_ttl_without_a_version_or_an_event() {
        let mut map = Map::new();
        let version = map.put("k", b"a", Some(1_000)).unwrap().version;
        map.machine.take_events();
        map.machine.advance_ms(600);
        map.expire("k", Some(1_000)).unwrap();
        assert_eq!((map.get("k"), map.machine.take_events()), (Ok((b"a".to_vec(), version)), Vec::new()));
        map.assert_expires_after(1_000);
    }

    #[test]
    fn expire_sets_and_ends_a_ttl_and_leaves_no_timer() {
        let mut map = Map::new();
        map.put("k", b"a", None).unwrap();
        let hash = map.machine.hash();
        for ttl_ms in [Some(5), Some(5), Some(9), None] {
            map.expire("k", ttl_ms).unwrap();
        }
        assert_eq!(map.expire("k", Some(0)), Err(ErrorCode::Invalid));
        assert_eq!(map.expire("missing", Some(5)), Err(ErrorCode::NotFound));
        assert_eq!(map.machine.hash(), hash);
    }

    #[test]
    fn writes_that_keep_the_ttl_keep_the_deadline() {
        let mut map = Map::new();
        let with_ttl = || PutRequest { ttl_ms: Some(1_000), ..Default::default() };
        let first = map.put_keeping("a", with_ttl()).unwrap().version;
        map.machine.advance_ms(300);
        let second = map.put_keeping("b", with_ttl()).unwrap();
        assert_eq!((second.version > first, second.previous), (true, Some(versioned(b"a", first))));
        let skipped = map.put_keeping("b", PutRequest { skip_if_equal: true, ..Default::default() });
        assert_eq!(skipped.unwrap().version, second.version);
        let outdated = map.put_keeping("c", PutRequest { expected_version: first, ..Default::default() });
        assert_eq!(outdated, Err(ErrorCode::Conflict));
        map.machine.advance_ms(300);
        assert_eq!(map.update_keeping(Some(1)), Err(ErrorCode::Invalid));
        let version = map.update_keeping(None).unwrap().version;
        assert_eq!(map.get("k"), Ok((b"u".to_vec(), version)));
        map.assert_expires_after(400);
        assert_eq!(map.update_keeping(None), Err(ErrorCode::NotFound));
    }

    #[test]
    fn put_that_keeps_the_ttl_leaves_a_permanent_entry_permanent() {
        let mut map = Map::new();
        map.put("k", b"a", None).unwrap();
        map.put_keeping("b", PutRequest { ttl_ms: Some(10), ..Default::default() }).unwrap();
        assert_eq!(map.machine.advance_ms(1_000), 0);
    }
}
