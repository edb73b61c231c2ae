//! The metrics at `/metrics`. All names start with `synod_`. Metrics of a replica have the labels `group` and
//! `partition`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::encode;
pub(crate) use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};
use synod_protocol::Role;
use synod_replica::{Replica, Status};
use synod_types::ErrorCode;

use super::accounts::Ledger;
use super::backup::BackupFamilies;
use super::certificate::{Computed, TlsFiles};
use super::health;
use super::log_output::DROPPED;
use super::measurements::PeerTraffic;
use crate::net::tls::Tls;
use crate::service::access::revocations::Revoked;

/// A value that can go up and down.
pub(crate) type IntGauge = Gauge<i64>;

/// Labels of a replica.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(super) struct Labels {
    pub(super) group: String,
    pub(super) partition: u32,
}

/// Labels of a replica and an error code.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ErrorLabels {
    group: String,
    partition: u32,
    code: &'static str,
}

/// Labels of a replica and an operation on a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct SnapshotLabels {
    group: String,
    partition: u32,
    operation: &'static str,
}

/// An operation on a snapshot.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SnapshotOperation {
    /// Write it to disk.
    Save,
    /// Send it to another member.
    Send,
    /// Receive it from another member and adopt it.
    Receive,
}

impl SnapshotOperation {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Save => "save",
            Self::Send => "send",
            Self::Receive => "receive",
        }
    }
}

/// Buckets from 50 µs (a fast disk) to 1.6 s (slow enough to lose leadership).
fn short_times() -> Histogram {
    Histogram::new(exponential_buckets(0.000_05, 2.0, 16))
}

/// Buckets from 10 ms to half an hour.
fn long_times() -> Histogram {
    Histogram::new(exponential_buckets(0.01, 3.0, 12))
}

/// Declares the metrics of replicas: one family per metric, with one member per replica.
macro_rules! of_each_replica {
    ($($field:ident: $kind:ty = $new:expr, $name:literal $(($unit:ident))?, $help:literal;)*) => {
        struct Families {
            $($field: Family<Labels, $kind>,)*
            errors: Family<ErrorLabels, Counter>,
            snapshot_seconds: Family<SnapshotLabels, Histogram>,
            snapshots_failed: Family<SnapshotLabels, Counter>,
        }

        /// The metrics of one replica.
        #[derive(Clone, Debug)]
        pub(crate) struct ReplicaMetrics {
            last_sync_us: Arc<AtomicU64>,
            labels: Labels,
            $($field: $kind,)*
            errors: Family<ErrorLabels, Counter>,
            snapshot_seconds: Family<SnapshotLabels, Histogram>,
            snapshots_failed: Family<SnapshotLabels, Counter>,
        }

        impl Families {
            fn new(registry: &mut Registry) -> Self {
                let families = Self {
                    $($field: Family::new_with_constructor($new),)*
                    errors: Family::default(),
                    snapshot_seconds: Family::new_with_constructor(long_times),
                    snapshots_failed: Family::default(),
                };
                $(register(registry, $name, $help, [$(Unit::$unit)?], families.$field.clone());)*
                families
            }

            fn remove(&self, labels: &Labels) {
                $(self.$field.remove(labels);)*
            }

            fn of(&self, group: &str, partition: u32) -> ReplicaMetrics {
                let labels = Labels { group: group.to_owned(), partition };
                let metrics = ReplicaMetrics {
                    last_sync_us: Arc::default(),
                    $($field: self.$field.get_or_create(&labels).clone(),)*
                    errors: self.errors.clone(),
                    snapshot_seconds: self.snapshot_seconds.clone(),
                    snapshots_failed: self.snapshots_failed.clone(),
                    labels,
                };
                // Counters start at 0, so that they exist before the first failure.
                for operation in [SnapshotOperation::Save, SnapshotOperation::Send, SnapshotOperation::Receive] {
                    drop(metrics.snapshots_failed.get_or_create(&metrics.snapshot_labels(operation)));
                }
                metrics
            }
        }
    };
}

