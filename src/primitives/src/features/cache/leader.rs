//! What the leader reads to choose the entries that a cache evicts.

use std::collections::BTreeSet;

use synod_proto::primitive::v1::eviction::Policy;
use synod_storage::state::{Fault, KeyRange, StateRead, Table};
use synod_types::PrimitiveId;

use super::{Cache, CacheEntries};
use crate::engine::context::{Environment, Failure, Outcome, View};
use crate::engine::registry;
use crate::engine::state_machine::state_machine;
use crate::records::keys;

/// By how much a cache exceeds its limits on this partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CacheExcess {
    /// Which entries to evict first.
    pub policy: Policy,
    /// The number of entries beyond the limit.
    pub entries: u64,
    /// The size of the entries beyond the limit.
    pub bytes: u64,
    /// The number of all entries.
    pub total: u64,
}

/// All caches on this partition.
///
/// # Errors
/// [`Fault`] if the store cannot be read.
pub fn caches(store: &dyn StateRead) -> Result<BTreeSet<PrimitiveId>, Fault> {
    ids(store, keys::registry_caches()).collect()
}

/// The caches that exceed a limit, at most `max`.
///
/// # Errors
/// [`Fault`] if the store cannot be read.
pub fn crowded_caches(store: &dyn StateRead, max: usize) -> Result<Vec<PrimitiveId>, Fault> {
    ids(store, keys::registry_all_crowded()).take(max).collect()
}

fn ids(store: &dyn StateRead, range: KeyRange) -> impl Iterator<Item = Result<PrimitiveId, Fault>> {
    store.scan(Table::Registry, range).map(|pair| {
        let (key, _) = pair?;
        let id = key.get(1..).and_then(keys::subkey_number);
        id.map(PrimitiveId).ok_or_else(|| Fault::new("cannot read the ID of a cache"))
    })
}

/// By how much a cache exceeds its limits, or `None` if the primitive is no cache.
///
/// # Errors
/// [`Fault`] if the store cannot be read.
pub fn cache_excess(store: &dyn StateRead, primitive: PrimitiveId) -> Result<Option<CacheExcess>, Fault> {
    let Some(Cache { limits, entries, bytes, .. }) = no_rejection(Cache::read(store, primitive))? else {
        return Ok(None);
    };
    let beyond = |size: u64, max: u64| if max == 0 { 0 } else { size.saturating_sub(max) };
    Ok(Some(CacheExcess {
        policy: limits.policy(),
        entries: beyond(entries, limits.max_entries),
        bytes: beyond(bytes, limits.max_bytes),
        total: entries,
    }))
}

/// The entries of a cache from a key on. Reads at most `max` records.
///
/// # Errors
/// [`Fault`] if the store cannot be read.
pub fn cache_entries(
    store: &dyn StateRead,
    environment: Environment<'_>,
    primitive: PrimitiveId,
    from: &[u8],
    max: usize,
) -> Result<CacheEntries, Fault> {
    let Some(kind) = no_rejection(registry::kind_of(store, primitive))? else {
        return Ok(CacheEntries::default());
    };
    let view = View::new(store, environment, primitive);
    no_rejection(state_machine(kind).entries(&view, from, max))
}

fn no_rejection<T>(outcome: Outcome<T>) -> Result<T, Fault> {
    outcome.map_err(|failure| match failure {
        Failure::Fault(fault) => fault,
        Failure::Rejected(error) => Fault::new(format!("a cache cannot be read: {error}")),
    })
}
