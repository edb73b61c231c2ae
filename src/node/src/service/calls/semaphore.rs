//! Unary calls for semaphores, whose messages are those of a lock.

use synod_proto::lock::v1::*;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::semaphore::v1::semaphore_server::Semaphore;
use tonic::{Request, Response, Status};

use super::answers::Filter;
use super::lock::Operations;
use super::service;

service! {
    Semaphore,
    watch Semaphore: Lock, |request| Filter::of(request.request_id.as_deref(), None);
    write {
        renew: RenewRequest -> RenewResponse = SemaphoreRenew,
        release: ReleaseRequest -> ReleaseResponse = SemaphoreRelease,
        force_release: ForceReleaseRequest -> ForceReleaseResponse = SemaphoreForceRelease,
    }
    read {
        get: GetRequest -> GetResponse = SemaphoreGet,
        check_fence: CheckFenceRequest -> CheckFenceResponse = SemaphoreCheckFence,
    }
    async fn acquire(&self, request: Request<AcquireRequest>) -> Result<Response<AcquireResponse>, Status> {
        self.acquire_lock(request, &SEMAPHORE).await
    }
}

const SEMAPHORE: Operations = Operations {
    acquire: Operation::SemaphoreAcquire,
    renew: Operation::SemaphoreRenew,
    release: Operation::SemaphoreRelease,
    get: Query::SemaphoreGet,
};
