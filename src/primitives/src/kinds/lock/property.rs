//! Property test: compares the lock with its model and checks its invariants.

use proptest::prelude::*;
use synod_effort::by_effort;
use synod_proto::lock::v1::acquire_response::Outcome as AcquireOutcome;
use synod_proto::lock::v1::event::Event as EventKind;
use synod_proto::lock::v1::{Mode, ReleaseRequest};
use synod_types::{Index, SessionId};

use super::model::{Acquire, Model, Release, Seen, name};
use super::tests::Lock;

/// The fence that a command names.
#[derive(Clone, Copy, Debug)]
enum Named {
    Zero,
    /// The fence of the holder at this position, modulo the number of holders.
    Holder(usize),
    /// A fence that was never granted.
    Unknown,
}

#[derive(Clone, Debug)]
enum Step {
    Acquire(Acquire),
    Release(Release, Named),
    Renew(u64, usize, Named, Option<u64>),
    ForceRelease(Named),
    EndSession(u64),
    Advance(u64),
    ChangeLeader(u64),
    Restore,
}

const REQUESTS: usize = 24;

fn acquires() -> impl Strategy<Value = Step> {
    let max_wait_ms = prop_oneof![3 => Just(None), 1 => Just(Some(0)), 2 => (1u64..300).prop_map(Some)];
    let delay_ms = prop_oneof![3 => Just(0u64), 1 => 1u64..100];
    (
        0u64..4,
        0..REQUESTS,
        any::<bool>(),
        max_wait_ms,
        prop::option::of(100u64..300),
        // Ordinary, reentrant, or outliving its session.
        prop_oneof![3 => Just((false, false)), 2 => Just((true, false)), 2 => Just((false, true))],
        delay_ms,
        1u64..4,
        delays(),
    )
        .prop_map(
            |(
                session,
                request_id,
                reading,
                max_wait_ms,
                lease_ms,
                (reentrant, outlives_session),
                delay_ms,
                call,
                delayed,
            )| {
                Step::Acquire(Acquire {
                    session,
                    request_id,
                    reading,
                    max_wait_ms,
                    lease_ms,
                    reentrant,
                    outlives_session,
                    delay_ms,
                    call,
                    delayed,
                })
            },
        )
}

/// How many commands are executed before a delayed one.
fn delays() -> impl Strategy<Value = u64> {
    prop_oneof![5 => Just(0u64), 1 => 1u64..10]
}

fn releases() -> impl Strategy<Value = Release> {
    (0u64..4, 0..REQUESTS, any::<bool>(), prop_oneof![2 => Just(0u64), 1 => 1u64..4], delays()).prop_map(
        |(session, request_id, lost, call, delayed)| Release {
            session,
            request_id,
            lost,
            // Only nodes withdraw calls, and only without a session.
            call: if session == 0 { call } else { 0 },
            delayed,
        },
    )
}

fn fences() -> impl Strategy<Value = Named> {
    prop_oneof![3 => Just(Named::Zero), 4 => (0usize..4).prop_map(Named::Holder), 1 => Just(Named::Unknown)]
}

fn steps() -> impl Strategy<Value = Step> {
    prop_oneof![
        10 => acquires(),
        4 => (releases(), fences()).prop_map(|(release, fence)| Step::Release(release, fence)),
        3 => (0u64..4, 0..REQUESTS, fences(), prop::option::of(100u64..300))
            .prop_map(|(session, id, fence, lease_ms)| Step::Renew(session, id, fence, lease_ms)),
        1 => fences().prop_map(Step::ForceRelease),
        1 => (1u64..4).prop_map(Step::EndSession),
        4 => (1u64..150).prop_map(Step::Advance),
        1 => (1u64..150).prop_map(Step::ChangeLeader),
        1 => Just(Step::Restore),
    ]
}

/// The lock and its model.
struct Pair {
    lock: Lock,
    model: Model,
    last_fence: u64,
}

impl Pair {
    fn new() -> Self {
        let lock = Lock::new();
        let model = Model { now: lock.machine.now.get(), ..Model::default() };
        Self { lock, model, last_fence: 0 }
    }

    fn fence(&self, named: Named) -> u64 {
        let holders = &self.model.holders;
        match named {
            Named::Zero => 0,
            Named::Holder(at) => at.checked_rem(holders.len()).map_or(0, |at| holders[at].fence),
            Named::Unknown => u64::MAX,
        }
    }

