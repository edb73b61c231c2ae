//! The workers of all clients: concurrency, extension, backoff, and the stop.

use std::time::{Duration, Instant};

use futures::future::join_all;
use serde_json::{Value, json};
use synod_types::PrimitiveKind::{self, Queue, Stream};
use tokio::time::sleep;

use super::cluster::{Cluster, name_on, nodes_of};
use super::drivers::{self, Driver, Running};
use super::inspector::{CONSUMER, Inspector, LONG_MS};
use super::source::Source;

/// The timeout of a message. It must not end early on a busy host.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(8);

const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Starts a worker for two jobs and three waiting messages.
pub(crate) async fn start<'a>(
    driver: &'a Driver,
    kind: PrimitiveKind,
    name: &str,
    timeout_ms: u64,
    grace_ms: u64,
) -> Running<'a> {
    let request = json!({
        "name": name, "consumer": CONSUMER, "visibilityMs": timeout_ms, "concurrency": 2, "prefetch": 3,
        "retryDelayMs": RETRY_DELAY.as_millis() as u64, "graceMs": grace_ms,
    });
    driver.run(&format!("{kind}.work"), request).await
}

/// The value and the count of deliveries of the next job.
pub(crate) async fn started(worker: &mut Running<'_>) -> (Value, u64) {
    let line = worker.next("started").await;
    (line["started"].clone(), line["deliveries"].as_u64().unwrap())
}

pub(crate) async fn finish(worker: &Running<'_>, value: &Value, fail: bool) {
    worker.driver.ok("job.finish", json!({"of": worker.id, "value": value, "fail": fail})).await;
}

async fn long_jobs_keep_their_messages_and_finish_after_the_stop(
    inspector: &Inspector,
    driver: &Driver,
    kind: PrimitiveKind,
) {
    // The extensions of a worker can be late by a little over half of this.
    const TIMEOUT: Duration = Duration::from_secs(16);
    let (name, timeout_ms) = (format!("{}-{kind}-long", driver.name), TIMEOUT.as_millis() as u64);
    if kind == Stream {
        inspector.create_consumer(&name, timeout_ms).await;
    }
    inspector.add(kind, &name, 0..8).await;
    let mut worker = start(driver, kind, &name, timeout_ms, LONG_MS).await;
    let jobs = [started(&mut worker).await.0, started(&mut worker).await.0];
    // The length of the jobs.
    sleep(TIMEOUT + Duration::from_secs(2)).await;
    assert_eq!(inspector.drain(kind, &name, 3).await, [(5, 0), (6, 0), (7, 0)], "{name}");
    worker.cancel().await;
    let returned = inspector.drain(kind, &name, 3).await;
    assert!(returned.len() == 3 && returned.iter().all(|it| it.0 < 5 && it.1 == 0), "{name}: {returned:?}");
    for job in &jobs {
        finish(&worker, job, false).await;
    }
    worker.next("ended").await;
    assert_eq!(inspector.pending(kind, &name).await, 6, "{name}: only the inspector has messages");
}

async fn failed_jobs_back_off_and_the_grace_period_ends(
    inspector: &Inspector,
    driver: &Driver,
    kind: PrimitiveKind,
) {
    let name = format!("{}-{kind}-failing", driver.name);
    if kind == Stream {
        inspector.create_consumer(&name, LONG_MS).await;
    }
    let mut worker = start(driver, kind, &name, LONG_MS, 100).await;
    inspector.add(kind, &name, 0..1).await;
    let (value, _) = started(&mut worker).await;
    for failures in 1..=3 {
        let failed_at = Instant::now();
        finish(&worker, &value, true).await;
        assert_eq!(started(&mut worker).await.1, failures + 1, "{name}");
        // The time of the log can lag behind by a little.
        assert!(failed_at.elapsed() >= RETRY_DELAY * (1 << (failures - 1)) * 3 / 4, "{name}");
    }
    worker.cancel().await;
    worker.next("aborted").await;
    worker.next("ended").await;
    assert_eq!(inspector.drain(kind, &name, 1).await, [(0, 4)], "{name}");
}

