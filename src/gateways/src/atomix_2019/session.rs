//! Sessions of clients, and their calls.
//!
//! Each session of a client is a session of the partition. What a node remembers about it only saves work: any node can
//! continue the session.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join};
use parking_lot::Mutex;
use synod_node::{AppliedIndex, Primitive, Primitives, UnaryService};
use synod_proto::atomix_2019::headers::{Name, RequestHeader, ResponseHeader};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::{Delete, DeleteResponse, PrimitiveReference};
use synod_proto::session::v1::session_server::Session as _;
use synod_proto::session::v1::{CloseRequest, KeepAliveRequest, OpenRequest};
use synod_proto::types::v1::Error as WireError;
use synod_types::{Error, ErrorCode, PrimitiveKind};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Response, Status};

use super::events::until_available;
use super::headers::{Headed, code, unless};
use super::lock::EarlierGrant;
use super::timeout::SESSION_MIN;
use super::turns::{RESULTS_KEPT, Turns};
use crate::atomix::names::{Catalog as _, Names, existing_alias};

/// Maximum time between two keep-alives that reach the partition.
const KEEP_ALIVE_PAUSE_MAX: Duration = Duration::from_secs(10);

/// Maximum number of sessions that a node remembers, in addition to those with calls in flight.
const SESSIONS_MAX: usize = 65_536;

/// Number of closed sessions that a node remembers. `Close` can overtake the start of a listener.
const CLOSED_KEPT: usize = 1_024;

/// A command of a client can consist of this many commands of the partition. Each has a sequence number of its own.
const ATTEMPTS_MAX: u64 = 1 << 16;

/// Maximum time after which a command that was not executed is sent again.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

/// Time between two attempts to open, extend or close a session.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The future of a call to a service of the node.
pub(super) type Sent<'a, A> = BoxFuture<'a, Result<Response<A>, Status>>;

/// A partition, as a node serves it.
pub(super) struct Gateway {
    primitives: Primitives,
    partition: u32,
    services: UnaryService,
    sessions: Mutex<BTreeMap<u64, Arc<Session>>>,
    recently_closed: Mutex<VecDeque<u64>>,
    names: Arc<Names>,
}

/// What a node knows about a session.
pub(super) struct Session {
    pub(super) id: u64,
    turns: Turns,
    life: Mutex<Life>,
    /// Whether the client has called `Close` on this node. After an expiry, it still uses the primitive.
    is_closed: watch::Sender<bool>,
    pub(super) earlier_grant: Mutex<EarlierGrant>,
}

#[derive(Clone, Copy, Default)]
struct Life {
    /// When the partition has last confirmed the session.
    confirmed: Option<Instant>,
    /// `None` until this node has looked up a session that it has not opened.
    timeout: Option<Duration>,
    has_ended: bool,
}

impl Life {
    fn timeout(&self) -> Duration {
        self.timeout.unwrap_or(SESSION_MIN)
    }
}

impl Session {
    fn new(id: u64, timeout: Option<Duration>, turns: Turns, confirmed: Option<Instant>) -> Arc<Self> {
        let earlier_grant = if confirmed.is_some() { EarlierGrant::None } else { EarlierGrant::Unknown };
        let life = Mutex::new(Life { confirmed, timeout, has_ended: false });
        Arc::new(Self {
            id,
            turns,
            life,
            is_closed: watch::Sender::new(false),
            earlier_grant: Mutex::new(earlier_grant),
        })
    }
}

impl Gateway {
    pub(super) fn new(primitives: Primitives, partition: u32) -> Self {
        let services = primitives.services();
        Self {
            primitives,
            partition,
            services,
            sessions: Mutex::default(),
            recently_closed: Mutex::default(),
            names: Arc::default(),
        }
    }

    pub(super) const fn primitives(&self) -> &Primitives {
        &self.primitives
    }

    pub(super) const fn partition(&self) -> u32 {
        self.partition
    }

