//! The services `List` and `Lists`.

use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use synod_client::list::Change;
use synod_client::{Event as Happened, List as Handle, PrimitiveKind, Version};
use synod_proto::atomix_v4::list::v1::event::{Event as WireChange, Inserted, Removed, Updated};
use synod_proto::atomix_v4::list::v1::list_server::List;
use synod_proto::atomix_v4::list::v1::lists_server::Lists;
use synod_proto::atomix_v4::list::v1::*;
use synod_proto::atomix_v4::v1::PrimitiveId;
use tonic::{Request, Response, Status};

use super::copies::{Budget, Copied};
use super::errors::{not_found, status};
use super::streams::{Responses, changes, size};
use super::{Answer, Gateway, open_and_close};

/// How often a list is read again, because it has changed in between.
const ATTEMPTS: usize = 10;

open_and_close!(Lists, List, |group, name| async move { group.list(name).len().await }.boxed());

fn value(value: Bytes) -> Option<Value> {
    Some(Value { value })
}

fn item(index: u32, found: Bytes) -> Option<Item> {
    Some(Item { index, value: value(found) })
}

/// Clients of Go ignore `Appended`, so all new values are reported as inserted.
fn inserted(index: usize, found: Bytes) -> Event {
    Event { index: size(index as u64), event: Some(WireChange::Inserted(Inserted { value: value(found) })) }
}

fn removed(index: usize, found: Bytes) -> Event {
    Event { index: size(index as u64), event: Some(WireChange::Removed(Removed { value: value(found) })) }
}

/// A copy of the values, which lists those that a clear removes.
struct Copy {
    memory: Copied,
    values: Vec<Bytes>,
    /// The last change that the copy has contained from the start.
    version: Version,
}

impl Copy {
    async fn read(budget: &Budget, list: &Handle) -> Result<Self, Status> {
        for _ in 0..ATTEMPTS {
            let version = list.version().await.map_err(status)?;
            let mut copy = Self { memory: budget.begin(), values: Vec::new(), version };
            let mut values = list.values(0);
            while let Some(value) = values.try_next().await.map_err(status)? {
                copy.memory.add(value.len())?;
                copy.values.push(value);
            }
            if list.version().await.map_err(status)? == version {
                return Ok(copy);
            }
        }
        Err(Status::unavailable("the list changes too often to read it: try again"))
    }

    fn insert(&mut self, index: usize, value: Bytes) -> Result<Event, Status> {
        self.memory.add(value.len())?;
        let index = index.min(self.values.len());
        self.values.insert(index, value.clone());
        Ok(inserted(index, value))
    }

    fn remove(&mut self, index: usize) -> Option<Event> {
        let value = (index < self.values.len()).then(|| self.values.remove(index))?;
        self.memory.remove(value.len());
        Some(removed(index, value))
    }

    /// Applies a change. Returns one event for each value.
    fn apply(&mut self, happened: Happened<Change>) -> Result<Vec<Event>, Status> {
        if happened.index.get() <= self.version.get() {
            return Ok(Vec::new());
        }
        let place = |position| usize::try_from(position).unwrap_or(usize::MAX);
        match happened.change {
            Change::Inserted { position, values } => {
                (place(position)..).zip(values).map(|(index, value)| self.insert(index, value)).collect()
            }
            Change::Updated { position, value: new, previous } => {
                let index = place(position);
                self.remove(index);
                self.insert(index, new.clone())?;
                let change = Updated { value: value(new), prev_value: value(previous) };
                Ok(vec![Event { index: size(position), event: Some(WireChange::Updated(change)) }])
            }
            Change::Removed { position, values } => {
                Ok(values.iter().filter_map(|_| self.remove(place(position))).collect())
            }
            Change::Trimmed { kept } => {
                // From the end, so that the positions stay valid.
                let (mut values, mut events) = (Vec::new(), Vec::new());
                for index in (0..self.values.len()).rev() {
                    if kept.contains(&(index as u64)) {
                        values.extend(self.values.pop());
                    } else {
                        events.extend(self.remove(index));
                    }
                }
                values.reverse();
                self.values = values;
                Ok(events)
            }
            Change::Cleared => {
                let values = std::mem::take(&mut self.values);
                for value in &values {
                    self.memory.remove(value.len());
                }
                Ok(values.into_iter().map(|value| removed(0, value)).collect())
            }
            _ => Ok(Vec::new()),
        }
    }
}

impl Gateway {
    async fn list(&self, id: Option<PrimitiveId>) -> Result<Handle, Status> {
        Ok(self.group.list(self.name(PrimitiveKind::List, id).await?))
    }
}

