//! Requests of unary calls to the partitions of a group. Every node accepts them, and the leader executes them.
//!
//! A replica on this node knows the leader of its partition. For other partitions, the node asks the one that has answered last
//! time, then the [`partition_addresses`](crate::Config::partition_addresses), and follows their hints.

mod leader;
mod replica;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderName};
use synod_types::{Error, ErrorCode};
use tokio::time::Instant;
use tonic::Extensions;
use tonic::metadata::MetadataMap;

pub(crate) use self::leader::{RETRY_DELAY, Retry, address_in, after_attempts};
pub(crate) use self::replica::Call;
use crate::host::Host;
use crate::host::handle::Running;
use crate::net::tls::Peer;
use crate::service::access::{Caller, ClientAccess, Name};
use crate::telemetry::audit::Source;
use crate::telemetry::trace_id::TraceId;

/// Timeout of calls without a `grpc-timeout` header.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout of such a call if it is or waits for a large command.
const LONG_TIMEOUT: Duration = Duration::from_secs(300);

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
