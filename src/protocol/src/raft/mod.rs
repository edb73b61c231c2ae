//! The Raft protocol, based on the `raft` crate (by TiKV), with the parts that the crate lacks.
//!
//! The crate provides elections with pre-vote and check-quorum, replication, learners, joint consensus, leadership
//! transfer, and the acknowledgment count of read rounds. This module adds:
//!
//! - `lease`: leader leases, for reads without a round trip. They measure real time instead of ticks, so a pause of the
//!   process is safe. A pause that stops the clock is not.
//! - Early campaigns: if the leader accepts no new connection, a follower campaigns as soon as its lease promise
//!   expires, instead of after an election timeout. The voters take turns. Pre-vote makes a false alarm harmless.
//!   Members also campaign early when they start, so a group that starts as a whole elects a leader at once.
//! - Heartbeat responses that do not wait for the disk, unless the term itself is not durable yet.
//! - Election timeouts computed from member ID and term, so that equal inputs give equal outputs.
//!
//! Known limitations of the crate:
//! - It draws election timeouts from a thread-local random number generator. They are overridden after every call.
//! - It panics on messages that no correct member sends. See `message`.
//! - If a member is removed and added again under the same ID, late responses can corrupt its progress (raft-rs issue
//!   571). Every incarnation of a replica has a new ID.
//! - A late rejection can make a leader send entries again that a member already has, or a snapshot (raft-rs 557).
//!   The matched index does not fall, so this costs only time.
//! - Before a campaign, it copies all unapplied entries (raft-rs 530). They are in memory, and copies share their data.

mod admission;
pub(crate) mod change;
mod commit_broadcast;
mod election;
#[cfg(test)]
mod lease_model;
mod log;
mod message;
mod propose;
mod ready;
#[cfg(test)]
mod tests;

use std::time::Duration;

use bytes::Bytes;
use raft::eraftpb::{ConfChangeTransition, EntryType, MessageType};
use raft::{Config, RawNode, StateRole};
use synod_types::{LogIndex, MemberId, Monotonic, Term, next_multiple};

pub use crate::Options;
pub use change::membership_after;

use self::commit_broadcast::CommitBroadcast;
use self::election::Election;
use self::log::Log;
use self::ready::PendingReadies;
use crate::lease::{LEASE_MAX, Lease, Promise};
use crate::membership::Swap;
use crate::{
    Change, Entry, Leadership, Membership, Message, Output, Progress, Protocol, ProtocolKind, ReadReady,
    Rejected, Role, SnapshotMetadata, Start, Status, Token,
};

/// A member of a Raft group.
pub struct Raft {
    node: RawNode<Log>,
    options: Options,
    now: Monotonic,
    next_tick: Monotonic,
    lease: Lease,
    promise: Promise,
    election: Election,
    commit_broadcast: CommitBroadcast,
    /// The latest durable term. Responses to heartbeats of a later term wait until that term is durable.
    durable_term: Term,
    pending: PendingReadies,
    /// The largest context of the reads that wait for the next heartbeat round, or for the first commit of this term.
    reads_waiting: Option<u64>,
    /// Reads that wait for a heartbeat round: (round, largest context that it confirms).
    reads_in_round: Vec<(u64, u64)>,
    reads_ready: Vec<ReadReady>,
    was_leader_in: Term,
    /// The members that were active before the last tick. A quorum check makes the crate forget them until they respond again.
    active_before_tick: Vec<u64>,
}

