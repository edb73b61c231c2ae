//! The fitness of a replica: whether it should lead, serve clients and count as ready.
//!
//! Each replica judges itself, and reports the result with its messages. A disk is slow or full only in comparison with those of a
//! majority: if all are alike, no other replica would do better. Fitness never affects votes, commits or the state.

pub(crate) mod balance;
mod disk;
mod report;
mod succession;
mod unfit;

use std::collections::BTreeMap;
use std::time::Duration;

use synod_protocol::{Protocol, Role, Status};
use synod_types::{LogIndex, MemberId, Monotonic};

use self::disk::Disk;
pub use self::report::FitnessReport;
use self::report::Majority;
pub use self::unfit::Unfit;
use crate::machine::Machine;

/// A member at most this many entries behind the commit index counts as caught up.
pub(crate) const CAUGHT_UP_ENTRIES: u64 = 1_000;

/// How long committed entries can wait. It is below the timeout of a read that waits for them.
const LAG_TIMEOUT: Duration = Duration::from_secs(4);

/// How long a write can take if no other member is ahead.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the entries of a leader can wait for a quorum. Followers with hanging disks still answer its heartbeats.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// A disk that has hung is fit after twice this time in which no write has taken this long.
const RECOVERED_WRITE: Duration = Duration::from_secs(1);

/// How long a volume can be full. Until then, a snapshot might free space.
const FULL_TIMEOUT: Duration = Duration::from_secs(6);

/// How long a replica can have no leader, and at least three election timeouts.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(3);

/// The most that the time between two flushes counts. After a pause or a long step, the awaited input can be in a queue.
const GAP_MAX: Duration = Duration::from_millis(500);

/// Interval at which a leader compares the disks. A new leader has all reports after the first one.
const COMPARE_INTERVAL: Duration = Duration::from_secs(1);

/// How long a condition has been true.
#[derive(Debug, Default)]
struct Lasting(Option<Duration>);

impl Lasting {
    fn count(&mut self, is_true: bool, passed: Duration) -> Duration {
        self.0 = is_true.then(|| self.0.map_or(Duration::ZERO, |before| before + passed));
        self.0.unwrap_or_default()
    }
}

/// The fitness of this replica, and what it knows about that of the others.
#[derive(Debug, Default)]
pub(crate) struct Fitness {
    member: MemberId,
    pub(crate) disk: Disk,
    own: FitnessReport,
    peers: BTreeMap<MemberId, FitnessReport>,
    /// The commit index at the start.
    replay_end: LogIndex,
    /// The time and the applied entry of the last assessment.
    assessed: (Monotonic, LogIndex),
    /// On a leader: the commit index at the last comparison, if the log had later entries.
    awaited_after: Option<LogIndex>,
    without_commit: Lasting,
    without_progress: Lasting,
    far_behind: Lasting,
    leaderless: Lasting,
    full: Lasting,
    is_slow: bool,
    hangs_until: Monotonic,
    next_comparison: Monotonic,
    next_hand_over: Monotonic,
    /// The members that have not taken the leadership when it was offered. They might reach no quorum, so others get a turn.
    offered: Vec<MemberId>,
}

impl Fitness {
    pub(crate) fn new(member: MemberId, applied: LogIndex, commit: LogIndex) -> Self {
        let own = FitnessReport {
            unfit: (applied < commit).then_some(Unfit::Replaying),
            ..FitnessReport::default()
        };
        Self { member, own, replay_end: commit, ..Self::default() }
    }

    pub(crate) const fn own(&self) -> FitnessReport {
        self.own
    }

    /// Whether the partition has a leader whose entries have long waited for a quorum.
    pub(crate) const fn commits_nothing(&self) -> bool {
        self.own.majority.commits_nothing
    }

    /// The last report of a member. Only those that a leader has of active members are current.
    pub(crate) fn of(&self, member: MemberId) -> FitnessReport {
        if member == self.member { self.own } else { self.peers.get(&member).copied().unwrap_or_default() }
    }

    /// Whether the state might be older than one that this replica has served before its start.
    pub(crate) fn is_replaying(&self, applied: LogIndex) -> bool {
        applied < self.replay_end
    }

