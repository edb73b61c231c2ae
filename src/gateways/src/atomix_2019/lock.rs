//! The service `LockService`.

use std::time::Duration;

use synod_proto::atomix_2019::lock::lock_service_server::LockService;
use synod_proto::atomix_2019::lock::*;
use synod_proto::lock::v1 as synod;
use synod_proto::lock::v1::acquire_response::{Granted, Outcome};
use synod_proto::lock::v1::get_response::Holder;
use synod_proto::lock::v1::lock_server::Lock;
use synod_proto::primitive::v1::PrimitiveReference;
use synod_types::{Error, ErrorCode};
use tokio::time::{Instant, sleep};
use tonic::{Request, Response, Status};

use super::headers::{code, unless};
use super::service::service;
use super::session::{Call, Session, status};
use super::timeout;

/// Time between two attempts while the replica on this node is not running.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Lease of a new grant. The node confirms the grant in this time, unless it has stopped.
const UNCONFIRMED_MS: u64 = 10_000;

/// Time between two attempts to withdraw a request, and maximum time for all attempts.
const WITHDRAWAL_DELAY: Duration = Duration::from_secs(1);
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Time between the first and the last keep-alive of a client that has not received its grant.
const LOST_TIMEOUT: Duration = Duration::from_secs(5);

/// What this node knows about a grant that a session got on another node, or before this one restarted.
#[derive(Clone, Copy)]
pub(super) enum EarlierGrant {
    /// The node has not looked for one.
    Unknown,
    /// The client had not received the grant with this fencing token at this time.
    Unseen(u64, Instant),
    /// There is none, or the client has received it.
    None,
}

/// A client that waits for the lock. Its requests end when this is dropped, unless the client gets the grant.
struct Waiting {
    call: Option<Call>,
    requests: [String; 2],
}

impl Drop for Waiting {
    fn drop(&mut self) {
        let (Some(mut call), Ok(runtime)) = (self.call.take(), tokio::runtime::Handle::try_current()) else {
            return;
        };
        let requests = std::mem::take(&mut self.requests);
        runtime.spawn(async move {
            // The deadline of the client has often passed.
            call.metadata.remove("grpc-timeout");
            let give_up_at = Instant::now() + WITHDRAWAL_TIMEOUT;
            for request_id in &requests {
                while let Err(status) = call.withdraw(request_id).await {
                    let can_retry = code(&status).is_retryable() && !call.primitives.is_stopping();
                    if !can_retry || Instant::now() > give_up_at {
                        let error = status.message();
                        tracing::warn!(request_id, error, "cannot withdraw the lock request of a client");
                        break;
                    }
                    sleep(WITHDRAWAL_DELAY).await;
                }
            }
        });
    }
}

impl Call {
    /// Ends a request for the lock, and its grant if it has one.
    async fn withdraw(&mut self, request_id: &str) -> Result<(), Status> {
        let (primitive, request_id) = (Some(self.reference()), request_id.to_owned());
        let release = synod::ReleaseRequest { primitive, request_id, ..Default::default() };
        let released = self.write(release, |services, request| Lock::release(services, request)).await;
        unless(released, &[ErrorCode::NotHeld]).map(drop)
    }

    /// Ends a grant, whichever session has it. Returns whether it was current.
    async fn force_release(mut self, fence: u64) -> Result<bool, Status> {
        let release = synod::ForceReleaseRequest { primitive: Some(self.reference()), fence };
        let released = self.write(release, |services, request| Lock::force_release(services, request)).await;
        Ok(unless(released, &[ErrorCode::NotHeld])?.is_some())
    }

    /// The current holder.
    async fn holder(&self) -> Result<Option<Holder>, Status> {
        self.holder_of(self.reference()).await
    }

    async fn holder_of(&self, lock: PrimitiveReference) -> Result<Option<Holder>, Status> {
        let get = synod::GetRequest { primitive: Some(lock), fence: 0 };
        Ok(Lock::get(&self.services, self.request(get)).await?.into_inner().holders.pop())
    }

    /// Ends a grant whose response was lost, because its node has stopped. Other clients would wait for the lock as long as the
    /// session lives.
    ///
    /// A keep-alive contains the highest index that the client has received, and the index of a grant is its fencing token. The
    /// response can arrive during the first keep-alive without this index. So only a later keep-alive ends the grant.
    pub(super) async fn end_lost_grant(&self, session: &Session) -> Result<(), Status> {
        let earlier = || session.earlier_grant.lock();
        let known = *earlier();
        if matches!(known, EarlierGrant::None) {
            return Ok(());
        }
        let is_unseen = |holder: &Holder| holder.session_id == session.id && holder.fence > self.index;
        let lock = self.find().await?;
        let now = match (self.holder_of(lock.clone()).await?.filter(is_unseen), known) {
            (Some(Holder { fence, .. }), EarlierGrant::Unseen(same, since)) if fence == same => {
                if since.elapsed() < LOST_TIMEOUT {
                    return Ok(());
                }
                let release = synod::ForceReleaseRequest { primitive: Some(lock), fence };
                let released = Lock::force_release(&self.services, self.request(release)).await;
                unless(released, &[ErrorCode::NotHeld])?;
                EarlierGrant::None
            }
            (Some(Holder { fence, .. }), _) => EarlierGrant::Unseen(fence, Instant::now()),
            (None, _) => EarlierGrant::None,
        };
        *earlier() = now;
        Ok(())
    }

