//! Reads a log on startup: finds its end, and distinguishes an incomplete last write from damage.
//!
//! # Incomplete write or damage
//!
//! Records have consecutive sequence numbers (lsn). Reading stops at the first place where the next number does not
//! follow. There are two possible reasons:
//! - **Incomplete write.** When the host stopped, a group was being written. Parts of it can exist in any order, with
//!   holes. The group was never acknowledged, so the log discards everything after the first hole.
//! - **Damage.** The disk has damaged durable records. The replica might have acknowledged them, so it must not
//!   continue without them.
//!
//! Every record contains the last lsn that was **known to be durable when the record was appended** (`synced`). A
//! segment's header states the same for all records before the segment. This distinguishes the two cases:
//!
//! > The log is damaged if any record or header after the hole states that the missing record was durable.
//!
//! A record of an incomplete group never states this, because no record of that group was durable when the others were
//! appended. An older record does not state it either. A record that was appended after the missing one became durable
//! always does.
//!
//! Damage in the last group cannot be detected if no record was appended after it: it looks like an incomplete write.
//! An idle replica therefore seals the log ([`Wal::seal`](super::Wal::seal)), which appends such a record after the
//! last entry.
//!
//! # Leftover bytes after the end
//!
//! Bytes after the end of the log are never erased. They come from an earlier use of the segment or from a discarded
//! group. They are never read as records of the log, because:
//! - Within one epoch, each lsn is used once. Records of an earlier use have a lower lsn than the expected one.
//! - Opening the log starts a new epoch, which is greater than that of any valid record, including records after the
//!   end. The first records of the epoch are durable before anything else is appended, and reading never continues with
//!   a lower epoch. So a leftover record of a discarded group, whose lsn is used again, does not follow the records
//!   that replace the group. The same epoch can only have been used by a failed open that left no valid record.
//!
//! # Durability of the records that were read
//!
//! A readable record is not necessarily on the disk. After a failed sync, the kernel can return data that it has
//! dropped and will not write again. So opening the log writes all records again that no later record proves to be
//! durable, and syncs them before it returns.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use synod_types::{LogIndex, MemberId};

use super::backlog::{Location, Unread};
use super::error::{Result, WalError};
use super::group::BLOCK_BYTES;
use super::record::{self, ALIGNMENT_BYTES};
use super::replay::Replay;
use super::segment::{self, Header, Segment, Start};
use super::window::Window;
use super::{Lsn, Recovered, WalOptions};
use crate::disk::Disk;

/// A run of zeros that a search skips at once.
const ZEROS: [u8; 128 * ALIGNMENT_BYTES] = [0; _];

/// The content and metadata of a log.
pub(super) struct Found {
    /// The segments in use, at least one.
    pub(super) segments: VecDeque<Segment>,
    /// The header of the last segment.
    pub(super) header: Header,
    /// The bytes of the last segment from `tail_from` to the end of its last record, as they were checked.
    pub(super) tail: Vec<u8>,
    /// The offset of the first block that is not known to be durable.
    pub(super) tail_from: usize,
    /// The files after the last segment.
    pub(super) spares: Vec<(u64, PathBuf)>,
    pub(super) next_lsn: Lsn,
    /// The last record that is known to be durable.
    pub(super) proven: Lsn,
    /// The greatest epoch in any valid record.
    pub(super) epoch_max: u64,
    pub(super) recovered: Recovered,
    pub(super) unread: VecDeque<Unread>,
}

/// The state while the log is being read.
struct LogReader {
    seed: u32,
    next_lsn: Lsn,
    epoch: u64,
    epoch_max: u64,
    proven: Lsn,
    /// The offsets of the records after `proven`, in the last segment.
    unproven: VecDeque<(Lsn, usize)>,
    replay: Replay,
}

/// A segment in use.
struct LiveSegment {
    path: PathBuf,
    header: Header,
    /// The end of its last record.
    end: usize,
}

