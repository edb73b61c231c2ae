//! One round of the backup of a partition: the leader uploads what is due, and the others drop what it has stored.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use synod_proto::admin::v1::{BackupStatus, CreateBackupResponse};
use synod_proto::log::v1::BeginEpoch;
use synod_types::{Error, ErrorCode, Result};

use super::base::Upload;
use super::checkpoint::{Checkpoint, Source};
use super::job::Job;
use super::lookout::Lookout;
use super::note::Note;
use super::pace::Pace;
use super::retention::Retention;
use super::shared::{Reply, Shared, lock};
use super::tail::{Parent, Tail, has_other_entries};
use crate::format::frames::Version;
use crate::format::keys::Keys;
use crate::format::messages::{Cause, Entries, Header, Hole, LastBase, LaterWrites, Verification};
use crate::format::names::{Folder, Piece};
use crate::location::Settings;
use crate::read::catalog::{Catalog, header};
use crate::read::search;
use crate::store::bucket::Bucket;
use crate::store::{Object, Store};
use crate::time::millis;

/// A follower asks the store what it can drop from this size of its queue on.
const FOLLOWER_BYTES: usize = 1 << 20;

/// A base is due after this many segments, and if they are larger than both the last base and `SEGMENT_BYTES_MIN`.
const SEGMENTS_MAX: u64 = 10_000;
const SEGMENT_BYTES_MIN: u64 = 1 << 30;

const CATALOG_INTERVAL_MS: u64 = 30_000;
const RETENTION_INTERVAL_MS: u64 = 3_600_000;
const RETENTION_RETRY_MS: u64 = 60_000;
const BASE_RETRY_MS_MAX: u64 = 300_000;

/// Objects stay this much longer than the retention, or twice as long, so that a restore that has begun can end.
const GRACE: Duration = Duration::from_hours(24);

pub(crate) type Opener = Box<dyn Fn() -> Result<Arc<dyn Store>> + Send>;

/// What a writer knows while its replica leads.
#[derive(Default)]
struct Leading {
    term: u64,
    /// Whether the backup is known to belong to this group.
    is_owner: bool,
    tail: Option<Tail>,
    /// What the next new timeline follows.
    parent: Option<Parent>,
    /// The time of the last round.
    last_ms: u64,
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
    lookout: Option<Lookout>,
    retention_problem: Option<Error>,
    next_retention_ms: u64,
    catalog: Option<Catalog>,
    /// The epoch of the last checkpoint.
    epoch: u64,
    /// The fork in the catalog.
    fork: Option<String>,
    verification: Verification,
    next_catalog_ms: u64,
}

impl Leading {
    fn unusable(&self) -> BTreeSet<String> {
        self.verification.unusable.iter().cloned().collect()
    }

    /// Keeps the remaining time of each interval if the clocks were set back.
    fn follow_clock(&mut self, now_ms: u64) {
        let back_ms = std::mem::replace(&mut self.last_ms, now_ms).saturating_sub(now_ms);
        let own = [&mut self.next_base_ms, &mut self.next_catalog_ms, &mut self.next_retention_ms];
        for due_ms in own.into_iter().chain(self.lookout.as_mut().map(|it| &mut it.next_ms)) {
            *due_ms = due_ms.saturating_sub(back_ms);
        }
    }

    /// Gives up the tail, so that the next base begins a timeline.
    fn leave_tail(&mut self, cause: Cause) {
        if let Some(tail) = self.tail.take() {
            self.parent = tail.into_parent(cause, self.parent.take());
        }
    }

