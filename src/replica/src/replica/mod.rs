//! The replica: processes inputs, drives the protocol and the state machine, and returns effects.

mod committed;
mod damage;
mod etcd_auth;
mod fitness;
mod placement;
mod requests;
mod space;
pub(crate) mod upgrade;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use synod_proto::log::v1::Batch;
use synod_proto::types::v1::Member;
use synod_protocol::{
    Entry, Leadership, Message, MessageKind, Output, Protocol, Rejected, Role, SnapshotMetadata,
};
use synod_storage::state::{Fault, StateHash};
use synod_types::space::Space;
use synod_types::{
    Error, ErrorCode, EtcdPermission, FeatureLevel, Index, Limits, LogIndex, LogTime, MemberId, Monotonic,
    PrimitiveId, Term,
};

use crate::access::Callers;
use crate::admin::{AdminRequests, Administration};
use crate::event::{ClientId, Effect, Input, Options};
use crate::fitness::Fitness;
use crate::leader::Leading;
use crate::leader::eviction::Uses;
use crate::leader::expiry::{ActiveClock, CALL_INTERVAL_MAX};
use crate::leader::wall_time::{Reading, WallClocks};
use crate::machine::state_check::{StateChecks, StateReport};
use crate::machine::{AppliedEntry, Machine};
use crate::neighbors::memory_share;
use crate::reads::Reads;
use crate::reads::reply_budget::Replies;
use crate::reads::watches::{Delivery, Watches};
use crate::replica::committed::ReceivedSnapshot;
use crate::replica::damage::Repairs;
use crate::snapshots::Snapshots;
use crate::writes::answers::Answers;
use crate::writes::proposals::{Proposals, Waiter};

/// Deadline of a replica that has stopped permanently: it has no more work, but must return some deadline.
const NO_DEADLINE: Duration = Duration::from_secs(3_600);

/// Maximum size of the entries that wait for their commit.
const PROPOSED_BYTES_MAX: usize = 64 << 20;

/// One replica of a partition. The [crate] describes how to drive it.
pub struct Replica {
    member: MemberId,
    options: Options,
    /// The options before the replicas of the node have divided them.
    undivided_options: Options,
    protocol: Box<dyn Protocol>,
    machine: Machine,
    proposals: Proposals,
    answers: Answers,
    repairs: Repairs,
    reads: Reads,
    callers: Callers,
    /// Clients that are not in it are exempt from etcd's Auth.
    etcd_permissions: BTreeMap<ClientId, EtcdPermission>,
    replies: Replies,
    watches: Watches,
    leading: Option<Leading>,
    /// The last entry that this replica has proposed for an [upgrade].
    upgrade_entry: Option<(Term, LogIndex)>,
    /// How recently and how often clients have read the keys of caches. A leader selects the entries to evict by it.
    uses: Uses,
    snapshots: Snapshots,
    requests: AdminRequests,
    effects: Vec<Effect>,
    now: Monotonic,
    clock: ActiveClock,
    wall_clocks: WallClocks,
    /// Log time of the last entry with a timestamp, and the active clock when the entry was applied.
    last_timestamp: (LogTime, Duration),
    leadership: Leadership,
    /// Committed entries that the next flushes apply.
    deferred: VecDeque<Entry>,
    /// The work of the entries that this flush has applied.
    step_work: u64,
    /// Whether the last flush had no work left for reads that it could serve.
    has_reads_left: bool,
    fitness: Fitness,
    next_progress: Monotonic,
    next_overdue_reads: Monotonic,
    /// The snapshots that have arrived since the last flush. The protocol can accept any of them.
    received: Vec<ReceivedSnapshot>,
    checks: StateChecks,
    /// The entries that this flush has applied. `None` without a backup.
    recorded: Option<Vec<AppliedEntry>>,
    failed: bool,
}

