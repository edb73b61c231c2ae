//! What the backup of one partition contains: its timelines, and the times that they cover.

use std::collections::BTreeMap;

use synod_proto::admin::v1::BackupWindow;
use synod_types::{Error, ErrorCode, Result};

use crate::bucket::Bucket;
use crate::format::keys::{KeyId, PUBLIC};
use crate::format::messages::Header;
use crate::format::names::{Folder, Kind, Piece};
use crate::format_time;
use crate::store::{Object, in_parallel};

#[derive(Debug)]
pub(crate) struct Timeline {
    pub(crate) id: u64,
    /// The head. Without one, the header of the newest base: a leader can stop between the two.
    pub(crate) header: Result<(Header, KeyId)>,
    /// In the order of their entries.
    pub(crate) bases: Vec<Piece>,
    pub(crate) segments: Vec<Piece>,
    /// The last entry that is known to exist.
    pub(crate) last: u64,
    /// The timeline has all writes before this time.
    pub(crate) until_ms: u64,
}

#[derive(Debug)]
pub(crate) struct Catalog {
    pub(crate) folder: Folder,
    /// Oldest first. Segments of a timeline whose first base is not complete are left out.
    pub(crate) timelines: Vec<Timeline>,
}

/// All bases or segments of a partition, in order.
pub(crate) fn list(bucket: &Bucket, folder: &Folder, kind: Kind) -> Result<Vec<Piece>> {
    let mut pieces: Vec<_> =
        bucket.store.list(&folder.dir(kind))?.iter().filter_map(|it| folder.parse(it)).collect();
    pieces.sort_unstable();
    Ok(pieces)
}

/// The header of an object. Only an error of the store fails the caller: other timelines can be intact.
fn header(bucket: &Bucket, object: &Object) -> Result<Result<(Header, KeyId)>> {
    match bucket.first_message(object) {
        Err(error) if error.is_retryable() => Err(error),
        read => Ok(read),
    }
}

impl Catalog {
    /// Reads everything. There can be many segments.
    pub(crate) fn read(bucket: &Bucket, folder: Folder) -> Result<Self> {
        // The heads are read first, so everything that they promise is in the listings.
        let mut catalog = Self::without_segments(bucket, folder)?;
        for segment in list(bucket, &catalog.folder, Kind::Segment)? {
            if let Some(timeline) = catalog.timelines.iter_mut().find(|it| it.id == segment.timeline) {
                timeline.extend_to(&segment);
                timeline.segments.push(segment);
            }
        }
        catalog.end_replaced();
        Ok(catalog)
    }

    /// Reads the heads and the bases.
    pub(crate) fn without_segments(bucket: &Bucket, folder: Folder) -> Result<Self> {
        let heads = bucket.store.list(&folder.dir(Kind::Head))?;
        let heads: Vec<_> = heads.into_iter().filter_map(|it| Some((folder.parse_head(&it)?, it))).collect();
        let headers =
            in_parallel(&heads, |(id, object)| Ok((*id, Timeline::new(*id, header(bucket, object)?))))?;
        let mut timelines: BTreeMap<_, _> = headers.into_iter().collect();
        for base in list(bucket, &folder, Kind::Base)?.into_iter().rev() {
            let timeline = match timelines.entry(base.timeline) {
                std::collections::btree_map::Entry::Occupied(known) => known.into_mut(),
                std::collections::btree_map::Entry::Vacant(new) => {
                    new.insert(Timeline::new(base.timeline, header(bucket, &folder.object(&base))?))
                }
            };
            timeline.extend_to(&base);
            timeline.bases.insert(0, base);
        }
        let mut catalog = Self { folder, timelines: timelines.into_values().collect() };
        catalog.end_replaced();
        Ok(catalog)
    }

    /// Ends each timeline where a later one has entries that it lacks. So members that continue after a recovery has dropped them,
    /// or a clock that was far ahead, cannot make it look newer.
    fn end_replaced(&mut self) {
        let starts: Vec<_> = self.timelines.iter().filter_map(|it| it.bases.first().copied()).collect();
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
        unreadable.or_else(|| self.timelines.iter().max_by_key(|timeline| (timeline.until_ms, timeline.id)))
    }

    /// The times to which the partition can be restored, oldest first.
    pub(crate) fn windows(&self) -> Vec<BackupWindow> {
        let mut all: Vec<_> = self.timelines.iter().filter_map(Timeline::window).collect();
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
        Self { id, header, bases: Vec::new(), segments: Vec::new(), last, until_ms }
    }

    fn extend_to(&mut self, piece: &Piece) {
        (self.last, self.until_ms) = (self.last.max(piece.last), self.until_ms.max(piece.time_ms));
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
                "a segment in \"{dir}\" is missing: timeline {id} lacks the entries {first} to {until}"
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
