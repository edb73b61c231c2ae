//! Sessions: exactly-once execution and timeouts.

use super::*;

#[test]
fn write_is_acknowledged_only_when_durable() {
    let mut partition = Partition::new();
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    partition.disk_works = false;
    let propose = Propose { command: command(hits, increment()), ..Propose::default() };
    let tag = partition.send(request::Body::Propose(propose));
    partition.run(ms(300));
    assert_eq!(partition.reply(tag), None);
    partition.disk_works = true;
    partition.flush();
    assert!(matches!(partition.reply(tag), Some(Ok(reply::Body::Result(_)))));
}

#[test]
fn retry_returns_first_result_without_executing_again() {
    let mut partition = Partition::new();
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    let session = partition.open(10_000);
    assert_eq!(partition.increment(session, 1, 0, hits), Ok(1));
    assert_eq!(partition.increment(session, 1, 0, hits), Ok(1));
    assert_eq!(partition.increment(session, 2, 0, hits), Ok(2));
    assert_eq!(partition.increment(session, 1, 0, hits), Ok(1));
    assert_eq!(partition.count(hits), Ok(2));
}

#[test]
fn retry_of_failed_write_returns_the_same_error() {
    let mut partition = Partition::new();
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    let session = partition.open(10_000);
    let update = |expected| {
        Operation::CounterUpdate(counter::UpdateRequest { expected, value: 5, ..Default::default() })
    };
    assert_eq!(partition.propose(session, 1, 0, hits, update(1)), Err(ErrorCode::Conflict));
    partition.increment(session, 2, 0, hits).unwrap();
    assert_eq!(
        partition.propose(session, 1, 0, hits, update(1)),
        Err(ErrorCode::Conflict),
        "it would succeed now, but the first result is final"
    );
}

/// The reference implementation executes a request again after its result was deleted.
#[test]
fn bug_duplicate_of_acknowledged_request_is_rejected() {
    let mut partition = Partition::new();
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    let session = partition.open(10_000);
    partition.increment(session, 1, 0, hits).unwrap();
    partition.increment(session, 2, 1, hits).unwrap();
    assert_eq!(partition.increment(session, 1, 0, hits), Err(ErrorCode::StaleSequence));
    assert_eq!(partition.increment(session, 0, 0, hits), Err(ErrorCode::StaleSequence));
    assert_eq!(partition.count(hits), Ok(2));
}

#[test]
fn requests_can_arrive_out_of_order() {
    let mut partition = Partition::new();
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    let session = partition.open(10_000);
    assert_eq!(partition.increment(session, 3, 0, hits), Ok(1));
    assert_eq!(partition.increment(session, 1, 0, hits), Ok(2));
    assert_eq!(partition.increment(session, 2, 1, hits), Ok(3));
    assert_eq!(partition.increment(session, 3, 1, hits), Ok(1));
}

#[test]
fn sequence_number_cannot_be_reused_for_another_command() {
    let mut partition = Partition::new();
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    let session = partition.open(10_000);
    partition.increment(session, 1, 0, hits).unwrap();
    let other = Operation::CounterSet(counter::SetRequest { value: 9, ..Default::default() });
    assert_eq!(partition.propose(session, 1, 0, hits, other), Err(ErrorCode::Invalid));
    assert_eq!(partition.count(hits), Ok(1));
}

#[test]
fn acknowledged_results_are_deleted() {
    let mut partition = Partition::new();
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    let session = partition.open(10_000);
    for sequence in 1..=50 {
        partition.increment(session, sequence, 0, hits).unwrap();
    }
    let results = |partition: &Partition| {
        let store = partition.replica.machine().store();
        store.scan(Table::Results, synod_storage::state::KeyRange::all()).count()
    };
    assert_eq!(results(&partition), 50);
    partition.increment(session, 51, 50, hits).unwrap();
    assert_eq!(results(&partition), 1);
    partition.close(session).unwrap();
    assert_eq!(results(&partition), 0);
}

/// Removes return the removed value: a small request has a large result.
#[test]
fn session_keeps_results_up_to_its_limit_in_bytes() {
    let limits = Limits { session_result_bytes: 10_000, ..Limits::default() };
    let mut partition = Partition::with(limits, Options::default());
    let map = partition.create(PrimitiveKind::Map, "m");
    for sequence in 1..=30 {
        partition.put(map, &sequence.to_string(), &"x".repeat(1_000));
    }
    let session = partition.open(10_000);
    let remove = |partition: &mut Partition, sequence: u64, acknowledged| {
        let request = map::RemoveRequest { key: sequence.to_string(), ..Default::default() };
        partition.propose(session, sequence, acknowledged, map, Operation::MapRemove(request))
    };
    // The first request is late.
    let outcomes: Vec<_> = (2..=30).map(|sequence| remove(&mut partition, sequence, 0)).collect();
    let accepted = outcomes.iter().take_while(|outcome| outcome.is_ok()).count();
    assert!((9..=10).contains(&accepted), "{accepted} results");
    assert!(outcomes[accepted..].iter().all(|outcome| *outcome == Err(ErrorCode::ResourceExhausted)));
    assert_eq!(remove(&mut partition, 2, 0), outcomes[0], "a retry still returns the first result");

    remove(&mut partition, 1, 0).expect("the first request is always accepted");
    for sequence in accepted as u64 + 2..=30 {
        remove(&mut partition, sequence, sequence - 1).expect("the rejection was not stored as a result");
    }
}

