//! Deletes what no restore within the retention needs.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_types::Result;

use crate::format::messages::Hole;
use crate::format::names::{Folder, Kind, Piece};
use crate::read::catalog::{self, Catalog, Timeline};
use crate::store::bucket::Bucket;
use crate::store::in_parallel;

/// One pass over the objects of a partition.
pub(super) struct Retention {
    pub(super) bucket: Bucket,
    pub(super) folder: Folder,
    /// A timeline with a base, which always stays.
    pub(super) current: u64,
    /// The newest intact base at this time stays, with everything after it.
    pub(super) horizon_ms: u64,
    pub(super) unusable: BTreeSet<String>,
    /// A file that was not written for this time will never be finished.
    pub(super) unfinished: Duration,
}

impl Retention {
    /// Returns the holes that it has seen.
    ///
    /// Bases go before their segments and packs, and heads last. So an interruption leaves no window that cannot be restored.
    pub(super) fn run(&self) -> Result<Vec<Hole>> {
        let Self { bucket, folder, current, .. } = self;
        let horizon_ms = self.horizon_ms;
        let catalog = Catalog::without_segments(bucket, folder.clone())?;
        let is_intact = |base: &Piece| !self.unusable.contains(&folder.object(base).name);
        // Until a user has decided, each group removes only from its own timeline.
        let is_forked = catalog.branches().len() > 1;
        let mut segments = catalog::list(bucket, folder, Kind::Segment)?;
        let (mut bases, mut heads, mut needed, mut holes) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for (promised, timeline) in catalog.timelines.iter().zip(catalog.clone().with(&segments).timelines) {
            if is_forked && timeline.id != *current {
                needed.push((timeline.id, 0));
                continue;
            }
            let times = timeline.segments.iter().map(|it| it.time_ms);
            if timeline.id != *current && times.fold(timeline.until_ms, u64::max) < horizon_ms {
                bases.extend(timeline.bases);
                heads.push(promised);
                continue;
            }
            // A listing can miss a segment that is uploaded meanwhile.
            holes.extend(timeline.holes.iter().filter(|hole| hole.after < promised.last));
            let oldest =
                timeline.bases.iter().rposition(|base| base.time_ms <= horizon_ms && is_intact(base));
            bases.extend(timeline.bases.iter().take(oldest.unwrap_or_default()));
            needed.push((
                timeline.id,
                timeline.bases.get(oldest.unwrap_or_default()).map_or(0, |base| base.last),
            ));
        }
        segments.retain(|segment| match needed.iter().find(|(timeline, _)| *timeline == segment.timeline) {
            Some((_, base)) => segment.last <= *base,
            // The first base of its timeline can still be on its way.
            None => segment.time_ms < horizon_ms,
        });
        bases.iter().try_for_each(|base| bucket.store.delete(&folder.object(base).name))?;
        in_parallel(&segments, |segment| bucket.store.delete(&folder.object(segment).name))?;
        self.delete_packs(catalog.bases().filter(|base| !bases.contains(base)), horizon_ms)?;
        self.delete_heads(&catalog, &heads)?;
        for kind in [Kind::Base, Kind::Pack, Kind::Segment, Kind::Head] {
            bucket.store.delete_unfinished(&folder.dir(kind), self.unfinished)?;
        }
        Ok(holes)
    }

    /// Deletes the heads of expired timelines, parents first. One stays while it links a later timeline to an earlier one that has
    /// not expired, for example because its clock was ahead: without the link, that would look like a fork.
    fn delete_heads(&self, catalog: &Catalog, expired: &[&Timeline]) -> Result<()> {
        let Self { bucket, folder, .. } = self;
        let stays = |timeline: &&Timeline| expired.iter().all(|it| it.id != timeline.id);
        let staying: Vec<_> = catalog.timelines.iter().filter(stays).collect();
        let ancestors: BTreeSet<_> =
            staying.iter().flat_map(|it| catalog.lineage(it)).map(|it| it.id).collect();
        let is_link = |timeline: &Timeline| {
            let follows_one = |it: &Timeline| stays(&it) || staying.iter().any(|other| it.replaces(other));
            ancestors.contains(&timeline.id) && catalog.lineage(timeline).any(follows_one)
        };
        for timeline in expired.iter().filter(|it| !is_link(it)) {
            bucket.store.delete(&folder.head(timeline.id))?;
            for until_ms in &timeline.discarded_ms {
                bucket.store.delete(&folder.discarded(timeline.id, *until_ms))?;
            }
        }
        Ok(())
    }

    /// Deletes the packs from before the horizon that no base needs. A base that is on its way has only newer ones, and those of the
    /// base before it.
    fn delete_packs<'a>(&self, bases: impl Iterator<Item = &'a Piece>, horizon_ms: u64) -> Result<()> {
        let Self { bucket, folder, .. } = self;
        let mut packs = catalog::list_packs(bucket, folder)?;
        packs.retain(|pack| pack.time_ms < horizon_ms);
        for base in bases {
            if packs.is_empty() {
                break;
            }
            if let Ok((header, _)) = catalog::header(bucket, &folder.object(base))? {
                let needed: BTreeSet<_> =
                    header.packs.iter().map(|it| (it.time_ms, it.digest.get())).collect();
                packs.retain(|pack| !needed.contains(&(pack.time_ms, pack.digest.get())));
            } else {
                // Someone else can have its key.
                packs.retain(|pack| pack.time_ms > base.time_ms);
            }
        }
        in_parallel(&packs, |pack| bucket.store.delete(&folder.pack(pack).name)).map(drop)
    }
}
