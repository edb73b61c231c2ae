//! Heartbeat rounds of the primary. A round that the quorums have acknowledged renews the lease and confirms the
//! reads that waited for it.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use synod_types::{LogIndex, MemberId, Monotonic};

use super::Quorum;
use crate::ReadReady;
use crate::lease::Lease;

/// Maximum number of rounds that are not confirmed. Reads wait longer if there are more.
const OPEN_MAX: usize = 64;

/// Ticks start rounds beyond [`OPEN_MAX`]. At this number, all open rounds are abandoned.
const KEPT_MAX: usize = 1_024;

/// The rounds that are not confirmed yet, the lease, and the reads.
#[derive(Debug, Default)]
pub(crate) struct Rounds {
    pub(crate) lease: Lease,
    open: VecDeque<Round>,
    /// The largest context of the reads that wait for the next round.
    pub(super) waiting: Option<u64>,
    ready: Vec<ReadReady>,
}

#[derive(Debug)]
struct Round {
    number: u64,
    /// The commit index when the round began.
    commit: LogIndex,
    /// The largest context that the round confirms.
    context: Option<u64>,
    acknowledged: BTreeSet<MemberId>,
}

impl Rounds {
    /// No rounds and no reads. The numbers continue after those of `lease`.
    pub(super) fn after(lease: Lease) -> Self {
        Self { lease, ..Self::default() }
    }

    /// Starts a round and returns its number. `commit` is `None` if the round can confirm no reads yet.
    pub(super) fn begin(&mut self, now: Monotonic, lease: Duration, commit: Option<LogIndex>) -> u64 {
        if self.open.len() >= KEPT_MAX {
            self.revoke();
        }
        let number = self.lease.begin_round(now, lease);
        let context = commit.and_then(|_| self.waiting.take());
        let commit = commit.unwrap_or_default();
        self.open.push_back(Round { number, commit, context, acknowledged: BTreeSet::new() });
        number
    }

    /// Whether a round can start before the next tick.
    pub(super) fn has_capacity(&self) -> bool {
        self.open.len() < OPEN_MAX
    }

    /// Records that a member has acknowledged a round with a promise of this length.
    pub(super) fn acknowledged(&mut self, member: MemberId, number: u64, promise: Duration) {
        if let Some(round) = self.open.iter_mut().find(|round| round.number == number) {
            round.acknowledged.insert(member);
            self.lease.promised(number, promise);
        }
    }

    /// Confirms the latest round that the quorums have acknowledged. The primary counts as a member.
    pub(super) fn confirm(&mut self, primary: MemberId, quorums: &[Quorum]) {
        let is_confirmed = |round: &Round| {
            let agrees = |member| member == primary || round.acknowledged.contains(&member);
            quorums.iter().all(|quorum| quorum.is_reached(&agrees))
        };
        let Some((number, index)) = self
            .open
            .iter()
            .rev()
            .find(|round| is_confirmed(round))
            .map(|round| (round.number, round.commit))
        else {
            return;
        };
        self.lease.confirm(number);
        let mut context = None;
        while let Some(round) = self.open.pop_front_if(|round| round.number <= number) {
            context = context.max(round.context);
        }
        self.ready.extend(context.map(|context| ReadReady { context, index }));
    }

    /// Revokes the lease, because other members must confirm the rounds from now on. The reads wait for the next round.
    pub(super) fn revoke(&mut self) {
        self.lease.revoke();
        let contexts = self.open.drain(..).filter_map(|round| round.context);
        self.waiting = contexts.max().max(self.waiting);
    }

    /// Confirms a read from the lease.
    pub(super) fn confirm_now(&mut self, context: u64, index: LogIndex) {
        self.ready.push(ReadReady { context, index });
    }

    /// The confirmed reads.
    pub(super) fn take_ready(&mut self) -> Vec<ReadReady> {
        std::mem::take(&mut self.ready)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unconfirmed_rounds_are_bounded_and_keep_their_reads() {
        let mut rounds = Rounds { waiting: Some(7), ..Rounds::default() };
        for _ in 0..3 * KEPT_MAX {
            rounds.begin(Monotonic::default(), Duration::ZERO, Some(LogIndex(1)));
        }
        assert!(rounds.open.len() <= KEPT_MAX && rounds.take_ready().is_empty());
        rounds.confirm(MemberId(1), &[]);
        assert_eq!(rounds.take_ready()[0].context, 7);
    }
}
