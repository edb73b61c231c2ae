//! What the backup of one partition contains: its timelines, and the times that they cover.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_proto::admin::v1::BackupWindow;
use synod_types::{Error, ErrorCode, Result};

use crate::format::keys::{KeyId, PUBLIC};
use crate::format::messages::{Header, Hole, Pack};
use crate::format::names::{Folder, Kind, Piece};
use crate::store::bucket::Bucket;
use crate::store::{Object, in_parallel};
use crate::time::format_time;

/// How many bases can stand in for a head.
const HEADERS_MAX: usize = 2;

#[derive(Clone, Debug)]
pub(crate) struct Timeline {
    pub(crate) id: u64,
    /// The head. Without an intact one, the header of a base: a leader can stop between the two.
    pub(crate) header: Result<(Header, KeyId)>,
    /// In the order of their entries.
    pub(crate) bases: Vec<Piece>,
    pub(crate) segments: Vec<Piece>,
    pub(crate) holes: Vec<Hole>,
    /// The last entry that is known to exist.
    pub(crate) last: u64,
    /// The timeline has all writes before this time.
    pub(crate) until_ms: u64,
    /// After this time, it belongs to another branch than the selected one.
    pub(super) leaves_ms: u64,
    /// Whether it is the last one of a branch. Only heads and bases decide that.
    pub(crate) is_tip: bool,
    /// The times in the marks that discard its branch.
    pub(crate) discarded_ms: Vec<u64>,
}

#[derive(Clone, Debug)]
pub(crate) struct Catalog {
    pub(crate) folder: Folder,
    /// Oldest first. Segments of a timeline whose first base is not complete are left out.
    pub(crate) timelines: Vec<Timeline>,
}

/// All bases or segments of a partition, in order.
pub(crate) fn list(bucket: &Bucket, folder: &Folder, kind: Kind) -> Result<Vec<Piece>> {
    Ok(pieces(folder, &bucket.store.list(&folder.dir(kind))?))
}

/// The segments after an entry of a timeline and those of later timelines, in order, at least up to the first that `is_last`.
pub(crate) fn list_after(
    bucket: &Bucket,
    folder: &Folder,
    (timeline, after): (u64, u64),
    is_last: impl Fn(Piece) -> bool + Send + Sync + 'static,
) -> Result<Vec<Piece>> {
    let (dir, start, own) =
        (folder.dir(Kind::Segment), folder.before_segments(timeline, after), folder.clone());
    let is_last = Arc::new(move |object: &Object| own.parse(object).is_some_and(&is_last));
    Ok(pieces(folder, &bucket.store.list_after(&dir, &start, is_last)?))
}

fn pieces(folder: &Folder, objects: &[Object]) -> Vec<Piece> {
    let mut pieces: Vec<_> = objects.iter().filter_map(|it| folder.parse(it)).collect();
    pieces.sort_unstable();
    pieces
}

pub(crate) fn list_packs(bucket: &Bucket, folder: &Folder) -> Result<Vec<Pack>> {
    Ok(bucket.store.list(&folder.dir(Kind::Pack))?.iter().filter_map(|it| folder.parse_pack(it)).collect())
}

/// The header of an object. Only an error of the store fails the caller: other timelines can be intact.
pub(crate) fn header(bucket: &Bucket, object: &Object) -> Result<Result<(Header, KeyId)>> {
    match bucket.first_message(object) {
        Err(error) if error.is_retryable() => Err(error),
        read => Ok(read),
    }
}

impl Catalog {
    /// Adds all segments. There can be many. The heads were read before, so everything that they promise is in the listing.
    pub(crate) fn with_all_segments(&self, bucket: &Bucket) -> Result<Self> {
        Ok(self.clone().with(&list(bucket, &self.folder, Kind::Segment)?))
    }

