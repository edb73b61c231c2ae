//! `lock release`: releases the lock, or withdraws a waiting request.

use synod_proto::lock::v1::event::Reason;
use synod_proto::lock::v1::{ReleaseRequest, ReleaseResponse};
use synod_types::{ErrorCode, Fence, SessionId};

use super::calls;
use super::record::{Holder, Owner, Request, State, Waiter};
use super::transition::Transition;
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Failure, Outcome};
use crate::records::keys::Record;

impl Apply for ReleaseRequest {
    type Response = ReleaseResponse;

    /// Succeeds if the request has ended or never existed. Also succeeds, and changes nothing, for a call that no longer waits if
    /// another call has sent the request. Rejects with `NotHeld`:
    /// - a request of another owner, or one that the owner has sent again later
    /// - a fence that is not the one of the request, if the request holds or waits, or if another request holds the
    ///   fence
    fn apply(self, context: &mut Context<'_>) -> Outcome<ReleaseResponse> {
        super::check_request_id(&self.request_id)?;
        let was_held = match Request::read(&context.view(), &self.request_id)? {
            Some(State::Held(fence)) => release(context, &self, Fence(fence))?,
            Some(State::Waiting(place)) => {
                withdraw(context, &self, place)?;
                false
            }
            None if Holder::read(&context.view(), Fence(self.fence))?.is_some() => {
                return Err(super::not_held(&self.request_id, Fence(self.fence)));
            }
            None => {
                context.supersede(&self.request_id)?;
                false
            }
        };
        Ok(ReleaseResponse { was_held })
    }
}

/// Ends a grant. Returns whether it has ended.
fn release(context: &mut Context<'_>, request: &ReleaseRequest, fence: Fence) -> Outcome<bool> {
    let mut holder = Holder::expect(&context.view(), fence)?;
    check_sender(context, request, holder.owner())?;
    if request.fence != 0 && request.fence != fence.get() {
        return Err(super::not_held(&request.request_id, Fence(request.fence)));
    }
    let share = holder.share(&request.request_id).ok_or_else(|| Failure::unreadable("lock holder"))?;
    if request.call != 0 && !calls::withdraw(&mut share.calls, request.call) {
        holder.write(context, fence)?;
        return Ok(false);
    }
    context.supersede(&request.request_id)?;
    let mut transition = Transition::start(context)?;
    if request.lost {
        transition.lose(fence, &mut holder, &request.request_id, Reason::GivenUp)?;
    } else {
        transition.release(fence, &mut holder, &request.request_id)?;
    }
    transition.finish()?;
    Ok(true)
}

fn withdraw(context: &mut Context<'_>, request: &ReleaseRequest, place: u64) -> Outcome<()> {
    if request.fence != 0 {
        return Err(super::not_held(&request.request_id, Fence(request.fence)));
    }
    let mut waiter = Waiter::expect(&context.view(), place)?;
    check_sender(context, request, waiter.owner())?;
    if request.call != 0 && !calls::withdraw(&mut waiter.calls, request.call) {
        return Ok(context.write(Record::Queue, &place.to_be_bytes(), &waiter)?);
    }
    context.supersede(&request.request_id)?;
    let mut transition = Transition::start(context)?;
    transition.give_up(place, waiter, Reason::Withdrawn)?;
    transition.finish()
}

