//! Objects: large byte strings under names. The name of the primitive determines the partition that stores them.
//!
//! An *upload* collects the chunks of an object. The commit turns it into an object at once, so a reader never sees a part of it.
//!
//! Invariants:
//! - Chunks are appended in order, so an upload is complete up to its last chunk.
//! - The chunks of a *content* never change. A new object has a new content, so a reader never gets a mixture.
//! - The state contains the SHA-256 of all appended chunks, so that the commit can check it without reading them.
//! - The content of a replaced or deleted object stays for [`READERS_MS`], for clients that read it, unless an upload needs
//!   its space.
//! - An upload without progress is removed after [`ABANDONED_MS`].
//!
//! Records: `Header`, counts, while in use. In the [contents](crate::records::contents): `Item`, an object by name; `Request`, an upload
//! by its ID; `Deadline`, when to remove an upload or a content. Chunks have a table of their own.

mod abort;
mod append;
mod commit;
mod delete;
mod digest;
mod files;
mod read;
mod record;
mod transition;
mod undo;

#[cfg(test)]
mod tests;

use std::borrow::Cow;

use bytes::Bytes;
use synod_proto::objects::v1::Event;
use synod_proto::objects::v1::event::{Cleared, Event as EventKind};
use synod_proto::primitive::v1::command::Operation as Command;
use synod_proto::primitive::v1::options::OfType as Options;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{Usage, event};
use synod_types::LogTime;

use self::record::{Header, Stored};
use self::transition::Transition;
use crate::engine::apply::Apply as _;
use crate::engine::bounds;
use crate::engine::context::{Context, Outcome, View};
use crate::engine::files::WithFiles;
use crate::engine::query::Execute as _;
use crate::engine::state_machine::{StateMachine, encode, not_supported};
use crate::features::options::SharedOptions;
use crate::features::usage;
use crate::records::keys::{Record, Timer};

/// How long the content of a replaced or deleted object stays readable. All replicas must use the same number.
const READERS_MS: u64 = 5 * 60_000;

/// How long an upload stays without a new chunk. All replicas must use the same number.
const ABANDONED_MS: u64 = 60 * 60_000;

fn check_upload_id(upload_id: &str) -> Outcome<()> {
    Ok(bounds::name("upload ID", upload_id, 128)?)
}

/// Emits an event under the name of an object. An empty name stands for all objects.
fn emit(context: &mut Context<'_>, name: &str, event: EventKind) {
    context.emit(name.to_owned(), event::Event::Objects(Event { event: Some(event) }));
}

/// The state machine.
pub(crate) struct Objects;

impl StateMachine for Objects {
    fn apply(&self, context: &mut Context<'_>, command: Command) -> Outcome<Bytes> {
        match command {
            Command::ObjectsAppend(request) => encode(request.apply(context)),
            Command::ObjectsCommit(request) => encode(request.apply(context)),
            Command::ObjectsAbort(request) => encode(request.apply(context)),
            Command::ObjectsDelete(request) => encode(request.apply(context)),
            _ => Err(not_supported()),
        }
    }

    fn query(&self, view: &View<'_>, query: &Query) -> Outcome<Bytes> {
        match query {
            Query::ObjectsInfo(request) => encode(request.execute(view)),
            Query::ObjectsRead(request) => encode(request.execute(view)),
            Query::ObjectsList(request) => encode(request.execute(view)),
            Query::ObjectsUploaded(request) => encode(request.execute(view)),
            _ => Err(not_supported()),
        }
    }

    fn adds_data(&self, command: &Command) -> bool {
        matches!(command, Command::ObjectsAppend(_) | Command::ObjectsCommit(_))
    }

    fn ends_something(&self, _: &Command) -> bool {
        true
    }

    fn key_of<'a>(&self, command: &'a Command) -> Cow<'a, str> {
        let name = match command {
            Command::ObjectsCommit(request) => &request.name,
            Command::ObjectsDelete(request) => &request.name,
            _ => "",
        };
        name.into()
    }

    fn key_of_query<'a>(&self, query: &'a Query) -> &'a str {
        if let Query::ObjectsInfo(request) = query { &request.name } else { "" }
    }

    fn files(&self) -> Option<&'static dyn WithFiles> {
        Some(&Self)
    }

    fn is_in_use(&self, view: &View<'_>) -> Outcome<bool> {
        Ok(view.get(Record::Header, b"")?.is_some())
    }

    fn configure(&self, _: &mut Context<'_>, _: Option<&Options>, options: &Options) -> Outcome<()> {
        SharedOptions::check(options)
    }

    fn version(&self, view: &View<'_>, name: &str) -> Outcome<u64> {
        if name.is_empty() {
            return Err(crate::features::versions::unversioned());
        }
        Ok(Stored::read(&view.within(Header::read(view)?.contents), name)?.map_or(0, |object| object.version))
    }

    fn is_retry(&self, view: &View<'_>, command: &Command) -> Outcome<bool> {
        let Command::ObjectsCommit(request) = command else { return Ok(false) };
        Ok(commit::committed(&view.within(Header::read(view)?.contents), request)?.is_some())
    }

    fn usage(&self, view: &View<'_>) -> Outcome<Usage> {
        let Header { contents, objects, .. } = Header::read(view)?;
        Ok(usage::with_contents(view, contents, Some(objects)))
    }

    fn deadline(&self, view: &View<'_>, name: &str) -> Outcome<Option<LogTime>> {
        let found = Stored::read(&view.within(Header::read(view)?.contents), name)?;
        Ok(found.and_then(|found| found.timer).map(|timer| timer.timer().deadline))
    }

    fn delete(&self, context: &mut Context<'_>) -> Outcome<()> {
        let header = Header::read(&context.view())?;
        if header.contents == 0 {
            return Ok(());
        }
        context.within(header.contents).discard_all_chunks()?;
        context.discard_contents(header.contents)?;
        context.delete(Record::Header, b"")?;
        if header.objects > 0 {
            emit(context, "", EventKind::Cleared(Cleared {}));
        }
        Ok(())
    }

    fn timer_fired(&self, context: &mut Context<'_>, timer: Timer, _: Vec<u8>) -> Outcome<()> {
        let mut transition = Transition::start(context)?;
        transition.timer_fired(timer)?;
        transition.finish()
    }
}
