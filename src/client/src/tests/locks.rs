//! Locks: one holder at a time, no orphaned grants, and a loss that is reported in time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures::StreamExt as _;
use synod_effort::by_effort;
use synod_harness::{check, eventually, soon};
use synod_types::{ErrorCode, Fence};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::cluster::{Cluster, LEASE, Shape};
use super::proxy::Proxy;
use crate::lock::{Acquire, Event as LockEvent, Guard, Mode as LockMode};
use crate::{Lock, Loss, Ownership};

const SECOND: Duration = Duration::from_secs(1);

/// A protected resource. It rejects fencing tokens smaller than the greatest one it has seen.
#[derive(Default)]
struct Resource {
    fence: AtomicU64,
    uses: AtomicU64,
    is_used: AtomicBool,
}

impl Resource {
    async fn use_with(&self, guard: &Guard) {
        let fence = guard.fence().get();
        let before = self.fence.fetch_max(fence, Ordering::SeqCst);
        assert!(before < fence, "fence {fence} after {before}");
        assert!(!self.is_used.swap(true, Ordering::SeqCst), "two holders at the same time");
        tokio::task::yield_now().await;
        // The holder leaves before another client can get the lock.
        self.is_used.store(false, Ordering::SeqCst);
        self.uses.fetch_add(1, Ordering::SeqCst);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_has_one_holder_at_a_time_despite_leader_crashes() {
    let mut cluster = Cluster::new(Shape::default()).await;
    let resource = Arc::new(Resource::default());
    let stop = Arc::new(AtomicBool::new(false));
    let mut tasks = JoinSet::new();
    for _ in 0..8 {
        let (client, resource, stop) = (cluster.client().await, resource.clone(), stop.clone());
        tasks.spawn(async move {
            let lock = client.default_group().await.unwrap().lock("l");
            while !stop.load(Ordering::Relaxed) {
                let guard = soon("a grant", lock.acquire()).await.unwrap();
                resource.use_with(&guard).await;
                soon("a release", guard.release()).await.unwrap();
            }
            client.close().await;
        });
    }
    let more = async |uses: u64| {
        let goal = resource.uses.load(Ordering::SeqCst) + uses;
        eventually("more uses", async || resource.uses.load(Ordering::SeqCst) >= goal).await;
    };
    for _ in 0..3 {
        more(by_effort(10, 30)).await;
        let leader = cluster.nodes.leader_of(0).await;
        cluster.kill(leader).await;
        more(by_effort(10, 30)).await;
        cluster.nodes.start(leader).await;
    }
    stop.store(true, Ordering::Relaxed);
    while let Some(ended) = tasks.join_next().await {
        ended.unwrap();
    }
    let status = cluster.group().await.lock("l").status().await.unwrap();
    assert_eq!((status.holders, status.queue), (vec![], vec![]), "nothing is left behind");
}

/// A late renewal makes an ownership unconfirmed for a moment, but a loss is final.
async fn until_held(state: impl Fn() -> Ownership) {
    eventually("it is held", async || check(state(), |state| *state == Ownership::Held)).await;
}

/// Waits for a lock. Checks at the moment of the grant that the previous guard reports its loss.
async fn next_holder(acquire: Acquire, previous: Arc<Guard>) -> Guard {
    let guard = acquire.await.unwrap();
    assert_eq!(previous.state(), Ownership::Lost, "two holders at the same time");
    guard
}

#[tokio::test]
async fn disconnected_guard_is_unconfirmed_then_lost_before_the_next_grant() {
    let cluster = Cluster::new(Shape { nodes: 1, proxies: true, ..Shape::default() }).await;
    let client = cluster.builder().session_timeout(LEASE).build().await.unwrap();
    let guard = Arc::new(client.default_group().await.unwrap().lock("l").acquire().await.unwrap());
    until_held(|| guard.state()).await;
    let mut changes = guard.state_changes();
    let waiting = tokio::spawn(next_holder(cluster.direct_group().await.lock("l").acquire(), guard.clone()));

    cluster.proxies().for_each(Proxy::pause);
    soon("unconfirmed", changes.wait_for(|state| *state == Ownership::Unconfirmed)).await.unwrap();
    assert_eq!(guard.state(), Ownership::Unconfirmed);
    soon("loss", changes.wait_for(|state| *state == Ownership::Lost)).await.unwrap();
    assert_eq!((guard.state(), guard.loss()), (Ownership::Lost, Some(Loss::Unconfirmed)));
    let next = soon("the next holder", waiting).await.unwrap();
    assert!(next.fence() > guard.fence());

    cluster.proxies().for_each(Proxy::resume);
    // A lost lock stays lost, even after the connection is back.
    let error = Arc::into_inner(guard).unwrap().release().await.unwrap_err();
    assert_eq!(error.code(), ErrorCode::NotHeld, "{error}");
    assert_eq!(next.state(), Ownership::Held);
    assert!(next.check().await.unwrap());
}

/// The runtime of the program has one thread, so nothing else runs on it while it is blocked.
#[tokio::test]
async fn blocked_program_keeps_its_locks_and_its_candidacy() {
    let cluster = Cluster::new(Shape { nodes: 1, ..Shape::default() }).await;
    let client = cluster.builder().session_timeout(LEASE).build().await.unwrap();
    let group = client.default_group().await.unwrap();
    let guard = group.lock("l").acquire().await.unwrap();
    let leased = group.lock("leased").acquire().lease(LEASE).await.unwrap();
    let candidacy = group.election("e").enter("a").await.unwrap();
    std::thread::sleep(LEASE + SECOND);
    until_held(|| guard.state()).await;
    until_held(|| leased.state()).await;
    until_held(|| candidacy.state()).await;
    assert!(guard.check().await.unwrap() && leased.check().await.unwrap());
}

#[tokio::test]
async fn guard_is_held_again_after_a_short_disconnection() {
    let cluster = Cluster::new(Shape { nodes: 1, proxies: true, ..Shape::default() }).await;
    // After the guard has become unconfirmed, only a part of the timeout is left for the next keep-alive.
    let client = cluster.builder().session_timeout(4 * LEASE).build().await.unwrap();
    let guard = client.default_group().await.unwrap().lock("l").acquire().await.unwrap();
    let mut changes = guard.state_changes();
    cluster.proxies().for_each(Proxy::pause);
    soon("unconfirmed", changes.wait_for(|state| *state == Ownership::Unconfirmed)).await.unwrap();
    cluster.proxies().for_each(Proxy::resume);
    soon("held", changes.wait_for(|state| *state == Ownership::Held)).await.unwrap();
    assert!(guard.check().await.unwrap());
    guard.release().await.unwrap();
}

async fn single_node() -> (Cluster, Lock) {
    let (cluster, group) = Cluster::with_group(Shape { nodes: 1, ..Shape::default() }).await;
    (cluster, group.lock("l"))
}

pub(super) async fn until_free(lock: &Lock) {
    eventually("the lock is free", async || {
        let status = lock.status().await.unwrap();
        check(status, |status| status.holders.is_empty() && status.queue.is_empty())
    })
    .await;
}

async fn until_waiting(lock: &Lock, waiters: usize) {
    eventually("the queue has the expected length", async || {
        check(lock.status().await.unwrap().queue, |queue| queue.len() == waiters)
    })
    .await;
}

#[tokio::test]
async fn no_wait_fails_on_a_held_lock_and_waiters_are_granted_in_order() {
    let (_cluster, lock) = single_node().await;
    let first = lock.acquire().metadata("first").await.unwrap();
    let code = |error: crate::Error| error.code();
    assert_eq!(lock.acquire().no_wait().await.map(|_| ()).map_err(code), Err(ErrorCode::Expired));
    let begun = Instant::now();
    let wait = Duration::from_millis(200);
    assert_eq!(lock.acquire().wait(wait).await.map(|_| ()).map_err(code), Err(ErrorCode::Expired));
    assert!(begun.elapsed() >= wait);
    let mut waiting = Vec::new();
    for waiters in 1..=3 {
        let lock = lock.clone();
        waiting.push(tokio::spawn(async move { lock.acquire().await }));
        until_waiting(&first.lock(), waiters).await;
    }
    let status = lock.status().await.unwrap();
    assert_eq!((status.holders[0].metadata.as_str(), status.holders[0].fence), ("first", first.fence()));
    let mut last = first.fence();
    first.release().await.unwrap();
    for waiting in waiting {
        let guard = soon("its turn", waiting).await.unwrap().unwrap();
        assert!(guard.fence() > last);
        last = guard.fence();
        guard.release().await.unwrap();
    }
    until_free(&lock).await;
}

#[tokio::test]
async fn readers_share_the_lock_and_writers_do_not() {
    let (_cluster, lock) = single_node().await;
    let readers = [
        lock.acquire().mode(LockMode::Read).await.unwrap(),
        lock.acquire().mode(LockMode::Read).await.unwrap(),
    ];
    assert_eq!(lock.status().await.unwrap().holders.len(), 2);
    assert_eq!(lock.acquire().no_wait().await.unwrap_err().code(), ErrorCode::Expired);
    for reader in readers {
        assert_eq!(reader.mode(), LockMode::Read);
        reader.release().await.unwrap();
    }
    let writer = lock.acquire().await.unwrap();
    let again = lock.acquire().reentrant().await.unwrap();
    assert_eq!(again.fence(), writer.fence());
    writer.release().await.unwrap();
    assert!(again.check().await.unwrap(), "each guard is released on its own");
    again.release().await.unwrap();
    until_free(&lock).await;
}

/// The first guard had the only lease, and no client renewed it after its release.
#[tokio::test]
async fn bug_guard_that_shared_a_lease_keeps_the_lock() {
    let (cluster, lock) = single_node().await;
    let outer = lock.acquire().lease(LEASE).await.unwrap();
    let inner = lock.acquire().reentrant().await.unwrap();
    assert_eq!(inner.fence(), outer.fence());
    outer.release().await.unwrap();
    let next = cluster.group().await.lock("l").acquire().wait(LEASE + SECOND).await;
    assert_eq!(next.unwrap_err().code(), ErrorCode::Expired);
    until_held(|| inner.state()).await;
    assert_eq!(inner.loss(), None);
    inner.release().await.unwrap();
}

#[tokio::test]
async fn bug_writer_stays_exclusive_after_a_reentrant_read() {
    let (cluster, lock) = single_node().await;
    let writer = lock.acquire().await.unwrap();
    let callee = lock.acquire().reentrant().mode(LockMode::Read).await.unwrap();
    assert_eq!((writer.mode(), callee.mode()), (LockMode::Write, LockMode::Read));
    callee.release().await.unwrap();
    let other = cluster.group().await.lock("l").acquire().mode(LockMode::Read);
    assert_eq!(other.no_wait().await.unwrap_err().code(), ErrorCode::Expired);
    assert!(writer.check().await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancelled_acquire_leaves_no_request_and_no_grant() {
    let (_cluster, lock) = single_node().await;
    let holder = lock.acquire().await.unwrap();
    let queued = tokio::spawn({
        let lock = lock.clone();
        async move { lock.acquire().await }
    });
    until_waiting(&lock, 1).await;
    queued.abort();
    until_waiting(&lock, 0).await;
    holder.release().await.unwrap();

    // Cancel at different moments: before the request is sent, while it is in flight, and when it is granted.
    for turn in 0..200_u32 {
        let attempt = tokio::spawn({
            let lock = lock.clone();
            async move { lock.acquire().await.map(|guard| guard.forget()) }
        });
        for _ in 0..turn {
            tokio::task::yield_now().await;
        }
        attempt.abort();
        let forgotten = matches!(attempt.await, Ok(Ok(())));
        if forgotten {
            // The lock was granted and forgotten before the cancellation, so it stays held.
            let fence = lock.status().await.unwrap().holders[0].fence;
            lock.force_release(fence).await.unwrap();
        }
    }
    until_free(&lock).await;
    lock.acquire().no_wait().await.unwrap().release().await.unwrap();
}

#[tokio::test]
async fn dropping_a_guard_releases_and_forgetting_it_does_not() {
    let (_cluster, lock) = single_node().await;
    drop(lock.acquire().await.unwrap());
    until_free(&lock).await;
    let guard = lock.acquire().await.unwrap();
    let fence = guard.fence();
    guard.forget();
    assert!(lock.is_current(fence).await.unwrap());
    lock.force_release(fence).await.unwrap();
    assert!(!lock.is_current(fence).await.unwrap());
}

#[tokio::test]
async fn closing_a_client_releases_its_locks() {
    let (cluster, lock) = single_node().await;
    let client = cluster.client().await;
    let guard = client.default_group().await.unwrap().lock("l").acquire().await.unwrap();
    client.close().await;
    assert_eq!(guard.state(), Ownership::Lost);
    assert_eq!(guard.loss(), Some(Loss::SessionEnded));
    lock.acquire().no_wait().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closing_client_completes_its_writes_before_it_releases_its_locks() {
    let (cluster, lock) = single_node().await;
    let client = cluster.client().await;
    let group = client.default_group().await.unwrap();
    let _guard = group.lock("l").acquire().await.unwrap();
    let (map, seen) = (group.map("m"), cluster.group().await.map("m"));
    map.put("first", "").await.unwrap();
    let (waiting, at_grant) = (lock.clone(), seen.clone());
    let next = tokio::spawn(async move {
        let _guard = waiting.acquire().await.unwrap();
        at_grant.len().await.unwrap()
    });
    until_waiting(&lock, 1).await;
    let put = |key: u32| tokio::spawn(map.put(key.to_string(), vec![7_u8; 4_096]).into_future());
    let mut writes: Vec<_> = (0..2_000).map(put).collect();
    writes.remove(0).await.unwrap().unwrap();
    client.close().await;
    let at_grant = soon("the next holder", next).await.unwrap();
    futures::future::join_all(writes).await;
    assert_eq!(seen.len().await.unwrap(), at_grant, "a write followed the release");
}

#[tokio::test]
async fn guard_renews_its_lease_until_it_is_dropped() {
    let (cluster, lock) = single_node().await;
    let mut events = lock.events().await.unwrap();
    let guard = lock.acquire().lease(LEASE).await.unwrap();
    let mut renewals = 0;
    while renewals < 4 {
        let event = soon("a renewal", events.next()).await.unwrap().unwrap();
        renewals += usize::from(matches!(event.change.event, LockEvent::Renewed { .. }));
    }
    until_held(|| guard.state()).await;
    assert!(cluster.replica(0, 0).await.sessions > 0);
    guard.forget();
    until_free(&lock).await;
}

#[tokio::test]
async fn disconnected_guard_with_a_lease_is_lost_before_the_next_grant() {
    let cluster = Cluster::new(Shape { nodes: 1, proxies: true, ..Shape::default() }).await;
    let lock = cluster.group().await.lock("l");
    let guard = Arc::new(lock.acquire().lease(LEASE).await.unwrap());
    let other = cluster.direct_group().await.lock("l").acquire().lease(LEASE);
    let waiting = tokio::spawn(next_holder(other, guard.clone()));
    cluster.proxies().for_each(Proxy::pause);
    assert_eq!(soon("the loss", guard.lost()).await, Loss::Unconfirmed);
    let next = soon("the next holder", waiting).await.unwrap();
    assert!(next.fence() > guard.fence());
    assert_eq!(next.state(), Ownership::Held, "a lease that was granted by an event is renewed first");
}

#[tokio::test]
async fn guard_reports_a_forced_release() {
    let (_cluster, lock) = single_node().await;
    let guard = lock.acquire().await.unwrap();
    lock.force_release(guard.fence()).await.unwrap();
    assert_eq!(soon("the loss", guard.lost()).await, Loss::Forced);
    assert_eq!(guard.state(), Ownership::Lost);
    assert_eq!(guard.release().await.unwrap_err().code(), ErrorCode::NotHeld);
    let error = lock.force_release(Fence(1)).await.unwrap_err();
    assert_eq!(error.code(), ErrorCode::NotHeld);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiter_queues_again_after_its_session_expired() {
    let cluster = Cluster::new(Shape { nodes: 1, proxies: true, ..Shape::default() }).await;
    let direct = cluster.direct_group().await.lock("l");
    let holder = direct.acquire().await.unwrap();
    let client = cluster.builder().session_timeout(LEASE).build().await.unwrap();
    let lock = client.default_group().await.unwrap().lock("l");
    let waiting = tokio::spawn(async move { lock.acquire().await });
    until_waiting(&direct, 1).await;
    cluster.proxies().for_each(Proxy::pause);
    until_waiting(&direct, 0).await;
    cluster.proxies().for_each(Proxy::resume);
    until_waiting(&direct, 1).await;
    holder.release().await.unwrap();
    let guard = soon("the grant", waiting).await.unwrap().unwrap();
    until_held(|| guard.state()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn guard_survives_a_leader_crash() {
    let mut cluster = Cluster::new(Shape::default()).await;
    let client = cluster.builder().session_timeout(SECOND * 60).build().await.unwrap();
    let lock = client.default_group().await.unwrap().lock("l");
    let guard = lock.acquire().lease(SECOND * 60).await.unwrap();
    let waiting = tokio::spawn({
        let lock = lock.clone();
        async move { lock.acquire().await }
    });
    until_waiting(&lock, 1).await;
    let leader = cluster.nodes.leader_of(0).await;
    cluster.kill(leader).await;
    assert!(soon("an answer", guard.check()).await.unwrap());
    assert_ne!(guard.state(), Ownership::Lost);
    soon("the release", guard.release()).await.unwrap();
    let next = soon("the next holder", waiting).await.unwrap().unwrap();
    assert!(soon("an answer", next.check()).await.unwrap());
}