    /// Returns the instance that all calls of the session share.
    fn remember(&self, session: Arc<Session>) -> Arc<Session> {
        let mut sessions = self.sessions.lock();
        if sessions.len().is_multiple_of(SESSIONS_MAX) {
            sessions.retain(|_, known| Arc::strong_count(known) > 1);
        }
        sessions.entry(session.id).or_insert(session).clone()
    }

    fn end_listeners(&self, session: &Session) {
        let mut closed = self.recently_closed.lock();
        closed.push_front(session.id);
        closed.truncate(CLOSED_KEPT);
        session.is_closed.send_replace(true);
    }

    /// The session of a request. `None` if the client has none.
    fn session(&self, id: u64) -> Option<Arc<Session>> {
        if id == 0 {
            return None;
        }
        if let Some(known) = self.sessions.lock().get(&id) {
            return Some(known.clone());
        }
        let session = self.remember(Session::new(id, None, Turns::default(), None));
        if self.recently_closed.lock().contains(&id) {
            session.is_closed.send_replace(true);
        }
        Some(session)
    }

    /// Reads the header of a request for a primitive.
    pub(super) async fn query<T: Headed>(&self, request: Request<T>) -> Result<(Call, T), Status> {
        let (mut call, message) = self.call(request)?;
        call.resolve().await?;
        Ok((call, message))
    }

    /// Reads the header of a request for a session, without [`Call::resolve`].
    pub(super) fn call<T: Headed>(&self, request: Request<T>) -> Result<(Call, T), Status> {
        let (metadata, extensions, mut message) = request.into_parts();
        let header = message.take_header().unwrap_or_default();
        let RequestHeader { name, session_id, index, sequence_number, .. } = header;
        let Some(name) = name else {
            let message = "the header of the request has no name: send the name of the primitive";
            return Err(WireError::from(Error::new(ErrorCode::Invalid, message)).into());
        };
        let call = Call {
            primitives: self.primitives.clone(),
            services: self.services.clone(),
            partition: self.partition,
            session: self.session(session_id),
            name,
            kind: T::KIND,
            stored_name: None,
            names: self.names.clone(),
            index,
            sequence: sequence_number,
            attempts: 0,
            results_kept: RESULTS_KEPT,
            is_command: false,
            metadata,
            extensions,
        };
        Ok((call, message))
    }

    /// As [`Gateway::query`], for a command. Waits for its turn.
    pub(super) async fn command<T: Headed>(&self, request: Request<T>) -> Result<(Call, T), Status> {
        self.start(request, false).await
    }

    /// As [`Gateway::command`]. Later commands of the session wait until [`Call::pass`].
    pub(super) async fn first_command<T: Headed>(&self, request: Request<T>) -> Result<(Call, T), Status> {
        self.start(request, true).await
    }

    async fn start<T: Headed>(&self, request: Request<T>, is_first: bool) -> Result<(Call, T), Status> {
        let (mut call, message) = self.call(request)?;
        if let Some(session) = call.session.clone() {
            call.is_command = true;
            session.turns.begin(call.sequence, is_first).await;
            let life = *session.life.lock();
            let is_recent = life.confirmed.is_some_and(|at| at.elapsed() < life.timeout() / 2);
            if !is_recent && !life.has_ended {
                // After another error, the command itself fails with the reason.
                let _ = call.confirm(&session).await;
            }
        }
        call.resolve().await?;
        Ok((call, message))
    }

    /// Opens a session.
    pub(super) async fn create(
        &self,
        call: &Call,
        timeout: Duration,
    ) -> Result<Option<ResponseHeader>, Status> {
        let timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        let client = "Atomix 2019".to_owned();
        let open = OpenRequest { group: String::new(), partition: self.partition, timeout_ms, client };
        let begun = Instant::now();
        // If an attempt has opened a session without a response, that session expires.
        let sessions = self.primitives.sessions();
        let opened = until_known(|| sessions.open(call.request(open.clone()))).await?.into_inner();
        let session = Session::new(opened.session_id, Some(timeout), Turns::new(), Some(begun));
        self.remember(session);
        let (session_id, index) = (opened.session_id, opened.session_id);
        Ok(Some(ResponseHeader { session_id, index, ..ResponseHeader::default() }))
    }