/// Reads a log.
pub(super) fn read(disk: &dyn Disk, dir: &Path, options: &WalOptions) -> Result<Found> {
    let member = options.member;
    let names = disk.list(dir)?;
    let mut files = names.iter().filter_map(|name| segment::sequence_of(name));
    let first = files.next().ok_or_else(|| WalError::NoLog { dir: dir.to_owned() })?;
    let path = segment::path(dir, first);
    let (Start::Segment(header), window) = open_segment(disk, &path, first, member)? else {
        return Err(WalError::Corrupt {
            segment: path,
            offset: 0,
            lsn: Lsn(0),
            evidence: "it is the first segment, which always has a header".into(),
        });
    };
    let mut reading = LogReader::new(&header, Replay::new(options));
    let mut segments = VecDeque::new();
    let mut last = reading.walk(path, header, window, &mut segments)?;
    let mut spares = Vec::new();
    for sequence in files {
        let path = segment::path(dir, sequence);
        match open_segment(disk, &path, sequence, member)? {
            (Start::Segment(header), window) => {
                let (live, _) = &last;
                let follows = header.first_lsn == reading.next_lsn
                    && header.salt == live.header.salt
                    && header.epoch >= reading.epoch
                    && spares.is_empty();
                if !follows {
                    let evidence = format!("segment {sequence:016x} starts with record {}", header.first_lsn);
                    return Err(reading.corrupt(live, evidence));
                }
                last = reading.walk(path, header, window, &mut segments)?;
            }
            (Start::Spare, _) => spares.push((sequence, path)),
        }
    }
    reading.finish(disk, last, segments, spares)
}

/// Opens a file and reads its header.
fn open_segment(disk: &dyn Disk, path: &Path, sequence: u64, member: MemberId) -> Result<(Start, Window)> {
    let mut window = Window::open(disk, path)?;
    let file_bytes = window.size;
    let start =
        segment::read_start(window.read(0, 0, segment::HEADER_BYTES)?, file_bytes, path, sequence, member)?;
    Ok((start, window))
}

impl LogReader {
    fn new(first: &Header, replay: Replay) -> Self {
        Self {
            seed: first.seed(),
            next_lsn: first.first_lsn,
            epoch: first.epoch,
            epoch_max: first.epoch,
            proven: first.first_lsn.previous(),
            unproven: VecDeque::new(),
            replay,
        }
    }

    /// Reads the records of a segment up to the last consecutive one.
    fn walk(
        &mut self,
        path: PathBuf,
        header: Header,
        mut window: Window,
        segments: &mut VecDeque<Segment>,
    ) -> Result<(LiveSegment, Window)> {
        self.epoch = header.epoch;
        self.proven = header.first_lsn.previous();
        self.unproven.clear();
        let mut live = LiveSegment { path, header, end: segment::HEADER_BYTES };
        let mut index_max = LogIndex(0);
        while let Some(record) =
            record::decode_header(window.record(self.tail_from(&header), live.end, self.seed)?, self.seed)
            && let Some(body) = record.body(self.seed)
            && record.place.lsn == self.next_lsn
            && record.place.epoch >= self.epoch
        {
            let decoded = body.decode_without_payload().filter(|_| !record.is_unknown());
            let decoded = decoded.ok_or_else(|| WalError::NewerVersion {
                segment: live.path.clone(),
                offset: live.end as u64,
                found: format!("record of kind {} and variant {}", body.kind, body.variant),
            })?;
            let location = Location { lsn: self.next_lsn, sequence: header.sequence, offset: live.end };
            let entry = self.replay.apply(decoded, body.payload, location);
            index_max = index_max.max(entry.map_err(|evidence| self.corrupt(&live, evidence))?);
            self.epoch = record.place.epoch;
            self.prove(record.place.synced);
            self.unproven.push_back((self.next_lsn, live.end));
            self.next_lsn = self.next_lsn.next();
            live.end += record.encoded_bytes();
        }
        self.epoch_max = self.epoch_max.max(self.epoch);
        segments.push_back(Segment {
            sequence: header.sequence,
            size: u64::from(header.size),
            file_bytes: window.size as u64,
            index_max,
            preamble: header.first_lsn,
        });
        Ok((live, window))
    }

