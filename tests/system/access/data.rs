//! Access to the data of a group: every RPC of the client port, with every kind of grant.

use std::time::SystemTime;

use futures::stream::{self, FuturesUnordered, StreamExt as _, TryStreamExt as _};
use synod_grants::{CLOCK_SKEW, Signer, signer_uri};
use synod_harness::{Certificates, DEADLINE, GROUP, Group, Pair};
use synod_node::ClientAccess;
use synod_proto::GRANT_METADATA;
use synod_proto::access::v1::{ApplicationGrant, Grant};
use synod_proto::admin::v1::ExportBackupRequest;
use synod_proto::admin::v1::admin_client::AdminClient;
use synod_proto::map::v1::PutRequest;
use synod_proto::map::v1::map_client::MapClient;
use synod_proto::primitive::v1::PrimitiveReference;
use synod_proto::types::v1::Error;
use synod_types::AccessLevel;
use tokio::time::timeout;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

use super::rules::{Rule, rules};
use super::{Outcome, outcome, start_node};

/// The beginning of all requests for primitives.
#[derive(Clone, PartialEq, prost::Message)]
struct AnyRequest {
    #[prost(message, optional, tag = "1")]
    primitive: Option<PrimitiveReference>,
}

/// A node whose only partition has a leader.
pub(super) async fn start() -> (Group, Certificates) {
    let group = start_node(ClientAccess::Restricted).await.bootstrapped(1).await;
    let ca = group.ca().clone();
    (group, ca)
}

/// Three nodes with one partition, and the number of a follower.
pub(super) async fn start_three() -> (Group, usize) {
    let group = Group::default().with_tls("synod://default/sample/0").started(3).await.bootstrapped(1).await;
    let follower = (group.leader().await + 1) % 3;
    (group, follower)
}

pub(super) fn now_s() -> u64 {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs()
}

/// A grant that is valid for a minute.
pub(super) fn grant(level: Option<AccessLevel>) -> Grant {
    Grant {
        group: GROUP.into(),
        user: "alice".into(),
        not_before_s: now_s(),
        expires_s: now_s() + 60,
        level: level.map_or(0, AccessLevel::number),
        applications: Vec::new(),
        etcd_level: 0,
    }
}

/// Signs a grant with the certificate of the operator for its group.
pub(super) fn sign(ca: &Certificates, grant: &Grant) -> Vec<u8> {
    sign_as(ca, &signer_uri(&grant.group), grant)
}

/// Signs a grant with a certificate that has this URI.
fn sign_as(ca: &Certificates, uri: &str, grant: &Grant) -> Vec<u8> {
    let Pair { certificate, key } = ca.issue(&[uri]);
    Signer::from_pem(&certificate, &key).unwrap().sign(grant).unwrap()
}

pub(super) fn with_grant<T>(message: T, signed: Option<&[u8]>) -> Request<T> {
    let mut request = Request::new(message);
    if let Some(signed) = signed {
        request.metadata_mut().insert_bin(GRANT_METADATA, MetadataValue::from_bytes(signed));
    }
    request
}

/// Calls an RPC for a primitive whose name is that of its service.
pub(super) async fn call(
    channel: &Channel,
    path: &str,
    rule: Rule,
    signed: Option<&[u8]>,
) -> Result<(), Status> {
    let service = path.split('/').nth(1).unwrap();
    if let Some(method) =
        path.strip_prefix("/synod.group.v1.Group/").filter(|_| matches!(rule, Rule::Data(_)))
    {
        return timeout(DEADLINE, call_group(channel, method, signed))
            .await
            .unwrap_or_else(|_| panic!("timeout: {path}"));
    }
    let reference = PrimitiveReference { name: service.into(), ..PrimitiveReference::default() };
    let message = AnyRequest { primitive: matches!(rule, Rule::Data(_)).then_some(reference) };
    let mut client = tonic::client::Grpc::new(channel.clone());
    client.ready().await.unwrap();
    let codec = ProstCodec::<AnyRequest, ()>::default();
    let request = with_grant(tokio_stream::iter([message]), signed);
    let called = timeout(DEADLINE, client.streaming(request, path.parse().unwrap(), codec)).await;
    called.unwrap_or_else(|_| panic!("timeout: {path}")).map(drop)
}

