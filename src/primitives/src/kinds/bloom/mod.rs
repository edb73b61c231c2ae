//! The Bloom filter: a set of items that can only be tested. Its name determines the partition that stores it.
//!
//! Invariants:
//! - An item that was added is always reported as present.
//! - Other items are reported as present with at most the probability in the options, however often the filter has grown.
//! - All bits of an item are in one [block](crate::features::sketch) of each part, so adding it changes one block.
//!
//! Written here, because existing crates keep a filter in one piece, so each command would store all of it.
//!
//! Records: `Header`, the options and parts. In the [contents](crate::records::contents): `Item`, the blocks of all parts.

mod add;
mod contains;
mod info;
mod merge;
mod size;

#[cfg(test)]
mod tests;

use bytes::Bytes;
use synod_proto::bloom::v1::Event;
use synod_proto::primitive::v1::command::Operation as Command;
use synod_proto::primitive::v1::options::OfType as Options;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{Usage, event};

use self::size::Filter;
use crate::engine::apply::Apply as _;
use crate::engine::context::{Context, Outcome, View};
use crate::engine::query::Execute as _;
use crate::engine::state_machine::{StateMachine, encode, not_supported};
use crate::features::{sketch, usage};
use crate::records::keys::{Record, Timer};

fn emit(context: &mut Context<'_>, deleted: bool) -> Outcome<()> {
    sketch::changed(context, deleted, event::Event::Bloom(Event { deleted }))
}

/// The state machine.
pub(crate) struct Bloom;

impl StateMachine for Bloom {
    fn apply(&self, context: &mut Context<'_>, command: Command) -> Outcome<Bytes> {
        match command {
            Command::BloomAdd(request) => encode(request.apply(context)),
            Command::BloomMerge(request) => encode(request.apply(context)),
            Command::BloomExpire(request) => encode(sketch::expire(context, self, &request)),
            _ => Err(not_supported()),
        }
    }

    fn query(&self, view: &View<'_>, query: &Query) -> Outcome<Bytes> {
        match query {
            Query::BloomVersion(request) => crate::features::versions::query(view, self, request),
            Query::BloomContains(request) => encode(request.execute(view)),
            Query::BloomExport(request) => encode(request.execute(view)),
            Query::BloomInfo(request) => encode(request.execute(view)),
            _ => Err(not_supported()),
        }
    }

    fn configure(&self, context: &mut Context<'_>, _: Option<&Options>, options: &Options) -> Outcome<()> {
        let Options::Bloom(options) = options else { return Err(not_supported()) };
        let (found, new) = (Filter::read(&context.view())?, Filter::new(*options)?);
        sketch::configure(context, &new, found.contents != 0, found.has_options_of(&new))
    }

    fn work_per_byte(&self) -> u64 {
        1
    }

    fn adds_data(&self, command: &Command) -> bool {
        !matches!(command, Command::BloomExpire(_))
    }

    fn is_in_use(&self, view: &View<'_>) -> Outcome<bool> {
        Ok(view.get(Record::Header, b"")?.is_some() || sketch::expires(view)?)
    }

    fn version(&self, view: &View<'_>, _: &str) -> Outcome<u64> {
        sketch::version(view)
    }

    fn renew_version(&self, context: &mut Context<'_>, _: &str) -> Outcome<()> {
        sketch::renew_version(context)
    }

    fn usage(&self, view: &View<'_>) -> Outcome<Usage> {
        Ok(usage::with_contents(view, Filter::read(view)?.contents, None))
    }

    fn delete(&self, context: &mut Context<'_>) -> Outcome<()> {
        let contents = Filter::read(&context.view())?.contents;
        if sketch::delete(context, contents)? {
            emit(context, true)?;
        }
        Ok(())
    }
    fn timer_fired(&self, context: &mut Context<'_>, timer: Timer, _: Vec<u8>) -> Outcome<()> {
        sketch::timer_fired(context, self, timer)
    }
}
