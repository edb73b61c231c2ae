//! Converts the recorded history for the [oracles](crate::oracle). Each oracle checks one guarantee exactly, also where
//! the linearizability checker runs out of budget.
//!
//! Some guarantees hold only for primitives with a restricted workload: see [`workload::is_restricted`].

use std::collections::BTreeMap;

use synod_types::{Monotonic, PrimitiveId};

use super::history::Recorder;
use super::invariants::{Check, Violation};
use super::workload;
use crate::linearizability::Operation;
use crate::linearizability::models::lock::{Action, Output as LockOutput};
use crate::linearizability::models::primitives::{Input, Output};
use crate::linearizability::models::{EntryAnswer, counter, lock as locks, map};
use crate::oracle::{ClockBound, counter as counters, expiry, lock, version};

type Op = Operation<Input, Output>;

/// Checks a history with all oracles.
pub(super) fn check(recorder: &Recorder, clock: ClockBound) -> Check {
    let operations = &recorder.operations;
    for (counter, history) in counter_histories(operations) {
        none("counter bounds", counters::violations(&history).first().map(|found| (counter, found)))?;
    }
    none("versions", version::violations(&versions(operations)).first())?;
    let holdings = Holdings::of(recorder, clock);
    for (lock, holdings) in &holdings.of_lock {
        none("lock intervals", lock::violations(holdings).first().map(|found| (lock, found, holdings)))?;
    }
    none("sessions end in time", expiry::violations(&recorder.lifetimes, clock, None).first())
}

fn none(promise: &'static str, found: Option<impl std::fmt::Debug>) -> Check {
    found.map_or(Ok(()), |found| Err(Violation::new(promise, format!("{found:?}"))))
}

fn counter_histories(operations: &[Op]) -> BTreeMap<PrimitiveId, counters::History> {
    let mut histories: BTreeMap<PrimitiveId, counters::History> = BTreeMap::new();
    for Operation { input, invoked_at, returned, .. } in operations {
        let Input::Counter(counter::Input { counter, action }) = *input else { continue };
        let answered = match returned {
            Some((at, Output::Counter(Ok(number)))) => Some((*at, number.value)),
            // A rejected operation was not executed.
            Some(_) => continue,
            None => None,
        };
        if !workload::is_restricted(counter) {
            continue;
        }
        let history = histories.entry(counter).or_default();
        let (invoked_at, delta) = match action {
            counter::Action::Increment(delta) => (*invoked_at, delta),
            counter::Action::Decrement(delta) => (*invoked_at, -delta),
            _ => {
                let read = answered.map(|(returned_at, value)| counters::Read {
                    value,
                    invoked_at: *invoked_at,
                    returned_at,
                });
                history.reads.extend(read);
                continue;
            }
        };
        history.changes.push(counters::Change { delta, invoked_at, answered });
    }
    histories
}

/// The versions of values and map entries. All of them belong to one partition.
fn versions(operations: &[Op]) -> version::History<(PrimitiveId, String)> {
    // Writes with unknown outcomes, and writes in transactions, do not provide their version.
    let mut history = version::History { writes: Vec::new(), reads: Vec::new(), is_complete: false };
    for Operation { input, invoked_at, returned, .. } in operations {
        let Some((returned_at, output)) = returned else { continue };
        let (key, answer) = match (input, output) {
            (Input::Value(input), Output::Value(Ok(answer))) => ((input.value, String::new()), answer),
            (
                Input::Map(map::Input { shard, action: map::Action::One(key, _) }),
                Output::Map(Ok(map::Output::One(answer))),
            ) => ((shard.primitive, key.clone()), answer),
            _ => continue,
        };
        let (invoked_at, returned_at) = (*invoked_at, *returned_at);
        let read = |version| version::Read { key: key.clone(), version, invoked_at, returned_at };
        match answer {
            EntryAnswer::Found(found) => history.reads.push(read(found.version)),
            EntryAnswer::Written { version, previous } => {
                let (version, previous) = (*version, previous.as_ref().map_or(0, |item| item.version));
                if version == previous {
                    history.reads.push(read(version));
                } else {
                    let previous = Some(previous);
                    history.writes.push(version::Write { key, version, previous, invoked_at, returned_at });
                }
            }
            _ => {}
        }
    }
    history
}

/// The periods in which clients consider themselves holders of locks.
#[derive(Default)]
struct Holdings {
    of_lock: BTreeMap<PrimitiveId, Vec<lock::Holding>>,
}

/// The known facts about one request for a lock.
struct Request {
    requested_at: Monotonic,
    reading: bool,
    /// Whether the request was sent in both modes: it is unknown which one applied.
    is_mixed: bool,
    /// When the client stops considering itself the holder, at the latest.
    until: Monotonic,
    /// When the client learned that it holds the lock, and the fencing token.
    granted: Option<(Monotonic, u64)>,
    session: u64,
}

