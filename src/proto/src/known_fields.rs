//! Detection of unknown fields in unary requests for primitives. Decoding would drop them, such as a newer condition.
//!
//! Replicas compare the length of a command with that of its encoding. That does not work for unary calls, because the
//! libraries of other languages can encode default values, or lists without packing.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use synod_types::{Error, ErrorCode};

/// The number of a message type in [`FIELDS`]. 0 stands for content that is not checked.
type MessageId = u16;

/// All fields in ascending order: the message, the field number, and the type of the field.
static FIELDS: &[(MessageId, u16, MessageId)] = include!(concat!(env!("OUT_DIR"), "/fields.rs"));

/// The requests for primitives in ascending order: the package and name of the message, and its number.
static REQUESTS: &[((&str, &str), MessageId)] = include!(concat!(env!("OUT_DIR"), "/requests.rs"));

/// Decoding rejects messages that are nested more deeply.
const DEPTH_MAX: u32 = 100;

/// Checks that this version knows all fields of a message, if it is a request for a primitive. An invalid encoding is
/// left to the decoder.
pub(crate) fn check(package: &str, name: &str, encoded: &[u8]) -> Result<(), Error> {
    let found = REQUESTS.binary_search_by_key(&(package, name), |request| request.0);
    let request = found.ok().and_then(|at| REQUESTS.get(at)).map_or(0, |request| request.1);
    if !has_unknown_field(request, encoded, 0) {
        return Ok(());
    }
    let message = "this version of Synod does not know a part of the request: update Synod on all replicas";
    Err(Error::new(ErrorCode::NotSupported, message))
}

fn has_unknown_field(message: MessageId, mut rest: &[u8], depth: u32) -> bool {
    if message == 0 || depth > DEPTH_MAX {
        return false;
    }
    while !rest.is_empty() {
        let Ok((number, wire_type)) = decode_key(&mut rest) else { return false };
        let before = rest;
        if skip_field(wire_type, number, &mut rest, DecodeContext::default()).is_err() {
            return false;
        }
        let found = FIELDS.binary_search_by_key(&(message, number), |field| (field.0, u32::from(field.1)));
        let Some(&(_, _, inner)) = found.ok().and_then(|at| FIELDS.get(at)) else { return true };
        let mut content = before.get(..before.len() - rest.len()).unwrap_or_default();
        if wire_type == WireType::LengthDelimited
            && decode_varint(&mut content).is_ok()
            && has_unknown_field(inner, content, depth + 1)
        {
            return true;
        }
    }
    false
}
