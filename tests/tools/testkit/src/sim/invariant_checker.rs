//! The invariant checker: observes every step of every replica and checks the [invariants](super::invariants).

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_proto::session::v1::Request;
use synod_protocol::{Entry, EntryKind, Membership, Persist, ProtocolKind, Start, Token};
use synod_replica::{BootstrapConfiguration, ClientId, Effect, Replica};
use synod_storage::state::Fault;
use synod_types::{Error, LogIndex, MemberId, Monotonic, Quorums, SessionId};

use super::committed_log::{Committed, CommittedLog};
use super::invariants::capacity::Capacity;
use super::invariants::contents::Contents;
use super::invariants::election_safety::ElectionSafety;
use super::invariants::ended_watches::EndedWatches;
use super::invariants::exactly_once::Writes;
use super::invariants::fences::Fences;
use super::invariants::fresh_reads::FreshReads;
use super::invariants::holders::Holders;
use super::invariants::keyspace_watches::KeyspaceWatcher;
use super::invariants::leader_completeness::LeaderCompleteness;
use super::invariants::lease::Leases;
use super::invariants::log_matching::LogMatching;
use super::invariants::monotonic::Progress;
use super::invariants::state_limit::StateLimit;
use super::invariants::timers::Timers;
use super::invariants::{
    Check, Violation, capacity, committed_entries, durability, durable_commit, eviction, exactly_once,
    quorums, served_level, state_hash, work,
};
use super::shadow::Shadow;
use crate::oracle::ClockBound;

/// Tracks the actions of all replicas.
pub(super) struct InvariantChecker {
    pub(super) committed_log: CommittedLog,
    shadows: BTreeMap<MemberId, Shadow>,
    progress: BTreeMap<MemberId, Progress>,
    election_safety: ElectionSafety,
    log_matching: LogMatching,
    leader_completeness: LeaderCompleteness,
    pub(super) fresh_reads: FreshReads,
    writes: Writes,
    leases: Leases,
    timers: Timers,
    holders: Holders,
    pub(super) fences: Fences,
    contents: Contents,
    keyspace_watchers: Vec<KeyspaceWatcher>,
    ended_watches: EndedWatches,
    pub(super) capacity: Capacity,
    state_limit: StateLimit,
    /// Number of entries that caches have evicted.
    pub(super) evicted: u64,
}

/// One step of a replica: the state after [`Replica::flush`], before its effects are carried out.
pub(super) struct Step<'a> {
    pub(super) protocol: ProtocolKind,
    pub(super) now: Monotonic,
    pub(super) member: MemberId,
    pub(super) replica: &'a Replica,
    pub(super) effects: &'a [Effect],
    /// The membership known to the replica before the step.
    pub(super) membership: &'a Membership,
    /// The end of its lease in simulated time.
    pub(super) lease_until: Option<Monotonic>,
    /// The members that must store every entry, if the partition has a primary and backups.
    pub(super) configured: Option<&'a [MemberId]>,
}

impl InvariantChecker {
    pub(super) fn new(
        bootstrap_configuration: &BootstrapConfiguration,
        clock: ClockBound,
        capacity: Capacity,
    ) -> Result<Self, Fault> {
        Ok(Self {
            committed_log: CommittedLog::new(bootstrap_configuration)?,
            shadows: BTreeMap::new(),
            progress: BTreeMap::new(),
            election_safety: ElectionSafety::default(),
            log_matching: LogMatching::default(),
            leader_completeness: LeaderCompleteness::default(),
            fresh_reads: FreshReads::default(),
            writes: Writes::default(),
            leases: Leases::default(),
            timers: Timers::new(clock),
            holders: Holders::default(),
            fences: Fences::default(),
            contents: Contents::default(),
            keyspace_watchers: KeyspaceWatcher::all(),
            ended_watches: EndedWatches::default(),
            capacity,
            state_limit: StateLimit::default(),
            evicted: 0,
        })
    }

