//! The task that owns one replica's core: processes its queue, runs the core and carries out the effects.

use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use synod_primitives::{UnfinishedTransaction, epoch};
use synod_proto::log::v1::proposal;
use synod_proto::session::v1::{Delivery, Reply, Request, reply};
use synod_proto::types::v1::{Member, MemberRole};
use synod_protocol::{Leadership, Message, Persist, Role};
use synod_replica::{
    ClientId, DamagedFile, Effect, FitnessReport, Input, Replica, Status, Tag, Unfit, memory_share, wire,
};
use synod_storage::Piece;
use synod_types::space::{Space, Volume};
use synod_types::{
    Clock as _, Error, ErrorCode, EtcdPermission, Index, LogIndex, MemberId, Monotonic, REDUCE_STATE,
    StatePressure, Term,
};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

use crate::clock::SystemClock;
use crate::disk::log::Write;
use crate::disk::replica_dir::{ReplicaDir, set_space_short};
use crate::disk::snapshots;
use crate::disk::writer::Writer;
use crate::host::backup::{
    BackupMail, Backups, {self},
};
use crate::host::inbox::Inbox;
use crate::host::space::Share;
use crate::memory::buffers::Buffers;
use crate::memory::outbox::{Outbox, Outgoing};
use crate::net::peers::{Address, Peers};
use crate::service::scans;
use crate::telemetry::accounts::{Accounts, Callers, Origin, stored_names};
use crate::telemetry::audit::{Audit, AuditLevel, Source};
use crate::telemetry::health::Health;
use crate::telemetry::metrics::ReplicaMetrics;
use crate::telemetry::slow_requests::SlowRequests;
use crate::telemetry::trace_id::TraceId;

/// Interval for updating counts that are expensive to compute.
const COUNT_INTERVAL: Duration = Duration::from_secs(1);

/// The weight of the last of these intervals in the average rate of requests.
const RATE_WEIGHT: f64 = 0.2;

/// Maximum number of reply addresses to keep for senders that are not known as members yet.
const UNKNOWN_SENDERS_MAX: usize = 16;

/// An item in the queue of a replica's task.
pub(crate) enum Mail {
    /// Input for the core.
    Input(Input),
    /// A message from another member.
    Message(Message, Sender),
    /// A new client, the outbox for its replies, who it is, for the accounts and the audit log, and its etcd permission.
    Connect(ClientId, Outbox, Origin, Option<Source>, EtcdPermission),
    /// Requests of a client, their size in bytes, and the time of their arrival.
    Requests(ClientId, Vec<Request>, usize, Monotonic),
    /// The trace IDs of the last requests of a client.
    TraceIds(ClientId, Vec<(synod_replica::Tag, TraceId)>),
    /// The callers for which another node forwards its next requests.
    Callers(ClientId, Callers),
    /// A client has disconnected.
    Disconnect(ClientId),
    /// The node at this address seems to be down.
    PeerLost(Address),
    /// A request for the current status.
    Status(oneshot::Sender<Status>),
    /// A request that concerns the backup.
    Backup(BackupMail),
    /// A request from an operator.
    Admin(synod_replica::Admin, oneshot::Sender<Result<u64, Error>>),
    /// A request from an operator that is a proposal for the log.
    Propose(proposal::Body, oneshot::Sender<Result<u64, Error>>),
    /// A request from an operator to discard the next lost pieces.
    DiscardLost(oneshot::Sender<Result<u64, Error>>),
    /// A request from an operator to swap a voter with a learner.
    Swap(synod_protocol::Swap, oneshot::Sender<Result<u64, Error>>),
    /// An offer of the leadership to a member. The answer is [`ErrorCode::Conflict`] if clients would notice the transfer.
    HandOver(MemberId, oneshot::Sender<Result<u64, Error>>),
    /// A short read of the core. Only an input can change it.
    Inspect(Box<dyn FnOnce(&Replica) + Send>),
}

/// The facts about the sender that a node adds to each message of its replicas.
pub(crate) struct Sender {
    /// The address for replies.
    pub(crate) address: Option<Address>,
    pub(crate) fitness: FitnessReport,
}

