//! Stored records of a queue. The tags are persisted: they and their meaning never change.

use bytes::Bytes;
use synod_proto::primitive::v1::{DeliveryCounts, DeliveryFailure};
use synod_proto::queue::v1::{Message, MessageHeader, MessageRecord};
use synod_storage::Piece;
use synod_storage::state::Table;
use synod_types::PastFeature;

use super::controls::Controls;
use super::suspects::Separation;
use crate::engine::context::{Context, Environment, Failure, Outcome, View, decode};
use crate::engine::references::Payloads;
use crate::engine::timers::StoredTimer;
use crate::features::blame::Blame;
use crate::records::keys::{self, Record};

/// The order of the first message. Later messages have greater numbers, and messages at the front have smaller ones.
pub(super) const MIDDLE: u64 = 1 << 63;

// PERSISTED: these reuse the numbers of records that the contents of a queue do not have otherwise.
pub(super) const POSTPONED: Record = Record::Queue;
pub(super) const RETRYING: Record = Record::Retired;
pub(super) const LOCATOR: Record = Record::Delivered;
pub(super) const ID: Record = Record::Request;
pub(super) const TRIALS: Record = Record::Consumer;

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
    /// The parts of `delayed` that are in [`POSTPONED`] and [`RETRYING`]. The rest is in `Holder`.
    #[prost(uint64, tag = "10")]
    pub(super) postponed: u64,
    #[prost(uint64, tag = "11")]
    pub(super) retrying: u64,
    /// Number of IDs within their duplicate window.
    #[prost(uint64, tag = "12")]
    pub(super) windows: u64,
    /// The wall time of the first write at feature level 4. Messages without a time are older.
    #[prost(uint64, tag = "13")]
    pub(super) timed_since_ms: u64,
    #[prost(message, optional, tag = "14")]
    pub(super) outcomes: Option<DeliveryCounts>,
    /// Only while the queue is paused, or has one of their options.
    #[prost(message, optional, tag = "15")]
    pub(super) controls: Option<Controls>,
    /// Only after a shared timeout or a restore.
    #[prost(message, optional, tag = "16")]
    pub(super) separation: Option<Separation>,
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
    /// 0 if the message has an `offset`: use [`Stored::order`].
    #[prost(uint64, tag = "4")]
    pub(super) long_order: u64,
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
    /// When and why the message has last failed. Before feature level 4, only for a dead letter.
    #[prost(message, optional, tag = "10")]
    pub(super) failure: Option<DeliveryFailure>,
    /// The order minus [`MIDDLE`]. The bytes that this saves pay for `pushed_ms`.
    #[prost(sint64, tag = "11")]
    pub(super) offset: i64,
    /// Wall time. 0: before feature level 4.
    #[prost(uint64, tag = "12")]
    pub(super) pushed_ms: u64,
    /// The wall time at which the message has entered its state, minus `pushed_ms`.
    #[prost(sint64, tag = "13")]
    pub(super) changed_after_ms: i64,
    /// The tag of the request that has received the message, until its client shows that it has the receipt.
    #[prost(fixed64, tag = "14")]
    pub(super) taker: u64,
    #[prost(string, tag = "15")]
    pub(super) worker: String,
    /// Empty if the ID [follows from the place](super::ids).
    #[prost(string, tag = "16")]
    pub(super) id: String,
    #[prost(message, repeated, tag = "17")]
    pub(super) headers: Vec<MessageHeader>,
    #[prost(uint32, tag = "18")]
    pub(super) excused: u32,
    #[prost(string, tag = "19")]
    pub(super) last_error: String,
    /// Whether the message has a [locator](super::lookup).
    #[prost(bool, tag = "20")]
    pub(super) is_located: bool,
    #[prost(message, optional, tag = "21")]
    pub(super) blame: Option<Blame>,
}

