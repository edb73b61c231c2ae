//! Records, lookups and traces of messages.

use std::future::{pending, ready};
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use futures::TryStreamExt as _;
use synod_harness::soon;

use super::cluster::{Cluster, Shape};
use crate::queue::{JobInfo, JobRecord, JobState};
use crate::stream::Listing;
use crate::worker::Job;
use crate::{Client, DeliveryFailure, ErrorCode, FailureCause};

const HOUR: Duration = Duration::from_secs(3_600);
const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

#[tokio::test]
async fn job_is_found_retried_and_canceled_in_every_state() {
    let client = Client::embedded().await.unwrap();
    let queue = client.default_group().await.unwrap().queue("jobs");
    assert_eq!((queue.job("a").await, queue.cancel("a").await), (Ok(None), Ok(None)));
    for state in JobState::ALL.into_iter().rev() {
        queue.push(["v"]).id(state.to_string()).header("k", "h").await.unwrap();
    }
    let taken = queue.receive().max(4).visibility(HOUR).await.unwrap();
    assert_eq!(taken[0].record().headers, [("k".to_owned(), "h".to_owned())]);
    assert!(taken[0].terminate_with("bad").await.unwrap());
    assert!(taken[1].reject_with(Some(HOUR), &"€".repeat(400)).await.unwrap());
    assert!(taken[3].postpone(HOUR).await.unwrap());

    let all = queue.summary().await.unwrap();
    assert_eq!([all.ready, all.delayed, all.running, all.retrying, all.dead], [1; 5]);
    assert!(all.oldest_ready_age.is_some());
    assert_eq!(queue.counts().await.unwrap().delayed, 2);
    assert_eq!(queue.job("retrying").await.unwrap().unwrap().record.last_error, Some("€".repeat(341)));
    for state in JobState::ALL {
        let id = state.to_string();
        let listed: Vec<JobInfo> = queue.jobs(state).try_collect().await.unwrap();
        let found = queue.job(&id).await.unwrap().unwrap();
        assert_eq!((listed.len(), &listed[0].record, found.state), (1, &found.record, state));
        assert!(queue.push(["w"]).id(&id).enqueue().await.unwrap()[0].duplicate);
        assert_eq!(queue.retry(&id).await, Ok(Some(state)));
        let now = if state == JobState::Running { state } else { JobState::Ready };
        assert_eq!(queue.cancel(&id).await, Ok(Some(now)));
    }
}

#[tokio::test]
async fn push_assigns_ids_imports_records_and_rejects_an_unusable_id() {
    let client = Client::embedded().await.unwrap();
    let queue = client.default_group().await.unwrap().queue("jobs");
    for push in [queue.push(["a", "b"]).id("both"), queue.push(["a"]).id("")] {
        assert_eq!(push.await.unwrap_err().code(), ErrorCode::Invalid);
    }
    let assigned = queue.push(["a", "b"]).enqueue().await.unwrap();
    assert_eq!(queue.job(&assigned[1].id).await.unwrap().unwrap().value, "b");
    let record = JobRecord {
        id: "old".to_owned(),
        headers: vec![("k".to_owned(), "h".to_owned())],
        pushed: Some(SystemTime::UNIX_EPOCH + HOUR),
        deliveries: 3,
        excused: 1,
        last_error: Some("bad".to_owned()),
        last_failure: Some(DeliveryFailure::new(SystemTime::UNIX_EPOCH + 2 * HOUR, FailureCause::TimedOut)),
    };
    queue.push(["c"]).records([record.clone()]).dead().await.unwrap();
    let imported = queue.job("old").await.unwrap().unwrap();
    assert_eq!((imported.state, imported.record), (JobState::Dead, record));
}

#[tokio::test]
async fn stream_lists_its_newest_messages_first_and_since_a_time() {
    let client = Client::embedded().await.unwrap();
    let stream = client.default_group().await.unwrap().stream("s");
    for _ in 0..3 {
        stream.publish("a", "").await.unwrap();
    }
    let first = stream.get(1).await.unwrap().unwrap().time;
    for (since, expected) in [(first, vec![3_u64, 2, 1]), (first + HOUR, vec![])] {
        let listed = stream.list(Listing { newest_first: true, since: Some(since), ..Listing::default() });
        assert_eq!(listed.map_ok(|it| it.sequence).try_collect::<Vec<u64>>().await.unwrap(), expected);
    }
}

#[tokio::test]
async fn trace_context_reaches_the_worker_unless_the_message_has_its_own_or_no_room() {
    static PARENTS: Mutex<Vec<String>> = Mutex::new(Vec::new());
    let builder = Client::builder().trace_propagation(
        |_| Some(PARENT.to_owned()),
        |_, parent| PARENTS.lock().unwrap().push(parent.to_owned()),
    );
    let client = Client::embedded().client(builder).await.unwrap();
    let queue = client.default_group().await.unwrap().queue("jobs");
    (0..64).fold(queue.push(["full"]), |push, name: u32| push.header(name.to_string(), "")).await.unwrap();
    queue.push(["plain"]).await.unwrap();
    queue.push(["own"]).header("traceparent", "own").await.unwrap();
    let worker = queue.worker().until_empty();
    soon("the jobs", worker.run(pending::<()>(), |_| ready(Ok::<_, String>(())))).await.unwrap();
    assert_eq!(*PARENTS.lock().unwrap(), [PARENT, "own"]);
}

#[tokio::test]
async fn trace_context_passes_through_a_stream_unless_the_message_has_its_own_or_no_room() {
    static PARENTS: Mutex<Vec<String>> = Mutex::new(Vec::new());
    let builder = Client::builder().trace_propagation(
        |_| Some(PARENT.to_owned()),
        |_, parent| PARENTS.lock().unwrap().push(parent.to_owned()),
    );
    let client = Client::embedded().client(builder).await.unwrap();
    let stream = client.default_group().await.unwrap().stream("events");
    stream.publish("full", "").header("a", "b".repeat(65_535)).await.unwrap();
    stream.publish("plain", "").await.unwrap();
    stream.publish("own", "").header("traceparent", "own").await.unwrap();
    let worker = stream.consumer("c").await.unwrap().worker().until_empty();
    soon("the jobs", worker.run(pending::<()>(), |_| ready(Ok::<_, String>(())))).await.unwrap();
    assert_eq!(*PARENTS.lock().unwrap(), [PARENT, "own"]);
}

#[tokio::test]
async fn earlier_feature_level_rejects_ids_and_runs_workers() {
    let cluster = Cluster::at_first_level(Shape { nodes: 1, ..Shape::default() }).await;
    let builder = cluster.builder().trace_propagation(|_| Some(PARENT.to_owned()), |_, _| {});
    let queue = builder.build().await.unwrap().default_group().await.unwrap().queue("jobs");
    queue.push(["a"]).await.unwrap();
    assert_eq!(queue.push(["b"]).id("b").await.unwrap_err().code(), ErrorCode::NotSupported);
    let seen = Mutex::new(Vec::new());
    let work = |job: Job| {
        seen.lock().unwrap().push(job.deliveries);
        match job.deliveries {
            1 => job.later(Duration::ZERO),
            2 => job.never(),
            _ => {}
        }
        ready(if job.deliveries < 4 { Err("bad") } else { Ok(()) })
    };
    let worker = queue.receive().visibility(HOUR).worker().retry_delay(Duration::ZERO).until_empty();
    soon("the job", worker.run(pending::<()>(), work)).await.unwrap();
    assert_eq!(seen.into_inner().unwrap(), [1, 2, 3, 4]);
}
