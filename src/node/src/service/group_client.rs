//! Requests of unary calls to the partitions of a group. Every node accepts them, and the leader executes them.
//!
//! A replica on this node knows the leader of its partition. For other partitions, the node asks the one that has answered last
//! time, then the [`partition_addresses`](crate::Config::partition_addresses), and follows their hints.

use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderName};
use futures::future::OptionFuture;
use synod_proto::session::v1::in_chosen_session::Request as InSession;
use synod_proto::session::v1::{InChosenSession, KeepAlive, Propose, Reply, Request, reply, request};
use synod_proto::types::v1::Error as WireError;
use synod_protocol::Role;
use synod_types::{Error, ErrorCode, Random as _, Reason};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::Extensions;
use tonic::metadata::MetadataMap;

use crate::clock::SystemRandom;
use crate::host::Host;
use crate::host::driver::{Mail, Summary};
use crate::host::handle::Running;
use crate::memory::outbox::{OutboxReceiver, Outgoing, outbox};
use crate::net::tls::Peer;
use crate::service::access::{Caller, ClientAccess, Name};
use crate::service::forward::{Destination, Opened};
use crate::service::leader_poll::until_polled;
use crate::service::patience::{request_patience, silence_of_lost_leader};
use crate::service::unfit::until_moved;
use crate::telemetry::audit::Source;
use crate::telemetry::trace_id::TraceId;

/// Timeout of calls without a `grpc-timeout` header.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// How many nodes a request asks at least for a partition that this node does not host. It selects them by chance.
const SEARCH_ATTEMPTS: u32 = 32;

/// How long a client with a session stream waits until this node has found the leader of such a partition.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(1);

/// Timeout of such calls if they are or wait for a large command.
const LONG_TIMEOUT: Duration = Duration::from_secs(300);

/// First and maximum delay before a request is sent again while a large command is in progress.
const IN_PROGRESS_DELAYS: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(200));

/// How long a leader that has handed over has to answer a request that cannot be repeated, after this node knows the new one.
const HAND_OVER_GRACE: Duration = Duration::from_secs(2);

/// Maximum delay before a retry. A new leader ends the delay early.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Whether a request can be sent again after an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Retry {
    /// Always: the request is idempotent.
    Always,
    /// Only if it was certainly not executed.
    IfNotExecuted,
}

/// The timeout of a call in a batch, in the extensions of its request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeout(pub(crate) Duration);

/// Sends the requests of one unary call to the partitions of a group.
#[derive(Clone)]
pub(crate) struct GroupClient {
    host: Arc<Host>,
    group: Arc<str>,
    caller: Caller,
    address: Option<IpAddr>,
    source: Option<Source>,
    trace_id: Option<TraceId>,
    deadline: Instant,
    /// Whether the caller has set the deadline.
    has_own_deadline: bool,
    /// Whether requests can go to the partitions that this node does not host.
    leaves_node: bool,
}

/// The location of the leader.
enum Route {
    Local(Arc<Running>),
    Remote(String),
    Unknown,
}

impl GroupClient {
    /// A client for a group of which this node hosts a replica. The deadline and the caller are those of the call.
    ///
    /// # Errors
    /// [`ErrorCode::Unavailable`] during a shutdown, [`ErrorCode::NotFound`] if the group is not on this node,
    /// [`ErrorCode::Invalid`] if the name is ambiguous.
    pub(crate) fn new(
        host: &Arc<Host>,
        group: &str,
        metadata: &MetadataMap,
        extensions: &Extensions,
    ) -> Result<Self, Error> {
        host.drain.admit_call()?;
        Self::of_call(host, host.resolve_for_client(group)?.into(), metadata, extensions)
    }

