//! Finds a message in any state, with work that does not depend on the length of the queue.
//!
//! The [ID](super::ids) gives the place, which is the subkey of a ready or delayed message. For the others, a *locator* has the
//! subkey. The first [`UNLOCATED`] messages in `Holder` need none, which saves most deliveries two writes: receipts only rise, so
//! such a message stays among the first.

use synod_proto::primitive::v1::MessageState;
use synod_proto::queue::v1::Message;
use synod_storage::state::Blob;
use synod_types::ErrorCode;

use super::ids;
use super::record::{LOCATOR, POSTPONED, RETRYING, Stored};
use super::transition::Transition;
use crate::engine::context::{Failure, Outcome, View, decode};
use crate::records::keys::{self, Record};

/// Stored data depends on this number: a lookup must never examine fewer messages.
const UNLOCATED: usize = 256;

/// The tags are persisted: they and their meaning never change.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Locator {
    /// The subkey in `Holder` or `Dead`.
    #[prost(uint64, tag = "1")]
    number: u64,
    #[prost(bool, tag = "2")]
    is_dead: bool,
}

/// A message, and where it is stored.
pub(super) struct Found {
    record: Record,
    /// Its receipt, or its number as a dead letter.
    number: u64,
    pub(super) message: Stored,
}

impl Found {
    pub(super) fn new(record: Record, subkey: &[u8], stored: Blob) -> Outcome<Self> {
        let number = keys::subkey_number(subkey).unwrap_or_default();
        Ok(Self { record, number, message: decode(stored, "message")? })
    }

    pub(super) fn read(contents: &View<'_>, record: Record, subkey: &[u8]) -> Outcome<Option<Self>> {
        contents.get(record, subkey)?.map(|stored| Self::new(record, subkey, stored)).transpose()
    }

    pub(super) fn by_id(contents: &View<'_>, id: &str) -> Outcome<Option<Self>> {
        let Some(place) = ids::place_of(contents, id)? else { return Ok(None) };
        Ok(Self::by_place(contents, place)?.filter(|found| found.id(contents.primitive.get()) == id))
    }

    fn by_place(contents: &View<'_>, place: [u8; 9]) -> Outcome<Option<Self>> {
        for record in [Record::Item, POSTPONED, RETRYING] {
            if let Some(found) = Self::read(contents, record, &place)? {
                return Ok(Some(found));
            }
        }
        if let Some(Locator { number, is_dead }) = contents.read(LOCATOR, &place, "place of a message")? {
            return Self::read(
                contents,
                if is_dead { Record::Dead } else { Record::Holder },
                &number.to_be_bytes(),
            );
        }
        for pair in contents.scan(Record::Holder).take(UNLOCATED) {
            let (receipt, stored) = pair?;
            let found = Self::new(Record::Holder, &receipt, stored)?;
            if found.message.place() == place {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    pub(super) const fn state(&self) -> MessageState {
        match self.record {
            Record::Item => MessageState::Ready,
            Record::Dead => MessageState::Dead,
            Record::Holder if self.message.visibility_ms > 0 => MessageState::Running,
            RETRYING => MessageState::Retrying,
            _ => MessageState::Delayed,
        }
    }

    /// Empty if an earlier feature level has stored the message where no lookup finds it.
    pub(super) fn id(&self, contents: u64) -> String {
        let has_id = self.record == Record::Item || self.message.since_ms().is_some();
        if has_id { ids::of(&self.message, contents) } else { String::new() }
    }

    /// The message for a query.
    pub(super) fn show(&self, contents: &View<'_>) -> Outcome<Message> {
        let (stored, state, environment) = (&self.message, self.state(), &contents.environment);
        let left_ms = |end_ms: u64| end_ms.saturating_sub(environment.now.get());
        let mut message = stored.message(stored.value(contents)?, 0, Some(self.id(contents.primitive.get())));
        if state == MessageState::Dead {
            (message.dead_letter_id, message.failure) = (self.number, stored.failure);
        } else {
            message.ttl_left_ms = stored.deadline_ms.map(left_ms);
            message.due_in_ms =
                stored.timer.filter(|_| state != MessageState::Ready).map(|timer| left_ms(timer.deadline_ms));
        }
        let since_ms = message.failure.map(|failure| failure.time_ms).or(stored.since_ms());
        let age_ms = since_ms.map(|since_ms| environment.wall_ms().saturating_sub(since_ms));
        Ok(Message { state: state.into(), age_ms, worker: stored.worker.clone(), ..message })
    }
}

impl Transition<'_, '_> {
    /// The message with an ID, for a command that changes it. Rejects with `Conflict` while it is in [escrow](super::escrow),
    /// because the destination might have it already.
    pub(super) fn find(&self, id: &str) -> Outcome<Option<Found>> {
        super::checks::id(id)?;
        let found = Found::by_id(&self.view(), id)?;
        if found.as_ref().is_some_and(|found| found.record == Record::Holder && found.message.timer.is_none())
        {
            let message = "the message is being moved to another queue: try again in a few seconds";
            return Err(Failure::rejected(ErrorCode::Conflict, message));
        }
        Ok(found)
    }

    /// Removes a message from where it is stored.
    pub(super) fn take(&mut self, Found { record, number, message }: Found) -> Outcome<Stored> {
        match record {
            Record::Item => self.remove_ready(&message)?,
            Record::Holder => self.unhide(&message, number)?,
            Record::Dead => self.remove_dead(&message, number)?,
            _ => self.remove_delayed(&message, record)?,
        }
        Ok(message)
    }

    /// Lets lookups find a message that is about to be added to `Holder` or `Dead`.
    pub(super) fn locate(&mut self, message: &mut Stored, record: Record, number: u64) -> Outcome<()> {
        let (is_dead, hidden) = (record == Record::Dead, self.header.received + self.header.held());
        message.is_located = self.has_records() && (is_dead || hidden >= UNLOCATED as u64);
        if message.is_located {
            self.contents().write(LOCATOR, &message.place(), &Locator { number, is_dead })?;
        }
        Ok(())
    }

    pub(super) fn unlocate(&mut self, message: &Stored) -> Outcome<()> {
        if message.is_located {
            self.contents().delete(LOCATOR, &message.place())?;
        }
        Ok(())
    }
}
