//! Tests of a table with files. Its segments are much smaller here than in the program.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use proptest::prelude::*;
use synod_effort::by_effort;

use super::segments::UNWRITTEN_BYTES_MAX;
use super::*;
use crate::disk::{Disk as _, SimDisk};
use crate::state::FileThresholds;

const DIR: &str = "/chunks";

/// The size of the newest records, and that of a segment.
const MEMORY_BYTES: u64 = 256;
const SEGMENT_BYTES: u64 = 256;

type Pairs = Vec<(Vec<u8>, Vec<u8>)>;
type Model = BTreeMap<Vec<u8>, Vec<u8>>;

fn on_disk() -> (FileTable, SimDisk) {
    let disk = SimDisk::new(1);
    disk.create_dir_all(Path::new(DIR)).unwrap();
    let thresholds = FileThresholds { recent_bytes: MEMORY_BYTES, ..FileThresholds::default() };
    let dir = ChunkDir::new(Arc::new(disk.clone()), DIR.into(), thresholds);
    (FileTable::new(Table::Archive, Some(dir)), disk)
}

fn files(disk: &SimDisk) -> Vec<PathBuf> {
    disk.list(Path::new(DIR)).unwrap().iter().map(|name| Path::new(DIR).join(name)).collect()
}

fn file_bytes(disk: &SimDisk) -> u64 {
    files(disk).iter().map(|path| disk.open(path).unwrap().size().unwrap()).sum()
}

/// Puts a pair whose record has 64 bytes.
fn put(archive: &mut FileTable, number: u64) {
    archive.replace(&number.to_be_bytes(), Some(&number.to_le_bytes().repeat(6))).unwrap();
}

fn pairs(archive: &FileTable) -> Result<Pairs, Fault> {
    let pairs = archive.clone().into_pairs();
    pairs.map(|pair| pair.map(|(key, value)| (key.to_vec(), value.to_vec()))).collect()
}

fn assert_matches(archive: &FileTable, model: &Model, start: &[u8], end: &[u8]) {
    assert_eq!(archive.len(), model.len());
    let mut hash = StateHash::default();
    model.iter().for_each(|(key, value)| hash.add(Table::Archive, key, value));
    assert_eq!(archive.totals().hash, hash);
    let mut all = pairs(archive).unwrap();
    all.sort();
    assert_eq!(all, Vec::from_iter(model.clone()));
    for key in model.keys().map(Vec::as_slice).chain([start, end]) {
        assert_eq!(archive.get(key).unwrap().as_deref(), model.get(key).map(Vec::as_slice));
    }
    let range = KeyRange::between(start, end);
    let Some(bounds) = range.bounds() else { return };
    let expected = || model.range::<[u8], _>(bounds).map(|(key, value)| (key.clone(), value.clone()));
    let read =
        |pair: Result<(Blob, Blob), Fault>| pair.map(|(key, value)| (key.to_vec(), value.to_vec())).unwrap();
    assert!(archive.ascending(range.clone()).map(read).eq(expected()));
    assert!(archive.descending(range.clone()).map(read).eq(expected().rev()));
}

/// Keys that share prefixes. Some are so long that few fit into a page.
fn key() -> impl Strategy<Value = Vec<u8>> {
    let common = prop::sample::select(vec![0, 0, 0, 7, 8, 20, 1_500]);
    (common, prop::collection::vec(0u8..3, 0..4)).prop_map(|(common, end)| [vec![1; common], end].concat())
}

fn writes() -> impl Strategy<Value = Vec<(Vec<u8>, Option<Vec<u8>>)>> {
    prop::collection::vec((key(), prop::option::weighted(0.7, any::<Vec<u8>>())), 0..400)
}

fn write(model: &mut Model, key: &[u8], value: &Option<Vec<u8>>) -> Option<Vec<u8>> {
    match value {
        Some(value) => model.insert(key.to_vec(), value.clone()),
        None => model.remove(key),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(by_effort(4, 64)))]

    #[test]
    fn table_and_its_copy_match_their_models(writes in writes(), start in key(), end in key()) {
        let mut copies = vec![(on_disk().0, Model::new())];
        for (number, (key, value)) in writes.iter().enumerate() {
            if number == writes.len() / 2 {
                copies.push(copies[0].clone());
            }
            let chosen = number % copies.len();
            let (archive, model) = &mut copies[chosen];
            let old = archive.replace(key, value.as_deref()).unwrap();
            prop_assert_eq!(old.map(|old| old.value_bytes()), write(model, key, value).map(|old| old.len()));
        }
        for (archive, model) in &copies {
            assert_matches(archive, model, &start, &end);
        }
    }

    /// The undone writes fill, move, reclaim and remove segments.
    #[test]
    fn restore_undoes_writes_without_access_to_the_disk(earlier in writes(), undone in writes(), later in writes()) {
        let ((mut archive, disk), mut model) = (on_disk(), Model::new());
        for (kept, undone) in [(earlier, undone), (later, Vec::new())] {
            for (key, value) in &kept {
                archive.replace(key, value.as_deref()).unwrap();
                write(&mut model, key, value);
            }
            let replaced = undone.iter().map(|(key, value)| (key, archive.replace(key, value.as_deref()).unwrap()));
            let replaced: Vec<_> = replaced.collect();
            let accesses = || [crate::disk::Operation::Read, crate::disk::Operation::Write].map(|it| disk.count(it));
            let before = accesses();
            replaced.into_iter().rev().for_each(|(key, replaced)| archive.restore(key, replaced).unwrap());
            prop_assert_eq!(accesses(), before);
            assert_matches(&archive, &model, b"", b"\x02");
        }
        for key in model.keys() {
            archive.replace(key, None).unwrap();
        }
        prop_assert_eq!((archive.segments.sizes(), file_bytes(&disk)), ([0; 3], 0));
    }
}

