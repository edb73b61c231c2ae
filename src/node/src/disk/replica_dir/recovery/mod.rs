//! Recovery of a partition that has permanently lost its majority: this replica becomes its only member.
//!
//! The snapshot with the complete log is written first, still under the old member ID. Until the new identity is
//! written, the replica is the old member, and recovery can be repeated. Afterwards the old log is void. The old ID
//! never votes again, so the other remaining members cannot form a majority with it.

use synod_protocol::Membership;
use synod_replica::SnapshotJob;
use synod_replica::machine::Machine;
use synod_storage::identity::{Identity, Stage};
use synod_storage::newest_despite_files;
use synod_types::{Error, ErrorCode, Random};

use super::{Opened, ReplicaDir, ReplicaDirError, metadata_of, new_member_id, restart};

impl ReplicaDir {
    /// Makes this replica, which must be stopped, the only member of its partition under a new member ID. It keeps
    /// everything in its log. `node` is the name of its node. Returns the new identity, which is durable.
    ///
    /// # Errors
    /// If the member was removed, its files are damaged, or the disk fails. The replica is the old member then, or
    /// `finish_recovery` completes the recovery.
    pub fn become_only_member(
        &self,
        identity: &Identity,
        node: &str,
        random: &mut dyn Random,
    ) -> Result<Identity, ReplicaDirError> {
        self.recover_at(identity, node, 0, random)
    }

    /// As [`ReplicaDir::become_only_member`], with the wall time, or 0.
    pub(crate) fn recover_at(
        &self,
        identity: &Identity,
        node: &str,
        now_ms: u64,
        random: &mut dyn Random,
    ) -> Result<Identity, ReplicaDirError> {
        let (Opened { wal, mut machine, start, .. }, _) = restart(self, identity, self.log_bytes_max)?;
        drop(wal);
        for entry in &start.entries {
            machine.apply_ignoring_membership(entry)?;
        }
        let term = start.hard_state.term.max(machine.applied().term);
        let members = machine.members();
        // An interrupted recovery has already made it the only member, under an ID that was never used.
        let own = members.get(identity.member).or_else(|| members.iter().find(|member| member.node == node));
        let mut member = own.cloned().ok_or_else(|| {
            Error::new(
                ErrorCode::Conflict,
                "the replica on this node was removed from its partition before the majority was lost",
            )
        })?;
        let next = Identity { member: new_member_id(random), stage: Stage::Recovering, ..identity.clone() };
        member.id = next.member.get();
        machine.recover_at(&member, term, now_ms)?;
        let (state, history) = (machine.store().snapshot(), machine.history().clone());
        self.save_snapshot(SnapshotJob { metadata: metadata_of(&machine), state, history }, || {})?;
        next.write(&*self.disk, &self.path)?;
        self.finish_recovery(&next, random)
    }

    /// Completes an interrupted [`ReplicaDir::become_only_member`]. Returns the current identity.
    ///
    /// # Errors
    /// If the disk fails. The call can be repeated.
    pub(crate) fn finish_recovery(
        &self,
        identity: &Identity,
        random: &mut dyn Random,
    ) -> Result<Identity, ReplicaDirError> {
        if identity.stage != Stage::Recovering {
            return Ok(identity.clone());
        }
        let gone =
            || Error::new(ErrorCode::Corrupt, "the snapshot for the recovery of the partition is missing");
        let reader = newest_despite_files(&*self.snapshots()?)?.reader.ok_or_else(gone)?;
        let (store, history) = self.load_state(&reader)?;
        let machine = Machine::load(Box::new(store), history, self.features)?;
        let metadata = metadata_of(&machine);
        // An older snapshot has other members and cannot be used.
        let accept_quorum = metadata.membership.accept_quorum;
        if metadata.membership != (Membership { accept_quorum, ..Membership::of_voters([identity.member]) }) {
            return Err(gone().into());
        }
        self.clear_log()?;
        self.start_log(identity, &metadata, random)?;
        Ok(Identity { stage: Stage::HoldsData, ..identity.clone() })
    }
}

#[cfg(test)]
mod tests;
