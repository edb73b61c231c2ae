//! Ends a pending message when its last delivery fails, also if no client fetches again.
//!
//! A consumer with a maximum of deliveries or a trial has a timer that examines each delivery once, when its wait ends. At the first feature
//! level, only the next fetch does that.

use synod_types::{LogTime, PastFeature};

use super::envelope;
use super::record::{Consumer, Pending, Receipt};
use super::transition::Transition;
use crate::engine::context::Outcome;
use crate::engine::timers::StoredTimer;
use crate::features::failures::Cause;
use crate::features::outcomes::End;
use crate::records::keys::Timer;

/// How many deliveries one step examines. All replicas must use the same number.
const AT_ONCE: usize = 100;

impl Consumer {
    /// Whether a message is not delivered again.
    pub(super) fn is_last(&self, pending: &Pending) -> bool {
        let doubtful = pending.blame.map_or(0, |blame| blame.doubtful);
        (1..=pending.counted().saturating_sub(doubtful)).contains(&self.options.max_deliveries)
    }

    /// As [`Consumer::is_last`], if its shared timeouts count.
    pub(super) fn is_at_limit(&self, pending: &Pending) -> bool {
        (1..=pending.counted()).contains(&self.options.max_deliveries)
    }

    /// Whether the timer must end the wait of a message.
    fn needs_verdict(&self, pending: &Pending) -> bool {
        if pending.wait_ms > 0 {
            self.is_at_limit(pending) || pending.is_suspect()
        } else {
            self.is_last(pending)
        }
    }
}

impl Transition<'_, '_> {
    /// Ends a pending message that is not delivered again. An event names it, unless the stream has removed it.
    pub(super) fn fail(
        &mut self,
        consumer: &mut Consumer,
        receipt: &Receipt,
        pending: &Pending,
        cause: Cause,
        error: &str,
    ) -> Outcome<()> {
        self.delete_pending(consumer, receipt)?;
        if envelope::contains(&self.log_view(), receipt.sequence) {
            self.report_failure(consumer, receipt.sequence);
            self.remember_failure(consumer, receipt.sequence, pending, cause, error)?;
        } else {
            self.count(consumer, End::Expired, 1);
        }
        Ok(())
    }

    /// As [`Transition::fail`], for a message that is due. A rejection of the last delivery would have ended it at once.
    pub(super) fn fail_due(
        &mut self,
        consumer: &mut Consumer,
        receipt: &Receipt,
        pending: &Pending,
    ) -> Outcome<()> {
        let cause = if pending.wait_ms == 0 { Cause::LimitLowered } else { Cause::TimedOut };
        self.fail(consumer, receipt, pending, cause, &pending.error_when_due())
    }

    /// The next delivery that the timer examines, and when.
    pub(super) fn next_check(&self, consumer: &Consumer) -> Outcome<Option<(LogTime, Receipt, Pending)>> {
        if (consumer.options.max_deliveries == 0 && consumer.trials.is_none()) || consumer.pending == 0 {
            return Ok(None);
        }
        let from = [&consumer.number.to_be_bytes()[..], &consumer.unchecked].concat();
        let next = self.pending_from(consumer, &from)?.filter(|(_, receipt, _)| !receipt.is_parked());
        let Some((_, receipt, pending)) = next else { return Ok(None) };
        let end = if consumer.needs_verdict(&pending) {
            pending.due(&self.view(), &receipt)?
        } else {
            receipt.deadline
        };
        Ok(Some((end.max(self.context.now()), receipt, pending)))
    }
}

/// Examines the next deliveries whose wait has ended.
pub(super) fn timer_fired(transition: &mut Transition<'_, '_>, name: &str, fired: Timer) -> Outcome<()> {
    let found = transition.find_consumer(name)?;
    let Some(mut consumer) = found.filter(|consumer| consumer.failure.map(StoredTimer::timer) == Some(fired))
    else {
        return Ok(());
    };
    consumer.failure = None;
    for _ in 0..AT_ONCE {
        let due = transition.next_check(&consumer)?.filter(|(end, ..)| *end <= transition.context.now());
        let Some((_, receipt, pending)) = due else { break };
        if !consumer.needs_verdict(&pending) {
            consumer.unchecked = [&receipt.place()[..], b"\0"].concat();
        } else if pending.wait_ms > 0
            && !transition.context.environment.replays_before(PastFeature::CrashBlame)
        {
            transition.time_out(&mut consumer, &receipt, pending)?;
            if transition.context.is_exhausted() {
                break;
            }
        } else {
            transition.fail_due(&mut consumer, &receipt, &pending)?;
        }
    }
    transition.save(consumer)
}
