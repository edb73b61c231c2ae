//! Sessions and exactly-once execution, as replicated state.
//!
//! Each session keeps the results of requests that it has not acknowledged, and a floor: the highest acknowledged
//! sequence number. A request is
//! - executed, and its result kept, if its sequence number is above the floor and has no result yet;
//! - answered from the kept result, without another execution, if there is one;
//! - rejected if its sequence number is at or below the floor: it is a late duplicate of an acknowledged request.
//!
//! This module does not decide when a session expires: the leader proposes it.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use synod_primitives::Placement;
use synod_proto::log::v1::result_record::Outcome as StoredOutcome;
use synod_proto::log::v1::{OpenSession, ResultRecord, SessionRecord};
use synod_storage::state::{Blob, Fault, KeyRange, StateRead, StateStore, Table};
use synod_types::{Error, ErrorCode, Index, Limits, Reason, Sequence, SessionId};

use super::Outcome;
use super::meta::{decode, encode};
use super::results::{ResultSlot, Results};

const TIMEOUT_MS_MIN: u64 = 1_000;
const TIMEOUT_MS_MAX: u64 = 86_400_000;
const CLIENT_BYTES_MAX: usize = 255;

/// How to handle a request.
pub(super) enum Admission {
    /// Execute the request, and store the result in the slot.
    Execute(ResultSlot),
    /// The request was executed before, with this outcome. It is not final while the command continues.
    Replay(Outcome),
    /// Reject the request without executing it.
    Reject(Error),
}

/// Whether a user can use a session: the user that opened it, and senders that need no permission.
pub(super) const fn is_usable(record: &SessionRecord, user: u64) -> bool {
    user == 0 || record.user == user
}

/// The error for an unknown session, and for one of another user.
pub(super) fn not_found() -> Error {
    Error::new(ErrorCode::SessionNotFound, "the session is closed or expired")
}

/// The error for a write in an unknown session whose number belongs to another partition.
pub(super) fn not_found_here(session: SessionId, placement: &Placement) -> Option<Error> {
    let here = placement.partition;
    let there = session.get() % u64::from(placement.slots.partitions());
    if there == u64::from(here.get()) {
        return None;
    }
    let message = format!(
        "session {session} is not open on partition {here}: it was opened for partition {there}, or has ended. For \
         writes to any partition, use a UUID as the session"
    );
    Some(Error::new(ErrorCode::SessionNotFound, message))
}

/// Checks the name of a client program.
///
/// # Errors
/// [`ErrorCode::Invalid`] if the name is too long.
pub fn check_client_name(name: &str) -> Result<(), Error> {
    if name.len() <= CLIENT_BYTES_MAX {
        return Ok(());
    }
    let message = format!("the client name has {} bytes: use at most {CLIENT_BYTES_MAX}", name.len());
    Err(Error::new(ErrorCode::Invalid, message))
}

/// Checks the settings of a new session.
///
/// # Errors
/// [`ErrorCode::Invalid`]. The message names the setting and the allowed values.
pub(crate) fn check_open(open: &OpenSession) -> Result<(), Error> {
    if !(TIMEOUT_MS_MIN..=TIMEOUT_MS_MAX).contains(&open.timeout_ms) {
        let message = format!(
            "invalid session timeout {} ms: use {TIMEOUT_MS_MIN} to {TIMEOUT_MS_MAX} ms",
            open.timeout_ms
        );
        return Err(Error::new(ErrorCode::Invalid, message));
    }
    check_client_name(&open.client)
}

/// The number of open sessions, and the one that has written last. Derived from the state.
#[derive(Debug, Default)]
pub(super) struct OpenSessions {
    total: u64,
    by_user: BTreeMap<u64, u64>,
    /// Equal to the stored record. The commands of a session arrive in runs.
    last: Option<(SessionId, SessionRecord)>,
}

impl OpenSessions {
    /// Counts the sessions in the store. Reads them all.
    pub(super) fn of(store: &dyn StateRead) -> Result<Self, Fault> {
        let mut open = Self::default();
        for pair in store.scan(Table::Sessions, KeyRange::all()) {
            let record: SessionRecord = decode(&pair?.1, "session")?;
            open.opened(record.user);
        }
        Ok(open)
    }

