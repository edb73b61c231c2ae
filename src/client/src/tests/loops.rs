//! The leader loop, the worker and the prefetch of a consumer. The conformance suite tests them under faults.

#[path = "../../examples/loops.rs"]
#[expect(dead_code, reason = "the example has a main function of its own")]
mod example;

use std::future::pending;

use futures::{FutureExt as _, TryStreamExt as _};
use synod_harness::{eventually, soon};
use tokio::sync::{mpsc, oneshot};

use super::cluster::LEASE;
use crate::{Client, ErrorCode};

#[tokio::test]
async fn example_works_off_the_jobs_of_its_leader() {
    let client = Client::embedded().await.unwrap();
    let (group, (stop, stopped)) = (client.default_group().await.unwrap(), oneshot::channel::<()>());
    let (of_leader, of_worker) = (group.clone(), group.clone());
    let leader = tokio::spawn(async move { example::lead(&of_leader, "a").await });
    let worker = tokio::spawn(async move { example::work(&of_worker, stopped).await });
    eventually("a job is done", async || group.map("done").len().await.unwrap() == 1).await;
    drop(stop);
    leader.abort();
    soon("the worker ends", worker).await.unwrap().unwrap();
    let election = group.election("scheduler");
    eventually("the leader has resigned", async || election.get().await.unwrap().leader.is_none()).await;
}

#[tokio::test]
async fn leader_loop_drops_its_work_at_an_eviction_and_returns_the_output_of_a_later_term() {
    let client = Client::embedded().await.unwrap();
    let group = client.default_group().await.unwrap();
    let election = group.election("e");
    let (started, mut terms) = mpsc::unbounded_channel();
    let work = |term| {
        let (finish, finished) = oneshot::channel::<crate::Result<&str>>();
        started.send((term, finish)).unwrap();
        async { finished.await.unwrap() }
    };
    let administer = async {
        let (first, mut finish) = terms.recv().await.unwrap();
        election.evict("a").await.unwrap();
        finish.closed().await;
        let (second, finish) = terms.recv().await.unwrap();
        let fenced = |term| group.value("v").if_term(&election, term);
        fenced(second).set("new").await.unwrap();
        let outdated = fenced(first).set("old").await.unwrap_err();
        assert_eq!(outdated.code(), ErrorCode::NotHeld);
        finish.send(Err(outdated)).unwrap();
        let (third, finish) = terms.recv().await.unwrap();
        assert!(third > second);
        finish.send(Ok("done")).unwrap();
    };
    let (output, ()) =
        soon("three terms", futures::future::join(election.run_while_leader("a", work), administer)).await;
    assert_eq!((output.unwrap(), election.get().await.unwrap().leader), ("done", None));
}

#[tokio::test]
async fn example_sends_one_invoice_for_an_order() {
    let client = Client::embedded().await.unwrap();
    let group = client.default_group().await.unwrap();
    for _ in 0..2 {
        assert_eq!(example::invoice(&group).await, Ok(Some(crate::queue::JobState::Ready)));
    }
    assert_eq!(group.queue("jobs").status().await.unwrap().ready, 1);
}

#[tokio::test]
async fn leader_loop_campaigns_again_at_its_time_limit_and_resigns_before_a_panic() {
    let client = Client::embedded().await.unwrap();
    let (election, mut terms) = (client.default_group().await.unwrap().election("e"), Vec::new());
    let work = |term: crate::Fence| {
        terms.push(term);
        assert!(terms.len() < 2, "the second call panics");
        pending::<crate::Result<()>>()
    };
    let lead = election.run_while_leader_for("a", std::time::Duration::from_millis(50), work);
    assert!(soon("the panic", std::panic::AssertUnwindSafe(lead).catch_unwind()).await.is_err());
    assert!(terms[0] < terms[1]);
    assert_eq!(election.get().await.unwrap().leader, None);
}

#[tokio::test]
async fn worker_rejects_invalid_options_and_drops_the_job_of_a_lost_message() {
    let client = Client::embedded().await.unwrap();
    let queue = client.default_group().await.unwrap().queue("jobs");
    for (worker, named) in [
        (queue.worker().concurrency(0), "concurrency is 0: use 1 to 1000"),
        (queue.worker().prefetch(1_001), "prefetch"),
        (queue.worker().time_limit(std::time::Duration::ZERO), "time_limit"),
        (queue.worker().name("n".repeat(129)), "129 bytes"),
        (queue.receive().visibility(std::time::Duration::ZERO).worker(), "visibility"),
    ] {
        let error = worker.run(pending::<()>(), async |_| Ok::<_, &str>(())).await.unwrap_err();
        assert!(error.code() == ErrorCode::Invalid && error.message().contains(named), "{error}");
    }
    queue.push(["a"]).await.unwrap();
    let (started, mut jobs) = mpsc::unbounded_channel();
    let work = |_| {
        let (finish, finished) = oneshot::channel::<()>();
        started.send(finish).unwrap();
        finished
    };
    let remove = async {
        let mut finish = jobs.recv().await.unwrap();
        queue.clear().await.unwrap();
        finish.closed().await;
    };
    soon("the job is dropped", queue.receive().visibility(LEASE).worker().run(remove, work)).await.unwrap();
}

#[tokio::test]
async fn job_that_returns_ok_after_its_cancellation_is_not_acknowledged() {
    let client = Client::embedded().await.unwrap();
    let (queue, started) = (client.default_group().await.unwrap().queue("jobs"), tokio::sync::Notify::new());
    queue.push(["a"]).await.unwrap();
    let work = async |job: crate::worker::Job| {
        started.notify_one();
        job.canceled().await;
        Ok::<_, &str>(())
    };
    queue.worker().grace(std::time::Duration::ZERO).run(started.notified(), work).await.unwrap();
    eventually("the message is returned", async || queue.status().await.unwrap().ready == 1).await;
}

#[tokio::test]
async fn prefetched_messages_outlast_their_wait_and_return_uncounted() {
    let client = Client::embedded().await.unwrap();
    let stream = client.default_group().await.unwrap().stream("s");
    let consumer = stream.consumer("c").acknowledgment_wait(LEASE).await.unwrap();
    for _ in 0..3 {
        stream.publish("a", "").await.unwrap();
    }
    let mut messages = consumer.messages();
    messages.try_next().await.unwrap().unwrap().acknowledge().await.unwrap();
    assert!(consumer.fetch().wait(LEASE + LEASE / 2).await.unwrap().is_empty());
    assert!(messages.try_next().await.unwrap().unwrap().acknowledge().await.unwrap());
    drop(messages);
    let last = consumer.fetch().wait(synod_harness::DEADLINE).await.unwrap().remove(0);
    assert_eq!((last.message.sequence, last.deliveries), (3, 1));
}
