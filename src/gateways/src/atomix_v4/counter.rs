//! The services `Counter` and `Counters`.

use futures::FutureExt as _;
use synod_client::{Counter as Handle, PrimitiveKind};
use synod_proto::atomix_v4::counter::v1::counter_server::Counter;
use synod_proto::atomix_v4::counter::v1::counters_server::Counters;
use synod_proto::atomix_v4::counter::v1::*;
use synod_proto::atomix_v4::v1::PrimitiveId;
use tonic::{Request, Response, Status};

use super::errors::status;
use super::{Answer, Gateway, open_and_close};

open_and_close!(Counters, Counter, |group, name| async move { group.counter(name).get().await }.boxed());

impl Gateway {
    async fn counter(&self, id: Option<PrimitiveId>) -> Result<Handle, Status> {
        Ok(self.group.counter(self.name(PrimitiveKind::Counter, id).await?))
    }
}

#[synod_proto::service]
impl Counter for Gateway {
    async fn create(&self, request: Request<CreateRequest>) -> Answer<CreateResponse> {
        Counters::create(self, request).await
    }

    async fn close(&self, request: Request<CloseRequest>) -> Answer<CloseResponse> {
        Counters::close(self, request).await
    }

    async fn set(&self, request: Request<SetRequest>) -> Answer<SetResponse> {
        let SetRequest { id, value } = request.into_inner();
        self.counter(id).await?.set(value).await.map_err(status)?;
        Ok(Response::new(SetResponse { value }))
    }

    async fn update(&self, request: Request<UpdateRequest>) -> Answer<UpdateResponse> {
        let UpdateRequest { id, check, update } = request.into_inner();
        self.counter(id).await?.compare_and_set(check, update).await.map_err(status)?;
        Ok(Response::new(UpdateResponse { value: update }))
    }

    async fn get(&self, request: Request<GetRequest>) -> Answer<GetResponse> {
        let value = self.counter(request.into_inner().id).await?.get().await.map_err(status)?;
        Ok(Response::new(GetResponse { value }))
    }

    async fn increment(&self, request: Request<IncrementRequest>) -> Answer<IncrementResponse> {
        let IncrementRequest { id, delta } = request.into_inner();
        let value = self.counter(id).await?.increment_wrapping(delta).await.map_err(status)?;
        Ok(Response::new(IncrementResponse { value }))
    }

    async fn decrement(&self, request: Request<DecrementRequest>) -> Answer<DecrementResponse> {
        let DecrementRequest { id, delta } = request.into_inner();
        let value = self.counter(id).await?.increment_wrapping(delta.wrapping_neg()).await.map_err(status)?;
        Ok(Response::new(DecrementResponse { value }))
    }
}
