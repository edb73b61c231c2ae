//! The list of the most frequent items. Its name determines the partition that stores it.
//!
//! An item has one cell in each row, with its fingerprint and count. Another item in the same cell decreases the count with a
//! probability that falls with the count, and takes the cell at 0. So frequent items keep their cells. (Gong et al., HeavyKeeper,
//! 2018.)
//!
//! Written here, because chance must be the same on every platform and in every version, which existing crates do not promise.
//! It follows from the index of the command, and from integer thresholds in the header.
//!
//! Records: `Header`, the options and the length of the list. In the [contents](crate::records::contents): `Item`, the
//! [blocks](crate::features::sketch) of the cells; `Holder`, the count of each item in the list; `Queue`, the items in the list by count.

mod add;
mod cells;
mod list;
mod query;
mod ranking;

#[cfg(test)]
mod tests;

use bytes::Bytes;
use synod_proto::primitive::v1::command::Operation as Command;
use synod_proto::primitive::v1::options::OfType as Options;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{Usage, event};
use synod_proto::top_k::v1::Event;

use self::cells::Cells;
use crate::engine::apply::Apply as _;
use crate::engine::context::{Context, Outcome, View};
use crate::engine::query::Execute as _;
use crate::engine::state_machine::{StateMachine, encode, not_supported};
use crate::features::{sketch, usage};
use crate::records::keys::{Record, Timer};

fn emit(context: &mut Context<'_>, deleted: bool) -> Outcome<()> {
    sketch::changed(context, deleted, event::Event::TopK(Event { deleted }))
}

/// The state machine.
pub(crate) struct TopK;

impl StateMachine for TopK {
    fn apply(&self, context: &mut Context<'_>, command: Command) -> Outcome<Bytes> {
        match command {
            Command::TopKAdd(request) => encode(request.apply(context)),
            Command::TopKMerge(request) => encode(request.apply(context)),
            Command::TopKExpire(request) => encode(sketch::expire(context, self, &request)),
            _ => Err(not_supported()),
        }
    }

    fn query(&self, view: &View<'_>, query: &Query) -> Outcome<Bytes> {
        match query {
            Query::TopKVersion(request) => crate::features::versions::query(view, self, request),
            Query::TopKList(request) => encode(request.execute(view)),
            Query::TopKQuery(request) => encode(request.execute(view)),
            _ => Err(not_supported()),
        }
    }

    fn configure(&self, context: &mut Context<'_>, _: Option<&Options>, options: &Options) -> Outcome<()> {
        let Options::TopK(options) = options else { return Err(not_supported()) };
        let (found, new) = (Cells::read(&context.view())?, Cells::new(*options)?);
        sketch::configure(context, &new, found.contents != 0, found.has_options_of(&new))
    }

    fn work_per_byte(&self) -> u64 {
        1
    }

    fn adds_data(&self, command: &Command) -> bool {
        !matches!(command, Command::TopKExpire(_))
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
        Ok(usage::with_contents(view, Cells::read(view)?.contents, None))
    }

    fn delete(&self, context: &mut Context<'_>) -> Outcome<()> {
        let contents = Cells::read(&context.view())?.contents;
        if sketch::delete(context, contents)? {
            emit(context, true)?;
        }
        Ok(())
    }
    fn timer_fired(&self, context: &mut Context<'_>, timer: Timer, _: Vec<u8>) -> Outcome<()> {
        sketch::timer_fired(context, self, timer)
    }
}
