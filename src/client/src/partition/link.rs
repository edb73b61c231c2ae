//! The task that owns one stream to a partition and moves it when the leader changes.
//!
//! It owns a [`Pipeline`] and performs its I/O. Callers only put commands into its queue.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, OptionFuture};
use synod_proto::session::v1::ServerFrame;
use synod_proto::types::v1::LeaderHint;
use synod_types::{ErrorCode, Monotonic};
use tokio::sync::{mpsc, oneshot, watch};

use super::leader_poll::{FIRST_QUESTION, LeaderPoll};
use super::pipeline::{Answer, Pipeline, Request, RequestId, Settings, WatchItem, WatchRequest, Work};
use super::route::{Route, Target};
use super::stream::{ReplicaStream, StreamIdentity};
use crate::clock;
use crate::connection::credential_files::RELOAD_INTERVAL;
use crate::connection::grants::Grants;
use crate::connection::pool::Connections;
use crate::connection::resolver::{PartitionTopology, Topology};
use crate::connection::runtime::Runtime;
use crate::connection::trust::Trust;
use crate::error::{Error, Result};
use crate::handle::spans::TraceIdOf;
use crate::health::{Fault, Health};
use crate::partition::timer::Timer;

/// Maximum number of commands taken from the queue at once.
const INBOX: usize = 1_024;

/// How long a closed link tries to complete its pending requests.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum number of undelivered items per watch. If a subscriber is slower than that, it must watch again from its
/// position.
const WATCH_ITEMS: usize = 64;

/// Time between two attempts with a certificate that a node has rejected.
const REJECTED_WAIT: Duration = Duration::from_millis(500);

/// A command for the task.
enum Command {
    Submit(Request),
    Abandon(RequestId),
    Watch(WatchRequest),
    CancelWatch(RequestId),
    Close(oneshot::Sender<()>),
}

/// What a link needs from its client and group.
#[derive(Clone, Debug)]
pub(crate) struct LinkContext {
    pub(crate) identity: StreamIdentity,
    pub(crate) connections: Arc<Connections>,
    pub(crate) topology: watch::Receiver<Arc<Topology>>,
    /// Set while the resolver reports another number of partitions.
    pub(crate) outdated: watch::Receiver<Option<Error>>,
    pub(crate) grants: Grants,
    /// The greatest command index seen in a response or event of the partition.
    pub(crate) seen: Arc<AtomicU64>,
    pub(crate) leader: LastLeader,
    /// Has a fault for each partition whose leader the client cannot reach.
    pub(crate) connectivity: Health,
    pub(crate) trace_id_of: Option<TraceIdOf>,
}

/// The address at which the leader was last found.
#[derive(Clone, Debug, Default)]
pub(crate) struct LastLeader(Arc<Mutex<Option<String>>>);

impl LastLeader {
    pub(crate) fn get(&self) -> Option<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn set(&self, address: &str) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if known.as_deref() != Some(address) {
            *known = Some(address.to_owned());
        }
    }
}

/// The queue of a link. After the queue is dropped, the link completes its pending requests and closes its session.
#[derive(Debug)]
pub(crate) struct Link {
    commands: mpsc::UnboundedSender<Command>,
    runtime: Runtime,
    last_id: AtomicU64,
    trace_id_of: Option<TraceIdOf>,
}

impl Link {
    /// Starts the task on the runtime of the client. It connects on first use.
    pub(crate) fn start(target: Target, settings: Settings, context: LinkContext) -> Self {
        let (commands, queue) = mpsc::unbounded_channel();
        let runtime = context.connections.runtime().clone();
        let trace_id_of = context.trace_id_of;
        let driver = Driver {
            pipeline: Pipeline::new(settings, context.seen.clone(), clock::random()),
            route: Route::new(target, clock::random()),
            context,
            connection: Connection::Idle { until: Monotonic::default() },
            poll: None,
            new_grant: None,
            closing: Vec::new(),
            closes_at: None,
            outage: None,
            trust: Trust::plain_text(),
            rejected_since: None,
        };
        runtime.spawn(driver.run(queue));
        Self { commands, runtime, last_id: AtomicU64::new(0), trace_id_of }
    }

