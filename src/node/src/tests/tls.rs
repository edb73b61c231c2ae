//! Certificates: which ones are accepted, and how they are renewed.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, KeyUsagePurpose, SanType};
use synod_proto::peer::v1::peer_client::PeerClient;
use synod_proto::peer::v1::{Frame, Message, SnapshotChunk};
use time::OffsetDateTime;
use tokio::net::TcpStream;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

use super::*;
use crate::host::group_hash;
use crate::net::dialer::{Dialer, reason};
use crate::net::tls::{PeerIdentity, Tls};

/// Issues certificates.
pub(super) struct CertificateAuthority {
    issuer: Issuer<'static, KeyPair>,
    pub(super) pem: String,
    /// The IP address in the issued certificates.
    pub(super) address: IpAddr,
}

/// The content of a certificate.
pub(super) struct Leaf {
    uris: Vec<&'static str>,
    days: i64,
}

impl Default for Leaf {
    fn default() -> Self {
        Self { uris: vec!["synod://default/sample"], days: 1 }
    }
}

impl Leaf {
    pub(super) fn of(uri: &'static str) -> Self {
        Self { uris: vec![uri], ..Self::default() }
    }
}

/// A certificate and its key.
#[derive(Clone)]
pub(super) struct Pair {
    certificate: String,
    key: String,
}

impl Pair {
    /// Writes the files of a node, the certificate last.
    pub(super) fn write(&self, dir: &Path, ca: &str) {
        fs::create_dir_all(dir).unwrap();
        fs::write(dir.join("ca.crt"), ca).unwrap();
        fs::write(dir.join("tls.key"), &self.key).unwrap();
        fs::write(dir.join("tls.crt"), &self.certificate).unwrap();
    }
}

impl CertificateAuthority {
    pub(super) fn new(address: IpAddr) -> Self {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let pem = params.self_signed(&key).unwrap().pem();
        Self { issuer: Issuer::new(params, key), pem, address }
    }

    pub(super) fn issue(&self, leaf: &Leaf) -> Pair {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec![self.address.to_string()]).unwrap();
        let uris = leaf.uris.iter().map(|uri| SanType::URI((*uri).try_into().unwrap()));
        params.subject_alt_names.extend(uris);
        params.not_before = OffsetDateTime::now_utc() - time::Duration::days(3);
        params.not_after = OffsetDateTime::now_utc() + time::Duration::days(leaf.days);
        let certificate = params.signed_by(&key, &self.issuer).unwrap().pem();
        Pair { certificate, key: key.serialize_pem() }
    }

    fn config(&self) -> ClientTlsConfig {
        ClientTlsConfig::new().ca_certificate(Certificate::from_pem(&self.pem))
    }

    /// Connects as a client that trusts only this CA.
    pub(super) async fn connect(&self, address: SocketAddr) -> Result<Channel, tonic::transport::Error> {
        secured(address, self.config()).await
    }

    /// Connects with a client certificate.
    pub(super) async fn connect_as(
        &self,
        leaf: &Leaf,
        address: SocketAddr,
    ) -> Result<Channel, tonic::transport::Error> {
        let Pair { certificate, key } = self.issue(leaf);
        secured(address, self.config().identity(Identity::from_pem(certificate, key))).await
    }
}

async fn secured(address: SocketAddr, config: ClientTlsConfig) -> Result<Channel, tonic::transport::Error> {
    Endpoint::from_shared(format!("https://{address}"))?.tls_config(config)?.connect().await
}

async fn secured_group() -> Cluster {
    Cluster::with_ca(3, Some(CertificateAuthority::new(unique_address()))).await.bootstrapped(1).await
}

/// Whether the node accepts a stream of messages on this channel.
async fn is_accepted(channel: Result<Channel, tonic::transport::Error>) -> bool {
    let Ok(channel) = channel else { return false };
    let frames = futures::stream::iter([Frame::default()]);
    match PeerClient::new(channel).stream(frames).await {
        Ok(response) => matches!(response.into_inner().message().await, Ok(None)),
        Err(_) => false,
    }
}

async fn handshake_failures(cluster: &Cluster, number: usize, port: &str) -> u64 {
    let page = http::get(&cluster.nodes[&number], "/metrics").await.body;
    let name = format!("synod_node_handshake_failures_total{{port=\"{port}\"}} ");
    page.lines().find_map(|line| line.strip_prefix(&name)).unwrap().parse().unwrap()
}

