//! The layouts are persisted: these tests change only together with a new version.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use synod_types::{LogIndex, MemberId, PartitionId, Term};

use crate::disk::{Disk, SimDisk};
use crate::identity::{Identity, Stage};
use crate::snapshot::{Progress, SnapshotId, SnapshotMeta, SnapshotStore};
use crate::state::{ChunkDir, FileThresholds, MemoryStore, StateRead, StateStore, Table};
use crate::wal::{Batch, Entry, EntryKind, HardState, SnapshotMark, Wal, WalOptions};

/// The bytes as hexadecimal digits, eight bytes per row.
fn rows(bytes: &[u8]) -> Vec<String> {
    let digits = |row: &[u8]| row.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    bytes.chunks(8).map(digits).collect()
}

#[test]
fn segment_layout_is_stable() {
    let disk = SimDisk::new(1);
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let options = WalOptions { segment_bytes: 16_384, ..WalOptions::new(MemberId(0x0a0b)) };
    let mut wal = Wal::create(shared, Path::new("/w"), 0x1122_3344_5566_7788, options).unwrap();
    wal.append(&Batch {
        snapshot_mark: Some(SnapshotMark { index: LogIndex(8), term: Term(4) }),
        entries: &[Entry {
            term: Term(5),
            index: LogIndex(9),
            kind: EntryKind::Membership,
            payload: Bytes::from_static(b"hello"),
        }],
        hard_state: Some(HardState { term: Term(5), vote: MemberId(0x0c0d), commit: LogIndex(8) }),
    })
    .unwrap();
    wal.seal().unwrap();
    assert_eq!(disk.list(Path::new("/w")).unwrap(), ["0000000000000001.wal"]);
    let bytes = disk.contents(Path::new("/w/0000000000000001.wal")).unwrap();
    assert_eq!(bytes.len(), 16_384);
    assert_eq!(rows(&bytes[..64]), SEGMENT_HEADER);
    assert_eq!(rows(&bytes[64..240]), FIRST_RECORDS);
    assert_eq!(rows(&bytes[240..480]), RECORDS);
    assert!(bytes[480..].iter().all(|byte| *byte == 0));
}

#[test]
fn snapshot_of_version_4_is_read() {
    let disk = SimDisk::new(1);
    let store = SnapshotStore::open(Arc::new(disk.clone()), Path::new("/s")).unwrap();
    let digits = SNAPSHOT_OF_VERSION_4.concat();
    let byte_at = |start| u8::from_str_radix(&digits[start..start + 2], 16).unwrap();
    let bytes: Vec<u8> = (0..digits.len()).step_by(2).map(byte_at).collect();
    disk.write_file(Path::new("/s/000000000000001f-0000000000000002.snapshot"), &bytes).unwrap();

    let id = SnapshotId { index: LogIndex(0x1f), term: Term(2) };
    let reader = store.reader(id).unwrap();
    assert_eq!(reader.meta(), &SnapshotMeta { id, header: Bytes::from_static(b"own") });
    let mut state = MemoryStore::default();
    let mut sections = Vec::new();
    let add_section = &mut |number, key: &[u8], value: &[u8]| {
        sections.push((number, key.to_vec(), value.to_vec()));
        Ok(())
    };
    reader.load(&mut state, add_section).unwrap();
    assert_eq!(state.get(Table::Data, b"key").unwrap().unwrap().to_vec(), b"value");
    assert_eq!(sections, [(200, b"k".to_vec(), Vec::new())]);
}

#[test]
fn layout_of_a_snapshot_with_files_is_stable() {
    let disk = SimDisk::new(1);
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let thresholds = FileThresholds { chunk_bytes: 2, recent_bytes: 256, copied_bytes: 0 };
    let chunks = ChunkDir::new(shared.clone(), "/c".into(), thresholds);
    let store = SnapshotStore::open(shared, Path::new("/s")).unwrap().with_chunks(chunks.clone());
    let mut state = MemoryStore::with_chunks_in(chunks);
    state.put(Table::Chunks, b"c", b"in a file").unwrap();
    state.put(Table::Payloads, b"p1", b"in memory, but too long for the index").unwrap();
    state.put(Table::Payloads, b"p2", b"i").unwrap();
    let meta = SnapshotMeta { id: SnapshotId { index: LogIndex(0x1f), term: Term(2) }, header: Bytes::new() };
    let mut writer = store.writer(&meta, state.snapshot()).unwrap();
    assert_eq!(writer.step(1000).unwrap(), Progress::Done);
    writer.finish().unwrap();
    let snapshot = disk.contents(Path::new("/s/000000000000001f-0000000000000002.snapshot")).unwrap();
    let name = "0000000000000001-00000012-d80eacd4e122ac12.chunk";
    assert_eq!(
        (disk.list(Path::new("/c")).unwrap(), rows(&snapshot).concat()),
        (vec![name.into()], SNAPSHOT_WITH_FILES.concat())
    );
    assert_eq!(disk.contents(&Path::new("/c").join(name)).unwrap(), b"\x01\0\0\0\x09\0\0\0cin a file");
}