    /// Executes a request and returns its response. Dropping the future abandons the request: if it was not sent yet,
    /// it never will be; if it was sent, it is not sent again.
    pub(crate) async fn execute(&self, work: Work, deadline: Monotonic) -> Result<Answer> {
        let (answer, answered) = oneshot::channel();
        let id = self.next_id();
        let mut abandon = Abandon { commands: Some(&self.commands), id };
        let request =
            Request { id, work, deadline: Some(deadline), answer: Some(answer), trace_id: self.trace_id() };
        self.send(Command::Submit(request))?;
        let answer = answered.await;
        // The pipeline has finished the request, so there is nothing to abandon.
        abandon.commands = None;
        match answer {
            Ok(answer) => answer,
            // The task was dropped with its runtime, possibly after it had sent the request.
            Err(_) => Err(self.runtime.why_ended().into_ambiguous()),
        }
    }

    /// The trace of the caller, which the server names in its log of slow requests.
    fn trace_id(&self) -> Option<Box<[u8; 16]>> {
        let trace_id_of = self.trace_id_of?;
        trace_id_of(&tracing::Span::current()).map(Box::new)
    }

    /// Executes a request in the background, and retries it for as long as its session is alive.
    pub(crate) fn execute_detached(&self, work: Work) {
        let request = Request { id: self.next_id(), work, deadline: None, answer: None, trace_id: None };
        // If the task has ended, so has the session.
        let _ = self.send(Command::Submit(request));
    }

    /// Starts a watch.
    ///
    /// # Errors
    /// Fails if the client is closed.
    pub(crate) fn watch(
        &self,
        watch: synod_proto::session::v1::Watch,
        needs_leader: bool,
    ) -> Result<WatchReceiver> {
        let (items, received) = mpsc::channel(WATCH_ITEMS);
        let id = self.next_id();
        self.send(Command::Watch(WatchRequest { id, watch, items, needs_leader }))?;
        Ok(WatchReceiver { commands: self.commands.clone(), id, items: received })
    }

    /// Completes pending requests and closes the session. Later requests fail.
    pub(crate) async fn close(&self) {
        let (closed, is_closed) = oneshot::channel();
        if self.send(Command::Close(closed)).is_ok() {
            // The sender is dropped if the runtime shuts down.
            let _ = is_closed.await;
        }
    }

    fn next_id(&self) -> RequestId {
        self.last_id.fetch_add(1, Ordering::Relaxed)
    }

    fn send(&self, command: Command) -> Result<()> {
        self.commands.send(command).map_err(|_| self.runtime.why_ended())
    }
}

/// Abandons a request when its caller stops waiting.
struct Abandon<'a> {
    commands: Option<&'a mpsc::UnboundedSender<Command>>,
    id: RequestId,
}

impl Drop for Abandon<'_> {
    fn drop(&mut self) {
        if let Some(commands) = self.commands {
            let _ = commands.send(Command::Abandon(self.id));
        }
    }
}

/// Receives the items of a watch. Dropping it ends the watch.
#[derive(Debug)]
pub(crate) struct WatchReceiver {
    commands: mpsc::UnboundedSender<Command>,
    id: RequestId,
    items: mpsc::Receiver<Result<WatchItem>>,
}

impl WatchReceiver {
    /// The next item, or `None` if the caller must watch again from its position. Cancel safe.
    pub(crate) async fn next(&mut self) -> Option<Result<WatchItem>> {
        self.items.recv().await
    }
}

impl Drop for WatchReceiver {
    fn drop(&mut self) {
        let _ = self.commands.send(Command::CancelWatch(self.id));
    }
}

/// The state of the connection.
enum Connection {
    /// Not connected. The next attempt starts at `until`.
    Idle {
        until: Monotonic,
    },
    Connecting {
        address: String,
        since: Monotonic,
        opening: BoxFuture<'static, Result<ReplicaStream>>,
    },
    Connected(ReplicaStream),
}

/// An event of the connection.
enum Event {
    Opened(Result<ReplicaStream>),
    /// A frame can be sent.
    Writable,
    Received(Result<ServerFrame>),
}

