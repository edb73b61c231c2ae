//! Reads: linearizable by default, sequential on request.

use super::*;

#[test]
fn read_sees_all_acknowledged_writes() {
    let mut partition = Partition::new();
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    for expected in 1..=10 {
        partition.increment(0, 0, 0, hits).unwrap();
        assert_eq!(partition.count(hits), Ok(expected));
    }
}

#[test]
fn sequential_read_waits_for_seen_index() {
    let mut partition = Partition::new();
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    let seen = partition.replica.machine().applied().index;
    let now = partition.send(get(hits, Consistency::Sequential, seen.get()));
    let later = partition.send(get(hits, Consistency::Sequential, seen.get() + 1));
    assert!(partition.reply(now).is_some());
    assert_eq!(partition.reply(later), None);
    partition.increment(0, 0, 0, hits).unwrap();
    let Some(Ok(reply::Body::Result(result))) = partition.reply(later) else { panic!("no answer") };
    assert_eq!(counter::GetResponse::decode(result).unwrap().value, 1);
}

#[test]
fn reads_are_limited_and_validated() {
    let options = Options { reads_in_flight_max: 1, ..Options::default() };
    let mut partition = Partition::with(Limits::default(), options);
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    let seen = partition.replica.machine().applied().index;
    partition.send(get(hits, Consistency::Sequential, seen.get() + 1_000));
    assert_eq!(partition.count(hits), Err(ErrorCode::ResourceExhausted));
    partition.input(Input::Disconnected(CLIENT));
    assert_eq!(partition.count(hits), Ok(0), "reads of a disconnected client are dropped");
    let garbage = synod_proto::session::v1::Query { query: vec![0xff].into(), ..Default::default() };
    assert_eq!(partition.call(request::Body::Query(garbage)), Err(ErrorCode::Invalid));
    let unknown = synod_proto::session::v1::Query { consistency: 9, ..Default::default() };
    assert_eq!(partition.call(request::Body::Query(unknown)), Err(ErrorCode::Invalid));
}

#[test]
fn impossible_admin_requests_are_rejected() {
    let mut partition = Partition::new();
    partition.input(Input::Admin(1, Admin::Transfer(None)));
    partition.input(Input::Admin(2, Admin::Promote(MemberId(5))));
    partition.input(Input::Admin(3, Admin::Remove(MEMBER)));
    partition.input(Input::Admin(4, Admin::Transfer(Some(MEMBER))));
    assert_eq!(partition.admin_replies[&1], Err(ErrorCode::Conflict));
    assert_eq!(partition.admin_replies[&2], Err(ErrorCode::Conflict));
    assert_eq!(partition.admin_replies[&3], Err(ErrorCode::Conflict));
    assert_eq!(partition.admin_replies[&4], Ok(MEMBER.get()));
}

#[test]
fn replica_stops_after_disk_failure() {
    let mut partition = Partition::new();
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    partition.disk_works = false;
    let propose = Propose { command: command(hits, increment()), ..Propose::default() };
    let tag = partition.send(request::Body::Propose(propose));
    partition
        .input(Input::DiskFailed(synod_types::Error::new(ErrorCode::Corrupt, "fsync: input/output error")));
    assert_eq!(partition.reply(tag), Some(Err(ErrorCode::Unavailable)));
    assert!(partition.failed.as_deref().is_some_and(|why| why.contains("input/output error")));
    partition.disk_works = true;
    partition.run(ms(1_000));
    assert!(partition.writes.is_empty(), "a stopped replica does not write");
    assert!(partition.replica.deadline() > partition.now + ms(1_000), "a stopped replica has no deadlines");
    assert_eq!(partition.count(hits), Err(ErrorCode::Unavailable));
    let tag = partition.send(request::Body::Propose(Propose::default()));
    let (_, body) = partition.replies[&(CLIENT, tag)].last().unwrap();
    let reply::Body::Error(error) = body else { panic!("{body:?}") };
    assert_eq!(error.leader, None, "a stopped replica does not return a leader hint");
}

#[test]
fn large_reads_are_limited_by_their_size() {
    let mut partition = Partition::new();
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    let operation =
        Some(query::Operation::MapGet(map::GetRequest { key: "k".repeat(4_096), ..Default::default() }));
    let primitive = PrimitiveId::of("default", PrimitiveKind::Map, "m").get();
    let encoded = Bytes::from(Query { primitive, operation, ..Default::default() }.encode_to_vec());
    let fitting = crate::reads::LARGE_BYTES_MAX / 2 / encoded.len();
    let large = request::Body::Query(synod_proto::session::v1::Query {
        consistency: Consistency::Sequential as i32,
        seen_index: partition.replica.machine().applied().index.get() + 1,
        query: encoded,
    });
    for _ in 0..2 {
        partition.input(Input::Disconnected(CLIENT));
        for _ in 0..fitting {
            let tag = partition.send(large.clone());
            assert_eq!(partition.reply(tag), None);
        }
        assert_eq!(partition.call(large.clone()), Err(ErrorCode::ResourceExhausted));
    }
    assert_eq!(partition.count(hits), Ok(0), "small reads continue");
    partition.increment(0, 0, 0, hits).unwrap();
    assert_eq!(partition.call(large), Err(ErrorCode::NotFound), "served reads no longer count");
}

#[test]
fn bug_waiting_read_does_not_keep_its_frame() {
    let mut partition = Partition::new();
    let contains = synod_proto::bloom::v1::ContainsRequest { primitive: None, items: vec!["item".into()] };
    let operation = Some(query::Operation::BloomContains(contains));
    let frame = Bytes::from(Query { operation, ..Default::default() }.encode_to_vec());
    let tag = partition.send(request::Body::Query(synod_proto::session::v1::Query {
        consistency: Consistency::Sequential as i32,
        seen_index: u64::MAX,
        query: frame.clone(),
    }));
    assert_eq!(partition.reply(tag), None);
    assert!(frame.is_unique());
}
