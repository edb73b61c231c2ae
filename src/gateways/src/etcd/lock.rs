//! The service `Lock`.

use bytes::Bytes;
use synod_proto::etcd::v3lockpb::lock_server::Lock;
use synod_proto::etcd::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use tonic::{Request, Response, Status};

use super::caller::Gateway;
use super::queue::{deletion, raw};

#[synod_proto::service]
impl Lock for Gateway {
    async fn lock(&self, request: Request<LockRequest>) -> Result<Response<LockResponse>, Status> {
        let caller = self.caller(&request)?;
        let LockRequest { name, lease } = request.into_inner();
        let (place, header) = self.wait_in_queue(&caller, &name, lease, Bytes::new()).await.map_err(raw)?;
        Ok(Response::new(LockResponse { header, key: place.key }))
    }

    async fn unlock(&self, request: Request<UnlockRequest>) -> Result<Response<UnlockResponse>, Status> {
        let caller = self.caller(&request)?;
        let (header, _) = caller.execute(deletion(&request.into_inner().key)).await.map_err(raw)?;
        Ok(Response::new(UnlockResponse { header }))
    }
}
