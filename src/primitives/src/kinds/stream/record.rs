//! Stored records of a stream. The tags are persisted: they and their meaning never change.

use std::ops::Range;

use bytes::Bytes;
use synod_proto::primitive::v1::DeliveryCounts;
use synod_proto::stream::v1::{self as wire, ConsumerOptions, Message};
use synod_storage::state::{KeyRange, Table};
use synod_types::{LogTime, PastFeature};

use super::envelope;
use crate::engine::context::{Outcome, View, decode};
use crate::engine::timers::StoredTimer;
use crate::features::blame::{Blame, Trials};
use crate::features::undo::times::{Shift, Translate};
use crate::records::keys::{self, Record};

/// What a message adds to the size of the stream, in addition to its subject, headers and payload.
const OVERHEAD_BYTES: usize = 64;

/// The state of the stream as a whole.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Header {
    #[prost(uint64, tag = "1")]
    pub(super) contents: u64,
    #[prost(uint64, tag = "2")]
    pub(super) last_sequence: u64,
    #[prost(uint64, tag = "3")]
    pub(super) messages: u64,
    #[prost(uint64, tag = "4")]
    pub(super) bytes: u64,
    #[prost(uint64, tag = "5")]
    pub(super) subjects: u64,
    #[prost(uint64, tag = "6")]
    pub(super) consumers: u64,
    /// Number of waiting requests of all consumers.
    #[prost(uint64, tag = "7")]
    pub(super) waiting: u64,
    /// Removes the next messages that exceed a limit.
    #[prost(message, optional, tag = "8")]
    pub(super) removal: Option<StoredTimer>,
    /// Forgets the next message IDs.
    #[prost(message, optional, tag = "9")]
    pub(super) forgetting: Option<StoredTimer>,
    /// Messages from here on might be superfluous since the options or consumers have changed. 0: none.
    #[prost(uint64, tag = "10")]
    pub(super) unchecked: u64,
    /// The number of the contents with the messages, if they are not in `contents`: a purge of all messages starts new ones.
    #[prost(uint64, tag = "11")]
    pub(super) log: u64,
    /// How often `remove` and `purge` have removed messages.
    #[prost(uint64, tag = "12")]
    pub(super) removals: u64,
    /// Continues to forget pending messages that were removed, or whose consumer was deleted.
    #[prost(message, optional, tag = "15")]
    pub(super) cleanup: Option<StoredTimer>,
    /// The deliveries until this log time were made before a restore or an undo.
    #[prost(uint64, tag = "16")]
    pub(super) restored_ms: u64,
    /// All consumers have passed the messages before this one. It rises only when a limit removes a message.
    #[prost(uint64, tag = "20")]
    pub(super) passed: u64,
}

/// A stored message. It can also be read as a [`Message`], whose tags it has.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Stored {
    #[prost(string, tag = "1")]
    subject: String,
    #[prost(message, repeated, tag = "2")]
    headers: Vec<wire::Header>,
    #[prost(bytes = "bytes", tag = "3")]
    payload: Bytes,
    #[prost(uint64, tag = "5")]
    time_ms: u64,
    /// The log time of the message, if it differs from the wall time.
    #[prost(uint64, optional, tag = "15")]
    log_time_ms: Option<u64>,
}

/// A message of a subject.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct OfSubject {
    /// Number of messages of the subject. Only correct in the last one.
    #[prost(uint64, tag = "1")]
    pub(super) count: u64,
}

/// A message ID.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Known {
    #[prost(uint64, tag = "1")]
    pub(super) sequence: u64,
    #[prost(uint64, tag = "2")]
    pub(super) time_ms: u64,
}

/// A consumer.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Consumer {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    /// The index of the command that created the consumer.
    #[prost(uint64, tag = "2")]
    pub(super) number: u64,
    #[prost(message, required, tag = "3")]
    pub(super) options: ConsumerOptions,
    /// All messages before this one were delivered, or do not match.
    #[prost(uint64, tag = "4")]
    pub(super) next_sequence: u64,
    /// Up to here, only the last message of each subject is delivered.
    #[prost(uint64, tag = "5")]
    pub(super) only_last_until: u64,
    #[prost(uint64, tag = "6")]
    pub(super) pending: u64,
    #[prost(uint64, tag = "7")]
    pub(super) waiting: u64,
    #[prost(uint64, tag = "8")]
    pub(super) used_ms: u64,
    /// Continues to deliver to waiting requests.
    #[prost(message, optional, tag = "9")]
    pub(super) delivery: Option<StoredTimer>,
    /// Deletes the consumer if it is not used.
    #[prost(message, optional, tag = "10")]
    pub(super) expiry: Option<StoredTimer>,
    /// The removals of the stream when the pending messages were last compared with it.
    #[prost(uint64, tag = "11")]
    pub(super) removals: u64,
    /// Checks whether the next delivery whose wait ends was the last one of its message.
    #[prost(message, optional, tag = "12")]
    pub(super) failure: Option<StoredTimer>,
    /// The place of the first pending message that this timer has not checked.
    #[prost(bytes = "vec", tag = "13")]
    pub(super) unchecked: Vec<u8>,
    /// Whether removed messages can be pending, because their receipts also acknowledge earlier ones.
    #[prost(bool, tag = "14")]
    pub(super) keeps_removed: bool,
    /// Number of failures that the consumer remembers, including those of removed messages.
    #[prost(uint64, tag = "15")]
    pub(super) failed: u64,
    #[prost(message, optional, tag = "16")]
    pub(super) outcomes: Option<DeliveryCounts>,
    /// Number of pending messages that are [parked](super::suspects).
    #[prost(uint64, tag = "17")]
    pub(super) parked: u64,
    /// `None` while there are none.
    #[prost(message, optional, tag = "18")]
    pub(super) trials: Option<Trials>,
    /// The log time of the last shared timeout. The last message of a crashed worker has no companion left, so this shows that its
    /// timeout is shared, too.
    #[prost(uint64, tag = "19")]
    pub(super) shared_ms: u64,
    /// How often a message was parked.
    #[prost(uint64, tag = "20")]
    pub(super) parkings: u64,
}

