//! The service `SetService`.

use futures::{StreamExt as _, stream};
use synod_proto::atomix_2019::headers::ResponseHeader;
use synod_proto::atomix_2019::set::set_service_server::SetService;
use synod_proto::atomix_2019::set::*;
use synod_proto::set::v1 as synod;
use synod_proto::set::v1::event::Event as Change;
use synod_proto::set::v1::set_server::Set;
use tonic::{Request, Response, Status};

use super::events::{Events, Watch, open, until_closed};
use super::service::service;
use super::session::Call;

fn event(header: Option<ResponseHeader>, event: synod::Event) -> Option<EventResponse> {
    let r#type = match event.event? {
        Change::Added(_) => event_response::Type::Added,
        Change::Removed(_) => event_response::Type::Removed,
    };
    Some(EventResponse { header, r#type: r#type.into(), value: event.element })
}

const fn status_of(has_changed: bool) -> ResponseStatus {
    if has_changed { ResponseStatus::Ok } else { ResponseStatus::Noop }
}

service! { SetService for Set;
    async fn size(&self, request: Request<SizeRequest>) -> Result<Response<SizeResponse>, Status> {
        let (call, _) = self.query(request).await?;
        let len = synod::LenRequest { primitive: Some(call.reference()), partition: Some(call.partition) };
        let found = Set::len(&call.services, call.request(len)).await?;
        let (header, elements) = (call.header_of(&found), found.get_ref().elements);
        Ok(Response::new(SizeResponse { header, size: i32::try_from(elements).unwrap_or(i32::MAX) }))
    }

    async fn contains(&self, request: Request<ContainsRequest>) -> Result<Response<ContainsResponse>, Status> {
        let (call, ContainsRequest { values, .. }) = self.command(request).await?;
        let (mut header, mut contains) = (call.header(0), true);
        for element in values {
            let query = synod::ContainsRequest { primitive: Some(call.reference()), element };
            let found = Set::contains(&call.services, call.request(query)).await?;
            header = call.header_of(&found);
            contains &= found.get_ref().contains;
        }
        Ok(Response::new(ContainsResponse { header, contains }))
    }

    async fn add(&self, request: Request<AddRequest>) -> Result<Response<AddResponse>, Status> {
        let (mut call, AddRequest { values, .. }) = self.command(request).await?;
        let (mut header, mut added) = (call.header(0), false);
        for element in values {
            let add = synod::AddRequest { primitive: Some(call.reference()), element, ttl_ms: None };
            let done = call.write(add, |services, request| Set::add(services, request)).await?;
            header = call.header_of(&done);
            added |= done.get_ref().added;
        }
        Ok(Response::new(AddResponse { header, status: status_of(added).into(), added }))
    }

    async fn remove(&self, request: Request<RemoveRequest>) -> Result<Response<RemoveResponse>, Status> {
        let (mut call, RemoveRequest { values, .. }) = self.command(request).await?;
        let (mut header, mut removed) = (call.header(0), false);
        for element in values {
            let remove = synod::RemoveRequest { primitive: Some(call.reference()), element };
            let done = call.write(remove, |services, request| Set::remove(services, request)).await?;
            header = call.header_of(&done);
            removed |= done.get_ref().removed;
        }
        Ok(Response::new(RemoveResponse { header, status: status_of(removed).into(), removed }))
    }

    async fn clear(&self, request: Request<ClearRequest>) -> Result<Response<ClearResponse>, Status> {
        let (mut call, _) = self.command(request).await?;
        let clear = synod::ClearRequest { primitive: Some(call.reference()), partition: Some(call.partition) };
        let cleared = call.write(clear, |services, request| Set::clear(services, request)).await?;
        Ok(Response::new(ClearResponse { header: call.header_of(&cleared) }))
    }

    type ListenStream = Events<EventResponse>;

    async fn listen(&self, request: Request<EventRequest>) -> Result<Response<Self::ListenStream>, Status> {
        let (call, _) = self.first_command(request).await?;
        let after = |call: &Call, after_position| {
            let (primitive, partition) = (Some(call.reference()), Some(call.partition));
            synod::WatchRequest { primitive, partition, after_position, ..Default::default() }
        };
        let closed = call.closed();
        let start = Watch::start(call, after, |services, request| Set::watch(services, request));
        until_closed(closed, async { Ok(start.await?.into_events(event)) }).await
    }

    type IterateStream = Events<IterateResponse>;

    async fn iterate(&self, request: Request<IterateRequest>) -> Result<Response<Self::IterateStream>, Status> {
        let (call, _) = self.query(request).await?;
        let list = || {
            let (primitive, partition) = (Some(call.reference()), Some(call.partition));
            synod::ListRequest { primitive, partition, ..Default::default() }
        };
        let chunks = open(&call, |services, request| Set::list(services, request), list).await?;
        let header = call.header(0);
        let elements = chunks.flat_map(move |chunk| {
            let header = header.clone();
            let element = move |value| Ok(IterateResponse { header: header.clone(), value });
            match chunk {
                Ok(chunk) => stream::iter(chunk.elements).map(element).left_stream(),
                Err(status) => stream::iter([Err(status)]).right_stream(),
            }
        });
        Ok(Response::new(elements.boxed()))
    }
}
