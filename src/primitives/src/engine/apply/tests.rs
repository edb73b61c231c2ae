//! Tests of the dispatch of commands.

use synod_proto::counter::v1::SetRequest;
use synod_proto::election::v1::{EnterRequest, WithdrawRequest};
use synod_proto::lock::v1::{AcquireRequest, AcquireResponse, Mode, ReleaseRequest};
use synod_proto::map::v1::{ClearResponse, PutRequest, PutResponse};
use synod_proto::value;

use super::*;
use crate::testing::Machine;

#[test]
fn apply_rejects_missing_primitive_and_wrong_type() {
    let mut machine = Machine::new();
    let set = || Operation::CounterSet(SetRequest::default());
    let nothing: Result<ClearResponse, _> = machine.apply(PrimitiveId(7), set());
    assert_eq!(nothing, Err(ErrorCode::UnknownPrimitive));
    assert_eq!(machine.last_error(), "no such counter on this partition");
    let map = machine.create(PrimitiveKind::Map, "m");
    let other: Result<ClearResponse, _> = machine.apply(map, set());
    assert_eq!(other, Err(ErrorCode::Invalid));
    assert_eq!(machine.last_error(), "map does not support counter operations");
}

/// Locks that are used once must not need memory forever (curator#307).
#[test]
fn bug_unused_primitive_leaves_no_state_unless_it_was_created_explicitly() {
    let candidate = || "c".to_owned();
    let request_id = || "r".to_owned();
    let acquire = AcquireRequest { request_id: request_id(), mode: Mode::Write.into(), ..Default::default() };
    let uses = [
        (
            PrimitiveKind::Lock,
            Operation::LockAcquire(acquire),
            Operation::LockRelease(ReleaseRequest { request_id: request_id(), ..Default::default() }),
        ),
        (
            PrimitiveKind::Election,
            Operation::ElectionEnter(EnterRequest { candidate: candidate(), ..Default::default() }),
            Operation::ElectionWithdraw(WithdrawRequest { candidate: candidate(), ..Default::default() }),
        ),
        (
            PrimitiveKind::Value,
            Operation::ValueSet(value::v1::SetRequest::default()),
            Operation::ValueDelete(value::v1::DeleteRequest::default()),
        ),
    ];
    for (kind, first, last) in uses {
        let mut machine = Machine::new();
        machine.session = SessionId(7);
        let primitive = machine.create_on_first_use(kind, "p");
        let run = |machine: &mut Machine, operation: &Operation| {
            machine.apply::<()>(primitive, operation.clone()).unwrap();
        };
        for is_explicit in [false, true] {
            if is_explicit {
                machine.create(kind, "p");
            }
            run(&mut machine, &first);
            assert!(registry::exists(&machine.store, primitive, kind).unwrap(), "{kind}");
            run(&mut machine, &last);
            assert_eq!(registry::exists(&machine.store, primitive, kind), Ok(is_explicit), "{kind}");
            machine.end_session(SessionId(7));
            assert_eq!(machine.is_empty(), !is_explicit, "{kind}");
        }
    }
}

#[test]
fn apply_rejects_command_of_a_newer_version() {
    let rejected = Machine::new().apply_encoded(Command::default());
    assert_eq!(rejected.map_err(|error| error.code()), Err(ErrorCode::NotSupported));
}

#[test]
fn bug_timers_with_equal_deadlines_fire_in_creation_order() {
    let mut machine = Machine::new();
    let map = machine.create(PrimitiveKind::Map, "m");
    for (key, ttl_ms) in [("c", 100), ("a", 100), ("b", 100), ("first", 50)] {
        let request = PutRequest { key: key.into(), ttl_ms: Some(ttl_ms), ..Default::default() };
        let _: PutResponse = machine.apply(map, Operation::MapPut(request)).unwrap();
    }
    machine.take_changes();
    assert_eq!(machine.advance_ms(100), 4);
    let keys: Vec<_> = machine.take_changes().into_iter().map(|change| change.key).collect();
    assert_eq!(keys, ["first", "c", "a", "b"]);
}

#[test]
fn end_of_a_session_with_many_locks_releases_all_of_them_in_steps() {
    let mut machine = Machine::new();
    let locks: Vec<_> = (0..PRIMITIVES_AT_ONCE + 20)
        .map(|number| machine.create(PrimitiveKind::Lock, &format!("l{number}")))
        .collect();
    machine.session = SessionId(7);
    for lock in &locks {
        let request =
            AcquireRequest { request_id: "r".into(), mode: Mode::Write.into(), ..Default::default() };
        let _: AcquireResponse = machine.apply(*lock, Operation::LockAcquire(request)).unwrap();
    }
    machine.take_changes();
    machine.end_session(SessionId(7));
    let mut lost = machine.take_changes();
    // The records of the session's commands count as one primitive.
    assert_eq!(lost.len() as u64, PRIMITIVES_AT_ONCE - 1, "the work of one command is bounded");
    machine.advance_ms(0);
    lost.extend(machine.take_changes());
    let lost: Vec<_> = lost.into_iter().map(|change| change.primitive).collect();
    assert!(lost.is_sorted() && lost.len() == locks.len(), "{lost:?}");
}

#[test]
fn next_deadline_returns_the_earliest_deadline() {
    let mut machine = Machine::new();
    let map = machine.create(PrimitiveKind::Map, "m");
    assert_eq!(timers::next_deadline(&machine.store), Ok(None));
    let start = machine.now;
    for (key, ttl_ms) in [("a", 100), ("b", 50)] {
        let request = PutRequest { key: key.into(), ttl_ms: Some(ttl_ms), ..Default::default() };
        let _: PutResponse = machine.apply(map, Operation::MapPut(request)).unwrap();
    }
    assert_eq!(timers::next_deadline(&machine.store), Ok(Some(start.plus_ms(50))));
    machine.advance_ms(60);
    assert_eq!(timers::next_deadline(&machine.store), Ok(Some(start.plus_ms(100))));
}

#[test]
fn first_use_with_options_is_rejected_and_leaves_nothing() {
    use synod_proto::primitive::v1::Options;
    use synod_proto::primitive::v1::options::OfType;
    use synod_proto::stream::v1 as stream;
    let mut machine = Machine::new();
    let (primitive, create) = crate::testing::described(PrimitiveKind::Stream, "s");
    let of_type = Some(OfType::Stream(stream::Options { max_messages: 1, ..Default::default() }));
    let publish =
        stream::PublishRequest { messages: vec![stream::NewMessage::default()], ..Default::default() };
    let command = Command {
        primitive: primitive.get(),
        first_use: Some(Create { options: Some(Options { of_type }), ..create }),
        guard: None,
        expected_options: None,
        expected_version: None,
        operation: Some(Operation::StreamPublish(publish)),
    };
    assert!(machine.apply_encoded(command).is_err());
    assert!(machine.is_empty());
}
