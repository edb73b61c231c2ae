//! The value: one byte string with a version. Its name determines the partition that stores it.
//!
//! A value that was never set, was deleted or has expired does not exist. Every write creates a new version, even if
//! the bytes are equal, and replaces the TTL.
//!
//! Record `Item`: an item.

mod delete;
mod get;
mod insert;
mod set;
mod undo;
mod update;

#[cfg(test)]
mod tests;

use bytes::Bytes;
use synod_proto::primitive::v1::command::Operation as Command;
use synod_proto::primitive::v1::event;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::value::v1::event::{Created, Deleted, Event as EventKind, Updated};
use synod_proto::value::v1::{Event, Versioned};
use synod_types::{ErrorCode, LogTime, Version};

use crate::engine::apply::Apply as _;
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::engine::query::Execute as _;
use crate::engine::state_machine::{StateMachine, encode, not_supported};
use crate::records::item::Item;
use crate::records::keys::{Record, Timer};

fn read(view: &View<'_>) -> Outcome<Option<Item>> {
    Item::read(view, b"")
}

fn versioned(item: Item) -> Versioned {
    Versioned { value: item.value, version: item.version.get() }
}

/// Sets the value and emits an event. Returns the new version and the previous value.
fn write(
    context: &mut Context<'_>,
    value: Bytes,
    ttl_ms: Option<u64>,
    previous: Option<Item>,
) -> Outcome<(Version, Option<Versioned>)> {
    let item = Item::write(context, b"", value, ttl_ms, previous.as_ref())?;
    let version = item.version;
    let previous = previous.map(versioned);
    let value = Some(versioned(item));
    emit(
        context,
        match &previous {
            None => EventKind::Created(Created { value }),
            Some(_) => EventKind::Updated(Updated { value, previous: previous.clone() }),
        },
    );
    Ok((version, previous))
}

/// Removes the value, emits an event, and returns the removed value.
fn remove(context: &mut Context<'_>, item: Item, expired: bool) -> Outcome<Versioned> {
    item.remove(context, b"")?;
    let removed = versioned(item);
    let value = Some(removed.clone());
    emit(context, EventKind::Deleted(Deleted { value, expired }));
    Ok(removed)
}

fn emit(context: &mut Context<'_>, event: EventKind) {
    let event = Event { event: Some(event) };
    context.emit("", event::Event::Value(event));
}

fn not_set() -> Failure {
    Failure::rejected(ErrorCode::NotFound, "the value is not set")
}

/// The state machine.
pub(crate) struct Value;

impl StateMachine for Value {
    fn apply(&self, context: &mut Context<'_>, command: Command) -> Outcome<Bytes> {
        match command {
            Command::ValueSet(request) => encode(request.apply(context)),
            Command::ValueInsert(request) => encode(request.apply(context)),
            Command::ValueUpdate(request) => encode(request.apply(context)),
            Command::ValueDelete(request) => encode(request.apply(context)),
            _ => Err(not_supported()),
        }
    }

    fn adds_data(&self, command: &Command) -> bool {
        !matches!(command, Command::ValueDelete(_))
    }

    fn query(&self, view: &View<'_>, query: &Query) -> Outcome<Bytes> {
        match query {
            Query::ValueGet(request) => encode(request.execute(view)),
            _ => Err(not_supported()),
        }
    }

    fn is_in_use(&self, view: &View<'_>) -> Outcome<bool> {
        Ok(view.get(Record::Item, b"")?.is_some())
    }

    fn deadline(&self, view: &View<'_>, key: &str) -> Outcome<Option<LogTime>> {
        Ok(read(view)?.filter(|_| key.is_empty()).and_then(|item| item.deadline))
    }

    fn delete(&self, context: &mut Context<'_>) -> Outcome<()> {
        match read(&context.view())? {
            Some(item) => remove(context, item, false).map(|_| ()),
            None => Ok(()),
        }
    }

    /// Removes the value if this timer ends its TTL.
    fn timer_fired(&self, context: &mut Context<'_>, timer: Timer, _: Vec<u8>) -> Outcome<()> {
        match read(&context.view())? {
            Some(item) if item.timer() == Some(timer) => remove(context, item, true).map(|_| ()),
            _ => Ok(()),
        }
    }
}
