//! The metrics with the names of etcd that dashboards and alerts use.
//!
//! They need no credential, so no label here can name an application, a primitive, a key or a caller. The metrics of the node do.

use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use synod_node::Measurements;
use synod_proto::keyspace::v1::{ChangesRequest, ChangesResponse};
use synod_proto::primitive::v1::query::Operation;
use synod_types::{Error, Index};

use super::VERSION;
use super::caller::Gateway;
use super::calls::Calls;
use super::life::State;

/// All metrics in OpenMetrics text format. Without a running replica, those of the keyspace are missing.
pub(super) async fn page(gateway: &Gateway) -> String {
    let (values, state) = tokio::join!(values(gateway), gateway.known_state());
    let values = values.inspect_err(|error| tracing::debug!(%error, "no metrics of the keyspace"));
    let registry =
        registry(values.ok(), state, &gateway.calls, gateway.primitives.measurements(&gateway.name));
    let mut page = String::new();
    // Writing to a string does not fail.
    let _ = encode(&mut page, &registry);
    page
}

fn number(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

/// The metrics with the names of etcd, in OpenMetrics text format. Only the names and types have a meaning.
pub fn sample_metrics() -> String {
    let mut page = String::new();
    let registry = registry(Some(Values::default()), None, &Calls::default(), Measurements::sample());
    // Writing to a string does not fail.
    let _ = encode(&mut page, &registry);
    page
}

/// What the metrics report.
#[derive(Default)]
struct Values {
    has_leader: bool,
    is_leader: bool,
    is_learner: bool,
    state_bytes: u64,
    state_bytes_max: u64,
    revision: i64,
    compacted_revision: i64,
    leader_changes: u64,
    committed_index: u64,
    applied_index: u64,
    pending_entries: u64,
    keys: u64,
    watches: u64,
}

/// The current values.
async fn values(gateway: &Gateway) -> Result<Values, Error> {
    let keyspace = gateway.open()?.with_new_deadline();
    let (replica, progress) = (keyspace.replica()?, keyspace.progress().await?);
    let state = ChangesRequest { after_revision: i64::MAX, ..Default::default() };
    let state: ChangesResponse = keyspace.read_here(Operation::KeyspaceChanges(state), Index(0)).await?;
    // An unfit replica reads from its leader, which might not respond.
    let keys = gateway.stored_state().await.map_or(0, |stored| stored.keys);
    Ok(Values {
        has_leader: replica.leader.is_some(),
        is_leader: replica.leader == Some(replica.member),
        is_learner: replica.is_learner,
        committed_index: progress.committed_index,
        state_bytes: progress.state_bytes,
        state_bytes_max: progress.state_bytes_max,
        revision: state.revision,
        compacted_revision: state.compacted_revision,
        leader_changes: replica.leader_changes,
        applied_index: progress.applied_index,
        pending_entries: progress.last_index.saturating_sub(progress.committed_index),
        keys,
        watches: gateway.watch_memory.count() as u64,
    })
}

fn gauge(value: i64) -> Gauge {
    let gauge = Gauge::default();
    gauge.set(value);
    gauge
}

/// A gauge with one label, whose series are 1 or 0.
fn flags(
    label: &'static str,
    series: &[(&'static str, bool)],
) -> Family<[(&'static str, &'static str); 1], Gauge> {
    let family = Family::<_, Gauge>::default();
    for &(value, is_set) in series {
        family.get_or_create(&[(label, value)]).set(i64::from(is_set));
    }
    family
}

fn registry(values: Option<Values>, state: Option<State>, calls: &Calls, measured: Measurements) -> Registry {
    let mut registry = Registry::default();
    // Also if the replica has failed: an alert without its metric is silent.
    let has_leader = values.as_ref().is_some_and(|values| values.has_leader);
    registry.register("etcd_server_has_leader", "1 if the replica has a leader", gauge(has_leader.into()));
    if let Some(values) = &values {
        register_keyspace(&mut registry, values);
    }
    calls.register(&mut registry);
    let states = flags("state", &State::ALL.map(|it| (it.name(), Some(it) == state)));
    registry.register("synod_etcd_state", "1 for the current state of the gateway", states);
    let version = flags("server_version", &[(VERSION, true)]);
    registry.register("etcd_server_version", "1 for the version of etcd whose API this is", version);
    for (name, help, value) in [
        ("process_resident_memory_bytes", "Resident memory of the process", measured.resident_bytes),
        ("process_open_fds", "Open file descriptors", measured.open_files),
        ("process_max_fds", "Limit on open file descriptors", measured.open_files_max),
    ] {
        registry.register(name, help, gauge(number(value)));
    }
    let Measurements { peers, log_syncs, steps, cpu_time, .. } = measured;
    registry.register(
        "process_cpu_seconds",
        "CPU time of the process",
        ConstCounter::new(cpu_time.as_secs_f64()),
    );
    let help = "Duration of one sync of the write-ahead log to disk";
    registry.register("etcd_disk_wal_fsync_duration_seconds", help, log_syncs);
    let help = "Duration of one step of the replica, which applies committed entries to the state in memory";
    registry.register("etcd_disk_backend_commit_duration_seconds", help, steps);
    let help = "Size of the messages to other nodes, without snapshots";
    registry.register("etcd_network_peer_sent_bytes", help, peers.sent_bytes);
    let help = "Size of the messages from other nodes, without snapshots";
    registry.register("etcd_network_peer_received_bytes", help, peers.received_bytes);
    let help = "Connections to another node that were lost or could not be established, by its address";
    registry.register("etcd_network_peer_sent_failures", help, peers.failures);
    let help = "Time until another node answers a call, by its address";
    registry.register("etcd_network_peer_round_trip_time_seconds", help, peers.round_trips);
    registry
}

fn register_keyspace(registry: &mut Registry, values: &Values) {
    for (name, help, value) in [
        ("etcd_server_is_learner", "1 if the replica is a learner", i64::from(values.is_learner)),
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
        ("etcd_debugging_mvcc_keys_total", "Number of keys", number(values.keys)),
        ("etcd_debugging_mvcc_watcher_total", "Watches of etcd clients on this node", number(values.watches)),
        (
            "etcd_server_proposals_pending",
            "Log entries that wait for their commit",
            number(values.pending_entries),
        ),
        ("etcd_debugging_mvcc_current_revision", "Current revision", values.revision),
        ("etcd_debugging_mvcc_compact_revision", "Last compacted revision", values.compacted_revision),
    ] {
        registry.register(name, help, gauge(value));
    }
    for (name, help, value) in [
        ("etcd_server_leader_changes_seen", "Leaders that the replica has had", values.leader_changes),
        ("etcd_server_proposals_committed", "Committed log entries", values.committed_index),
        ("etcd_server_proposals_applied", "Applied log entries", values.applied_index),
    ] {
        let counter = Counter::<u64>::default();
        counter.inc_by(value);
        registry.register(name, help, counter);
    }
}
