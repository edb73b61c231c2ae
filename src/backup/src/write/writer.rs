//! One round of the backup of a partition: the leader uploads what is due, and the others drop what it has stored.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use synod_proto::admin::v1::{BackupStatus, CreateBackupResponse};
use synod_types::{Error, ErrorCode, Result};

use super::base::Upload;
use super::checkpoint::{Checkpoint, Source};
use super::entry::Queued;
use super::job::Job;
use super::note::Note;
use super::retention::Retention;
use super::shared::{Reply, Shared, lock};
use crate::format::frames::{FRAME_BYTES, Version};
use crate::format::keys::Keys;
use crate::format::messages::{Entries, Header, Hole, LastBase, Step, Verification};
use crate::format::names::{Folder, Piece};
use crate::location::Settings;
use crate::read::catalog::Catalog;
use crate::read::search;
use crate::store::bucket::Bucket;
use crate::store::{Object, Store};
use crate::time::millis;

/// A follower asks the store what it can drop from this size of its queue on.
const FOLLOWER_BYTES: usize = 1 << 20;

/// Without new entries, the head is written after this many upload intervals.
const IDLE_INTERVALS: u64 = 5;

/// A base is due after this many segments, and if they are larger than both the last base and `SEGMENT_BYTES_MIN`.
const SEGMENTS_MAX: u64 = 10_000;
const SEGMENT_BYTES_MIN: u64 = 1 << 30;

const CATALOG_INTERVAL_MS: u64 = 30_000;
const RETENTION_INTERVAL_MS: u64 = 3_600_000;
const RETENTION_RETRY_MS: u64 = 60_000;
const BASE_RETRY_MS_MAX: u64 = 300_000;

/// Objects stay this much longer than the retention, or twice as long, so that a restore that has begun can end.
const GRACE: Duration = Duration::from_hours(24);

/// Without new entries, the head is written at least this often, or in each round.
const IDLE_MS_MAX: u64 = 60_000;

/// A head that is further ahead of the clock would give its time to all later entries.
const CLOCK_STEP_MS_MAX: u64 = 30_000;

pub(crate) type Opener = Box<dyn Fn() -> Result<Arc<dyn Store>> + Send>;

/// The end of the timeline that a leader continues.
struct Tail {
    timeline: u64,
    /// Without a base, it is not stored.
    head: Header,
    /// The log index and the time in the stored head.
    stored: (u64, u64),
}

/// What a writer knows while its replica leads.
#[derive(Default)]
struct Leading {
    term: u64,
    /// Whether the backup is known to belong to this group.
    is_owner: bool,
    tail: Option<Tail>,
    /// The upload of a base of the tail's timeline.
    base: Option<Job<(LastBase, u64)>>,
    /// The requests that wait for the next base, for the one in progress, and for the head after it.
    next_requests: Vec<Reply>,
    base_requests: Vec<Reply>,
    head_requests: Vec<Reply>,
    base_problem: Option<Error>,
    base_retry_ms: u64,
    next_base_ms: u64,
    retention: Option<Job<Vec<Hole>>>,
    /// What the last retention has seen.
    holes: Vec<Hole>,
    /// Whether the tail cannot be restored from its newest base.
    is_broken: bool,
    /// The name and the start of this group, until the search for the backup of an earlier one has a result.
    to_search: Option<(String, u64)>,
    next_search_ms: u64,
    /// The end and the ID of that backup.
    search: Option<Job<Option<(u64, String)>>>,
    earlier: Option<(u64, String)>,
    retention_problem: Option<Error>,
    next_retention_ms: u64,
    catalog: Option<Catalog>,
    verification: Verification,
    next_catalog_ms: u64,
}

impl Leading {
    fn unusable(&self) -> BTreeSet<String> {
        self.verification.unusable.iter().cloned().collect()
    }
    fn fail_requests(&mut self, error: &Error) {
        for requests in [&mut self.next_requests, &mut self.base_requests, &mut self.head_requests] {
            requests.drain(..).for_each(|reply| reply(Err(error.clone())));
        }
    }
}