impl Raft {
    /// Starts a member.
    ///
    /// # Errors
    /// [`Rejected::Fatal`] if the persisted data is inconsistent.
    pub fn new(now: Monotonic, id: MemberId, options: Options, start: Start) -> Result<Self, Rejected> {
        let options = Options { lease: options.lease.min(LEASE_MAX), ..options };
        start.check()?;
        let Start { mut hard_state, snapshot, entries } = start;
        // A heartbeat is acknowledged only after the leader's term is durable, and no leader exists in the term of
        // the initial snapshot. So a member that has seen no later term has made no promise.
        let is_new = snapshot.index <= INITIAL_INDEX && hard_state.term <= snapshot.term;
        hard_state.commit = hard_state.commit.max(snapshot.index).max(change::proven_commit(&entries));
        hard_state.term = hard_state.term.max(snapshot.term);
        let config = Config {
            id: id.get(),
            election_tick: options.election_ticks,
            // Our own read rounds serve as heartbeats. The heartbeats of the crate are a fallback.
            heartbeat_tick: options.election_ticks.saturating_sub(1).max(1),
            applied: snapshot.index.get(),
            max_size_per_msg: options.append_bytes_max,
            max_inflight_msgs: options.appends_in_flight_max,
            max_uncommitted_size: options.uncommitted_bytes_max,
            max_committed_size_per_ready: options.append_bytes_max.saturating_mul(8),
            check_quorum: true,
            pre_vote: true,
            min_election_tick: options.election_ticks,
            max_election_tick: options.election_ticks.saturating_mul(2),
            // See `commit_broadcast`.
            skip_bcast_commit: true,
            ..Config::default()
        };
        let broken = |error: raft::Error| Rejected::Fatal(format!("raft cannot start: {error}"));
        config.validate().map_err(broken)?;
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let node = RawNode::new(&config, Log::new(hard_state, snapshot, entries), &logger).map_err(broken)?;
        let promise = if is_new { Promise::none() } else { Promise::assumed(now + LEASE_MAX) };
        let mut raft = Self {
            node,
            next_tick: now + options.tick,
            options,
            now,
            lease: Lease::default(),
            promise,
            election: Election::default(),
            commit_broadcast: CommitBroadcast::default(),
            durable_term: hard_state.term,
            pending: PendingReadies::default(),
            reads_waiting: None,
            reads_in_round: Vec::new(),
            reads_ready: Vec::new(),
            was_leader_in: Term(0),
            active_before_tick: Vec::new(),
        };
        raft.after_call();
        // No member is suspected here. A group that starts as a whole has no leader to wait for.
        raft.plan_campaign(MemberId(0));
        Ok(raft)
    }

    fn id(&self) -> MemberId {
        MemberId(self.node.raft.id)
    }

    fn term(&self) -> Term {
        Term(self.node.raft.term)
    }

    fn is_leader(&self) -> bool {
        self.node.raft.state == StateRole::Leader
    }

    /// Updates our own state after a call to the crate, which can change role, term, leader and commit index.
    fn after_call(&mut self) {
        let timeout = self.election_timeout_ticks();
        self.node.raft.set_randomized_election_timeout(timeout);
        self.track_candidacy();
        if self.is_leader() {
            if self.was_leader_in != self.term() {
                self.was_leader_in = self.term();
                self.lease.reset();
                self.clear_reads();
            }
            self.election.clear();
            let (commit, last) = (self.commit(), LogIndex(self.node.raft.raft_log.last_index()));
            self.commit_broadcast.plan(self.now, commit, last);
        } else if self.was_leader_in != Term(0) {
            self.was_leader_in = Term(0);
            self.lease.reset();
            self.clear_reads();
            self.commit_broadcast.cancel();
        }
        if self.leader().is_some() {
            self.election.clear();
        }
    }

    fn clear_reads(&mut self) {
        self.reads_waiting = None;
        self.reads_in_round.clear();
        self.reads_ready.clear();
    }

    /// Starts a heartbeat round. It confirms the waiting reads.
    fn begin_round(&mut self) {
        if !self.is_settled_leader() {
            self.node.ping();
            return;
        }
        let round = self.lease.begin_round(self.now, self.options.lease);
        if let Some(context) = self.reads_waiting.take() {
            self.reads_in_round.push((round, context));
        }
        self.node.read_index(round.to_be_bytes().to_vec());
    }

    /// Processes a round that a majority has acknowledged. `index` is the commit index at the start of the round.
    fn round_confirmed(&mut self, round: u64, index: LogIndex) {
        self.lease.confirm(round);
        let mut largest = None;
        self.reads_in_round.retain(|(started, context)| {
            let done = *started <= round;
            largest = if done { largest.max(Some(*context)) } else { largest };
            !done
        });
        self.reads_ready.extend(largest.map(|context| ReadReady { context, index }));
    }

