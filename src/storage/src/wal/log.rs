//! The write-ahead log: appending, writing, syncing, and removing entries that a snapshot covers.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use synod_types::LogIndex;

use super::backlog::Backlog;
use super::check::{Durable, LogChecker};
use super::error::{Result, WalError};
use super::extent::Extent;
use super::files::{SegmentFiles, Spare, SpareFiller, zero_fill};
use super::group::{BLOCK_BYTES, Group};
use super::journal::{self, Membership};
use super::record::{self, Body, Kind, PREAMBLE_BYTES, Place};
use super::segment::{self, Header, PREPARING, Segment};
use super::space::small_segment_bytes;
use super::{Batch, Entry, HardState, Lsn, Preparation, Recovered, SnapshotMark, WalOptions, recovery};
use crate::disk::{DirLock, Disk, DiskError, remove_if_exists};

/// The write-ahead log of one replica. Dropping it loses records that were not synced.
pub struct Wal {
    pub(super) files: SegmentFiles,
    pub(super) group: Group,
    pub(super) options: WalOptions,
    pub(super) salt: u64,
    /// The journal that can have records which the segments lack.
    pub(super) journal: Option<Membership>,
    /// The seed of the checksums of the records.
    seed: u32,
    /// Rises each time that the log is opened.
    epoch: u64,
    next_lsn: Lsn,
    synced: Lsn,
    /// Full segments, oldest first.
    pub(super) closed: VecDeque<Segment>,
    /// The segment of the next record.
    pub(super) current: Segment,
    extent: Extent,
    hard_state: HardState,
    /// The durable snapshot mark.
    pub(super) synced_mark: SnapshotMark,
    /// Set while space is short: the durable snapshot mark when that began.
    pub(super) short_since: Option<LogIndex>,
    checker: LogChecker,
    /// The disk error that has stopped the log. After a failed sync, a later one could succeed without the lost data.
    poison: Option<DiskError>,
    _lock: Box<dyn DirLock>,
}

impl Wal {
    /// Creates an empty log in a directory, and the directory if it does not exist. After a crash, the log exists
    /// completely or not at all; on return it is durable. `salt` is a random number that distinguishes the records of
    /// this log from all other data.
    ///
    /// # Errors
    /// [`WalError::LogExists`], [`WalError::SegmentBytes`], and disk errors.
    pub fn create(disk: Arc<dyn Disk>, dir: &Path, salt: u64, options: WalOptions) -> Result<Self> {
        Self::create_small(disk, dir, salt, options.segment_bytes, options)
    }

