//! The gRPC health service, for load balancers and probes.
//!
//! The node and all its services are `SERVING` if the node is ready, by the same rule as for the kubelet.

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::select_all;
use synod_proto::group::v1::group_server;
use synod_proto::session::v1::session_server;
use tonic_health::ServingStatus;
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_health::server::{HealthReporter, health_reporter};

use crate::host::Host;
use crate::host::handle::ReplicaStatus;
use crate::service::calls::SERVICE_NAMES;

/// The health service, and a task that updates it.
pub(crate) async fn health(host: Arc<Host>) -> (HealthServer<impl Health>, impl Future<Output = ()>) {
    let (reporter, server) = health_reporter();
    report(&reporter, ServingStatus::NotServing).await;
    (server, keep_up_to_date(host, reporter))
}

async fn report(reporter: &HealthReporter, status: ServingStatus) {
    // The empty name is the node itself.
    for service in
        SERVICE_NAMES.iter().copied().chain(["", group_server::SERVICE_NAME, session_server::SERVICE_NAME])
    {
        reporter.set_service_status(service, status).await;
    }
}

async fn keep_up_to_date(host: Arc<Host>, reporter: HealthReporter) {
    let mut reported = ServingStatus::NotServing;
    loop {
        // Subscribe before reading the state, so that no change is missed.
        let mut changes = host.changes();
        let mut summaries = Vec::new();
        for handle in host.handles() {
            if let ReplicaStatus::Running(running) = handle.status() {
                summaries.push(running.summary());
            }
        }
        summaries.iter_mut().for_each(|summary| summary.mark_unchanged());
        let serves = host.problems().is_empty();
        let status = if serves { ServingStatus::Serving } else { ServingStatus::NotServing };
        if status != reported {
            report(&reporter, status).await;
            reported = status;
        }
        if host.drain.has_started() {
            return;
        }
        let summaries = summaries.iter_mut().map(|summary| summary.changed().map(|_| ()).boxed());
        let any_summary = select_all(summaries.chain([futures::future::pending().boxed()]));
        tokio::select! {
            _ = any_summary => {}
            _ = changes.changed() => {}
            () = host.drain.started() => {}
        }
    }
}
