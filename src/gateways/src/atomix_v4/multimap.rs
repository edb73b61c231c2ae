//! The services `MultiMap` and `MultiMaps`.

use std::collections::{BTreeMap, BTreeSet};

use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use synod_client::multimap::Change;
use synod_client::{Event as Happened, MultiMap as Handle, PrimitiveKind};
use synod_proto::atomix_v4::multimap::v1::event::{Added, Event as WireChange, Removed};
use synod_proto::atomix_v4::multimap::v1::multi_map_server::MultiMap;
use synod_proto::atomix_v4::multimap::v1::multi_maps_server::MultiMaps;
use synod_proto::atomix_v4::multimap::v1::*;
use synod_proto::atomix_v4::v1::PrimitiveId;
use tonic::{Request, Response, Status};

use super::copies::Copied;
use super::errors::{not_found, status};
use super::streams::{Responses, changes, size};
use super::{Answer, Gateway, open_and_close};

/// Maximum number of values in one request to the group.
const VALUES_MAX: usize = 128;

/// Maximum size of the values in a response. Clients reject larger ones.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// Number of keys that are read at the same time.
const READS: usize = 16;

open_and_close!(MultiMaps, MultiMap, |group, name| async move { group.multimap(name).len().await }.boxed());

/// All values of a key.
async fn values(map: &Handle, key: &str) -> Result<Vec<String>, Status> {
    let (mut values, mut found, mut bytes) = (Vec::new(), map.get(key), 0);
    while let Some(value) = found.try_next().await.map_err(status)? {
        bytes += value.len();
        if bytes > RESPONSE_BYTES_MAX {
            return Err(Status::resource_exhausted("the key has too many values for one response"));
        }
        values.push(value);
    }
    Ok(values)
}

async fn entry(map: Handle, key: String) -> Result<Entry, Status> {
    Ok(Entry { values: values(&map, &key).await?, key })
}

/// Adds values to a key. Returns whether one of them did not exist.
async fn add(map: &Handle, key: &str, values: &[String]) -> Result<bool, Status> {
    let mut added = 0;
    for values in values.chunks(VALUES_MAX) {
        added += map.add(key, values).await.map_err(status)?;
    }
    Ok(added > 0)
}

/// Removes values from a key. Returns whether one of them existed.
async fn remove(map: &Handle, key: &str, values: &[String]) -> Result<bool, Status> {
    let mut removed = 0;
    for values in values.chunks(VALUES_MAX) {
        removed += map.remove(key, values).await.map_err(status)?;
    }
    Ok(removed > 0)
}

/// A copy of keys and values, which lists the values that a replacement or clear removes.
struct Copy {
    memory: Copied,
    keys: BTreeMap<String, BTreeSet<String>>,
}

impl Copy {
    /// Sets the values of a key. Returns one event for each difference.
    fn replace(&mut self, key: &str, values: BTreeSet<String>) -> Result<Vec<Event>, Status> {
        let known = self.keys.remove(key).unwrap_or_default();
        let event = |change| Event { key: key.to_owned(), event: Some(change) };
        let mut events = Vec::new();
        for value in known.difference(&values) {
            self.memory.remove(value.len());
            events.push(event(WireChange::Removed(Removed { value: value.clone() })));
        }
        for value in values.difference(&known) {
            self.memory.add(value.len())?;
            events.push(event(WireChange::Added(Added { value: value.clone() })));
        }
        if !values.is_empty() {
            self.keys.insert(key.to_owned(), values);
        }
        Ok(events)
    }

    /// Applies a change. `is_there` returns whether a key is on the partition of the change.
    fn apply(&mut self, change: Change, is_there: impl Fn(&str) -> bool) -> Result<Vec<Event>, Status> {
        match change {
            Change::Added { key, values } => {
                let known = self.keys.get(&key).cloned().unwrap_or_default();
                self.replace(&key, known.into_iter().chain(values).collect())
            }
            Change::Removed { key, values } => {
                let mut known = self.keys.get(&key).cloned().unwrap_or_default();
                known.retain(|value| !values.contains(value));
                self.replace(&key, known)
            }
            Change::Replaced { key, values } => self.replace(&key, values.into_iter().collect()),
            Change::Cleared => {
                let keys: Vec<_> = self.keys.keys().filter(|key| is_there(key)).cloned().collect();
                let events = keys.iter().map(|key| self.replace(key, BTreeSet::new()));
                Ok(events.collect::<Result<Vec<_>, _>>()?.concat())
            }
            _ => Ok(Vec::new()),
        }
    }
}