    /// Adds only the segments within a margin of a time or of the end, and those since the base before them. The result looks as if
    /// the retention had deleted all earlier ones.
    pub(crate) fn with_segments_near(
        &self,
        bucket: &Bucket,
        time_ms: Option<u64>,
        margin_ms: u64,
    ) -> Result<Self> {
        let covering = time_ms.and_then(|ms| self.timelines.iter().rfind(|it| it.covers(ms)));
        let Some(timeline) = covering.or(self.newest()) else { return Ok(self.clone()) };
        let (id, since_ms) = (timeline.id, time_ms.unwrap_or(timeline.until_ms).saturating_sub(margin_ms));
        let older = timeline.bases.iter().rposition(|base| base.time_ms <= since_ms).unwrap_or_default();
        let after = timeline.bases.get(older).map_or(0, |base| base.last);
        let is_last = move |it: Piece| time_ms.is_some_and(|ms| it.time_ms > ms.saturating_add(margin_ms));
        let mut near = self.clone();
        near.timelines.iter_mut().filter(|it| it.id == id).for_each(|it| drop(it.bases.drain(..older)));
        Ok(near.with(&list_after(bucket, &self.folder, (id, after), is_last)?))
    }

    pub(crate) fn with(mut self, segments: &[Piece]) -> Self {
        for segment in segments {
            if let Some(timeline) = self.timelines.iter_mut().find(|it| it.id == segment.timeline) {
                timeline.extend_to(segment);
                timeline.segments.push(*segment);
            }
        }
        self.end_replaced();
        self.timelines.iter_mut().for_each(|timeline| timeline.find_holes(&self.folder));
        self
    }

    /// Forgets objects, and finds the holes that they leave. All needed segments must be listed.
    pub(crate) fn remove(&mut self, unusable: &BTreeSet<String>) {
        if unusable.is_empty() {
            return;
        }
        self.remove_bases(unusable);
        for timeline in &mut self.timelines {
            timeline.segments.retain(|it| !unusable.contains(&self.folder.object(it).name));
            timeline.find_holes(&self.folder);
        }
    }

    pub(crate) fn remove_bases(&mut self, unusable: &BTreeSet<String>) {
        for timeline in &mut self.timelines {
            timeline.bases.retain(|it| !unusable.contains(&self.folder.object(it).name));
        }
    }

    /// Adds the holes of this partition that others have found.
    pub(crate) fn add_holes(&mut self, holes: &[Hole]) {
        for timeline in &mut self.timelines {
            let place = (self.folder.partition, timeline.id);
            timeline.holes.extend(holes.iter().filter(|hole| (hole.partition, hole.timeline) == place));
        }
    }

    /// Reads the heads and the bases.
    pub(crate) fn without_segments(bucket: &Bucket, folder: Folder) -> Result<Self> {
        let heads = bucket.store.list(&folder.dir(Kind::Head))?;
        let marks: Vec<_> = heads.iter().filter_map(Folder::parse_discarded).collect();
        let heads: Vec<_> = heads.into_iter().filter_map(|it| Some((folder.parse_head(&it)?, it))).collect();
        let headers = in_parallel(&heads, |(id, object)| Ok((*id, header(bucket, object)?)))?;
        let (mut headers, mut timelines) = (BTreeMap::from_iter(headers), Vec::new());
        let all = list(bucket, &folder, Kind::Base)?;
        for bases in all.chunk_by(|one, next| one.timeline == next.timeline) {
            for base in bases.iter().rev().take(HEADERS_MAX) {
                if !headers.get(&base.timeline).is_some_and(Result::is_ok) {
                    let of_base = header(bucket, &folder.object(base))?;
                    if of_base.is_ok() || !headers.contains_key(&base.timeline) {
                        headers.insert(base.timeline, of_base);
                    }
                }
            }
        }
        for (id, header) in headers {
            let mut timeline = Timeline::new(id, header);
            timeline.discarded_ms = marks.iter().filter(|(of, _)| *of == id).map(|(_, ms)| *ms).collect();
            for base in all.iter().filter(|base| base.timeline == id) {
                timeline.extend_to(base);
                timeline.bases.push(*base);
            }
            timelines.push(timeline);
        }
        let mut catalog = Self { folder, timelines };
        catalog.end_replaced();
        catalog.find_tips();
        Ok(catalog)
    }

