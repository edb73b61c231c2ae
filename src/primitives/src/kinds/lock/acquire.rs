//! `lock acquire`: grants the lock, or adds the request to the queue if the lock is not free.

use synod_proto::lock::v1::acquire_response::{Granted, Outcome as AcquireOutcome, Queued};
use synod_proto::lock::v1::{AcquireRequest, AcquireResponse, Mode};
use synod_types::{ErrorCode, Fence, Reason, SessionId};

use super::record::{Holder, Request, State, Waiter};
use super::recover;
use super::repeat::repeat;
use super::transition::Transition;
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome, View};

/// Maximum length of the metadata.
const METADATA_BYTES: u64 = 1_024;
/// Maximum lock delay: long enough for the last messages of a lost holder to arrive or fail.
const DELAY_MS: u64 = 600_000;

impl Apply for AcquireRequest {
    type Response = AcquireResponse;

    /// Rejects a request with:
    /// - `NotHeld` if a later command of the session has named its request ID
    /// - `AlreadyExists` if another client uses its request ID
    /// - `Expired` if the lock is not free and the request does not wait
    /// - `ResourceExhausted` if the queue is full
    /// - `Invalid` if a field is invalid, or if a session that only reads asks to share its grant for writing
    fn apply(self, context: &mut Context<'_>) -> Outcome<AcquireResponse> {
        let session = context.environment.session;
        let (reentrant, max_wait_ms) = (self.reentrant, self.max_wait_ms);
        let claim = validate(self, session, context.environment.user)?;
        if let Some(state) = Request::read(&context.view(), &claim.request_id)? {
            if let Some((fence, holder)) = recover::find(&context.view(), &claim, state)? {
                return recover::take_over(context, fence, holder, claim);
            }
            return repeat(context, &claim, state);
        }
        if context.is_superseded(&claim.request_id)? {
            return Err(superseded(&claim.request_id));
        }
        if reentrant && let Some((fence, holder)) = grant_of(context, session)? {
            return share(context, fence, holder, claim);
        }
        let mut transition = Transition::start(context)?;
        if transition.header.waiters == 0 && transition.is_free_for(&claim) {
            let lease_ms = claim.lease_ms;
            admit(transition.context, &claim)?;
            let fence = transition.grant(claim)?;
            transition.finish()?;
            return Ok(granted(fence, lease_ms));
        }
        check_wait(&transition, max_wait_ms)?;
        admit(transition.context, &claim)?;
        let since_ms = super::record::since_now(&transition.context.environment);
        let ahead = transition.enqueue(Waiter { since_ms, ..claim }, max_wait_ms)?;
        transition.finish()?;
        Ok(queued(&context.view(), ahead))
    }
}

/// Validates the fields of a request.
fn validate(request: AcquireRequest, session: SessionId, user: u64) -> Outcome<Waiter> {
    super::check_request_id(&request.request_id)?;
    super::check_lease(request.lease_ms)?;
    bounds::wait(request.max_wait_ms)?;
    bounds::text("metadata", &request.metadata, METADATA_BYTES)?;
    bounds::duration("lock_delay_ms", request.lock_delay_ms, 0, DELAY_MS)?;
    let invalid = |message: &str| Err(Failure::rejected(ErrorCode::Invalid, message));
    let reading = match Mode::try_from(request.mode) {
        Ok(Mode::Read) => true,
        Ok(Mode::Write) => false,
        Ok(Mode::Unspecified) | Err(_) => return invalid("unknown lock mode: use write or read"),
    };
    let has_session = session != SessionId::default();
    if !has_session {
        if request.lease_ms.is_none() {
            let message = "the request has neither a lease nor a session: set lease_ms, or open a session";
            return Err(Failure::invalid_field("lease_ms", message));
        }
        if request.reentrant {
            return invalid("a reentrant request needs a session: open a session");
        }
    }
    if request.outlives_session && (request.lease_ms.is_none() || request.reentrant) {
        return invalid("a request that outlives its session needs a lease and cannot be reentrant");
    }
    Ok(Waiter {
        request_id: request.request_id,
        session: session.get(),
        reading,
        lease_ms: request.lease_ms,
        wait: None,
        metadata: request.metadata,
        delay_ms: request.lock_delay_ms,
        permits: request.permits,
        limit: request.limit,
        user,
        outlives_session: request.outlives_session && has_session,
        calls: if has_session { Vec::new() } else { vec![request.call] },
        since_ms: None,
    })
}

/// The rejection of a request that was delayed in the network. Its client no longer waits for it.
pub(super) fn superseded(request_id: &str) -> Failure {
    let message = format!("request \"{request_id}\" has already ended: acquire again with a new request ID");
    Failure::rejected(ErrorCode::NotHeld, message)
}

