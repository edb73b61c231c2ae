//! The change history, from which watches read and resume.
//!
//! Every replica derives the history from the log, so a watch can resume on another replica. The history is bounded: a
//! client must read the state again if it has missed a [dropped](Dropped) change of its primitive.
//!
//! # Size
//!
//! A watch must survive a failover. No writes commit during the election, but some clients notice the new leader
//! seconds before others, and write. 10 seconds are enough for the last watch to resume. At 50,000 puts/s of 256 bytes,
//! the changes of 10 seconds take 200 MB (new keys) to 350 MB (overwritten keys: the event has the previous value, too).
//! To always keep that much would cost every idle partition as much memory. So the history
//! - always keeps the newest 16 MiB,
//! - keeps older changes only for 10 seconds,
//! - never exceeds the limits of the partition, by default 128 MiB. That is 4 to 7 seconds at the rate above, and more
//!   than 10 seconds at half of it.
//!
//! Snapshots contain only the newest 16 MiB: to write all of it would double the load on the disk. So the history of a
//! restarted replica begins later.
//!
//! # Payloads
//!
//! Events and results [refer](References) to the payloads of messages. The history keeps these for as long as the event or the
//! result exists, also if the message is removed. Its limits count them, and snapshots have their content.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use imbl::{OrdMap, Vector};
use prost::Message as _;
use synod_primitives::{Change, References};
use synod_proto::primitive::v1 as wire;
use synod_storage::Piece;
use synod_storage::state::Fault;
use synod_types::{Limits, LogTime, Position, PrimitiveId, Sequence, SessionId};

use super::dropped::Dropped;
use crate::Neighbors;

const FORMAT: u8 = 1;

/// Approximate memory use of a change, in addition to its key and event.
const OVERHEAD_BYTES: u64 = 80;

/// Size of the newest changes, which stay however old they are. Snapshots contain only these.
const RECENT_BYTES: u64 = 16 << 20;

/// What remains of each size, however many replicas divide it.
const SHARE_BYTES_MIN: u64 = 1 << 20;

/// Older changes can use one part in this number of the limit of the state, which follows the memory of a replica.
const STATE_SHARE: u64 = 4;

/// How long older changes stay.
const RETENTION_MS: u64 = 10_000;

/// Maximum number of changes that are dropped at once because of their age. After a burst of writes, there are many.
const DROPS_MAX: usize = 256;

/// Size of the blocks that small changes share. With an allocation for each change, the allocator would search memory that
/// was last used seconds ago, and is no longer in a CPU cache.
const BLOCK_BYTES: usize = 32 << 10;

/// Maximum size of a change in a block.
const SMALL_BYTES: usize = BLOCK_BYTES / 16;

/// Where the first field of a primitive's event usually begins in the encoding. Only the sizes of the numbers before it vary.
const FIRST_FIELD: Range<u8> = 18..32;

/// A shorter key saves too little memory to search for it.
const SHARED_KEY_BYTES_MIN: usize = 16;

/// What refers to payloads: the result of a request in a session, or with session 0 the event at a position.
type Referrer = (SessionId, u64);

fn event_at(position: Position) -> Referrer {
    (SessionId::default(), position.get())
}

/// A change and its position in the history.
#[derive(Clone, Debug)]
pub struct Recorded {
    /// The position in the history.
    pub position: Position,
    /// The primitive that changed.
    pub primitive: PrimitiveId,
    time: LogTime,
    key_bytes: u32,
    /// Where the encoded event contains the key.
    key_at: Option<u8>,
    /// The encoded event. Without `key_at`, the key follows it.
    content: Bytes,
    /// Boxed, because most changes have none.
    references: Option<Box<References>>,
}

impl Recorded {
    fn new(
        position: Position,
        time: LogTime,
        change: Change,
        references: Option<References>,
        block: &mut BytesMut,
    ) -> Self {
        let Change { index, primitive, key, event } = change;
        let event = wire::Event {
            position: position.get(),
            index: index.get(),
            primitive: primitive.get(),
            event: Some(event),
        };
        let (content, key_at) = encode(&event, &key, block);
        let references = references.map(Box::new);
        Self { position, primitive, time, key_bytes: key.len() as u32, key_at, content, references }
    }

    /// The key by which watches filter.
    pub fn key(&self) -> &[u8] {
        let at = self.key_at.map_or(self.event_bytes(), usize::from);
        self.content.get(at..at + self.key_bytes as usize).unwrap_or_default()
    }

    fn event_bytes(&self) -> usize {
        self.content.len() - if self.key_at.is_some() { 0 } else { self.key_bytes as usize }
    }