    fn of_call(
        host: &Arc<Host>,
        group: Arc<str>,
        metadata: &MetadataMap,
        extensions: &Extensions,
    ) -> Result<Self, Error> {
        let timeout = extensions.get().map(|Timeout(timeout)| *timeout).or_else(|| timeout_of(metadata));
        let deadline = Instant::now() + timeout.unwrap_or(DEFAULT_TIMEOUT);
        let caller = Caller::of(extensions);
        let config = host.config();
        caller.check_revocations()?;
        let source = caller.source(extensions, config.audit);
        // Without a grant, another partition would see the certificate of this node, which allows nearly nothing there. In
        // a set, it allows everything, and this node checks the caller.
        let is_open = config.tls_dir.is_none() || config.client_access == ClientAccess::Open;
        let leaves_node = is_open || host.hosting().is_in_set || caller.user().is_some();
        Ok(Self {
            host: host.clone(),
            group,
            caller,
            address: Peer::address_of(extensions).map(|address| address.ip()),
            source,
            trace_id: TraceId::of_call(metadata, extensions),
            deadline,
            has_own_deadline: timeout.is_some(),
            leaves_node,
        })
    }

    /// A client with the permissions of this node.
    ///
    /// # Errors
    /// Those of [`GroupClient::new`].
    pub(crate) fn of_node(host: &Arc<Host>, group: &str) -> Result<Self, Error> {
        Self::of_caller(host, group, Caller::of_node())
    }

    /// A client with the permissions of a caller, for requests that are not part of its call.
    pub(super) fn of_caller(host: &Arc<Host>, group: &str, caller: Caller) -> Result<Self, Error> {
        let mut extensions = Extensions::new();
        extensions.insert(caller);
        Self::new(host, group, &MetadataMap::new(), &extensions)
    }

    /// A client for the same group with the deadline and the caller of another call.
    ///
    /// # Errors
    /// [`ErrorCode::Unavailable`] during a shutdown.
    pub(crate) fn for_call(&self, metadata: &MetadataMap, extensions: &Extensions) -> Result<Self, Error> {
        self.host.drain.admit_call()?;
        Self::of_call(&self.host, self.group.clone(), metadata, extensions)
    }

    /// The same client for requests that the certificate of this node allows on all partitions.
    pub(crate) fn leaving_node(self) -> Self {
        Self { leaves_node: true, ..self }
    }

    /// The replica of a partition on this node, or `None` if requests go to other nodes.
    ///
    /// # Errors
    /// [`ErrorCode::WrongPartition`] if they cannot, and [`ErrorCode::Unavailable`] if the replica, or every one of the
    /// group, is not running.
    pub(crate) fn locate(&self, partition: u32) -> Result<Option<Arc<Running>>, Error> {
        let error = match self.host.running(&self.group, partition) {
            Err(error) if error.code() == ErrorCode::WrongPartition => error,
            // It arrives, has left or has failed.
            Err(error) if self.searches() => error,
            running => return running.map(Some),
        };
        let exists = partition < self.host.placement(&self.group)?.partitions();
        if !exists || self.host.partition_addresses().is_empty() {
            return Err(error);
        }
        if self.leaves_node { Ok(None) } else { Err(error.context("only calls with a grant are forwarded")) }
    }

    /// Whether a partition can be on other nodes, even if this one has a replica of it.
    fn searches(&self) -> bool {
        self.host.hosting().is_in_set && !self.host.partition_addresses().is_empty()
    }

    /// The full name of the group.
    pub(crate) fn group(&self) -> &str {
        &self.group
    }

    /// The node that received the call.
    pub(crate) const fn host(&self) -> &Arc<Host> {
        &self.host
    }

    /// The sender of the call.
    pub(super) const fn caller(&self) -> &Caller {
        &self.caller
    }

    /// The time at which the call fails.
    pub(crate) const fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Waits until the grant of the caller has expired, and returns the reason for ending its stream.
    pub(crate) fn expired(&self) -> impl Future<Output = Error> + Send + use<> {
        self.caller.expired()
    }

    /// The same client with streams that outlast the grant of the caller for a moment.
    pub(crate) fn for_cleanup(&self) -> Self {
        Self { caller: self.caller.for_cleanup(), ..self.clone() }
    }

    /// The same client for a caller with another name.
    pub(super) fn with_name(&self, name: Name) -> Self {
        let mut client = self.clone();
        client.caller.rename(name);
        client
    }

