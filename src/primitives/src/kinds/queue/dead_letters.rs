//! Dead letters: a message becomes one when its last delivery fails, or when the limit in the options falls below its deliveries.
//!
//! At the first feature level, it becomes one only when a request reaches it.

use synod_proto::primitive::v1::options::OfType as Options;
use synod_proto::queue::v1::event::{DeadLettered, Event as EventKind};
use synod_types::PastFeature;

use super::delays::Delay;
use super::record::{Header, Stored};
use super::transition::Transition;
use crate::engine::context::{Context, Outcome, decode};
use crate::features::failures::{self, Cause};
use crate::features::outcomes::End;
use crate::records::keys::Record;

/// What the subkey of the timer that applies a lower limit starts with. The place of the next ready message follows, so it is
/// longer than the place of a waiting request.
const CHECK: u8 = b'l';

/// How many ready messages one step examines. All replicas must use the same number.
const AT_ONCE: usize = 100;

impl Transition<'_, '_> {
    /// Adds a message that is no longer hidden: to the dead letters if it was delivered too often, otherwise to the queue.
    pub(super) fn put_back(&mut self, mut message: Stored, delay: Delay, cause: Cause) -> Outcome<()> {
        let requested = message.max_deliveries;
        if !self.context.environment.replays_before(PastFeature::PromptDeadLetters)
            && self.is_exhausted(&mut message, requested)?
        {
            self.add_dead(message, cause)
        } else {
            self.add(message, delay)
        }
    }

    /// Records that a delivery has failed. Without an error, the last one stays.
    pub(super) fn note_failure(&self, message: &mut Stored, cause: Cause, error: &str) {
        if self.has_records() {
            message.failure = failures::now(&self.context.environment, cause);
            if !error.is_empty() {
                message.last_error = self.if_space(error);
            }
        }
    }

    pub(super) fn add_dead(&mut self, message: Stored, cause: Cause) -> Outcome<()> {
        let failure = failures::now(&self.context.environment, cause);
        let number = self.next_receipt();
        self.count(End::Dead, 1);
        self.report(1, EventKind::DeadLettered(DeadLettered { count: 1 }));
        self.store_dead(Stored { visibility_ms: 0, timer: None, failure, taker: 0, ..message }, number)
    }

    /// Adds a dead letter without an event.
    pub(super) fn store_dead(&mut self, mut message: Stored, number: u64) -> Outcome<()> {
        self.header.dead += 1;
        message.touch(&self.context.environment);
        self.locate(&mut message, Record::Dead, number)?;
        Ok(self.contents().write(Record::Dead, &number.to_be_bytes(), &message)?)
    }

    pub(super) fn remove_dead(&mut self, message: &Stored, number: u64) -> Outcome<()> {
        self.header.dead = self.header.dead.saturating_sub(1);
        self.unlocate(message)?;
        Ok(self.contents().delete(Record::Dead, &number.to_be_bytes())?)
    }

    /// Moves the next ready messages from a place on that were delivered too often, and sets a timer for the others.
    pub(super) fn check_ready(&mut self, from: &[u8]) -> Outcome<()> {
        let (mut from, mut left) = (from.to_vec(), AT_ONCE);
        loop {
            let next = self.contents().view().scan_from(Record::Item, &from).next().transpose()?;
            let Some((place, stored)) = next else { return Ok(()) };
            let mut message: Stored = decode(stored, "message")?;
            if self.is_exhausted(&mut message, 0)? {
                self.remove_ready(&message)?;
                self.add_dead(message, Cause::LimitLowered)?;
            }
            (from, left) = ([&place[..], b"\0"].concat(), left - 1);
            if left == 0 || self.context.is_exhausted() {
                return check_later(self.context, &from);
            }
        }
    }
}

/// Starts to check the ready messages if new options allow fewer deliveries.
pub(super) fn configure(
    context: &mut Context<'_>,
    previous: Option<&Options>,
    options: &Options,
) -> Outcome<()> {
    let limit = |options: Option<&Options>| match options {
        Some(Options::Queue(options)) if options.max_deliveries > 0 => options.max_deliveries,
        _ => u32::MAX,
    };
    let is_lower = limit(Some(options)) < limit(previous)
        && !context.environment.replays_before(PastFeature::PromptDeadLetters);
    if is_lower && Header::read(&context.view())?.ready > 0 {
        check_later(context, &[0; 9])?;
    }
    Ok(())
}

fn check_later(context: &mut Context<'_>, from: &[u8]) -> Outcome<()> {
    Ok(context.set_timer(context.now(), &[&[CHECK], from].concat()).map(drop)?)
}

/// Where to continue, if this is the subkey of a timer that applies a lower limit.
pub(super) fn unchecked(subkey: &[u8]) -> Option<&[u8]> {
    subkey.strip_prefix(&[CHECK]).filter(|from| from.len() > size_of::<u64>())
}
