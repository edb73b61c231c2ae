//! The context of a running command: the environment, and the store limited to one primitive.

use bytes::{Buf, Bytes};
use prost::Message;
use synod_proto::map::v1::Transaction;
use synod_proto::primitive::v1::FenceGuard;
use synod_proto::primitive::v1::event::Event;
use synod_proto::primitive::v1::options::OfType as Options;
use synod_storage::Piece;
use synod_storage::state::{Blob, Fault, KeyRange, StateRead, StateStore, Table};
use synod_types::{
    Error, ErrorCode, Feature, FeatureLevel, Index, Limits, LogTime, PartitionId, PastFeature, Position,
    PrimitiveId, Reason, Sequence, SessionId, SlotTable, Version,
};

use crate::Change;
use crate::engine::meter::Meter;
use crate::engine::references::{Holder, Payloads};
use crate::engine::{metered, ownership, quota, registry, timers};
use crate::features::cache::Cache;
use crate::records::keys::{self, Record, Timer};
use crate::records::purge::Purge;
use crate::records::{contents, deadlines};

const FORMAT: u8 = 1;

/// The work of adding an event to the history, in addition to its bytes.
const EVENT_WORK: u64 = 300;

/// A transaction over several partitions that its client should have ended. The leader must do it: see
/// `synod_transactions::finish`. It is reported again, less and less often, until it has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnfinishedTransaction {
    /// The map.
    pub map: PrimitiveId,
    /// The transaction.
    pub transaction: Transaction,
}

/// Why a command or query has no response.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub(crate) enum Failure {
    /// Rejected by the same rule on every replica. Nothing was changed.
    #[error(transparent)]
    Rejected(#[from] Error),
    /// The store failed. The replica must stop.
    #[error(transparent)]
    Fault(#[from] Fault),
}

impl Failure {
    /// A rejection.
    pub(crate) fn rejected(code: ErrorCode, message: impl Into<String>) -> Self {
        Self::Rejected(Error::new(code, message))
    }

    /// A rejection with a reason. Its message starts with the title of the reason.
    pub(crate) fn because(reason: Reason, detail: impl Into<String>) -> Self {
        Self::Rejected(reason.error(detail))
    }

    /// A rejection with `Invalid`, whose message names a field.
    pub(crate) fn invalid_field(field: &str, message: impl Into<String>) -> Self {
        Self::Rejected(Error::new(ErrorCode::Invalid, message).with_field(field, None))
    }

    /// Stored data cannot be decoded: a newer version of Synod wrote it, or it is damaged.
    pub(crate) fn unreadable(name: &str) -> Self {
        Self::Fault(Fault::unreadable(name))
    }

    /// Whether this is [`Self::unreadable`], which is the same on all replicas.
    pub(crate) fn is_unreadable(&self) -> bool {
        matches!(self, Self::Fault(fault) if fault.is_unreadable())
    }
}

/// The response of a command, or why there is none.
pub(crate) type Outcome<T> = Result<T, Failure>;

/// The keys that this partition holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    /// This partition.
    pub partition: PartitionId,
    /// The partition of every hash slot.
    pub slots: SlotTable,
}

/// The inputs of a command other than the store. All of them are replicated.
#[derive(Clone, Copy, Debug)]
pub struct Environment<'a> {
    /// The feature level of the partition. A command has the result that it had when this level was the latest.
    pub level: FeatureLevel,
    /// Counts the work.
    pub meter: &'a Meter,
    /// The limits of the partition.
    pub limits: &'a Limits,
    /// The keys that this partition holds.
    pub placement: &'a Placement,
    /// The index of the command or timer. For a query: the index of the state that it reads.
    pub index: Index,
    /// The position of the last change before this command. For a query: the position of the last change. Not used by
    /// timers.
    pub position: Position,
    /// The time of the entry. For a timer: its deadline, or the time of the previous entry if that is later.
    pub now: LogTime,
    /// The time of the last leader change, which can be the time of this entry. The grace of leases counts from it.
    pub leader_since: LogTime,
    /// Wall time minus log time, if a leader has measured it.
    pub wall_offset_ms: Option<i64>,
    /// The session that sent the command; 0 if there is none.
    pub session: SessionId,
    /// The sequence number of the command in its session.
    pub sequence: Sequence,
    /// The session rejects commands up to this sequence number: it has received their responses or abandoned them.
    pub acknowledged: Sequence,
    /// The user that sent the command; 0 if the group has no access control, or the sender needs no permission.
    pub user: u64,
}

