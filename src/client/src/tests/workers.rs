//! Which ends of a job use up a delivery.

use std::future::pending;
use std::time::Duration;

use futures::TryStreamExt as _;
use futures::future::join;
use synod_harness::{eventually, soon};
use tokio::sync::{Notify, mpsc, oneshot};

use super::cluster::{Cluster, LEASE, Shape};
use super::proxy::Proxy;
use crate::worker::Job;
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
    assert_eq!(queue.counts().await.unwrap().ready, 1);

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
    assert_eq!(queue.counts().await.unwrap().dead, 2);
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
    assert_eq!(queue.counts().await.unwrap().ready, 1);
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
    eventually("the queue is empty", async || {
        queue.counts().await.unwrap() == crate::queue::Counts::default()
    })
    .await;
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
    eventually("the message is returned", async || queue.counts().await.unwrap().ready == 2).await;
    assert_eq!(queue.messages().try_next().await.unwrap().unwrap().deliveries, 0);
}
