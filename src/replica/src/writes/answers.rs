//! Writes that were applied, but cannot be answered yet: they continue in later entries, or their payloads must be read.

use std::collections::{BTreeMap, VecDeque};

use synod_primitives::References;
use synod_storage::Piece;
use synod_types::{Index, Monotonic};

use crate::machine::Outcome;
use crate::repair::PIECES_BYTES_MAX;
use crate::writes::proposals::Waiter;

/// How many attempts of one request wait for its end. A client that repeats it no longer waits for the earlier ones.
const ATTEMPTS_MAX: usize = 8;

/// A result without its payloads.
#[derive(Debug)]
pub(crate) struct Unread {
    pub(crate) waiter: Waiter,
    pub(crate) outcome: Outcome,
    pub(crate) references: References,
    /// When it was applied.
    pub(crate) since: Monotonic,
}

#[derive(Debug, Default)]
pub(crate) struct Answers {
    /// The requests that wait for the end of a command, by the index at which it began.
    in_progress: BTreeMap<Index, VecDeque<Waiter>>,
    /// The results whose payloads must be read, are being read, and could not be read.
    pub(crate) queued: VecDeque<Unread>,
    pub(crate) reading: Vec<Unread>,
    pub(crate) failed: Vec<Unread>,
}

impl Answers {
    /// The number of requests that wait.
    pub(crate) fn len(&self) -> usize {
        self.queued.len()
            + self.reading.len()
            + self.failed.len()
            + self.in_progress.values().map(VecDeque::len).sum::<usize>()
    }

    /// Adds an attempt that waits for the end of a command. Returns an earlier one if there are too many.
    pub(crate) fn await_end(&mut self, index: Index, waiter: Waiter) -> Option<Waiter> {
        let attempts = self.in_progress.entry(index).or_default();
        attempts.push_back(waiter);
        (attempts.len() > ATTEMPTS_MAX).then(|| attempts.pop_front())?
    }

    /// Takes the attempts that wait for the end of a command.
    pub(crate) fn ended(&mut self, index: Index) -> VecDeque<Waiter> {
        self.in_progress.remove(&index).unwrap_or_default()
    }

    /// Takes the attempts that wait for the end of any command.
    pub(crate) fn take_in_progress(&mut self) -> impl Iterator<Item = Waiter> + use<> {
        std::mem::take(&mut self.in_progress).into_values().flatten()
    }

    /// The payloads that wait.
    pub(crate) fn pieces(&self) -> impl Iterator<Item = &Piece> {
        self.queued
            .iter()
            .chain(&self.reading)
            .chain(&self.failed)
            .flat_map(|unread| unread.references.pieces())
    }

    /// The payloads of the next results, unless others are being read.
    pub(crate) fn begin_reading(&mut self) -> Option<Vec<Piece>> {
        if self.queued.is_empty() || !self.reading.is_empty() {
            return None;
        }
        let mut bytes = 0;
        while let Some(unread) = self.queued.pop_front_if(|_| bytes < PIECES_BYTES_MAX) {
            bytes += unread.references.bytes();
            self.reading.push(unread);
        }
        Some(self.reading.iter().flat_map(|unread| unread.references.pieces()).cloned().collect())
    }
}
