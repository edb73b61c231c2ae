//! Reads the status of all replicas from their pods.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Debug;
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use kube::ResourceExt as _;
use parking_lot::Mutex;
use synod_api::names;
use synod_controller::channel::NodeTls;
use synod_controller::internal::decide::stalls::Stalls;
use synod_controller::internal::decide::usage::Usage;
use synod_controller::internal::membership::{
    AdminChannel, Location, Node, Nodes, Observation, Replica, Unanswered, probe,
};
use synod_controller::internal::sets::Placement;
use synod_proto::admin::v1::{BackupStatus, StatusResponse, StoredReplica};
use synod_types::PartitionId;

use super::lookup::{PartitionObjects, ReplicaObjects};
use crate::kubernetes::group::apply::certificates::Certificates;
use crate::kubernetes::group::{ADMIN_PORT, CLIENT_PORT, Context, PEER_PORT, Scope};
use crate::kubernetes::pod::Pod;

/// Timeout of a status request.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum number of concurrent status requests per group.
const CONCURRENT_REQUESTS: usize = 64;

/// The observed state of one partition, and of the pods of the StatefulSet with its number.
#[derive(Debug, Default)]
pub(crate) struct ObservedPartition {
    pub(crate) observation: Observation,
    pub(crate) usage: Usage,
    /// Connections to the pods.
    pub(crate) nodes: Nodes,
    /// The Synod version of each pod.
    pub(crate) versions: BTreeMap<String, String>,
    /// The replicas that pods have found on their volumes, with the ordinal of the pod.
    pub(crate) stored: Vec<(u32, StoredReplica)>,
    /// Why a TLS handshake with a pod has failed.
    pub(crate) tls_error: Option<String>,
    /// The largest size of the states in a pod of the StatefulSet.
    pub(crate) state_bytes: u64,
    /// For each of these pods that responds, whether it runs as the node of a set.
    pub(crate) in_set: BTreeMap<String, bool>,
    /// Set if the partitions share sets.
    pub(crate) placement: Option<Placement>,
    /// The state of the backup, by the nodes that report one.
    pub(crate) backups: BTreeMap<String, BackupStatus>,
}

/// A connection, and the pod UID, pod IP and certificates for which it was created.
type Connection = ((String, Option<NodeTls>), AdminChannel);

/// Maximum number of connections that stay open. Each takes 65 kB in plain text, and more with TLS. Further pods get a
/// new connection for each reconciliation.
const CONNECTIONS_MAX: usize = 1_024;

/// Connections to pods, reused between reconciliations.
#[derive(Debug, Default)]
pub(crate) struct Connections(Mutex<HashMap<String, Connection>>);

impl Connections {
    /// Returns the connection to a pod, or creates one.
    fn to(&self, pod: &Pod, ip: &str, tls: Option<NodeTls>) -> Option<AdminChannel> {
        let key = format!("{}/{}", pod.namespace().unwrap_or_default(), pod.name_any());
        let identity = (format!("{} {ip}", pod.uid().unwrap_or_default()), tls);
        let mut connections = self.0.lock();
        if let Some((_, channel)) = connections.get(&key).filter(|(known, _)| *known == identity) {
            return Some(channel.clone());
        }
        let host = if ip.contains(':') { format!("[{ip}]") } else { ip.to_owned() };
        let channel = AdminChannel::with_tls(&format!("{host}:{ADMIN_PORT}"), identity.1.as_ref()).ok()?;
        if connections.len() < CONNECTIONS_MAX || connections.contains_key(&key) {
            connections.insert(key, (identity, channel.clone()));
        }
        Some(channel)
    }

    /// Closes the connections to the pods of a group.
    pub(crate) fn forget(&self, namespace: &str, group: &str) {
        let prefix = format!("{namespace}/{group}-p");
        let mut connections = self.0.lock();
        connections.retain(|key, _| !key.starts_with(&prefix));
    }
}

/// For each group, the replicas of each partition whose disks were full recently.
#[derive(Debug, Default)]
pub(crate) struct GroupStalls(Mutex<HashMap<String, Vec<Stalls>>>);

impl GroupStalls {
    fn update(&self, scope: &Scope, observed: &mut [ObservedPartition]) {
        let mut groups = self.0.lock();
        let partitions = groups.entry(scope.label()).or_default();
        partitions.resize_with(observed.len(), Stalls::default);
        for (stalls, observed) in partitions.iter_mut().zip(observed) {
            stalls.update(&mut observed.observation, &observed.usage, Instant::now());
        }
        if partitions.iter().all(Stalls::is_empty) {
            groups.remove(&scope.label());
        }
    }

    pub(crate) fn forget(&self, scope: &Scope) {
        self.0.lock().remove(&scope.label());
    }
}

/// Requests the status of all pods of a group. If the partitions share sets, each of them can be on any pod.
pub(crate) async fn observe(
    scope: &Scope,
    context: &Context,
    objects: &[PartitionObjects],
    certificates: &Certificates,
    is_shared: bool,
) -> Vec<ObservedPartition> {
    let mut requests = Vec::new();
    for (partition, replica) in
        objects.iter().flat_map(|objects| objects.replicas.iter().map(move |replica| (objects, replica)))
    {
        let channel = connection(scope, &context.connections, partition.id, replica, certificates);
        requests.push(request_status(channel, scope.node(partition.id, replica.ordinal)));
    }
    let mut responses = futures::stream::iter(requests).buffered(CONCURRENT_REQUESTS);
    let mut observed: Vec<_> = objects.iter().map(|_| ObservedPartition::default()).collect();
    for (position, set) in objects.iter().enumerate() {
        for replica in &set.replicas {
            let (channel, status, tls_error) = responses.next().await.unwrap_or_default();
            let name = scope.node(set.id, replica.ordinal);
            let concerned = if is_shared { 0..objects.len() } else { position..position + 1 };
            for (partition, state) in
                objects.iter().zip(&mut observed).take(concerned.end).skip(concerned.start)
            {
                state.add(scope, partition.id, (set.id, replica), channel.clone(), status.as_ref());
            }
            if let Some(state) = observed.get_mut(position) {
                state.add_pod(name, replica.ordinal, status, tls_error);
            }
        }
    }
    context.stalls.update(scope, &mut observed);
    observed
}