/// The status of a replica, for people and operators.
#[derive(Clone, Debug, PartialEq)]
pub struct Status {
    /// The member ID of this replica.
    pub member: MemberId,
    /// The status of the protocol.
    pub protocol: synod_protocol::Status,
    /// The last applied log entry.
    pub applied: LogIndex,
    /// The index of the applied state.
    pub index: Index,
    /// The log position of the newest snapshot.
    pub snapshot: LogIndex,
    /// Why the last snapshot could not be saved. The replica retries; the log grows until then.
    pub snapshot_problem: Option<Error>,
    /// The hash of the whole state at `applied`.
    pub state_hash: StateHash,
    /// Two members with different states, if the leader has found any and no majority has decided.
    pub state_difference: Option<Error>,
    /// The current members.
    pub members: Vec<Member>,
    /// The feature level of the partition.
    pub feature_level: FeatureLevel,
    /// The highest feature level that this replica supports.
    pub supported_feature_level: FeatureLevel,
    /// Number of open sessions.
    pub sessions: u64,
    /// Number of keys in the state, over all primitives.
    pub keys: u64,
    /// Number of watches served by this replica.
    pub watches: u64,
    /// The current limits.
    pub limits: Limits,
    /// The size of the state, as limited by [`Limits::state_bytes`].
    pub state_bytes: u64,
    /// The size of the objects on disk, as limited by [`Limits::object_bytes`].
    pub object_bytes: u64,
    /// The size of the messages of streams and queues on disk.
    pub message_bytes: u64,
}

impl Replica {
    /// Creates a replica from matching state and protocol: `machine` has the state of `snapshot`, `protocol` was
    /// started from `snapshot`, and the snapshot file has `snapshot_bytes`.
    pub fn new(
        now: Monotonic,
        member: MemberId,
        options: Options,
        protocol: Box<dyn Protocol>,
        machine: Machine,
        snapshot: SnapshotMetadata,
        snapshot_bytes: u64,
    ) -> Self {
        let mut clock = ActiveClock::default();
        clock.advance(now);
        let members = machine.members().iter().cloned().collect();
        Self {
            member,
            fitness: Fitness::new(member, machine.applied().log_index, protocol.commit()),
            protocol,
            proposals: Proposals::new(&options),
            answers: Answers::default(),
            repairs: Repairs::default(),
            reads: Reads::default(),
            callers: Callers::default(),
            etcd_permissions: BTreeMap::new(),
            replies: Replies::new(options.client_reply_bytes_max, options.reply_bytes_max),
            watches: Watches::new(machine.history().last(), options.events_in_flight_bytes_max),
            leading: None,
            upgrade_entry: None,
            uses: Uses::default(),
            snapshots: Snapshots::new(now, snapshot, snapshot_bytes),
            requests: AdminRequests::default(),
            effects: vec![Effect::Members(members)],
            now,
            last_timestamp: (machine.applied().time, clock.now()),
            clock,
            wall_clocks: WallClocks::default(),
            leadership: Leadership::default(),
            deferred: VecDeque::new(),
            step_work: 0,
            has_reads_left: false,
            next_progress: now + options.progress_interval,
            next_overdue_reads: now + options.read_timeout,
            received: Vec::new(),
            checks: StateChecks::new(machine.applied().log_index, machine.state_hash()),
            recorded: None,
            failed: false,
            machine,
            undivided_options: options.clone(),
            options,
        }
    }

