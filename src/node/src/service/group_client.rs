//! Requests of unary calls to the partitions of a group. Every replica accepts them, and the leader executes them.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use synod_proto::session::v1::{Reply, Request, reply, request};
use synod_proto::types::v1::Error as WireError;
use synod_protocol::Role;
use synod_types::{Error, ErrorCode};
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::Extensions;
use tonic::metadata::MetadataMap;

use crate::host::Host;
use crate::host::driver::Mail;
use crate::host::driver::Summary;
use crate::host::handle::Running;
use crate::memory::outbox::{OutboxReceiver, Outgoing, outbox};
use crate::net::tls::PeerIdentity;
use crate::service::access::Caller;
use crate::service::forward::Destination;
use crate::telemetry::audit::Source;

/// Timeout of calls without a `grpc-timeout` header.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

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

/// Sends the requests of one unary call to the partitions of a group.
#[derive(Clone)]
pub(crate) struct GroupClient {
    host: Arc<Host>,
    group: Arc<str>,
    caller: Caller,
    source: Option<Source>,
    deadline: Instant,
}

/// The location of the leader.
enum Route {
    Local,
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
        let deadline = Instant::now() + timeout_of(metadata).unwrap_or(DEFAULT_TIMEOUT);
        let (group, caller) = (host.resolve(group)?, Caller::of(extensions));
        let source = caller.source(extensions, host.config().audit);
        Ok(Self { host: host.clone(), group: group.into(), caller, source, deadline })
    }

    /// A client with the permissions of this node.
    ///
    /// # Errors
    /// Those of [`GroupClient::new`].
    pub(crate) fn of_node(host: &Arc<Host>, group: &str) -> Result<Self, Error> {
        let mut extensions = Extensions::new();
        extensions.insert(Caller::Connection(PeerIdentity::Unchecked));
        Self::new(host, group, &MetadataMap::new(), &extensions)
    }

    /// A client for the same group with the deadline and the caller of another call.
    ///
    /// # Errors
    /// [`ErrorCode::Unavailable`] during a shutdown.
    pub(crate) fn for_call(&self, metadata: &MetadataMap, extensions: &Extensions) -> Result<Self, Error> {
        self.host.drain.admit_call()?;
        let deadline = Instant::now() + timeout_of(metadata).unwrap_or(DEFAULT_TIMEOUT);
        let caller = Caller::of(extensions);
        let source = caller.source(extensions, self.host.config().audit);
        Ok(Self { host: self.host.clone(), group: self.group.clone(), caller, source, deadline })
    }

    /// The full name of the group.
    pub(crate) fn group(&self) -> &str {
        &self.group
    }

    /// The node that received the call.
    pub(crate) const fn host(&self) -> &Arc<Host> {
        &self.host
    }

    /// The time at which the call fails.
    pub(crate) const fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Waits until the grant of the caller has expired, and returns the reason for ending its stream.
    pub(crate) fn expired(&self) -> impl Future<Output = Error> + Send + use<> {
        self.caller.expired()
    }

    /// The same client with a new deadline, for cleaning up after the caller is gone.
    pub(crate) fn with_new_deadline(&self) -> Self {
        Self { deadline: Instant::now() + DEFAULT_TIMEOUT, ..self.clone() }
    }

    /// Sends a request to the leader of a partition and returns its only response. Retries until the deadline.
    pub(crate) async fn call(
        &self,
        partition: u32,
        body: request::Body,
        retry: Retry,
    ) -> Result<Reply, WireError> {
        self.caller.check(&self.group, partition)?;
        let running = self.host.running(&self.group, partition).map_err(WireError::from)?;
        let mut summary = running.summary();
        let (mut hint, mut is_uncertain) = (None, false);
        loop {
            summary.mark_unchanged();
            let error = match self.try_once(&running, partition, body.clone(), hint.take()).await {
                Ok(Reply { body: Some(reply::Body::Error(error)), .. }) => error,
                Ok(reply) => return Ok(reply),
                Err(error) => error.into(),
            };
            is_uncertain |= error.may_have_happened && matches!(body, request::Body::Propose(_));
            // A stopped replica does not learn about new leaders: the caller must use another node.
            let is_over = running.is_gone() || Instant::now() + RETRY_DELAY >= self.deadline;
            if is_over || !can_retry(&error, retry) {
                // Only a result from the log counts for all attempts.
                let may_have_happened = error.may_have_happened || (is_uncertain && !error.is_final);
                return Err(WireError { may_have_happened, ..error });
            }
            hint = error.leader.map(|leader| leader.client_address).filter(|address| !address.is_empty());
            // Retry after a new leader is known or after the delay.
            let _ = timeout(RETRY_DELAY, summary.changed()).await;
        }
    }

    /// Sends the request once, to the leader that the last response named (`hint`) or that the local replica knows.
    async fn try_once(
        &self,
        running: &Arc<Running>,
        partition: u32,
        body: request::Body,
        hint: Option<String>,
    ) -> Result<Reply, Error> {
        let route = hint.map_or_else(|| route(&running.summary()), Route::Remote);
        let answer = async {
            match route {
                Route::Local => self.begin(running.clone(), body)?.answer().await,
                Route::Remote(address) => {
                    let grant = self.caller.signed_grant();
                    let destination = Destination { address, group: self.group.clone(), partition, grant };
                    self.host.forwarder.forward(destination, body).await
                }
                Route::Unknown => {
                    Err(Error::new(ErrorCode::NotLeader, "no leader known: an election might be in progress"))
                }
            }
        };
        timeout_at(self.deadline, answer).await.unwrap_or_else(|_| Err(no_answer()))
    }

    /// Sends a request to the replica on this node and returns its only response.
    pub(crate) async fn call_here(&self, partition: u32, body: request::Body) -> Result<Reply, WireError> {
        let call = self.stream(partition, body)?;
        let answered = timeout_at(self.deadline, call.answer()).await;
        Ok(answered.unwrap_or_else(|_| Err(no_answer()))?)
    }

    /// Starts a request with many responses, which the local replica serves: a watch or a scan.
    ///
    /// # Errors
    /// If no replica of the partition is running on this node, or its queue is full.
    pub(crate) fn stream(&self, partition: u32, body: request::Body) -> Result<Call, Error> {
        self.caller.check(&self.group, partition)?;
        self.begin(self.host.running(&self.group, partition)?, body)
    }

    /// Starts a request to a replica on this node.
    fn begin(&self, running: Arc<Running>, body: request::Body) -> Result<Call, Error> {
        let client = self.host.next_client();
        let (sender, receiver) = outbox();
        running.send(Mail::Connect(client, sender, self.source.clone()));
        self.caller.introduce(client, &running);
        let call = Call { running, client, receiver, expired: Box::pin(self.caller.expired()) };
        call.running.send_requests(client, vec![Request { tag: 1, body: Some(body) }])?;
        Ok(call)
    }
}

