//! What follows from the chosen entries: the members, the repeated submissions, and the trimmed slots.
//!
//! A trim is an entry, so that all participants forget the same submissions at the same slot.

use std::collections::BTreeMap;
use std::io;

use super::config::Members;
use super::entry::{Entry, EntryId};
use crate::Successor;
use crate::message::decode;

/// Members, and the slot from which they choose.
#[derive(Clone)]
pub(super) struct Epoch {
    pub(super) start: Successor,
    pub(super) members: Members,
}

/// Replaces the entries before a slot. The field numbers are PERSISTED.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Checkpoint {
    #[prost(uint64, tag = "1")]
    pub(super) first: u64,
    /// The slot after each trimmed reconfiguration.
    #[prost(uint64, repeated, tag = "2")]
    starts: Vec<u64>,
    /// The entry of the last one.
    #[prost(bytes = "vec", tag = "3")]
    reconfiguration: Vec<u8>,
    #[prost(message, repeated, tag = "4")]
    submissions: Vec<Occurrences>,
}

/// The slots of a submission. The field numbers are PERSISTED.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
struct Occurrences {
    #[prost(message, required, tag = "1")]
    id: EntryId,
    #[prost(uint64, tag = "2")]
    first: u64,
    /// While this slot is left, the submission must be known. Otherwise a replay would take the repetition for a new value.
    #[prost(uint64, tag = "3")]
    last: u64,
}

pub(super) struct History {
    /// Earlier slots are trimmed.
    pub(super) first: u64,
    /// All earlier slots are applied.
    pub(super) end: u64,
    /// That of the slot `end`.
    pub(super) epoch: Epoch,
    /// The entry of each reconfiguration, by the slot after it. Empty if a checkpoint has dropped it.
    starts: BTreeMap<u64, Vec<u8>>,
    /// The first and the last slot of each submission.
    slots: BTreeMap<EntryId, (u64, u64)>,
}

impl History {
    /// Starts at a checkpoint. The members apply if it has no reconfiguration.
    pub(super) fn new(checkpoint: Checkpoint, initial: Members) -> io::Result<Self> {
        let Checkpoint { first, starts, reconfiguration, submissions } = checkpoint;
        let members = decode::<Entry>(&reconfiguration)?.members.unwrap_or(initial);
        let start =
            Successor { first_slot: starts.last().copied().unwrap_or(0), description: reconfiguration };
        let mut starts: BTreeMap<u64, Vec<u8>> = starts.into_iter().map(|slot| (slot, Vec::new())).collect();
        if let Some(last) = starts.get_mut(&start.first_slot) {
            last.clone_from(&start.description);
        }
        let slots = submissions.into_iter().map(|it| (it.id, (it.first, it.last))).collect();
        Ok(Self { first, end: first, epoch: Epoch { start, members }, starts, slots })
    }

    pub(super) fn checkpoint(&self) -> Checkpoint {
        let starts = || self.starts.range(..=self.first);
        let submissions = self.slots.iter().map(|(&id, &(first, last))| Occurrences { id, first, last });
        Checkpoint {
            first: self.first,
            starts: starts().map(|(slot, _)| *slot).collect(),
            reconfiguration: starts().next_back().map(|(_, data)| data.clone()).unwrap_or_default(),
            submissions: submissions.filter(|it| it.first < self.first).collect(),
        }
    }

    pub(super) fn apply(&mut self, entry: Entry, data: &[u8]) {
        let slot = self.end;
        self.end += 1;
        if let Some(members) = entry.members {
            self.starts.insert(self.end, data.to_vec());
            let start = Successor { first_slot: self.end, description: data.to_vec() };
            self.epoch = Epoch { start, members };
        } else if let Some(trim) = entry.trim {
            if self.first < trim.first && trim.first <= slot {
                self.first = trim.first;
                self.slots.retain(|_, (_, last)| *last >= trim.first.saturating_sub(trim.ids_kept));
            }
        } else {
            let (_, last) = self.slots.entry(entry.id).or_insert((slot, slot));
            *last = slot.max(*last);
        }
    }

    /// The slot in which a submission counts.
    pub(super) fn slot_of(&self, id: EntryId) -> Option<u64> {
        self.slots.get(&id).map(|(first, _)| *first)
    }

    pub(super) fn any_id(&self) -> Option<EntryId> {
        self.slots.keys().next().copied()
    }

    /// The first slots of the epochs that have trimmed slots from this one on.
    pub(super) fn trimmed_epochs(&self, from: u64) -> Vec<u64> {
        let starts = || [0].into_iter().chain(self.starts.keys().copied());
        let oldest = starts().rfind(|start| *start <= from).unwrap_or(0);
        starts().filter(|start| from < self.first && (oldest..self.first).contains(start)).collect()
    }
}
