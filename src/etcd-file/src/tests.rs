//! Tests with the files of real versions of etcd, which `fixtures/generate` writes, and with files of the builder.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read as _, Write as _};

use bytes::Bytes;
use prost::Message as _;
use synod_proto::etcd::etcdserverpb::RangeResponse;
use synod_proto::etcd::mvccpb::KeyValue;
use synod_proto::keyspace::v1::record::{Item, Lease};

use crate::bolt::{Layout, Writer};
use crate::{Builder, Checksum, Error, Snapshot, Summary};

const VERSIONS: [&str; 4] = ["3.4", "3.5", "3.6", "3.7"];

fn fixture(name: &str) -> Vec<u8> {
    let file = File::open(format!("{}/fixtures/{name}.xz", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let mut bytes = Vec::new();
    liblzma::read::XzDecoder::new(file).read_to_end(&mut bytes).unwrap();
    bytes
}

fn open(bytes: &[u8], checksum: Checksum) -> Result<Snapshot, Error> {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(bytes).unwrap();
    Snapshot::open(file, checksum, |_| ())
}

fn items(snapshot: &Snapshot) -> Vec<Item> {
    snapshot.items().unwrap().map(Result::unwrap).collect()
}

/// The items without replaced versions and deletions. Keys come last, in their order.
fn current(snapshot: &Snapshot) -> Vec<Item> {
    let (mut others, mut keys) = (Vec::new(), BTreeMap::new());
    for item in items(snapshot) {
        match item {
            Item::Version(version) => drop(keys.insert(version.key.clone(), version)),
            other => others.push(other),
        }
    }
    others.into_iter().chain(keys.into_values().filter(|key| key.version > 0).map(Item::Version)).collect()
}

fn build(revision: i64, items: &[Item]) -> Snapshot {
    let mut builder = Builder::new(revision, tempfile::tempfile().unwrap());
    items.iter().for_each(|item| builder.add(item.clone()).unwrap());
    let (built, mut bytes) = (builder.finish(true, 9).unwrap(), Vec::new());
    let checksum = built.write_database(&mut bytes).unwrap();
    assert_eq!(bytes.len() as u64, built.database_bytes());
    open(&[&bytes[..], &checksum].concat(), Checksum::Required).unwrap()
}

fn version(key: impl Into<Bytes>, revision: i64, bytes: usize) -> KeyValue {
    let (key, value) = (key.into(), vec![b'v'; bytes].into());
    KeyValue { key, value, create_revision: 2, mod_revision: revision, version: 3, lease: 0 }
}

/// A database with these entries in each bucket.
fn database(buckets: &[(&str, &[(&str, &str)])]) -> Vec<u8> {
    let write = |layout| {
        let mut bytes = Vec::new();
        let mut writer = Writer::new(&mut bytes, layout).unwrap();
        for (name, entries) in buckets {
            entries.iter().for_each(|(key, value)| writer.put((*key).into(), (*value).into()).unwrap());
            writer.end_bucket(name).unwrap();
        }
        (writer.finish().unwrap(), bytes)
    };
    write(write(Layout::default()).0).1
}

#[test]
fn snapshots_of_all_versions_have_what_their_etcd_has_returned() {
    for name in VERSIONS {
        let snapshot = open(&fixture(&format!("{name}.db")), Checksum::Required).unwrap();
        let range = RangeResponse::decode(&*fixture(&format!("{name}.range"))).unwrap();
        let settings = (snapshot.revision, snapshot.compacted_revision, snapshot.users_enabled);
        assert_eq!(settings, (range.header.unwrap().revision, 8, true), "{name}");
        let (mut keys, mut described) = (Vec::new(), Vec::new());
        for item in current(&snapshot) {
            match item {
                Item::Version(version) => keys.push(version),
                Item::Lease(lease) => described.push(format!("{} ms", lease.ttl_ms)),
                Item::Role(role) => described.push(format!("{:?} {}", role.name, role.key_permission.len())),
                Item::User(user) => {
                    described.push(format!("{:?} {:?} {}", user.name, user.roles, user.password.len()))
                }
            }
        }
        assert_eq!(keys, range.kvs, "{name}");
        let expected = r#"b"reader" 2, b"alice" ["reader"] 60, b"root" ["root"] 60, b"service" [] 0, 3600000 ms, 7200000 ms"#;
        assert_eq!(described.join(", "), expected, "{name}");
    }
}

#[test]
fn summary_covers_the_current_items_in_any_number_of_passes() {
    let snapshot = open(&fixture("3.7.db"), Checksum::Required).unwrap();
    let summary_of = |items: &[Item]| {
        let mut summary = Summary::default();
        items.iter().rev().for_each(|item| summary.add(item));
        summary
    };
    let mut items = current(&snapshot);
    for passes in [1, 3] {
        assert_eq!(snapshot.summary_in(passes, |_| ()).unwrap(), summary_of(&items));
    }
    assert_eq!(summary_of(&items).parts().map(|(_, part)| part.count), [305, 2, 3, 1]);
    let Some(Item::Version(last)) = items.last_mut() else { panic!("keys come last") };
    last.create_revision -= 1;
    assert_ne!(snapshot.summary(|_| ()).unwrap(), summary_of(&items));
}

#[test]
fn built_snapshot_has_its_items() {
    let source = open(&fixture("3.4.db"), Checksum::Required).unwrap();
    let built = build(source.revision, &current(&source));
    assert_eq!(current(&built), current(&source));
    let settings = (built.revision, built.compacted_revision, built.users_enabled, built.auth_revision);
    assert_eq!(settings, (source.revision, source.revision, true, 9));
    // No item has the latest revision.
    for revision in [1, 1 << 50] {
        let empty = build(revision, &[]);
        assert_eq!((empty.revision, items(&empty)), (revision, Vec::new()));
    }
}

#[test]
fn keys_are_sorted_by_revision_through_many_runs_and_levels() {
    let size = |number| if number % 1_000 == 0 { 20_000 } else { 300 };
    let versions =
        (0..6_000).map(|number| version(format!("{number:04}"), 2 + number * 7 % 1_999, size(number)));
    let added: Vec<_> = versions.map(Item::Version).collect();
    let built = build(2_000, &added);
    assert_eq!(current(&built), added);
    assert!(items(&built).is_sorted_by_key(|item| if let Item::Version(it) = item {
        it.mod_revision
    } else {
        0
    }));
}

#[test]
fn lease_that_has_ended_since_the_revision_gets_the_shortest_ttl() {
    let leased = |key, lease| Item::Version(KeyValue { lease, ..version(key, 2, 1) });
    let lease = |id, ttl_ms| Item::Lease(Lease { id, ttl_ms });
    let built = build(2, &[leased("a", 1), leased("b", -2), leased("c", -2), lease(1, 4_500)]);
    assert_eq!(items(&built)[..2], [lease(1, 5_000), lease(-2, 1_000)]);
    assert_eq!(items(&built).len(), 5);
}

#[test]
fn deletion_of_the_latest_revision_is_kept() {
    let deletion = [Item::Version(KeyValue { key: "a".into(), mod_revision: 5, ..Default::default() })];
    assert_eq!(items(&build(5, &deletion)), deletion);
}

#[test]
fn errors_name_their_cause() {
    let good = fixture("3.7.db");
    let (end, changed) = (good.len() - 32, |at: usize| [&good[..at], &[!good[at]], &good[at + 1..]].concat());
    for (bytes, expected) in [
        (Vec::new(), "not a snapshot of etcd: it is empty"),
        (b"key,value\n".repeat(1_000), "not a snapshot of etcd: it does not start with"),
        (good[..5_000].to_vec(), "truncated: it has 5000 of"),
        (good[..end].to_vec(), "does not end with a checksum"),
        (good[..end + 31].to_vec(), "does not end with a checksum"),
        (changed(30), "damaged: its header is invalid"),
        (changed(end - 1), "does not match its SHA-256"),
        (changed(end), "does not match its SHA-256"),
    ] {
        let error = open(&bytes, Checksum::Required).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(open(&good[..end], Checksum::Ignored).unwrap().revision, 15);
    for (bytes, expected) in [
        (database(&[("logs", &[("a", "b")])]), "without the buckets"),
        (database(&[("key", &[]), ("meta", &[("storageVersion", "3.10.0")])]), "is of etcd 3.10"),
        (database(&[("key", &[("a", "b")]), ("meta", &[])]), "a revision is invalid"),
        (database(&[("key", &[]), ("meta", &[("b", ""), ("a", "")])]), "not in order"),
    ] {
        let error = open(&bytes, Checksum::Ignored).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

/// Without the checksum, only the checks of the structure remain. They must not panic or loop.
#[test]
fn damage_at_the_start_of_any_page_gives_an_error_or_items() {
    let (good, mut rejected) = (fixture("3.7.db"), 0);
    for page in 2..good.len() / 4_096 {
        // Its own number makes a branch its own child.
        for (offset, byte) in
            [(0, 0), (8, 1), (8, 2), (10, 255), (12, 1), (15, 255), (23, 255), (24, page as u8), (31, 255)]
        {
            let mut bytes = good.clone();
            bytes[page * 4_096 + offset] = byte;
            match open(&bytes, Checksum::Ignored).and_then(|snapshot| snapshot.summary(|_| ())) {
                Ok(_) => {}
                Err(Error::Damaged(_) | Error::NotASnapshot(_)) => rejected += 1,
                Err(other) => panic!("page {page}, offset {offset}: {other}"),
            }
        }
    }
    assert!(rejected > 50, "{rejected}");
}
