//! Which ends of a job use up a delivery.

use std::future::pending;
use std::time::Duration;

use futures::TryStreamExt as _;
use futures::future::join;
use synod_harness::{eventually, soon};
use tokio::sync::{Notify, mpsc, oneshot};

use super::cluster::{Cluster, LEASE, Shape};
use super::is_idle;
use super::proxy::Proxy;
use crate::queue::JobState;
use crate::stream::{ConsumerOptions, PendingMessage};
use crate::worker::{Job, Worker};
use crate::{Client, ErrorCode};

const HOUR: Duration = Duration::from_secs(3_600);

/// A timeout that a test provokes.
const SHORT: Duration = Duration::from_millis(200);

async fn behind_proxy() -> Cluster {
    Cluster::new(Shape { nodes: 1, proxies: true, ..Shape::default() }).await
}

async fn hang(started: &Notify) -> Result<(), String> {
    started.notify_one();
    pending().await
}

#[tokio::test]
async fn job_with_one_delivery_survives_a_stop_a_drop_and_a_close() {
    let client = Client::embedded().await.unwrap();
    let (other, started) = (client.another(), Notify::new());
    let queue = client.default_group().await.unwrap().queue("jobs");
    queue.push(["a"]).await.unwrap();
    let receive = other.default_group().await.unwrap().queue("jobs").receive();
    let worker = receive.visibility(HOUR).max_deliveries(1).worker().grace(Duration::ZERO);

    soon("the stop", worker.run(started.notified(), |_| hang(&started))).await.unwrap();
    assert_eq!(queue.status().await.unwrap().ready, 1);

    tokio::select! {
        ended = worker.run(pending::<()>(), |_| hang(&started)) => panic!("{ended:?}"),
        () = soon("the second delivery", started.notified()) => {}
    }

    let close = async {
        started.notified().await;
        other.close().await;
    };
    let (ended, ()) = soon("the close", join(worker.run(pending::<()>(), |_| hang(&started)), close)).await;
    assert_eq!(ended.unwrap_err().code(), ErrorCode::Cancelled);
    assert_eq!(queue.receive().max_deliveries(1).await.unwrap()[0].deliveries, 4);
}

#[tokio::test]
async fn worker_continues_after_a_panic() {
    let client = Client::embedded().await.unwrap();
    let queue = client.default_group().await.unwrap().queue("jobs");
    queue.push(["before the future", "in the future", "good"]).await.unwrap();
    let work = |job: Job| {
        assert_ne!(job.value, "before the future");
        async move {
            assert_ne!(job.value, "in the future");
            Ok::<_, String>(())
        }
    };
    let worker = queue.receive().max_deliveries(1).worker().until_empty();
    soon("the queue is empty", worker.run(pending::<()>(), work)).await.unwrap();
    assert_eq!(queue.status().await.unwrap().dead, 2);
}

#[tokio::test]
async fn job_of_a_cut_off_worker_is_canceled_without_a_response() {
    let cluster = behind_proxy().await;
    let queue = cluster.group().await.queue("jobs");
    queue.push(["a"]).await.unwrap();
    let (started, mut jobs) = mpsc::unbounded_channel();
    let work = |_| {
        let (finish, finished) = oneshot::channel::<()>();
        started.send(finish).unwrap();
        finished
    };
    let cut_off = async {
        let mut finish = jobs.recv().await.unwrap();
        cluster.proxies().for_each(Proxy::pause);
        finish.closed().await;
        cluster.proxies().for_each(Proxy::resume);
    };
    soon("the job is dropped", queue.receive().visibility(LEASE).worker().run(cut_off, work)).await.unwrap();
    assert_eq!(queue.status().await.unwrap().ready, 1);
}

#[tokio::test]
async fn success_is_acknowledged_after_the_worker_is_dropped_in_an_outage() {
    let cluster = behind_proxy().await;
    let (queue, succeeded) = (cluster.group().await.queue("jobs"), Notify::new());
    queue.push(["a"]).await.unwrap();
    let work = |_| {
        cluster.proxies().for_each(Proxy::pause);
        succeeded.notify_one();
        std::future::ready(Ok::<_, String>(()))
    };
    let worker = queue.receive().visibility(HOUR).worker();
    tokio::select! {
        ended = worker.run(pending::<()>(), work) => panic!("{ended:?}"),
        () = soon("the job", succeeded.notified()) => {}
    }
    cluster.proxies().for_each(Proxy::cut);
    cluster.proxies().for_each(Proxy::resume);
    eventually("the queue is empty", async || is_idle(&queue).await).await;
}

