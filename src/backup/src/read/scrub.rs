//! Finds the damage that a restore of the end does not meet. Each verification reads a share of all objects, and the next one
//! continues after it.

use std::collections::BTreeSet;

use synod_types::Result;

use super::catalog::{Catalog, header, list_packs};
use super::plan::catalogs;
use crate::format::messages::{Pack, Verification};
use crate::store::bucket::{Bucket, is_damage};
use crate::store::{Object, in_parallel};

/// This many verifications read all objects.
const ROUNDS: usize = 4;

/// One verification reads at least this many.
const OBJECTS_MIN: usize = 16;

/// Maximum number of objects and of holes in the record. The newest ones count.
const FINDINGS_MAX: usize = 1_000;

/// The findings after a verification that has noted the objects which it could not use. `earlier` are those of the last one.
pub(super) fn scrub(bucket: &Bucket, id: &str, earlier: &Verification) -> Result<Verification> {
    let mut all = in_parallel(&catalogs(bucket, id)?, |it| it.with_all_segments(bucket))?;
    let mut objects = Vec::new();
    for Catalog { folder, timelines } in &all {
        let pieces = timelines.iter().flat_map(|it| it.bases.iter().chain(&it.segments));
        objects.extend(pieces.map(|piece| folder.object(piece)));
        objects.extend(list_packs(bucket, folder)?.iter().map(|pack| folder.pack(pack)));
    }
    objects.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    let (before, after) = objects.split_at(objects.partition_point(|it| it.name <= earlier.checked));
    let share: Vec<_> =
        after.iter().chain(before).take(objects.len().div_ceil(ROUNDS).max(OBJECTS_MIN)).collect();
    // Someone can have repaired them.
    let suspects: BTreeSet<_> = earlier.unusable.iter().collect();
    for object in objects.iter().filter(|it| suspects.contains(&it.name)) {
        check(bucket, object)?;
    }
    let (large, small): (Vec<&Object>, _) =
        share.iter().partition(|it| it.bytes > crate::store::bucket::BLOCK_BYTES / 8);
    in_parallel(&small, |object| check(bucket, object))?;
    large.iter().try_for_each(|object| check(bucket, object))?;

    let noted = bucket.damaged();
    let (unusable, intact): (Vec<_>, Vec<_>) = objects.iter().partition(|it| noted.contains(&it.name));
    let mut unusable: BTreeSet<_> = unusable.into_iter().map(|it| it.name.clone()).collect();
    let intact: BTreeSet<_> = intact.into_iter().map(|it| &it.name).collect();
    for catalog in &mut all {
        for base in catalog.bases().map(|base| catalog.folder.object(base)) {
            let has = |pack: &Pack| intact.contains(&catalog.folder.pack(pack).name);
            if header(bucket, &base)?.is_ok_and(|(header, _)| !header.packs.iter().all(has)) {
                unusable.insert(base.name);
            }
        }
        catalog.remove(&unusable);
    }
    let holes = all.iter().flat_map(|it| &it.timelines).flat_map(|it| &it.holes);
    Ok(Verification {
        unusable: unusable.into_iter().rev().take(FINDINGS_MAX).collect(),
        holes: holes.rev().take(FINDINGS_MAX).copied().collect(),
        checked: share.last().map(|it| it.name.clone()).unwrap_or_default(),
        ..Verification::default()
    })
}

/// Reads all frames of an object. Only an error of the store fails the caller.
fn check(bucket: &Bucket, object: &Object) -> Result<()> {
    let read = bucket.open(object).and_then(|mut frames| {
        while frames.next()?.is_some() {}
        Ok(())
    });
    bucket.noting(object, read).or_else(|error| if is_damage(&error) { Ok(()) } else { Err(error) })
}
