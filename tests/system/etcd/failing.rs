//! While members fail, the same calls fail as in etcd, with statuses that clients retry.

use futures::{StreamExt as _, stream};
use synod_harness::{eventually, soon};
use synod_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use synod_proto::etcd::etcdserverpb::*;
use tonic::{Code, Status};

use super::kills::with_leader;
use super::server::{Clients, Etcd, Synod};

const NO_LEADER: (Code, &str) = (Code::Unavailable, "etcdserver: no leader");

fn put() -> PutRequest {
    PutRequest { key: "a".into(), ..Default::default() }
}

fn get(serializable: bool) -> RangeRequest {
    RangeRequest { key: "a".into(), serializable, ..Default::default() }
}

/// Whether a call has succeeded. Otherwise, it must have one of these codes.
fn has_succeeded<T>(result: Result<T, Status>, codes: &[Code]) -> bool {
    result.inspect_err(|status| assert!(codes.contains(&status.code()), "{status}")).is_ok()
}

/// Checks the first of three members while `fail` stops the second, and then the third.
async fn check(port: u16, codes: &[Code], mut fail: impl FnMut(usize)) {
    let Clients { mut kv, mut watch, lease, .. } = Clients::connect(port).await;
    eventually("a write succeeds", async || has_succeeded(kv.put(put()).await, codes)).await;
    fail(1);
    eventually("two members serve reads", async || has_succeeded(kv.range(get(false)).await, codes)).await;
    eventually("two members serve writes", async || has_succeeded(kv.put(put()).await, codes)).await;
    let create = WatchCreateRequest { key: "b".into(), ..Default::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = with_leader(stream::iter([create]).chain(stream::pending()));
    let mut events = watch.watch(requests).await.unwrap().into_inner();
    assert!(events.message().await.unwrap().unwrap().created);

    fail(2);
    let ended = soon("the end of the watch", events.message()).await.unwrap_err();
    assert_eq!((ended.code(), ended.message()), NO_LEADER);
    let rejected = kv.put(with_leader(put())).await.unwrap_err();
    assert_eq!((rejected.code(), rejected.message()), NO_LEADER);
    assert_eq!(kv.range(get(true)).await.unwrap().into_inner().count, 1);
    let served = async {
        tokio::join!(
            async { has_succeeded(kv.clone().range(get(false)).await, codes) },
            async { has_succeeded(kv.clone().put(put()).await, codes) },
            async {
                has_succeeded(lease.clone().lease_grant(LeaseGrantRequest { ttl: 60, id: 0 }).await, codes)
            },
        )
    };
    assert_eq!(soon("the statuses", served).await, (false, false, false));
}

#[tokio::test]
async fn statuses_with_failing_members_are_those_of_etcd() {
    let synod = Synod::start(3).await;
    let mut paused = Vec::new();
    synod.dev.make_leader("node-1").await;
    check(synod.ports()[0], &[Code::Unavailable], |number| {
        paused.push(synod.dev.pause_node("store", &format!("node-{number}")))
    })
    .await;
}

#[tokio::test]
#[ignore = "needs ETCD"]
async fn real_etcd_has_the_expected_statuses_with_failing_members() {
    let members = Etcd::cluster();
    let port = members[0].port;
    let mut members = members.map(Some);
    // Some of its internal timeouts reach the client as they are.
    check(port, &[Code::Unavailable, Code::DeadlineExceeded], |number| members[number] = None).await;
}