#[test]
fn only_the_newest_values_stay_in_memory() {
    let (mut archive, disk) = on_disk();
    (0..MEMORY_BYTES / 64).for_each(|number| put(&mut archive, number));
    assert_eq!(file_bytes(&disk), 0);
    (MEMORY_BYTES / 64..1_000).for_each(|number| put(&mut archive, number));
    assert!(64_000 - file_bytes(&disk) <= MEMORY_BYTES + SEGMENT_BYTES);
}

#[test]
fn files_are_removed_with_their_last_value_unless_a_snapshot_needs_them() {
    let (mut archive, disk) = on_disk();
    (0..100).for_each(|number| put(&mut archive, number));
    let snapshot = archive.clone();
    (0..100_u64).for_each(|number| assert!(archive.replace(&number.to_be_bytes(), None).unwrap().is_some()));
    assert_eq!(pairs(&snapshot).unwrap().len(), 100);
    drop(snapshot);
    assert_eq!(file_bytes(&disk), 0);
}

#[test]
fn few_remaining_values_do_not_keep_their_files() {
    let (mut archive, disk) = on_disk();
    for number in 0..4_000_u64 {
        put(&mut archive, number);
        if let Some(old) = number.checked_sub(10).filter(|old| old % 4 != 0) {
            archive.replace(&old.to_be_bytes(), None).unwrap();
        }
    }
    let live_bytes = 64 * pairs(&archive).unwrap().len() as u64;
    assert!(file_bytes(&disk) <= 2 * live_bytes + MEMORY_BYTES, "{} for {live_bytes}", file_bytes(&disk));
}

#[test]
fn damage_to_any_byte_of_a_file_is_a_fault() {
    let (mut archive, disk) = on_disk();
    (0..100).for_each(|number| put(&mut archive, number));
    let (file, key) = (disk.open(&files(&disk)[0]).unwrap(), 0_u64.to_be_bytes());
    for offset in 0..64 {
        let mut byte = [0];
        file.read_at(offset, &mut byte).unwrap();
        file.write_at(offset, &[byte[0] ^ 1]).unwrap();
        assert!(pairs(&archive).unwrap_err().message().ends_with(".chunk\" is damaged"), "byte {offset}");
        assert_eq!(archive.get(&key).is_err(), offset >= 16, "byte {offset}");
        file.write_at(offset, &byte).unwrap();
    }
    disk.remove(&files(&disk)[0]).unwrap();
    assert!(archive.get(&key).is_err() && pairs(&archive).is_err());
}

#[test]
fn limited_number_of_values_stays_in_memory_until_the_disk_can_store_them() {
    let (mut archive, disk) = on_disk();
    disk.set_capacity_bytes(Some(0));
    (0..100).for_each(|number| put(&mut archive, number));
    assert_eq!(pairs(&archive).unwrap().len(), 100);
    disk.set_capacity_bytes(None);
    (100..104).for_each(|number| put(&mut archive, number));
    assert_eq!(files(&disk).len() as u64, (104 * 64 - MEMORY_BYTES) / SEGMENT_BYTES);
    assert_eq!(pairs(&archive).unwrap().len(), 104);
    disk.set_capacity_bytes(Some(0));
    let stored = (104..10_000_u64)
        .take_while(|key| archive.replace(&key.to_be_bytes(), Some(&[1; 48])).is_ok())
        .count();
    assert!(stored * 64 <= (UNWRITTEN_BYTES_MAX + 2 * SEGMENT_BYTES) as usize, "{stored}");
}

/// The bound in `docs/capacity.md`, although removals reclaim no sparse files.
#[test]
fn files_never_exceed_twice_the_largest_size_so_far() {
    for kept_one_in in [2, 3, 9] {
        let (mut archive, disk) = on_disk();
        for numbers in (0..6_u64).map(|round| round * 60..(round + 1) * 60) {
            numbers.clone().for_each(|number| put(&mut archive, number));
            let largest = 64 * archive.len() as u64;
            assert!(file_bytes(&disk) <= 2 * largest, "{} for {largest}", file_bytes(&disk));
            for number in numbers.filter(|number| number % kept_one_in != 0) {
                archive.replace(&number.to_be_bytes(), None).unwrap();
            }
        }
    }
}