    fn later_writes(&self) -> Option<&LaterWrites> {
        let head = self.tail.as_ref().map(|tail| &tail.head).or(self.parent.as_ref().map(|it| &it.head));
        head?.later_writes.as_ref()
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
    head_pace: Pace,
    /// The timeline and the last entry in the head that a follower has read last.
    followed: Option<(u64, u64)>,
    /// Whether each round waits for its retention, and for the base of the previous one.
    pub(crate) is_eager: bool,
    /// Whether the store keeps nothing.
    pub(super) is_export: bool,
    /// Whether bases share their objects and messages in packs.
    pub(crate) has_packs: bool,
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
            head_pace: Pace::of(&settings.location),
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
            has_packs: true,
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

    /// Lets the next round begin a new backup if the directory has lost the earlier one.
    pub(crate) fn start_over(&mut self) {
        self.note.iter().for_each(Note::remove);
        self.leading.is_owner = false;
    }

    fn bucket(&mut self) -> Result<Bucket> {
        // Opening would create the directory, which is then in the way of the one that returns.
        if self.store.is_none()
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
        let mut status = lock(&self.shared.status);
        (status.of_leader, status.needed_epoch) = (None, None);
        drop(status);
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
        let can_be_own = |head: &Header| !lock(&self.shared.queue).contradicts((head.log_index, head.hash));
        // A listing costs much more than a read. It is needed only if the head stands still.
        if let Some((timeline, last)) = self.followed {
            let object = Object { name: self.folder.head(timeline), bytes: 1 };
            let (head, _) = bucket.first_message::<Header>(&object)?;
            found = (head.log_index > last && can_be_own(&head)).then_some((timeline, head));
        }
        if found.is_none() {
            let catalog = Catalog::without_segments(&bucket, self.folder.clone())?;
            let heads = catalog.tips().filter_map(|tip| Some((tip.id, tip.header().ok()?.clone())));
            let is_own = |head: &Header| {
                self.shared.entries_after((head.log_index, head.hash), head.log_index).is_some()
            };
            found = heads.filter(|(_, it)| can_be_own(it)).max_by_key(|(_, it)| (is_own(it), it.time_ms));
        }
        if let Some((timeline, head)) = found {
            self.shared.trim((head.log_index, head.hash));
            self.followed = Some((timeline, head.log_index));
        }
        Ok(())
    }

    fn lead(&mut self, bucket: &Bucket, mut checkpoint: Checkpoint, writes_head: bool) -> Result<()> {
        if !self.leading.is_owner {
            checkpoint = self.take_over(bucket, &checkpoint)?;
        }
        let now_ms = checkpoint.header.time_ms;
        self.leading.follow_clock(now_ms);
        self.leading.epoch = checkpoint.header.epoch;
        let has_new_base = self.finish_base(now_ms);
        // A state in which the store changes costs memory.
        let Checkpoint { header, state, .. } = checkpoint;
        drop(state);
        // The queues of all replicas keep what the stored head lacks.
        let is_urgent = writes_head || has_new_base || lock(&self.shared.queue).is_filling();
        self.check_head(bucket, &header, is_urgent)?;
        let is_continued = self.upload_segments(bucket, &header)?;
        // A store can refuse further versions of the head. Bases and the retention do not need it.
        let written = self.write_head(bucket, is_urgent || !is_continued);
        if !is_continued && self.leading.base.is_none() {
            self.leading.leave_tail(Cause::Gap);
        }
        // A base needs the latest findings. A new timeline follows all that exist, and begins only when the store responds.
        if now_ms >= self.leading.next_catalog_ms || self.is_base_due(bucket, now_ms) {
            self.read_catalog(bucket, now_ms)?;
        }
        if !self.leading.is_owner {
            self.shared.wake();
            return written;
        }
        if self.is_base_due(bucket, now_ms) {
            self.start_base(bucket)?;
        }
        self.start_retention(bucket, now_ms)?;
        if self.finish_retention(now_ms) {
            self.read_catalog(bucket, now_ms)?;
        }
        if let Some(lookout) = &mut self.leading.lookout {
            lookout.advance(&self.shared, bucket, &self.folder.id, now_ms, self.is_eager)?;
        }
        written
    }

    /// Before a round writes, it leaves the timeline if a copy of the group has continued it.
    fn check_head(&mut self, bucket: &Bucket, state: &Header, is_urgent: bool) -> Result<()> {
        let writes = |tail: &&Tail| {
            tail.head.base.is_some() && state.log_index > tail.stored.0
                || tail.is_head_due(state.log_index, state.time_ms, is_urgent)
        };
        let Some(tail) = self.leading.tail.as_ref().filter(writes).filter(|_| !self.is_export) else {
            return Ok(());
        };
        let object = Object { name: self.folder.head(tail.timeline), bytes: 1 };
        let Ok((head, _)) = header(bucket, &object)? else { return Ok(()) };
        // The next leader also has other entries. Then there is no further checkpoint.
        if has_other_entries(&self.shared, &head, state)
            && has_other_entries(&self.shared, &head, &(self.source)()?.header)
        {
            let leading = &mut self.leading;
            leading.base = None;
            leading.next_requests.append(&mut leading.base_requests);
            leading.next_requests.append(&mut leading.head_requests);
            leading.leave_tail(Cause::Displaced);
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
        let own = leading.tail.as_ref().and_then(|tail| catalog.timeline(tail.timeline));
        let own = own.map(|it| format!("; this group writes {}", catalog.name_of(it))).unwrap_or_default();
        leading.fork = catalog.fork().map(|fork| fork + &own);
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
            let run = catalog.as_ref().and_then(|it| it.timeline(id)?.runs().pop());
            // A group that has left the timeline to this one can have written a segment at the same moment.
            let mut origins = catalog.iter().flat_map(|it| &it.timelines).filter_map(|it| it.origin());
            origins.any(|it| (it.parent, it.cause()) == (id, Cause::Displaced) && it.time_ms >= base_ms)
                || run.is_none_or(|run| {
                    !run.holes.is_empty() || run.bases.iter().all(|it| it.time_ms < base_ms)
                })
        });
    }

