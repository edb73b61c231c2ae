//! The services `Value` and `Values`.

use futures::{FutureExt as _, StreamExt as _, stream};
use synod_client::value::Change;
use synod_client::{PrimitiveKind, Value as Handle, Version, Versioned};
use synod_proto::atomix_v4::v1::PrimitiveId;
use synod_proto::atomix_v4::value::v1::event::{Created, Deleted, Event as WireChange, Updated};
use synod_proto::atomix_v4::value::v1::value_server::Value;
use synod_proto::atomix_v4::value::v1::values_server::Values;
use synod_proto::atomix_v4::value::v1::*;
use tonic::{Request, Response, Status};

use super::errors::{not_found, status};
use super::request::ttl;
use super::streams::{Responses, changes, events};
use super::{Answer, Gateway, open_and_close};

open_and_close!(Values, Value, |group, name| async move { group.value(name).get().await.map(drop) }.boxed());

fn versioned(Versioned { value, version }: Versioned) -> VersionedValue {
    VersionedValue { value, version: version.get() }
}

fn event(change: Change) -> EventsResponse {
    let change = match change {
        Change::Created { value } => WireChange::Created(Created { value: Some(versioned(value)) }),
        Change::Updated { value, previous } => {
            let (value, prev_value) = (Some(versioned(value)), Some(versioned(previous)));
            WireChange::Updated(Updated { value, prev_value })
        }
        Change::Deleted { value, expired } => {
            WireChange::Deleted(Deleted { value: Some(versioned(value)), expired })
        }
    };
    EventsResponse { event: Some(Event { event: Some(change) }) }
}

impl Gateway {
    async fn value(&self, id: Option<PrimitiveId>) -> Result<Handle, Status> {
        Ok(self.group.value(self.name(PrimitiveKind::Value, id).await?))
    }
}

#[synod_proto::service]
impl Value for Gateway {
    async fn create(&self, request: Request<CreateRequest>) -> Answer<CreateResponse> {
        Values::create(self, request).await
    }

    async fn close(&self, request: Request<CloseRequest>) -> Answer<CloseResponse> {
        Values::close(self, request).await
    }

    async fn set(&self, request: Request<SetRequest>) -> Answer<SetResponse> {
        let SetRequest { id, value, ttl: time } = request.into_inner();
        let mut set = self.value(id).await?.set(value);
        if let Some(ttl) = ttl(time)? {
            set = set.ttl(ttl);
        }
        let written = set.await.map_err(status)?;
        let prev_value = written.previous.map(versioned);
        Ok(Response::new(SetResponse { version: written.version.get(), prev_value }))
    }

    async fn insert(&self, request: Request<InsertRequest>) -> Answer<InsertResponse> {
        let InsertRequest { id, value, ttl: time } = request.into_inner();
        let mut insert = self.value(id).await?.insert(value);
        if let Some(ttl) = ttl(time)? {
            insert = insert.ttl(ttl);
        }
        Ok(Response::new(InsertResponse { version: insert.await.map_err(status)?.get() }))
    }

    async fn update(&self, request: Request<UpdateRequest>) -> Answer<UpdateResponse> {
        let UpdateRequest { id, value, prev_version, ttl: time } = request.into_inner();
        let mut update = self.value(id).await?.update(value);
        if let Some(ttl) = ttl(time)? {
            update = update.ttl(ttl);
        }
        if prev_version > 0 {
            update = update.if_version(Version(prev_version));
        }
        let written = update.await.map_err(status)?;
        let prev_value = written.previous.map(versioned);
        Ok(Response::new(UpdateResponse { version: written.version.get(), prev_value }))
    }

    async fn get(&self, request: Request<GetRequest>) -> Answer<GetResponse> {
        let found = self.value(request.into_inner().id).await?.get().await.map_err(status)?;
        let value = Some(versioned(found.ok_or_else(|| not_found("value"))?));
        Ok(Response::new(GetResponse { value }))
    }

    async fn delete(&self, request: Request<DeleteRequest>) -> Answer<DeleteResponse> {
        let DeleteRequest { id, prev_version } = request.into_inner();
        let mut delete = self.value(id).await?.delete();
        if prev_version > 0 {
            delete = delete.if_version(Version(prev_version));
        }
        let deleted = delete.await.map_err(status)?.ok_or_else(|| not_found("value"))?;
        Ok(Response::new(DeleteResponse { value: Some(versioned(deleted)) }))
    }

    type WatchStream = Responses<WatchResponse>;

    async fn watch(&self, request: Request<WatchRequest>) -> Answer<Self::WatchStream> {
        let value = self.value(request.into_inner().id).await?;
        // Subscribe first, so that no change is missed after the value was read.
        let events = value.events().await.map_err(status)?;
        let current = value.get().await.map_err(status)?;
        let seen = current.as_ref().map(|current| current.version).unwrap_or_default();
        let response = |value| WatchResponse { value: Some(versioned(value)) };
        let later = changes(events, move |event| {
            Ok(match event.change {
                Change::Created { value } | Change::Updated { value, .. } if value.version > seen => {
                    vec![response(value)]
                }
                _ => Vec::new(),
            })
        });
        self.stream(stream::iter(current.map(response).map(Ok)).chain(later))
    }

    type EventsStream = Responses<EventsResponse>;

    async fn events(&self, request: Request<EventsRequest>) -> Answer<Self::EventsStream> {
        let changes = self.value(request.into_inner().id).await?.events().await.map_err(status)?;
        let first = EventsResponse { event: Some(Event::default()) };
        self.event_stream(events(first, changes, event))
    }
}
