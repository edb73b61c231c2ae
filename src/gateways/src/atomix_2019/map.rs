//! The service `MapService`.

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use synod_proto::atomix_2019::headers::ResponseHeader;
use synod_proto::atomix_2019::map::map_service_server::MapService;
use synod_proto::atomix_2019::map::*;
use synod_proto::map::v1 as synod;
use synod_proto::map::v1::event::Event as Change;
use synod_proto::map::v1::map_server::Map;
use synod_types::ErrorCode;
use tonic::{Request, Response, Status};

use super::events::{Events, Watch, open, until_closed};
use super::headers::{code, signed, unless};
use super::service::service;
use super::session::Call;

/// The version with which a client requires that a key does not exist.
const ABSENT: i64 = -1;

/// The status and the previous entry.
type Outcome = (Option<ResponseHeader>, ResponseStatus, Option<synod::Versioned>);

fn ttl(ms: i64) -> Option<u64> {
    u64::try_from(ms).ok().filter(|ms| *ms > 0)
}

impl Call {
    /// The current entry, with version 0 if there is none.
    async fn entry(&self, key: &str) -> Result<(Option<ResponseHeader>, synod::Versioned), Status> {
        let (primitive, key) = (Some(self.reference()), key.to_owned());
        let get = synod::GetRequest { primitive, key, ignore_transactions: false };
        let Some(found) = unless(Map::get(&self.services, self.request(get)).await, &[ErrorCode::NotFound])?
        else {
            return Ok((self.header(0), synod::Versioned::default()));
        };
        let header = self.header_of(&found);
        let synod::GetResponse { value, version, .. } = found.into_inner();
        Ok((header, synod::Versioned { value, version }))
    }

    /// The version that an entry must have. `None` if it does not have the required value.
    async fn expected_version(&self, key: &str, condition: &Condition) -> Result<Option<u64>, Status> {
        match condition {
            Condition::Version(version) => Ok(Some(*version)),
            Condition::Value(value) => {
                let (_, entry) = self.entry(key).await?;
                Ok(Some(entry.version).filter(|version| *version > 0 && entry.value == value))
            }
        }
    }

    /// The outcome of a write whose condition was not met.
    async fn failed(&self, key: &str) -> Result<Outcome, Status> {
        let (header, entry) = self.entry(key).await?;
        Ok((header, ResponseStatus::PreconditionFailed, Some(entry)))
    }

    /// Sets an entry. `expected` 0: any version, or no entry.
    async fn put(&mut self, put: synod::PutRequest) -> Result<Outcome, Status> {
        let key = put.key.clone();
        let written = self.write(put, |services, request| Map::put(services, request)).await;
        let Some(written) = unless(written, &[ErrorCode::Conflict])? else { return self.failed(&key).await };
        let synod::PutResponse { version, previous } = written.into_inner();
        let is_unchanged = previous.as_ref().is_some_and(|previous| previous.version == version);
        let status = if is_unchanged { ResponseStatus::Noop } else { ResponseStatus::Ok };
        // Clients use the index as the version of the entry.
        Ok((self.header(version), status, previous))
    }

    async fn insert(&mut self, insert: synod::InsertRequest) -> Result<Outcome, Status> {
        let key = insert.key.clone();
        let written = self.write(insert, |services, request| Map::insert(services, request)).await;
        match unless(written, &[ErrorCode::AlreadyExists])? {
            Some(written) => Ok((self.header(written.get_ref().version), ResponseStatus::Ok, None)),
            None => self.failed(&key).await,
        }
    }

    async fn remove(&mut self, key: String, expected_version: u64) -> Result<Outcome, Status> {
        let remove =
            synod::RemoveRequest { primitive: Some(self.reference()), key: key.clone(), expected_version };
        match self.write(remove, |services, request| Map::remove(services, request)).await {
            Err(status) if code(&status) == ErrorCode::NotFound => {
                Ok((self.header(0), ResponseStatus::Noop, None))
            }
            removed => match unless(removed, &[ErrorCode::Conflict])? {
                Some(removed) => {
                    let header = self.header_of(&removed);
                    Ok((header, ResponseStatus::Ok, removed.into_inner().removed))
                }
                None => self.failed(&key).await,
            },
        }
    }
}

/// What an entry must be before a write.
enum Condition {
    Version(u64),
    Value(Bytes),
}

impl Condition {
    /// A version comes before a value. Without both, every entry fits.
    fn of(version: i64, value: Option<Bytes>) -> Self {
        let version = version.max(0).unsigned_abs();
        value.filter(|_| version == 0).map_or(Self::Version(version), Self::Value)
    }

    /// Whether an outcome is final. Otherwise, the entry has changed since its value was compared.
    const fn is_decided(&self, (_, status, _): &Outcome) -> bool {
        matches!(self, Self::Version(_)) || !matches!(status, ResponseStatus::PreconditionFailed)
    }
}

/// The previous entry, as the fields of a response.
fn fields(previous: Option<synod::Versioned>) -> (Bytes, i64) {
    let synod::Versioned { value, version } = previous.unwrap_or_default();
    (value, signed(version))
}