    /// The same client with a new deadline, for cleaning up after the caller is gone.
    pub(crate) fn with_new_deadline(&self) -> Self {
        Self { deadline: Instant::now() + DEFAULT_TIMEOUT, has_own_deadline: false, ..self.clone() }
    }

    /// The same client with more time, unless the caller has set the deadline.
    pub(crate) fn for_long_request(&self) -> Self {
        let deadline = if self.has_own_deadline { self.deadline } else { Instant::now() + LONG_TIMEOUT };
        Self { deadline, has_own_deadline: true, ..self.clone() }
    }

    /// Sends a request to the leader of a partition and returns its only response. Retries until the deadline, unless this node
    /// cannot reach a leader for a while.
    pub(crate) async fn call(
        &self,
        partition: u32,
        body: request::Body,
        retry: Retry,
    ) -> Result<Reply, WireError> {
        self.call_by_ref(partition, &body, retry).await
    }

    /// As [`GroupClient::call`], with a future that is cheaper to create.
    pub(crate) async fn call_by_ref(
        &self,
        partition: u32,
        body: &request::Body,
        retry: Retry,
    ) -> Result<Reply, WireError> {
        match self.call_leader(partition, body, retry).await {
            Err(error) if is_in_progress(&error, retry) => {
                let client = self.for_long_request();
                Box::pin(client.repeat(error, retry, || client.call_leader(partition, body, retry))).await
            }
            answered => answered,
        }
    }

    /// Sends a request again until the large command that has caused an error is complete, or until the deadline.
    async fn repeat<F: Future<Output = Result<Reply, WireError>>>(
        &self,
        mut error: WireError,
        retry: Retry,
        send: impl Fn() -> F,
    ) -> Result<Reply, WireError> {
        let mut delay = IN_PROGRESS_DELAYS.0;
        while is_in_progress(&error, retry) && Instant::now() + delay < self.deadline {
            sleep(delay).await;
            delay = (2 * delay).min(IN_PROGRESS_DELAYS.1);
            match send().await {
                Ok(reply) => return Ok(reply),
                Err(next) => error = after_attempts(next, error.may_have_happened),
            }
        }
        Err(error)
    }

    async fn call_leader(
        &self,
        partition: u32,
        body: &request::Body,
        retry: Retry,
    ) -> Result<Reply, WireError> {
        self.caller.check(&self.group, partition)?;
        let mut running = self.locate(partition)?;
        let mut summary = running.as_ref().map(|running| running.summary());
        // The leader that the last error has named.
        let mut hint = None;
        // Whether an earlier attempt might have been executed.
        let mut is_uncertain = false;
        let mut give_up_at = None;
        for attempt in 0.. {
            summary.iter_mut().for_each(watch::Receiver::mark_unchanged);
            let route = match (hint.take(), &running) {
                (Some(address), _) => Route::Remote(address),
                (None, Some(running)) => match route(running) {
                    // A replica does not learn that it was removed.
                    Route::Unknown if attempt > 0 && self.searches() => {
                        Route::Remote(self.address_of(partition, attempt))
                    }
                    route => route,
                },
                (None, None) => Route::Remote(self.address_of(partition, attempt)),
            };
            // Only the leader answers with anything but a retryable error.
            let learns = match (&route, &running) {
                (Route::Remote(address), None) if attempt > 0 => {
                    Some(self.destination(address.clone(), partition))
                }
                _ => None,
            };
            let error = match self.try_once(route, partition, body, summary.as_mut(), retry).await {
                Ok(Reply { body: Some(reply::Body::Error(error)), .. }) if is_about_route(&error) => error,
                Ok(reply) => {
                    if let Some(leader) = learns {
                        self.host.forwarder.note_leader(leader);
                    }
                    let Some(reply::Body::Error(mut error)) = reply.body else { return Ok(reply) };
                    // Without a session, the result says nothing about earlier attempts.
                    error.is_final &= !is_uncertain
                        || !matches!(body, request::Body::Propose(Propose { session_id: 0, .. }));
                    return Err(after_attempts(error, is_uncertain));
                }
                Err(error) => error.into(),
            };
            is_uncertain |= error.may_have_happened && is_write(body);
            // A stopped replica does not learn about new leaders: the caller must use another node.
            let mut is_gone = running.as_ref().is_some_and(|running| running.is_gone());
            if is_gone && self.searches() && !self.host.drain.has_started() {
                running = None;
                summary = None;
                is_gone = false;
            }
            let can_retry = is_about_route(&error) && (retry == Retry::Always || !error.may_have_happened);
            let now = Instant::now();
            let patience = request_patience(self.host.config());
            let is_cut_off = now >= *give_up_at.get_or_insert(now + patience)
                && (running.is_some() || attempt >= SEARCH_ATTEMPTS);
            if is_gone || is_cut_off || !can_retry || now + RETRY_DELAY >= self.deadline {
                return Err(after_attempts(error, is_uncertain));
            }
            hint = error.leader.map(|leader| leader.client_address).filter(|address| !address.is_empty());
            match (&mut summary, learns) {
                // Retry after a new leader is known or after the delay.
                (Some(summary), _) => drop(timeout(RETRY_DELAY, summary.changed()).await),
                (None, None) if hint.is_some() => {}
                (None, asked) => {
                    if let Some(asked) = &asked
                        && hint.is_none()
                    {
                        self.host.forwarder.disconnect(asked);
                    }
                    sleep(RETRY_DELAY * attempt.min(5)).await;
                }
            }
        }
        Err(no_answer().into())
    }

