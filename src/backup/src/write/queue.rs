//! The applied entries that are not known to be stored. Every replica has them, so that a new leader can continue.

use std::collections::VecDeque;

use bytes::Bytes;
use synod_protocol::SnapshotMetadata;
use synod_replica::machine::{Applied, AppliedEntry, Machine};
use synod_replica::wire;

use super::entry::{Point, Queued};
use super::spill::Block;
use crate::format::messages::{Entry, Hash, Step};

/// The wall time in a state differs from the clocks by at most this.
const WALL_TOLERANCE_MS: u64 = 1_000;

#[derive(Debug)]
pub(crate) struct Queue {
    /// The point before the first entry in memory.
    start: Point,
    entries: VecDeque<Queued>,
    bytes: usize,
    pub(super) bytes_max: usize,
    /// Older entries, in order. They can overlap, or have gaps.
    blocks: VecDeque<Block>,
    block_bytes: u64,
    block_bytes_max: u64,
    /// Whether a thread works on the files. Only that one changes them.
    pub(crate) is_spilling: bool,
    has_spill_failed: bool,
}

/// The next work on the files.
pub(super) enum Spill {
    /// The block before, the start and the entries of the next block.
    Write(Option<Block>, Point, Vec<Queued>),
    Discard(Block),
}

/// Where the entries after a point are.
pub(super) enum Found {
    InMemory(Vec<Queued>),
    InFile(Block),
}

pub(crate) fn number(applied: &Applied) -> u64 {
    applied.index.get().max(applied.position.get())
}

impl Queue {
    /// A queue for the entries after the current state. Beyond `bytes_max`, the oldest ones are dropped.
    pub(crate) fn new(machine: &Machine, bytes_max: usize) -> Self {
        let start = (machine.applied().log_index.get(), machine.state_hash().into());
        Self::of(start, Vec::new(), bytes_max)
    }

    pub(super) fn of(start: Point, entries: Vec<Queued>, bytes_max: usize) -> Self {
        let (bytes, entries, blocks) =
            (entries.iter().map(Queued::bytes).sum(), entries.into(), VecDeque::new());
        Self {
            start,
            entries,
            bytes,
            bytes_max,
            blocks,
            block_bytes: 0,
            block_bytes_max: 0,
            is_spilling: false,
            has_spill_failed: false,
        }
    }

    /// The size of the entries in memory.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The size of the entries in files.
    pub(crate) const fn block_bytes(&self) -> u64 {
        self.block_bytes
    }

    /// Limits the files, and allows another attempt after an error.
    pub(crate) const fn limit_blocks(&mut self, bytes_max: u64) {
        (self.block_bytes_max, self.has_spill_failed) = (bytes_max, false);
    }

    pub(super) const fn is_filling(&self) -> bool {
        self.bytes > self.bytes_max / 4
    }

    const fn needs_spill(&self) -> bool {
        let fits = self.block_bytes + (self.bytes as u64) <= self.block_bytes_max;
        self.bytes > self.bytes_max / 2 && fits && !self.has_spill_failed
    }

    /// Whether the caller must now work on the files, until [`Self::next_spill`] returns none.
    pub(super) const fn begin_spill(&mut self) -> bool {
        let begins = !self.is_spilling && (self.needs_spill() || self.block_bytes > self.block_bytes_max);
        self.is_spilling |= begins;
        begins
    }

    /// Above the limit, the oldest entries stay, because only they continue the backup.
    pub(super) fn next_spill(&mut self, bytes_max: usize) -> Option<Spill> {
        if let Some(newest) = self.blocks.pop_back_if(|_| self.block_bytes > self.block_bytes_max) {
            self.block_bytes -= newest.bytes;
            return Some(Spill::Discard(newest));
        }
        self.is_spilling = self.needs_spill();
        let entries = self.is_spilling.then(|| self.after(self.start, u64::MAX, bytes_max))??;
        Some(Spill::Write(self.blocks.back().cloned(), self.start, entries))
    }

    pub(super) fn add_block(&mut self, block: Block) {
        self.trim_memory(block.end);
        self.block_bytes += block.bytes;
        self.blocks.push_back(block);
    }

    /// Ends the spill after an error.
    pub(super) const fn fail_spill(&mut self) {
        (self.is_spilling, self.has_spill_failed) = (false, true);
    }