    /// Processes one input. The next [`Replica::flush`] returns the resulting effects.
    pub fn handle(&mut self, now: Monotonic, input: Input) {
        self.advance_time(now);
        match input {
            Input::WallClock(wall_ms) => self.wall_clocks.set_own(Reading { wall_ms, at: now }),
            Input::FreeBytes(bytes) => self.set_free_bytes(bytes),
            Input::NodeSpace(space, bytes) => self.snapshots.volume.set_node_space(space, bytes),
            Input::Neighbors(neighbors) => self.set_neighbors(neighbors),
            // The node sizes its buffers and reserves by all of its replicas, so a stopped one still takes the reports above.
            input if self.failed => self.reject(input),
            Input::Tick => {}
            Input::Message(message) => self.step(message),
            Input::Configured(configuration) => self.protocol.configured(self.now, &configuration),
            Input::PeerLost(member) => self.protocol.suspect(self.now, member),
            Input::Persisted(token) => {
                self.fitness.disk.done(token, self.now);
                self.protocol.persisted(self.now, token);
            }
            Input::Caller(client, caller) => self.callers.insert(client, caller),
            Input::EtcdPermission(client, permission) => {
                self.etcd_permissions.insert(client, permission);
            }
            Input::Request(client, request) => self.request(client, request),
            Input::Disconnected(client) => {
                self.callers.remove(client);
                self.etcd_permissions.remove(&client);
                self.reads.remove_client(client);
                self.replies.disconnect(client);
                self.watches.remove_client(client);
            }
            Input::EventsSent(client, bytes) => self.watches.sent(client, bytes),
            Input::RepliesSent(client, bytes) => self.replies.sent(client, bytes),
            Input::Admin(request, admin) => self.administration().start(request, admin),
            Input::SnapshotSaved(_, Err(error)) if error.code() == ErrorCode::Corrupt => self.fail(error),
            Input::SnapshotSaved(metadata, outcome) => {
                let (protocol, effects) = (&mut *self.protocol, &mut self.effects);
                self.snapshots.saved(self.now, metadata, outcome, &self.options, protocol, effects);
            }
            Input::SnapshotSent(member, success) => self.protocol.snapshot_sent(member, success),
            Input::SnapshotReceived { message, store, history, bytes } => {
                let received = ReceivedSnapshot { offered: message.snapshot.clone(), store, history, bytes };
                if message.request_snapshot == LogIndex(0) {
                    self.received.push(received);
                    self.step(message);
                } else {
                    self.repairs.replacement = Some(received);
                }
            }
            Input::DiskFailed(error) => self.fail(error),
            Input::Damaged(file) => self.snapshots.replace(file),
            Input::PeerFitness(member, report) => {
                self.set_volume_full(member, report.is_volume_full);
                self.fitness.heard(member, report, self.leadership.leader, &self.machine);
            }
            Input::Synced { took, is_shared } => self.fitness.disk.synced(took, is_shared, self.now),
            Input::RecordEntries(is_on) => self.recorded = is_on.then(Vec::new),
            Input::Propose(request, body) => self.propose_for_admin(request, body),
            Input::DiscardLost(request) => self.discard_lost(request),
            Input::Swap(request, swap) => self.administration().start_swap(request, swap),
            Input::PayloadsLoaded => self.payloads_loaded(),
            Input::Rewrite(pieces) => self.rewrite(&pieces),
            Input::Repaired(report) => self.repaired(&report),
            Input::PeerBlocked(member, entry, pieces) => self.unblock(member, entry, &pieces),
        }
    }

    fn propose_for_admin(&mut self, request: u64, body: synod_proto::log::v1::proposal::Body) {
        let started = self.administration().propose(request, body);
        self.effects.extend(started.err().map(|error| Effect::AdminReply(request, Err(error))));
    }

    /// The application and the name of a primitive, if it exists.
    pub fn name_of(&self, id: PrimitiveId) -> Option<(String, String)> {
        synod_primitives::name_of(self.machine.store(), id)
    }

    /// The wall time that the members agree on, given what the clock of this one shows.
    pub fn agreed_wall_ms(&self, now: Monotonic, own_ms: u64) -> u64 {
        let (time, counted) = self.last_timestamp;
        let since = self.clock.now().saturating_sub(counted) + now.since(self.now);
        let time = time.plus_ms(u64::try_from(since.as_millis()).unwrap_or(u64::MAX));
        let expected_ms =
            self.machine.applied().wall_offset_ms.map(|it| time.get().saturating_add_signed(it));
        let agreed = self.wall_clocks.agreed(now, self.machine.members());
        agreed.map_or(own_ms, |agreed| agreed.check(own_ms, expected_ms))
    }

    /// The swap of two members that is in progress.
    pub fn current_swap(&self) -> Option<synod_protocol::Swap> {
        self.protocol.current_swap()
    }

    /// Rejects a request to a stopped replica. Nothing was done, so the client can retry on another replica.
    fn reject(&mut self, input: Input) {
        let error = stopped();
        match input {
            Input::EtcdPermission(client, permission) => {
                self.etcd_permissions.insert(client, permission);
            }
            Input::Request(client, request) => self.reject_request(client, request.tag, &error),
            Input::Admin(request, _)
            | Input::Propose(request, _)
            | Input::DiscardLost(request)
            | Input::Swap(request, _) => self.effects.push(Effect::AdminReply(request, Err(error))),
            _ => {}
        }
    }

