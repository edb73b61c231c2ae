//! The hash: small maps under string keys. Each partition stores the keys that belong to its hash slots, so all fields of a
//! key change atomically.
//!
//! The elements of the [collection](crate::records::collection) of a key are its fields.

mod clear;
mod delete;
mod expire;
mod fields;
mod get;
mod increment;
mod remove;
mod set;
mod undo;

#[cfg(test)]
mod tests;

use std::borrow::Cow;

use bytes::Bytes;
use synod_proto::hash::v1::event::{Cleared, Deleted, Event as EventKind, Removed};
use synod_proto::hash::v1::{Event, Field};
use synod_proto::primitive::v1::command::Operation as Command;
use synod_proto::primitive::v1::options::OfType as Options;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{Usage, event};
use synod_types::{ErrorCode, LogTime};

use crate::engine::apply::Apply as _;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::engine::query::Execute as _;
use crate::engine::state_machine::{StateMachine, encode, not_supported};
use crate::features::cache;
use crate::features::cache::CacheEntries;
use crate::records::collection;
use crate::records::collection::Expired;
use crate::records::keys::Timer;
use crate::records::tree::Element;

/// Checks a key and the names of fields.
fn check<'a>(view: &View<'_>, key: &str, names: impl ExactSizeIterator<Item = &'a String>) -> Outcome<()> {
    bounds::key(&view.environment, "key", key)?;
    bounds::count("fields", names.len(), view.limits().transaction_operations)?;
    for name in names {
        bounds::name("name of the field", name, view.limits().key_bytes)?;
    }
    Ok(())
}

/// Rejects with `Invalid` if a request expects a version and does not have exactly one field.
fn check_one_field(expected_version: u64, fields: usize) -> Outcome<()> {
    if expected_version == 0 || fields == 1 {
        return Ok(());
    }
    let message = "an expected version is allowed only with one field: change the fields one by one";
    Err(Failure::rejected(ErrorCode::Invalid, message))
}

/// Rejects with `Conflict` if a field does not have the expected version. 0 accepts any version, and a missing field.
fn check_version(expected: u64, found: Option<u64>) -> Outcome<()> {
    if expected == 0 || found == Some(expected) {
        return Ok(());
    }
    let found = found.map_or("the field does not exist".to_owned(), |found| format!("found version {found}"));
    Err(Failure::rejected(ErrorCode::Conflict, format!("expected version {expected}, but {found}")))
}

fn field(element: Element) -> Outcome<Field> {
    Ok(Field { name: text(&element.key)?, value: element.value, version: element.version })
}

/// Decodes a stored key or name.
fn text(stored: &[u8]) -> Outcome<String> {
    String::from_utf8(stored.to_vec()).map_err(|_| Failure::unreadable("hash"))
}

fn emit(context: &mut Context<'_>, key: &str, event: EventKind) {
    let event = Event { key: key.to_owned(), event: Some(event) };
    context.emit(key.to_owned(), event::Event::Hash(event));
}

/// The state machine.
pub(crate) struct Hash;

impl StateMachine for Hash {
    fn apply(&self, context: &mut Context<'_>, command: Command) -> Outcome<Bytes> {
        match command {
            Command::HashSet(request) => encode(request.apply(context)),
            Command::HashRemove(request) => encode(request.apply(context)),
            Command::HashIncrement(request) => encode(request.apply(context)),
            Command::HashExpire(request) => encode(request.apply(context)),
            Command::HashDelete(request) => encode(request.apply(context)),
            Command::HashClear(request) => encode(request.apply(context)),
            _ => Err(not_supported()),
        }
    }

    fn query(&self, view: &View<'_>, query: &Query) -> Outcome<Bytes> {
        match query {
            Query::HashGet(request) => encode(request.execute(view)),
            Query::HashFields(request) => encode(request.execute(view)),
            Query::HashKeys(request) => encode(request.execute(view)),
            Query::HashLen(request) => encode(request.execute(view)),
            Query::HashStats(_) => encode(cache::stats(view)),
            _ => Err(not_supported()),
        }
    }

