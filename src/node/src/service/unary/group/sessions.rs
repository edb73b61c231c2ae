//! Extends and ends the sessions that clients have chosen.

use bytes::Bytes;
use futures::future::join_all;
use synod_proto::group::v1::{
    CloseSessionRequest, CloseSessionResponse, KeepAliveRequest, KeepAliveResponse,
};
use synod_proto::session::v1::in_chosen_session::Request as InSession;
use synod_proto::session::v1::{Close, InChosenSession, KeepAlive, request};
use synod_proto::types::v1::ChosenSession;
use synod_types::{ErrorCode, PrimitiveKind};
use tonic::{Request, Status};

use super::Whole as _;
use crate::service::group_client::Retry;
use crate::service::unary::UnaryService;

/// The name alone determines the partition of a primitive that sessions can hold.
const ANY_KIND: PrimitiveKind = PrimitiveKind::Election;

fn body(uuid: &Bytes, request: InSession) -> request::Body {
    let session = Some(ChosenSession { uuid: uuid.clone(), timeout_ms: 0 });
    request::Body::InChosenSession(InChosenSession { session, request: Some(request) })
}

pub(super) async fn keep_alive(
    service: &UnaryService,
    request: Request<KeepAliveRequest>,
) -> Result<KeepAliveResponse, Status> {
    let KeepAliveRequest { primitive, session } = request.get_ref();
    let target = request.target(service, ANY_KIND, primitive.clone())?;
    target
        .client
        .call(target.partition, body(session, InSession::KeepAlive(KeepAlive::default())), Retry::Always)
        .await?;
    Ok(KeepAliveResponse {})
}

pub(super) async fn close(
    service: &UnaryService,
    request: Request<CloseSessionRequest>,
) -> Result<CloseSessionResponse, Status> {
    let CloseSessionRequest { primitive, session } = request.get_ref();
    let reference = primitive.clone().unwrap_or_default();
    let (client, count) = request.group(service, &reference.group)?;
    let partitions = if reference.name.is_empty() {
        (0..count).collect()
    } else {
        vec![request.target(service, ANY_KIND, Some(reference))?.partition]
    };
    let close =
        |partition| client.call(partition, body(session, InSession::Close(Close::default())), Retry::Always);
    let mut errors = join_all(partitions.into_iter().map(close)).await.into_iter().filter_map(Result::err);
    match errors.find(|error| ErrorCode::from_number(error.code) != ErrorCode::SessionNotFound) {
        Some(error) => Err(error.into()),
        None => Ok(CloseSessionResponse {}),
    }
}
