//! The services `CounterMap` and `CounterMaps`, for maps whose values are decimal numbers.

use futures::{FutureExt as _, StreamExt as _};
use synod_client::map::Change;
use synod_client::{ErrorCode, Map as Handle, PrimitiveKind, Version, Versioned, Watched};
use synod_proto::atomix_v4::countermap::v1::counter_map_server::CounterMap;
use synod_proto::atomix_v4::countermap::v1::counter_maps_server::CounterMaps;
use synod_proto::atomix_v4::countermap::v1::event::{Event as WireChange, Inserted, Removed, Updated};
use synod_proto::atomix_v4::countermap::v1::*;
use synod_proto::atomix_v4::v1::PrimitiveId;
use tonic::{Request, Response, Status};

use super::errors::{not_found, status};
use super::request::wait;
use super::streams::{Responses, changes, size};
use super::{Answer, Gateway, open_and_close};

open_and_close!(CounterMaps, Map, |group, name| async move { group.map(name).len().await }.boxed());

fn number(value: &[u8]) -> Result<i64, Status> {
    let number = str::from_utf8(value).ok().and_then(|text| text.parse().ok());
    number.ok_or_else(|| {
        Status::invalid_argument("the entry is not a number: another client has written it as a map")
    })
}

fn event(change: Change) -> Result<EventsResponse, Status> {
    let (key, change) = match change {
        Change::Inserted { key, value } => {
            (key, WireChange::Inserted(Inserted { value: number(&value.value)? }))
        }
        Change::Updated { key, value, previous } => {
            let (value, prev_value) = (number(&value.value)?, number(&previous.value)?);
            (key, WireChange::Updated(Updated { value, prev_value }))
        }
        Change::Removed { key, value, .. } => {
            (key, WireChange::Removed(Removed { value: number(&value.value)? }))
        }
    };
    Ok(EventsResponse { event: Some(Event { key, event: Some(change) }) })
}

fn entry(key: String, value: &[u8]) -> Result<EntriesResponse, Status> {
    Ok(EntriesResponse { entry: Some(Entry { key, value: number(value)? }) })
}

/// The response to a step of a watch. Clients cannot learn from this stream that an entry was removed.
fn watched(step: Watched<synod_client::map::Entry, Change>) -> Option<Result<EntriesResponse, Status>> {
    match step {
        Watched::Present(present) => Some(entry(present.key, &present.value)),
        Watched::Changed(event) => match event.change {
            Change::Inserted { key, value } | Change::Updated { key, value, .. } => {
                Some(entry(key, &value.value))
            }
            Change::Removed { .. } => None,
        },
        Watched::Reset { .. } | Watched::Complete { .. } => None,
    }
}

/// Finds the version of a number that must have this value. The map has conditions only on versions.
async fn version_of(map: &Handle, key: &str, expected: i64) -> Result<Version, Status> {
    let found = map.get(key).await.map_err(status)?.ok_or_else(|| not_found("key"))?;
    let Versioned { value, version } = found;
    match number(&value)? {
        value if value == expected => Ok(version),
        value => Err(Status::aborted(format!("expected {expected}, but found {value}"))),
    }
}

/// Whether another client has written the number after its version was read.
fn is_outdated<T>(result: &synod_client::Result<T>) -> bool {
    result.as_ref().is_err_and(|error| error.code() == ErrorCode::Conflict && !error.may_have_happened())
}

impl Gateway {
    async fn numbers(&self, id: Option<PrimitiveId>) -> Result<Handle, Status> {
        Ok(self.group.map(self.name(PrimitiveKind::Map, id).await?))
    }

    /// Adds to a number, and returns the one before. Clients send 0 if the program has set no difference.
    async fn add_to_number(&self, id: Option<PrimitiveId>, key: String, delta: i64) -> Result<i64, Status> {
        let sum = self.numbers(id).await?.increment_wrapping(key, delta).await.map_err(status)?;
        Ok(sum.wrapping_sub(delta))
    }
}

#[synod_proto::service]
impl CounterMap for Gateway {
    async fn create(&self, request: Request<CreateRequest>) -> Answer<CreateResponse> {
        CounterMaps::create(self, request).await
    }

    async fn close(&self, request: Request<CloseRequest>) -> Answer<CloseResponse> {
        CounterMaps::close(self, request).await
    }

    async fn size(&self, request: Request<SizeRequest>) -> Answer<SizeResponse> {
        let entries = self.numbers(request.into_inner().id).await?.len().await.map_err(status)?;
        Ok(Response::new(SizeResponse { size: size(entries) }))
    }

    async fn set(&self, request: Request<SetRequest>) -> Answer<SetResponse> {
        let SetRequest { id, key, value } = request.into_inner();
        let written =
            self.numbers(id).await?.put(key, value.to_string()).skip_if_equal().await.map_err(status)?;
        let prev_value = written.previous.map(|previous| number(&previous.value)).transpose()?;
        Ok(Response::new(SetResponse { prev_value: prev_value.unwrap_or_default() }))
    }