#[tokio::test]
async fn receive_without_a_response_uses_no_delivery() {
    let cluster = behind_proxy().await;
    let queue = cluster.group().await.queue("jobs");
    queue.push(["a"]).await.unwrap();
    cluster.proxies().for_each(Proxy::pause);
    let error = queue.clone().request_timeout(SHORT).receive().visibility(HOUR).await.unwrap_err();
    assert_eq!(error.code(), ErrorCode::Timeout);
    cluster.proxies().for_each(Proxy::resume);
    // This write follows the receive.
    queue.push(["b"]).await.unwrap();
    eventually("the message is returned", async || queue.status().await.unwrap().ready == 2).await;
    assert_eq!(queue.jobs(JobState::Ready).try_next().await.unwrap().unwrap().record.deliveries, 0);
}

/// How jobs end. The worker stops when the last one starts.
const ENDS: [&str; 5] = ["later", "error", "hang", "never", "complete"];

async fn run_all_ends(worker: Worker) {
    let last = &Notify::new();
    let work = |job: Job| async move {
        match &job.value[..] {
            b"later" => job.later(HOUR),
            b"never" => job.never(),
            b"hang" => job.canceled().await,
            b"complete" => {
                last.notify_one();
                job.canceled().await;
                job.complete();
            }
            _ => {}
        }
        Err::<(), _>(format!("bad {}", job.record.id))
    };
    let worker = worker.name("w").time_limit(SHORT).cleanup_time(HOUR);
    soon("all jobs", worker.run(last.notified(), work)).await.unwrap();
}

#[tokio::test]
async fn queue_shows_how_each_job_has_ended() {
    let client = Client::embedded().await.unwrap();
    let queue = client.default_group().await.unwrap().queue("jobs");
    for end in ENDS {
        queue.push([end]).id(end).await.unwrap();
    }
    run_all_ends(queue.worker().retry_delay(HOUR)).await;
    for (id, expected) in [
        ("later", (JobState::Delayed, 1, None)),
        ("error", (JobState::Retrying, 0, Some("bad error"))),
        ("hang", (JobState::Retrying, 0, Some("time limit of 200ms exceeded"))),
        ("never", (JobState::Dead, 0, Some("bad never"))),
    ] {
        let job = queue.job(id).await.unwrap().unwrap();
        assert_eq!((job.state, job.record.excused, job.record.last_error.as_deref()), expected);
    }
    assert_eq!(queue.job("error").await.unwrap().unwrap().worker.as_deref(), Some("w"));
    assert_eq!(queue.job("complete").await, Ok(None));
}

#[tokio::test]
async fn consumer_shows_how_each_job_has_ended_and_applies_its_backoff() {
    let client = Client::embedded().await.unwrap();
    let stream = client.default_group().await.unwrap().stream("s");
    let options = ConsumerOptions { backoff: vec![HOUR], ..ConsumerOptions::default() };
    let consumer = stream.consumer("c").options(options).await.unwrap();
    for end in ENDS {
        stream.publish(end, end).await.unwrap();
    }
    run_all_ends(consumer.worker()).await;
    let mut left: Vec<PendingMessage> = consumer.pending().try_collect().await.unwrap();
    left.sort_by_key(|it| it.sequence);
    assert!(left.iter().all(|it| it.due_in > Some(HOUR / 2)), "{left:?}");
    let states: Vec<_> = left.iter().map(|it| (it.state, it.excused)).collect();
    assert_eq!(states, [(JobState::Delayed, 1), (JobState::Retrying, 0), (JobState::Retrying, 0)]);
    assert_eq!((left[1].last_error.as_deref(), left[1].worker.as_deref()), (Some("bad 2"), Some("w")));
    assert_eq!(consumer.failed().try_next().await.unwrap().unwrap().last_error.as_deref(), Some("bad 4"));
}

#[tokio::test]
async fn delivery_of_a_stream_is_excused_with_the_receipt_of_a_late_extension() {
    let cluster = behind_proxy().await;
    let stream = cluster.group().await.stream("s");
    let consumer = stream.consumer("c").acknowledgment_wait(LEASE).await.unwrap();
    stream.publish("a", "").await.unwrap();
    let (cluster, canceled) = (&cluster, &Notify::new());
    let work = |job: Job| async move {
        cluster.proxies().for_each(Proxy::pause);
        job.canceled().await;
        canceled.notify_one();
        Ok::<_, String>(())
    };
    let stop = async {
        canceled.notified().await;
        cluster.proxies().for_each(Proxy::resume);
    };
    soon("the stop", consumer.worker().cleanup_time(HOUR).run(stop, work)).await.unwrap();
    let left = consumer.pending().try_next().await.unwrap().unwrap();
    assert_eq!((left.deliveries, left.excused), (1, 1));
}
