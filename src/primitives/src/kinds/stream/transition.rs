//! State transitions of a stream: messages are added and removed.

use synod_proto::stream::v1::{Message, Options, Retention};

use super::envelope::{self, Envelope};
use super::interest::Interests;
use super::losses::Reader;
use super::record::{self, Consumer, Header, OfSubject, Stored, of_subject};
use crate::engine::context::{Context, Outcome, View};
use crate::engine::meter::Meter;
use crate::features::outcomes::{self, End};
use crate::records::keys::Record;

/// How much one command delivers to waiting requests: the size of the messages, and [`REQUEST_COST`] for each request. Timers
/// deliver the rest.
const BUDGET: usize = 1 << 20;
pub(super) const REQUEST_COST: usize = 1_024;

/// A state transition in progress. Always end it with [`Transition::finish`].
pub(super) struct Transition<'c, 'a> {
    pub(super) context: &'c mut Context<'a>,
    pub(super) header: Header,
    stored: Header,
    pub(super) options: Options,
    /// What this command can still deliver to waiting requests.
    pub(super) budget: usize,
    /// The consumers, if they were needed.
    pub(super) interests: Option<Interests>,
    /// The consumers, if a limit has removed a message that might be unread.
    pub(super) readers: Option<Vec<Reader>>,
    /// Whether pending messages must be forgotten at the end.
    pub(super) needs_cleanup: bool,
    /// The number of a consumer whose waiting requests can get nothing now, because of its suspects.
    pub(super) stalled: Option<u64>,
}

/// The options of the stream.
pub(super) fn options(view: &View<'_>) -> Outcome<Options> {
    Ok(view.read(Record::Item, b"", "options of a stream")?.unwrap_or_default())
}

impl<'c, 'a> Transition<'c, 'a> {
    pub(super) fn start(context: &'c mut Context<'a>) -> Outcome<Self> {
        let view = context.view();
        let (stored, options) = (Header::read(&view)?, options(&view)?);
        let mut header = stored;
        if header.contents == 0 {
            header.contents = context.environment.index.get();
        }
        Ok(Self {
            context,
            header,
            stored,
            options,
            budget: BUDGET,
            interests: None,
            readers: None,
            needs_cleanup: false,
            stalled: None,
        })
    }

    pub(super) fn finish(mut self) -> Outcome<()> {
        self.save_losses()?;
        if self.needs_cleanup {
            self.clean_up()?;
        }
        if !self.header.is_used() {
            if self.stored.contents != 0 {
                self.context.delete(Record::Header, b"")?;
            }
        } else if self.header != self.stored {
            self.context.write(Record::Header, b"", &self.header)?;
        }
        Ok(())
    }

    pub(super) const fn meter(&self) -> &'a Meter {
        self.context.environment.meter
    }

    /// Counts how deliveries or messages of a consumer have ended.
    pub(super) fn count(&self, consumer: &mut Consumer, end: End, added: u64) {
        outcomes::count(&self.context.environment, &mut consumer.outcomes, end, added);
    }

    /// Whether this command can deliver more to waiting requests.
    pub(super) fn can_serve(&self) -> bool {
        self.budget > 0 && !self.context.is_exhausted()
    }

    /// Write access to the consumers.
    pub(super) fn contents(&mut self) -> Context<'_> {
        self.context.within(self.header.contents)
    }

    /// Read access to the consumers.
    pub(super) fn view(&self) -> View<'_> {
        self.context.view().within(self.header.contents)
    }

    /// Write access to the messages.
    pub(super) fn log(&mut self) -> Context<'_> {
        self.context.within(self.header.log())
    }

    /// Read access to the messages.
    pub(super) fn log_view(&self) -> View<'_> {
        self.context.view().within(self.header.log())
    }

    /// Adds a message at the end, and returns its sequence number. If nothing needs the message, only its number is used.
    pub(super) fn append(&mut self, message: Message) -> Outcome<u64> {
        self.header.last_sequence += 1;
        let sequence = self.header.last_sequence;
        if self.options.retention() == Retention::Interest
            && !self.might_be_needed(&message.subject, sequence, 0)?
        {
            return Ok(sequence);
        }
        let count = record::last_of(&self.log_view(), &message.subject)?.map_or(0, |(_, count)| count) + 1;
        self.header.subjects += u64::from(count == 1);
        self.header.messages += 1;
        self.header.bytes += record::size(&message) as u64;
        let table = record::newest_table(&self.log_view());
        let mut log = self.log();
        let mut log = log.in_table(table);
        log.write(Record::Subject, &of_subject(&message.subject, sequence), &OfSubject { count })?;
        let subkey = envelope::subkey(&log.view(), sequence, &message);
        let stored = Stored::new(message, log.now());
        log.write(Record::Item, &subkey, &stored)?;
        Ok(sequence)
    }

    /// Removes a message. Returns whether there was one. Consumers forget it at the end of the transition.
    pub(super) fn remove(&mut self, sequence: u64) -> Outcome<bool> {
        let found = envelope::get(&self.log_view(), sequence)?;
        self.remove_found(found)
    }

    /// As [`Transition::remove`], after the search.
    pub(super) fn remove_found(&mut self, found: Option<Envelope>) -> Outcome<bool> {
        let Some(message) = found else { return Ok(false) };
        let (view, sequence) = (self.log_view(), message.sequence);
        let (last, table) = (record::last_of(&view, &message.subject)?, record::table_of(&view, sequence));
        self.header.messages = self.header.messages.saturating_sub(1);
        self.header.bytes = self.header.bytes.saturating_sub(message.size as u64);
        let mut log = self.log();
        log.in_table(table).delete(Record::Item, &message.subkey)?;
        log.in_table(table).delete(Record::Subject, &of_subject(&message.subject, sequence))?;
        // The last message of the subject knows how many there are.
        let count = last.map_or(0, |(_, count)| count.saturating_sub(1));
        let last = match last {
            Some((last, _)) if last == sequence => {
                record::last_of(&log.view(), &message.subject)?.map(|(last, _)| last)
            }
            last => last.map(|(last, _)| last),
        };
        match last {
            Some(last) => {
                let (table, subkey) =
                    (record::table_of(&log.view(), last), of_subject(&message.subject, last));
                log.in_table(table).write(Record::Subject, &subkey, &OfSubject { count })?;
            }
            None => self.header.subjects = self.header.subjects.saturating_sub(1),
        }
        self.forget_interests(sequence)?;
        self.note_removal(sequence, sequence)?;
        Ok(true)
    }

    /// Removes all messages at once, however many there are. Returns their number.
    pub(super) fn remove_all(&mut self) -> Outcome<u64> {
        let (removed, index) = (self.header.messages, self.context.environment.index.get());
        if removed == 0 {
            return Ok(0);
        }
        if self.header.log == 0 {
            let mut contents = self.contents();
            for record in [Record::Item, Record::Subject, Record::Interest] {
                contents.discard(record, b"")?;
            }
        } else {
            self.context.discard_contents(self.header.log)?;
        }
        self.context.discard_payloads(self.header.log())?;
        self.header = Header { log: index, messages: 0, bytes: 0, subjects: 0, unchecked: 0, ..self.header };
        self.note_removal(0, self.header.last_sequence)?;
        Ok(removed)
    }
}
