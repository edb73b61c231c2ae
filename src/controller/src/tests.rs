//! Tests of membership planning and the controller service with real nodes, sockets and disks.

mod damage;
mod repair;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use synod_api::v1alpha1::PartitionGroup;
use synod_harness::{Addresses, GROUP, Group, check, eventually};
use synod_node::Config;
use synod_proto::controller::v1::controller_client::ControllerClient;
use synod_proto::controller::v1::{
    CreatePrimitiveRequest, DeletePrimitiveRequest, GetPrimitiveRequest, ListPrimitivesRequest,
};
use synod_proto::types::v1 as wire;
use synod_types::{Error, ErrorCode, Limits, PartitionId, slot_count};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_stream::wrappers::TcpListenerStream;

use crate::membership::{
    AdminChannel, BootstrapConfiguration, Node, Nodes, Observation, Replica, Step, can_decommission,
    carry_out, plan,
};
use crate::service::{Access, Catalog, ControllerService, Directory, GroupView, Groups, PartitionView};

const PARTITIONS: u32 = 2;

/// The number of the node with this name.
fn number(name: &str) -> usize {
    name.strip_prefix("node-").unwrap().parse().unwrap()
}

/// Nodes in this process, and the persisted state of their group.
struct Cluster {
    servers: Group,
    desired: Vec<String>,
    bootstrap_configuration: BTreeMap<u32, BootstrapConfiguration>,
    catalog: Catalog,
    partitions: u32,
    limits: Limits,
}

impl Cluster {
    async fn new(size: usize) -> Self {
        Self::with(size, PARTITIONS, |_| {}).await
    }

    async fn with(size: usize, partitions: u32, configure: fn(&mut Config)) -> Self {
        Self {
            servers: Group::default().with_config(configure).started(size).await,
            desired: (0..size).map(|number| format!("node-{number}")).collect(),
            bootstrap_configuration: BTreeMap::new(),
            catalog: Catalog::new(0),
            partitions,
            limits: Limits::default(),
        }
    }

    async fn start(&mut self, name: &str) {
        self.servers.start(number(name)).await;
    }

    fn data_dir(&self, name: &str) -> PathBuf {
        self.servers.config(number(name)).data_dir
    }

    async fn wipe(&mut self, name: &str) {
        self.servers.stop(number(name)).await;
        std::fs::remove_dir_all(self.data_dir(name)).unwrap();
        self.start(name).await;
    }

    async fn observe(&self) -> (Nodes, Vec<Observation>) {
        let mut nodes = Nodes::default();
        let mut observations = vec![Observation::default(); self.partitions as usize];
        for (number, Addresses { client, peer, admin }) in &self.servers.ports {
            let name = &format!("node-{number}");
            let channel = AdminChannel::new(&admin.to_string()).unwrap();
            let status = channel.status(Duration::from_secs(5)).await;
            nodes.insert(name, channel);
            for (partition, observation) in (0..).map(PartitionId).zip(&mut observations) {
                observation.nodes.push(Node {
                    name: name.clone(),
                    peer_address: peer.to_string(),
                    client_address: client.to_string(),
                    desired: self.desired.contains(name),
                    location: Default::default(),
                    replica: status
                        .as_ref()
                        .map_or(Replica::Unreachable, |status| Replica::of_status(status, GROUP, partition)),
                });
            }
        }
        (nodes, observations)
    }

