//! The branches of a whole backup: their names for users, and the selection of one for a restore.
//!
//! A branch is named `ID@TIMELINE`, after its tip in one partition. In the other partitions, the branch with the same rank belongs to
//! it, unless the name lists one of their timelines, too. It must do so if the ranks are in doubt.

use synod_types::{Error, ErrorCode, Result};

use super::catalog::{Catalog, Timeline};
use crate::format::messages::{Cause, Origin, START_MS};
use crate::store::bucket::Bucket;
use crate::time::format_time;

/// A message names at most this many branches.
pub(super) const NAMED_MAX: usize = 4;

/// The ID in the name of a backup or of a branch.
pub fn without_branch(name: &str) -> &str {
    name.split('@').next().unwrap_or(name)
}

/// The timelines in the name of a branch.
pub(super) fn timelines_in(name: Option<&str>) -> Result<Vec<u64>> {
    let Some((_, timelines)) = name.and_then(|name| name.split_once('@')) else { return Ok(Vec::new()) };
    timelines.split(',').map(str::parse).collect::<std::result::Result<_, _>>().map_err(|_| {
        Error::new(ErrorCode::Invalid, "invalid branch: use ID@NUMBER, as `synod backup list` shows it")
    })
}

impl Catalog {
    pub(crate) fn name_of(&self, timeline: &Timeline) -> String {
        format!("{}@{}", self.folder.id, timeline.id)
    }

    /// The branches and what to do about them, if the history has forked.
    pub(crate) fn fork(&self) -> Option<String> {
        let branches = Some(self.branches()).filter(|all| all.len() > 1)?;
        let first = branches.first()?;
        let describe = |tip: &&Timeline| {
            let since = self.branched_off_ms(tip, first);
            let since = since.map(|ms| format!("branched off at {}, ", format_time(ms))).unwrap_or_default();
            format!("{} ({since}written until {})", self.name_of(tip), format_time(tip.until_ms))
        };
        let named: Vec<_> = branches.iter().take(NAMED_MAX).map(describe).collect();
        Some(format!(
            "the backup has forked into {}: restore one of these as the ID, or give one up with `synod backup discard`",
            named.join(" and ")
        ))
    }

    /// When the branch of a tip has left that of an earlier rank.
    fn branched_off_ms(&self, tip: &Timeline, earlier: &Timeline) -> Option<u64> {
        let shared = self.departures(earlier);
        self.departures(tip).into_iter().find(|ms| !shared.contains(ms))
    }

    /// When each tip after the first has branched off, if their ranks tell which group has written each one.
    fn certain_ranks(&self) -> Option<Vec<u64>> {
        let tips = self.ranked_tips();
        let is_contested = self.timelines.iter().filter_map(Timeline::origin).any(|it| it.is_contested);
        let are_distinct = tips.is_sorted_by(|one, next| self.departures(one) < self.departures(next));
        let (first, others) = tips.split_first().filter(|_| are_distinct && !is_contested)?;
        others.iter().map(|tip| self.branched_off_ms(tip, first)).collect()
    }

    /// Whether a rank belongs to the same group in both partitions. An original that returns long after its copy has continued
    /// a partition looks like a copy there, but at another time.
    fn has_ranks_of(&self, other: &Self) -> bool {
        self.certain_ranks().zip(other.certain_ranks()).is_some_and(|(own, other)| {
            own.len() == other.len()
                && own.iter().zip(other).all(|(own, other)| own.abs_diff(other) <= START_MS)
        })
    }

    /// A warning if the end of the only branch lacks writes that an earlier time has.
    pub(super) fn later_writes(&self) -> Option<String> {
        let [tip] = self.branches()[..] else { return None };
        let later = tip.header().ok()?.later_writes.as_ref()?;
        // The writes of a discarded branch are not wanted.
        (later.id != self.folder.id || self.tips().nth(1).is_none()).then(|| later.describe(false))
    }

