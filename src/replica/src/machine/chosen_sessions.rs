//! Sessions that clients have chosen: a UUID stands for one session on each partition, which its first write there starts.
//!
//! No write is confirmed before it starts a session. So a copy of an executed write that the network has delayed must not start
//! the session again after its end. The partition remembers the last ended sessions. When it forgets one, its UUID becomes the
//! *floor* of its user, and no session at or below the floor can start. The UUIDs of version 7 grow with time, so the floor does
//! not affect new sessions, and clocks do not affect safety.

use synod_proto::log::v1::OpenSession;
use synod_proto::types::v1::ChosenSession;
use synod_storage::state::{Fault, KeyRange, StateRead, StateStore, Table};
use synod_types::{Error, ErrorCode, Limits, Sequence, SessionId};

use super::sessions::check_open;

const OPEN: &[u8] = b"session/open/";
const ENDED: &[u8] = b"session/ended/";
const FLOOR: &[u8] = b"session/floor/";
const FORMAT: u8 = 1;

/// Maximum number of ended sessions that are remembered. All replicas must use the same number.
const ENDED_MAX: u64 = 10_000;

/// A small partition remembers one ended session for each part of this size in its limit. All replicas must use the same number.
const STATE_BYTES_PER_ENDED: u64 = 8 << 10;

/// The name of a chosen session. Users cannot see the sessions of each other.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Name {
    uuid: u128,
    user: u64,
}

impl Name {
    /// # Errors
    /// [`ErrorCode::Invalid`] if the bytes are not a UUID of version 7.
    pub(crate) fn new(uuid: &[u8], user: u64) -> Result<Self, Error> {
        let uuid = uuid.try_into().ok().map(u128::from_be_bytes).filter(|uuid| (uuid >> 76) & 0xF == 7);
        let invalid = || Error::new(ErrorCode::Invalid, "invalid session: use a new UUID of version 7");
        Ok(Self { uuid: uuid.ok_or_else(invalid)?, user })
    }

    fn key(self, prefix: &[u8]) -> Vec<u8> {
        [prefix, &self.uuid.to_be_bytes(), &self.user.to_be_bytes()].concat()
    }
}

/// Checks the session of a write before it is logged, and returns the settings with which it starts.
pub(crate) fn check(chosen: &ChosenSession) -> Result<OpenSession, Error> {
    Name::new(&chosen.uuid, 0)?;
    let open = OpenSession { timeout_ms: chosen.timeout_ms, client: String::new() };
    check_open(&open).map(|()| open)
}

fn number<const N: usize>(store: &dyn StateRead, key: &[u8]) -> Result<Option<[u8; N]>, Fault> {
    let Some(stored) = store.get(Table::Meta, key)? else { return Ok(None) };
    stored.strip_prefix(&[FORMAT]).and_then(|number| number.try_into().ok()).map(Some).ok_or_else(unreadable)
}

fn unreadable() -> Fault {
    Fault::new("cannot read a stored session: unknown format or corrupt data")
}

/// The open session with this name.
pub(super) fn find(store: &dyn StateRead, name: Name) -> Result<Option<SessionId>, Fault> {
    Ok(number(store, &name.key(OPEN))?.map(|id| SessionId(u64::from_be_bytes(id))))
}

fn floor_key(user: u64) -> Vec<u8> {
    [FLOOR, &user.to_be_bytes()].concat()
}

fn floor(store: &dyn StateRead, user: u64) -> Result<Option<u128>, Fault> {
    Ok(number(store, &floor_key(user))?.max(number(store, FLOOR)?).map(u128::from_be_bytes))
}

/// Keeps all users from starting a session with a UUID from before this time.
pub(super) fn reject_before(store: &mut dyn StateStore, time_ms: u64) -> Result<(), Fault> {
    let floor = (u128::from(time_ms) << 80).to_be_bytes().max(number(store, FLOOR)?.unwrap_or_default());
    store.put(Table::Meta, FLOOR, &[&[FORMAT][..], &floor].concat()).map(drop)
}

/// The time from which on the UUIDs of a user are above its floor. 0 if it has none.
pub(super) fn min_time_ms(store: &dyn StateRead, user: u64) -> Result<u64, Fault> {
    Ok(floor(store, user)?.map_or(0, |floor| (floor >> 80) as u64 + 1))
}

/// Whether a session that is not open might have been open before.
pub(crate) fn might_have_ended(store: &dyn StateRead, name: Name) -> Result<bool, Fault> {
    Ok(Some(name.uuid) <= floor(store, name.user)? || store.get(Table::Meta, &name.key(ENDED))?.is_some())
}

/// Whether a session has ended before a write with this number reached the partition. Then no attempt of it was executed, nor will be.
pub(super) fn ended_before(store: &dyn StateRead, name: Name, sequence: Sequence) -> Result<bool, Fault> {
    let stored = store.get(Table::Meta, &name.key(ENDED))?;
    let last = stored.and_then(|stored| stored.strip_prefix(&[FORMAT])?.try_into().ok());
    Ok(last.is_some_and(|last| u64::from_be_bytes(last) < sequence.get()))
}

pub(super) fn opened(store: &mut dyn StateStore, name: Name, session: SessionId) -> Result<(), Fault> {
    store.put(Table::Meta, &name.key(OPEN), &[&[FORMAT][..], &session.get().to_be_bytes()].concat()).map(drop)
}

/// The number of ended sessions that are remembered. Derived from the state.
#[derive(Debug, Default)]
pub(super) struct Ended(u64);

impl Ended {
    pub(super) fn of(store: &dyn StateRead) -> Self {
        Self(store.keys(Table::Meta, KeyRange::prefix(ENDED)).count() as u64)
    }

    /// Remembers the end of a session and the number of its last write, and forgets the session with the smallest UUID if there are too
    /// many.
    pub(super) fn add(
        &mut self,
        store: &mut dyn StateStore,
        name: Name,
        last: Option<Sequence>,
        limits: &Limits,
    ) -> Result<(), Fault> {
        store.delete(Table::Meta, &name.key(OPEN))?;
        let last = last.into_iter().flat_map(|last| last.get().to_be_bytes());
        store.put(Table::Meta, &name.key(ENDED), &Vec::from_iter([FORMAT].into_iter().chain(last)))?;
        if self.0 < ENDED_MAX.min(limits.state_bytes / STATE_BYTES_PER_ENDED) {
            self.0 += 1;
            return Ok(());
        }
        let first = store.keys(Table::Meta, KeyRange::prefix(ENDED)).next().map(|key| key.to_vec());
        let first = first.ok_or_else(unreadable)?;
        let (uuid, user) =
            first.strip_prefix(ENDED).and_then(<[u8]>::split_first_chunk).ok_or_else(unreadable)?;
        let user = u64::from_be_bytes(user.try_into().map_err(|_| unreadable())?);
        let floor = u128::from_be_bytes(*uuid).max(floor(store, user)?.unwrap_or_default());
        store.put(Table::Meta, &floor_key(user), &[&[FORMAT][..], &floor.to_be_bytes()].concat())?;
        store.delete(Table::Meta, &first).map(drop)
    }
}
