//! Finds damaged and missing files of a replica, and remembers them until they are replaced.
//!
//! The checks run while the replica does. Each calls `pause` with the number of bytes that it has read. A disk error that proves
//! no damage, such as too many open files, is not a finding.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_replica::machine::Machine;
use synod_storage::disk::DiskErrorKind;
use synod_storage::identity::{Identity, Stage};
use synod_storage::snapshot::{SnapshotError, SnapshotId, SnapshotReader};
use synod_storage::state::{ChunkId, Fault};
use synod_storage::wal::{self, LogChecker};
use synod_storage::{Piece, PieceId, newest_despite_files, verify_content};
use synod_types::{Error, ErrorCode, LogIndex};

use super::{ReplicaDir, ReplicaDirError};

/// What is known about the files since the replica was opened.
#[derive(Default)]
pub(super) struct Findings {
    pub(super) log: Option<LogChecker>,
    is_log_damaged: bool,
    /// The damaged snapshots.
    pub(super) snapshots: BTreeSet<SnapshotId>,
    /// The files that were damaged when the replica was opened, so that it could not rebuild them.
    pub(super) unrebuilt: BTreeSet<ChunkId>,
}

impl ReplicaDir {
    /// Waits until a stopped replica no longer saves a snapshot, and forgets all findings.
    pub(crate) fn forget_replica(&self) {
        let _saving = self.saving.lock();
        *self.findings.lock() = Findings::default();
        *self.unfinished_transfer.lock() = None;
        self.chunks.reset();
    }

    /// A damaged file of the state that anything has read. Its values are repaired from the other members, or by
    /// [`ReplicaDir::open`] unless all snapshots refer to it.
    pub(crate) fn chunk_damage(&self) -> Option<Fault> {
        self.chunks.damage()
    }

    /// The reason why a replica has stopped. A fault of the state is not damage if the disk could not write a file.
    pub(crate) fn cause_of(&self, failure: Error) -> Error {
        self.chunks.take_load_error().map_or(failure, |error| ReplicaDirError::from(error).into())
    }

    /// Whether the log or a snapshot was found damaged, and is not known to be replaced.
    pub(crate) fn has_findings(&self) -> bool {
        let findings = self.findings.lock();
        findings.is_log_damaged || !findings.snapshots.is_empty()
    }

    /// Reads all files of the state. `chunk_damage` returns the result.
    pub fn check_chunks(&self, pause: &mut dyn FnMut(u64)) {
        self.check_chunks_from(0, pause);
    }

    /// As [`ReplicaDir::check_chunks`], beginning at the file that a number selects.
    pub(crate) fn check_chunks_from(&self, start: u64, pause: &mut dyn FnMut(u64)) {
        self.chunks.check_from(start, pause);
    }

    /// Reads the log. Returns the first damage.
    pub fn check_log(&self, pause: &mut dyn FnMut(u64)) -> Option<Error> {
        let checker = self.findings.lock().log.clone()?;
        let damage = checker.check(pause).err().and_then(as_damage);
        self.findings.lock().is_log_damaged = damage.is_some();
        damage
    }

    /// Reads all snapshots, without the files that they refer to. One of them must include the entry `newest`. Returns the first damage.
    pub fn check_snapshots(&self, newest: LogIndex, pause: &mut dyn FnMut(u64)) -> Option<Error> {
        let store = self.snapshots().ok()?;
        let ids = match store.list() {
            Ok(ids) => ids,
            Err(error) => return as_damage(error),
        };
        self.findings.lock().snapshots.retain(|id| ids.contains(id));
        let mut damage = ids.iter().all(|id| id.index < newest).then(|| {
            let dir = self.snapshot_dir();
            Error::new(
                ErrorCode::Corrupt,
                format!("the snapshot at entry {newest} is missing in \"{}\"", dir.display()),
            )
        });
        for id in ids {
            match store.reader(id).and_then(|reader| verify_content(&reader, pause)) {
                Ok(()) => drop(self.findings.lock().snapshots.remove(&id)),
                // A newer snapshot has replaced it.
                Err(SnapshotError::Disk(error)) if error.kind == DiskErrorKind::NotFound => {}
                Err(error) => damage = damage.or(self.note_snapshot(id, &error)),
            }
        }
        damage
    }

    pub(super) fn note_snapshot(&self, id: SnapshotId, error: &SnapshotError) -> Option<Error> {
        let damage = as_damage(error.clone())?;
        self.findings.lock().snapshots.insert(id);
        Some(damage)
    }

