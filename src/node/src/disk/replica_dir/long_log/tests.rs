//! A replica starts with the same state, whatever part of its log fits into memory.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use synod_primitives::Placement;
use synod_proto::counter::v1::IncrementRequest;
use synod_proto::log::v1::proposal::Body;
use synod_proto::log::v1::{Batch as LogBatch, Proposal};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::{Command, Create};
use synod_proto::types::v1::Member;
use synod_replica::{BootstrapConfiguration, Configuration, FIRST_LEVEL, Features};
use synod_storage::disk::SimDisk;
use synod_storage::state::{StateStore as _, Table};
use synod_storage::wal::{self, Batch, HardState};
use synod_types::{Limits, LogTime, PartitionId, PrimitiveId, PrimitiveKind, Random, SlotTable, Term};

use super::*;

const COMMITTED: u64 = 30;
const ENTRIES: u64 = 40;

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
    let kind = PrimitiveKind::Counter;
    let create = Create { application: "a".into(), kind: kind.number(), name: "c".into(), options: None };
    let command = Command {
        primitive: PrimitiveId::of("a", kind, "c").get(),
        first_use: Some(create),
        guard: None,
        expected_version: None,
        operation: Some(Operation::CounterIncrement(IncrementRequest { delta: 1, ..Default::default() })),
    };
    let body = Some(Body::Command(Bytes::from(command.encode_to_vec())));
    let proposals = vec![Proposal { body, ..Proposal::default() }];
    let batch = LogBatch { time_ms: index, proposals, ..LogBatch::default() };
    let (term, index) = (Term(1), LogIndex(index));
    wal::Entry { term, index, kind: wal::EntryKind::Normal, payload: batch.encode_to_vec().into() }
}

/// A replica with a log after its bootstrap configuration.
fn replica(disk: &SimDisk) -> Identity {
    let dir = replica_dir(disk, BYTES_MAX);
    let identity = dir.prepare("node-1", "default/sample", 0, &mut SameId).unwrap();
    let slots = SlotTable::with_moves(1, 32_768, []).unwrap();
    let configuration = Configuration {
        group: "default/sample".to_owned(),
        limits: Limits::default(),
        placement: Placement { partition: PartitionId(0), slots },
        bootstrapped_at: LogTime(1),
        feature_level: FIRST_LEVEL,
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

#[test]
fn full_disk_ends_the_loading_of_objects_instead_of_filling_the_memory() {
    let disk = SimDisk::new(7);
    replica(&disk);
    let dir = replica_dir(&disk, BYTES_MAX).with_chunks_on_disk();
    let newest = || dir.snapshots().unwrap().newest().unwrap().reader.unwrap();
    let (mut store, history) = dir.load_state(&newest()).unwrap();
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
