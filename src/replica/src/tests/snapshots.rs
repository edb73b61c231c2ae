//! Snapshots: they preserve state, results and history, and shorten the log.

use synod_types::LogIndex;

use super::leadership::{message, one_of_three};
use super::*;

/// Copies the state and history of a snapshot, like writing and reading a snapshot file.
pub(super) fn copy(job: &SnapshotJob) -> (Box<dyn StateStore>, History) {
    let mut store = MemoryStore::default();
    for table in Table::ALL {
        for pair in job.state.scan(table, synod_storage::state::KeyRange::all()) {
            let (key, value) = pair.unwrap();
            store.put(table, &key, &value).unwrap();
        }
    }
    let mut history = History::default();
    for (_, value) in job.history.records() {
        history.restore(&value).unwrap();
    }
    for (key, value) in job.history.dropped_records() {
        history.restore_dropped(&key, &value).unwrap();
    }
    (Box::new(store), history)
}

impl Partition {
    /// Takes a snapshot and starts another replica from it.
    pub(super) fn restart_from_snapshot(&mut self) -> Self {
        self.input(Input::Admin(77, Admin::Snapshot));
        let job = self.snapshots.pop().unwrap();
        let (store, history) = copy(&job);
        assert_eq!(store.hash(), job.state.hash());
        self.input(Input::SnapshotSaved(job.metadata.clone(), Ok(1_000)));
        assert_eq!(self.admin_replies[&77], Ok(job.metadata.index.get()));
        Self::start(store, history, job.metadata, Options::default())
    }
}

#[test]
fn retry_is_executed_once_across_snapshot() {
    let mut partition = Partition::new();
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    let session = partition.open(10_000);
    partition.increment(session, 1, 0, hits).unwrap();
    partition.increment(session, 2, 1, hits).unwrap();
    let mut next = partition.restart_from_snapshot();
    assert_eq!(next.increment(session, 2, 0, hits), Ok(2));
    assert_eq!(next.increment(session, 1, 0, hits), Err(ErrorCode::StaleSequence));
    assert_eq!(next.increment(session, 3, 2, hits), Ok(3));
}

#[test]
fn watch_resumes_across_snapshot() {
    let mut partition = Partition::new();
    let map = partition.create(PrimitiveKind::Map, "m");
    let begin = partition.replica.machine().applied().position.get();
    for key in ["a", "b", "c"] {
        partition.put(map, key, "x");
    }
    let mut next = partition.restart_from_snapshot();
    let watch = next.watch(map, begin + 1, None);
    next.put(map, "d", "x");
    assert_eq!(next.keys(watch), ["b", "c", "d"]);
}

/// The next leader does not know when the previous one last answered a keep-alive.
#[test]
fn new_leader_restarts_session_timeouts() {
    let mut partition = Partition::new();
    let session = partition.open(2_000);
    partition.run(ms(1_900));
    let mut next = partition.restart_from_snapshot();
    let elected = next.now;
    next.run(ms(1_000));
    assert!(next.now.since(elected) < ms(2_000));
    next.keep_alive(session).unwrap();
    next.run(ms(2_100));
    assert_eq!(next.keep_alive(session), Err(ErrorCode::SessionNotFound));
}

/// A lock holder could not renew its lease while there was no leader.
#[test]
fn new_leader_restarts_lock_leases() {
    let mut partition = Partition::new();
    let session = partition.open(60_000);
    let lock = partition.create(PrimitiveKind::Lock, "l");
    let acquire = |request_id: &str| {
        Operation::LockAcquire(lock::AcquireRequest {
            request_id: request_id.into(),
            mode: lock::Mode::Write.into(),
            lease_ms: Some(2_000),
            max_wait_ms: Some(0),
            ..Default::default()
        })
    };
    let is_granted = |partition: &mut Partition, sequence, request_id| {
        let answer = partition.propose(session, sequence, sequence - 1, lock, acquire(request_id));
        let outcome = answer.map(|answer| lock::AcquireResponse::decode(answer).unwrap().outcome);
        matches!(outcome, Ok(Some(lock::acquire_response::Outcome::Granted(_))))
    };
    assert!(is_granted(&mut partition, 1, "first"));
    partition.run(ms(1_900));
    partition.create(PrimitiveKind::Map, "to carry the time");
    let mut next = partition.restart_from_snapshot();
    next.run(ms(1_000));
    assert!(!is_granted(&mut next, 2, "second"), "the lease expired although it could not be renewed");
    next.run(ms(2_100));
    assert!(is_granted(&mut next, 3, "second"));
}

