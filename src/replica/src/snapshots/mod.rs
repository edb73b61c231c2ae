//! When to take a snapshot, and which part of the log to drop after it.

pub(crate) mod recovery;
pub(crate) mod replayed;
pub(crate) mod volume;

use std::collections::VecDeque;
use std::time::Duration;

use synod_protocol::{Protocol, SnapshotMetadata};
use synod_storage::state::FileTables;
use synod_types::space::{Claim, Space, log_reserve_bytes};
use synod_types::{Error, ErrorCode, LogIndex, Monotonic};

use self::volume::Volume;
use crate::Effect;
use crate::event::{DamagedFile, Options, SnapshotJob};
use crate::machine::Machine;

/// Delay after a failed snapshot. The usual cause, a full disk, is rarely fixed immediately.
const RETRY: Duration = Duration::from_secs(5);

/// The time after a snapshot in which the log removes its segments.
const FREEING_PAUSE: Duration = Duration::from_secs(1);

/// While the volume has room, the log between two snapshots is this many times as large as a snapshot, but at most as many times
/// [`Options::snapshot_log_bytes`]. So snapshots add little to the bytes that the log writes, and a restart replays a bounded log.
const PATIENCE: u64 = 4;

/// That log takes at most one of this many parts of the room. The log before the newest snapshot stays, too.
const ROOM_PARTS: u64 = 16;

/// The size of a record of the log without its payload.
const FRAMING_BYTES: u64 = 64;

/// The size of the objects and messages.
fn bytes_on_disk(machine: &Machine) -> u64 {
    machine.store().disk_bytes() + machine.store().payload_bytes()
}

/// The size of the files, with the records that were removed.
fn bytes_in_files(machine: &Machine) -> u64 {
    machine
        .store()
        .files()
        .map(FileTables::usage)
        .map_or_else(|| bytes_on_disk(machine), |usage| usage.stored_bytes)
}

/// The log since the newest snapshot, and the snapshot in progress.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    /// Index and size in bytes of applied entries that are kept in memory, oldest first.
    sizes: VecDeque<(LogIndex, u64)>,
    bytes_in_memory: u64,
    /// Bytes applied since the newest snapshot.
    bytes_since: u64,
    /// How many of these bytes the snapshot in progress includes.
    bytes_included: u64,
    /// The size of the newest snapshot in bytes.
    newest_bytes: u64,
    /// The size of the one before, if it is kept and known.
    older_bytes: u64,
    /// The [counted size](volume::snapshot_bytes) of the newest snapshot, and of the one in progress.
    newest_counted: u64,
    next_counted: u64,
    newest: SnapshotMetadata,
    /// The largest size of the files since each of the last two snapshots, which can keep that space on the disk.
    kept_bytes: [u64; 2],
    pub(crate) volume: Volume,
    in_progress: bool,
    /// Whether the snapshot in progress, or else the newest one, replaces all earlier ones.
    is_saving_space: bool,
    requested: bool,
    /// The log is damaged, so the previous snapshot is useless.
    is_log_damaged: bool,
    /// The requests of administrators that wait for a snapshot.
    waiting: Vec<u64>,
    /// Earliest time for the next snapshot.
    not_before: Monotonic,
    /// Earliest time for one that only frees space for the node.
    next_freeing: Monotonic,
    /// Why the last snapshot could not be saved.
    problem: Option<Error>,
}

impl Snapshots {
    pub(crate) fn new(now: Monotonic, newest: SnapshotMetadata, newest_bytes: u64) -> Self {
        Self {
            newest,
            newest_bytes,
            newest_counted: newest_bytes,
            volume: Volume::new(now),
            ..Self::default()
        }
    }

    /// The size of the next snapshot. It can be up to twice its counted size, for example because of the subjects of messages.
    fn next_bytes(&self, machine: &Machine) -> u64 {
        let counted = volume::snapshot_bytes(machine);
        counted + self.newest_bytes.saturating_sub(self.newest_counted).min(counted)
    }

    fn written_bytes(&self) -> u64 {
        self.volume.written_bytes(self.bytes_since.saturating_sub(self.bytes_included))
    }