#[test]
fn writes_without_session_are_not_deduplicated() {
    let mut partition = Partition::new();
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    assert_eq!(partition.increment(0, 1, 0, hits), Ok(1));
    assert_eq!(partition.increment(0, 1, 0, hits), Ok(2));
}

#[test]
fn session_expires_after_its_timeout_and_not_earlier() {
    let mut partition = Partition::new();
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    let session = partition.open(2_000);
    partition.run(ms(1_990));
    partition.keep_alive(session).unwrap();
    partition.run(ms(1_990));
    assert_eq!(partition.increment(session, 1, 0, hits), Ok(1));
    partition.run(ms(20));
    assert_eq!(partition.keep_alive(session), Err(ErrorCode::SessionNotFound));
    assert_eq!(partition.increment(session, 2, 0, hits), Err(ErrorCode::SessionNotFound));
    assert_eq!(partition.replica.machine().sessions_open(), 0);
}

#[test]
fn pause_of_leader_does_not_expire_sessions() {
    let mut partition = Partition::new();
    let session = partition.open(5_000);
    partition.now = partition.now + ms(3_600_000);
    partition.flush();
    partition.keep_alive(session).unwrap();
}

#[test]
fn keep_alives_are_not_logged() {
    let mut partition = Partition::new();
    let session = partition.open(5_000);
    let before = partition.replica.status().protocol.last_index;
    for _ in 0..20 {
        partition.keep_alive(session).unwrap();
    }
    assert_eq!(partition.replica.status().protocol.last_index, before);
}

#[test]
fn unknown_and_closed_sessions_return_session_not_found() {
    let mut partition = Partition::new();
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    let session = partition.open(5_000);
    partition.close(session).unwrap();
    for session in [session, 999] {
        assert_eq!(partition.keep_alive(session), Err(ErrorCode::SessionNotFound));
        assert_eq!(partition.close(session), Err(ErrorCode::SessionNotFound));
        assert_eq!(partition.increment(session, 1, 0, hits), Err(ErrorCode::SessionNotFound));
    }
}

#[test]
fn sessions_are_validated_and_limited() {
    let mut partition = Partition::with(Limits { sessions: 2, ..Limits::default() }, Options::default());
    let open = |timeout_ms, client: &str| request::Body::Open(Open { timeout_ms, client: client.into() });
    for bad in [open(999, ""), open(86_400_001, ""), open(5_000, &"x".repeat(256))] {
        assert_eq!(partition.call(bad), Err(ErrorCode::Invalid));
    }
    partition.open(5_000);
    let second = partition.open(5_000);
    assert_eq!(partition.call(open(5_000, "")), Err(ErrorCode::ResourceExhausted));
    partition.close(second).unwrap();
    partition.open(5_000);
}

#[test]
fn write_above_in_flight_limit_is_rejected_immediately() {
    let options = Options { writes_in_flight_max: 2, ..Options::default() };
    let mut partition = Partition::with(Limits::default(), options);
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    partition.disk_works = false;
    let propose =
        || request::Body::Propose(Propose { command: command(hits, increment()), ..Propose::default() });
    let waiting = [partition.send(propose()), partition.send(propose())];
    assert_eq!(partition.call(propose()), Err(ErrorCode::ResourceExhausted));
    partition.disk_works = true;
    partition.flush();
    assert!(waiting.iter().all(|tag| matches!(partition.reply(*tag), Some(Ok(_)))));
    assert_eq!(partition.count(hits), Ok(2), "rejected writes are not executed");
}

#[test]
fn invalid_commands_are_rejected_without_changes() {
    let limits = Limits { request_bytes: 100, ..Limits::default() };
    let mut partition = Partition::with(limits, Options::default());
    let map = partition.create(PrimitiveKind::Map, "m");
    let hash = |partition: &Partition| {
        partition.replica.machine().store().scan(Table::Data, synod_storage::state::KeyRange::all()).count()
    };
    let before = hash(&partition);
    for bytes in [vec![0xff; 20], vec![], vec![1; 101]] {
        let propose = Propose { command: bytes.into(), ..Propose::default() };
        assert!(partition.call(request::Body::Propose(propose)).is_err());
    }
    assert_eq!(partition.propose(0, 0, 0, map, put("k", &"x".repeat(200))), Err(ErrorCode::Invalid));
    assert_eq!(partition.call(request::Body::Propose(Propose::default())), Err(ErrorCode::NotSupported));
    let nothing = Request { tag: 1_000, body: None };
    partition.input(Input::Request(CLIENT, nothing));
    assert_eq!(partition.reply(1_000), Some(Err(ErrorCode::NotSupported)));
    assert_eq!(hash(&partition), before);
    assert_eq!(partition.failed, None);
}

