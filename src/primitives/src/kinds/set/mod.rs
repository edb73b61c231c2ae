//! The set: distinct strings, each with an optional TTL. Each partition stores the elements that belong to its hash
//! slots.
//!
//! Adding an existing element replaces its TTL and emits no event.
//!
//! Record `Item`: an item without bytes for each element. Record `Header`: the number of elements.

mod add;
mod clear;
mod contains;
mod len;
mod list;
mod remove;
mod undo;

#[cfg(test)]
mod tests;

use std::borrow::Cow;

use bytes::Bytes;
use synod_proto::primitive::v1::command::Operation as Command;
use synod_proto::primitive::v1::options::OfType as Options;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::scan::Operation as Scan;
use synod_proto::primitive::v1::{Usage, event};
use synod_proto::set::v1::Event;
use synod_proto::set::v1::event::{Event as EventKind, Removed};
use synod_types::{LogTime, PrimitiveKind};

use crate::engine::apply::Apply as _;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::engine::query::Execute as _;
use crate::engine::scan::Listing;
use crate::engine::state_machine::{StateMachine, encode, not_supported};
use crate::features::options::SharedOptions;
use crate::records::item::Item;
use crate::records::keys::Timer;
use crate::records::{count, purge};

fn read(view: &View<'_>, element: &str) -> Outcome<Option<Item>> {
    purge::read(view, element.as_bytes())
}

/// Removes an element and emits an event.
fn remove(context: &mut Context<'_>, element: String, item: &Item, expired: bool) -> Outcome<()> {
    item.remove(context, element.as_bytes())?;
    count::decrement(context)?;
    emit(context, element, EventKind::Removed(Removed { expired }));
    Ok(())
}

fn emit(context: &mut Context<'_>, element: String, event: EventKind) {
    let of = element.clone();
    let event = Event { element, event: Some(event) };
    context.emit(of, event::Event::Set(event));
}

/// Decodes a stored element.
fn text(element: Vec<u8>) -> Outcome<String> {
    String::from_utf8(element).map_err(|_| Failure::unreadable("set element"))
}

/// The state machine.
pub(crate) struct Set;

impl StateMachine for Set {
    fn apply(&self, context: &mut Context<'_>, command: Command) -> Outcome<Bytes> {
        match command {
            Command::SetAdd(request) => encode(request.apply(context)),
            Command::SetRemove(request) => encode(request.apply(context)),
            Command::SetClear(request) => encode(request.apply(context)),
            _ => Err(not_supported()),
        }
    }

    fn configure(&self, _: &mut Context<'_>, _: Option<&Options>, options: &Options) -> Outcome<()> {
        SharedOptions::check(options)
    }

    fn query(&self, view: &View<'_>, query: &Query) -> Outcome<Bytes> {
        match query {
            Query::SetContains(request) => encode(request.execute(view)),
            Query::SetVersion(request) => crate::features::versions::query(view, self, request),
            Query::SetLen(request) => encode(request.execute(view)),
            _ => Err(not_supported()),
        }
    }

    fn adds_data(&self, command: &Command) -> bool {
        matches!(command, Command::SetAdd(_))
    }

    fn key_of<'a>(&self, command: &'a Command) -> Cow<'a, str> {
        match command {
            Command::SetAdd(request) => request.element.as_str().into(),
            Command::SetRemove(request) => request.element.as_str().into(),
            _ => "".into(),
        }
    }

    fn key_of_query<'a>(&self, query: &'a Query) -> &'a str {
        match query {
            Query::SetContains(request) => &request.element,
            Query::SetVersion(request) => &request.key,
            _ => "",
        }
    }

    fn version(&self, view: &View<'_>, element: &str) -> Outcome<u64> {
        bounds::key(&view.environment, "element", element)?;
        Ok(read(view, element)?.map_or(0, |item| item.version.get()))
    }

    fn renew_version(&self, context: &mut Context<'_>, element: &str) -> Outcome<()> {
        // A command has already replaced an element with a TTL.
        if let Some(found) = read(&context.view(), element)?.filter(|found| found.deadline.is_none()) {
            Item::write(context, element.as_bytes(), Bytes::new(), None, Some(&found))?;
        }
        Ok(())
    }

    fn scan(&self, _: &View<'_>, scan: &Scan) -> Outcome<Listing> {
        match scan {
            Scan::SetList(request) => Ok(Listing::of(request)),
            _ => Err(not_supported()),
        }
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
        purge::clear(context, PrimitiveKind::Set).map(|_| ())
    }

    /// Removes the element if this timer ends its TTL. Elements are not empty: an empty subkey continues a clear.
    fn timer_fired(&self, context: &mut Context<'_>, timer: Timer, element: Vec<u8>) -> Outcome<()> {
        if element.is_empty() {
            return purge::timer_fired(context);
        }
        let element = text(element)?;
        match read(&context.view(), &element)? {
            Some(item) if item.timer() == Some(timer) => remove(context, element, &item, true),
            _ => Ok(()),
        }
    }

    fn cleared(&self, context: &mut Context<'_>, element: Vec<u8>, _: Item) -> Outcome<()> {
        emit(context, text(element)?, EventKind::Removed(Removed { expired: false }));
        Ok(())
    }
}
