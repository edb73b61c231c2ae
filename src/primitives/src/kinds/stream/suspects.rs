//! How a consumer [blames](crate::features::blame) a crash.
//!
//! A suspect is *parked* until the consumer has delivered the messages that the stream has at that time, up to [`TURN_MAX`], and
//! so is a message that is postponed by 0. Its deadline is then [`PARKED`] plus a number that rises. So the parked messages
//! are one range at the end of the pending ones, in the order of their turns.
//!
//! If an acknowledgment includes earlier messages, it would end those that were passed. Such a consumer parks nothing.

use synod_proto::stream::v1::Acknowledgment;
use synod_types::{LogTime, PastFeature};

use super::delivery::Deliveries;
use super::record::{Consumer, Details, Header, Pending, Receipt};
use super::transition::Transition;
use crate::engine::context::{Context, Outcome};
use crate::features::blame::{self, Admission, Blame, COMPANIONS_MAX, TURN_MAX};
use crate::features::failures::{Cause, TIMED_OUT};
use crate::features::outcomes::End;
use crate::features::waiting::Waiter;
use crate::records::keys::Record;

const PARKED: u64 = 1 << 63;

/// Lets the timeouts of all running messages not count.
pub(crate) fn excuse_running(context: &mut Context<'_>) -> Outcome<()> {
    if context.environment.replays_before(PastFeature::RestoredDeliveries) {
        return Ok(());
    }
    let header = Header::read(&context.view())?;
    if header.consumers > 0 {
        context.write(Record::Header, b"", &Header { restored_ms: context.now().get(), ..header })?;
    }
    Ok(())
}

impl Receipt {
    pub(super) const fn is_parked(&self) -> bool {
        self.deadline.get() >= PARKED
    }
}

impl Pending {
    pub(super) fn is_suspect(&self) -> bool {
        self.blame.is_some_and(Blame::is_suspect)
    }

    /// The log time at which a running message was delivered. Without details, that of its last extension.
    fn since_ms(&self, receipt: &Receipt) -> u64 {
        let start_ms = receipt.deadline.get().saturating_sub(self.wait_ms);
        self.details.as_ref().map_or(start_ms, |details| details.since_ms)
    }

    /// `None` if the partition had no space for the name.
    fn worker(&self) -> Option<&str> {
        self.details.as_ref().map(|details| details.worker.as_str())
    }
}

impl Consumer {
    /// Whether a delivery depends on the worker.
    pub(super) const fn has_suspects(&self) -> bool {
        self.parked > 0 || self.trials.is_some()
    }

    pub(super) fn can_park(&self) -> bool {
        self.options.acknowledgment() == Acknowledgment::Explicit
    }

    /// The subkey at which its parked messages begin.
    pub(super) fn first_parked(&self) -> Vec<u8> {
        [self.number.to_be_bytes(), PARKED.to_be_bytes()].concat()
    }

    pub(super) fn isolates(&self, worker: &str) -> bool {
        self.trials.as_ref().is_some_and(|trials| trials.isolates(worker))
    }

    pub(super) fn end_trial(&mut self, sequence: u64) {
        self.trials.take_if(|trials| {
            trials.end(sequence);
            trials.is_empty()
        });
    }
}

impl Transition<'_, '_> {
    /// Puts a pending message behind the others.
    pub(super) fn park(
        &mut self,
        consumer: &mut Consumer,
        receipt: &Receipt,
        pending: Pending,
    ) -> Outcome<()> {
        consumer.parkings += 1;
        let parked = Receipt { deadline: LogTime(PARKED + consumer.parkings), ..*receipt };
        self.delete_pending(consumer, receipt)?;
        let turn = self.header.last_sequence.min(consumer.next_sequence.saturating_add(TURN_MAX - 1));
        self.put_pending(consumer, &parked, Pending { turn, ..pending })
    }

    /// Ends a delivery whose wait is over. Returns the message, which keeps its place, unless it has failed.
    pub(super) fn time_out(
        &mut self,
        consumer: &mut Consumer,
        receipt: &Receipt,
        mut pending: Pending,
    ) -> Outcome<Option<Pending>> {
        let due = pending.due(&self.view(), receipt)?;
        let is_restored = pending.since_ms(receipt) <= self.header.restored_ms;
        if is_restored {
            pending.excused = pending.excused.saturating_add(1);
        } else {
            self.count(consumer, End::TimedOut, 1);
            if consumer.can_park() {
                pending.blame = self.judge(consumer, receipt, &pending, due)?;
            }
            if consumer.is_last(&pending) {
                return self.fail(consumer, receipt, &pending, Cause::TimedOut, TIMED_OUT).map(|()| None);
            }
        }
        let returned = pending.returned(due, if is_restored { "" } else { TIMED_OUT });
        self.delete_pending(consumer, receipt)?;
        self.put_pending(consumer, receipt, returned.clone())?;
        Ok(Some(returned))
    }

