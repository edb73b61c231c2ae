//! Certificates: which ones are accepted, and how they are renewed.

use std::fs;
use std::sync::Arc;

use synod_harness::{Certificates, Pair};
use synod_proto::peer::v1::peer_client::PeerClient;
use synod_proto::peer::v1::{Frame, Message, SnapshotChunk};
use time::OffsetDateTime;
use tokio::net::TcpStream;

use super::*;
use crate::host::group_hash;
use crate::net::dialer::{Dialer, reason};
use crate::net::tls::{PeerIdentity, Tls};

/// A certificate that expires in this many days.
fn expiring(ca: &Certificates, uri: &str, days: i64) -> Pair {
    ca.issue_with(&[uri], |params| params.not_after = OffsetDateTime::now_utc() + time::Duration::days(days))
}

async fn secured_group() -> Cluster {
    Cluster::default().with_tls(WHOLE_GROUP).started(3).await.bootstrapped(1).await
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

async fn handshake_failures(cluster: &Cluster, number: usize, port: &str) -> i64 {
    let series = format!("synod_node_handshake_failures_total{{port=\"{port}\"}} ");
    http::metric(&cluster.nodes[&number], &series).await
}

#[tokio::test]
async fn metric_has_the_expiry_of_the_certificate() {
    let (mut cluster, now) = (Cluster::default().with_tls(WHOLE_GROUP), OffsetDateTime::now_utc());
    expiring(cluster.ca(), WHOLE_GROUP, 1).write(&cluster.tls_dir(0).unwrap(), &cluster.ca().pem());
    cluster.start(0).await;
    let expiry = http::metric(&cluster.nodes[&0], "synod_node_certificate_expiry_timestamp_seconds ").await;
    assert_eq!((expiry - now.unix_timestamp() + 1_800) / 3_600, 24);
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
    let ca = cluster.ca();
    let node = &cluster.nodes[&0];
    let with =
        async |pair: Pair| is_accepted(ca.endpoint(node.peer_address(), Some(&pair)).connect().await).await;
    assert!(with(ca.issue(&[WHOLE_GROUP])).await);
    let member = ["https://shop.example", "synod://default/sample/0"];
    assert!(with(ca.issue(&member)).await);
    let before = handshake_failures(&cluster, 0, "nodes").await;

    for uri in [
        "synod://default/other/0",
        "synod://other/sample/0",
        "synod://default/sample/admin",
        "https://default/sample/0",
    ] {
        assert!(!with(ca.issue(&[uri])).await, "{uri}");
    }
    assert!(!with(expiring(ca, WHOLE_GROUP, -1)).await, "expired");
    assert!(
        !with(Certificates::for_host(cluster.address).issue(&[WHOLE_GROUP])).await,
        "issued by another CA"
    );
    assert!(!is_accepted(ca.connect(node.peer_address(), None).await).await, "without a certificate");
    let plain = endpoint(node.peer_address()).connect().await;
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
    let plain = endpoint(address).connect().await;
    assert_eq!(call(plain).await, Err(()));
    assert_eq!(handshake_failures(&cluster, 0, "clients").await, 1);
    assert!(
        Certificates::for_host(address.ip()).connect(address, None).await.is_err(),
        "clients verify the node"
    );
    let ca = cluster.ca();
    let mut anonymous = CounterClient::new(ca.connect(address, None).await.unwrap());
    assert_eq!(code(&increment(&mut anonymous, "hits").await.unwrap_err()), ErrorCode::Unauthenticated);
    for (uri, is_accepted) in [
        ("synod://default/sample", true),
        ("synod://default/other", false),
        ("synod://default/sample/admin", false),
    ] {
        assert_eq!(call(ca.connect(address, Some(uri)).await).await.is_ok(), is_accepted, "{uri}");
    }
}

#[tokio::test]
async fn administration_requires_a_certificate_for_the_group_or_its_administration() {
    let cluster = secured_group().await;
    let (ca, node) = (cluster.ca(), &cluster.nodes[&0]);
    let status = async |channel: Result<Channel, tonic::transport::Error>| {
        let response = AdminClient::new(channel.map_err(drop)?).status(StatusRequest {}).await;
        response.map(|response| response.into_inner().replicas.len()).map_err(drop)
    };
    let with =
        async |pair: Pair| status(ca.endpoint(node.admin_address(), Some(&pair)).connect().await).await;
    let administrator = "synod://default/sample/admin";
    assert_eq!(with(ca.issue(&[WHOLE_GROUP])).await, Ok(1));
    assert_eq!(with(ca.issue(&[administrator])).await, Ok(1));
    for uri in [
        "synod://default/sample/0",
        "synod://default/other",
        "synod://other/sample",
        "synod://default/other/admin",
    ] {
        assert_eq!(with(ca.issue(&[uri])).await, Err(()), "{uri}");
    }
    assert_eq!(with(expiring(ca, administrator, -1)).await, Err(()), "expired");
    assert_eq!(status(ca.connect(node.admin_address(), None).await).await, Err(()), "without a certificate");
    let plain = endpoint(node.admin_address()).connect().await;
    assert_eq!(status(plain).await, Err(()), "not encrypted");

    let mut administrator = cluster.admin(0).await;
    let other = PrepareRequest { group: "default/other".into(), partition: 0 };
    assert_eq!(code(&administrator.prepare(other).await.unwrap_err()), ErrorCode::Forbidden);
    for address in [node.client_address(), node.peer_address()] {
        let channel = ca.connect(address, Some(WHOLE_GROUP)).await.unwrap();
        let error = AdminClient::new(channel).status(StatusRequest {}).await.unwrap_err();
        assert_eq!(error.code(), tonic::Code::Unimplemented, "{address}");
    }
}

#[tokio::test]
async fn node_connects_to_a_member_whose_handshake_is_slow() {
    let cluster = Cluster::default().with_tls(WHOLE_GROUP).started(1).await;
    let (ca, dir) = (cluster.ca(), tempfile::tempdir().unwrap());
    ca.issue(&["synod://default/sample/0"]).write(dir.path(), &ca.pem());
    let dialer = Dialer::new(Some(Arc::new(Tls::open(dir.path()).unwrap())));
    let node = cluster.nodes[&0].client_address();
    let listener = tokio::net::TcpListener::bind((node.ip(), 0)).await.unwrap();
    let slow = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        let (mut incoming, _) = listener.accept().await.unwrap();
        // Longer than a TCP connection may take.
        tokio::time::sleep(std::time::Duration::from_millis(1_200)).await;
        tokio::io::copy_bidirectional(&mut incoming, &mut TcpStream::connect(node).await.unwrap()).await
    });
    assert_eq!(dialer.connect(&slow).await.map(drop).map_err(|error| reason(&error)), Ok(()));
}

