//! The bodies of the most common gRPC calls: one uncompressed request in one frame, and one response.
//!
//! The gRPC library treats both as streams, each with a buffer and several layers.

use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::{Body, HttpBody};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Response};
use bytes::{BufMut as _, Bytes};
use futures::{StreamExt as _, stream};
use http_body_util::{BodyExt as _, BodyStream, StreamBody};
use hyper::body::Frame;
use prost::{Message, Name};
use synod_proto::decode_call;
use tonic::Status;

use super::FRAME_BYTES_MAX;

/// A gRPC message starts with one byte of flags and four bytes of length.
pub(super) const HEADER_BYTES: usize = 5;

static STATUS: HeaderName = HeaderName::from_static("grpc-status");
static OK: HeaderValue = HeaderValue::from_static("0");
static GRPC: HeaderValue = HeaderValue::from_static("application/grpc");

type Part = Result<Frame<Bytes>, axum::Error>;

/// The message in the body of such a request. Returns any other body with all its content and errors.
pub(super) async fn only_message(mut body: Body) -> Result<Bytes, Body> {
    let mut first = match body.frame().await {
        None => return Err(Body::empty()),
        Some(part) => match data_of(&part).filter(|data| is_one_message(data)) {
            // A copy does not keep the buffer of the connection.
            Some(data) => Bytes::copy_from_slice(data),
            None => return Err(rejoined(vec![part], body)),
        },
    };
    while !body.is_end_stream() {
        let Some(part) = body.frame().await else { break };
        if !data_of(&part).is_some_and(Bytes::is_empty) {
            return Err(rejoined(vec![Ok(Frame::data(first)), part], body));
        }
    }
    Ok(first.split_off(HEADER_BYTES))
}

fn data_of(part: &Part) -> Option<&Bytes> {
    part.as_ref().ok()?.data_ref()
}

fn is_one_message(data: &[u8]) -> bool {
    let Some((&[0, length @ ..], message)) = data.split_first_chunk::<HEADER_BYTES>() else { return false };
    u32::from_be_bytes(length) as usize == message.len() && message.len() <= FRAME_BYTES_MAX
}

fn rejoined(taken: Vec<Part>, rest: Body) -> Body {
    Body::new(StreamBody::new(stream::iter(taken).chain(BodyStream::new(rest))))
}

pub(super) fn decoded<Q: Name + Default>(
    request: tonic::Request<Bytes>,
) -> Result<tonic::Request<Q>, Status> {
    let (metadata, extensions, message) = request.into_parts();
    Ok(tonic::Request::from_parts(metadata, extensions, decode_call(message)?))
}

pub(super) fn encoded<A: Message>(response: tonic::Response<A>) -> Response<Answer> {
    let (metadata, message, extensions) = response.into_parts();
    let bytes = message.encoded_len();
    let mut data: Vec<u8> = Vec::with_capacity(HEADER_BYTES + bytes);
    data.put_u8(0);
    // The memory for responses has a much lower limit.
    data.put_u32(u32::try_from(bytes).unwrap_or(u32::MAX));
    message.encode_raw(&mut data);
    let mut response = Response::new(Answer::Message(data.into()));
    *response.extensions_mut() = extensions;
    *response.headers_mut() = metadata.into_headers();
    response.headers_mut().insert(CONTENT_TYPE, GRPC.clone());
    response
}

/// The rest of the body of a response.
pub(super) enum Answer {
    /// A message with its header, and then the status OK.
    Message(Bytes),
    StatusOk,
    Other(tonic::body::Body),
}

impl Default for Answer {
    fn default() -> Self {
        Self::Other(tonic::body::Body::empty())
    }
}

impl HttpBody for Answer {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let answer = self.get_mut();
        let (frame, rest) = match &mut *answer {
            Self::Message(data) => (Frame::data(std::mem::take(data)), Self::StatusOk),
            Self::StatusOk => {
                let mut trailers = HeaderMap::new();
                trailers.insert(&STATUS, OK.clone());
                (Frame::trailers(trailers), Self::default())
            }
            Self::Other(body) => return Pin::new(body).poll_frame(context),
        };
        *answer = rest;
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Self::Other(body) if body.is_end_stream())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn message_counts_only_if_its_body_ends_without_an_error() {
        let message = || -> Part { Ok(Frame::data(Bytes::from_static(&[0, 0, 0, 0, 1, 7]))) };
        let complete = rejoined(vec![message(), Ok(Frame::data(Bytes::new()))], Body::empty());
        assert_eq!(only_message(complete).await.unwrap(), Bytes::from_static(&[7]));
        for mut parts in [Vec::new(), vec![message()]] {
            parts.push(Err(axum::Error::new(Status::resource_exhausted("no memory"))));
            let body = only_message(rejoined(parts, Body::empty())).await.unwrap_err();
            let status = Status::from_error(Box::new(body.collect().await.unwrap_err()));
            assert_eq!((status.code(), status.message()), (tonic::Code::ResourceExhausted, "no memory"));
        }
    }
}
