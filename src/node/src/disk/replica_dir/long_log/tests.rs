//! A replica starts with the same state, whatever part of its log fits into memory.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use synod_primitives::Placement;
use synod_proto::counter::v1::IncrementRequest;
use synod_proto::log::v1::proposal::Body;
use synod_proto::log::v1::{Batch as LogBatch, Proposal};
use synod_proto::map::v1::PutRequest;
use synod_proto::objects::v1::AppendRequest;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::{Command, Create};
use synod_proto::types::v1::Member;
use synod_replica::{
    BootstrapConfiguration, Configuration, Effect, Features, History, Input, Options, Replica,
};
use synod_storage::disk::{self, DiskErrorKind, SimDisk};
use synod_storage::snapshot::SnapshotId;
use synod_storage::state::{MemoryStore, StateHash, StateRead as _, StateStore as _, Table};
use synod_storage::wal::{self, Batch, HardState, Wal};
use synod_types::{
    FeatureLevel, Limits, LogTime, Monotonic, PartitionId, PrimitiveId, PrimitiveKind, Random, SlotTable,
    Term,
};

use super::*;
use crate::disk::replica_dir::{CatchUp, OwnValues, accept_snapshot, restart};

const COMMITTED: u64 = 30;
const ENTRIES: u64 = 40;
const VALUE_BYTES: usize = 50_000;

/// Gives every replica the same member ID, so that their states are equal.
struct SameId;

impl Random for SameId {
    fn next_u64(&mut self) -> u64 {
        1 << 20
    }
}

fn replica_dir(disk: &SimDisk, log_bytes_max: u64) -> ReplicaDir {
    let disk = Arc::new(disk.clone());
    let dir = ReplicaDir::new(disk, PathBuf::from("replica_dir"), 1 << 20, Features::default());
    ReplicaDir { log_bytes_max, ..dir }
}

/// An entry that increments a counter.
fn entry(index: u64) -> wal::Entry {
    let increment = IncrementRequest { delta: 1, ..Default::default() };
    entry_with(index, PrimitiveKind::Counter, Operation::CounterIncrement(increment))
}

/// An entry that adds a key to a map.
fn put(index: u64) -> wal::Entry {
    let put = PutRequest { key: index.to_string(), value: vec![1; VALUE_BYTES].into(), ..Default::default() };
    entry_with(index, PrimitiveKind::Map, Operation::MapPut(put))
}

fn entry_with(index: u64, kind: PrimitiveKind, operation: Operation) -> wal::Entry {
    let create = Create {
        application: "a".into(),
        kind: kind.number(),
        name: kind.number().to_string(),
        options: None,
    };
    let command = Command {
        primitive: PrimitiveId::of("a", kind, &create.name).get(),
        first_use: Some(create),
        guard: None,
        expected_options: None,
        expected_version: None,
        operation: Some(operation),
    };
    let body = Some(Body::Command(Bytes::from(command.encode_to_vec())));
    let proposals = vec![Proposal { body, ..Proposal::default() }];
    let batch = LogBatch { time_ms: 60_000 * index, proposals, ..LogBatch::default() };
    let (term, index) = (Term(1), LogIndex(index));
    wal::Entry { term, index, kind: wal::EntryKind::Normal, payload: batch.encode_to_vec().into() }
}

/// A replica with a log after its bootstrap configuration.
fn replica(disk: &SimDisk) -> Identity {
    replica_at(FeatureLevel::FIRST, disk)
}

fn replica_at(feature_level: FeatureLevel, disk: &SimDisk) -> Identity {
    let dir = replica_dir(disk, BYTES_MAX);
    let identity = dir.prepare("node-1", "default/sample", 0, &mut SameId).unwrap();
    let slots = SlotTable::with_moves(1, 32_768, []).unwrap();
    let configuration = Configuration {
        group: "default/sample".to_owned(),
        limits: Limits { history_bytes: 64 << 10, ..Limits::default() },
        placement: Placement { partition: PartitionId(0), slots },
        bootstrapped_at: LogTime(1),
        feature_level,
    };
    let members = vec![Member { id: identity.member.get(), node: "node-1".into(), ..Member::default() }];
    let bootstrap = BootstrapConfiguration { accept_quorum: 0, configuration, members };
    dir.bootstrap(&identity, &bootstrap, &mut SameId).unwrap();
    let identity = dir.identity().unwrap().unwrap();
    let options = dir.replay_options(&identity, LogIndex(0), u64::MAX);
    let (mut wal, _) = Wal::open(dir.disk.clone(), &dir.log_dir(), options).unwrap();
    let entries: Vec<_> = (2..2 + ENTRIES).map(entry).collect();
    let hard_state = HardState { term: Term(1), vote: identity.member, commit: LogIndex(1 + COMMITTED) };
    wal.append(&Batch { entries: &entries, hard_state: Some(hard_state), ..Batch::default() }).unwrap();
    wal.sync().unwrap();
    identity
}

