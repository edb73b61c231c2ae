//! Metrics and health over HTTP, for Prometheus and the kubelet.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::{MethodRouter, get};
use tokio::sync::watch;

use crate::host::Host;
use crate::host::handle::ReplicaStatus;
use crate::net::accept::Acceptor;

/// A replica hangs if its next step is late by more than this.
const HANG_TIMEOUT: Duration = Duration::from_secs(10);

fn routes() -> [(&'static str, MethodRouter<Arc<Host>>); 3] {
    [("/metrics", get(metrics)), ("/livez", get(live)), ("/readyz", get(ready))]
}

/// The paths that a node serves on its port for metrics. Everyone can use them.
pub fn http_paths() -> impl Iterator<Item = &'static str> {
    routes().into_iter().map(|(path, _)| path)
}

/// Serves until the node shuts down.
pub(crate) async fn serve(host: Arc<Host>, acceptor: Acceptor, mut stopping: watch::Receiver<bool>) {
    let router =
        routes().into_iter().fold(Router::new(), |router, (path, method)| router.route(path, method));
    let router = router.with_state(host);
    let end = async move {
        let _ = stopping.wait_for(|stopping| *stopping).await;
    };
    if let Err(error) = axum::serve(acceptor, router).with_graceful_shutdown(end).await {
        tracing::error!(%error, "metrics server failed");
    }
}

async fn metrics(State(host): State<Arc<Host>>) -> impl IntoResponse {
    let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    ([(header::CONTENT_TYPE, kind)], host.metrics.page())
}

/// Liveness: no replica hangs. A failed replica does not count, because restarting the process would not repair it. A
/// node that is loading its data is alive, however long that takes.
async fn live(State(host): State<Arc<Host>>) -> (StatusCode, String) {
    if host.is_loading() {
        return answer(Vec::new());
    }
    let overdue = |handle: &Arc<crate::host::handle::ReplicaHandle>| match handle.status() {
        ReplicaStatus::Running(running) => Some(running.overdue()).filter(|overdue| *overdue > HANG_TIMEOUT),
        _ => None,
    };
    let hangs = host.handles().into_iter().filter_map(|handle| {
        overdue(&handle)
            .map(|overdue| format!("replica {} has been hanging for {} s", handle.name(), overdue.as_secs()))
    });
    answer(hangs.collect())
}

/// Readiness: the node is not shutting down, and every replica is a voter that has a leader and has caught up. The
/// response lists the replicas that are not ready.
async fn ready(State(host): State<Arc<Host>>) -> (StatusCode, String) {
    answer(host.problems())
}

fn answer(problems: Vec<String>) -> (StatusCode, String) {
    if problems.is_empty() {
        return (StatusCode::OK, "ok\n".to_owned());
    }
    let lines = problems.into_iter().map(|problem| problem + "\n");
    (StatusCode::SERVICE_UNAVAILABLE, lines.collect())
}
