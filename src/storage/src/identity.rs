//! Identity of a replica, in the file `identity` of its directory. For the layout, see [formats](crate::formats).
//!
//! A directory without this file is uninitialized. With it, the replica is permanently that member of that partition,
//! and `stage` says whether it has ever received data.
//!
//! What must not go here: anything that changes while a replica runs.

use std::path::{Path, PathBuf};

use synod_types::{MemberId, PartitionId};

use crate::disk::{Disk, DiskError, DiskErrorKind, read_all, remove_if_exists, replace_file};
use crate::fields::{Fields, newer_version};
use crate::formats::{IDENTITY_MAGIC, IDENTITY_VERSION};

/// The file name.
const FILE: &str = "identity";

/// Lifecycle stage of a replica. The numbers are persisted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Stage {
    /// The replica waits for a request to bootstrap or to join. It does not participate, whatever its directory
    /// contains.
    Waiting = 1,
    /// The replica has a log, and might have voted and acknowledged entries.
    HoldsData = 2,
    /// The replica is being made the only member of its partition, because the majority was lost. Only its newest
    /// snapshot is valid: the log belongs to its previous member ID.
    Recovering = 3,
}

/// Identity of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The name of the node that the replica belongs to. It detects files that were copied to another node: two
    /// replicas with the same member ID would vote twice. Empty in a file of release `cd5f0c6`.
    pub node: String,
    /// `namespace/name` of the group.
    pub group: String,
    /// The partition.
    pub partition: PartitionId,
    /// The member ID. A replica that has lost its data gets a new one.
    pub member: MemberId,
    /// The lifecycle stage.
    pub stage: Stage,
}

/// An error while reading the identity of a replica.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The file is damaged. The replica must not participate and must be replaced.
    #[error("identity file \"{}\" is damaged: {reason}", path.display())]
    Damaged {
        /// Path of the file.
        path: PathBuf,
        /// Description of the damage.
        reason: &'static str,
    },
    /// A newer version of Synod wrote the file.
    #[error("identity file \"{}\" was written by a newer version of Synod: unsupported {found}", path.display())]
    NewerVersion {
        /// Path of the file.
        path: PathBuf,
        /// The unsupported content.
        found: String,
    },
}

impl Identity {
    /// Reads the identity in a directory and makes it durable. Returns `None` if the directory is uninitialized or does
    /// not exist.
    ///
    /// # Errors
    /// [`IdentityError::Damaged`], [`IdentityError::NewerVersion`], and disk errors.
    pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<Self>, IdentityError> {
        let path = dir.join(FILE);
        let file = match disk.open(&path) {
            Err(error) if error.kind == DiskErrorKind::NotFound => return Ok(None),
            file => file?,
        };
        let bytes = read_all(&*file)?;
        let identity = Self::decode(&bytes, &path)?;
        // A process that died while writing might have left a file name that is not durable, and callers act on the
        // identity.
        disk.sync_dir(dir)?;
        Ok(Some(identity))
    }

    /// Writes the identity into an existing directory. Atomic, and durable on return.
    ///
    /// # Errors
    /// Disk errors. The directory then contains the old or the new identity.
    pub fn write(&self, disk: &dyn Disk, dir: &Path) -> Result<(), DiskError> {
        replace_file(disk, dir, FILE, &self.encode())
    }

    /// Removes the identity from a directory, durably. Succeeds if there is none.
    ///
    /// # Errors
    /// Disk errors. The identity might still exist.
    pub fn remove(disk: &dyn Disk, dir: &Path) -> Result<(), DiskError> {
        remove_if_exists(disk, &dir.join(FILE))?;
        disk.sync_dir(dir)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut checked = Vec::with_capacity(28 + self.group.len() + self.node.len());
        checked.extend_from_slice(&IDENTITY_VERSION.to_le_bytes());
        checked.extend_from_slice(&self.partition.get().to_le_bytes());
        checked.extend_from_slice(&self.member.get().to_le_bytes());
        checked.extend_from_slice(&[self.stage as u8, 0, 0, 0]);
        for name in [&self.group, &self.node] {
            checked.extend_from_slice(&(name.len() as u32).to_le_bytes());
            checked.extend_from_slice(name.as_bytes());
        }
        let checksum = crc32c::crc32c(&checked).to_le_bytes();
        [&IDENTITY_MAGIC[..], &checksum, &checked].concat()
    }

