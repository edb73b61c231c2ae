//! The metrics of the node, and in addition those with the names of etcd that dashboards and alerts use.

use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use synod_proto::keyspace::v1::{ChangesRequest, ChangesResponse};
use synod_proto::primitive::v1::query::Operation;
use synod_types::{Error, Index};

use super::session::Gateway;

/// The last line of a page.
const END: &str = "# EOF\n";

/// All metrics in OpenMetrics text format. Without a running replica, only those of the node.
pub(super) async fn page(gateway: &Gateway) -> String {
    let mut page = gateway.primitives.metrics();
    match values(gateway).await {
        Ok(values) => {
            page.truncate(page.strip_suffix(END).unwrap_or(&page).len());
            // Writing to a string does not fail.
            let _ = encode(&mut page, &registry(&values));
        }
        Err(error) => tracing::debug!(%error, "no metrics of the keyspace"),
    }
    page
}

fn number(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

/// The metrics with the names of etcd, in OpenMetrics text format. Only the names and types have a meaning.
pub fn sample_metrics() -> String {
    let mut page = String::new();
    // Writing to a string does not fail.
    let _ = encode(&mut page, &registry(&Values::default()));
    page
}

/// What the metrics report.
#[derive(Default)]
struct Values {
    has_leader: bool,
    is_leader: bool,
    state_bytes: u64,
    state_bytes_max: u64,
    revision: i64,
    compacted_revision: i64,
    leader_changes: u64,
    applied_index: u64,
}

/// The current values.
async fn values(gateway: &Gateway) -> Result<Values, Error> {
    let keyspace = gateway.open()?.with_new_deadline();
    let (replica, progress) = (keyspace.replica()?, keyspace.progress().await?);
    let state = ChangesRequest { after_revision: i64::MAX, ..Default::default() };
    let state: ChangesResponse = keyspace.read_here(Operation::KeyspaceChanges(state), Index(0)).await?;
    Ok(Values {
        has_leader: replica.leader.is_some(),
        is_leader: replica.leader == Some(replica.member),
        state_bytes: progress.state_bytes,
        state_bytes_max: progress.state_bytes_max,
        revision: state.revision,
        compacted_revision: state.compacted_revision,
        leader_changes: replica.leader_changes,
        applied_index: progress.applied_index,
    })
}

fn registry(values: &Values) -> Registry {
    let mut registry = Registry::default();
    for (name, help, value) in [
        ("etcd_server_has_leader", "1 if the replica has a leader", i64::from(values.has_leader)),
        ("etcd_server_is_leader", "1 if the replica is the leader", i64::from(values.is_leader)),
        (
            "etcd_mvcc_db_total_size_in_bytes",
            "Size of the state of the partition",
            number(values.state_bytes),
        ),
        (
            "etcd_mvcc_db_total_size_in_use_in_bytes",
            "Size of the state of the partition",
            number(values.state_bytes),
        ),
        (
            "etcd_debugging_mvcc_db_total_size_in_bytes",
            "Size of the state of the partition",
            number(values.state_bytes),
        ),
        (
            "etcd_server_quota_backend_bytes",
            "Maximum size of the state of the partition",
            number(values.state_bytes_max),
        ),
        ("etcd_debugging_mvcc_current_revision", "Current revision", values.revision),
        ("etcd_debugging_mvcc_compact_revision", "Last compacted revision", values.compacted_revision),
    ] {
        let gauge = Gauge::<i64>::default();
        gauge.set(value);
        registry.register(name, help, gauge);
    }
    for (name, help, value) in [
        ("etcd_server_leader_changes_seen", "Leaders that the replica has had", values.leader_changes),
        ("etcd_server_proposals_applied", "Applied log entries", values.applied_index),
    ] {
        let counter = Counter::<u64>::default();
        counter.inc_by(value);
        registry.register(name, help, counter);
    }
    registry
}