    /// Extends a session. A call soon after another one waits first, because clients without a timeout call again at once.
    pub(super) async fn keep_alive(
        &self,
        call: &Call,
        kind: PrimitiveKind,
    ) -> Result<Option<ResponseHeader>, Status> {
        let Some(session) = &call.session else { return Ok(call.header(0)) };
        // This cannot wait: the index in the request would be outdated afterwards.
        let lost_grant =
            async { if kind == PrimitiveKind::Lock { call.end_lost_grant(session).await } else { Ok(()) } };
        let (checked, extended) = join(lost_grant, self.extend(call, session)).await;
        extended.and(checked).map(|()| call.header(0))
    }

    async fn extend(&self, call: &Call, session: &Session) -> Result<(), Status> {
        let life = *session.life.lock();
        if life.has_ended {
            sleep(KEEP_ALIVE_PAUSE_MAX).await;
            return Err(ended());
        }
        let pause = (life.timeout() / 3).min(KEEP_ALIVE_PAUSE_MAX);
        if let Some(confirmed) = life.confirmed {
            sleep_until(confirmed + pause).await;
        }
        let confirmed = call.confirm(session).await;
        if confirmed.is_err() {
            sleep(RETRY_DELAY).await;
        } else if life.timeout.is_none() {
            let found =
                timeout(RETRY_DELAY, self.primitives.session_timeout(self.partition, session.id)).await;
            session.life.lock().timeout = found.ok().flatten();
        }
        confirmed
    }

    /// Closes a session, and deletes the data of its primitive on this partition if the client requires it.
    pub(super) async fn close(
        &self,
        call: &mut Call,
        kind: PrimitiveKind,
        delete: bool,
    ) -> Result<Option<ResponseHeader>, Status> {
        // First, because the client does not call again if the partition is not available.
        if let Some(session) = &call.session {
            self.end_listeners(session);
        }
        if delete {
            call.delete(kind).await?;
        }
        let Some(session) = &call.session else { return Ok(call.header(0)) };
        let (group, partition, session_id) = (String::new(), self.partition, session.id);
        let close = CloseRequest { group, partition, session_id };
        let sessions = self.primitives.sessions();
        let closed = until_known(|| sessions.close(call.request(close.clone()))).await;
        unless(closed, &[ErrorCode::SessionNotFound])?;
        self.sessions.lock().remove(&session.id);
        Ok(call.header(0))
    }
}

/// Repeats a call while its outcome is unknown, for example because the leader has crashed.
async fn until_known<'a, A>(send: impl Fn() -> Sent<'a, A>) -> Result<Response<A>, Status> {
    let deadline = Instant::now() + RETRY_TIMEOUT;
    loop {
        match send().await {
            Err(status) if WireError::from_status(&status).may_have_happened && Instant::now() < deadline => {
            }
            known => return known,
        }
        sleep(RETRY_DELAY).await;
    }
}

pub(super) fn status(error: Error) -> Status {
    WireError::from(error).into()
}

/// Whether a command was not executed, because a limit is reached.
fn is_rejected_for_space(status: &Status) -> bool {
    code(status) == ErrorCode::ResourceExhausted && !WireError::from_status(status).may_have_happened
}

fn ended() -> Status {
    status(Error::new(
        ErrorCode::SessionNotFound,
        "the session is closed or expired: open the primitive again",
    ))
}

