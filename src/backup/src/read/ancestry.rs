//! How the timelines of a partition follow each other.
//!
//! A timeline *replaces* its parent, unless that was written after the child had begun. A timeline that none replaces is a *tip*. A
//! tip and its ancestors are a *branch*, and with several of them, the history has *forked*. Times decide nothing between branches:
//! a clock can be wrong, and a copy can outlive its original.

use std::collections::BTreeSet;

use super::catalog::{Catalog, Timeline};
use crate::format::messages::{Cause, Origin};

/// A former leader can upload a state that it has confirmed before the next one began, by a clock that is ahead by this much.
const LEADER_SKEW_MS: u64 = 2_000;

impl Timeline {
    pub(crate) fn origin(&self) -> Option<&Origin> {
        self.header.as_ref().ok()?.0.origin.as_ref()
    }

    pub(crate) fn replaces(&self, other: &Self) -> bool {
        let Some(origin) = self.origin() else {
            // For earlier releases, the timeline with the later end was the newer one.
            let could_see = other.origin().is_none() || other.id < self.id;
            return could_see && (other.until_ms, other.id) < (self.until_ms, self.id);
        };
        let is_parent = origin.parent == other.id;
        let is_sibling = other.origin().is_none_or(|it| {
            (it.parent, it.cause()) == (origin.parent, Cause::Gap) && it.log_index < origin.log_index
        });
        // A former leader has finished a segment of the parent, or the first base of another child.
        let is_late_upload = (is_parent || is_sibling)
            && other.last <= origin.log_index
            && other.until_ms <= origin.time_ms + LEADER_SKEW_MS
            && !origin.rivals.contains(&other.id);
        match origin.cause() {
            Cause::Gap => is_parent && other.until_ms <= origin.parent_ms || is_late_upload,
            Cause::OlderState => is_parent && other.until_ms <= origin.parent_ms,
            Cause::Displaced => false,
        }
    }

    /// Whether a user has discarded its branch, and no one has written it since.
    pub(crate) fn is_discarded(&self) -> bool {
        self.discarded_ms.iter().any(|ms| *ms >= self.until_ms)
    }

    /// Whether a time is between the end of its parent and its own. Its objects for that time can have expired, or have never existed.
    fn spans(&self, time_ms: u64) -> bool {
        let has_begun =
            |origin: &Origin| time_ms >= origin.time_ms || origin.parent != 0 && time_ms > origin.parent_ms;
        self.covers(time_ms) || self.origin().is_some_and(has_begun) && time_ms <= self.until_ms
    }

    /// The length of the silence around a time that it spans. 0 if its leader ran then.
    fn silence_ms(&self, time_ms: u64) -> u64 {
        let before =
            self.origin().filter(|it| time_ms < it.time_ms).map(|it| it.time_ms.saturating_sub(it.parent_ms));
        let mut all = self.header.iter().flat_map(|(header, _)| &header.silences);
        all.find(|it| it.from_ms < time_ms && time_ms < it.until_ms).map(|it| it.ms()).or(before).unwrap_or(0)
    }
}

impl Catalog {
    pub(super) fn find_tips(&mut self) {
        let all = &self.timelines;
        let is_replaced =
            |it: &Timeline| all.iter().rev().any(|other| other.id != it.id && other.replaces(it));
        let replaced: Vec<_> = all.iter().map(is_replaced).collect();
        // Only forged heads can replace each other in a circle.
        let has_tip = replaced.contains(&false);
        for (timeline, is_replaced) in self.timelines.iter_mut().zip(replaced) {
            timeline.is_tip = !(has_tip && is_replaced);
        }
    }

    pub(crate) fn tips(&self) -> impl Iterator<Item = &Timeline> {
        self.timelines.iter().filter(|it| it.is_tip)
    }

    pub(crate) fn timeline(&self, id: u64) -> Option<&Timeline> {
        self.timelines.iter().find(|it| it.id == id)
    }

