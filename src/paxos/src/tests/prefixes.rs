//! Logs with prefixes.

use std::io::ErrorKind;

use crate::{FileLog, Log, MemoryLog, PrefixedLog};

fn check_prefixes<L: PrefixedLog>(open: impl Fn() -> L) {
    let logs = || {
        let root = open();
        let (a, records) = (root.with_prefix("a").unwrap(), root.with_prefix("records").unwrap());
        [a.with_prefix("a").unwrap(), a, records, root]
    };
    for (number, log) in (0..).zip(&mut logs()) {
        log.record(0, b"removed").unwrap();
        log.record(u64::from(number) + 1, &[number]).unwrap();
        log.remove(0..1).unwrap();
    }
    for (number, log) in (0..).zip(&logs()) {
        assert_eq!(log.range(0..u64::MAX).unwrap(), [(u64::from(number) + 1, vec![number])]);
    }
    for prefix in ["", "..", "a/b", "A", &"a".repeat(65)] {
        assert_eq!(open().with_prefix(prefix).err().unwrap().kind(), ErrorKind::InvalidInput, "{prefix}");
    }
}

#[test]
fn prefixes_keep_their_own_records_across_restarts() {
    let (memory, directory) = (MemoryLog::default(), tempfile::tempdir().unwrap());
    check_prefixes(|| memory.clone());
    check_prefixes(|| FileLog::open(&directory).unwrap());
}

#[test]
fn file_in_the_format_of_the_releases_opens_and_gets_prefixes() {
    let size = b"\x00\x00\x00\x00\x00\x00\x00\x18\x00\x00\x00\x00\x00\x00\x00\x00\x8f\x08\xfb\xa2";
    let header = b"\x00\x00\x00\x00\x00\x00\x00\x07\x00\x00\x00\x04\xbd\x6b\x68\x6a\xba\x65\xa6\xfb";
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("records"), [&size[..], header, b"blue"].concat()).unwrap();
    FileLog::open(&directory).unwrap().with_prefix("a").unwrap().record(7, b"green").unwrap();
    assert_eq!(FileLog::open(&directory).unwrap().range(0..u64::MAX).unwrap(), [(7, b"blue".to_vec())]);
}
