//! Replication of a log from one member to the others, for [`Log`](crate::primary_backup::Log) and [`Paxos`](crate::paxos::Paxos):
//! appends, disk writes, snapshots, heartbeats, leases and reads.
//!
//! The protocols decide which member leads in a term, and which [`Quorum`]s it needs. In this module, the leader is called
//! the primary, and every other member a backup.

mod admission;
mod backup;
mod disk;
mod entries;
mod membership;
mod peer;
mod primary;
mod quorum;
mod rounds;

use synod_types::{LogIndex, MemberId, Monotonic, Term, next_multiple};

pub(crate) use self::peer::Peer;
pub(crate) use self::primary::Primary;
pub(crate) use self::quorum::Quorum;

use self::backup::Backup;
use self::disk::Disk;
use self::entries::Entries;
use crate::lease::{LEASE_MAX, Promise};
use crate::{
    Entry, HardState, Leadership, Membership, Message, MessageKind, Options, Output, Progress, ProtocolKind,
    Rejected, Role, SnapshotMetadata, Start, Status, Token,
};

/// The index of the first entry of every log. It represents the initial state.
pub(crate) const INITIAL_INDEX: LogIndex = LogIndex(1);

/// The log of a member, and its replication. Methods with the name of a method of [`Protocol`](crate::Protocol) implement it.
pub(crate) struct Replication {
    protocol: ProtocolKind,
    pub(crate) id: MemberId,
    pub(crate) options: Options,
    pub(crate) now: Monotonic,
    next_tick: Monotonic,
    /// The latest term that this member has seen.
    pub(crate) term: Term,
    /// The candidate that it supports in that term.
    pub(crate) vote: Option<MemberId>,
    pub(crate) leader: Option<MemberId>,
    /// The membership after the last applied entry.
    pub(crate) membership: Membership,
    pub(crate) entries: Entries,
    disk: Disk,
    pub(crate) commit: LogIndex,
    /// The largest commit index that a primary has sent to this member.
    known_commit: LogIndex,
    /// The last committed entry that was returned to the caller.
    returned: LogIndex,
    pub(crate) applied: LogIndex,
    pub(crate) promise: Promise,
    pub(crate) backup: Backup,
    /// Set while this member leads.
    pub(crate) primary: Option<Primary>,
    /// What the next call of [`Replication::output`] returns.
    output: Output,
}

impl Replication {
    pub(crate) fn new(
        protocol: ProtocolKind,
        now: Monotonic,
        id: MemberId,
        options: Options,
        start: Start,
    ) -> Result<Self, Rejected> {
        let options = Options { lease: options.lease.min(LEASE_MAX), ..options };
        start.check()?;
        let Start { hard_state, snapshot, entries } = start;
        // A heartbeat is acknowledged only after the primary's term is durable. So a member without a later term than
        // that of the bootstrap snapshot has made no promise.
        let is_new = snapshot.index <= INITIAL_INDEX && hard_state.term <= snapshot.term;
        let promise = if is_new { Promise::none() } else { Promise::assumed(now + LEASE_MAX) };
        let (commit, membership) = (hard_state.commit.max(snapshot.index), snapshot.membership.clone());
        let returned = snapshot.index;
        let entries = Entries::new(snapshot, entries);
        let (last, last_term) = entries.last();
        let term = hard_state.term.max(last_term);
        let vote = hard_state.vote.filter(|_| term == hard_state.term);
        Ok(Self {
            protocol,
            id,
            now,
            next_tick: now + options.tick,
            options,
            term,
            vote,
            leader: None,
            membership,
            disk: Disk::new(last, HardState { term, vote, ..hard_state }),
            entries,
            commit,
            known_commit: commit,
            returned,
            applied: returned,
            promise,
            backup: Backup::default(),
            primary: None,
            output: Output::default(),
        })
    }

    pub(crate) fn advance_time(&mut self, now: Monotonic) {
        self.now = self.now.max(now);
    }