    /// The last known leader of a partition that this node does not host.
    pub(crate) fn remote_leader(&self, partition: u32) -> Option<String> {
        self.host.forwarder.leader(&self.group, partition)
    }

    /// The address of the leader of a partition. If this node does not host it, this asks the leader.
    pub(super) async fn find_leader(&self, partition: u32) -> Option<String> {
        if let Ok(Some(running)) = self.locate(partition) {
            return running.summary().borrow().leader().map(|leader| leader.client_address.clone());
        }
        let client =
            Self { deadline: Instant::now() + SEARCH_TIMEOUT, has_own_deadline: true, ..self.clone() };
        // Only a leader knows that there is no session 0.
        let body = request::Body::KeepAlive(KeepAlive { session_id: 0 });
        let error = client.call(partition, body, Retry::Always).await.err()?;
        (error.code == ErrorCode::SessionNotFound.number()).then(|| self.address_of(partition, 0))
    }

    /// The node to ask for a partition that this node does not host, if there is no hint.
    fn address_of(&self, partition: u32, attempt: u32) -> String {
        let known = (attempt == 0).then(|| self.remote_leader(partition)).flatten();
        known.unwrap_or_else(|| {
            // By chance, because failed hints can take every other attempt.
            let addresses = self.host.partition_addresses();
            let index =
                if attempt < 2 { 0 } else { SystemRandom.next_u64() as usize % addresses.len().max(1) };
            addresses.get(index).map(|template| address_in(template, partition)).unwrap_or_default()
        })
    }

    pub(super) fn destination(&self, address: String, partition: u32) -> Destination {
        Destination { address, group: self.group.clone(), partition, sender: self.caller.forwarded() }
    }

    /// Sends the request once. Stops waiting for another node when `summary`, or without it a poll, shows a new leader.
    async fn try_once(
        &self,
        route: Route,
        partition: u32,
        body: &request::Body,
        summary: Option<&mut watch::Receiver<Summary>>,
        retry: Retry,
    ) -> Result<Reply, Error> {
        // Pinned here, so that the timeout does not copy it.
        let answer = pin!(async move {
            match route {
                Route::Local(running) => self.ask(running, body).await,
                Route::Remote(address) => {
                    let polled = summary
                        .is_none()
                        .then(|| Box::pin(until_polled(self, address.clone(), partition, retry)));
                    let replaced = until_replaced(summary, retry, silence_of_lost_leader(self.host.config()));
                    let is_read = matches!(body, request::Body::Query(_));
                    let destination = self.destination(address, partition);
                    let no_response = || {
                        let message = "no response from the previous leader";
                        Error::new(ErrorCode::Unavailable, message).with_ambiguity(!is_read)
                    };
                    tokio::select! {
                        biased;
                        answer = self.host.forwarder.forward(destination, body.clone(), self.trace_id, self.address) => answer,
                        () = replaced => Err(no_response()),
                        Some(leader) = OptionFuture::from(polled) => {
                            let error = WireError { leader: Some(leader), ..no_response().into() };
                            Ok(Reply { body: Some(reply::Body::Error(error)), ..Reply::default() })
                        }
                    }
                }
                Route::Unknown => {
                    Err(Error::new(ErrorCode::NotLeader, "no leader known: an election might be in progress"))
                }
            }
        });
        timeout_at(self.deadline, answer).await.unwrap_or_else(|_| Err(no_answer()))
    }