    /// The claim of the replica, without its log.
    pub(crate) fn claim(&self, machine: &Machine) -> Claim {
        Claim {
            state_bytes: machine.store().bytes(),
            file_bytes: bytes_on_disk(machine),
            snapshot_bytes: self.next_bytes(machine),
            written_bytes: self.written_bytes(),
            saved_bytes: self.newest_bytes + self.older_bytes,
            ..Claim::default()
        }
    }

    /// The space for the rest of the next snapshot, and for the log.
    pub(crate) fn reserve_bytes(&self, options: &Options, machine: &Machine) -> u64 {
        self.next_bytes(machine).saturating_sub(self.written_bytes())
            + log_reserve_bytes(options.snapshot_log_bytes)
    }

    /// The free space and the reserve. `None` if the former is unknown.
    fn free_and_reserve(&self, options: &Options, machine: &Machine) -> Option<(u64, u64)> {
        let free = self.volume.free_bytes()?;
        Some((free, self.reserve_bytes(options, machine)))
    }

    /// The space of the volume of this replica.
    pub(crate) fn space(&self, options: &Options, machine: &Machine) -> Space {
        self.space_after(options, machine, 0)
    }

    /// How urgently this replica must free space, for itself or for another one of its node.
    pub(crate) fn shortage(&self, options: &Options, machine: &Machine) -> Space {
        self.space(options, machine).max(self.volume.node_space)
    }

    /// Whether a node needs what a snapshot would free: segments of the log, or the space of a state that has shrunk.
    fn helps_node(&self, now: Monotonic, machine: &Machine, least_bytes: u64) -> bool {
        // Until the volume is full, only waste is worth a snapshot.
        let (log_bytes, state_bytes) = match self.volume.node_space {
            Space::Ample => return false,
            Space::Short => (2 * self.bytes_since, 2 * volume::snapshot_bytes(machine)),
            Space::Full | Space::Exhausted => (0, volume::snapshot_bytes(machine)),
        };
        let freed = self.volume.removable_bytes.saturating_sub(log_bytes)
            + self.newest_counted.saturating_sub(state_bytes);
        let would_repeat = self.is_saving_space && self.bytes_since == 0;
        freed > least_bytes && !would_repeat && now >= self.next_freeing
    }

    /// The space for the next entry of a leader. Entries of `proposed_bytes` might not be on the volume yet.
    pub(crate) fn space_for_writes(
        &self,
        options: &Options,
        machine: &Machine,
        proposed_bytes: usize,
    ) -> Space {
        let others = if self.volume.are_others_full(machine) { Space::Full } else { Space::Ample };
        self.space_after(options, machine, 2 * proposed_bytes as u64).max(others)
    }

    /// Whether the volumes of too many others are full, and that of this leader is not nearly so. It then cannot tell how much
    /// of their reserves remains.
    pub(crate) fn are_only_others_full(&self, options: &Options, machine: &Machine) -> bool {
        self.volume.are_others_full(machine)
            && self.space_after(options, machine, options.snapshot_log_bytes / 2) < Space::Full
    }

    fn space_after(&self, options: &Options, machine: &Machine, added_bytes: u64) -> Space {
        let Some((free, reserve)) = self.free_and_reserve(options, machine) else { return Space::Ample };
        Space::of(free.saturating_sub(added_bytes), reserve, options.snapshot_log_bytes)
    }

    /// Whether the next snapshot still fits after values were moved out of sparse files. It follows soon, and removes these.
    pub(crate) fn can_reclaim(&self, options: &Options, machine: &Machine) -> bool {
        self.free_and_reserve(options, machine).is_none_or(|(free, reserve)| {
            free > reserve - log_reserve_bytes(options.snapshot_log_bytes) / 8 * 7
        })
    }

    /// Requests a snapshot that refers to repaired values, without a delay after one that has failed because of the damage.
    pub(crate) fn make_repair_durable(&mut self) {
        (self.requested, self.not_before) = (true, Monotonic::default());
    }

    /// Requests a snapshot for another member, regardless of the log size.
    pub(crate) fn request(&mut self) {
        self.requested = true;
    }

    /// Requests a snapshot that makes a damaged file unnecessary.
    pub(crate) fn replace(&mut self, file: DamagedFile) {
        self.requested = true;
        self.is_log_damaged |= file == DamagedFile::Log;
    }