    /// A message from this member in the current term.
    pub(crate) fn message(&self, to: MemberId, kind: MessageKind) -> Message {
        Message {
            protocol: self.protocol,
            accept_quorum: self.membership.accept_quorum,
            kind: kind as u32,
            from: self.id,
            to,
            term: self.term,
            ..Message::default()
        }
    }

    pub(crate) fn send(&mut self, message: Message) {
        self.output.send.push((message.to, message));
    }

    /// Continues in a later term. Its leader is not known yet.
    pub(crate) fn enter_term(&mut self, term: Term) {
        self.term = term;
        (self.vote, self.leader, self.primary) = (None, None, None);
        self.backup = Backup::default();
    }

    /// Whether the current term and the vote in it are on disk.
    pub(crate) fn is_term_durable(&self) -> bool {
        let durable = self.disk.durable_state();
        (durable.term, durable.vote) == (self.term, self.vote)
    }

    /// Starts a write that shows whether the disk works. Returns its token for [`Replication::has_written`].
    pub(crate) const fn probe_disk(&mut self) -> Token {
        self.disk.probe()
    }

    pub(crate) fn has_written(&self, token: Token) -> bool {
        self.disk.has_written(token)
    }

    /// The last durable entry and its term. `None` while a received snapshot replaces the log.
    pub(crate) fn last_durable(&self) -> Option<(LogIndex, Term)> {
        let durable = self.disk.durable();
        Some((durable, self.entries.term(durable)?))
    }

    /// Processes an admitted message of the current term. Elections are left to the protocol.
    pub(crate) fn step(&mut self, kind: MessageKind, message: Message) -> Result<(), Rejected> {
        match kind {
            MessageKind::Append if self.contradicts_commit(&message) => {
                return Err(Rejected::Fatal(format!(
                    "the leader, member {}, has lost committed entries: keep the data of this member, which has them",
                    message.from
                )));
            }
            MessageKind::Append => self.follow(message.from).append(message),
            MessageKind::Heartbeat => return self.follow(message.from).heartbeat(&message),
            MessageKind::Snapshot => self.follow(message.from).install(message),
            MessageKind::AppendResponse => self.append_response(&message),
            MessageKind::HeartbeatResponse => self.heartbeat_response(&message),
            _ => {}
        }
        Ok(())
    }

    /// Returns whether the call counts as a tick.
    pub(crate) fn tick(&mut self, now: Monotonic) -> bool {
        self.advance_time(now);
        self.broadcast_commit_if_due();
        let is_due = self.now >= self.next_tick;
        if is_due {
            self.next_tick = next_multiple(self.now, self.options.tick);
            self.tick_primary();
            self.tick_backup();
        }
        is_due
    }

    /// The earlier one of the own deadline and that of the protocol.
    pub(crate) fn deadline(&self, other: Option<Monotonic>) -> Monotonic {
        [self.commit_broadcast_due(), other].into_iter().flatten().fold(self.next_tick, Monotonic::min)
    }

    pub(crate) fn persisted(&mut self, now: Monotonic, token: Token) {
        self.advance_time(now);
        self.disk.persisted(token);
        self.advance_commit();
    }

    pub(crate) fn applied(&mut self, index: LogIndex) {
        self.applied = self.applied.max(index);
    }

    pub(crate) fn read(&mut self, now: Monotonic, context: u64) -> Result<(), Rejected> {
        self.advance_time(now);
        let (is_settled, commit) = (self.is_settled_leader(), self.commit);
        let Some(primary) = &mut self.primary else { return Err(Rejected::NotLeader) };
        if is_settled && primary.rounds.lease.is_valid(self.now) {
            primary.rounds.confirm_now(context, commit);
        } else {
            primary.rounds.waiting = Some(context);
        }
        Ok(())
    }

    pub(crate) fn snapshot_sent(&mut self, to: MemberId, success: bool) {
        let index = self.entries.snapshot().index;
        if let Some(peer) = self.primary.as_mut().and_then(|primary| primary.peers.get_mut(&to)) {
            peer.snapshot_sent(index, success);
        }
    }

    pub(crate) fn snapshot_saved(&mut self, snapshot: SnapshotMetadata, keep_from: LogIndex) {
        self.entries.snapshot_saved(snapshot, keep_from.min(self.returned.next()));
    }

