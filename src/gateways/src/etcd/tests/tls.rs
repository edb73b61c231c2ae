//! Clients with certificates, and with grants of Synod.

use std::time::{Duration, SystemTime};

use rcgen::DnType;
use synod_grants::{CLOCK_SKEW, Signer, signer_uri};
use synod_harness::{GROUP, Group, Pair, check, eventually, soon};
use synod_proto::GRANT_METADATA;
use synod_proto::access::v1::{ApplicationGrant, Grant};
use synod_proto::admin::v1::RaiseFeatureLevelRequest;
use synod_proto::admin::v1::admin_client::AdminClient;
use synod_proto::etcd::etcdserverpb::*;
use synod_proto::etcd::v3lockpb::LockRequest;
use synod_proto::etcd::v3lockpb::lock_client::LockClient;
use synod_proto::peer::v1::Frame;
use synod_proto::peer::v1::peer_client::PeerClient;
use synod_proto::session::v1::session_client::SessionClient;
use synod_proto::session::v1::{ClientFrame, Hello};
use synod_types::{AccessLevel, FeatureLevel};
use tokio_stream::StreamExt as _;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::transport::Channel;
use tonic::{Code, Request};
use tower::ServiceExt as _;

use super::{Clients, Server};

/// A node with certificates.
pub(super) struct TlsServer(Server);

impl TlsServer {
    pub(super) async fn start() -> Self {
        Self(Server::of(Group::default().with_tls(&format!("synod://{GROUP}/0"))).await)
    }

    /// A certificate for this URI and common name.
    fn certificate(&self, uri: &str, name: &str) -> Pair {
        self.0
            .group
            .ca()
            .issue_with(&[uri], |params| params.distinguished_name.push(DnType::CommonName, name))
    }

    /// Connects with a certificate, or without one.
    fn connect(&self, address: std::net::SocketAddr, own: Option<&Pair>) -> Channel {
        self.0.group.ca().endpoint(address, own).connect_lazy()
    }

    /// A connection without a client certificate.
    pub(super) fn channel(&self) -> Channel {
        self.connect(self.0.address, None)
    }

    /// A connection with the certificate of a client that has this scope.
    pub(super) fn client(&self, name: &str, scope: &str) -> Channel {
        self.connect(self.0.address, Some(&self.0.group.ca().client(name, scope)))
    }

    /// Metadata with a grant for one application.
    pub(super) fn grant(&self, application: &str, level: AccessLevel) -> MetadataMap {
        let Pair { certificate, key } = self.certificate(&signer_uri(GROUP), "operator");
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap();
        let grant = Grant {
            group: GROUP.into(),
            user: "alice".into(),
            expires_s: now.as_secs() + 3_600,
            applications: vec![ApplicationGrant { application: application.into(), level: level.number() }],
            ..Grant::default()
        };
        let signed = Signer::from_pem(&certificate, &key).unwrap().sign(&grant).unwrap();
        let mut metadata = MetadataMap::new();
        metadata.insert_bin(GRANT_METADATA, MetadataValue::from_bytes(&signed));
        metadata
    }

    fn clients(&self, own: Option<&Pair>) -> Clients {
        Clients::new(self.connect(self.0.address, own))
    }
}

#[tokio::test]
async fn common_name_of_a_certificate_is_the_user() {
    let server = TlsServer::start().await;
    let certified = |name| server.certificate(&format!("synod://{GROUP}"), name);
    let (mut root, mut alice) =
        (server.clients(Some(&certified("root"))), server.clients(Some(&certified("alice"))));
    for name in ["root", "alice"] {
        let user = AuthUserAddRequest { name: name.into(), password: "p".into(), ..Default::default() };
        root.auth.user_add(user).await.unwrap();
    }
    let grant = AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() };
    root.auth.user_grant_role(grant).await.unwrap();
    root.auth.auth_enable(AuthEnableRequest {}).await.unwrap();
    root.put("", "a").await.unwrap();
    assert_eq!(alice.put("", "a").await.unwrap_err().code(), Code::PermissionDenied);
    let get = AuthUserGetRequest { name: "alice".into() };
    assert!(alice.auth.user_get(get).await.is_ok(), "a user can read its own roles");
}

#[tokio::test]
async fn client_with_a_scope_is_no_user_of_etcd_and_each_caller_has_its_name() {
    use synod_proto::admin::v1::TopRequest;
    use synod_proto::admin::v1::load_client::LoadClient;
    let server = TlsServer::start().await;
    let mut client = Clients::new(server.client("root", "all=delete"));
    let (_, alice) = client.with_users().await;
    assert_eq!(client.put("", "a").await.unwrap_err().message(), "etcdserver: user name is empty");
    let top = LoadClient::new(server.0.group.channel(0).await);
    eventually("both callers have accounts", async || {
        client.put(&alice, "a").await.unwrap();
        let clients = top.clone().top(TopRequest::default()).await.unwrap().into_inner().clients;
        let names = Vec::from_iter(clients.into_iter().map(|it| it.user));
        client.put("", "a").await.unwrap_err();
        check(names, |names| {
            ["certificate:root", "etcd:alice"].iter().all(|name| names.iter().any(|it| it == name))
        })
    })
    .await;
}

