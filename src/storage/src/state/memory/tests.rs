//! Tests of the engine, with large values in memory and in files.

use std::collections::BTreeMap;
use std::path::Path;

use proptest::prelude::*;
use synod_effort::by_effort;

use super::*;
use crate::disk::{Disk as _, RealDisk};
use crate::state::{FileThresholds, LARGE_BYTES, SMALL_BYTES};

/// A write: table number, key, and the value, or none to delete the key.
type Write = (u8, Vec<u8>, Option<Vec<u8>>);

/// A store with large values in a directory, and the directory.
fn on_disk() -> (MemoryStore, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("chunks")).unwrap();
    let thresholds = FileThresholds { chunk_bytes: LARGE_BYTES as u64, ..FileThresholds::SMALLEST };
    let chunks = ChunkDir::new(Arc::new(RealDisk), dir.path().join("chunks"), thresholds);
    (MemoryStore::with_chunks_in(chunks), dir)
}

fn files(dir: &Path) -> usize {
    RealDisk.list(&dir.join("chunks")).unwrap().len()
}

/// Applies writes to the store and to a sorted map, and compares the results.
fn check(mut store: MemoryStore, writes: &[Write]) {
    let mut model: BTreeMap<(Table, Vec<u8>), Vec<u8>> = BTreeMap::new();
    for (table, key, value) in writes {
        let table = Table::from_number(table % 10 + 1).unwrap();
        let existed = match value {
            Some(value) => {
                let existed = model.insert((table, key.clone()), value.clone()).is_some();
                assert_eq!(store.put(table, key, value).unwrap(), existed);
                continue;
            }
            None => store.delete(table, key).unwrap(),
        };
        assert_eq!(existed, model.remove(&(table, key.clone())).is_some());
    }
    let mut hash = StateHash::default();
    for ((table, key), value) in &model {
        hash.add(*table, key, value);
        assert_eq!(store.get(*table, key).unwrap().as_deref(), Some(value.as_slice()));
    }
    assert_eq!(store.hash(), hash);
    assert_eq!(store.len(), model.len() as u64);
    let bytes = model.iter().map(|((table, key), value)| pair_bytes(*table, key, value));
    assert_eq!(store.bytes(), bytes.sum::<u64>());
    let chunks = model.iter().filter(|((table, _), _)| *table == Table::Chunks);
    let large = chunks.map(|(_, value)| value.len()).filter(|bytes| *bytes >= LARGE_BYTES);
    assert_eq!(store.disk_bytes(), large.sum::<usize>() as u64);
    let payloads = model.iter().filter(|((table, _), _)| *table == Table::Payloads);
    let large = payloads.map(|(_, value)| value.len()).filter(|bytes| *bytes > SMALL_BYTES);
    assert_eq!(store.payload_bytes(), large.sum::<usize>() as u64);
    for table in Table::ALL {
        let seen: Vec<_> = store
            .scan(table, KeyRange::all())
            .map(|pair| pair.map(|(key, value)| (key.to_vec(), value.to_vec())).unwrap())
            .collect();
        let mut expected: Vec<_> = model
            .iter()
            .filter(|((of, _), _)| *of == table)
            .map(|((_, key), value)| (key.clone(), value.clone()))
            .collect();
        assert_eq!(seen, expected);
        let keys = store.keys(table, KeyRange::all()).map(|key| key.to_vec());
        assert!(keys.eq(expected.iter().map(|(key, _)| key.clone())));
        let back = store.scan_back(table, KeyRange::all()).map(|pair| pair.unwrap().0.to_vec());
        expected.reverse();
        assert!(back.eq(expected.into_iter().map(|(key, _)| key)));
    }
}

/// Values around the size from which they are in files, and small ones.
fn value() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        3 => any::<Vec<u8>>(),
        1 => (LARGE_BYTES - 1..LARGE_BYTES + 2, any::<u8>()).prop_map(|(bytes, fill)| vec![fill; bytes]),
    ]
}

