//! `lock force release`: ends the grant with a given fencing token, regardless of its owner.

use synod_proto::lock::v1::event::Reason;
use synod_proto::lock::v1::{ForceReleaseRequest, ForceReleaseResponse};
use synod_types::{ErrorCode, Fence};

use super::record::Holder;
use super::transition::Transition;
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Failure, Outcome};

impl Apply for ForceReleaseRequest {
    type Response = ForceReleaseResponse;

    /// Ends the grant for all requests that share it, with their lock delay. Rejects with `NotHeld` if no grant has this
    /// fence.
    fn apply(self, context: &mut Context<'_>) -> Outcome<ForceReleaseResponse> {
        let fence = Fence(self.fence);
        let mut holder = Holder::read(&context.view(), fence)?.ok_or_else(|| {
            let message = format!("the lock is not held with fencing token {fence}");
            Failure::rejected(ErrorCode::NotHeld, message)
        })?;
        let mut transition = Transition::start(context)?;
        for share in holder.shares.clone() {
            transition.lose(fence, &mut holder, &share.request_id, Reason::Forced)?;
        }
        transition.finish()?;
        Ok(ForceReleaseResponse {})
    }
}

#[cfg(test)]
mod tests {
    use synod_proto::lock::v1::AcquireRequest;

    use super::super::tests::{Lock, write};
    use super::*;

    #[test]
    fn force_release_ends_a_shared_grant_and_starts_its_lock_delay() {
        let mut lock = Lock::new();
        let fence = lock.hold(1, AcquireRequest { lock_delay_ms: 1_000, ..write("a") });
        lock.hold(1, AcquireRequest { reentrant: true, ..write("b") });
        lock.wait(2, write("c"));
        assert_eq!(lock.force_release(fence), Ok(()));
        assert_eq!(lock.holders().len(), 0);
        lock.machine.advance_ms(1_000);
        assert_eq!(lock.holders(), ["c"]);
        assert_eq!(lock.release(1, "a", fence), Ok(false));
        assert_eq!(lock.release(1, "b", fence), Ok(false));
    }

    #[test]
    fn force_release_rejects_fence_without_a_current_grant() {
        let mut lock = Lock::new();
        let old = lock.hold(1, write("a"));
        lock.release(1, "a", old).unwrap();
        let new = lock.hold(2, write("b"));
        for fence in [0, old, new + 1] {
            assert_eq!(lock.force_release(fence), Err(ErrorCode::NotHeld));
        }
        assert!(lock.is_current(new));
    }
}
