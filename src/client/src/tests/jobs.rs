//! Records, lookups and traces of messages.

use std::future::{pending, ready};
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use futures::TryStreamExt as _;
use synod_harness::soon;

use super::cluster::{Cluster, Shape};
use super::is_idle;
use crate::queue::{JobInfo, JobRecord, JobState, Options, dead_letter_job_id};
use crate::stream::Listing;
use crate::worker::Job;
use crate::{Client, DeliveryFailure, ErrorCode, FailureCause, PrimitiveOptions};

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
    assert!(taken[0].terminate("bad").await.unwrap());
    assert!(taken[1].reject(Some(HOUR), &"€".repeat(400)).await.unwrap());
    assert!(taken[3].postpone(HOUR).await.unwrap());

    let all = queue.status().await.unwrap();
    assert_eq!([all.ready, all.delayed, all.running, all.retrying, all.dead], [1; 5]);
    assert!(all.oldest_ready_age.is_some());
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
async fn dead_letter_is_found_retried_and_canceled_by_its_number() {
    let client = Client::embedded().await.unwrap();
    let queue = client.default_group().await.unwrap().queue("jobs");
    queue.push(["a", "b"]).dead().await.unwrap();
    let dead: Vec<JobInfo> = queue.jobs(JobState::Dead).try_collect().await.unwrap();
    let first = dead_letter_job_id(dead[0].dead_letter_id.unwrap());
    let second = dead_letter_job_id(dead[1].dead_letter_id.unwrap());
    assert_eq!(queue.job(&second).await.unwrap().unwrap().value, "b");

    assert_eq!(queue.retry(&first).await, Ok(Some(JobState::Dead)));
    assert_eq!(queue.cancel(&first).await, Ok(None), "the number names only a dead job");
    assert_eq!(queue.job(&first).await, Ok(None));

    queue.push(["chosen"]).id(&second).await.unwrap();
    assert_eq!(queue.cancel(&second).await, Ok(Some(JobState::Ready)), "a chosen ID comes first");
    assert_eq!(queue.cancel(&second).await, Ok(Some(JobState::Dead)));
    assert_eq!(queue.pop(5).await.unwrap(), ["a"]);
    assert!(is_idle(&queue).await);
}

#[tokio::test]
async fn configure_keeps_a_rate_that_it_does_not_name_and_removes_one_of_zero() {
    let client = Client::embedded().await.unwrap();
    let queue = client.default_group().await.unwrap().queue("jobs");
    for (max_rate, expected) in [(Some(5), 5), (None, 5), (Some(0), 0)] {
        queue.configure(Options { max_rate, max_deliveries: 3, ..Options::default() }).await.unwrap();
        let stored = queue.stored_options().await.unwrap().unwrap().of_type;
        let Some(PrimitiveOptions::Queue(stored)) = stored else { panic!("{stored:?}") };
        assert_eq!((stored.max_rate.unwrap_or(0), stored.max_deliveries), (expected, 3), "{max_rate:?}");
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
async fn oldest_feature_level_has_ids_and_the_answers_of_workers() {
    let cluster = Cluster::at_oldest_level(Shape { nodes: 1, ..Shape::default() }).await;
    let builder = cluster.builder().trace_propagation(|_| Some(PARENT.to_owned()), |_, _| {});
    let queue = builder.build().await.unwrap().default_group().await.unwrap().queue("jobs");
    queue.push(["a"]).id("a").await.unwrap();
    let work = |job: Job| {
        match job.deliveries {
            1 => job.later(Duration::ZERO),
            3 => job.never(),
            _ => {}
        }
        ready(Err::<(), _>("bad"))
    };
    let worker = queue.receive().visibility(HOUR).worker().retry_delay(Duration::ZERO).until_empty();
    soon("the job", worker.run(pending::<()>(), work)).await.unwrap();
    let JobInfo { state, record, .. } = queue.job("a").await.unwrap().unwrap();
    assert_eq!((state, record.deliveries, record.excused), (JobState::Dead, 3, 1));
    assert_eq!(record.last_error.as_deref(), Some("bad"));
}