    /// Does all work that the inputs have made possible, and returns the effects.
    pub fn flush(&mut self, now: Monotonic) -> Vec<Effect> {
        self.advance_time(now);
        self.step_work = 0;
        if !self.failed
            && let Err(error) =
                self.retry_files().and_then(|()| self.apply_deferred()).and_then(|()| self.run())
        {
            self.fail(error);
        }
        if let Some(entries) = self.recorded.as_mut().filter(|entries| !entries.is_empty()) {
            self.effects.insert(0, Effect::Applied(std::mem::take(entries)));
        }
        if let Some(pieces) = self.answers.begin_reading() {
            self.effects.push(Effect::LoadPayloads(pieces));
        }
        std::mem::take(&mut self.effects)
    }

    /// The latest time at which [`Replica::flush`] must be called again, even without input.
    pub fn deadline(&self) -> Monotonic {
        if self.failed {
            return self.now + NO_DEADLINE;
        }
        let can_apply = !self.deferred.is_empty() && self.repairs.blocked.is_none();
        if self.watches.has_work() || can_apply || self.has_reads_left {
            return self.now;
        }
        let timer = self.machine.next_deadline().filter(|_| self.can_propose());
        let leader =
            self.leading.as_ref().and_then(|leading| leading.deadline(self.now, self.clock.now(), timer));
        let own = [
            leader,
            self.requests.deadline(),
            self.repairs.retry_at,
            Some(self.snapshots.volume.next_reclaim()),
        ]
        .into_iter()
        .flatten();
        own.chain([self.next_progress, self.next_overdue_reads, self.now + CALL_INTERVAL_MAX])
            .fold(self.protocol.deadline(), Monotonic::min)
    }

    /// The current status. Expensive: it hashes the state and copies the member list.
    pub fn status(&self) -> Status {
        let applied = self.machine.applied();
        Status {
            member: self.member,
            protocol: self.protocol.status(),
            applied: applied.log_index,
            index: applied.index,
            snapshot: self.snapshots.newest().index,
            snapshot_problem: self.snapshots.problem().cloned(),
            state_hash: self.machine.state_hash(),
            state_difference: self.checks.difference(),
            members: self.machine.members().iter().cloned().collect(),
            feature_level: self.machine.configuration().feature_level,
            supported_feature_level: self.options.features.supported(),
            sessions: self.machine.sessions_open(),
            keys: self.machine.store().len(),
            watches: self.watches.len() as u64,
            limits: self.machine.configuration().limits.clone(),
            state_bytes: self.machine.store().bytes(),
            object_bytes: self.machine.store().disk_bytes(),
            message_bytes: self.machine.store().payload_bytes(),
        }
    }

    /// The current role, term and leader. Cheap.
    pub fn leadership(&self) -> Leadership {
        self.protocol.leadership()
    }

    /// The time of a query. Ages and remaining times continue while the partition has no writes. Only timers end anything.
    pub fn query_time(&self) -> LogTime {
        let (time, applied_at) = self.last_timestamp;
        let idle_ms = u64::try_from(self.clock.now().saturating_sub(applied_at).as_millis()).unwrap_or(0);
        self.machine.query_environment().now.max(time.plus_ms(idle_ms))
    }

    /// Whether a transfer of the leadership is in progress. Cheap.
    pub const fn is_transferring_leadership(&self) -> bool {
        self.requests.is_transferring()
    }

    /// The last entry that this replica knows to be committed. Cheap.
    pub fn commit(&self) -> LogIndex {
        self.protocol.commit()
    }

    /// Until when, by its own clock, this replica serves linearizable reads from its lease. `None` if it must confirm
    /// its leadership with other members. Cheap.
    pub fn lease_until(&self) -> Option<Monotonic> {
        self.protocol.lease_until()
    }

    /// The configuration that this replica proposes, if the partition has a primary and backups. Cheap.
    pub fn proposed_configuration(&self) -> Option<&synod_protocol::Configuration> {
        self.protocol.proposal()
    }

    /// Number of writes that wait for their outcome. Cheap.
    pub const fn writes_in_flight(&self) -> usize {
        self.proposals.in_flight()
    }

    /// The application that writes most, if this replica leads and gets more writes than the partition can store. Cheap.
    pub fn overload(&self) -> Option<&str> {
        self.proposals.overload(self.now)
    }

    /// The number of entries that are known to be committed, but not applied here.
    fn lag(&self) -> u64 {
        self.protocol.known_commit().get().saturating_sub(self.machine.applied().log_index.get())
    }

    /// Whether the syncs of the log are long, as on a volume in a network.
    pub fn has_long_syncs(&self) -> bool {
        self.fitness.disk.has_long_syncs()
    }

