//! With a lock for each record, a primitive forgets fencing tokens. It still rejects outdated ones, and accepts confirmed ones.

use std::time::Duration;

use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::{Command, ConfirmFence, FenceGuard};
use synod_types::{PrimitiveKind, Reason};

use super::{Cluster, NODES};
use crate::sim::direct::{Purpose, Target, pulse, write};
use crate::sim::invariants::Check;
use crate::sim::invariants::fences::LOCKS_REMEMBERED;

const INVARIANT: &str = "fence guards";

const VALUE: Target = Target { kind: PrimitiveKind::Value, purpose: Purpose::Work };

/// The number of writes that are in flight together, and arrive in any order.
const BURST: u64 = 100;

fn set(lock: u64, fence: u64) -> Command {
    Command {
        guard: Some(FenceGuard { lock, fence }),
        ..VALUE.first_use(Operation::ValueSet(Default::default()))
    }
}

fn confirm(lock: u64, fence: u64, index: u64) -> Command {
    let operation = Operation::ConfirmFence(ConfirmFence { index, ..Default::default() });
    Command { guard: Some(FenceGuard { lock, fence }), ..VALUE.command(operation) }
}

impl Cluster {
    /// The current token of each lock is its number.
    pub(super) fn check_fences(&mut self) -> Check {
        self.wait_until_running()?;
        self.execute(INVARIANT, 0, &pulse())?;
        let (before, leader) = (self.index(), self.leader(0)?);
        for lock in 1..=LOCKS_REMEMBERED as u64 + BURST {
            self.worlds[0].send_direct(leader, write(&set(lock, lock)));
            if lock.is_multiple_of(BURST) {
                self.execute(INVARIANT, 0, &pulse())?;
            }
        }
        self.cut_power(0..NODES);
        // The first 1,000 tokens stay, and the next 2,000 are forgotten.
        let lock = self.random.between(1_000 + 2 * BURST, 3_000 - 2 * BURST);
        self.execute(INVARIANT, 0, &confirm(lock, lock - 1, before))?;
        self.check_rejects(&set(lock, lock - 1), Reason::UnconfirmedFence)?;
        self.check_rejects(&set(lock, lock), Reason::UnconfirmedFence)?;
        self.execute(INVARIANT, 0, &confirm(lock, lock, self.index()))?;
        self.execute(INVARIANT, 0, &set(lock, lock))?;
        for known in [500, lock, 4_000] {
            self.check_rejects(&set(known, known - 1), Reason::OutdatedFence)?;
        }
        self.wait("leftovers", Duration::from_secs(10), |it| {
            (it.records() >= LOCKS_REMEMBERED).then(|| format!("{} records stay", it.records()))
        })
    }

    fn index(&self) -> u64 {
        self.worlds[0].checker.committed_log.machine().applied().index.get()
    }

    fn check_rejects(&mut self, command: &Command, reason: Reason) -> Check {
        let result = self.call(0, command)?;
        let is_rejected = result.as_ref().is_err_and(|error| error.reason() == Some(reason));
        self.require(
            INVARIANT,
            (!is_rejected).then(|| format!("{command:?} returns {result:?}, not {reason:?}")),
        )
    }
}