    /// Requests a snapshot for an administrator, without a delay after an earlier failure.
    pub(crate) fn request_now(&mut self, request: u64) {
        self.waiting.push(request);
        self.requested = true;
        self.not_before = Monotonic::default();
    }

    pub(crate) fn applied(&mut self, index: LogIndex, bytes: usize) {
        let bytes = bytes as u64 + FRAMING_BYTES;
        self.sizes.push_back((index, bytes));
        self.bytes_in_memory += bytes;
        self.bytes_since += bytes;
    }

    /// The first entry to keep in memory, if the entries there exceed `bytes_max`.
    fn trim_memory(&mut self, bytes_max: u64) -> Option<LogIndex> {
        let mut keep_from = None;
        while self.bytes_in_memory > bytes_max
            && let Some((index, bytes)) = self.sizes.pop_front()
        {
            self.bytes_in_memory -= bytes;
            keep_from = Some(index.next());
        }
        keep_from
    }

    /// Why the last snapshot could not be saved; `None` if a snapshot has been saved since.
    pub(crate) const fn problem(&self) -> Option<&Error> {
        self.problem.as_ref()
    }

    /// The log position and membership of the newest snapshot.
    pub(crate) const fn newest(&self) -> &SnapshotMetadata {
        &self.newest
    }

    /// Records that a snapshot is durable. Returns the first entry to keep, so that `tail_bytes` stay before the
    /// snapshot.
    fn keep_tail(&mut self, metadata: SnapshotMetadata, bytes: u64, tail_bytes: u64) -> LogIndex {
        let mut keep_from = metadata.index.next();
        let mut tail = 0;
        for (index, size) in self.sizes.iter().rev().filter(|(index, _)| *index <= metadata.index) {
            tail += size;
            if tail > tail_bytes {
                break;
            }
            keep_from = *index;
        }
        self.bytes_since = self.bytes_since.saturating_sub(self.bytes_included);
        self.sizes.retain(|(index, _)| *index >= keep_from);
        self.bytes_in_memory = self.sizes.iter().map(|(_, bytes)| bytes).sum();
        self.newest = metadata;
        self.older_bytes = if self.is_saving_space { 0 } else { self.newest_bytes };
        (self.newest_bytes, self.newest_counted) = (bytes, self.next_counted);
        keep_from
    }

    /// Drops the oldest entries from memory, long before the next snapshot. The protocol keeps those that a member
    /// still needs, up to a limit.
    pub(crate) fn trim_log(&mut self, options: &Options, machine: &Machine, protocol: &mut dyn Protocol) {
        let Options { snapshot_log_bytes, log_tail_bytes, .. } = *options;
        if let Some(keep_from) = self.trim_memory((snapshot_log_bytes / 8).max(log_tail_bytes)) {
            // A lagging member can need more of the log than fits into memory: then it receives a snapshot. The log must last
            // until it has loaded that, which takes longer with objects and messages. They are on disk, so the log gets only a
            // bounded part of their size.
            let store = machine.store();
            let for_objects = (bytes_on_disk(machine) / 2).min(snapshot_log_bytes);
            let for_state = snapshot_log_bytes.min(machine.configuration().limits.state_bytes / 2);
            let bytes_max = for_state.max(store.bytes() / 2) + for_objects;
            protocol.compact(keep_from, bytes_max);
        }
    }

