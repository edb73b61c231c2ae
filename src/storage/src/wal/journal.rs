//! The journal: makes the writes of several logs on one volume durable with one sync.
//!
//! A log hands a copy of its new records to the journal, and keeps them in its buffer. It writes and syncs them later, many at
//! once. After a crash, the journal writes its copies into the segments, before the log is opened. To the log, they look like a
//! last group that happens to be complete. So the format and the recovery of a log do not depend on the journal.
//!
//! Invariants:
//! - The journal keeps a copy until its log has synced the records itself.
//! - A copy names its log by the salt, and has only the new bytes. To replay it again changes nothing.
//! - A log without the marker gets only the copies of its newest epoch. It might have given up earlier ones, and reused their place.
//! - While a log is a member, its directory has a marker that names the journal. Only a replay removes the marker after a crash.
//!   So a log whose journal is damaged or missing does not open, instead of being shorter. As with any log, a journal whose end
//!   was cut off or zeroed after its sync looks like one that a crash has interrupted.
//! - Nothing shows whose copy a damaged record was. A log does not need it if the journal states that all logs had synced it, or
//!   if the log has no hole up to a later copy of its own.
//!
//! The journal is a [`Wal`] itself, and has no threads of its own. For the layout, see [formats](crate::formats).

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use synod_types::{LogIndex, MemberId, Term};

use super::error::{Result, WalError};
use super::salvage::{self, Remains};
use super::{
    Batch, Entry, EntryKind, HardState, SnapshotMark, Wal, WalOptions, check, record, recovery, segment,
};
use crate::disk::{Disk, DiskFile, remove_if_exists};
use crate::fields::Fields;

const VERSION: Term = Term(1);

/// The journal takes no copies while it needs more segments.
const SEGMENTS_MAX: u64 = 3;

/// How the name of a marker begins.
const MARKER: &str = "journal-";

/// The sizes of a journal, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct JournalSizes {
    /// A segment. The journal takes no copies while it needs more than three.
    pub segment_bytes: u64,
    /// The first segment.
    pub first_bytes: u64,
    /// The most that a log keeps in its buffer. A larger write is not worth a copy.
    pub buffer_bytes: usize,
}

impl Default for JournalSizes {
    fn default() -> Self {
        Self { segment_bytes: 8 << 20, first_bytes: 1 << 20, buffer_bytes: 128 << 10 }
    }
}

/// What a log needs to [join](Wal::join_journal) a journal.
#[derive(Clone)]
pub struct Invitation {
    journal: u64,
    /// The logs that have joined, by their salt. A member that has failed stays until its replay or its removal.
    members: Arc<Mutex<BTreeMap<u64, Member>>>,
}

struct Member {
    marker: PathBuf,
    /// The first entry that it needs.
    needs: Option<LogIndex>,
}

impl Invitation {
    /// The first entry that any member needs.
    fn first_needed(&self) -> Option<LogIndex> {
        self.members.lock().values().filter_map(|member| member.needs).min()
    }

    /// Forgets the members that need copies, but whose directory is gone.
    fn forget_removed(&self, disk: &dyn Disk) {
        self.members
            .lock()
            .retain(|_, member| member.needs.is_none() || disk.exists(&member.marker) != Ok(false));
    }
}

/// The part of a log in a journal.
pub(super) struct Membership {
    invitation: Invitation,
    salt: u64,
    /// How many bytes the journal had taken before the first copy that the log needs.
    since: Option<u64>,
}

impl Membership {
    /// The log has synced all of its records.
    pub(super) fn release(&mut self) {
        if self.since.take().is_some() {
            self.set_need(None);
        }
    }

    /// Tells the journal from which entry on it must keep the copies of this log.
    fn set_need(&self, index: Option<LogIndex>) {
        self.invitation.members.lock().entry(self.salt).and_modify(|member| member.needs = index);
    }
}