pub(crate) struct Writer {
    settings: Settings,
    folder: Folder,
    shared: Arc<Shared>,
    source: Source,
    open: Opener,
    /// Opened again after an error, which reads the credentials again.
    store: Option<Arc<dyn Store>>,
    leading: Leading,
    note: Option<Note>,
    /// The timeline and the last entry in the head that a follower has read last.
    followed: Option<(u64, u64)>,
    /// Whether each round waits for its retention, and for the base of the previous one.
    pub(crate) is_eager: bool,
    /// Whether the store keeps nothing.
    pub(super) is_export: bool,
}

impl Writer {
    pub(crate) fn new(
        settings: Settings,
        partition: u32,
        shared: Arc<Shared>,
        source: Source,
        open: Opener,
    ) -> Self {
        let folder = Folder { id: settings.id.clone(), partition };
        Self {
            note: Note::of(&settings),
            followed: None,
            settings,
            folder,
            shared,
            source,
            open,
            store: None,
            leading: Leading::default(),
            is_eager: false,
            is_export: false,
        }
    }

    /// Does what is due, and publishes the status. `requests` ask for a base, and `writes_head` for a head without delay.
    pub(crate) fn round(&mut self, requests: Vec<Reply>, writes_head: bool) -> Result<()> {
        let checkpoint = match (self.source)() {
            Ok(checkpoint) => checkpoint,
            Err(error) => {
                requests.into_iter().for_each(|reply| reply(Err(error.clone())));
                if error.code() == ErrorCode::NotLeader {
                    self.follow(&error);
                }
                return Err(error);
            }
        };
        if self.leading.term != checkpoint.term {
            self.leading
                .fail_requests(&Error::new(ErrorCode::NotLeader, "the leader has changed: try again"));
            self.leading = Leading { term: checkpoint.term, ..Leading::default() };
        }
        self.leading.next_requests.extend(requests);
        let result = self.bucket().and_then(|bucket| self.lead(&bucket, checkpoint, writes_head));
        if let Err(error) = &result {
            self.store = None;
            self.leading.fail_requests(error);
            self.leading.is_owner &= error.code() != ErrorCode::NotFound;
            lock(&self.shared.status).errors += 1;
        }
        self.publish(result.as_ref().err());
        result
    }

    fn bucket(&mut self) -> Result<Bucket> {
        // Opening would create the directory, which is then in the way of the one that returns.
        if self.store.is_none()
            && self.leading.next_requests.is_empty()
            && let Some(note) = self.note.as_ref().filter(|note| note.exists())
            && self.settings.location.is_missing_directory()?
        {
            return Err(note.vanished());
        }
        let store = self.store.take().map_or_else(&self.open, Ok)?;
        self.store = Some(store.clone());
        Ok(Bucket::new(store, Keys::read(self.settings.location.keys.as_deref())?))
    }

    fn follow(&mut self, not_leader: &Error) {
        std::mem::take(&mut self.leading).fail_requests(not_leader);
        lock(&self.shared.status).of_leader = None;
        // The leader reports errors of the store.
        if self.note_beginning().and_then(|()| self.drop_stored()).is_err() {
            (self.store, self.followed) = (None, None);
        }
    }

    fn note_beginning(&mut self) -> Result<()> {
        if self.note.as_ref().is_some_and(|note| !note.exists())
            && !self.bucket()?.owners(&self.folder.id)?.is_empty()
        {
            self.note.iter().for_each(Note::write);
        }
        Ok(())
    }

    fn drop_stored(&mut self) -> Result<()> {
        let queue = lock(&self.shared.queue);
        if queue.bytes() < FOLLOWER_BYTES && queue.block_bytes() == 0 {
            return Ok(());
        }
        drop(queue);
        let (bucket, mut found) = (self.bucket()?, None);
        // A listing costs much more than a read. It is needed only if the head stands still.
        if let Some((timeline, last)) = self.followed {
            let object = Object { name: self.folder.head(timeline), bytes: 1 };
            let (head, _) = bucket.first_message::<Header>(&object)?;
            found = (head.log_index > last).then_some((timeline, head));
        }
        if found.is_none() {
            let catalog = Catalog::without_segments(&bucket, self.folder.clone())?;
            found = catalog.newest().and_then(|newest| Some((newest.id, newest.header().ok()?.clone())));
        }
        if let Some((timeline, head)) = found {
            self.shared.trim((head.log_index, head.hash));
            self.followed = Some((timeline, head.log_index));
        }
        Ok(())
    }

