//! `lock renew`: restarts a lease, which then runs for its full length from now.

use synod_proto::lock::v1::event::{Event as EventKind, Renewed};
use synod_proto::lock::v1::{RenewRequest, RenewResponse};
use synod_types::Fence;

use super::record::{Holder, Lease};
use super::timer::Purpose;
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Failure, Outcome};

impl Apply for RenewRequest {
    type Response = RenewResponse;

    /// Rejects with `NotHeld` if the request ID does not hold the lock with this fence, or belongs to another owner. Rejects
    /// with `Invalid` if neither has a lease length. Other requests that share the grant keep their leases.
    fn apply(self, context: &mut Context<'_>) -> Outcome<RenewResponse> {
        super::check_request_id(&self.request_id)?;
        super::check_lease(self.lease_ms)?;
        let fence = Fence(self.fence);
        let mut holder = Holder::read(&context.view(), fence)?.unwrap_or_default();
        let owner = holder.owner();
        let share = holder.share(&self.request_id).ok_or_else(|| super::not_held(&self.request_id, fence))?;
        super::check_owner(&context.environment, &self.request_id, owner)?;
        let length_ms = self.lease_ms.or(share.lease.map(|lease| lease.length_ms));
        let Some(lease_ms) = length_ms else {
            let message = "the lock is held without a lease: set lease_ms to add one";
            return Err(Failure::invalid_field("lease_ms", message));
        };
        let purpose = Purpose::Lease(&self.request_id).encode();
        if let Some(lease) = share.lease {
            context.cancel_timer(lease.timer(), &purpose)?;
        }
        let timer = context.set_timer(context.now().plus_ms(lease_ms), &purpose)?;
        share.lease = Some(Lease::new(lease_ms, timer));
        holder.write(context, fence)?;
        let event = Renewed { fence: fence.get(), lease_ms };
        super::emit(context, self.request_id, EventKind::Renewed(event));
        Ok(RenewResponse { lease_ms })
    }
}

#[cfg(test)]
mod tests {
    use synod_types::ErrorCode;

    use synod_proto::lock::v1::AcquireRequest;

    use super::super::tests::{Lock, write};

    #[test]
    fn renew_restarts_the_lease_and_can_change_its_length() {
        let mut lock = Lock::new();
        let fence = lock.hold(0, AcquireRequest { lease_ms: Some(1_000), ..write("a") });
        lock.machine.advance_ms(900);
        assert_eq!(lock.renew(0, "a", fence, None), Ok(1_000));
        assert_eq!(lock.machine.advance_ms(999), 0);
        assert_eq!(lock.renew(0, "a", fence, Some(200)), Ok(200));
        assert_eq!(lock.machine.advance_ms(199), 0);
        assert!(lock.is_current(fence));
        assert_eq!(lock.machine.advance_ms(1), 1);
        assert!(!lock.is_current(fence));
    }

    #[test]
    fn renew_rejects_stale_or_foreign_fence() {
        let mut lock = Lock::new();
        let leased = |request_id| AcquireRequest { lease_ms: Some(1_000), ..write(request_id) };
        let first = lock.hold(0, leased("a"));
        lock.wait(0, leased("b"));
        assert_eq!(lock.renew(0, "a", first + 1, None), Err(ErrorCode::NotHeld));
        assert_eq!(lock.renew(0, "b", first, None), Err(ErrorCode::NotHeld));
        assert_eq!(lock.renew(0, "b", 0, None), Err(ErrorCode::NotHeld));
        lock.machine.advance_ms(1_000);
        assert_eq!(lock.renew(0, "a", first, None), Err(ErrorCode::NotHeld));
        assert_eq!(lock.holders(), ["b"]);
    }

    #[test]
    fn renew_adds_a_lease_only_if_its_length_is_given() {
        let mut lock = Lock::new();
        let fence = lock.hold(1, write("a"));
        assert_eq!(lock.renew(1, "a", fence, None), Err(ErrorCode::Invalid));
        assert_eq!(lock.renew(1, "a", fence, Some(99)), Err(ErrorCode::Invalid));
        assert_eq!(lock.renew(1, "a", fence, Some(100)), Ok(100));
        assert_eq!(lock.machine.advance_ms(100), 1);
        assert!(!lock.is_current(fence));
    }

    #[test]
    fn renew_rejects_other_sessions() {
        let mut lock = Lock::new();
        let fence = lock.hold(1, AcquireRequest { lease_ms: Some(1_000), ..write("a") });
        for session in [0, 2] {
            assert_eq!(lock.renew(session, "a", fence, None), Err(ErrorCode::NotHeld));
        }
        assert_eq!(lock.renew(1, "a", fence, None), Ok(1_000));
    }
}