fn route(summary: &watch::Receiver<Summary>) -> Route {
    let summary = summary.borrow();
    if summary.leadership.role == Role::Leader {
        return Route::Local;
    }
    let leader = summary.leadership.leader.map_or(0, |leader| leader.get());
    let address = summary.members.iter().find(|member| member.id == leader);
    address.map_or(Route::Unknown, |leader| Route::Remote(leader.client_address.clone()))
}

fn can_retry(error: &WireError, retry: Retry) -> bool {
    let passes = [ErrorCode::NotLeader, ErrorCode::Unavailable].contains(&ErrorCode::from_number(error.code));
    passes && (retry == Retry::Always || !error.may_have_happened)
}

fn no_answer() -> Error {
    Error::ambiguous(ErrorCode::Timeout, "timeout: the request might still be executed")
}

/// The timeout of a call from the header `grpc-timeout`: a number of at most 8 digits and a unit.
fn timeout_of(metadata: &MetadataMap) -> Option<Duration> {
    let text = metadata.get("grpc-timeout")?.to_str().ok()?;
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

/// A request to a replica on this node. Dropping it cancels the request if possible.
pub(crate) struct Call {
    running: Arc<Running>,
    client: u64,
    receiver: OutboxReceiver,
    /// Completes when the grant of the caller expires.
    expired: Pin<Box<dyn Future<Output = Error> + Send>>,
}

impl Call {
    async fn answer(mut self) -> Result<Reply, Error> {
        let mut outgoing = self.next().await?;
        outgoing
            .replies
            .pop()
            .ok_or_else(|| Error::new(ErrorCode::Internal, "the replica sent an empty response"))
    }

    /// The next responses and events. Reports the events as sent.
    pub(crate) async fn next(&mut self) -> Result<Outgoing, Error> {
        let outgoing = tokio::select! {
            outgoing = self.receiver.take() => outgoing,
            error = &mut self.expired => return Err(error),
        };
        let outgoing = outgoing.ok_or_else(|| {
            Error::ambiguous(ErrorCode::Unavailable, "the replica on this node has stopped")
        })?;
        let events = outgoing.deliveries.iter().flat_map(|delivery| &delivery.events);
        let bytes: usize = events.map(|event| event.len()).sum();
        if bytes > 0 {
            self.running.send(Mail::Input(synod_replica::Input::EventsSent(self.client, bytes)));
        }
        Ok(outgoing)
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.running.send(Mail::Disconnect(self.client));
    }
}
