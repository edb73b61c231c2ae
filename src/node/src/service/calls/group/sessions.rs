//! Extends and ends the sessions that clients have chosen.

use bytes::Bytes;
use futures::future::join_all;
use synod_proto::election::v1::WithdrawRequest;
use synod_proto::group::v1::{
    CloseSessionRequest, CloseSessionResponse, KeepAliveRequest, KeepAliveResponse,
};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::session::v1::in_chosen_session::Request as InSession;
use synod_proto::session::v1::{Close, InChosenSession, KeepAlive, request};
use synod_proto::types::v1::{ChosenSession, Error as WireError};
use synod_types::{ErrorCode, PrimitiveKind};
use tonic::{Request, Status};

use super::Whole as _;
use crate::service::calls::{RequestId, Target, UnaryService};
use crate::service::group_client::Retry;
use crate::service::status;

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
    let close =
        |partition| client.call(partition, body(session, InSession::Close(Close::default())), Retry::Always);
    let closed = if reference.name.is_empty() {
        join_all((0..count).map(close)).await
    } else {
        let target = request.target(service, ANY_KIND, Some(reference))?;
        let mut closed = close(target.partition).await;
        if closed.as_ref().is_err_and(is_not_open) && start(&target, session).await? {
            closed = close(target.partition).await;
        }
        vec![closed]
    };
    match closed.into_iter().filter_map(Result::err).find(|error| !is_not_open(error)) {
        Some(error) => Err(error.into()),
        None => Ok(CloseSessionResponse {}),
    }
}

fn is_not_open(error: &WireError) -> bool {
    ErrorCode::from_number(error.code) == ErrorCode::SessionNotFound
}

/// Starts a session with a write that changes nothing. The close has overtaken the first write, and only a session that was open can
/// end. Returns false if it has ended.
async fn start(target: &Target, session: &Bytes) -> Result<bool, Status> {
    let check = body(session, InSession::Check(KeepAlive::default()));
    match target.client.call(target.partition, check, Retry::Always).await {
        Err(error) if is_not_open(&error) => return Ok(false),
        checked => checked?,
    };
    let id = RequestId::last_of(session).map_err(status)?;
    // Without a candidate, the command is rejected.
    let nothing = Operation::ElectionWithdraw(WithdrawRequest::default());
    match target.on(target.partition, false).propose(id, nothing).await {
        Err(error) if ErrorCode::from_number(error.code).is_retryable() => Err(error.into()),
        _ => Ok(true),
    }
}
