//! The JSON gateway and the health endpoints.

use std::time::{Duration, Instant};

use rustix::process::{Signal, kill_process};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use super::server::{Synod, TIMEOUT};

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
        let mut connection = TcpStream::connect(("127.0.0.1", synod.ports()[0])).await.unwrap();
        let request = format!("POST /{path} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        connection.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        connection.read_to_string(&mut response).await.unwrap();
        for part in [&*format!("HTTP/1.0 {status}"), "content-type: application/json", expected] {
            assert!(response.contains(part), "{path}: {response}");
        }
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
    let mut connection = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    connection.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await.unwrap();
    let mut response = String::new();
    connection.read_to_string(&mut response).await.unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}

/// Repeats the request until the response has the status. Returns the last response, also after a timeout.
async fn get_until(port: u16, path: &str, status: u16) -> (u16, String) {
    let started = Instant::now();
    loop {
        let response = get(port, path).await;
        if response.0 == status || started.elapsed() > TIMEOUT {
            return response;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn node_without_a_leader_is_live_but_neither_healthy_nor_ready() {
    let synod = Synod::start(3).await;
    let port = synod.ports()[0];
    let signal_others = |signal| {
        for node in ["node-1", "node-2"] {
            kill_process(synod.dev.node_pid("store", node).unwrap(), signal).unwrap();
        }
    };
    let (ok, healthy) = ((200, "ok\n".to_owned()), (200, r#"{"health":"true","reason":""}"#.to_owned()));
    assert_eq!(get_until(port, "/health", 200).await, healthy);
    assert_eq!(get_until(port, "/readyz", 200).await, ok);
    assert_eq!(get(port, "/livez").await, ok);

    signal_others(Signal::STOP);
    let health = get_until(port, "/health", 503).await;
    let ready = get_until(port, "/readyz", 503).await;
    let (live, version) = (get(port, "/livez").await, get(port, "/version").await);
    let mut checks = Vec::new();
    for path in ["/health?serializable=true", "/readyz/serializable_read", "/readyz/linearizable_read"] {
        checks.push(get(port, path).await.0);
    }
    signal_others(Signal::CONT);
    assert_eq!(checks, [200, 200, 503]);
    assert_eq!(health, (503, r#"{"health":"false","reason":"RAFT NO LEADER"}"#.to_owned()));
    assert_eq!(ready, (503, "no leader\n".to_owned()));
    assert_eq!(live, ok);
    assert_eq!(version, (200, r#"{"etcdserver":"3.6.0","etcdcluster":"3.6.0"}"#.to_owned()));

    assert_eq!(get_until(port, "/health", 200).await, healthy);
    assert_eq!(get_until(port, "/readyz", 200).await, ok);
}
