//! The services `Lock` and `Locks`, and locks on keys.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_client::lock::Guard;
use synod_client::{ErrorCode, PrimitiveKind};
use synod_proto::atomix_v4::lock::v1::lock_server::Lock;
use synod_proto::atomix_v4::lock::v1::locks_server::Locks;
use synod_proto::atomix_v4::lock::v1::*;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use super::errors::{not_found, status};
use super::ownership::Caller;
use super::request::wait;
use super::{Answer, Gateway};

/// The name of the lock for a key.
fn key_lock(map: &str, key: &str) -> String {
    format!("atomix-key/{map}/{key}")
}

fn not_held() -> Status {
    Status::aborted("this client does not hold the lock")
}

impl Gateway {
    /// The connection on which a request has arrived.
    pub(super) fn caller<T>(&self, request: &Request<T>) -> Result<Caller, Status> {
        let caller = request.extensions().get::<Caller>();
        caller.copied().ok_or_else(|| Status::internal("the connection of the request is unknown"))
    }

    async fn acquire(&self, name: &str, wait: Option<Duration>) -> Result<Guard, Status> {
        let mut acquire = self.group.lock(name).acquire();
        if let Some(wait) = wait {
            acquire = acquire.wait(wait);
        }
        acquire.await.map_err(status)
    }

    async fn release(&self, caller: Caller, name: &str) -> Result<(), Status> {
        let guard = self.ownership.take_lock(caller, name).ok_or_else(not_held)?;
        guard.release().await.map_err(status)
    }

    /// Locks keys of a map against other callers of this method: all or none. Does not affect reads and writes.
    pub(super) async fn lock_keys(
        &self,
        caller: Caller,
        map: &str,
        keys: Vec<String>,
        wait: Option<Duration>,
    ) -> Result<(), Status> {
        let begun = Instant::now();
        let mut guards = Vec::new();
        // All callers use the same order, so they never wait for each other forever.
        for key in BTreeSet::from_iter(keys) {
            let left = wait.map(|wait| wait.saturating_sub(begun.elapsed()));
            guards.push(self.acquire(&key_lock(map, &key), left).await?);
        }
        guards.into_iter().try_for_each(|guard| self.ownership.add_lock(caller, guard))
    }

    /// Releases locks of [`Gateway::lock_keys`].
    pub(super) async fn unlock_keys(
        &self,
        caller: Caller,
        map: &str,
        keys: Vec<String>,
    ) -> Result<(), Status> {
        let mut result = Ok(());
        for key in keys {
            result = result.and(self.release(caller, &key_lock(map, &key)).await);
        }
        result
    }
}

#[synod_proto::service]
impl Locks for Gateway {
    async fn create(&self, request: Request<CreateRequest>) -> Answer<CreateResponse> {
        let caller = self.caller(&request)?;
        let name = self.name(PrimitiveKind::Lock, request.into_inner().id).await?;
        self.group.lock(&name).status().await.map_err(status)?;
        self.ownership.opened(caller, &format!("lock/{name}"))?;
        Ok(Response::new(CreateResponse { config: Some(Config {}) }))
    }

    /// Releases the lock, if it belongs to this connection, and the client has closed it as often as it has opened it.
    async fn close(&self, request: Request<CloseRequest>) -> Answer<CloseResponse> {
        let caller = self.caller(&request)?;
        let name = self.name(PrimitiveKind::Lock, request.into_inner().id).await?;
        if self.ownership.closed(caller, &format!("lock/{name}"))
            && let Some(guard) = self.ownership.take_own_lock(caller, &name)
        {
            match guard.release().await {
                // The lock was lost before.
                Err(error) if error.code() != ErrorCode::NotHeld => return Err(status(error)),
                _ => {}
            }
        }
        Ok(Response::new(CloseResponse {}))
    }
}

#[synod_proto::service]
impl Lock for Gateway {
    async fn create(&self, request: Request<CreateRequest>) -> Answer<CreateResponse> {
        Locks::create(self, request).await
    }

    async fn close(&self, request: Request<CloseRequest>) -> Answer<CloseResponse> {
        Locks::close(self, request).await
    }

    async fn lock(&self, request: Request<LockRequest>) -> Answer<LockResponse> {
        let wait = wait(&request, request.get_ref().timeout)?;
        let caller = self.caller(&request)?;
        let guard =
            self.acquire(&self.name(PrimitiveKind::Lock, request.into_inner().id).await?, wait).await?;
        let version = guard.fence().get();
        self.ownership.add_lock(caller, guard)?;
        Ok(Response::new(LockResponse { version }))
    }

    async fn unlock(&self, request: Request<UnlockRequest>) -> Answer<UnlockResponse> {
        let caller = self.caller(&request)?;
        self.release(caller, &self.name(PrimitiveKind::Lock, request.into_inner().id).await?).await?;
        Ok(Response::new(UnlockResponse {}))
    }

    async fn get_lock(&self, request: Request<GetLockRequest>) -> Answer<GetLockResponse> {
        let lock = self
            .group
            .lock(self.name(PrimitiveKind::Lock, request.into_inner().id).await?)
            .status()
            .await
            .map_err(status)?;
        let holder = lock.holders.first().ok_or_else(|| not_found("holder of the lock"))?;
        Ok(Response::new(GetLockResponse { version: holder.fence.get() }))
    }
}
