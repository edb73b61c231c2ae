//! Who can call each RPC on the port for clients of etcd.

use std::collections::BTreeSet;

use axum::http::{self, Response};
use bytes::Bytes;
use futures::stream::{self, FuturesUnordered, StreamExt as _};
use http_body_util::{BodyExt as _, Full};
use prost_reflect::DescriptorPool;
use synod_harness::soon;
use synod_proto::ETCD_DESCRIPTORS;
use synod_types::AccessLevel::{self, Administer, Read, Write};
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tower::ServiceExt as _;

use super::tls::TlsServer;

/// The permission that each RPC requires, or `None` if it is not supported. A new RPC must be added here.
const RULES: &[(&str, Option<AccessLevel>, &str)] = &[
    ("etcdserverpb.KV", Some(Write), "Put DeleteRange Compact"),
    // A transaction with writes has the rule of `Put`.
    ("etcdserverpb.KV", Some(Read), "Range RangeStream Txn"),
    ("etcdserverpb.Watch", Some(Read), "Watch"),
    ("etcdserverpb.Lease", Some(Read), "LeaseTimeToLive LeaseLeases"),
    ("etcdserverpb.Lease", Some(Write), "LeaseGrant LeaseRevoke LeaseKeepAlive"),
    ("etcdserverpb.Cluster", Some(Read), "MemberList"),
    ("etcdserverpb.Cluster", None, "MemberAdd MemberRemove MemberUpdate MemberPromote"),
    ("etcdserverpb.Maintenance", Some(Read), "Alarm Status Defragment Hash HashKV"),
    ("etcdserverpb.Maintenance", Some(Administer), "Snapshot MoveLeader"),
    ("etcdserverpb.Maintenance", None, "Downgrade"),
    ("etcdserverpb.Auth", Some(Read), "AuthStatus Authenticate UserGet UserList RoleGet RoleList"),
    ("etcdserverpb.Auth", Some(Administer), "AuthEnable AuthDisable UserAdd UserDelete"),
    ("etcdserverpb.Auth", Some(Administer), "UserChangePassword UserGrantRole UserRevokeRole"),
    ("etcdserverpb.Auth", Some(Administer), "RoleAdd RoleDelete RoleGrantPermission RoleRevokePermission"),
    ("v3lockpb.Lock", Some(Write), "Lock Unlock"),
    ("v3electionpb.Election", Some(Read), "Leader Observe"),
    ("v3electionpb.Election", Some(Write), "Campaign Proclaim Resign"),
];

/// Some services of etcd report every error with the code `Unknown`, so only the text identifies it.
const DENIED: &str = "etcdserver: permission denied";

fn rules() -> impl Iterator<Item = (String, Option<AccessLevel>)> {
    RULES.iter().flat_map(|(service, level, methods)| {
        methods.split(' ').map(move |method| (format!("/{service}/{method}"), *level))
    })
}

async fn call(channel: &Channel, path: &str, metadata: MetadataMap) -> Response<Body> {
    // The first field is a key, a name or a leader.
    let message: &[u8] = match path.rsplit_once('/').unwrap().1 {
        "Put" | "Lock" => b"\x0a\x01a",
        "Campaign" => b"\x0a\x01b",
        "Proclaim" | "Resign" | "Watch" => b"\x0a\x00",
        _ => b"",
    };
    let frame = Bytes::from([&[0, 0, 0, 0, u8::try_from(message.len()).unwrap()], message].concat());
    send(channel, path, metadata, Body::new(Full::new(frame))).await
}

async fn send(channel: &Channel, path: &str, metadata: MetadataMap, body: Body) -> Response<Body> {
    let mut request = http::Request::post(path).body(body).unwrap();
    *request.headers_mut() = metadata.into_headers();
    request.headers_mut().insert("content-type", "application/grpc".parse().unwrap());
    request
        .headers_mut()
        .insert("grpc-timeout", format!("{}S", synod_harness::DEADLINE.as_secs()).parse().unwrap());
    soon(path, channel.clone().oneshot(request)).await.unwrap()
}

/// The error of a call that must fail before its first response.
async fn error_of(channel: &Channel, path: &str, metadata: MetadataMap) -> Status {
    let mut response = call(channel, path, metadata).await;
    if let Some(status) = Status::from_header_map(response.headers()) {
        return status;
    }
    let first = soon(path, response.body_mut().frame()).await.unwrap().unwrap();
    first.trailers_ref().and_then(Status::from_header_map).unwrap_or_else(|| panic!("{path} was served"))
}

