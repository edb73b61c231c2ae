//! Unary calls for locks.
//!
//! `Acquire` waits until the lock is granted or the wait times out. If a caller without a session disconnects or
//! reaches its deadline, its call is withdrawn, so that the lock is not granted to a client that is gone. The caller can send
//! the request again at any time, also while the node still withdraws the first call. So every call has an ID, and its
//! withdrawal does not end the request of another call.
//!
//! The request of a session keeps its position in the queue until the session ends. The caller can continue to wait by
//! sending the same request ID again, or release the request. The same applies to every caller whose wait ends with
//! UNAVAILABLE, because the node shut down or is cut off, or with UNAUTHENTICATED, because its grant has expired.

use std::time::Duration;

use synod_proto::lock::v1::acquire_response::{Granted, Outcome, Queued};
use synod_proto::lock::v1::event::{Event as LockEvent, Reason};
use synod_proto::lock::v1::lock_server::Lock;
use synod_proto::lock::v1::*;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::types::v1::Error as WireError;
use synod_types::{Error, ErrorCode, Random as _};
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use super::answers::{Filter, event_of, outcome};
use super::target::Target;
use super::{RequestId, Routing, UnaryService, Watching, decode, primitive_requests, result, service};
use crate::clock::SystemRandom;
use crate::service::status;

const TIMED_OUT: &str = "timed out while waiting for the lock";

primitive_requests!(
    |_request| Routing::Name,
    AcquireRequest,
    RenewRequest,
    ReleaseRequest,
    ForceReleaseRequest,
    GetRequest,
    CheckFenceRequest,
    WatchRequest
);

service! {
    Lock,
    watch Lock: Lock, |request| Filter::of(request.request_id.as_deref(), None);
    write {
        renew: RenewRequest -> RenewResponse = LockRenew,
        release: ReleaseRequest -> ReleaseResponse = LockRelease,
        force_release: ForceReleaseRequest -> ForceReleaseResponse = LockForceRelease,
    }
    read {
        get: GetRequest -> GetResponse = LockGet,
        check_fence: CheckFenceRequest -> CheckFenceResponse = LockCheckFence,
    }
    async fn acquire(&self, request: Request<AcquireRequest>) -> Result<Response<AcquireResponse>, Status> {
        self.acquire_lock(request, &LOCK).await
    }
}

/// The operations of a lock or a semaphore.
pub(super) struct Operations {
    pub(super) acquire: fn(AcquireRequest) -> Operation,
    pub(super) renew: fn(RenewRequest) -> Operation,
    pub(super) release: fn(ReleaseRequest) -> Operation,
    pub(super) get: fn(GetRequest) -> Query,
}

const LOCK: Operations = Operations {
    acquire: Operation::LockAcquire,
    renew: Operation::LockRenew,
    release: Operation::LockRelease,
    get: Query::LockGet,
};

impl UnaryService {
    /// Acquires a lock or a semaphore.
    pub(super) async fn acquire_lock(
        &self,
        mut request: Request<AcquireRequest>,
        operations: &'static Operations,
    ) -> Result<Response<AcquireResponse>, Status> {
        let id = RequestId::of(&request).map_err(status)?;
        let request_id = request.get_ref().request_id.clone();
        let call = if id.has_session() { 0 } else { new_call() };
        request.get_mut().call = call;
        let terms = Terms::of(request.get_ref());
        let (target, operation) = Target::of(&self.host, request, operations.acquire).map_err(status)?;
        let mut waiter = Waiter { target, id, request_id, call, terms, operations, withdraw_on_drop: true };
        let outcome = waiter.acquire(self, operation).await;
        // Otherwise, the request has ended, or the caller continues to wait with another call.
        waiter.withdraw_on_drop = outcome.as_ref().is_err_and(is_timeout);
        outcome.map(|granted| Response::new(AcquireResponse { outcome: Some(Outcome::Granted(granted)) }))
    }
}

/// Identifies a call without a session.
pub(super) fn new_call() -> u64 {
    SystemRandom.next_u64().max(1)
}

/// Whether the state of the request is unknown, because the deadline of the call has passed.
fn is_timeout(status: &Status) -> bool {
    ErrorCode::from_number(WireError::from_status(status).code) == ErrorCode::Timeout
}

/// What the events about a request would tell.
struct Terms {
    lease_ms: Option<u64>,
    wait_ends: Option<Instant>,
}

impl Terms {
    fn of(request: &AcquireRequest) -> Self {
        let wait_ends =
            request.max_wait_ms.and_then(|ms| Instant::now().checked_add(Duration::from_millis(ms)));
        Self { lease_ms: request.lease_ms, wait_ends }
    }
}

/// A caller that waits for a lock.
pub(super) struct Waiter {
    target: Target,
    id: RequestId,
    request_id: String,
    /// Identifies the call, if the caller has no session.
    call: u64,
    terms: Terms,
    operations: &'static Operations,
    /// Whether to withdraw the request when the caller is gone.
    pub(super) withdraw_on_drop: bool,
}

impl Waiter {
    /// The waiter of a request for a lock without a session.
    pub(super) fn of_lock(target: Target, request: &AcquireRequest) -> Self {
        let (request_id, call, terms) = (request.request_id.clone(), request.call, Terms::of(request));
        Self {
            target,
            id: RequestId::default(),
            request_id,
            call,
            terms,
            operations: &LOCK,
            withdraw_on_drop: true,
        }
    }