/// A new leader gives the messages a grace. So after an outage that was longer than their timeout, a worker can still acknowledge a
/// finished job, start the waiting ones, and return those that it had to cancel.
#[tokio::test]
async fn jobs_succeed_once_and_run_only_within_their_timeout_through_an_outage() {
    const TIMEOUT: Duration = Duration::from_secs(15);
    let mut cluster = Cluster::start().await;
    let drivers = drivers::connect_with(&cluster, &[("SYNOD_TIMEOUT", "15s")]).await;
    let (inspector, name) = (Inspector::new(&cluster).await, |driver: &Driver| name_on(0, &driver.name));
    let mut workers = join_all(drivers.iter().map(async |driver| {
        Source::new(Queue, name(driver)).create(&inspector).await;
        inspector.add(Queue, &name(driver), 0..5).await;
        let mut worker = start(driver, Queue, &name(driver), TIMEOUT.as_millis() as u64, LONG_MS).await;
        let (done, canceled) = (vec![started(&mut worker).await.0], vec![started(&mut worker).await.0]);
        inspector.until(Queue, &name(driver), |usage| usage.held == 5).await;
        (worker, done, canceled)
    }))
    .await;
    for node in nodes_of(0) {
        cluster.group.stop(node).await;
    }
    for (worker, done, _) in &workers {
        finish(worker, &done[0], false).await;
    }
    // The length of the outage.
    sleep(TIMEOUT + Duration::from_secs(1)).await;
    for (worker, _, canceled) in &mut workers {
        // A client can start the next job at once, or after the acknowledgment.
        let lines = Vec::from_iter(std::iter::from_fn(|| worker.received()));
        canceled.extend(lines.iter().filter_map(|line| line.get("started").cloned()));
        for _ in lines.iter().filter(|line| line.get("aborted").is_some()).count()..canceled.len() {
            worker.next("aborted").await;
        }
        assert!(canceled.len() < 4, "{} has started all waiting jobs: {lines:?}", worker.driver.name);
    }
    sleep(Duration::from_secs(1)).await;
    for (worker, ..) in &mut workers {
        assert_eq!(worker.received(), None, "{}", worker.driver.name);
    }
    for node in nodes_of(0) {
        cluster.run(node).await;
    }
    let inspector = Inspector::new(&cluster).await;
    join_all(workers.into_iter().map(async |(mut worker, mut done, canceled)| {
        let name = name(worker.driver);
        while done.len() < 5 {
            let (value, deliveries) = started(&mut worker).await;
            let expected = 1 + u64::from(canceled.contains(&value));
            assert!(
                deliveries == expected && !done.contains(&value),
                "{name}: {value}, delivery {deliveries}"
            );
            finish(&worker, &value, false).await;
            done.push(value);
        }
        inspector.until(Queue, &name, |usage| usage.held == 0).await;
        worker.stop().await;
        assert_eq!(Source::new(Queue, name.clone()).messages(&inspector).await, [], "{name}");
    }))
    .await;
}

#[tokio::test]
async fn workers_extend_retry_and_return_what_they_have_not_started() {
    let cluster = Cluster::steady().await;
    let (inspector, drivers) = (Inspector::new(&cluster).await, drivers::connect(&cluster).await);
    let all = drivers.iter().flat_map(|driver| [(driver, Queue), (driver, Stream)]);
    join_all(all.map(async |(driver, kind)| {
        failed_jobs_back_off_and_the_grace_period_ends(&inspector, driver, kind).await;
        long_jobs_keep_their_messages_and_finish_after_the_stop(&inspector, driver, kind).await;
    }))
    .await;
    for driver in &drivers {
        let request = json!({
            "name": "none", "consumer": CONSUMER, "concurrency": 1, "prefetch": 0, "retryDelayMs": 1, "graceMs": 0,
        });
        let (_, outcome, mut lines) = driver.begin("stream.work", request).await;
        let error = match outcome {
            Ok(_) => synod_harness::soon("the error", lines.recv()).await.unwrap()["error"].clone(),
            Err(error) => error,
        };
        assert_eq!(error["code"], "NOT_FOUND", "{}: {error}", driver.name);
    }
}
