//! Reads a snapshot as the items of a keyspace.

use std::collections::{BTreeSet, HashMap};
use std::fs::File;
use std::os::unix::fs::FileExt as _;

use bytes::Bytes;
use prost::Message;
use sha2::{Digest as _, Sha256};
use synod_proto::etcd::authpb::{Role, User, UserAddOptions};
use synod_proto::etcd::mvccpb::KeyValue;
use synod_proto::keyspace::v1::record::{self, Item};
use xxhash_rust::xxh3::xxh3_128;

use crate::bolt::{Database, Entries};
use crate::error::{Error, damaged};
use crate::schema::{self, CHECKSUM_BYTES, Lease, Revision};
use crate::summary::{self, Summary};

/// The latest version of etcd whose files are known.
const LATEST: (u32, u32) = (3, 7);

/// How many keys a summary has in memory, about. For more, it reads the file several times.
const KEYS_AT_ONCE: u64 = 1_500_000;

/// A watch gets all changes of a revision in one piece. So the history starts after a revision with more changes than a
/// transaction of a keyspace can have.
const CHANGES_MAX: u64 = 100_000;

/// Whether a file must end with its checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checksum {
    /// It must, as after `etcdctl snapshot save`.
    Required,
    /// It is not checked: the database in a data directory has none.
    Ignored,
}

/// A snapshot file.
#[derive(Debug)]
pub struct Snapshot {
    database: Database,
    /// The current revision.
    pub revision: i64,
    /// The oldest revision that can be read. 0 if nothing was compacted.
    pub compacted_revision: i64,
    /// The number of versions of all keys, including deletions.
    pub versions: u64,
    /// Whether clients must authenticate.
    pub users_enabled: bool,
    /// Increases with each change of users, roles and permissions.
    pub auth_revision: u64,
}

impl Snapshot {
    /// Opens a file and checks it. `progress` gets the number of bytes that were checked.
    ///
    /// # Errors
    /// If the file is not a complete snapshot.
    pub fn open(file: File, checksum: Checksum, progress: impl Fn(u64)) -> Result<Self, Error> {
        let database = Database::open(file)?;
        if checksum == Checksum::Required {
            check(database.file(), progress)?;
        }
        let mut snapshot = Self {
            database,
            revision: 1,
            compacted_revision: 0,
            versions: 0,
            users_enabled: false,
            auth_revision: 1,
        };
        snapshot.read_settings()?;
        let (mut versions, mut revision, mut compacted) = (0, 1, snapshot.compacted_revision);
        for entry in snapshot.required(schema::KEYS)? {
            let Revision { main, sub, .. } = revision_of(&entry?.0)?;
            (versions, revision) = (versions + 1, main);
            if sub >= CHANGES_MAX {
                compacted = compacted.max(main.saturating_add(1));
            }
        }
        // A compaction can remove all changes of the latest revisions.
        revision = revision.max(snapshot.compacted_revision);
        Ok(Self { revision, compacted_revision: compacted.min(revision), versions, ..snapshot })
    }

    fn read_settings(&mut self) -> Result<(), Error> {
        let settings = self.required(schema::META)?.chain(self.optional(schema::AUTH)?);
        let (mut compacted, mut enabled, mut auth_revision) = (0, false, 1);
        for entry in settings {
            let (key, value) = entry?;
            match str::from_utf8(&key).unwrap_or_default() {
                schema::STORAGE_VERSION => check_version(&value)?,
                schema::AUTH_ENABLED => enabled = *value == [1],
                schema::AUTH_REVISION => {
                    auth_revision = value.first_chunk().copied().map_or(1, u64::from_be_bytes).max(1);
                }
                key if schema::COMPACTIONS.contains(&key) => {
                    compacted = revision_of(&value)?.main.max(compacted)
                }
                _ => {}
            }
        }
        (self.compacted_revision, self.users_enabled, self.auth_revision) =
            (compacted, enabled, auth_revision);
        Ok(())
    }

    /// The roles, the users, the leases, and then all versions of keys in the order of their revisions.
    ///
    /// # Errors
    /// If the file is damaged, also for each item.
    pub fn items(&self) -> Result<impl Iterator<Item = Result<Item, Error>>, Error> {
        Ok(self.other_items()?.chain(self.versions()?.map(|version| version.map(Item::Version))))
    }

    /// Reads the whole file. `progress` gets the number of items that were passed, up to about the number of versions.
    ///
    /// # Errors
    /// If the file is damaged.
    pub fn summary(&self, progress: impl Fn(u64)) -> Result<Summary, Error> {
        self.summary_in(self.versions.div_ceil(KEYS_AT_ONCE), progress)
    }

    pub(crate) fn summary_in(&self, passes: u64, progress: impl Fn(u64)) -> Result<Summary, Error> {
        let (mut summary, mut passed) = (Summary::default(), 0);
        for item in self.other_items()? {
            summary.add(&item?);
        }
        for pass in 0..passes {
            let mut current = HashMap::new();
            for version in self.versions()? {
                let version = version?;
                passed += 1;
                progress(passed / passes);
                let key = xxh3_128(&version.key);
                if key % u128::from(passes) != u128::from(pass) {
                    continue;
                }
                if version.version == 0 {
                    current.remove(&key.to_le_bytes());
                } else {
                    current.insert(key.to_le_bytes(), summary::hash(&Item::Version(version)));
                }
            }
            current.into_values().for_each(|hash| summary.keys.add(hash));
        }
        Ok(summary)
    }

