//! Leadership transfer away from a leader with a slow disk.
//!
//! A leader acknowledges a write once it has applied it, and it applies only entries that are durable on its own disk.
//! A disk that takes a second for each sync would delay the whole partition, although the other members could continue
//! without it.
//!
//! The leader does not guess that the other disks are faster: the others have committed entries that are not yet
//! durable here. If all disks are slow, no transfer takes place.

use synod_protocol::{Protocol, Role, Token};
use synod_types::{LogIndex, MemberId, Monotonic};

use crate::admin::transfer_target;
use crate::event::Options;

/// Pending disk writes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskWork {
    /// The last write that was handed out and is not durable yet.
    last: Option<Token>,
    /// When the disk started with the oldest pending write.
    since: Monotonic,
    /// No transfer before this time.
    no_transfer_before: Monotonic,
}

impl DiskWork {
    pub(crate) const fn none(now: Monotonic) -> Self {
        Self { last: None, since: now, no_transfer_before: now }
    }

    /// Whether a write is pending.
    pub(crate) const fn is_busy(&self) -> bool {
        self.last.is_some()
    }

    /// Records that a write was handed out.
    pub(crate) fn begin(&mut self, token: Token, now: Monotonic) {
        if self.last.replace(token).is_none() {
            self.since = now;
        }
    }

    /// Records that a write, and with it every earlier one, is durable.
    pub(crate) fn done(&mut self, token: Token, now: Monotonic) {
        self.last = self.last.filter(|last| *last > token);
        self.since = now;
    }

    /// Transfers leadership if the disk here delays entries that the others have committed.
    ///
    /// A transfer fails if the other member has become unreachable. It is retried after the transfer timeout.
    pub(crate) fn transfer_if_slow(
        &mut self,
        now: Monotonic,
        options: &Options,
        member: MemberId,
        applied: LogIndex,
        protocol: &mut dyn Protocol,
    ) {
        let is_delayed = self.is_busy() && protocol.commit() > applied;
        let is_due = now >= self.no_transfer_before.max(self.since + options.slow_disk_timeout);
        if !is_delayed || !is_due || protocol.leadership().role != Role::Leader {
            return;
        }
        self.no_transfer_before = now + options.transfer_timeout;
        if let Some(target) = transfer_target(&protocol.status(), member) {
            // Rejected only if this member no longer leads.
            let _ = protocol.transfer(target);
        }
    }
}
