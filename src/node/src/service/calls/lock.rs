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

use synod_proto::lock::v1::acquire_response::{Granted, Outcome, Queued};
use synod_proto::lock::v1::event::{Event as LockEvent, Reason};
use synod_proto::lock::v1::lock_server::Lock;
use synod_proto::lock::v1::*;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::types::v1::Error as WireError;
use synod_types::{Error, ErrorCode, Random as _};
use tonic::{Request, Response, Status};

use super::answers::{Filter, event_of, outcome};
use super::target::Target;
use super::{RequestId, Routing, UnaryService, decode, primitive_requests, result, service};
use crate::clock::SystemRandom;
use crate::service::status;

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
        let (target, operation) = Target::of(&self.host, request, operations.acquire).map_err(status)?;
        let mut waiter = Waiter { target, id, request_id, call, operations, withdraw_on_drop: true };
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

/// A caller that waits for a lock.
pub(super) struct Waiter {
    target: Target,
    id: RequestId,
    request_id: String,
    /// Identifies the call, if the caller has no session.
    call: u64,
    operations: &'static Operations,
    /// Whether to withdraw the request when the caller is gone.
    pub(super) withdraw_on_drop: bool,
}

impl Waiter {
    /// The waiter of a request for a lock without a session.
    pub(super) fn of_lock(target: Target, request: &AcquireRequest) -> Self {
        let (request_id, call) = (request.request_id.clone(), request.call);
        Self { target, id: RequestId::default(), request_id, call, operations: &LOCK, withdraw_on_drop: true }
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
                let pick = |event| self.outcome(event_of!(Some(event), Lock)?.event?);
                let granted = outcome(&self.target, &self.request_id, (position, index), pick).await?;
                self.confirm(granted).await
            }
            None => Err(status(Error::new(ErrorCode::Internal, "the replica sent an unexpected response"))),
        }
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
        let id = &self.request_id;
        let failed =
            |code, what: &str| Some(Err(status(Error::new(code, format!("request \"{id}\" {what}")))));
        match event {
            LockEvent::Granted(granted) => {
                Some(Ok(Granted { fence: granted.fence, lease_ms: granted.lease_ms }))
            }
            LockEvent::GaveUp(end) => match end.reason() {
                Reason::WaitExpired => failed(ErrorCode::Expired, "timed out while waiting for the lock"),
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
