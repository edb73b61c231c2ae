//! Tests of the lock across commands, and the test client that the tests of its commands share.

use synod_proto::lock::v1 as wire;
use synod_proto::lock::v1::acquire_response::Outcome as AcquireOutcome;
use synod_proto::lock::v1::event::{Event as EventKind, GaveUp, Lost, Reason};
use synod_proto::lock::v1::{AcquireRequest, Mode};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as QueryOperation;
use synod_proto::primitive::v1::{Delete, DeleteResponse, event};
use synod_storage::state::StateRead as _;
use synod_types::{ErrorCode, PrimitiveId, PrimitiveKind, SessionId};

use crate::testing::Machine;

/// A request for write mode without a maximum wait time.
pub(super) fn write(request_id: &str) -> AcquireRequest {
    AcquireRequest { request_id: request_id.into(), mode: Mode::Write.into(), ..Default::default() }
}

/// A request for read mode without a maximum wait time.
pub(super) fn read(request_id: &str) -> AcquireRequest {
    AcquireRequest { mode: Mode::Read.into(), ..write(request_id) }
}

/// A lock in its own state machine.
pub(super) struct Lock {
    pub(super) machine: Machine,
    pub(super) id: PrimitiveId,
}

impl Lock {
    pub(super) fn new() -> Self {
        let mut machine = Machine::new();
        let id = machine.create_on_first_use(PrimitiveKind::Lock, "l");
        Self { machine, id }
    }

    pub(super) fn acquire(
        &mut self,
        session: u64,
        request: AcquireRequest,
    ) -> Result<AcquireOutcome, ErrorCode> {
        self.machine.session = SessionId(session);
        let response: wire::AcquireResponse = self.machine.apply(self.id, Operation::LockAcquire(request))?;
        Ok(response.outcome.unwrap())
    }

    /// Acquires the lock, which must be granted at once, and returns the fence.
    pub(super) fn hold(&mut self, session: u64, request: AcquireRequest) -> u64 {
        match self.acquire(session, request) {
            Ok(AcquireOutcome::Granted(granted)) => granted.fence,
            other => panic!("not granted: {other:?}"),
        }
    }

    /// Acquires the lock, which must queue the request, and returns how many requests are ahead of it.
    pub(super) fn wait(&mut self, session: u64, request: AcquireRequest) -> u64 {
        match self.acquire(session, request) {
            Ok(AcquireOutcome::Queued(queued)) => queued.ahead,
            other => panic!("not queued: {other:?}"),
        }
    }

    pub(super) fn release(&mut self, session: u64, request_id: &str, fence: u64) -> Result<bool, ErrorCode> {
        let request_id = request_id.into();
        self.end(session, wire::ReleaseRequest { request_id, fence, ..Default::default() })
    }

    /// Withdraws a unary call.
    pub(super) fn withdraw(&mut self, session: u64, request_id: &str, call: u64) -> Result<bool, ErrorCode> {
        let request_id = request_id.into();
        self.end(session, wire::ReleaseRequest { request_id, call, ..Default::default() })
    }

    /// Gives the lock up as lost.
    pub(super) fn give_up(&mut self, session: u64, request_id: &str, fence: u64) -> Result<bool, ErrorCode> {
        let request_id = request_id.into();
        self.end(session, wire::ReleaseRequest { request_id, fence, lost: true, ..Default::default() })
    }

    pub(super) fn end(&mut self, session: u64, request: wire::ReleaseRequest) -> Result<bool, ErrorCode> {
        self.machine.session = SessionId(session);
        let response: wire::ReleaseResponse = self.machine.apply(self.id, Operation::LockRelease(request))?;
        Ok(response.was_held)
    }

    pub(super) fn renew(
        &mut self,
        session: u64,
        request_id: &str,
        fence: u64,
        lease_ms: Option<u64>,
    ) -> Result<u64, ErrorCode> {
        self.machine.session = SessionId(session);
        let request =
            wire::RenewRequest { request_id: request_id.into(), fence, lease_ms, ..Default::default() };
        let response: wire::RenewResponse = self.machine.apply(self.id, Operation::LockRenew(request))?;
        Ok(response.lease_ms)
    }

