//! Epochs: whenever history might have been lost, etcd clients get a new cluster ID, and revisions above all earlier ones.
//!
//! Revisions jump to a clock that runs faster than any keyspace writes. So a later epoch is above an earlier one, even if it knows
//! nothing of it. A partition from before feature level 4 has no epoch until the first one begins.

use synod_storage::state::{Fault, StateRead, StateStore, Table};
use synod_types::PastFeature;

use super::{Gap, floor, read_number, skip_in_all, stored_floor, write_number};
use crate::engine::apply::expect_no_rejection;
use crate::engine::context::{Context, Environment, Outcome, View};
use crate::records::keys;

/// Gap in all counters after a recovery from lost data. It is larger than anything a partition can have lost, and small
/// enough for a million gaps before a number no longer fits into JSON.
pub const GAP: u64 = 1 << 32;

/// Assumed maximum rate of commands and changes in a group, per millisecond since its bootstrap.
pub const NUMBERS_PER_MS: u64 = 1 << 10;

/// Assumed maximum average rate of revisions. It keeps them below 10^14 until 2057: Lua prints only 14 digits.
const REVISIONS_PER_MS: u64 = 100;

/// The start of 2026.
const CLOCK_START_MS: u64 = 1_767_225_600_000;

/// Restores below feature level 4 have put revisions above this. These stay on the clock of the indexes.
const LONG_REVISION: u64 = 10_u64.pow(15);

/// A restore or a recovery.
#[derive(Clone, Copy, Debug)]
pub struct Loss {
    /// A number that all counters must exceed afterward.
    pub floor: u64,
    /// How many numbers each primitive skips.
    pub length: u64,
    /// The number of the new epoch.
    pub epoch: u64,
    /// The wall time that revisions jump to.
    pub clock_ms: u64,
    /// The age of the state. 0 if it is unknown.
    pub age_ms: u64,
}

/// The revisions that a loss skips.
#[derive(Clone, Copy, Debug)]
pub(super) struct Jump {
    /// The floor of the revisions before the loss.
    floor: u64,
    clock_ms: u64,
    age_ms: u64,
}

impl Jump {
    pub(super) fn after(self, last: u64) -> u64 {
        let last = last.max(self.floor);
        let clock = clock_for(last, self.clock_ms);
        // A gap in every case would put the restore of a restore above a later restore of the original.
        let gap = if self.age_ms == 0 || last >= clock { GAP } else { 0 };
        clock.max(last.saturating_add(self.age_ms.saturating_mul(REVISIONS_PER_MS)).saturating_add(gap))
    }
}

/// The value of the clock that a keyspace with this revision follows.
const fn clock_for(revision: u64, wall_ms: u64) -> u64 {
    GAP.saturating_add(if revision < LONG_REVISION {
        wall_ms.saturating_sub(CLOCK_START_MS).saturating_mul(REVISIONS_PER_MS)
    } else {
        wall_ms.saturating_mul(NUMBERS_PER_MS)
    })
}

/// Skips numbers in every primitive of the partition, and begins an epoch if the feature level has them. The work grows with the
/// number of primitives. It emits no events, because no watch continues across it. The next leader restarts all leases.
///
/// # Errors
/// [`Fault`] if the store fails.
pub fn skip_lost(store: &mut dyn StateStore, environment: Environment<'_>, loss: Loss) -> Result<(), Fault> {
    environment.meter.begin(false, false);
    let Loss { floor, length, epoch, clock_ms, age_ms } = loss;
    let jump = Jump { floor: stored_revision_floor(&*store)?, clock_ms, age_ms };
    let revisions = if environment.replays_before(PastFeature::Epochs) { None } else { Some(jump) };
    // Keyspaces without a header read their floor, which must not move before they have skipped.
    let gap = Gap { floor: stored_floor(&*store)?.max(floor), length, revisions };
    expect_no_rejection(skip_in_all(store, environment, gap))?;
    let Some(jump) = revisions else { return Ok(()) };
    write_number(store, Table::Registry, keys::REGISTRY_REVISION_FLOOR, jump.after(0))?;
    set_epoch(store, epoch)
}

/// The revision of a keyspace before its first use.
pub(crate) fn revision_floor(view: &View<'_>) -> Outcome<u64> {
    if view.environment.replays_before(PastFeature::Epochs) {
        return floor(view);
    }
    Ok(stored_revision_floor(view.store)?)
}

fn stored_revision_floor(store: &dyn StateRead) -> Result<u64, Fault> {
    read_number(store, Table::Registry, keys::REGISTRY_REVISION_FLOOR)?
        .map_or_else(|| stored_floor(store), Ok)
}

/// A revision above all that can have followed one of unknown age. A later call returns a higher one.
pub(crate) fn bumped(view: &View<'_>, last: u64) -> Outcome<u64> {
    let (last, now_ms) = (last.max(revision_floor(view)?), view.environment.wall_ms());
    let clock = clock_for(last, now_ms);
    Ok(if last < clock { clock } else { last.saturating_add(clock_for(0, now_ms)) })
}

/// Begins an epoch with the current command.
pub(crate) fn begin_epoch(context: &mut Context<'_>) -> Outcome<()> {
    let next = epoch(&*context.store)?.wrapping_add(context.environment.index.get());
    Ok(set_epoch(context.store, next)?)
}

/// The number of the current epoch, or 0. These numbers have no order.
///
/// # Errors
/// [`Fault`] if the store fails.
pub fn epoch(store: &dyn StateRead) -> Result<u64, Fault> {
    Ok(read_number(store, Table::Meta, keys::META_EPOCH)?.unwrap_or(0))
}

/// Stores the number of the current epoch.
///
/// # Errors
/// [`Fault`] if the store fails.
pub fn set_epoch(store: &mut dyn StateStore, epoch: u64) -> Result<(), Fault> {
    write_number(store, Table::Meta, keys::META_EPOCH, epoch)
}