#[tokio::test]
async fn metric_has_the_expiry_of_the_certificate() {
    let (cluster, now) = (secured_group().await, OffsetDateTime::now_utc().unix_timestamp());
    let page = http::get(&cluster.nodes[&0], "/metrics").await.body;
    let line =
        page.lines().find_map(|line| line.strip_prefix("synod_node_certificate_expiry_timestamp_seconds "));
    let hours = (line.unwrap().parse::<i64>().unwrap() - now + 1_800) / 3_600;
    assert_eq!(hours, 24);
}

#[tokio::test]
async fn group_replicates_and_serves_over_tls() {
    let mut cluster = secured_group().await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let mut client = cluster.counter(follower).await;
    assert_eq!(increment(&mut client, "hits").await.unwrap(), 1, "a follower forwards the request");
    cluster.stop(leader).await;
    cluster.leader().await;
    assert_eq!(increment(&mut client, "hits").await.unwrap(), 2);
    cluster.start(leader).await;
    cluster.leader().await;
    cluster.assert_consistent().await;
    assert_eq!(
        (
            handshake_failures(&cluster, follower, "nodes").await,
            handshake_failures(&cluster, follower, "clients").await
        ),
        (0, 0)
    );
}

#[tokio::test]
async fn port_for_nodes_accepts_only_members_of_the_partition() {
    let cluster = secured_group().await;
    let ca = cluster.ca.as_ref().unwrap();
    let node = &cluster.nodes[&0];
    let with = async |pair: Pair| {
        let identity = Identity::from_pem(pair.certificate, pair.key);
        is_accepted(secured(node.peer_address(), ca.config().identity(identity)).await).await
    };
    assert!(with(ca.issue(&Leaf::default())).await);
    let member = Leaf { uris: vec!["https://shop.example", "synod://default/sample/0"], ..Leaf::default() };
    assert!(with(ca.issue(&member)).await);
    let before = handshake_failures(&cluster, 0, "nodes").await;

    for uri in [
        "synod://default/other/0",
        "synod://other/sample/0",
        "synod://default/sample/admin",
        "https://default/sample/0",
    ] {
        assert!(!with(ca.issue(&Leaf { uris: vec![uri], ..Leaf::default() })).await, "{uri}");
    }
    assert!(!with(ca.issue(&Leaf { days: -1, ..Leaf::default() })).await, "expired");
    assert!(
        !with(CertificateAuthority::new(ca.address).issue(&Leaf::default())).await,
        "issued by another CA"
    );
    assert!(!is_accepted(ca.connect(node.peer_address()).await).await, "without a certificate");
    let plain = Endpoint::from_shared(format!("http://{}", node.peer_address())).unwrap().connect().await;
    assert!(!is_accepted(plain).await, "not encrypted");
    assert_eq!(handshake_failures(&cluster, 0, "nodes").await, before + 8);
}

#[tokio::test]
async fn clients_need_tls_and_a_grant_or_a_certificate() {
    let cluster = secured_group().await;
    let address = cluster.nodes[&0].client_address();
    let call = async |channel: Result<Channel, tonic::transport::Error>| {
        increment(&mut CounterClient::new(channel.map_err(drop)?), "hits").await.map_err(drop)
    };
    let plain = Endpoint::from_shared(format!("http://{address}")).unwrap().connect().await;
    assert_eq!(call(plain).await, Err(()));
    assert_eq!(handshake_failures(&cluster, 0, "clients").await, 1);
    assert!(
        CertificateAuthority::new(address.ip()).connect(address).await.is_err(),
        "clients verify the node"
    );
    let ca = cluster.ca.as_ref().unwrap();
    let mut anonymous = CounterClient::new(ca.connect(address).await.unwrap());
    assert_eq!(code(&increment(&mut anonymous, "hits").await.unwrap_err()), ErrorCode::Unauthenticated);
    for (uri, is_accepted) in [
        ("synod://default/sample", true),
        ("synod://default/other", false),
        ("synod://default/sample/admin", false),
    ] {
        let leaf = Leaf { uris: vec![uri], ..Leaf::default() };
        assert_eq!(call(ca.connect_as(&leaf, address).await).await.is_ok(), is_accepted, "{uri}");
    }
}

