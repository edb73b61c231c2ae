//! The metrics that the alerts and the dashboard of etcd read.

use std::time::Duration;

use futures::StreamExt as _;
use rustix::process::{Signal, kill_process};
use synod_harness::{check, eventually};
use synod_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use synod_proto::etcd::etcdserverpb::{PutRequest, WatchCreateRequest, WatchRequest};
use tokio::time::timeout;

use super::http::get;
use super::server::Synod;
use super::statuses::send;

/// Those of `contrib/mixin` in etcd 3.7 that are above 0 on a healthy node.
const PUBLISHED: [&str; 16] = [
    "etcd_disk_backend_commit_duration_seconds_bucket",
    "etcd_disk_wal_fsync_duration_seconds_bucket",
    "etcd_mvcc_db_total_size_in_bytes",
    "etcd_mvcc_db_total_size_in_use_in_bytes",
    "etcd_network_client_grpc_received_bytes_total",
    "etcd_network_client_grpc_sent_bytes_total",
    "etcd_network_peer_received_bytes_total",
    "etcd_network_peer_round_trip_time_seconds_bucket",
    "etcd_network_peer_sent_bytes_total",
    "etcd_server_has_leader",
    "etcd_server_leader_changes_seen_total",
    "etcd_server_quota_backend_bytes",
    "grpc_server_handled_total",
    "grpc_server_handling_seconds_bucket",
    "grpc_server_started_total",
    "process_resident_memory_bytes",
];

/// Waits until the sum of the series that start with a text has a property.
async fn until(port: u16, start: &str, is_expected: impl Fn(f64) -> bool) {
    eventually(start, async || {
        let (_, page) = get(port, "/metrics").await;
        let series = page.lines().filter(|line| line.starts_with(start));
        let sum =
            series.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).reduce(|a, b| a + b);
        check(sum, |sum| sum.is_some_and(&is_expected))
    })
    .await;
}

#[tokio::test]
async fn metrics_of_the_published_alerts_follow_calls_and_failures() {
    let synod = Synod::start(3).await;
    let (port, mut clients) = (synod.ports()[0], synod.clients().await);
    let put = PutRequest { key: "a".into(), ..Default::default() };
    clients.kv.put(put.clone()).await.unwrap();
    send(port, "POST /v3/kv/put", "", r#"{"key":"aw=="}"#).await;
    clients.kv.put(PutRequest::default()).await.unwrap_err();
    for name in PUBLISHED {
        until(port, name, |sum| sum > 0.0).await;
    }
    let handled = |code: &str, method: &str| {
        format!(r#"grpc_server_handled_total{{grpc_code="{code}",grpc_method="{method}""#)
    };
    let started =
        r#"grpc_server_started_total{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}"#;
    until(port, started, |sum| sum == 3.0).await;
    until(port, &handled("OK", "Put"), |sum| sum == 2.0).await;
    until(port, &handled("InvalidArgument", "Put"), |sum| sum == 1.0).await;
    until(port, "etcd_server_proposals_failed_total", |sum| sum == 0.0).await;
    drop(clients.watch.watch(futures::stream::empty::<WatchRequest>().boxed()).await.unwrap());
    until(port, &handled("Canceled", "Watch"), |sum| sum == 1.0).await;

    // Otherwise, `synod dev` would restart the nodes.
    synod.dev.signal(Signal::STOP);
    let _continued = Continued(&synod);
    for node in ["node-1", "node-2"] {
        kill_process(synod.dev.node_pid("store", node).unwrap(), Signal::KILL).unwrap();
    }
    until(port, "etcd_network_peer_sent_failures_total{To=", |sum| sum > 2.0).await;
    until(port, "etcd_server_has_leader", |sum| sum == 0.0).await;
    let writes = async {
        loop {
            // The client gives up first.
            let written = timeout(Duration::from_millis(100), clients.kv.put(put.clone())).await;
            assert!(!written.is_ok_and(|response| response.is_ok()));
        }
    };
    tokio::select! {
        () = writes => {}
        () = until(port, "etcd_server_proposals_failed_total", |sum| sum > 0.0) => {}
    }
}

#[tokio::test]
async fn metrics_of_other_dashboards_follow_keys_and_watches() {
    let synod = Synod::start(1).await;
    let (port, mut clients) = (synod.ports()[0], synod.clients().await);
    clients.kv.put(PutRequest { key: "a".into(), ..Default::default() }).await.unwrap();
    let puts = r#"{"success":[{"request_put":{"key":"YQ=="}},{"request_put":{"key":"Yg=="}}]}"#;
    send(port, "POST /v3/kv/txn", "", puts).await;
    let create = RequestUnion::CreateRequest(WatchCreateRequest { key: "a".into(), ..Default::default() });
    let requests = futures::stream::iter([WatchRequest { request_union: Some(create) }]);
    let watch = clients.watch.watch(requests).await.unwrap();
    for (name, expected) in [
        ("etcd_debugging_mvcc_keys_total", 2.0),
        ("etcd_debugging_mvcc_watcher_total", 1.0),
        ("etcd_mvcc_put_total", 3.0),
        ("etcd_server_proposals_pending", 0.0),
        ("etcd_server_version{server_version=", 1.0),
        ("synod_etcd_state", 1.0),
        (r#"synod_etcd_state{state="serving"}"#, 1.0),
    ] {
        until(port, name, |sum| sum == expected).await;
    }
    for name in ["process_cpu_seconds_total", "process_open_fds", "process_max_fds"] {
        until(port, name, |sum| sum > 0.0).await;
    }
    drop(watch);
    until(port, "etcd_debugging_mvcc_watcher_total", |sum| sum == 0.0).await;
}

/// Lets `synod dev` continue, so that it can stop.
struct Continued<'a>(&'a Synod);

impl Drop for Continued<'_> {
    fn drop(&mut self) {
        self.0.dev.signal(Signal::CONT);
    }
}