    /// Starts a snapshot if one is due and none is in progress.
    pub(crate) fn start_if_due(
        &mut self,
        now: Monotonic,
        options: &Options,
        machine: &Machine,
        effects: &mut Vec<Effect>,
    ) {
        let (space, early) = (self.shortage(options, machine), options.snapshot_log_bytes / 8);
        let mut threshold = options.snapshot_log_bytes.max(self.newest_bytes / 2);
        if let Some((free, reserve)) = self.free_and_reserve(options, machine) {
            let room = free.saturating_sub(reserve);
            let patient = PATIENCE * self.newest_bytes.min(options.snapshot_log_bytes);
            // The log must not be what fills the volume.
            threshold = threshold.max(patient.min(room / ROOM_PARTS)).min(room.max(early));
        }
        let (on_disk, [older, newer]) = (bytes_in_files(machine), self.kept_bytes);
        let newer = newer.max(on_disk);
        self.kept_bytes = [older, newer];
        let removed_bytes_max = match space {
            Space::Ample => on_disk + options.snapshot_log_bytes,
            Space::Short => options.snapshot_log_bytes,
            Space::Full | Space::Exhausted => early,
        };
        let frees_space = older.max(newer) - on_disk > removed_bytes_max;
        let keeps_too_much =
            (space >= Space::Full && !self.is_saving_space) || self.helps_node(now, machine, early);
        let due = self.requested || self.bytes_since >= threshold || frees_space || keeps_too_much;
        if !due || self.in_progress || now < self.not_before {
            return;
        }
        self.requested = false;
        self.in_progress = true;
        // Without a new entry, the snapshot would not displace the older one.
        self.is_saving_space = space >= Space::Short || (frees_space && self.bytes_since == 0);
        self.kept_bytes = [if self.is_saving_space { on_disk } else { newer }, on_disk];
        self.next_counted = volume::snapshot_bytes(machine);
        let bytes = self.next_bytes(machine);
        self.volume.begin_snapshot(bytes);
        self.bytes_included = self.bytes_since;
        let applied = machine.applied();
        let metadata = SnapshotMetadata {
            index: applied.log_index,
            term: applied.term,
            membership: machine.members().membership().clone(),
        };
        let job =
            SnapshotJob { metadata, state: machine.store().snapshot(), history: machine.history().clone() };
        effects.push(Effect::SaveSnapshot { job, saves_space: self.is_saving_space });
    }

    /// Records the result of a snapshot. After a success, the log up to the previous snapshot can be removed: if the
    /// newest snapshot turns out to be corrupt, the replica starts from the previous one and the log after it. That takes
    /// space, so it ends when space is short. A tail of the log stays in memory for members that lag slightly.
    pub(crate) fn saved(
        &mut self,
        now: Monotonic,
        metadata: SnapshotMetadata,
        outcome: Result<u64, Error>,
        options: &Options,
        protocol: &mut dyn Protocol,
        effects: &mut Vec<Effect>,
    ) {
        self.in_progress = false;
        self.next_freeing = now + FREEING_PAUSE;
        self.volume.end_snapshot();
        self.problem = None;
        let index = metadata.index;
        let outcome = match outcome {
            Ok(_) if index < self.newest.index => Ok(index),
            Ok(bytes) => {
                let tail = options.log_tail_bytes;
                let previous = self.newest.clone();
                let keep_from = self.keep_tail(metadata.clone(), bytes, tail);
                if std::mem::take(&mut self.is_log_damaged) || self.is_saving_space {
                    effects.push(Effect::TruncateLog(index, metadata.term));
                } else if previous.index < index {
                    // A snapshot at the same index replaces the file of the previous one: the one before that still needs its log.
                    effects.push(Effect::TruncateLog(previous.index, previous.term));
                }
                protocol.snapshot_saved(metadata, keep_from);
                Ok(index)
            }
            Err(error) => {
                let error = error.context("cannot save the snapshot");
                self.not_before = now + RETRY;
                self.problem = Some(error.clone());
                // Retry even a snapshot that only a request made due. Otherwise the reported problem would remain.
                self.requested = true;
                Err(error)
            }
        };
        self.answer_waiting(&outcome, effects);
    }

    /// Resets the snapshot state after a snapshot from another member has replaced the state.
    pub(crate) fn restored(&mut self, metadata: SnapshotMetadata, bytes: u64, effects: &mut Vec<Effect>) {
        self.is_saving_space &= self.in_progress;
        self.sizes.clear();
        self.bytes_in_memory = 0;
        self.bytes_since = 0;
        self.newest = metadata;
        (self.newest_bytes, self.newest_counted, self.older_bytes) = (bytes, bytes, 0);
        self.problem = None;
        let outcome = Err(Error::new(
            ErrorCode::Unavailable,
            "a snapshot from another member replaced the state: try again",
        ));
        self.answer_waiting(&outcome, effects);
    }

    fn answer_waiting(&mut self, outcome: &Result<LogIndex, Error>, effects: &mut Vec<Effect>) {
        let answer = |request| Effect::AdminReply(request, outcome.clone().map(LogIndex::get));
        effects.extend(self.waiting.drain(..).map(answer));
    }
}