/// One field of [`Stored`], for a search that must not decode the headers of many messages.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Taken {
    #[prost(fixed64, tag = "14")]
    pub(super) taker: u64,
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

    /// The number of delayed messages in `Holder`: those in escrow, and those of earlier feature levels.
    pub(super) const fn held(&self) -> u64 {
        self.delayed.saturating_sub(self.postponed + self.retrying)
    }

    /// Stores the header, or removes it if the queue is not in use. An empty queue keeps its controls, and its outcomes if it stays.
    pub(super) fn write(self, context: &mut Context<'_>) -> Outcome<()> {
        let Self { outcomes, controls, .. } = self;
        if self.messages() + self.waiting + self.windows > 0 {
            context.write(Record::Header, b"", &self)?;
        } else if controls.is_some() || (outcomes.is_some() && context.is_permanent()?) {
            context.write(Record::Header, b"", &Self { outcomes, controls, ..Self::default() })?;
        } else {
            context.delete(Record::Header, b"")?;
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
    /// A new message. Stores a large value, until the message is [forgotten](Stored::remove_payload).
    pub(super) fn new(contents: &mut Context<'_>, value: Bytes, order: u64) -> Outcome<Self> {
        let message = Self::default().with_order(&contents.environment, order);
        if value.len() <= INLINE_BYTES_MAX || contents.environment.replays_before(PastFeature::PayloadsOnDisk)
        {
            return Ok(Self { value, ..message });
        }
        contents.in_table(Table::Payloads).put(Record::Item, &order.to_be_bytes(), &value)?;
        Ok(Self { payload: Some(order), ..message })
    }

    pub(super) fn with_order(self, environment: &Environment<'_>, order: u64) -> Self {
        if environment.replays_before(PastFeature::MessageRecords) {
            return Self { long_order: order, ..self };
        }
        Self { long_order: 0, offset: order.wrapping_sub(MIDDLE).cast_signed(), ..self }
    }

    pub(super) const fn order(&self) -> u64 {
        if self.long_order == 0 { MIDDLE.wrapping_add_signed(self.offset) } else { self.long_order }
    }

    /// Records that the message enters another state now.
    pub(super) fn touch(&mut self, environment: &Environment<'_>) {
        if !environment.replays_before(PastFeature::MessageRecords) {
            self.changed_after_ms = environment.wall_ms().wrapping_sub(self.pushed_ms).cast_signed();
        }
    }

    /// The wall time at which the message has entered its state, unless that was before feature level 4.
    pub(super) fn since_ms(&self) -> Option<u64> {
        Some(self.pushed_ms.wrapping_add_signed(self.changed_after_ms)).filter(|time_ms| *time_ms > 0)
    }

    /// The deliveries that count toward the maximum.
    pub(super) const fn counted(&self) -> u32 {
        self.deliveries.saturating_sub(self.excused)
    }

    /// Reads the value.
    pub(super) fn value(&self, contents: &View<'_>) -> Outcome<Bytes> {
        let Some(payload) = self.payload else { return Ok(self.value.clone()) };
        let stored = contents.in_table(Table::Payloads).get(Record::Item, &payload.to_be_bytes())?;
        stored.map(Bytes::from_owner).ok_or_else(|| Failure::unreadable("value of a message"))
    }

    /// The value of a message that is about to be delivered. The result only refers to a payload.
    pub(super) fn to_deliver(&self, contents: &View<'_>) -> Outcome<Value> {
        match self.payload {
            Some(payload) if !contents.environment.replays_before(PastFeature::PayloadReferences) => contents
                .in_table(Table::Payloads)
                .piece(Record::Item, &payload.to_be_bytes())
                .map(Value::Stored),
            _ => self.value(contents).map(Value::Read),
        }
    }

    /// Removes the value of a message that has left the queue for good.
    pub(super) fn remove_payload(&self, contents: &mut Context<'_>) -> Outcome<()> {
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

    /// The subkey of the message while it is ready or delayed.
    pub(super) fn place(&self) -> [u8; 9] {
        place(u8::try_from(self.priority).unwrap_or(u8::MAX), self.order())
    }

    /// The size of the parts of the record that clients have chosen.
    pub(super) fn text_bytes(&self) -> usize {
        self.id.len()
            + self.last_error.len()
            + prost::encoding::message::encoded_len_repeated(2, &self.headers)
    }

    pub(super) fn record(&self, id: String) -> MessageRecord {
        let Self { pushed_ms, deliveries, excused, failure: last_failure, .. } = *self;
        let (headers, last_error) = (self.headers.clone(), self.last_error.clone());
        MessageRecord { id, headers, pushed_ms, deliveries, excused, last_error, last_failure }
    }

    /// The message with its [value](Stored::value). It has a record if it has an ID.
    pub(super) fn message(&self, value: Bytes, receipt: u64, id: Option<String>) -> Message {
        let Self { deliveries, priority, .. } = *self;
        Message {
            receipt,
            value,
            deliveries,
            priority,
            record: id.map(|id| self.record(id)),
            ..Message::default()
        }
    }
}

/// Higher priorities come first.
pub(super) fn place(priority: u8, order: u64) -> [u8; 9] {
    keys::tagged(u8::MAX - priority, order)
}
