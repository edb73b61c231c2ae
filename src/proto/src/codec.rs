//! The codecs of gRPC calls. All servers for clients check each request before a service sees it:
//!
//! - The number of its fields is limited ([`decode_request`]).
//! - A request for a primitive has no field that this version does not know ([`known_fields`]).

use std::marker::PhantomData;

use bytes::{Buf as _, BufMut as _, Bytes};
use prost::{Message, Name};
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic_prost::ProstEncoder;

use crate::{decode_request, known_fields};

/// Initial size of the two buffers of each call. Most messages are smaller.
const BUFFER_BYTES: usize = 1 << 10;

/// The responses of a stream that are ready are sent together, up to this size.
const BATCH_BYTES: usize = 32 << 10;

/// The codec of messages that the caller encodes and decodes.
pub(crate) struct BytesCodec;

impl Codec for BytesCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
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
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, BATCH_BYTES)
    }
}

/// The codec of a method with a stream of requests, and its decoder.
pub(crate) struct ServerCodec<Response, Request>(PhantomData<fn(Response) -> Request>);

impl<Response, Request> Default for ServerCodec<Response, Request> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<Response: Message + 'static, Request: Name + Default + 'static> Codec
    for ServerCodec<Response, Request>
{
    type Encode = Response;
    type Decode = Request;
    type Encoder = ProstEncoder<Response>;
    type Decoder = Self;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::new(BufferSettings::new(BUFFER_BYTES, BATCH_BYTES))
    }

    fn decoder(&mut self) -> Self {
        Self::default()
    }
}

impl<Response, Request: Name + Default> Decoder for ServerCodec<Response, Request> {
    type Item = Request;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Request>, Status> {
        decode(buffer.copy_to_bytes(buffer.remaining())).map(Some)
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, BATCH_BYTES)
    }
}

/// Checks and decodes the request of a call.
///
/// # Errors
/// If it has too many fields or unknown ones, or an invalid encoding.
pub fn decode<Request: Name + Default>(encoded: Bytes) -> Result<Request, Status> {
    known_fields::check(Request::PACKAGE, Request::NAME, &encoded).map_err(rejected)?;
    let request = decode_request(encoded).map_err(rejected)?;
    // gRPC specifies this code for messages that cannot be decoded.
    request.map_err(|error| Status::internal(error.to_string()))
}

fn rejected(error: synod_types::Error) -> Status {
    crate::types::v1::Error::from(error).into()
}
