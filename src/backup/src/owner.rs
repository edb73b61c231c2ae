//! Which group owns a backup.
//!
//! Before its first upload, each partition stores an empty object whose name identifies it. So no key is needed to tell the owner,
//! and the name of the group stays secret. A backup of release `feb2c603` has no such objects: there, the heads decide.

use synod_types::{Error, ErrorCode, Result};

use crate::bucket::Bucket;
use crate::format::messages::Header;
use crate::format::names::Folder;
use crate::read::catalog::Catalog;

pub(crate) const DIR: &str = "owners";

/// A partition of one group. A later group with the same name has another time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    /// See [`digest`].
    pub(crate) group: u64,
    pub(crate) partitions: u32,
    pub(crate) partition: u32,
    pub(crate) bootstrapped_ms: u64,
}

/// PERSISTED: stands for the name of a group.
pub(crate) fn digest(group: &str) -> u64 {
    let digest = ring::digest::digest(&ring::digest::SHA256, group.as_bytes());
    digest.as_ref().first_chunk().copied().map_or(0, u64::from_be_bytes)
}

pub(crate) fn list(bucket: &Bucket, id: &str) -> Result<Vec<Owner>> {
    let objects = bucket.store.list(&format!("{id}/{DIR}"))?;
    Ok(objects.iter().filter_map(|object| Owner::parse(&object.name)).collect())
}

impl Owner {
    fn name(self, id: &str) -> String {
        let Self { group, partitions, partition, bootstrapped_ms } = self;
        format!("{id}/{DIR}/{group:016x}-{partitions}-{partition}-{bootstrapped_ms}")
    }

    fn parse(name: &str) -> Option<Self> {
        let mut parts = name.rsplit('/').next()?.split('-');
        Some(Self {
            group: u64::from_str_radix(parts.next()?, 16).ok()?,
            partitions: parts.next()?.parse().ok()?,
            partition: parts.next()?.parse().ok()?,
            bootstrapped_ms: parts.next()?.parse().ok()?,
        })
    }

    /// Whether the first partition of a backup without owners is empty, or is of a group with this name and size.
    fn fits_heads(self, bucket: &Bucket, id: &str) -> Result<bool> {
        let first = Catalog::without_segments(bucket, Folder { id: id.to_owned(), partition: 0 })?;
        let is_own = |it: &Header| (digest(&it.group), it.partitions) == (self.group, self.partitions);
        Ok(first.newest().is_none_or(|newest| newest.header().is_ok_and(is_own)))
    }

    /// Becomes the owner of a partition of a backup that has these `owners`, unless another group is.
    pub(crate) fn claim(self, bucket: &Bucket, catalog: &Catalog, owners: &[Self]) -> Result<()> {
        let id = &catalog.folder.id;
        let taken = || {
            let message =
                format!("the backup \"{id}\" belongs to another group: give this group another backup ID");
            Err(Error::new(ErrorCode::Conflict, message))
        };
        let is_rival = |other: &Self| other.partition == self.partition && *other != self;
        let is_foreign = |other: &Self| (other.group, other.partitions) != (self.group, self.partitions);
        let newest = catalog.newest().filter(|newest| newest.until_ms >= self.bootstrapped_ms);
        let has_written =
            newest.is_some_and(|it| it.header().is_ok_and(|it| digest(&it.group) == self.group));
        let mut has_rival = owners.iter().any(is_rival);
        if !owners.contains(&self) {
            let is_unused = catalog.timelines.is_empty() && !owners.iter().any(is_foreign);
            if has_rival
                || !(has_written || is_unused && (!owners.is_empty() || self.fits_heads(bucket, id)?))
            {
                return taken();
            }
            bucket.write_message(&self.name(id), &())?;
            // Of two groups that begin at once, at least one sees the other.
            has_rival = list(bucket, id)?.iter().any(is_rival);
        }
        if has_rival && !has_written {
            bucket.store.delete(&self.name(id))?;
            return taken();
        }
        Ok(())
    }
}