    /// Records the start of a member, with the state from its disk.
    pub(super) fn started(&mut self, member: MemberId, start: &Start) -> Check {
        if let Some(shadow) = self.shadows.get(&member) {
            durability::check(member, shadow, start, &self.committed_log)?;
        }
        self.shadows.entry(member).or_default().start(start);
        let at = start.snapshot.index;
        self.progress.insert(member, Progress { commit: at, applied: at, ..Progress::default() });
        self.leases.forget(member);
        Ok(())
    }

    /// Records the end of a process.
    pub(super) fn ended(&mut self, member: MemberId) {
        self.fresh_reads.forget(member);
        self.writes.forget(member);
        self.leases.forget(member);
        self.capacity.forget(member);
        self.ended_watches.forget(member);
    }

    /// Records that a write was reported to a member as durable.
    pub(super) fn persisted(&mut self, member: MemberId, token: Token) {
        if let Some(shadow) = self.shadows.get_mut(&member) {
            shadow.persisted(token);
        }
    }

    /// Records that a member received a client request.
    pub(super) fn request_received(&mut self, member: MemberId, client: ClientId, request: &Request) {
        self.fresh_reads.request_received(member, client, request, self.committed_log.machine().applied());
        self.capacity.request_received(member, client, request);
        self.ended_watches.request_received(member, client, request);
        self.writes.request_received(member, client, request);
    }

    /// Checks one step of a replica.
    pub(super) fn observe(&mut self, step: &Step<'_>) -> Check {
        for effect in step.effects {
            if let Effect::Persist(persist) = effect {
                self.writes(step.now, step.member, persist)?;
            }
        }
        let (member, leadership) = (step.member, step.replica.leadership());
        let Some(shadow) = self.shadows.get(&member) else { return Ok(()) };
        durability::check_votes(member, shadow, step.effects)?;
        self.election_safety.check(member, leadership)?;
        self.leader_completeness.check(member, leadership, &shadow.log, &self.committed_log)?;
        self.fresh_reads.check(member, step.effects, step.replica.machine().applied().log_index)?;
        self.capacity.check(member, step.effects)?;
        self.leases.check(step.now, member, leadership, step.lease_until)?;
        let last = shadow.log.last().0;
        self.commits(step)?;
        self.writes.check(member, step.effects, &self.committed_log)?;
        let machine = step.replica.machine();
        served_level::check_replies(member, machine, step.effects)?;
        self.ended_watches.check(member, step.effects, machine.history(), &self.committed_log)?;
        let (term, commit, applied) = (leadership.term, step.replica.commit(), machine.applied().log_index);
        let time = machine.applied().time;
        let progress = self.progress.entry(member).or_default();
        progress.advance(member, Progress { term, commit, applied, last, time })?;
        state_hash::check_recorded(member, step.effects, &self.committed_log)?;
        state_hash::check(member, machine, &self.committed_log)
    }

    fn writes(&mut self, now: Monotonic, member: MemberId, persist: &Persist) -> Check {
        let Some(shadow) = self.shadows.get_mut(&member) else { return Ok(()) };
        shadow.write(persist);
        self.log_matching.check(member, &shadow.log, persist)?;
        for entry in &persist.entries {
            let before = LogIndex(entry.index.get() - 1);
            let before = shadow.log.term(before).map(|term| (before, term));
            self.timers.check_stamp(now, entry, before)?;
        }
        Ok(())
    }

    /// Checks the entries that the replica has committed since its last step.
    fn commits(&mut self, step: &Step<'_>) -> Check {
        let known = self.progress.get(&step.member).map_or(LogIndex(0), |progress| progress.commit);
        let mut index = known.next();
        while index <= step.replica.commit() {
            // Entries from a snapshot are covered by the state hash.
            let log = self.shadows.get(&step.member).map(|shadow| &shadow.log);
            let entry = log.and_then(|log| log.get(index)).cloned();
            match entry {
                Some(entry) if index > self.committed_log.last() => self.commit(step, entry)?,
                Some(entry) => committed_entries::check(step.member, &entry, &self.committed_log)?,
                None => {}
            }
            index = index.next();
        }
        Ok(())
    }

