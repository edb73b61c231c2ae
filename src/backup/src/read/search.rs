//! Questions about all backups in a store.

use synod_replica::internal::number_by_clock;
use synod_types::{LogTime, Result};

use super::catalog::{Catalog, common_windows};
use super::plan::catalogs;
use crate::format::names::Folder;
use crate::format::owner::{self, Owner};
use crate::location::check_id;
use crate::store::bucket::Bucket;
use crate::store::in_parallel;

/// A group that is lost within this time, and before all its partitions had a base, has left no backup.
const START_MS: u64 = 3_600_000;

/// No clock that is about right gives a higher number.
const NUMBER_MAX: u64 = 1 << 52;

/// The names that can be IDs of backups.
pub(super) fn names(bucket: &Bucket) -> Result<Vec<String>> {
    Ok(bucket.store.children("")?.into_iter().filter(|id| check_id(id).is_ok()).collect())
}

/// The end and the ID of the newest backup, other than `own`, that a group with this name can have written.
pub(crate) fn newest_of(bucket: &Bucket, group: &str, own: &str) -> Result<Option<(u64, String)>> {
    let ids: Vec<_> = names(bucket)?.into_iter().filter(|id| id != own).collect();
    let ends = in_parallel(&ids, |id| Ok(end_of(bucket, id, group)?.map(|until_ms| (until_ms, id.clone()))))?;
    Ok(ends.into_iter().flatten().max())
}

/// `None` only if the backup is known to be of another group, or to have never been complete.
fn end_of(bucket: &Bucket, id: &str, group: &str) -> Result<Option<u64>> {
    let owners = bucket.owners(id)?;
    let own = owners.iter().find(|it| it.group == owner::digest(group));
    if own.is_none() && !owners.is_empty() {
        return Ok(None);
    }
    let all = catalogs(bucket, id)?;
    let newest = || all.iter().filter_map(Catalog::newest);
    let until_ms = newest().map(|it| it.until_ms).max();
    let is_out = match own {
        None => newest().any(|it| it.header().is_ok_and(|header| header.group != group)),
        Some(Owner { partitions, bootstrapped_ms, .. }) => {
            let windows: Vec<_> = all.iter().map(Catalog::windows).collect();
            // Without its head, a timeline looks shorter than it is.
            let is_known = newest().all(|it| it.header().is_ok_and(|header| header.base.is_some()));
            let is_apart =
                is_known && windows.iter().all(|it| !it.is_empty()) && common_windows(&windows).is_empty();
            until_ms < Some(bootstrapped_ms.saturating_add(START_MS))
                && (all.len() < *partitions as usize || is_apart)
        }
    };
    Ok(until_ms.filter(|_| !is_out))
}

/// The highest number of the other groups in the store that can be read, if it is ahead of the clock. Some of them can stem from the
/// same backup.
pub(super) fn highest_number(bucket: &Bucket, except: &str) -> Result<u64> {
    let ids: Vec<_> = names(bucket)?.into_iter().filter(|id| id != except).collect();
    // A restore gives all partitions the same start.
    let read = |id: &String| match Catalog::without_segments(bucket, Folder { id: id.clone(), partition: 0 })
    {
        Err(error) if error.is_retryable() => Err(error),
        read => Ok(read.ok()),
    };
    let catalogs = in_parallel(&ids, read)?;
    let headers = catalogs.iter().flatten().flat_map(|it| &it.timelines).filter_map(|it| it.header().ok());
    let ahead = number_by_clock(LogTime(crate::time::now_ms()))..NUMBER_MAX;
    Ok(headers.map(|header| header.number).filter(|number| ahead.contains(number)).max().unwrap_or_default())
}
