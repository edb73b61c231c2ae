//! Ownership records: which requests and candidates of which primitives end with a session.
//!
//! They also order the commands of a session that name the same lock request. A copy of an old command can arrive after
//! a later one, for example an acquisition after its release. It must not take effect: its client no longer waits for
//! it. Up to the sequence number that the session has acknowledged, the session itself rejects such copies. So
//! only later commands are recorded here, and memory depends on the number of requests in flight, not on their rate.

use synod_storage::state::{Fault, StateRead, StateStore, Table};
use synod_types::{PrimitiveId, SessionId};

use crate::engine::context::Environment;
use crate::records::keys;

const FORMAT: u8 = 1;

/// Callers without a session have no sequence numbers. For them, commands are ordered by index, and this many count as
/// not acknowledged.
const WITHOUT_SESSION: u64 = 1_000;

/// A primitive and the subkeys that a session owns in it, in order.
type Owned = (PrimitiveId, Vec<Vec<u8>>);

pub(crate) fn add(
    store: &mut dyn StateStore,
    session: SessionId,
    primitive: PrimitiveId,
    subkey: &[u8],
) -> Result<(), Fault> {
    store.put(Table::Ownership, &keys::ownership(session, primitive, subkey), &[FORMAT]).map(|_| ())
}

pub(crate) fn remove(
    store: &mut dyn StateStore,
    session: SessionId,
    primitive: PrimitiveId,
    subkey: &[u8],
) -> Result<(), Fault> {
    store.delete(Table::Ownership, &keys::ownership(session, primitive, subkey)).map(|_| ())
}

/// The first subkeys that a session owns in one primitive, in order.
pub(crate) fn of(
    store: &dyn StateRead,
    session: SessionId,
    primitive: PrimitiveId,
    most: usize,
) -> Result<Vec<Vec<u8>>, Fault> {
    let mut found = Vec::new();
    for pair in store.scan(Table::Ownership, keys::ownership_in(session, primitive)).take(most) {
        let (key, _) = pair?;
        found.extend(keys::parse_ownership(&key).map(|(_, subkey)| subkey.to_vec()));
    }
    Ok(found)
}

/// The sequence number of the running command, and the last acknowledged one.
fn sequences(environment: &Environment<'_>) -> (u64, u64) {
    if environment.session == SessionId::default() {
        let index = environment.index.get();
        return (index, index.saturating_sub(WITHOUT_SESSION));
    }
    (environment.sequence.get(), environment.acknowledged.get())
}

/// Records that the running command names a request, and forgets the commands that the session has acknowledged.
pub(crate) fn supersede(
    store: &mut dyn StateStore,
    environment: &Environment<'_>,
    primitive: PrimitiveId,
    request_id: &str,
) -> Result<(), Fault> {
    let session = environment.session;
    let (sequence, acknowledged) = sequences(environment);
    let forgotten = store.scan(Table::Ownership, keys::commands(session, 0, acknowledged));
    for key in forgotten.map(|pair| pair.map(|(key, _)| key)).collect::<Result<Vec<_>, _>>()? {
        store.delete(Table::Ownership, &key)?;
    }
    store
        .put(Table::Ownership, &keys::command(session, sequence, primitive, request_id), &[FORMAT])
        .map(|_| ())
}

/// Keeps the recent commands without a session recent, although the index skips this many numbers.
///
/// # Errors
/// [`Fault`] if the store fails.
pub fn indexes_skipped(store: &mut dyn StateStore, skipped: u64) -> Result<(), Fault> {
    let none = SessionId::default();
    let recent = Vec::from_iter(
        store.keys(Table::Ownership, keys::commands(none, 0, u64::MAX)).map(|key| key.to_vec()),
    );
    // From the last one, so that no record replaces another.
    for key in recent.iter().rev() {
        let Some(later) = keys::later_command(key, skipped) else { continue };
        store.delete(Table::Ownership, key)?;
        store.put(Table::Ownership, &later, &[FORMAT])?;
    }
    Ok(())
}

/// Whether a later command of the session has named a request.
pub(crate) fn is_superseded(
    store: &dyn StateRead,
    environment: &Environment<'_>,
    primitive: PrimitiveId,
    request_id: &str,
) -> Result<bool, Fault> {
    let session = environment.session;
    let (sequence, acknowledged) = sequences(environment);
    // The order in which callers without a session have sent their commands is unknown.
    let after = if session == SessionId::default() { acknowledged } else { sequence };
    for pair in store.scan(Table::Ownership, keys::commands(session, after, u64::MAX)) {
        let (key, _) = pair?;
        if keys::parse_command(&key) == Some((primitive, request_id.as_bytes())) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Removes and returns the first ownership records of a session in one primitive, the one with the lowest ID.
pub(crate) fn take_next(
    store: &mut dyn StateStore,
    session: SessionId,
    most: usize,
) -> Result<Option<Owned>, Fault> {
    let Some((key, _)) = store.scan(Table::Ownership, keys::ownership_of(session)).next().transpose()? else {
        return Ok(None);
    };
    let (primitive, _) = keys::parse_ownership(&key).ok_or_else(|| Fault::unreadable("ownership record"))?;
    let owned = of(store, session, primitive, most)?;
    for subkey in &owned {
        remove(store, session, primitive, subkey)?;
    }
    Ok(Some((primitive, owned)))
}
