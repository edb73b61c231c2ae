//! The gap in the numbers of primitives after a recovery that has dropped acknowledged entries.
//!
//! Clients might have seen any number that the lost entries have issued. Most numbers come from the index, which the replica
//! advances. This module advances those that a type counts by itself. The lost entries can also have created primitives, so new
//! ones start above the *floor* of the partition, which grows with each recovery.

pub(crate) mod epoch;

use synod_storage::state::{Fault, StateRead, StateStore, Table};
use synod_types::{PastFeature, PrimitiveId, PrimitiveKind};

pub(crate) use self::epoch::begin_epoch;
use crate::engine::context::{Context, Environment, Failure, Outcome, View};
use crate::engine::registry;
use crate::features::leases;
use crate::kinds::{indexed_map, keyspace, stream};
use crate::records::keys;

const FORMAT: u8 = 1;

/// The numbers that a recovery skips.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Gap {
    /// The floor before the recovery. A lost entry might have created a primitive again, which then started there.
    floor: u64,
    length: u64,
    /// Set if an epoch begins.
    revisions: Option<epoch::Jump>,
}

impl Gap {
    /// The new value of a counter. The next number follows it.
    pub(crate) fn after(self, last: u64) -> u64 {
        last.max(self.floor).saturating_add(self.length)
    }

    /// As [`Self::after`], for a revision of a keyspace.
    pub(crate) fn after_revision(self, last: u64) -> u64 {
        self.revisions.map_or_else(|| self.after(last), |jump| jump.after(last))
    }
}

/// As [`epoch::skip_lost`], but without an epoch at any level.
#[cfg(test)]
pub(crate) fn skip_numbers(
    store: &mut dyn StateStore,
    environment: Environment<'_>,
    length: u64,
) -> Result<(), Fault> {
    environment.meter.begin(false, false);
    let gap = Gap { floor: stored_floor(&*store)?, length, revisions: None };
    crate::engine::apply::expect_no_rejection(skip_in_all(store, environment, gap))
}

/// Advances the numbers of every primitive, and the floor for those that do not exist yet.
fn skip_in_all(store: &mut dyn StateStore, environment: Environment<'_>, gap: Gap) -> Outcome<()> {
    for (id, kind) in all_primitives(&*store)? {
        skip(kind, &mut Context::new(store, environment, id, &mut Vec::new()), gap)?;
    }
    leases::restart(store, &environment)?;
    Ok(raise_floor(store, gap.after(0))?)
}

/// Raises the floor of the partition to at least this number.
fn raise_floor(store: &mut dyn StateStore, floor: u64) -> Result<(), Fault> {
    let floor = floor.max(stored_floor(&*store)?);
    write_number(store, Table::Registry, keys::REGISTRY_FLOOR, floor)
}

/// All primitives of the partition, in the order of their IDs.
pub(crate) fn all_primitives(store: &dyn StateRead) -> Outcome<Vec<(PrimitiveId, PrimitiveKind)>> {
    let mut all = Vec::new();
    for key in store.keys(Table::Registry, keys::registry_ids()) {
        let id =
            key.get(1..).and_then(keys::subkey_number).ok_or_else(|| Failure::unreadable("primitive ID"))?;
        all.extend(registry::kind_of(store, PrimitiveId(id))?.map(|kind| (PrimitiveId(id), kind)));
    }
    Ok(all)
}

/// Advances the counters of one primitive. A type with counters also starts them at the [`floor`].
fn skip(kind: PrimitiveKind, context: &mut Context<'_>, gap: Gap) -> Outcome<()> {
    match kind {
        PrimitiveKind::IndexedMap => indexed_map::skip_indexes(context, gap),
        PrimitiveKind::Keyspace => keyspace::skip_revisions(context, gap),
        PrimitiveKind::Stream => stream::skip_sequences(context, gap),
        // Their versions, fencing tokens, terms and receipts come from the index.
        PrimitiveKind::Counter
        | PrimitiveKind::Value
        | PrimitiveKind::Map
        | PrimitiveKind::Set
        | PrimitiveKind::Lock
        | PrimitiveKind::Election
        | PrimitiveKind::MultiMap
        | PrimitiveKind::Hash
        | PrimitiveKind::List
        | PrimitiveKind::Queue
        | PrimitiveKind::Semaphore
        | PrimitiveKind::Bloom
        | PrimitiveKind::HyperLogLog
        | PrimitiveKind::CountMin
        | PrimitiveKind::TopK
        | PrimitiveKind::TDigest
        | PrimitiveKind::Objects => Ok(()),
    }
}

/// The value of a counter before its first use. 0 if the partition was never recovered, and at the first feature level.
pub(crate) fn floor(view: &View<'_>) -> Outcome<u64> {
    if view.environment.replays_before(PastFeature::NumberFloor) {
        return Ok(0);
    }
    Ok(stored_floor(view.store)?)
}

fn stored_floor(store: &dyn StateRead) -> Result<u64, Fault> {
    Ok(read_number(store, Table::Registry, keys::REGISTRY_FLOOR)?.unwrap_or(0))
}

fn read_number(store: &dyn StateRead, table: Table, key: &[u8]) -> Result<Option<u64>, Fault> {
    let Some(stored) = store.get(table, key)? else { return Ok(None) };
    let number = stored.strip_prefix(&[FORMAT]).and_then(keys::subkey_number);
    number.map(Some).ok_or_else(|| Fault::unreadable("floor or epoch"))
}

fn write_number(store: &mut dyn StateStore, table: Table, key: &[u8], number: u64) -> Result<(), Fault> {
    store.put(table, key, &keys::tagged(FORMAT, number)).map(drop)
}

#[cfg(test)]
mod tests;
