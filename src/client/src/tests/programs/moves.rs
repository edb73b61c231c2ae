//! Moves databases between hosts. A host takes part in one move at a time, so a move holds the locks of both hosts.

use futures::TryStreamExt as _;
use futures::future::join_all;
use synod_client::{Client, ErrorCode, Group, Result};
use synod_harness::{eventually, soon};
use tokio::sync::oneshot;

use super::process;

/// Copies a database to another host, then removes the original. After an error, the same move can be repeated.
async fn move_database(
    group: &Group,
    database: &str,
    [from, to]: [&str; 2],
    copy: impl Future<Output = ()>,
) -> Result<()> {
    let guards = group.lock_all([from, to]).await?;
    let databases = |host: &str| group.multimap("databases").if_fence(&guards[host]);
    let work = async {
        copy.await;
        databases(to).add(to, [database]).await?;
        databases(from).remove(from, [database]).await
    };
    guards.while_held(work).await??;
    guards.release().await
}

async fn databases_of(group: &Group, host: &str) -> Vec<String> {
    group.multimap("databases").get(host).try_collect().await.unwrap()
}

#[tokio::test]
async fn moves_in_all_directions_neither_block_each_other_nor_lose_a_database() {
    let client = Client::embedded().partitions(3).await.unwrap();
    let group = client.default_group().await.unwrap();
    let hosts = ["rome", "oslo", "bern"];
    let moves = (0..6).map(|number| {
        let client = &client;
        async move {
            let (_client, group) = process(client).await;
            let database = format!("db-{number}");
            group.multimap("databases").add(hosts[number % 3], [&database]).await.unwrap();
            // Each database visits all hosts, half of them in the opposite direction.
            let step = 1 + number / 3;
            for stop in 0..3 {
                let [from, to] = [stop, stop + 1].map(|stop| hosts[(number + stop * step) % 3]);
                move_database(&group, &database, [from, to], async {}).await.unwrap();
            }
        }
    });
    soon("all moves", join_all(moves)).await;
    for (number, host) in hosts.into_iter().enumerate() {
        assert_eq!(databases_of(&group, host).await, [format!("db-{number}"), format!("db-{}", number + 3)]);
    }
}

#[tokio::test]
async fn move_stops_when_one_of_its_locks_is_lost() {
    let client = Client::embedded().partitions(3).await.unwrap();
    let group = client.default_group().await.unwrap();
    let (_process, mover) = process(&client).await;
    group.multimap("databases").add("rome", ["db"]).await.unwrap();
    let (begin, copying) = oneshot::channel();
    let endless_copy = async {
        begin.send(()).unwrap();
        std::future::pending().await
    };
    let moving = move_database(&mover, "db", ["rome", "oslo"], endless_copy);
    let release = async {
        copying.await.unwrap();
        let rome = group.lock("rome");
        let fence = rome.status().await.unwrap().holders[0].fence;
        rome.force_release(fence).await.unwrap();
    };
    let (moved, ()) = soon("the end of the move", futures::future::join(moving, release)).await;
    assert_eq!(moved.unwrap_err().code(), ErrorCode::NotHeld);
    eventually("the other lock is free", async || group.lock("oslo").acquire().if_free().await.unwrap())
        .await;
    assert_eq!((databases_of(&group, "rome").await.len(), databases_of(&group, "oslo").await.len()), (1, 0));
}