/// Everything that a driver works with.
pub(crate) struct DriverContext {
    pub(crate) name: String,
    /// The hash of the group's name that identifies the group in peer messages.
    pub(crate) group: u64,
    pub(crate) partition: u32,
    pub(crate) dir: Arc<ReplicaDir>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) metrics: Arc<ReplicaMetrics>,
    pub(crate) runtime: tokio::runtime::Handle,
    /// Limits the snapshots that the node saves at a time.
    pub(crate) saving: Arc<Semaphore>,
    pub(crate) audit: AuditLevel,
    pub(crate) buffers: Buffers,
    /// Ends transactions over several partitions.
    pub(crate) finisher: mpsc::Sender<UnfinishedTransaction>,
}

/// The parts of the node that each step of a replica updates.
pub(crate) struct Services {
    pub(crate) backups: Backups,
    pub(crate) health: Health,
    pub(crate) accounts: Accounts,
    pub(crate) share: Share,
}

/// The task and its queue.
pub(crate) struct Driver {
    pub(crate) inbox: Arc<Inbox<Mail>>,
    pub(crate) summary: watch::Receiver<Summary>,
    pub(crate) buffers: Buffers,
    due: Arc<AtomicU64>,
    is_executing: Arc<AtomicBool>,
    worker: Arc<Mutex<Option<Box<Worker>>>>,
}

impl Driver {
    /// Starts the task. `writer` writes the log of the replica.
    pub(crate) fn start(
        inbox: Arc<Inbox<Mail>>,
        replica: Replica,
        writer: Writer,
        services: Services,
        context: DriverContext,
        runtime: &tokio::runtime::Handle,
    ) -> Self {
        let Services { backups, health, accounts, share } = services;
        let (summary, receiver) = watch::channel(Summary::at_start(&replica));
        let due = Arc::new(AtomicU64::new(u64::MAX));
        let metrics = context.metrics.clone();
        let buffers = context.buffers.clone();
        let is_executing = Arc::new(AtomicBool::new(false));
        let worker = Worker {
            is_executing: is_executing.clone(),
            replica,
            writer,
            backups,
            health,
            accounts,
            share,
            requests: 0,
            slow: SlowRequests::default(),
            has_failed: false,
            last_leader: None,
            leader_heard_at: Monotonic::default(),
            inbox: inbox.clone(),
            audit: Audit::new(context.audit),
            context: Arc::new(context),
            clients: BTreeMap::new(),
            scan_turns: scans::Turns::default(),
            addresses: BTreeMap::new(),
            unknown_senders: BTreeMap::new(),
            admin: BTreeMap::new(),
            last_admin: 0,
            summary: summary.clone(),
            unapplied: VecDeque::new(),
            epoch_read_at: None,
            next_count: Monotonic::default(),
            state_pressure: StatePressure::default(),
        };
        let worker = Arc::new(Mutex::new(Some(Box::new(worker))));
        let event_loop =
            EventLoop { inbox: inbox.clone(), worker: worker.clone(), due: due.clone(), metrics, summary };
        runtime.spawn(event_loop.run());
        Self { inbox, summary: receiver, buffers, due, is_executing, worker }
    }

    /// How long the task has been late with its next step.
    pub(crate) fn overdue(&self) -> Duration {
        SystemClock.now().since(Monotonic::from_nanos(self.due.load(Ordering::Relaxed)))
    }

    /// Whether the task is applying entries or serving reads.
    pub(crate) fn is_executing(&self) -> bool {
        self.is_executing.load(Ordering::Relaxed)
    }

    /// Stops the task after its current step, and the writer after its queued writes. Blocks until both have ended.
    pub(crate) fn stop(&self) {
        self.inbox.abandon();
        let worker = self.worker.lock().take();
        // Outside the lock: the runtime must not wait for the disk.
        drop(worker);
        self.due.store(u64::MAX, Ordering::Relaxed);
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.stop();
    }
}

