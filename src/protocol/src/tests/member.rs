//! A simulated member with its disk and its clock.

use std::collections::VecDeque;

use synod_types::{LogIndex, Monotonic};

use super::MS;
use crate::{Entry, Persist, Protocol, SnapshotMetadata, Start};

pub(crate) struct Member {
    /// `None` while the member is stopped or has no data.
    pub(crate) protocol: Option<Box<dyn Protocol>>,
    pub(super) starts: u64,
    /// Whether it never starts again.
    pub(super) is_deleted: bool,
    pub(crate) disk: Start,
    /// Writes in progress, and when they are durable.
    pub(super) writes: VecDeque<(u64, Persist)>,
    /// The duration of a write.
    pub(crate) sync: u64,
    /// Nanoseconds on its clock per simulated microsecond.
    pub(super) rate: u64,
    /// When the next timer fires or the next write is durable.
    pub(super) due: u64,
    pub(crate) applied: SnapshotMetadata,
    /// The context of each open read, and the entry that it must see.
    pub(crate) reads: Vec<(u64, LogIndex)>,
}

impl Member {
    /// A member without data.
    pub(super) fn new() -> Self {
        Self {
            protocol: None,
            starts: 0,
            is_deleted: false,
            disk: Start::default(),
            writes: VecDeque::new(),
            sync: MS,
            rate: 1_000,
            due: u64::MAX,
            applied: SnapshotMetadata::default(),
            reads: Vec::new(),
        }
    }

    pub(super) const fn clock(&self, now: u64) -> Monotonic {
        Monotonic::from_nanos(now * self.rate)
    }

    pub(super) fn has_data(&self) -> bool {
        self.disk.snapshot.index > LogIndex(0)
    }

    pub(super) fn has_stored(&self, entry: &Entry) -> bool {
        self.disk.snapshot.index >= entry.index
            || self.disk.entries.iter().rev().any(|stored| stored == entry)
    }

    /// Takes a snapshot after the last applied entry, and keeps no entry before it.
    pub(super) fn save_snapshot(&mut self) {
        let is_installing = self.writes.iter().any(|(_, persist)| persist.snapshot.is_some());
        let Some(protocol) = self.protocol.as_mut().filter(|_| !is_installing) else { return };
        protocol.snapshot_saved(self.applied.clone(), self.applied.index.next());
        self.disk.entries.retain(|entry| entry.index > self.applied.index);
        self.disk.snapshot = self.applied.clone();
    }
}

/// Completes a write.
pub(super) fn store(disk: &mut Start, persist: Persist) {
    if let Some(snapshot) = persist.snapshot {
        disk.entries.clear();
        disk.snapshot = snapshot;
    }
    for entry in persist.entries {
        while disk.entries.pop_if(|stored| stored.index >= entry.index).is_some() {}
        disk.entries.push(entry);
    }
    disk.hard_state = persist.hard_state.unwrap_or(disk.hard_state);
}