#[test]
fn replica_starts_with_a_log_that_does_not_fit_into_memory() {
    let state = |log_bytes_max| {
        let disk = SimDisk::new(7);
        let identity = replica(&disk);
        let dir = replica_dir(&disk, log_bytes_max);
        let Opened { wal, mut machine, start, snapshot, .. } = dir.open(&identity).unwrap();
        drop(wal);
        assert_eq!((start.snapshot.index, machine.applied().log_index), (snapshot.index, snapshot.index));
        for entry in &start.entries {
            assert!(!entry.data.is_empty());
            machine.apply(entry).unwrap();
        }
        assert_eq!(machine.applied().log_index, LogIndex(1 + ENTRIES));
        let again = dir.open(&identity).unwrap();
        assert!(again.snapshot.index >= snapshot.index, "the next start finds the snapshot");
        (snapshot.index, machine.state_hash())
    };
    let payload_bytes = entry(2).payload.len() as u64;
    let (from_bootstrap, expected) = state(BYTES_MAX);
    assert_eq!(from_bootstrap, LogIndex(1));
    for entries_in_memory in [1, 7, 15] {
        let (snapshot, hash) = state(payload_bytes * entries_in_memory + payload_bytes / 2);
        assert!((LogIndex(20)..=LogIndex(1 + COMMITTED)).contains(&snapshot), "{snapshot}");
        assert_eq!(hash, expected);
    }
}

/// Appends committed entries to the log, and kills the process.
fn append(disk: &SimDisk, identity: &Identity, indexes: std::ops::Range<u64>, entry: fn(u64) -> wal::Entry) {
    let dir = replica_dir(disk, BYTES_MAX);
    let (mut wal, _) = Wal::open(dir.disk.clone(), &dir.log_dir(), dir.wal_options(identity.member)).unwrap();
    let hard_state = HardState { term: Term(1), vote: identity.member, commit: LogIndex(indexes.end - 1) };
    let entries: Vec<_> = indexes.map(entry).collect();
    wal.append(&Batch { entries: &entries, hard_state: Some(hard_state), ..Batch::default() }).unwrap();
    wal.seal().unwrap();
    disk.kill();
}

/// A killed replica with a snapshot of so many values, and half as many in the log after it.
fn killed_replica(values: u64) -> (SimDisk, Identity) {
    let disk = SimDisk::new(7);
    let identity = replica(&disk);
    let saved = 2 + ENTRIES + values;
    append(&disk, &identity, 2 + ENTRIES..saved, put);
    assert_eq!(replica_dir(&disk, 1).open(&identity).unwrap().snapshot.index.next(), LogIndex(saved));
    append(&disk, &identity, saved..saved + values / 2, put);
    (disk, identity)
}

/// The hash of the state after the whole log.
fn restarted_hash(
    disk: &SimDisk,
    identity: &Identity,
    log_bytes_max: u64,
) -> Result<StateHash, ReplicaDirError> {
    let (Opened { mut machine, start, .. }, _) =
        restart(&replica_dir(disk, BYTES_MAX), identity, log_bytes_max)?;
    assert!(start.entries.iter().map(|entry| entry.data.len() as u64).sum::<u64>() <= log_bytes_max);
    start.entries.iter().for_each(|entry| drop(machine.apply(entry).unwrap()));
    Ok(machine.state_hash())
}

#[test]
fn restart_writes_no_snapshot_and_reads_each_file_about_once() {
    let (killed, identity) = killed_replica(100);
    let disk = killed.fork();
    let (opened, _) = restart(&replica_dir(&disk, BYTES_MAX), &identity, 200_000).unwrap();
    assert!(opened.snapshot_bytes > 100 * VALUE_BYTES as u64);
    assert_eq!(opened.start.entries.len(), 3);
    assert!(disk.written_bytes() <= 8_192, "{} bytes written", disk.written_bytes());
    // The log after the snapshot is read again, and so are a few blocks of the snapshot.
    let read_max = disk.used_bytes() + 50 * VALUE_BYTES as u64 + (1 << 20);
    assert!(disk.read_bytes() <= read_max, "{} bytes read instead of {read_max}", disk.read_bytes());
}

