//! The services `Map` and `Maps`.

use futures::{FutureExt as _, StreamExt as _};
use synod_client::map::{Change, Entry as Found, Transaction, TransactionResult};
use synod_client::{Map as Handle, PrimitiveKind, Version, Versioned, Watched};
use synod_proto::atomix_v4::map::v1::commit_request::operation::Operation as What;
use synod_proto::atomix_v4::map::v1::commit_request::{self, Operation};
use synod_proto::atomix_v4::map::v1::commit_response::result::Result as Done;
use synod_proto::atomix_v4::map::v1::commit_response::{self, Result as CommitResult};
use synod_proto::atomix_v4::map::v1::event::{Event as WireChange, Inserted, Removed, Updated};
use synod_proto::atomix_v4::map::v1::map_server::Map;
use synod_proto::atomix_v4::map::v1::maps_server::Maps;
use synod_proto::atomix_v4::map::v1::*;
use synod_proto::atomix_v4::v1::PrimitiveId;
use tonic::{Request, Response, Status};

use super::errors::{not_found, status};
use super::request::{ttl, wait};
use super::streams::{Responses, events, size};
use super::{Answer, Gateway, open_and_close};

open_and_close!(Maps, Map, |group, name| async move { group.map(name).len().await }.boxed());

fn versioned(Versioned { value, version }: Versioned) -> VersionedValue {
    VersionedValue { value, version: version.get() }
}

fn event(change: Change) -> EventsResponse {
    let (key, change) = match change {
        Change::Inserted { key, value } => {
            (key, WireChange::Inserted(Inserted { value: Some(versioned(value)) }))
        }
        Change::Updated { key, value, previous } => {
            let (value, prev_value) = (Some(versioned(value)), Some(versioned(previous)));
            (key, WireChange::Updated(Updated { value, prev_value }))
        }
        Change::Removed { key, value, expired, .. } => {
            (key, WireChange::Removed(Removed { value: Some(versioned(value)), expired }))
        }
    };
    EventsResponse { event: Some(Event { key, event: Some(change) }) }
}

fn entry(key: String, value: Versioned) -> EntriesResponse {
    EntriesResponse { entry: Some(Entry { key, value: Some(versioned(value)) }) }
}

fn found(Found { key, value, version }: Found) -> EntriesResponse {
    entry(key, Versioned { value, version })
}

/// The response to a step of a watch. The stream cannot mark a removal, but programs wait for a message: it repeats the entry.
fn watched(step: Watched<Found, Change>) -> Option<EntriesResponse> {
    match step {
        Watched::Present(present) => Some(found(present)),
        Watched::Changed(event) => match event.change {
            Change::Inserted { key, value }
            | Change::Updated { key, value, .. }
            | Change::Removed { key, value, .. } => Some(entry(key, value)),
        },
        Watched::Reset { .. } | Watched::Complete { .. } => None,
    }
}

/// Adds an operation to a transaction.
fn operate(transaction: Transaction, operation: Operation) -> Result<Transaction, Status> {
    let (transaction, ttl, version) = match operation.operation {
        Some(What::Put(commit_request::Put { key, value, ttl, prev_version })) => {
            (transaction.put(key, value).skip_if_equal(), ttl, prev_version)
        }
        Some(What::Insert(commit_request::Insert { key, value, ttl })) => {
            (transaction.insert(key, value), ttl, 0)
        }
        Some(What::Update(commit_request::Update { key, value, ttl, prev_version })) => {
            (transaction.update(key, value), ttl, prev_version)
        }
        Some(What::Remove(commit_request::Remove { key, prev_version })) => {
            (transaction.remove(key), None, prev_version)
        }
        None => {
            return Err(Status::invalid_argument("an operation is empty: set put, insert, update or remove"));
        }
    };
    let transaction = match self::ttl(ttl)? {
        Some(ttl) => transaction.ttl(ttl),
        None => transaction,
    };
    Ok(if version > 0 { transaction.if_version(Version(version)) } else { transaction })
}

/// The result of an operation, in the form for its type.
fn result(kind: &What, TransactionResult { version, previous, .. }: TransactionResult) -> CommitResult {
    let (version, previous) = (version.unwrap_or_default().get(), previous.map(versioned));
    let result = match kind {
        What::Put(_) => Done::Put(commit_response::Put { version, prev_value: previous }),
        What::Insert(_) => Done::Insert(commit_response::Insert { version }),
        What::Update(_) => Done::Update(commit_response::Update { version, prev_value: previous }),
        What::Remove(_) => Done::Remove(commit_response::Remove { value: previous }),
    };
    CommitResult { result: Some(result) }
}

