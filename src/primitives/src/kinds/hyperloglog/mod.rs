//! The HyperLogLog: the estimated number of different items. Its name determines the partition that stores it.
//!
//! The first bits of an item's hash select a register. It stores the greatest number of leading zeros in the other bits,
//! plus 1. So adding an item again changes nothing, and a merge takes the greater value of each register.
//!
//! Written here, because existing crates keep all registers in one piece, so each command would store all of them.
//!
//! Record `Item`: the [blocks](crate::features::sketch) of the registers, one byte for each. Record `Header`: the precision.

mod add;
mod count;
mod export;
mod merge;

#[cfg(test)]
mod tests;

use bytes::Bytes;
use synod_proto::hyperloglog::v1::Event;
use synod_proto::primitive::v1::command::Operation as Command;
use synod_proto::primitive::v1::event;
use synod_proto::primitive::v1::options::OfType as Options;
use synod_proto::primitive::v1::query::Operation as Query;

use crate::engine::apply::Apply as _;
use crate::engine::context::{Context, Outcome, View};
use crate::engine::query::Execute as _;
use crate::engine::state_machine::{StateMachine, encode, not_supported};
use crate::features::sketch::{self, Blocks};
use crate::records::keys::{Record, Timer};

/// The precision without options.
const PRECISION: u32 = 14;
/// The registers fill at least one block.
const PRECISION_MIN: u32 = 10;
/// One command can remove all blocks.
const PRECISION_MAX: u32 = 16;

/// How many bits of a hash select the register.
fn precision(view: &View<'_>) -> Outcome<u32> {
    Ok(view.read(Record::Header, b"", "precision")?.unwrap_or(PRECISION))
}

/// The greatest value of a register.
const fn register_max(precision: u32) -> u8 {
    65 - precision as u8
}

/// All registers.
fn registers(view: &View<'_>) -> Outcome<Vec<u8>> {
    let len = 1_usize << precision(view)?;
    let (mut blocks, mut registers) = (Blocks::default(), Vec::with_capacity(len));
    for number in 0..(len / Blocks::BYTES) as u64 {
        registers.extend_from_slice(blocks.get(view, number)?);
    }
    Ok(registers)
}

/// Raises registers to at least the given values. Returns whether one has changed.
fn raise(context: &mut Context<'_>, values: impl Iterator<Item = (usize, u8)>) -> Outcome<bool> {
    let (mut blocks, view) = (Blocks::default(), context.view());
    for (register, value) in values {
        let (number, at) = ((register / Blocks::BYTES) as u64, register % Blocks::BYTES);
        if blocks.get(&view, number)?.get(at).is_some_and(|found| *found < value)
            && let Some(found) = blocks.change(&view, number)?.get_mut(at)
        {
            *found = value;
        }
    }
    let is_changed = blocks.is_changed();
    blocks.write(context)?;
    if is_changed {
        emit(context, false)?;
    }
    Ok(is_changed)
}

fn emit(context: &mut Context<'_>, deleted: bool) -> Outcome<()> {
    sketch::changed(context, deleted, event::Event::Hyperloglog(Event { deleted }))
}

/// The state machine.
pub(crate) struct HyperLogLog;

impl StateMachine for HyperLogLog {
    fn apply(&self, context: &mut Context<'_>, command: Command) -> Outcome<Bytes> {
        match command {
            Command::HyperloglogAdd(request) => encode(request.apply(context)),
            Command::HyperloglogMerge(request) => encode(request.apply(context)),
            Command::HyperloglogExpire(request) => encode(sketch::expire(context, self, &request)),
            _ => Err(not_supported()),
        }
    }

    fn query(&self, view: &View<'_>, query: &Query) -> Outcome<Bytes> {
        match query {
            Query::HyperloglogVersion(request) => crate::features::versions::query(view, self, request),
            Query::HyperloglogCount(request) => encode(request.execute(view)),
            Query::HyperloglogExport(request) => encode(request.execute(view)),
            _ => Err(not_supported()),
        }
    }

    fn configure(&self, context: &mut Context<'_>, _: Option<&Options>, options: &Options) -> Outcome<()> {
        let Options::Hyperloglog(options) = options else { return Err(not_supported()) };
        let range = (u64::from(PRECISION_MIN), u64::from(PRECISION_MAX));
        let new = sketch::option("precision", options.precision.into(), PRECISION.into(), range)?;
        let (has_data, found) = (sketch::has_blocks(&context.view())?, precision(&context.view())?);
        sketch::configure(context, &new, has_data, new == u64::from(found))
    }

    fn work_per_byte(&self) -> u64 {
        4
    }

    fn adds_data(&self, command: &Command) -> bool {
        !matches!(command, Command::HyperloglogExpire(_))
    }

    fn is_in_use(&self, view: &View<'_>) -> Outcome<bool> {
        Ok(sketch::has_blocks(view)? || sketch::expires(view)?)
    }

    fn version(&self, view: &View<'_>, _: &str) -> Outcome<u64> {
        sketch::version(view)
    }

    fn renew_version(&self, context: &mut Context<'_>, _: &str) -> Outcome<()> {
        sketch::renew_version(context)
    }

    fn delete(&self, context: &mut Context<'_>) -> Outcome<()> {
        sketch::disarm(context)?;
        context.delete(Record::Header, b"")?;
        if sketch::has_blocks(&context.view())? {
            // There are so few blocks that all of them are removed at once.
            context.discard(Record::Item, b"")?;
            emit(context, true)?;
        }
        Ok(())
    }
    fn timer_fired(&self, context: &mut Context<'_>, timer: Timer, _: Vec<u8>) -> Outcome<()> {
        sketch::timer_fired(context, self, timer)
    }
}