/// Calls an RPC of the service `Group` for an existing primitive, up to the first response with data.
async fn call_group(channel: &Channel, method: &str, signed: Option<&[u8]>) -> Result<(), Status> {
    use synod_proto::group::v1::consume_request::Source;
    use synod_proto::group::v1::{self as group, acquire_all_request};
    use synod_proto::types::v1::Kind;
    use synod_proto::{objects, queue};

    let mut client = group::group_client::GroupClient::new(channel.clone());
    let primitive = Some(PrimitiveReference { name: method.into(), ..PrimitiveReference::default() });
    let kind = match method {
        "Combine" => Kind::Multimap,
        "Follow" => Kind::Keyspace,
        "GetObject" | "PutObject" => Kind::Objects,
        "Consume" => Kind::Queue,
        _ => Kind::Map,
    }
    .into();
    let create = group::ConfigureRequest { primitive: primitive.clone(), kind, options: None };
    let created = client.configure(with_grant(create, signed)).await;
    let whole = with_grant(group::WholeRequest { primitive: primitive.clone(), kind }, signed);
    macro_rules! stream {
        ($method:ident, $request:expr) => {
            client.$method(with_grant($request, signed)).await?.into_inner().try_next().await.map(drop)
        };
    }
    match method {
        "Configure" => created.map(drop),
        "GetOptions" => client.get_options(whole).await.map(drop),
        "Len" => client.len(whole).await.map(drop),
        "Stats" => client.stats(whole).await.map(drop),
        "Ttl" => {
            let ttl = Some(synod_proto::primitive::v1::TtlRequest { keys: vec!["k".into()], of_key: None });
            client.ttl(with_grant(group::TtlRequest { primitive, kind, ttl }, signed)).await.map(drop)
        }
        "Clear" => client.clear(whole).await.map(drop),
        "Delete" => client.delete(whole).await.map(drop),
        "ListPrimitives" => stream!(list_primitives, group::ListPrimitivesRequest::default()),
        "List" => stream!(list, group::ListRequest { primitive, kind, ..Default::default() }),
        "Watch" => stream!(watch, group::WatchRequest { primitive, kind, ..Default::default() }),
        "Combine" => stream!(
            combine,
            group::CombineRequest { primitive, operation: 1, keys: vec!["k".into()], after: String::new() }
        ),
        "Follow" => stream!(follow, group::FollowRequest { primitive, ..Default::default() }),
        "GetObject" => stream!(get_object, group::GetObjectRequest { primitive, name: "o".into() }),
        "AcquireAll" => {
            let locks = vec![acquire_all_request::Wanted { name: "lock".into(), mode: 0 }];
            let request = group::AcquireAllRequest {
                locks,
                request_id: "r".into(),
                lease_ms: 60_000,
                max_wait_ms: Some(0),
                ..Default::default()
            };
            client.acquire_all(with_grant(request, signed)).await.map(drop)
        }
        "PutObject" => {
            let object =
                Some(objects::v1::CommitRequest { primitive, name: "o".into(), ..Default::default() });
            let request = group::PutObjectRequest { object, last: true, ..Default::default() };
            client.put_object(with_grant(stream::iter([request]), signed)).await.map(drop)
        }
        "Consume" => {
            // Without a visibility timeout, a request that is allowed fails as invalid instead of waiting.
            let source = Some(Source::Queue(queue::v1::ReceiveRequest { primitive, ..Default::default() }));
            let request =
                with_grant(stream::iter([group::ConsumeRequest { source, credit: 1, stop: false }]), signed);
            client.consume(request).await?.into_inner().try_collect::<Vec<_>>().await.map(drop)
        }
        _ => panic!("no request for {method}"),
    }
}