    /// Ends each timeline where a later one without an origin has entries that it lacks. Earlier releases have relied on that, so that
    /// members that continue after a recovery has dropped them, or a clock that was far ahead, cannot make it look newer.
    fn end_replaced(&mut self) {
        let without_origin = self.timelines.iter().filter(|it| it.origin().is_none());
        let starts: Vec<_> = without_origin.filter_map(|it| it.bases.first().copied()).collect();
        for timeline in &mut self.timelines {
            let later =
                starts.iter().filter(|base| base.timeline > timeline.id && base.last >= timeline.last);
            timeline.until_ms = later.map(|base| base.time_ms).fold(timeline.until_ms, u64::min);
        }
    }

    /// The timeline with the latest writes.
    pub(crate) fn newest(&self) -> Option<&Timeline> {
        // If the last one is unreadable, its end is unknown.
        let unreadable = self.timelines.last().filter(|timeline| timeline.header.is_err());
        unreadable.or_else(|| self.tips().max_by_key(|timeline| (timeline.until_ms, timeline.id)))
    }

    /// The times to which the partition can be restored, oldest first.
    pub(crate) fn windows(&self) -> Vec<BackupWindow> {
        let mut all: Vec<_> =
            self.timelines.iter().flat_map(Timeline::runs).filter_map(|it| it.window()).collect();
        // A clock that was ahead has left times that are still to come.
        let end_ms = self.tips().map(|tip| tip.until_ms).max().unwrap_or_default();
        all.retain(|window| window.from_ms <= end_ms);
        all.iter_mut().for_each(|window| window.until_ms = window.until_ms.min(end_ms));
        all.sort_unstable_by_key(|window| window.from_ms);
        let mut joined: Vec<BackupWindow> = Vec::new();
        for window in all {
            match joined.last_mut().filter(|last| window.from_ms <= last.until_ms) {
                Some(last) => last.until_ms = last.until_ms.max(window.until_ms),
                None => joined.push(window),
            }
        }
        joined
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.newest().is_some_and(|newest| match &newest.header {
            Ok((_, key)) => *key != PUBLIC,
            Err(error) => error.code() == ErrorCode::Forbidden,
        })
    }

    pub(crate) fn bases(&self) -> impl Iterator<Item = &Piece> {
        self.timelines.iter().flat_map(|timeline| &timeline.bases)
    }
}

impl Timeline {
    fn new(id: u64, header: Result<(Header, KeyId)>) -> Self {
        let (last, until_ms) =
            header.as_ref().map_or((0, 0), |(header, _)| (header.log_index, header.time_ms));
        Self {
            id,
            header,
            bases: Vec::new(),
            segments: Vec::new(),
            holes: Vec::new(),
            last,
            until_ms,
            leaves_ms: u64::MAX,
            is_tip: false,
            discarded_ms: Vec::new(),
        }
    }

    fn find_holes(&mut self, folder: &Folder) {
        let mut holes: Vec<Hole> = Vec::new();
        while let Some(first) =
            self.bases.iter().find(|base| holes.last().is_none_or(|it| base.last > it.after))
        {
            let segments = self.chain(folder, first.last, self.last).map_while(Result::ok);
            let end = segments.last().unwrap_or(*first);
            if end.last >= self.last {
                break;
            }
            let bases = self.bases.iter().filter(|base| base.last <= end.last);
            let time_ms = bases.map(|base| base.time_ms).fold(end.time_ms, u64::max);
            holes.push(Hole { partition: folder.partition, timeline: self.id, after: end.last, time_ms });
        }
        self.holes = holes;
    }

    /// The parts without holes, oldest first. Each begins with a base, and has the hole that ends it, if there is one.
    pub(crate) fn runs(&self) -> Vec<Self> {
        let (mut runs, mut rest) = (Vec::new(), self.bases.as_slice());
        while let Some(first) = rest.first() {
            let hole = self.holes.iter().filter(|it| it.after >= first.last).min_by_key(|it| it.after);
            let (last, until_ms) =
                hole.map_or((self.last, self.until_ms), |it| (it.after, it.time_ms.min(self.until_ms)));
            let (bases, later) = rest.split_at(rest.partition_point(|base| base.last <= last).max(1));
            let segments = self.segments.iter().filter(|it| it.last > first.last && it.last <= last);
            let (bases, segments, holes) =
                (bases.to_vec(), segments.copied().collect(), Vec::from_iter(hole.copied()));
            runs.push(Self {
                bases,
                segments,
                holes,
                last,
                until_ms,
                ..Self::new(self.id, self.header.clone())
            });
            rest = later;
        }
        runs
    }

