//! Sessions that clients have chosen.

use synod_proto::session::v1::InChosenSession;
use synod_proto::session::v1::in_chosen_session::Request as InSession;
use synod_proto::types::v1::ChosenSession;

use super::*;

/// A request in the session whose UUID has this time.
fn in_session(time_ms: u64, request: InSession) -> request::Body {
    let uuid = (u128::from(time_ms) << 80 | 7 << 76).to_be_bytes().to_vec().into();
    let session = Some(ChosenSession { uuid, timeout_ms: 2_000 });
    request::Body::InChosenSession(InChosenSession { session, request: Some(request) })
}

fn write(sequence: u64, counter: PrimitiveId) -> InSession {
    InSession::Propose(Propose { sequence, command: command(counter, increment()), ..Propose::default() })
}

#[test]
fn first_write_starts_the_session_and_each_write_extends_it() {
    let mut partition = Partition::new();
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    let keep_alive = || in_session(1, InSession::KeepAlive(KeepAlive::default()));
    assert_eq!(partition.call(keep_alive()), Err(ErrorCode::SessionNotFound));
    for sequence in [1, 2, 1, 3, 2] {
        partition.call(in_session(1, write(sequence, hits))).unwrap();
        partition.run(ms(1_500));
    }
    assert_eq!(partition.count(hits), Ok(3));
    partition.call(keep_alive()).unwrap();
    partition.run(ms(2_100));
    assert_eq!(partition.call(keep_alive()), Err(ErrorCode::SessionNotFound));
    assert_eq!(partition.call(in_session(1, write(1, hits))), Err(ErrorCode::SessionNotFound));
    assert_eq!(partition.count(hits), Ok(3));
}

#[test]
fn late_copy_of_a_write_is_rejected_after_its_session_was_forgotten() {
    let mut partition =
        Partition::with(Limits { state_bytes: 64 << 10, ..Limits::default() }, Options::default());
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    let mut records = Vec::new();
    for time_ms in (10..400).step_by(10) {
        partition.call(in_session(time_ms, write(1, hits))).unwrap();
        partition.call(in_session(time_ms, InSession::Close(Close::default()))).unwrap();
        records.push(partition.replica.machine().store().len());
    }
    assert_eq!(records[10], records[38], "the memory is bounded");
    for time_ms in (10..400).step_by(10) {
        assert_eq!(partition.call(in_session(time_ms, write(1, hits))), Err(ErrorCode::SessionNotFound));
    }
    assert_eq!(partition.count(hits), Ok(39));

    // A client whose clock is behind learns which time it needs.
    let tag = partition.send(in_session(5, write(1, hits)));
    let reply::Body::Error(error) = partition.replies[&(CLIENT, tag)][0].1.clone() else {
        panic!("executed")
    };
    partition.call(in_session(error.min_session_time_ms, write(1, hits))).unwrap();
}

#[test]
fn write_for_a_missing_primitive_can_be_repeated_with_its_number() {
    let mut partition = Partition::new();
    let hits = PrimitiveId::of("default", PrimitiveKind::Counter, "hits");
    assert_eq!(partition.call(in_session(1, write(1, hits))), Err(ErrorCode::UnknownPrimitive));
    partition.create(PrimitiveKind::Counter, "hits");
    partition.call(in_session(1, write(1, hits))).unwrap();
    assert_eq!(partition.count(hits), Ok(1));
}

#[test]
fn only_a_write_after_the_last_one_of_an_ended_session_has_certainly_not_happened() {
    let mut partition = Partition::new();
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    for (time_ms, acknowledged) in [(1, 0), (2, 3)] {
        partition.call(in_session(time_ms, write(3, hits))).unwrap();
        // It deletes the results, and stores none.
        let missing = command(PrimitiveId(7), increment());
        let last = Propose { sequence: 4, acknowledged, command: missing, ..Propose::default() };
        partition.call(in_session(time_ms, InSession::Propose(last))).unwrap_err();
        partition.run(ms(2_100));
        for (sequence, is_final) in [(2, false), (3, false), (4, true), (5, true)] {
            let tag = partition.send(in_session(time_ms, write(sequence, hits)));
            let reply::Body::Error(error) = partition.replies[&(CLIENT, tag)][0].1.clone() else {
                panic!("executed")
            };
            assert_eq!(ErrorCode::from_number(error.code), ErrorCode::SessionNotFound);
            assert_eq!(error.is_final, is_final, "{sequence}");
        }
    }
}