    fn event(&self) -> &[u8] {
        self.content.get(..self.event_bytes()).unwrap_or_default()
    }

    /// The encoded event. A small one is a copy, so that a slow client does not keep a whole block in memory.
    ///
    /// This can read the payloads of messages from files. If one is damaged, the event has none of them.
    pub fn encoded(&self) -> Bytes {
        self.read(|_| false).unwrap_or_else(|_| self.without_payloads())
    }

    /// The encoded event with its payloads. See [`References::fill`].
    pub(crate) fn read(&self, is_lost: impl Fn(&Fault) -> bool) -> Result<Bytes, Fault> {
        match &self.references {
            Some(references) => references.fill(self.without_payloads(), is_lost),
            None => Ok(self.without_payloads()),
        }
    }

    fn without_payloads(&self) -> Bytes {
        if self.content.len() <= SMALL_BYTES {
            Bytes::copy_from_slice(self.event())
        } else {
            self.content.slice(..self.event_bytes())
        }
    }

    /// The size that counts toward the limit. It does not depend on where the key is, so it is the same after a restore.
    fn bytes(&self) -> u64 {
        let payloads = self.references.as_deref().map_or(0, References::bytes);
        u64::from(self.key_bytes) + self.event_bytes() as u64 + payloads + OVERHEAD_BYTES
    }
}

/// The content of a [`Recorded`], and where its event contains the key. A small content is a part of `block`.
fn encode(event: &wire::Event, key: &[u8], block: &mut BytesMut) -> (Bytes, Option<u8>) {
    let event_bytes = event.encoded_len();
    let bytes = key.len() + event_bytes;
    if bytes > SMALL_BYTES {
        let mut content = Vec::with_capacity(bytes);
        event.encode_raw(&mut content);
        content.extend_from_slice(key);
        return (Bytes::from(content), None);
    }
    if block.capacity() < bytes {
        *block = BytesMut::with_capacity(BLOCK_BYTES);
    }
    // Encoding is fastest into a slice, which cannot grow.
    block.resize(event_bytes, 0);
    let mut rest: &mut [u8] = block;
    event.encode_raw(&mut rest);
    let key_at = find_key(block, key);
    if key_at.is_none() {
        block.extend_from_slice(key);
    }
    (block.split().freeze(), key_at)
}

/// Finds the key in an encoded event that has it as its first field, like the event of a map.
fn find_key(event: &[u8], key: &[u8]) -> Option<u8> {
    let start = key.first_chunk::<SHARED_KEY_BYTES_MIN>()?;
    for at in FIRST_FIELD {
        let rest = event.get(usize::from(at)..)?;
        if rest.first_chunk::<SHARED_KEY_BYTES_MIN>()? == start && rest.starts_with(key) {
            return Some(at);
        }
    }
    None
}

/// The latest changes of a partition, oldest first, without gaps. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct History {
    changes: Vector<Recorded>,
    /// The unused rest of the latest block.
    block: BytesMut,
    bytes: u64,
    /// The position of the latest change ever recorded.
    last: Position,
    references: OrdMap<Referrer, References>,
    /// Boxed, because a history is part of an input of the replica, and all inputs have the size of the largest.
    dropped: Box<Dropped>,
}

impl History {
    /// An empty history that continues after `last`.
    pub fn after(last: Position) -> Self {
        Self { last, dropped: Box::new(Dropped::unknown_through(last)), ..Self::default() }
    }

    /// The position of the last change.
    pub const fn last(&self) -> Position {
        self.last
    }

    /// Whether the history still contains every change after `position`.
    pub fn reaches_back_to(&self, position: Position) -> bool {
        position >= self.changes.front().map_or(self.last, |first| first.position.previous())
    }

    /// The changes after `position`. Changes that were already dropped are missing: see [`History::reaches_back_to`].
    pub fn since(&self, position: Position) -> impl Iterator<Item = &Recorded> {
        let first = self.changes.front().map_or(0, |first| first.position.get());
        let skip = position.get().saturating_add(1).saturating_sub(first);
        let skip = usize::try_from(skip).unwrap_or(usize::MAX).min(self.changes.len());
        self.changes.focus().narrow(skip..).into_iter()
    }

    /// Number of changes.
    pub fn len(&self) -> usize {
        self.changes.len()
    }

    /// Whether the history is empty.
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// The size of the changes that a snapshot contains.
    pub(super) fn recent_bytes(&self) -> u64 {
        self.bytes.min(RECENT_BYTES) + self.dropped.bytes()
    }

