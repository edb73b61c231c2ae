//! Tests of snapshots that refer to files.

use std::path::Path;

use synod_types::{LogIndex, Term};

use super::*;
use crate::disk::{Disk as _, DiskErrorKind, Operation, SimDisk};
use crate::newest_despite_files;
use crate::snapshot::{Progress, SnapshotError, SnapshotFile, SnapshotMeta};
use crate::state::{FileThresholds, KeyRange, MemoryStore, StateRead as _, StateStore as _, Table};

const TABLES: [Table; 4] = [Table::Data, Table::Chunks, Table::Archive, Table::Payloads];

/// The directories of a replica, as a new process opens them.
struct Replica {
    disk: SimDisk,
    chunks: Arc<ChunkDir>,
    snapshots: SnapshotStore,
}

fn id(index: u64) -> SnapshotId {
    SnapshotId { index: LogIndex(index), term: Term(1) }
}

/// Puts pairs into every kind of table. Some values stay in the index.
fn put(state: &mut MemoryStore, numbers: std::ops::Range<u8>) {
    for (number, table) in numbers.flat_map(|number| TABLES.map(|table| (number, table))) {
        state.put(table, &[1, 2, number], &vec![number; usize::from(number % 8) * 30]).unwrap();
    }
}

fn pairs(state: &MemoryStore) -> Vec<(Vec<u8>, Vec<u8>)> {
    let pairs = TABLES.iter().flat_map(|table| state.scan(*table, KeyRange::all())).map(Result::unwrap);
    pairs.map(|(key, value)| (key.to_vec(), value.to_vec())).collect()
}

fn expected(numbers: std::ops::Range<u8>) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut state = MemoryStore::default();
    put(&mut state, numbers);
    pairs(&state)
}

impl Replica {
    fn open(disk: &SimDisk) -> Self {
        let thresholds = FileThresholds { chunk_bytes: 100, recent_bytes: 512, copied_bytes: 1_000 };
        let chunks = ChunkDir::new(Arc::new(disk.clone()), "/chunks".into(), thresholds);
        let snapshots = SnapshotStore::open(Arc::new(disk.clone()), Path::new("/snapshots")).unwrap();
        let snapshots = snapshots.with_chunks(chunks.clone());
        snapshots.sweep().unwrap();
        Self { disk: disk.clone(), chunks, snapshots }
    }

    fn state(&self, numbers: std::ops::Range<u8>) -> MemoryStore {
        let mut state = MemoryStore::with_chunks_in(self.chunks.clone());
        put(&mut state, numbers);
        state
    }

    fn save(&self, index: u64, state: &MemoryStore) -> Result<SnapshotFile> {
        let meta = SnapshotMeta { id: id(index), header: Default::default() };
        let mut writer = self.snapshots.writer(&meta, state.snapshot())?;
        while writer.step(100)? == Progress::More {}
        writer.finish()
    }

    fn load(&self, index: u64) -> MemoryStore {
        let (reader, mut state) = (self.snapshots.reader(id(index)).unwrap(), self.state(0..0));
        reader.verify().unwrap();
        reader.load(&mut state, &mut |_, _, _| Ok(())).unwrap();
        state
    }

    fn files(&self) -> Vec<PathBuf> {
        let names = self.disk.list(Path::new("/chunks")).unwrap_or_default();
        names.iter().map(|name| Path::new("/chunks").join(name)).collect()
    }
}

#[test]
fn snapshot_of_a_large_state_has_its_index_and_survives_a_crash() {
    let replica = Replica::open(&SimDisk::new(1));
    let mut state = replica.state(0..0);
    for number in 0..100 {
        state.put(Table::Payloads, &[number], &[number; 4_096]).unwrap();
    }
    let file = replica.save(1, &state).unwrap();
    assert!(file.bytes < 100 * 200, "{}", file.bytes);
    replica.disk.crash();
    let loaded = Replica::open(&replica.disk).load(1);
    let sums = |state: &MemoryStore| (state.hash(), state.len(), state.bytes(), state.payload_bytes());
    assert_eq!(sums(&loaded), sums(&state));
    assert_eq!(loaded.get(Table::Payloads, &[7]).unwrap().as_deref(), Some(&[7; 4_096][..]));
}

#[test]
fn snapshot_of_a_small_state_or_of_another_directory_copies_the_files() {
    let (replica, other) = (Replica::open(&SimDisk::new(1)), Replica::open(&SimDisk::new(2)));
    for (index, state) in [(1, replica.state(0..5)), (2, other.state(0..50))] {
        replica.save(index, &state).unwrap();
        assert_eq!(replica.snapshots.reader(id(index)).unwrap().file_ids(), []);
        assert_eq!(pairs(&replica.load(index)), pairs(&state));
    }
}

#[test]
fn loaded_state_can_be_changed_and_saved_again() {
    let replica = Replica::open(&SimDisk::new(1));
    replica.save(1, &replica.state(0..50)).unwrap();
    let mut state = replica.load(1);
    put(&mut state, 40..90);
    for (number, table) in (0..20).flat_map(|number| TABLES.map(|table| (number, table))) {
        assert!(state.delete(table, &[1, 2, number]).unwrap());
    }
    replica.save(2, &state).unwrap();
    assert_eq!((pairs(&replica.load(1)), pairs(&replica.load(2))), (expected(0..50), expected(20..90)));
}