/// A call of a client.
pub(super) struct Call {
    pub(super) primitives: Primitives,
    pub(super) services: UnaryService,
    pub(super) partition: u32,
    session: Option<Arc<Session>>,
    /// The name that the client uses.
    pub(super) name: Name,
    kind: Option<PrimitiveKind>,
    stored_name: Option<String>,
    names: Arc<Names>,
    /// The highest index that the client has received.
    pub(super) index: u64,
    sequence: u64,
    /// How many commands were sent for this call.
    attempts: u64,
    /// How many results of earlier commands the replicas keep.
    results_kept: u64,
    is_command: bool,
    pub(super) metadata: MetadataMap,
    extensions: Extensions,
}

impl Call {
    /// The primitive of the call.
    pub(super) fn reference(&self) -> PrimitiveReference {
        let Name { name, namespace } = self.name.clone();
        let name = self.stored_name.clone().unwrap_or(name);
        PrimitiveReference { name, application: namespace, ..PrimitiveReference::default() }
    }

    /// The primitive of a call that was not resolved.
    pub(super) async fn find(&self) -> Result<PrimitiveReference, Status> {
        let Some(kind) = self.kind else { return Ok(self.reference()) };
        let resolve = || async {
            match self.names.resolve(self, kind, &self.name.name).await {
                // A full partition has no space for an alias. Waiting does not help.
                Err(error) if error.code() == ErrorCode::ResourceExhausted => Ok(Err(status(error))),
                resolved => resolved.map(Ok).map_err(status),
            }
        };
        Ok(PrimitiveReference { name: until_available(self, resolve).await??, ..self.reference() })
    }

    /// Finds the name under which the primitive is stored, for [`Call::reference`].
    async fn resolve(&mut self) -> Result<(), Status> {
        self.stored_name = Some(self.find().await?.name);
        Ok(())
    }

    /// A primitive on a partition, with the permissions and the deadline of this call.
    pub(super) fn open_on(
        &self,
        partition: u32,
        kind: PrimitiveKind,
        reference: PrimitiveReference,
    ) -> Result<Primitive, Error> {
        self.primitives.open_on(partition, kind, reference)?.for_call(&self.metadata, &self.extensions)
    }

    /// Deletes the data of the primitive on this partition.
    async fn delete(&mut self, kind: PrimitiveKind) -> Result<(), Status> {
        self.stored_name = existing_alias(&*self, kind, &self.name.name).await.map_err(status)?;
        let reference = self.reference();
        let primitive = self.open_on(self.partition, kind, reference.clone()).map_err(status)?;
        match primitive.write::<DeleteResponse>(Operation::Delete(Delete {})).await {
            Err(error) if error.code() != ErrorCode::UnknownPrimitive => return Err(status(error)),
            _ => {}
        }
        self.names.forget(self.application(), kind, &self.name.name);
        if self.stored_name.is_some() {
            // Other nodes still use the alias, so it must exist.
            until_available(self, || async { self.create(kind, &reference.name).await.map_err(status) })
                .await?;
        }
        if kind == PrimitiveKind::Election { self.remove_term().await } else { Ok(()) }
    }

    /// The ID of the session. 0 if there is none.
    pub(super) fn session_id(&self) -> u64 {
        self.session.as_ref().map_or(0, |session| session.id)
    }

