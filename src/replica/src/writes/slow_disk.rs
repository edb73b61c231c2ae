//! Leadership transfer away from a leader with a slow disk.
//!
//! A leader acknowledges a write once it has applied it, and it applies only entries that are durable on its own disk.
//! A disk that takes a second for each sync would delay the whole partition, although the other members could continue
//! without it.
//!
//! The leader does not guess that the other disks are faster: the others have committed entries that are not yet
//! durable here, and this disk has since taken longer than a transfer to them would. If all disks are slow, no transfer
//! takes place, because each one would add an election on these disks.

use synod_protocol::{Protocol, Role, Token};
use synod_types::{LogIndex, MemberId, Monotonic};

use crate::admin::transfer_target;
use crate::event::Options;

/// Number of successive disk writes until a new leader acknowledges a write: two votes and two entries.
const TRANSFER_WRITES: u32 = 4;

/// Pending disk writes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskWork {
    /// The last write that was handed out and is not durable yet.
    last: Option<Token>,
    /// When the disk started with the oldest pending write.
    since: Monotonic,
    /// Since when entries that the others have committed wait for that write.
    committed_at: Option<Monotonic>,
    /// No transfer before this time.
    no_transfer_before: Monotonic,
}

impl DiskWork {
    pub(crate) const fn none(now: Monotonic) -> Self {
        Self { last: None, since: now, committed_at: None, no_transfer_before: now }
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
        self.committed_at = None;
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
        self.committed_at = is_delayed.then(|| self.committed_at.unwrap_or(now));
        let Some(committed_at) = self.committed_at else { return };
        let transfer = (committed_at.since(self.since) * TRANSFER_WRITES).min(options.transfer_timeout);
        let due = (self.since + options.slow_disk_timeout).max(committed_at + transfer);
        if now < due.max(self.no_transfer_before) || protocol.leadership().role != Role::Leader {
            return;
        }
        self.no_transfer_before = now + options.transfer_timeout;
        if let Some(target) = transfer_target(&protocol.status(), member) {
            // Rejected only if this member no longer leads.
            let _ = protocol.transfer(target);
        }
    }
}