fn writes() -> impl Strategy<Value = Vec<Write>> {
    // Most writes are for the tables with files.
    let table = prop_oneof![any::<u8>(), Just(7), Just(8), Just(9)];
    // Some keys differ around the words in which prefixes are compared.
    let key = (prop::sample::select(vec![0, 0, 6, 7, 14, 15]), prop::collection::vec(0u8..4, 0..3));
    let key = key.prop_map(|(common, end)| [vec![1; common], end].concat());
    prop::collection::vec((table, key, prop::option::of(value())), 0..200)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(by_effort(16, 256)))]

    #[test]
    fn store_matches_sorted_map_model(writes in writes()) {
        check(MemoryStore::default(), &writes);
        let (store, _dir) = on_disk();
        check(store, &writes);
    }

    #[test]
    fn pairs_with_and_without_kept_hash_match_the_model(
        writes in prop::collection::vec((0..20_u8, prop::option::of(1_020..1_028_usize)), 0..100),
    ) {
        let writes = writes.into_iter().map(|(key, len)| (Table::Data as u8 - 1, vec![key], len.map(|len| vec![key; len])));
        check(MemoryStore::default(), &writes.collect::<Vec<Write>>());
    }
}

#[test]
fn deletion_of_a_range_equals_that_of_each_pair() {
    let (mut full, table, key) = (MemoryStore::default(), Table::Data, u128::to_be_bytes);
    for number in 0..200 {
        full.put(table, &key(number * 77 % 200), &key(number)).unwrap();
    }
    let bounds = [0, 1, 9, 60, 130, 199, 200].map(key);
    let ranges = bounds.into_iter().flat_map(|start| bounds.map(|end| KeyRange::between(start, end)));
    for range in ranges.chain([KeyRange::all()]) {
        let [fast, plain] = [true, false].map(|is_fast| {
            let (mut store, mut pairs) = (full.clone(), Vec::new());
            let deleted: Deleted<'_> = &mut |key, value| pairs.push([key, value].concat());
            if is_fast {
                store.delete_pairs(table, range.clone(), deleted).unwrap();
            } else {
                scan_and_delete(&mut store, table, range.clone(), deleted).unwrap();
            }
            let sums = (store.hash(), store.len(), store.bytes(), store.writes(), store.size(table, &[]));
            let left: Vec<_> = (0..200).map(|number| store.replace(table, &key(number), None)).collect();
            (pairs, sums, left)
        });
        assert_eq!(fast, plain, "{range:?}");
    }
}

#[test]
fn snapshot_is_isolated_from_later_writes() {
    for table in [Table::Data, Table::Chunks] {
        let (mut store, dir) = on_disk();
        let (old, new) = (vec![1; LARGE_BYTES], vec![2; LARGE_BYTES]);
        store.put(table, b"k", &old).unwrap();
        let snapshot = store.snapshot();
        let hash = snapshot.hash();
        store.put(table, b"k", &new).unwrap();
        assert_eq!(store.get(table, b"k").unwrap().as_deref(), Some(&new[..]));
        store.delete(table, b"k").unwrap();
        assert_eq!(snapshot.get(table, b"k").unwrap().as_deref(), Some(&old[..]));
        assert_eq!(snapshot.hash(), hash);
        assert_eq!(store.hash(), StateHash::default());
        assert_eq!(files(dir.path()), usize::from(table == Table::Chunks), "only the snapshot needs a file");
        drop(snapshot);
        assert_eq!(files(dir.path()), 0);
    }
}

#[test]
fn bug_replaced_and_deleted_values_do_not_stay_in_memory() {
    let mut store = MemoryStore::default();
    let keys = || (0..1_000_u32).map(u32::to_be_bytes);
    for key in keys() {
        store.put(Table::Data, &key, b"large").unwrap();
    }
    let old: Vec<_> = keys().map(|key| store.get(Table::Data, &key).unwrap().unwrap()).collect();
    for key in keys() {
        let existed =
            if key[3] % 3 == 0 { store.delete(Table::Data, &key) } else { store.put(Table::Data, &key, b"") };
        assert!(existed.unwrap());
    }
    assert_eq!(old.iter().filter(|value| value.is_shared()).count(), 0);
}