    /// The roles, the users and the leases, in the form in which a keyspace exports them.
    fn other_items(&self) -> Result<impl Iterator<Item = Result<Item, Error>>, Error> {
        let names = self.optional(schema::ROLES)?.map(|entry| Ok(xxh3_128(&entry?.0)));
        let names: BTreeSet<u128> = names.collect::<Result<_, Error>>()?;
        let roles = self.optional(schema::ROLES)?.map(|entry| {
            let mut role: Role = decode("role", entry?.1)?;
            role.key_permission
                .sort_by_key(|permission| (permission.key.clone(), permission.range_end.clone()));
            Ok(Item::Role(role))
        });
        let users = self.optional(schema::USERS)?.map(move |entry| {
            let mut user: User = decode("user", entry?.1)?;
            // Users can have the role `root` before it is added.
            user.roles.retain(|role| role == "root" || names.contains(&xxh3_128(role.as_bytes())));
            user.roles.sort();
            user.roles.dedup();
            if user.options.is_some_and(|options| options.no_password) {
                user.password.clear();
            }
            user.options = Some(UserAddOptions { no_password: user.password.is_empty() });
            Ok(Item::User(user))
        });
        let leases = self.optional(schema::LEASES)?.map(|entry| {
            let Lease { id, ttl_seconds } = decode("lease", entry?.1)?;
            Ok(Item::Lease(record::Lease { id, ttl_ms: ttl_seconds.max(1).saturating_mul(1_000) }))
        });
        Ok(roles.chain(users).chain(leases))
    }

    fn versions(&self) -> Result<impl Iterator<Item = Result<KeyValue, Error>>, Error> {
        Ok(self.required(schema::KEYS)?.filter_map(|entry| entry.and_then(version).transpose()))
    }

    fn required(&self, bucket: &str) -> Result<Entries<'_>, Error> {
        let why = "it is a bbolt database without the buckets \"key\" and \"meta\"";
        self.database.bucket(bucket)?.ok_or(Error::NotASnapshot(why))
    }

    fn optional(
        &self,
        bucket: &str,
    ) -> Result<impl Iterator<Item = Result<(Bytes, Bytes), Error>> + use<'_>, Error> {
        Ok(self.database.bucket(bucket)?.into_iter().flatten())
    }
}

/// Compares a file with the checksum at its end.
fn check(file: &File, progress: impl Fn(u64)) -> Result<(), Error> {
    let bytes = file.metadata()?.len();
    // All page sizes are multiples of 512.
    if bytes % 512 != CHECKSUM_BYTES {
        return Err(Error::NoChecksum);
    }
    let (end, mut hash, mut buffer) = (bytes - CHECKSUM_BYTES, Sha256::new(), vec![0; 1 << 20]);
    for start in (0..end).step_by(buffer.len()) {
        buffer.truncate((end - start) as usize);
        file.read_exact_at(&mut buffer, start)?;
        hash.update(&buffer);
        progress(start + buffer.len() as u64);
    }
    let mut stored = [0; CHECKSUM_BYTES as usize];
    file.read_exact_at(&mut stored, end)?;
    if hash.finalize() == stored {
        Ok(())
    } else {
        Err(damaged("its content does not match its SHA-256 checksum"))
    }
}

fn check_version(text: &[u8]) -> Result<(), Error> {
    let text = String::from_utf8_lossy(text.get(..32).unwrap_or(text));
    let mut numbers = text.split('.').map(|number| number.parse::<u32>().ok());
    match numbers.next().flatten().zip(numbers.next().flatten()) {
        Some(version) if version <= LATEST => Ok(()),
        Some((major, minor)) => Err(Error::Unsupported(format!("{major}.{minor}"))),
        None => Err(damaged("its version is invalid")),
    }
}

fn revision_of(bytes: &[u8]) -> Result<Revision, Error> {
    Revision::decode(bytes).ok_or_else(|| damaged("a revision is invalid"))
}

fn decode<M: Message + Default>(name: &str, bytes: Bytes) -> Result<M, Error> {
    M::decode(bytes).map_err(|_| damaged(format!("a {name} cannot be decoded")))
}

/// An entry of the bucket `key`. `None` if it only marks a revision.
fn version((key, value): (Bytes, Bytes)) -> Result<Option<KeyValue>, Error> {
    let Revision { main, is_deletion, .. } = revision_of(&key)?;
    let version: KeyValue = decode("key", value)?;
    if version.key.is_empty() {
        return Ok(None);
    }
    if is_deletion {
        return Ok(Some(KeyValue { key: version.key, mod_revision: main, ..Default::default() }));
    }
    if version.mod_revision != main || version.version < 1 {
        return Err(damaged(format!("a key of revision {main} has another revision, or no version")));
    }
    Ok(Some(version))
}