/// The loop of the task: runs the steps of a replica.
struct EventLoop {
    inbox: Arc<Inbox<Mail>>,
    /// `None` if the replica was stopped or has panicked.
    worker: Arc<Mutex<Option<Box<Worker>>>>,
    /// The time of the next step, in nanoseconds.
    due: Arc<AtomicU64>,
    metrics: Arc<ReplicaMetrics>,
    summary: watch::Sender<Summary>,
}

impl EventLoop {
    async fn run(self) {
        let mut mail = Vec::new();
        let mut deadline = SystemClock.now();
        // Most steps leave the deadline unchanged, so they share the timer.
        let mut timer = std::pin::pin!(tokio::time::sleep(Duration::ZERO));
        let mut set_for = None;
        loop {
            if set_for != Some(deadline) || timer.is_elapsed() {
                let wait = deadline.since(SystemClock.now());
                if wait.is_zero() {
                    set_for = None;
                } else {
                    set_for = Some(deadline);
                    timer.as_mut().reset(tokio::time::Instant::now() + wait);
                }
            }
            // Without a timer, the step is due, and takes only the mail that has arrived.
            let until = if set_for.is_some() { Some(timer.as_mut()) } else { None };
            self.inbox.take(&mut mail, until).await;
            if self.inbox.is_closed() {
                return;
            }
            match self.step(&mut mail) {
                Some(next) => deadline = next,
                // Dropping the remaining items closes their reply channels, which notifies the callers.
                None => return self.inbox.abandon(),
            }
        }
    }

    /// Runs one step of the replica. Returns the time of the next one, or `None` if the replica has ended.
    fn step(&self, mail: &mut Vec<Mail>) -> Option<Monotonic> {
        let mut held = self.worker.lock();
        let mut worker = held.take()?;
        // A panic is a bug, and ends the program `synod`. Where it unwinds, as in an embedded group, it must not block clients.
        let result = catch_unwind(AssertUnwindSafe(move || {
            worker.step(mail);
            worker
        }));
        if let Ok(worker) = result {
            let deadline = worker.replica.deadline();
            self.due.store(deadline.as_nanos(), Ordering::Relaxed);
            *held = Some(worker);
            return Some(deadline);
        }
        self.metrics.failed();
        let error = Error::new(ErrorCode::Internal, "the replica stopped because of an internal error");
        self.summary.send_modify(|summary| summary.failed = Some(error));
        self.due.store(u64::MAX, Ordering::Relaxed);
        None
    }
}

/// A replica, and what the node knows about its clients, its peers and its requests.
struct Worker {
    replica: Replica,
    writer: Writer,
    backups: Backups,
    health: Health,
    accounts: Accounts,
    /// This replica's part of the memory and the disk of the node.
    share: Share,
    /// The requests since the last count.
    requests: usize,
    slow: SlowRequests,
    /// The replica has failed and sends nothing anymore.
    has_failed: bool,
    /// Stays set during an election.
    last_leader: Option<MemberId>,
    /// The time of its last message.
    leader_heard_at: Monotonic,
    is_executing: Arc<AtomicBool>,
    inbox: Arc<Inbox<Mail>>,
    context: Arc<DriverContext>,
    clients: BTreeMap<ClientId, (Outbox, Origin)>,
    scan_turns: scans::Turns,
    audit: Audit,
    addresses: BTreeMap<MemberId, Address>,
    /// Reply addresses of senders that this replica does not know as members. It can lag behind.
    unknown_senders: BTreeMap<MemberId, Address>,
    /// The requests of operators that wait for an answer, by their number.
    admin: BTreeMap<u64, oneshot::Sender<Result<u64, Error>>>,
    last_admin: u64,
    summary: watch::Sender<Summary>,
    /// Log entries that are not applied yet: the last index of each write, and the time when it arrived.
    unapplied: VecDeque<(LogIndex, Monotonic)>,
    /// The applied entry whose epoch is published.
    epoch_read_at: Option<LogIndex>,
    next_count: Monotonic,
    state_pressure: StatePressure,
}

