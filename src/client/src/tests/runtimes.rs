//! Clients that are used on several Tokio runtimes.

use futures::TryStreamExt as _;
use synod_types::ErrorCode;
use tokio::runtime::{Builder, Runtime};

use super::cluster::{Cluster, Shape};
use crate::Client;

fn runtime() -> Runtime {
    Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap()
}

#[test]
fn client_works_while_its_own_runtime_runs() {
    let (own, other) = (runtime(), runtime());
    let client = own.block_on(async { Client::embedded().await.unwrap() });
    let counter = other.block_on(async {
        let counter = client.default_group().await.unwrap().counter("visits");
        counter.increment(1).await.unwrap();
        counter
    });
    drop(other);
    assert_eq!(runtime().block_on(counter.increment(1)).unwrap(), 2);
    own.block_on(client.close());
}

#[test]
fn static_client_is_built_without_a_runtime_and_outlives_those_of_its_callers() {
    let of_nodes = runtime();
    let cluster = of_nodes.block_on(Cluster::new(Shape { nodes: 1, ..Shape::default() }));
    let client = cluster.builder().build_static().unwrap();
    for expected in 1..=2 {
        let increment = async { client.default_group().await?.counter("visits").increment(1).await };
        assert_eq!(runtime().block_on(increment), Ok(expected));
    }
    of_nodes.block_on(async {
        client.close().await;
        drop(cluster);
    });
}

#[test]
fn client_names_its_runtime_after_it_has_shut_down() {
    let own = runtime();
    let (client, map) = own.block_on(async {
        let client = Client::embedded().await.unwrap();
        let map = client.default_group().await.unwrap().map("users");
        map.put("alice", "1").await.unwrap();
        (client, map)
    });
    drop(own);
    runtime().block_on(async {
        let errors = [
            map.put("alice", "2").await.unwrap_err(),
            map.get("alice").await.unwrap_err(),
            map.entries().try_next().await.map(drop).unwrap_err(),
            map.events().await.map(drop).unwrap_err(),
        ];
        for error in errors {
            assert_eq!(error.code(), ErrorCode::Cancelled, "{error}");
            assert!(error.message().contains("Tokio runtime"), "{error}");
        }
        client.close().await;
    });
}

/// Programs can use handles in `catch_unwind`. A mutex of `parking_lot` in a group would prevent that.
#[tokio::test]
async fn handles_are_unwind_safe() {
    let client = crate::Client::embedded().partitions(1).await.unwrap();
    let group = client.default_group().await.unwrap();
    let guard = group.lock("deploy").acquire().await.unwrap();
    let map = std::panic::catch_unwind(|| group.map("users").if_fence(&guard)).unwrap();
    assert_eq!(map.name(), "users");
}
