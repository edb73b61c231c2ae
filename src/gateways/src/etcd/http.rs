//! Health, version and metrics over HTTP/1, on the port for gRPC.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::{StatusCode, Uri, header};
use axum::response::IntoResponse;
use axum::routing::{MethodRouter, get};
use tokio::time::timeout;

use super::VERSION;
use super::caller::Gateway;
use super::front::NOT_FOUND;
use super::life::{self, READ_TIMEOUT};
use super::maintenance::is_full;

/// The paths and their handlers. Everyone can use them.
pub(super) fn open_routes() -> [(&'static str, MethodRouter<Arc<Gateway>>); 7] {
    [
        ("/health", get(health)),
        ("/readyz", get(ready)),
        ("/readyz/{check}", get(one_ready_check)),
        ("/livez", get(|| async { "ok\n" })),
        ("/livez/{check}", get(one_live_check)),
        ("/version", get(version)),
        ("/metrics", get(metrics)),
    ]
}

/// Whether [`open_routes`] answers a path.
pub(super) fn has_route(path: &str) -> bool {
    let check = path.strip_prefix("/readyz/").or_else(|| path.strip_prefix("/livez/"));
    check.is_some_and(|check| !check.is_empty() && !check.contains('/'))
        || open_routes().iter().any(|(route, _)| *route == path)
}

pub(super) fn routes(gateway: Arc<Gateway>) -> Router {
    let router =
        open_routes().into_iter().fold(Router::new(), |router, (path, method)| router.route(path, method));
    router.with_state(gateway)
}

fn unfit_message(gateway: &Gateway) -> Option<String> {
    gateway.keyspace().ok()?.unfit_message()
}

fn has_leader(gateway: &Gateway) -> bool {
    let replica = gateway.keyspace().ok().and_then(|keyspace| keyspace.replica().ok());
    replica.is_some_and(|replica| replica.leader.is_some())
}

fn has_replica(gateway: &Gateway) -> bool {
    gateway.keyspace().is_ok_and(|keyspace| keyspace.replica().is_ok())
}

/// Why clients should not use this node.
async fn problem(gateway: &Gateway, without_leader: &str) -> Option<String> {
    // These need no response from the replica, which might hang.
    let of_replica =
        if has_leader(gateway) { unfit_message(gateway) } else { Some(without_leader.to_owned()) };
    if of_replica.is_some() && !gateway.primitives.is_draining() {
        return of_replica;
    }
    let state = gateway.known_state().await.filter(|state| *state != life::State::Serving)?;
    Some(state.name().replace('-', " ").to_uppercase())
}

async fn alarm(gateway: &Gateway) -> Option<String> {
    let keyspace = gateway.open().ok()?.with_new_deadline();
    timeout(READ_TIMEOUT, is_full(&keyspace)).await.ok()?.ok()?.then(|| "ALARM NOSPACE".to_owned())
}

fn has_parameter(uri: &Uri, parameter: &str) -> bool {
    uri.query().unwrap_or_default().split('&').any(|given| given == parameter)
}

async fn health_problem(gateway: &Gateway, uri: &Uri) -> Option<String> {
    // Liveness probes use it, so that nodes do not restart because the others are down.
    if has_parameter(uri, "serializable=true") && has_replica(gateway) {
        return None;
    }
    match problem(gateway, "RAFT NO LEADER").await {
        None if !has_parameter(uri, "exclude=NOSPACE") => alarm(gateway).await,
        found => found,
    }
}

async fn health(State(gateway): State<Arc<Gateway>>, uri: Uri) -> impl IntoResponse {
    let (status, body) = match health_problem(&gateway, &uri).await {
        None => (StatusCode::OK, r#"{"health":"true","reason":""}"#.to_owned()),
        Some(reason) => {
            (StatusCode::SERVICE_UNAVAILABLE, format!(r#"{{"health":"false","reason":"{reason}"}}"#))
        }
    };
    (status, [(header::CONTENT_TYPE, "application/json")], body)
}

async fn ready(State(gateway): State<Arc<Gateway>>) -> (StatusCode, String) {
    match problem(&gateway, "no leader").await {
        None => (StatusCode::OK, "ok\n".to_owned()),
        Some(problem) => (StatusCode::SERVICE_UNAVAILABLE, problem + "\n"),
    }
}

async fn one_ready_check(
    State(gateway): State<Arc<Gateway>>,
    Path(check): Path<String>,
) -> (StatusCode, &'static str) {
    let replica = gateway.keyspace().ok().and_then(|keyspace| keyspace.replica().ok());
    let has_passed = match check.as_str() {
        "linearizable_read" => has_leader(&gateway),
        // A replica that finds damaged data stops.
        "serializable_read" | "data_corruption" => replica.is_some(),
        "non_learner" => replica.is_some_and(|replica| !replica.is_learner),
        _ => return NOT_FOUND,
    };
    if has_passed { (StatusCode::OK, "ok\n") } else { (StatusCode::SERVICE_UNAVAILABLE, "failed\n") }
}

async fn one_live_check(Path(check): Path<String>) -> (StatusCode, &'static str) {
    if check == "serializable_read" { (StatusCode::OK, "ok\n") } else { NOT_FOUND }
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