impl Worker {
    /// Passes the measurements and all mail to the replica, and then carries out the effects. So one log entry and one
    /// frame serve many requests.
    fn step(&mut self, mail: &mut Vec<Mail>) {
        let begin = SystemClock.now();
        self.replica.handle(begin, Input::WallClock(SystemClock.wall_ms()));
        let allowance = self.share.report(self.replica.claim(self.writer.space()));
        self.writer.set_space_short(allowance.space > Space::Ample);
        for input in Input::of_allowance(&allowance) {
            self.replica.handle(begin, input);
        }
        self.context.metrics.step_started(mail.len());
        self.slow.step_started(begin);
        for item in mail.drain(..) {
            self.process(item);
        }

        // The writes start first, so that the disk works while the replica applies earlier entries.
        let writes = self.replica.flush_writes(SystemClock.now());
        self.carry_out(writes);
        self.is_executing.store(true, Ordering::Relaxed);
        let effects = self.replica.flush(SystemClock.now());
        self.is_executing.store(false, Ordering::Relaxed);

        // Before the replies, so that a client that has its reply finds a summary that is as new.
        self.publish_fitness();
        self.publish_level();
        self.publish_epoch();
        self.carry_out(effects);
        self.measure(begin, allowance.volume);
    }

    fn publish_epoch(&mut self) {
        let machine = self.replica.machine();
        let applied = Some(machine.applied().log_index);
        if self.epoch_read_at != applied
            && let Ok(new) = epoch(machine.store())
        {
            self.epoch_read_at = applied;
            self.summary.send_if_modified(|summary| std::mem::replace(&mut summary.epoch, new) != new);
        }
    }

    fn publish_level(&self) {
        let awaits_raise = !self.replica.machine().is_served();
        if self.summary.borrow().awaits_raise != awaits_raise {
            self.summary.send_modify(|summary| summary.awaits_raise = awaits_raise);
        }
    }

    fn publish_fitness(&self) {
        let unfit = self.replica.unfit();
        let needs_repair = self.replica.needs_repair();
        let Summary { unfit: before, needs_repair: needed_repair, .. } = *self.summary.borrow();
        if unfit == before && needs_repair == needed_repair {
            return;
        }
        self.summary.send_modify(|summary| {
            summary.unfit = unfit;
            summary.needs_repair = needs_repair;
        });
        let replica = self.context.name.as_str();
        // These two are normal after a start.
        let is_fault = |cause: &Unfit| !matches!(cause, Unfit::CatchingUp | Unfit::Replaying);
        match (before.filter(is_fault), unfit.filter(is_fault)) {
            (before, Some(cause)) if before != unfit => {
                tracing::warn!(replica, cause = cause.name(), "replica is unfit, because {cause}");
            }
            (Some(cause), None) => tracing::info!(replica, cause = cause.name(), "replica has recovered"),
            _ => {}
        }
    }

