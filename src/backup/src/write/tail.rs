//! The end of the timeline that a leader writes: which one it can continue, how a new one begins, and how it advances.

use std::time::Duration;

use super::entry::Queued;
use super::shared::{Shared, lock};
use crate::format::frames::FRAME_BYTES;
use crate::format::messages::{Cause, Entries, Header, LaterWrites, Origin, START_MS, Silence, Step};
use crate::read::catalog::{Catalog, Timeline};
use crate::time::millis;

/// Without new entries, the head is written after this many upload intervals.
const IDLE_INTERVALS: u64 = 5;

/// Without new entries, the head is written at least this often, or in each round.
const IDLE_MS_MAX: u64 = 60_000;

/// A head that is further ahead of the clock would give its time to all later entries.
const CLOCK_STEP_MS_MAX: u64 = 30_000;

/// A head keeps this many silences, the longest ones.
const SILENCES_MAX: usize = 16;

pub(super) fn idle_ms(upload_interval: Duration) -> u64 {
    IDLE_MS_MAX.min(IDLE_INTERVALS * millis(upload_interval))
}

/// Whether a head has an entry that a state lacks. The state must have been confirmed after the head was read.
pub(super) fn has_other_entries(shared: &Shared, head: &Header, state: &Header) -> bool {
    // After an epoch, a shorter log can have issued the higher numbers. A new leader can advance the index past them, but not the
    // position.
    head.log_index > state.log_index
        || head.number > state.number
        || head.position > state.position
        || lock(&shared.queue).contradicts((head.log_index, head.hash))
}

/// The timeline that a new one follows, unless the leader can continue it.
#[derive(Clone)]
pub(super) struct Parent {
    /// 0 if it is in another backup, or there is none.
    pub(super) timeline: u64,
    pub(super) head: Header,
    pub(super) cause: Cause,
}

impl Parent {
    /// The tip that is closest to a state, which must have been confirmed after the catalog was read.
    pub(super) fn find(catalog: &Catalog, shared: &Shared, state: &Header) -> Option<Self> {
        let is_other = |head: &Header| has_other_entries(shared, head, state);
        let closeness = |tip: &&Timeline| {
            let of_head = tip.header().ok().map(|head| {
                let is_own = shared.entries_after((head.log_index, head.hash), head.log_index).is_some();
                (is_own, head.epoch == state.epoch, !is_other(head))
            });
            (of_head, tip.until_ms, tip.id)
        };
        let tip = catalog.tips().max_by_key(closeness)?;
        let mut head = tip.header().cloned().unwrap_or_default();
        if !is_other(&head) {
            return Some(Self { timeline: tip.id, head, cause: Cause::Gap });
        }
        let numbers = catalog.timelines.iter().filter_map(|it| Some(it.header().ok()?.number));
        head.later_writes = Some(LaterWrites {
            id: catalog.folder.id.clone(),
            until_ms: tip.until_ms,
            number: numbers.max().unwrap_or_default(),
            found_ms: state.time_ms,
            epoch: state.epoch,
        });
        Some(Self { timeline: tip.id, head, cause: Cause::OlderState })
    }
}

pub(super) struct Tail {
    pub(super) timeline: u64,
    /// Without a base, it is not stored.
    pub(super) head: Header,
    /// The log index and the time in the stored head.
    pub(super) stored: (u64, u64),
    upload_interval: Duration,
}

impl Tail {
    pub(super) fn continuing(parent: &Parent, now_ms: u64, upload_interval: Duration) -> Self {
        let timeline = parent.timeline;
        let head = Header { continued_ms: now_ms, ..parent.head.clone() };
        Self { timeline, stored: (head.log_index, head.time_ms), head, upload_interval }
    }

    /// A new timeline that begins with a state.
    pub(super) fn beginning(
        catalog: Option<&Catalog>,
        parent: Option<&Parent>,
        state: &Header,
        upload_interval: Duration,
    ) -> Self {
        let cause = parent.map_or(Cause::Gap, |it| it.cause);
        let stored = parent.zip(catalog).and_then(|(parent, catalog)| catalog.timeline(parent.timeline));
        let mut head = parent.map(|it| it.head.clone()).unwrap_or_default();
        let parent_ms = stored.filter(|_| cause != Cause::Displaced).map_or(head.time_ms, |it| it.until_ms);
        // No time belongs to both, unless the clocks were set back.
        let is_close = parent_ms < state.time_ms + CLOCK_STEP_MS_MAX;
        let time_ms = if is_close { state.time_ms.max(parent_ms + 1) } else { state.time_ms };
        let parent_id = stored.map_or(0, |it| it.id);
        let rivals =
            catalog.into_iter().flat_map(Catalog::tips).map(|it| it.id).filter(|id| *id != parent_id);
        let origin = Origin {
            parent: parent_id,
            parent_ms,
            log_index: state.log_index,
            hash: state.hash,
            time_ms,
            cause: cause.into(),
            rivals: rivals.collect(),
            // Ranks are matched if they have begun within `START_MS`, and a copy takes as long to reach all partitions.
            is_contested: cause != Cause::Gap && state.time_ms < head.continued_ms + 2 * START_MS,
        };
        // Clocks that were set back can still be ahead.
        head.silences.iter_mut().for_each(|silence| silence.until_ms = silence.until_ms.min(time_ms));
        head.silences.retain(|silence| silence.ms() > CLOCK_STEP_MS_MAX);
        let head = Header {
            time_ms: if parent.is_some() { parent_ms.min(time_ms) } else { time_ms },
            origin: Some(origin),
            silences: head.silences,
            later_writes: head.later_writes,
            continued_ms: head.continued_ms,
            ..state.clone()
        };
        let known = catalog.into_iter().flat_map(|it| &it.timelines).map(|it| it.id + 1);
        let mut tail =
            Self { timeline: known.fold(time_ms, u64::max), head, stored: (0, 0), upload_interval };
        tail.pass_to(time_ms);
        tail
    }