    /// Opens the log in a directory and returns its content, which is durable. Discards records at the end that cannot
    /// have been acknowledged.
    ///
    /// # Errors
    /// [`WalError::Corrupt`] if records that might have been acknowledged are damaged or missing: the replica must not
    /// vote and must be replaced. [`WalError::NoLog`] if there is no log. [`WalError::NewerVersion`],
    /// [`WalError::WrongMember`], [`WalError::SegmentBytes`], and disk errors.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path, options: WalOptions) -> Result<(Self, Recovered)> {
        let (wal, recovered, _) = Self::open_with_backlog(disk, dir, options, |_| Ok::<_, WalError>(()))?;
        Ok((wal, recovered))
    }

    /// Starts a new epoch in a log that was read.
    fn resume(
        disk: Arc<dyn Disk>,
        dir: &Path,
        options: WalOptions,
        lock: Box<dyn DirLock>,
        mut found: recovery::Found,
    ) -> Result<(Self, Recovered)> {
        remove_if_exists(&*disk, &dir.join(PREPARING))?;
        let Some(mut current) = found.segments.pop_back() else {
            return Err(WalError::NoLog { dir: dir.to_owned() });
        };
        let spares = usable_spares(&*disk, found.spares, current.sequence, options.segment_bytes)?;
        // A process that died might have left file names that are not durable, and the spare segments will be used with
        // these names.
        disk.sync_dir(dir)?;
        let mark = found.recovered.snapshot_mark.unwrap_or_default();
        // This epoch starts with another copy of hard state and snapshot mark, because the segment's own copy might
        // have been discarded.
        current.preamble = found.next_lsn;
        let sequence = current.sequence;
        let file = disk.open(&segment::path(dir, sequence))?;
        let mut wal = Self {
            files: files(&disk, dir, &options, Spare { sequence, file }, spares),
            group: Group::continuing(sequence, found.tail, found.tail_from),
            options,
            salt: found.header.salt,
            journal: None,
            seed: found.header.seed(),
            epoch: found.epoch_max + 1,
            next_lsn: found.next_lsn,
            synced: found.proven,
            closed: found.segments,
            current,
            extent: Extent::of(mark, &found.recovered.entries),
            hard_state: found.recovered.hard_state,
            synced_mark: mark,
            short_since: None,
            checker: LogChecker::new(disk.clone(), dir),
            poison: None,
            _lock: lock,
        };
        wal.begin_epoch();
        wal.sync()?;
        Ok((wal, found.recovered))
    }

    /// Appends records to the next write, without I/O. Returns the last record. It is durable once [`Wal::sync`] has
    /// returned this or a later one.
    ///
    /// # Errors
    /// [`WalError::OutOfOrder`], [`WalError::StaleMark`] and [`WalError::TooLarge`]: nothing of the batch was appended.
    /// [`WalError::Poisoned`] after an earlier disk error.
    pub fn append(&mut self, batch: &Batch<'_>) -> Result<Lsn> {
        self.check_poison()?;
        self.extent.check(batch, payload_bytes_max(&self.options))?;
        if let Some(mark) = batch.snapshot_mark {
            let keep_suffix = self.extent.keeps_suffix(mark);
            self.put(&Body::snapshot_mark(mark, keep_suffix));
            self.extent.restart(mark);
        }
        for entry in batch.entries {
            self.put_entry(entry);
        }
        if let Some(state) = batch.hard_state {
            self.put(&Body::hard_state(&state, &state.vote.get().to_le_bytes()));
            self.hard_state = state;
        }
        Ok(self.appended())
    }

    /// Writes the appended records to the operating system. This does not make them durable.
    ///
    /// # Errors
    /// [`WalError::Disk`], which stops the log permanently. [`WalError::Poisoned`] after that.
    pub fn write(&mut self) -> Result<()> {
        self.check_poison()?;
        if !self.group.has_unwritten() {
            return Ok(());
        }
        let files = &mut self.files;
        let result = self.group.write(|sequence, offset, bytes| files.write(sequence, offset, bytes));
        self.poison_on_error(result)
    }

    /// Makes all appended records durable, and returns the last one. Does no I/O if there are no new records.
    ///
    /// # Errors
    /// [`WalError::Disk`]: records appended since the last sync might or might not exist after a restart. The log stops
    /// permanently and returns [`WalError::Poisoned`] from then on.
    pub fn sync(&mut self) -> Result<Lsn> {
        self.write()?;
        let result = self.files.sync();
        self.poison_on_error(result)?;
        self.synced = self.appended();
        if let Some(membership) = &mut self.journal {
            membership.release();
        }
        self.synced_mark = self.extent.mark();
        self.checker.publish(Durable {
            first: self.first_sequence(),
            last: self.current.sequence,
            synced: self.synced,
        });
        Ok(self.synced)
    }

    /// Appends a record that proves that all earlier ones were durable, and syncs. Call it before the replica stops,
    /// and when the replica is idle. Without it, damage in the last group looks like an incomplete write.
    ///
    /// # Errors
    /// As [`Wal::sync`].
    pub fn seal(&mut self) -> Result<Lsn> {
        self.sync()?;
        self.put(&Body::empty(Kind::Seal));
        self.sync()
    }

    /// Removes the segments that contain only entries up to `index`, durably. Some of them are kept as spare segments.
    ///
    /// # Errors
    /// [`WalError::NotCovered`] if the durable snapshot mark is before `index`. [`WalError::Disk`], which stops the log
    /// permanently. [`WalError::Poisoned`] after that.
    pub fn truncate_up_to(&mut self, index: LogIndex) -> Result<()> {
        self.check_poison()?;
        if index > self.synced_mark.index {
            return Err(WalError::NotCovered { index, mark: self.synced_mark });
        }
        while let Some(oldest) = self.closed.front().copied() {
            let next = self.closed.get(1).unwrap_or(&self.current);
            // The next segment must have its own durable copy of the hard state and the snapshot mark.
            if oldest.index_max > index || next.preamble > self.synced {
                break;
            }
            self.checker.start_at(next.sequence);
            // Remove the oldest segment first, one at a time: a gap between segments looks like damage.
            let result = self.files.retire(oldest.sequence, oldest.size);
            self.poison_on_error(result)?;
            self.closed.pop_front();
        }
        Ok(())
    }

    /// Continues in a new segment because an existing one is damaged or missing. The log is intact again when
    /// [`Wal::truncate_up_to`] has removed all entries that it has now. Until then, further calls do nothing.
    ///
    /// # Errors
    /// As [`Wal::sync`].
    pub fn abandon_segments(&mut self) -> Result<()> {
        self.sync()?;
        // The marker might be missing, too.
        self.leave_journal()?;
        if self.closed.front().is_some_and(|oldest| oldest.size == 0) {
            return Ok(());
        }
        let result = self.files.distrust(self.first_sequence());
        self.poison_on_error(result)?;
        // A segment without size takes no more records, and never becomes a spare segment.
        for segment in &mut self.closed {
            segment.size = 0;
        }
        self.current.size = 0;
        self.seal().map(drop)
    }

    /// Returns a checker for the files of this log.
    pub fn checker(&self) -> LogChecker {
        self.checker.clone()
    }

    /// The last entry of the oldest segment, unless that is the only one.
    pub(super) fn end_of_oldest_segment(&self) -> Option<LogIndex> {
        self.closed.front().map(|oldest| oldest.index_max)
    }

    fn first_sequence(&self) -> u64 {
        self.closed.front().unwrap_or(&self.current).sequence
    }

    /// Prepares a spare segment in small steps, unless there is one. Each call fills up to `bytes_max` more bytes. Call
    /// this between writes: if no spare segment is ready when one is needed, all writes wait until it has been filled.
    ///
    /// # Errors
    /// [`WalError::Disk`] if the segment cannot be prepared. The log continues while its last segment has space, unless
    /// it returns [`WalError::Poisoned`] from then on.
    pub fn prepare_spare(&mut self, bytes_max: u64) -> Result<Preparation> {
        self.check_poison()?;
        if !self.needs_spare() {
            return Ok(Preparation::Ready);
        }
        if !self.files.filler.fill(bytes_max)? {
            return Ok(Preparation::InProgress);
        }
        let result = self.files.publish();
        self.poison_on_error(result)?;
        Ok(Preparation::Ready)
    }

    /// Returns the last durable record.
    pub const fn synced(&self) -> Lsn {
        self.synced
    }

    /// Returns the last appended record.
    pub const fn appended(&self) -> Lsn {
        self.next_lsn.previous()
    }

    /// Returns the total size of the segments in use, in bytes.
    pub fn size_bytes(&self) -> u64 {
        self.closed.iter().map(|segment| segment.size).sum::<u64>() + self.current.size
    }

    /// Returns the disk error that has stopped the log, if there was one.
    pub const fn poison(&self) -> Option<&DiskError> {
        self.poison.as_ref()
    }

    /// The segment and offset of the next record.
    #[cfg(test)]
    pub(super) fn place(&self) -> (u64, u64) {
        (self.group.sequence(), self.group.position())
    }

    fn put_entry(&mut self, entry: &Entry) {
        self.put(&Body::entry(entry));
        self.extent.push(entry.index, entry.term);
        self.current.index_max = self.current.index_max.max(entry.index);
    }

    /// Appends a record, in the next segment if the current one has no space for it.
    fn put(&mut self, body: &Body<'_>) {
        let bytes = record::encoded_bytes(body.payload.len()) as u64;
        if self.group.position() + bytes > self.current.size {
            let needed =
                (segment::HEADER_BYTES as u64 + PREAMBLE_BYTES + bytes).next_multiple_of(BLOCK_BYTES as u64);
            self.begin_segment(needed.max(self.files.segment_bytes()));
        }
        self.encode(body);
    }

    fn encode(&mut self, body: &Body<'_>) {
        let place = Place { epoch: self.epoch, lsn: self.next_lsn, synced: self.synced };
        record::encode(self.group.buffer(), self.seed, place, body);
        self.next_lsn = self.next_lsn.next();
    }

    pub(super) fn begin_segment(&mut self, size: u64) {
        self.files.begun.push_back(size);
        let sequence = self.group.sequence() + 1;
        self.group.begin_segment(&Header {
            member: self.options.member,
            salt: self.salt,
            sequence,
            epoch: self.epoch,
            first_lsn: self.next_lsn,
            size: size as u32,
        });
        let next =
            Segment { sequence, size, file_bytes: size, index_max: LogIndex(0), preamble: self.next_lsn };
        self.closed.push_back(std::mem::replace(&mut self.current, next));
        // Each segment repeats the hard state and the snapshot mark, so that the earlier ones can be removed.
        let state = self.hard_state;
        self.encode(&Body::hard_state(&state, &state.vote.get().to_le_bytes()));
        self.encode(&Body::snapshot_mark(self.extent.mark(), true));
        self.current.preamble = self.appended();
    }

    fn begin_epoch(&mut self) {
        let end = self.group.position() + record::HEADER_BYTES as u64 + PREAMBLE_BYTES;
        if end > self.current.size && !self.files.has_spare() {
            // A full volume leaves a log in this state.
            self.begin_segment(small_segment_bytes(self.options.segment_bytes));
        }
        self.put(&Body::empty(Kind::Opened));
        let state = self.hard_state;
        self.put(&Body::hard_state(&state, &state.vote.get().to_le_bytes()));
        self.put(&Body::snapshot_mark(self.extent.mark(), true));
        self.current.preamble = self.appended();
    }

    pub(super) fn check_poison(&self) -> Result<()> {
        match &self.poison {
            Some(cause) => Err(WalError::Poisoned { cause: cause.clone() }),
            None => Ok(()),
        }
    }

    pub(super) fn poison_on_error<T>(&mut self, result: Result<T, DiskError>) -> Result<T> {
        if let Err(error) = &result {
            self.poison = Some(error.clone());
        }
        Ok(result?)
    }

    /// As [`Wal::open`], if `accept` accepts the content. No file is changed before that.
    ///
    /// Also returns a reader for the payloads that exceed [`WalOptions::payload_bytes_max`].
    ///
    /// # Errors
    /// The error of `accept`, and as [`Wal::open`].
    pub fn open_with_backlog<E: From<WalError>>(
        disk: Arc<dyn Disk>,
        dir: &Path,
        options: WalOptions,
        accept: impl FnOnce(&Recovered) -> Result<(), E>,
    ) -> Result<(Self, Recovered, Backlog), E> {
        check_segment_bytes(options.segment_bytes)?;
        if !disk.exists(dir).map_err(WalError::from)? {
            return Err(WalError::NoLog { dir: dir.to_owned() }.into());
        }
        let lock = disk.lock_dir(dir).map_err(WalError::from)?;
        let mut found = recovery::read(&*disk, dir, &options)?;
        journal::check_replayed(&*disk, dir)?;
        accept(&found.recovered)?;
        let backlog = Backlog::new(disk.clone(), dir, found.header.seed(), std::mem::take(&mut found.unread));
        let (wal, recovered) = Self::resume(disk, dir, options, lock, found)?;
        Ok((wal, recovered, backlog))
    }

    /// As [`Wal::create`], with a first segment of `first_bytes`. If that is smaller than the others, the next one is
    /// prepared only when half of it is used. So a log that is hardly used stays small.
    ///
    /// # Errors
    /// As [`Wal::create`].
    pub fn create_small(
        disk: Arc<dyn Disk>,
        dir: &Path,
        salt: u64,
        first_bytes: u64,
        options: WalOptions,
    ) -> Result<Self> {
        check_segment_bytes(first_bytes)?;
        check_segment_bytes(options.segment_bytes)?;
        disk.create_dir_all(dir)?;
        let lock = disk.lock_dir(dir)?;
        if disk.list(dir)?.iter().any(|name| segment::sequence_of(name).is_some()) {
            return Err(WalError::LogExists { dir: dir.to_owned() });
        }
        let header = Header {
            member: options.member,
            salt,
            sequence: 1,
            epoch: 1,
            first_lsn: Lsn(1),
            size: first_bytes as u32,
        };
        let temporary = dir.join(PREPARING);
        remove_if_exists(&*disk, &temporary)?;
        let file = disk.create(&temporary)?;
        zero_fill(&*file, &mut 0, first_bytes, first_bytes)?;
        let files = files(&disk, dir, &options, Spare { sequence: 1, file }, VecDeque::new());
        let mut group = Group::continuing(1, Vec::new(), 0);
        group.buffer().extend_from_slice(&header.encode());
        let current = Segment {
            sequence: 1,
            size: first_bytes,
            file_bytes: first_bytes,
            index_max: LogIndex(0),
            preamble: Lsn(1),
        };
        let mut wal = Self {
            files,
            group,
            options,
            journal: None,
            salt,
            seed: header.seed(),
            epoch: 1,
            next_lsn: Lsn(1),
            synced: Lsn(0),
            closed: VecDeque::new(),
            current,
            extent: Extent::default(),
            hard_state: HardState::default(),
            synced_mark: SnapshotMark::default(),
            short_since: None,
            checker: LogChecker::new(disk.clone(), dir),
            poison: None,
            _lock: lock,
        };
        wal.begin_epoch();
        wal.sync()?;
        disk.rename(&temporary, &segment::path(dir, 1))?;
        disk.sync_dir(dir)?;
        Ok(wal)
    }

    /// Whether [`Wal::prepare_spare`] has work.
    pub fn needs_spare(&self) -> bool {
        let is_small =
            self.current.size < self.options.segment_bytes && self.current.size <= self.files.segment_bytes();
        let can_wait = is_small && self.group.position() < self.current.size / 2;
        !self.files.has_spare() && !can_wait
    }

    /// Does the slow part of [`Wal::prepare_spare`] on another thread. That must end before the log is dropped.
    pub fn spare_filler(&self) -> SpareFiller {
        self.files.filler.clone()
    }
}

