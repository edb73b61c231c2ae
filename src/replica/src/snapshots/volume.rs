//! What a replica knows about the space of its volume, and of those of the other members.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_storage::state::FileTables;
use synod_types::space::Space;
use synod_types::{MemberId, Monotonic, next_multiple};

use crate::machine::Machine;

/// How long writes wait for space before they fail. If the log has only outrun a snapshot, on any member or of any partition of
/// the volume, the space returns by itself. It is below the default timeout of a request, so that a client learns the cause.
const GRACE: Duration = Duration::from_secs(6);

/// The time between two segments whose space is reclaimed, and until the next search if there was none.
const RECLAIM_PAUSE: Duration = Duration::from_millis(10);
const RECLAIM_INTERVAL: Duration = Duration::from_secs(1);

/// Searches are due at multiples of the default tick, so they need no wake-up of their own.
const RECLAIM_GRID: Duration = Duration::from_millis(50);

/// The size of a snapshot that saves space, according to the counted size of the state.
pub(super) fn snapshot_bytes(machine: &Machine) -> u64 {
    let usage = machine.store().files().map(FileTables::usage).unwrap_or_default();
    machine.store().bytes().saturating_sub(usage.archived_bytes)
        + usage.recent_bytes
        + machine.bytes_beside_state()
}

#[derive(Debug, Default)]
pub(crate) struct Volume {
    /// The free space, if it is known.
    free_bytes: Option<u64>,
    pub(super) node_space: Space,
    /// The segments of the log that snapshots can remove.
    pub(super) removable_bytes: u64,
    /// While a snapshot is written: the free space at its start, and its size.
    writing: Option<(u64, u64)>,
    /// The other members whose volumes are full.
    full: BTreeSet<MemberId>,
    /// Since when this leader has had no space for writes.
    full_since: Option<Monotonic>,
    /// When to look for unused space in the files.
    next_reclaim: Monotonic,
    /// When a leader can propose the next entry that only removes unused chunks.
    pub(crate) next_chunks: Monotonic,
}

impl Volume {
    pub(super) fn new(now: Monotonic) -> Self {
        Self { next_reclaim: now, ..Self::default() }
    }

    pub(crate) const fn next_reclaim(&self) -> Monotonic {
        self.next_reclaim
    }

    /// Records a search for unused space, and whether it has moved values.
    pub(crate) fn reclaimed(&mut self, now: Monotonic, has_moved: bool) {
        self.next_reclaim = if has_moved {
            now + RECLAIM_PAUSE
        } else {
            next_multiple(now + RECLAIM_INTERVAL.saturating_sub(RECLAIM_GRID), RECLAIM_GRID)
        };
    }

    pub(crate) const fn set_free_bytes(&mut self, bytes: u64) {
        self.free_bytes = Some(bytes);
    }

    pub(crate) const fn set_node_space(&mut self, space: Space, removable_bytes: u64) {
        self.node_space = space;
        self.removable_bytes = removable_bytes;
    }

    pub(crate) fn set_full(&mut self, member: MemberId, is_full: bool) {
        if is_full {
            self.full.insert(member)
        } else {
            self.full.remove(&member)
        };
    }

    /// Records the space that this leader has for writes.
    pub(crate) fn observe(&mut self, space: Space, now: Monotonic) {
        self.full_since = (space >= Space::Full).then(|| self.full_since.unwrap_or(now));
    }

    /// Whether writes that do not fit still wait for space.
    pub(crate) fn is_in_grace(&self, now: Monotonic) -> bool {
        self.full_since.is_none_or(|since| now < since + GRACE)
    }

    /// Whether the volumes of so many other voters are full that the rest is no majority.
    pub(super) fn are_others_full(&self, machine: &Machine) -> bool {
        let voters = &machine.members().membership().voters;
        !self.full.is_empty()
            && 2 * voters.iter().filter(|voter| self.full.contains(voter)).count() >= voters.len()
    }

    pub(super) fn begin_snapshot(&mut self, bytes: u64) {
        self.writing = self.free_bytes.map(|free| (free, bytes));
    }

    pub(super) const fn end_snapshot(&mut self) {
        self.writing = None;
    }

    /// The space that the snapshot in progress has taken so far, at least. `logged_bytes` have been applied since its start, and
    /// each can also be in a file.
    pub(super) fn written_bytes(&self, logged_bytes: u64) -> u64 {
        let Some(((before, size), free)) = self.writing.zip(self.free_bytes) else { return 0 };
        before.saturating_sub(free).saturating_sub(2 * logged_bytes).min(size)
    }

    pub(super) const fn free_bytes(&self) -> Option<u64> {
        self.free_bytes
    }
}
