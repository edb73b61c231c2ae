//! Reads the status of all replicas from their pods.

use std::collections::HashMap;
use std::fmt::Debug;
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use kube::ResourceExt as _;
use parking_lot::Mutex;
use synod_api::names;
use synod_controller::channel::NodeTls;
use synod_controller::decide::stalls::Stalls;
use synod_controller::membership::{AdminChannel, Location, Node, Nodes, Replica, Unanswered, probe};
use synod_proto::admin::v1::StatusResponse;

use crate::kubernetes::group::apply::certificates::Certificates;
use crate::kubernetes::group::apply::revocations::Reported;
use crate::kubernetes::group::node_set::{NodeReport, NodeSet, ReplicaObjects, SetId};
use crate::kubernetes::group::partition::Partition;
use crate::kubernetes::group::plan::layout;
use crate::kubernetes::group::state::GroupState;
use crate::kubernetes::group::{ADMIN_PORT, CLIENT_PORT, Context, PEER_PORT, Scope};
use crate::kubernetes::pod::Pod;

/// Timeout of a status request.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum number of concurrent status requests per group.
const CONCURRENT_REQUESTS: usize = 64;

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
    fn update(&self, scope: &Scope, observed: &mut [Partition]) {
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
pub(crate) async fn request(state: &mut GroupState<'_>, context: &Context) {
    let GroupState { scope, group, sets, partitions, certificates, revocations, .. } = state;
    let is_shared = layout::of(group).is_some();
    let mut requests = Vec::new();
    for set in sets.iter() {
        for replica in &set.replicas {
            let channel = connection(scope, &context.connections, set.id, replica, certificates);
            requests.push(request_status(channel, scope.node(set.id, replica.ordinal)));
        }
    }
    let mut responses = futures::stream::iter(requests).buffered(CONCURRENT_REQUESTS);
    for set in sets {
        for replica in &mut set.replicas {
            let response = responses.next().await.unwrap_or_default();
            for partition in partitions.iter_mut().filter(|it| is_shared || SetId::home_of(it.id) == set.id) {
                add_node(partition, scope, set.id, replica, &response);
            }
            let pod = scope.pod(set.id, replica.ordinal);
            if let Some(status) = response.status.as_ref().filter(|status| !status.tls_problem.is_empty()) {
                certificates.unloaded.get_or_insert_with(|| format!("{pod}: {}", status.tls_problem));
            }
            revocations.reported.extend(replica.pod.as_ref().map(|_| (pod, response.revocations())));
            replica.report = response.status.map(|status| NodeReport {
                is_in_set: status.is_in_set,
                state_bytes: status.replicas.iter().map(|it| it.state_bytes).sum(),
                stored: status.stored_replicas,
            });
        }
    }
    context.stalls.update(scope, partitions);
}

/// The result of a status request.
#[derive(Default)]
struct Response {
    channel: Option<AdminChannel>,
    status: Option<StatusResponse>,
    /// Why the TLS handshake has failed.
    tls_error: Option<String>,
}

impl Response {
    fn revocations(&self) -> Reported {
        let Some((channel, status)) = self.channel.as_ref().zip(self.status.as_ref()) else {
            return Reported::NoResponse;
        };
        Reported::List(Box::new(channel.clone()), status.revocations.clone().unwrap_or_default())
    }
}

/// Requests the status of a pod.
async fn request_status(channel: Option<AdminChannel>, name: String) -> Response {
    let Some(admin) = &channel else { return Response::default() };
    let (status, tls_error) = match probe(admin, STATUS_TIMEOUT).await {
        // Another pod might have this IP address by now.
        Ok(status) => (Some(status).filter(|status| status.node == name), None),
        Err(Unanswered::Tls(error)) => (None, Some(format!("{name}: {}", error.message()))),
        Err(Unanswered::Other(_)) => (None, None),
    };
    Response { channel, status, tls_error }
}

/// Adds a node that can have a replica of a partition, with what it reports about that.
fn add_node(
    partition: &mut Partition,
    scope: &Scope,
    set: SetId,
    replica: &ReplicaObjects,
    response: &Response,
) {
    let name = scope.node(set, replica.ordinal);
    let host = host(scope, set, replica.ordinal);
    let group = scope.label();
    let of_status = |status| Replica::of_status(status, &group, partition.id);
    partition.observation.nodes.push(Node {
        name: name.clone(),
        peer_address: format!("{host}:{PEER_PORT}"),
        client_address: format!("{host}:{CLIENT_PORT}"),
        desired: replica.desired,
        location: Location { host: replica.host().map(str::to_owned), zone: replica.zone.clone() },
        replica: response.status.as_ref().map_or(Replica::Unreachable, of_status),
    });
    partition.tls_error = partition.tls_error.take().or_else(|| response.tls_error.clone());
    if let Some(channel) = &response.channel {
        partition.nodes.insert(&name, channel.clone());
    }
    if let Some(status) = &response.status {
        partition.usage.add(&name, status, &group, partition.id);
        let own = status.replicas.iter().find(|it| it.partition == partition.id.get());
        partition.backups.extend(own.and_then(|it| Some((name.clone(), it.backup.clone()?))));
        partition.versions.insert(name, status.version.clone());
    }
}

/// The connections to the running pods of some sets.
pub(crate) fn connect(
    scope: &Scope,
    connections: &Connections,
    sets: &[NodeSet],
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
    set: SetId,
    replica: &ReplicaObjects,
    certificates: &Certificates,
) -> Option<AdminChannel> {
    let pod =
        replica.pod.as_deref().filter(|_| !certificates.without_certificate.contains(&set.namesake()))?;
    let tls = certificates.ca_pem.as_ref().map(|ca_pem| NodeTls {
        ca_pem: ca_pem.clone(),
        server_name: Some(host(scope, set, replica.ordinal)),
        client: certificates.operator.clone(),
    });
    let status = pod.status.as_ref()?;
    let is_running = status.phase.as_deref() == Some("Running");
    connections.to(pod, status.pod_ip.as_deref().filter(|_| is_running)?, tls)
}

/// The DNS name of a pod.
fn host(scope: &Scope, set: SetId, ordinal: u32) -> String {
    format!(
        "{}.{}.{}.svc",
        scope.pod(set, ordinal),
        names::headless_service(&scope.name, set.namesake()),
        scope.namespace
    )
}
