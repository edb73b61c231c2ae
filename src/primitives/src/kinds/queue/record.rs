//! Stored records of a queue. The tags are persisted: they and their meaning never change.

use bytes::Bytes;
use synod_proto::primitive::v1::DeliveryFailure;
use synod_proto::queue::v1::Message;
use synod_storage::internal::Piece;
use synod_storage::state::Table;
use synod_types::internal::Feature;

use crate::engine::context::{Context, Failure, Outcome, View, decode};
use crate::engine::references::Payloads;
use crate::engine::timers::StoredTimer;
use crate::records::keys::Record;

/// The order of the first message. Later messages have greater numbers, and messages at the front have smaller ones.
const MIDDLE: u64 = 1 << 63;

/// A larger value is stored once, in the table `Payloads`. All replicas must use the same number.
const INLINE_BYTES_MAX: usize = 256;

/// The state of the queue as a whole.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Header {
    #[prost(uint64, tag = "1")]
    pub(super) contents: u64,
    /// How many messages were added at the front, and at the end.
    #[prost(uint64, tag = "2")]
    pub(super) front: u64,
    #[prost(uint64, tag = "3")]
    pub(super) back: u64,
    /// Number of messages in each place.
    #[prost(uint64, tag = "4")]
    pub(super) ready: u64,
    #[prost(uint64, tag = "5")]
    pub(super) delayed: u64,
    #[prost(uint64, tag = "6")]
    pub(super) received: u64,
    #[prost(uint64, tag = "7")]
    pub(super) dead: u64,
    /// Number of waiting requests.
    #[prost(uint64, tag = "8")]
    pub(super) waiting: u64,
    /// The index of the last command or timer that added or removed messages.
    #[prost(uint64, tag = "9")]
    pub(super) version: u64,
}

/// A message.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Stored {
    /// Empty if the message has a payload: use [`Stored::value`].
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) value: Bytes,
    #[prost(uint32, tag = "2")]
    pub(super) deliveries: u32,
    #[prost(uint32, tag = "3")]
    pub(super) priority: u32,
    #[prost(uint64, tag = "4")]
    pub(super) order: u64,
    /// The visibility timeout of a received message; 0 for all others.
    #[prost(uint64, tag = "5")]
    pub(super) visibility_ms: u64,
    /// When a hidden message becomes ready, or a ready one expires.
    #[prost(message, optional, tag = "6")]
    pub(super) timer: Option<StoredTimer>,
    /// When the TTL ends.
    #[prost(uint64, optional, tag = "7")]
    pub(super) deadline_ms: Option<u64>,
    /// The limit of the request that has received the message. 0: as in the options.
    #[prost(uint32, tag = "8")]
    pub(super) max_deliveries: u32,
    /// The subkey of the value in the table `Payloads`: the first order of the message.
    #[prost(fixed64, optional, tag = "9")]
    pub(super) payload: Option<u64>,
    /// When and why the message became a dead letter. `None` for all other messages.
    #[prost(message, optional, tag = "10")]
    pub(super) failure: Option<DeliveryFailure>,
}

/// The value of a message.
pub(super) enum Value {
    Read(Bytes),
    Stored(Piece),
}

impl Value {
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Read(value) => value.len(),
            Self::Stored(piece) => piece.id().bytes as usize,
        }
    }

    /// The value for the message at a position of a result. It is empty if `payloads` has it.
    pub(super) fn at(self, view: &View<'_>, position: usize, payloads: &mut Payloads) -> Outcome<Bytes> {
        match self {
            Self::Read(value) => Ok(value),
            Self::Stored(piece) => {
                Ok(payloads.refer(view, position, piece)?.map(Bytes::from_owner).unwrap_or_default())
            }
        }
    }
}

impl Header {
    pub(super) fn read(view: &View<'_>) -> Outcome<Self> {
        Ok(view.read(Record::Header, b"", "queue")?.unwrap_or_default())
    }

    /// The number of messages, with dead letters.
    pub(super) const fn messages(&self) -> u64 {
        self.ready + self.delayed + self.received + self.dead
    }

    /// Stores the header, or removes it if the queue is not in use.
    pub(super) fn write(self, context: &mut Context<'_>) -> Outcome<()> {
        if self.messages() + self.waiting == 0 {
            context.delete(Record::Header, b"")?;
        } else {
            context.write(Record::Header, b"", &self)?;
        }
        Ok(())
    }

    /// The order of the next message at the front or at the end.
    pub(super) const fn next_order(&mut self, front: bool) -> u64 {
        if front {
            self.front += 1;
            MIDDLE.saturating_sub(self.front)
        } else {
            self.back += 1;
            MIDDLE.saturating_add(self.back)
        }
    }
}

impl Stored {
    /// A new message. Stores a large value, until the message is [forgotten](Stored::forget).
    pub(super) fn new(contents: &mut Context<'_>, value: Bytes, order: u64) -> Outcome<Self> {
        if value.len() <= INLINE_BYTES_MAX || !contents.environment.has(Feature::PayloadsOnDisk) {
            return Ok(Self { value, order, ..Self::default() });
        }
        contents.in_table(Table::Payloads).put(Record::Item, &order.to_be_bytes(), &value)?;
        Ok(Self { payload: Some(order), order, ..Self::default() })
    }

    /// Reads the value.
    pub(super) fn value(&self, contents: &View<'_>) -> Outcome<Bytes> {
        let Some(payload) = self.payload else { return Ok(self.value.clone()) };
        let stored = contents.in_table(Table::Payloads).get(Record::Item, &payload.to_be_bytes())?;
        stored.map(Bytes::from_owner).ok_or_else(|| Failure::unreadable("value of a message"))
    }

    /// The value of a message that is about to be delivered. Its payload is read only at earlier feature levels.
    pub(super) fn to_deliver(&self, contents: &View<'_>) -> Outcome<Value> {
        match self.payload.filter(|_| contents.environment.has(Feature::PayloadReferences)) {
            Some(payload) => contents
                .in_table(Table::Payloads)
                .piece(Record::Item, &payload.to_be_bytes())
                .map(Value::Stored),
            None => self.value(contents).map(Value::Read),
        }
    }

    /// Removes the value of a message that has left the queue for good.
    pub(super) fn forget(&self, contents: &mut Context<'_>) -> Outcome<()> {
        let Some(payload) = self.payload else { return Ok(()) };
        Ok(contents.in_table(Table::Payloads).delete(Record::Item, &payload.to_be_bytes())?)
    }

    /// The next ready message from the front or the end. `contents` is the view of the contents.
    pub(super) fn next(contents: &View<'_>, back: bool) -> Outcome<Option<Self>> {
        let found = if back {
            contents.last_before(Record::Item, &[u8::MAX; 10])?
        } else {
            contents.scan(Record::Item).next().transpose()?
        };
        found.map(|(_, stored)| decode(stored, "message")).transpose()
    }

    /// The subkey of the message while it is ready: higher priorities come first.
    pub(super) fn place(&self) -> [u8; 9] {
        let mut place = [u8::MAX - u8::try_from(self.priority).unwrap_or(u8::MAX); 9];
        let (_, order) = place.split_at_mut(1);
        order.copy_from_slice(&self.order.to_be_bytes());
        place
    }

    /// The message with its [value](Stored::value).
    pub(super) const fn message(&self, value: Bytes, receipt: u64) -> Message {
        let Self { deliveries, priority, failure, .. } = *self;
        Message { receipt, value, deliveries, priority, dead_letter_id: 0, failure, ttl_left_ms: None }
    }
}
