//! Selects the timeline and the last entry of each partition for a restore.

use std::collections::BTreeSet;

use synod_proto::admin::v1::{RestoreCut, RestorePlan};
use synod_types::{Error, ErrorCode, Result};

use super::branches;
use super::catalog::{Catalog, Timeline, advice};
use super::cut::{SKEW_MS, Track, behind_a_base, settle};
use super::sizes::with_sizes;
use crate::format::messages::{Entries, Header, Step};
use crate::format::names::{Folder, Piece};
use crate::store::bucket::{Bucket, is_damage};
use crate::store::{ended, in_parallel};
use crate::time::format_time;

/// A plan avoids at most this many rounds of damaged objects.
const ATTEMPTS_MAX: usize = 16;

/// The catalogs of all partitions that have objects, in order, without their segments.
pub(crate) fn catalogs(bucket: &Bucket, id: &str) -> Result<Vec<Catalog>> {
    let mut partitions: Vec<u32> =
        bucket.store.children(id)?.iter().filter_map(|it| it.parse().ok()).collect();
    partitions.sort_unstable();
    let mut all = in_parallel(&partitions, |it| {
        Catalog::without_segments(bucket, Folder { id: id.to_owned(), partition: *it })
    })?;
    all.retain(|catalog| !catalog.timelines.is_empty());
    Ok(all)
}

/// Checks that the catalogs are those of all partitions, and returns the header that says how many there are.
pub(crate) fn check_complete<'a>(
    id: &str,
    catalogs: &'a [Catalog],
    first: Option<&'a Timeline>,
) -> Result<&'a Header> {
    let header =
        first.ok_or_else(|| Error::new(ErrorCode::NotFound, format!("the backup \"{id}\" has no base")))?;
    let header = header.header()?;
    let has =
        |partition: u32| catalogs.get(partition as usize).is_some_and(|it| it.folder.partition == partition);
    match (0..header.partitions.max(1)).find(|partition| !has(*partition)) {
        None => Ok(header),
        Some(partition) => {
            let message =
                format!("partition {partition} is missing in the backup \"{id}\", or has no base yet");
            Err(Error::new(ErrorCode::NotFound, message))
        }
    }
}

/// `named` has the timelines in the name of a branch.
pub(crate) fn plan(bucket: &Bucket, id: &str, named: &[u64], time_ms: Option<u64>) -> Result<RestorePlan> {
    let all = catalogs(bucket, id)?;
    let plan = plan_branch(bucket, id, &branches::select(&all, named, time_ms)?, time_ms)?;
    let headers = all.iter().flat_map(|catalog| &catalog.timelines).filter_map(|it| it.header().ok());
    let highest_number = headers.map(|header| header.number).max().unwrap_or_default();
    let later_writes =
        all.iter().find_map(Catalog::later_writes).filter(|_| time_ms.is_none() && named.is_empty());
    Ok(RestorePlan { highest_number, later_writes: later_writes.unwrap_or_default(), ..plan })
}

/// Lists only the segments near the time, unless something is missing there.
fn plan_branch(bucket: &Bucket, id: &str, heads: &[Catalog], time_ms: Option<u64>) -> Result<RestorePlan> {
    let margin_ms = if heads.len() > 1 { 4 * SKEW_MS } else { 0 };
    let near = in_parallel(heads, |it| it.with_segments_near(bucket, time_ms, margin_ms))?;
    match plan_in(bucket, id, &near, time_ms) {
        Err(error) if is_damage(&error) => {}
        planned => return planned,
    }
    heads.iter().try_for_each(|catalog| select(heads, catalog, time_ms).map(drop))?;
    let mut all = in_parallel(heads, |it| it.with_all_segments(bucket))?;
    let (mut removed, mut cause) = (BTreeSet::new(), None);
    for _ in 0..ATTEMPTS_MAX {
        let error = match plan_in(bucket, id, &all, time_ms) {
            Err(error) if is_damage(&error) => error,
            planned => return planned,
        };
        cause.get_or_insert(error);
        let unusable = bucket.unusable();
        if unusable == removed {
            break;
        }
        all.iter_mut().for_each(|catalog| catalog.remove(&unusable));
        removed = unusable;
    }
    Err(cause.unwrap_or_else(ended))
}

