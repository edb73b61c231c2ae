//! Attaches, changes and detaches the limits of a cache, and counts the entries that exist already.

use synod_proto::primitive::v1::eviction::Policy;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::{Eviction, Options};
use synod_storage::state::{StateStore, Table};
use synod_types::{ErrorCode, PrimitiveId, PrimitiveKind};

use super::Cache;
use crate::engine::bounds;
use crate::engine::context::{Context, Environment, Failure, Outcome, View};
use crate::engine::state_machine::state_machine;
use crate::engine::timers::{self, StoredTimer};
use crate::features::usage;
use crate::records::keys::{self, Timer};

/// The subkey of the timer that continues to count. No key of an entry has this byte, because it is not valid UTF-8.
pub(crate) const COUNT: &[u8] = b"\xff";

/// How many entries one step counts. All replicas must use the same number.
const AT_ONCE: usize = 200;

const fn eviction_of(options: &OfType) -> Option<&Eviction> {
    match options {
        OfType::Map(options) => options.eviction.as_ref(),
        OfType::Hash(options) => options.eviction.as_ref(),
        _ => None,
    }
}

/// Whether a primitive with these options is a cache.
pub(crate) fn is_cache(options: Option<&Options>) -> bool {
    options.and_then(|options| options.of_type.as_ref()).and_then(eviction_of).is_some()
}

/// Checks the options of a cache.
pub(crate) fn check(eviction: Option<&Eviction>) -> Outcome<()> {
    let Some(eviction) = eviction else { return Ok(()) };
    bounds::ttl(Some(eviction.default_ttl_ms).filter(|ttl_ms| *ttl_ms != 0))?;
    if Policy::try_from(eviction.policy).is_err() {
        let message = format!("unknown eviction policy {}", eviction.policy);
        return Err(Failure::rejected(ErrorCode::Invalid, message));
    }
    Ok(())
}

/// The limits of this partition.
fn share(environment: &Environment<'_>, eviction: &Eviction) -> Eviction {
    let partitions = u64::from(environment.placement.slots.partitions()).max(1);
    Eviction {
        max_entries: eviction.max_entries.div_ceil(partitions),
        max_bytes: eviction.max_bytes.div_ceil(partitions),
        ..*eviction
    }
}

/// Whether a primitive might exceed the limits in these options. Reads no entry, so it counts the whole size of their records.
pub(crate) fn would_evict(view: &View<'_>, kind: PrimitiveKind, options: &OfType) -> Outcome<bool> {
    let Some(eviction) = eviction_of(options) else { return Ok(false) };
    let usage = usage::of(view, kind)?;
    let entries = usage.length.unwrap_or(0);
    let limits = share(&view.environment, eviction);
    Ok(entries > 0 && Cache { limits, entries, bytes: usage.bytes, ..Cache::default() }.is_crowded())
}

/// Applies checked options. The entries stay, and the leader evicts those that exceed the limits.
pub(crate) fn configure(
    store: &mut dyn StateStore,
    environment: &Environment<'_>,
    (primitive, kind): (PrimitiveId, PrimitiveKind),
    options: &OfType,
) -> Outcome<()> {
    let Some(eviction) = eviction_of(options) else { return forget(store, primitive) };
    let limits = share(environment, eviction);
    let cache = match Cache::read(store, primitive)? {
        Some(cache) => Cache { limits, ..cache },
        None => {
            let mut cache = Cache { limits, uncounted: Some(Vec::new()), ..Cache::default() };
            count(store, environment, (primitive, kind), &mut cache)?;
            cache
        }
    };
    cache.write(store, primitive)
}

/// Removes the limits of a primitive, if there are any.
pub(crate) fn forget(store: &mut dyn StateStore, primitive: PrimitiveId) -> Outcome<()> {
    let Some(cache) = Cache::read(store, primitive)? else { return Ok(()) };
    if let Some(timer) = cache.timer {
        timers::cancel(store, timer.timer(), primitive, COUNT)?;
    }
    store.delete(Table::Registry, &keys::registry_cache(primitive))?;
    store.delete(Table::Registry, &keys::registry_crowded(primitive))?;
    Ok(())
}

/// Counts more entries when the timer has fired.
pub(crate) fn continue_count(
    store: &mut dyn StateStore,
    environment: &Environment<'_>,
    (primitive, kind): (PrimitiveId, PrimitiveKind),
    fired: Timer,
) -> Outcome<()> {
    match Cache::read(store, primitive)? {
        Some(mut cache) if cache.timer.map(StoredTimer::timer) == Some(fired) => {
            cache.timer = None;
            count(store, environment, (primitive, kind), &mut cache)?;
            cache.write(store, primitive)
        }
        _ => Ok(()),
    }
}

/// Counts more entries without waiting for the timer, and stores the cache. Returns whether any were not counted.
pub(crate) fn count_now(
    store: &mut dyn StateStore,
    environment: &Environment<'_>,
    (primitive, kind): (PrimitiveId, PrimitiveKind),
    cache: &mut Cache,
) -> Outcome<bool> {
    if cache.uncounted.is_none() {
        return Ok(false);
    }
    if let Some(timer) = cache.timer.take() {
        timers::cancel(store, timer.timer(), primitive, COUNT)?;
    }
    count(store, environment, (primitive, kind), cache)?;
    cache.write(store, primitive).map(|()| true)
}

/// Counts the next entries, and sets the timer for the others.
fn count(
    store: &mut dyn StateStore,
    environment: &Environment<'_>,
    (primitive, kind): (PrimitiveId, PrimitiveKind),
    cache: &mut Cache,
) -> Outcome<()> {
    let Some(from) = cache.uncounted.take() else { return Ok(()) };
    let view = View::new(&*store, *environment, primitive);
    let page = state_machine(kind).entries(&view, &from, AT_ONCE)?;
    for entry in &page.entries {
        cache.resize(&entry.key, None, Some(entry.bytes));
    }
    if page.next.is_some() {
        let timer = Timer { deadline: environment.now, index: environment.index };
        timers::set(store, timer, primitive, COUNT)?;
        (cache.uncounted, cache.timer) = (page.next, Some(timer.into()));
    }
    Ok(())
}

impl Context<'_> {
    /// Counts a change of an entry, if the primitive is a cache: from its size before to its size afterward. An entry that
    /// does not exist has no size.
    pub(crate) fn resize_entry(&mut self, key: &[u8], before: Option<u64>, after: Option<u64>) {
        if let Some(cache) = self.cache() {
            cache.resize(key, before, after);
        }
    }
}
