//! Acquires several locks: all or none.
//!
//! The node renews the leases of those that it has while it waits for the next.

use std::time::Duration;

use futures::future::try_join_all;
use synod_proto::group::v1::{AcquireAllRequest, AcquireAllResponse};
use synod_proto::lock::v1::{AcquireRequest, Mode};
use synod_proto::primitive::v1::PrimitiveReference;
use synod_proto::primitive::v1::command::Operation;
use synod_transactions::lock_order::{self, LOCKS_MAX};
use synod_types::PrimitiveKind;
use tokio::time::{Instant, sleep};
use tonic::{Request, Status};

use super::{Whole as _, invalid};
use crate::service::calls::UnaryService;
use crate::service::calls::lock::{Waiter, new_call};

/// A lock that the call has. Dropping it releases the lock.
struct Held {
    waiter: Waiter,
    /// Its place in the request.
    place: usize,
    fence: u64,
}

pub(super) async fn acquire_all(
    service: &UnaryService,
    request: Request<AcquireAllRequest>,
) -> Result<AcquireAllResponse, Status> {
    let AcquireAllRequest { primitive, locks, request_id, max_wait_ms, lease_ms, metadata, lock_delay_ms } =
        request.get_ref().clone();
    let mut targets = Vec::new();
    for (place, lock) in locks.iter().enumerate().take(LOCKS_MAX) {
        let reference =
            PrimitiveReference { name: lock.name.clone(), ..primitive.clone().unwrap_or_default() };
        let target = request.target(service, PrimitiveKind::Lock, Some(reference))?;
        let mode = if lock.mode == 0 { Mode::Write.into() } else { lock.mode };
        targets.push((place, mode, target, lock.name.as_str()));
    }
    let ordered = lock_order::ordered(targets, |(_, _, target, name)| (target.partition, *name));
    if ordered.is_empty() || ordered.len() != locks.len() {
        return Err(invalid(format!("acquire 1 to {LOCKS_MAX} locks at once, each name once")));
    }
    let call = new_call();
    let each = AcquireRequest {
        request_id,
        lease_ms: Some(lease_ms),
        metadata,
        lock_delay_ms,
        call,
        ..Default::default()
    };
    let (began, mut held) = (Instant::now(), Vec::new());
    let mut renewed = began;
    for (place, mode, target, _) in ordered {
        let waited_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        let acquire = AcquireRequest {
            mode,
            max_wait_ms: max_wait_ms.map(|ms| ms.saturating_sub(waited_ms)),
            ..each.clone()
        };
        let waiter = Waiter::of_lock(target.with_new_deadline(), &acquire);
        let fence = tokio::select! {
            granted = waiter.acquire(service, Operation::LockAcquire(acquire)) => granted?.fence,
            lost = keep(&held, lease_ms, &mut renewed) => return Err(lost),
        };
        held.push(Held { waiter, place, fence });
    }
    // Proves that the call has all locks at the same time. An interrupted call can have acquired some of them long ago.
    renew(&held, lease_ms).await?;
    held.sort_by_key(|lock| lock.place);
    held.iter_mut().for_each(|lock| lock.waiter.withdraw_on_drop = false);
    Ok(AcquireAllResponse { fences: held.iter().map(|lock| lock.fence).collect() })
}

async fn renew(held: &[Held], lease_ms: u64) -> Result<(), Status> {
    try_join_all(held.iter().map(|lock| lock.waiter.renew(lock.fence, lease_ms))).await.map(drop)
}

/// Renews the leases until that fails.
async fn keep(held: &[Held], lease_ms: u64, renewed: &mut Instant) -> Status {
    let interval = Duration::from_millis((lease_ms / 3).max(1));
    loop {
        sleep(interval.saturating_sub(renewed.elapsed())).await;
        let sent = Instant::now();
        if let Err(lost) = renew(held, lease_ms).await {
            return lost;
        }
        *renewed = sent;
    }
}
