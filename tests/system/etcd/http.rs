//! The JSON gateway and the health endpoints.

use synod_harness::{check, eventually, http};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use super::server::Synod;

#[tokio::test]
async fn json_gateway_ignores_unknown_fields_and_always_returns_json() {
    let synod = Synod::start(1).await;
    for (path, body, status, expected) in [
        ("v3/kv/put", r#"{"key":"YQ==","unknown":{"a":1}}"#, 200, r#""revision":"2""#),
        ("v3beta/kv/range", r#"{"key":"YQ=="}"#, 200, r#""count":"1""#),
        ("v3/kv/range", "{}", 400, "etcdserver: key is not provided"),
        ("v3/maintenance/hash", "{}", 200, r#""hash":"#),
        ("v3/maintenance/alarm", r#"{"action":"ACTIVATE"}"#, 501, "not supported"),
    ] {
        let request =
            http::Request::new("POST", format!("127.0.0.1:{}", synod.ports()[0]), &format!("/{path}"));
        let response = request.body(body).send().await.unwrap();
        assert!(response.status == status && response.body.contains(expected), "{path}: {response:?}");
        assert_eq!(response.headers["content-type"], "application/json", "{path}");
    }
}

#[tokio::test]
async fn grpc_health_service_reports_serving() {
    let synod = Synod::start(1).await;
    let mut health = HealthClient::new(synod.clients().await.channel);
    let response = health.check(HealthCheckRequest::default()).await.unwrap().into_inner();
    assert_eq!(response.status(), ServingStatus::Serving);
}

/// The status and the body of the response.
pub(crate) async fn get(port: u16, path: &str) -> (u16, String) {
    let response = http::get(format!("127.0.0.1:{port}"), path).await.unwrap();
    (response.status, response.body)
}

/// Repeats the request until the response has the status.
async fn get_until(port: u16, path: &str, status: u16) -> (u16, String) {
    eventually(path, async || check(get(port, path).await, |response| response.0 == status)).await
}

#[tokio::test]
async fn node_without_a_leader_is_live_but_neither_healthy_nor_ready() {
    let synod = Synod::start(3).await;
    let port = synod.ports()[0];
    let (ok, healthy) = ((200, "ok\n".to_owned()), (200, r#"{"health":"true","reason":""}"#.to_owned()));
    assert_eq!(get_until(port, "/health", 200).await, healthy);
    assert_eq!(get_until(port, "/readyz", 200).await, ok);
    assert_eq!(get(port, "/livez").await, ok);

    let paused = ["node-1", "node-2"].map(|node| synod.dev.pause_node("store", node));
    let health = get_until(port, "/health", 503).await;
    let ready = get_until(port, "/readyz", 503).await;
    let (live, version) = (get(port, "/livez").await, get(port, "/version").await);
    let mut checks = Vec::new();
    for path in ["/health?serializable=true", "/readyz/serializable_read", "/readyz/linearizable_read"] {
        checks.push(get(port, path).await.0);
    }
    drop(paused);
    assert_eq!(checks, [200, 200, 503]);
    assert_eq!(health, (503, r#"{"health":"false","reason":"RAFT NO LEADER"}"#.to_owned()));
    assert_eq!(ready, (503, "no leader\n".to_owned()));
    assert_eq!(live, ok);
    assert_eq!(version, (200, r#"{"etcdserver":"3.6.0","etcdcluster":"3.6.0"}"#.to_owned()));

    assert_eq!(get_until(port, "/health", 200).await, healthy);
    assert_eq!(get_until(port, "/readyz", 200).await, ok);
}
