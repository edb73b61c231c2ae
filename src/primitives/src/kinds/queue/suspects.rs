//! How a queue [blames](crate::features::blame) a crash.
//!
//! A suspect is a ready message whose order is [`SUSPECTS`] greater than that of a message pushed at the time of its timeout. So the
//! suspects of each priority are one range at its end, which a delivery can skip, and their orders still tell their turn.
//! [`Blame::turn`] can name an earlier one.
//!
//! Record in the contents: [`TRIALS`].

use bytes::Bytes;
use synod_types::PastFeature;

use super::ids;
use super::record::{self, Header, MIDDLE, Stored, TRIALS};
use super::transition::{RECEIPTS_MAX, Transition};
use crate::engine::context::{Context, Outcome, decode};
use crate::engine::quota;
use crate::features::blame::{self, Admission, Blame, COMPANIONS_MAX, TURN_MAX, Trials};
use crate::features::waiting::Waiter;
use crate::records::keys::Record;

const SUSPECTS: u64 = 1 << 62;

/// The smallest order of a suspect.
pub(super) const FIRST_SUSPECT: u64 = MIDDLE + SUSPECTS;

/// The tags are persisted: they and their meaning never change.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Separation {
    /// Number of suspects that are ready.
    #[prost(uint64, tag = "1")]
    pub(super) suspects: u64,
    #[prost(bool, tag = "2")]
    has_trials: bool,
    /// Smaller receipts were valid at the last shared timeout. The last message of a crashed worker has no companion left, so this
    /// shows that its timeout is shared, too.
    #[prost(uint64, tag = "3")]
    shared_before: u64,
    /// Smaller receipts were issued before a restore.
    #[prost(uint64, tag = "4")]
    restored_before: u64,
}

/// Some fields of [`Stored`], for a search that must not decode the headers of many messages.
#[derive(Clone, PartialEq, prost::Message)]
struct Held {
    #[prost(uint64, tag = "5")]
    visibility_ms: u64,
    #[prost(uint64, tag = "12")]
    pushed_ms: u64,
    #[prost(sint64, tag = "13")]
    changed_after_ms: i64,
    #[prost(bytes = "bytes", tag = "15")]
    worker: Bytes,
}

/// Lets the timeouts of all running messages not count.
pub(crate) fn excuse_running(context: &mut Context<'_>) -> Outcome<()> {
    if context.environment.replays_before(PastFeature::RestoredDeliveries) {
        return Ok(());
    }
    let mut transition = Transition::start(context)?;
    if transition.header.received == 0 {
        return Ok(());
    }
    transition.excuse_running();
    transition.header.write(transition.context)
}

impl Header {
    /// Whether a delivery depends on the worker.
    #[inline]
    pub(super) fn has_suspects(&self) -> bool {
        self.separation.as_ref().is_some_and(|it| it.suspects > 0 || it.has_trials)
    }

    /// Follows a message that becomes ready, or is no longer ready.
    #[inline]
    pub(super) fn count_suspect(&mut self, message: &Stored, change: i64) {
        if message.order() >= FIRST_SUSPECT {
            let separation = self.separation.get_or_insert_default();
            separation.suspects = separation.suspects.saturating_add_signed(change);
        }
    }
}

impl Transition<'_, '_> {
    /// A number above all receipts so far, and below those of later commands.
    fn receipts_end(&self) -> u64 {
        self.context.environment.index.get().wrapping_add(1).wrapping_mul(RECEIPTS_MAX)
    }

    pub(super) fn excuse_running(&mut self) {
        if !self.context.environment.replays_before(PastFeature::RestoredDeliveries) {
            self.header.separation.get_or_insert_default().restored_before = self.receipts_end();
        }
    }

    pub(super) fn is_restored(&self, receipt: u64) -> bool {
        self.header.separation.is_some_and(|it| receipt < it.restored_before)
    }

    /// Blames the timeout of a message that is no longer hidden.
    pub(super) fn judge(&mut self, mut message: Stored, receipt: u64) -> Outcome<Stored> {
        if self.context.environment.replays_before(PastFeature::CrashBlame) {
            return Ok(message);
        }
        let ran_alone = message.blame.is_some_and(Blame::runs_alone);
        let has_companion = self.busy_ms(&message.worker, COMPANIONS_MAX)?.is_some();
        let had_companion = self.header.separation.is_some_and(|it| receipt < it.shared_before);
        if has_companion {
            let before = self.context.environment.index.get().wrapping_mul(RECEIPTS_MAX);
            self.header.separation.get_or_insert_default().shared_before = before;
        }
        let max_deliveries = self.max_deliveries(&message, message.max_deliveries)?;
        let is_shared = !ran_alone && (has_companion || had_companion);
        message.blame = Blame::after_timeout(message.blame, is_shared, message.counted(), max_deliveries);
        if message.blame.is_some_and(Blame::is_suspect) { self.set_aside(message) } else { Ok(message) }
    }

    /// Lets a suspect wait for up to [`TURN_MAX`] other messages, or for none if it has a TTL.
    fn set_aside(&mut self, suspect: Stored) -> Outcome<Stored> {
        let mut message = self.move_to_end(suspect)?;
        let turn = if message.deadline_ms.is_some() {
            Some(0)
        } else {
            let front = record::place(u8::try_from(message.priority).unwrap_or(u8::MAX), 0);
            self.ready_from(&front)?.map(|first| first.order().saturating_add(TURN_MAX))
        };
        if let Some(blame) = &mut message.blame {
            blame.turn = turn;
        }
        Ok(message)
    }

