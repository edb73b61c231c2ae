//! Locks and elections on a node that rejects all watches.

use std::time::Duration;

use synod_harness::{eventually, soon};
use synod_node::Config;

use super::cluster::{Cluster, Shape};
use crate::{Loss, Ownership};

fn reject_watches(config: &mut Config) {
    config.replica.watches_max = 0;
}

#[tokio::test]
async fn bug_waiter_gets_the_lock_without_a_watch() {
    let (_cluster, group) =
        Cluster::with_group(Shape { nodes: 1, adjust: reject_watches, ..Shape::default() }).await;
    let lock = group.lock("l");
    let holder = lock.acquire().await.unwrap();
    let release = async {
        eventually("the request is queued", async || lock.status().await.unwrap().queue.pop()).await;
        holder.release().await.unwrap();
    };
    let (guard, ()) = tokio::join!(soon("the grant", lock.acquire()), release);
    assert_eq!(guard.unwrap().state(), Ownership::Held);
}

#[tokio::test]
async fn bug_guard_reports_a_forced_release_without_a_watch() {
    let (_cluster, group) =
        Cluster::with_group(Shape { nodes: 1, adjust: reject_watches, ..Shape::default() }).await;
    let lock = group.lock("l");
    let guard = lock.acquire().await.unwrap();
    lock.force_release(guard.fence()).await.unwrap();
    assert_eq!(soon("the loss", guard.lost()).await, Loss::Forced);
}

#[tokio::test]
async fn bug_candidacy_reports_an_eviction_without_a_watch() {
    let (mut cluster, group) = Cluster::with_group(Shape { nodes: 1, ..Shape::default() }).await;
    let election = group.election("leader");
    let candidacy = election.enter("a").await.unwrap();
    cluster.restart_with(0, reject_watches).await;
    election.evict("a").await.unwrap();
    assert_eq!(soon("the loss", candidacy.lost()).await, Loss::Forced);
}

#[tokio::test]
async fn bug_waiter_gets_a_keyspace_lock_without_a_watch() {
    let (mut cluster, group) = Cluster::with_group(Shape { nodes: 1, ..Shape::default() }).await;
    let (keyspace, ttl) = (group.keyspace("k"), Duration::from_secs(60));
    let holder = keyspace.lock("l", ttl).await.unwrap();
    let release = async {
        eventually("the waiter watches", async || cluster.replica(0, 0).await.watches > 0).await;
        cluster.restart_with(0, reject_watches).await;
        holder.release().await.unwrap();
    };
    let (granted, ()) = tokio::join!(soon("the grant", keyspace.lock("l", ttl)), release);
    granted.unwrap().release().await.unwrap();
}

#[tokio::test]
async fn bug_candidates_enter_and_take_over_without_a_watch() {
    let (_cluster, group) =
        Cluster::with_group(Shape { nodes: 1, adjust: reject_watches, ..Shape::default() }).await;
    let election = group.election("leader");
    let first = election.enter("a").await.unwrap();
    let second = election.enter("b").await.unwrap();
    assert!(first.is_leader() && !second.is_leader());
    first.withdraw().await.unwrap();
    soon("the leadership", second.wait_until_leader()).await.unwrap();
}