    /// The state machine, for inspection.
    pub const fn machine(&self) -> &Machine {
        &self.machine
    }

    /// The latest time that a call has reported.
    #[cfg(test)]
    pub(crate) const fn now(&self) -> Monotonic {
        self.now
    }

    /// Whether this replica leads, and has applied all entries of earlier terms.
    #[cfg(test)]
    pub(crate) const fn is_leading(&self) -> bool {
        self.leading.is_some()
    }

    fn administration(&mut self) -> Administration<'_> {
        Administration {
            member: self.member,
            now: self.now,
            options: &self.options,
            machine: &self.machine,
            fitness: &self.fitness,
            requests: &mut self.requests,
            protocol: &mut *self.protocol,
            proposals: &mut self.proposals,
            snapshots: &mut self.snapshots,
            effects: &mut self.effects,
        }
    }

    /// Whether queued writes can be proposed now.
    ///
    /// While earlier entries wait for a short sync, new writes wait too, and then share one entry and one message to each member.
    /// During a long sync that other logs share, they do not: by its end, those logs would have begun the next one without them.
    /// That ends if the disk stalls, because after a transfer the outcome of a proposed write is unknown.
    ///
    /// Writes also wait while committed entries do, or while more bytes wait for their commit than the members store in time.
    fn can_propose(&self) -> bool {
        let disk = &self.fitness.disk;
        let can_overlap =
            || disk.long_shared_sync(self.now).is_some_and(|sync| self.proposals.is_paced(self.now, sync));
        (!disk.is_busy() || !self.proposals.has_proposed() || can_overlap())
            && self.deferred.is_empty()
            && !self.requests.holds_writes()
            && !self.proposals.is_window_full()
            && self.proposals.proposed_bytes() < self.buffer_bytes(PROPOSED_BYTES_MAX)
    }

    /// The size of a buffer with this maximum size.
    fn buffer_bytes(&self, max: usize) -> usize {
        crate::buffer_bytes(memory_share(&self.machine), max)
    }

    fn advance_time(&mut self, now: Monotonic) {
        if now > self.now {
            self.now = now;
            self.clock.advance(now);
        }
    }

    fn step(&mut self, message: Message) {
        let (from, reading) =
            (message.from, message.wall_ms.map(|wall_ms| Reading { wall_ms, at: self.now }));
        let report = StateReport::of(&message);
        // A heartbeat can only show that this member has lost entries. In any other contradiction, it might have the only right
        // log, so its data must not count as damaged.
        let fatal =
            if message.has_kind(MessageKind::Heartbeat) { ErrorCode::Corrupt } else { ErrorCode::Conflict };
        match self.protocol.step(self.now, message) {
            Ok(()) => {
                if let Some(reading) = reading {
                    self.wall_clocks.record(from, reading, self.clock.now(), self.machine.members());
                }
                if let Some(report) = report
                    && let Err(error) =
                        self.checks.compare(&report, self.protocol.leadership(), &self.machine)
                {
                    self.fail(error);
                }
            }
            Err(Rejected::Fatal(why)) => self.fail(Error::new(fatal, why)),
            // Nothing in an invalid message counts.
            Err(_) => {}
        }
    }

    fn run(&mut self) -> Result<(), Error> {
        if self.protocol.deadline() <= self.now {
            self.protocol.tick(self.now);
        }
        self.fitness.hand_over_if_due(self.now, &self.options, &self.machine, &mut *self.protocol);
        match self.leading {
            Some(_) => self.checks.start_round_if_due(
                self.now,
                self.options.state_check_interval,
                self.member,
                &self.machine,
            ),
            None => self.checks.stop_rounds(),
        }
        loop {
            self.update_leadership();
            self.administration().start_transfer_if_due();
            self.lead()?;
            self.confirm_reads();
            let output = self.protocol.output(self.now);
            if output.is_empty() {
                break;
            }
            self.carry_out(output)?;
            self.apply_deferred()?;
        }
        self.answer_refused();
        // Drop the snapshots that the protocol did not accept.
        self.received.clear();
        self.replies.set_total_max(self.buffer_bytes(self.options.reply_bytes_max));
        self.serve_reads()?;
        if self.now >= self.next_overdue_reads {
            self.next_overdue_reads = self.now + self.options.read_timeout;
            self.end_overdue_reads();
        }
        self.deliver_events();
        self.reclaim()?;
        self.snapshots.start_if_due(self.now, &self.options, &self.machine, &mut self.effects);
        self.snapshots.trim_log(&self.options, &self.machine, &mut *self.protocol);
        self.administration().complete();
        let (is_blocked, is_volume_full) = (self.repairs.blocked.is_some(), self.is_volume_full());
        self.fitness.assess(self.now, &*self.protocol, &self.machine, is_blocked, is_volume_full);
        Ok(())
    }

    /// Detects changes of role, term and leader. Fails all pending requests if leadership was lost.
    fn update_leadership(&mut self) {
        let leadership = self.protocol.leadership();
        let led = self.leadership.role == Role::Leader;
        let lost = led && (leadership.role != Role::Leader || leadership.term != self.leadership.term);
        // This replica can win and lose leadership within one turn, and accept writes in between.
        let has_unnoticed_writes = leadership.role != Role::Leader && self.proposals.in_flight() > 0;
        if lost || has_unnoticed_writes {
            self.leading = None;
            self.snapshots.volume.observe(Space::Ample, self.now);
            self.fail_pending();
        }
        if leadership == self.leadership {
            return;
        }
        self.leadership = leadership;
        let Leadership { role, term, leader } = leadership;
        self.effects.push(Effect::Role { role, term, leader });
    }

    /// Starts to lead once all earlier committed entries are applied and the level is served, then does all work that is due.
    fn lead(&mut self) -> Result<(), Fault> {
        let Leadership { role, term, .. } = self.protocol.leadership();
        if role != Role::Leader || !self.protocol.is_settled_leader() {
            return Ok(());
        }
        let (now, active) = (self.now, self.clock.now());
        let leading = match &mut self.leading {
            Some(leading) if leading.term == term => leading,
            // An entry of this term is committed, but might not be applied yet.
            _ if self.machine.applied().term != term => return Ok(()),
            _ if !self.machine.is_served() => {
                self.propose_upgrade(term);
                return Ok(());
            }
            other => other.insert(Leading::start(term, &self.machine, self.last_timestamp, now, active)?),
        };
        if let Some(keyspace) = &self.options.clock_keyspace {
            leading.first_revision.start(keyspace, &self.machine, &mut self.proposals)?;
        }
        leading.queue_due(now, active, &self.machine, &self.uses, &mut self.proposals)?;
        self.propose();
        Ok(())
    }

    /// Proposes the queued writes. Without any, proposes an empty batch if a timer is due, the leader change must be
    /// announced, or wall time must be corrected.
    fn propose(&mut self) {
        self.proposals.sort_backlog(self.now, &self.machine, &self.options);
        while self.can_propose() {
            let space = self.admit_to_volume();
            let frees_chunks = space >= Space::Full && self.is_time_to_free_chunks();
            let Some(leading) = &mut self.leading else { return };
            let wall = self.wall_clocks.agreed(self.now, self.machine.members());
            let entry = leading.next_entry(&self.clock, wall, &self.machine);
            if !entry.is_due() && !self.proposals.has_queued() && !frees_chunks {
                return;
            }
            let batch = Batch {
                time_ms: entry.time.get(),
                leader_change: entry.announces,
                proposals: Vec::new(),
                timers_max: self.options.timers_per_entry_max,
                wall_offset_ms: entry.wall_offset_ms,
                volume_full: space >= Space::Full,
                neighbor_bytes: space::neighbor_bytes(&self.machine),
            };
            let (batch, waiters) = self.proposals.next_batch(
                batch,
                self.now,
                &self.options,
                |client| self.replies.is_connected(client),
                |proposal| space::shorten(proposal, space),
            );
            let bytes = batch.len();
            match self.protocol.propose(batch) {
                Ok(index) => {
                    self.proposals.proposed(
                        (index, self.protocol.leadership().term),
                        self.now,
                        bytes,
                        waiters,
                    );
                    leading.proposed(index, entry, &self.clock);
                }
                Err(rejected) => {
                    leading.rejected(self.now, self.clock.now(), &waiters);
                    return self.reject_writes(&waiters, &rejected);
                }
            }
        }
    }

    fn reject_writes(&mut self, waiters: &[Waiter], rejected: &Rejected) {
        self.proposals.rejected(waiters, self.now);
        let error = match rejected {
            Rejected::NotLeader => self.not_leader(),
            _ => Error::new(
                ErrorCode::Unavailable,
                "a leadership transfer is in progress, or too many requests are in flight",
            ),
        };
        for waiter in waiters {
            self.reply_to_waiter(*waiter, &error);
        }
    }

    fn answer_refused(&mut self) {
        for (waiter, error) in self.proposals.take_refused() {
            self.reply_to_waiter(waiter, &error);
        }
    }

    fn fail_pending(&mut self) {
        self.answer_refused();
        let (queued, proposed) = self.proposals.take_all();
        let not_leader = self.not_leader();
        for waiter in queued {
            self.reply_to_waiter(waiter, &not_leader);
        }
        let message = "leadership was lost before the outcome was known: the write might have been applied";
        let unknown = Error::ambiguous(ErrorCode::Unavailable, message);
        for waiter in proposed.into_iter().chain(self.answers.take_in_progress()) {
            self.reply_to_waiter(waiter, &unknown);
        }
        for waiting in self.reads.take_linearizable() {
            self.reply_error(waiting.client, waiting.tag, &not_leader);
        }
    }

    fn confirm_reads(&mut self) {
        if let Some(context) = self.reads.start_confirmation()
            && self.protocol.read(self.now, context).is_err()
        {
            let not_leader = self.not_leader();
            for waiting in self.reads.take_linearizable() {
                self.reply_error(waiting.client, waiting.tag, &not_leader);
            }
        }
    }

    fn carry_out(&mut self, output: Output) -> Result<(), Error> {
        let Output { send, send_snapshot, snapshot_needed, persist, restored, committed, reads } = output;
        for (to, mut message) in send {
            self.checks.add_to(&mut message, self.leading.is_some(), &self.machine);
            message.wall_ms = self.wall_clocks.own_ms(self.now);
            self.effects.push(Effect::Send(to, message));
        }
        self.effects.extend(send_snapshot.into_iter().map(|(to, message)| Effect::SendSnapshot(to, message)));
        if snapshot_needed {
            self.snapshots.request();
        }
        if let Some(persist) = persist {
            self.fitness.disk.begin(persist.token, self.now);
            self.effects.push(Effect::Persist(persist));
        }
        if let Some(metadata) = restored {
            self.deferred.clear();
            self.restore(metadata)?;
        }
        self.deferred.extend(committed);
        for ready in reads {
            self.reads.confirm(ready);
        }
        Ok(())
    }

    fn deliver_events(&mut self) {
        let (mut deliveries, mut ended) =
            self.watches.advance(self.machine.history(), &|fault| self.repairs.loss(fault));
        if self.watches.wait_for_files() {
            self.repairs.retry_soon(self.now);
        }
        if self.now >= self.next_progress {
            self.next_progress = self.now + self.options.progress_interval;
            deliveries.extend(self.watches.progress());
        }
        let mut denied = BTreeMap::new();
        for Delivery { watch: (client, tag), events, position } in deliveries {
            match self.check_etcd_watch((client, tag)) {
                Ok(()) => self.effects.push(Effect::Deliver { client, tag, events, position }),
                Err(error) => {
                    self.watches.sent(client, events.iter().map(|event| event.len()).sum());
                    denied.insert((client, tag), error);
                }
            }
        }
        ended.extend(denied.into_iter().filter(|(watch, _)| self.watches.remove(*watch)));
        for ((client, tag), error) in ended {
            self.reply_error(client, tag, &error);
        }
    }

    fn fail(&mut self, error: Error) {
        if self.failed {
            return;
        }
        self.failed = true;
        self.leading = None;
        self.fail_pending();
        let unread = std::mem::take(&mut self.answers);
        for waiter in unread.queued.iter().chain(&unread.reading).chain(&unread.failed).map(|it| it.waiter) {
            self.reply_to_waiter(waiter, &stopped().with_ambiguity(true));
        }
        self.effects.push(Effect::Failed(error));
    }
}

fn stopped() -> Error {
    Error::new(ErrorCode::Unavailable, "this replica has stopped permanently: use another one")
}

pub(crate) fn compacted() -> Error {
    let message =
        "the change history no longer contains this position: read the state again and watch from there";
    Error::new(ErrorCode::Compacted, message)
}
