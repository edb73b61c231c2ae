//! The service `CounterService`. Its clients send no keep-alives, so their commands extend the session.

use std::time::Duration;

use synod_proto::atomix_2019::counter::counter_service_server::CounterService;
use synod_proto::atomix_2019::counter::*;
use synod_proto::counter::v1 as synod;
use synod_proto::counter::v1::counter_server::Counter;
use synod_proto::types::v1::Error as WireError;
use synod_types::{ErrorCode, PrimitiveKind};
use tonic::{Request, Response, Status};

use super::headers::unless;
use super::session::{Call, Gateway};

/// The timeout of a session. After it, a counter can still be used.
const SESSION_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Adds to the counter, and wraps around on overflow.
async fn add(call: &mut Call, delta: i64) -> Result<Response<synod::IncrementResponse>, Status> {
    // Below feature level 6, the first attempt wraps around, and `wrap` would be rejected.
    let checked = synod::IncrementRequest { primitive: Some(call.reference()), delta, wrap: false };
    match call.write(checked.clone(), |services, request| Counter::increment(services, request)).await {
        Err(status) if WireError::from_status(&status).fields.iter().any(|field| field.name == "delta") => {
            let wrapping = synod::IncrementRequest { wrap: true, ..checked };
            call.write(wrapping, |services, request| Counter::increment(services, request)).await
        }
        done => done,
    }
}

#[synod_proto::service]
impl CounterService for Gateway {
    async fn create(&self, request: Request<CreateRequest>) -> Result<Response<CreateResponse>, Status> {
        let (call, _) = self.query(request).await?;
        let header = Self::create(self, &call, SESSION_TIMEOUT).await?;
        Ok(Response::new(CreateResponse { header }))
    }

    async fn close(&self, request: Request<CloseRequest>) -> Result<Response<CloseResponse>, Status> {
        let (mut call, CloseRequest { delete, .. }) = self.call(request)?;
        let header = Self::close(self, &mut call, PrimitiveKind::Counter, delete).await?;
        Ok(Response::new(CloseResponse { header }))
    }

    async fn set(&self, request: Request<SetRequest>) -> Result<Response<SetResponse>, Status> {
        let (mut call, SetRequest { value, .. }) = self.command(request).await?;
        let set = synod::SetRequest { primitive: Some(call.reference()), value };
        let done = call.write(set, |services, request| Counter::set(services, request)).await?;
        let (header, previous_value) = (call.header_of(&done), done.get_ref().previous);
        Ok(Response::new(SetResponse { header, previous_value }))
    }

    async fn get(&self, request: Request<GetRequest>) -> Result<Response<GetResponse>, Status> {
        let (call, _) = self.query(request).await?;
        let get = synod::GetRequest { primitive: Some(call.reference()) };
        let found = Counter::get(&call.services, call.request(get)).await?;
        Ok(Response::new(GetResponse { header: call.header_of(&found), value: found.get_ref().value }))
    }

    async fn increment(
        &self,
        request: Request<IncrementRequest>,
    ) -> Result<Response<IncrementResponse>, Status> {
        let (mut call, IncrementRequest { delta, .. }) = self.command(request).await?;
        let done = add(&mut call, delta).await?;
        let (header, next_value) = (call.header_of(&done), done.get_ref().value);
        let previous_value = next_value.wrapping_sub(delta);
        Ok(Response::new(IncrementResponse { header, previous_value, next_value }))
    }

    async fn decrement(
        &self,
        request: Request<DecrementRequest>,
    ) -> Result<Response<DecrementResponse>, Status> {
        let (mut call, DecrementRequest { delta, .. }) = self.command(request).await?;
        let done = add(&mut call, delta.wrapping_neg()).await?;
        let (header, next_value) = (call.header_of(&done), done.get_ref().value);
        let previous_value = next_value.wrapping_add(delta);
        Ok(Response::new(DecrementResponse { header, previous_value, next_value }))
    }

    async fn check_and_set(
        &self,
        request: Request<CheckAndSetRequest>,
    ) -> Result<Response<CheckAndSetResponse>, Status> {
        let (mut call, CheckAndSetRequest { expect: expected, update: value, .. }) =
            self.command(request).await?;
        let update = synod::UpdateRequest { primitive: Some(call.reference()), expected, value };
        let done = call.write(update, |services, request| Counter::update(services, request)).await;
        let done = unless(done, &[ErrorCode::Conflict])?;
        let header = done.as_ref().map_or_else(|| call.header(0), |done| call.header_of(done));
        Ok(Response::new(CheckAndSetResponse { header, succeeded: done.is_some() }))
    }
}
