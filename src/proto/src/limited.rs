//! Decoding of requests with a limit on the number of their fields.
//!
//! A limit in bytes is not enough. An empty element of a list has 2 bytes on the wire, and up to 200 in memory.

use bytes::{Buf, Bytes};
use prost::{DecodeError, Message};
use synod_types::{Error, ErrorCode};

/// Maximum number of tags, lengths, numbers and texts in a request. Each of them has at least one byte.
pub const REQUEST_PARTS_MAX: usize = 400_000;

/// Maximum size of an encoded number.
const VARINT_BYTES_MAX: usize = 10;

/// Decodes the request of a client. The inner error is that of an invalid encoding.
///
/// # Errors
/// [`ErrorCode::Invalid`] if the request has too many fields.
pub fn decode_request<M: Message + Default>(bytes: Bytes) -> Result<Result<M, DecodeError>, Error> {
    let mut input = Limited { bytes, parts: 0 };
    let decoded = M::decode(&mut input);
    if input.parts > REQUEST_PARTS_MAX { Err(too_many_fields()) } else { Ok(decoded) }
}

#[cold]
fn too_many_fields() -> Error {
    Error::new(ErrorCode::Invalid, "the request has too many fields: split it into several requests")
}

/// Input that ends early after too many parts were read.
struct Limited {
    bytes: Bytes,
    parts: usize,
}

impl Buf for Limited {
    #[inline]
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    #[inline]
    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    #[inline]
    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
        self.parts += usize::from(count > 0);
        // The decoder reads a number at the end of the input byte by byte, and checks the length only once.
        if self.parts > REQUEST_PARTS_MAX && self.bytes.len() > VARINT_BYTES_MAX {
            self.bytes.clear();
        }
    }

    #[inline]
    fn copy_to_bytes(&mut self, count: usize) -> Bytes {
        self.bytes.split_to(count)
    }
}
