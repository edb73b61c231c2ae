//! Several locks at once.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use synod_effort::by_effort;
use synod_harness::{eventually, soon};
use synod_types::ErrorCode;
use tokio::task::JoinSet;

use super::cluster::{Cluster, Shape};
use super::locks::until_free;
use crate::{Loss, Ownership};

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

fn three_partitions() -> Shape {
    Shape { nodes: 1, partitions: 3, ..Shape::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_that_need_overlapping_locks_exclude_each_other_and_all_finish() {
    let cluster = Cluster::new(three_partitions()).await;
    let in_use: Arc<[AtomicBool; 5]> = Arc::default();
    let mut tasks = JoinSet::new();
    for number in 0..6 {
        let (client, in_use) = (cluster.client().await, in_use.clone());
        tasks.spawn(async move {
            let group = client.default_group().await.unwrap();
            for round in 0..by_effort(5, 20) {
                // Two or three neighbors of a circle. Every other client names them in the opposite order.
                let mut needed: Vec<_> =
                    (0..2 + round % 2).map(|next| (number + round + next) % NAMES.len()).collect();
                if number % 2 == 0 {
                    needed.reverse();
                }
                let names = needed.iter().map(|place| NAMES[*place]);
                let guards = soon("all locks", group.lock_all(names).into_future()).await.unwrap();
                for place in &needed {
                    assert!(!in_use[*place].swap(true, Ordering::SeqCst), "two holders at the same time");
                }
                tokio::task::yield_now().await;
                needed.iter().for_each(|place| in_use[*place].store(false, Ordering::SeqCst));
                soon("the release", guards.release()).await.unwrap();
            }
            client.close().await;
        });
    }
    while let Some(ended) = tasks.join_next().await {
        ended.unwrap();
    }
}

#[tokio::test]
async fn loss_of_one_lock_is_the_loss_of_all() {
    let (_cluster, group) = Cluster::with_group(three_partitions()).await;
    let guards = group.lock_all(NAMES).await.unwrap();
    assert_eq!(guards.state(), Ownership::Held);
    let fence = guards.get("b").unwrap().fence();
    group.lock("b").force_release(fence).await.unwrap();
    assert_eq!(soon("the loss", guards.lost()).await, Loss::Forced);
    assert_eq!(guards.state(), Ownership::Lost);
    for name in NAMES {
        until_free(&group.lock(name)).await;
    }
}

#[tokio::test]
async fn locks_given_up_after_a_loss_have_their_delay() {
    let (_cluster, group) = Cluster::with_group(three_partitions()).await;
    let guards = group.lock_all(["a", "b"]).lock_delay(Duration::from_secs(60)).await.unwrap();
    group.lock("a").force_release(guards.get("a").unwrap().fence()).await.unwrap();
    for name in ["a", "b"] {
        let lock = group.lock(name);
        let status = eventually("the lock is given up", async || {
            Some(lock.status().await.unwrap()).filter(|status| status.holders.is_empty())
        })
        .await;
        assert!(status.unavailable > Duration::ZERO, "{name}");
    }
}

#[tokio::test]
async fn request_for_several_locks_that_expires_holds_none() {
    let (cluster, group) = Cluster::with_group(three_partitions()).await;
    for name in NAMES {
        let held = cluster.group().await.lock(name).acquire().await.unwrap();
        let error = group.lock_all(NAMES).wait(Duration::from_millis(100)).await.unwrap_err();
        assert_eq!(error.code(), ErrorCode::Expired, "{error}");
        held.release().await.unwrap();
        for name in NAMES {
            until_free(&group.lock(name)).await;
        }
    }
}

#[tokio::test]
async fn number_of_locks_is_limited_and_repeated_names_count_once() {
    let (_cluster, group) = Cluster::with_group(three_partitions()).await;
    let many = |count: usize| group.lock_all((0..count).map(|number| number.to_string()));
    for count in [0, 65] {
        assert_eq!(many(count).await.unwrap_err().code(), ErrorCode::Invalid);
    }
    many(64).await.unwrap().release().await.unwrap();
    group.lock_all(["a", "b", "a"]).await.unwrap().release().await.unwrap();
}

#[tokio::test]
async fn guards_dropped_right_after_a_loss_have_their_delay() {
    let (_cluster, group) = Cluster::with_group(three_partitions()).await;
    let guards = group.lock_all(["a", "b"]).lock_delay(Duration::from_secs(60)).await.unwrap();
    guards["a"].lose(Loss::Unconfirmed);
    drop(guards);
    let b = group.lock("b");
    let status = eventually("b is given up", async || {
        Some(b.status().await.unwrap()).filter(|status| status.holders.is_empty())
    });
    assert!(status.await.unavailable > Duration::ZERO);
}

#[tokio::test]
async fn bug_guards_released_right_after_a_loss_have_their_delay() {
    let (_cluster, group) = Cluster::with_group(three_partitions()).await;
    let guards = group.lock_all(["a", "b"]).lock_delay(Duration::from_secs(60)).await.unwrap();
    guards["a"].lose(Loss::Unconfirmed);
    assert_eq!(guards.release().await.unwrap_err().code(), ErrorCode::NotHeld);
    let status = group.lock("b").status().await.unwrap();
    assert!(status.holders.is_empty() && status.unavailable > Duration::ZERO, "{status:?}");
}
