//! The services `IndexedMap` and `IndexedMaps`.

use std::collections::BTreeMap;

use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use synod_client::indexed_map::{Change, Entry as Found, EntryId};
use synod_client::{Event as Happened, IndexedMap as Handle, PrimitiveKind, Version};
use synod_proto::atomix_v4::indexedmap::v1::event::{Event as WireChange, Inserted, Removed, Updated};
use synod_proto::atomix_v4::indexedmap::v1::indexed_map_server::IndexedMap;
use synod_proto::atomix_v4::indexedmap::v1::indexed_maps_server::IndexedMaps;
use synod_proto::atomix_v4::indexedmap::v1::*;
use synod_proto::atomix_v4::v1::PrimitiveId;
use tonic::{Request, Response, Status};

use super::copies::{Budget, Copied};
use super::errors::{not_found, status};
use super::request::ttl;
use super::streams::{Responses, changes, size};
use super::{Answer, Gateway, open_and_close};

open_and_close!(IndexedMaps, IndexedMap, |group, name| async move { group.indexed_map(name).len().await }
    .boxed());

fn versioned(Found { value, version, .. }: &Found) -> Option<VersionedValue> {
    Some(VersionedValue { value: value.clone(), version: version.get() })
}

fn entry(found: &Found) -> Option<Entry> {
    Some(Entry { key: found.key.clone(), index: found.index, value: versioned(found) })
}

fn event(found: &Found, change: WireChange) -> Event {
    Event { key: found.key.clone(), index: found.index, event: Some(change) }
}

/// An entry that must exist, for a response.
fn existing(found: Option<Found>) -> Result<Option<Entry>, Status> {
    Ok(entry(&found.ok_or_else(|| not_found("entry"))?))
}

/// Selects the entry with an index, or with a key. If both are set, they must belong to the same entry.
async fn select(map: &Handle, key: String, index: u64) -> Result<EntryId, Status> {
    if index == 0 {
        return Ok(EntryId::Key(key));
    }
    if !key.is_empty() {
        // An index never belongs to another key later.
        let found = map.get(index).await.map_err(status)?.ok_or_else(|| not_found("entry"))?;
        if found.key != key {
            return Err(Status::data_loss(format!("index {index} belongs to another key")));
        }
    }
    Ok(EntryId::Index(index))
}

/// A copy of the entries, which lists those that a clear removes.
struct Copy {
    memory: Copied,
    entries: BTreeMap<u64, Found>,
}

impl Copy {
    /// Copies the entry with a key, or all.
    async fn read(budget: &Budget, map: &Handle, key: &str) -> Result<Self, Status> {
        let mut copy = Self { memory: budget.begin(), entries: BTreeMap::new() };
        if key.is_empty() {
            let mut entries = map.entries(0);
            while let Some(entry) = entries.try_next().await.map_err(status)? {
                copy.put(entry)?;
            }
        } else if let Some(entry) = map.get(key).await.map_err(status)? {
            copy.put(entry)?;
        }
        Ok(copy)
    }

    /// Stores an entry. Returns whether it was not known.
    fn put(&mut self, entry: Found) -> Result<bool, Status> {
        if self.entries.get(&entry.index).is_some_and(|known| known.version >= entry.version) {
            return Ok(false);
        }
        self.remove(entry.index);
        self.memory.add(entry.key.len() + entry.value.len())?;
        self.entries.insert(entry.index, entry);
        Ok(true)
    }

    fn remove(&mut self, index: u64) -> Option<Found> {
        let removed = self.entries.remove(&index)?;
        self.memory.remove(removed.key.len() + removed.value.len());
        Some(removed)
    }

    /// Applies a change. Returns the events for clients, without those that the copy has contained from the start.
    fn apply(&mut self, happened: Happened<Change>) -> Result<Vec<Event>, Status> {
        let removed = |entry: Found, expired| {
            let value = versioned(&entry);
            event(&entry, WireChange::Removed(Removed { value, expired }))
        };
        Ok(match happened.change {
            Change::Appended { entry } if self.put(entry.clone())? => {
                vec![event(&entry, WireChange::Inserted(Inserted { value: versioned(&entry) }))]
            }
            Change::Updated { entry, previous } if self.put(entry.clone())? => {
                let (value, prev_value) = (versioned(&entry), versioned(&previous));
                vec![event(&entry, WireChange::Updated(Updated { value, prev_value }))]
            }
            Change::Removed { entry, expired } => {
                self.remove(entry.index).map(|entry| removed(entry, expired)).into_iter().collect()
            }
            Change::Cleared => {
                let is_cleared = |entry: &&Found| entry.version.get() < happened.index.get();
                let indexes: Vec<_> =
                    self.entries.values().filter(is_cleared).map(|entry| entry.index).collect();
                indexes.into_iter().filter_map(|index| Some(removed(self.remove(index)?, false))).collect()
            }
            _ => Vec::new(),
        })
    }
}

impl Gateway {
    async fn indexed_map(&self, id: Option<PrimitiveId>) -> Result<Handle, Status> {
        Ok(self.group.indexed_map(self.name(PrimitiveKind::IndexedMap, id).await?))
    }
}

#[synod_proto::service]
impl IndexedMap for Gateway {
    async fn create(&self, request: Request<CreateRequest>) -> Answer<CreateResponse> {
        IndexedMaps::create(self, request).await
    }

    async fn close(&self, request: Request<CloseRequest>) -> Answer<CloseResponse> {
        IndexedMaps::close(self, request).await
    }

