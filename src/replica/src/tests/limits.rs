//! Limits that change while the partition is running.

use synod_proto::map::v1::transact_request::{Operation as MapOperation, operation};
use synod_proto::objects::v1 as objects;

use super::*;

type Attempt = fn(&mut Partition, PrimitiveId) -> Result<(), ErrorCode>;

impl Partition {
    pub(super) fn set_limits(&mut self, limits: Limits) {
        self.last_tag += 1;
        self.input(Input::Admin(self.last_tag, Admin::SetLimits(limits)));
        self.admin_replies[&self.last_tag].expect("the limits change");
    }
}

/// Puts an entry with a key of 10 bytes and a value of 2,000.
fn put_entry(partition: &mut Partition, map: PrimitiveId) -> Result<(), ErrorCode> {
    partition.propose(0, 0, 0, map, put("ten bytes.", &"x".repeat(2_000))).map(drop)
}

fn transact(partition: &mut Partition, map: PrimitiveId) -> Result<(), ErrorCode> {
    let put = |key: &str| MapOperation {
        number: 0,
        operation: Some(operation::Operation::Put(map::PutRequest { key: key.into(), ..Default::default() })),
    };
    let request = map::TransactRequest { operations: vec![put("a"), put("b")], ..Default::default() };
    partition.propose(0, 0, 0, map, Operation::MapTransact(request)).map(drop)
}

fn open(partition: &mut Partition, _: PrimitiveId) -> Result<(), ErrorCode> {
    partition.call(request::Body::Open(Open { timeout_ms: 10_000, client: String::new() })).map(drop)
}

/// Closes its session, so that every attempt begins without results.
fn keep_two_results(partition: &mut Partition, map: PrimitiveId) -> Result<(), ErrorCode> {
    let session = partition.open(10_000);
    partition.propose(session, 1, 0, map, put("a", "1")).unwrap();
    let second = partition.propose(session, 2, 0, map, put("a", "2")).map(drop);
    partition.close(session).unwrap();
    second
}

/// Adds two waiters to a lock that is held.
fn wait_twice(partition: &mut Partition, _: PrimitiveId) -> Result<(), ErrorCode> {
    let name = format!("lock of request {}", partition.last_tag);
    let lock = partition.create(PrimitiveKind::Lock, &name);
    ["a", "b", "c"].into_iter().try_for_each(|request_id| {
        let request = lock::AcquireRequest {
            request_id: request_id.into(),
            mode: lock::Mode::Write.into(),
            lease_ms: Some(60_000),
            ..Default::default()
        };
        partition.propose(0, 0, 0, lock, Operation::LockAcquire(request)).map(drop)
    })
}

/// Makes three changes, then watches from before them.
fn watch_from_earlier(partition: &mut Partition, map: PrimitiveId) -> Result<(), ErrorCode> {
    let before = partition.replica.machine().applied().position.get();
    for number in 0..3 {
        partition.put(map, "k", &format!("{before} {number}"));
    }
    let tag = partition.watch(map, before, None);
    partition.reply(tag).unwrap().map(drop)
}

fn put_new_key(partition: &mut Partition, map: PrimitiveId) -> Result<(), ErrorCode> {
    let key = partition.last_tag.to_string();
    partition.propose(0, 0, 0, map, put(&key, "")).map(drop)
}

/// Starts an upload with a chunk that is stored on disk.
fn append_chunk(partition: &mut Partition, _: PrimitiveId) -> Result<(), ErrorCode> {
    let name = format!("objects of request {}", partition.last_tag);
    let objects = partition.create(PrimitiveKind::Objects, &name);
    let data = vec![1; 4_097].into();
    let request = objects::AppendRequest { upload_id: "u".into(), data, ..Default::default() };
    partition.propose(0, 0, 0, objects, Operation::ObjectsAppend(request)).map(drop)
}

#[test]
fn every_limit_applies_from_the_moment_it_changes() {
    let default = Limits::default;
    // A new field must get a case.
    let Limits {
        request_bytes: _,
        key_bytes: _,
        value_bytes: _,
        transaction_operations: _,
        sessions: _,
        session_result_bytes: _,
        waiters: _,
        history_changes: _,
        history_bytes: _,
        state_bytes: _,
        object_bytes: _,
    } = default();
    let cases: [(Limits, Attempt, ErrorCode); 11] = [
        (Limits { request_bytes: 1_999, ..default() }, put_entry, ErrorCode::Invalid),
        (Limits { key_bytes: 9, ..default() }, put_entry, ErrorCode::Invalid),
        (Limits { value_bytes: 1_999, ..default() }, put_entry, ErrorCode::Invalid),
        (Limits { transaction_operations: 1, ..default() }, transact, ErrorCode::Invalid),
        (Limits { sessions: 1, ..default() }, open, ErrorCode::ResourceExhausted),
        (Limits { session_result_bytes: 1, ..default() }, keep_two_results, ErrorCode::ResourceExhausted),
        (Limits { waiters: 1, ..default() }, wait_twice, ErrorCode::ResourceExhausted),
        (Limits { history_changes: 2, ..default() }, watch_from_earlier, ErrorCode::Compacted),
        (Limits { history_bytes: 1, ..default() }, watch_from_earlier, ErrorCode::Compacted),
        (Limits { state_bytes: 1, ..default() }, put_new_key, ErrorCode::ResourceExhausted),
        (Limits { object_bytes: 4_096, ..default() }, append_chunk, ErrorCode::ResourceExhausted),
    ];
    let mut partition = Partition::new();
    let map = partition.create(PrimitiveKind::Map, "m");
    for (limits, attempt, expected) in cases {
        assert_eq!(attempt(&mut partition, map), Ok(()), "{limits:?}");
        partition.set_limits(limits.clone());
        assert_eq!(attempt(&mut partition, map), Err(expected), "{limits:?}");
        partition.set_limits(default());
    }
}

#[test]
fn changed_limits_are_part_of_the_state() {
    let mut partition = Partition::new();
    let limits = Limits { waiters: 7, ..Limits::default() };
    partition.set_limits(limits.clone());
    assert_eq!(partition.replica.status().limits, limits);
    partition.input(Input::Admin(1_000, Admin::Snapshot));
    let SnapshotJob { state, metadata, history } = partition.snapshots.pop().unwrap();
    let mut store = MemoryStore::default();
    for table in Table::ALL {
        for pair in state.scan(table, synod_storage::state::KeyRange::all()) {
            let (key, value) = pair.unwrap();
            store.put(table, &key, &value).unwrap();
        }
    }
    let restored = Partition::start(Box::new(store), history, metadata, Options::default());
    assert_eq!(restored.replica.status().limits, limits);
}

/// A full partition with many idle sessions cannot grow without limit by the results of deletions.
#[test]
fn session_of_a_full_partition_keeps_one_result() {
    let mut partition = Partition::new();
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    let session = partition.open(10_000);
    partition.set_limits(Limits { state_bytes: 1, ..Limits::default() });
    assert_eq!(partition.increment(session, 1, 0, hits), Ok(1));
    assert_eq!(partition.increment(session, 2, 0, hits), Err(ErrorCode::ResourceExhausted));
    assert_eq!(partition.increment(session, 2, 1, hits), Ok(2), "an acknowledgment frees space");
    assert_eq!(partition.keep_alive(session), Ok(()));
    assert!(partition.close(session).is_ok());
}
