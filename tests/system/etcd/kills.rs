//! Writes and watches of etcd clients while nodes are killed.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use synod_effort::by_effort;
use synod_harness::DEADLINE;
use synod_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use synod_proto::etcd::etcdserverpb::*;
use tokio::time::timeout;

use super::server::{Clients, Synod};

/// Writes a key on any node until the write is acknowledged. Returns its revision.
async fn put(clients: &mut [Clients], key: &str) -> i64 {
    loop {
        for clients in &mut *clients {
            let request = PutRequest { key: key.to_owned().into(), ..Default::default() };
            let attempt = timeout(Duration::from_secs(5), clients.kv.put(request)).await;
            if let Ok(Ok(response)) = attempt {
                return response.into_inner().header.unwrap().revision;
            }
        }
    }
}

/// Watches all keys on one node after another, and returns the events by revision up to the key "end".
async fn watch_all(mut clients: Vec<Clients>) -> BTreeMap<i64, String> {
    let (mut seen, mut next) = (BTreeMap::new(), 1);
    loop {
        for clients in &mut clients {
            let create = WatchCreateRequest {
                key: "\0".into(),
                range_end: "\0".into(),
                start_revision: next,
                ..Default::default()
            };
            let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
            let requests = futures::stream::iter([request]).chain(futures::stream::pending());
            let Ok(responses) = clients.watch.watch(requests).await else { continue };
            let mut responses = responses.into_inner();
            while let Some(Ok(response)) = responses.next().await {
                for event in response.events {
                    let found = event.kv.unwrap();
                    assert!(found.mod_revision >= next, "revision {} is repeated", found.mod_revision);
                    next = found.mod_revision + 1;
                    let key = String::from_utf8(found.key.to_vec()).unwrap();
                    let is_last = key == "end";
                    seen.insert(found.mod_revision, key);
                    if is_last {
                        return seen;
                    }
                }
            }
        }
    }
}

#[tokio::test]
async fn acknowledged_writes_and_all_events_survive_killed_nodes() {
    let synod = Synod::start(3).await;
    let mut clients = Vec::new();
    for port in synod.ports() {
        clients.push(Clients::connect(port).await);
    }
    let watching = tokio::spawn(watch_all(clients.clone()));
    let mut acknowledged = BTreeMap::new();
    let writes_per_kill = by_effort(20, 100);
    for number in 0..3 * writes_per_kill {
        if number % writes_per_kill == writes_per_kill / 2 {
            synod.dev.kill_node("store", &format!("node-{}", number / writes_per_kill)).await;
        }
        let key = format!("k{number}");
        acknowledged.insert(put(&mut clients, &key).await, key);
    }
    put(&mut clients, "end").await;
    let seen = timeout(DEADLINE, watching).await.unwrap().unwrap();
    for (revision, key) in &acknowledged {
        assert_eq!(seen.get(revision), Some(key), "revision {revision}");
    }
    let revisions: Vec<_> = seen.keys().copied().collect();
    assert_eq!(revisions, (2..2 + revisions.len() as i64).collect::<Vec<_>>(), "a revision is missing");
}

pub(crate) fn with_leader<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("hasleader", "true".parse().unwrap());
    request
}

#[tokio::test]
async fn streams_that_require_a_leader_start_during_an_election() {
    let synod = Synod::start(3).await;
    let mut clients = synod.clients().await;
    let id = clients.lease.lease_grant(LeaseGrantRequest { ttl: 600, id: 0 }).await.unwrap().into_inner().id;
    let paused = ["node-1", "node-2"].map(|node| synod.dev.pause_node("store", node));
    let local = RangeRequest { key: "a".into(), serializable: true, ..Default::default() };
    let has_leader = async { while clients.kv.range(with_leader(local.clone())).await.is_ok() {} };
    let lost = timeout(DEADLINE, has_leader).await;
    let create = WatchCreateRequest { key: "a".into(), ..Default::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let watch = clients.watch.watch(with_leader(futures::stream::iter([create]))).await;
    let asked = Instant::now();
    let renewals = futures::stream::iter([LeaseKeepAliveRequest { id }]);
    let renewals = clients.lease.lease_keep_alive(with_leader(renewals)).await;
    drop(paused);
    lost.unwrap();
    assert!(watch.unwrap().into_inner().message().await.unwrap().unwrap().created);
    match renewals.unwrap().into_inner().message().await {
        Ok(renewed) => assert_eq!(renewed.unwrap().ttl, 600),
        // The election can be slow, or the leader can change again.
        Err(status) => assert!(
            !status.message().contains("no leader") || asked.elapsed() >= Duration::from_secs(3),
            "{status}"
        ),
    }
}
