//! Overload: a group rejects or delays requests, and recovers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use synod_effort::by_effort;
use synod_types::ErrorCode;
use tokio::task::JoinSet;

use super::cluster::{Cluster, peak_memory_kb};

/// Number of concurrent writers in the surge, and its duration.
const WRITERS: usize = 4_000;
const CLIENTS: usize = 4;
const SURGE: Duration = Duration::from_secs(4);

/// Maximum memory of a node. It is far below the size of all requests in the surge.
const MEMORY_KB_MAX: u64 = 512 << 10;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn f17_group_recovers_from_overload() {
    let cluster = Cluster::start("").await;
    let clients = futures::future::join_all((0..CLIENTS).map(|_| cluster.view.client())).await;
    let acknowledged = Arc::new(AtomicU64::new(0));
    let end = Instant::now() + by_effort(SURGE / 4, SURGE);
    let mut writers = JoinSet::new();
    for number in 0..by_effort(WRITERS / 4, WRITERS) {
        let counter = clients[number % CLIENTS].1.counter("surge");
        let map = clients[number % CLIENTS].1.map("surge");
        let acknowledged = acknowledged.clone();
        writers.spawn(async move {
            let mut unknown = 0;
            while Instant::now() < end {
                match counter.increment(1).await {
                    Ok(_) => drop(acknowledged.fetch_add(1, Ordering::SeqCst)),
                    Err(error) if error.code() == ErrorCode::ResourceExhausted => {}
                    Err(error) => {
                        assert!(error.code().is_retryable(), "{error}");
                        unknown += 1;
                    }
                }
                // The outcome of these writes does not matter: they only add load.
                let _ = map.put(format!("key-{number}"), vec![0; 512]).await;
            }
            unknown
        });
    }
    let unknown: u64 = writers.join_all().await.into_iter().sum();
    let (client, group) = cluster.view.client().await;
    let counter = group.counter("surge");
    // A write that has timed out can still be executed, but not after a later one of its client.
    for (_, group) in &clients {
        group.counter("surge").increment(0).await.unwrap();
    }
    // No queue remains: a write of each client is accepted, and no request of the surge is executed in between.
    let first = counter.increment(1).await.unwrap();
    for ((_, group), expected) in clients.iter().zip(first + 1..) {
        assert_eq!(group.counter("surge").increment(1).await.unwrap(), expected);
    }
    acknowledged.fetch_add(1 + CLIENTS as u64, Ordering::SeqCst);
    cluster.view.wait_until_healthy().await;
    let (value, acknowledged) = (counter.get().await.unwrap(), acknowledged.load(Ordering::SeqCst));
    println!("{acknowledged} increments acknowledged, {unknown} unknown; {value} counted");
    assert!((acknowledged..=acknowledged + unknown).contains(&u64::try_from(value).unwrap()));
    for node in cluster.view.nodes() {
        let memory_kb = peak_memory_kb(cluster.pid(&node).unwrap());
        assert!(memory_kb < MEMORY_KB_MAX, "{node} had {memory_kb} kB in memory");
    }
    client.close().await;
    futures::future::join_all(clients.iter().map(|(client, _)| client.close())).await;
}