impl Gateway {
    async fn multimap(&self, id: Option<PrimitiveId>) -> Result<Handle, Status> {
        Ok(self.group.multimap(self.name(PrimitiveKind::MultiMap, id).await?))
    }

    /// Copies a key, or all keys.
    async fn copy_multimap(&self, map: &Handle, key: &str) -> Result<Copy, Status> {
        let mut copy = Copy { memory: self.copies.begin(), keys: BTreeMap::new() };
        let keys = if key.is_empty() { map.keys() } else { stream::iter([Ok(key.to_owned())]).boxed() };
        let entries = keys.map_err(status).map_ok(|key| entry(map.clone(), key)).try_buffer_unordered(READS);
        let mut entries = std::pin::pin!(entries);
        while let Some(Entry { key, values }) = entries.try_next().await? {
            copy.replace(&key, values.into_iter().collect())?;
        }
        Ok(copy)
    }

    /// Applies a change to a copy.
    fn apply(&self) -> impl Fn(&mut Copy, Happened<Change>) -> Result<Vec<Event>, Status> + Send + use<> {
        let topology = self.group.topology();
        move |copy, happened| {
            let is_there = |key: &str| topology.slots.partition_of(key.as_bytes()) == happened.partition;
            copy.apply(happened.change, is_there)
        }
    }
}

#[synod_proto::service]
impl MultiMap for Gateway {
    async fn create(&self, request: Request<CreateRequest>) -> Answer<CreateResponse> {
        MultiMaps::create(self, request).await
    }

    async fn close(&self, request: Request<CloseRequest>) -> Answer<CloseResponse> {
        MultiMaps::close(self, request).await
    }

    async fn size(&self, request: Request<SizeRequest>) -> Answer<SizeResponse> {
        let keys = self.multimap(request.into_inner().id).await?.len().await.map_err(status)?;
        Ok(Response::new(SizeResponse { size: size(keys) }))
    }

    async fn put(&self, request: Request<PutRequest>) -> Answer<PutResponse> {
        let PutRequest { id, key, value } = request.into_inner();
        let is_new = add(&self.multimap(id).await?, &key, &[value]).await?;
        if is_new {
            Ok(Response::new(PutResponse {}))
        } else {
            Err(Status::already_exists("the key has the value"))
        }
    }

    async fn put_all(&self, request: Request<PutAllRequest>) -> Answer<PutAllResponse> {
        let PutAllRequest { id, key, values } = request.into_inner();
        let updated = add(&self.multimap(id).await?, &key, &values).await?;
        Ok(Response::new(PutAllResponse { updated }))
    }

    async fn put_entries(&self, request: Request<PutEntriesRequest>) -> Answer<PutEntriesResponse> {
        let PutEntriesRequest { id, entries } = request.into_inner();
        let (map, mut updated) = (self.multimap(id).await?, false);
        for Entry { key, values } in entries {
            updated |= add(&map, &key, &values).await?;
        }
        Ok(Response::new(PutEntriesResponse { updated }))
    }

    async fn replace(&self, request: Request<ReplaceRequest>) -> Answer<ReplaceResponse> {
        let ReplaceRequest { id, key, values: new } = request.into_inner();
        let map = self.multimap(id).await?;
        let prev_values = values(&map, &key).await?;
        let (first, others) = new.split_at(new.len().min(VALUES_MAX));
        map.replace(key.as_str(), first).await.map_err(status)?;
        add(&map, &key, others).await?;
        Ok(Response::new(ReplaceResponse { prev_values }))
    }

    async fn contains(&self, request: Request<ContainsRequest>) -> Answer<ContainsResponse> {
        let ContainsRequest { id, key, value } = request.into_inner();
        // Clients of Java never send the value.
        let result =
            !value.is_empty() && self.multimap(id).await?.contains(key, value).await.map_err(status)?;
        Ok(Response::new(ContainsResponse { result }))
    }