#[test]
fn second_crash_or_read_error_during_a_restart_loses_nothing() {
    let (killed, identity) = killed_replica(12);
    let expected = restarted_hash(&killed.fork(), &identity, BYTES_MAX).unwrap();
    let trial = killed.fork();
    assert_eq!(restarted_hash(&trial, &identity, 60_000).unwrap(), expected);
    for changes in 0..=trial.changes() {
        for end in [SimDisk::kill, SimDisk::crash] {
            let disk = killed.fork();
            disk.power_off_after(changes);
            let _ = restarted_hash(&disk, &identity, 60_000);
            end(&disk);
            assert_eq!(
                restarted_hash(&disk, &identity, 60_000).unwrap(),
                expected,
                "after {changes} changes"
            );
        }
    }
    for read in 1..=trial.count(disk::Operation::Read) {
        let disk = killed.fork();
        disk.fail_nth(disk::Operation::Read, read, DiskErrorKind::Io);
        if let Ok(hash) = restarted_hash(&disk, &identity, 60_000) {
            assert_eq!(hash, expected, "read {read} fails");
        }
        disk.kill();
        assert_eq!(restarted_hash(&disk, &identity, 60_000).unwrap(), expected, "after read {read}");
    }
}

#[test]
fn replayed_entries_count_toward_the_next_snapshot_and_stay_in_the_log() {
    let (disk, identity) = killed_replica(12);
    let (opened, replayed) = restart(&replica_dir(&disk, BYTES_MAX), &identity, 1).unwrap();
    let Opened { machine, start, snapshot, snapshot_bytes, .. } = opened;
    let on_disk = snapshot.index;
    assert_eq!(start.snapshot.index.get(), on_disk.get() + 6);
    let now = Monotonic::default();
    let protocol = Box::new(raft::Raft::new(now, identity.member, raft::Options::default(), start).unwrap());
    let options = Options { snapshot_log_bytes: 5 * VALUE_BYTES as u64, ..Options::default() };
    let mut replica =
        Replica::new(now, identity.member, options, protocol, machine, snapshot, snapshot_bytes / 2);
    replica.continue_after(replayed);
    assert_eq!(replica.status().snapshot, on_disk);
    let job = replica.flush(now).into_iter().find_map(|effect| match effect {
        Effect::SaveSnapshot { job, .. } => Some(job),
        _ => None,
    });
    replica.handle(now, Input::SnapshotSaved(job.unwrap().metadata, Ok(snapshot_bytes)));
    let truncates = |effect: &Effect| matches!(effect, Effect::TruncateLog(index, _) if *index == on_disk);
    assert!(replica.flush(now).iter().any(truncates), "the older snapshot needs the log after it");
}

#[test]
fn full_disk_ends_the_loading_of_objects_instead_of_filling_the_memory() {
    let disk = SimDisk::new(7);
    replica(&disk);
    let dir = replica_dir(&disk, BYTES_MAX);
    let newest = || dir.snapshots().unwrap().newest().unwrap().reader.unwrap();
    // A state without files has its objects in the snapshot itself, as in those of feature level 1.
    let bootstrapped = newest();
    let mut in_memory = MemoryStore::default();
    let loaded = dir
        .load_with(&bootstrapped, |section| bootstrapped.load(&mut in_memory, section).map(|()| in_memory));
    let (mut store, history) = loaded.unwrap();
    for key in 0..20 {
        store.put(Table::Chunks, &[key], &vec![1; 1 << 20]).unwrap();
    }
    let machine = Machine::load(Box::new(store.clone()), history.clone(), Features::default()).unwrap();
    let job = SnapshotJob { metadata: metadata_of(&machine), state: store.snapshot(), history };
    dir.save_snapshot(job, || {}).unwrap();
    disk.set_capacity_bytes(Some(0));
    let error = Error::from(dir.load_state(&newest()).map(drop).unwrap_err());
    assert_eq!(error.code(), ErrorCode::ResourceExhausted, "{error}");
}

#[test]
fn full_disk_during_a_replay_is_not_reported_as_damage() {
    let disk = SimDisk::new(7);
    let identity = replica_at(FeatureLevel::LATEST, &disk);
    let chunk = |index: u64| {
        let data = vec![1; 256 << 10].into();
        let append = AppendRequest { upload_id: index.to_string(), data, ..Default::default() };
        entry_with(index, PrimitiveKind::Objects, Operation::ObjectsAppend(append))
    };
    for first in (2 + ENTRIES..).step_by(2).take(80) {
        append(&disk, &identity, first..first + 2, chunk);
    }
    let dir = replica_dir(&disk, BYTES_MAX);
    disk.set_capacity_bytes(Some(disk.used_bytes() + (2 << 20)));
    let error = Error::from(restart(&dir, &identity, 1).map(drop).unwrap_err());
    assert_eq!(error.code(), ErrorCode::ResourceExhausted, "{error}");
    disk.set_capacity_bytes(None);
    let (opened, _) = restart(&dir, &identity, 1).unwrap();
    assert_eq!(opened.start.snapshot.index, LogIndex(1 + ENTRIES + 160));
}

