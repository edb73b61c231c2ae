//! TLS between clients and replicas.

use std::time::Duration;

use synod_grants::signer_uri;
use synod_harness::{Certificates, DEADLINE, GROUP, Group, Pair, check, eventually};
use synod_node::ClientAccess;
use synod_types::{ErrorCode, SlotTable};

use crate::admin::Admin;
use crate::connection::resolver::{FixedResolver, PartitionTopology, Topology};
use crate::{Client, ClientBuilder, Error, Trust};

/// A node that accepts only TLS connections, with a group of one partition.
pub(super) struct TlsNode {
    group: Group,
    pub(super) trust: Trust,
    /// The certificate of the operator, which signs grants.
    pub(super) operator: Pair,
}

impl TlsNode {
    pub(super) async fn start(access: ClientAccess) -> Self {
        let group = Group::default().with_config(move |config| config.client_access = access);
        let group = group.with_tls(&format!("synod://{GROUP}/0")).started(1).await.bootstrapped(1).await;
        let operator = group.ca().issue(&[&format!("synod://{GROUP}"), &signer_uri(GROUP)]);
        Self { trust: Trust::ca(group.ca().pem()).unwrap(), operator, group }
    }

    /// A client whose resolver returns these TLS settings.
    pub(super) fn builder(&self, trust: Trust) -> ClientBuilder {
        Client::builder().resolver(self.resolver(trust)).group("sample").request_timeout(DEADLINE)
    }

    pub(super) fn resolver(&self, trust: Trust) -> FixedResolver {
        let endpoints = vec![self.group.ports[&0].client.to_string()];
        let partition = PartitionTopology { endpoints, ..PartitionTopology::default() };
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

pub(super) async fn increment(builder: ClientBuilder) -> crate::Result<i64> {
    builder.build().await?.default_group().await?.counter("hits").increment(1).await
}

/// Asserts that writes fail, until one has had the time to fail for this reason.
pub(super) async fn rejection(builder: impl Fn() -> ClientBuilder, reason: &str) -> Error {
    eventually(reason, async || {
        let error = increment(builder().request_timeout(Duration::from_secs(1))).await.unwrap_err();
        check(error, |error| error.to_string().contains(reason))
    })
    .await
}

#[tokio::test]
async fn administration_requires_a_client_certificate() {
    let TlsNode { group, trust, operator } = TlsNode::start(ClientAccess::Open).await;
    let admin = |trust: &Trust| Admin::with_trust(trust, &group.ports[&0].admin.to_string()).unwrap();
    admin(&trust).status().await.unwrap_err();
    admin(&trust.with_certificate(&operator.certificate, &operator.key)).status().await.unwrap();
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
    let other = Certificates::default().pem();
    let (error, _, plain) = tokio::join!(
        rejection(|| node.builder(Trust::ca(other.clone()).unwrap()), "certificate"),
        rejection(|| node.builder(node.trust.clone()).ca(other.clone()), "certificate"),
        increment(node.builder(Trust::plain_text()).request_timeout(Duration::from_secs(2))),
    );
    assert!(matches!(error.code(), ErrorCode::Timeout | ErrorCode::Unavailable), "{error}");
    assert!(plain.is_err(), "the node rejects plain text");
    assert_eq!(increment(node.builder(node.trust.clone())).await, Ok(1), "no failed attempt was executed");
}

#[test]
fn ca_without_a_valid_certificate_is_rejected() {
    for invalid in ["rubbish", "-----BEGIN CERTIFICATE-----\n!\n-----END CERTIFICATE-----\n", "\n"] {
        assert_eq!(Trust::ca(invalid).unwrap_err().code(), ErrorCode::Invalid, "{invalid}");
    }
    assert_eq!(Trust::ca_or_plain_text(""), Ok(Trust::plain_text()));
}