    fn lead(&mut self, bucket: &Bucket, mut checkpoint: Checkpoint, writes_head: bool) -> Result<()> {
        if !self.leading.is_owner {
            self.take_over(bucket, &checkpoint)?;
            // The state must not be older than the head.
            checkpoint = (self.source)()?;
        }
        let now_ms = checkpoint.header.time_ms;
        let has_new_base = self.finish_base(now_ms);
        // A state in which the store changes costs memory.
        let Checkpoint { header, state, .. } = checkpoint;
        drop(state);
        let is_continued = self.upload_segments(bucket, &header)?;
        self.write_head(bucket, writes_head || has_new_base || !is_continued)?;
        if !is_continued && self.leading.base.is_none() {
            self.leading.tail = None;
        }
        // A base needs the latest findings. A new timeline follows all that exist, and begins only when the store responds.
        if now_ms >= self.leading.next_catalog_ms || self.is_base_due(bucket, now_ms) {
            self.read_catalog(bucket, now_ms)?;
        }
        if !self.leading.is_owner {
            self.shared.wake();
            return Ok(());
        }
        if self.is_base_due(bucket, now_ms) {
            self.start_base(bucket)?;
        }
        self.start_retention(bucket, now_ms)?;
        if self.finish_retention(now_ms) {
            self.read_catalog(bucket, now_ms)?;
        }
        self.search_earlier(bucket, now_ms)
    }

    fn search_earlier(&mut self, bucket: &Bucket, now_ms: u64) -> Result<()> {
        let leading = &mut self.leading;
        let is_due = leading.search.is_none() && now_ms >= leading.next_search_ms;
        if let Some((group, bootstrapped_ms)) = leading.to_search.clone().filter(|_| is_due) {
            let (bucket, id) = (bucket.clone(), self.folder.id.clone());
            // A group on kept volumes has written that backup itself.
            let is_earlier = move |(until_ms, _): &(u64, String)| *until_ms < bootstrapped_ms;
            let work = move |_: &_| Ok(search::newest_of(&bucket, &group, &id)?.filter(is_earlier));
            leading.search = Some(Job::start(&self.shared, work)?);
        }
        match Job::finish(&mut leading.search, self.is_eager) {
            Some(Err(error)) if error.is_retryable() => leading.next_search_ms = now_ms + CATALOG_INTERVAL_MS,
            // The backup does not depend on it, and the credentials can be limited to its own ID.
            Some(found) => (leading.earlier, leading.to_search) = (found.ok().flatten(), None),
            None => {}
        }
        Ok(())
    }

    fn read_catalog(&mut self, bucket: &Bucket, now_ms: u64) -> Result<()> {
        let leading = &mut self.leading;
        leading.verification = bucket.verification(&self.folder.id)?;
        let mut catalog = Catalog::without_segments(bucket, self.folder.clone())?;
        let has_bases = |catalog: &Catalog| catalog.bases().next().is_some();
        // Someone has emptied the store.
        leading.is_owner &= has_bases(&catalog) || !leading.catalog.as_ref().is_some_and(has_bases);
        catalog.remove_bases(&leading.unusable());
        catalog.add_holes(&leading.verification.holes);
        catalog.add_holes(&leading.holes);
        (leading.catalog, leading.next_catalog_ms) = (Some(catalog), now_ms + CATALOG_INTERVAL_MS);
        self.check_tail();
        Ok(())
    }

    fn check_tail(&mut self) {
        let Leading { tail, catalog, is_broken, .. } = &mut self.leading;
        let own = tail.as_ref().and_then(|tail| Some((tail.timeline, tail.head.base?.time_ms)));
        *is_broken = own.filter(|_| !self.is_export).is_some_and(|(id, base_ms)| {
            let timeline = catalog.iter().flat_map(|it| &it.timelines).find(|it| it.id == id);
            let run = timeline.and_then(|timeline| timeline.runs().pop());
            run.is_none_or(|run| !run.holes.is_empty() || run.bases.iter().all(|it| it.time_ms < base_ms))
        });
    }