impl Environment<'_> {
    /// Whether the feature level of the partition has a feature.
    pub(crate) const fn has(&self, feature: Feature) -> bool {
        self.level.has(feature)
    }

    /// Whether this is an entry of an old log or backup, which must behave as it did before a feature.
    pub(crate) const fn replays_before(&self, feature: PastFeature) -> bool {
        self.level.replays_before(feature)
    }

    /// Whether the work of commands and timers has a limit.
    pub(crate) const fn limits_work(&self) -> bool {
        !self.replays_before(PastFeature::WorkBudget)
    }

    /// The wall time at [`Environment::now`], in milliseconds since 1970. Only for timestamps that users see: it can go back.
    pub fn wall_ms(&self) -> u64 {
        self.now.get().saturating_add_signed(self.wall_offset_ms.unwrap_or(0))
    }
}

/// Read access to one primitive.
pub(crate) struct View<'a> {
    pub(crate) store: &'a dyn StateRead,
    pub(crate) environment: Environment<'a>,
    pub(crate) primitive: PrimitiveId,
    /// The table of its records.
    pub(crate) table: Table,
    /// The TTL of writes that have none.
    default_ttl_ms: Option<u64>,
    /// The maximum size of all entries of a cache on this partition. 0: no limit.
    pub(crate) cache_bytes: u64,
}

impl<'a> View<'a> {
    /// The TTL of a write: that of the request, or the default of a cache.
    pub(crate) fn ttl_ms(&self, requested_ms: Option<u64>) -> Option<u64> {
        requested_ms.or(self.default_ttl_ms)
    }

    /// Whether this command, timer or query has used its share of work. A loop that can continue in a timer or on the next page
    /// must end then.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.environment.meter.is_exhausted()
    }

    /// Whether a record exists. Unlike a read, this does not depend on the size of the value.
    pub(crate) fn contains(&self, record: Record, subkey: &[u8]) -> bool {
        let key = keys::data_inline(self.primitive, record, subkey);
        self.store.keys(self.table, KeyRange::prefix(&key)).next().is_some_and(|first| *first == *key)
    }

    /// The value of a record.
    pub(crate) fn get(&self, record: Record, subkey: &[u8]) -> Result<Option<Blob>, Fault> {
        self.store.get(self.table, &keys::data_inline(self.primitive, record, subkey))
    }

    /// The value of a record that must exist, without reading it.
    pub(crate) fn piece(&self, record: Record, subkey: &[u8]) -> Outcome<Piece> {
        let piece = self.store.piece(self.table, &keys::data_inline(self.primitive, record, subkey))?;
        piece.ok_or_else(|| Failure::unreadable("value of a message"))
    }

    /// A structured record. `name` describes it in the fault that is returned if it cannot be decoded.
    pub(crate) fn read<M: Message + Default>(
        &self,
        record: Record,
        subkey: &[u8],
        name: &str,
    ) -> Outcome<Option<M>> {
        let stored = self.get(record, subkey)?;
        stored.map(|stored| decode(stored, name)).transpose()
    }

    /// All records of one kind as (subkey, value), in the order of the subkeys.
    pub(crate) fn scan(
        &self,
        record: Record,
    ) -> impl Iterator<Item = Result<(Vec<u8>, Blob), Fault>> + use<'a> {
        self.scan_from(record, b"")
    }

    /// The first item whose subkey is at least `subkey`.
    pub(crate) fn item_from(&self, subkey: &[u8]) -> Result<Option<(Vec<u8>, Blob)>, Fault> {
        self.scan_from(Record::Item, subkey).next().transpose()
    }

    /// All structured records of one kind whose subkeys are numbers, in numeric order.
    pub(crate) fn numbered<M: Message + Default>(
        &self,
        record: Record,
        name: &'static str,
    ) -> impl Iterator<Item = Outcome<(u64, M)>> + use<'a, M> {
        let pairs = self.store.scan(self.table, keys::data_from(self.primitive, record, b""));
        pairs.map(move |pair| {
            let (key, value) = pair?;
            let number = keys::subkey_number(keys::subkey(&key)).ok_or_else(|| Failure::unreadable(name))?;
            Ok((number, decode(value, name)?))
        })
    }

    /// The last record of one kind whose subkey is smaller than `before`, as (subkey, value).
    pub(crate) fn last_before(
        &self,
        record: Record,
        before: &[u8],
    ) -> Result<Option<(Vec<u8>, Blob)>, Fault> {
        let range = KeyRange::between(
            keys::data_inline(self.primitive, record, b""),
            keys::data_inline(self.primitive, record, before),
        );
        let last = self.store.scan_back(self.table, range).next().transpose()?;
        Ok(last.map(|(key, value)| (keys::subkey(&key).to_vec(), value)))
    }

    /// All records of one kind whose subkey is at least `from`, as (subkey, value), in the order of the subkeys.
    pub(crate) fn scan_from(
        &self,
        record: Record,
        from: &[u8],
    ) -> impl Iterator<Item = Result<(Vec<u8>, Blob), Fault>> + use<'a> {
        let pairs = self.store.scan(self.table, keys::data_from(self.primitive, record, from));
        pairs.map(|pair| pair.map(|(key, value)| (keys::subkey(&key).to_vec(), value)))
    }

    /// A chunk of a content.
    pub(crate) fn chunk(&self, content: u64, number: u64) -> Result<Option<Blob>, Fault> {
        self.store.get(Table::Chunks, &keys::chunk(self.primitive, content, number))
    }

    /// The limits of the partition.
    pub(crate) const fn limits(&self) -> &Limits {
        self.environment.limits
    }

    pub(crate) const fn new(
        store: &'a dyn StateRead,
        environment: Environment<'a>,
        primitive: PrimitiveId,
    ) -> Self {
        Self { store, environment, primitive, table: Table::Data, default_ttl_ms: None, cache_bytes: 0 }
    }

    /// Read access to the records of `contents`; see [`crate::records::contents`].
    pub(crate) const fn within(&self, contents: u64) -> View<'a> {
        View { primitive: PrimitiveId(contents), ..*self }
    }

    /// Read access to the records in another table.
    pub(crate) const fn in_table(&self, table: Table) -> View<'a> {
        View { table, ..*self }
    }
}