    pub(super) fn force_release(&mut self, fence: u64) -> Result<(), ErrorCode> {
        self.machine.session = SessionId(0);
        let request = wire::ForceReleaseRequest { fence, ..Default::default() };
        let response = self.machine.apply(self.id, Operation::LockForceRelease(request));
        response.map(|_: wire::ForceReleaseResponse| ())
    }

    pub(super) fn get(&mut self) -> wire::GetResponse {
        self.machine.query(self.id, QueryOperation::LockGet(wire::GetRequest::default())).unwrap()
    }

    /// The request IDs of the holders, in the order of their fences.
    pub(super) fn holders(&mut self) -> Vec<String> {
        self.get().holders.into_iter().map(|holder| holder.request_id).collect()
    }

    /// The waiting request IDs, in order.
    pub(super) fn waiters(&mut self) -> Vec<String> {
        self.get().queue.into_iter().map(|waiter| waiter.request_id).collect()
    }

    /// The fences of the holders.
    pub(super) fn fences(&mut self) -> Vec<u64> {
        self.get().holders.into_iter().map(|holder| holder.fence).collect()
    }

    pub(super) fn is_current(&mut self, fence: u64) -> bool {
        let request = wire::CheckFenceRequest { fence, ..Default::default() };
        let response: wire::CheckFenceResponse =
            self.machine.query(self.id, QueryOperation::LockCheckFence(request)).unwrap();
        response.current
    }

    pub(super) fn delete(&mut self) {
        let deleted = self.machine.apply(self.id, Operation::Delete(Delete {}));
        assert_eq!(deleted, Ok(DeleteResponse { deleted: true }));
    }

    /// The events since the last call, with their request IDs.
    pub(super) fn events(&mut self) -> Vec<(String, EventKind)> {
        let changes = self.machine.take_changes().into_iter();
        changes
            .map(|change| match change.event {
                event::Event::Lock(event) => {
                    assert_eq!(change.key, event.request_id, "watchers filter by request id");
                    (event.request_id, event.event.unwrap())
                }
                other => panic!("a lock emits lock events, not {other:?}"),
            })
            .collect()
    }
}

fn lost(fence: u64, reason: Reason) -> EventKind {
    EventKind::Lost(Lost { fence, reason: reason.into() })
}

fn gave_up(reason: Reason) -> EventKind {
    EventKind::GaveUp(GaveUp { reason: reason.into() })
}

#[test]
fn lease_expiry_grants_the_lock_to_the_next_waiter_in_the_same_step() {
    let mut lock = Lock::new();
    let fence = lock.hold(0, AcquireRequest { lease_ms: Some(100), ..write("a") });
    lock.wait(0, AcquireRequest { lease_ms: Some(100), ..write("b") });
    lock.events();
    assert_eq!(lock.machine.advance_ms(99), 0);
    assert!(lock.is_current(fence));
    assert_eq!(lock.machine.advance_ms(1), 1);
    let events = lock.events();
    assert_eq!(events[0], ("a".into(), lost(fence, Reason::LeaseExpired)));
    let EventKind::Granted(granted) = &events[1].1 else { panic!("{events:?}") };
    assert!(events[1].0 == "b" && granted.fence > fence && granted.lease_ms == Some(100));
    assert!(!lock.is_current(fence) && lock.is_current(granted.fence));
}

#[test]
fn leases_granted_in_one_step_all_expire() {
    let mut lock = Lock::new();
    let fence = lock.hold(1, write("w"));
    for reader in ["a", "b", "c"] {
        lock.wait(0, AcquireRequest { lease_ms: Some(100), ..read(reader) });
    }
    lock.release(1, "w", fence).unwrap();
    assert_eq!(lock.holders(), ["a", "b", "c"]);
    assert_eq!(lock.machine.advance_ms(100), 3);
    assert_eq!(lock.holders().len(), 0);
}

