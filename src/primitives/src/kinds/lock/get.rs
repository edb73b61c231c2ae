//! `lock get`: returns the holders and the queue.

use synod_proto::lock::v1::get_response::{Holder as HolderInfo, Waiter as WaiterInfo};
use synod_proto::lock::v1::{GetRequest, GetResponse};
use synod_types::Fence;

use super::record::{Header, Holder, Waiter};
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;
use crate::records::keys::Record;

impl Execute for GetRequest {
    type Response = GetResponse;

    /// Lists one holder for each request ID, in the order of their fences, and the waiting requests in the order of the
    /// queue.
    fn execute(&self, view: &View<'_>) -> Outcome<GetResponse> {
        let header = Header::read(view)?;
        let age_ms =
            |since_ms: Option<u64>| since_ms.map(|since| view.environment.now.get().saturating_sub(since));
        let mut holders = Vec::new();
        let (selected, others) = match self.fence {
            0 => (None, usize::MAX),
            fence => (Holder::read(view, Fence(fence))?.map(|holder| (fence, holder)), 0),
        };
        for pair in
            view.numbered::<Holder>(Record::Holder, "lock holder").take(others).chain(selected.map(Ok))
        {
            let (fence, holder) = pair?;
            for share in holder.shares {
                holders.push(HolderInfo {
                    session_id: holder.session,
                    mode: share.mode().into(),
                    fence,
                    lease_left_ms: share.lease.map(|lease| lease.left_ms(view)).transpose()?,
                    request_id: share.request_id,
                    metadata: share.metadata,
                    permits: share.permits,
                    held_ms: age_ms(holder.since_ms),
                });
            }
        }
        let mut queue = Vec::new();
        for pair in view.numbered::<Waiter>(Record::Queue, "lock waiter").take(others) {
            let (_, waiter) = pair?;
            queue.push(WaiterInfo {
                mode: waiter.mode().into(),
                request_id: waiter.request_id,
                session_id: waiter.session,
                metadata: waiter.metadata,
                waited_ms: age_ms(waiter.since_ms),
            });
        }
        let until = header.delay_end(view)?.map_or(0, |end| end.get());
        Ok(GetResponse {
            holders,
            queue,
            last_fence: if header.is_in_use() { header.last_fence } else { view.environment.index.get() },
            unavailable_ms: until.saturating_sub(view.environment.now.get()),
        })
    }
}

#[cfg(test)]
mod tests {
    use synod_proto::lock::v1::{AcquireRequest, Mode};
    use synod_proto::primitive::v1::query::Operation;

    use super::super::tests::{Lock, read, write};
    use super::*;

    #[test]
    fn get_returns_holders_and_waiters() {
        let mut lock = Lock::new();
        let unused = GetResponse { last_fence: lock.machine.index.get(), ..Default::default() };
        assert_eq!(lock.get(), unused, "the next fence is greater than the index");
        let metadata = || "pod-1".to_owned();
        let fence = lock.hold(1, AcquireRequest { lease_ms: Some(500), metadata: metadata(), ..write("a") });
        lock.machine.advance_ms(30);
        lock.wait(2, AcquireRequest { metadata: metadata(), ..read("b") });
        lock.machine.advance_ms(70);
        let holder = HolderInfo {
            request_id: "a".into(),
            session_id: 1,
            mode: Mode::Write.into(),
            fence,
            lease_left_ms: Some(400),
            metadata: metadata(),
            permits: 0,
            held_ms: Some(100),
        };
        let waiter = WaiterInfo {
            request_id: "b".into(),
            session_id: 2,
            mode: Mode::Read.into(),
            waited_ms: Some(70),
            metadata: metadata(),
        };
        let expected =
            GetResponse { holders: vec![holder], queue: vec![waiter], last_fence: fence, unavailable_ms: 0 };
        assert_eq!(lock.get(), expected);
        for (fence, holders) in [(fence, expected.holders), (fence + 1, Vec::new())] {
            let get = Operation::LockGet(GetRequest { primitive: None, fence });
            let found: GetResponse = lock.machine.query(lock.id, get).unwrap();
            assert_eq!((found.holders, found.queue.len()), (holders, 0));
        }
    }
}