    async fn get(&self, request: Request<GetRequest>) -> Answer<GetResponse> {
        let GetRequest { id, key } = request.into_inner();
        Ok(Response::new(GetResponse { values: values(&self.multimap(id).await?, &key).await? }))
    }

    async fn remove(&self, request: Request<RemoveRequest>) -> Answer<RemoveResponse> {
        let RemoveRequest { id, key, value } = request.into_inner();
        let map = self.multimap(id).await?;
        let (removed, values) = if value.is_empty() {
            let values = values(&map, &key).await?;
            let no_values: [String; 0] = [];
            (map.replace(key, no_values).await.map_err(status)? > 0, values)
        } else {
            (remove(&map, &key, std::slice::from_ref(&value)).await?, vec![value])
        };
        if removed { Ok(Response::new(RemoveResponse { values })) } else { Err(not_found("value")) }
    }

    async fn remove_all(&self, request: Request<RemoveAllRequest>) -> Answer<RemoveAllResponse> {
        let RemoveAllRequest { id, key, values } = request.into_inner();
        let updated = remove(&self.multimap(id).await?, &key, &values).await?;
        Ok(Response::new(RemoveAllResponse { updated }))
    }

    async fn remove_entries(&self, request: Request<RemoveEntriesRequest>) -> Answer<RemoveEntriesResponse> {
        let RemoveEntriesRequest { id, entries } = request.into_inner();
        let (map, mut updated) = (self.multimap(id).await?, false);
        for Entry { key, values } in entries {
            updated |= remove(&map, &key, &values).await?;
        }
        Ok(Response::new(RemoveEntriesResponse { updated }))
    }

    async fn clear(&self, request: Request<ClearRequest>) -> Answer<ClearResponse> {
        self.multimap(request.into_inner().id).await?.clear().await.map_err(status)?;
        Ok(Response::new(ClearResponse {}))
    }

    type EventsStream = Responses<EventsResponse>;

    async fn events(&self, request: Request<EventsRequest>) -> Answer<Self::EventsStream> {
        let EventsRequest { id, key } = request.into_inner();
        let map = self.multimap(id).await?;
        let events = if key.is_empty() { map.events() } else { map.events().key(key.as_str()) };
        let events = events.await.map_err(status)?;
        let (mut copy, apply) = (self.copy_multimap(&map, &key).await?, self.apply());
        let response = |event| EventsResponse { event: Some(event) };
        let later =
            changes(events, move |change| Ok(apply(&mut copy, change)?.into_iter().map(response).collect()));
        self.event_stream(stream::iter([Ok(response(Event::default()))]).chain(later))
    }

    type EntriesStream = Responses<EntriesResponse>;

    async fn entries(&self, request: Request<EntriesRequest>) -> Answer<Self::EntriesStream> {
        let EntriesRequest { id, watch } = request.into_inner();
        let map = self.multimap(id).await?;
        let response = |entry| EntriesResponse { entry: Some(entry) };
        if !watch {
            let keys = map.keys().map_err(status);
            let entries = keys.map_ok(move |key| entry(map.clone(), key)).try_buffered(READS);
            return self.stream(entries.map_ok(response));
        }
        // Subscribe first, so that no change is missed after the keys were read.
        let events = map.events().await.map_err(status)?;
        let (mut copy, apply) = (self.copy_multimap(&map, "").await?, self.apply());
        let of_copy = move |copy: &Copy, key: String| {
            let values = copy.keys.get(&key)?.iter().cloned().collect();
            Some(response(Entry { key, values }))
        };
        let present: Vec<_> =
            copy.keys.keys().filter_map(|key| of_copy(&copy, key.clone())).map(Ok).collect();
        let later = changes(events, move |change| {
            let changed: BTreeSet<_> = apply(&mut copy, change)?.into_iter().map(|event| event.key).collect();
            Ok(changed.into_iter().filter_map(|key| of_copy(&copy, key)).collect())
        });
        self.stream(stream::iter(present).chain(later))
    }
}
