//! Finds the message that crashes its workers, for queues and consumers.
//!
//! After a crash, all messages of the worker time out. Such a *shared* timeout proves nothing, so it never makes a dead letter. A
//! worker is known by its name, and all receivers without a name count as one.
//!
//! | stage | reached by | delivery |
//! |---|---|---|
//! | 0, 1 | at most one shared timeout | as usual |
//! | [`SEPARATE`] | a second one, or one at the last delivery | A worker gets one such *suspect* at a time, and other messages. |
//! | [`ALONE`] | another one | The worker gets nothing else, so a timeout is never shared. |
//!
//! Two exceptions keep a suspect from stopping the healthy messages. Without a maximum of deliveries, the last stage is [`SEPARATE`].
//! And receivers without a name can be a whole fleet, so they get other messages also at [`ALONE`]. A timeout at that stage still
//! counts as not shared.
//!
//! A suspect waits behind the messages that exist when it times out, up to [`TURN_MAX`]. Under a maximum the stage never falls, so a
//! message gets at most three deliveries more than that. In a partition without reserve, a queue cannot separate its messages: they
//! pass the stages together, and can die together. The delivery of a suspect is a *trial*. All replicas must use the same numbers.

#[cfg(test)]
mod tests;

use crate::features::failures;

const SEPARATE: u32 = 2;
const ALONE: u32 = 3;

/// How many trials a queue or a consumer has at once.
const TRIALS_MAX: usize = 64;

/// How many other deliveries a timeout examines. If there are more, it counts as shared.
pub(crate) const COMPANIONS_MAX: usize = 1_000;

/// Behind how many messages a suspect waits. With a whole backlog, its retention could end first.
pub(crate) const TURN_MAX: u64 = 1_000;

/// How many workers one command passes because their waiting requests can get nothing.
pub(crate) const PASSED_MAX: usize = 256;

/// The shared timeouts of a message. The tags are persisted: they and their meaning never change.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Blame {
    #[prost(uint32, tag = "1")]
    stage: u32,
    /// How many of the deliveries that count have ended in a shared timeout.
    #[prost(uint32, tag = "2")]
    pub(crate) doubtful: u32,
    /// In a queue, the order of the first message that must not be delivered before this suspect.
    #[prost(uint64, optional, tag = "3")]
    pub(crate) turn: Option<u64>,
}

impl Blame {
    pub(crate) const fn is_suspect(self) -> bool {
        self.stage >= SEPARATE
    }

    pub(crate) const fn runs_alone(self) -> bool {
        self.stage >= ALONE
    }

    /// Whether this worker gets no other message together with the suspect.
    pub(crate) const fn isolates(self, worker: &str) -> bool {
        self.runs_alone() && !worker.is_empty()
    }

    /// The blame after a timeout, with the deliveries that count and their maximum. One that is not shared confirms the earlier ones.
    pub(crate) fn after_timeout(
        before: Option<Self>,
        is_shared: bool,
        counted: u32,
        max_deliveries: u32,
    ) -> Option<Self> {
        let last_stage = if max_deliveries == 0 { SEPARATE } else { ALONE };
        if !is_shared {
            return before.map(|blame| Self { stage: blame.stage.min(last_stage), doubtful: 0, ..blame });
        }
        let Self { stage, doubtful, turn } = before.unwrap_or_default();
        let was_last = (1..=counted).contains(&max_deliveries);
        let stage = stage.saturating_add(1).clamp(if was_last { SEPARATE } else { 0 }, last_stage);
        Some(Self { stage, doubtful: doubtful.saturating_add(1), turn })
    }

    /// Lets as many doubtful deliveries stop counting as another delivery needs. Returns their number.
    pub(crate) fn excuse(&mut self, counted: u32, max_deliveries: u32) -> u32 {
        let needed = if max_deliveries == 0 { 0 } else { counted.saturating_sub(max_deliveries - 1) };
        let excused = if needed <= self.doubtful { needed } else { 0 };
        self.doubtful -= excused;
        excused
    }
}

/// A suspect that a worker has. The tags are persisted: they and their meaning never change.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Trial {
    /// A hash of the name.
    #[prost(fixed64, tag = "1")]
    worker: u64,
    /// The receipt in a queue, or the sequence number in a stream.
    #[prost(uint64, tag = "2")]
    number: u64,
    #[prost(bool, tag = "3")]
    is_alone: bool,
}

/// The trials of a queue or a consumer. The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Trials {
    #[prost(message, repeated, tag = "1")]
    running: Vec<Trial>,
}

/// What a worker gets when it is the turn of a suspect.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Admission {
    Suspect,
    /// The messages behind the suspect.
    Others,
    /// Nothing, until it has finished its messages.
    Nothing,
}

impl Trials {
    pub(crate) const fn is_empty(&self) -> bool {
        self.running.is_empty()
    }

    fn of(&self, worker: &str) -> Option<&Trial> {
        let worker = failures::request_tag(worker);
        self.running.iter().find(|trial| trial.worker == worker)
    }

    /// Whether a worker must get no message.
    pub(crate) fn isolates(&self, worker: &str) -> bool {
        self.of(worker).is_some_and(|trial| trial.is_alone)
    }

    /// Whether a worker can begin a trial, as far as the others are concerned.
    pub(crate) fn has_room_for(&self, worker: &str) -> bool {
        self.running.len() < TRIALS_MAX && self.of(worker).is_none()
    }

    pub(crate) fn begin(&mut self, worker: &str, number: u64, blame: Blame) {
        self.running.push(Trial {
            worker: failures::request_tag(worker),
            number,
            is_alone: blame.isolates(worker),
        });
    }

    pub(crate) fn end(&mut self, number: u64) {
        self.running.retain(|trial| trial.number != number);
    }
}

/// Decides about a suspect that runs alone. `busy_ms` is the age of the oldest delivery that the worker has.
///
/// A long job must not keep its worker idle, so the worker then continues with other messages. The limit grows with the wait of the
/// suspect, which therefore gets its turn even if all jobs are long.
pub(crate) fn admit_alone(busy_ms: Option<u64>, timeout_ms: u64, waited_ms: u64) -> Admission {
    match busy_ms {
        None => Admission::Suspect,
        Some(busy_ms) if busy_ms <= timeout_ms.max(waited_ms / 4) => Admission::Nothing,
        Some(_) => Admission::Others,
    }
}