    /// The rank of the branch that ends with one of these timelines, or alone has it.
    fn rank_of(&self, timelines: &[u64]) -> Option<usize> {
        let tips = Some(self.ranked_tips()).filter(|tips| tips.len() > 1)?;
        timelines.iter().find_map(|id| {
            let has = |(_, tip): &(usize, &&Timeline)| self.lineage(tip).any(|it| it.id == *id);
            let mut with = tips.iter().enumerate().filter(has);
            let alone = with.next().filter(|_| with.next().is_none()).map(|(rank, _)| rank);
            tips.iter().position(|tip| tip.id == *id).or(alone)
        })
    }

    /// The only timeline that a restore of a single branch can use for a time. `named` decides between several.
    fn keep_claim(mut self, time_ms: u64, named: &[u64]) -> Result<Self> {
        let claims = self.claims(time_ms);
        let chosen = match claims[..] {
            [] => None,
            [only] => Some(only.id),
            _ => Some(claims.iter().map(|it| it.id).find(|id| named.contains(id)).ok_or_else(|| {
                let names: Vec<_> = claims.iter().take(NAMED_MAX).map(|it| self.name_of(it)).collect();
                let message = format!(
                    "the clocks of partition {} have shown {} more than once, first in {}: use one of these as the ID, or another time",
                    self.folder.partition,
                    format_time(time_ms),
                    names.join(", then in ")
                );
                Error::new(ErrorCode::Conflict, message)
            })?),
        };
        for timeline in self.timelines.iter_mut().filter(|it| Some(it.id) != chosen && it.covers(time_ms)) {
            timeline.leaves_ms = time_ms.saturating_sub(1);
            timeline.until_ms = timeline.leaves_ms;
        }
        Ok(self)
    }

    /// The only branch, or any of several that share a time.
    fn unforked(&self, time_ms: Option<u64>) -> Result<Self> {
        let Some(fork) = self.fork() else { return Ok(self.without_discarded()) };
        let mut all: Vec<_> = self.branches().into_iter().map(|tip| self.branch(tip)).collect();
        let claims = |branch: &Self| Some(Vec::from_iter(branch.claims(time_ms?).iter().map(|it| it.id)));
        let first = all.swap_remove(0);
        match claims(&first).filter(|ids| all.iter().all(|it| claims(it).as_ref() == Some(ids))) {
            Some(ids) if !ids.is_empty() => Ok(first),
            _ => Err(Error::new(ErrorCode::Conflict, fork)),
        }
    }
}

/// For each partition with several tips, that of the named branch.
fn named_tips<'a>(all: &'a [Catalog], named: &[u64]) -> Result<Vec<Option<&'a Timeline>>> {
    if let Some(id) = named.iter().find(|id| all.iter().all(|it| it.timeline(**id).is_none())) {
        let message = format!("the backup has no branch {id}: see `synod backup list`");
        return Err(Error::new(ErrorCode::NotFound, message));
    }
    let given = all.iter().find_map(|catalog| Some((catalog.rank_of(named)?, catalog)));
    let tip = |catalog: &'a Catalog| {
        let tips = catalog.ranked_tips();
        let Some((rank, ranked)) = given.filter(|_| tips.len() > 1) else { return Ok(None) };
        let inferred = catalog.has_ranks_of(ranked).then_some(rank);
        let rank = catalog.rank_of(named).or(inferred);
        rank.and_then(|rank| tips.get(rank).copied()).map(Some).ok_or_else(|| {
            let numbers: Vec<_> = tips.iter().map(|tip| tip.id.to_string()).collect();
            let message = format!(
                "partition {} has other branches: append a comma and one of {} to the ID; `synod status` shows which one a running group writes",
                catalog.folder.partition,
                numbers.join(", ")
            );
            Error::new(ErrorCode::Conflict, message)
        })
    };
    all.iter().map(tip).collect()
}

