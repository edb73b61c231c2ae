//! Workers and leaders that lose their network, while the group continues.

use std::time::Duration;

use futures::future::join_all;
use serde_json::json;
use synod_harness::{check, eventually, soon};
use synod_proto::primitive::v1::MessageState::Delayed;
use synod_types::PrimitiveKind::{Queue, Stream};
use tokio::time::timeout;

use super::cluster::Cluster;
use super::drivers::{self, Driver};
use super::inspector::Inspector;
use super::proxy::Mode;
use super::source::Source;
use super::workers::TIMEOUT;
use super::{jobs, leaders};

async fn lost_response_uses_no_delivery(cluster: &Cluster, inspector: &Inspector, drivers: &[Driver]) {
    // One kind at a time, because the first response breaks the connection of a client.
    for kind in [Queue, Stream] {
        let workers = join_all(drivers.iter().map(async |driver| {
            let source = Source::of(driver, kind, "unseen");
            source.create(inspector).await;
            let worker = source.work(driver, json!({"mode": "auto"})).await;
            inspector.until(kind, &source.name, |usage| usage.waiting > 0).await;
            (source, worker)
        }))
        .await;
        cluster.proxies.send_replace(Mode::LoseReplies);
        join_all(workers.iter().map(|(source, _)| inspector.add(kind, &source.name, 0..1))).await;
        // As many as the deliveries and the first withdrawals of all workers.
        let has_lost = |mode: &Mode| matches!(mode, Mode::LostReplies(lost) if *lost >= 2 * drivers.len());
        soon("the proxies drop replies", cluster.proxies.subscribe().wait_for(has_lost)).await.unwrap();
        cluster.proxies.send_replace(Mode::Pass);
        for (source, mut worker) in workers {
            assert_eq!(worker.next("done").await["deliveries"], 1, "{}", source.name);
            worker.stop().await;
            assert_eq!(source.messages(inspector).await, [], "{}", source.name);
        }
    }
}

async fn functions_are_canceled_by_the_clock_of_their_client(
    cluster: &Cluster,
    inspector: &Inspector,
    drivers: &[Driver],
) {
    let timeout_ms = TIMEOUT.as_millis() as u64;
    let all = drivers.iter().flat_map(|driver| [(driver, Queue), (driver, Stream)]);
    let mut workers = join_all(all.map(async |(driver, kind)| {
        let source = Source { max_deliveries: 0, timeout_ms, ..Source::of(driver, kind, "cut-off") };
        source.fill(inspector, 1).await;
        let mut worker = source.work(driver, json!({"mode": "deaf"})).await;
        worker.next("started").await;
        (source, worker)
    }))
    .await;
    let mut terms = join_all(drivers.iter().map(async |driver| {
        let options = json!({"mode": "deaf", "timeoutMs": timeout_ms, "cleanupMs": 100});
        let mut leader = leaders::lead(driver, &driver.name, options).await;
        (leaders::term_after(&mut leader, 0).await, leader)
    }))
    .await;

    cluster.proxies.send_replace(Mode::Stall);
    for (source, worker) in &mut workers {
        // Half of the timeout of a request.
        let aborted = timeout(Duration::from_secs(30), worker.next("aborted")).await;
        assert!(aborted.is_ok(), "{}: the cancellation waits for a request", source.name);
        worker.cancel().await;
        assert_eq!(inspector.drain(source.kind, &source.name, 1).await, [(0, 1)], "{}", source.name);
    }
    for (term, leader) in &mut terms {
        assert_eq!(leader.next("stopped").await["stopped"], *term, "{}", leader.driver.name);
    }
    cluster.proxies.send_replace(Mode::Pass);

    for (source, mut worker) in workers {
        jobs::end(&worker, 0, json!({"how": "ok"})).await;
        worker.next("ended").await;
        // The late result has not touched the delivery of the inspector.
        let states = source.states(inspector).await;
        assert!(matches!(states[..], [(_, 2, 0)]), "{}: {states:?}", source.name);
    }
    for (term, mut leader) in terms {
        leaders::term_after(&mut leader, term).await;
    }
}

#[tokio::test]
#[cfg_attr(short_effort, ignore = "needs the full effort")]
async fn loops_recover_lost_responses_and_cancel_their_functions_without_a_network() {
    let cluster = Cluster::start().await;
    let (inspector, drivers) = (Inspector::new(&cluster).await, drivers::connect(&cluster).await);
    lost_response_uses_no_delivery(&cluster, &inspector, &drivers).await;
    functions_are_canceled_by_the_clock_of_their_client(&cluster, &inspector, &drivers).await;
}

/// The first call outlasts its message, which the free slot of the same worker then receives.
#[tokio::test]
async fn redelivery_starts_only_after_the_earlier_call_for_its_job() {
    let cluster = Cluster::start().await;
    let (inspector, drivers) = (Inspector::new(&cluster).await, drivers::connect(&cluster).await);
    let timeout_ms = TIMEOUT.as_millis() as u64;
    let all = drivers.iter().flat_map(|driver| [(driver, Queue), (driver, Stream)]);
    let mut workers = join_all(all.map(async |(driver, kind)| {
        let source = Source { max_deliveries: 0, timeout_ms, ..Source::of(driver, kind, "earlier") };
        source.fill(&inspector, 1).await;
        let mut worker = source.work(driver, json!({"mode": "deaf", "concurrency": 2})).await;
        worker.next("started").await;
        (source, worker)
    }))
    .await;
    cluster.proxies.send_replace(Mode::Stall);
    join_all(workers.iter_mut().map(|(_, worker)| worker.next("aborted"))).await;
    cluster.proxies.send_replace(Mode::Pass);
    join_all(workers.into_iter().map(async |(source, mut worker)| {
        let is_postponed =
            async || check(source.states(&inspector).await, |it| matches!(it[..], [(Delayed, ..)]));
        eventually(&format!("{} postpones the job", source.name), is_postponed).await;
        assert_eq!(worker.received(), None, "{}", source.name);
        jobs::end(&worker, 0, json!({"how": "ok"})).await;
        worker.next("started").await;
        jobs::end(&worker, 0, json!({"how": "ok"})).await;
        worker.stop().await;
        assert_eq!(source.messages(&inspector).await, [], "{}", source.name);
    }))
    .await;
}
