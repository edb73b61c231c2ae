//! When a leader hands over, and which member can get the leadership.
//!
//! A leader delays or rejects all writes of its partition. So a full volume or one long write counts here at once, seconds before it
//! makes a replica unfit.

use std::cmp::Reverse;
use std::time::Duration;

use synod_protocol::{Progress, Protocol, Role, Status};
use synod_types::{Error, ErrorCode, MemberId, Monotonic};

use super::{CAUGHT_UP_ENTRIES, Fitness, Unfit};
use crate::event::Options;
use crate::machine::Machine;

/// The most entries that a member can lack if the transfer to it is optional. Writes wait until it has them.
const OPTIONAL_LAG_MAX: u64 = 64;

/// Interval at which a leader that should hand over looks for a successor.
const SEARCH_INTERVAL: Duration = Duration::from_millis(100);

/// How well a member would lead, the best first. A leader hands over only to a better one, so the leadership circles only while nothing is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Fit,
    Slow,
    Full,
    Behind,
    /// A leader that commits nothing, and does not hear from all voters. Another member might reach a working quorum.
    Stranded,
    Hanging,
}

fn lag(status: &Status, progress: &Progress) -> u64 {
    status.commit.get().saturating_sub(progress.matched.get())
}

fn misses_voter(status: &Status) -> bool {
    status.progress.iter().any(|it| !it.active && status.membership.voters.contains(&it.member))
}

impl Fitness {
    fn rank(&self, status: &Status, progress: &Progress) -> Rank {
        let report = self.of(progress.member);
        if report.unfit == Some(Unfit::HangingDisk) {
            Rank::Hanging
        } else if lag(status, progress) > CAUGHT_UP_ENTRIES || !report.unfit.is_none_or(Unfit::keeps_up) {
            Rank::Behind
        } else if report.is_volume_full {
            Rank::Full
        } else if report.unfit.is_some() {
            Rank::Slow
        } else {
            Rank::Fit
        }
    }

    fn best_other(&self, status: &Status, passed_over: &[MemberId]) -> Option<(Rank, MemberId)> {
        let voters = &status.membership.voters;
        let others = status
            .progress
            .iter()
            .filter(|it| it.member != self.member && it.active && voters.contains(&it.member))
            .filter(|it| !passed_over.contains(&it.member));
        let best = others.max_by_key(|it| (Reverse(self.rank(status, it)), it.matched))?;
        Some((self.rank(status, best), best.member))
    }

    /// The target of a requested transfer: the given member, or the best voter.
    ///
    /// # Errors
    /// If no voter responds, or the disk of the given member makes it unfit while another voter is fit.
    pub(crate) fn successor(&self, status: &Status, requested: Option<MemberId>) -> Result<MemberId, Error> {
        let conflict =
            |why: &str| Error::new(ErrorCode::Conflict, format!("cannot transfer leadership: {why}"));
        let best = self.best_other(status, &[]);
        let Some(member) = requested else {
            return best.map(|(_, member)| member).ok_or_else(|| conflict("no other voter responds"));
        };
        match (self.of(member).unfit, best) {
            (Some(cause), Some((Rank::Fit, _))) if cause.is_of_disk() => {
                Err(conflict(&format!("member {member} is unfit, because {cause}")))
            }
            _ => Ok(member),
        }
    }

    /// On a leader: whether a member responds, has caught up and is fit.
    pub(crate) fn is_ready(&self, status: &Status, member: MemberId) -> bool {
        self.of(member).unfit.is_none()
            && status
                .progress
                .iter()
                .any(|it| it.member == member && it.active && lag(status, it) <= CAUGHT_UP_ENTRIES)
    }

    /// On a leader: whether a member could lead at once, and accept all writes.
    pub(crate) fn can_take_over(&self, status: &Status, member: MemberId) -> bool {
        status.progress.iter().any(|it| {
            it.member == member
                && it.active
                && lag(status, it) <= OPTIONAL_LAG_MAX
                && self.rank(status, it) == Rank::Fit
        })
    }

    /// Transfers the leadership if the partition would do better under another voter.
    pub(crate) fn hand_over_if_due(
        &mut self,
        now: Monotonic,
        options: &Options,
        machine: &Machine,
        protocol: &mut dyn Protocol,
    ) {
        let delays = self.disk.delays_commit(now, options, protocol.commit() > machine.applied().log_index);
        let is_leader = protocol.leadership().role == Role::Leader;
        let is_stranded = self.commits_nothing() && is_leader && misses_voter(&protocol.status());
        let own = if is_stranded {
            Rank::Stranded
        } else if delays && self.own.unfit == Some(Unfit::HangingDisk) {
            Rank::Behind
        } else if self.own.is_volume_full && self.would_others_accept_writes(machine) {
            Rank::Full
        } else if delays || self.is_slow {
            Rank::Slow
        } else {
            return self.offered.clear();
        };
        if !is_leader {
            return self.offered.clear();
        }
        // Before its first commit, a leader can have outdated reports.
        if now < self.next_hand_over || !(delays || is_stranded || protocol.is_settled_leader()) {
            return;
        }
        let better = self.best_other(&protocol.status(), &self.offered).filter(|(rank, _)| *rank < own);
        match better {
            Some((_, member)) => self.offered.push(member),
            None => self.offered.clear(),
        }
        let has_begun = better.is_some_and(|(_, member)| protocol.transfer(member).is_ok());
        self.next_hand_over = now + if has_begun { options.transfer_timeout } else { SEARCH_INTERVAL };
    }

    fn would_others_accept_writes(&self, machine: &Machine) -> bool {
        let voters = &machine.members().membership().voters;
        2 * voters.iter().filter(|it| self.of(**it).is_volume_full).count() < voters.len()
    }
}
