//! Retention by consumption: removes the messages that no consumer needs any more.
//!
//! With the retention `Interest`, a consumer needs a message that matches its filters until it has acknowledged it: first because
//! the message is beyond its position, then because of a record `Interest`.

use std::collections::BTreeMap;

use synod_proto::stream::v1::Retention;

use super::record::Consumer;
use super::transition::Transition;
use super::{envelope, subject};
use crate::engine::context::{Outcome, decode};
use crate::records::keys::{self, Record};

/// The position and the filters of each consumer, by number.
pub(super) type Interests = BTreeMap<u64, (u64, Vec<String>)>;

/// The subkey of the record that a consumer has not acknowledged a message.
fn interest(sequence: u64, consumer: u64) -> [u8; 16] {
    ((u128::from(sequence) << 64) | u128::from(consumer)).to_be_bytes()
}

impl Transition<'_, '_> {
    /// Whether a consumer still needs a message. The consumer with the number `except` does not count.
    pub(super) fn is_needed(&mut self, subject: &str, sequence: u64, except: u64) -> Outcome<bool> {
        if self.interests.is_none() {
            let mut interests = Interests::new();
            for pair in self.view().scan(Record::Consumer) {
                let Consumer { number, next_sequence, options, .. } = decode(pair?.1, "consumer")?;
                interests.insert(number, (next_sequence, options.filters));
            }
            self.interests = Some(interests);
        }
        let Some(interests) = &self.interests else { return Ok(true) };
        let is_ahead = |(number, (next, filters)): (&u64, &(u64, Vec<String>))| {
            *number != except && *next <= sequence && subject::is_selected(self.meter(), filters, subject)
        };
        if interests.iter().any(is_ahead) {
            return Ok(true);
        }
        let view = self.log_view();
        for pair in view.scan_from(Record::Interest, &interest(sequence, 0)) {
            let (subkey, _) = pair?;
            let Some(consumer) = subkey.strip_prefix(&sequence.to_be_bytes()) else { break };
            let number = keys::subkey_number(consumer).unwrap_or_default();
            if number != except && interests.contains_key(&number) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// As [`Self::is_needed`]. If the command has no work left for that, the message stays until a timer has checked it.
    pub(super) fn might_be_needed(&mut self, subject: &str, sequence: u64, except: u64) -> Outcome<bool> {
        if !self.context.is_exhausted() {
            return self.is_needed(subject, sequence, except);
        }
        self.check_later(sequence).map(|()| true)
    }

    /// Records that a consumer has delivered a message, and waits for its acknowledgment.
    pub(super) fn retain(&mut self, consumer: &Consumer, sequence: u64) -> Outcome<()> {
        if self.options.retention() == Retention::Interest {
            self.log().put(Record::Interest, &interest(sequence, consumer.number), &[1])?;
        }
        Ok(())
    }

    /// Removes a message that a consumer no longer needs, unless others do.
    pub(super) fn release(&mut self, consumer: &Consumer, sequence: u64) -> Outcome<()> {
        match self.options.retention() {
            Retention::Limits => {}
            Retention::WorkQueue => drop(self.remove(sequence)?),
            Retention::Interest => {
                self.log().delete(Record::Interest, &interest(sequence, consumer.number))?;
                if let Some(message) = envelope::get(&self.log_view(), sequence)?
                    && !self.might_be_needed(&message.subject, sequence, consumer.number)?
                {
                    self.remove(sequence)?;
                }
            }
        }
        Ok(())
    }

    /// Removes what consumers have recorded about a message.
    pub(super) fn forget_interests(&mut self, sequence: u64) -> Outcome<()> {
        if self.options.retention() != Retention::Interest {
            return Ok(());
        }
        let mut log = self.log();
        let view = log.view();
        let of_message = view.scan_from(Record::Interest, &interest(sequence, 0));
        let subkeys = of_message.map(|pair| pair.map(|(subkey, _)| subkey));
        let subkeys = subkeys.take_while(|subkey| {
            subkey.as_ref().map_or(true, |subkey| subkey.starts_with(&sequence.to_be_bytes()))
        });
        for subkey in subkeys.collect::<Result<Vec<_>, _>>()? {
            log.delete(Record::Interest, &subkey)?;
        }
        Ok(())
    }
}