    /// Observes, plans and executes one step for each partition. Returns true if there is nothing left to do.
    async fn reconcile(&mut self) -> bool {
        let (nodes, observations) = self.observe().await;
        let mut steps = Vec::new();
        for (id, observation) in (0..).zip(&observations) {
            let mut step = plan(observation, self.bootstrap_configuration.get(&id));
            if let Step::Bootstrap { initial_members } = step {
                let bootstrap_configuration = BootstrapConfiguration::new(
                    initial_members,
                    self.partitions,
                    &self.limits,
                    1_700_000_000_000,
                );
                assert_eq!(
                    self.bootstrap_configuration.insert(id, bootstrap_configuration.unwrap()),
                    None,
                    "a partition must be bootstrapped only once"
                );
                step = plan(observation, self.bootstrap_configuration.get(&id));
            }
            if let Step::Act { action, .. } = &step {
                // An error is visible in the next observation, which is planned again.
                let _ = carry_out(action, GROUP, PartitionId(id), &nodes).await;
            }
            steps.push(step);
        }
        self.publish(&observations, &steps);
        steps.iter().all(|step| *step == Step::Nothing)
    }

    fn publish(&self, observations: &[Observation], steps: &[Step]) {
        let partitions = observations.iter().zip(steps);
        let partitions = partitions.map(|(observation, step)| PartitionView { observation, step });
        let view = GroupView {
            namespace: "default",
            name: "sample",
            protocol: "Raft".into(),
            replicas: self.desired.len() as u32,
            slots: slot_count(self.partitions).unwrap(),
            partitions: partitions.collect(),
        };
        self.catalog.publish(view.describe());
    }

    /// Reconciles until nothing is left to do and every member is ready. No step is planned for a member that has not
    /// heard from its leader yet.
    async fn settle(&mut self) {
        eventually("the group settles", async || {
            let is_done = self.reconcile().await;
            check(self.group(), |group| is_done && group.ready)
        })
        .await;
    }

    fn group(&self) -> Arc<synod_proto::controller::v1::Group> {
        self.catalog.subscribe().borrow().values().next().unwrap().clone()
    }

    /// The nodes of the voters, according to the leader.
    fn voters(observation: &Observation) -> Vec<String> {
        let (_, leader) = observation.leader().unwrap();
        let mut voters: Vec<_> =
            leader.members.iter().filter(|member| member.votes).map(|member| member.node.clone()).collect();
        voters.sort();
        voters
    }
}

#[tokio::test]
async fn real_nodes_are_bootstrapped_replaced_and_scaled() {
    let mut cluster = Cluster::new(3).await;
    cluster.settle().await;
    let group = cluster.group();
    assert!(group.ready, "{group:#?}");
    assert_eq!(group.partitions.len(), 2);
    for partition in &group.partitions {
        assert!(partition.leader != 0 && partition.members.len() == 3 && partition.term > 0);
        let mut endpoints: Vec<_> = partition.members.iter().map(|member| member.endpoint.clone()).collect();
        endpoints.sort();
        let mut expected: Vec<_> =
            cluster.servers.ports.values().map(|ports| ports.client.to_string()).collect();
        expected.sort();
        assert_eq!(endpoints, expected);
    }

    cluster.wipe("node-1").await;
    cluster.settle().await;
    let old = &group.partitions[0].members;
    let new = &cluster.group().partitions[0].members;
    let kept = new.iter().filter(|member| old.iter().any(|old| old.id == member.id)).count();
    assert_eq!((new.len(), kept), (3, 2), "one member must be replaced");

    for name in ["node-3", "node-4"] {
        cluster.start(name).await;
        cluster.desired.push(name.into());
    }
    cluster.settle().await;
    let all = ["node-0", "node-1", "node-2", "node-3", "node-4"];
    for observation in cluster.observe().await.1 {
        assert_eq!(Cluster::voters(&observation), all);
        assert!(!can_decommission(&observation, None, "node-4"));
    }

    cluster.desired = vec!["node-4".into()];
    cluster.settle().await;
    for observation in cluster.observe().await.1 {
        assert_eq!(Cluster::voters(&observation), ["node-4"]);
        assert!(all[..4].iter().all(|name| can_decommission(&observation, None, name)));
    }
    assert!(cluster.group().ready);
}

