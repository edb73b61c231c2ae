//! The queue: messages that are delivered until they are acknowledged. Its name determines the partition that stores it.
//!
//! Invariants:
//! - A message is in one place: ready, delayed, hidden (received or in escrow), or among the dead letters.
//! - A message keeps its [ID](ids), and no two messages of a queue have the same one.
//! - A message is delivered to one client at a time. Each delivery has its own receipt, and only this receipt acknowledges it.
//! - While requests wait, no message is ready, except for those that the [`controls`] or the [`suspects`] hold back. A message that
//!   becomes ready is delivered by the same command.
//! - An event reports every message that is added, changes its place or is removed. Only `Delivered` contains values.
//! - A leader change can [extend](crate::features::leases) a visibility timeout.
//!
//! A receipt is 1,024 x the index of the command that delivered the message, plus a number. So receipts never repeat, also
//! after the queue was deleted.
//!
//! Records: `Header`, counts, while the queue is in use; `Queue`, a waiting request by the index of its command; `Request`,
//! the place of a waiting request. In the [contents](crate::records::contents): `Item`, a ready message by priority and order;
//! `Holder`, a hidden message by receipt; `Dead`, a dead letter by its number; `Deadline`, the end of each hidden message
//! and the TTL of each ready one. A large value is in the table `Payloads`, and stays there while its message changes places.
//! [`delays`], [`ids`], [`lookup`] and [`suspects`] have further records. Before feature level 4, a delayed message is hidden.

mod acknowledge;
mod cancel;
mod checks;
mod clear;
mod controls;
mod dead_letters;
mod delays;
pub(crate) mod escrow;
mod extend;
mod files;
mod ids;
mod len;
mod list;
mod lookup;
mod pop;
mod push;
mod receive;
mod record;
mod redrive;
mod reject;
mod retry;
mod suspects;
mod timer;
mod transition;
mod undo;
mod windows;
mod withdraw;

#[cfg(test)]
mod tests;

use std::borrow::Cow;

use bytes::Bytes;
use synod_proto::primitive::v1::command::Operation as Command;
use synod_proto::primitive::v1::options::OfType as Options;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::transfer_request::Step;
use synod_proto::primitive::v1::{TransferRequest, Transferred, Usage, event};
use synod_proto::queue::v1::event::Event as EventKind;
use synod_proto::queue::v1::{Event, MessageRecord, PopRequest};
use synod_types::PastFeature;

use self::record::{Header, Stored};
pub(crate) use self::suspects::excuse_running;
use self::transition::Transition;
use crate::engine::apply::Apply as _;
use crate::engine::context::{Context, Outcome, View};
use crate::engine::files::WithFiles;
use crate::engine::query::Execute as _;
use crate::engine::state_machine::{StateMachine, encode, not_supported};
use crate::features::moves::Move;
use crate::features::options::SharedOptions;
use crate::features::usage;
use crate::records::keys::{Record, Timer};

/// The key of events about messages, by which no request can be watched.
const MESSAGES: &str = "\0";

fn check_visibility(visibility_ms: u64) -> Outcome<()> {
    Ok(crate::engine::bounds::duration("visibility_ms", visibility_ms, 100, 86_400_000)?)
}

fn emit(context: &mut Context<'_>, key: &str, event: EventKind) {
    context.emit(key.to_owned(), event::Event::Queue(Event { event: Some(event) }));
}

/// The state machine.
pub(crate) struct Queue;

impl StateMachine for Queue {
    fn apply(&self, context: &mut Context<'_>, command: Command) -> Outcome<Bytes> {
        match command {
            Command::QueuePush(request) => encode(request.apply(context)),
            Command::QueuePop(request) => encode(request.apply(context)),
            Command::QueueReceive(request) => encode(request.apply(context)),
            Command::QueueAcknowledge(request) => encode(request.apply(context)),
            Command::QueueReject(request) => encode(request.apply(context)),
            Command::QueueExtend(request) => encode(request.apply(context)),
            Command::QueueRedrive(request) => encode(request.apply(context)),
            Command::QueueRedriveOne(request) => encode(request.apply(context)),
            Command::QueueCancel(request) => encode(request.apply(context)),
            Command::QueueRetry(request) => encode(request.apply(context)),
            Command::QueueSetPaused(request) => encode(request.apply(context)),
            Command::QueueAddWindows(request) => encode(request.apply(context)),
            // Only from `transfers::addition`: the engine executes the steps that clients send.
            Command::QueueTransfer(TransferRequest { step: Some(Step::Add(add)), .. }) => {
                encode(push::move_in(context, add.value.unwrap_or_default(), add.to_front))
            }
            Command::QueueClear(request) => encode(request.apply(context)),
            Command::QueueWithdraw(request) => encode(request.apply(context)),
            _ => Err(not_supported()),
        }
    }

