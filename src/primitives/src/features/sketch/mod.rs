//! What the probabilistic types share: hashes of items, storage in blocks, versions, and expiry.
//!
//! Their options set the size, so they are fixed once there is data. No item can be removed.

mod blocks;
mod numbers;
#[cfg(test)]
pub(crate) mod tests;

use prost::Message;
use synod_proto::primitive::v1::event::Event;
use synod_types::ErrorCode;

pub(crate) use self::blocks::Blocks;
pub(crate) use self::numbers::Numbers;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome, View};
pub(crate) use crate::features::expiry::{disarm, expire, expires, timer_fired};
use crate::records::keys::Record;

/// Maximum number of items in a request.
const ITEMS_MAX: u64 = 1_000;

/// Checks the number of items in a request. `field` is the plural of what is counted.
pub(crate) fn check_count(field: &str, count: usize) -> Outcome<()> {
    Ok(bounds::count(field, count, ITEMS_MAX)?)
}

/// Checks that a request has a count for each item, or none.
pub(crate) fn check_counts(items: usize, counts: usize) -> Outcome<()> {
    if counts == 0 || counts == items {
        return Ok(());
    }
    let message = format!("there are {counts} counts for {items} items: send one for each item, or none");
    Err(Failure::rejected(ErrorCode::Invalid, message))
}

/// An option, or its default if it is 0.
///
/// Rejects with `Invalid` if it is greater than `max`, or smaller than `min`.
pub(crate) fn option(field: &str, value: u64, default: u64, (min, max): (u64, u64)) -> Outcome<u64> {
    let value = if value == 0 { default } else { value };
    bounds::number(field, value, min, max)?;
    Ok(value)
}

/// Stores the header of an empty sketch with new options. With data, rejects other options with `Invalid`.
pub(crate) fn configure(
    context: &mut Context<'_>,
    header: &impl Message,
    has_data: bool,
    has_these_options: bool,
) -> Outcome<()> {
    if !has_data {
        return Ok(context.write(Record::Header, b"", header)?);
    }
    if has_these_options {
        return Ok(());
    }
    let message = "the options cannot change, because there is data already: leave them as they are, or create another \
                   primitive";
    Err(Failure::rejected(ErrorCode::Invalid, message))
}

/// Whether a type without contents has data.
pub(crate) fn has_blocks(view: &View<'_>) -> Outcome<bool> {
    Ok(view.scan(Record::Item).next().transpose()?.is_some())
}

/// Removes the header and everything in `contents`. Returns whether there was data.
pub(crate) fn delete(context: &mut Context<'_>, contents: u64) -> Outcome<bool> {
    disarm(context)?;
    context.delete(Record::Header, b"")?;
    if contents != 0 {
        context.discard_contents(contents)?;
    }
    Ok(contents != 0)
}

/// The index of the last change, or 0 if there is no data.
pub(crate) fn version(view: &View<'_>) -> Outcome<u64> {
    Ok(view.read(Record::Version, b"", "version of a sketch")?.unwrap_or(0))
}

/// Sets the version to that of this command.
pub(crate) fn renew_version(context: &mut Context<'_>) -> Outcome<()> {
    Ok(context.write(Record::Version, b"", &context.version().get())?)
}

/// Updates the version after a change, and emits the event.
pub(crate) fn changed(context: &mut Context<'_>, deleted: bool, event: Event) -> Outcome<()> {
    if deleted {
        context.delete(Record::Version, b"")?;
    } else {
        renew_version(context)?;
    }
    context.emit("", event);
    Ok(())
}