    /// Validates a message and passes it to the crate, unless a lease promise forbids that for now.
    fn deliver(&mut self, message: Message) -> Result<(), Rejected> {
        let kind = message.check()?;
        self.admit(&message, kind)?;
        if message.asks_for_vote()
            && message.context != TRANSFER
            && let Some(until) = self.promise.blocks(message.from, self.now)
        {
            self.election.defer(until, message);
            return Ok(());
        }
        if kind == MessageType::MsgRequestPreVote && self.is_writing() {
            return Ok(());
        }
        if kind == MessageType::MsgRequestVoteResponse && !message.reject {
            self.resume_candidacy(&message);
        }
        // The crate would count the answer to a poll of the previous term, which a slow link still has.
        if kind == MessageType::MsgRequestPreVoteResponse && !message.reject && message.term <= self.term() {
            return Ok(());
        }
        if kind == MessageType::MsgTimeoutNow && self.pending.is_installing() {
            let why = "cannot become the leader before the received snapshot is durable";
            return Err(Rejected::Invalid(why.to_owned()));
        }
        if kind == MessageType::MsgHeartbeatResponse
            && let Ok(round) = <[u8; 8]>::try_from(message.context.as_ref())
        {
            self.lease.promised(u64::from_be_bytes(round), message.promise);
        }
        let heartbeat = kind == MessageType::MsgHeartbeat;
        let (from, term) = (message.from, message.term);
        self.commit_broadcast.received(&message);
        self.step_crate(message, kind);
        if heartbeat && self.term() == term && self.leader() == Some(from) {
            self.promise.renew(from, self.now + self.options.lease);
        }
        if kind == MessageType::MsgRequestVote && self.term() == term {
            self.yield_to(from);
        }
        self.after_call();
        Ok(())
    }
}

/// The index of the first entry of every log. It represents the initial state and was never proposed.
const INITIAL_INDEX: LogIndex = LogIndex(1);

/// The context with which the crate marks vote requests of a leadership transfer.
const TRANSFER: &[u8] = b"CampaignTransfer";

impl Protocol for Raft {
    fn step(&mut self, now: Monotonic, message: Message) -> Result<(), Rejected> {
        self.now = self.now.max(now);
        if message.protocol != ProtocolKind::Raft {
            return Err(Rejected::Invalid("the message is of another protocol".to_owned()));
        }
        let (to, own) = (message.to, self.id());
        if to != own {
            let why = format!("message is for member {to}, but this is member {own}");
            return Err(Rejected::Invalid(why));
        }
        self.deliver(message)
    }

    fn propose(&mut self, data: Bytes) -> Result<LogIndex, Rejected> {
        if !self.is_leader() {
            return Err(Rejected::NotLeader);
        }
        self.propose_entry(EntryType::EntryNormal, data)
    }

    fn tick(&mut self, now: Monotonic) {
        self.now = self.now.max(now);
        self.deliver_deferred();
        self.campaign_if_due();
        self.broadcast_commit_if_due();
        if self.now < self.next_tick {
            return;
        }
        self.next_tick = next_multiple(self.now, self.options.tick);
        let active = self.node.raft.prs().iter().filter(|(_, it)| self.is_leader() && it.recent_active);
        self.active_before_tick = active.map(|(member, _)| *member).collect();
        if self.pending.is_installing() {
            return;
        }
        // While a promise is valid, the leader was heard from recently. That time does not count toward the election
        // timeout. Neither does the time that an election waits for the disk of this member.
        let waits_for_disk = self.leader().is_none() && self.is_writing();
        if self.is_leader() || !(self.promise.is_binding(self.now) || waits_for_disk) {
            self.node.tick();
            self.after_call();
        }
        if self.is_leader() {
            self.begin_round();
        }
    }

    fn deadline(&self) -> Monotonic {
        let others = [self.election.deadline(), self.commit_broadcast.due()].into_iter().flatten();
        let tick = if self.node.raft.state == StateRole::Follower {
            // Ticks have no effect during a promise. The last of them schedules the first one that counts.
            self.next_tick.max(self.promise.before_end(self.options.tick))
        } else {
            self.next_tick
        };
        others.fold(tick, Monotonic::min)
    }

    fn persisted(&mut self, now: Monotonic, token: Token) {
        self.now = self.now.max(now);
        self.release(token);
    }

    fn applied(&mut self, index: LogIndex) {
        self.node.advance_apply_to(index.get());
    }

    fn read(&mut self, now: Monotonic, context: u64) -> Result<(), Rejected> {
        self.now = self.now.max(now);
        if !self.is_leader() {
            return Err(Rejected::NotLeader);
        }
        if self.is_settled_leader() && self.lease.is_valid(self.now) {
            self.reads_ready.push(ReadReady { context, index: self.commit() });
            return Ok(());
        }
        self.reads_waiting = Some(context);
        Ok(())
    }

    fn change(&mut self, change: &Change) -> Result<LogIndex, Rejected> {
        self.check_can_change()?;
        self.membership().check(change, self.id())?;
        self.propose_entry(
            EntryType::EntryConfChangeV2,
            change::encode(change, ConfChangeTransition::Implicit),
        )
    }

    fn swap(&mut self, swap: Swap) -> Result<LogIndex, Rejected> {
        self.check_can_change()?;
        self.membership().check_swap(swap, self.id())?;
        self.propose_entry(
            EntryType::EntryConfChangeV2,
            change::encode_swap(swap, ConfChangeTransition::Implicit),
        )
    }

