//! Single rules: what an undo keeps, which numbers rise, and what it rejects.

use bytes::Bytes;
use synod_proto::etcd::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest, request_op};
use synod_proto::primitive::v1::FenceGuard;
use synod_proto::primitive::v1::event::Event;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::undo::Raise;
use synod_proto::samples::typical;
use synod_proto::{hash, keyspace, list, map, queue, stream};
use synod_storage::state::{StateRead as _, Table};
use synod_types::ErrorCode;

use super::*;
use crate::Meter;

const MAP: PrimitiveKind = PrimitiveKind::Map;

fn put(machine: &mut Machine, key: &str, value: &'static str, ttl_ms: Option<u64>) -> u64 {
    let map = machine.create_on_first_use(MAP, "p");
    let request = map::v1::PutRequest { key: key.into(), value: value.into(), ttl_ms, ..Default::default() };
    machine.apply::<map::v1::PutResponse>(map, Operation::MapPut(request)).unwrap().version
}

fn get(machine: &mut Machine, key: &str) -> Option<(Bytes, u64)> {
    let query = Query::MapGet(map::v1::GetRequest { key: key.into(), ..Default::default() });
    let found = machine.query::<map::v1::GetResponse>(described(MAP, "p").0, query).ok()?;
    Some((found.value, found.version))
}

fn values<const N: usize>(machine: &mut Machine, keys: [&str; N]) -> [Bytes; N] {
    keys.map(|key| get(machine, key).unwrap_or_default().0)
}

/// A machine with a map, and its backup.
fn with_map() -> (Machine, Backup) {
    let mut machine = Machine::new();
    for (key, ttl_ms) in [("changed", None), ("expired", Some(10)), ("removed", None)] {
        put(&mut machine, key, "old", ttl_ms);
    }
    let backup = Backup::of(&machine, MAP).unwrap();
    delete(&mut machine, backup.primitive);
    machine.advance_ms(10);
    for key in ["added", "changed", "expired"] {
        put(&mut machine, key, "new", None);
    }
    (machine, backup)
}

const KEYS: [&str; 4] = ["added", "changed", "expired", "removed"];

/// A machine after typical writes to the primitive "p", and its backup.
fn filled(kind: PrimitiveKind, count: u64) -> (Machine, Backup) {
    let mut machine = Machine::new();
    let primitive = machine.create_on_first_use(kind, "p");
    typical::writes_before_reads(kind, count)
        .for_each(|write| machine.apply::<()>(primitive, write).unwrap());
    let backup = Backup::of(&machine, kind).unwrap();
    (machine, backup)
}

#[test]
fn undo_adds_only_missing_keys_by_default() {
    let (mut machine, backup) = with_map();
    let response = backup.undo(&mut machine, false).unwrap();
    assert_eq!((response.restored, response.kept, response.removed), (1, 2, 0));
    assert_eq!(values(&mut machine, KEYS), ["new", "new", "new", "old"]);
}

#[test]
fn replace_raises_versions_and_emits_an_event_for_each_key() {
    let (mut machine, backup) = with_map();
    let id = backup.stage(&mut machine, true).unwrap().id;
    let latest = put(&mut machine, "changed", "newer", None);
    machine.take_changes();
    backup.step(&mut machine, id, Step::Commit(Commit::default())).unwrap();
    machine.advance_ms(0);
    assert_eq!(values(&mut machine, KEYS), ["", "old", "", "old"]);
    assert!(get(&mut machine, "changed").unwrap().1 > latest);
    assert!(machine.take_changes().into_iter().map(|change| change.key).eq(KEYS));
    let response = backup.finish(&mut machine, id).unwrap();
    assert_eq!((response.restored, response.kept, response.removed), (2, 0, 2));
}

#[test]
fn write_after_the_commit_stays_and_the_merge_outlives_its_session() {
    let (mut machine, backup) = with_map();
    backup.commit(&mut machine, true);
    machine.end_session(SESSION);
    for key in ["added", "changed"] {
        put(&mut machine, key, "newer", None);
    }
    machine.advance_ms(0);
    assert_eq!(values(&mut machine, KEYS), ["newer", "newer", "", "old"]);
    delete(&mut machine, backup.primitive);
    assert!(machine.is_empty());
}