    pub(super) const fn total(&self) -> u64 {
        self.total
    }

    /// The record of an open session that a user can use, for [`admit`], which stores its changes.
    pub(super) fn record(
        &mut self,
        store: &dyn StateRead,
        session: SessionId,
        user: u64,
    ) -> Result<Option<&mut SessionRecord>, Fault> {
        let is_remembered = matches!(&self.last, Some((last, _)) if *last == session);
        if !is_remembered {
            self.last = load(store, session)?.map(|record| (session, record));
        }
        let Some((_, record)) = &mut self.last else { return Ok(None) };
        Ok(if is_usable(record, user) { Some(record) } else { None })
    }

    pub(super) fn opened(&mut self, user: u64) {
        self.total += 1;
        *self.by_user.entry(user).or_default() += 1;
    }

    pub(super) fn closed(&mut self, user: u64) {
        self.last = None;
        self.total = self.total.saturating_sub(1);
        if let Entry::Occupied(mut of_user) = self.by_user.entry(user) {
            *of_user.get_mut() -= 1;
            if *of_user.get() == 0 {
                of_user.remove();
            }
        }
    }

    /// One user cannot use up the sessions of the others.
    fn check(&self, user: u64, limits: &Limits) -> Result<(), Error> {
        let of_user = self.by_user.get(&user).copied().unwrap_or_default();
        let max_of_user = limits.sessions.div_ceil(4);
        let message = if self.total >= limits.sessions {
            format!("too many sessions: {} are open, which is the limit of the partition", self.total)
        } else if user != 0 && of_user >= max_of_user {
            format!(
                "too many sessions: {of_user} of this user are open, a quarter of the limit of the partition"
            )
        } else {
            return Ok(());
        };
        Err(Reason::TooManyRequests.error(message))
    }
}

/// Opens a session if its settings are valid and the limit permits it.
pub(super) fn open(
    store: &mut dyn StateStore,
    session: SessionId,
    request: &OpenSession,
    uuid: Bytes,
    user: u64,
    open: &OpenSessions,
    limits: &Limits,
) -> Result<Result<(), Error>, Fault> {
    if let Err(error) = check_open(request).and_then(|()| open.check(user, limits)) {
        return Ok(Err(error));
    }
    let OpenSession { timeout_ms, client } = request.clone();
    let record = SessionRecord { timeout_ms, client, floor: 0, user, uuid };
    store.put(Table::Sessions, &session_key(session), &encode(&record))?;
    Ok(Ok(()))
}

/// Deletes a session and its results. Returns its record, or `None` if the user has no such session.
pub(super) fn close(
    store: &mut dyn StateStore,
    results: &mut Results,
    session: SessionId,
    user: u64,
) -> Result<Option<SessionRecord>, Fault> {
    let Some(record) = load(store, session)?.filter(|record| is_usable(record, user)) else {
        return Ok(None);
    };
    store.delete(Table::Sessions, &session_key(session))?;
    results.delete_all(store, session)?;
    Ok(Some(record))
}

/// Decides how to handle a request, after deleting the results that it acknowledges.
pub(super) fn admit(
    store: &mut dyn StateStore,
    results: &mut Results,
    session: SessionId,
    sequence: Sequence,
    acknowledged: Sequence,
    record: Option<&mut SessionRecord>,
    command_hash: u64,
    limits: &Limits,
) -> Result<Admission, Fault> {
    let Some(record) = record else {
        return Ok(Admission::Reject(not_found()));
    };
    // The client has these results. The floor replaces them, so that a late duplicate is still recognized.
    if acknowledged.get() > record.floor {
        results.delete(store, session, Sequence(record.floor), acknowledged)?;
        record.floor = acknowledged.get();
        store.put(Table::Sessions, &session_key(session), &encode(&*record))?;
    }
    if sequence.get() <= record.floor {
        let message = format!(
            "request {sequence} is a late duplicate: the session has acknowledged requests up to {}",
            record.floor
        );
        return Ok(Admission::Reject(Error::new(ErrorCode::StaleSequence, message)));
    }

    if let Some(kept) = Results::get(store, session, sequence)? {
        return replay(&kept, sequence, command_hash);
    }
    // A command whose result cannot be kept must not run, because a retry would execute it again.
    Ok(match results.check_space(store, session, sequence, record, limits) {
        Ok(()) => Admission::Execute(ResultSlot { session, sequence, command_hash }),
        Err(error) => Admission::Reject(error),
    })
}