    pub(crate) fn decode(bytes: &[u8], path: &Path) -> Result<Self, IdentityError> {
        let damaged = |reason| IdentityError::Damaged { path: path.to_owned(), reason };
        let newer = |found| IdentityError::NewerVersion { path: path.to_owned(), found };
        if let Some(version) = newer_version(bytes, IDENTITY_MAGIC, IDENTITY_VERSION) {
            return Err(newer(format!("format version {version}")));
        }
        let mut fields = Fields(bytes);
        if fields.array() != Some(IDENTITY_MAGIC) {
            return Err(damaged("wrong magic number"));
        }
        if fields.u32() != Some(crc32c::crc32c(fields.0)) {
            return Err(damaged("checksum mismatch"));
        }
        let short = || damaged("unexpected end of file");
        let version = fields.u32().ok_or_else(short)?;
        if version != IDENTITY_VERSION {
            return Err(newer(format!("format version {version}")));
        }
        let partition = PartitionId(fields.u32().ok_or_else(short)?);
        let member = MemberId(fields.u64().ok_or_else(short)?);
        let stage = match fields.array::<4>().ok_or_else(short)? {
            [1, 0, 0, 0] => Stage::Waiting,
            [2, 0, 0, 0] => Stage::HoldsData,
            [3, 0, 0, 0] => Stage::Recovering,
            stage => return Err(newer(format!("stage {stage:?}"))),
        };
        let name = |fields: &mut Fields<'_>| {
            let length = fields.u32().ok_or_else(short)?;
            let name = fields.bytes(length).ok_or_else(short)?;
            std::str::from_utf8(name).map(str::to_owned).map_err(|_| damaged("a name is not valid UTF-8"))
        };
        let group = name(&mut fields)?;
        let node = if fields.is_empty() { String::new() } else { name(&mut fields)? };
        if !fields.is_empty() {
            return Err(newer("data after the last field".to_owned()));
        }
        Ok(Self { node, group, partition, member, stage })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::disk::{RealDisk, SimDisk};

    const DIR: &str = "/replica";

    fn identity(stage: Stage) -> Identity {
        Identity {
            node: "node-1".into(),
            group: "default/orders".into(),
            partition: PartitionId(3),
            member: MemberId(0x0102_0304_0506_0708),
            stage,
        }
    }

    #[test]
    fn read_returns_the_written_identity() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Identity::read(&RealDisk, dir.path()).unwrap(), None);
        assert_eq!(Identity::read(&RealDisk, &dir.path().join("absent")).unwrap(), None);
        for stage in [Stage::Waiting, Stage::HoldsData] {
            identity(stage).write(&RealDisk, dir.path()).unwrap();
            let read = Identity::read(&RealDisk, dir.path()).unwrap();
            assert_eq!(read, Some(identity(stage)));
        }
    }

    #[test]
    fn crash_during_write_leaves_the_old_or_the_new_identity() {
        for boundary in 0..8 {
            for seed in 0..20 {
                let disk = SimDisk::new(seed);
                disk.create_dir_all(Path::new(DIR)).unwrap();
                identity(Stage::Waiting).write(&disk, Path::new(DIR)).unwrap();
                disk.power_off_after(boundary);
                let written = identity(Stage::HoldsData).write(&disk, Path::new(DIR)).is_ok();
                disk.crash();
                let found = Identity::read(&disk, Path::new(DIR)).unwrap().unwrap();
                assert!(
                    found == identity(Stage::HoldsData) || (!written && found == identity(Stage::Waiting))
                );
            }
        }
    }

    #[test]
    fn decode_rejects_any_flipped_bit_and_truncation() {
        let bytes = identity(Stage::HoldsData).encode();
        for at in 0..bytes.len() {
            for bit in 0..8 {
                let mut bytes = bytes.clone();
                bytes[at] ^= 1 << bit;
                let result = Identity::decode(&bytes, Path::new(DIR));
                assert!(matches!(result, Err(IdentityError::Damaged { .. })), "{at}.{bit}");
            }
            assert!(Identity::decode(&bytes[..at], Path::new(DIR)).is_err());
        }
        assert!(Identity::decode(&[&bytes[..], b"x"].concat(), Path::new(DIR)).is_err());
    }

    #[test]
    fn decode_reports_a_newer_format_version() {
        let mut bytes = identity(Stage::HoldsData).encode();
        bytes[12] = 2;
        let checksum = crc32c::crc32c(&bytes[12..]).to_le_bytes();
        bytes[8..12].copy_from_slice(&checksum);
        let error = Identity::decode(&bytes, Path::new("/r/identity")).unwrap_err();
        assert_eq!(
            error.to_string(),
            "identity file \"/r/identity\" was written by a newer version of Synod: unsupported format version 2"
        );
    }

    proptest! {
        #[test]
        fn decode_rejects_random_bytes(bytes: Vec<u8>) {
            prop_assert!(Identity::decode(&bytes, Path::new(DIR)).is_err());
            let checked = [&IDENTITY_MAGIC[..], &crc32c::crc32c(&bytes).to_le_bytes(), &bytes].concat();
            prop_assert!(Identity::decode(&checked, Path::new(DIR)).is_err());
        }

        #[test]
        fn decode_restores_every_encoded_identity(
            node in ".{0,80}",
            group in ".{0,80}",
            partition: u32,
            member: u64,
        ) {
            let identity = Identity {
                node,
                group,
                partition: PartitionId(partition),
                member: MemberId(member),
                stage: Stage::Waiting,
            };
            prop_assert_eq!(Identity::decode(&identity.encode(), Path::new(DIR)).unwrap(), identity);
        }
    }
}
