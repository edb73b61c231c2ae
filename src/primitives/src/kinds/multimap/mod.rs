//! The multimap: sets of strings under string keys. Each partition stores the keys that belong to its hash slots.
//!
//! The elements of the [collection](crate::records::collection) of a key are its values, as keys without bytes.

mod add;
mod clear;
mod get;
mod remove;
mod replace;
mod sample;
mod undo;

#[cfg(test)]
mod tests;

use std::borrow::Cow;

use bytes::Bytes;
use synod_proto::multimap::v1::Event;
use synod_proto::multimap::v1::event::{Cleared, Event as EventKind, Replaced};
use synod_proto::primitive::v1::command::Operation as Command;
use synod_proto::primitive::v1::options::OfType as Options;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{Usage, event};
use synod_types::LogTime;

use crate::engine::apply::Apply as _;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::engine::query::Execute as _;
use crate::engine::state_machine::{StateMachine, encode, not_supported};
use crate::features::options::SharedOptions;
use crate::records::collection;
use crate::records::collection::{Collection, Expired};
use crate::records::keys::Timer;
use crate::records::tree::Element;

fn check(context: &Context<'_>, key: &str, values: &[String]) -> Outcome<()> {
    bounds::key(&context.environment, "key", key)?;
    bounds::count("values", values.len(), context.limits().transaction_operations)?;
    for value in values {
        bounds::name("value", value, context.limits().key_bytes)?;
    }
    Ok(())
}

/// Applies the options before a key gets `added` more values.
fn admit(context: &Context<'_>, collection: &mut Collection, added: u64) -> Outcome<()> {
    let (options, len) = (SharedOptions::read(context)?, collection.elements.len());
    if len == 0 {
        collection.deadline_ms = options.default_ttl_ms.map(|ttl_ms| context.now().plus_ms(ttl_ms).get());
    }
    options.check_len(len, added)
}

fn element(value: &str) -> Element {
    Element { key: Bytes::copy_from_slice(value.as_bytes()), ..Element::default() }
}

/// Decodes a stored key or value.
fn text(stored: &[u8]) -> Outcome<String> {
    String::from_utf8(stored.to_vec()).map_err(|_| Failure::unreadable("multimap"))
}

fn emit(context: &mut Context<'_>, key: &str, event: EventKind) {
    let event = Event { key: key.to_owned(), event: Some(event) };
    context.emit(key.to_owned(), event::Event::Multimap(event));
}

/// The state machine.
pub(crate) struct MultiMap;

impl StateMachine for MultiMap {
    fn apply(&self, context: &mut Context<'_>, command: Command) -> Outcome<Bytes> {
        match command {
            Command::MultimapAdd(request) => encode(request.apply(context)),
            Command::MultimapRemove(request) => encode(request.apply(context)),
            Command::MultimapReplace(request) => encode(request.apply(context)),
            Command::MultimapClear(request) => encode(request.apply(context)),
            Command::MultimapExpire(request) => encode(request.apply(context)),
            _ => Err(not_supported()),
        }
    }

    fn query(&self, view: &View<'_>, query: &Query) -> Outcome<Bytes> {
        match query {
            Query::MultimapVersion(request) => crate::features::versions::query(view, self, request),
            Query::MultimapContains(request) => encode(request.execute(view)),
            Query::MultimapGet(request) => encode(request.execute(view)),
            Query::MultimapSample(request) => encode(request.execute(view)),
            Query::MultimapKeys(request) => encode(request.execute(view)),
            Query::MultimapLen(request) => encode(request.execute(view)),
            _ => Err(not_supported()),
        }
    }

    fn adds_data(&self, command: &Command) -> bool {
        match command {
            Command::MultimapReplace(request) => !request.values.is_empty(),
            _ => matches!(command, Command::MultimapAdd(_)),
        }
    }

    fn key_of<'a>(&self, command: &'a Command) -> Cow<'a, str> {
        let key = match command {
            Command::MultimapAdd(request) => &request.key,
            Command::MultimapRemove(request) => &request.key,
            Command::MultimapReplace(request) => &request.key,
            Command::MultimapExpire(request) => &request.key,
            _ => "",
        };
        key.into()
    }

    fn key_of_query<'a>(&self, query: &'a Query) -> &'a str {
        match query {
            Query::MultimapContains(request) => &request.key,
            Query::MultimapGet(request) => &request.key,
            Query::MultimapSample(request) => &request.key,
            Query::MultimapVersion(request) => &request.key,
            _ => "",
        }
    }

    fn configure(&self, _: &mut Context<'_>, _: Option<&Options>, options: &Options) -> Outcome<()> {
        SharedOptions::check(options)
    }

    fn version(&self, view: &View<'_>, key: &str) -> Outcome<u64> {
        bounds::key(&view.environment, "key", key)?;
        collection::read(view, key, |_, found| Ok(found.version))
    }

    fn renew_version(&self, context: &mut Context<'_>, key: &str) -> Outcome<()> {
        collection::change(context, key.as_bytes(), |contents, collection| {
            collection.version = contents.version().get();
            Ok(())
        })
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

    fn delete(&self, context: &mut Context<'_>) -> Outcome<()> {
        clear(context).map(drop)
    }

    fn timer_fired(&self, context: &mut Context<'_>, timer: Timer, _: Vec<u8>) -> Outcome<()> {
        if let Some(Expired::Key(key)) = collection::timer_fired(context, timer)? {
            emit(context, &text(&key)?, EventKind::Replaced(Replaced { values: Vec::new() }));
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