    async fn size(&self, request: Request<SizeRequest>) -> Answer<SizeResponse> {
        let entries = self.indexed_map(request.into_inner().id).await?.len().await.map_err(status)?;
        Ok(Response::new(SizeResponse { size: size(entries) }))
    }

    async fn append(&self, request: Request<AppendRequest>) -> Answer<AppendResponse> {
        let AppendRequest { id, key, value, ttl: time } = request.into_inner();
        let mut append = self.indexed_map(id).await?.append(key, value);
        if let Some(ttl) = ttl(time)? {
            append = append.ttl(ttl);
        }
        Ok(Response::new(AppendResponse { entry: entry(&append.entry().await.map_err(status)?) }))
    }

    async fn update(&self, request: Request<UpdateRequest>) -> Answer<UpdateResponse> {
        let UpdateRequest { id, key, index, value, ttl: time, prev_version } = request.into_inner();
        let map = self.indexed_map(id).await?;
        let mut update = map.update(select(&map, key, index).await?, value);
        if let Some(ttl) = ttl(time)? {
            update = update.ttl(ttl);
        }
        if prev_version > 0 {
            update = update.if_version(Version(prev_version));
        }
        Ok(Response::new(UpdateResponse { entry: entry(&update.entry().await.map_err(status)?) }))
    }

    async fn get(&self, request: Request<GetRequest>) -> Answer<GetResponse> {
        let GetRequest { id, key, index } = request.into_inner();
        // This is how clients request the index 0.
        if key.is_empty() && index == 0 {
            return Err(not_found("entry"));
        }
        let map = self.indexed_map(id).await?;
        let found = map.get(select(&map, key, index).await?).await.map_err(status)?;
        Ok(Response::new(GetResponse { entry: existing(found)? }))
    }

    async fn first_entry(&self, request: Request<FirstEntryRequest>) -> Answer<FirstEntryResponse> {
        let found = self.indexed_map(request.into_inner().id).await?.first().await.map_err(status)?;
        Ok(Response::new(FirstEntryResponse { entry: existing(found)? }))
    }

    async fn last_entry(&self, request: Request<LastEntryRequest>) -> Answer<LastEntryResponse> {
        let found = self.indexed_map(request.into_inner().id).await?.last().await.map_err(status)?;
        Ok(Response::new(LastEntryResponse { entry: existing(found)? }))
    }

    async fn prev_entry(&self, request: Request<PrevEntryRequest>) -> Answer<PrevEntryResponse> {
        let PrevEntryRequest { id, index } = request.into_inner();
        let found = self.indexed_map(id).await?.last_before(index).await.map_err(status)?;
        Ok(Response::new(PrevEntryResponse { entry: existing(found)? }))
    }

    async fn next_entry(&self, request: Request<NextEntryRequest>) -> Answer<NextEntryResponse> {
        let NextEntryRequest { id, index } = request.into_inner();
        let found = self.indexed_map(id).await?.next_after(index).await.map_err(status)?;
        Ok(Response::new(NextEntryResponse { entry: existing(found)? }))
    }

    async fn remove(&self, request: Request<RemoveRequest>) -> Answer<RemoveResponse> {
        let RemoveRequest { id, key, index, prev_version } = request.into_inner();
        let map = self.indexed_map(id).await?;
        let mut remove = map.remove(select(&map, key, index).await?);
        if prev_version > 0 {
            remove = remove.if_version(Version(prev_version));
        }
        Ok(Response::new(RemoveResponse { entry: existing(remove.await.map_err(status)?)? }))
    }

    async fn clear(&self, request: Request<ClearRequest>) -> Answer<ClearResponse> {
        self.indexed_map(request.into_inner().id).await?.clear().await.map_err(status)?;
        Ok(Response::new(ClearResponse {}))
    }

    type EventsStream = Responses<EventsResponse>;

    async fn events(&self, request: Request<EventsRequest>) -> Answer<Self::EventsStream> {
        let EventsRequest { id, key } = request.into_inner();
        let map = self.indexed_map(id).await?;
        let events = if key.is_empty() { map.events() } else { map.events().key(key.as_str()) };
        let events = events.await.map_err(status)?;
        let mut copy = Copy::read(&self.copies, &map, &key).await?;
        let response = |event| EventsResponse { event: Some(event) };
        let later =
            changes(events, move |change| Ok(copy.apply(change)?.into_iter().map(response).collect()));
        self.event_stream(stream::iter([Ok(response(Event::default()))]).chain(later))
    }

    type EntriesStream = Responses<EntriesResponse>;

    async fn entries(&self, request: Request<EntriesRequest>) -> Answer<Self::EntriesStream> {
        let EntriesRequest { id, watch } = request.into_inner();
        let map = self.indexed_map(id).await?;
        let response = |found: &Found| EntriesResponse { entry: entry(found) };
        if !watch {
            return self.stream(
                map.entries(0).map(move |found| found.map_err(status).map(|found| response(&found))),
            );
        }
        // Subscribe first, so that no change is missed after the entries were read.
        let events = map.events().await.map_err(status)?;
        let mut copy = Copy::read(&self.copies, &map, "").await?;
        let present: Vec<_> = copy.entries.values().map(|found| Ok(response(found))).collect();
        let later = changes(events, move |change| {
            let changed = copy.apply(change)?.into_iter().filter_map(|event| copy.entries.get(&event.index));
            Ok(changed.map(response).collect())
        });
        self.stream(stream::iter(present).chain(later))
    }
}
