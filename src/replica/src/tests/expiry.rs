//! Timers: what clients see after an expiry, and how many timers one entry fires.

use synod_storage::state::KeyRange;

use super::*;

fn put_with_ttl(key: &str, ttl_ms: u64) -> Operation {
    Operation::MapPut(map::PutRequest { key: key.into(), ttl_ms: Some(ttl_ms), ..Default::default() })
}

fn get_sequential(map: PrimitiveId, key: &str, seen_index: u64) -> request::Body {
    let get = map::GetRequest { key: key.into(), ..Default::default() };
    let query =
        Query { primitive: map.get(), operation: Some(query::Operation::MapGet(get)), ..Default::default() };
    request::Body::Query(synod_proto::session::v1::Query {
        consistency: Consistency::Sequential as i32,
        seen_index,
        query: query.encode_to_vec().into(),
    })
}

/// Another member with the same state, which receives nothing from now on.
fn lagging_member(partition: &mut Partition) -> Replica {
    partition.input(Input::Admin(1, Admin::Snapshot));
    let job = partition.snapshots.pop().unwrap();
    let mut store = MemoryStore::default();
    for table in Table::ALL {
        for pair in job.state.scan(table, KeyRange::all()) {
            let (key, value) = pair.unwrap();
            store.put(table, &key, &value).unwrap();
        }
    }
    let start = Start { snapshot: job.metadata.clone(), ..Start::default() };
    let member = MemberId(2);
    let protocol = Raft::new(partition.now, member, raft::Options::default(), start).unwrap();
    let machine = Machine::load(Box::new(store), job.history, Features::default()).unwrap();
    Replica::new(partition.now, member, Options::default(), Box::new(protocol), machine, job.metadata, 0)
}

impl Partition {
    /// Completes the oldest disk write.
    fn finish_write(&mut self) {
        let write = self.writes.remove(0);
        self.input(Input::Persisted(write.token));
    }
}

#[test]
fn sequential_read_never_returns_an_entry_after_the_client_saw_it_expire() {
    let mut partition = Partition::new();
    let map = partition.create(PrimitiveKind::Map, "m");
    partition.propose(0, 0, 0, map, put_with_ttl("k", 500)).unwrap();
    let mut follower = lagging_member(&mut partition);
    let read = |follower: &mut Replica, now, seen_index| {
        let request = Request { tag: 1, body: Some(get_sequential(map, "k", seen_index)) };
        follower.handle(now, Input::Request(CLIENT, request));
        follower.flush(now).iter().any(|effect| matches!(effect, Effect::Reply { .. }))
    };
    assert!(
        read(&mut follower, partition.now, 0),
        "the follower serves clients that have seen nothing newer"
    );

    partition.run(ms(1_000));
    let tag = partition.send(get_sequential(map, "k", 0));
    let (seen, _) = partition.replies[&(CLIENT, tag)][0];
    assert_eq!(partition.reply(tag), Some(Err(ErrorCode::NotFound)));
    assert!(!read(&mut follower, partition.now, seen.get()), "the follower must wait for the expiry");
}

#[test]
fn client_can_read_and_watch_after_it_saw_an_expiry() {
    let mut partition = Partition::new();
    let map = partition.create(PrimitiveKind::Map, "m");
    let watch = partition.watch(map, 0, None);
    partition.propose(0, 0, 0, map, put_with_ttl("k", 500)).unwrap();
    partition.run(ms(1_000));
    let expired = partition.events[&(CLIENT, watch)].last().unwrap().clone();
    let read = partition.send(get_sequential(map, "k", expired.index));
    assert_eq!(partition.reply(read), Some(Err(ErrorCode::NotFound)));
    let again = Watch { primitive: map.get(), seen_index: expired.index, ..Watch::default() };
    let again = partition.send(request::Body::Watch(again));
    assert!(matches!(partition.reply(again), Some(Ok(reply::Body::Watching(_)))));
}

