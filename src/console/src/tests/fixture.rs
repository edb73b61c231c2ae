//! A console for the group `shop/orders`, and an HTTP client.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::body::{Body, BodyDataStream, to_bytes};
use futures::StreamExt as _;
use hyper::{Response, StatusCode};
use serde_json::Value;
use synod_api::v1alpha1::PartitionGroup;
use synod_controller::service::{
    Access, Catalog, ClientCertificate, Directory, GroupKey, Groups, Permission, Resource, Reviews, User,
    Verb,
};
use synod_harness::http::Request;
use synod_harness::{Group, Pair, soon};
use synod_node::ClientAccess;
use synod_proto::controller::v1 as wire;
use synod_proto::map::v1::PutRequest;
use synod_proto::map::v1::map_client::MapClient;
use synod_proto::primitive::v1::PrimitiveReference;
use synod_types::{Error, slot_count};
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::{Console, Source};

const GROUP: &str = "shop/orders";

/// The parameters that name the group.
pub(super) const ORDERS: &str = "namespace=shop&group=orders";

/// The token of each user is its name.
struct Users;

#[tonic::async_trait]
impl Reviews for Users {
    async fn identify(&self, token: &str) -> Result<Option<User>, Error> {
        let is_known = ["admin", "viewer", "cart", "stranger"].contains(&token);
        Ok(is_known.then(|| User { name: token.into(), ..User::default() }))
    }

    async fn allows(&self, user: &User, wanted: &Permission) -> Result<bool, Error> {
        let what = (wanted.verb, wanted.resource, wanted.name.as_str());
        Ok(match user.name.as_str() {
            "admin" => true,
            _ if wanted.namespace != "shop" => false,
            "viewer" => {
                matches!(what, (Verb::Get | Verb::List, Resource::PartitionGroups | Resource::Primitives, _))
            }
            "cart" => matches!(
                what,
                (Verb::Get, Resource::PartitionGroups, "orders")
                    | (Verb::Update, Resource::GroupData, "orders/cart")
            ),
            _ => false,
        })
    }
}

struct Cluster {
    catalog: Catalog,
    operator: Option<ClientCertificate>,
}

impl Directory for Cluster {
    fn groups(&self) -> watch::Receiver<Groups> {
        self.catalog.subscribe()
    }

    async fn create_group(&self, _: PartitionGroup) -> Result<(), Error> {
        panic!("the console is read-only")
    }

    async fn delete_group(&self, _: &str, _: &str) -> Result<(), Error> {
        panic!("the console is read-only")
    }

    async fn operator_certificate(&self, _: &str, _: &str) -> Result<ClientCertificate, Error> {
        Ok(self.operator.clone().unwrap())
    }
}

struct Resources {
    groups: Vec<Arc<PartitionGroup>>,
    metrics: Vec<String>,
}

impl Source for Resources {
    fn groups(&self) -> Vec<Arc<PartitionGroup>> {
        self.groups.clone()
    }

    fn group(&self, (namespace, name): &GroupKey) -> Option<Arc<PartitionGroup>> {
        let wanted = (Some(namespace), Some(name));
        self.groups
            .iter()
            .find(|it| (it.metadata.namespace.as_ref(), it.metadata.name.as_ref()) == wanted)
            .cloned()
    }

    fn metrics_addresses(&self, _: &GroupKey) -> Vec<String> {
        self.metrics.clone()
    }
}

/// A group with these conditions: type, status and reason.
pub(super) fn resource(namespace: &str, name: &str, conditions: &[[&str; 3]]) -> PartitionGroup {
    let condition = |[name, status, reason]: &[&str; 3]| {
        serde_json::json!({
            "type": name, "status": status, "reason": reason, "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z",
        })
    };
    let group = serde_json::json!({
        "apiVersion": synod_api::API_VERSION,
        "kind": "PartitionGroup",
        "metadata": {"namespace": namespace, "name": name},
        "spec": {"partitions": 1, "replicas": 1},
        "status": {"conditions": conditions.iter().map(condition).collect::<Vec<_>>(), "faultTolerance": "none"},
    });
    serde_json::from_value(group).unwrap()
}

/// A running console.
pub(super) struct Served {
    address: SocketAddr,
    group: Option<Group>,
}

impl Served {
    /// Groups without nodes.
    pub(super) async fn of(groups: Vec<PartitionGroup>) -> Self {
        let resources = Resources { groups: groups.into_iter().map(Arc::new).collect(), metrics: Vec::new() };
        Self::start(Cluster { catalog: Catalog::new(0), operator: None }, resources).await
    }