fn check_segment_bytes(segment_bytes: u64) -> Result<()> {
    if !(16_384..=1 << 30).contains(&segment_bytes) || !segment_bytes.is_multiple_of(BLOCK_BYTES as u64) {
        return Err(WalError::SegmentBytes { segment_bytes });
    }
    Ok(())
}

/// The maximum payload of an entry: the space in a new segment after the copy of hard state and snapshot mark.
const fn payload_bytes_max(options: &WalOptions) -> u64 {
    options.segment_bytes - segment::HEADER_BYTES as u64 - PREAMBLE_BYTES - record::HEADER_BYTES as u64
}

fn files(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    options: &WalOptions,
    current: Spare,
    spares: VecDeque<Spare>,
) -> SegmentFiles {
    let WalOptions { segment_bytes, spare_segments, .. } = *options;
    SegmentFiles::new(Arc::clone(disk), dir.to_owned(), segment_bytes, spare_segments, current, spares)
}

/// Opens the spare segments that follow the last segment without a gap and have the right size. Removes the others.
fn usable_spares(
    disk: &dyn Disk,
    found: Vec<(u64, PathBuf)>,
    current: u64,
    segment_bytes: u64,
) -> Result<VecDeque<Spare>> {
    let mut spares = VecDeque::new();
    for (sequence, path) in found {
        let file = disk.open(&path)?;
        if sequence == current + 1 + spares.len() as u64 && file.size()? == segment_bytes {
            spares.push_back(Spare { sequence, file });
        } else {
            drop(file);
            disk.remove(&path)?;
        }
    }
    Ok(spares)
}
