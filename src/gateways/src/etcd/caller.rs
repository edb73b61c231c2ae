//! The keyspace that the gateway serves, and one caller's access to it.

use std::borrow::Cow;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures::FutureExt as _;
use parking_lot::Mutex;
use prost::Message;
use synod_node::{Chunks, Primitive, Primitives};
use synod_proto::etcd::etcdserverpb::request_op::Request as KeyOperation;
use synod_proto::etcd::etcdserverpb::response_op::Response as Answer;
use synod_proto::etcd::etcdserverpb::{RequestOp, ResponseHeader, TxnRequest, TxnResponse};
use synod_proto::keyspace::v1::check_identity_request::Requirement;
use synod_proto::keyspace::v1::{
    CheckIdentityRequest, CheckIdentityResponse, Identity, TransactRequest, TransactResponse,
};
use synod_proto::primitive::v1::{command, query, scan};
use synod_types::{Error, ErrorCode, Index, PrimitiveKind};
use tonic::{Code, Request, Status};

use super::Settings;
use super::calls::Calls;
use super::errors::{awaiting_import, etcd, status};
use super::feed::Feed;
use super::identity::{self, Credentials, TokenKey, rare_header};
use super::life::Gate;
use super::snapshot::Snapshots;
use super::watch_memory::WatchMemory;

/// Maximum time that a local read waits for its replica. It must also work on a node that is cut off.
pub(super) const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// For a request that exceeds the limit by more than this, etcd returns the error of its transport.
const TRANSPORT_EXTRA_BYTES: u64 = 512 << 10;

/// The keyspace that a node serves.
pub(super) struct Gateway {
    pub(super) primitives: Primitives,
    pub(super) name: String,
    /// The port on which this node serves it.
    pub(super) port: u16,
    pub(super) settings: Settings,
    feed: Mutex<Weak<Feed>>,
    token_key: Arc<TokenKey>,
    pub(super) watch_memory: WatchMemory,
    pub(super) snapshots: Snapshots,
    shared: Arc<Shared>,
    pub(super) calls: Arc<Calls>,
}

/// What a gateway shares with its callers.
#[derive(Default)]
struct Shared {
    /// The keyspace with all permissions. It is set before the first caller exists.
    keyspace: OnceLock<Primitive>,
    gate: Gate,
    /// The highest index of the responses that this node has returned. A follower returns them before it applies them.
    returned: AtomicU64,
}

impl Gateway {
    pub(super) fn new(primitives: Primitives, name: String, port: u16) -> Self {
        Self {
            watch_memory: WatchMemory::new(primitives.buffers()),
            primitives,
            name,
            port,
            settings: Settings::default(),
            feed: Mutex::default(),
            token_key: Arc::default(),
            snapshots: Snapshots::default(),
            shared: Arc::default(),
            calls: Arc::default(),
        }
    }

    /// Replaces the default settings of a new gateway.
    pub(super) fn with_settings(self, settings: Settings) -> Self {
        let shared = Arc::new(Shared { gate: Gate::new(&settings), ..Shared::default() });
        Self { settings, shared, ..self }
    }

    pub(super) fn gate(&self) -> &Gate {
        &self.shared.gate
    }

    /// The keyspace, for requests of the gateway itself.
    pub(super) fn open(&self) -> Result<&Primitive, Error> {
        if let Some(keyspace) = self.shared.keyspace.get() {
            return Ok(keyspace);
        }
        let opened = self.primitives.open(PrimitiveKind::Keyspace, &self.name)?;
        Ok(self.shared.keyspace.get_or_init(|| opened))
    }

    /// As [`Gateway::open`], for a call of a client.
    pub(super) fn keyspace(&self) -> Result<&Primitive, Status> {
        self.open().map_err(|error| status(if self.gate().is_waiting() { awaiting_import() } else { error }))
    }

    /// Access for the sender of a call.
    pub(super) fn caller<T>(&self, request: &Request<T>) -> Result<Caller, Status> {
        let caller = self.caller_without_leader(request)?;
        caller.check_leader()?;
        Ok(caller)
    }

