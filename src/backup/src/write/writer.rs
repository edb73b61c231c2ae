//! One round of the backup of a partition: the leader uploads what is due, and the others drop what it has stored.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use prost::Message as _;
use synod_proto::admin::v1::{BackupStatus, CreateBackupResponse};
use synod_types::{Error, ErrorCode, Result};

use super::queue::Queued;
use super::{Checkpoint, Reply, Shared, Source, lock, retention};
use crate::bucket::Bucket;
use crate::format::frames::FRAME_BYTES;
use crate::format::keys::Keys;
use crate::format::messages::{Entries, Header, LastBase, Step, Verification};
use crate::format::names::{Folder, Piece};
use crate::read::catalog::Catalog;
use crate::store::{Store, ended, spawn};
use crate::{Settings, millis};

/// The size of a segment at which the next one begins, and that of the queue at which a round begins early.
pub(super) const SEGMENT_BYTES: usize = 4 << 20;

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

/// Work on another thread. If this is dropped, the work is asked to end.
struct Job<T> {
    result: mpsc::Receiver<Result<T>>,
    is_cancelled: Arc<AtomicBool>,
}

impl<T: Send + 'static> Job<T> {
    fn start(
        shared: &Arc<Shared>,
        work: impl FnOnce(&AtomicBool) -> Result<T> + Send + 'static,
    ) -> Result<Self> {
        let ((sender, result), is_cancelled) = (mpsc::channel(), Arc::new(AtomicBool::new(false)));
        let (flag, shared) = (is_cancelled.clone(), shared.clone());
        spawn("backup job", move || {
            drop(sender.send(work(&flag)));
            shared.wake();
        })?;
        Ok(Self { result, is_cancelled })
    }

    /// Takes the result of a job that has ended.
    fn finish(job: &mut Option<Self>, waits: bool) -> Option<Result<T>> {
        let result = &job.as_ref()?.result;
        let received = if waits { result.recv().map_err(Into::into) } else { result.try_recv() };
        if matches!(received, Err(mpsc::TryRecvError::Empty)) {
            return None;
        }
        *job = None;
        Some(received.unwrap_or_else(|_| Err(ended())))
    }
}

impl<T> Drop for Job<T> {
    fn drop(&mut self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
    }
}

/// What a writer knows while its replica leads.
#[derive(Default)]
struct Leading {
    term: u64,
    tail: Option<Tail>,
    /// The upload of a base of the tail's timeline.
    base: Option<Job<LastBase>>,
    /// The requests that wait for the next base, for the one in progress, and for the head after it.
    next_requests: Vec<Reply>,
    base_requests: Vec<Reply>,
    head_requests: Vec<Reply>,
    base_problem: Option<Error>,
    base_retry_ms: u64,
    next_base_ms: u64,
    retention: Option<Job<()>>,
    retention_problem: Option<Error>,
    next_retention_ms: u64,
    catalog: Option<Catalog>,
    verification: Verification,
    next_catalog_ms: u64,
}

