//! Forgets pending messages when the stream removes them, or their consumer is deleted.
//!
//! One command can cause this for millions of them. So it only notes the cause, and the end of the transition takes the first
//! step. A timer takes the others. At the first feature level, deliveries find removed messages instead.
//!
//! Records in the contents: `Delivered`, the pending messages by sequence number; `Removed` and `Retired`, the causes.

use synod_proto::stream::v1::Acknowledgment;
use synod_types::{LogTime, PastFeature};

use super::record::{self, Consumer, Receipt};
use super::transition::Transition;
use crate::engine::context::{Failure, Outcome, decode};
use crate::engine::timers::StoredTimer;
use crate::features::outcomes::End;
use crate::records::keys::{self, Record, Timer};

/// The subkey of the timer that continues.
pub(super) const CLEANUP: &[u8] = b"c";

/// How many pending messages one step forgets. All replicas must use the same number.
const AT_ONCE: usize = 200;

/// Where to find a pending message. The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Delivered {
    #[prost(uint64, tag = "1")]
    pub(super) deadline_ms: u64,
    #[prost(string, tag = "2")]
    consumer: String,
}

fn subkey(sequence: u64, consumer: u64) -> [u8; 16] {
    ((u128::from(sequence) << 64) | u128::from(consumer)).to_be_bytes()
}

impl Transition<'_, '_> {
    /// Lets the removal of a message find its delivery.
    pub(super) fn track(&mut self, consumer: &Consumer, receipt: &Receipt) -> Outcome<()> {
        if self.context.environment.replays_before(PastFeature::TrackedDeliveries) {
            return Ok(());
        }
        let delivered = Delivered { deadline_ms: receipt.deadline.get(), consumer: consumer.name.clone() };
        self.contents().write(Record::Delivered, &subkey(receipt.sequence, consumer.number), &delivered)?;
        Ok(())
    }

    /// Undoes [`Transition::track`].
    pub(super) fn untrack(&mut self, consumer: u64, sequence: u64) -> Outcome<()> {
        Ok(self.contents().delete(Record::Delivered, &subkey(sequence, consumer))?)
    }

    /// Notes that the messages from `first` to `last` were removed.
    pub(super) fn note_removal(&mut self, first: u64, last: u64) -> Outcome<()> {
        if self.header.consumers > 0 && self.first_delivered(first, last)?.is_some() {
            self.contents().write(Record::Removed, &first.to_be_bytes(), &last)?;
            self.needs_cleanup = true;
        }
        Ok(())
    }

    /// Removes the pending messages of a deleted consumer, however many there are.
    pub(super) fn retire(&mut self, consumer: &Consumer) -> Outcome<()> {
        let number = consumer.number.to_be_bytes();
        if self.context.environment.replays_before(PastFeature::TrackedDeliveries) {
            self.contents().discard(Record::Holder, &number)?;
        } else if consumer.pending > 0 {
            self.contents().put(Record::Retired, &number, &[1])?;
            self.needs_cleanup = true;
        }
        Ok(())
    }

    /// Takes one step, and sets the timer for the next one. All consumers must be saved.
    pub(super) fn clean_up(&mut self) -> Outcome<()> {
        let (mut left, mut next) = (AT_ONCE, None);
        while let Some(examined) = self.forget_next()? {
            left = left.saturating_sub(examined);
            if left == 0 || self.context.is_exhausted() {
                next = Some(self.context.now());
                break;
            }
        }
        self.header.cleanup = self.reset_timer(self.header.cleanup, next, CLEANUP)?;
        Ok(())
    }

    /// Works on the first cause. Returns how many pending messages it has examined, or `None` if nothing is left.
    fn forget_next(&mut self) -> Outcome<Option<usize>> {
        let removed = self.view().numbered::<u64>(Record::Removed, "removal").next().transpose()?;
        if let Some((first, last)) = removed {
            let Some((sequence, number, delivered)) = self.first_delivered(first, last)? else {
                self.contents().delete(Record::Removed, &first.to_be_bytes())?;
                return Ok(Some(1));
            };
            return self.forget_delivery(sequence, number, &delivered).map(Some);
        }
        let retired = self.view().scan(Record::Retired).next().transpose()?;
        let Some((line, _)) = retired else { return Ok(None) };
        let number = keys::subkey_number(&line).ok_or_else(|| Failure::unreadable("deleted consumer"))?;
        let mut consumer = Consumer { number, ..Consumer::default() };
        match self.pending_from(&consumer, &line)? {
            Some((_, receipt, _)) => self.delete_pending(&mut consumer, &receipt)?,
            None => self.contents().delete(Record::Retired, &line)?,
        }
        Ok(Some(1))
    }

    /// Forgets one delivery of a removed message. Returns how many pending messages it has examined.
    fn forget_delivery(&mut self, sequence: u64, number: u64, delivered: &Delivered) -> Outcome<usize> {
        self.untrack(number, sequence)?;
        let found = self.find_consumer(&delivered.consumer)?;
        let Some(mut consumer) = found.filter(|consumer| consumer.number == number) else { return Ok(1) };
        let can_cover_others = consumer.options.acknowledgment() == Acknowledgment::All
            && (consumer.keeps_removed || record::has_before(&self.log_view(), sequence));
        let mut examined = 1;
        if can_cover_others {
            examined = usize::try_from(consumer.pending).unwrap_or(usize::MAX).max(1);
            self.forget_removed(&mut consumer)?;
        } else {
            let receipt = Receipt { deadline: LogTime(delivered.deadline_ms), sequence, deliveries: 0 };
            self.delete_pending(&mut consumer, &receipt)?;
            self.count(&mut consumer, End::Expired, 1);
        }
        self.save(consumer)?;
        Ok(examined)
    }

    /// The first pending message from `first` to `last`: its sequence number, and the number of its consumer.
    fn first_delivered(&self, first: u64, last: u64) -> Outcome<Option<(u64, u64, Delivered)>> {
        let found = self.view().scan_from(Record::Delivered, &first.to_be_bytes()).next().transpose()?;
        let Some((subkey, stored)) = found else { return Ok(None) };
        let numbers = subkey.split_first_chunk::<8>().and_then(|(sequence, consumer)| {
            Some((u64::from_be_bytes(*sequence), keys::subkey_number(consumer)?))
        });
        let (sequence, consumer) = numbers.ok_or_else(|| Failure::unreadable("pending message"))?;
        if sequence > last {
            return Ok(None);
        }
        Ok(Some((sequence, consumer, decode(stored, "pending message")?)))
    }
}

/// Lets the end of the transition continue when the timer has fired.
pub(super) fn timer_fired(transition: &mut Transition<'_, '_>, fired: Timer) {
    if transition.header.cleanup.map(StoredTimer::timer) == Some(fired) {
        (transition.header.cleanup, transition.needs_cleanup) = (None, true);
    }
}
