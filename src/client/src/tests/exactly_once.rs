//! Exactly-once writes despite crashes, lost connections and timeouts.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::StreamExt as _;
use synod_effort::by_effort;
use synod_harness::{eventually, soon};
use synod_types::ErrorCode;
use tokio::task::JoinSet;

use super::cluster::{Cluster, Count, LEASE, Shape};
use crate::Counter;

/// Tasks that increment a counter until they are stopped.
struct Incrementing {
    tasks: JoinSet<()>,
    stop: Arc<AtomicBool>,
    acknowledged: Count,
    /// Increments whose outcome is unknown.
    ambiguous: Count,
}

impl Incrementing {
    fn start(counter: &Counter, tasks: usize) -> Self {
        let mut started = Self {
            tasks: JoinSet::new(),
            stop: Arc::default(),
            acknowledged: Arc::default(),
            ambiguous: Arc::default(),
        };
        for _ in 0..tasks {
            let (counter, stop) = (counter.clone(), started.stop.clone());
            let (acknowledged, ambiguous) = (started.acknowledged.clone(), started.ambiguous.clone());
            started.tasks.spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    match counter.increment(1).await {
                        Ok(_) => drop(acknowledged.fetch_add(1, Ordering::Relaxed)),
                        Err(error) if error.may_have_happened() => {
                            ambiguous.fetch_add(1, Ordering::Relaxed);
                        }
                        Err(error) => assert!(error.is_retryable(), "{error}"),
                    }
                }
            });
        }
        started
    }

    /// Waits until `increments` more were acknowledged, or a fifth of them at short effort.
    async fn more(&self, increments: u64) {
        let goal = self.acknowledged.load(Ordering::Relaxed) + by_effort(increments.div_ceil(5), increments);
        eventually("more increments", async || self.acknowledged.load(Ordering::Relaxed) >= goal).await;
    }

    /// Stops the tasks and checks the counter. Returns the number of increments whose outcome is unknown.
    async fn finish(mut self, counter: &Counter) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        while let Some(ended) = self.tasks.join_next().await {
            ended.unwrap();
        }
        let acknowledged = self.acknowledged.load(Ordering::Relaxed);
        let ambiguous = self.ambiguous.load(Ordering::Relaxed);
        let counted = u64::try_from(counter.get().await.unwrap()).unwrap();
        assert!(
            (acknowledged..=acknowledged + ambiguous).contains(&counted),
            "{counted} counted, {acknowledged} acknowledged, {ambiguous} ambiguous"
        );
        ambiguous
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn increments_count_once_despite_leader_crashes() {
    let (mut cluster, group) = Cluster::with_group(Shape::default()).await;
    let counter = group.counter("hits");
    let incrementing = Incrementing::start(&counter, 32);
    for _ in 0..3 {
        incrementing.more(500).await;
        let leader = cluster.nodes.leader_of(0).await;
        cluster.kill(leader).await;
        incrementing.more(500).await;
        cluster.nodes.start(leader).await;
    }
    let ambiguous = incrementing.finish(&counter).await;
    assert_eq!(ambiguous, 0, "the session stayed alive, so every outcome is known");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn increments_count_once_despite_lost_connections() {
    let (cluster, group) = Cluster::with_group(Shape { proxies: true, ..Shape::default() }).await;
    let counter = group.counter("hits");
    let incrementing = Incrementing::start(&counter, 32);
    for cut in 0..40 {
        // At a different moment each time.
        incrementing.more(1 + cut * 7).await;
        cluster.proxies().for_each(super::proxy::Proxy::cut);
    }
    assert_eq!(incrementing.finish(&counter).await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn increments_survive_a_full_restart() {
    let (mut cluster, group) = Cluster::with_group(Shape::default()).await;
    let counter = group.counter("hits");
    let incrementing = Incrementing::start(&counter, 8);
    incrementing.more(200).await;
    for number in 0..3 {
        cluster.kill(number).await;
    }
    for number in 0..3 {
        cluster.nodes.start(number).await;
    }
    incrementing.more(200).await;
    assert_eq!(incrementing.finish(&counter).await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn increments_continue_under_a_new_session_after_expiry() {
    let cluster = Cluster::new(Shape { proxies: true, ..Shape::default() }).await;
    let client = cluster.builder().session_timeout(LEASE).build().await.unwrap();
    let counter = client.default_group().await.unwrap().counter("hits");
    let incrementing = Incrementing::start(&counter, 16);
    incrementing.more(200).await;
    cluster.proxies().for_each(super::proxy::Proxy::pause);
    let leader = cluster.nodes.leader_of(0).await;
    eventually("the session expires", async || cluster.replica(leader, 0).await.sessions == 0).await;
    cluster.proxies().for_each(super::proxy::Proxy::resume);
    incrementing.more(200).await;
    incrementing.finish(&counter).await;
    assert_eq!(cluster.replica(leader, 0).await.sessions, 1);
}

#[tokio::test]
async fn timeout_is_ambiguous_only_if_the_write_was_sent() {
    let cluster = Cluster::new(Shape { nodes: 1, proxies: true, ..Shape::default() }).await;
    let counter = cluster.group().await.counter("hits");
    assert_eq!(counter.increment(1).await.unwrap(), 1);
    let timeout = Duration::from_secs(1);
    let counter = counter.request_timeout(timeout);
    cluster.proxies().for_each(super::proxy::Proxy::pause);
    let error = counter.increment(1).await.unwrap_err();
    assert_eq!((error.code(), error.may_have_happened()), (ErrorCode::Timeout, true), "{error}");
    let unsent = cluster.group().await.counter("hits").request_timeout(timeout);
    let error = unsent.increment(1).await.unwrap_err();
    assert_eq!((error.code(), error.may_have_happened()), (ErrorCode::Timeout, false), "{error}");
    let error = counter.get().await.unwrap_err();
    assert!(!error.may_have_happened(), "a read changes nothing: {error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn increments_count_once_on_an_overloaded_replica() {
    let adjust = |config: &mut synod_node::Config| config.replica.writes_in_flight_max = 2;
    let (_cluster, group) = Cluster::with_group(Shape { nodes: 1, adjust, ..Shape::default() }).await;
    let counter = group.counter("hits");
    let incrementing = Incrementing::start(&counter, 32);
    incrementing.more(500).await;
    assert_eq!(incrementing.finish(&counter).await, 0);
}

#[tokio::test]
async fn overload_is_returned_if_it_outlasts_the_timeout() {
    let mut cluster = Cluster::new(Shape { nodes: 1, ..Shape::default() }).await;
    cluster.restart_with(0, |config| config.replica.writes_in_flight_max = 0).await;
    let counter = cluster.group().await.counter("hits");
    assert_eq!(counter.get().await.unwrap(), 0);
    let error = counter.request_timeout(LEASE).increment(1).await.unwrap_err();
    assert_eq!(error.code(), ErrorCode::ResourceExhausted, "{error}");
    assert!(!error.may_have_happened() && error.is_retryable(), "{error}");
}

#[tokio::test]
async fn operations_fail_after_the_client_is_closed() {
    let (cluster, group) = Cluster::with_group(Shape { nodes: 1, ..Shape::default() }).await;
    let client = cluster.client().await;
    let counter = client.default_group().await.unwrap().counter("hits");
    counter.increment(1).await.unwrap();
    client.close().await;
    assert_eq!(cluster.replica(0, 0).await.sessions, 0, "the session is closed, not left to expire");
    let error = counter.increment(1).await.unwrap_err();
    assert_eq!((error.code(), error.may_have_happened()), (ErrorCode::Cancelled, false));
    assert_eq!(group.counter("hits").get().await.unwrap(), 1);
}

#[tokio::test]
async fn closing_a_client_ends_its_waiting_operations() {
    let (cluster, direct) = Cluster::with_group(Shape { nodes: 1, ..Shape::default() }).await;
    let _holder = direct.lock("l").acquire().await.unwrap();
    let _leader = direct.election("e").enter("a").await.unwrap();
    let client = cluster.client().await;
    let group = client.default_group().await.unwrap();
    let mut events = group.map("m").events().await.unwrap();
    let second = group.election("e").enter("b").await.unwrap();
    let (lock, status) = (group.lock("l"), direct.lock("l"));
    let queued = tokio::spawn(async move { lock.acquire().await });
    eventually("it waits", async || status.status().await.unwrap().queue.len() == 1).await;

    client.close().await;
    assert_eq!(soon("an end", queued).await.unwrap().unwrap_err().code(), ErrorCode::Cancelled);
    let last = soon("an end", events.next()).await.unwrap().unwrap_err();
    assert_eq!((last.code(), last.may_have_happened()), (ErrorCode::Cancelled, false));
    assert!(soon("an end", events.next()).await.is_none(), "an error is the last item");
    assert_eq!(soon("an end", second.wait_until_leader()).await.unwrap_err().code(), ErrorCode::NotHeld);
    assert_eq!(status.status().await.unwrap().queue, [], "the queue is empty");
}

#[tokio::test]
async fn dropping_a_client_closes_its_sessions() {
    let cluster = Cluster::new(Shape { nodes: 1, ..Shape::default() }).await;
    let group = cluster.group().await;
    group.counter("hits").increment(1).await.unwrap();
    assert_eq!(cluster.replica(0, 0).await.sessions, 1);
    drop(group);
    eventually("the session is closed", async || cluster.replica(0, 0).await.sessions == 0).await;
}

#[tokio::test]
async fn abandoned_writes_do_not_execute_after_a_later_write() {
    let cluster = Cluster::new(Shape { nodes: 1, proxies: true, ..Shape::default() }).await;
    let client = cluster.builder().build().await.unwrap();
    let group = client.default_group().await.unwrap();
    let (mut impatient, patient) = (group.counter("hits"), group.counter("hits"));
    patient.increment(1).await.unwrap();
    impatient = impatient.request_timeout(Duration::from_millis(100));
    cluster.proxies().for_each(super::proxy::Proxy::pause);
    for _ in 0..10 {
        let error = impatient.increment(1).await.unwrap_err();
        assert!(error.may_have_happened(), "{error}");
    }
    cluster.proxies().for_each(super::proxy::Proxy::cut);
    cluster.proxies().for_each(super::proxy::Proxy::resume);
    let now = patient.increment(100).await.unwrap();
    for _ in 0..5 {
        assert_eq!(patient.increment(0).await.unwrap(), now, "no abandoned write executes late");
    }
}
