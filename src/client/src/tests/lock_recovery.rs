//! Locks that a program gets back after a restart, or after its session has ended.

use std::time::Duration;

use futures::StreamExt as _;
use synod_harness::soon;
use synod_types::ErrorCode;

use super::cluster::{Cluster, LEASE, Shape};
use super::locks::until_free;
use super::proxy::Proxy;
use crate::lock::{Acquire, Event, Guard, Mode};
use crate::{Group, Loss, Ownership};

const SECOND: Duration = Duration::from_secs(1);

fn import(group: &Group) -> Acquire {
    group.lock("l").acquire().recoverable("import", SECOND * 30)
}

#[tokio::test]
async fn restarted_program_gets_its_lock_back_with_a_greater_fencing_token() {
    let cluster = Cluster::new(Shape { nodes: 1, ..Shape::default() }).await;
    let program = cluster.client().await;
    let guard = import(&program.default_group().await.unwrap()).await.unwrap();
    let fence = guard.fence();
    // The program ends without releasing the lock.
    guard.forget();
    program.close().await;

    let group = cluster.group().await;
    let other = group.lock("l").acquire().no_wait().await.unwrap_err();
    assert_eq!(other.code(), ErrorCode::Expired, "{other}");
    let guard = soon("the lock", import(&group).into_future()).await.unwrap();
    assert!(guard.fence() > fence, "the resource can reject late writes from before the restart");
    assert!(!group.lock("l").is_current(fence).await.unwrap());
    assert_eq!(guard.state(), Ownership::Held);
    guard.release().await.unwrap();
    until_free(&group.lock("l")).await;
}

#[tokio::test]
async fn second_guard_with_the_same_id_replaces_the_first() {
    let (cluster, group) = Cluster::with_group(Shape { nodes: 1, ..Shape::default() }).await;
    let first = import(&group).await.unwrap();
    let second = import(&group).await.unwrap();
    assert_eq!((first.state(), first.loss()), (Ownership::Lost, Some(Loss::Replaced)));
    assert!(second.fence() > first.fence());
    drop(first);
    // Same session, so this follows the release.
    let other = group.lock("l").acquire().no_wait().await.unwrap_err();
    assert_eq!(other.code(), ErrorCode::Expired, "{other}");

    // A canceled request gives the lock up, and the guard knows it.
    let _ = tokio::time::timeout(Duration::ZERO, import(&group).into_future()).await;
    assert_eq!(second.state(), Ownership::Lost);
    drop(second);
    held(cluster.group().await.lock("l").acquire()).await;
}

#[tokio::test]
async fn guard_renews_the_lease_that_it_counts_on() {
    let (_cluster, group) = Cluster::with_group(Shape { nodes: 1, ..Shape::default() }).await;
    let lock = group.lock("l");
    lock.acquire().recoverable("x", SECOND).await.unwrap().forget();
    let mut events = lock.events().await.unwrap();
    let _guard = lock.acquire().recoverable("x", LEASE).await.unwrap();
    loop {
        let event = soon("a renewal", events.next()).await.unwrap().unwrap();
        if let Event::Renewed { lease, .. } = event.change.event {
            return assert_eq!(lease, LEASE);
        }
    }
}

async fn held(acquire: Acquire) -> Guard {
    soon("the lock", acquire.into_future()).await.unwrap()
}

#[tokio::test]
async fn lock_is_recovered_only_after_the_session_of_the_old_guard_has_ended() {
    let cluster = Cluster::new(Shape { nodes: 1, proxies: true, ..Shape::default() }).await;
    let client = cluster.builder().session_timeout(LEASE).build().await.unwrap();
    let old = import(&client.default_group().await.unwrap()).await.unwrap();
    let group = cluster.direct_group().await;
    let early = import(&group).wait(SECOND / 2).await.unwrap_err();
    assert_eq!(early.code(), ErrorCode::Expired, "{early}");
    cluster.proxies().for_each(Proxy::pause);
    let new = held(import(&group)).await;
    assert_eq!(old.state(), Ownership::Lost, "two holders at the same time");
    assert!(new.fence() > old.fence());

    cluster.proxies().for_each(Proxy::resume);
    drop(old);
    client.close().await;
    assert!(new.check().await.unwrap(), "the old guard cannot release the lock");
}

#[tokio::test]
async fn rejected_second_acquisition_does_not_leave_the_lock_behind() {
    let (cluster, group) = Cluster::with_group(Shape { nodes: 1, ..Shape::default() }).await;
    let first = held(import(&group)).await;
    let rejected = import(&group).mode(Mode::Read).await.unwrap_err();
    assert_eq!(rejected.code(), ErrorCode::Invalid, "{rejected}");
    drop(first);
    held(cluster.group().await.lock("l").acquire()).await;
}