    /// As [`Gateway::caller`], also if the caller requires a leader and there is none.
    pub(super) fn caller_without_leader<T>(&self, request: &Request<T>) -> Result<Caller, Status> {
        let metadata = request.metadata();
        if rare_header(metadata, "client-api-version")
            .is_some_and(|version| str::from_utf8(version.as_bytes()).is_err())
        {
            return Err(etcd(Code::InvalidArgument, "invalid client api version"));
        }
        let keyspace = self.keyspace()?.for_call(metadata, request.extensions()).map_err(status)?;
        let requires_leader = rare_header(metadata, "hasleader").is_some_and(|value| value == "true");
        let credentials = Credentials::of(request, self.keyspace()?, &self.token_key);
        if matches!(credentials, Credentials::Token(_)) {
            synod_node::note_etcd_user(request.extensions(), || credentials.identity().user);
        }
        Ok(Caller {
            keyspace,
            requires_leader,
            credentials,
            shared: self.shared.clone(),
            calls: self.calls.clone(),
        })
    }

    /// The latest changes of the keyspace.
    pub(super) fn feed(&self) -> Result<Arc<Feed>, Status> {
        let mut feed = self.feed.lock();
        if let Some(feed) = feed.upgrade().filter(|feed| feed.is_running()) {
            return Ok(feed);
        }
        let started = Feed::start(self.keyspace()?.clone(), self.watch_memory.clone());
        *feed = Arc::downgrade(&started);
        Ok(started)
    }
}

/// The sender of a call, with its access to the keyspace.
#[derive(Clone)]
pub(super) struct Caller {
    pub(super) keyspace: Primitive,
    /// The caller prefers an error if the node has no leader.
    requires_leader: bool,
    credentials: Credentials,
    shared: Arc<Shared>,
    calls: Arc<Calls>,
}

/// A request to the keyspace.
#[derive(Clone)]
enum Operation {
    Write(command::Operation),
    Read(query::Operation),
    /// A read on this node, after it has applied an index.
    ReadHere(query::Operation, Index),
}

impl Caller {
    /// The same caller with a new deadline, for another request of a stream.
    pub(super) fn renewed(&self) -> Self {
        self.with(self.keyspace.with_new_deadline())
    }

    /// The same caller for a read that can take long. Without a deadline of its own, it gets more time.
    pub(super) fn for_long_request(&self) -> Self {
        self.with(self.keyspace.for_long_request())
    }

    fn with(&self, keyspace: Primitive) -> Self {
        let Self { keyspace: _, requires_leader, credentials, shared, calls } = self;
        Self {
            keyspace,
            requires_leader: *requires_leader,
            credentials: credentials.clone(),
            shared: shared.clone(),
            calls: calls.clone(),
        }
    }

    pub(super) fn has_leader(&self) -> bool {
        self.keyspace.replica().is_ok_and(|replica| replica.leader.is_some())
    }

