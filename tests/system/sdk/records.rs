//! A job keeps its record from the producer in one language to the worker in another.

use futures::future::join_all;
use serde_json::{Value, json};
use synod_harness::{check, eventually};
use synod_types::PrimitiveKind::Queue;

use super::cluster::Cluster;
use super::drivers::{self, Driver, with};
use super::inspector::{Inspector, LONG_MS};
use super::jobs::end;
use super::source::Source;
use super::workers::{TIMEOUT, started};

const ID: &str = "=order/17 <é>";

async fn until(driver: &Driver, job: &Value, state: &str) -> Value {
    let has_state = async || check(driver.ok("queue.job", job.clone()).await, |it| it["state"] == state);
    eventually(&format!("{job} is {state}"), has_state).await
}

async fn record_follows_the_job_through_all_states(inspector: &Inspector, producer: &Driver, other: &Driver) {
    let source = Source { max_deliveries: 2, ..Source::of(producer, Queue, "record") };
    source.create(inspector).await;
    let (job, headers) =
        (json!({"name": source.name, "messageId": ID}), json!({"Tenant": "a\n€", "empty": ""}));
    let push = with(json!({"value": "0", "headers": headers, "delayMs": LONG_MS}), &job);
    for (driver, duplicate) in [(producer, false), (other, true)] {
        let enqueued = driver.ok("queue.enqueue", push.clone()).await;
        assert_eq!(enqueued, json!({"messageId": ID, "duplicate": duplicate}), "{job}");
    }
    let expected = json!({
        "state": "delayed", "value": "0", "headers": headers, "deliveries": 0, "excused": 0, "lastError": "", "worker": "",
    });
    assert_eq!(other.ok("queue.job", job.clone()).await, expected, "{job}");
    assert_eq!(producer.ok("queue.retry", job.clone()).await["previous"], "delayed", "{job}");
    until(producer, &job, "ready").await;

    let mut worker = source.work(other, json!({"worker": "pod-0", "retryDelayMs": 200_000})).await;
    // With one of these, the limit of an error is inside a character.
    for (state, start) in [("retrying", "a"), ("dead", "bb")] {
        let line = worker.next("started").await;
        assert!(line["messageId"] == ID && line["headers"] == headers, "{job}: {line}");
        assert_eq!(until(producer, &job, "running").await["worker"], "pod-0", "{job}");
        end(&worker, 0, json!({"how": "error", "text": format!("{start}{}", "€".repeat(1_000))})).await;
        let found = until(producer, &job, state).await;
        let error = found["lastError"].as_str().unwrap();
        assert!(
            error.len() <= 1_024 && error.contains(&format!("{start}€")) && error.ends_with('€'),
            "{job}: {error}"
        );
        assert_eq!(producer.ok("queue.retry", job.clone()).await["previous"], state, "{job}");
    }
    assert_eq!(started(&mut worker).await.1, 1, "{job}");
    end(&worker, 0, json!({"how": "ok"})).await;
    worker.stop().await;
    assert_eq!(producer.ok("queue.enqueue", push).await["duplicate"], true, "{job}");
    for op in ["queue.job", "queue.retry", "queue.cancel"] {
        assert_eq!(producer.ok(op, job.clone()).await, json!({}), "{op} {job}");
    }
}

async fn assigned_id_cancels_a_running_job(inspector: &Inspector, producer: &Driver, other: &Driver) {
    let source = Source { timeout_ms: TIMEOUT.as_millis() as u64, ..Source::of(producer, Queue, "cancel") };
    source.create(inspector).await;
    let enqueued = producer.ok("queue.enqueue", json!({"name": source.name, "value": "0"})).await;
    let job = json!({"name": source.name, "messageId": enqueued["messageId"]});
    let mut worker = source.work(other, json!({})).await;
    assert_eq!(worker.next("started").await["messageId"], job["messageId"], "{job}");
    assert_ne!(until(producer, &job, "running").await["worker"], "", "{job}");
    assert_eq!(producer.ok("queue.cancel", job.clone()).await["previous"], "running", "{job}");
    worker.next("aborted").await;
    worker.stop().await;
    assert_eq!(source.messages(inspector).await, [], "{job}");
}

async fn invalid_records_store_nothing(inspector: &Inspector, driver: &Driver) {
    let source = Source::of(driver, Queue, "invalid");
    source.create(inspector).await;
    for fields in [
        json!({"messageId": "é".repeat(128)}),
        json!({"messageId": "a\nb"}),
        json!({"headers": {"": "a"}}),
        json!({"headers": {"a": "b".repeat(8_193)}}),
    ] {
        let outcome =
            driver.call("queue.enqueue", with(json!({"name": source.name, "value": "0"}), &fields)).await;
        let is_rejected =
            outcome.as_ref().is_err_and(|it| it["code"] == "INVALID" && it["mayHaveHappened"] == false);
        assert!(is_rejected, "{}: {fields}: {outcome:?}", driver.name);
    }
    assert_eq!(source.messages(inspector).await, [], "{}", driver.name);
}

#[tokio::test]
async fn jobs_are_found_retried_and_canceled_by_their_ids() {
    let cluster = Cluster::steady().await;
    let (inspector, drivers) = (Inspector::new(&cluster).await, drivers::connect(&cluster).await);
    join_all(drivers.iter().zip(drivers.iter().cycle().skip(1)).map(async |(producer, other)| {
        tokio::join!(
            record_follows_the_job_through_all_states(&inspector, producer, other),
            assigned_id_cancels_a_running_job(&inspector, producer, other),
            invalid_records_store_nothing(&inspector, producer),
        );
    }))
    .await;
}
