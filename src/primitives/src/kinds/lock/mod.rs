//! The lock: a read-write lock with fencing tokens. Its name determines the partition that stores it.
//!
//! Invariants:
//! - At any time, one writer or any number of readers hold the lock, or it is free.
//! - Requests are granted in order of arrival. A request that cannot be granted waits, and none is granted before one
//!   that has waited longer. Adjacent waiting readers are granted together. So while requests wait, the first one
//!   cannot be granted.
//! - Reentrant requests of a session share a grant. Each has its own mode and lease, and ends on its own. The grant is
//!   exclusive as long as one of them writes, and lasts as long as one of them needs it.
//! - An acquisition that was delayed in the network cannot take a lock that no client knows of: commands of a session
//!   that name the same request ID take effect in the order of their sequence numbers. Without a session, a request ID
//!   is not granted again within 1,000 commands, and the lease limits what a later copy can do.
//! - Only its owner can renew or release a request: the session that made it, or, without a session, the same user without a
//!   session. A release ends only the grant of the given request ID and fencing token, and only if its session has not sent the
//!   request again since then. The withdrawal of a unary call ends a request only if no other call has sent it.
//! - A request with a lease can outlive its session. Then it has no owner, until a new session takes it over with the same
//!   request ID. Every such acquisition, also in the same session, is a new grant with a new fencing token. So a grant never
//!   belongs to two sessions or to two acquisitions of a program.
//! - The fencing tokens of a lock are unique and increase with every grant, even if the lock is deleted and created
//!   again.
//!
//! # Fencing tokens
//!
//! The fencing token (`fence`) of a grant is the greater of two numbers:
//! - the index of the command that granted the lock, minus the number of requests that still wait
//! - the last fence plus one
//!
//! So fences do not run ahead of the index, even if one command grants many waiting requests: each waiting request was
//! queued by its own command, which leaves one unused index per request.
//!
//! This matters because a lock keeps no state while it is not in use. Its next grant has a later index, and therefore a
//! greater fence than all earlier ones. Each new leader advances the index to the clock, so that also holds if the replicas
//! have lost the earlier grants.
//!
//! # Time
//!
//! A wait ends at the deadline that was set when it began. A leader change can [extend](crate::features::leases) every lease and
//! the lock delay; a timer is set again when it fires too early. If a grant is lost instead of released, the lock stays
//! unavailable for the lock delay that the grant asked for. This includes grants that an administrator ends, and those that
//! their client gives up as lost.
//!
//! Records: `Header`, the lock as a whole, as long as it is in use; `Holder`, a grant by its fence; `Queue`, a waiting
//! request by the index of the command that queued it; `Request`, the place of a request in these two.

mod acquire;
mod calls;
mod check_fence;
mod delete;
mod force_release;
mod get;
mod record;
mod recover;
mod release;
mod renew;
mod repeat;
mod session;
mod timer;
mod transition;

#[cfg(test)]
mod model;
#[cfg(test)]
mod property;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use synod_proto::lock::v1::event::Event as EventKind;
use synod_proto::lock::v1::{AcquireRequest, Event};
use synod_proto::primitive::v1::command::Operation as Command;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{Usage, event};
use synod_types::{AccessLevel, Error, ErrorCode, Fence};

use self::record::Owner;
use crate::engine::apply::Apply as _;
use crate::engine::bounds;
use crate::engine::context::{Context, Environment, Failure, Outcome, View};
use crate::engine::query::Execute as _;
use crate::engine::state_machine::{StateMachine, encode, not_supported};
use crate::records::keys::{Record, Timer};

/// Maximum length of a request ID.
const REQUEST_ID_BYTES: u64 = 128;

fn check_request_id(request_id: &str) -> Result<(), Error> {
    bounds::name("request_id", request_id, REQUEST_ID_BYTES)
}

fn check_lease(lease_ms: Option<u64>) -> Result<(), Error> {
    lease_ms.map_or(Ok(()), |lease_ms| bounds::duration("lease_ms", lease_ms, 100, 86_400_000))
}

/// Checks that the running command comes from the owner of a request.
fn check_owner(environment: &Environment<'_>, request_id: &str, owner: Owner) -> Outcome<()> {
    if owner.is_sender(environment) {
        return Ok(());
    }
    let message = format!("request \"{request_id}\" belongs to another client");
    Err(Failure::rejected(ErrorCode::NotHeld, message))
}

fn emit(context: &mut Context<'_>, request_id: String, event: EventKind) {
    let of = request_id.clone();
    let event = Event { request_id, event: Some(event) };
    context.emit(of, event::Event::Lock(event));
}

fn not_held(request_id: &str, fence: Fence) -> Failure {
    let message = format!("request \"{request_id}\" does not hold the lock with fencing token {fence}");
    Failure::rejected(ErrorCode::NotHeld, message)
}

/// Applies a new limit of a semaphore to its waiting requests.
pub(super) fn apply_limit(context: &mut Context<'_>, limit: u64) -> Outcome<()> {
    transition::Transition::start(context)?.finish_with_limit(limit)
}

/// The state machine.
pub(crate) struct Lock;

impl StateMachine for Lock {
    fn apply(&self, context: &mut Context<'_>, command: Command) -> Outcome<Bytes> {
        match command {
            // A lock has no permits.
            Command::LockAcquire(request) => {
                encode(AcquireRequest { permits: 0, limit: 0, ..request }.apply(context))
            }
            Command::LockRenew(request) => encode(request.apply(context)),
            Command::LockRelease(request) => encode(request.apply(context)),
            Command::LockForceRelease(request) => encode(request.apply(context)),
            _ => Err(not_supported()),
        }
    }

    fn query(&self, view: &View<'_>, query: &Query) -> Outcome<Bytes> {
        match query {
            Query::LockGet(request) => encode(request.execute(view)),
            Query::LockCheckFence(request) => encode(request.execute(view)),
            _ => Err(not_supported()),
        }
    }

    fn required_level(&self, command: &Command) -> AccessLevel {
        if let Command::LockForceRelease(_) = command { AccessLevel::Administer } else { AccessLevel::Write }
    }

    fn adds_data(&self, command: &Command) -> bool {
        matches!(command, Command::LockAcquire(_))
    }

    /// Requests and candidates can always end. What they leave behind is bounded by their number.
    fn ends_something(&self, _: &Command) -> bool {
        true
    }

    fn is_in_use(&self, view: &View<'_>) -> Outcome<bool> {
        Ok(view.get(Record::Header, b"")?.is_some())
    }

    fn usage(&self, view: &View<'_>) -> Outcome<Usage> {
        let record::Header { holders, waiters, .. } = record::Header::read(view)?;
        Ok(Usage { length: Some(holders), waiters: Some(waiters), ..Usage::default() })
    }

    fn delete(&self, context: &mut Context<'_>) -> Outcome<()> {
        delete::delete(context)
    }

    fn timer_fired(&self, context: &mut Context<'_>, timer: Timer, subkey: Vec<u8>) -> Outcome<()> {
        timer::timer_fired(context, timer, &subkey)
    }

    fn session_ended(&self, context: &mut Context<'_>, request_ids: Vec<Vec<u8>>) -> Outcome<()> {
        session::session_ended(context, request_ids)
    }
}