    /// As [`Caller::check_leader`], but an election can take 3 seconds. On this error, clients give up their leases.
    pub(super) async fn wait_for_leader(&self) -> Result<(), Status> {
        for _ in 0..30 {
            if self.check_leader().is_ok() {
                break;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        self.check_leader()
    }

    /// Fails if the caller requires a leader and there is none.
    pub(super) fn check_leader(&self) -> Result<(), Status> {
        if self.requires_leader && !self.has_leader() {
            // A stopped replica knows no leader. After "no leader", clients would not resume their watches on another node.
            if self.keyspace.is_draining() {
                return Err(super::errors::draining());
            }
            return Err(etcd(Code::Unavailable, "no leader"));
        }
        Ok(())
    }

    pub(super) fn header(&self, revision: i64) -> Option<ResponseHeader> {
        let (cluster_id, replica) = self.keyspace.group_id_and_replica();
        Some(ResponseHeader {
            cluster_id,
            member_id: replica.map_or(0, |replica| replica.member),
            revision,
            raft_term: replica.map_or(0, |replica| replica.term),
        })
    }

    fn keyspace_of_node(&self) -> &Primitive {
        self.shared.keyspace.get().unwrap_or(&self.keyspace)
    }

    /// Fails while the gateway awaits an import. Each request of the caller to the keyspace includes this check.
    pub(super) async fn admit(&self) -> Result<(), Error> {
        if self.shared.gate.is_closed() {
            self.shared.gate.admit(self.keyspace_of_node()).boxed().await?;
        }
        Ok(())
    }

    /// Sends a request with the identity of the caller, whose permissions the keyspace checks.
    async fn send<R: Message + Default>(&self, operation: Operation) -> Result<(R, Index), Error> {
        self.admit().await?;
        let identity = self.credentials.identity();
        let has_token = matches!(self.credentials, Credentials::Token(_));
        let again = has_token.then(|| Box::new(operation.clone()));
        let sent = self.send_as(operation, identity.clone()).await;
        let is_rejected = |error: &Error| error.code() == ErrorCode::Unauthenticated;
        let Some(again) = again.filter(|_| sent.as_ref().err().is_some_and(is_rejected)) else { return sent };
        // This node might have an older key, or none yet.
        match Box::pin(self.credentials.renewed(&identity)).await? {
            Some(identity) => self.send_as(*again, identity).await,
            None => sent,
        }
    }

    /// The keyspace under the name of a user whose token is valid. The name in a certificate is known already.
    fn keyspace_of(&self, client: &Identity) -> Cow<'_, Primitive> {
        match self.credentials {
            Credentials::Token(_) if !client.user.is_empty() => {
                Cow::Owned(self.keyspace.for_etcd_user(&client.user))
            }
            _ => Cow::Borrowed(&self.keyspace),
        }
    }

    async fn send_as<R: Message + Default>(
        &self,
        operation: Operation,
        client: Identity,
    ) -> Result<(R, Index), Error> {
        let remember = |(_, index): &(R, Index)| {
            self.shared.returned.fetch_max(index.get(), Ordering::Relaxed);
        };
        let keyspace = self.keyspace_of(&client);
        match operation {
            Operation::Write(mut write) => {
                identity::add_to_write(&mut write, client)?;
                let unanswered = self.calls.start_write();
                let written = keyspace.write(write).await;
                unanswered.end(written.as_ref().err());
                written.inspect(remember)
            }
            Operation::Read(mut read) => {
                identity::add_to_read(&mut read, client)?;
                keyspace.read(read).await.inspect(remember)
            }
            Operation::ReadHere(mut read, seen) => {
                // The replica must know the user, too.
                let seen = seen.max(Index(client.checked_index));
                identity::add_to_read(&mut read, client)?;
                Ok((keyspace.read_here(read, seen).await?, seen))
            }
        }
    }

    pub(super) async fn write<R: Message + Default>(&self, command: command::Operation) -> Result<R, Status> {
        Ok(self.send(Operation::Write(command)).await.map_err(status)?.0)
    }

    pub(super) async fn read<R: Message + Default>(
        &self,
        query: query::Operation,
    ) -> Result<(R, Index), Error> {
        self.send(Operation::Read(query)).await
    }

    /// Reads from the replica on this node, after it has applied the index `seen`. Without an index, the result
    /// reflects all earlier responses of this node, as in etcd, unless the replica cannot catch up.
    pub(super) async fn read_here<R: Message + Default>(
        &self,
        query: query::Operation,
        seen: Index,
    ) -> Result<R, Error> {
        if seen == Index(0) && self.has_leader() {
            let read =
                Operation::ReadHere(query.clone(), Index(self.shared.returned.load(Ordering::Relaxed)));
            match tokio::time::timeout(CATCH_UP_TIMEOUT, self.send(read)).await {
                Ok(Ok((response, _))) => return Ok(response),
                Ok(Err(error)) if error.code() != ErrorCode::Unavailable => return Err(error),
                _ => {}
            }
        }
        Ok(self.send(Operation::ReadHere(query, seen)).await?.0)
    }

    /// As [`Caller::read_here`] without an index, but `None` if the replica cannot catch up.
    pub(super) async fn read_caught_up<R: Message + Default>(&self, query: query::Operation) -> Option<R> {
        let read = Operation::ReadHere(query, Index(self.shared.returned.load(Ordering::Relaxed)));
        Some(tokio::time::timeout(CATCH_UP_TIMEOUT, self.send(read)).await.ok()?.ok()?.0)
    }

    /// Starts a scan. A serializable one is as current as [`Caller::read_here`] without an index.
    pub(super) async fn scan(&self, scan: &scan::Operation, is_serializable: bool) -> Result<Chunks, Error> {
        self.admit().await?;
        let identity = self.credentials.identity();
        match self.scan_as(scan, is_serializable, &identity).await {
            // This node might have an older key, or none yet.
            Err(error) if error.code() == ErrorCode::Unauthenticated => {
                let renewed = self.credentials.renewed(&identity).await?.ok_or(error)?;
                self.scan_as(scan, is_serializable, &renewed).await
            }
            started => started,
        }
    }

    async fn scan_as(
        &self,
        scan: &scan::Operation,
        is_serializable: bool,
        client: &Identity,
    ) -> Result<Chunks, Error> {
        let keyspace = self.keyspace_of(client);
        let mut scan = scan.clone();
        identity::add_to_scan(&mut scan, client.clone())?;
        if !is_serializable {
            let chunks = keyspace.scan(scan, None).await?;
            self.shared.returned.fetch_max(chunks.index().get(), Ordering::Relaxed);
            return Ok(chunks);
        }
        // The replica must know the user, too.
        let least = Index(client.checked_index);
        if self.has_leader() {
            let returned = least.max(Index(self.shared.returned.load(Ordering::Relaxed)));
            match tokio::time::timeout(CATCH_UP_TIMEOUT, keyspace.scan(scan.clone(), Some(returned))).await {
                Ok(Err(error)) if error.code() == ErrorCode::Unavailable => {}
                Ok(started) => return started,
                Err(_) => {}
            }
        }
        keyspace.scan(scan, Some(least)).await
    }

    /// Checks who the caller is, on this node. Returns the current revision of the replica.
    pub(super) async fn require(&self, requirement: Requirement) -> Result<i64, Status> {
        let check = CheckIdentityRequest { identity: None, requirement: requirement.into() };
        let check = query::Operation::KeyspaceCheckIdentity(check);
        let found: CheckIdentityResponse = self.read_here(check, Index(0)).await.map_err(status)?;
        Ok(found.revision)
    }

    pub(super) async fn transact(&self, transaction: TxnRequest) -> Result<TxnResponse, Status> {
        let (bytes, transaction) = (transaction.encoded_len() as u64, Some(transaction));
        if bytes > TRANSPORT_EXTRA_BYTES {
            Box::pin(self.check_size(bytes)).await?;
        }
        let transact =
            command::Operation::KeyspaceTransact(TransactRequest { transaction, ..Default::default() });
        let TransactResponse { revision, succeeded, responses } = self.write(transact).await?;
        Ok(TxnResponse { header: self.header(revision), succeeded, responses })
    }

    /// Executes a transaction with all permissions, to clean up after the caller.
    pub(super) async fn transact_as_node(&self, transaction: TxnRequest) -> Result<(), Status> {
        let transact = TransactRequest { transaction: Some(transaction), ..Default::default() };
        let keyspace = self.keyspace_of_node().with_new_deadline();
        let done = keyspace.write::<TransactResponse>(command::Operation::KeyspaceTransact(transact)).await;
        done.map(drop).map_err(status)
    }

    /// Rejects a request above the limit of the partition, before it delays others on its way to the leader.
    async fn check_size(&self, bytes: u64) -> Result<(), Status> {
        let Ok(progress) = self.keyspace.progress().await else { return Ok(()) };
        let max = progress.request_bytes_max + TRANSPORT_EXTRA_BYTES;
        if bytes > max {
            let message = format!("grpc: received message larger than max ({bytes} vs. {max})");
            return Err(Status::resource_exhausted(message));
        }
        if bytes > progress.request_bytes_max {
            return Err(etcd(Code::InvalidArgument, "request is too large"));
        }
        Ok(())
    }

    /// Executes a single operation.
    pub(super) async fn execute(
        &self,
        operation: KeyOperation,
    ) -> Result<(Option<ResponseHeader>, Answer), Status> {
        let success = vec![RequestOp { request: Some(operation) }];
        let mut done = self.transact(TxnRequest { success, ..Default::default() }).await?;
        let answer = done.responses.pop().and_then(|answer| answer.response);
        Ok((done.header, answer.ok_or_else(|| Status::internal("the keyspace returned no response"))?))
    }
}

#[cfg(test)]
impl Gateway {
    /// A caller with all permissions, for calls without a connection.
    pub(super) fn trusted_caller(&self) -> Caller {
        let keyspace = self.open().unwrap().with_new_deadline();
        Caller {
            keyspace,
            requires_leader: false,
            credentials: Credentials::Nothing,
            shared: self.shared.clone(),
            calls: self.calls.clone(),
        }
    }
}