    /// Makes sure that the backup belongs to this group, and finds its tail. Returns a state that is not older than any head.
    fn take_over(&mut self, bucket: &Bucket, checkpoint: &Checkpoint) -> Result<Checkpoint> {
        let (own, now_ms) = (checkpoint.owner(), checkpoint.header.time_ms);
        let leading = &mut self.leading;
        (leading.tail, leading.base, leading.catalog, leading.retention) = (None, None, None, None);
        leading.next_requests.append(&mut leading.base_requests);
        leading.next_requests.append(&mut leading.head_requests);
        self.read_catalog(bucket, now_ms)?;
        // The status must not show the backup of another group.
        let (catalog, verification) =
            (self.leading.catalog.take(), std::mem::take(&mut self.leading.verification));
        let fork = self.leading.fork.take();
        let mut elsewhere = None;
        if let Some(catalog) = catalog.as_ref().filter(|_| !self.is_export) {
            let owners = bucket.owners(&self.folder.id)?;
            let is_empty = owners.is_empty() && catalog.bases().next().is_none();
            if let Some(note) = self.note.as_ref().filter(|note| is_empty && note.exists()) {
                return Err(note.vanished());
            }
            own.claim(bucket, catalog, &owners)?;
            self.note.iter().filter(|note| !note.exists()).for_each(Note::write);
            if own.partition == 0 {
                let is_recent = now_ms < own.bootstrapped_ms.saturating_add(millis(self.settings.retention));
                let group = checkpoint.header.group.clone();
                self.leading.lookout = Some(Lookout::new(group, is_recent.then_some(own.bootstrapped_ms)));
            }
            if catalog.timelines.is_empty() {
                // The credentials can be limited to this backup.
                elsewhere = search::under_another_id(bucket, own, &self.folder.id).ok().flatten();
            }
        }
        let checkpoint = (self.source)()?;
        let find = |catalog: &Catalog| Parent::find(catalog, &self.shared, &checkpoint.header);
        let parent = catalog.as_ref().and_then(find);
        let has_base = |it: &Parent| {
            it.head.base.is_some()
                && catalog.iter().flat_map(Catalog::bases).any(|base| base.timeline == it.timeline)
        };
        let continued = parent.as_ref().filter(|it| it.cause == Cause::Gap && has_base(it));
        let leading = &mut self.leading;
        leading.tail =
            continued.map(|parent| Tail::continuing(parent, now_ms, self.settings.upload_interval));
        leading.parent = parent.or_else(|| Some(Parent { timeline: 0, ..find(&elsewhere?)? }));
        (leading.catalog, leading.verification, leading.fork) = (catalog, verification, fork);
        leading.is_owner = true;
        self.check_tail();
        Ok(checkpoint)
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
        let Some(tail) = self.leading.tail.as_mut().filter(|tail| tail.can_reach(until)) else {
            return Ok(false);
        };
        while (tail.head.log_index, tail.head.hash) != (until.log_index, until.hash) {
            let after = tail.head.log_index;
            let entries = self.shared.entries_after((after, tail.head.hash), until.log_index);
            let Some((header, frames)) = entries.and_then(|entries| tail.segment(until, entries)) else {
                return Ok(false);
            };
            let timeline = tail.timeline;
            let last = header.log_index;
            let time_ms = header.time_ms;
            let piece = Piece { timeline, after, last, time_ms, term: self.leading.term, bytes: 0 };
            let encoded =
                std::iter::once(header.encode_to_vec()).chain(frames.iter().map(Entries::encode_to_vec));
            let bytes = bucket.write(&self.folder.object(&piece).name, Version::Plain, 0, encoded.map(Ok))?;
            tail.add_segment(&header, &frames, bytes);
            let mut status = lock(&self.shared.status);
            status.uploaded_bytes += bytes;
            // A round that catches up can take long.
            let window = status.of_leader.as_mut().and_then(|it| it.windows.last_mut());
            if let Some(window) = window.filter(|_| tail.head.base.is_some() && !self.leading.is_broken) {
                window.until_ms = window.until_ms.max(time_ms);
            }
        }
        tail.reach(until);
        Ok(true)
    }

