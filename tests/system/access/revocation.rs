//! Revocations: they end the streams of one caller on every port, and reach nodes that were down.

use futures::FutureExt as _;
use rcgen::DnType;
use synod_harness::{Group, Pair, check, eventually, soon};
use synod_proto::access::v1::{CallerKind, Grant, Revocation, RevocationList};
use synod_proto::admin::v1::admin_client::AdminClient;
use synod_proto::admin::v1::{RevokeRequest, StatusRequest};
use synod_proto::map::v1::PutRequest;
use synod_proto::peer::v1::ReadPiecesRequest;
use synod_proto::peer::v1::peer_client::PeerClient;
use synod_proto::primitive::v1::PrimitiveReference;
use synod_types::AccessLevel;
use tonic::Code;
use tonic_prost::ProstCodec;

use super::certificates::Program;
use super::data::{grant, now_s, sign, start, start_three, with_grant};

fn entry(kind: CallerKind, name: &str, issued_before_ms: u64) -> Revocation {
    Revocation { kind: kind.into(), name: name.into(), issued_before_ms, since_ms: 0 }
}

fn request(version: u64, entries: &[Revocation]) -> RevokeRequest {
    RevokeRequest { list: Some(RevocationList { version, entries: entries.to_vec(), lifts: Vec::new() }) }
}

fn named(group: &Group, uri: &str, name: &str) -> Pair {
    group.ca().issue_with(&[uri], |params| params.distinguished_name.push(DnType::CommonName, name))
}

/// A client with a scope, one with all permissions, and a user with a grant.
fn programs(group: &Group, node: usize, name: &str) -> [Program; 3] {
    let grant = Grant { user: name.into(), expires_s: now_s() + 3_600, ..grant(Some(AccessLevel::Write)) };
    [
        Program::new(group, node, Some(&group.ca().client(name, "issued=5&all=write")), None),
        Program::new(group, node, Some(&named(group, "synod://default/sample", name)), None),
        Program::new(group, node, None, Some(sign(group.ca(), &grant))),
    ]
}

fn of_alice() -> [Revocation; 2] {
    [entry(CallerKind::Certificate, "alice", 0), entry(CallerKind::User, "alice", 0)]
}

#[tokio::test]
async fn revocation_ends_the_streams_of_one_caller_and_no_others() {
    let (group, follower) = start_three().await;
    let on_each_node = |name| Vec::from_iter((0..3).flat_map(|node| programs(&group, node, name)));
    let watch_all = async |programs: &[Program]| {
        futures::future::try_join_all(programs.iter().map(Program::watch)).await.unwrap()
    };
    // The follower passes the list on to the leader, and the leader to the third node.
    let revoke = async |version, entries: &[Revocation]| {
        group.admin(follower).await.revoke(request(version, entries)).await.unwrap();
    };
    let [alice, bob] = ["alice", "bob"].map(on_each_node);
    let revoked = watch_all(&alice).await;
    let bystanders = watch_all(&bob).await;
    revoke(1, &of_alice()).await;
    soon("all watches of alice end", futures::future::join_all(revoked)).await;
    for program in &alice {
        program.until_rejected("\"alice\" is revoked: ask an administrator").await;
    }
    for (program, watch) in bob.iter().zip(bystanders) {
        program.put().await.unwrap();
        assert!(watch.now_or_never().is_none());
    }
    let lifts = of_alice().map(|entry| Revocation { since_ms: now_s() * 1_000, ..entry }).into();
    let list = Some(RevocationList { version: 2, entries: Vec::new(), lifts });
    group.admin(follower).await.revoke(RevokeRequest { list }).await.unwrap();
    for program in &alice {
        eventually("alice can write again", async || program.put().await).await;
    }
}

#[tokio::test]
async fn bug_call_that_began_before_its_revocation_is_not_executed_after_it() {
    let (group, ca) = start().await;
    let [.., alice] = programs(&group, 0, "alice");
    let (send, message) = futures::channel::oneshot::channel();
    let signed = sign(&ca, &grant(Some(AccessLevel::Write)));
    let call = with_grant(message.map(Result::unwrap).into_stream(), Some(&signed));
    let mut client = tonic::client::Grpc::new(alice.channel.clone());
    client.ready().await.unwrap();
    let put = client.streaming(
        call,
        "/synod.map.v1.Map/Put".parse().unwrap(),
        ProstCodec::<PutRequest, ()>::default(),
    );
    let revoke = async {
        // On the same connection, so the node has the metadata of the first call by then.
        alice.put().await.unwrap();
        group.admin(0).await.revoke(request(1, &of_alice())).await.unwrap();
        send.send(Program::request()).unwrap();
    };
    assert_eq!(futures::join!(put, revoke).0.unwrap_err().code(), Code::Unauthenticated);
}

