//! The stream: a log of messages with subjects, and the consumers that read it. Its name determines the partition that stores
//! it.
//!
//! Invariants:
//! - Sequence numbers are 1, 2, 3… They never repeat, until the stream is deleted. A recovery leaves a gap.
//! - A consumer delivers each message that matches until it is acknowledged, and to one client at a time. New messages are
//!   delivered in the order of the stream, after those that must be delivered again and are not [parked](suspects).
//! - An acknowledged message is never delivered again to the same consumer. A failed one is, but only after a redrive.
//! - While requests wait, nothing can be delivered to them, or a timer is set that continues.
//! - A leader change can [extend](crate::features::leases) an acknowledgment wait.
//!
//! Records: `Header`, while the stream is in use; `Item`, the options; `Queue` and `Request`, the [waiting](crate::features::waiting)
//! requests, with the number of the consumer as line. In the [contents](crate::records::contents): `Consumer`, the consumers; `Holder`, the
//! messages that they have delivered; `Request` and `Change`, see `duplicates.rs`; others in `cleanup.rs` and `redrive.rs`.
//! In the same or other contents: `Item`, the
//! messages; `Subject`, the messages of each subject; `Interest`, see `interest.rs`.

mod acknowledge;
mod backlog;
mod cleanup;
mod consumers;
mod delivery;
mod duplicates;
mod envelope;
mod failures;
mod fetch;
mod files;
mod interest;
mod limits;
mod losses;
mod pending;
mod publish;
mod purge;
mod read;
mod record;
mod recovery;
mod redrive;
mod subject;
mod suspects;
mod times;
mod transition;
mod undo;

#[cfg(test)]
mod tests;

use std::borrow::Cow;

use bytes::Bytes;
use synod_proto::primitive::v1::command::Operation as Command;
use synod_proto::primitive::v1::options::OfType as Options;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{Usage, event};
use synod_proto::stream::v1::Event;
use synod_proto::stream::v1::event::{Deleted, Event as EventKind};

pub(crate) use self::consumers::options_of_consumer;
use self::record::Consumer;
pub(crate) use self::recovery::skip_sequences;
pub(crate) use self::suspects::excuse_running;
use self::transition::Transition;
use crate::engine::apply::Apply as _;
use crate::engine::context::{Context, Failure, Outcome, View, decode};
use crate::engine::files::WithFiles;
use crate::engine::query::Execute as _;
use crate::engine::state_machine::{StateMachine, encode, not_supported};
use crate::features::waiting;
use crate::records::keys::{self, Record, Timer};

/// The key of events about messages, by which no request can be watched.
const CHANGES: &str = "\0";

/// The first byte in the subkeys of timers. Subkeys of waiting requests start with the number of a consumer, so with 0.
const DELIVERY: u8 = b'd';
const EXPIRY: u8 = b'e';
const FAILURE: u8 = b'x';
const SERVICE: u8 = b's';

/// The subkey of a timer of a consumer.
fn timer_of(purpose: u8, consumer: &str) -> Vec<u8> {
    [&[purpose], consumer.as_bytes()].concat()
}

/// The filters of a request with at most one.
fn filters(filter: &str) -> Outcome<Vec<String>> {
    if filter.is_empty() {
        return Ok(Vec::new());
    }
    subject::check_filter(filter)?;
    Ok(vec![filter.to_owned()])
}

fn emit(context: &mut Context<'_>, key: &str, event: EventKind) {
    context.emit(key.to_owned(), event::Event::Stream(Event { event: Some(event) }));
}

/// Removes all records of the stream. Returns whether it was used.
fn discard(context: &mut Context<'_>) -> Outcome<bool> {
    context.delete(Record::Item, b"")?;
    let mut transition = Transition::start(context)?;
    if !transition.header.is_used() {
        return Ok(false);
    }
    while let Some((place, waiter)) = waiting::next(&transition.context.view(), b"")? {
        transition.give_up(&place, &waiter)?;
    }
    let consumers = transition.view().scan(Record::Consumer).collect::<Result<Vec<_>, _>>()?;
    for (_, stored) in consumers {
        transition.cancel_timers(&decode::<Consumer>(stored, "consumer")?)?;
    }
    let header = transition.header;
    transition.reset_timer(header.removal, None, limits::REMOVAL)?;
    transition.reset_timer(header.forgetting, None, duplicates::FORGETTING)?;
    transition.reset_timer(header.cleanup, None, cleanup::CLEANUP)?;
    context.discard_contents(header.contents)?;
    if header.log != 0 {
        context.discard_contents(header.log)?;
    }
    context.discard_payloads(header.log())?;
    context.delete(Record::Header, b"")?;
    Ok(true)
}

/// The state machine.
pub(crate) struct Stream;

impl StateMachine for Stream {
    fn apply(&self, context: &mut Context<'_>, command: Command) -> Outcome<Bytes> {
        match command {
            Command::StreamPublish(request) => encode(request.apply(context)),
            Command::StreamRemove(request) => encode(request.apply(context)),
            Command::StreamPurge(request) => encode(request.apply(context)),
            Command::StreamCreateConsumer(request) => encode(request.apply(context)),
            Command::StreamDeleteConsumer(request) => encode(request.apply(context)),
            Command::StreamFetch(request) => encode(request.apply(context)),
            Command::StreamWithdraw(request) => encode(request.apply(context)),
            Command::StreamAcknowledge(request) => encode(request.apply(context)),
            Command::StreamReject(request) => encode(request.apply(context)),
            Command::StreamExtend(request) => encode(request.apply(context)),
            Command::StreamRedrive(request) => encode(request.apply(context)),
            _ => Err(not_supported()),
        }
    }