#[tokio::test]
async fn every_rpc_for_data_requires_a_grant_with_its_permission() {
    let (group, ca) = start().await;
    let channel = ca.connect(group.ports[&0].client, None).await.unwrap();
    let everything = Some(AccessLevel::Administer);
    let expired = now_s() - CLOCK_SKEW.as_secs();
    let other = ApplicationGrant { application: "other".into(), level: AccessLevel::Administer.number() };
    let users = |level| Some((sign(&ca, &grant(level)), level));
    let callers = [
        // This one comes first, because its calls create the primitives.
        ("administrator", users(everything)),
        ("writer", users(Some(AccessLevel::Write))),
        ("reader", users(Some(AccessLevel::Read))),
        (
            "user of another application",
            Some((sign(&ca, &Grant { applications: vec![other], ..grant(None) }), None)),
        ),
        ("without a grant", None),
    ];
    let invalid = [
        ("of another group", sign(&ca, &Grant { group: "default/other".into(), ..grant(everything) })),
        ("expired", sign(&ca, &Grant { expires_s: expired, ..grant(everything) })),
        ("signed by another CA", sign(&Certificates::default(), &grant(everything))),
        ("signed by an administrator", sign_as(&ca, "synod://default/sample/admin", &grant(everything))),
    ];
    let is_for_clients = |rule| matches!(rule, Rule::Users | Rule::Data(_));
    for (path, rule) in rules().filter(|(_, rule)| is_for_clients(*rule)) {
        for (caller, signed) in &callers {
            let is_allowed = match (rule, signed) {
                (_, None) => false,
                (Rule::Data(required), Some((_, level))) => *level >= Some(required),
                (_, Some(_)) => true,
            };
            let signed = signed.as_ref().map(|(signed, _)| &**signed);
            let called = call(&channel, &path, rule, signed).await;
            let outcome = called.as_ref().map_or_else(outcome, |()| Outcome::Accepted);
            let expected = if is_allowed { Outcome::Accepted } else { Outcome::Denied };
            assert_eq!(outcome, expected, "{path} as {caller}: {called:?}");
        }
        for (what, signed) in &invalid {
            let denied = call(&channel, &path, rule, Some(signed)).await.unwrap_err();
            assert_eq!(outcome(&denied), Outcome::Denied, "{path} with a grant {what}");
        }
    }
}

/// On a follower, so that the leader judges most calls by the certificate that the follower forwards.
#[tokio::test]
async fn every_rpc_for_data_requires_a_certificate_with_its_permission() {
    let (group, follower) = start_three().await;
    let callers = [
        // This one comes first, because its calls create the primitives.
        ("all=delete", Some(AccessLevel::Administer)),
        ("write=default", Some(AccessLevel::Write)),
        ("all=read&delete=other", Some(AccessLevel::Read)),
        ("delete=other", None),
    ];
    let callers = callers.map(|(scope, level)| {
        let endpoint =
            group.ca().endpoint(group.ports[&follower].client, Some(&group.ca().client("cart", scope)));
        (scope, level, endpoint.connect_lazy())
    });
    for (path, rule) in rules().filter(|(_, rule)| matches!(rule, Rule::Users | Rule::Data(_))) {
        for (scope, level, channel) in &callers {
            let called = call(channel, &path, rule, None).await;
            if !matches!(rule, Rule::Data(required) if *level < Some(required)) {
                let outcome = called.as_ref().map_or_else(outcome, |()| Outcome::Accepted);
                assert_eq!(outcome, Outcome::Accepted, "{path} with {scope}: {called:?}");
                continue;
            }
            let denied = called.expect_err(&format!("{path} with {scope}"));
            assert_eq!(denied.code(), Code::PermissionDenied, "{path} with {scope}: {denied}");
            let message = denied.message();
            assert!(
                message.contains("certificate:cart") && message.contains("too narrow"),
                "{path}: {message}"
            );
        }
    }
}

#[tokio::test]
async fn export_requires_an_administrator_who_can_read_all_data() {
    let (group, ca) = start().await;
    let one = ApplicationGrant { application: "default".into(), level: AccessLevel::Administer.number() };
    let reader = grant(Some(AccessLevel::Read));
    let administrator = Some("synod://default/sample/admin");
    for (certificate, signed, expected) in [
        (administrator, Some(sign(&ca, &reader)), Outcome::Accepted),
        (administrator, None, Outcome::Denied),
        (administrator, Some(sign(&ca, &Grant { applications: vec![one], ..grant(None) })), Outcome::Denied),
        (administrator, Some(sign_as(&ca, "synod://default/sample/admin", &reader)), Outcome::Denied),
        (Some("synod://default/sample/0"), Some(sign(&ca, &reader)), Outcome::Denied),
    ] {
        let request =
            with_grant(ExportBackupRequest { group: GROUP.into(), partition: 0 }, signed.as_deref());
        let called = match group.ca().connect(group.ports[&0].admin, certificate).await.ok() {
            Some(channel) => AdminClient::new(channel).export_backup(request).await.map(drop),
            None => Err(tonic::Status::unauthenticated("the handshake has failed")),
        };
        assert_eq!(called.as_ref().map_or_else(outcome, |()| Outcome::Accepted), expected, "{called:?}");
    }
}

