//! Responses of unary calls that are encoded while the client receives them.
//!
//! A call returns the first fields of its message as usual, and the [`Rest`] in its extensions. Two encoded messages in a row are
//! one message with the fields of both. So the body only needs a greater length in its header.

use std::sync::Arc;

use axum::BoxError;
use axum::body::HttpBody;
use axum::http::{HeaderMap, Response};
use bytes::{BufMut as _, Bytes};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use parking_lot::Mutex;
use tonic::Status;
use tonic::body::Body;

use super::unary::HEADER_BYTES;

/// The greatest message of gRPC, without some space for the first fields.
const BYTES_MAX: u64 = i32::MAX as u64 - 128;

type Parts = BoxStream<'static, Result<Bytes, Status>>;

/// The further fields of a response. Extensions must be `Clone` and `Sync`.
#[derive(Clone)]
pub(super) struct Rest {
    length: u32,
    parts: Arc<Mutex<Option<Parts>>>,
}

impl Rest {
    /// Fails unless a message can have this size.
    pub(super) fn check_length(length: u64) -> Result<u32, Status> {
        u32::try_from(length).ok().filter(|_| length <= BYTES_MAX).ok_or_else(|| {
            Status::resource_exhausted(format!(
                "grpc: trying to send message larger than max ({length} vs. {BYTES_MAX}): read it in pages, with a limit"
            ))
        })
    }

    pub(super) fn new(length: u64, parts: Parts) -> Result<Self, Status> {
        Ok(Self { length: Self::check_length(length)?, parts: Arc::new(Mutex::new(Some(parts))) })
    }
}

/// Adds the rest to the message in the body, if the response has one.
pub(super) fn append<B>(mut response: Response<B>, wrap: fn(Body) -> B) -> Response<B>
where
    B: HttpBody<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    let Some(Rest { length, parts }) = response.extensions_mut().remove() else { return response };
    let mut parts = parts.lock().take().unwrap_or_else(|| stream::empty().boxed());
    response.map(|body| {
        let message = stream::once(async move {
            let start = body.collect().await.map_err(|error| Status::from_error(error.into()))?.to_bytes();
            let start = start.get(HEADER_BYTES..).unwrap_or_default();
            // A small response has one frame.
            let first = parts.try_next().await?.unwrap_or_default();
            let mut joined = Vec::with_capacity(HEADER_BYTES + start.len() + first.len());
            joined.put_u8(0);
            joined.put_u32(start.len() as u32 + length);
            joined.extend_from_slice(start);
            joined.extend_from_slice(&first);
            Ok::<_, Status>(stream::iter([Ok(Bytes::from(joined))]).chain(parts))
        });
        let frames = stream::unfold(Some(message.try_flatten().boxed()), |parts| async {
            let mut parts = parts?;
            let status = match parts.try_next().await {
                Ok(Some(part)) => return Some((Ok(Frame::data(part)), Some(parts))),
                Ok(None) => Status::ok(""),
                Err(status) => status,
            };
            let mut trailers = HeaderMap::new();
            Some((status.add_header(&mut trailers).map(|()| Frame::trailers(trailers)), None))
        });
        wrap(Body::new(StreamBody::new(frames)))
    })
}