    /// Waits for the lock. Returns the fencing token, or `None` if the maximum time has passed.
    ///
    /// If the node stops, the client no longer waits, but its session continues on another node, and so does its place in
    /// the queue. So the first request has a short lease. The second one shares the grant, and holds it until the session
    /// ends.
    async fn acquire(
        &mut self,
        [first, second]: [String; 2],
        max_wait_ms: Option<u64>,
    ) -> Result<Option<u64>, Status> {
        let (primitive, mode) = (Some(self.reference()), synod::Mode::Write.into());
        let request = synod::AcquireRequest { primitive, mode, ..Default::default() };
        let lease_ms = Some(UNCONFIRMED_MS);
        let wait = synod::AcquireRequest { request_id: first, max_wait_ms, lease_ms, ..request.clone() };
        let Some(Granted { fence, .. }) = self.grant(&wait).await? else { return Ok(None) };
        let (request_id, max_wait_ms) = (second, Some(0));
        let keep = synod::AcquireRequest { request_id, max_wait_ms, reentrant: true, ..request };
        match self.grant(&keep).await? {
            Some(kept) if kept.fence == fence => Ok(Some(fence)),
            // Another grant of the same session is not for this caller.
            _ => {
                let message =
                    "the lock was acquired, but lost before the node could confirm it: lock it again";
                Err(status(Error::new(ErrorCode::Unavailable, message)))
            }
        }
    }

    /// Waits for the grant of a request. Returns `None` if its maximum time has passed.
    async fn grant(&mut self, acquire: &synod::AcquireRequest) -> Result<Option<Granted>, Status> {
        loop {
            let acquired =
                self.write(acquire.clone(), |services, request| Lock::acquire(services, request)).await;
            match acquired {
                Ok(acquired) => match acquired.into_inner().outcome {
                    Some(Outcome::Granted(granted)) => return Ok(Some(granted)),
                    _ => {
                        return Err(status(Error::new(
                            ErrorCode::Internal,
                            "the lock returned no fencing token",
                        )));
                    }
                },
                Err(status) if code(&status) == ErrorCode::Expired => return Ok(None),
                // The replica on this node has stopped. The request keeps its place, and the same ID continues to wait.
                Err(status) if code(&status) == ErrorCode::Unavailable && !self.primitives.is_stopping() => {
                    sleep(RETRY_DELAY).await;
                }
                Err(status) => return Err(status),
            }
        }
    }
}

service! { LockService for Lock;
    async fn lock(&self, request: Request<LockRequest>) -> Result<Response<LockResponse>, Status> {
        let (call, LockRequest { timeout, .. }) = self.command(request).await?;
        call.require_session()?;
        let max_wait = timeout.map(timeout::decode);
        let max_wait_ms = max_wait.map(|wait| u64::try_from(wait.as_millis()).unwrap_or(u64::MAX));
        let request_id = format!("{}-{}", call.session_id(), call.sequence());
        let requests = [format!("{request_id}-unconfirmed"), request_id];
        let mut waiting = Waiting { call: None, requests: requests.clone() };
        let call = waiting.call.insert(call);
        let version = call.acquire(requests, max_wait_ms).await?.unwrap_or(0);
        let header = call.header(version);
        // The client has the grant now, or its request has ended.
        waiting.call = None;
        Ok(Response::new(LockResponse { header, version }))
    }

    async fn unlock(&self, request: Request<UnlockRequest>) -> Result<Response<UnlockResponse>, Status> {
        let (call, UnlockRequest { version, .. }) = self.command(request).await?;
        let header = call.header(0);
        let fits = |holder: &Holder| match version {
            0 => holder.session_id == call.session_id(),
            version => holder.fence == version,
        };
        let unlocked = match call.holder().await?.filter(fits) {
            Some(holder) => call.force_release(holder.fence).await?,
            None => false,
        };
        Ok(Response::new(UnlockResponse { header, unlocked }))
    }

    async fn is_locked(&self, request: Request<IsLockedRequest>) -> Result<Response<IsLockedResponse>, Status> {
        let (call, IsLockedRequest { version, .. }) = self.query(request).await?;
        let holder = call.holder().await?;
        let is_locked = holder.is_some_and(|holder| version == 0 || holder.fence == version);
        Ok(Response::new(IsLockedResponse { header: call.header(0), is_locked }))
    }
}