fn event(header: Option<ResponseHeader>, synod::Event { key, event }: synod::Event) -> Option<EventResponse> {
    let (r#type, old, new) = match event? {
        Change::Inserted(change) => (event_response::Type::Inserted, None, change.value),
        Change::Updated(change) => (event_response::Type::Updated, change.previous, change.value),
        Change::Removed(change) => (event_response::Type::Removed, change.value, None),
    };
    let ((old_value, old_version), (new_value, new_version)) = (fields(old), fields(new));
    let r#type = r#type.into();
    Some(EventResponse { header, r#type, key, old_value, old_version, new_value, new_version })
}

service! { MapService for Map;
    async fn size(&self, request: Request<SizeRequest>) -> Result<Response<SizeResponse>, Status> {
        let (call, _) = self.query(request).await?;
        let (primitive, partition) = (Some(call.reference()), Some(call.partition));
        let len = synod::LenRequest { primitive, partition, ignore_transactions: false };
        let found = Map::len(&call.services, call.request(len)).await?;
        let (header, entries) = (call.header_of(&found), found.get_ref().entries);
        Ok(Response::new(SizeResponse { header, size: i32::try_from(entries).unwrap_or(i32::MAX) }))
    }

    async fn exists(&self, request: Request<ExistsRequest>) -> Result<Response<ExistsResponse>, Status> {
        let (call, ExistsRequest { key, .. }) = self.query(request).await?;
        let (header, entry) = call.entry(&key).await?;
        Ok(Response::new(ExistsResponse { header, contains_key: entry.version != 0 }))
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        let (mut call, PutRequest { key, value, version, ttl: ttl_ms, .. }) = self.command(request).await?;
        let (primitive, ttl_ms) = (Some(call.reference()), ttl(ttl_ms));
        let (header, status, previous) = if version == ABSENT {
            call.insert(synod::InsertRequest { primitive, key, value, ttl_ms }).await?
        } else {
            let expected_version = version.max(0).unsigned_abs();
            call.put(synod::PutRequest { primitive, key, value, ttl_ms, expected_version, skip_if_equal: true, omit_previous: false }).await?
        };
        let (previous_value, previous_version) = fields(previous);
        Ok(Response::new(PutResponse { header, status: status.into(), previous_value, previous_version }))
    }

    async fn replace(&self, request: Request<ReplaceRequest>) -> Result<Response<ReplaceResponse>, Status> {
        let (mut call, request) = self.command(request).await?;
        let ReplaceRequest { key, previous_value, previous_version, new_value, ttl: ttl_ms, .. } = request;
        let (condition, ttl_ms) = (Condition::of(previous_version, Some(previous_value)), ttl(ttl_ms));
        let (header, status, previous) = loop {
            let Some(expected_version) = call.expected_version(&key, &condition).await? else {
                break call.failed(&key).await?;
            };
            let (primitive, key, value) = (Some(call.reference()), key.clone(), new_value.clone());
            let put = synod::PutRequest { primitive, key, value, ttl_ms, expected_version, skip_if_equal: true, omit_previous: false };
            let outcome = call.put(put).await?;
            if condition.is_decided(&outcome) {
                break outcome;
            }
        };
        let (previous_value, previous_version) = fields(previous);
        Ok(Response::new(ReplaceResponse { header, status: status.into(), previous_value, previous_version }))
    }

    async fn get(&self, request: Request<GetRequest>) -> Result<Response<GetResponse>, Status> {
        let (call, GetRequest { key, .. }) = self.query(request).await?;
        let (header, synod::Versioned { value, version }) = call.entry(&key).await?;
        Ok(Response::new(GetResponse { header, value, version: signed(version) }))
    }

    async fn remove(&self, request: Request<RemoveRequest>) -> Result<Response<RemoveResponse>, Status> {
        let (mut call, RemoveRequest { key, value, version, .. }) = self.command(request).await?;
        let condition = Condition::of(version, Some(value).filter(|value| !value.is_empty()));
        let (header, status, previous) = loop {
            let Some(expected_version) = call.expected_version(&key, &condition).await? else {
                break call.failed(&key).await?;
            };
            let outcome = call.remove(key.clone(), expected_version).await?;
            if condition.is_decided(&outcome) {
                break outcome;
            }
        };
        let (previous_value, previous_version) = fields(previous);
        Ok(Response::new(RemoveResponse { header, status: status.into(), previous_value, previous_version }))
    }

    async fn clear(&self, request: Request<ClearRequest>) -> Result<Response<ClearResponse>, Status> {
        let (mut call, _) = self.command(request).await?;
        let clear = synod::ClearRequest { primitive: Some(call.reference()), partition: Some(call.partition) };
        let cleared = call.write(clear, |services, request| Map::clear(services, request)).await?;
        Ok(Response::new(ClearResponse { header: call.header_of(&cleared) }))
    }

    type EventsStream = Events<EventResponse>;

    async fn events(&self, request: Request<EventRequest>) -> Result<Response<Self::EventsStream>, Status> {
        let (call, _) = self.first_command(request).await?;
        let after = |call: &Call, after_position| {
            let (primitive, partition) = (Some(call.reference()), Some(call.partition));
            synod::WatchRequest { primitive, partition, after_position, ..Default::default() }
        };
        let closed = call.closed();
        let start = Watch::start(call, after, |services, request| Map::watch(services, request));
        until_closed(closed, async { Ok(start.await?.into_events(event)) }).await
    }

    type EntriesStream = Events<EntriesResponse>;

    async fn entries(&self, request: Request<EntriesRequest>) -> Result<Response<Self::EntriesStream>, Status> {
        let (call, _) = self.query(request).await?;
        let list = || {
            let (primitive, partition) = (Some(call.reference()), Some(call.partition));
            synod::ListRequest { primitive, partition, ..Default::default() }
        };
        let chunks = open(&call, |services, request| Map::list(services, request), list).await?;
        let header = call.header(0);
        let entries = chunks.flat_map(move |chunk| {
            let header = header.clone();
            let entry = move |synod::Entry { key, value, version }| {
                Ok(EntriesResponse { header: header.clone(), key, value, version: signed(version) })
            };
            match chunk {
                Ok(chunk) => stream::iter(chunk.entries).map(entry).left_stream(),
                Err(status) => stream::iter([Err(status)]).right_stream(),
            }
        });
        Ok(Response::new(entries.boxed()))
    }
}
