//! Random requests for locks.

use super::{Draft, Mix, Operation, QueryOperation, Samples, SeededRandom};
use crate::lock::v1 as wire;

impl Samples {
    pub(super) fn lock_request(
        &mut self,
        random: &mut SeededRandom,
        session: u64,
        is_restricted: bool,
    ) -> Draft {
        let Mix { lease_ms, wait_ms, lock_delay_ms, shares_request_ids, expiry_mark, .. } = self.mix;
        let expires = self.mix.ttl_one_in != 0;
        let named = |number: u64| {
            if shares_request_ids { format!("r{}", number.max(1)) } else { format!("{session}/{number}") }
        };
        let fence = self.known(random);
        let lease_ms = (expires && random.one_in(3)).then(|| random.between(lease_ms.0, lease_ms.1));
        // Requests that outlive their session. Several clients use their IDs.
        let outlives_session = lease_ms.is_some() && random.one_in(2);
        let lasting = (!shares_request_ids).then(|| format!("lasting-{}", random.below(3)));
        let request_id = lasting.clone().filter(|_| random.one_in(5));
        let request_id =
            request_id.unwrap_or_else(|| named(self.acquisitions.saturating_sub(random.below(3))));
        Draft::Command(match random.below(12) {
            0..=4 => {
                if !random.one_in(5) || (shares_request_ids && self.acquisitions == 0) {
                    self.acquisitions += 1;
                }
                let max_wait_ms = random.pick(&[None, Some(0), expires.then_some(wait_ms)]).flatten();
                let metadata = if max_wait_ms.is_some() { expiry_mark } else { "" };
                let mode = if random.one_in(3) { wire::Mode::Read } else { wire::Mode::Write };
                Operation::LockAcquire(wire::AcquireRequest {
                    primitive: None,
                    request_id: lasting
                        .filter(|_| outlives_session)
                        .unwrap_or_else(|| named(self.acquisitions)),
                    mode: mode.into(),
                    max_wait_ms,
                    lease_ms,
                    reentrant: !outlives_session && random.one_in(6),
                    outlives_session,
                    metadata: metadata.to_owned(),
                    lock_delay_ms: if expires && random.one_in(6) { lock_delay_ms } else { 0 },
                    ..Default::default()
                })
            }
            5 => Operation::LockRenew(wire::RenewRequest { primitive: None, request_id, fence, lease_ms }),
            6..=8 => Operation::LockRelease(wire::ReleaseRequest {
                request_id,
                fence,
                lost: random.one_in(6),
                ..Default::default()
            }),
            9 if !is_restricted => {
                Operation::LockForceRelease(wire::ForceReleaseRequest { primitive: None, fence })
            }
            9 | 10 => {
                let request = wire::CheckFenceRequest { primitive: None, fence };
                return Draft::Query(QueryOperation::LockCheckFence(request));
            }
            _ => return Draft::Query(QueryOperation::LockGet(Default::default())),
        })
    }
}