    /// Sends a sequential read to the replica on this node, or to its substitute, and returns the response.
    pub(crate) async fn call_here(&self, partition: u32, body: request::Body) -> Result<Reply, WireError> {
        match self.try_here(partition, &body).await {
            Err(error) if is_in_progress(&error, Retry::Always) => {
                let client = self.for_long_request();
                let body = &body;
                Box::pin(client.repeat(error, Retry::Always, || client.try_here(partition, body))).await
            }
            answered => answered,
        }
    }

    async fn try_here(&self, partition: u32, body: &request::Body) -> Result<Reply, WireError> {
        self.caller.check(&self.group, partition)?;
        let running = self.host.running(&self.group, partition)?;
        let mut body = body.clone();
        if let request::Body::Query(query) = &mut body {
            query.seen_index = query.seen_index.max(running.read_index.load(Ordering::Relaxed));
        }
        let local = tokio::select! {
            biased;
            () = until_moved(running.summary(), None) => None,
            answer = timeout_at(self.deadline, self.ask(running.clone(), &body)) => Some(answer),
        };
        let answer = match local {
            Some(answer) => answer.unwrap_or_else(|_| Err(no_answer()))?,
            None => Box::pin(self.call_leader(partition, &body, Retry::Always)).await?,
        };
        running.read_index.fetch_max(answer.index, Ordering::Relaxed);
        match answer {
            Reply { body: Some(reply::Body::Error(error)), .. } => Err(error),
            reply => Ok(reply),
        }
    }

    /// Starts a request with many responses: a watch or a scan. The replica on this node or its substitute serves it, or else
    /// the one that has answered the last [call](Self::call).
    ///
    /// # Errors
    /// If that replica is not running or not reachable, or its queue is full.
    pub(crate) async fn stream(&self, partition: u32, body: request::Body) -> Result<Call, Error> {
        self.caller.check(&self.group, partition)?;
        let running = self.locate(partition)?;
        let summary = running.as_ref().map(|running| running.summary());
        let substitute = running.as_ref().and_then(|running| running.substitute());
        let replica = if let Some(running) = running.filter(|_| substitute.is_none()) {
            Replica::Local(self.begin(running, body)?)
        } else {
            let address = substitute.clone().unwrap_or_else(|| self.address_of(partition, 0));
            let destination = self.destination(address, partition);
            Replica::Remote(Box::new(Box::pin(self.host.forwarder.begin(&destination, body)).await?))
        };
        Ok(Call { replica, summary, substitute, expired: Box::pin(self.caller.expired()) })
    }

    /// As [`GroupClient::stream`], always on the replica on this node.
    pub(crate) fn stream_here(&self, partition: u32, body: request::Body) -> Result<Call, Error> {
        self.caller.check(&self.group, partition)?;
        Ok(self.staying(Replica::Local(self.begin(self.host.running(&self.group, partition)?, body)?)))
    }

    /// As [`GroupClient::stream`], always on another node that leads.
    pub(crate) async fn stream_on_leader(&self, partition: u32, body: request::Body) -> Result<Call, Error> {
        self.caller.check(&self.group, partition)?;
        let Route::Remote(address) = route(&self.host.running(&self.group, partition)?) else {
            return Err(Error::new(ErrorCode::Unavailable, "no other node leads"));
        };
        let opened = self.host.forwarder.begin(&self.destination(address, partition), body).await?;
        Ok(self.staying(Replica::Remote(Box::new(opened))))
    }