/// Checks that the release comes from the owner, and that the owner has not sent the request again since then. Without a
/// session, the order of the commands is unknown: the fence or the call decides.
fn check_sender(context: &Context<'_>, request: &ReleaseRequest, owner: Owner) -> Outcome<()> {
    let request_id = &request.request_id;
    super::check_owner(&context.environment, request_id, owner)?;
    if context.environment.session != SessionId::default() && context.is_superseded(request_id)? {
        let message = format!("request \"{request_id}\" was sent again after this release");
        return Err(Failure::rejected(ErrorCode::NotHeld, message));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use synod_proto::lock::v1::AcquireRequest;
    use synod_proto::lock::v1::event::{Event as EventKind, Lost};

    use super::super::tests::{Lock, read, write};
    use super::*;

    #[test]
    fn release_is_idempotent() {
        let mut lock = Lock::new();
        let fence = lock.hold(1, write("a"));
        assert_eq!(lock.release(1, "a", fence), Ok(true));
        assert_eq!(lock.release(1, "a", fence), Ok(false));
        assert_eq!(lock.release(1, "a", 0), Ok(false));
    }

    #[test]
    fn bug_retried_unlock_does_not_release_a_newer_grant() {
        let mut lock = Lock::new();
        let old = lock.hold(1, write("a"));
        lock.release(1, "a", old).unwrap();
        let new = lock.hold(1, write("b"));
        assert_eq!(lock.release(1, "a", old), Ok(false));
        assert_eq!(lock.release(1, "b", old), Err(ErrorCode::NotHeld));
        assert_eq!(lock.release(1, "a", new), Err(ErrorCode::NotHeld));
        // The request ID of the first request is in use again.
        lock.release(1, "b", new).unwrap();
        let newest = lock.hold(1, write("a"));
        assert_eq!(lock.release(1, "a", old), Err(ErrorCode::NotHeld));
        assert!(lock.is_current(newest));
    }

    #[test]
    fn bug_release_rejects_fence_of_another_holder() {
        let mut lock = Lock::new();
        let fence = lock.hold(1, write("a"));
        lock.wait(2, write("b"));
        assert_eq!(lock.release(2, "b", fence), Err(ErrorCode::NotHeld));
        assert_eq!(lock.release(2, "c", fence), Err(ErrorCode::NotHeld));
        assert!(lock.is_current(fence));
    }

    #[test]
    fn release_rejects_other_sessions() {
        let mut lock = Lock::new();
        let fence = lock.hold(1, write("a"));
        lock.wait(1, write("b"));
        for session in [0, 2] {
            assert_eq!(lock.release(session, "a", 0), Err(ErrorCode::NotHeld));
            assert_eq!(lock.release(session, "a", fence), Err(ErrorCode::NotHeld));
            assert_eq!(lock.release(session, "b", 0), Err(ErrorCode::NotHeld));
        }
        assert_eq!(lock.machine.last_error(), "request \"b\" belongs to another client");
        assert_eq!(lock.release(1, "a", fence), Ok(true));
        assert_eq!(lock.release(1, "b", 0), Ok(true));
    }

    /// Request IDs and fencing tokens are no secrets: the status of a lock contains them.
    #[test]
    fn release_without_session_rejects_other_users() {
        let mut lock = Lock::new();
        let leased = |request_id| AcquireRequest { lease_ms: Some(100), ..write(request_id) };
        lock.machine.user = 5;
        let fence = lock.hold(0, leased("a"));
        lock.wait(0, leased("b"));
        lock.machine.user = 6;
        assert_eq!(lock.acquire(0, leased("a")), Err(ErrorCode::AlreadyExists));
        assert_eq!(lock.renew(0, "a", fence, None), Err(ErrorCode::NotHeld));
        assert_eq!(lock.release(0, "a", fence), Err(ErrorCode::NotHeld));
        assert_eq!(lock.release(0, "b", 0), Err(ErrorCode::NotHeld));
        lock.machine.user = 5;
        assert_eq!(lock.release(0, "a", fence), Ok(true));
        // Senders that need no permission.
        lock.machine.user = 0;
        assert_eq!(lock.release(0, "b", 0), Ok(true));
    }

    /// A call gave up, and its caller has sent the request again. The withdrawal of the first call arrives late.
    #[test]
    fn withdrawal_of_a_call_does_not_end_the_request_of_a_later_call() {
        let mut lock = Lock::new();
        let call = |call| AcquireRequest { lease_ms: Some(100), call, ..write("a") };
        let blocker = lock.hold(1, write("x"));
        lock.wait(0, call(7));
        lock.wait(0, call(8));
        assert_eq!(lock.withdraw(0, "a", 7), Ok(false));
        assert_eq!(lock.waiters(), ["a"]);
        lock.release(1, "x", blocker).unwrap();
        lock.hold(0, call(9));
        for gone in [7, 8] {
            assert_eq!(lock.withdraw(0, "a", gone), Ok(false));
        }
        assert_eq!(lock.holders(), ["a"]);
        assert_eq!(lock.withdraw(0, "a", 9), Ok(true));
        assert_eq!(lock.acquire(0, call(10)), Err(ErrorCode::NotHeld));
    }

    #[test]
    fn lock_given_up_after_a_loss_has_its_delay() {
        let mut lock = Lock::new();
        let fence = lock.hold(1, AcquireRequest { lock_delay_ms: 300, ..write("a") });
        lock.wait(2, write("b"));
        lock.events();
        assert_eq!(lock.give_up(1, "a", fence), Ok(true));
        let lost = Lost { fence, reason: Reason::GivenUp.into() };
        assert_eq!(lock.events(), [("a".into(), EventKind::Lost(lost))]);
        assert_eq!(lock.machine.advance_ms(299), 0);
        lock.machine.advance_ms(1);
        assert_eq!(lock.holders(), ["b"]);
    }

    #[test]
    fn release_of_a_waiting_writer_admits_readers_behind_it() {
        let mut lock = Lock::new();
        lock.hold(1, read("a"));
        lock.wait(2, write("b"));
        lock.wait(3, read("c"));
        assert_eq!(lock.release(2, "b", 0), Ok(false));
        assert_eq!(lock.holders(), ["a", "c"]);
    }

    #[test]
    fn bug_acquire_that_arrives_after_its_release_is_not_granted() {
        let mut lock = Lock::new();
        let sent = lock.machine.index;
        assert_eq!(lock.release(1, "a", 0), Ok(false));
        lock.machine.delayed = Some(sent);
        assert_eq!(lock.acquire(1, write("a")), Err(ErrorCode::NotHeld));
        assert_eq!(lock.holders().len(), 0);
    }

    #[test]
    fn release_rejects_empty_request_id() {
        let mut lock = Lock::new();
        assert_eq!(lock.release(1, "", 0), Err(ErrorCode::Invalid));
    }
}
