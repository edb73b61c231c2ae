//! The map: byte strings under string keys, each with a version and an optional TTL. Each partition stores the keys
//! that belong to its hash slots.
//!
//! A write first creates a plan, which validates the operation and changes nothing. Performing the plan cannot be
//! rejected. A transaction plans all of its operations before it performs the first one. See [`transaction`] for transactions
//! over several partitions.
//!
//! Record `Item`: an item for each key. Record `Header`: the number of entries.

mod check;
mod clear;
mod get;
mod increment;
mod insert;
mod len;
mod list;
mod put;
mod remove;
mod transact;
mod transaction;
mod ttl;
mod undo;
mod update;

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;

pub(crate) use transaction::{fired_after_deletion, participants_of};

use std::borrow::Cow;

use bytes::Bytes;
use synod_proto::map::v1::event::{Event as EventKind, Inserted, Removed, Updated};
use synod_proto::map::v1::{Event, Versioned};
use synod_proto::primitive::v1::command::Operation as Command;
use synod_proto::primitive::v1::options::OfType as Options;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::scan::Operation as Scan;
use synod_proto::primitive::v1::{Usage, event};
use synod_types::{ErrorCode, LogTime, PrimitiveKind, Version};

use crate::engine::apply::Apply as _;
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::engine::query::Execute as _;
use crate::engine::scan::Listing;
use crate::engine::state_machine::{StateMachine, encode, not_supported};
use crate::features::cache;
use crate::features::cache::{CacheEntries, CacheEntry};
use crate::records::item::Item;
use crate::records::keys::{Record, Timer};
use crate::records::{count, purge};

/// The validated change of one operation to the entry of one key.
struct Plan {
    key: String,
    step: Step,
}

enum Step {
    /// Keep the entry, or its absence, as it is.
    Keep(Option<Item>),
    Write(Write, Option<Item>),
    Remove(Item),
}

/// The new value of an entry. The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, prost::Message)]
struct Write {
    #[prost(bytes = "bytes", tag = "1")]
    value: Bytes,
    #[prost(uint64, optional, tag = "2")]
    ttl_ms: Option<u64>,
}

/// The result of a performed operation.
struct Done {
    /// The new version of the entry; 0 if it does not exist.
    version: Version,
    previous: Option<Versioned>,
}

impl Plan {
    /// The size of the value that performing the plan returns.
    fn returned_bytes(&self) -> usize {
        match &self.step {
            Step::Keep(found) | Step::Write(_, found) => found.as_ref().map_or(0, |item| item.value.len()),
            Step::Remove(item) => item.value.len(),
        }
    }

    fn perform(self, context: &mut Context<'_>) -> Outcome<Done> {
        match self.step {
            Step::Keep(found) => Ok(Done {
                version: found.as_ref().map_or_else(Version::default, |item| item.version),
                previous: found.map(versioned),
            }),
            Step::Write(new, found) => {
                let version = context.version();
                write(context, version, self.key, new, found)
            }
            Step::Remove(item) => {
                let previous = remove(context, self.key, item, Reason::Request)?;
                Ok(Done { version: Version::default(), previous: Some(previous) })
            }
        }
    }
}

/// Why an entry is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reason {
    Request,
    Expired,
    Evicted,
}

/// The size of an entry in a cache.
const fn entry_bytes(key: &str, item: &Item) -> u64 {
    (key.len() + item.value.len()) as u64
}

/// Rejects a value that is too large for a map, or for its cache.
fn check_value(view: &View<'_>, key: &str, value: &Bytes) -> Outcome<()> {
    crate::engine::bounds::value(view.limits(), value)?;
    cache::check_fit(view, (key.len() + value.len()) as u64)
}

/// The entry of a key, for a write. Rejects with `Locked` if a transaction has locked the key.
fn read(view: &View<'_>, key: &str) -> Outcome<Option<Item>> {
    let found = purge::read(view, key.as_bytes())?;
    match found.as_ref().and_then(|item| item.lock) {
        Some(lock) => Err(transaction::locked(lock.transaction)),
        None => Ok(found),
    }
}

fn versioned(item: Item) -> Versioned {
    Versioned { value: item.value, version: item.version.get() }
}