    fn judge(
        &self,
        consumer: &mut Consumer,
        receipt: &Receipt,
        pending: &Pending,
        due: LogTime,
    ) -> Outcome<Option<Blame>> {
        let had_companion = pending.since_ms(receipt) < consumer.shared_ms;
        let is_companion =
            |other: &Receipt, since_ms| other.sequence != receipt.sequence && since_ms < due.get();
        let has_companion =
            self.find_running(consumer, pending.worker(), COMPANIONS_MAX, is_companion)? != Some(false);
        if has_companion {
            consumer.shared_ms = self.context.now().get();
        }
        let is_shared = (has_companion || had_companion) && !pending.blame.is_some_and(Blame::runs_alone);
        Ok(Blame::after_timeout(pending.blame, is_shared, pending.counted(), consumer.options.max_deliveries))
    }

    /// Whether a worker has a message that matches, by its receipt and the time of its delivery. `None` if the search ends early.
    fn find_running(
        &self,
        consumer: &Consumer,
        worker: Option<&str>,
        examined_max: usize,
        mut matches: impl FnMut(&Receipt, u64) -> bool,
    ) -> Outcome<Option<bool>> {
        let view = self.view();
        for (examined, pair) in view.scan_from(Record::Holder, &consumer.number.to_be_bytes()).enumerate() {
            let (subkey, stored) = pair?;
            let found = Pending::of(consumer, &subkey, stored)?.filter(|(receipt, _)| !receipt.is_parked());
            let Some((receipt, pending)) = found else { break };
            if examined == examined_max || view.is_exhausted() {
                return Ok(None);
            }
            let is_same = worker.zip(pending.worker()).is_none_or(|(one, other)| one == other);
            if pending.wait_ms > 0 && is_same && matches(&receipt, pending.since_ms(&receipt)) {
                return Ok(Some(true));
            }
        }
        Ok(Some(false))
    }

    /// Delivers the parked messages whose turn it is.
    pub(super) fn deliver_parked(
        &mut self,
        consumer: &mut Consumer,
        request: &Waiter,
        found: &mut Deliveries,
    ) -> Outcome<()> {
        while consumer.parked > 0 && found.is_open() && !self.context.is_exhausted() {
            let Some((_, receipt, pending)) = self.pending_from(consumer, &consumer.first_parked())? else {
                break;
            };
            if consumer.next_sequence <= pending.turn && consumer.capacity() > 0 {
                break;
            }
            let blame = pending.blame.filter(|blame| blame.is_suspect());
            match blame
                .map_or(Ok(Admission::Suspect), |it| self.admission(consumer, request, &pending, it))?
            {
                Admission::Suspect => {}
                Admission::Others => break,
                Admission::Nothing => {
                    found.is_withheld = true;
                    break;
                }
            }
            if self.redeliver(consumer, request, (&receipt, &pending), found)?
                && let Some(blame) = blame
            {
                consumer.trials.get_or_insert_default().begin(&request.worker, receipt.sequence, blame);
                found.is_withheld = blame.isolates(&request.worker);
            }
        }
        Ok(())
    }

    fn admission(
        &self,
        consumer: &Consumer,
        request: &Waiter,
        suspect: &Pending,
        blame: Blame,
    ) -> Outcome<Admission> {
        if consumer.trials.as_ref().is_some_and(|trials| !trials.has_room_for(&request.worker)) {
            return Ok(Admission::Others);
        }
        if !blame.isolates(&request.worker) {
            return Ok(Admission::Suspect);
        }
        let (now_ms, mut busy_ms) = (self.context.now().get(), None);
        let searched = self.find_running(consumer, Some(&request.worker), usize::MAX, |_, since_ms| {
            busy_ms = busy_ms.max(Some(now_ms.saturating_sub(since_ms)));
            false
        })?;
        let waited_ms =
            suspect.details.as_ref().map_or(0, |Details { since_ms, .. }| now_ms.saturating_sub(*since_ms));
        Ok(searched
            .map_or(Admission::Others, |_| blame::admit_alone(busy_ms, consumer.wait_ms(1), waited_ms)))
    }
}