    /// Adds the next entry. `arrived_ms` is when it has arrived at this replica, or was proposed here if it `is_own`.
    pub(crate) fn push(&mut self, applied: &AppliedEntry, arrived_ms: u64, is_own: bool) {
        let AppliedEntry { data, membership, steps, applied: progress, state_hash, .. } = applied;
        let (log_index, hash) = (progress.log_index.get(), Hash::from(*state_hash));
        if log_index != self.start.0 + self.entries.len() as u64 + 1 {
            // A snapshot has replaced the state.
            (self.start, self.entries, self.bytes) = ((log_index, hash), VecDeque::new(), 0);
            return;
        }
        // After a restart, or on a follower that lags, an entry arrives long after it was acknowledged.
        let logged_ms =
            progress.wall_offset_ms.map(|offset| progress.time.get().saturating_add_signed(offset));
        let time_ms =
            logged_ms.filter(|ms| !is_own && ms + WALL_TOLERANCE_MS < arrived_ms).unwrap_or(arrived_ms);
        let members = membership.clone().map(|membership| {
            Box::new(wire::metadata_to_wire(&SnapshotMetadata { membership, ..SnapshotMetadata::default() }))
        });
        // The data can be a part of a much larger buffer.
        let data = Bytes::copy_from_slice(data);
        let queued = Queued {
            entry: Entry { log_index, term: progress.term.get(), time_ms, data, members, hash },
            steps: steps.iter().map(|step| Step::of(step, log_index, time_ms)).collect(),
            number: number(progress),
        };
        self.bytes += queued.bytes();
        self.entries.push_back(queued);
        while self.bytes > self.bytes_max {
            self.pop();
        }
    }

    fn pop(&mut self) {
        if let Some(oldest) = self.entries.pop_front() {
            self.bytes -= oldest.bytes();
            self.start = (oldest.entry.log_index, oldest.entry.hash);
        }
    }

    /// The number of entries up to a point. `None` if the point is not in the history that this queue has.
    fn count_to(&self, (log_index, hash): Point) -> Option<usize> {
        let count = usize::try_from(log_index.checked_sub(self.start.0)?).ok()?;
        let own = match count.checked_sub(1) {
            Some(last) => self.entries.get(last)?.entry.hash,
            None => self.start.1,
        };
        (own == hash).then_some(count)
    }

    /// Whether the queue shows that a point is not in its history. It cannot tell for those before its start, or after its end.
    pub(super) fn contradicts(&self, point: Point) -> bool {
        let known = self.start.0..=self.start.0 + self.entries.len() as u64;
        known.contains(&point.0) && self.count_to(point).is_none()
    }

    /// Drops the entries up to a point. Returns their blocks, because closing a file can take long.
    pub(super) fn trim(&mut self, stored: Point) -> Vec<Block> {
        let dropped: Vec<_> =
            std::iter::from_fn(|| self.blocks.pop_front_if(|block| block.end.0 <= stored.0)).collect();
        self.block_bytes -= dropped.iter().map(|block| block.bytes).sum::<u64>();
        self.trim_memory(stored);
        dropped
    }

    fn trim_memory(&mut self, stored: Point) {
        for _ in 0..self.count_to(stored).unwrap_or_default() {
            self.pop();
        }
    }

    /// As [`Self::after`], or the block that has the next entry.
    pub(super) fn find(&self, point: Point, last: u64, bytes_max: usize) -> Option<Found> {
        let block = || self.blocks.iter().find(|it| (it.start.0..it.end.0).contains(&point.0)).cloned();
        self.after(point, last, bytes_max).map(Found::InMemory).or_else(|| block().map(Found::InFile))
    }

    /// The entries in memory after a point, up to `last` and to about `bytes_max`. `None` if the queue does not continue the point.
    pub(super) fn after(&self, point: Point, last: u64, bytes_max: usize) -> Option<Vec<Queued>> {
        let mut bytes = 0;
        let fits = |queued: &&Queued| {
            let has_space = bytes < bytes_max;
            bytes += queued.bytes();
            has_space && queued.entry.log_index <= last
        };
        Some(self.entries.range(self.count_to(point)?..).take_while(fits).cloned().collect())
    }
}