/// Entries without commands do not use up an index, so timers that they set need more than the index to be unique.
#[test]
fn leases_restarted_in_several_ticks_all_expire() {
    let mut lock = Lock::new();
    for reader in ["a", "b", "c"] {
        lock.hold(0, AcquireRequest { lease_ms: Some(1_000), ..read(reader) });
        lock.machine.advance_ms(100);
    }
    lock.machine.change_leader_after_ms(100);
    for _ in 0..9 {
        lock.machine.advance_ms(100);
    }
    assert_eq!(lock.holders(), ["a", "b", "c"]);
    assert_eq!(lock.machine.advance_ms(100), 3);
    assert_eq!(lock.holders().len(), 0);
}

#[test]
fn grant_with_lease_and_session_ends_with_the_first_of_them() {
    let mut lock = Lock::new();
    let leased = |request_id| AcquireRequest { lease_ms: Some(100), ..write(request_id) };
    lock.hold(1, leased("a"));
    lock.machine.end_session(SessionId(1));
    assert_eq!(lock.holders().len(), 0);
    lock.hold(2, leased("b"));
    lock.machine.advance_ms(100);
    assert_eq!(lock.holders().len(), 0);
    lock.machine.end_session(SessionId(2));
    assert_eq!(lock.get().queue, []);
}

#[test]
fn bug_closing_an_old_session_does_not_release_the_new_holder() {
    let mut lock = Lock::new();
    let first = lock.hold(1, write("a"));
    lock.release(1, "a", first).unwrap();
    let second = lock.hold(2, write("b"));
    lock.events();
    lock.machine.end_session(SessionId(1));
    assert!(lock.is_current(second));
    assert_eq!(lock.events(), []);
}

#[test]
fn bug_closing_an_old_session_keeps_a_request_id_that_another_session_reuses() {
    let mut lock = Lock::new();
    let first = lock.hold(1, write("a"));
    lock.release(1, "a", first).unwrap();
    let second = lock.hold(2, write("a"));
    lock.machine.end_session(SessionId(1));
    assert!(lock.is_current(second));
}

#[test]
fn bug_waiter_of_an_ended_session_is_not_granted() {
    let mut lock = Lock::new();
    let fence = lock.hold(1, write("a"));
    lock.wait(2, write("b"));
    lock.wait(3, write("c"));
    lock.events();
    lock.machine.end_session(SessionId(2));
    assert_eq!(lock.events(), [("b".into(), gave_up(Reason::SessionEnded))]);
    lock.release(1, "a", fence).unwrap();
    assert_eq!(lock.holders(), ["c"]);
}

#[test]
fn session_end_removes_all_its_requests_before_the_next_grant() {
    let mut lock = Lock::new();
    lock.hold(1, write("a"));
    lock.wait(1, write("b"));
    lock.wait(2, write("c"));
    lock.machine.end_session(SessionId(1));
    assert_eq!(lock.holders(), ["c"]);
}

#[test]
fn wait_expires_at_its_deadline_and_admits_later_requests() {
    let mut lock = Lock::new();
    lock.hold(1, read("a"));
    lock.wait(2, AcquireRequest { max_wait_ms: Some(500), ..write("b") });
    lock.wait(3, read("c"));
    lock.events();
    assert_eq!(lock.machine.advance_ms(499), 0);
    assert_eq!(lock.machine.advance_ms(1), 1);
    assert_eq!(lock.events()[0], ("b".into(), gave_up(Reason::WaitExpired)));
    assert_eq!(lock.holders(), ["a", "c"]);
}

#[test]
fn grant_cancels_the_wait_deadline() {
    let mut lock = Lock::new();
    let fence = lock.hold(1, write("a"));
    lock.wait(2, AcquireRequest { max_wait_ms: Some(500), ..write("b") });
    lock.release(1, "a", fence).unwrap();
    assert_eq!(lock.machine.advance_ms(10_000), 0);
    assert_eq!(lock.holders(), ["b"]);
}