#[tokio::test]
async fn real_nodes_move_without_a_fourth_voter() {
    let mut cluster = Cluster::with(3, 1, |_| {}).await;
    cluster.settle().await;
    let new = ["node-3", "node-4", "node-5"];
    for name in new {
        cluster.start(name).await;
    }
    cluster.desired = new.map(str::to_owned).into();
    eventually("the partition has moved", async || {
        cluster.reconcile().await;
        let observation = cluster.observe().await.1.remove(0);
        let is_settled = observation.leader().is_some_and(|(_, leader)| leader.swap.is_none());
        assert!(!is_settled || Cluster::voters(&observation).len() == 3, "{observation:#?}");
        is_settled && Cluster::voters(&observation) == new
    })
    .await;
}

struct FixedDirectory(Catalog);

impl Directory for FixedDirectory {
    fn groups(&self) -> watch::Receiver<Groups> {
        self.0.subscribe()
    }

    async fn create_group(&self, _: PartitionGroup) -> Result<(), Error> {
        Err(Error::new(ErrorCode::NotSupported, "this directory has a fixed group"))
    }

    async fn delete_group(&self, _: &str, _: &str) -> Result<(), Error> {
        Err(Error::new(ErrorCode::NotSupported, "this directory has a fixed group"))
    }
}

fn manifest(name: &str, kind: &str) -> CreatePrimitiveRequest {
    let manifest = format!(
        "apiVersion: synod.dev/v1alpha1\nkind: Primitive\nmetadata: {{name: {name}}}\nspec: {{group: sample, kind: {kind}}}\n"
    );
    CreatePrimitiveRequest { manifest }
}

#[tokio::test]
async fn primitives_are_created_listed_and_deleted_on_all_their_partitions() {
    let mut cluster = Cluster::new(1).await;
    cluster.settle().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let catalog = std::mem::replace(&mut cluster.catalog, Catalog::new(0));
    let service = ControllerService::server(Arc::new(FixedDirectory(catalog)), Access::open());
    let router = tonic::transport::Server::builder().add_service(service);
    tokio::spawn(router.serve_with_incoming(TcpListenerStream::new(listener)));
    let mut client = ControllerClient::connect(format!("http://{address}")).await.unwrap();

    for _ in 0..2 {
        let users = client.create_primitive(manifest("users", "Map")).await.unwrap().into_inner();
        assert_eq!((users.kind.as_str(), users.partitions), ("map", vec![0, 1]));
        let hits = client.create_primitive(manifest("hits", "Counter")).await.unwrap().into_inner();
        assert_eq!((hits.kind.as_str(), hits.partitions.len()), ("counter", 1));
    }
    let taken = client.create_primitive(manifest("hits", "Map")).await.unwrap_err();
    let taken = Error::from(wire::Error::from_status(&taken));
    assert_eq!(taken.code(), ErrorCode::Forbidden);
    assert!(taken.message().contains("\"hits\" is already used by an existing counter"), "{taken}");

    let list = || ListPrimitivesRequest::default();
    let found = client.list_primitives(list()).await.unwrap().into_inner().primitives;
    let found: Vec<_> =
        found.iter().map(|it| (it.name.as_str(), it.kind.as_str(), it.partitions.len())).collect();
    assert_eq!(found, [("hits", "counter", 1), ("users", "map", 2)], "the rejected map must not exist");

    let delete = |name: &str, kind: &str| DeletePrimitiveRequest {
        kind: kind.into(),
        name: name.into(),
        ..DeletePrimitiveRequest::default()
    };
    client.delete_primitive(delete("users", "map")).await.unwrap();
    let again = client.delete_primitive(delete("users", "map")).await.unwrap_err();
    assert_eq!(again.code(), tonic::Code::NotFound);
    let get = |name: &str, kind: &str| GetPrimitiveRequest {
        kind: kind.into(),
        name: name.into(),
        ..GetPrimitiveRequest::default()
    };
    assert_eq!(client.get_primitive(get("users", "Map")).await.unwrap_err().code(), tonic::Code::NotFound);
    assert_eq!(client.get_primitive(get("hits", "Counter")).await.unwrap().into_inner().name, "hits");
}
