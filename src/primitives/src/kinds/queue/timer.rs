//! Timers of a queue: the end of waits, visibility timeouts, delays, TTLs and duplicate windows.

use synod_proto::queue::v1::event::{Event as EventKind, Returned};

use super::controls::WAKE;
use super::delays::{self, Delay};
use super::lookup::Found;
use super::record::Stored;
use super::transition::{CONTINUE, Transition};
use super::{dead_letters, ids};
use crate::engine::context::{Context, Failure, Outcome};
use crate::features::failures::{Cause, TIMED_OUT};
use crate::features::leases;
use crate::features::outcomes::End;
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
        transition.is_continuation = subkey == CONTINUE;
        if !transition.is_continuation
            && let Some(waiter) = transition.waiter(subkey)?
        {
            transition.give_up(subkey.to_vec(), waiter)?;
        }
        return transition.finish().map(drop);
    }
    let Some((_, subkey)) = deadlines::take_due(&mut transition.contents(), timer)? else { return Ok(()) };
    if let Some(receipt) = keys::subkey_number(&subkey) {
        transition.end_hiding(receipt)?;
    } else if subkey == WAKE {
        transition.wake()?;
    } else if let Some(id) = ids::of_deadline(&subkey) {
        transition.end_window(id)?;
    } else if let Some((record, place)) = delays::of_deadline(&subkey) {
        let message = transition.take_due(record, place)?;
        transition.end_delay(message)?;
    } else {
        let message = transition.take_due(Record::Item, &subkey)?;
        transition.expire(&message)?;
    }
    transition.finish().map(drop)
}

impl Transition<'_, '_> {
    fn take_due(&mut self, record: Record, place: &[u8]) -> Outcome<Stored> {
        let found = Found::read(&self.view(), record, place)?;
        self.take(found.ok_or_else(|| Failure::unreadable("deadline of a message"))?)
    }

    fn end_hiding(&mut self, receipt: u64) -> Outcome<()> {
        let mut message = self.expect_hidden(receipt)?;
        let fired = message.timer.take().unwrap_or_default();
        self.lift(&message, receipt)?;
        let visibility_ms = message.visibility_ms;
        let end = leases::end(&self.context.view(), fired.start(visibility_ms), visibility_ms)?;
        if visibility_ms > 0 && end > self.context.now() {
            let level = self.context.environment.level;
            return self
                .hide_with(message, receipt, end, visibility_ms, |later| fired.postponed(later, level));
        }
        self.unlocate(&message)?;
        self.end_trial(&message, receipt)?;
        if visibility_ms == 0 {
            return self.end_delay(message);
        }
        self.report(1, EventKind::Returned(Returned { count: 1 }));
        message.touch(&self.context.environment);
        if self.is_restored(receipt) {
            message.excused = message.excused.saturating_add(1).min(message.deliveries);
            return self.put_back(message, Delay::NONE, Cause::LimitLowered);
        }
        self.count(End::TimedOut, 1);
        self.note_failure(&mut message, Cause::TimedOut, TIMED_OUT);
        let message = self.judge(message, receipt)?;
        self.put_back(message, Delay::NONE, Cause::TimedOut)
    }
}