#[test]
fn every_rpc_and_open_route_of_etcd_has_a_rule() {
    let pool = DescriptorPool::decode(ETCD_DESCRIPTORS).unwrap();
    let mut existing = BTreeSet::new();
    for service in pool.services() {
        existing.extend(service.methods().map(|it| format!("/{}/{}", service.full_name(), it.name())));
    }
    assert_eq!(existing, rules().map(|(path, _)| path).collect::<BTreeSet<_>>());
    let open = crate::etcd::http::open_routes().map(|(path, _)| path);
    assert_eq!(
        open,
        ["/health", "/readyz", "/readyz/{check}", "/livez", "/livez/{check}", "/version", "/metrics"]
    );
}

/// A watch that starts before the first write gets all later changes.
#[tokio::test]
async fn bug_user_of_another_application_is_denied_before_the_keyspace_exists() {
    let server = TlsServer::start().await;
    let channel = server.channel();
    for (path, _) in rules().filter(|(_, level)| level.is_some()) {
        let error = error_of(&channel, &path, server.grant("other", Administer)).await;
        assert_eq!(error.message(), DENIED, "{path}");
    }
}

#[tokio::test]
async fn every_rpc_of_etcd_requires_its_permission() {
    let server = TlsServer::start().await;
    let channel = server.channel();
    for path in rules().map(|(path, _)| path).chain(["/v3/kv/range".to_owned()]) {
        let error = error_of(&channel, &path, MetadataMap::new()).await;
        assert_eq!(error.code(), Code::Unauthenticated, "{path}");
    }
    for (path, required) in rules() {
        let served = call(&channel, &path, server.grant("default", required.unwrap_or(Administer))).await;
        let status = Status::from_header_map(served.headers()).unwrap_or_else(|| Status::ok(""));
        assert!(status.message() != DENIED && status.code() != Code::Unauthenticated, "{path}: {status}");
        assert_eq!(status.code() == Code::Unimplemented, required.is_none(), "{path}: {status}");
        for lower in AccessLevel::ALL.into_iter().filter(|level| Some(*level) < required) {
            let error = error_of(&channel, &path, server.grant("default", lower)).await;
            assert_eq!(error.message(), DENIED, "{path} with {lower}");
        }
    }
}

#[tokio::test]
async fn every_rpc_of_etcd_requires_its_permission_in_the_scope_of_a_certificate() {
    let server = TlsServer::start().await;
    let scopes = [
        ("delete=default", Some(Administer)),
        ("write=default", Some(Write)),
        ("all=read", Some(Read)),
        ("delete=other", None),
    ];
    let callers = scopes.map(|(scope, level)| (level, server.client("cart", scope)));
    for (path, required) in rules().filter(|(_, level)| level.is_some()) {
        for (level, channel) in &callers {
            if *level < required {
                assert_eq!(
                    error_of(channel, &path, MetadataMap::new()).await.message(),
                    DENIED,
                    "{path} with {level:?}"
                );
            } else if *level == required {
                let status =
                    Status::from_header_map(call(channel, &path, MetadataMap::new()).await.headers());
                let is_denied = |it: &Status| it.message() == DENIED || it.code() == Code::Unauthenticated;
                assert!(!status.as_ref().is_some_and(is_denied), "{path}: {status:?}");
            }
        }
    }
}

/// A node has 256 MiB for incomplete requests, and one user can use 64 MiB.
#[tokio::test]
async fn incomplete_requests_of_a_user_are_limited_to_its_share() {
    let server = TlsServer::start().await;
    let (channel, grant) = (server.channel(), server.grant("default", Write));
    // The first half of a message of 2 MiB.
    let half = Bytes::from([vec![0_u8, 0, 0x20, 0, 0], vec![0; 1 << 20]].concat());
    let start_put = |_| {
        let parts = stream::iter([Ok::<_, Status>(half.clone())]).chain(stream::pending());
        send(&channel, "/etcdserverpb.KV/Put", grant.clone(), Body::new(axum::body::Body::from_stream(parts)))
    };
    let mut incomplete: FuturesUnordered<_> = (0..65).map(start_put).collect();
    let rejected = Status::from_header_map(incomplete.next().await.unwrap().headers()).unwrap();
    assert_eq!(rejected.code(), Code::ResourceExhausted, "{rejected}");
    assert!(rejected.message().contains("too many large requests"), "{rejected}");
}
