//! Events, encoded once for all watches.

use bytes::Bytes;
use prost::Message as _;
use synod_proto::etcd::etcdserverpb::watch_create_request::FilterType;
use synod_proto::etcd::etcdserverpb::{WatchCreateRequest, WatchRequest};
use synod_proto::etcd::mvccpb;
use synod_proto::etcd::mvccpb::event::EventType;
use tonic::Status;
use tonic::codec::{DecodeBuf, Decoder};

use super::watch_memory::{Held, WatchMemory};

/// Size of a fragment. A single event can be larger.
const FRAGMENT_BYTES: usize = 1 << 20;

/// The events of a revision.
pub(super) struct Revision {
    pub(super) revision: i64,
    pub(super) events: Vec<Event>,
    held: Held,
}

impl Revision {
    pub(super) fn new((revision, events): (i64, Vec<Event>), memory: &WatchMemory) -> Self {
        let bytes =
            events.iter().map(|event| size_of::<Event>() + event.key.len() + event.encoded.len()).sum();
        Self { revision, events, held: memory.hold(bytes) }
    }

    /// The size in memory.
    pub(super) fn bytes(&self) -> usize {
        self.held.bytes()
    }
}

/// A change of a key.
pub(super) struct Event {
    pub(super) key: Bytes,
    pub(super) is_deletion: bool,
    encoded: Vec<u8>,
    /// Where the previous version starts, which is the last field.
    previous_at: usize,
}

impl Event {
    pub(super) fn new(event: mvccpb::Event) -> Self {
        Self {
            // A decoded key keeps the whole buffer of its page.
            key: event.kv.as_ref().map(|kv| Bytes::copy_from_slice(&kv.key)).unwrap_or_default(),
            is_deletion: event.r#type() == EventType::Delete,
            encoded: event.encode_to_vec(),
            previous_at: mvccpb::Event { prev_kv: None, ..event }.encoded_len(),
        }
    }

    /// The encoded event as a watch gets it, or `None` if the watch has not asked for it.
    pub(super) fn selected(&self, request: &WatchCreateRequest) -> Option<&[u8]> {
        let is_in_range = match &*request.range_end {
            [] => self.key == request.key,
            [0] => self.key >= request.key,
            _ => self.key >= request.key && self.key < request.range_end,
        };
        let excluded = if self.is_deletion { FilterType::Nodelete } else { FilterType::Noput };
        if !is_in_range || request.filters.contains(&excluded.into()) {
            return None;
        }
        if request.prev_kv { Some(&self.encoded) } else { self.encoded.get(..self.previous_at) }
    }
}

/// Splits events into parts of about [`FRAGMENT_BYTES`].
pub(super) fn split(events: Vec<&[u8]>) -> Vec<Vec<&[u8]>> {
    let (mut parts, mut bytes) = (vec![Vec::new()], 0);
    for event in events {
        if bytes > 0 && bytes + event.len() > FRAGMENT_BYTES {
            parts.push(Vec::new());
            bytes = 0;
        }
        bytes += event.len();
        if let Some(last) = parts.last_mut() {
            last.push(event);
        }
    }
    parts
}

/// Decodes the requests of a stream of watches.
pub(super) struct WatchDecoder;

impl Decoder for WatchDecoder {
    type Item = WatchRequest;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<WatchRequest>, Status> {
        WatchRequest::decode(buffer).map(Some).map_err(|error| Status::internal(error.to_string()))
    }
}
