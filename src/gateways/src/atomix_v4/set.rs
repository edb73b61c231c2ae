//! The services `Set` and `Sets`.

use futures::{FutureExt as _, StreamExt as _};
use synod_client::set::Change;
use synod_client::{PrimitiveKind, Set as Handle, Watched};
use synod_proto::atomix_v4::set::v1::event::{Added, Event as WireChange, Removed};
use synod_proto::atomix_v4::set::v1::set_server::Set;
use synod_proto::atomix_v4::set::v1::sets_server::Sets;
use synod_proto::atomix_v4::set::v1::*;
use synod_proto::atomix_v4::v1::PrimitiveId;
use tonic::{Request, Response, Status};

use super::errors::{not_found, status};
use super::request::ttl;
use super::streams::{Responses, events, size};
use super::{Answer, Gateway, open_and_close};

open_and_close!(Sets, Set, |group, name| async move { group.set(name).len().await }.boxed());

fn element(value: String) -> Option<Element> {
    Some(Element { value })
}

fn event(change: Change) -> EventsResponse {
    let change = match change {
        Change::Added { element: added } => WireChange::Added(Added { element: element(added) }),
        Change::Removed { element: removed, expired } => {
            WireChange::Removed(Removed { element: element(removed), expired })
        }
    };
    EventsResponse { event: Some(Event { event: Some(change) }) }
}

/// The element of a step of a watch. Clients cannot learn from this stream that an element was removed.
fn watched(step: Watched<String, Change>) -> Option<String> {
    match step {
        Watched::Present(present) => Some(present),
        Watched::Changed(event) => match event.change {
            Change::Added { element } => Some(element),
            Change::Removed { .. } => None,
        },
        Watched::Reset { .. } | Watched::Complete { .. } => None,
    }
}

impl Gateway {
    async fn set_of(&self, id: Option<PrimitiveId>) -> Result<Handle, Status> {
        Ok(self.group.set(self.name(PrimitiveKind::Set, id).await?))
    }
}

#[synod_proto::service]
impl Set for Gateway {
    async fn create(&self, request: Request<CreateRequest>) -> Answer<CreateResponse> {
        Sets::create(self, request).await
    }

    async fn close(&self, request: Request<CloseRequest>) -> Answer<CloseResponse> {
        Sets::close(self, request).await
    }

    async fn size(&self, request: Request<SizeRequest>) -> Answer<SizeResponse> {
        let elements = self.set_of(request.into_inner().id).await?.len().await.map_err(status)?;
        Ok(Response::new(SizeResponse { size: size(elements) }))
    }

    async fn contains(&self, request: Request<ContainsRequest>) -> Answer<ContainsResponse> {
        let ContainsRequest { id, element } = request.into_inner();
        let contains =
            self.set_of(id).await?.contains(element.unwrap_or_default().value).await.map_err(status)?;
        Ok(Response::new(ContainsResponse { contains }))
    }

    async fn add(&self, request: Request<AddRequest>) -> Answer<AddResponse> {
        let AddRequest { id, element, ttl: time } = request.into_inner();
        let mut add = self.set_of(id).await?.add(element.unwrap_or_default().value);
        if let Some(ttl) = ttl(time)? {
            add = add.ttl(ttl);
        }
        // Clients recognize an existing element only by this error.
        let added = add.await.map_err(status)?;
        if added {
            Ok(Response::new(AddResponse { added }))
        } else {
            Err(Status::already_exists("element exists"))
        }
    }

    async fn remove(&self, request: Request<RemoveRequest>) -> Answer<RemoveResponse> {
        let RemoveRequest { id, element } = request.into_inner();
        let removed =
            self.set_of(id).await?.remove(element.unwrap_or_default().value).await.map_err(status)?;
        if removed { Ok(Response::new(RemoveResponse { removed })) } else { Err(not_found("element")) }
    }

    async fn clear(&self, request: Request<ClearRequest>) -> Answer<ClearResponse> {
        self.set_of(request.into_inner().id).await?.clear().await.map_err(status)?;
        Ok(Response::new(ClearResponse {}))
    }

    type EventsStream = Responses<EventsResponse>;

    async fn events(&self, request: Request<EventsRequest>) -> Answer<Self::EventsStream> {
        let changes = self.set_of(request.into_inner().id).await?.events().await.map_err(status)?;
        let first = EventsResponse { event: Some(Event::default()) };
        self.event_stream(events(first, changes, event))
    }

    type ElementsStream = Responses<ElementsResponse>;

    async fn elements(&self, request: Request<ElementsRequest>) -> Answer<Self::ElementsStream> {
        let ElementsRequest { id, watch } = request.into_inner();
        let set = self.set_of(id).await?;
        let response = |found| ElementsResponse { element: element(found) };
        if watch {
            let element = move |step: synod_client::Result<_>| step.map(watched).map_err(status).transpose();
            let elements = set.watch().filter_map(move |step| std::future::ready(element(step)));
            self.stream(elements.map(move |element| element.map(response)))
        } else {
            self.stream(set.elements().map(move |element| element.map(response).map_err(status)))
        }
    }
}
