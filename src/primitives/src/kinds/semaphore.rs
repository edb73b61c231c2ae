//! The semaphore: a number of permits that clients share. Its name determines the partition that stores it.
//!
//! It is a [lock](crate::kinds::lock) whose requests say how many permits they need, and how many can be in use at once. So it keeps
//! no state while it is not in use, and each request is granted when its own limit allows it. A limit in the options
//! replaces that of new and waiting requests. Its events are those of a lock.

use bytes::Bytes;
use synod_proto::lock::v1::{AcquireRequest, Mode};
use synod_proto::primitive::v1::Usage;
use synod_proto::primitive::v1::command::Operation as Command;
use synod_proto::primitive::v1::options::OfType as Options;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_types::{AccessLevel, ErrorCode, PastFeature};

use crate::engine::apply::Apply as _;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::engine::query::Execute as _;
use crate::engine::state_machine::{StateMachine, encode, not_supported};
use crate::kinds::lock::{self, Lock};
use crate::records::keys::Timer;

/// Maximum number of permits.
const PERMITS_MAX: u64 = 1 << 32;

/// Validates what only a semaphore uses, and sets what only a lock uses.
fn check(context: &Context<'_>, mut request: AcquireRequest) -> Outcome<AcquireRequest> {
    if let Some(Options::Semaphore(options)) = context.options()?
        && options.limit > 0
    {
        request.limit = options.limit;
    }
    bounds::number("limit", request.limit, 1, PERMITS_MAX)?;
    let permits = request.permits.max(1);
    bounds::number("permits", permits, 1, request.limit)?;
    if request.reentrant || request.lock_delay_ms != 0 {
        let message = "a semaphore has no reentrant requests and no lock delay: remove them";
        return Err(Failure::rejected(ErrorCode::Invalid, message));
    }
    Ok(AcquireRequest { permits, mode: Mode::Read.into(), ..request })
}

/// The state machine.
pub(crate) struct Semaphore;

impl StateMachine for Semaphore {
    fn apply(&self, context: &mut Context<'_>, command: Command) -> Outcome<Bytes> {
        match command {
            Command::SemaphoreAcquire(request) => encode(check(context, request)?.apply(context)),
            Command::SemaphoreRenew(request) => encode(request.apply(context)),
            Command::SemaphoreRelease(request) => encode(request.apply(context)),
            Command::SemaphoreForceRelease(request) => encode(request.apply(context)),
            _ => Err(not_supported()),
        }
    }

    fn query(&self, view: &View<'_>, query: &Query) -> Outcome<Bytes> {
        match query {
            Query::SemaphoreGet(request) => encode(request.execute(view)),
            Query::SemaphoreCheckFence(request) => encode(request.execute(view)),
            _ => Err(not_supported()),
        }
    }

    fn required_level(&self, command: &Command) -> AccessLevel {
        if let Command::SemaphoreForceRelease(_) = command {
            AccessLevel::Administer
        } else {
            AccessLevel::Write
        }
    }

    fn adds_data(&self, command: &Command) -> bool {
        matches!(command, Command::SemaphoreAcquire(_))
    }

    /// Requests and candidates can always end. What they leave behind is bounded by their number.
    fn ends_something(&self, _: &Command) -> bool {
        true
    }

    fn is_in_use(&self, view: &View<'_>) -> Outcome<bool> {
        Lock.is_in_use(view)
    }

    fn configure(&self, context: &mut Context<'_>, _: Option<&Options>, options: &Options) -> Outcome<()> {
        let Options::Semaphore(options) = options else { return Err(not_supported()) };
        bounds::number("limit", options.limit, 0, PERMITS_MAX)?;
        if context.environment.replays_before(PastFeature::SemaphoreLimitForWaiters) {
            return Ok(());
        }
        lock::apply_limit(context, options.limit)
    }

    fn usage(&self, view: &View<'_>) -> Outcome<Usage> {
        Lock.usage(view)
    }

    fn delete(&self, context: &mut Context<'_>) -> Outcome<()> {
        Lock.delete(context)
    }

    fn timer_fired(&self, context: &mut Context<'_>, timer: Timer, subkey: Vec<u8>) -> Outcome<()> {
        Lock.timer_fired(context, timer, subkey)
    }