/// A TTL is a deadline in log time: restoring a snapshot does not restart it.
#[test]
fn bug_snapshot_does_not_restart_ttls() {
    let mut partition = Partition::new();
    let map = partition.create(PrimitiveKind::Map, "m");
    let entry = map::PutRequest { key: "k".into(), ttl_ms: Some(60_000), ..Default::default() };
    partition.propose(0, 0, 0, map, Operation::MapPut(entry)).unwrap();
    partition.run(ms(40_000));
    partition.put(map, "to carry the time", "x");
    let mut next = partition.restart_from_snapshot();
    let watch = next.watch(map, 0, None);
    next.run(ms(21_000));
    assert_eq!(next.keys(watch), ["k"]);
}

#[test]
fn snapshot_truncates_log_except_for_tail() {
    let options = Options { snapshot_log_bytes: 80_000, log_tail_bytes: 5_000, ..Options::default() };
    let mut partition = Partition::with(Limits::default(), options);
    let map = partition.create(PrimitiveKind::Map, "m");
    let mut written = 0;
    while partition.snapshots.is_empty() {
        partition.put(map, &format!("{written}"), &"x".repeat(1_000));
        written += 1;
        assert!(written < 100, "a snapshot is due");
    }
    let job = partition.snapshots.pop().unwrap();
    let first = |partition: &Partition| partition.replica.status().protocol.first_index;
    let before = first(&partition);
    partition.input(Input::SnapshotSaved(job.metadata.clone(), Ok(1_000)));
    let (first, end) = (first(&partition), job.metadata.index);
    assert!(first > before && first <= end, "{before} {first} {end}");
    let tail = end.get() - first.get();
    assert!((2..=5).contains(&tail), "a tail of about 5,000 bytes is kept: {tail} entries");
}

/// With a large state, the log grows long before the next snapshot. Entries that all members have do not stay in memory
/// until then.
#[test]
fn long_log_is_trimmed_in_memory_before_snapshot() {
    let options = Options { snapshot_log_bytes: 80_000, log_tail_bytes: 5_000, ..Options::default() };
    let mut partition = Partition::with(Limits::default(), options);
    let map = partition.create(PrimitiveKind::Map, "m");
    partition.input(Input::Admin(1, Admin::Snapshot));
    let job = partition.snapshots.pop().unwrap();
    partition.input(Input::SnapshotSaved(job.metadata.clone(), Ok(1_000_000)));
    for number in 0..100 {
        partition.put(map, &format!("{number}"), &"x".repeat(1_000));
    }
    assert!(
        partition.snapshots.is_empty(),
        "no snapshot is due before the log has half the size of the last one"
    );
    let status = partition.replica.status().protocol;
    let kept = status.last_index.get() + 1 - status.first_index.get();
    assert!((7..=10).contains(&kept), "{kept} entries of about 1,100 bytes are kept");
    assert_eq!(partition.failed, None);
    partition.input(Input::Admin(2, Admin::Snapshot));
    let job = partition.snapshots.pop().unwrap();
    partition.input(Input::SnapshotSaved(job.metadata, Ok(1_000_000)));
    let status = partition.replica.status().protocol;
    let kept = status.last_index.get() + 1 - status.first_index.get();
    assert!((2..=5).contains(&kept), "{kept} entries are kept behind the snapshot");
}