    /// What the next timeline follows. A timeline without a base is not in the store, so its own `parent` remains.
    pub(super) fn into_parent(self, cause: Cause, parent: Option<Parent>) -> Option<Parent> {
        let Some(base) = self.head.base else { return parent };
        let head = Header { time_ms: self.stored.1.max(base.time_ms), ..self.head };
        Some(Parent { timeline: self.timeline, head, cause })
    }

    /// Whether a state can follow, if the queue has the entries in between.
    pub(super) const fn can_reach(&self, state: &Header) -> bool {
        self.head.time_ms <= state.time_ms + CLOCK_STEP_MS_MAX && self.head.log_index <= state.log_index
    }

    /// Whether the stored head must be replaced by one with this entry and time.
    pub(super) fn is_head_due(&self, log_index: u64, time_ms: u64, is_urgent: bool) -> bool {
        let Some(base) = self.head.base else { return false };
        let idle_ms = idle_ms(self.upload_interval);
        // The window of the group opens only when all heads have passed the first bases of all partitions.
        let is_first = self.stored.1 < base.time_ms + idle_ms;
        let has_entries = log_index > self.stored.0;
        // Some stores limit the writes to one name, and each one can leave a version.
        let delay_ms = if has_entries || is_first { millis(self.upload_interval) / 2 } else { idle_ms };
        (has_entries || time_ms > self.stored.1) && is_urgent || time_ms >= self.stored.1 + delay_ms.max(1)
    }

    /// Advances the time, unless it is later already.
    fn pass_to(&mut self, time_ms: u64) {
        let Header { time_ms: own_ms, silences, .. } = &mut self.head;
        let silence = Silence { from_ms: *own_ms, until_ms: time_ms };
        if silence.ms() > CLOCK_STEP_MS_MAX.max(2 * millis(self.upload_interval)) {
            if silences.len() >= SILENCES_MAX
                && let Some((shortest, _)) = silences.iter().enumerate().min_by_key(|(_, it)| it.ms())
            {
                silences.remove(shortest);
            }
            silences.push(silence);
        }
        *own_ms = time_ms.max(*own_ms);
    }

    /// The header and the other frames of the segment that continues the head toward a state. `None` without entries.
    pub(super) fn segment(&self, until: &Header, entries: Vec<Queued>) -> Option<(Header, Vec<Entries>)> {
        let mut header = Header { time_ms: self.head.time_ms, sizes: None, ..until.clone() };
        let mut frames = Vec::<Entries>::new();
        let mut frame_bytes = 0;
        for Queued { mut entry, steps, number } in entries {
            // No write in it was acknowledged before the time of the head, and times never decrease.
            entry.time_ms = entry.time_ms.max(header.time_ms);
            header.steps.extend(steps.into_iter().map(|step| Step { time_ms: entry.time_ms, ..step }));
            (header.log_index, header.hash, header.time_ms, header.number) =
                (entry.log_index, entry.hash, entry.time_ms, number);
            frame_bytes += entry.data.len();
            match frames.last_mut().filter(|_| frame_bytes < FRAME_BYTES) {
                Some(frame) => frame.entries.push(entry),
                None => {
                    frame_bytes = entry.data.len();
                    frames.push(Entries { entries: vec![entry] });
                }
            }
        }
        if header.log_index == until.log_index {
            (header.time_ms, header.sizes) = (header.time_ms.max(until.time_ms), until.sizes);
        }
        (!frames.is_empty()).then_some((header, frames))
    }

    /// Advances the head over a segment of this size.
    pub(super) fn add_segment(&mut self, header: &Header, frames: &[Entries], bytes: u64) {
        frames.iter().flat_map(|frame| &frame.entries).for_each(|entry| self.pass_to(entry.time_ms));
        self.reach(header);
        if let Some(base) = &mut self.head.base {
            base.segments += 1;
            base.segment_bytes += bytes;
        }
    }

    /// Advances the head to a point whose entries are stored.
    pub(super) fn reach(&mut self, point: &Header) {
        self.pass_to(point.time_ms);
        let head = &mut self.head;
        (head.log_index, head.hash, head.number) = (point.log_index, point.hash, point.number);
        (head.sizes, head.epoch, head.position) = (point.sizes, point.epoch, point.position);
    }

    /// The time before which objects expire, and forgets what the head has from before it. Silences do not count toward their age: a
    /// clock that jumps ahead must not delete the window.
    pub(super) fn expire(&mut self, age: Duration) -> u64 {
        let Header { time_ms, silences, later_writes, .. } = &mut self.head;
        let mut horizon_ms = time_ms.saturating_sub(millis(age));
        for silence in silences.iter().rev() {
            if silence.until_ms > horizon_ms {
                horizon_ms = horizon_ms.saturating_sub(silence.ms());
            }
        }
        silences.retain(|silence| silence.until_ms > horizon_ms);
        later_writes.take_if(|it| it.until_ms.min(it.found_ms) < horizon_ms);
        horizon_ms
    }
}