    fn process(&mut self, mail: Mail) {
        let now = SystemClock.now();
        match mail {
            Mail::Input(input @ Input::Damaged(DamagedFile::Log)) => {
                self.write(Write::AbandonSegments);
                self.replica.handle(now, input);
            }
            Mail::Input(input @ Input::Persisted(token)) => {
                self.slow.write_finished(token);
                let is_shared = self.writer.has_rounds();
                self.replica.handle(now, Input::Synced { took: self.context.metrics.last_sync(), is_shared });
                self.replica.handle(now, input);
            }
            Mail::Input(input) => self.replica.handle(now, input),
            Mail::Connect(client, outbox, origin, source, etcd) => {
                if etcd != EtcdPermission::Exempt {
                    self.replica.handle(now, Input::EtcdPermission(client, etcd));
                }
                self.audit.connected(client, &origin, source);
                self.clients.insert(client, (outbox, origin));
            }
            Mail::Message(message, Sender { address, fitness }) => {
                self.note_unknown_sender(message.from, address);
                if self.last_leader == Some(message.from) {
                    self.leader_heard_at = now;
                }
                self.replica.handle(now, Input::PeerFitness(message.from, fitness));
                self.replica.handle(now, Input::Message(message));
            }
            Mail::Requests(client, requests, bytes, arrived) => {
                self.receive(client, requests, bytes, arrived, now)
            }
            Mail::TraceIds(client, ids) => self.slow.identify(client, &ids),
            Mail::Callers(client, callers) => {
                if let Some((_, origin)) = self.clients.get_mut(&client) {
                    origin.callers = callers;
                }
            }
            Mail::Disconnect(client) => {
                self.clients.remove(&client);
                self.slow.disconnected(client);
                self.audit.disconnected(&self.context.name, client);
                self.replica.handle(now, Input::Disconnected(client));
            }
            Mail::PeerLost(address) => {
                for (member, member_address) in &self.addresses {
                    if *member_address == address {
                        self.replica.handle(now, Input::PeerLost(*member));
                    }
                }
            }
            // The receiver can be gone if it did not wait.
            Mail::Status(answer) => drop(answer.send(self.replica.status())),
            Mail::Backup(mail) => self.backups.process(mail, &mut self.replica),
            Mail::Admin(admin, answer) => self.administer(answer, |request| Input::Admin(request, admin)),
            Mail::Propose(body, answer) => self.administer(answer, |request| Input::Propose(request, body)),
            Mail::DiscardLost(answer) => self.administer(answer, Input::DiscardLost),
            Mail::Swap(swap, answer) => self.administer(answer, |request| Input::Swap(request, swap)),
            Mail::HandOver(to, answer)
                if self.replica.can_hand_over_to(to) && !self.backups.is_exporting() =>
            {
                self.process(Mail::Admin(synod_replica::Admin::Transfer(Some(to)), answer));
            }
            Mail::HandOver(_, answer) => {
                drop(answer.send(Err(Error::new(ErrorCode::Conflict, "a transfer would disturb clients"))));
            }
            Mail::Inspect(read) => read(&self.replica),
        }
    }

    fn receive(
        &mut self,
        client: ClientId,
        mut requests: Vec<Request>,
        bytes: usize,
        arrived: Monotonic,
        now: Monotonic,
    ) {
        // The core would keep reads and watches of a client that is gone.
        let Some((_, origin)) = self.clients.get(&client) else { return };
        self.context.metrics.requests(requests.len(), bytes);
        self.requests += requests.len();
        let name_of = |id| self.replica.name_of(id);
        if let Some(rejected) =
            self.audit.received(&self.context.name, (client, origin), &mut requests, name_of)
        {
            self.send_to_client(client, rejected);
        }
        for request in requests {
            self.slow.received(client, &request, arrived);
            self.accounts.received((client, origin), &request, arrived, |id| stored_names(&self.replica, id));
            self.replica.handle(now, Input::Request(client, request));
        }
    }

    /// Starts a request of an operator under a new number.
    fn administer(&mut self, answer: oneshot::Sender<Result<u64, Error>>, input: impl FnOnce(u64) -> Input) {
        self.last_admin += 1;
        self.admin.insert(self.last_admin, answer);
        self.replica.handle(SystemClock.now(), input(self.last_admin));
    }

    /// Keeps the address of a sender that is not a known member. It can be a leader that this lagging replica must
    /// answer in order to catch up.
    fn note_unknown_sender(&mut self, member: MemberId, address: Option<Address>) {
        if self.addresses.contains_key(&member) {
            return;
        }
        if self.unknown_senders.len() >= UNKNOWN_SENDERS_MAX {
            self.unknown_senders.clear();
        }
        if let Some(address) = address {
            self.unknown_senders.insert(member, address);
        }
    }