#[tokio::test]
async fn bug_node_withdraws_the_waits_of_a_revoked_client() {
    use synod_proto::queue::v1::queue_client::QueueClient;
    use synod_proto::queue::v1::{LenRequest, ReceiveRequest};

    let (group, follower) = start_three().await;
    let primitive = Some(PrimitiveReference { name: "jobs".into(), ..PrimitiveReference::default() });
    let [alice, bob] = ["alice", "bob"].map(|name| {
        let [with_scope, ..] = programs(&group, follower, name);
        QueueClient::new(with_scope.channel)
    });
    let until_waiting = async |count| {
        let len = async || {
            bob.clone()
                .len(LenRequest { primitive: primitive.clone() })
                .await
                .map(|it| it.into_inner().waiting)
        };
        eventually("the number of waits", async || check(len().await.ok(), |it| *it == Some(count))).await;
    };
    let receive = ReceiveRequest {
        primitive: primitive.clone(),
        request_id: "r".into(),
        count: 1,
        max_wait_ms: Some(3_600_000),
        visibility_ms: 600_000,
        ..Default::default()
    };
    let revoke = async {
        until_waiting(1).await;
        group.admin(group.leader().await).await.revoke(request(1, &of_alice())).await.unwrap();
    };
    let mut alice = alice;
    futures::join!(alice.receive(receive), revoke).0.unwrap_err();
    until_waiting(0).await;
}

#[tokio::test]
async fn revocation_with_a_time_spares_newer_credentials() {
    let (group, ca) = start().await;
    let issued_s = now_s() - 10;
    let entries = [entry(CallerKind::Client, "cart", 6), entry(CallerKind::User, "alice", issued_s * 1_000)];
    group.admin(0).await.revoke(request(1, &entries)).await.unwrap();
    let client = |issued| {
        Program::new(&group, 0, Some(&ca.client("cart", &format!("issued={issued}&all=write"))), None)
    };
    let user = |not_before_s| {
        Program::new(
            &group,
            0,
            None,
            Some(sign(&ca, &Grant { not_before_s, ..grant(Some(AccessLevel::Write)) })),
        )
    };
    client(5).until_rejected("is revoked: use a newer one").await;
    user(issued_s - 1).until_rejected("is revoked: get a new grant").await;
    client(6).put().await.unwrap();
    user(issued_s).put().await.unwrap();
}

#[tokio::test]
async fn revoked_certificate_can_neither_administer_nor_replicate_and_no_list_locks_out_its_sender() {
    let (group, ca) = start().await;
    let admin = |pair: &Pair| AdminClient::new(ca.endpoint(group.ports[&0].admin, Some(pair)).connect_lazy());
    let full = named(&group, "synod://default/sample", "alice");
    let user = named(&group, "synod://default/sample/admin", "alice");
    let mut bob = admin(&named(&group, "synod://default/sample", "bob"));
    let read_pieces = async || {
        let channel = ca.endpoint(group.ports[&0].peer, Some(&full)).connect_lazy();
        let status = PeerClient::new(channel).read_pieces(ReadPiecesRequest::default()).await.err();
        status.map_or(super::Outcome::Accepted, |status| super::outcome(&status))
    };
    assert_eq!(read_pieces().await, super::Outcome::Accepted);
    for (pair, entry) in [&full, &user].into_iter().zip(of_alice()) {
        assert_eq!(admin(pair).revoke(request(1, &[entry])).await.unwrap_err().code(), Code::InvalidArgument);
    }
    let of_node = entry(CallerKind::Certificate, "rcgen self signed cert", 0);
    assert_eq!(bob.revoke(request(1, &[of_node])).await.unwrap_err().code(), Code::InvalidArgument);

    bob.revoke(request(1, &of_alice())).await.unwrap();
    for pair in [&full, &user] {
        let denied = admin(pair).revoke(request(2, &[])).await.unwrap_err();
        assert!(
            denied.code() == Code::Unauthenticated && denied.message().contains("is revoked"),
            "{denied}"
        );
    }
    assert_eq!(read_pieces().await, super::Outcome::Denied);
}

#[tokio::test]
async fn revocation_survives_restarts_and_reaches_a_node_that_was_down_and_a_damaged_file_stops_the_start() {
    let (mut group, _) = start_three().await;
    group.stop(2).await;
    for node in 0..2 {
        group.admin(node).await.revoke(request(7, &of_alice())).await.unwrap();
        group.stop(node).await;
    }
    let file = |node| group.config(node).data_dir.join("revocations");
    std::fs::write(file(1), "damaged").unwrap();
    let refusal = synod_node::Node::start(group.config(1).clone()).await.map(drop).unwrap_err();
    assert!(format!("{refusal:?}").contains("copy that file from another node"), "{refusal:?}");
    std::fs::copy(file(0), file(1)).unwrap();
    // Alone, it can only have the list from its disk.
    group.start(0).await;
    let version = async |group: &Group, node| {
        group
            .admin(node)
            .await
            .status(StatusRequest {})
            .await
            .unwrap()
            .into_inner()
            .revocations
            .unwrap()
            .version
    };
    assert_eq!(version(&group, 0).await, 7);
    for node in 1..3 {
        group.start(node).await;
        eventually("the node gets the list", async || check(version(&group, node).await, |it| *it == 7))
            .await;
        for program in programs(&group, node, "alice") {
            program.until_rejected("is revoked").await;
        }
    }
}