/// Joining and leaving a journal.
impl Wal {
    /// Lets a journal make writes durable from now on.
    ///
    /// # Errors
    /// Disk errors. The log continues without the journal.
    pub fn join_journal(&mut self, invitation: Invitation) -> Result<()> {
        let disk = &self.files.disk;
        let path = marker(&self.files.dir, invitation.journal);
        // Even an attempt can leave a marker, which only this journal can remove.
        invitation
            .members
            .lock()
            .entry(self.salt)
            .or_insert_with(|| Member { marker: path.clone(), needs: None });
        if !disk.exists(&path)? {
            disk.create(&path)?;
        }
        disk.sync_dir(&self.files.dir)?;
        self.journal.get_or_insert(Membership { invitation, salt: self.salt, since: None });
        Ok(())
    }

    /// Whether the log has joined a journal.
    pub const fn is_in_journal(&self) -> bool {
        self.journal.is_some()
    }

    /// Syncs the log, and makes it independent of its journal.
    ///
    /// # Errors
    /// As [`Wal::sync`], and disk errors.
    pub fn leave_journal(&mut self) -> Result<()> {
        self.sync()?;
        let Some(Membership { invitation, salt, since }) = self.journal.take() else { return Ok(()) };
        debug_assert!(since.is_none(), "a log that has synced needs no copy");
        let disk = &*self.files.disk;
        let dir = &self.files.dir;
        if disk.exists(dir)? {
            remove_if_exists(disk, &marker(dir, invitation.journal))?;
            disk.sync_dir(dir)?;
        }
        invitation.members.lock().remove(&salt);
        Ok(())
    }
}

/// The journal of a volume. It has files only from the first [invitation](Journal::invite) on.
pub struct Journal {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    sizes: JournalSizes,
    open: Option<Open>,
}

struct Open {
    wal: Wal,
    invitation: Invitation,
    /// The entry of the last copy.
    last: LogIndex,
    /// The journal states that no log needs the entries up to this one.
    unneeded: LogIndex,
    /// The size of all copies so far.
    bytes: u64,
}

impl Journal {
    /// The journal in a directory. Does not access the disk.
    pub const fn new(disk: Arc<dyn Disk>, dir: PathBuf, sizes: JournalSizes) -> Self {
        Self { disk, dir, sizes, open: None }
    }

    /// Replays what an earlier process has left into all logs of the volume, and removes it.
    ///
    /// # Errors
    /// As [`Journal::replay`]. The files stay, and no log can join.
    pub fn recover(&mut self, logs: &[PathBuf]) -> Result<()> {
        if !self.disk.exists(&self.dir)? {
            return Ok(());
        }
        let _lock = self.disk.lock_dir(&self.dir)?;
        self.replay(logs)?;
        // The earlier process might have removed a marker, but not durably.
        for log in logs {
            if self.disk.exists(log)? {
                self.disk.sync_dir(log)?;
            }
        }
        self.remove_files()
    }

    /// Writes the copies into logs that are not open, durably, and removes their markers.
    ///
    /// # Errors
    /// [`WalError::NotReplayed`] if a log might need a damaged copy, and those of [`Wal::open`].
    /// After an error of one log, it still tries the others.
    pub fn replay(&mut self, logs: &[PathBuf]) -> Result<()> {
        if !self.disk.exists(&self.dir)? {
            return Ok(());
        }
        let found = match recovery::read(&*self.disk, &self.dir, &self.options()) {
            Err(WalError::NoLog { .. }) => return Ok(()),
            Err(WalError::Corrupt { .. }) => return self.replay_damaged(logs),
            found => found?,
        };
        self.replay_remains(
            logs,
            found.header.salt,
            &Remains { entries: found.recovered.entries, last_lost: None },
        )
    }

    /// Takes the salt from the markers, because the headers can be damaged.
    fn replay_damaged(&self, logs: &[PathBuf]) -> Result<()> {
        let disk = &*self.disk;
        let mut salts = BTreeSet::new();
        for log in logs {
            if disk.exists(log)? {
                salts.extend(disk.list(log)?.iter().filter_map(|name| salt_of_marker(name)));
            }
        }
        let replay = |salt: u64| self.replay_remains(logs, salt, &salvage::read(disk, &self.dir, salt)?);
        // Try all, even after an error.
        let outcomes: Vec<_> = salts.into_iter().map(replay).collect();
        outcomes.into_iter().collect()
    }