#[test]
fn bug_wait_keeps_its_deadline_after_a_snapshot_restore() {
    let mut lock = Lock::new();
    lock.hold(1, write("a"));
    lock.wait(2, AcquireRequest { max_wait_ms: Some(500), ..write("b") });
    lock.machine.advance_ms(400);
    let mut restored = Lock { machine: lock.machine.restored(), id: lock.id };
    assert_eq!(restored.machine.advance_ms(99), 0);
    assert_eq!(restored.machine.advance_ms(1), 1);
    assert_eq!(restored.waiters().len(), 0);
}

#[test]
fn leader_change_restarts_leases_once_but_no_waits() {
    let mut lock = Lock::new();
    let fence = lock.hold(0, AcquireRequest { lease_ms: Some(1_000), ..write("a") });
    lock.wait(2, AcquireRequest { max_wait_ms: Some(1_000), ..write("b") });
    lock.events();
    // The leader changes after the deadline. Without a leader, no lease can expire or be renewed.
    lock.machine.change_leader_after_ms(1_500);
    assert_eq!(lock.events(), [("b".into(), gave_up(Reason::WaitExpired))]);
    assert_eq!(lock.get().holders[0].lease_left_ms, Some(1_000));
    lock.machine.advance_ms(999);
    assert!(lock.is_current(fence));
    lock.machine.advance_ms(1);
    assert_eq!(lock.events(), [("a".into(), lost(fence, Reason::LeaseExpired))]);
}

#[test]
fn lease_renewed_after_a_leader_change_expires_on_time() {
    let mut lock = Lock::new();
    let fence = lock.hold(0, AcquireRequest { lease_ms: Some(1_000), ..write("a") });
    lock.machine.change_leader_after_ms(100);
    lock.machine.advance_ms(100);
    lock.renew(0, "a", fence, Some(500)).unwrap();

    lock.machine.advance_ms(499);
    assert!(lock.is_current(fence));
    lock.machine.advance_ms(1);
    assert!(!lock.is_current(fence));
}

#[test]
fn lost_lock_stays_unavailable_for_the_lock_delay() {
    let mut lock = Lock::new();
    lock.hold(1, AcquireRequest { lock_delay_ms: 300, ..write("a") });
    lock.wait(2, AcquireRequest { lock_delay_ms: 200, ..write("b") });
    lock.machine.end_session(SessionId(1));
    assert_eq!(lock.holders().len(), 0);
    assert_eq!(lock.get().unavailable_ms, 300);
    let impatient = AcquireRequest { max_wait_ms: Some(0), ..write("c") };
    assert_eq!(lock.acquire(3, impatient), Err(ErrorCode::Expired));
    lock.machine.advance_ms(299);
    assert_eq!(lock.holders().len(), 0);
    lock.machine.advance_ms(1);
    assert_eq!(lock.holders(), ["b"]);
    assert_eq!(lock.get().unavailable_ms, 0);
}

#[test]
fn lock_delay_restarts_when_a_new_leader_skips_time() {
    let mut lock = Lock::new();
    lock.hold(1, AcquireRequest { lock_delay_ms: 300, ..write("a") });
    lock.wait(2, write("b"));
    lock.machine.end_session(SessionId(1));
    lock.machine.change_leader_after_ms(3_600_000);
    lock.machine.advance_ms(299);
    assert_eq!((lock.holders().len(), lock.get().unavailable_ms), (0, 1));
    lock.machine.advance_ms(1);
    assert_eq!(lock.holders(), ["b"]);
}

#[test]
fn bug_lock_delay_that_starts_in_skipped_time_outlasts_an_earlier_one() {
    let mut lock = Lock::new();
    lock.hold(1, AcquireRequest { lock_delay_ms: 60_000, ..read("a") });
    lock.hold(2, AcquireRequest { lock_delay_ms: 60_000, ..read("b") });
    lock.machine.end_session(SessionId(1));
    // A busy entry leaves both the end of the first delay and that of the second session to the next leader.
    let machine = &mut lock.machine;
    (machine.now, machine.index) = (machine.now.plus_ms(60_000), machine.index.next());
    let environment = machine.environment();
    crate::end_session_later(&mut machine.store, environment, SessionId(2)).unwrap();
    machine.skip_ms(3_600_000);
    assert_eq!(lock.get().unavailable_ms, 60_000);
}