#[tokio::test]
async fn call_reaches_another_partition_whose_handshakes_outlast_each_attempt() {
    let mut cluster = Cluster::default().with_tls(WHOLE_GROUP).started(2).await;
    bootstrap_separately(&mut cluster).await;
    let node = cluster.nodes[&1].client_address();
    let listener = tokio::net::TcpListener::bind((node.ip(), 0)).await.unwrap();
    cluster.nodes[&0].set_partition_addresses(vec![listener.local_addr().unwrap().to_string()]);
    tokio::spawn(async move {
        while let Ok((mut incoming, _)) = listener.accept().await {
            tokio::spawn(async move {
                // Longer than an attempt to forward a call may take.
                tokio::time::sleep(std::time::Duration::from_millis(2_200)).await;
                tokio::io::copy_bidirectional(&mut incoming, &mut TcpStream::connect(node).await?).await
            });
        }
    });
    let client = cluster.ca().client("cart", "all=read");
    let channel = cluster.ca().endpoint(cluster.nodes[&0].client_address(), Some(&client)).connect().await;
    let mut counter = CounterClient::new(channel.unwrap());
    // The name belongs to partition 1.
    eventually("the call succeeds", async || counter.get(GetRequest { primitive: named("foo") }).await).await;
}

#[tokio::test]
async fn node_connects_only_to_members_of_its_partition() {
    let cluster = secured_group().await;
    let ca = cluster.ca();
    let dir = tempfile::tempdir().unwrap();
    let address = cluster.nodes[&0].client_address().to_string();
    let dial = async |uri| {
        ca.issue(&[uri]).write(dir.path(), &ca.pem());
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
async fn bug_node_ends_and_opens_no_connection_to_a_member_in_its_revocation_list() {
    let cluster = Cluster::default().with_tls(WHOLE_GROUP);
    let ca = cluster.ca().clone();
    let member = ca.issue_with(&[WHOLE_GROUP], |params| params.serial_number = Some(7.into()));
    member.write(&cluster.tls_dir(0).unwrap(), &ca.pem());
    let cluster = cluster.started(1).await;
    let dir = tempfile::tempdir().unwrap();
    ca.write(dir.path(), &[WHOLE_GROUP]);
    fs::write(dir.path().join("ca.crl"), ca.revocation_list(&[6]).0).unwrap();
    let tls = Arc::new(Tls::open(dir.path()).unwrap());
    tokio::spawn(tls.clone().watch_files());
    let dialer = Dialer::new(Some(tls));
    let address = cluster.nodes[&0].admin_address().to_string();
    let mut admin = AdminClient::new(dialer.connect(&address).await.unwrap());
    admin.status(StatusRequest {}).await.unwrap();

    fs::write(dir.path().join("ca.crl"), ca.revocation_list(&[6, 7]).0).unwrap();
    eventually("the open connection ends", async || admin.status(StatusRequest {}).await.is_err()).await;
    let problem = reason(&dialer.connect(&address).await.unwrap_err());
    assert!(problem.contains("Revoked"), "{problem}");
}

#[tokio::test]
async fn members_cannot_send_messages_of_another_partition() {
    let cluster = Cluster::default().with_tls(WHOLE_GROUP).started(3).await.bootstrapped(2).await;
    let ca = cluster.ca();
    let replicas = cluster.replicas(0).await;
    let channel = ca.connect(cluster.nodes[&0].peer_address(), Some("synod://default/sample/0")).await;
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
    let cluster = Cluster::default().with_tls(WHOLE_GROUP).started(1).await;
    let address = cluster.nodes[&0].client_address();
    // A paused clock stands still while a blocking task runs. So a handshake times out only if the test hangs.
    tokio::time::pause();
    let (_running, ended) = std::sync::mpsc::channel::<()>();
    tokio::task::spawn_blocking(move || ended.recv_timeout(DEADLINE));
    let mut silent = Vec::new();
    for _ in 0..200 {
        silent.push(TcpStream::connect(address).await.unwrap());
    }
    cluster.ca().connect(address, None).await.unwrap();
    assert_eq!(handshake_failures(&cluster, 0, "clients").await, 0, "of {} silent connections", silent.len());
}

/// Replaces all certificates with ones of a new CA. Nodes trust both CAs in the meantime.
#[tokio::test]
async fn certificates_are_replaced_without_breaking_connections() {
    let mut cluster = secured_group().await;
    let leader = cluster.leader().await;
    let mut client = cluster.counter(leader).await;
    increment(&mut client, "hits").await.unwrap();
    let next = Certificates::for_host(cluster.address);
    let both = format!("{}{}", cluster.ca().pem(), next.pem());
    let addresses: Vec<_> = cluster.nodes.values().map(Node::client_address).collect();
    let lost =
        async || http::metric(&cluster.nodes[&leader], "synod_node_peer_connection_failures_total ").await;
    let before = lost().await;
    let dirs: Vec<_> = (0..3).map(|number| cluster.tls_dir(number).unwrap()).collect();
    // First, all nodes trust both CAs. Then they get new certificates.
    for dir in &dirs {
        fs::write(dir.join("ca.crt"), &both).unwrap();
    }
    for dir in &dirs {
        next.issue(&[WHOLE_GROUP]).write(dir, &both);
    }
    let mut count = 1;
    for address in addresses {
        eventually("the node uses the new certificate", async || {
            count += 1;
            assert_eq!(increment(&mut client, "hits").await.unwrap(), count);
            next.connect(address, None).await
        })
        .await;
    }
    assert_eq!(lost().await, before, "no connection between nodes was lost");
    cluster.ca = Some(next);
    cluster.assert_consistent().await;
}

#[tokio::test]
async fn invalid_certificate_files_are_reported_and_previous_ones_kept() {
    let cluster = secured_group().await;
    let ca = cluster.ca();
    let dir = cluster.tls_dir(0).unwrap();
    let pem = ca.pem();
    let good = ca.issue(&[WHOLE_GROUP]);
    let tls = Arc::new(Tls::open(&dir).unwrap());
    let used = tls.current();
    let other = ca.issue(&[WHOLE_GROUP]);
    let without_partition = ca.issue(&["synod://default/sample/admin"]);
    for (pair, ca, named) in [
        (Pair { key: other.key, ..good.clone() }, pem.as_str(), "tls.crt"),
        (Pair { key: String::new(), ..good.clone() }, pem.as_str(), "tls.key"),
        (Pair { certificate: "invalid_input".into(), ..good.clone() }, pem.as_str(), "tls.crt"),
        (good.clone(), "", "ca.crt"),
        (without_partition, pem.as_str(), "synod://<namespace>/<group>/<partition>"),
    ] {
        pair.write(&dir, ca);
        let error = tls.reload().unwrap_err().to_string();
        assert!(error.contains(named), "{error}");
        assert!(Arc::ptr_eq(&tls.current(), &used));
        assert_eq!(Tls::open(&dir).unwrap_err().to_string(), error, "a node cannot start with these files");
    }
    fs::remove_file(dir.join("tls.key")).unwrap();
    assert!(tls.reload().unwrap_err().to_string().contains("tls.key"));
    good.write(&dir, &ca.pem());
    assert!(tls.reload().unwrap() && !Arc::ptr_eq(&tls.current(), &used));
    assert!(!tls.reload().unwrap(), "the files have not changed");
}