#[test]
fn backup_during_a_merge_has_all_keys() {
    let (mut machine, backup) = with_map();
    backup.commit(&mut machine, true);
    let later = Backup::of(&machine, MAP).unwrap();
    let mut other = Machine::new();
    later.undo(&mut other, false).unwrap();
    assert_eq!(values(&mut other, KEYS), ["", "old", "", "old"]);
}

#[test]
fn merge_waits_for_a_key_that_a_transaction_has_locked() {
    use map::v1::transact_request::{Operation as Part, operation};
    let (mut machine, backup) = with_map();
    let write = map::v1::PutRequest { key: "removed".into(), value: "locked".into(), ..Default::default() };
    let operations = vec![Part { operation: Some(operation::Operation::Put(write)), number: 0 }];
    let prepare = map::v1::PrepareRequest { operations, timeout_ms: 1_000, transaction: None };
    machine.apply::<()>(backup.primitive, Operation::MapPrepare(prepare)).unwrap();
    let id = backup.commit(&mut machine, false);
    machine.advance_ms(100);
    assert!(!backup.finish(&mut machine, id).unwrap().has_ended);
    machine.advance_ms(600_000);
    assert!(backup.finish(&mut machine, id).unwrap().has_ended);
    assert_eq!(values(&mut machine, ["removed"]), ["old"]);
}

#[test]
fn fencing_tokens_return_and_never_fall() {
    let write = |machine: &mut Machine, lock, fence| {
        let (primitive, create) = described(MAP, "p");
        let guard = Some(FenceGuard { lock, fence });
        let operation = Some(typical::commands(MAP, 0).0);
        let command = Command {
            primitive: primitive.get(),
            first_use: Some(create),
            guard,
            operation,
            ..Default::default()
        };
        machine.apply_encoded(command).is_ok()
    };
    let mut machine = Machine::new();
    assert!(write(&mut machine, 1, 5) && write(&mut machine, 2, 5));
    let backup = Backup::of(&machine, MAP).unwrap();
    delete(&mut machine, backup.primitive);
    assert!(write(&mut machine, 2, 9));
    backup.undo(&mut machine, true).unwrap();
    assert_eq!(
        [(1, 4), (1, 5), (2, 8), (2, 9)].map(|(lock, fence)| write(&mut machine, lock, fence)),
        [false, true, false, true]
    );
}

#[test]
fn large_primitives_return_in_bounded_steps_without_a_second_copy() {
    use PrimitiveKind::{Hash, IndexedMap, List, Queue};
    for kind in [MAP, Hash, List, IndexedMap, Queue] {
        let (original, backup) = filled(kind, 700);
        let mut machine = Machine::new();
        let id = backup.commit(&mut machine, false);
        let staged = machine.store.bytes();
        let mut timers = 0;
        loop {
            let work = machine.meter.total();
            if !machine.fire_timer(machine.now) {
                break;
            }
            assert!(machine.meter.since(work) < Meter::SHARE * 2, "{kind}");
            // A message of a queue now stores its ID.
            assert!(machine.store.bytes() < staged * if kind == Queue { 3 } else { 2 } * 2 / 3, "{kind}");
            timers += 1;
        }
        assert!(timers > 2 && backup.finish(&mut machine, id).unwrap().has_ended, "{kind}");
        let query = match kind {
            List => Query::ListGet(list::v1::GetRequest { position: 699, ..Default::default() }),
            Hash => Query::HashFields(hash::v1::FieldsRequest { key: "0".into(), ..Default::default() }),
            _ => typical::read(kind, 699),
        };
        let length = |machine: &Machine| {
            let query = synod_proto::primitive::v1::Query {
                primitive: backup.primitive.get(),
                operation: Some(query.clone()),
                must_exist: true,
            };
            crate::query(&machine.store, machine.environment(), &query).unwrap().unwrap().len()
        };
        assert!(length(&machine) >= length(&original), "{kind}");
    }
}