    /// Records the report in a message.
    pub(crate) fn heard(
        &mut self,
        from: MemberId,
        report: FitnessReport,
        leader: Option<MemberId>,
        machine: &Machine,
    ) {
        if leader == Some(from) {
            self.own.majority = report.majority;
        }
        if self.peers.insert(from, report).is_none() {
            self.peers.retain(|member, _| machine.members().get(*member).is_some());
        }
    }

    /// Judges this replica, after a flush has applied what it can.
    pub(crate) fn assess(
        &mut self,
        now: Monotonic,
        protocol: &dyn Protocol,
        machine: &Machine,
        is_blocked: bool,
        is_volume_full: bool,
    ) {
        let (leadership, applied) = (protocol.leadership(), machine.applied().log_index);
        let (before, applied_before) = std::mem::replace(&mut self.assessed, (now, applied));
        let passed = now.since(before).min(GAP_MAX);
        let writing = self.disk.advance(now, passed);
        (self.own.sync, self.own.is_volume_full) = (self.disk.upper_quartile(), is_volume_full);
        let has_waited = leadership.role == Role::Leader && self.awaited_after == Some(protocol.commit());
        let uncommitted = self.without_commit.count(has_waited, passed);
        if leadership.role != Role::Leader {
            self.next_comparison = now + COMPARE_INTERVAL;
            self.awaited_after = None;
        } else if now >= self.next_comparison {
            self.next_comparison = now + COMPARE_INTERVAL;
            let status = protocol.status();
            self.own.majority = self.majority(&status);
            self.awaited_after = Some(status.commit).filter(|commit| *commit < status.last_index);
        }
        // A follower has the verdict of its leader.
        if leadership.leader.is_none_or(|leader| leader == self.member) {
            self.own.majority.commits_nothing = uncommitted >= COMMIT_TIMEOUT;
        }
        let lag = protocol.known_commit().get().saturating_sub(applied.get());
        let waiting = self.without_progress.count(lag > 0 && applied == applied_before, passed);
        let far_behind = self.far_behind.count(lag > CAUGHT_UP_ENTRIES, passed);
        let leaderless = self.leaderless.count(leadership.leader.is_none(), passed);
        let full = self.full.count(is_volume_full && self.own.majority.has_space, passed);
        self.is_slow = self.disk.is_slow(self.own.majority.sync, self.is_slow);
        let patience = if now < self.hangs_until { RECOVERED_WRITE } else { LAG_TIMEOUT };
        if writing.min(waiting) >= patience || writing >= WRITE_TIMEOUT {
            self.hangs_until = now + 2 * RECOVERED_WRITE;
        }
        self.own.unfit = Unfit::ALL.into_iter().find(|cause| match cause {
            Unfit::HangingDisk => now < self.hangs_until,
            Unfit::CutOff => {
                leaderless >= LEADERLESS_TIMEOUT && leaderless / 3 >= protocol.min_election_timeout()
            }
            Unfit::NoCommits => self.commits_nothing(),
            Unfit::Replaying => self.is_replaying(applied) && !is_blocked,
            Unfit::Lagging => waiting.max(far_behind) >= LAG_TIMEOUT,
            Unfit::CatchingUp => lag > CAUGHT_UP_ENTRIES || is_blocked || !protocol.is_in_configuration(),
            Unfit::FullVolume => full >= FULL_TIMEOUT,
            Unfit::SlowDisk => self.is_slow,
        });
    }

    /// Voters that have failed otherwise do not count, so a slow or full replica stays fit while the partition needs it.
    fn majority(&self, status: &Status) -> Majority {
        let voters = &status.membership.voters;
        let active = status.progress.iter().filter(|it| it.active && voters.contains(&it.member));
        let working: Vec<_> = active
            .map(|it| self.of(it.member))
            .filter(|it| it.unfit.is_none_or(|cause| cause.keeps_up() || !cause.diverts_clients()))
            .collect();
        let mut syncs: Vec<_> = working.iter().filter_map(|it| it.sync).collect();
        syncs.sort_unstable();
        let with_space = working.iter().filter(|it| !it.is_volume_full).count();
        Majority {
            sync: syncs.get(voters.len() / 2).copied(),
            has_space: 2 * with_space > voters.len(),
            ..self.own.majority
        }
    }
}