    /// Makes sure that the backup belongs to this group, and finds its tail.
    fn take_over(&mut self, bucket: &Bucket, checkpoint: &Checkpoint) -> Result<()> {
        let (own, now_ms) = (checkpoint.owner(), checkpoint.header.time_ms);
        let leading = &mut self.leading;
        (leading.tail, leading.base, leading.catalog, leading.retention) = (None, None, None, None);
        leading.next_requests.append(&mut leading.base_requests);
        leading.next_requests.append(&mut leading.head_requests);
        self.read_catalog(bucket, now_ms)?;
        // The status must not show the backup of another group.
        let (catalog, verification) =
            (self.leading.catalog.take(), std::mem::take(&mut self.leading.verification));
        if let Some(catalog) = catalog.as_ref().filter(|_| !self.is_export) {
            let owners = bucket.owners(&self.folder.id)?;
            let is_empty = owners.is_empty() && catalog.bases().next().is_none();
            let may_begin = !self.leading.next_requests.is_empty();
            if let Some(note) = self.note.as_ref().filter(|note| is_empty && !may_begin && note.exists()) {
                return Err(note.vanished());
            }
            own.claim(bucket, catalog, &owners)?;
            self.note.iter().filter(|note| !note.exists()).for_each(Note::write);
            if own.partition == 0
                && now_ms < own.bootstrapped_ms.saturating_add(millis(self.settings.retention))
            {
                self.leading.to_search = Some((checkpoint.header.group.clone(), own.bootstrapped_ms));
            }
        }
        let newest = catalog.as_ref().and_then(Catalog::newest).filter(|it| !it.bases.is_empty());
        self.leading.tail = newest.and_then(|newest| {
            let head = newest.header().ok().filter(|head| head.base.is_some())?.clone();
            Some(Tail { timeline: newest.id, stored: (head.log_index, head.time_ms), head })
        });
        (self.leading.catalog, self.leading.verification, self.leading.is_owner) =
            (catalog, verification, true);
        self.check_tail();
        Ok(())
    }

    /// Returns whether a base is complete.
    fn finish_base(&mut self, now_ms: u64) -> bool {
        let leading = &mut self.leading;
        match (Job::finish(&mut leading.base, self.is_eager), &mut leading.tail) {
            (Some(Ok((base, uploaded_bytes))), Some(tail)) => {
                lock(&self.shared.status).uploaded_bytes += uploaded_bytes;
                leading.next_catalog_ms = 0;
                (tail.head.base, tail.stored) = (Some(base), (0, 0));
                (leading.base_problem, leading.base_retry_ms) = (None, 0);
                leading.head_requests.append(&mut leading.base_requests);
                true
            }
            (Some(Err(error)), _) => {
                lock(&self.shared.status).errors += 1;
                leading.base_requests.drain(..).for_each(|reply| reply(Err(error.clone())));
                let first_ms = millis(self.settings.upload_interval);
                leading.base_retry_ms = (2 * leading.base_retry_ms).max(first_ms).min(BASE_RETRY_MS_MAX);
                (leading.base_problem, leading.next_base_ms) = (Some(error), now_ms + leading.base_retry_ms);
                self.store = None;
                false
            }
            _ => false,
        }
    }