    fn commit(&mut self, step: &Step<'_>, entry: Entry) -> Check {
        if entry.index != self.committed_log.last().next() {
            let what = format!("member {} considers {} committed after a gap", step.member, entry.index);
            return Err(Violation::new("committed entries", what));
        }
        if let Some(members) = step.configured {
            durable_commit::check_all(&entry, members, &self.shadows)?;
        } else if step.protocol == ProtocolKind::Paxos {
            durable_commit::check(&entry, [self.membership(); 2], &self.shadows)?;
        } else {
            let after = step.replica.machine().members().membership();
            durable_commit::check(&entry, [step.membership, after], &self.shadows)?;
        }
        served_level::check_entry(self.committed_log.machine(), &entry)?;
        let (timers, writes, holders) = (&self.timers, &self.writes, &mut self.holders);
        self.committed_log.commit(step.now, entry.clone(), |committed_log, committed: Committed<'_>| {
            state_hash::check_index(committed_log)?;
            exactly_once::check(committed_log, &committed)?;
            capacity::check_committed(committed_log, &committed)?;
            writes.check_committed(&committed)?;
            timers.check(&committed)?;
            for (_, change) in committed.changes.unwrap_or_default() {
                holders.check(change)?;
            }
            let machine = committed_log.machine();
            work::check(machine)?;
            self.state_limit.check(machine, &committed)?;
            self.evicted += eviction::check(machine, &committed)?;
            self.fences.check(&committed)?;
            self.contents.check(committed_log, &committed)?;
            for watcher in &mut self.keyspace_watchers {
                watcher.check(committed_log.machine(), &committed)?;
            }
            if step.protocol == ProtocolKind::Paxos {
                // Flexible quorums of two memberships need not intersect. Instead, a change must be durable on both.
                return durable_commit::check(&entry, [committed.membership.1; 2], &self.shadows);
            }
            quorums::check(committed.membership.0, committed.membership.1)
        })
    }

    /// Records a refresh that was acknowledged to a client and had been sent at `sent_at`.
    pub(super) fn refreshed(&mut self, session: SessionId, sent_at: Monotonic, timeout: Duration) {
        self.timers.refreshed(session, sent_at, timeout);
    }

    /// Checks a reply that a client received to a request of its session.
    pub(super) fn answered(
        &self,
        session: SessionId,
        sequence: u64,
        answer: Result<&Bytes, &Error>,
    ) -> Check {
        exactly_once::check_answer(&self.committed_log, session, sequence, answer)
    }

    /// The membership after the last committed entry.
    pub(super) fn membership(&self) -> &Membership {
        self.committed_log.machine().members().membership()
    }

    /// How many out of this many voters elect a leader.
    pub(super) fn election_quorum(&self, voters: usize) -> usize {
        Quorums::of(voters, self.membership().accept_quorum).election
    }

    /// Whether an election quorum has durably recorded that the last membership change is committed.
    pub(super) fn is_membership_durable(&self) -> bool {
        let voters = &self.membership().voters;
        let knows = |member: &&MemberId| {
            self.shadows
                .get(member)
                .is_some_and(|shadow| shadow.knows_committed(self.committed_log.last_change()))
        };
        voters.iter().filter(knows).count() >= self.election_quorum(voters.len())
    }

    /// Whether any log contains an uncommitted membership entry.
    pub(super) fn is_membership_changing(&self) -> bool {
        let last = self.committed_log.last();
        let is_open = |entry: &Entry| entry.index > last && entry.kind == EntryKind::Membership;
        self.shadows.values().any(|shadow| shadow.log.entries().any(is_open))
    }
}