    /// A call that never moves to another replica.
    fn staying(&self, replica: Replica) -> Call {
        Call { replica, summary: None, substitute: None, expired: Box::pin(self.caller.expired()) }
    }

    /// Sends a request with one response to a replica on this node. As for a forwarded request, the grant can have expired a moment
    /// ago. Its expiry does not end the wait, because the replica still executes the request.
    async fn ask(&self, running: Arc<Running>, body: &request::Body) -> Result<Reply, Error> {
        self.caller.check_cleanup_time()?;
        let reply = self.begin(running, body.clone())?.next().await?.replies.pop();
        reply.ok_or_else(|| Error::new(ErrorCode::Internal, "the replica sent an empty response"))
    }

    /// Starts a request to a replica on this node.
    fn begin(&self, running: Arc<Running>, body: request::Body) -> Result<Local, Error> {
        let client = self.host.next_client();
        let (sender, receiver) = outbox();
        running.send(Mail::Connect(
            client,
            sender,
            self.caller.origin(self.address, None),
            self.source.clone(),
            self.caller.etcd_permission(),
        ));
        self.caller.introduce(client, &running);
        let local = Local { running, client, receiver };
        local.running.send_requests(client, vec![Request { tag: 1, body: Some(body) }])?;
        if let Some(trace_id) = self.trace_id {
            local.running.send(Mail::TraceIds(client, vec![(1, trace_id)]));
        }
        Ok(local)
    }
}

/// One of the [`partition_addresses`](crate::Config::partition_addresses), for a partition.
pub(super) fn address_in(template: &str, partition: u32) -> String {
    template.replace("{partition}", &partition.to_string())
}

fn route(running: &Arc<Running>) -> Route {
    let summary = running.current_summary();
    if summary.leadership.role == Role::Leader {
        return Route::Local(running.clone());
    }
    summary.leader().map_or(Route::Unknown, |leader| Route::Remote(leader.client_address.clone()))
}

/// Waits until the replica on this node knows another leader than when this was called. The previous one might hang.
fn until_replaced(
    summary: Option<&mut watch::Receiver<Summary>>,
    retry: Retry,
    silence: Duration,
) -> impl Future<Output = ()> {
    let known = summary.map(|summary| {
        let leader = summary.borrow().leadership.leader;
        (summary, leader)
    });
    async move {
        let Some((summary, Some(before))) = known else { return std::future::pending().await };
        let has_new_leader =
            |summary: &Summary| summary.leadership.leader.is_some_and(|leader| leader != before);
        if summary.wait_for(has_new_leader).await.is_err() {
            return std::future::pending().await;
        }
        if retry == Retry::IfNotExecuted && summary.borrow().previous_leader_silence < silence {
            sleep(HAND_OVER_GRACE).await;
        }
    }
}

/// Whether an error is about the way to the leader.
fn is_about_route(error: &WireError) -> bool {
    [ErrorCode::NotLeader, ErrorCode::Unavailable].contains(&ErrorCode::from_number(error.code))
        && error.reason != Reason::WriteInProgress.number()
}

/// Whether a request must be sent again after a large command.
fn is_in_progress(error: &WireError, retry: Retry) -> bool {
    error.reason == Reason::WriteInProgress.number() && (retry == Retry::Always || !error.may_have_happened)
}

const fn is_write(body: &request::Body) -> bool {
    matches!(
        body,
        request::Body::Propose(_)
            | request::Body::InChosenSession(InChosenSession { request: Some(InSession::Propose(_)), .. })
    )
}

/// The error of the last attempt, if an earlier one `is_uncertain`. Only a result from the log counts for all attempts.
pub(crate) fn after_attempts(error: WireError, is_uncertain: bool) -> WireError {
    WireError { may_have_happened: error.may_have_happened || (is_uncertain && !error.is_final), ..error }
}

