//! `evict`: removes entries that the leader has chosen. Also holds the second limit of a cache.

use synod_proto::primitive::v1::{Evict, EvictResponse};
use synod_storage::state::StateStore;
use synod_types::{PrimitiveId, PrimitiveKind};

use super::Cache;
use crate::Change;
use crate::engine::context::{Context, Environment, Outcome};
use crate::engine::state_machine::state_machine;
use crate::engine::{bounds, registry};

/// Maximum number of entries that a command names.
const VICTIMS_MAX: u64 = 1_000;

/// How many entries a write examines in addition to those that it has added. All replicas must use the same number.
const AT_ONCE: u64 = 100;

/// Removes the entries that still have the given versions, while the cache exceeds a limit.
pub(crate) fn evict(
    store: &mut dyn StateStore,
    environment: Environment<'_>,
    primitive: PrimitiveId,
    Evict { victims }: Evict,
    changes: &mut Vec<Change>,
) -> Outcome<EvictResponse> {
    bounds::count("victims", victims.len(), VICTIMS_MAX)?;
    let (kind, cache) = (registry::kind_of(store, primitive)?, Cache::read(store, primitive)?);
    let (Some(kind), Some(mut cache)) = (kind, cache) else { return Ok(EvictResponse::default()) };
    let before = cache.evictions;
    let mut context = Context::new(store, environment, primitive, changes).with_cache(Some(&mut cache));
    for victim in victims {
        if context.is_exhausted() || !context.cache().is_some_and(|cache| cache.is_crowded()) {
            break;
        }
        evict_entry(&mut context, kind, &victim.key, victim.version)?;
    }
    let evicted = cache.evictions - before;
    if evicted > 0 {
        cache.write(store, primitive)?;
    }
    Ok(EvictResponse { evicted })
}

fn evict_entry(context: &mut Context<'_>, kind: PrimitiveKind, key: &[u8], version: u64) -> Outcome<()> {
    let is_evicted = state_machine(kind).evict(context, key, version)?;
    if let Some(cache) = context.cache().filter(|_| is_evicted) {
        cache.evictions += 1;
    }
    Ok(())
}

/// Removes entries in the order of their keys if a command has let the cache grow beyond its second limit. `before` is the
/// size before the command.
pub(crate) fn hold_bound(context: &mut Context<'_>, kind: PrimitiveKind, before: (u64, u64)) -> Outcome<()> {
    let added = context.cache().map_or(0, |cache| cache.entries.saturating_sub(before.0));
    for _ in 0..added.saturating_mul(2).saturating_add(AT_ONCE) {
        let Some(cache) = context.cache().filter(|cache| cache.grows_too_much(before)) else { break };
        let from = std::mem::take(&mut cache.next);
        let page = state_machine(kind).entries(&context.view(), &from, 1)?;
        if let Some(cache) = context.cache() {
            cache.next = page.next.unwrap_or_default();
        }
        let own = context.version().get();
        for entry in page.entries.iter().filter(|entry| entry.version != own) {
            evict_entry(context, kind, &entry.key, entry.version)?;
        }
        if context.is_exhausted() {
            break;
        }
    }
    Ok(())
}