    /// What is missing in a hole.
    pub(crate) fn describe(&self, folder: &Folder, hole: &Hole) -> Option<Error> {
        self.chain(folder, hole.after, self.last).find_map(Result::err)
    }

    pub(crate) fn covers(&self, time_ms: u64) -> bool {
        self.window().is_some_and(|it| (it.from_ms..=it.until_ms).contains(&time_ms))
    }

    fn extend_to(&mut self, piece: &Piece) {
        (self.last, self.until_ms) =
            (self.last.max(piece.last), self.until_ms.max(piece.time_ms).min(self.leaves_ms));
    }

    pub(crate) fn window(&self) -> Option<BackupWindow> {
        let from_ms = self.bases.first()?.time_ms;
        (from_ms <= self.until_ms).then_some(BackupWindow { from_ms, until_ms: self.until_ms })
    }

    pub(crate) fn header(&self) -> Result<&Header> {
        self.header.as_ref().map(|(header, _)| header).map_err(Clone::clone)
    }

    /// The newest base that fits.
    pub(crate) fn base(&self, folder: &Folder, fits: impl Fn(&Piece) -> bool) -> Result<Piece> {
        self.bases.iter().rfind(|base| fits(base)).copied().ok_or_else(|| {
            let (dir, id) = (folder.dir(Kind::Base), self.id);
            let message =
                format!("a base in \"{dir}\" is missing: timeline {id} has none that is old enough");
            Error::new(ErrorCode::NotFound, message)
        })
    }

    /// The segments with the entries after `after`, up to `last` or beyond. Ends with an error where entries are missing.
    pub(crate) fn chain(
        &self,
        folder: &Folder,
        after: u64,
        last: u64,
    ) -> impl Iterator<Item = Result<Piece>> {
        let (mut segments, mut position) = (self.segments.iter().peekable(), after);
        let (dir, id) = (folder.dir(Kind::Segment), self.id);
        std::iter::from_fn(move || {
            if position >= last {
                return None;
            }
            let candidates = std::iter::from_fn(|| segments.next_if(|segment| segment.after <= position));
            if let Some(next) = candidates.max_by_key(|segment| segment.last).filter(|it| it.last > position)
            {
                position = next.last;
                return Some(Ok(*next));
            }
            let (first, until) = (position + 1, segments.peek().map_or(last, |later| later.after));
            position = last;
            let message = format!(
                "a segment in \"{dir}\" is missing or damaged: timeline {id} lacks the entries {first} to {until}"
            );
            Some(Err(Error::new(ErrorCode::NotFound, message)))
        })
    }
}

/// The times to which all partitions can be restored, given the windows of each one in order.
pub fn common_windows(of_partitions: &[Vec<BackupWindow>]) -> Vec<BackupWindow> {
    let intersect = |left: Vec<BackupWindow>, right: Vec<BackupWindow>| {
        let pairs = left.iter().flat_map(|one| right.iter().map(move |other| (one, other)));
        let both = pairs.map(|(one, other)| BackupWindow {
            from_ms: one.from_ms.max(other.from_ms),
            until_ms: one.until_ms.min(other.until_ms),
        });
        both.filter(|window| window.from_ms <= window.until_ms).collect()
    };
    of_partitions.iter().cloned().reduce(intersect).unwrap_or_default()
}

/// What a user can choose instead.
pub(crate) fn advice(catalogs: &[Catalog]) -> String {
    let windows = common_windows(&catalogs.iter().map(Catalog::windows).collect::<Vec<_>>());
    let describe =
        |it: &BackupWindow| format!("from {} to {}", format_time(it.from_ms), format_time(it.until_ms));
    let newest: Vec<_> = windows.iter().rev().take(5).map(describe).collect();
    if newest.is_empty() {
        return "no time is covered by all partitions yet".to_owned();
    }
    format!("use a time {}", newest.join(", or "))
}
