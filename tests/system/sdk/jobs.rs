//! A worker survives functions that fail, exit, hang or finish late, and only failures use up a delivery.

use std::ops::Range;

use futures::future::join_all;
use serde_json::{Value, json};
use synod_harness::{check, eventually};
use synod_proto::primitive::v1::MessageState::{Dead, Delayed, Ready, Retrying};
use synod_types::PrimitiveKind::{self, Lock, Queue, Stream};

use super::cluster::Cluster;
use super::drivers::{self, Driver, Running, with};
use super::inspector::{Inspector, LONG_MS};
use super::source::Source;
use super::workers::started;

/// A delay that no test outlasts. With its jitter, it is below the default maximum.
const DELAY_MS: u64 = 200_000;

/// That delay with its jitter. The times of a listing are exact within about a second.
const JITTERED_MS: Range<u64> = DELAY_MS - 2_000..DELAY_MS * 5 / 4 + 2_000;

/// Functions that end at their cancellation, that ignore it, and that wait for a lock. Each has a cleanup time, which only the second
/// one needs to end.
pub(crate) const MODES: [(&str, u64); 3] = [("", LONG_MS), ("deaf", 1_000), ("lock", LONG_MS)];

/// Ends the function that runs for a value.
pub(crate) async fn end(worker: &Running<'_>, value: u64, answer: Value) {
    worker.driver.ok("job.finish", with(answer, &json!({"of": worker.id, "value": value.to_string()}))).await;
}

/// Runs one job for each answer, bare and wrapped, in a worker with a single slot.
async fn answer_each(inspector: &Inspector, driver: &Driver, source: &Source, answers: &[&str]) {
    source.fill(inspector, 2 * answers.len() as u64).await;
    let mut worker = source.work(driver, json!({"retryDelayMs": DELAY_MS, "worker": "pod-0"})).await;
    for (value, (how, wrap)) in (0_u64..).zip(answers.iter().flat_map(|how| [(how, false), (how, true)])) {
        assert_eq!(started(&mut worker).await, (json!(value.to_string()), 1), "{}", source.name);
        end(&worker, value, json!({"how": how, "wrap": wrap, "text": "out of paper", "delayMs": DELAY_MS}))
            .await;
    }
    worker.stop().await;
}

async fn failures_are_recorded_and_retried_with_jitter(
    inspector: &Inspector,
    driver: &Driver,
    kind: PrimitiveKind,
) {
    let source = Source { max_deliveries: 2, ..Source::of(driver, kind, "failures") };
    answer_each(inspector, driver, &source, &["exit", "panic", "error"]).await;
    let (name, messages) = (&source.name, source.messages(inspector).await);
    assert_eq!(source.states(inspector).await, [(Retrying, 1, 0); 6], "{name}");
    for it in &messages {
        // An exit has no text.
        assert!(
            !it.error.is_empty() && (it.value < 2 || it.error.contains("out of paper")),
            "{name}: {it:?}"
        );
        assert!(it.worker == "pod-0" && JITTERED_MS.contains(&it.delay_ms), "{name}: {it:?}");
    }
    assert!(
        messages.iter().any(|it| it.delay_ms.abs_diff(messages[0].delay_ms) > 1_000),
        "{name}: {messages:?}"
    );
}

async fn later_uses_no_delivery_and_never_uses_all(
    inspector: &Inspector,
    driver: &Driver,
    kind: PrimitiveKind,
) {
    let later = Source::of(driver, kind, "later");
    answer_each(inspector, driver, &later, &["later"]).await;
    assert_eq!(later.states(inspector).await, [(Delayed, 1, 1); 2], "{}", later.name);
    for it in later.messages(inspector).await {
        assert!(it.error.is_empty() && it.delay_ms.abs_diff(DELAY_MS) < 2_000, "{}: {it:?}", later.name);
    }
    let never = Source { max_deliveries: 0, ..Source::of(driver, kind, "never") };
    answer_each(inspector, driver, &never, &["never"]).await;
    assert_eq!(never.states(inspector).await, [(Dead, 1, 0); 2], "{}", never.name);
    for it in never.messages(inspector).await {
        assert!(it.error.contains("out of paper"), "{}: {it:?}", never.name);
    }
}

async fn stops_use_no_delivery(inspector: &Inspector, driver: &Driver, kind: PrimitiveKind) {
    let source = Source::of(driver, kind, "stops");
    let lock = format!("{}-lock", source.name);
    source.fill(inspector, 1).await;
    inspector.acquire(Lock, &lock).await;
    for (stops, (mode, cleanup_ms)) in (1..).zip(MODES) {
        let options = json!({"mode": mode, "lock": lock, "graceMs": 0, "cleanupMs": cleanup_ms});
        let mut worker = source.work(driver, options).await;
        worker.next("started").await;
        inspector.until(Lock, &lock, |usage| usage.waiting == u64::from(mode == "lock")).await;
        worker.cancel().await;
        worker.next("aborted").await;
        worker.next("ended").await;
        assert_eq!(source.states(inspector).await, [(Ready, stops, stops)], "{} {mode}", source.name);
        inspector.until(Lock, &lock, |usage| usage.waiting == 0).await;
    }
}