impl Connection {
    /// The next event. Cancel safe.
    async fn next(&mut self, wants_to_send: bool) -> Event {
        match self {
            Self::Idle { .. } => std::future::pending().await,
            Self::Connecting { opening, .. } => Event::Opened(opening.await),
            Self::Connected(stream) => {
                let outbound = stream.outbound.clone();
                tokio::select! {
                    // If this fails, `receive` fails as well.
                    Ok(_) = outbound.reserve(), if wants_to_send => Event::Writable,
                    frame = stream.receive() => Event::Received(frame),
                }
            }
        }
    }
}

/// The state of the task.
struct Driver {
    pipeline: Pipeline,
    route: Route,
    context: LinkContext,
    connection: Connection,
    /// Set while the replica has been silent for a while.
    poll: Option<LeaderPoll>,
    /// A grant to send on the open stream.
    new_grant: Option<Bytes>,
    /// Callers that wait until the link is closed.
    closing: Vec<oneshot::Sender<()>>,
    /// Set after a close: when the link ends, even with pending requests.
    closes_at: Option<Monotonic>,
    /// Set until the leader has responded again.
    outage: Option<Fault>,
    /// The certificates of the last attempt to connect.
    trust: Trust,
    /// Set while the nodes reject the certificate of the client.
    rejected_since: Option<Monotonic>,
}

impl Driver {
    async fn run(mut self, mut queue: mpsc::UnboundedReceiver<Command>) {
        let mut inbox = Vec::with_capacity(INBOX);
        let mut timer = Timer::new();
        let mut topology = self.context.topology.clone();
        let mut grants = self.context.grants.clone();
        let mut outdated = self.context.outdated.clone();
        loop {
            let now = clock::now();
            self.pipeline.tick(now);
            if self.is_done(now) {
                break;
            }
            self.maintain_connection(now);
            self.maintain_poll(now);
            timer.set(self.deadline(now));
            let wants_to_send = self.pipeline.wants_to_send(now) || self.new_grant.is_some();
            let is_open = self.closes_at.is_none();
            tokio::select! {
                taken = queue.recv_many(&mut inbox, INBOX), if is_open => {
                    // All senders are dropped, so no request can follow.
                    if taken == 0 {
                        self.close(now);
                    }
                    for command in inbox.drain(..) {
                        self.take(command);
                    }
                }
                event = self.connection.next(wants_to_send) => self.on_connection_event(event),
                Some(leader) = OptionFuture::from(self.poll.as_mut().map(LeaderPoll::next)) => self.on_leader(leader),
                Ok(()) = topology.changed() => self.on_topology(&topology.borrow_and_update().clone()),
                Ok(()) = outdated.changed() => {
                    if let Some(error) = &*outdated.borrow() {
                        self.pipeline.fail_all(error);
                    }
                }
                Some(grant) = grants.next() => self.new_grant = Some(grant),
                () = timer.fired() => {}
            }
        }
        // The closed pipeline rejects what is still in the queue. So these callers learn that nothing was sent.
        queue.close();
        while let Ok(command) = queue.try_recv() {
            self.take(command);
        }
        self.pipeline.give_up();
    }

    fn take(&mut self, command: Command) {
        match command {
            Command::Submit(request) => self.pipeline.submit(request),
            Command::Abandon(id) => self.pipeline.abandon(id),
            Command::Watch(request) => self.pipeline.watch(request),
            Command::CancelWatch(id) => self.pipeline.cancel_watch(id),
            Command::Close(closed) => {
                self.closing.push(closed);
                self.close(clock::now());
            }
        }
    }

    fn close(&mut self, now: Monotonic) {
        self.pipeline.close();
        self.closes_at.get_or_insert(now + CLOSE_TIMEOUT);
    }

    fn is_done(&self, now: Monotonic) -> bool {
        let Some(closes_at) = self.closes_at else { return false };
        self.pipeline.is_closed() || closes_at <= now
    }

