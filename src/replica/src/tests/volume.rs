//! A volume that is nearly full.

use synod_proto::etcd::etcdserverpb::{PutRequest, RequestOp, TxnRequest, request_op};
use synod_proto::keyspace::v1 as keyspace;
use synod_proto::objects::v1 as objects;
use synod_proto::queue::v1 as queue;
use synod_proto::stream::v1 as stream;
use synod_types::space::Space;

use super::*;

const SNAPSHOT_LOG_BYTES: u64 = 1 << 20;

fn partition() -> (Partition, PrimitiveId) {
    let options = Options { snapshot_log_bytes: SNAPSHOT_LOG_BYTES, ..Options::default() };
    let mut partition = Partition::with(Limits::default(), options);
    let orders = partition.create(PrimitiveKind::Stream, "orders");
    (partition, orders)
}

/// Sets the free space, and waits until writes no longer wait for more.
fn leave_free(partition: &mut Partition, bytes: u64) {
    partition.report(Input::FreeBytes(bytes));
    partition.run(ms(7_000));
}

fn publish(bytes: usize) -> Operation {
    let message =
        stream::NewMessage { subject: "a".into(), payload: vec![1; bytes].into(), ..Default::default() };
    Operation::StreamPublish(stream::PublishRequest { messages: vec![message], ..Default::default() })
}

pub(super) fn leased_put(lease: i64, value_bytes: usize) -> Operation {
    transact(PutRequest {
        key: "lock/7".into(),
        value: vec![1; value_bytes].into(),
        lease,
        ..Default::default()
    })
}

fn transact(put: PutRequest) -> Operation {
    let success = vec![RequestOp { request: Some(request_op::Request::RequestPut(put)) }];
    let transaction = Some(TxnRequest { success, ..Default::default() });
    Operation::KeyspaceTransact(keyspace::TransactRequest { transaction, ..Default::default() })
}

fn purge() -> Operation {
    Operation::StreamPurge(stream::PurgeRequest::default())
}

#[test]
fn full_volume_rejects_what_adds_data() {
    let (mut partition, orders) = partition();
    let (jobs, map) =
        (partition.create(PrimitiveKind::Queue, "jobs"), partition.create(PrimitiveKind::Map, "m"));
    let push = Operation::QueuePush(queue::PushRequest { values: vec!["job".into()], ..Default::default() });
    let files = partition.create(PrimitiveKind::Objects, "files");
    let append =
        objects::AppendRequest { upload_id: "u".into(), data: vec![1; 4_097].into(), ..Default::default() };
    let reserve = 2 * SNAPSHOT_LOG_BYTES;
    for (free_bytes, expected) in [(reserve, Err(ErrorCode::ResourceExhausted)), (2 * reserve, Ok(()))] {
        partition.report(Input::FreeBytes(u64::MAX));
        partition.put(map, "k", "v");
        leave_free(&mut partition, free_bytes);
        assert_eq!(partition.propose(0, 0, 0, orders, publish(100)).map(drop), expected);
        assert_eq!(partition.propose(0, 0, 0, jobs, push.clone()).map(drop), expected);
        assert_eq!(
            partition.propose(0, 0, 0, files, Operation::ObjectsAppend(append.clone())).map(drop),
            expected
        );
        assert_eq!(partition.propose(0, 0, 0, map, put("new", "v")).map(drop), expected);
        partition.put(map, "k", "w");
        partition.propose(0, 0, 0, map, Operation::MapClear(Default::default())).unwrap();
        partition.propose(0, 0, 0, orders, purge()).unwrap();
    }
}

#[test]
fn bug_writes_that_outrun_a_snapshot_wait_for_its_space() {
    let (mut partition, orders) = partition();
    let session = partition.open(60_000);
    let cases = [(2 * SNAPSHOT_LOG_BYTES, 100), (2 * SNAPSHOT_LOG_BYTES, 5_000), (0, 5_000)];
    for (sequence, (free_bytes, bytes)) in (1..).zip(cases) {
        let attempt = |partition: &mut Partition| {
            partition.propose(session, sequence, 0, orders, publish(bytes)).map(drop)
        };
        partition.report(Input::FreeBytes(free_bytes));
        assert_eq!(attempt(&mut partition), Err(ErrorCode::Unavailable));
        partition.propose(0, 0, 0, orders, purge()).unwrap();
        partition.run(ms(5_000));
        assert_eq!(attempt(&mut partition), Err(ErrorCode::Unavailable));
        partition.report(Input::FreeBytes(u64::MAX));
        assert_eq!(attempt(&mut partition), Ok(()));
    }
}

#[test]
fn bug_rejected_message_is_not_logged() {
    let (mut partition, orders) = partition();
    let session_id = partition.open(10_000);
    leave_free(&mut partition, 2 * SNAPSHOT_LOG_BYTES);
    partition.disk_works = false;
    let propose =
        Propose { session_id, sequence: 1, acknowledged: 0, command: command(orders, publish(500_000)) };
    partition.send(request::Body::Propose(propose));
    let logged: usize =
        partition.writes.iter().flat_map(|write| &write.entries).map(|entry| entry.data.len()).sum();
    assert!((1..200).contains(&logged), "{logged}");
    partition.disk_works = true;
    partition.report(Input::FreeBytes(u64::MAX));
    partition.flush();
    assert_eq!(
        partition.propose(session_id, 1, 0, orders, publish(500_000)),
        Err(ErrorCode::ResourceExhausted),
        "it is final"
    );
}