/// As [`encode`], for a record that is only borrowed. A small one needs no allocation.
fn with_encoded<T>(message: &impl Message, write: impl FnOnce(&[u8]) -> T) -> T {
    let mut buffer = [FORMAT; 512];
    let Some(value) = buffer.get_mut(..1 + message.encoded_len()) else { return write(&encode(message)) };
    let (_format, mut fields) = value.split_at_mut(1);
    message.encode_raw(&mut fields);
    write(value)
}

/// Encodes a structured record.
pub(crate) fn encode(message: &impl Message) -> Vec<u8> {
    let mut value = Vec::with_capacity(1 + message.encoded_len());
    value.push(FORMAT);
    message.encode_raw(&mut value);
    value
}

/// Decodes a structured record. `name` describes it in the fault that is returned if it cannot be decoded.
pub(crate) fn decode<M: Message + Default>(stored: Blob, name: &str) -> Outcome<M> {
    // Sharing the stored bytes costs an allocation. A message without a destructor has no field that could share them.
    let message: Option<M> = if const { std::mem::needs_drop::<M>() } {
        decode_from(Bytes::from_owner(stored))
    } else {
        decode_from(&*stored)
    };
    message.ok_or_else(|| Failure::unreadable(name))
}

/// As [`decode`], for any buffer. `None` if it cannot be decoded.
pub(crate) fn decode_from<M: Message + Default>(mut stored: impl Buf) -> Option<M> {
    if stored.try_get_u8() == Ok(FORMAT) { M::decode(stored).ok() } else { None }
}

/// Read and write access to one primitive while one command runs.
pub(crate) struct Context<'a> {
    pub(super) store: &'a mut dyn StateStore,
    pub(crate) environment: Environment<'a>,
    primitive: PrimitiveId,
    /// The ID under which records are stored: the primitive, or the number of its contents.
    records: PrimitiveId,
    /// The table of the records.
    table: Table,
    /// The state of the cache, if the primitive is one.
    cache: Option<&'a mut Cache>,
    changes: &'a mut Vec<Change>,
    unfinished: Option<Transaction>,
    /// The fencing token of the command. It is stored only after the command has succeeded.
    pub(crate) guard: Option<FenceGuard>,
}