    /// Advances the tail to a checkpoint. Returns false if the queue does not continue it.
    fn upload_segments(&mut self, bucket: &Bucket, until: &Header) -> Result<bool> {
        let Some(Tail { timeline, head, .. }) = &mut self.leading.tail else { return Ok(false) };
        if head.time_ms > until.time_ms + CLOCK_STEP_MS_MAX || head.log_index > until.log_index {
            return Ok(false);
        }
        while (head.log_index, head.hash) != (until.log_index, until.hash) {
            let point = (head.log_index, head.hash);
            let entries = self.shared.entries_after(point, until.log_index);
            let Some((header, frames)) = entries.and_then(|entries| segment(head, until, entries)) else {
                return Ok(false);
            };
            let (after, last, time_ms) = (head.log_index, header.log_index, header.time_ms);
            let piece =
                Piece { timeline: *timeline, after, last, time_ms, term: self.leading.term, bytes: 0 };
            let frames =
                std::iter::once(header.encode_to_vec()).chain(frames.iter().map(Entries::encode_to_vec));
            let bytes = bucket.write(&self.folder.object(&piece).name, Version::Plain, 0, frames.map(Ok))?;
            lock(&self.shared.status).uploaded_bytes += bytes;
            let base = head.base.map(|base| LastBase {
                segments: base.segments + 1,
                segment_bytes: base.segment_bytes + bytes,
                ..base
            });
            *head = Header { base, steps: Vec::new(), ..header };
        }
        (head.time_ms, head.sizes) = (head.time_ms.max(until.time_ms), until.sizes);
        Ok(true)
    }

    fn write_head(&mut self, bucket: &Bucket, is_urgent: bool) -> Result<()> {
        let Some(Tail { timeline, head, stored }) = &mut self.leading.tail else { return Ok(()) };
        if let Some(base) = head.base {
            // The queues of all replicas keep what the stored head lacks.
            let is_urgent = is_urgent || lock(&self.shared.queue).is_filling();
            let interval_ms = millis(self.settings.upload_interval);
            let idle_ms = IDLE_MS_MAX.min(IDLE_INTERVALS * interval_ms);
            // The window of the group opens only when all heads have passed the first bases of all partitions.
            let is_first = stored.1 < base.time_ms + idle_ms;
            // Some stores limit the writes to one name, and each one can leave a version.
            let delay_ms = if head.log_index > stored.0 || is_first { interval_ms / 2 } else { idle_ms };
            let has_changed = head.log_index > stored.0 || head.time_ms > stored.1;
            if has_changed && is_urgent || head.time_ms >= stored.1 + delay_ms.max(1) {
                bucket.write_message(&self.folder.head(*timeline), head)?;
                *stored = (head.log_index, head.time_ms);
            }
            let response = CreateBackupResponse { time_ms: base.time_ms, bytes: base.bytes };
            self.leading.head_requests.drain(..).for_each(|reply| reply(Ok(response)));
        }
        if head.base.is_none() || stored.0 == head.log_index {
            self.shared.trim((head.log_index, head.hash));
        }
        Ok(())
    }

    fn is_base_due(&self, bucket: &Bucket, now_ms: u64) -> bool {
        let leading = &self.leading;
        let is_outdated = leading.tail.as_ref().and_then(|tail| tail.head.base).is_none_or(|base| {
            // A listing can lag behind.
            leading.is_broken && now_ms >= base.time_ms + CATALOG_INTERVAL_MS
                || now_ms >= base.time_ms.saturating_add(millis(self.settings.base_interval))
                || base.key_id.to_be_bytes() != bucket.keys.current.id
                || base.segments >= SEGMENTS_MAX
                || base.segment_bytes > base.bytes.max(SEGMENT_BYTES_MIN)
        });
        leading.base.is_none()
            && (!leading.next_requests.is_empty() || is_outdated && now_ms >= leading.next_base_ms)
    }

    /// Uploads the current state: in the timeline of the tail, or as the start of a new one.
    fn start_base(&mut self, bucket: &Bucket) -> Result<()> {
        let mut checkpoint = (self.source)()?;
        let tail = match (self.upload_segments(bucket, &checkpoint.header)?, &mut self.leading.tail) {
            (true, Some(tail)) => tail,
            (_, tail) => {
                let known = self.leading.catalog.iter().flat_map(|it| &it.timelines).map(|it| it.id + 1);
                let timeline = known.fold(checkpoint.header.time_ms, u64::max);
                tracing::info!(
                    backup = self.folder.id,
                    partition = self.folder.partition,
                    timeline,
                    "new timeline"
                );
                tail.insert(Tail { timeline, head: checkpoint.header.clone(), stored: (0, 0) })
            }
        };
        checkpoint.header.time_ms = tail.head.time_ms;
        // The program that receives an export can be older.
        checkpoint.has_packs &= !self.is_export;
        let upload = Upload {
            bucket: bucket.clone(),
            folder: self.folder.clone(),
            timeline: tail.timeline,
            previous: self
                .leading
                .catalog
                .iter()
                .flat_map(Catalog::bases)
                .max_by_key(|it| it.time_ms)
                .copied(),
            unusable: self.leading.unusable(),
        };
        self.leading.base =
            Some(Job::start(&self.shared, move |is_cancelled| upload.run(checkpoint, is_cancelled))?);
        self.leading.base_requests.append(&mut self.leading.next_requests);
        Ok(())
    }