/// Entries applied while a snapshot is being written count toward the next one, even if they are no longer in memory.
#[test]
fn slow_snapshot_does_not_delay_the_next_one() {
    let options = Options { snapshot_log_bytes: 20_000, log_tail_bytes: 5_000, ..Options::default() };
    let mut partition = Partition::with(Limits::default(), options);
    let map = partition.create(PrimitiveKind::Map, "m");
    partition.input(Input::Admin(1, Admin::Snapshot));
    let job = partition.snapshots.pop().unwrap();
    for number in 0..60 {
        partition.put(map, &format!("{number}"), &"x".repeat(1_000));
    }
    partition.input(Input::SnapshotSaved(job.metadata, Ok(100_000)));
    assert_eq!(partition.snapshots.len(), 1, "the log is larger than half the snapshot");
}

#[test]
fn failed_snapshot_is_retried_after_a_delay() {
    let options = Options { snapshot_log_bytes: 1_000, ..Options::default() };
    let mut partition = Partition::with(Limits::default(), options);
    let map = partition.create(PrimitiveKind::Map, "m");
    partition.put(map, "k", &"x".repeat(1_000));
    let full = || synod_types::Error::new(ErrorCode::ResourceExhausted, "no space left on device");
    let job = partition.snapshots.pop().unwrap();
    partition.input(Input::SnapshotSaved(job.metadata, Err(full())));
    partition.put(map, "k", &"x".repeat(1_000));
    partition.run(ms(4_000));
    assert!(partition.snapshots.is_empty(), "a failed snapshot is not retried within 5 seconds");
    partition.run(ms(2_000));
    assert_eq!(partition.snapshots.len(), 1);
}

#[test]
fn snapshot_problem_is_reported_until_a_snapshot_succeeds() {
    let mut partition = Partition::new();
    let problem =
        |partition: &Partition| partition.replica.status().snapshot_problem.map(|it| it.to_string());
    partition.input(Input::Admin(1, Admin::Snapshot));
    assert_eq!(problem(&partition), None);
    let full = synod_types::Error::new(ErrorCode::ResourceExhausted, "no space left on device");
    let job = partition.snapshots.pop().unwrap();
    partition.input(Input::SnapshotSaved(job.metadata, Err(full)));
    partition.run(ms(4_000));
    assert!(problem(&partition).unwrap().contains("no space left on device"));
    partition.run(ms(2_000));
    let job = partition.snapshots.pop().expect("the snapshot is retried");
    assert!(problem(&partition).is_some(), "the problem is reported until a snapshot succeeds");
    partition.input(Input::SnapshotSaved(job.metadata, Ok(1_000)));
    assert_eq!(problem(&partition), None);
}

#[test]
fn snapshot_can_be_requested_again_after_failure() {
    let mut partition = Partition::new();
    partition.input(Input::Admin(1, Admin::Snapshot));
    let job = partition.snapshots.pop().unwrap();
    let full = synod_types::Error::new(ErrorCode::ResourceExhausted, "no space left on device");
    partition.input(Input::SnapshotSaved(job.metadata, Err(full)));
    assert_eq!(partition.admin_replies[&1], Err(ErrorCode::ResourceExhausted));
    assert_eq!(partition.failed, None);
    partition.input(Input::Admin(2, Admin::Snapshot));
    assert_eq!(partition.snapshots.len(), 1);
}

#[test]
fn log_lasts_longer_for_a_new_member_that_must_load_objects() {
    let options = Options { snapshot_log_bytes: 80_000, log_tail_bytes: 5_000, ..Options::default() };
    let mut partition = Partition::with(Limits::default(), options);
    partition.input(Input::Admin(1, Admin::AddLearner(Member { id: 7, ..Member::default() })));
    let objects = partition.create(PrimitiveKind::Objects, "o");
    for number in 0..100 {
        let append = synod_proto::objects::v1::AppendRequest {
            upload_id: "u".into(),
            number,
            data: vec![1; 10_000].into(),
            ..Default::default()
        };
        partition.propose(0, 0, 0, objects, Operation::ObjectsAppend(append)).unwrap();
    }
    while let Some(job) = partition.snapshots.pop() {
        partition.input(Input::SnapshotSaved(job.metadata, Ok(1_000_000)));
    }
    let snapshot = partition.replica.status().snapshot;
    let map = partition.create(PrimitiveKind::Map, "m");
    for _ in 0..120 {
        partition.put(map, "k", &"x".repeat(1_000));
    }
    assert!(partition.replica.status().protocol.first_index <= snapshot.next());
}