#[test]
fn locks_continue_without_any_free_space() {
    let (mut partition, _) = partition();
    let (session, lock) = (partition.open(10_000), partition.create(PrimitiveKind::Lock, "l"));
    partition.report(Input::FreeBytes(0));
    let acquire =
        lock::AcquireRequest { request_id: "r".into(), mode: lock::Mode::Write.into(), ..Default::default() };
    partition.propose(session, 1, 0, lock, Operation::LockAcquire(acquire)).unwrap();
    partition.keep_alive(session).unwrap();
}

#[test]
fn bug_locks_of_etcd_clients_continue_until_their_part_of_the_reserve_is_used() {
    let (mut partition, _) = partition();
    let keys = partition.create(PrimitiveKind::Keyspace, "k");
    let (put, full) = (leased_put, Err(ErrorCode::ResourceExhausted));
    leave_free(&mut partition, 2 * SNAPSHOT_LOG_BYTES);
    let grant = keyspace::GrantLeaseRequest { id: 7, ttl_ms: 60_000, ..Default::default() };
    partition.propose(0, 0, 0, keys, Operation::KeyspaceGrantLease(grant)).unwrap();
    for (lease, value_bytes, expected) in [(7, 0, Ok(())), (7, 1_000, Ok(())), (7, 3_000, full), (0, 0, full)]
    {
        assert_eq!(partition.propose(0, 0, 0, keys, put(lease, value_bytes)).map(drop), expected);
    }
    let copy = PutRequest { key: "lock/7".into(), lease: 7, ignore_value: true, ..Default::default() };
    assert_eq!(partition.propose(0, 0, 0, keys, transact(copy)).map(drop), full);
    partition.report(Input::FreeBytes(SNAPSHOT_LOG_BYTES));
    assert_eq!(partition.propose(0, 0, 0, keys, put(7, 0)).map(drop), full);
}

#[test]
fn retry_of_a_stored_message_succeeds_on_a_full_volume() {
    let (mut partition, orders) = partition();
    let session = partition.open(10_000);
    let stored = partition.propose(session, 1, 0, orders, publish(100)).unwrap();
    partition.report(Input::FreeBytes(0));
    assert_eq!(partition.propose(session, 1, 0, orders, publish(100)), Ok(stored.clone()));
    leave_free(&mut partition, 0);
    assert_eq!(partition.propose(session, 1, 0, orders, publish(100)), Ok(stored));
    assert_eq!(partition.propose(session, 2, 0, orders, publish(100)), Err(ErrorCode::ResourceExhausted));
}

#[test]
fn small_purge_starts_a_snapshot_only_on_a_full_volume() {
    for (free_bytes, snapshots) in [(u64::MAX, 0), (0, 1)] {
        let (mut partition, orders) = partition();
        partition.propose(0, 0, 0, orders, publish(200 << 10)).unwrap();
        partition.report(Input::FreeBytes(free_bytes));
        partition.propose(0, 0, 0, orders, purge()).unwrap();
        assert_eq!(partition.snapshots.len(), snapshots);
    }
}

/// Completes the snapshots of the next seconds with this size. Returns their number.
fn save_snapshots(partition: &mut Partition, bytes: u64) -> usize {
    let mut saved = 0;
    for _ in 0..4 {
        partition.run(ms(1_500));
        if let Some(job) = partition.snapshots.pop() {
            partition.input(Input::SnapshotSaved(job.metadata, Ok(bytes)));
            saved += 1;
        }
    }
    saved
}

#[test]
fn idle_replica_takes_one_snapshot_if_its_node_needs_the_space_of_its_log() {
    for (space, removable_bytes, expected) in
        [(Space::Ample, 8 << 20, 0), (Space::Short, 0, 0), (Space::Short, 8 << 20, 1), (Space::Full, 0, 1)]
    {
        let (mut partition, _) = partition();
        partition.report(Input::NodeSpace(space, removable_bytes));
        assert_eq!(save_snapshots(&mut partition, 1), expected, "{space:?} {removable_bytes}");
    }
}

#[test]
fn deletion_on_a_full_node_replaces_the_larger_snapshot() {
    let options = Options { snapshot_log_bytes: SNAPSHOT_LOG_BYTES, ..Options::default() };
    let mut partition = Partition::with(Limits { history_changes: 1, ..Limits::default() }, options);
    let map = partition.create(PrimitiveKind::Map, "m");
    partition.put(map, "large", &"x".repeat(500_000));
    partition.put(map, "small", "1");
    partition.report(Input::NodeSpace(Space::Full, 0));
    assert_eq!(save_snapshots(&mut partition, 500_000), 1);
    partition.put(map, "small", "2");
    assert_eq!(save_snapshots(&mut partition, 500_000), 0);
    partition.put(map, "large", "");
    partition.put(map, "small", "3");
    assert_eq!(save_snapshots(&mut partition, 1), 1);
}

#[test]
fn reserve_follows_a_snapshot_that_is_larger_than_its_counted_size() {
    let (mut partition, _) = partition();
    let before = partition.replica.reserve_bytes();
    partition.input(Input::Admin(1, Admin::Snapshot));
    let job = partition.snapshots.pop().unwrap();
    partition.input(Input::SnapshotSaved(job.metadata, Ok(before - 2 * SNAPSHOT_LOG_BYTES + 100)));
    assert_eq!(partition.replica.reserve_bytes(), before + 100);
}