#[test]
fn longest_lock_delay_applies_to_readers_too() {
    for (first_ms, second_ms) in [(300, 100), (100, 300)] {
        let mut lock = Lock::new();
        for (session, request_id, lock_delay_ms) in [(1, "a", first_ms), (2, "b", second_ms), (3, "c", 0)] {
            lock.hold(session, AcquireRequest { lock_delay_ms, ..read(request_id) });
        }
        lock.machine.end_session(SessionId(1));
        lock.machine.end_session(SessionId(2));
        assert_eq!(lock.get().unavailable_ms, 300);
        lock.wait(4, read("d"));
        lock.machine.advance_ms(299);
        assert_eq!(lock.holders(), ["c"]);
        lock.machine.advance_ms(1);
        assert_eq!(lock.holders(), ["c", "d"]);
    }
}

#[test]
fn released_lock_has_no_lock_delay() {
    let mut lock = Lock::new();
    let fence = lock.hold(1, AcquireRequest { lock_delay_ms: 300, ..write("a") });
    lock.wait(2, write("b"));
    lock.release(1, "a", fence).unwrap();
    assert_eq!(lock.holders(), ["b"]);
}

#[test]
fn fences_increase_after_delete_despite_many_grants_in_one_step() {
    let mut lock = Lock::new();
    let mut last = 0;
    for round in 0..3 {
        let fence = lock.hold(1, write(&format!("w{round}")));
        assert!(fence > last, "round {round}");
        for reader in 0..50 {
            lock.wait(0, AcquireRequest { lease_ms: Some(100), ..read(&format!("r{round}-{reader}")) });
        }
        lock.release(1, &format!("w{round}"), fence).unwrap();
        let fences = lock.fences();
        assert_eq!(fences.len(), 50);
        assert!(fences[0] > fence && fences.is_sorted_by(|one, next| one < next));
        last = fences[49];
        lock.delete();
    }
}

#[test]
fn delete_primitive_ends_all_requests_and_leaves_no_state() {
    let mut lock = Lock::new();
    lock.hold(9, AcquireRequest { lock_delay_ms: 1_000, ..read("gone") });
    let held = lock.hold(1, AcquireRequest { lease_ms: Some(100), ..read("a") });
    lock.machine.end_session(SessionId(9));
    lock.wait(2, AcquireRequest { max_wait_ms: Some(100), ..write("b") });
    lock.wait(2, read("c"));
    lock.release(3, "never", 0).unwrap();
    lock.events();
    lock.delete();
    let forced = Reason::Forced;
    let expected = [("a", lost(held, forced)), ("b", gave_up(forced)), ("c", gave_up(forced))];
    assert_eq!(lock.events(), expected.map(|(request_id, what)| (request_id.to_owned(), what)));
    for session in 1..=3 {
        lock.machine.end_session(SessionId(session));
    }
    assert!(lock.machine.is_empty());
}

/// A lock that is taken often must not need more memory than one that is taken once (etcd#10269).
#[test]
fn bug_ended_requests_leave_nothing_once_the_session_has_acknowledged_them() {
    let mut lock = Lock::new();
    let mut keys = 0;
    for round in 0..100 {
        let request_id = format!("r{round}");
        let fence = lock.hold(1, AcquireRequest { lease_ms: Some(100), ..write(&request_id) });
        lock.release(1, &request_id, fence).unwrap();
        lock.machine.acknowledged = lock.machine.index;
        if round == 1 {
            keys = lock.machine.store.len();
        }
    }
    assert_eq!(lock.machine.store.len(), keys);
}

#[test]
fn readers_share_a_lock_even_if_its_queue_is_short() {
    let mut lock = Lock::new();
    lock.machine.limits.waiters = 1;
    for reader in 1..=5 {
        lock.hold(reader, read(&reader.to_string()));
    }
    assert_eq!(lock.holders().len(), 5);
}