fn plan_in(bucket: &Bucket, id: &str, all: &[Catalog], time_ms: Option<u64>) -> Result<RestorePlan> {
    let first = all.first().map(|first| select(all, first, time_ms)).transpose()?;
    let header = check_complete(id, all, first.as_ref())?;
    let catalogs = all.get(..header.partitions as usize).unwrap_or_default();
    let mut chosen = Vec::new();
    for catalog in catalogs {
        let run = select(catalogs, catalog, time_ms)?;
        let own = run.header()?;
        if (&own.group, own.partitions) != (&header.group, header.partitions) {
            let message = format!("two groups have written the backup \"{id}\": use another time");
            return Err(Error::new(ErrorCode::Conflict, message));
        }
        chosen.push((&catalog.folder, run));
    }
    let cuts = in_parallel(&chosen, |(folder, timeline)| cut_at(bucket, folder, timeline, time_ms))?;
    let (cuts, behind) =
        if cuts.len() > 1 { keep_transactions_whole(bucket, &chosen, &cuts)? } else { (cuts, None) };
    // A base hides the steps before it, which could need steps after an earlier cut.
    let start_ms = chosen.iter().filter_map(|(_, timeline)| timeline.window()).map(|it| it.from_ms).max();

    for ((folder, timeline), cut) in chosen.iter().zip(&cuts) {
        let first = timeline.bases.first().map_or(0, |base| base.last);
        if Some(cut.time_ms) < start_ms || cut.log_index < first || behind == Some(folder.partition) {
            let message = format!(
                "partition {} has no state that fits the first base of another, so transactions could be split: {}, and \
                 not at the very start",
                folder.partition,
                advice(catalogs)
            );
            return Err(Error::new(ErrorCode::NotFound, message));
        }
    }
    let ends: Vec<_> = chosen.iter().zip(&cuts).collect();
    let bytes = in_parallel(&ends, |((folder, run), cut)| bytes_until(bucket, folder, run, cut.log_index))?;
    Ok(RestorePlan {
        backup_id: id.to_owned(),
        group: header.group.clone(),
        time_ms: cuts.iter().map(|cut| cut.time_ms).min().unwrap_or_default(),
        cuts: with_sizes(bucket, &ends)?,
        bytes: bytes.iter().sum(),
        ..RestorePlan::default()
    })
}

/// The size of the objects that lead to an entry.
fn bytes_until(bucket: &Bucket, folder: &Folder, run: &Timeline, last: u64) -> Result<u64> {
    let base = run.base(folder, |base| base.last <= last)?;
    let (header, _) = bucket.first_message::<Header>(&folder.object(&base))?;
    let segments = run.chain(folder, base.last, last).map(|segment| Ok(segment?.bytes));
    Ok(base.bytes
        + header.packs.iter().map(|pack| pack.bytes).sum::<u64>()
        + segments.sum::<Result<u64>>()?)
}

/// The run that has a time, or the end of a partition.
fn select(all: &[Catalog], catalog: &Catalog, time_ms: Option<u64>) -> Result<Timeline> {
    let newest = catalog.newest().ok_or_else(|| Error::new(ErrorCode::NotFound, "the backup has no base"))?;
    let found = match time_ms {
        Some(ms) => catalog.timelines.iter().flat_map(Timeline::runs).rfind(|run| run.covers(ms)),
        None => newest.runs().pop().filter(|run| run.holes.is_empty()),
    };
    if let Some(found) = found {
        return Ok(found);
    }
    newest.header()?;
    newest.base(&catalog.folder, |_| true)?;
    let (ms, partition) = (time_ms.unwrap_or(newest.until_ms), catalog.folder.partition);
    let broken = catalog.timelines.iter().rfind(|it| it.covers(ms));
    let missing =
        broken.and_then(|it| it.describe(&catalog.folder, it.holes.iter().rfind(|it| it.time_ms <= ms)?));
    let outside =
        || format!("{} is outside the window of the backup of partition {partition}", format_time(ms));
    let problem = missing.map_or_else(outside, |error| error.message().to_owned());
    Err(Error::new(ErrorCode::NotFound, format!("{problem}: {}", advice(all))))
}