    fn start_retention(&mut self, bucket: &Bucket, now_ms: u64) -> Result<()> {
        let (leading, retention) = (&mut self.leading, self.settings.retention);
        let Some(Tail { timeline, .. }) = leading.tail.as_ref().filter(|tail| tail.head.base.is_some())
        else {
            return Ok(());
        };
        if leading.retention.is_none() && now_ms >= leading.next_retention_ms {
            let interval_ms = RETENTION_INTERVAL_MS.min(millis(retention));
            let pass = Retention {
                bucket: bucket.clone(),
                folder: self.folder.clone(),
                current: *timeline,
                horizon_ms: now_ms.saturating_sub(millis(retention.saturating_add(retention.min(GRACE)))),
                bases_min: 1 + millis(retention) / millis(self.settings.base_interval).max(1),
                unusable: leading.unusable(),
                unfinished: Duration::from_millis(interval_ms),
            };
            leading.next_retention_ms = now_ms + interval_ms;
            leading.retention = Some(Job::start(&self.shared, move |_| pass.run())?);
        }
        Ok(())
    }

    /// Returns whether objects can have been deleted.
    fn finish_retention(&mut self, now_ms: u64) -> bool {
        let leading = &mut self.leading;
        let Some(result) = Job::finish(&mut leading.retention, self.is_eager) else { return false };
        leading.retention_problem = result.map(|holes| leading.holes = holes).err();
        if leading.retention_problem.is_some() {
            lock(&self.shared.status).errors += 1;
            leading.next_retention_ms = leading.next_retention_ms.min(now_ms + RETENTION_RETRY_MS);
        }
        true
    }

    fn publish(&mut self, error: Option<&Error>) {
        let Leading { tail, catalog, verification, base_problem, retention_problem, earlier, .. } =
            &mut self.leading;
        let (earlier_until_ms, earlier_id) = earlier.clone().unwrap_or_default();
        if let Some(tail) = tail
            && let Some(own) =
                catalog.iter_mut().flat_map(|it| &mut it.timelines).find(|it| it.id == tail.timeline)
        {
            own.until_ms = own.until_ms.max(tail.stored.1);
        }
        let problem = error.or(base_problem.as_ref()).or(retention_problem.as_ref());
        let status = BackupStatus {
            windows: catalog.as_ref().map(Catalog::windows).unwrap_or_default(),
            last_base_ms: catalog
                .iter()
                .flat_map(Catalog::bases)
                .map(|base| base.time_ms)
                .max()
                .unwrap_or_default(),
            queued_bytes: 0,
            problem: problem.map(ToString::to_string).unwrap_or_default(),
            verified_ms: verification.time_ms,
            verification_problem: verification.problem.clone().unwrap_or_default(),
            earlier_id,
            earlier_until_ms,
        };
        let before = lock(&self.shared.status).of_leader.replace(status);
        let (backup, partition) = (&self.folder.id, self.folder.partition);
        match (before.is_some_and(|before| !before.problem.is_empty()), problem) {
            (false, Some(error)) if !self.is_export => {
                tracing::warn!(backup, partition, %error, "backup fails");
            }
            (true, None) => tracing::info!(backup, partition, "backup works again"),
            _ => {}
        }
    }
}

/// The header and the other frames of the segment that continues a head. `None` without entries.
fn segment(head: &Header, until: &Header, entries: Vec<Queued>) -> Option<(Header, Vec<Entries>)> {
    let mut header = Header { time_ms: head.time_ms, sizes: None, ..until.clone() };
    let (mut frames, mut frame_bytes) = (Vec::<Entries>::new(), 0);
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