#[test]
fn remaining_time_falls_without_writes() {
    use synod_proto::primitive::v1::{TtlRequest, TtlResponse};
    let mut partition = Partition::new();
    let map = partition.create(PrimitiveKind::Map, "m");
    partition.propose(0, 0, 0, map, put_with_ttl("k", 60_000)).unwrap();
    let applied = partition.replica.machine().applied().index;
    partition.run(ms(20_000));
    let operation = Some(query::Operation::Ttl(TtlRequest { keys: vec!["k".into()], of_key: None }));
    let query = Query { primitive: map.get(), operation, ..Default::default() }.encode_to_vec().into();
    let query = synod_proto::session::v1::Query {
        consistency: Consistency::Linearizable as i32,
        seen_index: 0,
        query,
    };
    let Ok(reply::Body::Result(result)) = partition.call(request::Body::Query(query)) else {
        panic!("no result")
    };
    assert_eq!(TtlResponse::decode(result).unwrap().ttls[0].left_ms, 40_000);
    assert_eq!(partition.replica.machine().applied().index, applied);
}

#[test]
fn entry_fires_a_bounded_number_of_timers_and_requests_do_not_wait_for_the_rest() {
    let options = Options { timers_per_entry_max: 10, ..Options::default() };
    let mut partition = Partition::with(Limits::default(), options);
    let map = partition.create(PrimitiveKind::Map, "m");
    let keys: Vec<_> = (0..35).map(|number| format!("{number:02}")).collect();
    let deadline = partition.now + ms(60_000);
    for key in &keys {
        let ttl_ms = deadline.since(partition.now).as_millis() as u64;
        partition.propose(0, 0, 0, map, put_with_ttl(key, ttl_ms)).unwrap();
    }
    let watch = partition.watch(map, 0, None);

    partition.disk_works = false;
    partition.run(ms(60_010));
    let propose = Propose { command: command(map, put("new", "x")), ..Propose::default() };
    let write = partition.send(request::Body::Propose(propose));
    partition.finish_write();
    assert_eq!(partition.keys(watch), keys[..10]);
    partition.finish_write();
    assert!(matches!(partition.reply(write), Some(Ok(_))), "the write is in the second entry");
    assert_eq!(partition.keys(watch).len(), 21);

    partition.disk_works = true;
    partition.flush();
    let expired: Vec<_> = partition.keys(watch).into_iter().filter(|key| key != "new").collect();
    assert_eq!(expired, keys, "every timer fires, in order, without another request");
}

#[test]
fn bug_timer_that_removes_many_records_counts_as_several() {
    use synod_proto::indexed_map::v1::AppendRequest;
    let options = Options { timers_per_entry_max: 10, ..Options::default() };
    let mut partition = Partition::with(Limits::default(), options);
    let records = |partition: &Partition| partition.replica.machine().store().len();
    let empty = records(&partition);
    let map = partition.create(PrimitiveKind::IndexedMap, "m");
    for key in 0..500 {
        let append = AppendRequest { key: key.to_string(), ..Default::default() };
        partition.propose(0, 0, 0, map, Operation::IndexedMapAppend(append)).unwrap();
    }
    partition.disk_works = false;
    let delete = command(map, Operation::Delete(Default::default()));
    partition.send(request::Body::Propose(Propose { command: delete, ..Propose::default() }));
    partition.finish_write();
    let before = records(&partition);
    partition.finish_write();
    assert_eq!(before - records(&partition), 100, "one step of the removal, not ten");

    partition.disk_works = true;
    partition.flush();
    assert_eq!(records(&partition), empty);
}

#[test]
fn lease_keeps_its_remaining_time_when_log_time_skips_a_pause() {
    let (mut partition, start_ms) = (Partition::new(), 1_700_000_000_000);
    partition.input(Input::WallClock(start_ms));
    let id = partition.create(PrimitiveKind::Lock, "l");
    let acquire = |partition: &mut Partition, request_id: &str| {
        let request = lock::AcquireRequest {
            request_id: request_id.into(),
            mode: lock::Mode::Write.into(),
            lease_ms: Some(60_000),
            max_wait_ms: Some(0),
            ..Default::default()
        };
        partition.propose(0, 0, 0, id, Operation::LockAcquire(request)).map(drop)
    };
    assert_eq!(acquire(&mut partition, "a"), Ok(()));
    partition.run(ms(40_000));
    assert_eq!(acquire(&mut partition, "b"), Err(ErrorCode::Expired));
    partition.now = partition.now + ms(10_000);
    partition.input(Input::WallClock(start_ms + 50_000));
    partition.run(ms(19_900));
    assert_eq!(acquire(&mut partition, "c"), Err(ErrorCode::Expired));
    partition.run(ms(200));
    assert_eq!(acquire(&mut partition, "d"), Ok(()));
}
