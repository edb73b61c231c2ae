//! Writes a snapshot from the items of a keyspace at one revision. All earlier revisions count as compacted.

use std::fs::File;
use std::io::{self, Write};

use prost::Message as _;
use sha2::{Digest as _, Sha256};
use synod_proto::etcd::mvccpb::KeyValue;
use synod_proto::keyspace::v1::record::Item;

use crate::bolt::{Layout, Writer};
use crate::schema::{self, BUCKETS, CHECKSUM_BYTES, Lease, Revision};
use crate::sorter::Sorter;

/// Collects the items of a snapshot, in any order.
#[derive(Debug)]
pub struct Builder {
    /// Each key is the number of a bucket, the key in that bucket, and a byte that orders equal keys.
    sorter: Sorter,
    revision: i64,
    /// Whether an item is of this revision.
    has_latest: bool,
}

impl Builder {
    /// A snapshot of a revision. `scratch` must be an empty file, and grows to the size of the items.
    pub const fn new(revision: i64, scratch: File) -> Self {
        Self { sorter: Sorter::new(scratch), revision, has_latest: false }
    }

    /// Adds a lease, a user, a role, the current version of a key, or a deletion of the revision itself. A watch that starts at
    /// the revision needs its deletions.
    ///
    /// If a key has a lease that is not added, the lease gets the shortest TTL. Without it, etcd would keep the key permanently.
    ///
    /// # Errors
    /// If the scratch file cannot be written.
    pub fn add(&mut self, item: Item) -> io::Result<()> {
        match item {
            Item::Version(version) => self.add_version(version),
            Item::Lease(lease) => self.add_lease(lease.id, lease.ttl_ms.div_ceil(1_000), 0),
            Item::Role(role) => self.put(schema::ROLES, &role.name, 0, role.encode_to_vec()),
            Item::User(user) => self.put(schema::USERS, &user.name, 0, user.encode_to_vec()),
        }
    }

    fn add_version(&mut self, version: KeyValue) -> io::Result<()> {
        self.has_latest |= version.mod_revision == self.revision;
        if version.lease != 0 {
            self.add_lease(version.lease, 1, 1)?;
        }
        let revision = Revision { main: version.mod_revision, sub: 0, is_deletion: version.version == 0 };
        let stored =
            if revision.is_deletion { KeyValue { key: version.key, ..Default::default() } } else { version };
        self.put(schema::KEYS, &revision.encode(), 0, stored.encode_to_vec())
    }

    fn add_lease(&mut self, id: i64, ttl_seconds: u64, rank: u8) -> io::Result<()> {
        self.put(schema::LEASES, &id.to_be_bytes(), rank, Lease { id, ttl_seconds }.encode_to_vec())
    }

    /// Of the entries with the same key, that with the lowest rank is written. Only keys of a fixed size can have a rank above 0.
    fn put(&mut self, bucket: &str, key: &[u8], rank: u8, value: Vec<u8>) -> io::Result<()> {
        let number = (0..).zip(BUCKETS).find(|(_, name)| *name == bucket).map_or(0, |(number, _)| number);
        self.sorter.add([&[number], key, &[rank]].concat(), value)
    }

    /// Completes the snapshot.
    ///
    /// # Errors
    /// If the scratch file cannot be written or read.
    pub fn finish(mut self, users_enabled: bool, auth_revision: u64) -> io::Result<Built> {
        self.put(schema::AUTH, schema::AUTH_ENABLED.as_bytes(), 0, vec![users_enabled.into()])?;
        self.put(schema::AUTH, schema::AUTH_REVISION.as_bytes(), 0, auth_revision.to_be_bytes().into())?;
        if self.revision > 1 {
            let revision = Revision { main: self.revision, sub: 0, is_deletion: false }.encode();
            for name in schema::COMPACTIONS {
                self.put(schema::META, name.as_bytes(), 0, revision.clone())?;
            }
            // `etcdutl` takes the revision from the last entry.
            if !self.has_latest {
                self.put(schema::KEYS, &revision, 0, Vec::new())?;
            }
        }
        self.sorter.end_run()?;
        let layout = write_database(&self.sorter, io::sink(), Layout::default())?;
        Ok(Built { sorter: self.sorter, layout })
    }
}

/// A snapshot that can be written.
#[derive(Debug)]
pub struct Built {
    sorter: Sorter,
    layout: Layout,
}

impl Built {
    /// The size of the database. The file also has its checksum.
    pub const fn database_bytes(&self) -> u64 {
        self.layout.bytes()
    }

    /// Writes the database, and returns the checksum that must follow it.
    ///
    /// # Errors
    /// Those of `output`, and if the scratch file cannot be read.
    pub fn write_database(&self, output: impl Write) -> io::Result<[u8; CHECKSUM_BYTES as usize]> {
        let mut hashing = Hashing { output, hash: Sha256::new() };
        write_database(&self.sorter, &mut hashing, self.layout)?;
        hashing.flush()?;
        Ok(hashing.hash.finalize().into())
    }
}

fn write_database(sorter: &Sorter, output: impl Write, layout: Layout) -> io::Result<Layout> {
    let (mut writer, mut entries) = (Writer::new(output, layout)?, sorter.sorted()?);
    for (number, bucket) in (0..).zip(BUCKETS) {
        let (mut last_key, mut last_revision) = (Vec::new(), None::<Revision>);
        while let Some((ranked, value)) = entries.next_with(number)? {
            let mut key = ranked.get(1..ranked.len() - 1).unwrap_or_default().to_vec();
            if bucket == schema::KEYS {
                let mut revision = Revision::decode(&key).ok_or(io::ErrorKind::InvalidData)?;
                revision.sub =
                    last_revision.filter(|last| last.main == revision.main).map_or(0, |last| last.sub + 1);
                key = revision.encode();
                last_revision = Some(revision);
            }
            if key != last_key {
                last_key.clone_from(&key);
                writer.put(key, value)?;
            }
        }
        writer.end_bucket(bucket)?;
    }
    writer.finish()
}

struct Hashing<W> {
    output: W,
    hash: Sha256,
}

impl<W: Write> Write for Hashing<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.hash.update(bytes);
        self.output.write_all(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}