#[test]
fn files_stay_exactly_as_long_as_a_state_or_a_snapshot_needs_them() {
    let replica = Replica::open(&SimDisk::new(1));
    replica.save(1, &replica.state(0..50)).unwrap();
    let (listed, unsaved) = (replica.files(), replica.state(50..90));
    replica.snapshots.sweep().unwrap();
    assert_eq!((pairs(&replica.load(1)), pairs(&unsaved)), (expected(0..50), expected(50..90)));
    replica.disk.kill();
    let replica = Replica::open(&replica.disk);
    assert_eq!(replica.files(), listed);
    let reader = replica.snapshots.reader(id(1)).unwrap();
    replica.snapshots.prune(0).unwrap();
    reader.verify().unwrap();
    drop(reader);
    replica.snapshots.sweep().unwrap();
    assert_eq!(replica.files(), [] as [PathBuf; 0]);
}

#[test]
fn snapshot_that_cannot_be_opened_keeps_all_files() {
    let replica = Replica::open(&SimDisk::new(1));
    let path = replica.save(1, &replica.state(0..50)).unwrap().path;
    replica.disk.flip_bit(&path, 30, 0).unwrap();
    let files = replica.files();
    assert_eq!(Replica::open(&replica.disk).files(), files);
}

#[test]
fn crash_at_any_disk_change_leaves_every_snapshot_with_its_files() {
    let mut found = BTreeSet::new();
    for (boundary, seed) in (0..90).flat_map(|boundary| (0..3).map(move |seed| (boundary, seed))) {
        let replica = Replica::open(&SimDisk::new(seed));
        replica.save(1, &replica.state(0..16)).unwrap();
        let state = replica.state(16..32);
        replica.disk.power_off_after(boundary);
        let is_saved = replica.save(2, &state).is_ok();
        let is_pruned = is_saved && replica.snapshots.prune(1).is_ok();
        replica.disk.crash();
        let restarted = Replica::open(&replica.disk);
        let ids = restarted.snapshots.list().unwrap();
        assert!(ids.contains(&id(if is_saved { 2 } else { 1 })));
        for index in ids.iter().map(|id| id.index.get()) {
            assert_eq!(pairs(&restarted.load(index)), expected(if index == 1 { 0..16 } else { 16..32 }));
        }
        found.insert((is_saved, is_pruned));
    }
    assert_eq!(found.len(), 3, "{found:?}");
}

#[test]
fn file_whose_sync_has_failed_never_becomes_part_of_a_snapshot() {
    let replica = Replica::open(&SimDisk::new(1));
    let state = replica.state(0..50);
    // The first sync is that of the snapshot itself.
    replica.disk.fail_nth(Operation::SyncData, 2, DiskErrorKind::Io);
    for _ in 0..2 {
        assert!(matches!(replica.save(1, &state), Err(SnapshotError::State(_))));
    }
    assert!(replica.chunks.damage().is_some());
    assert_eq!(replica.snapshots.list().unwrap(), []);
}

#[test]
fn damaged_or_missing_file_disqualifies_only_the_snapshots_that_refer_to_it() {
    for is_missing in [false, true] {
        let replica = Replica::open(&SimDisk::new(1));
        let mut state = replica.state(0..50);
        replica.save(1, &state).unwrap();
        let old = replica.files();
        put(&mut state, 50..90);
        replica.save(2, &state).unwrap();
        let new = replica.files().into_iter().find(|file| !old.contains(file)).unwrap();
        if is_missing { replica.disk.remove(&new) } else { replica.disk.flip_bit(&new, 20, 0) }.unwrap();
        replica.chunks.check(&mut |_| {});
        assert!(replica.chunks.damage().is_some());
        drop(state);
        replica.chunks.reset();
        assert_eq!(newest_despite_files(&replica.snapshots).unwrap().reader.unwrap().meta().id, id(2));
        let newest = replica.snapshots.newest().unwrap();
        assert_eq!((newest.reader.unwrap().meta().id, newest.damaged.len()), (id(1), 1));
        assert_eq!(replica.chunks.damage(), None);
    }
}

#[test]
fn receiver_rejects_a_snapshot_that_refers_to_the_files_of_its_sender() {
    let (leader, follower) = (Replica::open(&SimDisk::new(1)), Replica::open(&SimDisk::new(2)));
    leader.save(1, &leader.state(0..50)).unwrap();
    let reader = leader.snapshots.reader(id(1)).unwrap();
    let mut receiver = follower.snapshots.receiver(id(1), reader.file().bytes).unwrap();
    receiver.append(0, &reader.read_chunk(0, u32::MAX).unwrap()).unwrap();
    assert_eq!(receiver.finish().map(drop), Err(SnapshotError::InvalidFile { file: reader.file_ids()[0] }));
    assert_eq!((follower.snapshots.list().unwrap(), follower.files()), (vec![], vec![]));
}
