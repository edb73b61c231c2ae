//! The backups that groups with the same name have written to one store, and how they follow each other.
//!
//! A new backup records where the others end. It replaces those that have stayed there. If one continues, the history has forked:
//! the new group is a rehearsal, or the old one was only cut off.

use std::collections::{BTreeMap, BTreeSet};

use synod_types::{Error, ErrorCode, Result};

use super::branches::NAMED_MAX;
use super::catalog::{Catalog, common_windows};
use super::plan::catalogs;
use super::search::{names, owners};
use crate::format::names::Mark;
use crate::format::owner::{self, Owner};
use crate::store::bucket::Bucket;
use crate::store::in_parallel;
use crate::time::format_time;

/// A group that is lost within this time, and before all its partitions had a base, has left no backup.
const START_MS: u64 = 3_600_000;

/// While the nodes of a group restart with a new ID, their leaders can write both backups in turn.
const RESTART_MS: u64 = 600_000;

/// The backup of a group.
#[derive(Clone, Debug)]
pub(crate) struct Namesake {
    pub(crate) id: String,
    pub(crate) until_ms: u64,
    /// The end of its first partition. `None` if a head cannot be read.
    first_ms: Option<u64>,
    /// `None` for a backup of release `feb2c603`.
    bootstrapped_ms: Option<u64>,
    marks: Vec<Mark>,
}

impl Namesake {
    /// `None` only if the backup is known to be of another group, or to have never been complete. `group` is needed without an owner.
    fn read(bucket: &Bucket, id: &str, owner: Option<&Owner>, group: &str) -> Result<Option<Self>> {
        let all = catalogs(bucket, id)?;
        let newest = || all.iter().filter_map(Catalog::newest);
        let Some(until_ms) = newest().map(|it| it.until_ms).max() else { return Ok(None) };
        let is_out = match owner {
            None => newest().any(|it| it.header().is_ok_and(|header| header.group != group)),
            Some(Owner { partitions, bootstrapped_ms, .. }) => {
                let windows: Vec<_> = all.iter().map(Catalog::windows).collect();
                // Without its head, a timeline looks shorter than it is.
                let is_known = newest().all(|it| it.header().is_ok_and(|header| header.base.is_some()));
                let is_apart = is_known
                    && windows.iter().all(|it| !it.is_empty())
                    && common_windows(&windows).is_empty();
                until_ms < bootstrapped_ms.saturating_add(START_MS)
                    && (all.len() < *partitions as usize || is_apart)
            }
        };
        if is_out {
            return Ok(None);
        }
        Ok(Some(Self {
            id: id.to_owned(),
            until_ms,
            first_ms: newest().next().filter(|it| it.header.is_ok()).map(|it| it.until_ms),
            bootstrapped_ms: owner.map(|it| it.bootstrapped_ms),
            marks: marks(bucket, id)?,
        }))
    }

    /// Whether another backup has stayed where it was when this one began. `None` if this one has not seen it.
    fn replaces(&self, other: &Self) -> Option<bool> {
        let seen = self.marks.iter().filter_map(|mark| match mark {
            Mark::Follows(id, until_ms) if *id == other.id => Some(*until_ms),
            _ => None,
        });
        let slack_ms = if self.bootstrapped_ms == other.bootstrapped_ms { RESTART_MS } else { 0 };
        Some(other.first_ms <= Some(seen.min()?.saturating_add(slack_ms)))
    }

    fn is_discarded(&self) -> bool {
        self.marks.iter().any(|mark| matches!(mark, Mark::Discarded(ms) if Some(*ms) >= self.first_ms))
    }
}

fn marks(bucket: &Bucket, id: &str) -> Result<Vec<Mark>> {
    Ok(bucket.store.list(&Mark::dir(id))?.iter().filter_map(Mark::parse).collect())
}

/// The backups of the groups with one name, oldest end first.
#[derive(Clone, Debug, Default)]
pub(crate) struct Namesakes(Vec<Namesake>);

impl Namesakes {
    fn new(mut all: Vec<Namesake>) -> Self {
        all.sort_unstable_by(|one, other| (one.until_ms, &one.id).cmp(&(other.until_ms, &other.id)));
        Self(all)
    }

    /// Those of a name, except for the IDs in `ignored`. Adds the IDs of other names there, because an owner never changes.
    pub(crate) fn of(bucket: &Bucket, group: &str, ignored: &mut BTreeSet<String>) -> Result<Self> {
        let ids: Vec<_> = names(bucket)?.into_iter().filter(|id| !ignored.contains(id)).collect();
        let mut own = Vec::new();
        for (id, owners) in owners(bucket, ids)? {
            match owners.iter().find(|it| it.group == owner::digest(group)) {
                None if !owners.is_empty() => drop(ignored.insert(id)),
                owner => own.push((id, owner.copied())),
            }
        }
        let all = in_parallel(&own, |(id, owner)| Namesake::read(bucket, id, owner.as_ref(), group))?;
        Ok(Self::new(all.into_iter().flatten().collect()))
    }

