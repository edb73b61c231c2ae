//! Questions about all backups in a store.

use synod_replica::number_by_clock;
use synod_types::{LogTime, Result};

use super::catalog::Catalog;
use crate::format::names::Folder;
use crate::format::owner::Owner;
use crate::location::check_id;
use crate::store::bucket::Bucket;
use crate::store::in_parallel;

/// No clock that is about right gives a higher number.
const NUMBER_MAX: u64 = 1 << 52;

/// The names that can be IDs of backups.
pub(super) fn names(bucket: &Bucket) -> Result<Vec<String>> {
    Ok(bucket.store.children("")?.into_iter().filter(|id| check_id(id).is_ok()).collect())
}

/// These IDs with the partitions that have claimed them.
pub(super) fn owners(bucket: &Bucket, ids: Vec<String>) -> Result<Vec<(String, Vec<Owner>)>> {
    let owners = in_parallel(&ids, |id| bucket.owners(id))?;
    Ok(ids.into_iter().zip(owners).collect())
}

/// The newest backup that a partition has written under another ID, for example before its volumes were restored.
pub(crate) fn under_another_id(bucket: &Bucket, owner: Owner, own: &str) -> Result<Option<Catalog>> {
    let mut all = owners(bucket, names(bucket)?)?;
    all.retain(|(id, owners)| id != own && owners.contains(&owner));
    let catalogs = in_parallel(&all, |(id, _)| {
        Catalog::without_segments(bucket, Folder { id: id.clone(), partition: owner.partition })
    })?;
    Ok(catalogs.into_iter().max_by_key(|it| it.newest().map(|newest| newest.until_ms)))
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