impl Gateway {
    async fn map(&self, id: Option<PrimitiveId>) -> Result<Handle, Status> {
        Ok(self.group.map(self.name(PrimitiveKind::Map, id).await?))
    }
}

#[synod_proto::service]
impl Map for Gateway {
    async fn create(&self, request: Request<CreateRequest>) -> Answer<CreateResponse> {
        Maps::create(self, request).await
    }

    async fn close(&self, request: Request<CloseRequest>) -> Answer<CloseResponse> {
        Maps::close(self, request).await
    }

    async fn size(&self, request: Request<SizeRequest>) -> Answer<SizeResponse> {
        let entries = self.map(request.into_inner().id).await?.len().await.map_err(status)?;
        Ok(Response::new(SizeResponse { size: size(entries) }))
    }

    async fn put(&self, request: Request<PutRequest>) -> Answer<PutResponse> {
        let PutRequest { id, key, value, ttl: time, prev_version } = request.into_inner();
        let mut put = self.map(id).await?.put(key, value).skip_if_equal();
        if let Some(ttl) = ttl(time)? {
            put = put.ttl(ttl);
        }
        if prev_version > 0 {
            put = put.if_version(Version(prev_version));
        }
        let written = put.await.map_err(status)?;
        let prev_value = written.previous.map(versioned);
        Ok(Response::new(PutResponse { version: written.version.get(), prev_value }))
    }

    async fn insert(&self, request: Request<InsertRequest>) -> Answer<InsertResponse> {
        let InsertRequest { id, key, value, ttl: time } = request.into_inner();
        let mut insert = self.map(id).await?.insert(key, value);
        if let Some(ttl) = ttl(time)? {
            insert = insert.ttl(ttl);
        }
        Ok(Response::new(InsertResponse { version: insert.await.map_err(status)?.get() }))
    }

    async fn update(&self, request: Request<UpdateRequest>) -> Answer<UpdateResponse> {
        let UpdateRequest { id, key, value, ttl: time, prev_version } = request.into_inner();
        let mut update = self.map(id).await?.update(key, value);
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
        let GetRequest { id, key } = request.into_inner();
        let found = self.map(id).await?.get(key).await.map_err(status)?.ok_or_else(|| not_found("key"))?;
        Ok(Response::new(GetResponse { value: Some(versioned(found)) }))
    }

    async fn remove(&self, request: Request<RemoveRequest>) -> Answer<RemoveResponse> {
        let RemoveRequest { id, key, prev_version } = request.into_inner();
        let mut remove = self.map(id).await?.remove(key);
        if prev_version > 0 {
            remove = remove.if_version(Version(prev_version));
        }
        let removed = remove.await.map_err(status)?.ok_or_else(|| not_found("key"))?;
        Ok(Response::new(RemoveResponse { value: Some(versioned(removed)) }))
    }

    async fn clear(&self, request: Request<ClearRequest>) -> Answer<ClearResponse> {
        self.map(request.into_inner().id).await?.clear().await.map_err(status)?;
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
        let changes = self.map(id).await?.events();
        let changes = if key.is_empty() { changes } else { changes.key(key) };
        let first = EventsResponse { event: Some(Event::default()) };
        self.event_stream(events(first, changes.await.map_err(status)?, event))
    }

    type EntriesStream = Responses<EntriesResponse>;

    async fn entries(&self, request: Request<EntriesRequest>) -> Answer<Self::EntriesStream> {
        let EntriesRequest { id, watch } = request.into_inner();
        let map = self.map(id).await?;
        if watch {
            let entry = |step: synod_client::Result<_>| step.map(watched).map_err(status).transpose();
            self.stream(map.watch().filter_map(move |step| std::future::ready(entry(step))))
        } else {
            self.stream(map.entries().map(|entry| entry.map(found).map_err(status)))
        }
    }

    async fn commit(&self, request: Request<CommitRequest>) -> Answer<CommitResponse> {
        let CommitRequest { id, operations } = request.into_inner();
        let kinds: Vec<_> = operations.iter().filter_map(|operation| operation.operation.clone()).collect();
        let transaction = operations.into_iter().try_fold(self.map(id).await?.transaction(), operate)?;
        let results = transaction.commit().await.map_err(status)?;
        let results = kinds.iter().zip(results).map(|(kind, done)| result(kind, done)).collect();
        Ok(Response::new(CommitResponse { results }))
    }
}