impl<'a> Context<'a> {
    pub(crate) const fn new(
        store: &'a mut dyn StateStore,
        environment: Environment<'a>,
        primitive: PrimitiveId,
        changes: &'a mut Vec<Change>,
    ) -> Self {
        Self {
            store,
            environment,
            primitive,
            records: primitive,
            table: Table::Data,
            cache: None,
            changes,
            unfinished: None,
            guard: None,
        }
    }

    /// The same context for a cache. Store the state of the cache afterward.
    pub(crate) fn with_cache(self, cache: Option<&'a mut Cache>) -> Self {
        Self { cache, ..self }
    }

    /// The state of the cache, if the primitive is one.
    pub(crate) fn cache(&mut self) -> Option<&mut Cache> {
        self.cache.as_deref_mut()
    }

    /// Access to the records of `contents` instead of those of the primitive itself; see [`crate::records::contents`].
    pub(crate) fn within(&mut self, contents: u64) -> Context<'_> {
        Context {
            store: &mut *self.store,
            environment: self.environment,
            primitive: self.primitive,
            records: PrimitiveId(contents),
            table: Table::Data,
            cache: self.cache.as_deref_mut(),
            changes: &mut *self.changes,
            unfinished: None,
            guard: self.guard,
        }
    }

    /// Access to the records in another table.
    pub(crate) fn in_table(&mut self, table: Table) -> Context<'_> {
        let records = self.records.get();
        Context { table, ..self.within(records) }
    }

    /// The same access at the index of an earlier command: items that are written have the version of that command.
    pub(crate) fn at(&mut self, version: Version) -> Context<'_> {
        let environment = Environment { index: Index(version.get()), ..self.environment };
        let records = self.records.get();
        Context { environment, ..self.within(records) }
    }

    /// Removes all records of one kind whose subkeys start with `prefix`, however many there are. Later reads can still
    /// find them, so nothing must refer to them.
    pub(crate) fn discard(&mut self, record: Record, prefix: &[u8]) -> Result<(), Fault> {
        contents::discard(self.store, &self.environment, keys::data(self.records, record, prefix))
    }

    /// Removes all records of `contents`, however many there are.
    pub(crate) fn discard_contents(&mut self, contents: u64) -> Outcome<()> {
        deadlines::disarm(&mut self.within(contents))?;
        Ok(contents::discard(self.store, &self.environment, contents.to_be_bytes().to_vec())?)
    }

    /// Removes the records of `contents` in the table `Payloads`, however many there are.
    pub(crate) fn discard_payloads(&mut self, contents: u64) -> Result<(), Fault> {
        contents::discard_payloads(self.store, &self.environment, contents.to_be_bytes().to_vec())
    }

    /// The options with which the primitive was created.
    pub(crate) fn options(&self) -> Outcome<Option<Options>> {
        let description = registry::description_of(&*self.store, self.primitive)?;
        Ok(description.and_then(|description| description.options?.of_type))
    }

    /// Whether the primitive stays when it is no longer in use.
    pub(crate) fn is_permanent(&self) -> Outcome<bool> {
        registry::is_permanent(&*self.store, self.primitive)
    }

    /// Read access to the same primitive.
    pub(crate) fn view(&self) -> View<'_> {
        let default_ttl_ms = self.cache.as_ref().and_then(|cache| cache.default_ttl_ms());
        let cache_bytes = self.cache.as_ref().map_or(0, |cache| cache.max_bytes());
        View {
            table: self.table,
            default_ttl_ms,
            cache_bytes,
            ..View::new(&*self.store, self.environment, self.records)
        }
    }

    /// Sets a record.
    pub(crate) fn put(&mut self, record: Record, subkey: &[u8], value: &[u8]) -> Result<(), Fault> {
        self.store.put(self.table, &keys::data_inline(self.records, record, subkey), value).map(|_| ())
    }

    /// Sets a structured record.
    pub(crate) fn write(
        &mut self,
        record: Record,
        subkey: &[u8],
        message: &impl Message,
    ) -> Result<(), Fault> {
        with_encoded(message, |value| self.put(record, subkey, value))
    }

    /// Stores or removes the progress of a clear.
    pub(crate) fn set_purge(&mut self, progress: Option<&Purge>) -> Result<(), Fault> {
        let key = keys::registry_purge(self.records);
        match progress {
            Some(progress) => self.store.put(Table::Registry, &key, &encode(progress)).map(drop),
            None => self.store.delete(Table::Registry, &key).map(drop),
        }
    }

    /// Removes a record.
    pub(crate) fn delete(&mut self, record: Record, subkey: &[u8]) -> Result<(), Fault> {
        self.store.delete(self.table, &keys::data_inline(self.records, record, subkey)).map(|_| ())
    }

    /// Rejects data of `added_bytes` if the partition is full. Only for commands that do not always add data.
    pub(crate) fn check_space(&self, added_bytes: usize) -> Outcome<()> {
        Ok(quota::check_space(self.store, &self.environment, || added_bytes)?)
    }

    /// Rejects a chunk of `added_bytes` if the objects of the partition have no space for it.
    pub(crate) fn check_disk_space(&self, added_bytes: usize) -> Outcome<()> {
        Ok(quota::check_disk_space(self.store, self.environment.limits, added_bytes)?)
    }

    /// As [`View::is_exhausted`].
    pub(crate) fn is_exhausted(&self) -> bool {
        self.environment.meter.is_exhausted()
    }

    /// The version of items that this command writes.
    pub(crate) fn version(&self) -> Version {
        self.environment.index.into()
    }

    /// The time of the entry.
    pub(crate) const fn now(&self) -> LogTime {
        self.environment.now
    }

    /// The limits of the partition.
    pub(crate) const fn limits(&self) -> &'a Limits {
        self.environment.limits
    }

    /// Emits an event to watchers. Watchers can filter by `key`.
    pub(crate) fn emit(&mut self, key: impl Into<Bytes>, event: Event) {
        let key = key.into();
        self.environment.meter.charge(EVENT_WORK + metered::copying(key.len() + event.encoded_len()));
        self.changes.push(Change { index: self.environment.index, primitive: self.primitive, key, event });
    }

    /// Names the payloads that the response lacks, or the last event.
    pub(crate) fn refer(&self, holder: Holder, payloads: Payloads) {
        let Some(references) = payloads.of(holder) else { return };
        self.environment.meter.defer(|deferred| match holder {
            Holder::Event => deferred.events.push((self.changes.len().saturating_sub(1), references)),
            _ => deferred.result = Some(references),
        });
    }

    /// Asks the leader to end a transaction, because its client has not done it. Only for timers.
    pub(crate) const fn report_unfinished(&mut self, transaction: Transaction) {
        self.unfinished = Some(transaction);
    }

    /// The reported transaction.
    pub(crate) fn unfinished(&self) -> Option<UnfinishedTransaction> {
        self.unfinished.map(|transaction| UnfinishedTransaction { map: self.primitive, transaction })
    }

    /// Sets a timer, which fires for this primitive and subkey once log time reaches the deadline. Cancel the previous
    /// timer of a subkey before you set another one.
    pub(crate) fn set_timer(&mut self, deadline: LogTime, subkey: &[u8]) -> Result<Timer, Fault> {
        let timer = Timer { deadline, index: self.environment.index };
        timers::set(self.store, timer, self.primitive, subkey)?;
        Ok(timer)
    }

    /// Cancels a timer. Does nothing if it has fired.
    pub(crate) fn cancel_timer(&mut self, timer: Timer, subkey: &[u8]) -> Result<(), Fault> {
        timers::cancel(self.store, timer, self.primitive, subkey)
    }

    /// Records that a session owns a subkey, so that the primitive is notified when the session ends. Does nothing for
    /// session 0, which never ends.
    pub(crate) fn add_ownership(&mut self, session: SessionId, subkey: &[u8]) -> Result<(), Fault> {
        if session == SessionId::default() {
            return Ok(());
        }
        ownership::add(self.store, session, self.primitive, subkey)
    }

    /// Records that a session no longer owns a subkey.
    pub(crate) fn remove_ownership(&mut self, session: SessionId, subkey: &[u8]) -> Result<(), Fault> {
        ownership::remove(self.store, session, self.primitive, subkey)
    }

    /// Records that this command names a lock request, so that earlier commands of the session that arrive later cannot
    /// revive it.
    pub(crate) fn supersede(&mut self, request_id: &str) -> Result<(), Fault> {
        ownership::supersede(self.store, &self.environment, self.primitive, request_id)
    }

    /// Whether a later command of the session has named a lock request.
    pub(crate) fn is_superseded(&self, request_id: &str) -> Result<bool, Fault> {
        ownership::is_superseded(&*self.store, &self.environment, self.primitive, request_id)
    }

    /// The subkeys that a session owns in this primitive.
    pub(crate) fn owned_by(&self, session: SessionId) -> Result<Vec<Vec<u8>>, Fault> {
        ownership::of(&*self.store, session, self.primitive, usize::MAX)
    }
}

