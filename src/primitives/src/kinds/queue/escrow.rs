//! A message that a [move to another partition](crate::features::transfers) has taken, until the move is decided.
//!
//! It stays in the queue as a delayed message without a deadline. So it keeps its order, record, TTL and payload, counts toward
//! the maximum length, and goes with a clear.

use synod_proto::queue::v1::event::{Event as EventKind, Popped, Pushed};

use super::delays::Delay;
use super::record::Stored;
use super::transition::Transition;
use crate::engine::context::{Context, Failure, Outcome};
use crate::features::failures::Cause;
use crate::records::keys::Record;

/// Hides the next ready message, and returns its receipt.
pub(crate) fn hold(context: &mut Context<'_>, from_back: bool) -> Outcome<u64> {
    let mut transition = Transition::start(context)?;
    let mut message =
        transition.next_ready(from_back)?.ok_or_else(|| Failure::unreadable("moved message"))?;
    transition.remove_ready(&message)?;
    let receipt = transition.next_receipt();
    // A hidden message without a time has no ID.
    if message.since_ms().is_none() {
        message.touch(&transition.context.environment);
    }
    transition.locate(&mut message, Record::Holder, receipt)?;
    transition.header.delayed += 1;
    transition.contents().write(
        Record::Holder,
        &receipt.to_be_bytes(),
        &Stored { timer: None, ..message },
    )?;
    transition.report(1, EventKind::Popped(Popped { count: 1 }));
    transition.finish().map(|_| receipt)
}

/// Makes the message ready again, or removes it. Does nothing if the queue was cleared.
pub(crate) fn release(context: &mut Context<'_>, receipt: u64, returns: bool) -> Outcome<()> {
    let mut transition = Transition::start(context)?;
    let Some(message) = transition.hidden(receipt)? else { return Ok(()) };
    transition.unhide(&message, receipt)?;
    if returns {
        transition.report(1, EventKind::Pushed(Pushed { count: 1 }));
        transition.put_back(message, Delay::NONE, Cause::LimitLowered)?;
    } else {
        transition.forget(&message)?;
    }
    transition.finish().map(drop)
}