#[test]
fn reading_the_archive_of_a_snapshot_releases_its_other_tables() {
    let (mut store, dir) = on_disk();
    store.put(Table::Chunks, b"k", &vec![1; LARGE_BYTES]).unwrap();
    store.put(Table::Archive, b"k", b"old").unwrap();
    let archived = store.snapshot().into_archive();
    store.delete(Table::Chunks, b"k").unwrap();
    store.put(Table::Archive, b"k", b"new").unwrap();
    assert_eq!(files(dir.path()), 0);
    assert_eq!(archived.map(|pair| pair.unwrap().1.to_vec()).collect::<Vec<_>>(), [b"old"]);
}

#[test]
fn large_chunks_do_not_count_as_memory() {
    let (mut store, dir) = on_disk();
    store.put(Table::Chunks, b"large", &vec![1; 1 << 20]).unwrap();
    store.put(Table::Chunks, b"small", &[1; 100]).unwrap();
    assert_eq!((store.disk_bytes(), files(dir.path())), (1 << 20, 1));
    assert!(store.bytes() < 1_000);
}

#[test]
fn damaged_and_missing_chunk_files_are_faults() {
    let (mut store, dir) = on_disk();
    store.put(Table::Chunks, b"k", &vec![1; LARGE_BYTES]).unwrap();
    let path =
        dir.path().join("chunks").join(RealDisk.list(&dir.path().join("chunks")).unwrap().pop().unwrap());
    RealDisk.open(&path).unwrap().write_at(77, b"x").unwrap();
    let fault = store.get(Table::Chunks, b"k").unwrap_err();
    assert!(fault.message().ends_with("is damaged at offset 0"), "{fault}");
    assert!(store.scan(Table::Chunks, KeyRange::all()).next().unwrap().is_err());
    RealDisk.remove(&path).unwrap();
    assert!(store.get(Table::Chunks, b"k").is_err());
    assert!(store.delete(Table::Chunks, b"k").unwrap(), "a removal does not read the file");
    assert_eq!(store.hash(), StateHash::default());
}

#[test]
fn opening_the_directory_removes_old_files() {
    let (mut store, dir) = on_disk();
    store.put(Table::Chunks, b"k", &vec![1; LARGE_BYTES]).unwrap();
    assert_eq!(files(dir.path()), 1);
    ChunkDir::open(Arc::new(RealDisk), dir.path().join("chunks")).unwrap();
    assert_eq!(files(dir.path()), 0);
}

#[test]
fn removed_directory_is_created_again() {
    let (mut store, dir) = on_disk();
    std::fs::remove_dir(dir.path().join("chunks")).unwrap();
    store.put(Table::Chunks, b"k", &vec![1; LARGE_BYTES]).unwrap();
    assert_eq!(files(dir.path()), 1);
}

#[test]
fn limited_number_of_chunks_stays_in_memory_if_the_disk_cannot_store_them() {
    let disk = crate::disk::SimDisk::new(1);
    let dir = ChunkDir::new(Arc::new(disk.clone()), "/chunks".into(), FileThresholds::SMALLEST);
    let (mut store, value) = (MemoryStore::with_chunks_in(dir.clone()), vec![1; LARGE_BYTES - 9]);
    disk.set_capacity_bytes(Some(0));
    let stored = (0..100).take_while(|key| store.put(Table::Chunks, &[*key], &value).is_ok()).count();
    assert_eq!(stored * LARGE_BYTES, 64 << 10);
    assert_eq!(store.get(Table::Chunks, &[0]).unwrap().as_deref(), Some(&value[..]));
    assert!(dir.take_load_error().is_some() && dir.damage().is_none());
}