    /// Restarts the lease of a grant without a session.
    pub(super) async fn renew(&self, fence: u64, lease_ms: u64) -> Result<(), Status> {
        let request_id = self.request_id.clone();
        let renew = RenewRequest { primitive: None, request_id, fence, lease_ms: Some(lease_ms) };
        // The wait in the queue can have lasted longer than the deadline of a single request.
        self.target.with_new_deadline().propose_idempotent((self.operations.renew)(renew)).await?;
        Ok(())
    }

    pub(super) async fn acquire(
        &self,
        service: &UnaryService,
        operation: Operation,
    ) -> Result<Granted, Status> {
        let reply = service.write_to(&self.target, self.id, operation).await?;
        let index = reply.index;
        let answer: AcquireResponse = decode(result(reply)?)?;
        match answer.outcome {
            Some(Outcome::Granted(granted)) => Ok(granted),
            Some(Outcome::Queued(Queued { position, .. })) => {
                self.confirm(self.wait((position, index)).await?).await
            }
            None => Err(status(Error::new(ErrorCode::Internal, "the replica sent an unexpected response"))),
        }
    }

    /// Waits in the queue, from a position and an index on.
    async fn wait(&self, mut since: (u64, u64)) -> Result<Granted, Status> {
        let id = &self.request_id;
        loop {
            let pick = |event| self.outcome(event_of!(Some(event), Lock)?.event?);
            if let Some(granted) = outcome(&self.target.with_new_deadline(), id, since, pick).await? {
                return Ok(granted);
            }
            let (position, index, lock) = Box::pin(self.read_state()).await?;
            if let Some(own) = lock.holders.iter().find(|holder| holder.request_id == *id) {
                let lease_ms = own.lease_left_ms.map(|left_ms| self.terms.lease_ms.unwrap_or(left_ms));
                return Ok(Granted { fence: own.fence, lease_ms });
            }
            if !lock.queue.iter().any(|waiter| waiter.request_id == *id) {
                return Err(if self.terms.wait_ends.is_some_and(|end| end <= Instant::now()) {
                    self.failure(ErrorCode::Expired, TIMED_OUT)
                } else {
                    self.failure(ErrorCode::NotHeld, "has ended: acquire the lock again")
                });
            }
            since = (position, index);
        }
    }

    /// A position after which all later changes follow, and the index and the state of the lock.
    async fn read_state(&self) -> Result<(u64, u64, GetResponse), Status> {
        let (target, filter) = (self.target.with_new_deadline(), Filter::of(Some(&self.request_id), None));
        let position = Watching::start_for_client(&target, 0, filter.map_err(status)?).await?.0.position();
        let reply = target.read((self.operations.get)(GetRequest::default())).await?;
        Ok((position, reply.index, decode(result(reply)?)?))
    }

    fn failure(&self, code: ErrorCode, what: &str) -> Status {
        status(Error::new(code, format!("request \"{}\" {what}", self.request_id)))
    }

    /// Confirms a grant from the queue. Its lease has begun before the event arrived on this node, so the caller gets a new
    /// lease, or the rest of it if it has a session: only the session can renew it.
    async fn confirm(&self, granted: Granted) -> Result<Granted, Status> {
        let Granted { fence, lease_ms: Some(lease_ms) } = granted else { return Ok(granted) };
        if !self.id.has_session() {
            return self.renew(fence, lease_ms).await.map(|()| granted);
        }
        let target = self.target.with_new_deadline();
        let found = target.read((self.operations.get)(GetRequest { primitive: None, fence })).await?;
        let found: GetResponse = decode(result(found)?)?;
        let mut holders = found.holders.into_iter();
        let own = holders.find(|holder| holder.fence == fence && holder.request_id == self.request_id);
        let own = own.ok_or_else(|| {
            let message = format!("request \"{}\" has lost the lock: acquire it again", self.request_id);
            status(Error::new(ErrorCode::NotHeld, message))
        })?;
        Ok(Granted { fence, lease_ms: own.lease_left_ms })
    }

    /// The outcome that an event has for this caller, if any.
    fn outcome(&self, event: LockEvent) -> Option<Result<Granted, Status>> {
        let failed = |code, what| Some(Err(self.failure(code, what)));
        match event {
            LockEvent::Granted(granted) => {
                Some(Ok(Granted { fence: granted.fence, lease_ms: granted.lease_ms }))
            }
            LockEvent::GaveUp(end) => match end.reason() {
                Reason::WaitExpired => failed(ErrorCode::Expired, TIMED_OUT),
                Reason::SessionEnded => failed(ErrorCode::SessionNotFound, "ended because its session ended"),
                _ => failed(ErrorCode::Cancelled, "was withdrawn"),
            },
            _ => None,
        }
    }
}

impl Drop for Waiter {
    /// The caller is gone: withdraws its call, and releases the lock if it was granted in the meantime.
    fn drop(&mut self) {
        if !self.withdraw_on_drop || self.id.has_session() {
            return;
        }
        let request_id = std::mem::take(&mut self.request_id);
        let release = ReleaseRequest { request_id, call: self.call, ..ReleaseRequest::default() };
        self.target.propose_detached((self.operations.release)(release));
    }
}