#[test]
fn queue_keeps_new_messages_and_serves_waiting_requests() {
    let (mut machine, backup) = filled(PrimitiveKind::Queue, 3);
    delete(&mut machine, backup.primitive);
    let receive = queue::v1::ReceiveRequest {
        request_id: "r".into(),
        visibility_ms: 1_000,
        max_wait_ms: Some(1_000),
        ..Default::default()
    };
    machine.session = SessionId(1);
    machine.apply::<()>(backup.primitive, Operation::QueueReceive(receive)).unwrap();
    assert_eq!(backup.undo(&mut machine, false).unwrap().restored, 3);
    let is_delivery = |it: &Event| {
        matches!(it, Event::Queue(queue::v1::Event { event: Some(queue::v1::event::Event::Delivered(_)) }))
    };
    assert!(machine.take_events().iter().any(is_delivery));
    machine.apply::<()>(backup.primitive, typical::commands(PrimitiveKind::Queue, 0).0).unwrap();
    assert_eq!(backup.undo(&mut machine, false).map(|it| (it.restored, it.kept)), Ok((0, 3)));
    let len: queue::v1::LenResponse =
        machine.query(backup.primitive, Query::QueueLen(Default::default())).unwrap();
    assert_eq!((len.ready, len.received), (3, 1));
}

#[test]
fn stream_with_data_is_kept_or_continues_its_sequence_numbers() {
    let kind = PrimitiveKind::Stream;
    let (mut machine, backup) = filled(kind, 2);
    typical::writes_before_reads(kind, 3).for_each(|it| machine.apply::<()>(backup.primitive, it).unwrap());
    assert!(backup.undo(&mut machine, false).unwrap().is_kept);
    backup.undo(&mut machine, true).unwrap();
    machine.apply::<()>(backup.primitive, typical::commands(kind, 0).0).unwrap();
    let listed: stream::v1::ListResponse =
        machine.query(backup.primitive, Query::StreamList(Default::default())).unwrap();
    assert!(listed.messages.iter().map(|it| it.sequence).eq([1, 2, 6]));
}

#[test]
fn keyspace_gets_higher_revisions_and_keeps_the_keys_of_its_leases() {
    let mut machine = Machine::new();
    let kind = PrimitiveKind::Keyspace;
    let keyspace = machine.create_on_first_use(kind, "p");
    let put = |machine: &mut Machine, key: &'static str, value: &'static str, lease| {
        let grant = keyspace::v1::GrantLeaseRequest { id: 1, ttl_ms: 60_000, ..Default::default() };
        machine.apply::<()>(keyspace, Operation::KeyspaceGrantLease(grant)).ok();
        let put = PutRequest { key: key.into(), value: value.into(), lease, ..Default::default() };
        let success = vec![RequestOp { request: Some(request_op::Request::RequestPut(put)) }];
        let transaction = Some(TxnRequest { success, ..Default::default() });
        let request = keyspace::v1::TransactRequest { transaction, ..Default::default() };
        machine
            .apply::<keyspace::v1::TransactResponse>(keyspace, Operation::KeyspaceTransact(request))
            .unwrap()
            .revision
    };
    put(&mut machine, "data", "old", 0);
    put(&mut machine, "lock", "old", 1);
    let backup = Backup::of(&machine, kind).unwrap();
    put(&mut machine, "lock", "new", 1);
    put(&mut machine, "more", "new", 0);
    let latest = put(&mut machine, "data", "new", 0);
    backup.undo(&mut machine, true).unwrap();
    let range = Some(RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() });
    let query = Query::KeyspaceRange(keyspace::v1::RangeRequest { range, ..Default::default() });
    let found = machine.query::<keyspace::v1::RangeResponse>(keyspace, query).unwrap().kvs;
    assert!(
        found.iter().map(|it| (&*it.key, &*it.value)).eq([(&b"data"[..], &b"old"[..]), (b"lock", b"new")])
    );
    assert!(found[0].mod_revision > latest);

    let mut other = Machine::new();
    other.create_on_first_use(kind, "p");
    put(&mut other, "more", "new", 0);
    assert_eq!(backup.undo(&mut other, false).map(|it| (it.restored, it.leased)), Ok((1, 1)));

    delete(&mut machine, keyspace);
    backup.undo(&mut machine, false).unwrap();
    assert!(put(&mut machine, "data", "next", 0) > found[0].mod_revision + 1);
}

