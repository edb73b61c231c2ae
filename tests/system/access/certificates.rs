//! The certificates of clients: their algorithms, their expiry and their forwarding.

use std::fs;
use std::time::{Duration, SystemTime};

use prost::Message as _;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, PKCS_ECDSA_P521_SHA512, SanType,
};
use synod_harness::{GROUP, GroupOf, Pair, TestNode, check, eventually, soon};
use synod_proto::access::v1::SignedGrant;
use synod_proto::map::v1::map_client::MapClient;
use synod_proto::map::v1::{PutRequest, WatchRequest};
use synod_proto::primitive::v1::PrimitiveReference;
use synod_proto::session::v1::session_client::SessionClient;
use synod_proto::session::v1::{KeepAliveRequest, OpenRequest};
use synod_types::AccessLevel;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::data::{grant, sign, start, start_three, with_grant};
use super::start_up::process_group;

/// A program that uses the map `flags` through one node.
pub(super) struct Program {
    pub(super) channel: Channel,
    grant: Option<Vec<u8>>,
}

impl Program {
    pub(super) fn new(
        group: &GroupOf<impl TestNode>,
        node: usize,
        certificate: Option<&Pair>,
        grant: Option<Vec<u8>>,
    ) -> Self {
        Self { channel: group.ca().endpoint(group.ports[&node].client, certificate).connect_lazy(), grant }
    }

    fn map() -> Option<PrimitiveReference> {
        Some(PrimitiveReference { name: "flags".into(), ..PrimitiveReference::default() })
    }

    pub(super) fn request() -> PutRequest {
        PutRequest { primitive: Self::map(), key: "sale".into(), ..PutRequest::default() }
    }

    pub(super) async fn put(&self) -> Result<(), Status> {
        let put = Self::request();
        MapClient::new(self.channel.clone()).put(with_grant(put, self.grant.as_deref())).await.map(drop)
    }

    /// Waits until a put is rejected for this reason.
    pub(super) async fn until_rejected(&self, reason: &str) {
        let is_rejected =
            |status: &Status| status.code() == Code::Unauthenticated && status.message().contains(reason);
        eventually(reason, async || check(self.put().await, |put| put.as_ref().is_err_and(is_rejected)))
            .await
            .unwrap_err();
    }

    /// Starts a watch. The result ends with the watch.
    pub(super) async fn watch(&self) -> Result<impl Future<Output = Status> + use<>, Status> {
        self.put().await?;
        let request =
            with_grant(WatchRequest { primitive: Self::map(), ..Default::default() }, self.grant.as_deref());
        let mut events = MapClient::new(self.channel.clone()).watch(request).await?.into_inner();
        Ok(async move {
            loop {
                match events.message().await {
                    Ok(event) => assert!(event.is_some(), "the watch has ended without an error"),
                    Err(status) => return status,
                }
            }
        })
    }
}

#[tokio::test]
async fn expiry_ends_the_connection_but_not_the_session_of_a_client() {
    let (group, ca) = start().await;
    let (expiring, ended) = eventually("a watch starts before its certificate expires", async || {
        let soon = |params: &mut CertificateParams| {
            params.not_after = (SystemTime::now() + Duration::from_secs(3)).into()
        };
        let program = Program::new(&group, 0, Some(&ca.client_with("cart", "all=write", soon)), None);
        program.watch().await.map(|ended| (program, ended))
    })
    .await;
    let renewed = Program::new(&group, 0, Some(&ca.client("cart", "all=write")), None);
    let open = OpenRequest { group: GROUP.into(), timeout_ms: 600_000, ..OpenRequest::default() };
    let session_id =
        SessionClient::new(renewed.channel.clone()).open(open).await.unwrap().into_inner().session_id;

    // A client gives up after this code, and after others it connects again with its newest files.
    assert_ne!(soon("the watch ends", ended).await.code(), Code::Unauthenticated);
    expiring.until_rejected("the certificate \"cart\" has expired: use a newer one").await;
    renewed.put().await.unwrap();

    let user = sign(
        &ca,
        &synod_proto::access::v1::Grant {
            user: "certificate:cart".into(),
            ..grant(Some(AccessLevel::Write))
        },
    );
    for (certificate, grant, is_owner) in [
        (Some(ca.client("cart", "all=read")), None, true),
        (Some(ca.client("till", "all=write")), None, false),
        (None, Some(user), false),
    ] {
        let request =
            with_grant(KeepAliveRequest { group: GROUP.into(), partition: 0, session_id }, grant.as_deref());
        let kept = SessionClient::new(Program::new(&group, 0, certificate.as_ref(), None).channel)
            .keep_alive(request)
            .await;
        assert_eq!(kept.is_ok(), is_owner, "{kept:?}");
    }
}

/// A certificate is no secret. So it proves nothing in the metadata of a call, unless a node has seen its key.
#[tokio::test]
async fn only_a_node_can_present_the_certificate_of_another_client() {
    let (group, follower) = start_three().await;
    let leader = group.leader().await;
    let unsigned = |pair: &Pair| {
        let certificate = CertificateDer::from_pem_slice(pair.certificate.as_bytes()).unwrap();
        Some(
            SignedGrant { certificates: vec![certificate.to_vec().into()], ..Default::default() }
                .encode_to_vec(),
        )
    };
    let writer = group.ca().client("cart", "all=write");
    // The leader now remembers what the follower has sent.
    Program::new(&group, follower, Some(&writer), None).put().await.unwrap();
    let node = group.ca().issue(&["synod://default/sample/0"]);
    Program::new(&group, leader, Some(&node), unsigned(&writer)).put().await.unwrap();
    for (own, presented) in [
        (None, writer.clone()),
        (Some(group.ca().client("till", "all=read")), writer.clone()),
        (Some(group.ca().issue(&["synod://default/sample/etcd"])), writer),
        (Some(node.clone()), synod_harness::Certificates::default().client("cart", "all=write")),
        (Some(node.clone()), node),
    ] {
        let denied =
            Program::new(&group, leader, own.as_ref(), unsigned(&presented)).put().await.unwrap_err();
        assert_eq!(denied.code(), Code::Unauthenticated, "{denied}");
    }
}

/// etcd accepts all three certificates.
#[tokio::test]
async fn bug_port_accepts_p_521_and_sha_512_and_explains_why_not_ca_true() {
    let group = process_group().started(1).await.bootstrapped(1).await;
    let mut of_ca = CertificateParams::default();
    of_ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let generate = || KeyPair::generate_for(&PKCS_ECDSA_P521_SHA512).unwrap();
    let ca = CertifiedIssuer::self_signed(of_ca, generate()).unwrap();
    fs::write(group.tls_dir(0).unwrap().join("ca.crt"), group.ca().pem() + &ca.pem()).unwrap();
    let mut of_client = CertificateParams::default();
    of_client.subject_alt_names.push(SanType::URI("synod://default/sample".try_into().unwrap()));

    // The log has only one failed handshake in 5 seconds.
    let as_ca = group.ca().issue_with(&[], |params| params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained));
    Program::new(&group, 0, Some(&as_ca), None).put().await.unwrap_err();
    eventually("the log has the remedy", async || {
        check(fs::read_to_string(group.dir.path().join("0.log")).unwrap(), |log| {
            log.contains("has CA:TRUE") && log.contains("basicConstraints=CA:FALSE")
        })
    })
    .await;

    let key = generate();
    let pair = Pair { certificate: of_client.signed_by(&key, &ca).unwrap().pem(), key: key.serialize_pem() };
    eventually("P-521 works", async || Program::new(&group, 0, Some(&pair), None).put().await).await;
}
