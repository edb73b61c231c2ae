//! Permissions of clients, and sessions that belong to a user.

use std::sync::Arc;

use synod_proto::keyspace::v1::TransactRequest;
use synod_proto::lock::v1::ForceReleaseRequest;
use synod_proto::primitive::v1::{Create, Delete, Describe, FenceGuard};
use synod_proto::session::v1::{Open, Watch};
use synod_types::AccessLevel;

use super::*;
use crate::Caller;

fn caller(id: u64, level: Option<AccessLevel>, applications: &[(&str, AccessLevel)]) -> Caller {
    let applications = applications.iter().map(|(name, level)| ((*name).to_owned(), *level)).collect();
    Caller { id, name: format!("user-{id}"), level, applications }
}

impl Partition {
    /// Sends the following requests as this user, or without access control.
    fn act_as(&mut self, caller: Option<Caller>) {
        self.input(match caller {
            Some(caller) => Input::Caller(CLIENT, Arc::new(caller)),
            None => Input::Disconnected(CLIENT),
        });
    }

    fn create_in(&mut self, application: &str, name: &str) -> Result<PrimitiveId, ErrorCode> {
        let kind = PrimitiveKind::Counter;
        let primitive = PrimitiveId::of(application, kind, name);
        let create =
            Create { application: application.into(), kind: kind.number(), name: name.into(), options: None };
        self.propose(0, 0, 0, primitive, Operation::Create(create)).map(|_| primitive)
    }

    fn add(&mut self, counter: PrimitiveId) -> Result<(), ErrorCode> {
        self.propose(0, 0, 0, counter, increment()).map(drop)
    }

    fn describe(&mut self, application: &str) -> Result<(), ErrorCode> {
        let describe = Describe { application: application.into(), ..Default::default() };
        let query = Query { operation: Some(query::Operation::Describe(describe)), ..Default::default() };
        let body = synod_proto::session::v1::Query {
            consistency: Consistency::Linearizable as i32,
            seen_index: 0,
            query: query.encode_to_vec().into(),
        };
        self.call(request::Body::Query(body)).map(drop)
    }
}

#[test]
fn each_level_allows_its_operations_and_those_below() {
    let mut partition = Partition::new();
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    let lock = partition.create(PrimitiveKind::Lock, "deploy");
    let force = || Operation::LockForceRelease(ForceReleaseRequest::default());
    for level in [None, Some(AccessLevel::Read), Some(AccessLevel::Write), Some(AccessLevel::Administer)] {
        partition.act_as(Some(caller(1, level, &[])));
        let is_denied = |result: Result<(), ErrorCode>| result == Err(ErrorCode::Forbidden);
        assert_eq!(is_denied(partition.count(hits).map(drop)), level.is_none(), "{level:?}");
        assert_eq!(is_denied(partition.describe("")), level.is_none(), "{level:?}");
        assert_eq!(is_denied(partition.add(hits)), level < Some(AccessLevel::Write), "{level:?}");
        let forced = partition.propose(0, 0, 0, lock, force()).map(drop);
        assert_eq!(is_denied(forced), level < Some(AccessLevel::Administer), "{level:?}");
    }
    partition.act_as(None);
    assert_eq!(partition.count(hits), Ok(2));
}

#[test]
fn permission_for_an_application_does_not_cover_another_one() {
    let mut partition = Partition::new();
    let secret = partition.create_in("bank", "balance").unwrap();
    partition.act_as(Some(caller(1, None, &[("shop", AccessLevel::Write)])));
    let own = partition.create_in("shop", "orders").unwrap();
    assert_eq!(partition.add(own), Ok(()));
    assert_eq!(partition.count(own), Ok(1));
    assert_eq!(partition.describe("shop"), Ok(()));

    assert_eq!(partition.add(secret), Err(ErrorCode::Forbidden));
    assert_eq!(partition.count(secret), Err(ErrorCode::Forbidden));
    assert_eq!(partition.create_in("bank", "other"), Err(ErrorCode::Forbidden));
    assert_eq!(partition.propose(0, 0, 0, secret, Operation::Delete(Delete {})), Err(ErrorCode::Forbidden));
    for application in ["bank", ""] {
        assert_eq!(partition.describe(application), Err(ErrorCode::Forbidden), "{application}");
    }
    let describe = Describe { application: "bank".into(), name: "balance".into(), ..Default::default() };
    let query = Query {
        primitive: own.get(),
        operation: Some(query::Operation::Describe(describe)),
        ..Default::default()
    };
    let body = synod_proto::session::v1::Query {
        consistency: Consistency::Linearizable as i32,
        seen_index: 0,
        query: query.encode_to_vec().into(),
    };
    let looked_up = partition.call(request::Body::Query(body)).map(drop);
    assert_eq!(looked_up, Err(ErrorCode::Forbidden), "it reveals names of another application");
    let watch = partition.watch(secret, 0, None);
    assert_eq!(partition.reply(watch), Some(Err(ErrorCode::Forbidden)));
    partition.act_as(None);
    assert_eq!(partition.count(secret), Ok(0));
}