    fn session_ended(&self, context: &mut Context<'_>, request_ids: Vec<Vec<u8>>) -> Outcome<()> {
        Lock.session_ended(context, request_ids)
    }
}

#[cfg(test)]
mod tests {
    use synod_proto::lock::v1::acquire_response::Outcome as Acquired;
    use synod_proto::lock::v1::{AcquireResponse, GetResponse, ReleaseRequest, ReleaseResponse};
    use synod_types::{PrimitiveId, PrimitiveKind, SessionId};

    use super::*;
    use crate::testing::Machine;

    fn acquire(
        machine: &mut Machine,
        id: PrimitiveId,
        request_id: &str,
        permits: u64,
    ) -> Result<bool, ErrorCode> {
        let request =
            AcquireRequest { request_id: request_id.into(), permits, limit: 5, ..Default::default() };
        let done: AcquireResponse = machine.apply(id, Command::SemaphoreAcquire(request))?;
        Ok(matches!(done.outcome, Some(Acquired::Granted(_))))
    }

    fn release(machine: &mut Machine, id: PrimitiveId, request_id: &str) {
        let request = ReleaseRequest { request_id: request_id.into(), ..Default::default() };
        machine.apply::<ReleaseResponse>(id, Command::SemaphoreRelease(request)).unwrap();
    }

    fn holders(machine: &mut Machine, id: PrimitiveId) -> Vec<(String, u64)> {
        let found: GetResponse = machine.query(id, Query::SemaphoreGet(Default::default())).unwrap();
        found.holders.into_iter().map(|holder| (holder.request_id, holder.permits)).collect()
    }

    #[test]
    fn permits_in_use_never_exceed_the_limit_and_requests_are_granted_in_order() {
        let mut machine = Machine::new();
        machine.session = SessionId(7);
        let id = machine.create_on_first_use(PrimitiveKind::Semaphore, "s");
        assert_eq!(acquire(&mut machine, id, "a", 2), Ok(true));
        assert_eq!(acquire(&mut machine, id, "b", 0), Ok(true));
        assert_eq!(acquire(&mut machine, id, "c", 3), Ok(false));
        assert_eq!(
            acquire(&mut machine, id, "d", 1),
            Ok(false),
            "a small request does not overtake a large one"
        );
        release(&mut machine, id, "b");
        assert_eq!(holders(&mut machine, id), [("a".into(), 2), ("c".into(), 3)]);
        release(&mut machine, id, "a");
        assert_eq!(holders(&mut machine, id), [("c".into(), 3), ("d".into(), 1)]);
        machine.end_session(SessionId(7));
        assert!(machine.is_empty());
    }

    #[test]
    fn new_limit_applies_to_waiting_requests_at_once() {
        let mut machine = Machine::new();
        machine.session = SessionId(7);
        let limit = |limit| Options::Semaphore(synod_proto::semaphore::v1::Options { limit });
        let id = machine.configure("s", limit(3));
        for (request_id, permits, is_granted) in
            [("a", 3, true), ("b", 1, false), ("c", 3, false), ("d", 1, false)]
        {
            assert_eq!(acquire(&mut machine, id, request_id, permits), Ok(is_granted));
        }
        machine.configure("s", limit(4));
        assert_eq!(holders(&mut machine, id), [("a".into(), 3), ("b".into(), 1)]);
        machine.configure("s", limit(1));
        release(&mut machine, id, "a");
        assert_eq!(holders(&mut machine, id), [("b".into(), 1)]);
        release(&mut machine, id, "b");
        assert_eq!(
            holders(&mut machine, id),
            [("d".into(), 1)],
            "a request that can never fit blocks no other"
        );
    }

    #[test]
    fn request_out_of_bounds_is_rejected() {
        let mut machine = Machine::new();
        machine.session = SessionId(7);
        let id = machine.create_on_first_use(PrimitiveKind::Semaphore, "s");
        assert_eq!(acquire(&mut machine, id, "a", 6), Err(ErrorCode::Invalid));
        assert_eq!(machine.last_error(), "permits is 6: use 1 to 5");
        let request = AcquireRequest { request_id: "a".into(), ..Default::default() };
        let unlimited: Result<AcquireResponse, _> = machine.apply(id, Command::SemaphoreAcquire(request));
        assert_eq!(unlimited, Err(ErrorCode::Invalid));
    }
}