/// A message that a consumer has delivered, and that was not acknowledged.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Pending {
    #[prost(uint32, tag = "1")]
    pub(super) deliveries: u32,
    /// The acknowledgment wait. 0 if the message was rejected.
    #[prost(uint64, tag = "2")]
    pub(super) wait_ms: u64,
    /// How many of the deliveries do not count.
    #[prost(uint32, tag = "3")]
    pub(super) excused: u32,
    /// From feature level 4 on, unless the partition is full.
    #[prost(message, optional, tag = "4")]
    pub(super) details: Option<Details>,
    #[prost(message, optional, tag = "5")]
    pub(super) blame: Option<Blame>,
    /// A parked message waits until the consumer has passed this sequence number.
    #[prost(uint64, tag = "6")]
    pub(super) turn: u64,
}

/// The part of a pending message that its next delivery does not depend on.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Details {
    /// The log time of its last delivery or return.
    #[prost(uint64, tag = "1")]
    pub(super) since_ms: u64,
    /// The tag of the request that has got the message. 0 after its receipt was used.
    #[prost(fixed64, tag = "2")]
    pub(super) taker: u64,
    /// The index of that delivery.
    #[prost(uint64, tag = "3")]
    pub(super) index: u64,
    #[prost(string, tag = "4")]
    pub(super) worker: String,
    #[prost(string, tag = "5")]
    pub(super) error: String,
    /// Whether it was returned because the work has failed.
    #[prost(bool, tag = "6")]
    pub(super) is_retrying: bool,
}

/// Identifies a delivery. Together with the number of its consumer, the first two fields are the subkey of the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Receipt {
    /// When the message can be delivered again.
    pub(super) deadline: LogTime,
    pub(super) sequence: u64,
    pub(super) deliveries: u32,
}

impl Header {
    pub(super) fn read(view: &View<'_>) -> Outcome<Self> {
        Ok(view.read(Record::Header, b"", "stream")?.unwrap_or_default())
    }

    /// The number of the contents with the messages.
    pub(super) const fn log(&self) -> u64 {
        if self.log == 0 { self.contents } else { self.log }
    }

    /// Whether the stream has or had data. Its sequence numbers never repeat.
    pub(super) const fn is_used(&self) -> bool {
        self.last_sequence > 0 || self.consumers > 0
    }
}

impl Stored {
    /// A message that is published at this log time.
    pub(super) fn new(Message { subject, headers, payload, time_ms, .. }: Message, now: LogTime) -> Self {
        Self {
            subject,
            headers,
            payload,
            time_ms,
            log_time_ms: Some(now.get()).filter(|now| *now != time_ms),
        }
    }

    /// The message, and the log time from which its age counts.
    pub(super) fn into_message(self, sequence: u64) -> (Message, LogTime) {
        let Self { subject, headers, payload, time_ms, log_time_ms } = self;
        (Message { subject, headers, payload, sequence, time_ms }, LogTime(log_time_ms.unwrap_or(time_ms)))
    }
}

impl Translate for Stored {
    fn translate(&mut self, shift: Shift) {
        let mut published_ms = self.log_time_ms.unwrap_or(self.time_ms);
        published_ms.translate(shift);
        self.log_time_ms = Some(published_ms).filter(|it| *it != self.time_ms);
    }
}

impl Receipt {
    pub(super) fn encode(self) -> Bytes {
        [&self.place()[..], &self.deliveries.to_be_bytes()].concat().into()
    }

    pub(super) fn decode(receipt: &[u8]) -> Option<Self> {
        let (place, deliveries) = receipt.split_first_chunk::<16>()?;
        let deliveries = u32::from_be_bytes(deliveries.try_into().ok()?);
        Some(Self { deliveries, ..Self::at(place)? })
    }

    /// The receipt of a record.
    pub(super) fn at(place: &[u8]) -> Option<Self> {
        let (deadline, sequence) = place.split_first_chunk::<8>()?;
        let deadline = LogTime(u64::from_be_bytes(*deadline));
        Some(Self { deadline, sequence: keys::subkey_number(sequence)?, deliveries: 0 })
    }

