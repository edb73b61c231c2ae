//! Start of a replica whose log does not fit into memory.
//!
//! The log after a snapshot can be as large as half of the snapshot, and objects make snapshots larger than memory. So the
//! committed entries are applied in parts, and the result becomes the newest snapshot. A crash during this work repeats it.

use synod_protocol::{Entry, EntryKind, raft};
use synod_replica::SnapshotJob;
use synod_replica::machine::Machine;
use synod_storage::identity::Identity;
use synod_storage::wal::{Wal, WalOptions};
use synod_types::{Error, ErrorCode, LogIndex, MemberId};

use super::{Opened, ReplicaDir, ReplicaDirError, metadata_of};
use crate::disk::log::from_record;

/// Maximum size of the log entries that are in memory when a replica starts, in bytes.
pub(super) const BYTES_MAX: u64 = 64 << 20;

impl ReplicaDir {
    /// The options with which the log returns the payloads of the entries after `after`, at most `bytes_max`.
    pub(super) fn replay_options(&self, identity: &Identity, after: LogIndex, bytes_max: u64) -> WalOptions {
        WalOptions {
            payloads_after: after,
            payload_bytes_max: bytes_max,
            ..self.wal_options(identity.member)
        }
    }

    /// Applies committed entries until the payloads of all others fit into memory, and saves a snapshot of the result. In
    /// `opened`, the payloads from `incomplete_from` on are missing.
    pub(super) fn shorten_log(
        &self,
        identity: &Identity,
        opened: Opened,
        incomplete_from: LogIndex,
    ) -> Result<Opened, ReplicaDirError> {
        let Opened { mut wal, mut machine, mut start, snapshot, snapshot_bytes } = opened;
        let mut incomplete_from = Some(incomplete_from);
        while let Some(first) = incomplete_from {
            let committed = start.hard_state.commit.next().min(first);
            let (before, entries) = (machine.applied().log_index, std::mem::take(&mut start.entries));
            for entry in entries.iter().take_while(|entry| entry.index < committed) {
                apply(identity.member, &mut machine, entry)?;
            }
            let after = machine.applied().log_index;
            // A replica with a large state in memory has memory for a larger log. Entries that are not committed must be in
            // memory, whatever their size.
            let memory_max = self.log_bytes_max.max(machine.store().bytes() / 2);
            let bytes_max = if after > before { memory_max } else { u64::MAX };
            drop((wal, entries));
            let options = self.replay_options(identity, after, bytes_max);
            let (reopened, recovered) = Wal::open(self.disk.clone(), &self.log_dir(), options)?;
            (wal, incomplete_from) = (reopened, recovered.incomplete_from);
            let rest = recovered.entries.into_iter().filter(|entry| entry.index > after);
            start.entries = rest.map(from_record).collect();
        }
        if machine.applied().log_index == snapshot.index {
            return Ok(Opened { wal, machine, start, snapshot, snapshot_bytes });
        }
        let snapshot = metadata_of(&machine);
        let (state, history) = (machine.store().snapshot(), machine.history().clone());
        let job = SnapshotJob { metadata: snapshot.clone(), state, history };
        let snapshot_bytes = self.save_snapshot(job, || {})?;
        start.snapshot = snapshot.clone();
        Ok(Opened { wal, machine, start, snapshot, snapshot_bytes })
    }
}

fn apply(member: MemberId, machine: &mut Machine, entry: &Entry) -> Result<(), Error> {
    match entry.kind {
        EntryKind::Normal => machine.apply(entry).map(drop),
        EntryKind::Membership => {
            let changed = raft::membership_after(member, metadata_of(machine), entry);
            let (membership, about) =
                changed.map_err(|rejected| Error::new(ErrorCode::Corrupt, rejected.to_string()))?;
            Ok(machine.apply_membership(entry, membership, &about)?)
        }
    }
}

#[cfg(test)]
mod tests;