/// Rejects a partition that the named copy is not known to have written.
fn check_written_by_copy(all: &[Catalog], named: &[u64], time_ms: Option<u64>) -> Result<()> {
    let branched_off_ms = |catalog: &Catalog| {
        let tips = catalog.ranked_tips();
        catalog.branched_off_ms(tips.get(catalog.rank_of(named)?)?, tips.first()?)
    };
    let forked_ms = all.iter().find_map(branched_off_ms);
    let Some(forked_ms) = forked_ms.filter(|forked_ms| time_ms.is_none_or(|ms| ms >= *forked_ms)) else {
        return Ok(());
    };
    for catalog in all {
        let [tip] = catalog.ranked_tips()[..] else { continue };
        let has_left = catalog.departures(tip).iter().any(|ms| ms.abs_diff(forked_ms) <= START_MS);
        if !has_left && !named.contains(&tip.id) {
            let message = format!(
                "partition {} has no branch of this group: restore a time before {}, or append \",{}\" to the ID to take the only one",
                catalog.folder.partition,
                format_time(forked_ms),
                tip.id
            );
            return Err(Error::new(ErrorCode::Conflict, message));
        }
    }
    Ok(())
}

/// Rejects a partition that only a copy has continued, unless that is the named group. The named one has then ended before it has
/// written this partition again.
fn check_not_taken_by_copy(all: &[Catalog], named: &[u64], time_ms: Option<u64>) -> Result<()> {
    let of_others = |catalog: &Catalog| {
        let tips = catalog.ranked_tips();
        let own = catalog.departures(tips.get(catalog.rank_of(named)?)?);
        let others = tips.iter().flat_map(|tip| catalog.departures(tip));
        others.filter(|ms| own.iter().all(|own| own < ms)).min()
    };
    let Some(forked_ms) = all.iter().find_map(of_others) else { return Ok(()) };
    for catalog in all {
        let [tip] = catalog.ranked_tips()[..] else { continue };
        let origins = catalog.lineage(tip).filter_map(Timeline::origin);
        let of_copy = |it: &&Origin| it.cause() == Cause::OlderState && it.time_ms + START_MS >= forked_ms;
        let Some(left) = origins.filter(of_copy).last().and_then(|it| catalog.timeline(it.parent)) else {
            continue;
        };
        if !named.contains(&tip.id) && time_ms.is_none_or(|ms| ms > left.until_ms) {
            let message = format!(
                "partition {} continues only in the other branch: restore the time {}, or append \",{}\" to the ID to take its later writes",
                catalog.folder.partition,
                format_time(left.until_ms),
                tip.id
            );
            return Err(Error::new(ErrorCode::Conflict, message));
        }
    }
    Ok(())
}

/// The catalogs without all that competes for a time, or for the end.
pub(super) fn select(all: &[Catalog], named: &[u64], time_ms: Option<u64>) -> Result<Vec<Catalog>> {
    check_written_by_copy(all, named, time_ms)?;
    check_not_taken_by_copy(all, named, time_ms)?;
    let select = |(catalog, tip): (&Catalog, Option<&Timeline>)| {
        let branch = tip.map_or_else(|| catalog.unforked(time_ms), |tip| Ok(catalog.branch(tip)))?;
        match time_ms {
            Some(ms) => branch.keep_claim(ms, named),
            None => Ok(branch),
        }
    };
    all.iter().zip(named_tips(all, named)?).map(select).collect()
}

/// Marks a branch as discarded, and returns its end. A repetition continues after an interruption.
pub(super) fn discard(bucket: &Bucket, all: &[Catalog], named: &[u64]) -> Result<u64> {
    let tips = all.iter().zip(named_tips(all, named)?);
    let tips: Vec<_> = tips.filter_map(|(catalog, tip)| Some((catalog, tip?))).collect();
    let is_last = |(catalog, tip): &(&Catalog, &Timeline)| {
        catalog.tips().all(|other| other.id == tip.id || other.is_discarded())
    };
    let until_ms = tips.iter().map(|(_, tip)| tip.until_ms).max().filter(|_| !tips.iter().any(is_last));
    let until_ms = until_ms.ok_or_else(|| {
        let message =
            "nothing was discarded, because this is not one of several branches: see `synod backup list`";
        Error::new(ErrorCode::Conflict, message)
    })?;
    for (catalog, tip) in tips {
        bucket.write_message(&catalog.folder.discarded(tip.id, tip.until_ms), &())?;
    }
    Ok(until_ms)
}