    /// The part of the subkey after the number of the consumer.
    pub(super) fn place(&self) -> [u8; 16] {
        ((u128::from(self.deadline.get()) << 64) | u128::from(self.sequence)).to_be_bytes()
    }
}

/// The subkey of a message in the order of its subject. Subjects contain no 0 byte.
pub(super) fn of_subject(subject: &str, sequence: u64) -> keys::InlineKey {
    keys::join([subject.as_bytes(), b"\0", &sequence.to_be_bytes()])
}

/// The size of a message in the stream.
pub(super) fn size(message: &Message) -> usize {
    let headers: usize = message.headers.iter().map(prost::Message::encoded_len).sum();
    message.subject.len() + headers + message.payload.len() + OVERHEAD_BYTES
}

/// The tables with the messages, the older ones first. The first feature level has only `Data`, and its messages stay there.
pub(super) fn tables<'a>(contents: &View<'a>) -> impl DoubleEndedIterator<Item = View<'a>> + use<'a> {
    let payloads = if contents.environment.replays_before(PastFeature::PayloadsOnDisk) {
        None
    } else {
        Some(contents.in_table(Table::Payloads))
    };
    std::iter::once(contents.in_table(Table::Data)).chain(payloads)
}

/// The table of new messages.
pub(super) const fn newest_table(contents: &View<'_>) -> Table {
    if contents.environment.replays_before(PastFeature::PayloadsOnDisk) {
        Table::Data
    } else {
        Table::Payloads
    }
}

/// The table with the records of a stored message.
pub(super) fn table_of(contents: &View<'_>, sequence: u64) -> Table {
    let newest = newest_table(contents);
    if newest == Table::Data || contents.contains(Record::Item, &sequence.to_be_bytes()) {
        Table::Data
    } else {
        newest
    }
}

/// The first result in some tables.
pub(super) fn first<'a, T, E>(
    mut tables: impl Iterator<Item = View<'a>>,
    mut find: impl FnMut(&View<'a>) -> Result<Option<T>, E>,
) -> Result<Option<T>, E> {
    tables.find_map(|table| find(&table).transpose()).transpose()
}

/// The sequence numbers in a range of all messages, or of those of a subject. Reads no message.
pub(super) fn sequences<'a>(
    contents: &View<'a>,
    subject: Option<&str>,
    range: &Range<u64>,
) -> impl Iterator<Item = u64> + use<'a> {
    let key = |sequence: u64| match subject {
        Some(subject) => keys::data(contents.primitive, Record::Subject, &of_subject(subject, sequence)),
        None => keys::data(contents.primitive, Record::Item, &sequence.to_be_bytes()),
    };
    let (range, has_subject) = (KeyRange::between(key(range.start), key(range.end)), subject.is_some());
    let keys = tables(contents).flat_map(move |View { store, table, .. }| store.keys(table, range.clone()));
    keys.filter_map(move |key| match has_subject {
        true => key.last_chunk().copied().map(u64::from_be_bytes),
        false => envelope::sequence_of(keys::subkey(&key)),
    })
}

/// Whether a message before a sequence number is stored.
pub(super) fn has_before(contents: &View<'_>, sequence: u64) -> bool {
    sequences(contents, None, &(0..sequence)).next().is_some()
}

/// The sequence number of the last message of a subject, and the number of its messages.
pub(super) fn last_of(contents: &View<'_>, subject: &str) -> Outcome<Option<(u64, u64)>> {
    first(tables(contents).rev(), |table| {
        let last = table.last_before(Record::Subject, &of_subject(subject, u64::MAX))?;
        let Some((subkey, stored)) = last else { return Ok(None) };
        let Some(sequence) = sequence_in(&subkey, subject) else { return Ok(None) };
        Ok(Some((sequence, decode::<OfSubject>(stored, "subject")?.count)))
    })
}

/// The sequence number of the first message of a subject from another one on.
pub(super) fn next_of(contents: &View<'_>, subject: &str, from: u64) -> Outcome<Option<u64>> {
    first(tables(contents), |table| {
        let next = table.scan_from(Record::Subject, &of_subject(subject, from)).next().transpose()?;
        Ok(next.and_then(|(subkey, _)| sequence_in(&subkey, subject)))
    })
}

/// The sequence number of the last message of a subject before another one.
pub(super) fn previous_of(contents: &View<'_>, subject: &str, before: u64) -> Outcome<Option<u64>> {
    first(tables(contents).rev(), |table| {
        let previous = table.last_before(Record::Subject, &of_subject(subject, before))?;
        Ok(previous.and_then(|(subkey, _)| sequence_in(&subkey, subject)))
    })
}

/// The sequence number in the subkey of a message, if it has this subject.
fn sequence_in(subkey: &[u8], subject: &str) -> Option<u64> {
    keys::subkey_number(subkey.strip_prefix(subject.as_bytes())?.strip_prefix(b"\0")?)
}