    /// Gives a message that is not stored a place behind all others. It keeps its place if there is no space to store its ID.
    pub(super) fn move_to_end(&mut self, mut message: Stored) -> Outcome<Stored> {
        if let Some(blame) = &mut message.blame {
            blame.turn = None;
        }
        if !quota::has_reserve(&self.view()) {
            return Ok(message);
        }
        let range = if message.blame.is_some_and(Blame::is_suspect) { SUSPECTS } else { 0 };
        let (id, order) = (ids::of(&message, self.header.contents), self.header.next_order(false) + range);
        let message = Stored { id, ..message }.with_order(&self.context.environment, order);
        self.bind_id(&message, 0)?;
        Ok(message)
    }

    /// The age of the oldest delivery that a worker has. It is the maximum if the search ends early.
    fn busy_ms(&self, worker: &str, examined_max: usize) -> Outcome<Option<u64>> {
        for (examined, pair) in self.view().scan(Record::Holder).enumerate() {
            if examined == examined_max || self.context.is_exhausted() {
                return Ok(Some(u64::MAX));
            }
            let held: Held = decode(pair?.1, "message")?;
            if held.visibility_ms > 0 && held.worker == worker.as_bytes() {
                let since_ms = held.pushed_ms.wrapping_add_signed(held.changed_after_ms);
                return Ok(Some(self.context.environment.wall_ms().saturating_sub(since_ms)));
            }
        }
        Ok(None)
    }

    /// The next message for a request, while the queue [has suspects](Header::has_suspects).
    pub(super) fn next_separated(&mut self, request: &Waiter) -> Outcome<Option<Stored>> {
        let (trials, worker) = (self.trials()?, self.if_space(&request.worker));
        if trials.isolates(&worker) {
            return Ok(None);
        }
        let (mut from, mut can_try) = (Some([0; 9]), trials.has_room_for(&worker));
        while let Some(first) = from.map(|from| self.ready_from(&from)).transpose()?.flatten() {
            let priority = u8::try_from(first.priority).unwrap_or(u8::MAX);
            let suspect = self.ready_from(&record::place(priority, FIRST_SUSPECT))?.filter(|suspect| {
                can_try && suspect.priority == first.priority && suspect.order() >= FIRST_SUSPECT
            });
            let has_turn = |it: &Stored| {
                it.order() - SUSPECTS < first.order()
                    || it.blame.and_then(|blame| blame.turn).is_some_and(|turn| turn <= first.order())
            };
            // From the end, the suspects come first.
            if let Some(suspect) = suspect.filter(|it| request.back || has_turn(it)) {
                match self.admission(&suspect, &worker, request.visibility_ms)? {
                    Admission::Suspect => return Ok(Some(suspect)),
                    Admission::Nothing => return Ok(None),
                    Admission::Others => can_try = false,
                }
            }
            if first.order() < FIRST_SUSPECT {
                return if request.back { self.last_unsuspected() } else { Ok(Some(first)) };
            }
            from = priority.checked_sub(1).map(|lower| record::place(lower, 0));
        }
        Ok(None)
    }

    fn last_unsuspected(&self) -> Outcome<Option<Stored>> {
        let mut before = [u8::MAX; 9];
        while let Some((_, stored)) = self.view().last_before(Record::Item, &before)? {
            let message: Stored = decode(stored, "message")?;
            if message.order() < FIRST_SUSPECT {
                return Ok(Some(message));
            }
            before = record::place(u8::try_from(message.priority).unwrap_or(u8::MAX), FIRST_SUSPECT);
        }
        Ok(None)
    }

    fn ready_from(&self, place: &[u8]) -> Outcome<Option<Stored>> {
        self.view().item_from(place)?.map(|(_, stored)| decode(stored, "message")).transpose()
    }

    fn admission(&self, suspect: &Stored, worker: &str, visibility_ms: u64) -> Outcome<Admission> {
        if !suspect.blame.is_some_and(|blame| blame.isolates(worker)) {
            return Ok(Admission::Suspect);
        }
        let waited_ms = self.context.environment.wall_ms().saturating_sub(suspect.since_ms().unwrap_or(0));
        Ok(blame::admit_alone(self.busy_ms(worker, usize::MAX)?, visibility_ms, waited_ms))
    }

    fn trials(&self) -> Outcome<Trials> {
        Ok(self.view().read(TRIALS, b"", "trials")?.unwrap_or_default())
    }

    /// Records the delivery of a message, if it is a suspect.
    #[inline]
    pub(super) fn begin_trial(&mut self, message: &Stored, receipt: u64) -> Outcome<()> {
        match message.blame {
            Some(blame) if message.order() >= FIRST_SUSPECT => {
                self.change_trials(|trials| trials.begin(&message.worker, receipt, blame))
            }
            _ => Ok(()),
        }
    }

    /// Records the end of a delivery.
    #[inline]
    pub(super) fn end_trial(&mut self, message: &Stored, receipt: u64) -> Outcome<()> {
        if message.order() >= FIRST_SUSPECT {
            self.change_trials(|trials| trials.end(receipt))
        } else {
            Ok(())
        }
    }

    fn change_trials(&mut self, change: impl FnOnce(&mut Trials)) -> Outcome<()> {
        let mut trials = self.trials()?;
        change(&mut trials);
        self.header.separation.get_or_insert_default().has_trials = !trials.is_empty();
        if trials.is_empty() {
            Ok(self.contents().delete(TRIALS, b"")?)
        } else {
            Ok(self.contents().write(TRIALS, b"", &trials)?)
        }
    }
}