/// Records a request that is about to be granted or queued.
pub(super) fn admit(context: &mut Context<'_>, claim: &Waiter) -> Outcome<()> {
    context.supersede(&claim.request_id)?;
    Ok(context.add_ownership(claim.session(), claim.request_id.as_bytes())?)
}

/// The grant that a session holds. If there are several, the one with the first request ID.
fn grant_of(context: &Context<'_>, session: SessionId) -> Outcome<Option<(Fence, Holder)>> {
    let view = context.view();
    for request_id in context.owned_by(session)? {
        let request_id = str::from_utf8(&request_id).map_err(|_| Failure::unreadable("lock request"))?;
        if let Some(State::Held(fence)) = Request::read(&view, request_id)? {
            let fence = Fence(fence);
            return Ok(Some((fence, Holder::expect(&view, fence)?)));
        }
    }
    Ok(None)
}

fn share(context: &mut Context<'_>, fence: Fence, holder: Holder, claim: Waiter) -> Outcome<AcquireResponse> {
    let most = context.limits().waiters;
    let mut transition = Transition::start(context)?;
    if transition.header.reading && !claim.reading {
        let message = "a reader cannot become a writer, because that could deadlock: release the lock first";
        return Err(Failure::rejected(ErrorCode::Invalid, message));
    }
    if holder.shares.len() as u64 >= most {
        let message = format!("too many reentrant requests: at most {most} can share a grant");
        return Err(Failure::because(Reason::TooManyRequests, message));
    }
    let lease_ms = claim.lease_ms;
    admit(transition.context, &claim)?;
    transition.share(fence, holder, claim)?;
    transition.finish()?;
    Ok(granted(fence, lease_ms))
}

fn check_wait(transition: &Transition<'_, '_>, max_wait_ms: Option<u64>) -> Outcome<()> {
    if max_wait_ms == Some(0) {
        let message = "the lock is not free and the request does not wait";
        return Err(Failure::rejected(ErrorCode::Expired, message));
    }
    let most = transition.context.limits().waiters;
    if transition.header.waiters >= most {
        let message = format!("the queue is full: at most {most} requests can wait for the lock");
        return Err(Failure::rejected(ErrorCode::ResourceExhausted, message));
    }
    Ok(())
}

pub(super) fn granted(fence: Fence, lease_ms: Option<u64>) -> AcquireResponse {
    AcquireResponse { outcome: Some(AcquireOutcome::Granted(Granted { fence: fence.get(), lease_ms })) }
}