of_each_replica! {
    leader: IntGauge = IntGauge::default, "replica_leader", "1 if this replica is the leader of its partition";
    failed: IntGauge = IntGauge::default, "replica_failed", "1 if this replica has stopped, permanently or until its disk has space or its node is updated";
    states_differ: IntGauge = IntGauge::default, "replica_states_differ", "1 if this replica is the leader, and members have different states without a majority that agrees";
    swapping: IntGauge = IntGauge::default, "replica_swapping", "1 while a learner takes the place of a voter, and this replica needs quorums of both the old and the new voters";
    term: IntGauge = IntGauge::default, "replica_term", "Current Raft term";
    log_index: IntGauge = IntGauge::default, "replica_applied_log_index", "Index of the last applied log entry";
    command_index: IntGauge = IntGauge::default, "replica_applied_index", "Index of the applied state";
    store_writes: IntGauge = IntGauge::default, "replica_store_writes", "Keys that were set or removed since the state was loaded";
    sessions: IntGauge = IntGauge::default, "replica_sessions", "Open sessions of the partition";
    keys: IntGauge = IntGauge::default, "replica_keys", "Keys in the state of the partition, of all primitive types";
    state_bytes: IntGauge = IntGauge::default, "replica_state" (Bytes), "Size of the state of the partition";
    state_limit_bytes: IntGauge = IntGauge::default, "replica_state_limit" (Bytes), "Maximum size of the state of the partition; beyond it, writes that add data are rejected";
    shared_state_bytes: IntGauge = IntGauge::default, "replica_shared_state" (Bytes), "Size of the state of the partition, and of what the others of its node set take of the same limit";
    shared_state_limit_bytes: IntGauge = IntGauge::default, "replica_shared_state_limit" (Bytes), "Maximum of that size; beyond it, writes that add data are rejected";
    object_bytes: IntGauge = IntGauge::default, "replica_object" (Bytes), "Size of the objects of the partition, which are on disk";
    object_limit_bytes: IntGauge = IntGauge::default, "replica_object_limit" (Bytes), "Maximum size of these objects; beyond it, uploads are rejected";
    message_bytes: IntGauge = IntGauge::default, "replica_message" (Bytes), "Size of the messages of the streams and queues of the partition, which are on disk";
    message_limit_bytes: IntGauge = IntGauge::default, "replica_message_limit" (Bytes), "Maximum size of these messages; beyond it, new ones are rejected";
    application_limit_bytes: IntGauge = IntGauge::default, "replica_application_limit" (Bytes), "Maximum size of each application on the partition, or 0; beyond it, its writes that add data are rejected";
    watches: IntGauge = IntGauge::default, "replica_watches", "Watches served by this replica";
    clients: IntGauge = IntGauge::default, "replica_clients", "Session streams and calls served by this replica";
    queue_length: IntGauge = IntGauge::default, "replica_queue_length", "Items in the replica's queue at the start of its last step";
    log_bytes: IntGauge = IntGauge::default, "replica_log" (Bytes), "Size of the write-ahead log on disk";
    requests: Counter = Counter::default, "replica_requests", "Requests received from clients";
    request_bytes: Counter = Counter::default, "replica_request" (Bytes), "Total size of the requests received from clients";
    events: Counter = Counter::default, "replica_events", "Events sent to watches";
    event_bytes: Counter = Counter::default, "replica_event" (Bytes), "Total size of the events sent to watches";
    step_seconds: Histogram = short_times, "replica_step" (Seconds),
        "Duration of one step of the replica: processing its queue, applying committed entries and sending responses";
    commit_seconds: Histogram = short_times, "replica_commit" (Seconds),
        "Time from the arrival of a log entry at this replica until it is applied";
    sync_seconds: Histogram = short_times, "replica_log_sync" (Seconds),
        "Duration of one sync of the write-ahead log to disk";
}