    fn replay_remains(&self, logs: &[PathBuf], journal: u64, remains: &Remains) -> Result<()> {
        let copies = remains.entries.iter().map(|entry| Copied::decode(entry, &self.dir));
        let copies = copies.collect::<Result<Vec<_>>>()?;
        let gap = remains.last_lost.map(|lost| remains.entries.partition_point(|entry| entry.index <= lost));
        // Try all, even after an error.
        let outcomes: Vec<_> = logs.iter().map(|log| self.replay_into(log, journal, &copies, gap)).collect();
        outcomes.into_iter().collect()
    }

    /// `gap` is the number of copies before the last one that is lost.
    fn replay_into(&self, log: &Path, journal: u64, copies: &[Copied<'_>], gap: Option<usize>) -> Result<()> {
        let disk = &*self.disk;
        let has_marker = disk.exists(&marker(log, journal))?;
        // To delete the marker is the way out of a damaged journal.
        if !has_marker && (gap.is_some() || !disk.exists(log)?) {
            return Ok(());
        }
        let _lock = disk.lock_dir(log)?;
        segment::check_versions(disk, log)?;
        let Some(header) = check::first_header(disk, log)? else { return check_replayed(disk, log) };
        // The log has removed its segments before the first header.
        let is_own = |copy: &&Copied<'_>| copy.salt == header.salt && copy.sequence >= header.sequence;
        let mut own: Vec<_> = copies.iter().filter(is_own).collect();
        // Without the marker, the log might have reused the place of the copies of earlier epochs.
        if !has_marker && !own.is_empty() {
            let epoch = match read_log(disk, log, header.member) {
                // It does not open anyway.
                Err(WalError::Corrupt { .. }) => return Ok(()),
                found => found?.epoch_max,
            };
            let seed = header.seed();
            own.retain(|copy| {
                record::decode_header(copy.bytes, seed).is_some_and(|record| record.place.epoch == epoch)
            });
        }
        let mut segments: BTreeMap<u64, Vec<&Copied<'_>>> = BTreeMap::new();
        for copy in own {
            segments.entry(copy.sequence).or_default().push(copy);
        }
        for (sequence, copies) in segments {
            let file = disk.open(&segment::path(log, sequence))?;
            if !write_copies(&*file, &copies)? {
                return Err(WalError::NotReplayed { dir: log.to_owned() });
            }
        }
        // A lost copy might be one of this log. Only a later copy with no hole before it shows that nothing is missing.
        if let Some(gap) = gap {
            match copies.iter().skip(gap).rfind(|copy| copy.salt == header.salt) {
                Some(last) if make_durable_up_to(disk, log, header.member, last)? => {}
                _ => return Err(WalError::NotReplayed { dir: log.to_owned() }),
            }
        }
        remove_if_exists(disk, &marker(log, journal))?;
        disk.sync_dir(log)?;
        if let Some(open) = &self.open {
            open.invitation.members.lock().remove(&header.salt);
        }
        Ok(())
    }

    /// Creates the files if there are none. `salt` is a random number.
    ///
    /// # Errors
    /// Those of [`Wal::create`].
    pub fn invite(&mut self, salt: u64) -> Result<Invitation> {
        if let Some(open) = &self.open {
            return Ok(open.invitation.clone());
        }
        let wal =
            Wal::create_small(self.disk.clone(), &self.dir, salt, self.sizes.first_bytes, self.options())?;
        let invitation = Invitation { journal: salt, members: Arc::default() };
        self.open = Some(Open {
            wal,
            invitation: invitation.clone(),
            last: LogIndex(0),
            unneeded: LogIndex(0),
            bytes: 0,
        });
        Ok(invitation)
    }

    /// Whether the next write of a log is small, and does not start a segment. So it takes about as long as a copy.
    pub fn is_small(&self, log: &Wal) -> bool {
        log.group.bytes_in_one_segment().is_some_and(|bytes| bytes <= self.sizes.buffer_bytes)
    }

    /// Copies the records that were appended to a log, without I/O. They are durable after [`Journal::sync`]. Returns false if
    /// the log must sync them itself.
    pub fn copy(&mut self, log: &mut Wal) -> bool {
        // Records that were written without a sync are no longer in the buffer.
        let is_in_buffer = !log.files.dirty;
        if !is_in_buffer || log.poison().is_some() || !self.is_small(log) {
            return false;
        }
        let (Some(open), Some(member)) = (&mut self.open, &mut log.journal) else { return false };
        if member.invitation.journal != open.invitation.journal || open.wal.poison().is_some() {
            return false;
        }
        debug_assert!(member.salt == log.salt, "a copy names its log by the salt");
        debug_assert!(member.since.is_none_or(|since| since <= open.bytes), "the journal only grows");

        // A log that never syncs itself would keep the journal from removing segments.
        let segment_bytes = self.sizes.segment_bytes;
        let is_behind = member.since.is_some_and(|since| open.bytes - since > segment_bytes / 2);
        let is_full = open.wal.size_bytes() > SEGMENTS_MAX * segment_bytes;
        if is_behind || is_full {
            return false;
        }

        let sequence = log.group.sequence();
        let (offset, bytes) = log.group.take_copy();
        let copy = Copied { salt: member.salt, sequence, offset, bytes };
        let index = open.last.next();
        let entry = Entry { term: VERSION, index, kind: EntryKind::Normal, payload: copy.encode().into() };
        if open.wal.append(&Batch { entries: &[entry], ..Batch::default() }).is_err() {
            return false;
        }
        // This is the first copy since the log has synced itself.
        if member.since.is_none() {
            member.since = Some(open.bytes);
            member.set_need(Some(index));
        }
        open.last = index;
        open.bytes += bytes.len() as u64;
        true
    }

    /// Makes all copies durable.
    ///
    /// # Errors
    /// Those of [`Wal::sync`]. The logs must then sync themselves, now and later.
    pub fn sync(&mut self) -> Result<()> {
        let Some(Open { wal, invitation, last, unneeded: stated, .. }) = &mut self.open else {
            return Ok(());
        };
        let unneeded = match invitation.first_needed() {
            Some(first) => first.previous(),
            None => *last,
        };
        debug_assert!(unneeded <= *last, "a log needs only entries that exist");
        debug_assert!(
            unneeded >= *stated,
            "no log needs an entry again that the journal has stated as unneeded"
        );
        // The statement lets a replay ignore damage in these entries. It is not worth a sync of its own.
        let has_new_copies = wal.appended() > wal.synced();
        if unneeded > *stated && has_new_copies {
            let hard_state = Some(HardState { commit: unneeded, ..HardState::default() });
            wal.append(&Batch { hard_state, ..Batch::default() })?;
            *stated = unneeded;
        }
        wal.sync().map(drop)
    }

    /// Removes a segment that no log needs, or prepares at most `spare_bytes` of the next one.
    ///
    /// # Errors
    /// Those of [`Wal::truncate_up_to`] and [`Wal::prepare_spare`]. No copy is lost.
    pub fn tidy(&mut self, spare_bytes: u64) -> Result<()> {
        let Some(Open { wal, invitation, .. }) = &mut self.open else { return Ok(()) };
        let Some(index) = wal.end_of_oldest_segment() else {
            return wal.prepare_spare(spare_bytes).map(drop);
        };
        if wal.size_bytes() > SEGMENTS_MAX * self.sizes.segment_bytes {
            invitation.forget_removed(&*self.disk);
        }
        let is_needed = invitation.first_needed().is_some_and(|first| first <= index);
        if !is_needed {
            // A log removes only entries that a durable snapshot mark covers.
            let snapshot_mark = Some(SnapshotMark { index, term: VERSION });
            wal.append(&Batch { snapshot_mark, ..Batch::default() })?;
            wal.sync()?;
            return wal.truncate_up_to(index);
        }
        wal.prepare_spare(spare_bytes).map(drop)
    }

    /// The size of the files that this process has created.
    pub fn held_bytes(&self) -> u64 {
        self.open.as_ref().map_or(0, |open| open.wal.space().held_bytes)
    }

    /// Removes the files, unless a log has not left or can still join. The next invitation begins a new journal.
    ///
    /// # Errors
    /// Disk errors.
    pub fn close(&mut self) -> Result<()> {
        let Some(Open { invitation, .. }) = &self.open else { return Ok(()) };
        invitation.forget_removed(&*self.disk);
        let can_be_joined = Arc::strong_count(&invitation.members) > 1;
        if can_be_joined || !invitation.members.lock().is_empty() {
            return Ok(());
        }
        // It holds the lock of the directory until the files are gone.
        let _locked = self.open.take();
        self.remove_files()
    }

    /// Newest first, so that what remains is an intact journal.
    fn remove_files(&self) -> Result<()> {
        let names = self.disk.list(&self.dir)?;
        let is_segment = |name: &&String| *name == segment::PREPARING || segment::sequence_of(name).is_some();
        for name in names.iter().rev().filter(is_segment) {
            self.disk.remove(&self.dir.join(name))?;
            self.disk.sync_dir(&self.dir)?;
        }
        Ok(())
    }

    const fn options(&self) -> WalOptions {
        WalOptions { segment_bytes: self.sizes.segment_bytes, ..WalOptions::new(MemberId(0)) }
    }
}

/// Bytes of a segment of a log.
struct Copied<'a> {
    salt: u64,
    sequence: u64,
    offset: u64,
    bytes: &'a [u8],
}