impl Leading {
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
            lock(&self.shared.status).errors += 1;
        }
        self.publish(result.as_ref().err());
        result
    }

    fn bucket(&mut self) -> Result<Bucket> {
        let store = self.store.take().map_or_else(&self.open, Ok)?;
        self.store = Some(store.clone());
        Ok(Bucket { store, keys: Keys::read(self.settings.location.keys.as_deref())? })
    }

    fn follow(&mut self, not_leader: &Error) {
        std::mem::take(&mut self.leading).fail_requests(not_leader);
        lock(&self.shared.status).of_leader = None;
        if lock(&self.shared.queue).bytes() < FOLLOWER_BYTES {
            return;
        }
        // The leader reports errors of the store.
        match self.bucket().and_then(|bucket| Catalog::without_segments(&bucket, self.folder.clone())) {
            Ok(catalog) => {
                if let Some(Ok(head)) = catalog.newest().map(|newest| newest.header()) {
                    lock(&self.shared.queue).trim((head.log_index, head.hash));
                }
            }
            Err(_) => self.store = None,
        }
    }

    fn lead(&mut self, bucket: &Bucket, mut checkpoint: Checkpoint, writes_head: bool) -> Result<()> {
        if self.leading.catalog.is_none() {
            self.find_tail(bucket, checkpoint.header.time_ms)?;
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
        if self.is_base_due(bucket, now_ms) {
            if self.leading.tail.is_none() {
                // A new timeline follows all that exist, and begins only when the store responds.
                self.read_catalog(bucket, now_ms)?;
            }
            self.start_base(bucket)?;
        }
        self.start_retention(bucket, now_ms)?;
        if self.finish_retention(now_ms) || has_new_base || now_ms >= self.leading.next_catalog_ms {
            self.read_catalog(bucket, now_ms)?;
        }
        Ok(())
    }

    fn read_catalog(&mut self, bucket: &Bucket, now_ms: u64) -> Result<()> {
        self.leading.verification = bucket.verification(&self.folder.id)?;
        let catalog = Catalog::without_segments(bucket, self.folder.clone())?;
        // If someone has emptied the store, the backup begins again.
        let is_lost = |tail: &mut Tail| {
            tail.head.base.is_some() && catalog.bases().all(|it| it.timeline != tail.timeline)
        };
        if !self.is_export && self.leading.base.is_none() {
            self.leading.tail.take_if(is_lost);
        }
        (self.leading.catalog, self.leading.next_catalog_ms) = (Some(catalog), now_ms + CATALOG_INTERVAL_MS);
        Ok(())
    }

    fn find_tail(&mut self, bucket: &Bucket, now_ms: u64) -> Result<()> {
        self.read_catalog(bucket, now_ms)?;
        let newest =
            self.leading.catalog.as_ref().and_then(Catalog::newest).filter(|it| !it.bases.is_empty());
        self.leading.tail = newest.and_then(|newest| {
            let head = newest.header().ok().filter(|head| head.base.is_some())?.clone();
            Some(Tail { timeline: newest.id, stored: (head.log_index, head.time_ms), head })
        });
        Ok(())
    }

    /// Returns whether a base is complete.
    fn finish_base(&mut self, now_ms: u64) -> bool {
        let leading = &mut self.leading;
        match (Job::finish(&mut leading.base, self.is_eager), &mut leading.tail) {
            (Some(Ok(base)), Some(tail)) => {
                lock(&self.shared.status).uploaded_bytes += base.bytes;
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
            let entries = lock(&self.shared.queue).after(point, until.log_index, SEGMENT_BYTES);
            let Some((header, frames)) = entries.and_then(|entries| segment(head, until, entries)) else {
                return Ok(false);
            };
            let (after, last, time_ms) = (head.log_index, header.log_index, header.time_ms);
            let piece =
                Piece { timeline: *timeline, after, last, time_ms, term: self.leading.term, bytes: 0 };
            let frames =
                std::iter::once(header.encode_to_vec()).chain(frames.iter().map(Entries::encode_to_vec));
            let bytes = bucket.write(&self.folder.object(&piece).name, 0, frames.map(Ok))?;
            lock(&self.shared.status).uploaded_bytes += bytes;
            let base = head.base.map(|base| LastBase {
                segments: base.segments + 1,
                segment_bytes: base.segment_bytes + bytes,
                ..base
            });
            *head = Header { base, steps: Vec::new(), ..header };
        }
        head.time_ms = head.time_ms.max(until.time_ms);
        Ok(true)
    }

    fn write_head(&mut self, bucket: &Bucket, is_urgent: bool) -> Result<()> {
        let Some(Tail { timeline, head, stored }) = &mut self.leading.tail else { return Ok(()) };
        if let Some(base) = head.base {
            let idle_ms = IDLE_INTERVALS * millis(self.settings.upload_interval);
            // The window of the group opens only when all heads have passed the first bases of all partitions.
            let idle_ms = if is_urgent || stored.1 < base.time_ms + idle_ms { 1 } else { idle_ms };
            if head.log_index > stored.0 || head.time_ms >= stored.1 + idle_ms {
                bucket.write_message(&self.folder.head(*timeline), head)?;
                *stored = (head.log_index, head.time_ms);
            }
            let response = CreateBackupResponse { time_ms: base.time_ms, bytes: base.bytes };
            self.leading.head_requests.drain(..).for_each(|reply| reply(Ok(response)));
        }
        lock(&self.shared.queue).trim((head.log_index, head.hash));
        Ok(())
    }

    fn is_base_due(&self, bucket: &Bucket, now_ms: u64) -> bool {
        let leading = &self.leading;
        let is_outdated = leading.tail.as_ref().and_then(|tail| tail.head.base).is_none_or(|base| {
            now_ms >= base.time_ms.saturating_add(millis(self.settings.base_interval))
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
        let (name, bucket) = (self.folder.object(&checkpoint.base(tail.timeline)).name, bucket.clone());
        self.leading.base = Some(Job::start(&self.shared, move |is_cancelled| {
            let (time_ms, key_id) = (checkpoint.header.time_ms, u64::from_be_bytes(bucket.keys.current.id));
            let expected_bytes = checkpoint.state.bytes() + checkpoint.state.disk_bytes();
            let frames = checkpoint.into_frames()?;
            let frames =
                frames.map(|frame| if is_cancelled.load(Ordering::Relaxed) { Err(ended()) } else { frame });
            let bytes = bucket.write(&name, expected_bytes, frames)?;
            Ok(LastBase { time_ms, bytes, key_id, segments: 0, segment_bytes: 0 })
        })?);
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
            leading.next_retention_ms = now_ms + RETENTION_INTERVAL_MS.min(millis(retention));
            let horizon_ms = now_ms.saturating_sub(millis(retention.saturating_add(retention.min(GRACE))));
            let (bucket, folder, timeline) = (bucket.clone(), self.folder.clone(), *timeline);
            let bases_min = 1 + millis(retention) / millis(self.settings.base_interval).max(1);
            let work = move |_: &AtomicBool| {
                retention::delete_old(&bucket, &folder, timeline, horizon_ms, bases_min)
            };
            leading.retention = Some(Job::start(&self.shared, work)?);
        }
        Ok(())
    }

    /// Returns whether objects can have been deleted.
    fn finish_retention(&mut self, now_ms: u64) -> bool {
        let leading = &mut self.leading;
        let Some(result) = Job::finish(&mut leading.retention, self.is_eager) else { return false };
        leading.retention_problem = result.err();
        if leading.retention_problem.is_some() {
            lock(&self.shared.status).errors += 1;
            leading.next_retention_ms = leading.next_retention_ms.min(now_ms + RETENTION_RETRY_MS);
        }
        true
    }

    fn publish(&mut self, error: Option<&Error>) {
        let Leading { tail, catalog, verification, base_problem, retention_problem, .. } = &mut self.leading;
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
    let mut header = Header { time_ms: head.time_ms, ..until.clone() };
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
        header.time_ms = header.time_ms.max(until.time_ms);
    }
    (!frames.is_empty()).then_some((header, frames))
}
