//! Changes that watchers receive.

use bytes::Bytes;
use synod_proto::primitive::v1::event::Event;
use synod_types::{Index, PrimitiveId};

/// One change of one primitive, before it gets its position in the history.
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    /// The index of the command or timer that made the change.
    pub index: Index,
    /// The primitive that changed.
    pub primitive: PrimitiveId,
    /// The key by which watchers can filter: a map's key, a set's element or a lock's request ID. Empty if the change is
    /// about the whole primitive: then all watchers receive it.
    pub key: Bytes,
    /// The event.
    pub event: Event,
}
