//! HTTP server for health checks and metrics.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;

use tokio::net::TcpListener;

use super::cache::Cache;
use super::metrics::{CONTENT_TYPE, Metrics};

/// Readiness of this operator.
#[derive(Clone, Debug, Default)]
pub(super) struct Readiness(Arc<Checks>);

#[derive(Debug, Default)]
struct Checks {
    caches_synced: AtomicBool,
    has_certificate: AtomicBool,
    is_alone: AtomicBool,
}

impl Readiness {
    /// Records that the caches are synced: every resource kind has been listed.
    pub(super) fn caches_synced(&self) {
        self.0.caches_synced.store(true, Ordering::Relaxed);
    }

    /// Records that the controller service has a certificate or does not need one.
    pub(super) fn has_certificate(&self) {
        self.0.has_certificate.store(true, Ordering::Relaxed);
    }

    /// Records whether no other installation of Synod manages the same groups.
    pub(super) fn set_alone(&self, is_alone: bool) {
        self.0.is_alone.store(is_alone, Ordering::Relaxed);
    }

    /// Why this operator is not ready.
    fn problem(&self) -> Option<&'static str> {
        let checks = [
            (&self.0.caches_synced, "caches are not synced yet\n"),
            (&self.0.has_certificate, "the controller service has no certificate yet\n"),
            (
                &self.0.is_alone,
                "other installations of Synod are not checked yet, or manage the same groups: see the log\n",
            ),
        ];
        checks.into_iter().find(|(done, _)| !done.load(Ordering::Relaxed)).map(|(_, problem)| problem)
    }
}

/// Serves until the process ends.
pub(super) async fn serve(
    listener: TcpListener,
    readiness: Readiness,
    metrics: Arc<Metrics>,
    cache: Arc<Cache>,
) -> std::io::Result<()> {
    let page = async move || {
        ([(header::CONTENT_TYPE, CONTENT_TYPE)], metrics.page(&cache.groups, &cache.freshness))
            .into_response()
    };
    let router = Router::new()
        .route("/livez", get(|| async { "ok\n" }))
        .route("/readyz", get(ready))
        .route("/metrics", get(page));
    axum::serve(listener, router.with_state(readiness)).await
}

async fn ready(State(readiness): State<Readiness>) -> (StatusCode, &'static str) {
    readiness.problem().map_or((StatusCode::OK, "ok\n"), |problem| (StatusCode::SERVICE_UNAVAILABLE, problem))
}