    fn write_head(&mut self, bucket: &Bucket, is_urgent: bool) -> Result<()> {
        let Some(tail) = &mut self.leading.tail else { return Ok(()) };
        let Header { log_index, hash, time_ms, base, .. } = tail.head;
        if tail.is_head_due(log_index, time_ms, is_urgent) {
            self.head_pace.run(|| bucket.write_message(&self.folder.head(tail.timeline), &tail.head))?;
            tail.stored = (log_index, time_ms);
        }
        if let Some(base) = base {
            let response = CreateBackupResponse { time_ms: base.time_ms, bytes: base.bytes };
            self.leading.head_requests.drain(..).for_each(|reply| reply(Ok(response)));
        }
        if base.is_none() || tail.stored.0 == log_index {
            self.shared.trim((log_index, hash));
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
        if !self.upload_segments(bucket, &checkpoint.header)? {
            self.leading.leave_tail(Cause::Gap);
        }
        let Leading { tail, catalog, parent, .. } = &mut self.leading;
        let tail = tail.get_or_insert_with(|| {
            let interval = self.settings.upload_interval;
            let tail = Tail::beginning(catalog.as_ref(), parent.as_ref(), &checkpoint.header, interval);
            let backup = &self.folder.id;
            let partition = self.folder.partition;
            tracing::info!(backup, partition, timeline = tail.timeline, "new timeline");
            tail
        });
        checkpoint.header = Header { base: None, ..tail.head.clone() };
        let upload = Upload {
            bucket: bucket.clone(),
            folder: self.folder.clone(),
            timeline: tail.timeline,
            has_packs: self.has_packs,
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
        let unusable = leading.unusable();
        let Some(tail) = leading.tail.as_mut().filter(|tail| tail.head.base.is_some()) else { return Ok(()) };
        if leading.retention.is_none() && now_ms >= leading.next_retention_ms {
            let interval_ms = RETENTION_INTERVAL_MS.min(millis(retention));
            let pass = Retention {
                bucket: bucket.clone(),
                folder: self.folder.clone(),
                current: tail.timeline,
                horizon_ms: tail.expire(retention.saturating_add(retention.min(GRACE))),
                unusable,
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
        let later_writes = self.leading.later_writes().cloned();
        let needed_epoch = later_writes.as_ref().filter(|it| it.epoch == self.leading.epoch);
        let needed_epoch = needed_epoch
            .map(|it| BeginEpoch { epoch: it.epoch.wrapping_add(it.found_ms), highest_number: it.number });
        let Leading { tail, catalog, verification, base_problem, retention_problem, lookout, fork, .. } =
            &mut self.leading;
        let (earlier_until_ms, earlier_id) =
            lookout.as_ref().and_then(|it| it.earlier.clone()).unwrap_or_default();
        if let Some(tail) = tail
            && let Some(own) =
                catalog.iter_mut().flat_map(|it| &mut it.timelines).find(|it| it.id == tail.timeline)
        {
            own.until_ms = own.until_ms.max(tail.stored.1);
        }
        let problem = error.or(base_problem.as_ref()).or(retention_problem.as_ref());
        // Another branch says nothing about the backup of this group.
        let own = tail.as_ref().zip(catalog.as_ref()).and_then(|(tail, all)| {
            Some(all.branch(all.timeline(tail.timeline).filter(|_| all.tips().nth(1).is_some())?))
        });
        let catalog = own.as_ref().or(catalog.as_ref());
        let status = BackupStatus {
            windows: catalog.map(Catalog::windows).unwrap_or_default(),
            last_base_ms: catalog
                .into_iter()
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
            fork: fork.clone().or_else(|| lookout.as_ref()?.fork.clone()).unwrap_or_default(),
            later_writes: later_writes.map(|it| it.describe(needed_epoch.is_some())).unwrap_or_default(),
            behind_ms: 0,
            url: self.settings.location.url.clone(),
            id: self.settings.id.clone(),
        };
        let mut shared = lock(&self.shared.status);
        let is_news = std::mem::replace(&mut shared.needed_epoch, needed_epoch) != needed_epoch;
        let before = shared.of_leader.replace(status.clone()).unwrap_or_default();
        drop(shared);
        // The replica proposes it when the next round asks for a checkpoint.
        if is_news {
            self.shared.wake();
        }
        let (backup, partition) = (&self.folder.id, self.folder.partition);
        for (before, now) in [(&before.fork, &status.fork), (&before.later_writes, &status.later_writes)] {
            if before.is_empty() && !now.is_empty() {
                tracing::warn!(backup, partition, "{now}");
            }
        }
        match (!before.problem.is_empty(), problem) {
            (false, Some(error)) if !self.is_export => {
                tracing::warn!(backup, partition, %error, "backup fails");
            }
            (true, None) => tracing::info!(backup, partition, "backup works again"),
            _ => {}
        }
    }
}