impl<'a> Copied<'a> {
    fn encode(&self) -> Vec<u8> {
        let header = [self.salt, self.sequence, self.offset].map(u64::to_le_bytes);
        [header.as_flattened(), self.bytes].concat()
    }

    fn decode(entry: &'a Entry, dir: &Path) -> Result<Self> {
        let mut fields = Fields(&entry.payload);
        match (entry.term, fields.u64(), fields.u64(), fields.u64()) {
            (VERSION, Some(salt), Some(sequence), Some(offset)) => {
                Ok(Self { salt, sequence, offset, bytes: fields.0 })
            }
            (version, ..) => Err(WalError::NewerVersion {
                segment: dir.to_owned(),
                offset: 0,
                found: format!("journal version {version}"),
            }),
        }
    }
}

/// Returns false if the file is too short.
fn write_copies(file: &dyn DiskFile, copies: &[&Copied<'_>]) -> Result<bool> {
    let size = file.size()?;
    if copies.iter().any(|copy| copy.offset.saturating_add(copy.bytes.len() as u64) > size) {
        return Ok(false);
    }
    copies.iter().try_for_each(|copy| file.write_at(copy.offset, copy.bytes))?;
    file.sync_data()?;
    Ok(true)
}

/// Reads a log without its payloads.
fn read_log(disk: &dyn Disk, log: &Path, member: MemberId) -> Result<recovery::Found> {
    recovery::read(disk, log, &WalOptions { payloads_after: LogIndex(u64::MAX), ..WalOptions::new(member) })
}

/// Returns false if the log has a hole before the end of a copy.
fn make_durable_up_to(disk: &dyn Disk, log: &Path, member: MemberId, last: &Copied<'_>) -> Result<bool> {
    let recovery::Found { header, tail, tail_from, .. } = read_log(disk, log, member)?;
    // After a failed sync, records can be readable without being on the disk.
    let file = disk.open(&segment::path(log, header.sequence))?;
    file.write_at(tail_from as u64, &tail)?;
    file.sync_data()?;
    let end = last.offset.saturating_add(last.bytes.len() as u64);
    Ok((header.sequence, (tail_from + tail.len()) as u64) >= (last.sequence, end))
}

/// The salt of the journal that a file names, if it is a marker.
fn salt_of_marker(name: &str) -> Option<u64> {
    u64::from_str_radix(name.strip_prefix(MARKER)?, 16).ok()
}

fn marker(log: &Path, journal: u64) -> PathBuf {
    log.join(format!("{MARKER}{journal:016x}"))
}

/// Whether the log in a directory can be opened only after a [replay](Journal::replay).
///
/// # Errors
/// Disk errors.
pub fn needs_replay(disk: &dyn Disk, log: &Path) -> Result<bool> {
    Ok(disk.exists(log)? && disk.list(log)?.iter().any(|name| name.starts_with(MARKER)))
}

pub(super) fn check_replayed(disk: &dyn Disk, log: &Path) -> Result<()> {
    if needs_replay(disk, log)? { Err(WalError::NotReplayed { dir: log.to_owned() }) } else { Ok(()) }
}
