//! TLS between clients and replicas.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use rcgen::{CertificateParams, CertifiedIssuer, IsCa, KeyPair, SanType};
use synod_grants::signer_uri;
use synod_node::{ClientAccess, Config, Node};
use synod_types::{ErrorCode, PartitionId, SlotTable, slot_count};
use tempfile::TempDir;

use crate::admin::{Admin, BootstrapRequest, Member, ReplicaName};
use crate::connection::resolver::{FixedResolver, PartitionTopology, Topology};
use crate::{Client, ClientBuilder, Trust};

pub(super) const GROUP: &str = "default/sample";

fn ca() -> CertifiedIssuer<'static, KeyPair> {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

/// A certificate for 127.0.0.1 with these URIs, and its private key, in PEM.
fn certificate(ca: &CertifiedIssuer<'static, KeyPair>, uris: &[String]) -> (String, String) {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    let uris = uris.iter().map(|uri| SanType::URI(uri.as_str().try_into().unwrap()));
    params.subject_alt_names.extend(uris);
    (params.signed_by(&key, ca).unwrap().pem(), key.serialize_pem())
}

/// Writes the TLS files of a node.
fn certify(dir: &Path, ca: &CertifiedIssuer<'static, KeyPair>) {
    let (certificate, key) = certificate(ca, &[format!("synod://{GROUP}/0")]);
    std::fs::write(dir.join("ca.crt"), ca.pem()).unwrap();
    std::fs::write(dir.join("tls.crt"), certificate).unwrap();
    std::fs::write(dir.join("tls.key"), key).unwrap();
}

/// A node that accepts only TLS connections, with a group of one partition.
pub(super) struct TlsNode {
    node: Node,
    pub(super) trust: Trust,
    /// The certificate of the operator, which signs grants, and its private key, in PEM.
    pub(super) operator: (String, String),
    _dir: TempDir,
}

impl TlsNode {
    pub(super) async fn start(access: ClientAccess) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let ca = ca();
        certify(dir.path(), &ca);
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        let config = Config {
            client_listen: any,
            peer_listen: any,
            admin_listen: any,
            metrics_listen: None,
            tls_dir: Some(dir.path().to_owned()),
            client_access: access,
            wal_segment_bytes: 4 << 20,
            ..Config::new("node-0", dir.path().join("data"))
        };
        let node = Node::start(config).await.unwrap();
        let operator = certificate(&ca, &[format!("synod://{GROUP}"), signer_uri(GROUP)]);
        let node = Self { node, trust: Trust::ca(ca.pem()).unwrap(), operator, _dir: dir };
        let (certificate, key) = &node.operator;
        node.bootstrap(&node.trust.clone().with_certificate(certificate, key)).await;
        node
    }

    fn address(&self) -> String {
        self.node.client_address().to_string()
    }

    async fn bootstrap(&self, administrator: &Trust) {
        let address = self.node.admin_address().to_string();
        let anonymous = Admin::with_trust(&self.trust, &address).unwrap();
        assert!(anonymous.status().await.is_err(), "administration requires a client certificate");
        let admin = Admin::with_trust(administrator, &address).unwrap();
        let prepared = admin.prepare(ReplicaName { group: GROUP, partition: PartitionId(0) }).await.unwrap();
        let member = Member {
            id: prepared.member.get(),
            node: "node-0".to_owned(),
            peer_address: self.node.peer_address().to_string(),
            client_address: self.address(),
            role: 0,
        };
        let slots = slot_count(1).unwrap();
        let (group, members) = (GROUP.to_owned(), vec![member]);
        let request = BootstrapRequest {
            group,
            partition: 0,
            members,
            partitions: 1,
            slots,
            limits: None,
            bootstrapped_ms: 1,
            accept_quorum: 0,
        };
        admin.bootstrap(request).await.unwrap();
    }

    /// A client whose resolver returns these TLS settings.
    fn builder(&self, trust: Trust) -> ClientBuilder {
        Client::builder().resolver(self.resolver(trust)).group("sample")
    }

    pub(super) fn resolver(&self, trust: Trust) -> FixedResolver {
        let partition = PartitionTopology { endpoints: vec![self.address()], ..PartitionTopology::default() };
        let topology = Topology {
            namespace: "default".into(),
            name: "sample".into(),
            slots: SlotTable::new(1).unwrap(),
            partitions: vec![partition],
            trust,
        };
        FixedResolver::from_topology(topology)
    }
}

async fn increment(builder: ClientBuilder) -> crate::Result<i64> {
    let client = builder.request_timeout(Duration::from_secs(4)).build().await?;
    client.default_group().await?.counter("hits").increment(1).await
}

#[tokio::test]
async fn client_verifies_replicas_with_the_ca_of_the_resolver_or_its_own() {
    let node = TlsNode::start(ClientAccess::Open).await;
    assert_eq!(increment(node.builder(node.trust.clone())).await, Ok(1));
    let pem = node.trust.ca_pem().unwrap();
    let configured = node.builder(Trust::plain_text()).ca(pem);
    assert_eq!(increment(configured).await, Ok(2), "the configured CA takes precedence");
}

#[tokio::test]
async fn client_sends_nothing_to_a_replica_with_an_untrusted_certificate() {
    let node = TlsNode::start(ClientAccess::Open).await;
    let other = Trust::ca(ca().pem()).unwrap();
    let error = increment(node.builder(other)).await.unwrap_err();
    assert!(matches!(error.code(), ErrorCode::Timeout | ErrorCode::Unavailable), "{error}");
    assert!(error.to_string().contains("certificate"), "{error}");
    let pem = ca().pem();
    assert!(
        increment(node.builder(node.trust.clone()).ca(pem)).await.is_err(),
        "the configured CA is another one"
    );
    assert!(increment(node.builder(Trust::plain_text())).await.is_err(), "the node rejects plain text");
    assert_eq!(increment(node.builder(node.trust.clone())).await, Ok(1), "no failed attempt was executed");
}

#[test]
fn ca_without_a_valid_certificate_is_rejected() {
    for invalid in ["rubbish", "-----BEGIN CERTIFICATE-----\n!\n-----END CERTIFICATE-----\n", "\n"] {
        assert_eq!(Trust::ca(invalid).unwrap_err().code(), ErrorCode::Invalid, "{invalid}");
    }
    assert_eq!(Trust::ca_or_plain_text(""), Ok(Trust::plain_text()));
}
