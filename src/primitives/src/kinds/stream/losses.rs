//! Counts the messages that a limit removes before a consumer has delivered them. `cleanup.rs` counts the pending ones.
//!
//! A full stream removes a message with each new one. It reads its consumers only if one of them might be behind that message.

use synod_types::Feature;

use super::envelope::{self, Envelope};
use super::record::{self, Consumer};
use super::subject;
use super::transition::Transition;
use crate::engine::context::{Outcome, decode};
use crate::features::outcomes::End;
use crate::records::keys::Record;

/// A consumer as it was before the transition delivered anything, and the messages that it has lost since.
pub(super) struct Reader {
    consumer: Consumer,
    lost: u64,
}

impl Transition<'_, '_> {
    /// Whether the removal of a message needs the work to count it.
    pub(super) fn might_be_unread(&self, sequence: u64) -> bool {
        self.context.environment.has(Feature::UnreadMessages)
            && self.header.consumers > 0
            && sequence >= self.header.passed
    }

    /// Removes a message because of a limit.
    pub(super) fn discard(&mut self, sequence: u64) -> Outcome<()> {
        let found = envelope::get(&self.log_view(), sequence)?;
        self.discard_found(found)
    }

    /// As [`Transition::discard`], after the search.
    pub(super) fn discard_found(&mut self, found: Option<Envelope>) -> Outcome<()> {
        if let Some(message) = found.as_ref().filter(|message| self.might_be_unread(message.sequence)) {
            let mut readers = self.readers.take().map_or_else(|| self.read_consumers(), Ok)?;
            for Reader { consumer, lost } in &mut readers {
                *lost += u64::from(self.would_deliver(consumer, message)?);
            }
            self.readers = Some(readers);
        }
        self.remove_found(found).map(drop)
    }

    fn read_consumers(&mut self) -> Outcome<Vec<Reader>> {
        let mut readers = Vec::new();
        for pair in self.view().scan(Record::Consumer) {
            readers.push(Reader { consumer: decode(pair?.1, "consumer")?, lost: 0 });
        }
        self.header.passed = readers.iter().map(|it| it.consumer.next_sequence).min().unwrap_or_default();
        Ok(readers)
    }

    fn would_deliver(&self, consumer: &Consumer, message: &Envelope) -> Outcome<bool> {
        let Envelope { sequence, ref subject, .. } = *message;
        if sequence < consumer.next_sequence
            || !subject::is_selected(self.meter(), &consumer.options.filters, subject)
        {
            return Ok(false);
        }
        let is_replaced = sequence <= consumer.only_last_until
            && record::next_of(&self.log_view(), subject, sequence + 1)?
                .is_some_and(|later| later <= consumer.only_last_until);
        Ok(!is_replaced)
    }

    /// Adds the losses to the counts of the consumers, which must be saved.
    pub(super) fn save_losses(&mut self) -> Outcome<()> {
        for Reader { consumer, lost } in self.readers.take().into_iter().flatten().filter(|it| it.lost > 0) {
            if let Some(mut current) = self.find_consumer(&consumer.name)? {
                self.count(&mut current, End::Expired, lost);
                self.contents().write(Record::Consumer, current.name.as_bytes(), &current)?;
            }
        }
        Ok(())
    }
}