#[test]
fn keyspace_returns_into_one_whose_revisions_start_at_the_clock() {
    use keyspace::v1::{ImportRequest, ImportResponse, TransactResponse, import_request};
    let kind = PrimitiveKind::Keyspace;
    let (_, backup) = filled(kind, 3);
    let mut machine = Machine::new();
    machine.create(kind, "p");
    let skip = ImportRequest {
        step: Some(import_request::Step::SkipRevisions(Default::default())),
        ..Default::default()
    };
    let start: ImportResponse = machine.apply(backup.primitive, Operation::KeyspaceImport(skip)).unwrap();
    backup.undo(&mut machine, false).unwrap();
    assert_eq!(Backup::of(&machine, kind).unwrap().length, Some(3));
    let next: TransactResponse = machine.apply(backup.primitive, typical::commands(kind, 3).0).unwrap();
    assert!(next.revision > start.revision);
}

#[test]
fn begin_rejects_too_little_space_another_type_a_later_level_and_locks() {
    let (mut machine, backup) = with_map();
    let mut rejection = |backup: Backup| {
        let error = backup.stage(&mut machine, true).unwrap_err();
        (error.code(), error.message().to_owned())
    };
    let with = |begin| Backup { begin, ..backup.clone() };
    let as_kind = |kind| {
        let (primitive, create) = described(kind, "p");
        Backup { primitive, create, ..backup.clone() }
    };
    for (backup, code, text) in [
        (
            with(Begin { state_bytes: 1 << 40, ..backup.begin }),
            ErrorCode::ResourceExhausted,
            "spec.limits.stateBytes",
        ),
        (
            with(Begin { object_bytes: 1 << 50, ..backup.begin }),
            ErrorCode::ResourceExhausted,
            "spec.limits.objectBytes",
        ),
        (
            with(Begin { message_bytes: 1 << 50, ..backup.begin }),
            ErrorCode::ResourceExhausted,
            "spec.limits.messageBytes",
        ),
        (with(Begin { level: 99, ..backup.begin }), ErrorCode::NotSupported, "feature level 99"),
        (as_kind(PrimitiveKind::Set), ErrorCode::Forbidden, "used by an existing map"),
        (Backup { primitive: PrimitiveId(9), ..backup.clone() }, ErrorCode::Invalid, "first_use"),
    ] {
        let found = rejection(backup);
        assert!(found.0 == code && found.1.contains(text), "{found:?}");
    }
    let error = as_kind(PrimitiveKind::Lock).stage(&mut Machine::new(), true).unwrap_err();
    assert!(error.message().contains("stores no data"), "{error}");
    let raised = backup.step(&mut machine, 0, Step::RaiseIndex(Raise { index: u64::MAX }));
    assert_eq!(raised.unwrap_err().code(), ErrorCode::Invalid);
    assert_eq!(
        backup.step(&mut machine, 1, Step::Commit(Commit::default())).unwrap_err().code(),
        ErrorCode::Expired
    );
}

#[test]
fn records_cannot_exceed_the_limit_or_reach_another_table() {
    let (mut machine, mut backup) = with_map();
    machine.limits.state_bytes = machine.store.bytes() + 2_000;
    backup.records[0].value = vec![0; 5_000].into();
    assert_eq!(backup.stage(&mut machine, true).unwrap_err().code(), ErrorCode::ResourceExhausted);
    backup.records[0].table = Table::Registry as u32;
    assert_eq!(backup.stage(&mut machine, true).unwrap_err().code(), ErrorCode::Invalid);
}

#[test]
fn unreadable_records_end_the_undo_but_not_the_replica() {
    for kind in PrimitiveKind::ALL.into_iter().filter(|kind| crate::can_undo(*kind)) {
        let (mut machine, mut backup) = filled(kind, 3);
        delete(&mut machine, backup.primitive);
        backup.records.iter_mut().for_each(|record| record.value = "\x09garbage".into());
        let problem =
            backup.undo(&mut machine, false).map_or_else(|error| error.to_string(), |it| it.problem);
        assert!(problem.contains("invalid record"), "{kind}: {problem}");
    }
}