    fn current_swap(&self) -> Option<Swap> {
        let joint = self.node.raft.prs().conf().auto_leave().then(|| self.membership())?;
        Swap::between(&joint.voters_outgoing, &joint.voters)
    }

    fn apply_membership(&mut self, entry: &Entry) -> Result<(Membership, Bytes), Rejected> {
        let (raft_change, context) = change::decode(&entry.data)?;
        let state = self
            .node
            .apply_conf_change(&raft_change)
            .map_err(|error| Rejected::Fatal(format!("cannot apply membership change: {error}")))?;
        // A majority of the old voters is not necessarily a majority of the new voters. So its acknowledgments no
        // longer count.
        self.lease.revoke();
        self.reads_waiting =
            self.reads_waiting.max(self.reads_in_round.drain(..).map(|(_, context)| context).max());
        self.step_down_if_removed();
        self.after_call();
        Ok((log::membership_from_raft(&state), context))
    }

    fn suspect(&mut self, now: Monotonic, member: MemberId) {
        self.now = self.now.max(now);
        if self.is_leader() {
            self.node.report_unreachable(member.get());
        } else if self.leader() == Some(member) && self.node.raft.state == StateRole::Follower {
            self.node.raft.leader_id = 0;
            self.plan_campaign(member);
        }
    }

    fn transfer(&mut self, to: MemberId) -> Result<(), Rejected> {
        if !self.is_leader() {
            return Err(Rejected::NotLeader);
        }
        if to == self.id() {
            return Ok(());
        }
        if !self.membership().voters.contains(&to) {
            return Err(Rejected::Invalid(format!("member {to} is not a voter")));
        }
        // The other member can receive the transfer request late. By then, this member might hold a new lease.
        self.lease.give_up();
        self.reads_waiting =
            self.reads_waiting.max(self.reads_in_round.drain(..).map(|(_, context)| context).max());
        self.node.transfer_leader(to.get());
        self.after_call();
        Ok(())
    }

    fn snapshot_sent(&mut self, to: MemberId, success: bool) {
        let status = if success { raft::SnapshotStatus::Finish } else { raft::SnapshotStatus::Failure };
        self.node.report_snapshot(to.get(), status);
    }

    fn snapshot_saved(&mut self, snapshot: SnapshotMetadata, keep_from: LogIndex) {
        self.node.mut_store().snapshot_saved(snapshot, keep_from);
    }

    fn compact(&mut self, keep_from: LogIndex, bytes_max: u64) {
        self.compact_log(keep_from, bytes_max);
    }

    fn output(&mut self, now: Monotonic) -> Output {
        self.now = self.now.max(now);
        self.collect()
    }

    fn leadership(&self) -> Leadership {
        let raft = &self.node.raft;
        let role = match raft.state {
            StateRole::Leader => Role::Leader,
            StateRole::Candidate | StateRole::PreCandidate => Role::Candidate,
            StateRole::Follower if raft.prs().conf().voters().contains(raft.id) => Role::Follower,
            StateRole::Follower => Role::Learner,
        };
        Leadership { role, term: self.term(), leader: self.leader() }
    }

    fn status(&self) -> Status {
        let raft = &self.node.raft;
        let mut progress: Vec<_> = raft
            .prs()
            .iter()
            .filter(|_| self.is_leader())
            .map(|(member, progress)| Progress {
                member: MemberId(*member),
                matched: LogIndex(progress.matched),
                active: progress.recent_active
                    || self.active_before_tick.contains(member)
                    || MemberId(*member) == self.id(),
            })
            .collect();
        progress.sort_unstable_by_key(|progress| progress.member);
        Status {
            leadership: self.leadership(),
            first_index: self.node.store().first(),
            last_index: LogIndex(raft.raft_log.last_index()),
            last_term: Term(raft.raft_log.last_term()),
            commit: self.commit(),
            membership: self.membership(),
            progress,
            has_pending_change: false,
            configuration: None,
            proposal: None,
        }
    }

    fn min_election_timeout(&self) -> Duration {
        self.options.election_timeout()
    }

    fn commit(&self) -> LogIndex {
        LogIndex(self.node.raft.raft_log.committed)
    }

    fn known_commit(&self) -> LogIndex {
        self.commit_broadcast.known().max(self.commit())
    }

    fn lease_until(&self) -> Option<Monotonic> {
        self.lease.until().filter(|_| self.is_settled_leader())
    }

    fn is_settled_leader(&self) -> bool {
        self.is_leader() && self.node.raft.commit_to_current_term()
    }
}