#[tokio::test]
async fn top_has_only_the_names_of_applications_that_the_user_can_read() {
    use synod_proto::admin::v1::TopRequest;
    use synod_proto::admin::v1::load_client::LoadClient;
    let (group, ca) = start().await;
    let channel = ca.connect(group.ports[&0].client, None).await.unwrap();
    let everything = sign(&ca, &grant(Some(AccessLevel::Write)));
    for application in ["cart", "till"] {
        let primitive =
            PrimitiveReference { application: application.into(), name: "hits".into(), ..Default::default() };
        let request =
            synod_proto::counter::v1::IncrementRequest { primitive: Some(primitive), delta: 1, wrap: false };
        let mut counters = synod_proto::counter::v1::counter_client::CounterClient::new(channel.clone());
        counters.increment(with_grant(request, Some(&everything))).await.unwrap();
    }
    let names = async |signed: &[u8]| {
        let request = with_grant(TopRequest::default(), Some(signed));
        let top = LoadClient::new(channel.clone()).top(request).await.unwrap().into_inner();
        let lists = [top.applications, top.primitives, top.clients];
        std::collections::BTreeSet::from_iter(lists.into_iter().flatten().map(|it| it.application))
    };
    synod_harness::eventually("both applications have accounts", async || {
        synod_harness::check(names(&everything).await, |it| it.contains("cart") && it.contains("till"))
    })
    .await;
    let cart = ApplicationGrant { application: "cart".into(), level: AccessLevel::Read.number() };
    assert_eq!(
        Vec::from_iter(names(&sign(&ca, &Grant { applications: vec![cart], ..grant(None) })).await),
        ["cart"]
    );
    assert!(names(&sign(&ca, &grant(None))).await.is_empty());
}

#[tokio::test]
async fn denial_names_the_command_that_grants_the_permission() {
    let (group, ca) = start().await;
    let channel = ca.connect(group.ports[&0].client, None).await.unwrap();
    let path = "/synod.map.v1.Map/Clear";
    let rule = Rule::Data(AccessLevel::Write);
    call(&channel, path, rule, Some(&sign(&ca, &grant(Some(AccessLevel::Write))))).await.unwrap();
    let denied = call(&channel, path, rule, Some(&sign(&ca, &grant(Some(AccessLevel::Read))))).await;
    let message = Error::from_status(&denied.unwrap_err()).message;
    assert!(message.contains("--verb=update --resource=partitiongroups.synod.dev/data"), "{message}");
    assert!(
        message.contains("--resource-name=sample/default") && message.contains("--user=alice"),
        "{message}"
    );
}

/// A node has 256 MiB for incomplete requests, and one user can use 64 MiB.
#[tokio::test]
async fn incomplete_requests_of_a_user_are_limited_to_its_share() {
    let (group, ca) = start().await;
    let channel = ca.connect(group.ports[&0].client, None).await.unwrap();
    let sign_for = |user: &str| sign(&ca, &Grant { user: user.into(), ..grant(Some(AccessLevel::Write)) });
    let primitive = Some(PrimitiveReference { name: "large".into(), ..PrimitiveReference::default() });
    let put =
        PutRequest { primitive, key: "k".into(), value: vec![7; 1_000_000].into(), ..PutRequest::default() };
    let greedy = sign_for("greedy");
    let start_put = |_| {
        let mut client = tonic::client::Grpc::new(channel.clone());
        let request = with_grant(stream::iter([put.clone()]).chain(stream::pending()), Some(&greedy));
        async move {
            client.ready().await.unwrap();
            let codec = ProstCodec::<PutRequest, ()>::default();
            client.streaming(request, "/synod.map.v1.Map/Put".parse().unwrap(), codec).await.map(drop)
        }
    };
    let mut incomplete: FuturesUnordered<_> = (0..68).map(start_put).collect();
    let first = timeout(DEADLINE, incomplete.next()).await.expect("no request is rejected");
    let rejected = first.unwrap().unwrap_err();
    assert_eq!(rejected.code(), Code::ResourceExhausted, "{rejected}");
    assert!(rejected.message().contains("too many large requests"), "{rejected}");

    let of_other_user = with_grant(put.clone(), Some(&sign_for("bob")));
    MapClient::new(channel.clone()).put(of_other_user).await.unwrap();
}