/// Requests the status of a pod. The last result is why TLS has failed.
async fn request_status(
    channel: Option<AdminChannel>,
    name: String,
) -> (Option<AdminChannel>, Option<StatusResponse>, Option<String>) {
    let Some(admin) = &channel else { return (None, None, None) };
    match probe(admin, STATUS_TIMEOUT).await {
        // Another pod might have this IP address by now.
        Ok(status) => (channel, Some(status).filter(|status| status.node == name), None),
        Err(Unanswered::Tls(error)) => (channel, None, Some(format!("{name}: {}", error.message()))),
        Err(Unanswered::Other(_)) => (channel, None, None),
    }
}

/// The connections to the running pods of some sets.
pub(crate) fn connect(
    scope: &Scope,
    connections: &Connections,
    sets: &[PartitionObjects],
    certificates: &Certificates,
) -> Nodes {
    let mut nodes = Nodes::default();
    for set in sets {
        for replica in &set.replicas {
            if let Some(channel) = connection(scope, connections, set.id, replica, certificates) {
                nodes.insert(scope.node(set.id, replica.ordinal), channel);
            }
        }
    }
    nodes
}

/// The connection to the pod of a replica, if it is running.
fn connection(
    scope: &Scope,
    connections: &Connections,
    partition: PartitionId,
    replica: &ReplicaObjects,
    certificates: &Certificates,
) -> Option<AdminChannel> {
    let pod = replica.pod.as_deref().filter(|_| !certificates.without_certificate.contains(&partition))?;
    let tls = certificates.ca_pem.as_ref().map(|ca_pem| NodeTls {
        ca_pem: ca_pem.clone(),
        server_name: Some(host(scope, partition, replica.ordinal)),
        client: certificates.operator.clone(),
    });
    let status = pod.status.as_ref()?;
    let is_running = status.phase.as_deref() == Some("Running");
    connections.to(pod, status.pod_ip.as_deref().filter(|_| is_running)?, tls)
}

/// The DNS name of a pod.
fn host(scope: &Scope, partition: PartitionId, ordinal: u32) -> String {
    format!(
        "{}.{}.{}.svc",
        names::pod(&scope.name, partition, ordinal),
        names::headless_service(&scope.name, partition),
        scope.namespace
    )
}

impl ObservedPartition {
    /// The error of TLS, if no pod responds.
    pub(crate) fn rejected_certificate(&self) -> Option<&str> {
        self.tls_error.as_deref().filter(|_| self.versions.is_empty())
    }

    /// Whether members change places: to another set, or between the pods of one.
    pub(crate) fn is_moving(&self) -> bool {
        let exchanges = self.observation.leader().is_some_and(|(_, leader)| {
            let votes = |node: &Node| leader.members.iter().any(|it| it.votes && it.node == node.name);
            let has = |desired| {
                self.observation.nodes.iter().any(|it| it.desired == desired && votes(it) != desired)
            };
            has(true) && has(false)
        });
        exchanges || self.placement.as_ref().is_some_and(Placement::is_moving)
    }

    fn add(
        &mut self,
        scope: &Scope,
        partition: PartitionId,
        (set, replica): (PartitionId, &ReplicaObjects),
        channel: Option<AdminChannel>,
        status: Option<&StatusResponse>,
    ) {
        let (name, host, group) =
            (scope.node(set, replica.ordinal), host(scope, set, replica.ordinal), scope.label());
        let of_status = |status| Replica::of_status(status, &group, partition);
        self.observation.nodes.push(Node {
            name: name.clone(),
            peer_address: format!("{host}:{PEER_PORT}"),
            client_address: format!("{host}:{CLIENT_PORT}"),
            desired: replica.desired,
            location: Location { host: replica.host().map(str::to_owned), zone: replica.zone.clone() },
            replica: status.map_or(Replica::Unreachable, of_status),
        });
        if let Some(channel) = channel {
            self.nodes.insert(&name, channel);
        }
        if let Some(status) = status {
            self.usage.add(&name, status, &group, partition);
            let own = status.replicas.iter().find(|it| it.partition == partition.get());
            self.backups.extend(own.and_then(|it| Some((name.clone(), it.backup.clone()?))));
            self.versions.insert(name, status.version.clone());
        }
    }

    /// Adds what a pod of the StatefulSet reports about itself.
    fn add_pod(
        &mut self,
        name: String,
        ordinal: u32,
        status: Option<StatusResponse>,
        tls_error: Option<String>,
    ) {
        self.tls_error = self.tls_error.take().or(tls_error);
        let Some(status) = status else { return };
        self.in_set.insert(name, status.is_in_set);
        self.stored.extend(status.stored_replicas.into_iter().map(|stored| (ordinal, stored)));
        self.state_bytes = self.state_bytes.max(status.replicas.iter().map(|it| it.state_bytes).sum());
    }
}
