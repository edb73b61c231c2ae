//! A keyspace whose Auth is enabled: its etcd users decide on the etcd port, and the etcd permission on all others.

use std::net::SocketAddr;

use futures::TryStreamExt as _;
use synod_gateways::etcd;
use synod_harness::{GROUP, Group, Pair, eventually, soon};
use synod_node::ClientAccess;
use synod_proto::access::v1::Grant;
use synod_proto::admin::v1::ExportBackupRequest;
use synod_proto::admin::v1::admin_client::AdminClient;
use synod_proto::etcd::etcdserverpb::auth_client::AuthClient;
use synod_proto::etcd::etcdserverpb::kv_client::KvClient;
use synod_proto::etcd::etcdserverpb::{
    AuthEnableRequest, AuthUserAddRequest, AuthUserGrantRoleRequest, AuthenticateRequest, PutRequest,
};
use synod_proto::group::v1::group_client::GroupClient;
use synod_proto::group::v1::{FollowRequest, WholeRequest};
use synod_proto::keyspace::v1::keyspace_client::KeyspaceClient;
use synod_proto::keyspace::v1::{GrantLeaseRequest, WatchRequest};
use synod_proto::primitive::v1::PrimitiveReference;
use synod_proto::types::v1::Kind;
use synod_types::AccessLevel;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use super::data::{call, grant, sign, start, start_three, with_grant};
use super::rules::{Rule, rules};

/// [`call`] names a primitive after its service.
const KEYSPACE: &str = "synod.keyspace.v1.Keyspace";

fn keyspace() -> Option<PrimitiveReference> {
    Some(PrimitiveReference { name: KEYSPACE.into(), ..Default::default() })
}

/// Opens the etcd port of a node, and adds the user `root`.
async fn serve_etcd(group: &mut Group, number: usize) -> SocketAddr {
    let options = etcd::Options { keyspace: KEYSPACE.into(), port: 2379, history: None };
    let any = (group.address, 0).into();
    let node = group.nodes.get_mut(&number).unwrap();
    let address = etcd::serve(node, any, options, etcd::Settings::default()).await.unwrap();
    let mut auth = AuthClient::new(group.endpoint(address).connect_lazy());
    auth.user_add(AuthUserAddRequest {
        name: "root".into(),
        password: "secret".into(),
        ..Default::default()
    })
    .await
    .unwrap();
    auth.user_grant_role(AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() })
        .await
        .unwrap();
    address
}

async fn enable_auth(group: &Group, etcd_port: SocketAddr) {
    AuthClient::new(group.endpoint(etcd_port).connect_lazy())
        .auth_enable(AuthEnableRequest {})
        .await
        .unwrap();
}

async fn put_as_root(etcd_port: Channel) {
    let login = AuthenticateRequest { name: "root".into(), password: "secret".into() };
    let token = AuthClient::new(etcd_port.clone()).authenticate(login).await.unwrap().into_inner().token;
    let mut put = Request::new(PutRequest { key: "k".into(), ..Default::default() });
    put.metadata_mut().insert("token", token.parse().unwrap());
    KvClient::new(etcd_port).put(put).await.unwrap();
}

/// The certificate of a client that can delete all applications.
fn client(group: &Group, etcd: Option<&str>) -> Pair {
    let mut uris = vec![format!("synod://{GROUP}/clients/cart?all=delete")];
    uris.extend(etcd.map(|level| format!("synod://{GROUP}/clients/cart/etcd/{level}")));
    group.ca().issue(&Vec::from_iter(uris.iter().map(String::as_str)))
}

fn is_denied<T>(called: &Result<T, Status>) -> bool {
    called.as_ref().is_err_and(|status| {
        assert_eq!(
            status.code() == Code::PermissionDenied,
            status.message().contains("etcd's Auth"),
            "{status}"
        );
        status.code() == Code::PermissionDenied
    })
}