#[tokio::test]
async fn administration_requires_a_certificate_for_the_group_or_its_administration() {
    let cluster = secured_group().await;
    let (ca, node) = (cluster.ca.as_ref().unwrap(), &cluster.nodes[&0]);
    let status = async |channel: Result<Channel, tonic::transport::Error>| {
        let response = AdminClient::new(channel.map_err(drop)?).status(StatusRequest {}).await;
        response.map(|response| response.into_inner().replicas.len()).map_err(drop)
    };
    let with = async |leaf: Leaf| status(ca.connect_as(&leaf, node.admin_address()).await).await;
    let administrator = || vec!["synod://default/sample/admin"];
    assert_eq!(with(Leaf::default()).await, Ok(1));
    assert_eq!(with(Leaf { uris: administrator(), ..Leaf::default() }).await, Ok(1));
    for uri in [
        "synod://default/sample/0",
        "synod://default/other",
        "synod://other/sample",
        "synod://default/other/admin",
    ] {
        assert_eq!(with(Leaf { uris: vec![uri], ..Leaf::default() }).await, Err(()), "{uri}");
    }
    assert_eq!(with(Leaf { days: -1, uris: administrator() }).await, Err(()), "expired");
    assert_eq!(status(ca.connect(node.admin_address()).await).await, Err(()), "without a certificate");
    let plain = Endpoint::from_shared(format!("http://{}", node.admin_address())).unwrap().connect().await;
    assert_eq!(status(plain).await, Err(()), "not encrypted");

    let mut administrator = cluster.admin(0).await;
    let other = PrepareRequest { group: "default/other".into(), partition: 0 };
    assert_eq!(code(&administrator.prepare(other).await.unwrap_err()), ErrorCode::Forbidden);
    for address in [node.client_address(), node.peer_address()] {
        let channel = ca.connect_as(&Leaf::default(), address).await.unwrap();
        let error = AdminClient::new(channel).status(StatusRequest {}).await.unwrap_err();
        assert_eq!(error.code(), tonic::Code::Unimplemented, "{address}");
    }
}

#[tokio::test]
async fn node_connects_only_to_members_of_its_partition() {
    let cluster = secured_group().await;
    let ca = cluster.ca.as_ref().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let address = cluster.nodes[&0].client_address().to_string();
    let dial = async |uri| {
        ca.issue(&Leaf { uris: vec![uri], ..Leaf::default() }).write(dir.path(), &ca.pem);
        let tls = Tls::open(dir.path()).unwrap();
        Dialer::new(Some(Arc::new(tls))).connect(&address).await.map(drop).map_err(|error| reason(&error))
    };
    assert_eq!(dial("synod://default/sample/0").await, Ok(()));
    let problem = dial("synod://default/other/0").await.unwrap_err();
    assert!(
        problem.contains(
            "is for synod://default/sample, but this node's certificate is for synod://default/other/0"
        ),
        "{problem}"
    );
}

#[tokio::test]
async fn members_cannot_send_messages_of_another_partition() {
    let cluster =
        Cluster::with_ca(3, Some(CertificateAuthority::new(unique_address()))).await.bootstrapped(2).await;
    let ca = cluster.ca.as_ref().unwrap();
    let replicas = cluster.replicas(0).await;
    let leaf = Leaf { uris: vec!["synod://default/sample/0"], ..Leaf::default() };
    let pair = ca.issue(&leaf);
    let identity = Identity::from_pem(pair.certificate, pair.key);
    let channel = secured(cluster.nodes[&0].peer_address(), ca.config().identity(identity)).await;
    let mut client = PeerClient::new(channel.unwrap());
    let mut offer = async |partition: u32| {
        let to = replicas.iter().find(|replica| replica.partition == partition).unwrap().member_id;
        let message = Message { group: group_hash(GROUP), partition, to, ..Message::default() };
        let chunk = SnapshotChunk { message: Some(message), ..SnapshotChunk::default() };
        code(&client.install_snapshot(futures::stream::iter([chunk])).await.unwrap_err())
    };
    assert_eq!(offer(1).await, ErrorCode::Forbidden);
    assert_ne!(offer(0).await, ErrorCode::Forbidden);
    assert!(!PeerIdentity::Missing.can_act_for(GROUP, 0));
}