/// The ID of a primitive is known before the primitive exists.
#[test]
fn primitive_that_does_not_exist_yet_cannot_be_prepared_or_watched() {
    let mut partition = Partition::new();
    let future = PrimitiveId::of("bank", PrimitiveKind::Counter, "balance");
    partition.act_as(Some(caller(1, None, &[("shop", AccessLevel::Write)])));
    let watch = partition.watch(future, 0, None);
    assert_eq!(partition.reply(watch), Some(Err(ErrorCode::UnknownPrimitive)));
    assert_eq!(partition.add(future), Err(ErrorCode::UnknownPrimitive));
    let release = Operation::LockRelease(synod_proto::lock::v1::ReleaseRequest {
        request_id: "r".into(),
        ..Default::default()
    });
    assert_eq!(partition.propose(0, 0, 0, future, release), Err(ErrorCode::UnknownPrimitive));
}

/// An unused lock disappears, and its next holder must see that it was released.
#[test]
fn missing_primitive_can_be_watched_with_its_name_and_permission() {
    let mut partition = Partition::new();
    partition.act_as(Some(caller(1, None, &[("shop", AccessLevel::Write)])));
    let mut watch = |id_of: &str, application: &str| {
        let description = Create {
            application: application.into(),
            kind: PrimitiveKind::Lock.number(),
            name: "l".into(),
            options: None,
        };
        let primitive = PrimitiveId::of(id_of, PrimitiveKind::Lock, "l").get();
        let description = Some(description);
        let tag = partition.send(request::Body::Watch(Watch { primitive, description, ..Watch::default() }));
        partition.reply(tag).unwrap().map(drop)
    };
    assert_eq!(watch("shop", "shop"), Ok(()));
    assert_eq!(watch("bank", "bank"), Err(ErrorCode::Forbidden));
    assert_eq!(watch("bank", "shop"), Err(ErrorCode::UnknownPrimitive), "the ID is not that of the name");
}

#[test]
fn one_user_cannot_use_up_all_sessions() {
    let mut partition = Partition::new();
    partition.set_limits(Limits { sessions: 8, ..Limits::default() });
    let mut open = |user| {
        partition.act_as(Some(caller(user, Some(AccessLevel::Read), &[])));
        partition.call(request::Body::Open(Open { timeout_ms: 10_000, client: String::new() })).map(drop)
    };
    assert_eq!([open(1), open(1)], [Ok(()), Ok(())]);
    assert_eq!(open(1), Err(ErrorCode::ResourceExhausted));
    assert_eq!(open(2), Ok(()));
}

#[test]
fn session_can_be_used_only_by_the_user_that_opened_it() {
    let mut partition = Partition::new();
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    let everything = Some(AccessLevel::Administer);
    partition.act_as(Some(caller(1, everything, &[])));
    let session = partition.open(10_000);
    assert_eq!(partition.increment(session, 1, 0, hits), Ok(1));

    partition.act_as(Some(caller(2, everything, &[])));
    assert_eq!(partition.increment(session, 1, 0, hits), Err(ErrorCode::SessionNotFound));
    assert_eq!(partition.increment(session, 2, 0, hits), Err(ErrorCode::SessionNotFound));
    assert_eq!(partition.keep_alive(session), Err(ErrorCode::SessionNotFound));
    assert_eq!(partition.close(session).map(drop), Err(ErrorCode::SessionNotFound));

    partition.act_as(Some(caller(1, everything, &[])));
    assert_eq!(partition.keep_alive(session), Ok(()));
    assert_eq!(partition.increment(session, 2, 0, hits), Ok(2));
    assert_eq!(partition.close(session).map(drop), Ok(()));
}

/// With the greatest token, a reader would stop the writes of all holders of the lock.
#[test]
fn bug_reader_cannot_store_a_fencing_token() {
    let mut partition = Partition::new();
    let primitive = partition.create(PrimitiveKind::Keyspace, "k").get();
    partition.act_as(Some(caller(1, Some(AccessLevel::Read), &[])));
    let mut read = |guard| {
        let request = TransactRequest { transaction: Some(Default::default()), ..Default::default() };
        let operation = Some(Operation::KeyspaceTransact(request));
        let command = Command { primitive, guard, operation, ..Default::default() }.encode_to_vec().into();
        partition.call(request::Body::Propose(Propose { command, ..Propose::default() })).map(drop)
    };
    assert_eq!(read(None), Ok(()));
    assert_eq!(read(Some(FenceGuard { lock: 1, fence: u64::MAX })), Err(ErrorCode::Forbidden));
}

#[test]
fn undo_requires_the_permission_to_administer_all_applications_and_raises_the_index() {
    use synod_proto::primitive::v1::{Undo, undo};
    let mut partition = Partition::new();
    let own = partition.create_in("shop", "orders").unwrap();
    let raise = || {
        Operation::Undo(Undo { id: 0, step: Some(undo::Step::RaiseIndex(undo::Raise { index: 1 << 40 })) })
    };
    for denied in
        [caller(1, Some(AccessLevel::Write), &[]), caller(1, None, &[("shop", AccessLevel::Administer)])]
    {
        partition.act_as(Some(denied));
        assert_eq!(partition.propose(0, 0, 0, own, raise()).map(drop), Err(ErrorCode::Forbidden));
    }
    assert!(partition.open(10_000) < 1 << 40);
    partition.act_as(Some(caller(1, Some(AccessLevel::Administer), &[])));
    partition.propose(0, 0, 0, own, raise()).unwrap();
    assert!(partition.open(10_000) > 1 << 40, "the ID of a session is an index");
}
