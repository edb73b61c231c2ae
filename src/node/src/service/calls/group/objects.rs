//! Objects as streams of bytes.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::{StreamExt as _, stream};
use synod_proto::group::v1::{GetObjectRequest, GetObjectResponse, PutObjectRequest};
use synod_proto::objects::v1::{
    AbortRequest, AppendRequest, CommitRequest, CommitResponse, InfoRequest, InfoResponse, ReadRequest,
    ReadResponse,
};
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::types::v1::Error as WireError;
use synod_types::{Error, ErrorCode, PrimitiveKind};
use tokio::time::timeout;
use tonic::{Request, Status, Streaming};

use super::{Answers, Whole as _, invalid, read};
use crate::service::calls::waiting::{Withdrawal, new_request_id};
use crate::service::calls::{RequestId, Target, UnaryService, decode_reply};
use crate::service::status;

/// Size of the chunks in which an object is stored.
const CHUNK_BYTES: usize = 256 << 10;

/// Maximum time between two messages of an upload.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(300);

pub(super) async fn put(
    service: &UnaryService,
    request: Request<Streaming<PutObjectRequest>>,
) -> Result<CommitResponse, Status> {
    let (metadata, extensions, mut parts) = request.into_parts();
    let mut part = next(&mut parts).await?;
    let mut object = part.object.take().ok_or_else(|| invalid("the first message must name the object"))?;
    let call = Request::from_parts(metadata, extensions, ());
    let target = call.target(service, PrimitiveKind::Objects, object.primitive.take())?;
    let mut commit = CommitRequest { upload_id: new_request_id(), chunks: 0, size: 0, ..object };
    let abort = Write::ObjectsAbort(AbortRequest { primitive: None, upload_id: commit.upload_id.clone() });
    let mut withdrawal = Withdrawal { target: target.clone(), withdraw: Some(abort) };
    let mut buffer = BytesMut::new();
    loop {
        buffer.extend_from_slice(&part.data);
        while buffer.len() >= CHUNK_BYTES || (part.last && !buffer.is_empty()) {
            append(&target, &mut commit, buffer.split_to(CHUNK_BYTES.min(buffer.len())).freeze()).await?;
        }
        if part.last {
            break;
        }
        part = tokio::select! {
            biased;
            // The node can remove the chunks only for a moment after this.
            error = target.client.expired() => return Err(status(error)),
            part = next(&mut parts) => part?,
        };
        if part.object.is_some() {
            return Err(invalid("only the first message can name the object"));
        }
    }
    let target = target.with_client(target.client.with_new_deadline());
    // The commit of an empty object uses up no upload, so a repetition could replace a later object.
    let reply = match commit.chunks {
        0 => target.propose(RequestId::default(), Write::ObjectsCommit(commit)).await?,
        _ => target.propose_idempotent(Write::ObjectsCommit(commit)).await?,
    };
    withdrawal.withdraw = None;
    decode_reply(reply).map_err(status)
}

async fn next(parts: &mut Streaming<PutObjectRequest>) -> Result<PutObjectRequest, Status> {
    let late =
        |_| status(Error::new(ErrorCode::Timeout, "the upload has sent nothing for 5 minutes: start again"));
    let part = timeout(MESSAGE_TIMEOUT, parts.message()).await.map_err(late)??;
    part.ok_or_else(|| invalid("the upload has ended without a message that has `last`: nothing was stored"))
}

async fn append(target: &Target, commit: &mut CommitRequest, data: Bytes) -> Result<(), WireError> {
    let (upload_id, number) = (commit.upload_id.clone(), commit.chunks);
    (commit.chunks, commit.size) = (number + 1, commit.size + data.len() as u64);
    let append = Write::ObjectsAppend(AppendRequest { primitive: None, upload_id, number, data });
    let appended = target.with_new_deadline().propose_idempotent(append).await;
    // Without the commit, there is no object.
    appended.map(drop).map_err(|error| WireError { may_have_happened: false, ..error })
}

pub(super) async fn get(
    service: &UnaryService,
    request: Request<GetObjectRequest>,
) -> Result<Answers<GetObjectResponse>, Status> {
    let GetObjectRequest { primitive, name } = request.get_ref().clone();
    let (target, service) = (request.target(service, PrimitiveKind::Objects, primitive)?, service.clone());
    let info: InfoResponse =
        read(&service, &target, Read::ObjectsInfo(InfoRequest { primitive: None, name })).await?;
    let object = info.object.unwrap_or_default();
    let content = object.content;
    let chunks = stream::iter(0..object.chunks).then(move |number| {
        let (service, target) = (service.clone(), target.clone());
        async move {
            let query = Read::ObjectsRead(ReadRequest { primitive: None, content, number });
            let ReadResponse { data } = read(&service, &target, query).await?;
            Ok(GetObjectResponse { object: None, data })
        }
    });
    Ok(stream::iter([Ok(GetObjectResponse { object: Some(object), data: Bytes::new() })])
        .chain(chunks)
        .boxed())
}
