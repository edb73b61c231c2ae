//! The recipes of `docs/jobs.md` keep their promises.

#[path = "../../../src/client/examples/recipes.rs"]
#[expect(dead_code, reason = "the example has a main function of its own")]
mod example;

use std::cell::RefCell;
use std::future::pending;
use std::time::Duration;

use synod_client::Group;
use synod_client::worker::Job;
use synod_harness::{DEADLINE, soon};
use synod_tests::running::Dev;

/// Each leader starts just after the job of the current period has left the queue.
async fn recurring_job_runs_once_in_a_period_with_two_leaders(group: &Group) {
    let (payments, mut periods) = (group.queue("payments"), Vec::<u64>::new());
    for (leader, jobs) in [("pod-0", 1), ("pod-1", 1), ("pod-0", 2)] {
        let work = async {
            for _ in 0..jobs {
                let value = payments.pop_wait(DEADLINE).await.unwrap().unwrap();
                periods.push(std::str::from_utf8(&value).unwrap().parse().unwrap());
            }
        };
        tokio::select! {
            ended = example::schedule(group, leader, Duration::from_secs(2)) => panic!("{ended:?}"),
            () = work => {}
        }
    }
    assert!(periods.is_sorted_by(|earlier, later| earlier < later), "{periods:?}");
}

/// Each job runs twice at once, fails after its work, and runs twice again.
async fn idempotent_handler_counts_each_job_once(group: &Group) {
    let (deposits, account) = (group.queue("deposits"), &group.map("account"));
    deposits.push(["equal"; 4]).await.unwrap();
    let work = |job: Job| async move {
        tokio::try_join!(example::deposit(account, &job, 5), example::deposit(account, &job, 5))?;
        if job.deliveries == 1 { Err(example::Failure::from("after the work")) } else { Ok(()) }
    };
    let worker = deposits.worker().concurrency(2).retry_delay(Duration::from_millis(1)).until_empty();
    soon("all deposits succeed", worker.run(pending::<()>(), work)).await.unwrap();
    assert_eq!(account.get("balance").await.unwrap().unwrap().value, "20");
}

async fn rate_limit_spans_workers_and_uses_no_delivery(group: &Group) {
    const PERIOD: Duration = Duration::from_secs(1);
    let (calls, counts) = (group.queue("calls"), &example::counts_for(group, PERIOD).await.unwrap());
    calls.push(["call"; 7]).await.unwrap();
    let (first, periods) = (example::current(PERIOD).0, &RefCell::new(Vec::<u128>::new()));
    let work = |job: Job| async move {
        if example::admit(counts, &job, 2, PERIOD).await? {
            periods.borrow_mut().push(example::current(PERIOD).0 - first);
        }
        Ok::<_, synod_client::Error>(())
    };
    let worker = calls.receive().max_deliveries(1).worker().concurrency(4).until_empty();
    let both =
        futures::future::try_join(worker.run(pending::<()>(), work), worker.run(pending::<()>(), work));
    soon("all calls succeed", both).await.unwrap();
    let (periods, earliest) = (periods.take(), [0, 0, 1, 1, 2, 2, 3]);
    assert!(
        periods.len() == 7 && periods.iter().zip(earliest).all(|(it, earliest)| *it >= earliest),
        "{periods:?}"
    );
}

#[tokio::test]
async fn recipes_for_queues_keep_their_promises() {
    let dir = tempfile::tempdir().unwrap();
    let dev = Dev::with_group(dir.path(), "sample", "partitions: 2, replicas: 1", &[]).await;
    let client = dev.client().await;
    let group = client.default_group().await.unwrap();
    tokio::join!(
        recurring_job_runs_once_in_a_period_with_two_leaders(&group),
        idempotent_handler_counts_each_job_once(&group),
        rate_limit_spans_workers_and_uses_no_delivery(&group),
    );
    let output = dev.stop().await;
    assert!(output.status.success(), "{output:?}");
}