    /// Carries out effects in their order, except that the replies and events for each client leave together, at the end.
    fn carry_out(&mut self, effects: Vec<Effect>) {
        if effects.is_empty() && !self.has_failed {
            return;
        }
        let mut outgoing: BTreeMap<ClientId, Outgoing> = BTreeMap::new();
        // The clock is read at most once for all replies.
        let mut now = None;
        for effect in effects {
            match effect {
                Effect::Reply { client: backup::CLIENT, tag, body, .. } => {
                    self.backups.confirmed(tag, body, &self.replica);
                }
                Effect::Reply { client, tag, index, body } => {
                    if let reply::Body::Error(error) = &body {
                        self.context.metrics.error(error.code);
                    }
                    self.slow.answered((client, tag), &body);
                    let answered_at = *now.get_or_insert_with(|| SystemClock.now());
                    self.accounts.answered((client, tag), Some(&body), answered_at);
                    self.log_access((client, tag), index, Some(&body));
                    let reply = Reply { tag, index: index.get(), body: Some(body) };
                    let queue = outgoing.entry(client).or_default();
                    queue.reply(reply);
                    self.send_if_full(client, queue);
                }
                Effect::Deliver { client, tag, events, position } => {
                    self.context.metrics.events(events.len(), events.iter().map(Bytes::len).sum());
                    let delivery = Delivery { tag, events, position: position.get() };
                    let queue = outgoing.entry(client).or_default();
                    queue.deliver(delivery);
                    self.send_if_full(client, queue);
                }
                other => self.carry_out_other(other),
            }
        }
        for (client, outgoing) in outgoing {
            self.send_to_client(client, outgoing);
        }
        if self.has_failed {
            // A failed replica sends nothing anymore. Ending the streams makes clients, in particular watches, use
            // another replica.
            self.clients.clear();
        }
    }

    fn log_access(&mut self, request: (ClientId, Tag), index: Index, body: Option<&reply::Body>) {
        self.audit.answered(&self.context.name, request, index, body, |id| self.replica.name_of(id));
    }

    /// Sends a full frame, so that the frames of a client stay small.
    fn send_if_full(&self, client: ClientId, outgoing: &mut Outgoing) {
        if outgoing.is_full() {
            self.send_to_client(client, std::mem::take(outgoing));
        }
    }

    fn send_to_client(&self, client: ClientId, outgoing: Outgoing) {
        if let Some((outbox, _)) = self.clients.get(&client) {
            // The audit log has each access before the client sees its result.
            self.audit.flush();
            // If the client is gone, the reader of its stream reports that.
            outbox.send(outgoing);
        }
    }

    fn carry_out_other(&mut self, effect: Effect) {
        match effect {
            Effect::Persist(persist) => {
                self.note_entries(&persist);
                self.slow.write_started(persist.token);
                self.write(Write::Persist(persist));
            }
            Effect::TruncateLog(index, term) => self.write(Write::Truncate(index, term)),
            Effect::Send(to, message) => self.send(to, message),
            Effect::SendSnapshot(to, message) => self.send_snapshot(to, message),
            Effect::Applied(entries) => self.backups.queue_applied(entries, &self.replica, &self.unapplied),
            Effect::LoadPayloads(pieces) => {
                let inbox = self.inbox.clone();
                self.context.runtime.spawn_blocking(move || {
                    Piece::load_all(&pieces);
                    inbox.push(Mail::Input(Input::PayloadsLoaded));
                });
            }
            Effect::SaveSnapshot { job, saves_space } => {
                set_space_short(&self.context.dir, saves_space);
                snapshots::save(
                    self.context.clone(),
                    self.inbox.clone(),
                    job,
                    self.share.snapshot_turns(saves_space),
                );
            }
            Effect::Scan { client, tag, index, chunks } => {
                self.accounts.answered((client, tag), None, SystemClock.now());
                self.log_access((client, tag), index, None);
                self.audit.flush();
                if let Some((outbox, _)) = self.clients.get(&client) {
                    let metrics = self.context.metrics.clone();
                    let turns = self.scan_turns.clone();
                    let reader = scans::Reader { outbox: outbox.clone(), tag, index, chunks, metrics, turns };
                    self.context.runtime.spawn(reader.run());
                }
            }
            // If the queue is full, the replica reports the transaction again.
            Effect::Unfinished(unfinished) => {
                let _ = self.context.finisher.try_send(unfinished);
            }
            Effect::AdminReply(request, answer) => {
                if let Some(waiting) = self.admin.remove(&request) {
                    let _ = waiting.send(answer);
                }
            }
            Effect::Members(members) => {
                self.addresses = members
                    .iter()
                    .map(|member| (MemberId(member.id), Address::from(member.peer_address.as_str())))
                    .collect();
                self.unknown_senders.clear();
                let membership = self.replica.machine().members().membership();
                let members =
                    members.into_iter().map(|member| with_current_role(member, membership)).collect();
                self.summary.send_modify(|summary| summary.members = members);
            }
            Effect::Role { .. } => self.publish_leadership(),
            Effect::Failed(error) => {
                let error = self.context.dir.cause_of(error);
                tracing::error!(replica = self.context.name, %error, "replica failed");
                self.has_failed = true;
                self.writer.close();
                self.health.clear();
                self.context.metrics.failed();
                self.summary.send_modify(|summary| {
                    summary.failed = Some(error);
                    summary.leadership = synod_protocol::Leadership::default();
                });
            }
            Effect::Reply { .. } | Effect::Deliver { .. } => {}
        }
    }

