//! Checks that this version of Synod knows the files of a replica, before it changes any of them.

use synod_replica::machine::{migration, stored_feature_level};
use synod_storage::identity::Identity;
use synod_storage::snapshot::{SECTION_FIRST, SnapshotError, SnapshotReader, SnapshotStore};
use synod_storage::wal::{self, EntryKind, WalError};
use synod_types::{ErrorCode, LogIndex};

use super::{DROPPED_SECTION, HISTORY_SECTION, PAYLOADS_SECTION, ReplicaDir, ReplicaDirError};

impl ReplicaDir {
    /// Checks the format versions of all snapshots and log segments. Changes nothing, and leaves other problems to
    /// [`ReplicaDir::open`].
    ///
    /// # Errors
    /// If a file has an unknown version. The directory must then stay as it is.
    pub fn check_versions(&self) -> Result<(), ReplicaDirError> {
        if let Err(error @ WalError::NewerVersion { .. }) = wal::check_versions(&*self.disk, &self.log_dir())
        {
            return Err(error.into());
        }
        let Ok(Some(snapshots)) = SnapshotStore::inspect(self.disk.clone(), &self.snapshot_dir()) else {
            return Ok(());
        };
        for id in snapshots.list().unwrap_or_default() {
            if let Err(error @ (SnapshotError::NewerVersion { .. } | SnapshotError::OlderVersion { .. })) =
                snapshots.reader(id)
            {
                return Err(error.into());
            }
        }
        Ok(())
    }

    /// Records the name of the node in an identity of release `cd5f0c6`, which has none. Atomic and durable.
    ///
    /// # Errors
    /// If the disk fails. The call can be repeated.
    pub fn claim(&self, identity: Identity, node: &str) -> Result<Identity, ReplicaDirError> {
        if !identity.node.is_empty() {
            return Ok(identity);
        }
        let claimed = Identity { node: node.to_owned(), ..identity };
        claimed.write(&*self.disk, &self.path)?;
        Ok(claimed)
    }

    /// Checks the sections and the feature level of a snapshot. Returns whether its state is that of release `cd5f0c6`.
    pub(super) fn check_snapshot(&self, reader: &SnapshotReader) -> Result<bool, ReplicaDirError> {
        let (mut level, mut unknown_section) = (None, None);
        reader.preview(|number, key, value| match number {
            HISTORY_SECTION | PAYLOADS_SECTION | DROPPED_SECTION => {}
            _ if number >= SECTION_FIRST => unknown_section = Some(number),
            _ => level = level.or_else(|| stored_feature_level(key, value)),
        })?;
        if let Some(number) = unknown_section {
            return Err(newer_section(reader, number));
        }
        if reader.is_first_version() || level == Some(migration::UNMIGRATED) {
            return Ok(true);
        }
        level.map_or(Ok(()), |level| self.features.check_level(level))?;
        Ok(false)
    }

    /// Checks the committed entries after a snapshot, which the replica applies as soon as it starts.
    pub(super) fn check_entries(&self, log: &wal::Recovered, after: LogIndex) -> Result<(), ReplicaDirError> {
        let committed =
            log.entries.iter().filter(|entry| after < entry.index && entry.index <= log.hard_state.commit);
        let normal = committed.filter(|entry| entry.kind == EntryKind::Normal);
        let mut errors =
            normal.filter_map(|entry| self.features.check_entry(entry.index, &entry.payload).err());
        errors.find(|error| error.code() == ErrorCode::NotSupported).map_or(Ok(()), |error| Err(error.into()))
    }
}

pub(super) fn newer_section(reader: &SnapshotReader, number: u8) -> ReplicaDirError {
    SnapshotError::NewerVersion { path: reader.file().path, found: format!("section {number}") }.into()
}