    /// The payloads of all events and results.
    pub fn pieces(&self) -> impl Iterator<Item = &Piece> {
        self.references.values().flat_map(References::pieces)
    }

    /// The payloads of a stored result.
    pub(super) fn of_result(&self, session: SessionId, sequence: Sequence) -> Option<References> {
        self.references.get(&(session, sequence.get())).cloned()
    }

    /// Keeps or forgets the payloads of a stored result.
    pub(super) fn set_result(
        &mut self,
        session: SessionId,
        sequence: Sequence,
        references: Option<References>,
    ) {
        match references {
            Some(references) => self.references.insert((session, sequence.get()), references),
            None => self.references.remove(&(session, sequence.get())),
        };
    }

    /// Forgets all changes, and continues after `last`.
    pub(super) fn restart(&mut self, last: Position) {
        // Stored results outlive the events, and still need their payloads.
        let of_results = self.references.iter().filter(|((session, _), _)| *session != SessionId::default());
        let references = of_results.map(|(referrer, references)| (*referrer, references.clone())).collect();
        *self = Self { references, ..Self::after(last) };
    }

    /// Adds the next change. `references` are the payloads that its event lacks.
    pub(super) fn push(
        &mut self,
        position: Position,
        time: LogTime,
        change: Change,
        references: Option<References>,
    ) {
        if let Some(references) = &references {
            self.references.insert(event_at(position), references.clone());
        }
        let recorded = Recorded::new(position, time, change, references, &mut self.block);
        self.append(recorded);
    }

    fn append(&mut self, recorded: Recorded) {
        self.bytes += recorded.bytes();
        self.last = recorded.position;
        self.changes.push_back(recorded);
    }

    /// Drops the oldest changes: all beyond the limits, and some of those that are too old. The latest change always
    /// stays.
    pub(super) fn trim(&mut self, limits: &Limits, now: LogTime, neighbors: Neighbors) {
        let bytes_max = limits.history_bytes.min((limits.state_bytes / STATE_SHARE).max(RECENT_BYTES));
        let bytes_max = neighbors.share(bytes_max, SHARE_BYTES_MIN);
        let recent_bytes = neighbors.share(RECENT_BYTES, SHARE_BYTES_MIN);
        while self.changes.len() as u64 > limits.history_changes || self.bytes > bytes_max {
            if !self.drop_oldest() {
                return;
            }
        }
        for _ in 0..DROPS_MAX {
            let is_old = |oldest: &Recorded| oldest.time.plus_ms(RETENTION_MS) < now;
            let is_due = self.bytes > recent_bytes && self.changes.front().is_some_and(is_old);
            if !is_due || !self.drop_oldest() {
                return;
            }
        }
    }

    /// Limits what is known about the dropped changes of primitives that are gone.
    pub(super) fn sweep(&mut self, exists: impl Fn(PrimitiveId) -> bool) {
        self.dropped.sweep(exists);
    }

    /// Drops the oldest change, unless it is the latest. Returns whether it did.
    fn drop_oldest(&mut self) -> bool {
        if self.changes.len() <= 1 {
            return false;
        }
        if let Some(oldest) = self.changes.pop_front() {
            self.bytes -= oldest.bytes();
            self.dropped.add(oldest.primitive, oldest.position);
            if oldest.references.is_some() {
                self.references.remove(&event_at(oldest.position));
            }
        }
        true
    }