/// TTLs expire without any writes.
#[test]
fn timers_fire_without_traffic() {
    let mut partition = Partition::new();
    let map = partition.create(PrimitiveKind::Map, "m");
    let entry = map::PutRequest { key: "k".into(), ttl_ms: Some(500), ..Default::default() };
    partition.propose(0, 0, 0, map, Operation::MapPut(entry)).unwrap();
    let watch = partition.watch(map, 0, None);
    partition.run(ms(490));
    assert!(partition.keys(watch).is_empty(), "never early");
    partition.run(ms(20));
    assert_eq!(partition.keys(watch), ["k"]);
    let idle = partition.replica.status().protocol.last_index;
    partition.run(ms(5_000));
    assert_eq!(
        partition.replica.status().protocol.last_index,
        idle,
        "an idle partition does not write to the log"
    );
}

/// A replica to which nothing happens between two heartbeats must not mistake that time for a pause of its process.
#[test]
fn bug_slow_heartbeats_do_not_delay_expiry() {
    let bootstrap_configuration = bootstrap_configuration(Limits::default());
    let mut store = MemoryStore::default();
    bootstrap_configuration.write(&mut store).unwrap();
    let tick = ms(5_000);
    let raft = raft::Options { tick, election_ticks: 5, lease: tick * 4, ..raft::Options::default() };
    let options = Options { progress_interval: ms(3_600_000), ..Options::default() };
    let snapshot = bootstrap_configuration.metadata();
    let mut partition =
        Partition::start_with_raft(Box::new(store), History::default(), snapshot, options, raft);
    let map = partition.create(PrimitiveKind::Map, "m");
    let entry = map::PutRequest { key: "k".into(), ttl_ms: Some(60_000), ..Default::default() };
    partition.propose(0, 0, 0, map, Operation::MapPut(entry)).unwrap();
    let watch = partition.watch(map, 0, None);
    let session = partition.open(30_000);
    partition.run(ms(29_990));
    assert_eq!(partition.replica.machine().sessions_open(), 1, "never early");
    partition.run(ms(20));
    assert_eq!(partition.keep_alive(session), Err(ErrorCode::SessionNotFound));
    partition.run(ms(29_970));
    assert!(partition.keys(watch).is_empty(), "never early");
    partition.run(ms(30));
    assert_eq!(partition.keys(watch), ["k"]);
}

/// Clients of a deleted group must not be mistaken for clients of a new group with the same name.
#[test]
fn recreated_group_starts_above_all_numbers_of_the_old_one() {
    let mut old = Partition::new();
    let map = old.create(PrimitiveKind::Map, "m");
    let session = old.open(5_000);
    for number in 0..100 {
        old.put(map, &format!("{number}"), "x");
    }
    let seen = old.replica.machine().applied();
    let mut bootstrap_configuration = bootstrap_configuration(Limits::default());
    bootstrap_configuration.configuration.bootstrapped_at =
        LogTime(bootstrap_configuration.configuration.bootstrapped_at.get() + 1);
    let mut store = MemoryStore::default();
    bootstrap_configuration.write(&mut store).unwrap();
    let (store, history) = (Box::new(store), History::default());
    let mut new = Partition::start(store, history, bootstrap_configuration.metadata(), Options::default());
    let map = new.create(PrimitiveKind::Map, "m");
    assert_eq!(new.keep_alive(session), Err(ErrorCode::SessionNotFound));
    assert_eq!(new.increment(session, 1, 0, map), Err(ErrorCode::SessionNotFound));
    let watch = new.watch(map, seen.position.get(), None);
    assert_eq!(new.reply(watch), Some(Err(ErrorCode::Compacted)));
    assert!(
        new.open(5_000) > seen.index.get(),
        "session IDs, versions and fencing tokens are command indexes"
    );
}

#[test]
fn retry_of_a_write_to_a_frozen_keyspace_has_the_reason() {
    use synod_proto::keyspace::v1::{FreezeRequest, GrantLeaseRequest};
    let mut partition = Partition::new();
    let (keys, session_id) = (partition.create(PrimitiveKind::Keyspace, "k"), partition.open(10_000));
    let grant = Operation::KeyspaceGrantLease(GrantLeaseRequest { ttl_ms: 1_000, ..Default::default() });
    partition.propose(0, 0, 0, keys, grant.clone()).unwrap();
    partition.propose(0, 0, 0, keys, Operation::KeyspaceFreeze(FreezeRequest { frozen: true })).unwrap();
    let propose = Propose { session_id, sequence: 1, acknowledged: 0, command: command(keys, grant) };
    for _ in 0..2 {
        let tag = partition.send(request::Body::Propose(propose.clone()));
        let Some((_, reply::Body::Error(error))) = partition.replies[&(CLIENT, tag)].last() else {
            panic!("no error")
        };
        assert_eq!(error.reason, synod_types::Reason::KeyspaceFrozen.number());
    }
}
