//! Metrics and health over HTTP, for Prometheus and the kubelet.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::{MethodRouter, get};
use tokio::net::TcpListener;
use tokio::sync::oneshot;

use crate::host::Host;
use crate::host::handle::{ReplicaHandle, ReplicaStatus};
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

/// The server. It has a thread of its own, so it answers however long a step of a replica takes. It ends when it is dropped.
pub(crate) struct HttpServer {
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl HttpServer {
    /// Serves on a port. `accept` limits its connections.
    pub(crate) fn start(
        host: Arc<Host>,
        listener: TcpListener,
        accept: impl FnOnce(TcpListener) -> Acceptor,
    ) -> io::Result<Self> {
        let router =
            routes().into_iter().fold(Router::new(), |router, (path, method)| router.route(path, method));
        let listener = listener.into_std()?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let acceptor = {
            let _entered = runtime.enter();
            accept(TcpListener::from_std(listener)?)
        };
        let (stop, stopped) = oneshot::channel();
        let serve = async move {
            tokio::select! {
                Err(error) = axum::serve(acceptor, router.with_state(host)) => {
                    tracing::error!(%error, "metrics server failed");
                }
                _ = stopped => {}
            }
        };
        let thread =
            std::thread::Builder::new().name("http".to_owned()).spawn(move || runtime.block_on(serve))?;
        Ok(Self { running: Some((stop, thread)) })
    }
}

impl Drop for HttpServer {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            // A panic of the thread was already reported.
            let _ = thread.join();
        }
    }
}

async fn metrics(State(host): State<Arc<Host>>) -> impl IntoResponse {
    let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    ([(header::CONTENT_TYPE, kind)], host.metrics.page())
}

/// Liveness: no replica hangs. A failed replica does not count, because restarting the process would not repair it. A
/// node that is loading its data is alive, however long that takes. So is one that applies an entry: after a restart, it would
/// apply the same entry again.
async fn live(State(host): State<Arc<Host>>) -> (StatusCode, String) {
    let is_executing = |handle: &Arc<ReplicaHandle>| matches!(handle.status(), ReplicaStatus::Running(running) if running.is_executing());
    if host.is_loading() || host.handles().iter().any(is_executing) {
        return answer(Vec::new());
    }
    let overdue = |handle: &Arc<ReplicaHandle>| match handle.status() {
        ReplicaStatus::Running(running) => Some(running.overdue()).filter(|overdue| *overdue > HANG_TIMEOUT),
        _ => None,
    };
    let hangs = host.handles().into_iter().filter_map(|handle| {
        overdue(&handle)
            .map(|overdue| format!("replica {} has been hanging for {} s", handle.name(), overdue.as_secs()))
    });
    answer(hangs.collect())
}

/// Readiness: the node is not shutting down, and every replica is a voter that has a leader and keeps up. In a set, one is
/// enough after the start, unless the disk hangs. The response lists the replicas that are not ready.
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
