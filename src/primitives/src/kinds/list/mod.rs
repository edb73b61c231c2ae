//! The list: a sequence of byte strings. Its name determines the partition that stores it.
//!
//! Record `Item`: the [tree](crate::records::tree) of the values, the version of the list, and its [gaps](escrow). Missing while the list
//! has neither values nor gaps.

mod clear;
pub(crate) mod escrow;
mod get;
mod insert;
mod remove;
mod set;
mod trim;
mod undo;

#[cfg(test)]
mod tests;

use std::borrow::Cow;

use bytes::Bytes;
use synod_proto::list::v1::event::Event as EventKind;
use synod_proto::list::v1::{Event, RemoveRequest};
use synod_proto::primitive::v1::command::Operation as Command;
use synod_proto::primitive::v1::options::OfType as Options;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{Transferred, Usage, event};
use synod_types::ErrorCode;

use crate::engine::apply::Apply as _;
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::engine::query::Execute as _;
use crate::engine::state_machine::{StateMachine, encode, not_supported};
use crate::features::expiry;
use crate::features::moves::Move;
use crate::features::options::SharedOptions;
use crate::records::keys::{Record, Timer};
use crate::records::tree::{Element, Place, Tree};

/// A list. The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, prost::Message)]
struct Values {
    #[prost(message, required, tag = "1")]
    values: Tree,
    /// The index of the last command that changed the list.
    #[prost(uint64, tag = "2")]
    version: u64,
    /// In the order of the list.
    #[prost(message, repeated, tag = "3")]
    gaps: Vec<escrow::Gap>,
}

impl Values {
    fn read(view: &View<'_>) -> Outcome<Self> {
        Ok(view.read(Record::Item, b"", "list")?.unwrap_or_default())
    }

    /// Reads the list, and rejects with `Conflict` if it has another version.
    fn expect(view: &View<'_>, expected_version: Option<u64>) -> Outcome<Self> {
        let list = Self::read(view)?;
        match expected_version {
            Some(expected) if expected != list.version => {
                let message = format!("expected version {expected}, but found version {}", list.version);
                Err(Failure::rejected(ErrorCode::Conflict, message))
            }
            _ => Ok(list),
        }
    }

    /// Rejects a position without a value.
    fn check_position(&self, position: u64) -> Outcome<()> {
        let len = self.values.len();
        if position < len {
            return Ok(());
        }
        let message = format!("there is no value at position {position}: the list has {len} values");
        Err(Failure::rejected(ErrorCode::Invalid, message))
    }

    /// Stores the list after a change, with a new version, and returns the version.
    fn write(mut self, context: &mut Context<'_>) -> Outcome<u64> {
        let version = if self.values.len() == 0 { 0 } else { context.version().get() };
        self.version = version;
        self.store(context).map(|()| version)
    }

    /// Stores the list with the version that it has.
    fn store(mut self, context: &mut Context<'_>) -> Outcome<()> {
        if self.values.len() == 0 {
            if self.gaps.is_empty() {
                return self.discard(context);
            }
            std::mem::take(&mut self.values).discard(context)?;
        }
        Ok(context.write(Record::Item, b"", &self)?)
    }

    /// Removes the list with all its nodes and its TTL.
    fn discard(self, context: &mut Context<'_>) -> Outcome<()> {
        self.values.discard(context)?;
        context.delete(Record::Item, b"")?;
        expiry::disarm(context)
    }
}

fn element(value: Bytes) -> Element {
    Element { value, ..Element::default() }
}

fn emit(context: &mut Context<'_>, event: EventKind) {
    context.emit("", event::Event::List(Event { event: Some(event) }));
}

/// The state machine.
pub(crate) struct List;

impl StateMachine for List {
    fn apply(&self, context: &mut Context<'_>, command: Command) -> Outcome<Bytes> {
        match command {
            Command::ListInsert(request) => encode(request.apply(context)),
            Command::ListSet(request) => encode(request.apply(context)),
            Command::ListRemove(request) => encode(request.apply(context)),
            Command::ListExpire(request) => encode(expiry::expire(context, self, &request)),
            Command::ListClear(request) => encode(request.apply(context)),
            Command::ListTrim(request) => encode(request.apply(context)),
            _ => Err(not_supported()),
        }
    }

    fn query(&self, view: &View<'_>, query: &Query) -> Outcome<Bytes> {
        match query {
            Query::ListGet(request) => encode(request.execute(view)),
            _ => Err(not_supported()),
        }
    }

    fn adds_data(&self, command: &Command) -> bool {
        matches!(
            command,
            Command::ListInsert(_) | Command::ListSet(_) | Command::ListMove(_) | Command::ListTransfer(_)
        )
    }

    fn is_in_use(&self, view: &View<'_>) -> Outcome<bool> {
        Ok(view.get(Record::Item, b"")?.is_some() || expiry::expires(view)?)
    }

    fn configure(&self, _: &mut Context<'_>, _: Option<&Options>, options: &Options) -> Outcome<()> {
        SharedOptions::check(options)
    }

    fn key_of<'a>(&self, command: &'a Command) -> Cow<'a, str> {
        if let Command::ListMove(request) = command { request.destination.as_str().into() } else { "".into() }
    }

    fn version(&self, view: &View<'_>, _: &str) -> Outcome<u64> {
        Ok(Values::read(view)?.version)
    }

    fn renew_version(&self, context: &mut Context<'_>, _: &str) -> Outcome<()> {
        Values::read(&context.view())?.write(context).map(drop)
    }

    fn plan_move(&self, view: &View<'_>, from_back: bool) -> Outcome<Option<Move>> {
        let values = Values::read(view)?.values;
        let position = if from_back { values.len().saturating_sub(1) } else { 0 };
        Ok(values.get(view, Place::Position(position))?.map(|Element { value, .. }| Move {
            value: Transferred { value, ..Default::default() },
            remove: Command::ListRemove(RemoveRequest { position, ..Default::default() }),
        }))
    }

    fn timer_fired(&self, context: &mut Context<'_>, timer: Timer, subkey: Vec<u8>) -> Outcome<()> {
        if subkey == trim::CONTINUE {
            trim::sweep(context)
        } else {
            expiry::timer_fired(context, self, timer)
        }
    }

    fn usage(&self, view: &View<'_>) -> Outcome<Usage> {
        Ok(Usage { length: Some(Values::read(view)?.values.len()), ..Usage::default() })
    }

    fn delete(&self, context: &mut Context<'_>) -> Outcome<()> {
        expiry::disarm(context)?;
        clear::clear(context, false).map(drop)
    }
}