    fn publish_leadership(&mut self) {
        let leadership @ Leadership { role, term, leader } = self.replica.leadership();
        tracing::info!(replica = self.context.name, ?role, %term, ?leader, "role changed");
        self.summary.send_modify(|summary| {
            summary.set_leadership(leadership);
            if leader.is_some() && leader != self.last_leader {
                let now = SystemClock.now();
                summary.previous_leader_silence = now.since(self.leader_heard_at);
                self.last_leader = leader;
                self.leader_heard_at = now;
            }
        });
    }

    fn write(&self, write: Write) {
        self.writer.push(write, self.replica.has_long_syncs());
    }

    fn send(&self, to: MemberId, message: Message) {
        if let Some(address) = self.addresses.get(&to).or_else(|| self.unknown_senders.get(&to)) {
            let mut message = self.encode(message);
            self.replica.fitness_report().add_to(&mut message);
            self.context.peers.send(address, message);
        }
    }

    fn send_snapshot(&self, to: MemberId, message: Message) {
        let Some(address) = self.addresses.get(&to).cloned() else {
            self.inbox.push(Mail::Input(Input::SnapshotSent(to, false)));
            return;
        };
        snapshots::send(self.context.clone(), self.inbox.clone(), to, address, self.encode(message));
    }

    /// A connection between nodes serves all partitions, so each message names its own.
    fn encode(&self, message: Message) -> synod_proto::peer::v1::Message {
        let mut encoded = wire::message_to_wire(message);
        encoded.group = self.context.group;
        encoded.partition = self.context.partition;
        encoded
    }

    /// Updates the metrics after a step.
    fn measure(&mut self, begin: Monotonic, volume: Option<Volume>) {
        let metrics = &self.context.metrics;
        let now = SystemClock.now();
        metrics.step_finished(now.since(begin));
        if let Some(request) = self.slow.step_finished(now) {
            let caller = self.clients.get(&request.client).and_then(|(_, origin)| origin.user.as_ref());
            request.log(&self.context.name, &self.accounts, caller);
        }
        metrics.observe(&self.replica, self.clients.len());
        let applied = self.replica.machine().applied().log_index;
        while let Some((_, arrived)) = self.unapplied.pop_front_if(|(index, _)| *index <= applied) {
            metrics.committed(now.since(arrived));
        }
        if now >= self.next_count {
            self.next_count = now + COUNT_INTERVAL;
            self.count(now, volume);
        }
    }

    /// Updates the figures that are too expensive for each step.
    fn count(&mut self, now: Monotonic, volume: Option<Volume>) {
        let metrics = &self.context.metrics;
        let status = self.replica.status();
        let message_limit = synod_primitives::message_limit(self.replica.machine().store());
        let shared_bytes = status.state_bytes + self.replica.neighbor_state_bytes();
        metrics.observe_counts(&status, shared_bytes, message_limit.ok().flatten());
        let application_limit = synod_primitives::application_limit(self.replica.machine().store());
        metrics.application_limit(application_limit.unwrap_or(0));
        let spare_bytes = match volume {
            Some(volume) => volume.free_bytes.saturating_sub(volume.reserve_bytes),
            None => u64::MAX,
        };
        self.backups.measure(&mut self.replica, spare_bytes);
        let requests = std::mem::take(&mut self.requests) as f64;
        self.summary.send_if_modified(|summary| {
            summary.volume = volume;
            summary.requests_per_second += (requests - summary.requests_per_second) * RATE_WEIGHT;
            // No task waits for these figures.
            false
        });
        if !self.has_failed {
            self.health.observe(&status, &self.replica, volume);
        }
        self.accounts.observe(&self.replica, now);
        self.context.buffers.set_state_bytes(&self.context.name, memory_share(self.replica.machine()));
        self.warn_of_pressure(&status, shared_bytes);
    }