    async fn start(cluster: Cluster, resources: Resources) -> Self {
        Self::console(Console::new(Arc::new(cluster), Access::reviewed(Users), resources)).await
    }

    pub(super) async fn console(console: Console) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(console.serve(listener));
        Self { address, group: None }
    }

    /// The group `shop/orders` on one node with TLS.
    pub(super) async fn with_node(client_access: ClientAccess) -> Self {
        let mut group = Group::default().with_config(move |config| config.client_access = client_access);
        group.settings.group = GROUP.into();
        let group = group.with_tls(&format!("synod://{GROUP}/0")).started(1).await.bootstrapped(1).await;
        let (node, ca, id) = (&group.nodes[&0], group.ca(), group.replica(0).await.member_id);
        let Pair { certificate, key } =
            ca.issue(&[&format!("synod://{GROUP}"), &synod_grants::signer_uri(GROUP)]);
        let operator = ClientCertificate { certificate, key };
        let member = wire::Member { id, endpoint: node.client_address().to_string(), ..Default::default() };
        let catalog = Catalog::new(0);
        catalog.publish(wire::Group {
            namespace: "shop".into(),
            name: "orders".into(),
            slots: slot_count(1).unwrap(),
            partitions: vec![wire::Partition { leader: id, members: vec![member], ..Default::default() }],
            ca_pem: ca.pem(),
            requires_grant: client_access == ClientAccess::Restricted,
            ..Default::default()
        });
        let groups = vec![Arc::new(resource("shop", "orders", &[]))];
        let resources = Resources { groups, metrics: vec![node.metrics_address().unwrap().to_string()] };
        let served = Self::start(Cluster { catalog, operator: Some(operator) }, resources).await;
        Self { group: Some(group), ..served }
    }

    /// Writes to the map `users`.
    pub(super) async fn put(&self, application: &str, key: &str, value: &[u8]) {
        let primitive = PrimitiveReference {
            application: application.into(),
            name: "users".into(),
            ..Default::default()
        };
        let (key, value) = (key.into(), value.to_vec().into());
        let request = PutRequest { primitive: Some(primitive), key, value, ..Default::default() };
        MapClient::new(self.group.as_ref().unwrap().channel(0).await).put(request).await.unwrap();
    }

    /// A later header replaces an earlier one.
    pub(super) async fn send(
        &self,
        method: &str,
        path: &str,
        headers: &[(&'static str, &str)],
    ) -> Response<Body> {
        let request = Request::new(method, self.address, path).header("host", "localhost");
        let request = headers.iter().fold(request, |request, (name, value)| request.header(name, value));
        request.open().await.unwrap().map(Body::new)
    }

    async fn api(&self, user: &str, route: &str) -> Response<Body> {
        self.send("GET", &format!("/api/{route}"), &[("authorization", &format!("Bearer {user}"))]).await
    }

    pub(super) async fn get(&self, user: &str, route: &str) -> Value {
        let response = self.api(user, route).await;
        let (status, body) = (response.status(), json_of(response).await);
        assert_eq!(status, StatusCode::OK, "{user} {route}: {body}");
        body
    }

    /// The status and the message of a request that must fail.
    pub(super) async fn error(&self, user: &str, route: &str) -> (u16, String) {
        let response = self.api(user, route).await;
        let status = response.status().as_u16();
        assert_ne!(status, 200, "{user} {route}");
        (status, json_of(response).await["error"]["message"].as_str().unwrap().to_owned())
    }

    /// Starts a watch, and waits for its first line.
    pub(super) async fn watch(&self, user: &str, route: &str) -> Lines {
        let response = self.api(user, route).await;
        assert_eq!(response.status(), StatusCode::OK);
        let mut lines = Lines { chunks: response.into_body().into_data_stream(), rest: Vec::new() };
        lines.next().await.unwrap();
        lines
    }
}

async fn json_of(response: Response<Body>) -> Value {
    serde_json::from_slice(&to_bytes(response.into_body(), usize::MAX).await.unwrap()).unwrap()
}

/// The response of a watch.
pub(super) struct Lines {
    chunks: BodyDataStream,
    rest: Vec<u8>,
}

impl Lines {
    pub(super) async fn next(&mut self) -> Option<Value> {
        loop {
            if let Some(end) = self.rest.iter().position(|byte| *byte == b'\n') {
                return Some(serde_json::from_slice(self.rest.drain(..=end).as_slice()).unwrap());
            }
            self.rest.extend(soon("a line", self.chunks.next()).await?.unwrap());
        }
    }
}
