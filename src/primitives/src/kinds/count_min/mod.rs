//! The count-min sketch: the estimated count of each item. Its name determines the partition that stores it.
//!
//! An item has one cell in each row. Its estimate is the smallest of them, so it is never too low, unless a cell has reached its
//! maximum.
//!
//! Written here, because existing crates keep all cells in one piece, so each command would store all of them.
//!
//! Records: `Header`, the options and the sum of all counts. In the [contents](crate::records::contents): `Item`, the
//! [blocks](crate::features::sketch) of the cells.

mod export;
mod increment;
mod merge;
mod query;
mod table;

#[cfg(test)]
mod tests;

use bytes::Bytes;
use synod_proto::count_min::v1::Event;
use synod_proto::primitive::v1::command::Operation as Command;
use synod_proto::primitive::v1::options::OfType as Options;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{Usage, event};

use self::table::Table;
use crate::engine::apply::Apply as _;
use crate::engine::context::{Context, Outcome, View};
use crate::engine::query::Execute as _;
use crate::engine::state_machine::{StateMachine, encode, not_supported};
use crate::features::{sketch, usage};
use crate::records::keys::{Record, Timer};

fn emit(context: &mut Context<'_>, deleted: bool) -> Outcome<()> {
    sketch::changed(context, deleted, event::Event::CountMin(Event { deleted }))
}

/// The state machine.
pub(crate) struct CountMin;

impl StateMachine for CountMin {
    fn apply(&self, context: &mut Context<'_>, command: Command) -> Outcome<Bytes> {
        match command {
            Command::CountMinIncrement(request) => encode(request.apply(context)),
            Command::CountMinMerge(request) => encode(request.apply(context)),
            Command::CountMinExpire(request) => encode(sketch::expire(context, self, &request)),
            _ => Err(not_supported()),
        }
    }

    fn query(&self, view: &View<'_>, query: &Query) -> Outcome<Bytes> {
        match query {
            Query::CountMinVersion(request) => crate::features::versions::query(view, self, request),
            Query::CountMinQuery(request) => encode(request.execute(view)),
            Query::CountMinExport(request) => encode(request.execute(view)),
            _ => Err(not_supported()),
        }
    }

    fn configure(&self, context: &mut Context<'_>, _: Option<&Options>, options: &Options) -> Outcome<()> {
        let Options::CountMin(options) = options else { return Err(not_supported()) };
        let (found, new) = (Table::read(&context.view())?, Table::new(*options)?);
        sketch::configure(context, &new, found.contents != 0, found.has_options_of(&new))
    }

    fn work_per_byte(&self) -> u64 {
        1
    }

    fn adds_data(&self, command: &Command) -> bool {
        !matches!(command, Command::CountMinExpire(_))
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
        Ok(usage::with_contents(view, Table::read(view)?.contents, None))
    }

    fn delete(&self, context: &mut Context<'_>) -> Outcome<()> {
        let contents = Table::read(&context.view())?.contents;
        if sketch::delete(context, contents)? {
            emit(context, true)?;
        }
        Ok(())
    }
    fn timer_fired(&self, context: &mut Context<'_>, timer: Timer, _: Vec<u8>) -> Outcome<()> {
        sketch::timer_fired(context, self, timer)
    }
}
