//! Access to every RPC on every port: who can call it, and who is denied.

mod atomix;
mod certificates;
mod controller;
mod data;
mod etcd_auth;
mod expiry;
mod revocation;
mod revocation_lists;
mod rules;
mod start_up;

use std::collections::BTreeSet;
use std::error::Error as _;

use prost::Message as _;
use synod_harness::{Group, endpoint, http, soon};
use synod_node::ClientAccess;
use synod_proto::DESCRIPTORS;
use synod_proto::admin::v1::PrepareRequest;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

use self::rules::{FOR_OTHER_PARTITIONS, HTTP_ROUTES, Rule, rules};

/// The part of a file descriptor set that names the RPCs.
#[derive(prost::Message)]
struct Files {
    #[prost(message, repeated, tag = "1")]
    files: Vec<File>,
}

#[derive(prost::Message)]
struct File {
    #[prost(string, tag = "2")]
    package: String,
    #[prost(message, repeated, tag = "6")]
    services: Vec<Service>,
}

#[derive(prost::Message)]
struct Service {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "2")]
    methods: Vec<Method>,
}

#[derive(prost::Message)]
struct Method {
    #[prost(string, tag = "1")]
    name: String,
}

/// A request to the reflection service. The field that is set selects the operation.
#[derive(prost::Message)]
struct ReflectionRequest {
    #[prost(string, optional, tag = "4")]
    file_with_symbol: Option<String>,
    #[prost(string, optional, tag = "7")]
    list_services: Option<String>,
}

#[derive(prost::Message)]
struct ReflectionResponse {
    #[prost(message, optional, tag = "4")]
    files: Option<EncodedFiles>,
    #[prost(message, optional, tag = "6")]
    services: Option<ServiceNames>,
}

#[derive(prost::Message)]
struct EncodedFiles {
    #[prost(bytes = "vec", repeated, tag = "1")]
    encoded: Vec<Vec<u8>>,
}

/// Services without their methods.
#[derive(prost::Message)]
struct ServiceNames {
    #[prost(message, repeated, tag = "1")]
    services: Vec<Service>,
}

/// Calls a version of the reflection service.
async fn reflect(channel: &Channel, version: &str, request: ReflectionRequest) -> ReflectionResponse {
    let path = format!("/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo");
    let mut client = tonic::client::Grpc::new(channel.clone());
    client.ready().await.unwrap();
    let codec = ProstCodec::<ReflectionRequest, ReflectionResponse>::default();
    let request = Request::new(tokio_stream::iter([request]));
    let called = client.streaming(request, path.parse().unwrap(), codec).await;
    let mut responses = called.unwrap().into_inner();
    responses.message().await.unwrap().unwrap()
}

/// The files with the services that a node reports on its port for clients.
async fn files_of_node(channel: &Channel) -> Vec<File> {
    let mut files = Vec::new();
    // Each version of the reflection service reports only itself, not the other version.
    for version in ["v1", "v1alpha"] {
        let list = ReflectionRequest { list_services: Some(String::new()), ..ReflectionRequest::default() };
        let listed = reflect(channel, version, list).await.services.unwrap().services;
        assert!(!listed.is_empty(), "{version}");
        for Service { name, .. } in listed {
            let describe = ReflectionRequest { file_with_symbol: Some(name), ..ReflectionRequest::default() };
            let described = reflect(channel, version, describe).await.files.unwrap().encoded;
            files.extend(described.iter().map(|encoded| File::decode(&**encoded).unwrap()));
        }
    }
    files
}

#[tokio::test]
async fn every_rpc_has_a_rule() {
    let group = start_node(ClientAccess::Restricted).await;
    let channel = group.ca().connect(group.ports[&0].client, None).await.unwrap();
    let mut files = Files::decode(DESCRIPTORS).unwrap().files;
    files.extend(files_of_node(&channel).await);
    let mut existing = BTreeSet::new();
    for File { package, services } in &files {
        for Service { name, methods } in services {
            existing.extend(methods.iter().map(|method| format!("/{package}.{name}/{}", method.name)));
        }
    }
    assert!(existing.len() > 60, "{existing:?}");
    let ruled: BTreeSet<_> = rules().map(|(path, _)| path).collect();
    assert_eq!(
        existing, ruled,
        "add new RPCs to tests/system/access/rules.rs, with the callers that can use them"
    );
}

#[tokio::test]
async fn every_http_route_has_a_rule_and_serves_its_callers() {
    let ruled: BTreeSet<_> = HTTP_ROUTES.into_iter().map(|(path, _)| path).collect();
    assert_eq!(
        synod_node::http_paths().collect::<BTreeSet<_>>(),
        ruled,
        "add new routes to tests/system/access/rules.rs"
    );

    let group = start_node(ClientAccess::Restricted).await;
    let status =
        async |path| http::get(group.nodes[&0].metrics_address().unwrap(), path).await.unwrap().status;
    for (path, rule) in HTTP_ROUTES {
        // The port has no TLS, so it cannot identify callers.
        assert_eq!(rule, Rule::Everyone, "{path}");
        // A node without replicas is not ready.
        let expected = if path == "/readyz" { 503 } else { 200 };
        assert_eq!(status(path).await, expected, "{path}");
    }
    assert_eq!(status("/other").await, 404);
}

/// What happens to a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// The port has the RPC and accepts the caller.
    Accepted,
    /// The connection or the call is denied.
    Denied,
    /// The port does not have the RPC.
    Missing,
}