    /// When the task must wake up, even without a command or a frame.
    fn deadline(&self, now: Monotonic) -> Option<Monotonic> {
        let retry = match &self.connection {
            Connection::Idle { until } if self.pipeline.needs_connection() => Some(*until),
            _ => None,
        };
        let poll = match self.silence() {
            Some((_, since)) if self.poll.is_none() => Some(since + FIRST_QUESTION),
            _ => None,
        };
        [self.pipeline.deadline(now), retry, poll, self.closes_at].into_iter().flatten().min()
    }

    /// The supposed leader that owes a response, and since when.
    fn silence(&self) -> Option<(&str, Monotonic)> {
        match &self.connection {
            _ if self.route.target() != Target::Leader => None,
            Connection::Idle { .. } => None,
            Connection::Connecting { address, since, .. } => Some((address, *since)),
            Connection::Connected(stream) => Some((&stream.address, self.pipeline.silent_since()?)),
        }
    }

    /// Asks the other replicas for the leader during a long silence. Each silence has a poll of its own.
    fn maintain_poll(&mut self, now: Monotonic) {
        match self.silence() {
            Some((silent, since)) if since + FIRST_QUESTION <= now => {
                let is_polling = matches!(&self.poll, Some(poll) if poll.since() == since);
                if !is_polling {
                    self.poll = Some(LeaderPoll::new(&self.context, silent, since));
                }
            }
            _ => self.poll = None,
        }
    }

    /// Leaves a silent replica if another one leads.
    fn on_leader(&mut self, leader: LeaderHint) {
        let Some((silent, _)) = self.silence() else { return };
        let silent = silent.to_owned();
        if self.route.is_replaced(&silent, leader) {
            let StreamIdentity { group, partition, .. } = &self.context.identity;
            tracing::info!(group, %partition, silent, "no response from the replica, moving to the leader");
            self.context.connections.forget(&silent);
            self.disconnect(Duration::ZERO, None);
        }
    }

    /// Connects if needed, and disconnects from a server that has stopped responding.
    fn maintain_connection(&mut self, now: Monotonic) {
        match &self.connection {
            Connection::Connected(_) if self.pipeline.is_stalled(now) => {
                self.connection_lost(Error::new(ErrorCode::Unavailable, "the replica stopped responding"));
            }
            Connection::Idle { until } if *until <= now && self.pipeline.needs_connection() => {
                self.connect(now)
            }
            _ => {}
        }
    }

    fn partition(&self) -> PartitionTopology {
        let topology = self.context.topology.borrow();
        topology.partition(self.context.identity.partition)
    }

    fn connect(&mut self, now: Monotonic) {
        let Some(address) = self.route.next(&self.partition()) else {
            // No replica is known yet.
            self.connection = Connection::Idle { until: now + self.route.failed("") };
            return;
        };
        let LinkContext { connections, identity, topology, grants, .. } = self.context.clone();
        let trust = topology.borrow().trust.clone();
        self.trust = trust.clone();
        let to = address.clone();
        let opening = async move { ReplicaStream::open(&connections, to, &trust, identity, grants).await };
        self.connection = Connection::Connecting { address, since: now, opening: opening.boxed() };
    }

    fn on_connection_event(&mut self, event: Event) {
        match event {
            Event::Opened(Ok(stream)) => {
                tracing::debug!(address = stream.address, "connected");
                self.connection = Connection::Connected(stream);
                self.rejected_since = None;
                self.pipeline.connected(clock::now());
            }
            Event::Opened(Err(error)) if error.has_other_partitions() => {
                self.pipeline.fail_all(&error);
                self.connection_lost(error);
            }
            Event::Opened(Err(error)) | Event::Received(Err(error)) => self.connection_lost(error),
            Event::Writable => self.send_frame(),
            Event::Received(Ok(frame)) => self.on_frame(frame),
        }
    }

    /// The frame is built only when the stream can take it, so it has all requests that have arrived in the meantime.
    fn send_frame(&mut self) {
        let Connection::Connected(stream) = &self.connection else { return };
        let mut frame = self.pipeline.next_frame(clock::now());
        if let Some(grant) = self.new_grant.take() {
            frame.get_or_insert_default().grant = grant;
        }
        if let Some(frame) = frame {
            // This is the only sender, and the stream has capacity. If the stream has ended, the next event reports that.
            let _ = stream.outbound.try_send(frame);
        }
    }

