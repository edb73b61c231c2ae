//! Where a primitive is stored. Clients of Atomix can give several types the same name, but in a group, a name has one type.
//!
//! The first type has the name itself. Each other type has an alias, `atomix-TYPE/NAME/NUMBER`, with the lowest number that puts
//! it on the partition of the name. These names are PERSISTED.
//!
//! Invariants:
//! - A primitive is created when its name is resolved, so that no other type takes the name from a client that waits for events.
//!   Locks have no events, and leave nothing behind.
//! - An alias is created only after the primitive that has the name was made permanent. So no client can use the name for the
//!   type of the alias, and a lock never has a holder under each.
//! - An existing alias comes first, also if the name has become free.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join;
use parking_lot::Mutex;
use synod_types::{ErrorCode, PrimitiveKind, PrimitiveName};
use tokio::time::{Instant, timeout};

/// Maximum number of names that a gateway remembers.
const KNOWN_MAX: usize = 65_536;

/// A name is resolved again after this time, because its primitive might have been deleted.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

/// Maximum time for which that delays a request.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);

/// How often a resolution starts if other clients change the name in between.
const ATTEMPTS_MAX: usize = 3;

/// The error for a name of another type.
const TAKEN: &[ErrorCode] = &[ErrorCode::Forbidden];

/// The types that Atomix has. The name of any other type is not shared.
const KINDS: [PrimitiveKind; 10] = {
    use PrimitiveKind::*;
    [Map, Set, Counter, Value, Lock, Election, List, IndexedMap, MultiMap, Stream]
};

/// The primitives of one application.
pub(crate) trait Catalog: Sync {
    type Error: Send;

    fn code(error: &Self::Error) -> ErrorCode;

    fn application(&self) -> &str;

    fn partition_of(&self, name: &str) -> Result<u32, Self::Error>;

    /// Whether a primitive exists. Fails with [`ErrorCode::Forbidden`] if another type has the name.
    fn exists(
        &self,
        kind: PrimitiveKind,
        name: &str,
    ) -> impl Future<Output = Result<bool, Self::Error>> + Send;

    /// Creates a primitive, or makes it permanent. Fails with [`ErrorCode::Forbidden`] if another type has the name.
    fn create(&self, kind: PrimitiveKind, name: &str)
    -> impl Future<Output = Result<(), Self::Error>> + Send;
}

/// An application, a type and the name that a client uses.
type Key = (String, PrimitiveKind, String);

/// The names that a gateway has resolved, and when.
#[derive(Default)]
pub(crate) struct Names(Mutex<BTreeMap<Key, (String, Instant)>>);

impl Names {
    /// The name under which a primitive is stored.
    pub(crate) async fn resolve<C: Catalog>(
        &self,
        catalog: &C,
        kind: PrimitiveKind,
        name: &str,
    ) -> Result<String, C::Error> {
        let key = (catalog.application().to_owned(), kind, name.to_owned());
        let outdated = match self.0.lock().get_mut(&key) {
            Some((stored, at)) if at.elapsed() < REFRESH_INTERVAL => return Ok(stored.clone()),
            Some((stored, at)) => {
                *at = Instant::now();
                Some(stored.clone())
            }
            None => None,
        };
        let claim = Box::pin(claim(catalog, kind, name));
        let claimed = match outdated {
            None => claim.await?,
            // The partition of the name can be unavailable while that of a key is not.
            Some(stored) => {
                timeout(REFRESH_TIMEOUT, claim).await.ok().and_then(Result::ok).unwrap_or(Some(stored))
            }
        };
        let mut known = self.0.lock();
        let Some(stored) = claimed else {
            known.remove(&key);
            return Ok(key.2);
        };
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        known.insert(key, (stored.clone(), Instant::now()));
        Ok(stored)
    }

    /// Forgets a name after its primitive was deleted.
    pub(crate) fn forget(&self, application: &str, kind: PrimitiveKind, name: &str) {
        self.0.lock().remove(&(application.to_owned(), kind, name.to_owned()));
    }
}

/// `None` if the name is too long for an alias.
fn alias<C: Catalog>(catalog: &C, kind: PrimitiveKind, name: &str) -> Result<Option<String>, C::Error> {
    let (partition, kind) = (catalog.partition_of(name)?, kind.as_str());
    for number in 0..=u16::MAX {
        let alias = format!("atomix-{kind}/{name}/{number}");
        if PrimitiveName::new(alias.as_str()).is_err() {
            break;
        }
        if catalog.partition_of(&alias)? == partition {
            return Ok(Some(alias));
        }
    }
    Ok(None)
}

/// The alias of a primitive, if it has one. Creates nothing.
pub(crate) async fn existing_alias<C: Catalog>(
    catalog: &C,
    kind: PrimitiveKind,
    name: &str,
) -> Result<Option<String>, C::Error> {
    let Some(alias) = alias(catalog, kind, name)? else { return Ok(None) };
    Ok((unless::<C, _>(catalog.exists(kind, &alias).await, TAKEN)? == Some(true)).then_some(alias))
}

/// Turns the errors with these codes into `None`.
fn unless<C: Catalog, T>(result: Result<T, C::Error>, codes: &[ErrorCode]) -> Result<Option<T>, C::Error> {
    match result {
        Err(error) if codes.contains(&C::code(&error)) => Ok(None),
        result => result.map(Some),
    }
}

/// Finds or creates a primitive. With `None`, the request uses the name itself, and fails if it cannot.
async fn claim<C: Catalog>(catalog: &C, kind: PrimitiveKind, name: &str) -> Result<Option<String>, C::Error> {
    // Clients can also read without the permission to write, and in a full partition.
    const REJECTED: &[ErrorCode] = &[ErrorCode::Forbidden, ErrorCode::ResourceExhausted];
    let alias = alias(catalog, kind, name)?;
    let mut is_rejected = false;
    for _ in 0..ATTEMPTS_MAX {
        let (found, exists) = join(existing_alias(catalog, kind, name), catalog.exists(kind, name)).await;
        if let Some(found) = found? {
            return Ok(Some(found));
        }
        match (unless::<C, _>(exists, TAKEN)?, &alias) {
            (Some(_), _) if kind == PrimitiveKind::Lock => break,
            (Some(exists), _) if is_rejected => return Ok(exists.then(|| name.to_owned())),
            (Some(_), _) => match unless::<C, _>(catalog.create(kind, name).await, REJECTED)? {
                Some(()) => return Ok(Some(name.to_owned())),
                None => is_rejected = true,
            },
            (None, None) => break,
            (None, Some(alias)) => {
                for owner in KINDS {
                    if unless::<C, _>(catalog.exists(owner, name).await, TAKEN)? == Some(true)
                        && owner != kind
                        && unless::<C, _>(catalog.create(owner, name).await, TAKEN)?.is_some()
                    {
                        return catalog.create(kind, alias).await.map(|()| Some(alias.clone()));
                    }
                }
            }
        }
    }
    Ok(None)
}