impl Context<'_> {
    /// Sets a chunk of a content.
    pub(crate) fn put_chunk(&mut self, content: u64, number: u64, data: &[u8]) -> Result<(), Fault> {
        self.store.put(Table::Chunks, &keys::chunk(self.records, content, number), data).map(drop)
    }

    /// Removes a chunk of a content.
    pub(crate) fn delete_chunk(&mut self, content: u64, number: u64) -> Result<(), Fault> {
        self.store.delete(Table::Chunks, &keys::chunk(self.records, content, number)).map(drop)
    }

    /// Removes all chunks of a content, however many there are. Later reads can still find them.
    pub(crate) fn discard_chunks(&mut self, content: u64) -> Result<(), Fault> {
        let prefix = keys::chunks_of(self.records, content);
        contents::discard_chunks(self.store, &self.environment, prefix)
    }

    /// Lets uploads remove the chunks of a content if they need their space.
    pub(crate) fn mark_chunks_unused(&mut self, content: u64) -> Result<(), Fault> {
        contents::mark_unused(self.store, &self.environment, &keys::chunks_of(self.records, content))
    }

    /// Removes unused chunks until the partition has space for a chunk of `added_bytes`.
    pub(crate) fn free_chunks(&mut self, added_bytes: usize) -> Result<(), Fault> {
        contents::free_chunks(self.store, self.environment.limits, added_bytes as u64)
    }

    /// Removes the chunks of all contents.
    pub(crate) fn discard_all_chunks(&mut self) -> Result<(), Fault> {
        contents::discard_chunks(self.store, &self.environment, self.records.get().to_be_bytes().to_vec())
    }

    /// Sets a structured record in the table `Archive`.
    pub(crate) fn archive(&mut self, key: &[u8], message: &impl Message) -> Result<(), Fault> {
        with_encoded(message, |value| self.put_archived(key, value))
    }

    /// Sets a record in the table `Archive`. The value must start with a format byte.
    pub(crate) fn put_archived(&mut self, key: &[u8], value: &[u8]) -> Result<(), Fault> {
        self.store.put(Table::Archive, key, value).map(drop)
    }

    /// Removes a record of the table `Archive`.
    pub(crate) fn delete_archived(&mut self, key: &[u8]) -> Result<(), Fault> {
        self.store.delete(Table::Archive, key).map(drop)
    }

    /// Removes all records of `contents` in the table `Archive`, however many there are.
    pub(crate) fn discard_archived(&mut self, contents: u64) -> Result<(), Fault> {
        contents::discard_archived(self.store, &self.environment, contents.to_be_bytes().to_vec())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use synod_storage::state::MemoryStore;

    use super::*;

    #[test]
    fn borrowed_record_encodes_like_an_owned_one() {
        for length in 0..1_024 {
            let message = Bytes::from(vec![7_u8; length]);
            with_encoded(&message, |value| assert_eq!(value, encode(&message)));
        }
    }

    proptest! {
        #[test]
        fn borrowed_record_decodes_like_a_shared_one(number: u64, format in 0u8..3, length in 0usize..16) {
            let (mut store, mut value) = (MemoryStore::default(), encode(&number));
            value[0] = format;
            value.truncate(length);
            store.put(Table::Data, b"k", &value).unwrap();
            let stored = store.get(Table::Data, b"k").unwrap().unwrap();
            let shared: Option<u64> = decode_from(Bytes::from(value));
            prop_assert_eq!(decode::<u64>(stored, "number").ok(), shared);
        }
    }
}