    /// The first block of the current segment that is not known to be durable. Each record leaves at least itself unproven.
    fn tail_from(&self, header: &Header) -> usize {
        // The header is proven to be durable only when a record in the segment is.
        let unproven = self.unproven.front().filter(|_| self.proven >= header.first_lsn);
        unproven.map_or(0, |(_, start)| start - start % BLOCK_BYTES)
    }

    fn prove(&mut self, synced: Lsn) {
        self.proven = self.proven.max(synced);
        while self.unproven.front().is_some_and(|(lsn, _)| *lsn <= self.proven) {
            self.unproven.pop_front();
        }
    }

    /// Searches for leftover records after the end of the log, at any aligned offset. Returns the distance from `from`
    /// to the end of the last discarded record.
    fn search(&mut self, live: &LiveSegment, path: &Path, mut window: Window, from: usize) -> Result<usize> {
        let mut cut_end = from;
        let mut at = from;
        let file_bytes = window.size;
        while let rest = window.read(at, at, ZEROS.len())?
            && rest.len() >= record::HEADER_BYTES
        {
            let Some(record) = record::decode_header(rest, self.seed) else {
                // Most of a new segment is zeros, and no header is.
                at += if rest.starts_with(&ZEROS) {
                    ZEROS.len() - record::HEADER_BYTES
                } else {
                    ALIGNMENT_BYTES
                };
                continue;
            };
            let record::Place { epoch, lsn, synced } = record.place;
            if synced >= self.next_lsn {
                let place = format!("record {lsn} at offset {at} of \"{}\"", path.display());
                let evidence = format!("{place} states that record {synced} was durable");
                return Err(self.corrupt(live, evidence));
            }
            self.epoch_max = self.epoch_max.max(epoch);
            let end = at + record.encoded_bytes();
            if epoch >= self.epoch && lsn >= self.next_lsn {
                cut_end = end.min(file_bytes);
            }
            // Skip the payload of a valid record, because it can contain anything.
            let whole = record::decode_header(window.read(at, at, end - at)?, self.seed);
            at = match whole.and_then(|record| record.body(self.seed)) {
                Some(_) => end,
                None => at + ALIGNMENT_BYTES,
            };
        }
        Ok(cut_end - from)
    }

    fn corrupt(&self, live: &LiveSegment, evidence: String) -> WalError {
        WalError::Corrupt {
            segment: live.path.clone(),
            offset: live.end as u64,
            lsn: self.next_lsn,
            evidence,
        }
    }

    /// Checks what follows the last record.
    fn finish(
        mut self,
        disk: &dyn Disk,
        (live, mut window): (LiveSegment, Window),
        segments: VecDeque<Segment>,
        spares: Vec<(u64, PathBuf)>,
    ) -> Result<Found> {
        let tail_from = self.tail_from(&live.header);
        let tail_bytes = live.end - tail_from;
        let tail = window.read(tail_from, tail_from, tail_bytes)?;
        let tail = tail.get(..tail_bytes).unwrap_or(tail).to_vec();
        let torn_tail_bytes = self.search(&live, &live.path, window, live.end)?;
        for (_, path) in &spares {
            self.search(&live, path, Window::open(disk, path)?, segment::HEADER_BYTES)?;
        }
        let replay = std::mem::take(&mut self.replay);
        let recovered = replay.finish(torn_tail_bytes as u64);
        let (recovered, unread) = recovered.map_err(|evidence| self.corrupt(&live, evidence))?;
        Ok(Found {
            segments,
            header: live.header,
            tail,
            tail_from,
            spares,
            next_lsn: self.next_lsn,
            proven: self.proven,
            epoch_max: self.epoch_max,
            recovered,
            unread,
        })
    }
}