    fn perform(&mut self, step: &Step) {
        let index = self.lock.machine.index.next().get();
        let now = self.lock.machine.now.get();
        let lock = &mut self.lock;
        self.model.index = index;
        match step {
            Step::Acquire(acquire) => {
                lock.machine.delayed = Some(Index(index.saturating_sub(acquire.delayed)));
                let answer = lock.acquire(acquire.session, acquire.request());
                let expected = self.model.acquire(acquire);
                assert_eq!(answer.as_ref().map(|_| ()).map_err(|code| *code), expected);
                self.check_answer(&name(acquire.request_id), answer.ok());
            }
            Step::Release(release, named) => {
                let fence = self.fence(*named);
                let expected = self.model.release(release, fence);
                let Release { session, lost, call, delayed, .. } = *release;
                let request_id = name(release.request_id);
                let request = ReleaseRequest { primitive: None, request_id, fence, lost, call };
                self.lock.machine.delayed = Some(Index(index.saturating_sub(delayed)));
                assert_eq!(self.lock.end(session, request), expected);
            }
            Step::Renew(session, request_id, named, lease_ms) => {
                let (request_id, fence) = (name(*request_id), self.fence(*named));
                let expected = self.model.renew(*session, &request_id, fence, *lease_ms);
                assert_eq!(self.lock.renew(*session, &request_id, fence, *lease_ms).map(|_| ()), expected);
            }
            Step::ForceRelease(named) => {
                let fence = self.fence(*named);
                let expected = self.model.force_release(fence);
                assert_eq!(self.lock.force_release(fence), expected);
            }
            Step::EndSession(session) => {
                lock.machine.end_session(SessionId(*session));
                self.model.end_session(*session);
            }
            Step::Advance(duration_ms) => {
                lock.machine.advance_ms(*duration_ms);
                self.model.advance(now + duration_ms);
            }
            Step::ChangeLeader(duration_ms) => {
                lock.machine.change_leader_after_ms(*duration_ms);
                self.model.leader_since = now + duration_ms;
                self.model.advance(now + duration_ms);
            }
            Step::Restore => lock.machine = lock.machine.restored(),
        }
        self.check();
    }

    /// The response matches the state of the request.
    fn check_answer(&self, request_id: &str, answer: Option<AcquireOutcome>) {
        match answer {
            Some(AcquireOutcome::Granted(_)) => assert!(self.model.holding(request_id).is_some()),
            Some(AcquireOutcome::Queued(queued)) => {
                assert_eq!(self.model.waiting(request_id), Some(queued.ahead as usize));
            }
            None => {}
        }
    }

    fn check(&mut self) {
        let events = self.lock.events();
        let seen: Vec<_> = events.iter().map(|(id, what)| (id.clone(), Seen::from(what))).collect();
        assert_eq!(seen, std::mem::take(&mut self.model.events));
        for (request_id, what) in &events {
            if let EventKind::Granted(granted) = what {
                self.check_fence(request_id, granted.fence);
            }
        }
        let found = self.lock.get();
        let modes: Vec<_> = found.holders.iter().map(|holder| (holder.fence, holder.mode())).collect();
        let exclusive = modes.iter().all(|(fence, _)| *fence == modes[0].0);
        let shared = modes.iter().all(|(_, mode)| *mode == Mode::Read);
        assert!(exclusive || shared, "{modes:?}");
        let held = self.model.holders.iter().flat_map(|grant| &grant.shares);
        let held = held.map(|share| (&share.request_id, share.reading, share.lease.is_some()));
        assert!(
            found
                .holders
                .iter()
                .map(|holder| (
                    &holder.request_id,
                    holder.mode() == Mode::Read,
                    holder.lease_left_ms.is_some()
                ))
                .eq(held)
        );
        let queue = self.model.queue.iter().map(|claim| &claim.request_id);
        assert!(found.queue.iter().map(|waiter| &waiter.request_id).eq(queue));
        let restarted = self.model.leader_since + self.model.delay_ms;
        let unavailable_ms =
            self.model.unavailable.map_or(0, |(until, _)| until.max(restarted) - self.model.now);
        let is_in_use = !self.model.holders.is_empty() || !self.model.queue.is_empty() || unavailable_ms > 0;
        let last_fence = if is_in_use { self.last_fence } else { self.lock.machine.index.get() };
        assert_eq!((found.last_fence, found.unavailable_ms), (last_fence, unavailable_ms));
    }

    /// A new fence is greater than all earlier ones, and not greater than the index. A fence that is not new belongs to
    /// a shared grant.
    fn check_fence(&mut self, request_id: &str, fence: u64) {
        let Some(at) = self.model.holding(request_id) else {
            // Granted and lost again within one step.
            assert!(fence > self.last_fence);
            self.last_fence = fence;
            return;
        };
        let grant = &mut self.model.holders[at];
        if grant.fence == 0 {
            assert!(fence > self.last_fence && fence <= self.model.index, "{fence}");
            (grant.fence, self.last_fence) = (fence, fence);
        }
        assert_eq!(fence, grant.fence);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(by_effort(16, 256)))]

    #[test]
    fn lock_matches_list_model_and_serves_the_whole_queue(steps in prop::collection::vec(steps(), 1..80)) {
        let mut pair = Pair::new();
        for step in &steps {
            pair.perform(step);
        }
        // Without new requests, releasing the holders serves the whole queue.
        while !pair.model.holders.is_empty() || !pair.model.queue.is_empty() {
            let before = pair.model.holders.len() + pair.model.queue.len();
            pair.perform(&Step::Advance(100));
            pair.perform(&Step::ForceRelease(Named::Holder(0)));
            prop_assert!(pair.model.holders.len() + pair.model.queue.len() < before);
        }
    }
}
