//! One gRPC server path for all methods with a single request.
//!
//! tonic's server is generic over the method, so the binary would contain about 400 copies of it. The build script makes
//! each of these methods a [`Method`], which takes and returns bytes. Only decoding and encoding remain generic.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes};
use prost::Message;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::tokio_stream::{Stream, StreamExt as _};
use tonic::codegen::{Body, BoxFuture, BoxStream, StdError, http};
use tonic::server::{Grpc, ServerStreamingService, UnaryService};
use tonic::{Request, Response, Status};
use tonic_prost::ProstEncoder;

use crate::decode_request;
use crate::known_fields::{self, MessageId};
use crate::session::v1::{ClientFrame, ServerFrame};

/// Initial size of the two buffers of each call. Most messages are smaller.
const BUFFER_BYTES: usize = 1 << 10;

/// The responses of a stream that are ready are sent together, up to this size.
const BATCH_BYTES: usize = 32 << 10;

/// A method of the trait of a service.
type Handler<T, R, A> =
    for<'a> fn(&'a T, Request<R>) -> Pin<Box<dyn Future<Output = Result<Response<A>, Status>> + Send + 'a>>;

type Call<E> = BoxFuture<Response<E>, Status>;
type Served = BoxFuture<http::Response<tonic::body::Body>, Infallible>;

/// A method with encoded messages.
pub(crate) struct Method<E>(Box<dyn Fn(Request<Bytes>) -> Call<E> + Send>);

impl<E: 'static> Method<E> {
    pub(crate) fn new<T: Send + Sync + 'static, R: Message + Default + 'static, A: 'static>(
        service: Arc<T>,
        handler: Handler<T, R, A>,
        encode: fn(A) -> E,
    ) -> Self {
        Self(Box::new(move |request| {
            let service = service.clone();
            Box::pin(async move {
                let response = handler(&service, decode(request)?);
                Ok(response.await?.map(encode))
            })
        }))
    }
}

fn decode<R: Message + Default>(mut request: Request<Bytes>) -> Result<Request<R>, Status> {
    let message =
        decode_request::<R>(std::mem::take(request.get_mut())).map_err(rejected)?.map_err(undecodable)?;
    Ok(request.map(|_| message))
}

#[cold]
fn rejected(error: synod_types::Error) -> Status {
    crate::types::v1::Error::from(error).into()
}

/// gRPC specifies this code for messages that cannot be decoded.
#[cold]
fn undecodable(error: prost::DecodeError) -> Status {
    Status::internal(error.to_string())
}

pub(crate) fn encode_unary(response: impl Message) -> Vec<u8> {
    response.encode_to_vec()
}

pub(crate) fn encode_server_streaming<A: Message>(
    responses: impl Stream<Item = Result<A, Status>> + Send + 'static,
) -> BoxStream<Vec<u8>> {
    Box::pin(responses.map(|response| response.map(encode_unary)))
}

/// Serves a call with one response. `message` is the type of a request that must not have unknown fields, or 0.
/// The limits are the maximum sizes of a request and of a response.
#[inline(never)]
pub(crate) fn unary(
    method: Method<Vec<u8>>,
    request: http::Request<impl Body<Error: Into<StdError> + Send> + Send + 'static>,
    message: MessageId,
    limits: (Option<usize>, Option<usize>),
) -> Served {
    let mut grpc = Grpc::new(BytesCodec(message)).apply_max_message_size_config(limits.0, limits.1);
    Box::pin(async move { Ok(grpc.unary(method, request).await) })
}

/// As [`unary`], for a call with many responses.
#[inline(never)]
pub(crate) fn server_streaming(
    method: Method<impl Stream<Item = Result<Vec<u8>, Status>> + Send + 'static>,
    request: http::Request<impl Body<Error: Into<StdError> + Send> + Send + 'static>,
    message: MessageId,
    limits: (Option<usize>, Option<usize>),
) -> Served {
    let mut grpc = Grpc::new(BytesCodec(message)).apply_max_message_size_config(limits.0, limits.1);
    Box::pin(async move { Ok(grpc.server_streaming(method, request).await) })
}

impl<E> UnaryService<Bytes> for Method<E> {
    type Response = E;
    type Future = Call<E>;

    fn call(&mut self, request: Request<Bytes>) -> Call<E> {
        (self.0)(request)
    }
}

impl<E: Stream<Item = Result<Vec<u8>, Status>>> ServerStreamingService<Bytes> for Method<E> {
    type Response = Vec<u8>;
    type ResponseStream = E;
    type Future = Call<E>;

    fn call(&mut self, request: Request<Bytes>) -> Call<E> {
        (self.0)(request)
    }
}

/// Passes encoded messages on as they are. Rejects requests with fields that their type does not have.
struct BytesCodec(MessageId);

impl Codec for BytesCodec {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self(self.0)
    }

    fn decoder(&mut self) -> Self {
        Self(self.0)
    }
}

impl Encoder for BytesCodec {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, BATCH_BYTES)
    }
}

impl Decoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        let request = buffer.copy_to_bytes(buffer.remaining());
        known_fields::check(self.0, &request).map_err(rejected)?;
        Ok(Some(request))
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, BATCH_BYTES)
    }
}

/// The codec of session streams, which limits the number of fields in a frame.
pub(crate) struct SessionCodec;

impl Codec for SessionCodec {
    type Encode = ServerFrame;
    type Decode = ClientFrame;
    type Encoder = ProstEncoder<ServerFrame>;
    type Decoder = Self;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::new(BufferSettings::default())
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Decoder for SessionCodec {
    type Item = ClientFrame;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<ClientFrame>, Status> {
        let frame = decode_request::<ClientFrame>(buffer.copy_to_bytes(buffer.remaining()));
        frame.map_err(rejected)?.map(Some).map_err(undecodable)
    }
}