/// The last entry before a time.
fn cut_at(bucket: &Bucket, folder: &Folder, timeline: &Timeline, time_ms: Option<u64>) -> Result<RestoreCut> {
    let mut cut = RestoreCut {
        timeline: timeline.id,
        log_index: timeline.last,
        time_ms: timeline.until_ms,
        ..RestoreCut::default()
    };
    let Some(time_ms) = time_ms else { return Ok(cut) };
    (cut.log_index, cut.time_ms) = (timeline.base(folder, |base| base.time_ms <= time_ms)?.last, time_ms);
    for segment in timeline.chain(folder, cut.log_index, timeline.last) {
        let segment = segment?;
        if segment.time_ms < time_ms {
            cut.log_index = segment.last;
            continue;
        }
        let object = folder.object(&segment);
        let mut frames = bucket.open(&object)?;
        bucket.noting(&object, frames.message::<Header>())?;
        while let Some(Entries { entries }) = bucket.noting(&object, frames.message())? {
            let before = entries.iter().filter(|entry| entry.time_ms < time_ms);
            cut.log_index = before.map(|entry| entry.log_index).fold(cut.log_index, u64::max);
        }
        break;
    }
    Ok(cut)
}

/// The moved cuts, and a partition for which none fits.
fn keep_transactions_whole(
    bucket: &Bucket,
    chosen: &[(&Folder, Timeline)],
    cuts: &[RestoreCut],
) -> Result<(Vec<RestoreCut>, Option<u32>)> {
    let times = || cuts.iter().map(|cut| cut.time_ms);
    let (earliest_ms, until_ms) =
        (times().min().unwrap_or_default(), times().max().unwrap_or_default() + SKEW_MS);
    let mut margin_ms = 3 * SKEW_MS;
    loop {
        let since_ms = earliest_ms.saturating_sub(margin_ms);
        let (mut tracks, mut has_older) = (Vec::new(), false);
        for ((folder, timeline), cut) in chosen.iter().zip(cuts) {
            let from_ms = timeline.bases.first().map_or(0, |base| base.time_ms);
            has_older |= from_ms < since_ms;
            let steps = steps(bucket, folder, timeline, since_ms, until_ms)?;
            tracks.push(Track { cut: *cut, from_ms, until_ms: timeline.until_ms, steps });
        }
        if settle(&mut tracks, has_older.then_some(since_ms)) {
            return Ok((tracks.iter().map(|track| track.cut).collect(), behind_a_base(&tracks, since_ms)));
        }
        margin_ms = margin_ms.saturating_mul(4);
    }
}

/// At least the steps between two times, in the order of the log.
fn steps(
    bucket: &Bucket,
    folder: &Folder,
    timeline: &Timeline,
    since_ms: u64,
    until_ms: u64,
) -> Result<Vec<Step>> {
    let first = timeline.base(folder, |base| Some(base) == timeline.bases.first())?;
    let mut objects: Vec<Piece> = Vec::from_iter(Some(first).filter(|base| base.time_ms >= since_ms));
    let older = timeline.segments.iter().chain(&timeline.bases).filter(|piece| piece.time_ms < since_ms);
    let mut position = older.map(|piece| piece.last).fold(first.last, u64::max);
    for segment in timeline.chain(folder, position, timeline.last) {
        let segment = segment?;
        objects.push(segment);
        if segment.time_ms > until_ms {
            break;
        }
    }
    let mut steps = Vec::new();
    for (header, _) in in_parallel(&objects, |piece| bucket.first_message::<Header>(&folder.object(piece)))? {
        // Segments can overlap.
        steps.extend(header.steps.into_iter().filter(|step| step.log_index > position || step.time_ms == 0));
        position = header.log_index;
    }
    Ok(steps)
}
