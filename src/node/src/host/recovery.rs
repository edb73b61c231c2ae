//! Recovery of a partition that has permanently lost its majority, at the request of an operator.

use std::sync::Arc;

use synod_storage::identity::{Identity, Stage};
use synod_types::{Clock as _, Error, ErrorCode, MemberId};
use tokio::sync::oneshot;

use super::Host;
use crate::clock::{SystemClock, SystemRandom};
use crate::host::driver::Mail;
use crate::host::handle::{ReplicaHandle, ReplicaStatus};

impl Host {
    /// Makes a replica the only member of its partition and restarts it. Returns its new member ID.
    pub(crate) fn recover(
        self: &Arc<Self>,
        group: &str,
        partition: u32,
        member: MemberId,
    ) -> Result<MemberId, Error> {
        let handle = self.handle(group, partition)?;
        let _lifecycle = self.lock_lifecycle(&handle)?;
        self.check_lost(&handle, member)?;
        let conflict = || Error::new(ErrorCode::Conflict, "the replica on this node has no data");
        let identity = handle.dir().identity().map_err(Error::from)?.ok_or_else(conflict)?;
        handle.stop();
        let recovered = self.become_only_member(&handle, &identity);
        // Restart it in any case, as the old or the new member.
        self.open(&handle);
        let member = recovered?;
        tracing::warn!(
            replica = handle.name(),
            old_member = %identity.member,
            %member,
            "partition recovered from this replica alone: writes that never reached it are lost"
        );
        Ok(member)
    }

    fn become_only_member(&self, handle: &ReplicaHandle, identity: &Identity) -> Result<MemberId, Error> {
        if identity.stage == Stage::Waiting {
            return Err(Error::new(ErrorCode::Conflict, "the replica on this node has no data"));
        }
        let next =
            handle.dir().recover_at(identity, &self.config.name, SystemClock.wall_ms(), &mut SystemRandom);
        Ok(next.map_err(Error::from)?.member)
    }

    /// Checks that the replica is the given member, and that it knows neither a leader nor another voter.
    fn check_lost(&self, handle: &ReplicaHandle, member: MemberId) -> Result<(), Error> {
        let conflict = |message: String| Err(Error::new(ErrorCode::Conflict, message));
        let running = match handle.status() {
            ReplicaStatus::Running(running) => running,
            ReplicaStatus::Failed(_, error) => {
                return Err(error.context("the replica on this node has failed"));
            }
            ReplicaStatus::Uninitialized | ReplicaStatus::Waiting(_) => {
                return conflict("the replica on this node has no data".to_owned());
            }
        };
        if running.member != member {
            return conflict(format!("the replica on this node is member {}, not {member}", running.member));
        }
        let (answer, answered) = oneshot::channel();
        running.send(Mail::Status(answer));
        let gone = |_| Error::new(ErrorCode::Unavailable, "the replica has stopped");
        let status = answered.blocking_recv().map_err(gone)?.protocol;
        if let Some(leader) = status.leadership.leader {
            return conflict(format!("the partition has a leader, member {leader}: no recovery is needed"));
        }
        if status.membership.voters == [member] && status.membership.voters_outgoing.is_empty() {
            return conflict(format!(
                "member {member} is the only voter and will lead soon: no recovery is needed"
            ));
        }
        Ok(())
    }
}
