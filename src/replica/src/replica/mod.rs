//! The replica: processes inputs, drives the protocol and the state machine, and returns effects.
//!
//! This file has the state and the loop of a step. Each module adds the methods of one job:
//!
//! | module | job |
//! |---|---|
//! | [`requests`] | admits the requests of clients, and queues their writes |
//! | [`leading`] | follows the leadership, and proposes the queued writes |
//! | [`committed`] | applies committed entries, and answers their writes |
//! | [`reads`] | queues and serves reads, keep-alives and watches |
//! | [`replies`] | turns results and errors into replies |
//! | [`status`] | describes the replica to its driver |

mod committed;
mod damage;
mod etcd_auth;
mod fitness;
mod leading;
mod placement;
mod reads;
mod replies;
mod requests;
mod space;
mod status;
pub(crate) mod upgrade;

pub use status::Status;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use synod_protocol::{Entry, Leadership, Message, MessageKind, Output, Protocol, Rejected, SnapshotMetadata};
use synod_types::{Error, ErrorCode, EtcdPermission, LogIndex, LogTime, MemberId, Monotonic, Term};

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
use crate::reads::watches::Watches;
use crate::replica::committed::ReceivedSnapshot;
use crate::replica::damage::Repairs;
use crate::snapshots::Snapshots;
use crate::writes::answers::Answers;
use crate::writes::proposals::Proposals;

/// Deadline of a replica that has stopped permanently: it has no more work, but must return some deadline.
const NO_DEADLINE: Duration = Duration::from_secs(3_600);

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