    /// A timeline and its ancestors, newest first.
    pub(crate) fn lineage<'a>(&'a self, last: &'a Timeline) -> impl Iterator<Item = &'a Timeline> {
        let parent = |child: &&Timeline| self.timeline(child.origin()?.parent).filter(|it| it.id < child.id);
        std::iter::successors(Some(last), parent)
    }

    /// When the branch of a tip has left an older one, oldest first. The original has never done so.
    pub(super) fn departures(&self, tip: &Timeline) -> Vec<u64> {
        let own: BTreeSet<_> = self.lineage(tip).map(|it| it.id).collect();
        let departure = |timeline: &Timeline| {
            let origin = timeline.origin()?;
            let has_left = match (origin.cause(), own.contains(&timeline.id)) {
                (Cause::Displaced, is_own) => !is_own && own.contains(&origin.parent),
                (Cause::OlderState, is_own) => is_own,
                (Cause::Gap, is_own) => is_own && !timeline.replaces(self.timeline(origin.parent)?),
            };
            has_left.then_some(origin.time_ms)
        };
        self.timelines.iter().filter_map(departure).collect()
    }

    /// All tips, that of the original first. So the same group has the same place in each partition.
    pub(super) fn ranked_tips(&self) -> Vec<&Timeline> {
        let mut tips: Vec<_> = self.tips().collect();
        tips.sort_by_cached_key(|tip| self.departures(tip));
        tips
    }

    /// The tips that are not discarded, in that order.
    pub(crate) fn branches(&self) -> Vec<&Timeline> {
        let mut tips = self.ranked_tips();
        if !tips.iter().all(|tip| tip.is_discarded()) {
            tips.retain(|tip| !tip.is_discarded());
        }
        tips
    }

    /// The timelines that only the branches of other tips have.
    pub(super) fn beside(&self, tip: &Timeline) -> BTreeSet<u64> {
        let own: BTreeSet<_> = self.lineage(tip).map(|it| it.id).collect();
        let others = self.tips().flat_map(|other| self.lineage(other));
        others.map(|it| it.id).filter(|id| !own.contains(id)).collect()
    }

    /// The catalog as if no other branch had been written.
    pub(crate) fn branch(&self, tip: &Timeline) -> Self {
        let beside = self.beside(tip);
        let mut branch = self.clone();
        branch.timelines.retain(|it| !beside.contains(&it.id));
        for (child, parent) in self.lineage(tip).zip(self.lineage(tip).skip(1)) {
            let left = child.origin().filter(|_| !child.replaces(parent));
            let copy = branch.timelines.iter_mut().find(|it| it.id == parent.id);
            if let Some((origin, parent)) = left.zip(copy) {
                parent.leaves_ms = origin.parent_ms;
                parent.until_ms = parent.until_ms.min(origin.parent_ms);
                parent.is_tip = false;
            }
        }
        branch
    }

    /// The catalog without its discarded branches, if one remains.
    pub(crate) fn without_discarded(&self) -> Self {
        match self.branches()[..] {
            [only] => self.branch(only),
            _ => self.clone(),
        }
    }

    /// The timelines of a single branch that have the best claim to a time. There are several only if the clocks showed it twice.
    pub(super) fn claims(&self, time_ms: u64) -> Vec<&Timeline> {
        let has_passed = self.tips().any(|tip| tip.until_ms >= time_ms);
        let mut all: Vec<_> = self.timelines.iter().filter(|it| it.spans(time_ms)).collect();
        all.retain(|it| has_passed || it.silence_ms(time_ms) == 0);
        // Earlier releases have taken the later one.
        let last_without_origin = all.iter().rfind(|timeline| timeline.origin().is_none());
        let first_id = last_without_origin.map_or(0, |timeline| timeline.id);
        all.retain(|timeline| timeline.id >= first_id);
        let shortest_ms = all.iter().map(|it| it.silence_ms(time_ms)).min();
        all.retain(|it| Some(it.silence_ms(time_ms)) == shortest_ms);
        all
    }
}
