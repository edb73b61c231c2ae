//! Messages that become ready later. Those whose last delivery has failed are stored apart, so each state is one range.

use synod_proto::queue::v1::event::{DelayEnded, Event as EventKind};
use synod_types::LogTime;

use super::record::{POSTPONED, RETRYING, Stored};
use super::transition::Transition;
use crate::engine::context::Outcome;
use crate::features::failures::Cause;
use crate::records::deadlines;
use crate::records::keys::Record;

/// How long a message waits, and why.
#[derive(Clone, Copy)]
pub(super) struct Delay {
    pub(super) length_ms: u64,
    pub(super) has_failed: bool,
}

impl Delay {
    pub(super) const NONE: Self = Self { length_ms: 0, has_failed: false };
}

fn deadline_of(record: Record, message: &Stored) -> Vec<u8> {
    [[record as u8].as_slice(), &message.place()].concat()
}

/// The record and the place, if this is the subkey of the deadline of a delay.
pub(super) fn of_deadline(subkey: &[u8]) -> Option<(Record, &[u8])> {
    let (first, place) = subkey.split_first().filter(|(_, place)| place.len() == 9)?;
    [POSTPONED, RETRYING].into_iter().find(|record| *record as u8 == *first).map(|record| (record, place))
}

impl Transition<'_, '_> {
    /// Adds a message that can be delivered after a delay, which can be 0.
    pub(super) fn add(&mut self, mut message: Stored, delay: Delay) -> Outcome<()> {
        if delay.length_ms == 0 {
            return self.add_ready(message);
        }
        let until = self.context.now().plus_ms(delay.length_ms);
        if !self.has_records() {
            let receipt = self.next_receipt();
            return self.hide(message, receipt, until, 0);
        }
        // A message that can never run again leaves at the end of its TTL.
        let until = message.deadline_ms.map_or(until, |end| until.min(LogTime(end)));
        if until <= self.context.now() {
            return self.add_ready(message);
        }
        self.header.delayed += 1;
        let record = if delay.has_failed {
            self.header.retrying += 1;
            RETRYING
        } else {
            self.header.postponed += 1;
            message.worker.clear();
            POSTPONED
        };
        let timer = Some(deadlines::set(&mut self.contents(), until, &deadline_of(record, &message))?.into());
        let message = Stored { visibility_ms: 0, timer, taker: 0, is_located: false, ..message };
        Ok(self.contents().write(record, &message.place(), &message)?)
    }

    pub(super) fn remove_delayed(&mut self, message: &Stored, record: Record) -> Outcome<()> {
        self.header.delayed = self.header.delayed.saturating_sub(1);
        let part = if record == RETRYING { &mut self.header.retrying } else { &mut self.header.postponed };
        *part = part.saturating_sub(1);
        if let Some(timer) = message.timer {
            deadlines::cancel(&mut self.contents(), timer.timer(), &deadline_of(record, message))?;
        }
        Ok(self.contents().delete(record, &message.place())?)
    }

    /// Returns a message that is no longer stored as delayed.
    pub(super) fn end_delay(&mut self, mut message: Stored) -> Outcome<()> {
        self.report(1, EventKind::DelayEnded(DelayEnded {}));
        message.touch(&self.context.environment);
        self.put_back(message, Delay::NONE, Cause::LimitLowered)
    }
}
