//! Recovery: a client takes over the lock that an earlier acquisition with the same request ID holds.
//!
//! The request ID identifies the program, not the session. While another session is alive, its lock is not taken over. So a
//! program never takes the lock from a process that still considers itself the holder.
//!
//! Each takeover is a new grant with a greater fencing token. So nothing that the earlier holder still sends takes effect:
//! neither its release, nor its writes with the old token.

use synod_proto::lock::v1::AcquireResponse;
use synod_proto::lock::v1::event::Reason;
use synod_types::{ErrorCode, Fence};

use super::acquire::{admit, granted, superseded};
use super::record::{Holder, State, Waiter};
use super::transition::Transition;
use crate::engine::context::{Context, Failure, Outcome, View};

/// The grant that a request takes over, if it does: one of the same session, or one that has outlived its session.
pub(super) fn find(view: &View<'_>, claim: &Waiter, state: State) -> Outcome<Option<(Fence, Holder)>> {
    let State::Held(fence) = state else { return Ok(None) };
    let fence = Fence(fence);
    let mut holder = Holder::expect(view, fence)?;
    let owner = holder.owner();
    let is_free = owner.is_sender(&view.environment) || (owner.is_gone && owner.is_same_user(claim.user));
    let is_recoverable = holder.share(&claim.request_id).is_some_and(|share| share.outlives_session);
    Ok((claim.outlives_session && is_recoverable && is_free).then_some((fence, holder)))
}

/// Replaces a grant, without a lock delay. Rejects with:
/// - `NotHeld` if a later command of the session has named the request ID
/// - `Invalid` if the mode or the number of permits is another one, or if reentrant requests share the grant
pub(super) fn take_over(
    context: &mut Context<'_>,
    fence: Fence,
    mut holder: Holder,
    claim: Waiter,
) -> Outcome<AcquireResponse> {
    if context.is_superseded(&claim.request_id)? {
        return Err(superseded(&claim.request_id));
    }
    let [held] = holder.shares.as_slice() else {
        let message = format!(
            "reentrant requests share the grant of request \"{}\": release them first",
            claim.request_id
        );
        return Err(Failure::rejected(ErrorCode::Invalid, message));
    };
    if (held.reading, held.permits) != (claim.reading, claim.permits) {
        let message = format!(
            "request \"{}\" holds the lock in another mode, or with another number of permits: recover it as it is",
            claim.request_id
        );
        return Err(Failure::rejected(ErrorCode::Invalid, message));
    }
    let lease_ms = claim.lease_ms;
    let mut transition = Transition::start(context)?;
    transition.lose(fence, &mut holder, &claim.request_id, Reason::Replaced)?;
    admit(transition.context, &claim)?;
    let fence = transition.grant(claim)?;
    transition.finish()?;
    Ok(granted(fence, lease_ms))
}

#[cfg(test)]
mod tests {
    use synod_proto::lock::v1::AcquireRequest;
    use synod_proto::lock::v1::event::{Event as EventKind, Lost};
    use synod_types::SessionId;

    use super::super::tests::{Lock, read, write};
    use super::*;

    fn lasting(request: AcquireRequest) -> AcquireRequest {
        AcquireRequest { lease_ms: Some(1_000), outlives_session: true, ..request }
    }

    #[test]
    fn request_gets_its_lock_back_in_a_new_session_with_a_greater_fence() {
        let mut lock = Lock::new();
        let old = lock.hold(1, lasting(write("job")));
        lock.wait(2, write("x"));
        let taken = Err(ErrorCode::AlreadyExists);
        assert_eq!(lock.acquire(3, lasting(write("job"))), taken, "session 1 is alive");
        lock.machine.end_session(SessionId(1));
        assert_eq!(lock.holders(), ["job"]);
        lock.machine.advance_ms(900);
        lock.events();
        let new = lock.hold(3, lasting(write("job")));
        assert!(new > old && !lock.is_current(old));
        let lost = Lost { fence: old, reason: Reason::Replaced.into() };
        assert_eq!(lock.events()[0], ("job".into(), EventKind::Lost(lost)));
        assert_eq!(lock.get().holders[0].session_id, 3);
        assert_eq!(lock.acquire(4, lasting(write("job"))), taken, "session 3 is alive");
        assert_eq!(lock.renew(1, "job", old, None), Err(ErrorCode::NotHeld));
        // The lease started again.
        lock.machine.advance_ms(999);
        assert_eq!(lock.renew(3, "job", new, None), Ok(1_000));
        assert_eq!(lock.release(3, "job", new), Ok(true));
        assert_eq!(lock.holders(), ["x"]);
    }