    fn query(&self, view: &View<'_>, query: &Query) -> Outcome<Bytes> {
        match query {
            Query::StreamGet(request) => encode(request.execute(view)),
            Query::StreamList(request) => encode(request.execute(view)),
            Query::StreamInfo(request) => encode(request.execute(view)),
            Query::StreamListFailed(request) => encode(request.execute(view)),
            Query::StreamListPending(request) => encode(request.execute(view)),
            Query::StreamBacklog(request) => encode(request.execute(view)),
            Query::StreamListConsumers(request) => encode(request.execute(view)),
            _ => Err(not_supported()),
        }
    }

    fn configure(&self, context: &mut Context<'_>, _: Option<&Options>, options: &Options) -> Outcome<()> {
        match options {
            Options::Stream(options) => limits::configure(context, options),
            _ => Err(not_supported()),
        }
    }

    /// A full partition can still deliver its messages.
    fn adds_data(&self, command: &Command) -> bool {
        matches!(command, Command::StreamPublish(_) | Command::StreamCreateConsumer(_))
            || matches!(command, Command::StreamRedrive(request) if !request.discard)
    }

    fn key_of<'a>(&self, command: &'a Command) -> Cow<'a, str> {
        match command {
            Command::StreamPublish(request) => {
                let subjects = request.messages.iter().map(|message| &*message.subject);
                subjects.collect::<Vec<_>>().join(",").into()
            }
            Command::StreamPurge(request) => (&request.filter).into(),
            Command::StreamCreateConsumer(request) => (&request.name).into(),
            Command::StreamDeleteConsumer(request) => (&request.name).into(),
            Command::StreamFetch(request) => (&request.consumer).into(),
            Command::StreamAcknowledge(request) => (&request.consumer).into(),
            Command::StreamReject(request) => (&request.consumer).into(),
            Command::StreamExtend(request) => (&request.consumer).into(),
            Command::StreamRedrive(request) => (&request.consumer).into(),
            _ => "".into(),
        }
    }

    fn key_of_query<'a>(&self, query: &'a Query) -> &'a str {
        match query {
            Query::StreamGet(request) => &request.subject,
            Query::StreamList(request) => &request.filter,
            Query::StreamListFailed(request) => &request.consumer,
            Query::StreamListPending(request) => &request.consumer,
            Query::StreamBacklog(request) => &request.consumer,
            _ => "",
        }
    }

    fn files(&self) -> Option<&'static dyn WithFiles> {
        Some(&Self)
    }

    fn is_in_use(&self, view: &View<'_>) -> Outcome<bool> {
        Ok(view.get(Record::Header, b"")?.is_some() || view.get(Record::Item, b"")?.is_some())
    }

    fn usage(&self, view: &View<'_>) -> Outcome<Usage> {
        backlog::usage(view)
    }

    fn delete(&self, context: &mut Context<'_>) -> Outcome<()> {
        if discard(context)? {
            emit(context, "", EventKind::Deleted(Deleted {}));
        }
        Ok(())
    }

    fn timer_fired(&self, context: &mut Context<'_>, timer: Timer, subkey: Vec<u8>) -> Outcome<()> {
        let mut transition = Transition::start(context)?;
        let name = |name: &[u8]| String::from_utf8(name.to_vec()).map_err(|_| Failure::unreadable("timer"));
        match &*subkey {
            limits::REMOVAL => limits::timer_fired(&mut transition, timer)?,
            duplicates::FORGETTING => duplicates::timer_fired(&mut transition, timer)?,
            cleanup::CLEANUP => cleanup::timer_fired(&mut transition, timer),
            [FAILURE, consumer @ ..] => failures::timer_fired(&mut transition, &name(consumer)?, timer)?,
            [DELIVERY, consumer @ ..] => {
                if let Some(mut consumer) = transition.find_consumer(&name(consumer)?)?
                    && consumer.delivery.map(|delivery| delivery.timer()) == Some(timer)
                {
                    consumer.delivery = None;
                    transition.serve(&mut consumer)?;
                    transition.save(consumer)?;
                }
            }
            [EXPIRY, consumer @ ..] => consumers::expire(&mut transition, &name(consumer)?, timer)?,
            [SERVICE, number @ ..] => transition.serve_all(keys::subkey_number(number).unwrap_or(0))?,
            place => {
                if let Some(waiter) = waiting::at(&transition.context.view(), place)? {
                    transition.withdraw(place, &waiter)?;
                }
            }
        }
        transition.finish()
    }

    fn session_ended(&self, context: &mut Context<'_>, places: Vec<Vec<u8>>) -> Outcome<()> {
        let mut transition = Transition::start(context)?;
        for place in places {
            if let Some(waiter) = waiting::at(&transition.context.view(), &place)? {
                transition.withdraw(&place, &waiter)?;
            }
        }
        transition.finish()
    }
}