fn register(
    registry: &mut Registry,
    name: &str,
    help: &str,
    unit: impl IntoIterator<Item = Unit>,
    metric: impl prometheus_client::registry::Metric,
) {
    match unit.into_iter().next() {
        Some(unit) => registry.register_with_unit(name, help, unit, metric),
        None => registry.register(name, help, metric),
    }
}

/// The metrics of a node.
pub(crate) struct Metrics {
    registry: Mutex<Registry>,
    replicas: Families,
    pub(crate) backups: BackupFamilies,
    pub(crate) health: health::Families,
    pub(crate) ledger: Arc<Ledger>,
    connections: Family<[(&'static str, &'static str); 1], IntGauge>,
    handshake_failures: Family<[(&'static str, &'static str); 1], Counter>,
    pub(crate) peer_traffic: PeerTraffic,
    peer_connections: IntGauge,
    peer_connection_failures: Counter,
    peer_messages_dropped: Counter,
    pub(crate) etcd_port_missing: IntGauge,
    pub(crate) tls_files: TlsFiles,
    resident: IntGauge,
}

impl Metrics {
    pub(crate) fn new(node: &str, version: &'static str) -> Self {
        let mut registry = Registry::with_prefix("synod");
        let about = [("version", version.to_owned()), ("node", node.to_owned())];
        let build: Family<[(&'static str, String); 2], IntGauge> = Family::default();
        build.get_or_create(&about).set(1);
        registry.register("node_build", "Name and version of this node; always 1", build);
        let replicas = Families::new(&mut registry);
        let metrics = Self {
            backups: BackupFamilies::new(&mut registry),
            health: health::Families::new(&mut registry),
            ledger: Arc::default(),
            registry: Mutex::new(registry),
            connections: Family::default(),
            handshake_failures: Family::default(),
            peer_traffic: PeerTraffic::default(),
            peer_connections: IntGauge::default(),
            peer_connection_failures: Counter::default(),
            peer_messages_dropped: Counter::default(),
            etcd_port_missing: IntGauge::default(),
            tls_files: TlsFiles::default(),
            resident: IntGauge::default(),
            replicas,
        };
        metrics.register();
        metrics
    }

    fn register(&self) {
        let mut registry = self.registry.lock();
        let Families { errors, snapshot_seconds, snapshots_failed, .. } = &self.replicas;
        let help = "Requests that failed, by error code";
        registry.register("replica_errors", help, errors.clone());
        let help = "Duration of saving, sending or receiving a snapshot, by operation";
        registry.register_with_unit("replica_snapshot", help, Unit::Seconds, snapshot_seconds.clone());
        let help = "Snapshots that could not be saved, sent or received, by operation";
        registry.register("replica_snapshots_failed", help, snapshots_failed.clone());
        let help = "Open incoming connections, by port";
        registry.register("node_connections", help, self.connections.clone());
        let help = "Incoming connections that were closed because the TLS handshake failed or the certificate is for another partition, by port";
        registry.register("node_handshake_failures", help, self.handshake_failures.clone());
        let help = "Connections of the address with the most that were closed, because another address found their port full";
        registry.register("node_connections_displaced", help, crate::net::places::DISPLACED.clone());
        let help = "Open connections to other nodes";
        registry.register("node_peer_connections", help, self.peer_connections.clone());
        let help = "Connections to other nodes that were lost or could not be established";
        registry.register("node_peer_connection_failures", help, self.peer_connection_failures.clone());
        let help = "Messages from and to other nodes that were dropped because a queue was full";
        registry.register("node_peer_messages_dropped", help, self.peer_messages_dropped.clone());
        let help = "Requests that were rejected before they were complete, because of their size or duration";
        registry.register(
            "node_rejected_incomplete_requests",
            help,
            crate::memory::requests::REJECTED.clone(),
        );
        let help = "Ordinary log lines that were dropped, because the log output was blocked or closed";
        registry.register("node_log_lines_dropped", help, DROPPED.ordinary.clone());
        let help = "Lines of the audit log that were dropped, because the log output was blocked or closed";
        registry.register("node_audit_lines_dropped", help, DROPPED.audit.clone());
        let help = "1 if the node has data for etcd clients, but cannot open their port";
        registry.register("node_etcd_port_missing", help, self.etcd_port_missing.clone());
        let help = "Resident memory of the process";
        registry.register_with_unit("node_resident_memory", help, Unit::Bytes, self.resident.clone());
        registry.register_collector(Box::new(self.ledger.clone()));
    }

    /// Adds the expiry of the node's certificate.
    pub(crate) fn add_credentials(&self, tls: Option<Arc<Tls>>, revoked: Revoked) {
        tls.iter().for_each(|tls| self.tls_files.add(tls.clone()));
        let mut registry = self.registry.lock();
        let help =
            "Time at which the certificate of this node or its newest trusted CA expires; 0 without TLS";
        let expiry = move || tls.as_ref().and_then(|tls| tls.current().expires_at()).unwrap_or(0);
        registry.register_with_unit(
            "node_certificate_expiry_timestamp",
            help,
            Unit::Seconds,
            Computed(expiry),
        );
        let help = "1 if the node cannot load its changed TLS files, and uses the last valid ones";
        let files = self.tls_files.clone();
        registry.register(
            "node_tls_files_invalid",
            help,
            Computed(move || i64::from(files.problem().is_some())),
        );
        let help = "Entries in the list of revoked callers of this node";
        registry.register("node_revocations", help, Computed(move || revoked.borrow().entries.len() as i64));
        let help = "Calls that were rejected because their certificate or grant is missing, invalid, expired or revoked";
        registry.register("node_authentication_failures", help, crate::service::access::REJECTED.clone());
    }

    /// The metrics of one replica.
    pub(crate) fn replica(&self, group: &str, partition: u32) -> ReplicaMetrics {
        self.replicas.of(group, partition)
    }

    /// Removes the series of a replica that has left this node, except those that count errors and snapshots.
    pub(crate) fn forget(&self, group: &str, partition: u32) {
        self.replicas.remove(&Labels { group: group.to_owned(), partition });
    }

    /// The durations of the log syncs and of the steps of a replica, if it has ever run on this node.
    pub(crate) fn durations(&self, group: &str, partition: u32) -> Option<(Histogram, Histogram)> {
        let labels = Labels { group: group.to_owned(), partition };
        Some((
            self.replicas.sync_seconds.get(&labels)?.clone(),
            self.replicas.step_seconds.get(&labels)?.clone(),
        ))
    }

    /// The number of open connections on a port.
    pub(crate) fn connections(&self, port: &'static str) -> IntGauge {
        self.connections.get_or_create(&[("port", port)]).clone()
    }

    /// The number of failed handshakes on a port.
    pub(crate) fn handshake_failures(&self, port: &'static str) -> Counter {
        self.handshake_failures.get_or_create(&[("port", port)]).clone()
    }

    /// Counts a new connection to another node.
    pub(crate) fn peer_connected(&self) {
        self.peer_connections.inc();
    }

    /// Counts the end of a connection to another node.
    pub(crate) fn peer_disconnected(&self) {
        self.peer_connections.dec();
    }

    /// Counts a connection to another node that was lost or could not be established.
    pub(crate) fn peer_connection_failed(&self) {
        self.peer_connection_failures.inc();
    }

    /// Counts a dropped message from or to another node.
    pub(crate) fn peer_message_dropped(&self) {
        self.peer_messages_dropped.inc();
    }

    /// All metrics in OpenMetrics text format.
    pub(crate) fn page(&self) -> String {
        self.resident.set(number(resident_bytes().unwrap_or(0)));
        let registry = self.registry.lock();
        self.health.refresh();
        let mut page = String::new();
        match encode(&mut page, &registry) {
            Ok(()) => page,
            Err(_) => String::new(),
        }
    }
}

/// A page of `/metrics` with at least one series of every metric of a node. Only the names, types and labels have a meaning.
pub fn sample_metrics() -> String {
    let metrics = Metrics::new("node", "version");
    let replica = metrics.replica("group", 0);
    replica.error(ErrorCode::Invalid.number());
    replica.snapshot(SnapshotOperation::Save, Duration::ZERO, true);
    metrics.backups.of("group", 0);
    let mut health = metrics.health.of("group", 0);
    health.show_examples();
    metrics.ledger.show_examples();
    metrics.add_credentials(None, tokio::sync::watch::Sender::default().subscribe());
    metrics.connections("clients");
    metrics.handshake_failures("clients");
    metrics.page()
}

pub(super) fn number(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

/// Resident memory of the process, if `/proc` provides it.
pub(crate) fn resident_bytes() -> Option<u64> {
    let pages: u64 = std::fs::read_to_string("/proc/self/statm").ok()?.split(' ').nth(1)?.parse().ok()?;
    Some(pages * rustix::param::page_size() as u64)
}

impl ReplicaMetrics {
    /// Updates the metrics that are cheap to compute, after a step.
    pub(crate) fn observe(&self, replica: &Replica, clients: usize) {
        let (leadership, applied) = (replica.leadership(), replica.machine().applied());
        self.leader.set(i64::from(leadership.role == Role::Leader));
        self.swapping.set(i64::from(replica.current_swap().is_some()));
        self.term.set(number(leadership.term.get()));
        self.log_index.set(number(applied.log_index.get()));
        self.command_index.set(number(applied.index.get()));
        self.store_writes.set(number(replica.machine().store().writes()));
        self.sessions.set(number(replica.machine().sessions_open()));
        self.clients.set(number(clients as u64));
    }

    /// Updates the counts that are expensive to compute.
    pub(crate) fn observe_counts(&self, status: &Status, shared_bytes: u64, message_limit: Option<u64>) {
        self.keys.set(number(status.keys));
        self.state_bytes.set(number(status.state_bytes));
        self.state_limit_bytes.set(number(status.limits.state_bytes));
        self.shared_state_bytes.set(number(shared_bytes));
        self.shared_state_limit_bytes.set(number(status.limits.state_bytes));
        self.object_bytes.set(number(status.object_bytes));
        self.message_bytes.set(number(status.message_bytes));
        self.object_limit_bytes.set(number(status.limits.object_bytes));
        let shared_limit = || synod_primitives::message_bytes_max(&status.limits);
        self.message_limit_bytes.set(number(message_limit.unwrap_or_else(shared_limit)));
        self.watches.set(number(status.watches));
        self.states_differ.set(i64::from(status.state_difference.is_some()));
    }

    /// Records the limit of each application.
    pub(crate) fn application_limit(&self, bytes: u64) {
        self.application_limit_bytes.set(number(bytes));
    }

    /// Marks the replica as running.
    pub(crate) fn started(&self) {
        self.failed.set(0);
    }

    /// Marks the replica as stopped.
    pub(crate) fn failed(&self) {
        self.failed.set(1);
        self.leader.set(0);
    }

    /// Records the queue length at the start of a step.
    pub(crate) fn step_started(&self, items: usize) {
        self.queue_length.set(number(items as u64));
    }

    /// Records the duration of a step.
    pub(crate) fn step_finished(&self, took: Duration) {
        self.step_seconds.observe(took.as_secs_f64());
    }

    /// Records the time between the arrival of an entry and its application.
    pub(crate) fn committed(&self, took: Duration) {
        self.commit_seconds.observe(took.as_secs_f64());
    }

    /// Counts requests of clients.
    pub(crate) fn requests(&self, count: usize, bytes: usize) {
        self.requests.inc_by(count as u64);
        self.request_bytes.inc_by(bytes as u64);
    }

    /// Counts a failed request.
    pub(crate) fn error(&self, code: u32) {
        self.errors.get_or_create(&self.error_labels(ErrorCode::from_number(code).as_str())).inc();
    }

    /// Counts events for watches.
    pub(crate) fn events(&self, count: usize, bytes: usize) {
        self.events.inc_by(count as u64);
        self.event_bytes.inc_by(bytes as u64);
    }

    /// Records the duration of a log sync.
    pub(crate) fn synced(&self, took: Duration) {
        self.sync_seconds.observe(took.as_secs_f64());
        self.last_sync_us.store(u64::try_from(took.as_micros()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// The duration of the last sync of the log.
    pub(crate) fn last_sync(&self) -> Duration {
        Duration::from_micros(self.last_sync_us.load(Ordering::Relaxed))
    }

    /// Records the size of the log on disk.
    pub(crate) fn log_bytes(&self, bytes: u64) {
        self.log_bytes.set(number(bytes));
    }

    /// Records the duration of a successful operation on a snapshot, or counts a failed one.
    pub(crate) fn snapshot(&self, operation: SnapshotOperation, took: Duration, success: bool) {
        let labels = self.snapshot_labels(operation);
        if success {
            self.snapshot_seconds.get_or_create(&labels).observe(took.as_secs_f64());
        } else {
            self.snapshots_failed.get_or_create(&labels).inc();
        }
    }

    fn error_labels(&self, code: &'static str) -> ErrorLabels {
        let Labels { group, partition } = self.labels.clone();
        ErrorLabels { group, partition, code }
    }

    fn snapshot_labels(&self, operation: SnapshotOperation) -> SnapshotLabels {
        let Labels { group, partition } = self.labels.clone();
        SnapshotLabels { group, partition, operation: operation.as_str() }
    }
}

#[cfg(test)]
mod tests {
    use synod_primitives::Placement;
    use synod_proto::types::v1::Member;
    use synod_protocol::Start;
    use synod_protocol::raft::{self, Raft};
    use synod_replica::machine::Machine;
    use synod_replica::{BootstrapConfiguration, Configuration, Features, History, Options};
    use synod_storage::state::MemoryStore;
    use synod_types::{Error, Limits, LogTime, MemberId, Monotonic, PartitionId, SlotTable};

    use super::*;

    fn status_of_new_replica() -> Status {
        let (now, member) = (Monotonic::from_nanos(1), MemberId(1));
        let configuration = Configuration {
            group: "default/sample".into(),
            limits: Limits::default(),
            placement: Placement { partition: PartitionId(0), slots: SlotTable::new(1).unwrap() },
            bootstrapped_at: LogTime(1_000_000),
            feature_level: synod_types::FeatureLevel::OLDEST_SERVED,
        };
        let members = vec![Member { id: member.get(), node: "node-0".into(), ..Member::default() }];
        let bootstrap = BootstrapConfiguration { configuration, members, accept_quorum: 0 };
        let mut store = MemoryStore::default();
        bootstrap.write(&mut store).unwrap();
        let start = Start { snapshot: bootstrap.metadata(), ..Start::default() };
        let protocol = Box::new(Raft::new(now, member, raft::Options::default(), start).unwrap());
        let machine = Machine::load(Box::new(store), History::default(), Features::default()).unwrap();
        Replica::new(now, member, Options::default(), protocol, machine, bootstrap.metadata(), 0).status()
    }

    #[test]
    fn states_differ_is_1_while_the_replica_reports_a_difference() {
        let metrics = Metrics::new("node-0", "test");
        let (replica, mut status) = (metrics.replica("default/sample", 0), status_of_new_replica());
        let difference = Error::new(ErrorCode::Corrupt, "members 1 and 2 have different states");
        for (difference, value) in [(Some(difference), " 1"), (None, " 0")] {
            status.state_difference = difference;
            replica.observe_counts(&status, status.state_bytes, None);
            let page = metrics.page();
            let line = page.lines().find(|line| line.starts_with("synod_replica_states_differ{")).unwrap();
            assert!(line.ends_with(value), "{line}");
        }
    }
}
