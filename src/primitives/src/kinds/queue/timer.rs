//! Timers of a queue: the end of waits, visibility timeouts, delays and TTLs.

use synod_proto::queue::v1::event::{DelayEnded, Event as EventKind, Expired, Returned};

use super::dead_letters;
use super::record::Stored;
use super::transition::{CONTINUE, Transition};
use crate::engine::context::{Context, Failure, Outcome};
use crate::features::failures::Cause;
use crate::features::leases;
use crate::records::deadlines;
use crate::records::keys::{self, Record, Timer};

/// Runs the action of a timer: `subkey` is the place of a waiting request, or empty for messages, or [`CONTINUE`], or
/// names [unchecked](dead_letters::unchecked) messages.
pub(super) fn timer_fired(context: &mut Context<'_>, timer: Timer, subkey: &[u8]) -> Outcome<()> {
    let mut transition = Transition::start(context)?;
    if let Some(from) = dead_letters::unchecked(subkey) {
        transition.check_ready(from)?;
        return transition.finish().map(drop);
    }
    if !subkey.is_empty() {
        if subkey != CONTINUE
            && let Some(waiter) = transition.waiter(subkey)?
        {
            transition.give_up(subkey.to_vec(), waiter)?;
        }
        return transition.finish().map(drop);
    }
    let Some((_, subkey)) = deadlines::take_due(&mut transition.contents(), timer)? else { return Ok(()) };
    let Some(receipt) = keys::subkey_number(&subkey) else {
        // The place of a ready message is longer than a receipt.
        let message = transition.contents().view().read(Record::Item, &subkey, "message")?;
        let message: Stored = message.ok_or_else(|| Failure::unreadable("deadline of a message"))?;
        transition.remove_ready(&message)?;
        message.forget(&mut transition.contents())?;
        transition.report(1, EventKind::Expired(Expired {}));
        return transition.finish().map(drop);
    };
    let mut message = transition.expect_hidden(receipt)?;
    let fired = message.timer.take().unwrap_or_default();
    transition.unhide(&message, receipt)?;
    let visibility_ms = message.visibility_ms;
    let end = leases::end(&transition.context.view(), fired.start(visibility_ms), visibility_ms)?;
    if visibility_ms > 0 && end > transition.context.now() {
        let level = transition.context.environment.level;
        transition.hide_with(message, receipt, end, visibility_ms, |later| fired.postponed(later, level))?;
    } else {
        let (event, cause) = match message.visibility_ms {
            0 => (EventKind::DelayEnded(DelayEnded {}), Cause::LimitLowered),
            _ => (EventKind::Returned(Returned { count: 1 }), Cause::TimedOut),
        };
        transition.report(1, event);
        transition.put_back(message, 0, cause)?;
    }
    transition.finish().map(drop)
}
