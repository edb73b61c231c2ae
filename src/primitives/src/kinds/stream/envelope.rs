//! The envelope of a message: all that commands need to know about it.
//!
//! From feature level 3 on, the envelope follows the sequence number in the subkey of the message. Keys are in memory, so no
//! command reads a file. The envelope of an earlier message comes from its value.

use prost::Message as _;
use synod_proto::stream::v1::Message;
use synod_storage::state::{Blob, KeyRange, Table};
use synod_types::{LogTime, PastFeature};

use super::record::{self, Stored};
use crate::engine::context::{Failure, Outcome, View, decode};
use crate::engine::metered;
use crate::engine::references::Payloads;
use crate::features::undo::times::Shift;
use crate::records::keys::{self, Record};

/// The store does not [count](synod_storage::state::pair_bytes) a suffix after this byte. No protobuf message starts with it.
const UNCOUNTED: u8 = 0;

/// Enough space for a subkey without its subject.
const NUMBERS_BYTES: usize = 40;

/// The end of a subkey. The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, prost::Message)]
struct Suffix {
    #[prost(string, tag = "1")]
    subject: String,
    #[prost(uint32, tag = "2")]
    size: u32,
    #[prost(uint64, tag = "3")]
    time_ms: u64,
    /// Log time minus `time_ms`.
    #[prost(sint64, tag = "4")]
    log_offset_ms: i64,
}

/// A stored message.
pub(super) struct Envelope {
    pub(super) sequence: u64,
    pub(super) subject: String,
    /// Its [size](record::size) in the stream.
    pub(super) size: usize,
    pub(super) time_ms: u64,
    /// The log time from which its age counts.
    pub(super) published: LogTime,
    pub(super) table: Table,
    pub(super) subkey: Vec<u8>,
    /// The message, if it was read.
    message: Option<Message>,
}

/// The subkey of a new message.
pub(super) fn subkey(contents: &View<'_>, sequence: u64, message: &Message) -> Vec<u8> {
    let mut subkey = Vec::with_capacity(NUMBERS_BYTES + message.subject.len());
    subkey.extend_from_slice(&sequence.to_be_bytes());
    if !contents.environment.replays_before(PastFeature::UncountedEnvelopes) {
        subkey.push(UNCOUNTED);
    }
    if !contents.environment.replays_before(PastFeature::PayloadReferences) {
        let size = u32::try_from(record::size(message)).unwrap_or(u32::MAX);
        let log_offset_ms = contents.environment.now.get().wrapping_sub(message.time_ms).cast_signed();
        Suffix { subject: message.subject.clone(), size, time_ms: message.time_ms, log_offset_ms }
            .encode_raw(&mut subkey);
    }
    subkey
}

/// Translates the log time in the subkey of a message, if it has an envelope.
pub(super) fn translate(subkey: &mut Vec<u8>, Shift(shift_ms): Shift) -> Outcome<()> {
    let start = size_of::<u64>() + usize::from(subkey.get(size_of::<u64>()) == Some(&UNCOUNTED));
    let Some(suffix) = subkey.get(start..).filter(|suffix| !suffix.is_empty()) else { return Ok(()) };
    let mut suffix = Suffix::decode(suffix).map_err(|_| unreadable())?;
    suffix.log_offset_ms = suffix.log_offset_ms.saturating_add(shift_ms);
    subkey.truncate(start);
    suffix.encode_raw(subkey);
    Ok(())
}

/// The sequence number in the subkey of a message.
pub(super) fn sequence_of(subkey: &[u8]) -> Option<u64> {
    subkey.first_chunk().copied().map(u64::from_be_bytes)
}

fn unreadable() -> Failure {
    Failure::unreadable("message")
}

impl Envelope {
    fn of_value(table: Table, subkey: Vec<u8>, stored: Blob) -> Outcome<Self> {
        let sequence = sequence_of(&subkey).ok_or_else(unreadable)?;
        let (message, published) = decode::<Stored>(stored, "message")?.into_message(sequence);
        let (subject, size, time_ms) = (message.subject.clone(), record::size(&message), message.time_ms);
        Ok(Self { sequence, subject, size, time_ms, published, table, subkey, message: Some(message) })
    }

    fn of_key(table: &View<'_>, subkey: Vec<u8>) -> Outcome<Self> {
        let (sequence, suffix) = subkey.split_first_chunk().ok_or_else(unreadable)?;
        if suffix.is_empty() {
            let stored = table.get(Record::Item, &subkey)?.ok_or_else(unreadable)?;
            return Self::of_value(table.table, subkey, stored);
        }
        let Suffix { subject, size, time_ms, log_offset_ms } =
            Suffix::decode(suffix.strip_prefix(&[UNCOUNTED]).unwrap_or(suffix)).map_err(|_| unreadable())?;
        let (sequence, published) =
            (u64::from_be_bytes(*sequence), LogTime(time_ms.wrapping_add_signed(log_offset_ms)));
        Ok(Self {
            sequence,
            subject,
            size: size as usize,
            time_ms,
            published,
            table: table.table,
            subkey,
            message: None,
        })
    }

    /// Reads the message. Only for queries.
    pub(super) fn read(self, contents: &View<'_>) -> Outcome<Message> {
        if let Some(message) = self.message {
            return Ok(message);
        }
        let stored = contents.in_table(self.table).read(Record::Item, &self.subkey, "message")?;
        Ok(Message { sequence: self.sequence, ..stored.ok_or_else(unreadable)? })
    }

