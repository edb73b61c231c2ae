//! References to the payloads of messages, in place of their content.
//!
//! A delivery reads no payload. Its result or event has an empty value, and the replica keeps a [`Piece`] for each. Only the
//! replica that answers reads them. So a damaged file cannot change the result of a command, and followers read nothing.

use bytes::Bytes;
use prost::Message;
use synod_proto::log::v1 as log;
use synod_proto::primitive::v1::Event;
use synod_proto::primitive::v1::event::Event as AnyEvent;
use synod_proto::{queue, stream};
use synod_storage::state::{Blob, Fault, Table};
use synod_storage::{Piece, PieceId};

use crate::engine::context::{Outcome, View, decode};

/// The message that lacks payloads. The numbers are persisted in snapshots: they never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum Holder {
    Event = 0,
    Fetch = 1,
    Receive = 2,
    Pop = 3,
}

/// The payloads for a list of messages, each with its position in the list.
#[derive(Clone, Debug, Default)]
pub(crate) struct Payloads(Vec<(usize, Piece)>);

impl Payloads {
    /// The value of a piece for the message at a position, unless the replica adds it later.
    pub(crate) fn refer(&mut self, view: &View<'_>, position: usize, piece: Piece) -> Outcome<Option<Blob>> {
        if !view.environment.meter.defers() {
            return Ok(Some(piece.load()?));
        }
        self.0.push((position, piece));
        Ok(None)
    }

    pub(crate) fn of(self, holder: Holder) -> Option<References> {
        (!self.0.is_empty()).then(|| References { holder, pieces: self.0.into() })
    }
}

/// The payloads that one result or event lacks. Cheap to clone.
#[derive(Clone, Debug)]
pub struct References {
    holder: Holder,
    pieces: std::sync::Arc<[(usize, Piece)]>,
}

/// References in a snapshot. The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, Message)]
struct Stored {
    #[prost(enumeration = "Holder", tag = "1")]
    holder: i32,
    #[prost(message, repeated, tag = "2")]
    payloads: Vec<StoredPayload>,
}

#[derive(Clone, PartialEq, Message)]
struct StoredPayload {
    #[prost(uint32, tag = "1")]
    position: u32,
    #[prost(message, required, tag = "2")]
    piece: log::Piece,
    /// Not set if it was damaged.
    #[prost(bytes = "bytes", optional, tag = "3")]
    value: Option<Bytes>,
}

impl References {
    /// The pieces.
    pub fn pieces(&self) -> impl Iterator<Item = &Piece> {
        self.pieces.iter().map(|(_, piece)| piece)
    }

    /// The total size of the payloads. It is the same on all replicas.
    pub fn bytes(&self) -> u64 {
        self.pieces().map(|piece| u64::from(piece.id().bytes)).sum()
    }

    /// Adds the payloads to the encoded result or event. Reads those that are not in memory.
    ///
    /// A queue has no order to keep, and a pop cannot be repeated. So its messages that are `lost` are omitted, unless all are.
    ///
    /// # Errors
    /// The fault of the first payload that cannot be read.
    pub fn fill(&self, encoded: Bytes, is_lost: impl Fn(&Fault) -> bool) -> Result<Bytes, Fault> {
        fn change<M: Message + Default>(
            encoded: Bytes,
            change: impl FnOnce(&mut M) -> Result<(), Fault>,
        ) -> Result<Bytes, Fault> {
            let mut message = M::decode(encoded).map_err(|_| unreadable())?;
            change(&mut message).map(|()| message.encode_to_vec().into())
        }
        let of_queue =
            |messages: &mut Vec<queue::v1::Message>| self.fill_queue(messages, |it| &mut it.value, &is_lost);
        match self.holder {
            Holder::Fetch => {
                change(encoded, |it: &mut stream::v1::FetchResponse| self.fill_stream(&mut it.deliveries))
            }
            Holder::Receive => {
                change(encoded, |it: &mut queue::v1::ReceiveResponse| of_queue(&mut it.messages))
            }
            Holder::Pop => change(encoded, |it: &mut queue::v1::PopResponse| {
                self.fill_queue(&mut it.values, |it| it, &is_lost)
            }),
            Holder::Event => change(encoded, |it: &mut Event| match &mut it.event {
                Some(AnyEvent::Stream(stream::v1::Event {
                    event: Some(stream::v1::event::Event::Delivered(it)),
                })) => self.fill_stream(&mut it.deliveries),
                Some(AnyEvent::Queue(queue::v1::Event {
                    event: Some(queue::v1::event::Event::Delivered(it)),
                })) => of_queue(&mut it.messages),
                _ => Err(unreadable()),
            }),
        }
    }