    /// The newest changes as snapshot records (key, value), oldest first.
    pub fn records(&self) -> impl Iterator<Item = ([u8; 8], Vec<u8>)> + '_ {
        self.recent().map(|recorded| {
            let length = recorded.key_bytes.to_le_bytes();
            let value = [[FORMAT].as_slice(), length.as_slice(), recorded.key(), recorded.event()].concat();
            (recorded.position.get().to_be_bytes(), value)
        })
    }

    /// The changes that a snapshot contains.
    fn recent(&self) -> impl Iterator<Item = &Recorded> {
        let mut excess = self.bytes.saturating_sub(RECENT_BYTES);
        self.changes.iter().skip_while(move |recorded| {
            let is_skipped = excess > 0;
            excess = excess.saturating_sub(recorded.bytes());
            is_skipped
        })
    }

    /// Adds a record from a snapshot.
    ///
    /// # Errors
    /// [`Fault`] if the record cannot be read or does not follow the previous one.
    pub fn restore(&mut self, value: &[u8]) -> Result<(), Fault> {
        let unreadable = || Fault::new("cannot read a stored change: unknown format or corrupt data");
        let Some((&FORMAT, rest)) = value.split_first() else { return Err(unreadable()) };
        let (length, content) = rest.split_first_chunk::<4>().ok_or_else(unreadable)?;
        let key_bytes = u32::from_le_bytes(*length);
        let (key, encoded) = content.split_at_checked(key_bytes as usize).ok_or_else(unreadable)?;
        let event = wire::Event::decode(encoded).map_err(|_| unreadable())?;
        let position = Position(event.position);
        let primitive = PrimitiveId(event.primitive);
        if event.event.is_none() || (!self.changes.is_empty() && position != self.last.next()) {
            return Err(unreadable());
        }
        if self.changes.is_empty() {
            *self.dropped = Dropped::unknown_through(position.previous());
        }
        // Restored changes are the newest of their time, and the first to go when there are enough new ones.
        let time = LogTime::default();
        let content = Bytes::from([encoded, key].concat());
        self.append(Recorded {
            position,
            primitive,
            time,
            key_bytes,
            key_at: None,
            content,
            references: None,
        });
        Ok(())
    }

    /// Whether the history still contains every change of one primitive after `position`.
    pub fn is_complete_for(&self, primitive: PrimitiveId, position: Position) -> bool {
        self.reaches_back_to(position) || position >= self.dropped.last_of(primitive)
    }

    /// What is known about the changes before those of [`History::records`], as snapshot records.
    pub fn dropped_records(&self) -> impl Iterator<Item = (Vec<u8>, [u8; 8])> + use<> {
        let first = self.recent().next().map_or(Position(u64::MAX), |first| first.position);
        let mut dropped = Dropped::clone(&self.dropped);
        for omitted in self.changes.iter().take_while(|recorded| recorded.position < first) {
            dropped.add(omitted.primitive, omitted.position);
        }
        dropped.into_records()
    }

    /// Adds such a record from a snapshot, after all changes.
    ///
    /// # Errors
    /// [`Fault`] if the record cannot be read.
    pub fn restore_dropped(&mut self, key: &[u8], value: &[u8]) -> Result<(), Fault> {
        let unreadable = || Fault::new("cannot read a dropped change: unknown format or corrupt data");
        self.dropped.restore(key, value).ok_or_else(unreadable)
    }

    /// The payloads of these changes and of the stored results, as snapshot records. Reads files.
    pub fn payload_records(&self) -> impl Iterator<Item = Result<([u8; 16], Vec<u8>), Fault>> + '_ {
        let first = self.recent().next().map_or(u64::MAX, |first| first.position.get());
        self.references.range((SessionId::default(), first)..).map(|((session, number), references)| {
            let key = u128::from(session.get()) << 64 | u128::from(*number);
            Ok((key.to_be_bytes(), references.encode()?))
        })
    }

    /// Adds such a record from a snapshot, after all changes.
    ///
    /// # Errors
    /// [`Fault`] if the record cannot be read, or its change is missing.
    pub fn restore_payloads(&mut self, key: &[u8], value: &[u8]) -> Result<(), Fault> {
        let unreadable = || Fault::new("cannot read stored payloads: unknown format or corrupt data");
        let ([session, number], []) = key.as_chunks::<8>() else { return Err(unreadable()) };
        let session = SessionId(u64::from_be_bytes(*session));
        let number = u64::from_be_bytes(*number);
        let references = References::decode(value).ok_or_else(unreadable)?;
        if session == SessionId::default() {
            let recorded = self.change_mut(Position(number)).ok_or_else(unreadable)?;
            if recorded.references.is_some() {
                return Err(unreadable());
            }
            recorded.references = Some(Box::new(references.clone()));
            self.bytes += references.bytes();
        }
        self.references.insert((session, number), references);
        Ok(())
    }

    fn change_mut(&mut self, position: Position) -> Option<&mut Recorded> {
        let offset = position.get().checked_sub(self.changes.front()?.position.get())?;
        self.changes.get_mut(usize::try_from(offset).ok()?)
    }
}

#[cfg(test)]
mod tests {
    use synod_proto::map::v1 as map;
    use synod_proto::primitive::v1::event::Event;
    use synod_proto::value::v1 as value;
    use synod_types::Index;

    use super::*;

    /// Adds a change of one MiB at this time.
    fn push(history: &mut History, seconds: u64) {
        let deleted = value::event::Deleted {
            value: Some(value::Versioned { value: vec![0; 1 << 20].into(), ..Default::default() }),
            ..Default::default()
        };
        let event = value::Event { event: Some(value::event::Event::Deleted(deleted)) };
        let change = Change {
            index: Index(1),
            primitive: PrimitiveId(1),
            key: Bytes::from_static(b"key"),
            event: Event::Value(event),
        };
        let (position, time) = (history.last().next(), LogTime(seconds * 1_000));
        history.push(position, time, change, None);
        history.trim(&Limits::default(), time, Neighbors::default());
    }