    #[test]
    fn live_holder_without_session_keeps_its_lock() {
        let mut lock = Lock::new();
        for first in [AcquireRequest { lease_ms: Some(1_000), ..write("job") }, lasting(write("job"))] {
            let fence = lock.hold(0, first);
            assert_eq!(lock.acquire(1, lasting(write("job"))), Err(ErrorCode::AlreadyExists));
            assert_eq!(lock.renew(0, "job", fence, None), Ok(1_000));
            lock.machine.advance_ms(1_000);
            lock.machine.index.0 += 1_000;
        }
    }

    #[test]
    fn client_without_session_cannot_use_a_grant_that_has_outlived_its_session() {
        let mut lock = Lock::new();
        let fence = lock.hold(1, lasting(write("job")));
        lock.machine.end_session(SessionId(1));
        for request in [AcquireRequest { lease_ms: Some(1_000), ..write("job") }, lasting(write("job"))] {
            assert_eq!(lock.acquire(0, request), Err(ErrorCode::AlreadyExists));
        }
        assert_eq!(lock.renew(0, "job", fence, None), Err(ErrorCode::NotHeld));
        assert_eq!(lock.release(0, "job", fence), Err(ErrorCode::NotHeld));
        assert!(lock.hold(2, lasting(write("job"))) > fence);
    }

    #[test]
    fn each_acquisition_in_one_session_is_a_new_grant_with_its_own_lease() {
        let mut lock = Lock::new();
        let old = lock.hold(1, lasting(write("job")));
        lock.wait(2, write("x"));
        let new = lock.hold(1, AcquireRequest { lease_ms: Some(3_000), ..lasting(write("job")) });
        assert!(new > old);
        assert_eq!(lock.release(1, "job", old), Err(ErrorCode::NotHeld));
        assert_eq!(lock.renew(1, "job", old, None), Err(ErrorCode::NotHeld));
        lock.machine.advance_ms(2_999);
        assert_eq!(lock.holders(), ["job"]);
        lock.machine.advance_ms(1);
        assert_eq!(lock.holders(), ["x"]);
    }

    #[test]
    fn late_release_does_not_end_a_later_acquisition() {
        let mut lock = Lock::new();
        let old = lock.hold(1, lasting(write("job")));
        let sent = lock.machine.index;
        let new = lock.hold(1, lasting(write("job")));
        for fence in [old, new, 0] {
            lock.machine.delayed = Some(sent);
            assert_eq!(lock.release(1, "job", fence), Err(ErrorCode::NotHeld), "{fence}");
        }
        assert_eq!(lock.release(1, "job", new), Ok(true));
    }

    #[test]
    fn lock_that_nobody_recovers_ends_with_its_lease() {
        let mut lock = Lock::new();
        let fence = lock.hold(1, lasting(write("job")));
        lock.wait(2, write("x"));
        lock.machine.end_session(SessionId(1));
        lock.machine.advance_ms(1_000);
        assert_eq!(lock.holders(), ["x"]);
        lock.release(2, "x", 0).unwrap();
        assert!(lock.hold(3, lasting(write("job"))) > fence, "a new grant has a new fence");
        lock.machine.end_session(SessionId(2));
        lock.machine.end_session(SessionId(3));
        lock.machine.advance_ms(1_000);
        assert!(lock.machine.is_empty());
    }

    #[test]
    fn recovery_rejects_other_modes_and_users_and_ordinary_requests() {
        let mut lock = Lock::new();
        lock.machine.user = 5;
        lock.hold(1, lasting(read("job")));
        lock.machine.end_session(SessionId(1));
        assert_eq!(lock.acquire(2, lasting(write("job"))), Err(ErrorCode::Invalid));
        assert_eq!(lock.acquire(2, read("job")), Err(ErrorCode::AlreadyExists));
        lock.machine.user = 6;
        assert_eq!(lock.acquire(2, lasting(read("job"))), Err(ErrorCode::AlreadyExists));
        lock.machine.user = 5;
        lock.hold(2, lasting(read("job")));
    }

    #[test]
    fn requests_that_share_the_grant_end_with_their_session() {
        let mut lock = Lock::new();
        lock.hold(1, lasting(write("job")));
        for request_id in ["a", "z"] {
            lock.hold(1, AcquireRequest { reentrant: true, ..write(request_id) });
        }
        assert_eq!(lock.acquire(1, lasting(write("job"))), Err(ErrorCode::Invalid));
        lock.machine.end_session(SessionId(1));
        assert_eq!(lock.holders(), ["job"]);
    }

    #[test]
    fn request_that_outlives_its_session_needs_a_lease_and_is_not_reentrant() {
        let mut lock = Lock::new();
        let endless = AcquireRequest { outlives_session: true, ..write("a") };
        assert_eq!(lock.acquire(1, endless), Err(ErrorCode::Invalid));
        let reentrant = AcquireRequest { reentrant: true, ..lasting(write("a")) };
        assert_eq!(lock.acquire(1, reentrant), Err(ErrorCode::Invalid));
    }
}