#[test]
fn bug_begin_rejects_what_exceeds_the_limit_of_the_application() {
    let (mut machine, backup) = with_map();
    let large = Backup { begin: Begin { state_bytes: 10_000, ..backup.begin }, ..backup.clone() };
    let later = Backup {
        begin: Begin { state_bytes: 5_000, earlier_bytes: 5_000, ..backup.begin },
        ..backup.clone()
    };
    machine.meter.set_application_limit(9_000);
    for backup in [&large, &later] {
        let error = backup.stage(&mut machine, true).unwrap_err();
        assert!(error.message().contains("spec.limits.applicationBytes"), "{error}");
    }
    machine.meter.set_application_limit(10_000);
    let added_bytes = large.stage(&mut machine, true).unwrap().added_bytes;
    assert!((9_000..10_000).contains(&added_bytes), "the replaced data does not count: {added_bytes}");
}

#[test]
fn bug_repeated_undo_adds_the_delayed_messages_of_an_earlier_level_once() {
    let mut old = Machine::new();
    old.level = synod_types::FeatureLevel(3);
    let queue = old.create_on_first_use(PrimitiveKind::Queue, "p");
    let push = queue::v1::PushRequest {
        values: vec!["job".into(); 3],
        delay_ms: Some(60_000),
        ..Default::default()
    };
    old.apply::<()>(queue, Operation::QueuePush(push)).unwrap();
    let backup = Backup::of(&old, PrimitiveKind::Queue).unwrap();
    let mut machine = Machine::new();
    assert_eq!([(); 2].map(|()| backup.undo(&mut machine, false).unwrap().restored), [3, 0]);
    let later = Backup::of(&machine, PrimitiveKind::Queue).unwrap();
    assert_eq!(later.undo(&mut machine, false).unwrap().restored, 0);
}

#[test]
fn queue_returns_with_its_pause_and_its_rate() {
    use queue::v1::{
        Options, PushRequest, ReceiveRequest, ReceiveResponse, SetPausedRequest, SetPausedResponse,
    };
    let set_paused = |paused| Operation::QueueSetPaused(SetPausedRequest { primitive: None, paused });
    for replace in [false, true] {
        let mut machine = Machine::new();
        let options = Options { max_rate: Some(1), ..Default::default() };
        let id = machine.configure("p", synod_proto::primitive::v1::options::OfType::Queue(options));
        let push = PushRequest { values: vec!["job".into(); 3], ..Default::default() };
        for command in [Operation::QueuePush(push), set_paused(true)] {
            machine.apply::<()>(id, command).unwrap();
        }
        let backup = Backup::of(&machine, PrimitiveKind::Queue).unwrap();
        delete(&mut machine, id);
        assert_eq!(backup.undo(&mut machine, replace).unwrap().restored, 3);
        assert_eq!(machine.apply(id, set_paused(false)), Ok(SetPausedResponse { was_paused: true }));
        let receive =
            ReceiveRequest { request_id: "r".into(), count: 3, visibility_ms: 100, ..Default::default() };
        assert_eq!(
            machine.apply::<ReceiveResponse>(id, Operation::QueueReceive(receive)).unwrap().messages.len(),
            1
        );
    }
}

#[test]
fn bug_replace_removes_the_options_of_a_keyspace_that_the_backup_lacks() {
    let (mut machine, backup) = filled(PrimitiveKind::Keyspace, 2);
    let options = keyspace::v1::Options { history: 0, max_age_ms: 1_000 };
    machine.configure("p", synod_proto::primitive::v1::options::OfType::Keyspace(options));
    backup.undo(&mut machine, true).unwrap();
    let write = typical::commands(PrimitiveKind::Keyspace, 0).0;
    let first: keyspace::v1::TransactResponse = machine.apply(backup.primitive, write.clone()).unwrap();
    for _ in 0..10 {
        machine.apply::<()>(backup.primitive, write.clone()).unwrap();
        machine.advance_ms(1_000);
    }
    let range = Some(RangeRequest { key: "a".into(), revision: first.revision, ..Default::default() });
    let query = Query::KeyspaceRange(keyspace::v1::RangeRequest { range, ..Default::default() });
    machine.query::<keyspace::v1::RangeResponse>(backup.primitive, query).unwrap();
}
