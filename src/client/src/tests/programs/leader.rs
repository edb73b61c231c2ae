//! A scheduler that runs as several processes. The one that holds a lock works, and the others stand by.

use std::time::Duration;

use futures::StreamExt as _;
use synod_client::lock::Event;
use synod_client::{Client, ErrorCode, EventStream, Fence, Group, Result, lock};
use synod_harness::{eventually, soon};
use tokio::task::JoinHandle;

use super::process;

/// How long a process that has failed can prevent the others from working.
const LEASE: Duration = Duration::from_secs(3);

/// Works until this process loses the lock. Returns `false` at once if another process works.
async fn lead(group: &Group, name: &str) -> Result<bool> {
    let request = group.lock("scheduler").acquire().lease(LEASE).metadata(name);
    let Some(guard) = request.if_free().await? else { return Ok(false) };
    // Rejects writes that arrive after a later leader has written.
    let schedule = group.map("schedule").if_fence(&guard);
    let work = async {
        loop {
            schedule.put("leader", name.to_owned()).await?;
            schedule.increment("runs", 1).await?;
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    guard.while_held(work).await?
}

/// A process that leads, or tries to.
fn start(group: Group, name: &'static str) -> JoinHandle<Result<bool>> {
    tokio::spawn(async move { lead(&group, name).await })
}

/// Waits until the leader has renewed its lock for longer than one lease. Returns its fencing token.
async fn renewals(events: &mut EventStream<lock::Change>) -> Fence {
    let mut renewals = 0;
    loop {
        if let Event::Renewed { fence, .. } = events.next().await.unwrap().unwrap().change.event {
            renewals += 1;
            // The client renews a lock after a third of its lease.
            if renewals > 3 {
                return fence;
            }
        }
    }
}

async fn until_led_by(group: &Group, name: &str) {
    let schedule = group.map("schedule");
    eventually("the leader works", async || {
        let leader = schedule.get("leader").await.unwrap();
        leader.filter(|leader| leader.value == name)
    })
    .await;
}

#[tokio::test]
async fn leader_that_loses_its_lock_stops_and_another_process_takes_over() {
    let client = Client::embedded().await.unwrap();
    let group = client.default_group().await.unwrap();
    let ((_anna, anna), (_ben, ben)) = (process(&client).await, process(&client).await);
    let mut events = group.lock("scheduler").events().await.unwrap();
    let first = start(anna.clone(), "anna");
    let fence = soon("renewals", renewals(&mut events)).await;
    assert!(!lead(&ben, "ben").await.unwrap(), "two leaders");

    group.lock("scheduler").force_release(fence).await.unwrap();
    let stopped = soon("the end of the first leader", first).await.unwrap().unwrap_err();
    assert_eq!(stopped.code(), ErrorCode::NotHeld, "{stopped}");
    let second = start(ben, "ben");
    until_led_by(&group, "ben").await;

    let runs = group.map("schedule").get("runs").await.unwrap().unwrap();
    assert!(runs.number().unwrap() > 0, "the new leader continues with the same schedule");

    // A write that the first leader has sent before the loss arrives only now.
    let late = group.map("schedule").if_fence_of(&anna.lock("scheduler"), fence);
    assert_eq!(late.put("leader", "anna").await.unwrap_err().code(), ErrorCode::NotHeld);
    second.abort();
}

#[tokio::test]
async fn leader_that_ends_is_replaced_at_once() {
    let client = Client::embedded().await.unwrap();
    let group = client.default_group().await.unwrap();
    let ((first, anna), (_ben, ben)) = (process(&client).await, process(&client).await);
    let _leader = start(anna, "anna");
    until_led_by(&group, "anna").await;
    first.close().await;
    let second = start(ben, "ben");
    until_led_by(&group, "ben").await;
    second.abort();
}
