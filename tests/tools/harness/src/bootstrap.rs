//! The bootstrap of a group without a controller. It uses only the admin service, so nodes can run in any process.

use std::fmt::Display;

use futures::future::join_all;
use synod_proto::admin::v1::admin_client::AdminClient;
use synod_proto::admin::v1::bootstrap_request::AtLevel;
use synod_proto::admin::v1::{
    BootstrapRequest, Phase, PrepareRequest, RaiseFeatureLevelRequest, Replica, StatusRequest,
};
use synod_proto::types::v1::{Limits, Member};
use synod_types::{FeatureLevel, slot_count};
use tonic::transport::{Channel, Endpoint};

use crate::{check, eventually, soon};

/// The default name of a group.
pub const GROUP: &str = "default/sample";

/// The gRPC server at `host:port`, in plain text.
pub fn endpoint(address: impl Display) -> Endpoint {
    Endpoint::from_shared(format!("http://{address}")).unwrap()
}

/// How to reach a node.
#[derive(Clone, Debug)]
pub struct Contact {
    /// The name and the addresses that the node has as a member.
    pub member: Member,
    /// Its admin service.
    pub admin: AdminClient<Channel>,
}

impl Contact {
    /// `admin` comes from [`endpoint`] or [`Certificates::endpoint`](crate::Certificates::endpoint). Connects on first use.
    pub fn new(name: impl Display, client: impl Display, peer: impl Display, admin: &Endpoint) -> Self {
        let (node, client_address, peer_address) = (name.to_string(), client.to_string(), peer.to_string());
        let member = Member { node, client_address, peer_address, ..Member::default() };
        Self { member, admin: AdminClient::new(admin.connect_lazy()) }
    }

    /// The status of the node's replica of a partition, if it runs.
    pub async fn running_replica(&self, partition: u32) -> Result<Replica, String> {
        let status = self.admin.clone().status(StatusRequest {}).await.map_err(|error| error.to_string())?;
        let replica = status.into_inner().replicas.into_iter().find(|it| it.partition == partition);
        check(replica.ok_or("no replica")?, |it| it.phase() == Phase::Running)
    }
}

/// The bootstrap configuration of a group.
#[derive(Clone, Debug)]
pub struct Bootstrap {
    /// `namespace/name`. Defaults to [`GROUP`].
    pub group: String,
    /// Number of partitions. Defaults to 1.
    pub partitions: u32,
    /// The limits of each partition.
    pub limits: Option<Limits>,
    /// The time from which indexes start.
    pub bootstrapped_ms: u64,
    /// The level at which partitions start. Defaults to the latest one. A leader of this version raises a level that it does not
    /// serve.
    pub feature_level: FeatureLevel,
}

impl Default for Bootstrap {
    fn default() -> Self {
        Self {
            group: GROUP.into(),
            partitions: 1,
            limits: None,
            bootstrapped_ms: 1_700_000_000_000,
            feature_level: FeatureLevel::LATEST,
        }
    }
}

impl Bootstrap {
    /// Waits until a node responds, prepares a replica on it, and returns the replica as a member.
    pub async fn prepare(&self, node: &Contact, partition: u32) -> Member {
        eventually("the node responds", async || node.admin.clone().status(StatusRequest {}).await).await;
        let request = PrepareRequest { group: self.group.clone(), partition };
        let prepared = soon("the node prepares a replica", node.admin.clone().prepare(request)).await;
        Member { id: prepared.unwrap().into_inner().member_id, ..node.member.clone() }
    }

    /// The request that each initial member of a partition receives.
    pub fn request(&self, partition: u32, members: Vec<Member>) -> BootstrapRequest {
        let Self { group, partitions, limits, bootstrapped_ms, feature_level } = self.clone();
        let (members, at_level) = if feature_level == FeatureLevel::FIRST {
            (members, None)
        } else {
            (Vec::new(), Some(AtLevel { feature_level: feature_level.get(), members }))
        };
        let slots = slot_count(partitions).unwrap();
        BootstrapRequest {
            group,
            partition,
            members,
            partitions,
            slots,
            limits,
            bootstrapped_ms,
            at_level,
            ..BootstrapRequest::default()
        }
    }

    /// Bootstraps a partition on these nodes. Does not wait for a leader.
    pub async fn run(&self, nodes: &[Contact], partition: u32) -> Vec<Member> {
        let members = join_all(nodes.iter().map(|node| self.prepare(node, partition))).await;
        let request = &self.request(partition, members.clone());
        let bootstrap = |node: Contact| async move {
            // A member that already receives a snapshot from a faster one rejects the call, but runs.
            if let Err(error) = soon("the bootstrap", node.admin.clone().bootstrap(request.clone())).await {
                let what = format!("the replica runs after {error}");
                eventually(&what, async || node.running_replica(partition).await).await;
            }
        };
        join_all(nodes.iter().cloned().map(bootstrap)).await;
        members
    }

    /// Raises a partition to the latest feature level, as soon as one of these nodes leads it.
    pub async fn raise_feature_level(&self, nodes: &[Contact], partition: u32) {
        let request = RaiseFeatureLevelRequest {
            group: self.group.clone(),
            partition,
            level: FeatureLevel::LATEST.get(),
        };
        let mut admins = nodes.iter().map(|node| node.admin.clone()).cycle();
        let raise = async || admins.next().unwrap().raise_feature_level(request.clone()).await;
        eventually("the leader raises the feature level", raise).await;
    }
}
