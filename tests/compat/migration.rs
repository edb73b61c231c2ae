//! The migration of `cd5f0c6` data, on the simulated disk.
//!
//! The archive has logs of random commands, and the snapshots that the state machine of that release took after every 20
//! entries. `data/cd5f0c6-random.rs` wrote it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use prost::Message as _;
use synod_effort::by_effort;
use synod_node::{LogWriter, Opened, ReplicaDir, ReplicaDirError, Write};
use synod_proto::log::v1::proposal::Body;
use synod_proto::log::v1::{Batch, CloseSession, Proposal};
use synod_protocol::{Entry, EntryKind, SnapshotMetadata};
use synod_replica::machine::{Machine, migration};
use synod_replica::{Features, SnapshotJob};
use synod_storage::disk::{Disk as _, SimDisk};
use synod_storage::snapshot::SnapshotStore;
use synod_storage::state::{KeyRange, MemoryStore, StateHash, StateRead, Table};
use synod_storage::wal;
use synod_types::{LogIndex, Term};

use super::archive::{files, unpack};

pub(crate) const RANDOM: &str = "cd5f0c6-random";

const DIR: &str = "/replica";
const SEGMENT_BYTES: u64 = 256 << 10;
const LAST: LogIndex = LogIndex(1_001);

type Files = BTreeMap<PathBuf, Vec<u8>>;

fn replicas() -> Vec<Files> {
    let dir = unpack(RANDOM);
    (0..3).map(|number| files(&dir.path().join(format!("replica-{number}")))).collect()
}

fn snapshot_indexes() -> impl Iterator<Item = u64> {
    (1..=LAST.get()).step_by(20)
}

/// A disk with the whole log of a replica, and only the snapshot at `index`.
fn disk_with_snapshot(replica: &Files, index: u64, seed: u64) -> SimDisk {
    let disk = SimDisk::new(seed);
    let name = format!("snapshots/{index:016x}-");
    for (path, bytes) in replica {
        if !path.starts_with("snapshots") || path.to_str().unwrap().starts_with(&name) {
            let path = Path::new(DIR).join(path);
            disk.create_dir_all(path.parent().unwrap()).unwrap();
            disk.write_file(&path, bytes).unwrap();
        }
    }
    disk
}

/// Opens the directory as a node does.
fn open(disk: &SimDisk) -> Result<(ReplicaDir, Opened), ReplicaDirError> {
    let dir = ReplicaDir::new(Arc::new(disk.clone()), DIR.into(), SEGMENT_BYTES, Features::default());
    let identity = dir.claim(dir.identity()?.unwrap(), "node-0")?;
    let opened = dir.open(&identity)?;
    Ok((dir, opened))
}

fn next_entry(machine: &Machine, data: impl Into<bytes::Bytes>) -> Entry {
    Entry {
        term: Term(3),
        index: machine.applied().log_index.next(),
        kind: EntryKind::Normal,
        data: data.into(),
    }
}

fn pairs(store: &dyn StateRead, table: Table) -> Vec<(Vec<u8>, Vec<u8>)> {
    store
        .scan(table, KeyRange::all())
        .map(Result::unwrap)
        .map(|(key, value)| (key.to_vec(), value.to_vec()))
        .collect()
}

#[test]
fn replay_reaches_every_snapshot_of_the_release() {
    for replica in replicas() {
        let (_, Opened { mut machine, start, .. }) = open(&disk_with_snapshot(&replica, 1, 0)).unwrap();
        assert_eq!(start.entries.last().unwrap().index, LAST);
        for entry in &start.entries {
            machine.apply(entry).unwrap();
            if entry.index.get() % 20 == 1 {
                let disk = Arc::new(disk_with_snapshot(&replica, entry.index.get(), 0));
                let snapshots = SnapshotStore::open(disk, &Path::new(DIR).join("snapshots")).unwrap();
                let mut expected = MemoryStore::default();
                snapshots
                    .newest()
                    .unwrap()
                    .reader
                    .unwrap()
                    .load(&mut expected, &mut |_, _, _| Ok(()))
                    .unwrap();
                migration::adopt(&mut expected).unwrap();
                for table in Table::ALL {
                    assert_eq!(
                        pairs(machine.store(), table),
                        pairs(&expected, table),
                        "{table:?} at {}",
                        entry.index
                    );
                }
            }
        }
    }
}

type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

/// The records of counters, values, maps and sets, by application and name.
fn user_data(store: &dyn StateRead) -> BTreeMap<Vec<u8>, Pairs> {
    let (registry, data) = (pairs(store, Table::Registry), pairs(store, Table::Data));
    let kind = |id: &[u8]| registry.iter().find(|(key, _)| key[1..] == *id).unwrap().1[1];
    let names = registry.iter().filter(|(key, id)| key[0] == b'n' && kind(&id[1..]) <= 4);
    let records = |id: &[u8]| {
        let own = data.iter().filter(|(key, _)| key.starts_with(id));
        own.map(|(key, value)| (key[8..].to_vec(), value.clone())).collect()
    };
    names.map(|(name, id)| (name.clone(), records(&id[1..]))).collect()
}

/// The fencing tokens of all lock holders.
fn fences(store: &dyn StateRead) -> Vec<u64> {
    let holders = pairs(store, Table::Data).into_iter().filter(|(key, _)| key[8] == 4);
    let mut fences: Vec<_> =
        holders.map(|(key, _)| u64::from_be_bytes(key[9..].try_into().unwrap())).collect();
    fences.sort_unstable();
    fences
}