#[test]
fn read_error_in_a_repeated_offer_keeps_the_snapshot_that_the_log_follows() {
    let original = SimDisk::new(1);
    let identity = replica(&original);
    let offered = replica_dir(&original, BYTES_MAX).open(&identity).unwrap().snapshot;
    let id = SnapshotId { index: offered.index, term: offered.term };
    for read in 1.. {
        let disk = original.fork();
        let dir = replica_dir(&disk, BYTES_MAX);
        let file = dir.snapshot_to_send(id).unwrap().read_chunk(0, 1 << 20).unwrap();
        let mut receiver = dir.snapshots().unwrap().receiver(id, file.len() as u64).unwrap();
        receiver.append(0, &file).unwrap();
        disk.fail_nth(disk::Operation::Read, read, DiskErrorKind::Io);
        let read_pieces = &mut |_: &str, _: &[synod_storage::Piece]| panic!("the snapshot refers to no file");
        let catch_up =
            CatchUp { sender: identity.member, own: None, free_bytes: u64::MAX, read: read_pieces };
        let accepted = accept_snapshot(&dir, receiver, &offered, ("default/sample", 0), catch_up);
        assert_eq!(dir.snapshots().unwrap().list().unwrap(), [id], "read {read} fails");
        if accepted.is_ok() {
            return assert!(read > 1);
        }
    }
}

/// The history with a stored result that refers to one payload. Without `is_intact`, that payload was damaged.
fn with_result(mut history: History, is_intact: bool) -> History {
    let (mut store, value) = (MemoryStore::default(), Bytes::from_static(b"popped"));
    store.put(Table::Chunks, b"key", &value).unwrap();
    let piece = synod_primitives::piece_to_wire(store.piece(Table::Chunks, b"key").unwrap().unwrap().id());
    let (mut payload, mut record) = (Vec::new(), Vec::new());
    prost::encoding::message::encode(2, &piece, &mut payload);
    if is_intact {
        prost::encoding::bytes::encode(3, &value, &mut payload);
    }
    prost::encoding::bytes::encode(2, &payload, &mut record);
    history.restore_payloads(&[1; 16], &record).unwrap();
    history
}

#[test]
fn no_power_cut_leaves_a_received_snapshot_without_the_payload_that_only_the_receiver_has() {
    let original = SimDisk::new(1);
    let identity = replica_at(FeatureLevel::LATEST, &original);
    let sender = replica_dir(&original.fork(), BYTES_MAX);
    let Opened { mut machine, start, .. } = sender.open(&identity).unwrap();
    start.entries.iter().for_each(|entry| drop(machine.apply(entry).unwrap()));
    let offered = metadata_of(&machine);
    let id = SnapshotId { index: offered.index, term: offered.term };
    let history = with_result(machine.history().clone(), false);
    let job = SnapshotJob { metadata: offered.clone(), state: machine.store().snapshot(), history };
    sender.save_snapshot(job, || {}).unwrap();
    let file = sender.snapshot_to_send(id).unwrap().read_chunk(0, 1 << 20).unwrap();
    let load = |dir: &ReplicaDir| dir.load_state(&dir.snapshots().unwrap().reader(id).unwrap()).unwrap();
    let history = with_result(machine.history().clone(), true);
    let own = Machine::load(Box::new(load(&sender).0), history, Features::default()).unwrap();
    for changes in 0.. {
        let disk = original.fork();
        let dir = replica_dir(&disk, BYTES_MAX);
        let mut receiver = dir.snapshots().unwrap().receiver(id, file.len() as u64).unwrap();
        receiver.append(0, &file).unwrap();
        disk.power_off_after(changes);
        let read = &mut |_: &str, _: &[synod_storage::Piece]| panic!("the snapshot refers to no file");
        let catch_up =
            CatchUp { sender: identity.member, own: OwnValues::of(&own), free_bytes: u64::MAX, read };
        let is_accepted = accept_snapshot(&dir, receiver, &offered, ("default/sample", 0), catch_up).is_ok();
        disk.crash();
        let dir = replica_dir(&disk, BYTES_MAX);
        if is_accepted || dir.snapshots().unwrap().list().unwrap().contains(&id) {
            let is_intact = Vec::from_iter(load(&dir).1.pieces().map(|piece| piece.value().is_some()));
            assert_eq!(is_intact, [true], "power cut after {changes} changes");
        }
        if is_accepted {
            return assert!(changes > 0);
        }
    }
}