    fn fill_stream(&self, deliveries: &mut [stream::v1::Delivery]) -> Result<(), Fault> {
        for (position, piece) in self.pieces.iter() {
            let message =
                deliveries.get_mut(*position).and_then(|it| it.message.as_mut()).ok_or_else(unreadable)?;
            let stored = decode(piece.load()?, "message").map_err(|_| unreadable())?;
            *message = stream::v1::Message { sequence: message.sequence, ..stored };
        }
        Ok(())
    }

    fn fill_queue<T>(
        &self,
        messages: &mut Vec<T>,
        value: fn(&mut T) -> &mut Bytes,
        is_lost: impl Fn(&Fault) -> bool,
    ) -> Result<(), Fault> {
        for (position, piece) in self.pieces.iter().rev() {
            let is_only = messages.len() == 1;
            let value = value(messages.get_mut(*position).ok_or_else(unreadable)?);
            match piece.load() {
                Ok(payload) => *value = Bytes::from_owner(payload),
                Err(fault) if is_lost(&fault) && !is_only => drop(messages.remove(*position)),
                Err(fault) => return Err(fault),
            }
        }
        Ok(())
    }

    /// The references with their payloads, for a snapshot: the state might no longer have them.
    ///
    /// # Errors
    /// [`Fault`] if a payload that is not damaged cannot be read.
    pub fn encode(&self) -> Result<Vec<u8>, Fault> {
        Piece::load_all(self.pieces());
        let payloads = self.pieces.iter().map(|(position, piece)| {
            let value = match piece.load() {
                Err(fault) if fault != piece.damage() => return Err(fault),
                value => value.ok().map(Bytes::from_owner),
            };
            let position = u32::try_from(*position).unwrap_or(u32::MAX);
            Ok(StoredPayload { position, piece: piece_to_wire(piece.id()), value })
        });
        Ok(Stored { holder: self.holder.into(), payloads: payloads.collect::<Result<_, _>>()? }
            .encode_to_vec())
    }

    /// Reads the result of [`References::encode`].
    pub fn decode(encoded: &[u8]) -> Option<Self> {
        let Stored { holder, payloads } = Stored::decode(encoded).ok()?;
        let pieces = payloads.into_iter().map(|StoredPayload { position, piece, value }| {
            let piece = Piece::missing(piece_from_wire(&piece)?);
            value.is_none_or(|value| piece.mend(&value)).then_some((position as usize, piece))
        });
        Some(Self { holder: Holder::try_from(holder).ok()?, pieces: pieces.collect::<Option<_>>()? })
    }
}

fn unreadable() -> Fault {
    Fault::new("cannot add the payloads to a delivery: unknown format or damaged")
}

/// The ID of a piece as a message.
pub fn piece_to_wire(PieceId { table, key, hash, bytes }: &PieceId) -> log::Piece {
    log::Piece {
        table: *table as u32,
        key: key.clone().into(),
        hash: hash.to_le_bytes().to_vec().into(),
        bytes: *bytes,
    }
}

/// The ID in a message, if it is valid.
pub fn piece_from_wire(log::Piece { table, key, hash, bytes }: &log::Piece) -> Option<PieceId> {
    let table = Table::from_number(u8::try_from(*table).ok()?).filter(|table| table.is_in_files())?;
    Some(PieceId {
        table,
        key: key.to_vec(),
        hash: u128::from_le_bytes((**hash).try_into().ok()?),
        bytes: *bytes,
    })
}
