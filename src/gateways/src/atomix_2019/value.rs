//! The service `ValueService`.

use bytes::Bytes;
use synod_proto::atomix_2019::headers::ResponseHeader;
use synod_proto::atomix_2019::value::value_service_server::ValueService;
use synod_proto::atomix_2019::value::*;
use synod_proto::value::v1 as synod;
use synod_proto::value::v1::event::Event as Change;
use synod_proto::value::v1::value_server::Value;
use synod_types::ErrorCode;
use tonic::{Request, Response, Status};

use super::events::{Events, Watch, until_closed};
use super::headers::{signed, unless};
use super::service::service;
use super::session::Call;

/// The errors of a write whose condition was not met.
const REJECTED: [ErrorCode; 3] = [ErrorCode::AlreadyExists, ErrorCode::Conflict, ErrorCode::NotFound];

impl Call {
    /// The current value, with version 0 if there is none.
    async fn value(&self) -> Result<(Option<ResponseHeader>, synod::GetResponse), Status> {
        let get = synod::GetRequest { primitive: Some(self.reference()) };
        let found = Value::get(&self.services, self.request(get)).await;
        Ok(match unless(found, &[ErrorCode::NotFound])? {
            Some(found) => (self.header_of(&found), found.into_inner()),
            None => (self.header(0), synod::GetResponse::default()),
        })
    }

    /// Replaces a version, or creates the value if the version is 0. Returns the new version, or `None` if the value has
    /// another one.
    async fn replace_version(&mut self, expected_version: u64, value: Bytes) -> Result<Option<u64>, Status> {
        let primitive = Some(self.reference());
        if expected_version == 0 {
            let insert = synod::InsertRequest { primitive, value, ttl_ms: None };
            let done = self.write(insert, |services, request| Value::insert(services, request)).await;
            return Ok(unless(done, &REJECTED)?.map(|done| done.get_ref().version));
        }
        let update = synod::UpdateRequest { primitive, value, ttl_ms: None, expected_version };
        let done = self.write(update, |services, request| Value::update(services, request)).await;
        Ok(unless(done, &REJECTED)?.map(|done| done.get_ref().version))
    }
}

fn event(header: Option<ResponseHeader>, event: synod::Event) -> Option<EventResponse> {
    let (previous, new) = match event.event? {
        Change::Created(change) => (None, change.value),
        Change::Updated(change) => (change.previous, change.value),
        Change::Deleted(change) => (change.value, None),
    };
    let (previous, new) = (previous.unwrap_or_default(), new.unwrap_or_default());
    Some(EventResponse {
        header,
        r#type: event_response::Type::Updated.into(),
        previous_value: previous.value,
        previous_version: signed(previous.version),
        new_value: new.value,
        new_version: signed(new.version),
    })
}

service! { ValueService for Value;
    async fn set(&self, request: Request<SetRequest>) -> Result<Response<SetResponse>, Status> {
        let (mut call, SetRequest { value, .. }) = self.command(request).await?;
        let set = synod::SetRequest { primitive: Some(call.reference()), value, ttl_ms: None };
        let done = call.write(set, |services, request| Value::set(services, request)).await?;
        let header = call.header_of(&done);
        let synod::SetResponse { version, previous } = done.into_inner();
        let synod::Versioned { value: previous_value, version: previous_version } = previous.unwrap_or_default();
        let (version, previous_version) = (signed(version), signed(previous_version));
        Ok(Response::new(SetResponse { header, version, previous_value, previous_version }))
    }

    async fn get(&self, request: Request<GetRequest>) -> Result<Response<GetResponse>, Status> {
        let (call, _) = self.query(request).await?;
        let (header, synod::GetResponse { value, version }) = call.value().await?;
        Ok(Response::new(GetResponse { header, value, version: signed(version) }))
    }

    async fn check_and_set(
        &self,
        request: Request<CheckAndSetRequest>,
    ) -> Result<Response<CheckAndSetResponse>, Status> {
        let (mut call, CheckAndSetRequest { check, update, version, .. }) = self.command(request).await?;
        let by_version = version.max(0).unsigned_abs();
        loop {
            let (header, current) = call.value().await?;
            let fits = if by_version > 0 { current.version == by_version } else { current.value == check };
            if !fits {
                let version = signed(current.version);
                return Ok(Response::new(CheckAndSetResponse { header, version, succeeded: false }));
            }
            // If the value has changed since it was read, it is compared again.
            if let Some(written) = call.replace_version(current.version, update.clone()).await? {
                let (header, version) = (call.header(written), signed(written));
                return Ok(Response::new(CheckAndSetResponse { header, version, succeeded: true }));
            }
        }
    }

    type EventStream = Events<EventResponse>;

    async fn event(&self, request: Request<EventRequest>) -> Result<Response<Self::EventStream>, Status> {
        let (call, _) = self.first_command(request).await?;
        let after = |call: &Call, after_position| {
            synod::WatchRequest { primitive: Some(call.reference()), after_position }
        };
        let closed = call.closed();
        let start = Watch::start(call, after, |services, request| Value::watch(services, request));
        until_closed(closed, async { Ok(start.await?.into_events(event)) }).await
    }
}