    pub(crate) fn compact(&mut self, keep_from: LogIndex, bytes_max: u64) {
        let unapplied_from = self.applied.next();
        let lacking = self.primary.as_ref().and_then(Primary::least_matched).unwrap_or(self.applied);
        self.entries.compact(keep_from.min(unapplied_from).min(lacking.next()));
        self.entries.shrink(keep_from.min(unapplied_from), bytes_max);
    }

    pub(crate) fn output(&mut self) -> Output {
        self.replicate();
        self.respond();
        // A membership change is applied only when its commit is on disk. After that, the data of a removed member can be
        // deleted, so this member must never need it again.
        let unrecorded =
            self.entries.changes_after(self.disk.durable_state().commit.max(self.returned)).next();
        let unrecorded = unrecorded.map(|change| change.index).filter(|index| *index <= self.commit);
        let last = unrecorded.map_or(self.commit, |index| LogIndex(index.get().saturating_sub(1)));
        let hard_state =
            HardState { term: self.term, vote: self.vote, commit: self.commit.min(self.entries.last().0) };
        Output {
            persist: self.disk.next_write(&self.entries, hard_state, unrecorded.is_some()),
            committed: self.next_committed(last),
            reads: self.primary.as_mut().map(|primary| primary.rounds.take_ready()).unwrap_or_default(),
            ..std::mem::take(&mut self.output)
        }
    }

    /// The entries up to `last` that were not returned yet. An entry is applied only when it is durable here.
    fn next_committed(&mut self, last: LogIndex) -> Vec<Entry> {
        let last = last.min(self.disk.durable());
        let bytes_max = self.options.append_bytes_max.saturating_mul(8);
        let committed = if last > self.returned {
            self.entries.range(self.returned.next(), last, bytes_max)
        } else {
            Vec::new()
        };
        self.returned = committed.last().map_or(self.returned, |entry| entry.index);
        committed
    }

    pub(crate) fn leadership(&self, is_candidate: bool) -> Leadership {
        let role = match () {
            () if self.primary.is_some() => Role::Leader,
            () if is_candidate => Role::Candidate,
            () if self.membership.voters.contains(&self.id) => Role::Follower,
            () => Role::Learner,
        };
        Leadership { role, term: self.term, leader: self.leader }
    }

    pub(crate) fn status(&self, leadership: Leadership) -> Status {
        let (last_index, last_term) = self.entries.last();
        Status {
            leadership,
            first_index: self.entries.first_index(),
            last_index,
            last_term,
            commit: self.commit,
            membership: self.membership.clone(),
            progress: self.progress(),
            has_pending_change: false,
            configuration: None,
            proposal: None,
        }
    }

    /// The progress of all members, if this one leads.
    fn progress(&self) -> Vec<Progress> {
        let Some(primary) = &self.primary else { return Vec::new() };
        let own = Progress { member: self.id, matched: self.disk.durable(), active: true };
        let others = primary.peers.iter().map(|(member, peer)| Progress {
            member: *member,
            matched: peer.matched,
            active: self.is_active(*member),
        });
        let mut progress: Vec<_> = others.chain([own]).collect();
        progress.sort_unstable_by_key(|progress| progress.member);
        progress
    }

    /// Whether a member is this one, or has responded to this primary within the election timeout.
    pub(crate) fn is_active(&self, member: MemberId) -> bool {
        let peer = self.primary.as_ref().and_then(|primary| primary.peers.get(&member));
        member == self.id || peer.is_some_and(|peer| peer.pace.is_active(self.options.election_ticks))
    }

    pub(crate) fn known_commit(&self) -> LogIndex {
        self.known_commit.max(self.commit)
    }

    pub(crate) fn lease_until(&self) -> Option<Monotonic> {
        let primary = self.primary.as_ref().filter(|_| self.is_settled_leader())?;
        primary.rounds.lease.until()
    }

    pub(crate) fn is_settled_leader(&self) -> bool {
        self.primary.as_ref().is_some_and(|primary| self.commit >= primary.first)
    }
}
