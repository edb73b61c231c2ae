//! Deletes what no restore within the retention needs.

use synod_types::Result;

use crate::bucket::Bucket;
use crate::format::names::{Folder, Kind};
use crate::read::catalog::{self, Catalog};
use crate::store::in_parallel;

/// Keeps the newest base at `horizon_ms` and everything after it. `current` is a timeline with a base, and always stays.
///
/// The newest `bases_min` bases and their segments stay in any case. So a clock that jumps ahead does not delete the whole window.
///
/// Bases go before their segments, and heads last. So an interruption leaves no window that cannot be restored.
pub(crate) fn delete_old(
    bucket: &Bucket,
    folder: &Folder,
    current: u64,
    horizon_ms: u64,
    bases_min: u64,
) -> Result<()> {
    let Catalog { timelines, .. } = Catalog::without_segments(bucket, folder.clone())?;
    let mut times: Vec<_> = timelines.iter().flat_map(|it| &it.bases).map(|base| base.time_ms).collect();
    times.sort_unstable();
    let kept = times.iter().rev().take(usize::try_from(bases_min).unwrap_or(usize::MAX));
    let horizon_ms = kept.copied().fold(horizon_ms, u64::min);
    let mut segments = catalog::list(bucket, folder, Kind::Segment)?;
    let (mut bases, mut heads, mut needed) = (Vec::new(), Vec::new(), Vec::new());
    for timeline in timelines {
        let times = segments.iter().filter(|it| it.timeline == timeline.id).map(|it| it.time_ms);
        if timeline.id != current && times.fold(timeline.until_ms, u64::max) < horizon_ms {
            bases.extend(timeline.bases);
            heads.push(folder.head(timeline.id));
            continue;
        }
        let oldest = timeline.bases.iter().rposition(|base| base.time_ms <= horizon_ms).unwrap_or_default();
        bases.extend(timeline.bases.iter().take(oldest));
        needed.push((timeline.id, timeline.bases.get(oldest).map_or(0, |base| base.last)));
    }
    segments.retain(|segment| match needed.iter().find(|(timeline, _)| *timeline == segment.timeline) {
        Some((_, base)) => segment.last <= *base,
        // The first base of its timeline can still be on its way.
        None => segment.time_ms < horizon_ms,
    });
    bases.iter().try_for_each(|base| bucket.store.delete(&folder.object(base).name))?;
    in_parallel(&segments, |segment| bucket.store.delete(&folder.object(segment).name))?;
    heads.iter().try_for_each(|head| bucket.store.delete(head))
}
