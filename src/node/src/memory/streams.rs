//! Calls with a stream in both directions that keep no buffer between two messages.
//!
//! The gRPC library keeps two buffers for each call, which grow to its largest request and response, and never shrink. A client has
//! its stream for as long as it runs, so these buffers would have no common limit. Here, a request counts toward the
//! [limit of requests](super::requests) while it arrives, and a response toward the limit of its sender until it is sent.

use std::convert::Infallible;

use axum::body::{Body, BodyDataStream};
use axum::http::{self, HeaderMap, HeaderValue, header};
use bytes::{Buf as _, BufMut as _, Bytes};
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _};
use http_body::Frame;
use http_body_util::StreamBody;
use prost::{Message, Name};
use synod_proto::decode_call;
use tonic::{Request, Response, Status};

use super::requests::HEADER_BYTES;
use crate::config::FRAME_BYTES_MAX;

/// The requests of a call. They end after an error.
pub(crate) type Requests<Q> = BoxStream<'static, Result<Q, Status>>;

/// The requests in the body of a call.
pub(crate) fn requests<Q: Name + Default + 'static>(request: http::Request<Body>) -> Request<Requests<Q>> {
    Request::from_http(request).map(|body| {
        let input = Input { body: body.into_data_stream(), rest: Bytes::new() };
        stream::try_unfold(input, |mut input| async { Ok(input.message().await?.map(|it| (it, input))) })
            .fuse()
            .boxed()
    })
}

struct Input {
    body: BodyDataStream,
    /// What is left of the last part of the body.
    rest: Bytes,
}

impl Input {
    async fn message<Q: Name + Default>(&mut self) -> Result<Option<Q>, Status> {
        let Some(mut header) = self.take(HEADER_BYTES).await? else { return Ok(None) };
        let (is_compressed, bytes) = (header.get_u8() != 0, header.get_u32() as usize);
        if is_compressed {
            return Err(Status::unimplemented("compressed messages are not supported"));
        }
        if bytes > FRAME_BYTES_MAX {
            return Err(Status::out_of_range(format!(
                "message too large: {bytes} bytes, at most {FRAME_BYTES_MAX} are allowed"
            )));
        }
        let encoded = self.take(bytes).await?.ok_or_else(incomplete)?;
        decode_call(encoded).map(Some)
    }

    /// A copy of the next bytes, so that they do not keep the buffer of the connection. `None` at the end of the body.
    async fn take(&mut self, bytes: usize) -> Result<Option<Bytes>, Status> {
        let mut taken = Vec::with_capacity(bytes.min(self.rest.len()));
        while taken.len() < bytes {
            if self.rest.is_empty() {
                self.rest = Bytes::new();
                self.rest = match self.body.next().await {
                    Some(part) => part.map_err(|error| Status::from_error(error.into_inner()))?,
                    None if taken.is_empty() => return Ok(None),
                    None => return Err(incomplete()),
                };
            }
            let part = self.rest.split_to(self.rest.len().min(bytes - taken.len()));
            // Grows with what has arrived, not with what the header claims.
            if taken.capacity() - taken.len() < part.len() {
                taken.reserve_exact((3 * taken.len()).max(part.len()).min(bytes - taken.len()));
            }
            taken.extend_from_slice(&part);
        }
        Ok(Some(taken.into()))
    }
}

fn incomplete() -> Status {
    Status::internal("the stream has ended inside a message")
}

/// The response of a call.
pub(crate) fn response<A: Message>(
    accepted: Result<Response<impl Stream<Item = Result<A, Status>> + Send + Unpin + 'static>, Status>,
) -> http::Response<Body> {
    let (metadata, answers, _) = match accepted {
        Ok(answers) => answers.into_parts(),
        Err(status) => return status.into_http(),
    };
    let frames = stream::unfold(Some(answers), |answers| async {
        let mut answers = answers?;
        Some(match answers.next().await {
            Some(Ok(answer)) => (Frame::data(encode(&answer)), Some(answers)),
            Some(Err(status)) => (trailers(&status), None),
            None => (trailers(&Status::ok("")), None),
        })
    });
    let mut response = http::Response::new(Body::new(StreamBody::new(frames.map(Ok::<_, Infallible>))));
    *response.headers_mut() = metadata.into_headers();
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response
}

fn encode(message: &impl Message) -> Bytes {
    let bytes = message.encoded_len();
    let mut encoded = Vec::with_capacity(HEADER_BYTES + bytes);
    encoded.put_u8(0);
    encoded.put_u32(u32::try_from(bytes).unwrap_or(u32::MAX));
    message.encode_raw(&mut encoded);
    encoded.into()
}

fn trailers(status: &Status) -> Frame<Bytes> {
    let mut trailers = HeaderMap::new();
    // This cannot fail: all values are encoded.
    let _ = status.add_header(&mut trailers);
    Frame::trailers(trailers)
}

#[cfg(test)]
mod tests {
    use futures::TryStreamExt as _;
    use synod_proto::session::v1::ClientFrame;
    use tonic::Code;

    use super::*;

    async fn read(body: &[u8], part_bytes: usize) -> Result<Vec<ClientFrame>, Code> {
        let parts: Vec<_> = body.chunks(part_bytes).map(|part| Ok::<_, Status>(part.to_vec())).collect();
        let request = http::Request::new(Body::from_stream(stream::iter(parts)));
        requests(request).into_inner().try_collect().await.map_err(|status| status.code())
    }

    #[tokio::test]
    async fn messages_do_not_depend_on_the_parts_of_the_body() {
        let frames =
            [3, 0, 300].map(|bytes| ClientFrame { grant: vec![7; bytes].into(), ..Default::default() });
        let body = frames.iter().flat_map(encode).collect::<Vec<_>>();
        for part_bytes in 1..=body.len() {
            assert_eq!(read(&body, part_bytes).await.unwrap(), frames);
        }
        for cut in [1, HEADER_BYTES, body.len() - 1] {
            assert_eq!(read(&body[..cut], 4).await, Err(Code::Internal));
        }
        assert_eq!(read(&[0, 255, 255, 255, 255], 5).await, Err(Code::OutOfRange));
        assert_eq!(read(&[1, 0, 0, 0, 0], 5).await, Err(Code::Unimplemented));
    }
}