#[tokio::test]
async fn silent_connections_do_not_delay_handshakes() {
    let cluster = secured_group().await;
    let address = cluster.nodes[&0].client_address();
    let mut silent = Vec::new();
    for _ in 0..200 {
        silent.push(TcpStream::connect(address).await.unwrap());
    }
    let ca = cluster.ca.as_ref().unwrap();
    let begin = Instant::now();
    ca.connect(address).await.unwrap();
    assert!(
        begin.elapsed() < Duration::from_secs(3),
        "{} silent connections delayed the handshake",
        silent.len()
    );
}

/// Replaces all certificates with ones of a new CA. Nodes trust both CAs in the meantime.
#[tokio::test]
async fn certificates_are_replaced_without_breaking_connections() {
    let mut cluster = secured_group().await;
    let leader = cluster.leader().await;
    let mut client = cluster.counter(leader).await;
    increment(&mut client, "hits").await.unwrap();
    let next = CertificateAuthority::new(cluster.address);
    let both = format!("{}{}", cluster.ca.as_ref().unwrap().pem, next.pem);
    let addresses: Vec<_> = cluster.nodes.values().map(Node::client_address).collect();
    let lost = |page: String| -> u64 {
        page.lines()
            .find_map(|line| line.strip_prefix("synod_node_peer_connection_failures_total "))
            .unwrap()
            .parse()
            .unwrap()
    };
    let page = async |number: usize| http::get(&cluster.nodes[&number], "/metrics").await.body;
    let before = lost(page(leader).await);
    let dirs: Vec<_> = (0..3).map(|number| cluster.tls_dir(number).unwrap()).collect();
    // First, all nodes trust both CAs. Then they get new certificates.
    for dir in &dirs {
        fs::write(dir.join("ca.crt"), &both).unwrap();
    }
    for dir in &dirs {
        next.issue(&Leaf::default()).write(dir, &both);
    }
    let begin = Instant::now();
    let mut count = 1;
    for address in addresses {
        while next.connect(address).await.is_err() {
            count += 1;
            assert_eq!(increment(&mut client, "hits").await.unwrap(), count);
            assert!(begin.elapsed() < TIMEOUT, "{address} still uses the old certificate");
        }
    }
    assert_eq!(lost(page(leader).await), before, "no connection between nodes was lost");
    cluster.ca = Some(next);
    cluster.assert_consistent().await;
}

#[tokio::test]
async fn invalid_certificate_files_are_reported_and_previous_ones_kept() {
    let cluster = secured_group().await;
    let ca = cluster.ca.as_ref().unwrap();
    let dir = cluster.tls_dir(0).unwrap();
    let good = ca.issue(&Leaf::default());
    let tls = Arc::new(Tls::open(&dir).unwrap());
    let used = tls.current();
    let other = ca.issue(&Leaf::default());
    let without_partition = ca.issue(&Leaf { uris: vec!["synod://default/sample/admin"], ..Leaf::default() });
    for (pair, ca, named) in [
        (Pair { key: other.key, ..good.clone() }, ca.pem.as_str(), "tls.crt"),
        (Pair { key: String::new(), ..good.clone() }, ca.pem.as_str(), "tls.key"),
        (Pair { certificate: "invalid_input".into(), ..good.clone() }, ca.pem.as_str(), "tls.crt"),
        (good.clone(), "", "ca.crt"),
        (without_partition, ca.pem.as_str(), "synod://<namespace>/<group>/<partition>"),
    ] {
        pair.write(&dir, ca);
        let error = tls.reload().unwrap_err().to_string();
        assert!(error.contains(named), "{error}");
        assert!(Arc::ptr_eq(&tls.current(), &used));
        assert_eq!(Tls::open(&dir).unwrap_err().to_string(), error, "a node cannot start with these files");
    }
    fs::remove_file(dir.join("tls.key")).unwrap();
    assert!(tls.reload().unwrap_err().to_string().contains("tls.key"));
    good.write(&dir, &ca.pem);
    assert!(tls.reload().unwrap() && !Arc::ptr_eq(&tls.current(), &used));
    assert!(!tls.reload().unwrap(), "the files have not changed");
}