#[synod_proto::service]
impl List for Gateway {
    async fn create(&self, request: Request<CreateRequest>) -> Answer<CreateResponse> {
        Lists::create(self, request).await
    }

    async fn close(&self, request: Request<CloseRequest>) -> Answer<CloseResponse> {
        Lists::close(self, request).await
    }

    async fn size(&self, request: Request<SizeRequest>) -> Answer<SizeResponse> {
        let values = self.list(request.into_inner().id).await?.len().await.map_err(status)?;
        Ok(Response::new(SizeResponse { size: size(values) }))
    }

    async fn append(&self, request: Request<AppendRequest>) -> Answer<AppendResponse> {
        let AppendRequest { id, value } = request.into_inner();
        self.list(id).await?.append([value.unwrap_or_default().value]).await.map_err(status)?;
        Ok(Response::new(AppendResponse {}))
    }

    async fn insert(&self, request: Request<InsertRequest>) -> Answer<InsertResponse> {
        let InsertRequest { id, index, value } = request.into_inner();
        let value = value.unwrap_or_default().value;
        self.list(id).await?.insert(index.into(), [value.clone()]).await.map_err(status)?;
        Ok(Response::new(InsertResponse { item: item(index, value) }))
    }

    async fn get(&self, request: Request<GetRequest>) -> Answer<GetResponse> {
        let GetRequest { id, index } = request.into_inner();
        let found = self.list(id).await?.get(index.into()).await.map_err(status)?;
        Ok(Response::new(GetResponse { item: item(index, found.ok_or_else(|| not_found("index"))?) }))
    }

    async fn set(&self, request: Request<SetRequest>) -> Answer<SetResponse> {
        let SetRequest { id, index, value } = request.into_inner();
        let value = value.unwrap_or_default().value;
        self.list(id).await?.set(index.into(), value.clone()).await.map_err(status)?;
        Ok(Response::new(SetResponse { item: item(index, value) }))
    }

    async fn remove(&self, request: Request<RemoveRequest>) -> Answer<RemoveResponse> {
        let RemoveRequest { id, index } = request.into_inner();
        let removed = self.list(id).await?.remove(index.into()).await.map_err(status)?;
        Ok(Response::new(RemoveResponse { item: item(index, removed) }))
    }

    async fn clear(&self, request: Request<ClearRequest>) -> Answer<ClearResponse> {
        self.list(request.into_inner().id).await?.clear().await.map_err(status)?;
        Ok(Response::new(ClearResponse {}))
    }

    type EventsStream = Responses<EventsResponse>;

    async fn events(&self, request: Request<EventsRequest>) -> Answer<Self::EventsStream> {
        let EventsRequest { id, replay } = request.into_inner();
        let list = self.list(id).await?;
        let events = list.events().await.map_err(status)?;
        let mut copy = Copy::read(&self.copies, &list).await?;
        let replayed = if replay { copy.values.clone() } else { Vec::new() };
        let replayed = replayed.into_iter().enumerate().map(|(index, value)| inserted(index, value));
        let first: Vec<_> = std::iter::once(Event::default()).chain(replayed).collect();
        let response = |event| EventsResponse { event: Some(event) };
        let later =
            changes(events, move |change| Ok(copy.apply(change)?.into_iter().map(response).collect()));
        self.event_stream(stream::iter(first).map(move |event| Ok(response(event))).chain(later))
    }

    type ItemsStream = Responses<ItemsResponse>;

    async fn items(&self, request: Request<ItemsRequest>) -> Answer<Self::ItemsStream> {
        let ItemsRequest { id, watch } = request.into_inner();
        let list = self.list(id).await?;
        let response = |(index, value)| ItemsResponse { item: item(index, value) };
        if !watch {
            let values = list.values(0).enumerate();
            return self.stream(values.map(move |(index, value)| {
                value.map_err(status).map(|value| response((size(index as u64), value)))
            }));
        }
        // Subscribe first, so that no change is missed after the values were read.
        let events = list.events().await.map_err(status)?;
        let mut copy = Copy::read(&self.copies, &list).await?;
        let present =
            copy.values.clone().into_iter().zip(0..).map(move |(value, index)| Ok(response((index, value))));
        let present: Vec<_> = present.collect();
        let later = changes(events, move |change| {
            let changed = copy.apply(change)?.into_iter().filter_map(|event| match event.event {
                Some(
                    WireChange::Inserted(Inserted { value }) | WireChange::Updated(Updated { value, .. }),
                ) => Some((event.index, value.unwrap_or_default().value)),
                _ => None,
            });
            Ok(changed.map(response).collect())
        });
        self.stream(stream::iter(present).chain(later))
    }
}