/// Writes an entry with this version in place of `found`, and emits an event.
fn write(
    context: &mut Context<'_>,
    version: Version,
    key: String,
    Write { value, ttl_ms }: Write,
    found: Option<Item>,
) -> Outcome<Done> {
    if found.is_none() {
        purge::replace(context, key.as_bytes())?;
        count::increment(context)?;
    }
    let item = Item::write(&mut context.at(version), key.as_bytes(), value, ttl_ms, found.as_ref())?;
    let before = found.as_ref().map(|found| entry_bytes(&key, found));
    context.resize_entry(key.as_bytes(), before, Some(entry_bytes(&key, &item)));
    let previous = found.map(versioned);
    let value = Some(versioned(item));
    emit(
        context,
        key,
        match &previous {
            None => EventKind::Inserted(Inserted { value }),
            Some(_) => EventKind::Updated(Updated { value, previous: previous.clone() }),
        },
    );
    Ok(Done { version, previous })
}

/// Removes an entry, emits an event, and returns the removed entry.
fn remove(context: &mut Context<'_>, key: String, item: Item, reason: Reason) -> Outcome<Versioned> {
    item.remove(context, key.as_bytes())?;
    context.resize_entry(key.as_bytes(), Some(entry_bytes(&key, &item)), None);
    if let Some(cache) = context.cache().filter(|_| reason == Reason::Expired) {
        cache.expired();
    }
    count::decrement(context)?;
    let removed = versioned(item);
    let value = Some(removed.clone());
    let (expired, evicted) = (reason == Reason::Expired, reason == Reason::Evicted);
    emit(context, key, EventKind::Removed(Removed { value, expired, evicted }));
    Ok(removed)
}

fn emit(context: &mut Context<'_>, key: String, event: EventKind) {
    let of = key.clone();
    let event = Event { key, event: Some(event) };
    context.emit(of, event::Event::Map(event));
}

fn no_entry() -> Failure {
    Failure::rejected(ErrorCode::NotFound, "key not found")
}

/// Decodes a stored key.
fn text(key: Vec<u8>) -> Outcome<String> {
    String::from_utf8(key).map_err(|_| Failure::unreadable("map key"))
}

/// The state machine.
pub(crate) struct Map;

impl StateMachine for Map {
    fn apply(&self, context: &mut Context<'_>, command: Command) -> Outcome<Bytes> {
        match command {
            Command::MapPut(request) => encode(request.apply(context)),
            Command::MapInsert(request) => encode(request.apply(context)),
            Command::MapUpdate(request) => encode(request.apply(context)),
            Command::MapPutKeepTtl(request) => encode(ttl::KeepTtl(request).apply(context)),
            Command::MapUpdateKeepTtl(request) => encode(ttl::KeepTtl(request).apply(context)),
            Command::MapExpire(request) => encode(request.apply(context)),
            Command::MapRemove(request) => encode(request.apply(context)),
            Command::MapClear(request) => encode(request.apply(context)),
            Command::MapTransact(request) => encode(request.apply(context)),
            Command::MapIncrement(request) => encode(request.apply(context)),
            Command::MapPrepare(request) => encode(request.apply(context)),
            Command::MapDecide(request) => encode(request.apply(context)),
            Command::MapResolve(request) => encode(request.apply(context)),
            Command::MapForget(request) => encode(request.apply(context)),
            _ => Err(not_supported()),
        }
    }

    fn query(&self, view: &View<'_>, query: &Query) -> Outcome<Bytes> {
        match query {
            Query::MapGet(request) => encode(request.execute(view)),
            Query::MapLen(request) => encode(request.execute(view)),
            Query::MapStats(_) => encode(cache::stats(view)),
            Query::MapOutcome(request) => encode(request.execute(view)),
            Query::MapLocks(request) => encode(request.execute(view)),
            _ => Err(not_supported()),
        }
    }

    fn configure(&self, _: &mut Context<'_>, _: Option<&Options>, options: &Options) -> Outcome<()> {
        match options {
            Options::Map(options) => cache::check(options.eviction.as_ref()),
            _ => Err(not_supported()),
        }
    }

    fn entries(&self, view: &View<'_>, from: &[u8], max: usize) -> Outcome<CacheEntries> {
        let cleared_before = purge::cleared_before(view)?;
        CacheEntries::read(view.scan_from(Record::Item, from), max, |key, stored| {
            let item = Item::decode(Bytes::from_owner(stored))?;
            let (version, bytes) = (item.version.get(), (key.len() + item.value.len()) as u64);
            let exists = version >= cleared_before && !item.is_missing();
            Ok(exists.then_some(CacheEntry { key, version, bytes, is_locked: item.lock.is_some() }))
        })
    }

