//! Reads a snapshot file of etcd, without its checksum.
//!
//! Guarantee: in a file with a summary, every item can be read, and the versions are in the order of their revisions.

use std::io::Write as _;

use synod_etcd_file::{Builder, Checksum, Snapshot};
use synod_proto::etcd::authpb::{Role, User};
use synod_proto::etcd::mvccpb::KeyValue;
use synod_proto::keyspace::v1::record::Item;

/// Whether the bytes are a valid snapshot.
pub fn run(bytes: &[u8]) -> bool {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(bytes).unwrap();
    let Ok(snapshot) = Snapshot::open(file, Checksum::Ignored, |_| ()) else { return false };
    if snapshot.summary(|_| ()).is_err() {
        return false;
    }
    let revisions = snapshot.items().unwrap().filter_map(|item| match item.unwrap() {
        Item::Version(version) => Some(version.mod_revision),
        _ => None,
    });
    assert!(revisions.chain([snapshot.revision]).is_sorted());
    true
}

/// A snapshot with all kinds of items, and with keys on several pages.
pub fn seeds() -> Vec<Vec<u8>> {
    let mut builder = Builder::new(100, tempfile::tempfile().unwrap());
    builder.add(Item::Role(Role { name: "role".into(), ..Default::default() })).unwrap();
    let user = User { name: "user".into(), roles: vec!["role".into()], ..Default::default() };
    builder.add(Item::User(user)).unwrap();
    for revision in 2..=100 {
        let (key, value, lease) = (revision.to_string().into(), "value".into(), revision % 3);
        let version = KeyValue { key, value, lease, create_revision: 2, mod_revision: revision, version: 1 };
        builder.add(Item::Version(version)).unwrap();
    }
    let mut bytes = Vec::new();
    builder.finish(false, 3).unwrap().write_database(&mut bytes).unwrap();
    vec![bytes]
}