    /// Removes the damaged snapshots that a new one replaces. They must not displace an older one that is intact.
    pub(super) fn remove_damaged_snapshots(&self, saved: SnapshotId) -> Result<(), ReplicaDirError> {
        let replaced: Vec<_> = self.findings.lock().snapshots.range(..=saved).copied().collect();
        for id in replaced {
            if id != saved {
                self.snapshots()?.remove(id)?;
            }
            self.findings.lock().snapshots.remove(&id);
        }
        Ok(())
    }

    /// Opens a snapshot for another member.
    ///
    /// # Errors
    /// [`ErrorCode::Unavailable`] if it is known to be damaged or was replaced, [`ErrorCode::Corrupt`] if it turns out to be damaged or missing,
    /// and if the disk fails.
    pub fn snapshot_to_send(&self, id: SnapshotId) -> Result<SnapshotReader, Error> {
        if self.findings.lock().snapshots.contains(&id) {
            let message = format!("the snapshot at {id} is damaged: waiting for a new one");
            return Err(Error::new(ErrorCode::Unavailable, message));
        }
        let store = self.snapshots()?;
        store.reader(id).map_err(|error| match store.list() {
            Ok(ids) if !ids.contains(&id) && ids.iter().any(|newer| *newer > id) => {
                Error::new(ErrorCode::Unavailable, format!("a newer snapshot has replaced the one at {id}"))
            }
            _ => ReplicaDirError::from(error).into(),
        })
    }

    /// Writes the identity of a running replica again, if the file differs from it. Returns whether it did.
    pub(crate) fn repair_identity(&self, identity: &Identity) -> Result<bool, ReplicaDirError> {
        if self.identity().is_ok_and(|found| found.as_ref() == Some(identity)) {
            return Ok(false);
        }
        identity.write(&*self.disk, &self.path)?;
        Ok(true)
    }

    /// Writes a lost identity again. The log names the member. The newest snapshot must confirm that it belongs to this node, group
    /// and partition, because the files might be a copy.
    pub(crate) fn rebuild_identity(&self, node: &str, group: &str, partition: u32) -> Option<Identity> {
        let member = wal::owner(&*self.disk, &self.log_dir())?;
        self.check_versions().ok()?;
        let newest = newest_despite_files(&self.inspect_snapshots().ok()??).ok()?;
        let reader = newest.reader.filter(|_| newest.damaged.is_empty())?;
        let (store, history) = self.load_state(&reader).ok()?;
        let machine = Machine::load(Box::new(store), history, self.features).ok()?;
        let (configuration, owner) = (machine.configuration(), machine.members().get(member)?);
        let found =
            (owner.node.as_str(), configuration.group.as_str(), configuration.placement.partition.get());
        if found != (node, group, partition) {
            return None;
        }
        let (node, group, partition) = (node.to_owned(), group.to_owned(), partition.into());
        let identity = Identity { node, group, partition, member, stage: Stage::HoldsData };
        identity.write(&*self.disk, &self.path).ok()?;
        Some(identity)
    }

    /// Whether [`ReplicaDir::open`] might rebuild a file of these pieces, because a snapshot does not refer to it.
    pub fn can_rebuild(&self, pieces: &[Piece]) -> bool {
        let untried = &self.chunks.damaged_files() - &self.findings.lock().unrebuilt;
        let files = pieces.iter().filter_map(|piece| Some(piece.location()?.0));
        let files: BTreeSet<_> = files.filter(|file| untried.contains(file)).collect();
        let Some(store) = self.snapshots().ok().filter(|_| !files.is_empty()) else { return false };
        let mut readers = store.list().into_iter().flatten().filter_map(|id| store.reader(id).ok());
        readers.any(|reader| files.iter().any(|file| reader.file_ids().binary_search(file).is_err()))
    }

    /// Reads values for another member: each from the first of its copies that is intact. It is empty if none is.
    pub fn read_copies(copies: &[Vec<Piece>]) -> Vec<Bytes> {
        Piece::load_all(copies.iter().filter_map(|copies| copies.first()));
        let first_intact = |copies: &Vec<Piece>| copies.iter().find_map(|piece| piece.load().ok());
        copies.iter().map(|copies| first_intact(copies).map(Bytes::from_owner).unwrap_or_default()).collect()
    }

    /// The piece whose record is at an offset of a file, if a state or an open snapshot has the file.
    pub fn piece_at(&self, (file, offset): (ChunkId, u64), id: PieceId) -> Option<Piece> {
        self.chunks.piece_at(file, offset, id)
    }
}

fn as_damage(error: impl Into<ReplicaDirError>) -> Option<Error> {
    Some(Error::from(error.into())).filter(|error| error.code() == ErrorCode::Corrupt)
}
