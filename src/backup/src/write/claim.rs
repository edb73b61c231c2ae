//! How a group becomes the owner of a backup.

use synod_types::{Error, ErrorCode, Result};

use crate::format::messages::Header;
use crate::format::names::Folder;
use crate::format::owner::{Owner, digest};
use crate::read::catalog::Catalog;
use crate::store::bucket::Bucket;

impl Owner {
    /// Whether the first partition of a backup without owners is empty, or is of a group with this name and size.
    fn fits_heads(self, bucket: &Bucket, id: &str) -> Result<bool> {
        let first = Catalog::without_segments(bucket, Folder { id: id.to_owned(), partition: 0 })?;
        let is_own = |it: &Header| (digest(&it.group), it.partitions) == (self.group, self.partitions);
        Ok(first.newest().is_none_or(|newest| newest.header().is_ok_and(is_own)))
    }

    /// Becomes the owner of a partition of a backup that has these `owners`, unless another group is.
    pub(super) fn claim(self, bucket: &Bucket, catalog: &Catalog, owners: &[Self]) -> Result<()> {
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
            has_rival = bucket.owners(id)?.iter().any(is_rival);
        }
        if has_rival && !has_written {
            bucket.store.delete(&self.name(id))?;
            return taken();
        }
        Ok(())
    }
}