    fn query(&self, view: &View<'_>, query: &Query) -> Outcome<Bytes> {
        match query {
            Query::QueueVersion(request) => crate::features::versions::query(view, self, request),
            Query::QueueList(request) => encode(request.execute(view)),
            Query::QueueGet(request) => encode(request.execute(view)),
            Query::QueueListWindows(request) => encode(request.execute(view)),
            Query::QueueLen(request) => encode(request.execute(view)),
            _ => Err(not_supported()),
        }
    }

    /// A full partition can still deliver its messages.
    fn adds_data(&self, command: &Command) -> bool {
        matches!(
            command,
            Command::QueuePush(_)
                | Command::QueueMove(_)
                | Command::QueueTransfer(_)
                | Command::QueueAddWindows(_)
        )
    }

    fn files(&self) -> Option<&'static dyn WithFiles> {
        Some(&Self)
    }

    fn is_in_use(&self, view: &View<'_>) -> Outcome<bool> {
        Ok(view.get(Record::Header, b"")?.is_some())
    }

    fn configure(
        &self,
        context: &mut Context<'_>,
        previous: Option<&Options>,
        options: &Options,
    ) -> Outcome<()> {
        SharedOptions::check(options)?;
        controls::configure(context, options)?;
        dead_letters::configure(context, previous, options)
    }

    fn key_of<'a>(&self, command: &'a Command) -> Cow<'a, str> {
        match command {
            Command::QueueMove(request) => request.destination.as_str().into(),
            Command::QueueCancel(request) => request.id.as_str().into(),
            Command::QueueRetry(request) => request.id.as_str().into(),
            _ => "".into(),
        }
    }

    fn key_of_query<'a>(&self, query: &'a Query) -> &'a str {
        if let Query::QueueGet(request) = query { &request.id } else { "" }
    }

    fn version(&self, view: &View<'_>, _: &str) -> Outcome<u64> {
        Ok(Header::read(view)?.version)
    }

    fn renew_version(&self, context: &mut Context<'_>, _: &str) -> Outcome<()> {
        Header { version: context.version().get(), ..Header::read(&context.view())? }.write(context)
    }

    fn plan_move(&self, view: &View<'_>, from_back: bool) -> Outcome<Option<Move>> {
        let header = Header::read(view)?;
        if header.is_paused() {
            return Ok(None);
        }
        let contents = view.within(header.contents);
        let Some(next) = Stored::next(&contents, from_back)? else { return Ok(None) };
        // The destination allows all of its deliveries.
        let record = || MessageRecord {
            excused: next.deliveries,
            ..next.record(ids::of(&next, contents.primitive.get()))
        };
        Ok(Some(Move {
            value: Transferred {
                value: next.value(&contents)?,
                priority: next.priority,
                ttl_ms: next.deadline_ms.map(|end| end.saturating_sub(view.environment.now.get()).max(1)),
                record: if view.environment.replays_before(PastFeature::MessageRecords) {
                    None
                } else {
                    Some(record())
                },
            },
            remove: Command::QueuePop(PopRequest { back: from_back, ..Default::default() }),
        }))
    }

    fn usage(&self, view: &View<'_>) -> Outcome<Usage> {
        let header = Header::read(view)?;
        Ok(Usage {
            backlog: Some(header.ready),
            dead_letters: Some(header.dead),
            waiters: Some(header.waiting),
            paused: header.is_paused(),
            ..usage::with_contents(view, header.contents, Some(header.messages()))
        })
    }

    fn delete(&self, context: &mut Context<'_>) -> Outcome<()> {
        let mut transition = Transition::start(context)?;
        transition.clear()?;
        while let Some((place, waiter)) = transition.first_waiter()? {
            transition.give_up(place, waiter)?;
        }
        transition.cancel_wake()?;
        (transition.header.outcomes, transition.header.controls) = (None, None);
        transition.finish().map(drop)
    }

    fn timer_fired(&self, context: &mut Context<'_>, timer: Timer, subkey: Vec<u8>) -> Outcome<()> {
        timer::timer_fired(context, timer, &subkey)
    }

    fn session_ended(&self, context: &mut Context<'_>, places: Vec<Vec<u8>>) -> Outcome<()> {
        let mut transition = Transition::start(context)?;
        for place in places {
            if let Some(waiter) = transition.waiter(&place)? {
                transition.give_up(place, waiter)?;
            }
        }
        transition.finish().map(drop)
    }
}