    async fn insert(&self, request: Request<InsertRequest>) -> Answer<InsertResponse> {
        let InsertRequest { id, key, value } = request.into_inner();
        self.numbers(id).await?.insert(key, value.to_string()).await.map_err(status)?;
        Ok(Response::new(InsertResponse {}))
    }

    async fn update(&self, request: Request<UpdateRequest>) -> Answer<UpdateResponse> {
        let UpdateRequest { id, key, value, prev_value } = request.into_inner();
        let map = self.numbers(id).await?;
        loop {
            let version = version_of(&map, &key, prev_value).await?;
            let updated = map.update(key.as_str(), value.to_string()).if_version(version).await;
            if !is_outdated(&updated) {
                updated.map_err(status)?;
                return Ok(Response::new(UpdateResponse { prev_value }));
            }
        }
    }

    async fn increment(&self, request: Request<IncrementRequest>) -> Answer<IncrementResponse> {
        let IncrementRequest { id, key, delta } = request.into_inner();
        let delta = if delta == 0 { 1 } else { delta };
        let prev_value = self.add_to_number(id, key, delta).await?;
        Ok(Response::new(IncrementResponse { prev_value }))
    }

    async fn decrement(&self, request: Request<DecrementRequest>) -> Answer<DecrementResponse> {
        let DecrementRequest { id, key, delta } = request.into_inner();
        let delta = if delta == 0 { 1 } else { delta };
        let prev_value = self.add_to_number(id, key, delta.wrapping_neg()).await?;
        Ok(Response::new(DecrementResponse { prev_value }))
    }

    async fn get(&self, request: Request<GetRequest>) -> Answer<GetResponse> {
        let GetRequest { id, key } = request.into_inner();
        let found =
            self.numbers(id).await?.get(key).await.map_err(status)?.ok_or_else(|| not_found("key"))?;
        Ok(Response::new(GetResponse { value: number(&found.value)? }))
    }

    async fn remove(&self, request: Request<RemoveRequest>) -> Answer<RemoveResponse> {
        let RemoveRequest { id, key, prev_value } = request.into_inner();
        let map = self.numbers(id).await?;
        loop {
            let version = version_of(&map, &key, prev_value).await?;
            let removed = map.remove(key.as_str()).if_version(version).await;
            if !is_outdated(&removed) {
                removed.map_err(status)?;
                return Ok(Response::new(RemoveResponse { value: prev_value }));
            }
        }
    }

    async fn clear(&self, request: Request<ClearRequest>) -> Answer<ClearResponse> {
        self.numbers(request.into_inner().id).await?.clear().await.map_err(status)?;
        Ok(Response::new(ClearResponse {}))
    }

    async fn lock(&self, request: Request<LockRequest>) -> Answer<LockResponse> {
        let wait = wait(&request, request.get_ref().timeout)?;
        let caller = self.caller(&request)?;
        let LockRequest { id, keys, .. } = request.into_inner();
        self.lock_keys(caller, &self.name(PrimitiveKind::Map, id).await?, keys, wait).await?;
        Ok(Response::new(LockResponse {}))
    }

    async fn unlock(&self, request: Request<UnlockRequest>) -> Answer<UnlockResponse> {
        let caller = self.caller(&request)?;
        let UnlockRequest { id, keys } = request.into_inner();
        self.unlock_keys(caller, &self.name(PrimitiveKind::Map, id).await?, keys).await?;
        Ok(Response::new(UnlockResponse {}))
    }

    type EventsStream = Responses<EventsResponse>;

    async fn events(&self, request: Request<EventsRequest>) -> Answer<Self::EventsStream> {
        let EventsRequest { id, key } = request.into_inner();
        let events = self.numbers(id).await?.events();
        let events = if key.is_empty() { events } else { events.key(key) }.await.map_err(status)?;
        let first = EventsResponse { event: Some(Event::default()) };
        let later = changes(events, |found| Ok(vec![event(found.change)?]));
        self.event_stream(futures::stream::iter([Ok(first)]).chain(later))
    }

    type EntriesStream = Responses<EntriesResponse>;

    async fn entries(&self, request: Request<EntriesRequest>) -> Answer<Self::EntriesStream> {
        let EntriesRequest { id, watch } = request.into_inner();
        let map = self.numbers(id).await?;
        if watch {
            let entry = |step: synod_client::Result<_>| step.map_err(status).map(watched).transpose();
            let entries = map.watch().filter_map(move |step| std::future::ready(entry(step)));
            self.stream(entries.map(Result::flatten))
        } else {
            let entries = map.entries().map(|found| found.map_err(status));
            self.stream(entries.map(|found| found.and_then(|found| entry(found.key, &found.value))))
        }
    }
}
