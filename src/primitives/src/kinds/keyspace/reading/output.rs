//! Encodes the keys of a response, and cuts it into chunks.

use std::collections::VecDeque;

use bytes::{Buf as _, Bytes};
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};
use synod_proto::etcd::mvccpb::KeyValue;
use synod_proto::keyspace::v1::ReadChunk;
use synod_storage::state::Blob;

use super::walk::Work;
use crate::engine::context::Outcome;
use crate::kinds::keyspace::range::fields;

/// Maximum size of the data of a chunk.
pub(super) const CHUNK_BYTES: usize = if cfg!(test) { 64 } else { 32 << 10 };

/// The numbers of the fields `RangeResponse.kvs`, `KeyValue.key`, `KeyValue.value` and `ReadChunk.data`.
const KVS: u32 = 2;
const KEY: u32 = 1;
const VALUE: u32 = 5;
const DATA: u32 = 4;

/// The size of a field with this many bytes, and a number below 16.
pub(super) fn field_bytes(length: usize) -> usize {
    1 + encoded_len_varint(length as u64) + length
}

/// Encodes what precedes the bytes of a field.
pub(super) fn begin_field(number: u32, length: usize, encoded: &mut Vec<u8>) {
    encode_key(number, WireType::LengthDelimited, encoded);
    encode_varint(length as u64, encoded);
}

/// Encoded bytes that were not taken yet. Large values share the memory of the store.
#[derive(Default)]
pub(super) struct Output {
    parts: VecDeque<Bytes>,
    /// The bytes after all parts.
    last: Vec<u8>,
    length: usize,
    /// Above this length, keys are only measured.
    kept_max: Option<usize>,
}

impl Output {
    /// An output for the first pass.
    pub(super) fn keeping(bytes: usize) -> Self {
        Self { kept_max: Some(bytes), ..Self::default() }
    }

    pub(super) const fn len(&self) -> usize {
        self.length
    }

    /// All bytes, unless some were only measured.
    pub(super) fn into_kept(self) -> Option<Bytes> {
        self.is_kept().then(|| self.last.into())
    }

    fn is_kept(&self) -> bool {
        self.kept_max.is_none_or(|max| self.length <= max)
    }

    /// Adds a current version as it is stored.
    pub(super) fn add_stored(&mut self, key: &[u8], stored: Blob, work: &mut Work) -> Outcome<()> {
        let fields = fields(&stored)?;
        if self.begin_version(field_bytes(key.len()) + fields.len(), work) {
            begin_field(KEY, key.len(), &mut self.last);
            self.last.extend_from_slice(key);
            if fields.len() <= CHUNK_BYTES {
                self.last.extend_from_slice(fields);
            } else {
                self.share(Bytes::from_owner(stored).slice(1..));
            }
        }
        Ok(())
    }

    pub(super) fn add(&mut self, version: KeyValue, work: &mut Work) {
        if !self.begin_version(version.encoded_len(), work) {
            return;
        }
        if version.value.len() <= CHUNK_BYTES {
            return version.encode_raw(&mut self.last);
        }
        let KeyValue { value, lease, .. } = version;
        KeyValue { value: Bytes::new(), lease: 0, ..version }.encode_raw(&mut self.last);
        begin_field(VALUE, value.len(), &mut self.last);
        self.share(value);
        KeyValue { lease, ..KeyValue::default() }.encode_raw(&mut self.last);
    }

    pub(super) fn add_encoded(&mut self, bytes: Bytes) {
        self.length += bytes.len();
        self.share(bytes);
    }

    /// Returns false if the version is only measured. Otherwise, a chunk of versions is the work of a step.
    fn begin_version(&mut self, bytes: usize, work: &mut Work) -> bool {
        self.length += field_bytes(bytes);
        let is_kept = self.is_kept();
        if is_kept {
            begin_field(KVS, bytes, &mut self.last);
        }
        if self.kept_max.is_none() && self.length >= CHUNK_BYTES {
            work.add(Work::STEP);
        }
        is_kept
    }

    fn share(&mut self, bytes: Bytes) {
        self.parts.extend([std::mem::take(&mut self.last).into(), bytes]);
    }

    /// Encodes a chunk with the first bytes as its data.
    pub(super) fn take_chunk(&mut self, chunk: &ReadChunk) -> Bytes {
        let mut left = self.length.min(CHUNK_BYTES);
        let mut encoded = Vec::with_capacity(chunk.encoded_len() + field_bytes(left));
        chunk.encode_raw(&mut encoded);
        begin_field(DATA, left, &mut encoded);
        self.length -= left;
        while let Some(part) = self.parts.front_mut() {
            let taken = part.get(..left).unwrap_or(part);
            let count = taken.len();
            encoded.extend_from_slice(taken);
            part.advance(count);
            left -= count;
            if !part.is_empty() {
                break;
            }
            self.parts.pop_front();
        }
        encoded.extend_from_slice(self.last.drain(..left).as_slice());
        encoded.into()
    }
}