    /// Completes when the client closes its session. Never, if it has none.
    pub(super) fn closed(&self) -> BoxFuture<'static, ()> {
        let Some(session) = self.session.clone() else { return Box::pin(std::future::pending::<()>()) };
        Box::pin(async move {
            let mut is_closed = session.is_closed.subscribe();
            let _ = is_closed.wait_for(|is_closed| *is_closed).await;
        })
    }

    /// The number of the command in its session.
    pub(super) const fn sequence(&self) -> u64 {
        self.sequence
    }

    /// The header of a response that includes all changes up to an index.
    pub(super) fn header(&self, index: u64) -> Option<ResponseHeader> {
        let (session_id, sequence_number) = (self.session_id(), self.sequence);
        Some(ResponseHeader { session_id, index, sequence_number, streams: Vec::new() })
    }

    /// The header for the client of a response from the node.
    pub(super) fn header_of<A>(&self, response: &Response<A>) -> Option<ResponseHeader> {
        self.header(response.extensions().get().map_or(0, |AppliedIndex(index)| index.get()))
    }

    /// A request to a service of the node, with the permissions and the deadline of this call.
    pub(super) fn request<R>(&self, message: R) -> Request<R> {
        let mut metadata = MetadataMap::new();
        if let Some(timeout) = self.metadata.get("grpc-timeout") {
            metadata.insert("grpc-timeout", timeout.clone());
        }
        Request::from_parts(metadata, self.extensions.clone(), message)
    }

    /// As [`Call::request`], for the next command of the session. If the session has ended, the command has none.
    fn next_request<R>(&mut self, message: R) -> Request<R> {
        let mut request = self.request(message);
        let Some(session) = self.session.as_ref().filter(|session| !session.life.lock().has_ended) else {
            return request;
        };
        let number = |sequence: u64| sequence.saturating_mul(ATTEMPTS_MAX);
        let sequence = number(self.sequence).saturating_add(self.attempts);
        let acknowledged = match number(session.turns.acknowledged(self.results_kept) + 1) {
            // All other results are deleted. The replicas always have space for the result that follows.
            first if self.results_kept == 0 && first == number(self.sequence) => sequence - 1,
            first => first - 1,
        };
        self.attempts += 1;
        let metadata = request.metadata_mut();
        metadata.insert("synod-session", session.id.into());
        metadata.insert("synod-sequence", sequence.into());
        metadata.insert("synod-acknowledged", acknowledged.into());
        request
    }

    /// Sends a command to a service of the node. It is executed once, and has no session if that of the client has ended.
    pub(super) async fn write<R: Clone, A>(
        &mut self,
        message: R,
        send: impl for<'a> Fn(&'a UnaryService, Request<R>) -> Sent<'a, A>,
    ) -> Result<Response<A>, Status> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        loop {
            let request = self.next_request(message.clone());
            let sent = send(&self.services, request).await;
            match sent {
                // Nothing was executed. The session has stored this result, so the next attempt has another number.
                Err(status)
                    if matches!(code(&status), ErrorCode::Locked | ErrorCode::UnknownPrimitive)
                        && (1..ATTEMPTS_MAX).contains(&self.attempts)
                        && Instant::now() < deadline => {}
                // The results of earlier commands use up the space of the session.
                Err(status)
                    if is_rejected_for_space(&status) && std::mem::take(&mut self.results_kept) > 0 => {}
                Err(status) => {
                    self.note_end(&status);
                    return Err(status);
                }
                answered => return answered,
            }
        }
    }

    /// Remembers that the session has ended if this is the reason of an error.
    fn note_end(&self, status: &Status) {
        if let Some(session) = self.session.as_ref().filter(|_| code(status) == ErrorCode::SessionNotFound) {
            session.life.lock().has_ended = true;
        }
    }

    /// Fails if the session has ended. For commands whose effect ends with it.
    pub(super) fn require_session(&self) -> Result<(), Status> {
        match &self.session {
            Some(session) if !session.life.lock().has_ended => Ok(()),
            _ => Err(ended()),
        }
    }

    /// Lets later commands of the session start.
    pub(super) fn pass(&mut self) {
        if std::mem::take(&mut self.is_command)
            && let Some(session) = &self.session
        {
            session.turns.end(self.sequence);
        }
    }

    /// Extends the session.
    async fn confirm(&self, session: &Session) -> Result<(), Status> {
        let (group, partition, session_id) = (String::new(), self.partition, session.id);
        let keep_alive = KeepAliveRequest { group, partition, session_id };
        let begun = Instant::now();
        let confirmed = self.primitives.sessions().keep_alive(self.request(keep_alive)).await;
        if let Err(status) = &confirmed {
            self.note_end(status);
        } else {
            let mut life = session.life.lock();
            life.confirmed = life.confirmed.max(Some(begun));
        }
        confirmed.map(drop)
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.pass();
    }
}