    /// Those of each name that has several backups.
    pub(super) fn of_all(bucket: &Bucket) -> Result<Vec<Self>> {
        let mut by_group = BTreeMap::<u64, Vec<_>>::new();
        for (id, owners) in owners(bucket, names(bucket)?)? {
            if let Some(owner) = owners.first() {
                by_group.entry(owner.group).or_default().push((id, *owner));
            }
        }
        let read = |ids: Vec<(String, Owner)>| {
            let all = in_parallel(&ids, |(id, owner)| Namesake::read(bucket, id, Some(owner), ""))?;
            Ok(Self::new(all.into_iter().flatten().collect()))
        };
        by_group.into_values().filter(|ids| ids.len() > 1).map(read).collect()
    }

    /// The one with the latest end, other than `own`.
    pub(crate) fn latest_beside(&self, own: &str) -> Option<&Namesake> {
        self.0.iter().rfind(|it| it.id != own)
    }

    /// Those that are neither discarded nor replaced.
    fn tips(&self) -> Vec<&Namesake> {
        let kept = || self.0.iter().filter(|it| !it.is_discarded());
        kept().filter(|it| kept().all(|other| other.replaces(it) != Some(true))).collect()
    }

    /// Those that were written at the same time. Backups of earlier releases have no marks, and never show that by themselves.
    fn rivals(&self) -> Option<Vec<&Namesake>> {
        let tips = self.tips();
        let has_continued = |it: &&Namesake| tips.iter().any(|other| other.replaces(it).is_some());
        let recorded = tips.iter().filter(|it| it.marks.contains(&Mark::Complete)).count();
        (recorded > 1 || tips.iter().any(has_continued)).then_some(tips)
    }

    /// The rivals and what to do about them, if a backup is one of them. Without an ID, if there are any.
    pub(crate) fn fork(&self, id: Option<&str>) -> Option<String> {
        let rivals = self.rivals().filter(|all| id.is_none_or(|id| all.iter().any(|it| it.id == id)))?;
        let describe = |it: &&Namesake| {
            let is_later =
                rivals.iter().any(|other| it.replaces(other).is_some() && other.replaces(it).is_none());
            let later = if is_later { "begun later, " } else { "" };
            format!("{} ({later}written until {})", it.id, format_time(it.until_ms))
        };
        let named: Vec<_> = rivals.iter().rev().take(NAMED_MAX).map(describe).collect();
        Some(format!(
            "the backup has forked, because groups with one name have written {} at the same time: restore one of these by its ID, or \
             give one up with `synod backup discard`",
            named.join(" and ")
        ))
    }

    /// The backup that a new group with this name continues.
    ///
    /// # Errors
    /// [`ErrorCode::Conflict`] if the history has forked.
    pub(super) fn newest(&self) -> Result<Option<&Namesake>> {
        match self.fork(None) {
            Some(fork) => Err(Error::new(ErrorCode::Conflict, fork)),
            None => Ok(self.tips().pop().or(self.0.last())),
        }
    }

    /// Records in a new backup where the others end, unless that was done. Returns whether it has written.
    pub(crate) fn record_in(&self, bucket: &Bucket, own: &str) -> Result<bool> {
        if marks(bucket, own)?.contains(&Mark::Complete) {
            return Ok(false);
        }
        // Each of the older ones is in the marks of a backup that can be deleted, so all are recorded.
        let others: Vec<_> = self.0.iter().filter(|it| it.id != own).collect();
        in_parallel(&others, |it| {
            let mark = Mark::Follows(it.id.clone(), it.first_ms.unwrap_or(u64::MAX));
            bucket.write_message(&mark.name(own), &())
        })?;
        bucket.write_message(&Mark::Complete.name(own), &()).map(|_| true)
    }

    /// Marks one of the rivals as discarded, and returns its end. `None` if it is none of them, and was not discarded before.
    pub(super) fn discard(&self, bucket: &Bucket, id: &str) -> Result<Option<u64>> {
        let Some(own) = self.0.iter().find(|it| it.id == id) else { return Ok(None) };
        if self.fork(Some(id)).is_none() {
            return Ok(own.is_discarded().then_some(own.until_ms));
        }
        let first_ms = own.first_ms.ok_or_else(|| {
            Error::new(ErrorCode::Forbidden, "cannot read where this backup ends: pass its key with --keys")
        })?;
        bucket.write_message(&Mark::Discarded(first_ms).name(id), &()).map(|_| Some(own.until_ms))
    }
}