    fn on_frame(&mut self, frame: ServerFrame) {
        self.pipeline.receive(clock::now(), frame);
        self.follow_redirect();
        // Any replica can send a frame. The outage ends only when a leader has answered the search.
        if !self.pipeline.is_searching() && self.outage.take().is_some() {
            let StreamIdentity { group, partition, .. } = &self.context.identity;
            tracing::info!(group, %partition, "connection restored");
        }
    }

    /// Switches to the leader that the replica has named.
    fn follow_redirect(&mut self) {
        let Connection::Connected(stream) = &self.connection else { return };
        match self.pipeline.redirect() {
            None => {
                self.route.succeeded();
                if self.route.target() == Target::Leader {
                    self.context.leader.set(&stream.address);
                }
            }
            Some(redirect) => {
                let knows_leader = redirect.leader.is_some();
                let address = stream.address.clone();
                let wait = self.route.redirected(&address, redirect.leader);
                if !knows_leader {
                    self.begin_outage(&"the replica has no leader");
                }
                // Only a new connection lets a Service choose another node than one that is cut off.
                if !wait.is_zero() && self.partition().endpoints == [address.as_str()] {
                    self.context.connections.forget(&address);
                }
                self.disconnect(wait, None);
            }
        }
    }

    /// The connection failed or could not be established.
    fn connection_lost(&mut self, error: Error) {
        let address = match &self.connection {
            Connection::Connected(stream) => &stream.address,
            Connection::Connecting { address, .. } => address,
            Connection::Idle { .. } => return,
        };
        tracing::debug!(address, %error, "connection lost");
        self.context.connections.forget(address);
        let wait = self.route.failed(address);
        self.begin_outage(&error);
        if error.code() == ErrorCode::Unauthenticated && self.trust.certificate().is_some() {
            self.certificate_rejected(error);
        } else {
            self.disconnect(wait, Some(error));
        }
    }

    /// Requests fail after the next check for renewed files. The link keeps trying, for its session and its watches.
    fn certificate_rejected(&mut self, error: Error) {
        let now = clock::now();
        let is_renewed = self.context.topology.borrow().trust != self.trust;
        if is_renewed {
            return self.disconnect(Duration::ZERO, Some(error));
        }
        if self.rejected_since.is_none() {
            // With the other problems of credentials, which the command line shows.
            tracing::warn!(target: "synod_client::connection::credential_files", %error, "the certificate was rejected, will retry");
        }
        let rejected_since = *self.rejected_since.get_or_insert(now);
        self.disconnect(REJECTED_WAIT, Some(error.clone()));
        if now.since(rejected_since) > RELOAD_INTERVAL {
            self.pipeline.fail_awaited(&error);
        }
    }

    fn begin_outage(&mut self, error: &dyn std::fmt::Display) {
        if self.route.target() == Target::Leader && self.outage.is_none() && self.closes_at.is_none() {
            let StreamIdentity { group, partition, .. } = &self.context.identity;
            tracing::warn!(group, %partition, %error, "cannot reach the leader, will retry");
            self.outage = Some(self.context.connectivity.fault());
            self.pipeline.search();
        }
    }

    fn disconnect(&mut self, wait: Duration, problem: Option<Error>) {
        self.pipeline.disconnected(problem);
        self.connection = Connection::Idle { until: clock::now() + wait };
    }

    fn on_topology(&mut self, topology: &Topology) {
        let partition = topology.partition(self.context.identity.partition);
        // The new certificate can have another scope.
        if topology.trust.certificate() != self.trust.certificate() {
            if let Connection::Connected(stream) = &self.connection {
                self.route.set_leader_hint(Some(stream.address.clone()));
            }
            self.rejected_since = None;
            return self.disconnect(Duration::ZERO, None);
        }
        match &self.connection {
            Connection::Connected(stream) if self.route.is_outdated(&partition, &stream.address) => {
                self.disconnect(Duration::ZERO, None);
            }
            Connection::Idle { .. } if self.route.has_new_leader(&partition) => {
                self.connection = Connection::Idle { until: clock::now() };
            }
            _ => {}
        }
    }
}