async fn only_an_acknowledgment_counts_after_the_cancellation(
    inspector: &Inspector,
    driver: &Driver,
    kind: PrimitiveKind,
) {
    let source = Source::of(driver, kind, "late");
    source.fill(inspector, 1).await;
    for (stops, how) in (1..).zip(["ok", "error", "never", "ack"]) {
        let mut worker = source.work(driver, json!({"mode": "deaf", "graceMs": 0})).await;
        worker.next("started").await;
        worker.cancel().await;
        worker.next("aborted").await;
        end(&worker, 0, json!({"how": how})).await;
        worker.next("ended").await;
        let expected = Vec::from_iter((how != "ack").then_some((Ready, stops, stops)));
        assert_eq!(source.states(inspector).await, expected, "{} {how}", source.name);
    }
}

async fn time_limit_fails_a_job_and_frees_its_slot(
    inspector: &Inspector,
    driver: &Driver,
    kind: PrimitiveKind,
) {
    for (mode, cleanup_ms) in MODES {
        let source = Source { max_deliveries: 2, ..Source::of(driver, kind, &format!("{mode}limit")) };
        let (name, lock) = (&source.name, format!("{}-lock", source.name));
        source.fill(inspector, 1).await;
        inspector.acquire(Lock, &lock).await;
        let options = json!({"mode": mode, "lock": lock, "timeLimitMs": 200, "cleanupMs": cleanup_ms, "retryDelayMs": 1});
        let mut worker = source.work(driver, options).await;
        // Only Rust can end a deaf function. Elsewhere, it still runs, so the second delivery fails without a call.
        let calls = if mode == "deaf" && driver.name != "rust" { 1 } else { 2 };
        for delivery in 1..=calls {
            assert_eq!(started(&mut worker).await.1, delivery, "{name}");
            worker.next("aborted").await;
        }
        let is_dead = async || check(source.states(inspector).await, |states| *states == [(Dead, 2, 0)]);
        eventually(&format!("{name} has a dead letter"), is_dead).await;
        worker.stop().await;
        let messages = source.messages(inspector).await;
        assert!(messages[0].error.contains("time limit"), "{name}: {messages:?}");
        inspector.until(Lock, &lock, |usage| usage.waiting == 0).await;
    }
}

/// The delay is the worker's for a queue, and the consumer's for a stream.
async fn excused_delivery_does_not_advance_the_backoff(
    inspector: &Inspector,
    driver: &Driver,
    kind: PrimitiveKind,
) {
    let source = Source {
        max_deliveries: 5,
        backoff_ms: vec![DELAY_MS, LONG_MS],
        ..Source::of(driver, kind, "backoff")
    };
    source.fill(inspector, 1).await;
    let options = if kind == Queue { json!({"retryDelayMs": DELAY_MS}) } else { json!({}) };
    let mut worker = source.work(driver, options).await;
    for how in ["later", "error"] {
        worker.next("started").await;
        end(&worker, 0, json!({"how": how, "delayMs": 1})).await;
    }
    worker.stop().await;
    assert_eq!(source.states(inspector).await, [(Retrying, 2, 1)], "{}", source.name);
    let messages = source.messages(inspector).await;
    assert!(JITTERED_MS.contains(&messages[0].delay_ms), "{}: {messages:?}", source.name);
}

#[tokio::test]
async fn workers_survive_their_functions_and_count_only_failures() {
    let cluster = Cluster::steady().await;
    let (inspector, drivers) = (Inspector::new(&cluster).await, drivers::connect(&cluster).await);
    let all = drivers.iter().flat_map(|driver| [(driver, Queue), (driver, Stream)]);
    join_all(all.map(async |(driver, kind)| {
        let answers = async {
            failures_are_recorded_and_retried_with_jitter(&inspector, driver, kind).await;
            later_uses_no_delivery_and_never_uses_all(&inspector, driver, kind).await;
            excused_delivery_does_not_advance_the_backoff(&inspector, driver, kind).await;
            stops_use_no_delivery(&inspector, driver, kind).await;
            only_an_acknowledgment_counts_after_the_cancellation(&inspector, driver, kind).await;
        };
        tokio::join!(answers, time_limit_fails_a_job_and_frees_its_slot(&inspector, driver, kind));
    }))
    .await;
}