fn no_answer() -> Error {
    Error::ambiguous(ErrorCode::Timeout, "timeout: the request might still be executed")
}

/// The timeout of a call from the header `grpc-timeout`: a number of at most 8 digits and a unit.
pub(super) fn timeout_of(metadata: &MetadataMap) -> Option<Duration> {
    timeout_in(metadata.as_ref())
}

/// As [`timeout_of`], for an HTTP request.
pub(crate) fn timeout_in(headers: &HeaderMap) -> Option<Duration> {
    static NAME: HeaderName = HeaderName::from_static("grpc-timeout");
    let text = headers.get(&NAME)?.to_str().ok()?;
    let (number, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let number: u64 = number.parse().ok().filter(|_| number.len() <= 8)?;
    match unit {
        "H" => Some(Duration::from_secs(number * 3_600)),
        "M" => Some(Duration::from_secs(number * 60)),
        "S" => Some(Duration::from_secs(number)),
        "m" => Some(Duration::from_millis(number)),
        "u" => Some(Duration::from_micros(number)),
        "n" => Some(Duration::from_nanos(number)),
        _ => None,
    }
}

/// A request with many responses. Dropping it cancels the request if possible.
pub(crate) struct Call {
    replica: Replica,
    /// The state of the replica on this node, if there is one.
    summary: Option<watch::Receiver<Summary>>,
    /// The address of the leader, if it serves the call in place of that replica.
    substitute: Option<String>,
    /// Completes when the grant of the caller expires.
    expired: Pin<Box<dyn Future<Output = Error> + Send>>,
}

enum Replica {
    Local(Local),
    Remote(Box<Opened>),
}

/// The connection to a replica on this node.
struct Local {
    running: Arc<Running>,
    client: u64,
    receiver: OutboxReceiver,
}

impl Call {
    /// Waits until the call must start again, because the fitness of the replica on this node or its substitute has changed.
    pub(crate) fn moved(&self) -> impl Future<Output = ()> + Send + use<> {
        let (summary, substitute) = (self.summary.clone(), self.substitute.clone());
        async move {
            match summary {
                Some(summary) => until_moved(summary, substitute).await,
                None => std::future::pending().await,
            }
        }
    }

    /// Whether a substitute serves the call or should serve it, and the node is not cut off.
    pub(crate) fn can_move(&self) -> bool {
        self.summary.as_ref().is_some_and(|summary| {
            let is_running = summary.has_changed().is_ok();
            let summary = summary.borrow();
            is_running
                && !summary.is_cut_off()
                && (self.substitute.is_some() || summary.substitute().is_some())
        })
    }

    /// The next responses and events.
    pub(crate) async fn next(&mut self) -> Result<Outgoing, Error> {
        tokio::select! {
            outgoing = self.replica.next() => outgoing,
            error = &mut self.expired => Err(error),
        }
    }
}

impl Replica {
    async fn next(&mut self) -> Result<Outgoing, Error> {
        let opened = match self {
            Self::Local(local) => return local.next().await,
            Self::Remote(opened) => opened,
        };
        let frame = opened.answers.message().await.map_err(|status| WireError::from_status(&status))?;
        let frame =
            frame.ok_or_else(|| Error::ambiguous(ErrorCode::Unavailable, "the replica has stopped"))?;
        let mut outgoing = Outgoing::of_replies(frame.replies);
        outgoing.deliveries = frame.deliveries;
        Ok(outgoing)
    }
}

impl Local {
    /// Reports the events as sent.
    async fn next(&mut self) -> Result<Outgoing, Error> {
        let outgoing = self.receiver.take().await.ok_or_else(|| {
            Error::ambiguous(ErrorCode::Unavailable, "the replica on this node has stopped")
        })?;
        let bytes = outgoing.event_bytes();
        if bytes > 0 {
            self.running.send(Mail::Input(synod_replica::Input::EventsSent(self.client, bytes)));
        }
        Ok(outgoing)
    }
}

impl Drop for Local {
    fn drop(&mut self) {
        self.running.send(Mail::Disconnect(self.client));
    }
}
