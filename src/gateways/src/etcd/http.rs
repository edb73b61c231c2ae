//! Health, version and metrics over HTTP/1, on the port for gRPC.

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::{MethodRouter, get};

use super::VERSION;
use super::session::Gateway;

/// The paths and their handlers. Everyone can use them.
pub(super) fn open_routes() -> [(&'static str, MethodRouter<Arc<Gateway>>); 5] {
    [
        ("/health", get(health)),
        ("/readyz", get(ready)),
        ("/livez", get(|| async { "ok\n" })),
        ("/version", get(version)),
        ("/metrics", get(metrics)),
    ]
}

pub(super) fn routes(gateway: Arc<Gateway>) -> Router {
    let router =
        open_routes().into_iter().fold(Router::new(), |router, (path, method)| router.route(path, method));
    router.with_state(gateway)
}

/// Whether the node can serve requests: it has a replica with a leader.
fn is_healthy(gateway: &Gateway) -> bool {
    let replica = gateway.keyspace().ok().and_then(|keyspace| keyspace.replica().ok());
    replica.is_some_and(|replica| replica.leader.is_some())
}

async fn health(State(gateway): State<Arc<Gateway>>) -> impl IntoResponse {
    let (status, body) = if is_healthy(&gateway) {
        (StatusCode::OK, r#"{"health":"true","reason":""}"#)
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, r#"{"health":"false","reason":"RAFT NO LEADER"}"#)
    };
    (status, [(header::CONTENT_TYPE, "application/json")], body)
}

async fn ready(State(gateway): State<Arc<Gateway>>) -> (StatusCode, &'static str) {
    if is_healthy(&gateway) {
        (StatusCode::OK, "ok\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "no leader\n")
    }
}

async fn metrics(State(gateway): State<Arc<Gateway>>) -> impl IntoResponse {
    let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    ([(header::CONTENT_TYPE, kind)], super::metrics::page(&gateway).await)
}

async fn version() -> impl IntoResponse {
    let cluster = VERSION.rsplit_once('.').map_or(VERSION, |(minor, _)| minor);
    let body = format!(r#"{{"etcdserver":"{VERSION}","etcdcluster":"{cluster}.0"}}"#);
    ([(header::CONTENT_TYPE, "application/json")], body)
}