/// Calls every RPC of the keyspace, and one of a map.
async fn assert_has_level(channel: &Channel, signed: Option<&[u8]>, level: Option<AccessLevel>) {
    for (path, rule) in rules().filter(|(path, _)| path.contains(KEYSPACE)) {
        let Rule::Data(required) = rule else { panic!("{path} has the rule {rule:?}") };
        let called = call(channel, &path, rule, signed).await;
        assert_eq!(is_denied(&called), level < Some(required), "{path} with {level:?}: {called:?}");
    }
    call(channel, "/synod.map.v1.Map/Clear", Rule::Data(AccessLevel::Write), signed).await.unwrap();
    if level < Some(AccessLevel::Administer) {
        let whole = WholeRequest { primitive: keyspace(), kind: Kind::Keyspace.into() };
        assert!(is_denied(&GroupClient::new(channel.clone()).delete(with_grant(whole, signed)).await));
    }
}

/// Waits until the replica of a node has applied that Auth is enabled.
async fn until_protected(channel: &Channel) {
    let request = WatchRequest { primitive: keyspace(), after_position: 0 };
    let keyspaces = KeyspaceClient::new(channel.clone());
    eventually("watches are denied", async || is_denied(&keyspaces.clone().watch(request.clone()).await))
        .await;
}

/// On a follower, so that the leader judges most calls by what the follower forwards.
#[tokio::test]
async fn every_rpc_of_a_protected_keyspace_requires_the_etcd_permission() {
    let (mut group, follower) = start_three().await;
    let etcd_port = serve_etcd(&mut group, follower).await;
    let connect = |address, own: Option<&Pair>| group.ca().endpoint(address, own).connect_lazy();
    let port = group.ports[&follower].client;
    let without = connect(port, Some(&client(&group, None)));
    let request = FollowRequest { primitive: keyspace(), ..Default::default() };
    let follow = GroupClient::new(without.clone()).follow(request).await.unwrap().into_inner();

    enable_auth(&group, etcd_port).await;
    put_as_root(connect(etcd_port, Some(&client(&group, None)))).await;
    let followed = follow.try_for_each(async |response| {
        assert_eq!(response.changes, [], "the key was written after Auth was enabled");
        Ok(())
    });
    assert!(is_denied(&soon("the open stream ends", followed).await));
    until_protected(&without).await;

    for (word, level) in [
        (None, None),
        (Some("read"), Some(AccessLevel::Read)),
        (Some("write"), Some(AccessLevel::Write)),
        (Some("delete"), Some(AccessLevel::Administer)),
    ] {
        assert_has_level(&connect(port, Some(&client(&group, word))), None, level).await;
        let etcd_level = level.map_or(0, AccessLevel::number);
        let signed = sign(group.ca(), &Grant { etcd_level, ..grant(Some(AccessLevel::Administer)) });
        assert_has_level(&connect(port, None), Some(&signed), level).await;
    }
    assert_has_level(&group.channel(follower).await, None, Some(AccessLevel::Administer)).await;
}

#[tokio::test]
async fn open_access_does_not_include_a_protected_keyspace() {
    for has_tls in [true, false] {
        let group = Group::default().with_config(|config| config.client_access = ClientAccess::Open);
        let group = if has_tls { group.with_tls("synod://default/sample/0") } else { group };
        let mut group = group.started(3).await.bootstrapped(1).await;
        let leader = group.leader().await;
        let follower = (leader + 1) % 3;
        let etcd_port = serve_etcd(&mut group, follower).await;
        enable_auth(&group, etcd_port).await;
        let anonymous = |address: SocketAddr| {
            if has_tls { group.ca().endpoint(address, None) } else { group.endpoint(address) }.connect_lazy()
        };
        put_as_root(anonymous(etcd_port)).await;
        for node in [leader, follower] {
            let port = group.ports[&node].client;
            until_protected(&anonymous(port)).await;
            assert_has_level(&anonymous(port), None, None).await;
            if has_tls {
                let reader = group.ca().endpoint(port, Some(&client(&group, Some("read")))).connect_lazy();
                assert_has_level(&reader, None, Some(AccessLevel::Read)).await;
            }
        }
    }
}