/// Answers a retry from its kept result. The hash detects a client that reuses a sequence number.
fn replay(kept: &ResultRecord, sequence: Sequence, command_hash: u64) -> Result<Admission, Fault> {
    if kept.command_hash != command_hash {
        let message = format!("sequence number {sequence} was already used for another command");
        return Ok(Admission::Reject(Error::new(ErrorCode::Invalid, message)));
    }
    outcome_of(kept).map(Admission::Replay)
}

/// The outcome for a retry of the request with this result.
pub(super) fn outcome_of(kept: &ResultRecord) -> Result<Outcome, Fault> {
    let result = match &kept.outcome {
        Some(StoredOutcome::Result(result)) => Ok(result.clone()),
        // The state has only the code and the reason, so that the text of an error can change between versions.
        Some(StoredOutcome::Error(error)) => {
            let message =
                "an earlier attempt of this request was rejected, and its response with the reason was lost";
            Err(Error::new(ErrorCode::from_number(error.code), message)
                .with_reason(Reason::from_number(error.reason)))
        }
        Some(StoredOutcome::InProgress(_)) => return Ok(Outcome::in_progress(Index(kept.index))),
        None => {
            return Err(Fault::new("cannot read a stored result: unknown format or corrupt data"));
        }
    };
    Ok(Outcome { index: Index(kept.index), result, is_final: true })
}

/// Loads the record of an open session.
pub(super) fn load(store: &dyn StateRead, session: SessionId) -> Result<Option<SessionRecord>, Fault> {
    let stored = store.get(Table::Sessions, &session_key(session))?;
    stored.map(|stored| decode(&stored, "session")).transpose()
}

/// All open sessions and their timeouts in milliseconds. Reads them all.
pub(super) fn timeouts(store: &dyn StateRead) -> Result<Vec<(SessionId, u64)>, Fault> {
    let read = |pair: Result<(Blob, Blob), Fault>| {
        let (key, stored) = pair?;
        let id: [u8; 8] = (*key).try_into().map_err(|_| Fault::new("a stored session has a corrupt key"))?;
        let record: SessionRecord = decode(&stored, "session")?;
        Ok((SessionId(u64::from_be_bytes(id)), record.timeout_ms))
    };
    store.scan(Table::Sessions, KeyRange::all()).map(read).collect()
}

fn session_key(session: SessionId) -> [u8; 8] {
    session.get().to_be_bytes()
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::{prop_assert_eq, proptest};
    use synod_storage::state::MemoryStore;

    use super::*;

    proptest! {
        #[test]
        fn remembered_session_equals_stored_one(steps in vec((0..5_u8, 1..3_u64, 0..3_u64, 0..20_u64), 0..40)) {
            let (mut store, mut results) = (MemoryStore::default(), Results::default());
            let (mut sessions, limits) = (OpenSessions::default(), Limits::default());
            let request = OpenSession { timeout_ms: TIMEOUT_MS_MIN, client: String::new() };
            for (action, session, user, number) in steps {
                let (session, number) = (SessionId(session), Sequence(number));
                let stored = load(&store, session).unwrap();
                let record = sessions.record(&store, session, user).unwrap();
                prop_assert_eq!(record.as_deref(), stored.as_ref().filter(|record| is_usable(record, user)));
                if stored.is_none() {
                    open(&mut store, session, &request, Bytes::new(), user, &sessions, &limits).unwrap().unwrap();
                    sessions.opened(user);
                } else if action > 0 {
                    admit(&mut store, &mut results, session, Sequence(20), number, record, 0, &limits).unwrap();
                } else if let Some(closed) = close(&mut store, &mut results, session, user).unwrap() {
                    sessions.closed(closed.user);
                }
            }
        }
    }
}