pub(super) fn queued(view: &View<'_>, ahead: u64) -> AcquireResponse {
    AcquireResponse {
        outcome: Some(AcquireOutcome::Queued(Queued { ahead, position: view.environment.position.get() })),
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{Lock, read, write};
    use super::*;

    #[test]
    fn acquire_grants_a_free_lock_with_the_command_index_as_fence() {
        let mut lock = Lock::new();
        let fence = lock.hold(1, write("a"));
        assert_eq!(fence, lock.machine.index.get());
        assert_eq!(lock.wait(2, write("b")), 0);
        assert_eq!(lock.wait(3, write("c")), 1);
    }

    #[test]
    fn acquire_returns_the_watch_position_if_queued() {
        let mut lock = Lock::new();
        lock.hold(1, write("a"));
        let position = lock.machine.environment().position.get();
        let expected = Queued { ahead: 0, position };
        assert_eq!(lock.acquire(2, write("b")), Ok(AcquireOutcome::Queued(expected)));
        assert_eq!(lock.machine.environment().position.get(), position + 1);
    }

    #[test]
    fn acquire_without_waiting_expires_at_once_if_the_lock_is_held() {
        let mut lock = Lock::new();
        lock.hold(1, write("a"));
        let impatient = || AcquireRequest { max_wait_ms: Some(0), ..write("b") };
        assert_eq!(lock.acquire(2, impatient()), Err(ErrorCode::Expired));
        lock.release(1, "a", 0).unwrap();
        lock.hold(2, impatient());
    }

    #[test]
    fn repeated_acquire_returns_the_same_fence_and_the_remaining_lease() {
        let mut lock = Lock::new();
        let request = AcquireRequest { lease_ms: Some(1_000), max_wait_ms: Some(0), ..write("a") };
        let fence = lock.hold(1, request.clone());
        lock.wait(2, write("b"));
        lock.machine.advance_ms(300);
        let expected = Granted { fence, lease_ms: Some(700) };
        assert_eq!(lock.acquire(1, request), Ok(AcquireOutcome::Granted(expected)));
    }

    #[test]
    fn repeated_acquire_keeps_the_place_in_the_queue() {
        let mut lock = Lock::new();
        lock.hold(1, write("a"));
        lock.wait(2, write("b"));
        lock.wait(3, write("c"));
        assert_eq!(lock.wait(3, AcquireRequest { max_wait_ms: Some(0), ..write("c") }), 1);
        assert_eq!(lock.wait(2, write("b")), 0);
        assert_eq!(lock.waiters(), ["b", "c"]);
    }

    #[test]
    fn bug_late_duplicate_of_an_ended_request_is_not_granted() {
        let leased = || AcquireRequest { lease_ms: Some(100), ..write("a") };
        for is_released in [true, false] {
            let mut lock = Lock::new();
            let sent = lock.machine.index;
            let fence = lock.hold(1, leased());
            if is_released {
                lock.release(1, "a", fence).unwrap();
            } else {
                lock.machine.advance_ms(100);
            }
            lock.machine.delayed = Some(sent);
            assert_eq!(lock.acquire(1, leased()), Err(ErrorCode::NotHeld));
            assert_eq!(
                lock.machine.last_error(),
                "request \"a\" has already ended: acquire again with a new request ID"
            );
            // A request ID belongs to its session.
            lock.hold(2, leased());
        }
    }

    /// Callers without a session have no sequence numbers, so the last 1,000 commands count.
    #[test]
    fn ended_request_without_session_is_not_granted_again_soon() {
        let mut lock = Lock::new();
        let leased = || AcquireRequest { lease_ms: Some(100), ..write("a") };
        let fence = lock.hold(0, leased());
        lock.release(0, "a", fence).unwrap();
        lock.machine.index.0 += 998;
        assert_eq!(lock.acquire(0, leased()), Err(ErrorCode::NotHeld));
        assert!(lock.hold(0, leased()) > fence);
    }

    #[test]
    fn acquire_rejects_request_id_of_another_session() {
        let mut lock = Lock::new();
        lock.hold(1, write("a"));
        lock.wait(2, write("b"));
        assert_eq!(lock.acquire(2, write("a")), Err(ErrorCode::AlreadyExists));
        assert_eq!(lock.acquire(1, write("b")), Err(ErrorCode::AlreadyExists));
    }

    #[test]
    fn waiting_writer_blocks_later_readers_and_adjacent_readers_are_granted_together() {
        let mut lock = Lock::new();
        let first = lock.hold(1, read("r1"));
        lock.wait(2, write("w1"));
        for (session, request) in [(3, read("r2")), (4, read("r3")), (5, write("w2")), (6, read("r4"))] {
            lock.wait(session, request);
        }
        lock.release(1, "r1", first).unwrap();
        assert_eq!(lock.holders(), ["w1"]);
        lock.release(2, "w1", 0).unwrap();
        assert_eq!(lock.holders(), ["r2", "r3"]);
        assert_eq!(lock.waiters(), ["w2", "r4"]);
        let fences = lock.fences();
        lock.release(3, "r2", 0).unwrap();
        assert_eq!(lock.holders(), ["r3"]);
        lock.release(4, "r3", 0).unwrap();
        assert_eq!(lock.holders(), ["w2"]);
        assert!(lock.fences()[0] > fences[1]);
    }

    #[test]
    fn reentrant_request_shares_the_grant_and_needs_its_own_release() {
        let mut lock = Lock::new();
        let fence = lock.hold(1, write("a"));
        lock.wait(2, write("x"));
        assert_eq!(lock.hold(1, AcquireRequest { reentrant: true, ..write("b") }), fence);
        assert_eq!(lock.holders(), ["a", "b"]);
        assert_eq!(lock.release(1, "a", fence), Ok(true));
        assert_eq!(lock.holders(), ["b"]);
        assert_eq!(lock.release(1, "b", fence), Ok(true));
        assert_eq!(lock.holders(), ["x"]);
    }

    #[test]
    fn non_reentrant_request_of_the_same_session_queues() {
        let mut lock = Lock::new();
        lock.hold(1, write("a"));
        assert_eq!(lock.wait(1, write("b")), 0);
        assert_eq!(lock.wait(2, AcquireRequest { reentrant: true, ..write("c") }), 1);
    }

    #[test]
    fn bug_shared_grant_lasts_as_long_as_any_of_its_requests_needs_it() {
        let reentrant = |request| AcquireRequest { reentrant: true, ..request };
        let leased = |id, lease_ms| AcquireRequest { lease_ms: Some(lease_ms), ..write(id) };
        let mut lock = Lock::new();
        let fence = lock.hold(1, leased("a", 100));
        lock.hold(1, reentrant(leased("b", 300)));
        lock.hold(1, reentrant(write("c")));
        lock.wait(2, write("x"));
        lock.machine.advance_ms(100);
        assert_eq!(lock.holders(), ["b", "c"]);
        assert_eq!(lock.renew(1, "a", fence, None), Err(ErrorCode::NotHeld));
        assert_eq!(lock.release(1, "c", fence), Ok(true));
        lock.machine.advance_ms(199);
        assert_eq!(lock.holders(), ["b"]);
        lock.machine.advance_ms(1);
        assert_eq!(lock.holders(), ["x"]);
    }

    #[test]
    fn reentrant_request_reports_its_own_lease() {
        let mut lock = Lock::new();
        let fence = lock.hold(1, AcquireRequest { lease_ms: Some(100), ..write("a") });
        for (id, lease_ms) in [("b", None), ("c", Some(500))] {
            let request = AcquireRequest { reentrant: true, lease_ms, ..write(id) };
            let expected = Granted { fence, lease_ms };
            assert_eq!(lock.acquire(1, request), Ok(AcquireOutcome::Granted(expected)));
        }
    }

    #[test]
    fn bug_writer_stays_exclusive_while_it_also_reads() {
        let mut lock = Lock::new();
        let fence = lock.hold(1, write("a"));
        lock.wait(2, read("b"));
        assert_eq!(lock.hold(1, AcquireRequest { reentrant: true, ..read("c") }), fence);
        assert_eq!(lock.holders(), ["a", "c"]);
        assert_eq!(lock.hold(1, AcquireRequest { reentrant: true, ..write("d") }), fence);
        lock.release(1, "a", fence).unwrap();
        assert_eq!(lock.holders(), ["c", "d"]);
        // Only reading requests are left, so other readers join.
        lock.release(1, "d", fence).unwrap();
        assert_eq!(lock.holders(), ["c", "b"]);
        assert!(lock.get().holders.iter().all(|holder| holder.mode() == Mode::Read));
    }

    #[test]
    fn reentrant_write_is_rejected_for_a_reader() {
        let mut lock = Lock::new();
        lock.hold(1, read("a"));
        let upgrade = AcquireRequest { reentrant: true, ..write("b") };
        assert_eq!(lock.acquire(1, upgrade), Err(ErrorCode::Invalid));
    }

    #[test]
    fn acquire_rejects_fields_out_of_bounds() {
        let mut lock = Lock::new();
        let rejected = [
            write(""),
            write(&"x".repeat(129)),
            AcquireRequest { mode: 0, ..write("a") },
            AcquireRequest { mode: 3, ..write("a") },
            AcquireRequest { lease_ms: Some(99), ..write("a") },
            AcquireRequest { lease_ms: Some(86_400_001), ..write("a") },
            AcquireRequest { max_wait_ms: Some(u64::MAX), ..write("a") },
            AcquireRequest { lock_delay_ms: 600_001, ..write("a") },
            AcquireRequest { metadata: "x".repeat(1_025), ..write("a") },
        ];
        for request in rejected {
            assert_eq!(lock.acquire(1, request.clone()), Err(ErrorCode::Invalid), "{request:?}");
        }
        let allowed = AcquireRequest {
            lease_ms: Some(100),
            lock_delay_ms: 600_000,
            metadata: "x".repeat(1_024),
            ..write(&"x".repeat(128))
        };
        lock.hold(1, allowed);
    }

    #[test]
    fn acquire_without_session_requires_a_lease_and_rejects_reentrancy() {
        let mut lock = Lock::new();
        assert_eq!(lock.acquire(0, write("a")), Err(ErrorCode::Invalid));
        let leased = AcquireRequest { lease_ms: Some(100), ..write("a") };
        let reentrant = AcquireRequest { reentrant: true, ..leased.clone() };
        assert_eq!(lock.acquire(0, reentrant), Err(ErrorCode::Invalid));
        lock.hold(0, leased);
    }

    #[test]
    fn acquire_rejects_request_if_the_queue_or_the_shared_grant_is_full() {
        let mut lock = Lock::new();
        lock.machine.limits.waiters = 2;
        lock.hold(1, write("a"));
        lock.wait(2, write("b"));
        lock.wait(3, write("c"));
        assert_eq!(lock.acquire(4, write("d")), Err(ErrorCode::ResourceExhausted));
        let reentrant = |request_id| AcquireRequest { reentrant: true, ..write(request_id) };
        lock.hold(1, reentrant("a2"));
        assert_eq!(lock.acquire(1, reentrant("a3")), Err(ErrorCode::ResourceExhausted));
        lock.release(2, "b", 0).unwrap();
        lock.wait(4, write("d"));
    }
}
