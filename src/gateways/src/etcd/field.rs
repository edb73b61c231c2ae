//! The boundaries of the fields of a protobuf message that arrives in parts.

use prost::encoding::{WireType, decode_key, decode_varint};

/// The start of a field. The messages of etcd have only integers of variable length, and bytes.
#[derive(Clone, Copy)]
pub(super) struct Field {
    pub(super) number: u32,
    /// The size of what precedes the content.
    pub(super) header_bytes: usize,
    /// The size with the content.
    pub(super) bytes: usize,
}

impl Field {
    /// The first field, or `None` if too little of it has arrived.
    pub(super) fn first(received: &[u8]) -> Option<Self> {
        let mut rest = received;
        let (number, kind) = decode_key(&mut rest).ok()?;
        let value = decode_varint(&mut rest).ok()?;
        let header_bytes = received.len() - rest.len();
        let content_bytes = if kind == WireType::LengthDelimited { usize::try_from(value).ok()? } else { 0 };
        Some(Self { number, header_bytes, bytes: header_bytes.checked_add(content_bytes)? })
    }
}

/// The size of the complete fields at the start.
pub(super) fn complete_bytes(received: &[u8]) -> usize {
    let mut rest = received;
    while let Some(next) = Field::first(rest).and_then(|field| rest.get(field.bytes..)) {
        rest = next;
    }
    received.len() - rest.len()
}