#[tokio::test]
async fn certificate_for_etcd_clients_works_only_on_their_port_and_for_its_group() {
    let server = TlsServer::start().await;
    let own = server.certificate(&format!("synod://{GROUP}/etcd"), "synod");
    let mut clients = server.clients(Some(&own));
    clients.put("", "a").await.unwrap();
    assert_eq!(clients.get("", "a", "").await.unwrap(), 1);

    let other = server.certificate("synod://default/other/etcd", "synod");
    assert_eq!(server.clients(Some(&other)).put("", "a").await.unwrap_err().code(), Code::PermissionDenied);
    let missing = server.clients(None).put("", "a").await.unwrap_err();
    assert!(missing.message().contains("the Secret \"sample-etcd-client-tls\""), "{missing}");
    let foreign = server.clients(Some(&server.0.group.ca().issue(&[]))).put("", "a").await.unwrap_err();
    for error in [missing, foreign] {
        let remedies = ["synod://default/sample/etcd", "synod group certificates --etcd-client"];
        assert!(remedies.iter().all(|remedy| error.message().contains(remedy)), "{error}");
    }

    let (node, all) = (&server.0.group.nodes[&0], server.certificate(&format!("synod://{GROUP}"), "synod"));
    for (certificate, is_accepted) in [(&own, false), (&all, true)] {
        let channel = |address| server.connect(address, Some(certificate));
        let hello = ClientFrame {
            hello: Some(Hello { group: GROUP.into(), ..Default::default() }),
            ..Default::default()
        };
        let session = SessionClient::new(channel(node.client_address()))
            .stream(synod_proto::session_stream(tokio_stream::iter([hello])))
            .await;
        assert_eq!(session.err().map(|it| it.code()), (!is_accepted).then_some(Code::PermissionDenied));
        let peer = PeerClient::new(channel(node.peer_address())).stream(tokio_stream::empty::<Frame>()).await;
        assert_eq!(peer.is_ok(), is_accepted);
        let raise =
            RaiseFeatureLevelRequest { group: GROUP.into(), partition: 0, level: FeatureLevel::LATEST.get() };
        let raised = AdminClient::new(channel(node.admin_address())).raise_feature_level(raise).await;
        assert_eq!(raised.is_ok(), is_accepted);
    }
}

#[tokio::test]
async fn rejected_json_request_has_an_http_status() {
    let server = TlsServer::start().await;
    let other = server.certificate("synod://default/other/etcd", "synod");
    for (own, path, status) in
        [(None, "/v3/kv/put", 401), (Some(&other), "/v3/kv/put", 403), (None, "/v2/keys", 404)]
    {
        let request = axum::http::Request::post(path).body(tonic::body::Body::empty()).unwrap();
        let response = server.connect(server.0.address, own).oneshot(request).await.unwrap();
        assert_eq!(response.status(), status, "{path}");
    }
}

/// A stream without requests, with a grant that expires within 2 seconds.
fn with_short_grant<T>(server: &TlsServer) -> Request<tokio_stream::Pending<T>> {
    let Pair { certificate, key } = server.certificate(&signer_uri(GROUP), "operator");
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap();
    let grant = Grant {
        group: GROUP.into(),
        user: "alice".into(),
        not_before_s: 0,
        // Replicas accept grants for longer, but not in this test.
        expires_s: (now + Duration::from_secs(2) - CLOCK_SKEW).as_secs(),
        level: AccessLevel::Write.number(),
        applications: Vec::new(),
        etcd_level: 0,
    };
    let signed = Signer::from_pem(&certificate, &key).unwrap().sign(&grant).unwrap();
    let mut request = Request::new(tokio_stream::pending());
    request.metadata_mut().insert_bin(GRANT_METADATA, MetadataValue::from_bytes(&signed));
    request
}

#[tokio::test]
async fn keep_alive_ends_when_the_grant_of_its_client_has_expired() {
    let server = TlsServer::start().await;
    let mut clients = server.clients(None);
    let open = async || clients.lease.lease_keep_alive(with_short_grant(&server)).await;
    let mut responses = eventually("the grant arrives before its expiry", open).await.into_inner();
    assert!(soon("the stream ends", responses.next()).await.is_none());
}

#[tokio::test]
async fn watch_ends_when_the_grant_of_its_client_has_expired() {
    let server = TlsServer::start().await;
    let mut clients = server.clients(None);
    let open = async || clients.watch.watch(with_short_grant(&server)).await;
    let mut responses = eventually("the grant arrives before its expiry", open).await.into_inner();
    let ended = soon("the stream ends", responses.next()).await.unwrap().unwrap_err();
    assert_eq!(ended.code(), Code::Unauthenticated, "{ended}");
}

/// Later, the node could not delete its key, and the caller would hold the lock after an error.
#[tokio::test]
async fn wait_for_a_lock_ends_when_the_grant_of_its_client_has_expired() {
    let server = TlsServer::start().await;
    let own = server.certificate(&format!("synod://{GROUP}"), "synod");
    let (mut clients, lock) = (server.clients(Some(&own)), LockClient::new(server.channel()));
    clients.put("", "deploy/holder").await.unwrap();
    let lease = LeaseGrantRequest { ttl: 3_600, id: 0 };
    let lease = clients.lease.lease_grant(lease).await.unwrap().into_inner().id;
    eventually("the grant arrives before its expiry", async || {
        let request = with_short_grant::<()>(&server).map(|_| LockRequest { name: "deploy".into(), lease });
        let ended = soon("the wait ends", lock.clone().lock(request)).await.unwrap_err();
        check(ended, |it| it.code() == Code::Unknown && it.message() == "etcdserver: invalid auth token")
    })
    .await;
    let keys = async || check(clients.get("", "deploy/", "deploy0").await.unwrap(), |count| *count == 1);
    eventually("only the holder has a key", keys).await;
}