const GROUP: &str = "\
apiVersion: synod.dev/v1alpha1
kind: PartitionGroup
metadata: {name: sample}
spec: {partitions: 1}
";
const PRIMITIVE: &str = "\
apiVersion: synod.dev/v1alpha1
kind: Primitive
metadata: {name: users}
spec: {group: sample, kind: Map}
";

/// Calls an RPC with a request that changes nothing, because the node has no replicas and the controller no groups.
async fn call(channel: Option<&Channel>, path: &str, token: Option<&str>) -> Outcome {
    let Some(channel) = channel else { return Outcome::Denied };
    // In most requests, the first field is the group or the namespace.
    let first = match path.rsplit_once('/').unwrap() {
        // An encoded `BootstrapRequest`.
        ("/synod.admin.v1.Admin", "Restore") => "\n\x0edefault/sample",
        ("/synod.admin.v1.Admin", _) => "default/sample",
        (_, "CreateGroup") => GROUP,
        (_, "CreatePrimitive") => PRIMITIVE,
        _ => "",
    };
    let mut request =
        Request::new(tokio_stream::iter([PrepareRequest { group: first.into(), partition: 0 }]));
    if let Some(token) = token {
        request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().unwrap());
    }
    let mut client = tonic::client::Grpc::new(channel.clone());
    if client.ready().await.is_err() {
        return Outcome::Denied;
    }
    let codec = ProstCodec::<PrepareRequest, ()>::default();
    let called = client.streaming(request, path.parse().unwrap(), codec);
    match soon(path, called).await {
        Ok(_) => Outcome::Accepted,
        Err(status) => outcome(&status),
    }
}

fn outcome(status: &Status) -> Outcome {
    match status.code() {
        // The connection failed.
        _ if status.source().is_some() => Outcome::Denied,
        Code::Unauthenticated | Code::PermissionDenied => Outcome::Denied,
        Code::Unimplemented => Outcome::Missing,
        _ => Outcome::Accepted,
    }
}

/// A node with TLS and without replicas.
async fn start_node(access: ClientAccess) -> Group {
    let group = Group::default().with_tls("synod://default/sample/0");
    group.with_config(move |config| config.client_access = access).started(1).await
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Port {
    Clients,
    Replicas,
    Administrators,
}

/// The port of a node that serves RPCs with this rule.
const fn port_of(rule: Rule) -> Option<Port> {
    match rule {
        Rule::Everyone | Rule::Users | Rule::Data(_) => Some(Port::Clients),
        Rule::Replicas => Some(Port::Replicas),
        Rule::Administrators | Rule::AdministratorsWhoRead => Some(Port::Administrators),
        Rule::Rbac => None,
    }
}

#[tokio::test]
async fn each_port_of_a_node_serves_only_its_callers() {
    let group = start_node(ClientAccess::Restricted).await;
    let operator = Some("synod://default/sample");
    // This is the URI in the certificates that administrators get from the controller.
    let administrator = Some("synod://default/sample/admin");
    let replica = Some("synod://default/sample/0");
    let other_partition = Some("synod://default/sample/1");
    let client = Some("synod://default/sample/clients/cart?all=delete");
    let strangers = [
        None,
        other_partition,
        Some("synod://default/other/clients/cart?all=delete"),
        Some("synod://default/other"),
        Some("synod://default/other/admin"),
    ];
    let callers = [operator, administrator, replica, client].into_iter().chain(strangers);
    for caller in callers {
        let has_partition = caller == operator || caller == replica;
        let ports = [
            (group.ports[&0].client, Port::Clients, has_partition || caller == client),
            (group.ports[&0].peer, Port::Replicas, has_partition),
            (group.ports[&0].admin, Port::Administrators, caller == operator || caller == administrator),
        ];
        for (address, served, can_connect) in ports {
            let channel = group.ca().connect(address, caller).await.ok();
            for (path, rule) in rules() {
                let expected = match (can_connect, port_of(rule) == Some(served)) {
                    // TLS lets every client connect to this port. Other services then deny the call.
                    (_, true) if rule == Rule::Everyone => Outcome::Accepted,
                    (_, true) if caller == other_partition && path == FOR_OTHER_PARTITIONS => {
                        Outcome::Accepted
                    }
                    (_, true) if rule == Rule::AdministratorsWhoRead && caller != operator => Outcome::Denied,
                    (false, _) => Outcome::Denied,
                    (true, true) => Outcome::Accepted,
                    (true, false) => Outcome::Missing,
                };
                let outcome = call(channel.as_ref(), &path, None).await;
                assert_eq!(outcome, expected, "{path} on the port for {served:?} as {caller:?}");
            }
        }
    }
}

#[tokio::test]
async fn node_with_open_access_serves_clients_without_a_grant() {
    let group = start_node(ClientAccess::Open).await;
    let channel = group.ca().connect(group.ports[&0].client, None).await.ok();
    for (path, rule) in rules() {
        let is_served = port_of(rule) == Some(Port::Clients);
        let expected = if is_served { Outcome::Accepted } else { Outcome::Missing };
        assert_eq!(call(channel.as_ref(), &path, None).await, expected, "{path}");
    }
}

#[tokio::test]
async fn controller_serves_only_users_with_permission() {
    let address = controller::start().await;
    let channel = endpoint(address).connect().await.unwrap();
    for (path, rule) in rules() {
        for token in [None, Some("unknown"), Some("powerless"), Some("permitted")] {
            let expected = match rule {
                Rule::Rbac if token == Some("permitted") => Outcome::Accepted,
                Rule::Rbac => Outcome::Denied,
                _ => Outcome::Missing,
            };
            assert_eq!(call(Some(&channel), &path, token).await, expected, "{path} with {token:?}");
        }
    }
}