    fn configure(&self, _: &mut Context<'_>, _: Option<&Options>, options: &Options) -> Outcome<()> {
        match options {
            Options::Hash(options) => cache::check(options.eviction.as_ref()),
            _ => Err(not_supported()),
        }
    }

    fn adds_data(&self, command: &Command) -> bool {
        matches!(command, Command::HashSet(_) | Command::HashIncrement(_))
    }

    fn key_of<'a>(&self, command: &'a Command) -> Cow<'a, str> {
        let key = match command {
            Command::HashSet(request) => &request.key,
            Command::HashRemove(request) => &request.key,
            Command::HashIncrement(request) => &request.key,
            Command::HashExpire(request) => &request.key,
            Command::HashDelete(request) => &request.key,
            _ => "",
        };
        key.into()
    }

    fn key_of_query<'a>(&self, query: &'a Query) -> &'a str {
        match query {
            Query::HashGet(request) => &request.key,
            Query::HashFields(request) => &request.key,
            _ => "",
        }
    }

    fn is_in_use(&self, _: &View<'_>) -> Outcome<bool> {
        Ok(true)
    }

    fn usage(&self, view: &View<'_>) -> Outcome<Usage> {
        collection::usage(view)
    }

    fn deadline(&self, view: &View<'_>, key: &str) -> Outcome<Option<LogTime>> {
        collection::deadline(view, key)
    }

    /// A field also ends with its key.
    fn deadline_of_field(&self, view: &View<'_>, key: &str, field: &str) -> Outcome<Option<LogTime>> {
        collection::read(view, key, |contents, collection| {
            let found =
                collection.elements.get(contents, crate::records::tree::Place::Key(field.as_bytes()))?;
            Ok(found
                .and_then(|found| found.deadline_ms.into_iter().chain(collection.deadline_ms).min())
                .map(LogTime))
        })
    }

    fn delete(&self, context: &mut Context<'_>) -> Outcome<()> {
        clear(context).map(drop)
    }

    fn entries(&self, view: &View<'_>, from: &[u8], max: usize) -> Outcome<CacheEntries> {
        collection::entries(view, from, max)
    }

    fn evict(&self, context: &mut Context<'_>, key: &[u8], version: u64) -> Outcome<bool> {
        let Ok(key) = str::from_utf8(key) else { return Ok(false) };
        // A missing key has version 0.
        let found = collection::read(&context.view(), key, |_, found| Ok(found.elements.version()))?;
        if found == 0 || found != version {
            return Ok(false);
        }
        collection::change(context, key.as_bytes(), |contents, found| found.remove_all(contents))?;
        emit(context, key, EventKind::Deleted(Deleted { expired: false, evicted: true }));
        Ok(true)
    }

    fn timer_fired(&self, context: &mut Context<'_>, timer: Timer, _: Vec<u8>) -> Outcome<()> {
        let expired = collection::timer_fired(context, timer)?;
        if let Some(cache) = context.cache().filter(|_| expired.is_some()) {
            cache.expired();
        }
        match expired {
            Some(Expired::Key(key)) => {
                emit(context, &text(&key)?, EventKind::Deleted(Deleted { expired: true, evicted: false }));
            }
            Some(Expired::Element(key, element)) => {
                let names = vec![text(&element.key)?];
                emit(context, &text(&key)?, EventKind::Removed(Removed { names, expired: true }));
            }
            None => {}
        }
        Ok(())
    }
}

/// Removes all keys, emits one event, and returns the number of keys.
fn clear(context: &mut Context<'_>) -> Outcome<u64> {
    let removed = collection::clear(context)?;
    if removed > 0 {
        emit(context, "", EventKind::Cleared(Cleared {}));
    }
    Ok(removed)
}