impl Holdings {
    fn of(recorder: &Recorder, clock: ClockBound) -> Self {
        let ends: BTreeMap<_, _> = recorder
            .sessions
            .iter()
            .map(|incarnation| (incarnation.session.get(), incarnation.expires_at))
            .collect();
        let mut requests: BTreeMap<(PrimitiveId, &str), Request> = BTreeMap::new();
        let first_requests = first_requests(&recorder.operations);
        for operation in &recorder.operations {
            let Input::Lock(locks::Input { lock, action: Action::Acquire(acquire) }) = &operation.input
            else {
                continue;
            };
            if !workload::is_restricted(*lock) || acquire.outlives_session {
                continue;
            }
            let session = acquire.session;
            // A reentrant request can share the grant of any earlier request, also of one whose response was lost.
            let first = first_requests.get(&(*lock, session)).filter(|_| acquire.reentrant);
            let requested_at = first.copied().unwrap_or(operation.invoked_at);
            let request = requests.entry((*lock, &acquire.request)).or_insert_with(|| Request {
                requested_at,
                reading: acquire.reading,
                is_mixed: false,
                until: ends.get(&session).copied().unwrap_or_default(),
                granted: None,
                session,
            });
            request.requested_at = request.requested_at.min(requested_at);
            request.is_mixed |= request.reading != acquire.reading;
            let lease_end = acquire.lease.map(|lease| clock.earliest_end(operation.invoked_at, lease));
            request.until = request.until.min(lease_end.unwrap_or(request.until));
            if let Some((at, Output::Lock(Ok(LockOutput::Granted(fence))))) = &operation.returned {
                request.granted =
                    Some(request.granted.map_or((*at, *fence), |first| first.min((*at, *fence))));
            }
        }
        shorten(&mut requests, &recorder.operations, clock);
        let mut holdings = Self { of_lock: recoverable(&recorder.operations, &ends, clock) };
        for ((lock, _), request) in requests {
            let Some((from, fence)) = request.granted.filter(|_| !request.is_mixed) else { continue };
            let Request { session: holder, reading, requested_at, until, .. } = request;
            let holding = lock::Holding { holder, fence, reading, requested_at, from, until };
            holdings.of_lock.entry(lock).or_default().push(holding);
        }
        holdings
    }
}

/// The holdings of requests that outlive their session. Several clients use their IDs. Each acquisition is a grant of its own, so
/// what the client has sent before does not end it.
fn recoverable(
    operations: &[Op],
    ends: &BTreeMap<u64, Monotonic>,
    clock: ClockBound,
) -> BTreeMap<PrimitiveId, Vec<lock::Holding>> {
    // When commands were sent, and when the client no longer considers itself the holder because of them.
    let mut commands: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (place, Operation { input, invoked_at, .. }) in operations.iter().enumerate() {
        let Input::Lock(locks::Input { lock, action }) = input else { continue };
        let (session, request, end) = match action {
            Action::Acquire(acquire) => (acquire.session, &acquire.request, *invoked_at),
            Action::Release { session, request, .. } => (*session, request, *invoked_at),
            Action::Renew { session, request, lease: Some(lease), .. } => {
                (*session, request, clock.earliest_end(*invoked_at, *lease))
            }
            _ => continue,
        };
        commands.entry((*lock, session, request.as_str())).or_default().push((place, *invoked_at, end));
    }
    let mut holdings: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (own, operation) in operations.iter().enumerate() {
        let Input::Lock(locks::Input { lock, action: Action::Acquire(acquire) }) = &operation.input else {
            continue;
        };
        let Some((from, Output::Lock(Ok(LockOutput::Granted(fence))))) = operation.returned else { continue };
        let Some(lease) = acquire.lease.filter(|_| acquire.outlives_session) else { continue };
        if !workload::is_restricted(*lock) {
            continue;
        }
        let (session, requested_at) = (acquire.session, operation.invoked_at);
        let named = commands.get(&(*lock, session, &*acquire.request)).into_iter().flatten();
        let later = named.filter(|(place, sent_at, _)| *place != own && *sent_at >= requested_at);
        let until =
            [ends.get(&session).copied().unwrap_or_default(), clock.earliest_end(requested_at, lease)];
        let until = later.map(|(_, _, end)| *end).chain(until).min().unwrap_or_default();
        let reading = acquire.reading;
        let holding = lock::Holding { holder: session, fence, reading, requested_at, from, until };
        holdings.entry(*lock).or_default().push(holding);
    }
    holdings
}

/// When each session has sent its first request for a lock.
fn first_requests(operations: &[Op]) -> BTreeMap<(PrimitiveId, u64), Monotonic> {
    let mut first: BTreeMap<_, Monotonic> = BTreeMap::new();
    for operation in operations {
        if let Input::Lock(locks::Input { lock, action: Action::Acquire(acquire) }) = &operation.input {
            let at = first.entry((*lock, acquire.session)).or_insert(operation.invoked_at);
            *at = operation.invoked_at.min(*at);
        }
    }
    first
}

/// A client that sends a release no longer considers itself the holder. A renewal can shorten a lease.
fn shorten<'a>(
    requests: &mut BTreeMap<(PrimitiveId, &'a str), Request>,
    operations: &'a [Op],
    clock: ClockBound,
) {
    for operation in operations {
        let Input::Lock(locks::Input { lock, action }) = &operation.input else { continue };
        let sent_at = operation.invoked_at;
        let (name, end) = match action {
            Action::Release { request, .. } => (request, sent_at),
            Action::Renew { request, lease: Some(lease), .. } => {
                (request, clock.earliest_end(sent_at, *lease))
            }
            _ => continue,
        };
        if let Some(request) = requests.get_mut(&(*lock, name.as_str())) {
            request.until = request.until.min(end);
        }
    }
}
