//! Message IDs, which prevent that a message is published twice. They are forgotten after the duplicate window.
//!
//! Records in the contents: `Request`, the message of an ID; `Change`, the ID by sequence number.

use synod_types::LogTime;

use super::limits::or;
use super::record::Known;
use super::transition::Transition;
use crate::engine::context::{Failure, Outcome};
use crate::engine::timers::StoredTimer;
use crate::records::keys::{self, Record, Timer};

/// Default duplicate window.
const WINDOW_MS: u64 = 120_000;

/// How many IDs one step forgets. All replicas must use the same number.
const AT_ONCE: usize = 100;

/// Minimum time between steps, unless more IDs are due.
const PAUSE_MS: u64 = 100;

/// The subkey of the timer that forgets IDs.
pub(super) const FORGETTING: &[u8] = b"f";

const FORMAT: u8 = 1;

impl Transition<'_, '_> {
    fn known(&self, message_id: &[u8]) -> Outcome<Option<Known>> {
        self.view().read(Record::Request, message_id, "message ID")
    }

    /// The end of the duplicate window of an ID.
    fn end(&self, known: Known) -> LogTime {
        LogTime(known.time_ms).plus_ms(or(self.options.duplicate_window_ms, WINDOW_MS))
    }

    /// The sequence number of an earlier message with the same ID.
    pub(super) fn duplicate_of(&self, message_id: &str) -> Outcome<Option<u64>> {
        if message_id.is_empty() {
            return Ok(None);
        }
        let known = self.known(message_id.as_bytes())?;
        let known = known.filter(|known| self.end(*known) > self.context.now());
        Ok(known.map(|known| known.sequence))
    }

    /// Remembers the ID of a new message.
    pub(super) fn remember(&mut self, message_id: &str, sequence: u64) -> Outcome<()> {
        if message_id.is_empty() {
            return Ok(());
        }
        let known = Known { sequence, time_ms: self.context.now().get() };
        let mut contents = self.contents();
        contents.write(Record::Request, message_id.as_bytes(), &known)?;
        let value = [&[FORMAT], message_id.as_bytes()].concat();
        contents.put(Record::Change, &sequence.to_be_bytes(), &value)?;
        if self.header.forgetting.is_none() {
            self.header.forgetting = Some(self.context.set_timer(self.end(known), FORGETTING)?.into());
        }
        Ok(())
    }

    /// Forgets the next IDs whose duplicate window has ended, and sets the timer for the others.
    fn forget_ids(&mut self) -> Outcome<()> {
        let now = self.context.now();
        let first = self.view().scan(Record::Change).take(AT_ONCE).collect::<Result<Vec<_>, _>>()?;
        let mut next = (first.len() == AT_ONCE).then_some(now);
        for (subkey, stored) in first {
            let Some((&FORMAT, message_id)) = stored.split_first() else {
                return Err(Failure::unreadable("message ID"));
            };
            // A later message can have the same ID.
            let known = self.known(message_id)?;
            if let Some(known) = known.filter(|known| keys::subkey_number(&subkey) == Some(known.sequence)) {
                let end = self.end(known);
                if end > now {
                    next = Some(end.max(now.plus_ms(PAUSE_MS)));
                    break;
                }
                self.contents().delete(Record::Request, message_id)?;
            }
            self.contents().delete(Record::Change, &subkey)?;
        }
        self.header.forgetting = match next {
            Some(next) => Some(self.context.set_timer(next, FORGETTING)?.into()),
            None => None,
        };
        Ok(())
    }
}

/// Continues to forget IDs when the timer has fired.
pub(super) fn timer_fired(transition: &mut Transition<'_, '_>, fired: Timer) -> Outcome<()> {
    if transition.header.forgetting.map(StoredTimer::timer) != Some(fired) {
        return Ok(());
    }
    transition.forget_ids()
}