    #[test]
    fn history_keeps_ten_seconds_within_limits_and_always_the_newest_changes() {
        let mut history = History::default();
        for _ in 0..50 {
            push(&mut history, 100);
        }
        assert_eq!(history.len(), 50, "recent changes stay for watches that resume after a failover");
        push(&mut history, 110);
        assert_eq!(history.len(), 51);
        push(&mut history, 111);
        assert_eq!(history.len(), 15, "older changes go, except for the newest 16 MiB");
        for _ in 0..200 {
            push(&mut history, 111);
        }
        assert_eq!(history.len(), 127, "the limit applies to recent changes, too");
    }

    #[test]
    fn changes_of_each_size_keep_their_key_and_encoding() {
        let (mut history, mut expected) = (History::default(), Vec::new());
        for bytes in 0..=SMALL_BYTES {
            let stored = value::Versioned { value: vec![7; bytes].into(), ..Default::default() };
            let deleted = value::event::Deleted { value: Some(stored), ..Default::default() };
            let event = Event::Value(value::Event { event: Some(value::event::Event::Deleted(deleted)) });
            let (position, key) = (history.last().next(), Bytes::from(bytes.to_string()));
            let plain =
                wire::Event { position: position.get(), index: 1, primitive: 2, event: Some(event.clone()) };
            expected.push((key.to_vec(), plain.encode_to_vec()));
            let change = Change { index: Index(1), primitive: PrimitiveId(2), key, event };
            history.push(position, LogTime(0), change, None);
        }
        let found = history.since(Position(0)).map(|it| (it.key().to_vec(), it.encoded().to_vec()));
        assert!(found.eq(expected));
    }

    #[test]
    fn key_inside_event_is_kept_once_and_changes_no_record_or_size() {
        for (length, is_same) in (0..SMALL_BYTES).flat_map(|length| [(length, true), (length, false)]) {
            let stem = "k".repeat(length);
            let key = Bytes::from(format!("{stem}{}", if is_same { 'a' } else { 'b' }));
            let event = Event::Map(map::Event { key: format!("{stem}a"), event: None });
            let number = 1_u64 << (length % 40);
            let plain =
                wire::Event { position: number, index: number, primitive: 2, event: Some(event.clone()) };
            let plain = plain.encode_to_vec();
            let bytes = key.len() + plain.len();
            let mut record = vec![FORMAT];
            record.extend_from_slice(&(key.len() as u32).to_le_bytes());
            record.extend_from_slice(&key);
            record.extend_from_slice(&plain);

            let (mut pushed, mut restored) = (History::default(), History::default());
            let change = Change { index: Index(number), primitive: PrimitiveId(2), key: key.clone(), event };
            pushed.push(Position(number), LogTime(0), change, None);
            restored.restore(&record).unwrap();
            let is_shared = is_same && key.len() >= SHARED_KEY_BYTES_MIN && bytes <= SMALL_BYTES;
            assert_eq!(pushed.changes[0].content.len(), if is_shared { plain.len() } else { bytes });
            for history in [pushed, restored] {
                assert_eq!(history.changes[0].key().to_vec(), key.to_vec());
                assert_eq!(history.changes[0].encoded().to_vec(), plain);
                assert_eq!(history.bytes, bytes as u64 + OVERHEAD_BYTES);
                assert_eq!(history.records().next().unwrap().1, record);
            }
        }
    }

    #[test]
    fn snapshot_contains_newest_changes() {
        let mut history = History::default();
        for _ in 0..50 {
            push(&mut history, 100);
        }
        let mut restored = History::default();
        for (_, record) in history.records() {
            restored.restore(&record).unwrap();
        }
        assert_eq!((restored.len(), restored.last()), (15, history.last()));
        let newest = |history: &History| {
            let recorded = history.since(history.last().previous()).next().unwrap().clone();
            (recorded.key().to_vec(), recorded.encoded())
        };
        assert_eq!(newest(&restored), newest(&history));

        let (busy, quiet) = (PrimitiveId(1), PrimitiveId(2));
        assert!(!restored.is_complete_for(quiet, Position(34)), "an old snapshot knows nothing about them");
        history.dropped_records().for_each(|(key, value)| restored.restore_dropped(&key, &value).unwrap());
        let is_complete = |(primitive, position)| restored.is_complete_for(primitive, Position(position));
        assert_eq!([(quiet, 0), (busy, 34), (busy, 35)].map(is_complete), [true, false, true]);
    }
}