#[tokio::test]
async fn client_cannot_claim_the_permission_that_nodes_forward() {
    use synod_proto::primitive::v1::{Query, query};
    use synod_proto::session::v1::session_client::SessionClient;
    use synod_proto::session::v1::{self as session, ClientFrame, Hello, reply, request};
    use synod_types::{ErrorCode, PrimitiveId, PrimitiveKind};

    let (mut group, ca) = start().await;
    let etcd_port = serve_etcd(&mut group, 0).await;
    enable_auth(&group, etcd_port).await;
    let channel = ca.endpoint(group.ports[&0].client, Some(&client(&group, None))).connect_lazy();
    let query = Query {
        primitive: PrimitiveId::of("default", PrimitiveKind::Keyspace, KEYSPACE).get(),
        operation: Some(query::Operation::KeyspaceListLeases(Default::default())),
        ..Default::default()
    };
    let query = prost::Message::encode_to_vec(&query).into();
    let body = request::Body::Query(session::Query { consistency: 1, seen_index: 0, query });
    let frame = ClientFrame {
        hello: Some(Hello { group: GROUP.into(), partition: 0, client: "another node".into() }),
        requests: vec![session::Request { tag: 1, body: Some(body) }],
        ..Default::default()
    };
    let frames = futures::StreamExt::chain(futures::stream::iter([frame]), futures::stream::pending());
    let mut request = synod_proto::session_stream(frames);
    request.metadata_mut().insert("synod-etcd-level", MetadataValue::from(3));
    request.metadata_mut().insert_bin("synod-caller-bin", MetadataValue::from_bytes(b"etcd:root"));
    let mut answers = SessionClient::new(channel).stream(request).await.unwrap().into_inner();
    let replies = answers.message().await.unwrap().unwrap().replies;
    let Some(reply::Body::Error(error)) = &replies[0].body else { panic!("{replies:?}") };
    assert_eq!(ErrorCode::from_number(error.code), ErrorCode::Forbidden);
}

#[tokio::test]
async fn export_of_a_protected_keyspace_requires_the_highest_etcd_permission() {
    let (mut group, ca) = start().await;
    let etcd_port = serve_etcd(&mut group, 0).await;
    let channel = ca.connect(group.ports[&0].admin, Some("synod://default/sample/admin")).await.unwrap();
    let request = ExportBackupRequest { group: GROUP.into(), partition: 0 };
    let export = async |level: AccessLevel| {
        let signed = sign(&ca, &Grant { etcd_level: level.number(), ..grant(Some(AccessLevel::Read)) });
        AdminClient::new(channel.clone()).export_backup(with_grant(request.clone(), Some(&signed))).await
    };
    let running = export(AccessLevel::Write).await.unwrap().into_inner();
    enable_auth(&group, etcd_port).await;
    let lease = GrantLeaseRequest { primitive: keyspace(), ttl_ms: 60_000, ..Default::default() };
    KeyspaceClient::new(group.channel(0).await).grant_lease(lease).await.unwrap();
    assert!(is_denied(&soon("the running export ends", running.try_collect::<Vec<_>>()).await));

    let denial = export(AccessLevel::Write).await.unwrap_err();
    for fix in ["verb delete for partitiongroups.synod.dev/etcd with the name sample", "--allow-etcd delete"]
    {
        assert!(denial.message().contains(fix), "{denial}");
    }
    export(AccessLevel::Administer).await.unwrap().into_inner().message().await.unwrap().unwrap();
    // A replica serves two exports at a time, and notices the end of the earlier ones a little later.
    eventually("an administrator exports", async || {
        group.admin(0).await.export_backup(request.clone()).await
    })
    .await;
}