#[test]
fn conversion_keeps_data_and_holders_until_they_expire() {
    let mut holders = 0;
    for (replica, index) in replicas().iter().flat_map(|it| snapshot_indexes().map(move |index| (it, index)))
    {
        let (_, Opened { mut machine, .. }) = open(&disk_with_snapshot(replica, index, 0)).unwrap();
        let (data, held) = (user_data(machine.store()), fences(machine.store()));
        let sessions = machine.session_timeouts_ms().unwrap();
        machine.apply(&next_entry(&machine, migration::ENTRY)).unwrap();
        assert!(!machine.needs_migration());
        assert_eq!((user_data(machine.store()), fences(machine.store())), (data, held.clone()));
        assert!(held.iter().all(|fence| *fence < machine.applied().index.get()));
        holders += held.len();

        // No client can keep a successor alive, because its ID is new.
        let successors = machine.session_timeouts_ms().unwrap();
        for (successor, timeout_ms) in &successors {
            assert!(sessions.iter().all(|(old, _)| old != successor));
            assert!(sessions.iter().any(|(_, old_ms)| old_ms == timeout_ms));
        }

        // The current state machine ends everything that has an owner or a deadline.
        let body = Some(Body::CloseSession(CloseSession { expired: true }));
        let close = |session_id| Proposal { session_id, body: body.clone(), ..Proposal::default() };
        let mut proposals: Vec<_> = successors.iter().map(|(session, _)| close(session.get())).collect();
        for _ in 0..3 {
            let (time_ms, proposals) =
                (machine.applied().time.get() + 10_000_000, std::mem::take(&mut proposals));
            let batch = Batch { time_ms, proposals, timers_max: 1_000, ..Batch::default() };
            machine.apply(&next_entry(&machine, batch.encode_to_vec())).unwrap();
        }
        assert_eq!((fences(machine.store()), machine.next_deadline()), (vec![], None));
        assert_eq!(pairs(machine.store(), Table::Ownership), []);
        let mut records = user_data(machine.store()).into_values().flatten();
        assert!(records.all(|(key, item)| key[0] == 0 || item.len() < 10 || item[1] == 0), "a TTL is left");
    }
    assert!(holders > 50, "{holders}");
}

/// What a replica does from its start until the old snapshot and log are gone. Returns the hash of the migrated state.
fn migrate(disk: &SimDisk) -> Result<StateHash, ReplicaDirError> {
    let (dir, Opened { mut wal, mut machine, start, .. }) = open(disk)?;
    for entry in &start.entries {
        machine.apply(entry).unwrap();
    }
    for data in
        [migration::ENTRY, b""].into_iter().skip((machine.applied().log_index.get() - LAST.get()) as usize)
    {
        let entry = next_entry(&machine, data);
        let logged =
            wal::Entry { term: entry.term, index: entry.index, payload: data.into(), ..Default::default() };
        wal.append(&wal::Batch { entries: &[logged], ..Default::default() })?;
        wal.sync()?;
        machine.apply(&entry).unwrap();
        let (index, term, membership) = (entry.index, entry.term, machine.members().membership().clone());
        let (state, history) = (machine.store().snapshot(), machine.history().clone());
        dir.save_snapshot(
            SnapshotJob { metadata: SnapshotMetadata { index, term, membership }, state, history },
            || {},
        )?;
    }
    let newest = dir.snapshots()?.list()?[0];
    let mut log = LogWriter::new(wal);
    log.append(Write::Truncate(newest.index, newest.term))?;
    log.sync()?;
    log.tidy(0)?;
    Ok(machine.state_hash())
}

#[test]
fn replicas_with_different_snapshots_migrate_to_the_same_state() {
    for replica in replicas() {
        let hashes =
            [1, 341, 981, 1_001].map(|index| migrate(&disk_with_snapshot(&replica, index, 0)).unwrap());
        assert_eq!(hashes, [hashes[0]; 4]);
    }
}

#[test]
fn migration_survives_a_power_loss_after_every_disk_operation() {
    let replica = &replicas()[0];
    let undisturbed = disk_with_snapshot(replica, 981, 0);
    let before = undisturbed.changes();
    let expected = migrate(&undisturbed).unwrap();
    let steps = undisturbed.changes() - before;
    assert!(steps > 20, "{steps}");
    for (step, seed) in
        (0..=steps).flat_map(|step| (0..4).map(move |seed| (step, seed))).step_by(by_effort(13, 1))
    {
        let disk = disk_with_snapshot(replica, 981, seed);
        disk.power_off_after(step);
        let interrupted = migrate(&disk);
        assert!(interrupted.is_ok() || disk.is_off(), "step {step}: {interrupted:?}");
        if seed == 0 {
            disk.kill()
        } else {
            disk.crash()
        }
        assert_eq!(migrate(&disk).unwrap(), expected, "step {step}, seed {seed}");
    }
}

#[test]
fn snapshot_before_the_conversion_stays_unmigrated() {
    let replica = &replicas()[1];
    let disk = disk_with_snapshot(replica, 341, 0);
    let (dir, Opened { mut machine, start, mut snapshot, wal, .. }) = open(&disk).unwrap();
    for entry in &start.entries[..7] {
        machine.apply(entry).unwrap();
        snapshot.index = entry.index;
    }
    let (state, history) = (machine.store().snapshot(), machine.history().clone());
    dir.save_snapshot(SnapshotJob { metadata: snapshot, state, history }, || {}).unwrap();
    drop(wal);
    assert_eq!(migrate(&disk).unwrap(), migrate(&disk_with_snapshot(replica, 1, 0)).unwrap());
}

#[test]
fn release_cannot_decode_the_entry_of_the_migration() {
    assert!(Batch::decode(migration::ENTRY).is_err());
}