    /// The message for a position of a result. It has only its sequence number if `payloads` has the rest.
    pub(super) fn deliver(
        self,
        contents: &View<'_>,
        position: usize,
        payloads: &mut Payloads,
    ) -> Outcome<Message> {
        if let Some(message) = self.message {
            return Ok(message);
        }
        let piece = contents.in_table(self.table).piece(Record::Item, &self.subkey)?;
        let stored = payloads.refer(contents, position, piece)?.map(|stored| decode(stored, "message"));
        Ok(Message { sequence: self.sequence, ..stored.transpose()?.unwrap_or_default() })
    }
}

/// Whether the subkeys of a table can have envelopes.
const fn has_suffixes(table: &View<'_>) -> bool {
    matches!(table.table, Table::Payloads)
        && !table.environment.replays_before(PastFeature::PayloadReferences)
}

/// The subkeys in a table from a sequence number on.
fn subkeys<'a>(table: &View<'a>, from: u64) -> impl Iterator<Item = Vec<u8>> + use<'a> {
    let range = keys::data_from(table.primitive, Record::Item, &from.to_be_bytes());
    table.store.keys(table.table, range).map(|key| keys::subkey(&key).to_vec())
}

/// The subkey of a message in a table with envelopes.
fn find(table: &View<'_>, sequence: u64) -> Option<Vec<u8>> {
    subkeys(table, sequence).next().filter(|subkey| sequence_of(subkey) == Some(sequence))
}

/// Whether a message is stored. Does not read it.
pub(super) fn contains(contents: &View<'_>, sequence: u64) -> bool {
    record::tables(contents).any(|table| match has_suffixes(&table) {
        true => find(&table, sequence).is_some(),
        false => table.contains(Record::Item, &sequence.to_be_bytes()),
    })
}

/// The message with a sequence number.
pub(super) fn get(contents: &View<'_>, sequence: u64) -> Outcome<Option<Envelope>> {
    record::first(record::tables(contents), |table| {
        if has_suffixes(table) {
            return find(table, sequence).map(|subkey| Envelope::of_key(table, subkey)).transpose();
        }
        let subkey = sequence.to_be_bytes();
        table
            .get(Record::Item, &subkey)?
            .map(|stored| Envelope::of_value(table.table, subkey.to_vec(), stored))
            .transpose()
    })
}

/// As [`get`] for a message that a command has just found. Results depend on the work, so it charges the search that it skips.
pub(super) fn get_again(contents: &View<'_>, found: Envelope) -> Outcome<Option<Envelope>> {
    if found.message.is_some() {
        return get(contents, found.sequence);
    }
    // The message is in `Payloads`, so a search misses in `Data` first. That can exceed the budget.
    contents.in_table(Table::Data).get(Record::Item, &found.sequence.to_be_bytes())?;
    let key = keys::data_inline(contents.primitive, Record::Item, &found.subkey);
    contents.environment.meter.charge(metered::finding(key.len()));
    Ok(Some(found))
}

/// The messages from a sequence number on.
pub(super) fn scan<'a>(contents: &View<'a>, from: u64) -> impl Iterator<Item = Outcome<Envelope>> + use<'a> {
    record::tables(contents).flat_map(move |table| -> Box<dyn Iterator<Item = Outcome<Envelope>> + 'a> {
        if has_suffixes(&table) {
            return Box::new(subkeys(&table, from).map(move |subkey| Envelope::of_key(&table, subkey)));
        }
        let pairs = table.scan_from(Record::Item, &from.to_be_bytes());
        Box::new(pairs.map(move |pair| {
            pair.map_err(Failure::from)
                .and_then(|(subkey, stored)| Envelope::of_value(table.table, subkey, stored))
        }))
    })
}

/// The first message from a sequence number on.
pub(super) fn next(contents: &View<'_>, from: u64) -> Outcome<Option<Envelope>> {
    scan(contents, from).next().transpose()
}

/// The last message before a sequence number.
pub(super) fn previous(contents: &View<'_>, before: u64) -> Outcome<Option<Envelope>> {
    record::first(record::tables(contents).rev(), |table| {
        if has_suffixes(table) {
            let key = |subkey: &[u8]| keys::data(table.primitive, Record::Item, subkey);
            let last =
                table.store.last_key(table.table, KeyRange::between(key(b""), key(&before.to_be_bytes())));
            return last.map(|key| Envelope::of_key(table, keys::subkey(&key).to_vec())).transpose();
        }
        let last = table.last_before(Record::Item, &before.to_be_bytes())?;
        last.map(|(subkey, stored)| Envelope::of_value(table.table, subkey, stored)).transpose()
    })
}

/// The first sequence number from which on all messages were published at a time or later.
pub(super) fn first_at(contents: &View<'_>, last_sequence: u64, time_ms: u64) -> Outcome<u64> {
    let (mut low, mut high) = (1, last_sequence + 1);
    while low < high {
        let middle = low + (high - low) / 2;
        match next(contents, middle)? {
            Some(message) if message.time_ms < time_ms => low = message.sequence + 1,
            _ => high = middle,
        }
    }
    Ok(low)
}