    fn evict(&self, context: &mut Context<'_>, key: &[u8], version: u64) -> Outcome<bool> {
        let Ok(key) = str::from_utf8(key) else { return Ok(false) };
        let found = purge::read(&context.view(), key.as_bytes())?;
        match found.filter(|item| item.version.get() == version && item.lock.is_none()) {
            Some(item) => remove(context, key.to_owned(), item, Reason::Evicted).map(|_| true),
            None => Ok(false),
        }
    }

    fn adds_data(&self, command: &Command) -> bool {
        match command {
            Command::MapRemove(_)
            | Command::MapExpire(_)
            | Command::MapClear(_)
            | Command::MapDecide(_)
            | Command::MapResolve(_)
            | Command::MapForget(_) => false,
            Command::MapTransact(request) => transact::adds_data(&request.operations),
            Command::MapPrepare(request) => transact::adds_data(&request.operations),
            _ => true,
        }
    }

    fn ends_something(&self, command: &Command) -> bool {
        matches!(command, Command::MapDecide(_) | Command::MapResolve(_))
    }

    fn key_of<'a>(&self, command: &'a Command) -> Cow<'a, str> {
        let key = match command {
            Command::MapPut(request) | Command::MapPutKeepTtl(request) => &request.key,
            Command::MapInsert(request) => &request.key,
            Command::MapUpdate(request) | Command::MapUpdateKeepTtl(request) => &request.key,
            Command::MapExpire(request) => &request.key,
            Command::MapRemove(request) => &request.key,
            Command::MapIncrement(request) => &request.key,
            Command::MapTransact(request) => return transact::keys_of(&request.operations).into(),
            Command::MapPrepare(request) => return transact::keys_of(&request.operations).into(),
            _ => "",
        };
        key.into()
    }

    fn key_of_query<'a>(&self, query: &'a Query) -> &'a str {
        if let Query::MapGet(request) = query { &request.key } else { "" }
    }

    fn scan(&self, view: &View<'_>, scan: &Scan) -> Outcome<Listing> {
        let Scan::MapList(request) = scan else { return Err(not_supported()) };
        if !request.ignore_transactions {
            transaction::expect_no_change(view, &request.prefix)?;
        }
        Ok(Listing::of(request))
    }

    fn is_in_use(&self, _: &View<'_>) -> Outcome<bool> {
        Ok(true)
    }

    fn usage(&self, view: &View<'_>) -> Outcome<Usage> {
        Ok(Usage { length: Some(count::read(view)?), ..Usage::default() })
    }

    fn deadline(&self, view: &View<'_>, key: &str) -> Outcome<Option<LogTime>> {
        Ok(purge::read(view, key.as_bytes())?.and_then(|item| item.deadline))
    }

    fn delete(&self, context: &mut Context<'_>) -> Outcome<()> {
        purge::clear(context, PrimitiveKind::Map).map(|_| ())
    }

    /// Removes the entry if this timer ends its TTL. Keys are not empty: an empty subkey continues a clear. An entry that is
    /// locked expires when its transaction ends.
    fn timer_fired(&self, context: &mut Context<'_>, timer: Timer, key: Vec<u8>) -> Outcome<()> {
        if key.is_empty() {
            return purge::timer_fired(context);
        }
        if let Some(purpose) = transaction::Purpose::parse(&key) {
            return transaction::fired(context, purpose);
        }
        match purge::read(&context.view(), &key)? {
            Some(item) if item.timer() == Some(timer) && item.lock.is_none() => {
                remove(context, text(key)?, item, Reason::Expired).map(|_| ())
            }
            _ => Ok(()),
        }
    }

    fn cleared(&self, context: &mut Context<'_>, key: Vec<u8>, item: Item) -> Outcome<()> {
        if let Some(lock) = &item.lock {
            transaction::discard(context, lock.transaction)?;
            if lock.is_missing {
                return Ok(());
            }
        }
        let event = Removed { value: Some(versioned(item)), expired: false, evicted: false };
        emit(context, text(key)?, EventKind::Removed(event));
        Ok(())
    }
}
