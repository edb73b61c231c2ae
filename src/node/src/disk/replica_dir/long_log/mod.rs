//! Start of a replica whose log does not fit into memory.
//!
//! The log after a snapshot can be as large as half of the snapshot, and objects make snapshots larger than memory. So the
//! committed entries are read and applied one at a time, and the replica gets only the last ones. This changes neither the
//! snapshots nor the entries, so a crash during this work repeats it.

use synod_protocol::{Entry, EntryKind, raft};
use synod_replica::machine::Machine;
use synod_replica::{Replayed, SnapshotJob};
use synod_storage::Backlog;
use synod_storage::identity::Identity;
use synod_storage::state::Fault;
use synod_storage::wal::WalOptions;
use synod_types::{Error, ErrorCode, LogIndex, MemberId};

use super::{Opened, ReplicaDir, ReplicaDirError, metadata_of};

/// Maximum size of the log entries that are in memory when a replica starts, in bytes.
pub(crate) const BYTES_MAX: u64 = 64 << 20;

impl ReplicaDir {
    /// The options with which the log returns the payloads of the entries after `after`, at most `bytes_max`.
    pub(super) fn replay_options(&self, identity: &Identity, after: LogIndex, bytes_max: u64) -> WalOptions {
        WalOptions {
            payloads_after: after,
            payload_bytes_max: bytes_max,
            ..self.wal_options(identity.member)
        }
    }

    /// Saves a snapshot that includes the replayed entries, if there are any.
    pub(super) fn save_replayed(
        &self,
        mut opened: Opened,
        replayed: Replayed,
    ) -> Result<Opened, ReplicaDirError> {
        if !replayed.is_empty() {
            opened.snapshot = opened.start.snapshot.clone();
            let state = opened.machine.store().snapshot();
            let history = opened.machine.history().clone();
            let job = SnapshotJob { metadata: opened.snapshot.clone(), state, history };
            opened.snapshot_bytes = self.save_snapshot(job, || {})?;
        }
        Ok(opened)
    }
}

/// Applies committed entries until the payloads of all others take at most `bytes_max`, and reads those. Entries that are not
/// committed must be in memory, whatever their size.
pub(super) fn replay(
    member: MemberId,
    Opened { machine, start, .. }: &mut Opened,
    mut backlog: Backlog,
    bytes_max: u64,
) -> Result<Replayed, ReplicaDirError> {
    let mut replayed = Replayed::new(machine);
    let mut left = backlog.bytes() + start.entries.iter().map(|entry| entry.data.len() as u64).sum::<u64>();
    for mut entry in std::mem::take(&mut start.entries) {
        entry.data = backlog.take(entry.index)?.unwrap_or(entry.data);
        if left <= bytes_max || entry.index > start.hard_state.commit || !start.entries.is_empty() {
            start.entries.push(entry);
            continue;
        }
        match apply(member, machine, &entry)? {
            Ok(()) => {
                left -= entry.data.len() as u64;
                replayed.add(&entry);
            }
            // The running replica can repair the file. With a large state, it has memory for a larger log.
            Err(_) if left <= machine.store().bytes() / 2 => start.entries.push(entry),
            Err(fault) => return Err(Error::from(fault).into()),
        }
    }
    start.snapshot = metadata_of(machine);
    Ok(replayed)
}

/// The inner error is that of a file which the entry needs.
fn apply(member: MemberId, machine: &mut Machine, entry: &Entry) -> Result<Result<(), Fault>, Error> {
    match entry.kind {
        EntryKind::Normal => Replayed::step(machine, entry),
        EntryKind::Membership => {
            let changed = raft::membership_after(member, metadata_of(machine), entry);
            let (membership, about) =
                changed.map_err(|rejected| Error::new(ErrorCode::Corrupt, rejected.to_string()))?;
            machine.apply_membership(entry, membership, &about)?;
            Ok(Ok(()))
        }
    }
}

#[cfg(test)]
mod tests;