#[test]
fn snapshot_without_files_has_version_5() {
    let disk = SimDisk::new(1);
    let store = SnapshotStore::open(Arc::new(disk.clone()), Path::new("/s")).unwrap();
    let mut state = MemoryStore::default();
    state.put(Table::Data, b"key", b"value").unwrap();
    let meta = SnapshotMeta { id: SnapshotId { index: LogIndex(0x1f), term: Term(2) }, header: Bytes::new() };
    let mut writer = store.writer(&meta, state.snapshot()).unwrap();
    assert_eq!(writer.step(1000).unwrap(), Progress::Done);
    let bytes = disk.contents(&writer.finish().unwrap().path).unwrap();
    assert_eq!(&bytes[..12], b"SYNODSNP\x05\0\0\0");
    let reader = store.reader(meta.id).unwrap();
    assert!(reader.file_ids().is_empty());
    reader.verify().unwrap();
}

#[test]
fn identity_layout_is_stable() {
    let identity = Identity {
        node: "node-1".into(),
        group: "ns/name".into(),
        partition: PartitionId(2),
        member: MemberId(0x0a0b),
        stage: Stage::HoldsData,
    };
    assert_eq!(rows(&identity.encode()), IDENTITY);
}

const SEGMENT_HEADER: [&str; 8] = [
    "53594e4f4457414c",
    "1a6b6bfb01000000",
    "0b0a000000000000",
    "8877665544332211",
    "0100000000000000",
    "0100000000000000",
    "0100000000000000",
    "0040000000000000",
];

const FIRST_RECORDS: [&str; 22] = [
    "78e94cca165159af",
    "0000000001000000",
    "0100000000000000",
    "0100000000000000",
    "0000000000000000",
    "0000000000000000",
    "0400000000000000",
    "6fef27c3046ff16c",
    "0800000002000000",
    "0100000000000000",
    "0200000000000000",
    "0000000000000000",
    "0000000000000000",
    "0200000000000000",
    "0000000000000000",
    "5c29f9e3165159af",
    "0000000003000000",
    "0100000000000000",
    "0300000000000000",
    "0000000000000000",
    "0000000000000000",
    "0301000000000000",
];

const RECORDS: [&str; 30] = [
    "66b72a90165159af",
    "0000000001000000",
    "0100000000000000",
    "0400000000000000",
    "0400000000000000",
    "0800000000000000",
    "0300000000000000",
    "cbc1ed70fbbd5553",
    "0500000002000000",
    "0100000000000000",
    "0500000000000000",
    "0500000000000000",
    "0900000000000000",
    "0101000000000000",
    "68656c6c6f000000",
    "835516f716ac26ad",
    "0800000003000000",
    "0100000000000000",
    "0600000000000000",
    "0500000000000000",
    "0800000000000000",
    "0200000000000000",
    "0d0c000000000000",
    "e576a60e165159af",
    "0000000001000000",
    "0100000000000000",
    "0700000000000000",
    "0000000000000000",
    "0000000000000000",
    "0500000000000000",
];

const SNAPSHOT_OF_VERSION_4: [&str; 17] = [
    "53594e4f44534e50",
    "0400000000000000",
    "3adb35ab13000000",
    "010000001f000000",
    "0000000002000000",
    "000000006f776e8b",
    "f0dd8f1b00000002",
    "0000000703000000",
    "050000006b657976",
    "616c7565c8010000",
    "00000000006b953a",
    "5c66200000000300",
    "0000010000000000",
    "0000010000000000",
    "0000296faabb3abb",
    "aa27d9e59a805945",
    "6526",
];

const SNAPSHOT_WITH_FILES: [&str; 7] = [
    "53594e4f44534e5005000000000000007558cb8410000000010000001f00000000000000020000000000000097a3e804",
    "18000000040000000100000000000000120000000000000012ac22e1d4ac0ed896a39e30b30000000200000048080000",
    "002100000000000000000000000112000000000000000100000000000000120000000000000012ac22e1d4ac0ed86801",
    "00000016000000630100130200095e1002161c8ecc2009ae8f638f4c47144a0800000030000000000000000000000000",
    "02000000250000007031696e206d656d6f72792c2062757420746f6f206c6f6e6720666f722074686520696e6465786a",
    "0200000015000000703201010b310100254f59c9baf4a134890101023200699be23dfb20000000030000000400000000",
    "00000000000000000000009cfae19ee50453430aae8f638f4c4714",
];

const IDENTITY: [&str; 7] = [
    "53594e4f442d4944",
    "f8ae7afb01000000",
    "020000000b0a0000",
    "0000000002000000",
    "070000006e732f6e",
    "616d65060000006e",
    "6f64652d31",
];