    /// Logs a warning each time the state comes closer to its limit.
    fn warn_of_pressure(&mut self, Status { limits, state_bytes, .. }: &Status, shared_bytes: u64) {
        let pressure = StatePressure::of(shared_bytes, limits);
        let before = std::mem::replace(&mut self.state_pressure, pressure);
        if pressure > before
            && let Some(warning) = pressure.warning(limits)
        {
            tracing::warn!(
                replica = self.context.name,
                state_bytes,
                shared_bytes,
                "{warning}: {REDUCE_STATE}"
            );
        }
    }

    /// Records when entries arrived. They replace earlier entries with the same indexes.
    fn note_entries(&mut self, persist: &Persist) {
        if let (Some(first), Some(last)) = (persist.entries.first(), persist.entries.last()) {
            while self.unapplied.pop_back_if(|(index, _)| *index >= first.index).is_some() {}
            self.unapplied.push_back((last.index, SystemClock.now()));
        }
    }
}

/// Sets the role of a member. The stored description keeps the role with which the member was added.
pub(crate) fn with_current_role(member: Member, membership: &synod_protocol::Membership) -> Member {
    let id = MemberId(member.id);
    let is_learner = membership.learners.contains(&id) || membership.learners_next.contains(&id);
    let role = if is_learner { MemberRole::Learner } else { MemberRole::Voter };
    Member { role: role.into(), ..member }
}

/// The latest state that the driver has published.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Summary {
    pub(crate) leadership: Leadership,
    /// How many leaders the replica has had since it started.
    pub(crate) leader_changes: u64,
    /// The term of the last of them.
    led_term: Term,
    /// How long the previous leader had sent nothing when the replica learned of the current one.
    pub(crate) previous_leader_silence: Duration,
    pub(crate) members: Vec<Member>,
    pub(crate) unfit: Option<Unfit>,
    /// The partition is below the oldest level that this version serves. That lasts for as long as a node of 0.1.3 leads it.
    pub(crate) awaits_raise: bool,
    pub(crate) needs_repair: bool,
    /// The number of the epoch, or 0. Updated before the replies of a step are sent.
    pub(crate) epoch: u64,
    /// The space of the volume. Updated each second, without a notification.
    pub(crate) volume: Option<Volume>,
    /// The average rate of requests. Updated each second, without a notification.
    pub(crate) requests_per_second: f64,
    /// The reason why the replica has stopped, if it has.
    pub(crate) failed: Option<Error>,
}

impl Summary {
    fn at_start(replica: &Replica) -> Self {
        Self {
            unfit: replica.unfit(),
            awaits_raise: !replica.machine().is_served(),
            epoch: epoch(replica.machine().store()).unwrap_or(0),
            ..Self::default()
        }
    }

    pub(crate) fn leader(&self) -> Option<&Member> {
        self.members.iter().find(|member| Some(MemberId(member.id)) == self.leadership.leader)
    }

    /// The address of the leader, if it must serve the clients of this replica. An unfit leader has found no better replica.
    pub(crate) fn substitute(&self) -> Option<&str> {
        let can_serve = !self.awaits_raise && !self.unfit.is_some_and(Unfit::diverts_clients);
        if can_serve || self.leadership.role == Role::Leader {
            return None;
        }
        self.leader().map(|leader| leader.client_address.as_str())
    }

    /// Whether neither this replica nor a leader can serve a watch.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.leadership.leader.is_none() && matches!(self.unfit, Some(Unfit::CutOff | Unfit::HangingDisk))
    }

    /// Sets the role, the term and the leader.
    pub(crate) fn set_leadership(&mut self, leadership: Leadership) {
        if leadership.leader.is_some() && leadership.term != self.led_term {
            self.leader_changes += 1;
            self.led_term = leadership.term;
        }
        self.leadership = leadership;
    }
}