impl Partition {
    /// Completes the snapshot in progress. Returns its index, and the index up to which the log is truncated.
    fn save_snapshot(&mut self) -> (LogIndex, Option<LogIndex>) {
        let job = self.snapshots.pop().unwrap();
        self.replica.handle(self.now, Input::SnapshotSaved(job.metadata.clone(), Ok(1_000)));
        let truncated = self.replica.flush(self.now).into_iter().find_map(|effect| match effect {
            Effect::TruncateLog(index, _) => Some(index),
            _ => None,
        });
        (job.metadata.index, truncated)
    }
}

#[test]
fn second_snapshot_at_the_same_index_keeps_the_log_of_the_older_one() {
    let mut partition = Partition::new();
    partition.create(PrimitiveKind::Map, "m");
    partition.input(Input::Admin(1, Admin::Snapshot));
    let (index, truncated) = partition.save_snapshot();
    assert!(truncated.unwrap() < index);
    partition.input(Input::Damaged(crate::DamagedFile::Snapshot));
    assert_eq!(partition.save_snapshot(), (index, None));
    partition.input(Input::Damaged(crate::DamagedFile::Log));
    assert_eq!(partition.save_snapshot(), (index, Some(index)), "a damaged log is not kept");
}

#[test]
fn snapshot_of_unreadable_state_stops_the_replica() {
    let mut partition = Partition::new();
    partition.input(Input::Admin(1, Admin::Snapshot));
    let job = partition.snapshots.pop().unwrap();
    let damaged = synod_types::Error::new(ErrorCode::Corrupt, "a chunk is damaged");
    partition.input(Input::SnapshotSaved(job.metadata, Err(damaged)));
    assert!(partition.failed.unwrap().contains("a chunk is damaged"));
}

#[test]
fn two_snapshots_in_one_step_install_the_newer_one() {
    for order in [[0, 1], [1, 0]] {
        let mut leader = Partition::new();
        let jobs = ["older", "newer"].map(|name| {
            leader.create(PrimitiveKind::Map, name);
            leader.input(Input::Admin(1, Admin::Snapshot));
            let job = leader.snapshots.pop().unwrap();
            leader.input(Input::SnapshotSaved(job.metadata.clone(), Ok(1_000)));
            job
        });
        let mut follower = one_of_three();
        for job in order.map(|number| &jobs[number]) {
            let kind = synod_protocol::MessageKind::Snapshot as u32;
            let Input::Message(offer) = message(2, kind, 9) else { panic!("not a message") };
            let message = synod_protocol::Message { snapshot: Some(job.metadata.clone()), ..offer };
            let (store, history) = copy(job);
            follower.handle(leader.now, Input::SnapshotReceived { message, store, history, bytes: 0 });
        }
        assert!(!follower.flush(leader.now).iter().any(|effect| matches!(effect, Effect::Failed(_))));
        assert_eq!(follower.status().applied, jobs[1].metadata.index);
    }
}

#[test]
fn log_grows_to_four_snapshots_only_while_the_volume_has_room() {
    for (free_bytes, snapshot_bytes, log_bytes) in [
        (1 << 30, 10_000, 40_000),
        (1 << 30, 100_000, 80_000),
        (1 << 30, 240_000, 120_000),
        (300_000, 10_000, 20_000),
    ] {
        let options = Options { snapshot_log_bytes: 20_000, ..Options::default() };
        let mut partition = Partition::with(Limits::default(), options);
        let map = partition.create(PrimitiveKind::Map, "m");
        partition.report(Input::FreeBytes(free_bytes));
        partition.input(Input::Admin(1, Admin::Snapshot));
        let job = partition.snapshots.pop().unwrap();
        partition.input(Input::SnapshotSaved(job.metadata, Ok(snapshot_bytes)));
        let mut written = 0;
        while partition.snapshots.is_empty() {
            partition.put(map, "k", &"x".repeat(5_000));
            written += 5_000;
        }
        assert_eq!(written, log_bytes, "{free_bytes} free, snapshot of {snapshot_bytes}");
    }
}
