//! The lifecycle of a partition: bootstrap, replication, graceful shutdown, replacement of a wiped replica.

use std::net::{Ipv6Addr, TcpListener};

use futures::StreamExt as _;
use prost::Message as _;
use synod_proto::admin::v1::{AddLearnerRequest, Phase, SnapshotRequest};
use synod_proto::counter::v1::{IncrementRequest, IncrementResponse};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::{Command, Create};
use synod_proto::session::v1::session_client::SessionClient;
use synod_proto::session::v1::{ClientFrame, Hello, Propose, Request, ServerFrame, reply, request};
use synod_types::{ErrorCode, PrimitiveId, PrimitiveKind};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::*;

/// A session stream without a session.
struct Stream {
    frames: mpsc::Sender<ClientFrame>,
    answers: Streaming<ServerFrame>,
    tag: u64,
}

impl Stream {
    async fn open(channel: Channel) -> Self {
        let (frames, outbound) = mpsc::channel(16);
        let hello = Hello { group: String::new(), partition: 0, client: "test".into() };
        frames.send(ClientFrame { hello: Some(hello), ..Default::default() }).await.unwrap();
        let mut client = SessionClient::new(channel);
        let answers = client
            .stream(synod_proto::session_stream(ReceiverStream::new(outbound)))
            .await
            .unwrap()
            .into_inner();
        Self { frames, answers, tag: 0 }
    }

    async fn call(&mut self, body: request::Body) -> Result<bytes::Bytes, ErrorCode> {
        self.tag += 1;
        let request = Request { tag: self.tag, body: Some(body) };
        self.frames.send(ClientFrame { requests: vec![request], ..Default::default() }).await.unwrap();
        let mut frame = self.answers.next().await.unwrap().unwrap();
        let reply = frame.replies.pop().unwrap();
        assert_eq!(reply.tag, self.tag);
        match reply.body.unwrap() {
            reply::Body::Result(result) => Ok(result),
            reply::Body::Error(error) => Err(ErrorCode::from_number(error.code)),
            other => panic!("{other:?}"),
        }
    }

    async fn increment(&mut self) -> Result<i64, ErrorCode> {
        let operation = Operation::CounterIncrement(IncrementRequest { delta: 1, ..Default::default() });
        let result = self.call(command(operation)).await?;
        Ok(IncrementResponse::decode(result).unwrap().value)
    }

    async fn create(&mut self) {
        let create = Create {
            application: "default".into(),
            kind: PrimitiveKind::Counter.number(),
            name: "hits".into(),
            options: None,
        };
        self.call(command(Operation::Create(create))).await.unwrap();
    }
}

fn command(operation: Operation) -> request::Body {
    let primitive = PrimitiveId::of("default", PrimitiveKind::Counter, "hits").get();
    let command = Command { primitive, operation: Some(operation), ..Default::default() };
    request::Body::Propose(Propose { command: command.encode_to_vec().into(), ..Propose::default() })
}

#[tokio::test]
async fn group_replicates_and_replaces_a_wiped_member() {
    let mut cluster = Cluster::new(3).await;
    assert_eq!(cluster.replicas(0).await, []);
    cluster.bootstrap(0).await;
    let leader = cluster.leader().await;
    let mut stream = Stream::open(cluster.channel(leader).await).await;
    stream.create().await;
    for expected in 1..=100 {
        assert_eq!(stream.increment().await, Ok(expected));
    }

    // A follower rejects writes.
    let follower = (leader + 1) % 3;
    let mut other = Stream::open(cluster.channel(follower).await).await;
    assert_eq!(other.increment().await, Err(ErrorCode::NotLeader));

    // After a graceful shutdown of the leader, another member leads immediately and the count continues.
    cluster.stop(leader).await;
    let next = cluster.leader().await;
    let mut stream = Stream::open(cluster.channel(next).await).await;
    assert_eq!(stream.increment().await, Ok(101));

    // The stopped member returns with its data.
    cluster.start(leader).await;
    let applied = cluster.replica(next).await.applied_log_index;
    let back = cluster.until(leader, "caught up", |replica| replica.applied_log_index >= applied).await;
    assert_eq!(Phase::try_from(back.phase), Ok(Phase::Running));

    // After its volume was wiped, the replica joins as a new member, with a snapshot.
    let request = SnapshotRequest { group: GROUP.into(), partition: 0 };
    cluster.admin(next).await.snapshot(request).await.unwrap();
    cluster.stop(leader).await;
    std::fs::remove_dir_all(cluster.dir.path().join(leader.to_string())).unwrap();
    cluster.start(leader).await;
    let member = cluster.prepare(leader, 0).await;
    assert_ne!(member.id, back.member_id);
    let mut admin = cluster.admin(cluster.leader().await).await;
    remove_member(&mut admin, back.member_id).await;
    let member_id = member.id;
    let learner = AddLearnerRequest { group: GROUP.into(), partition: 0, member: Some(member) };
    admin.add_learner(learner).await.unwrap();
    cluster.until(leader, "running", |replica| replica.phase == Phase::Running as i32).await;
    promote_learner(&mut admin, member_id).await;
    for _ in 0..50 {
        stream.increment().await.unwrap();
    }

    cluster.assert_consistent().await;
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn bug_ports_of_a_stopped_test_node_go_to_no_other_socket() {
    let mut cluster = Cluster::new(1).await;
    cluster.stop(0).await;
    let ports = cluster.ports[&0];
    for address in [ports.client, ports.peer, ports.admin] {
        let bound = tokio::net::TcpSocket::new_v4().unwrap().bind(address);
        assert_eq!(bound.map_err(|error| error.kind()), Err(std::io::ErrorKind::AddrInUse));
    }
    cluster.start(0).await;
}

#[tokio::test]
#[ignore = "needs IPv6"]
async fn group_replicates_over_ipv6() {
    TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).expect("this test needs the IPv6 loopback address");
    let mut cluster = Cluster::default();
    cluster.address = Ipv6Addr::LOCALHOST.into();
    let cluster = cluster.started(3).await.bootstrapped(1).await;
    let leader = cluster.leader().await;
    // Both nodes forward the calls to the leader.
    let (writer, reader) = ((leader + 1) % 3, (leader + 2) % 3);
    let mut client = cluster.counter(writer).await;
    for expected in 1..=10 {
        assert_eq!(increment(&mut client, "hits").await.unwrap(), expected);
    }
    assert_eq!(count(&mut cluster.counter(reader).await, "hits").await, 10);
    cluster.assert_consistent().await;
}

#[tokio::test]
async fn bootstrap_rejects_request_limit_larger_than_wal_segment() {
    let mut cluster = Cluster::new(1).await;
    let mut bootstrap = async |request_bytes| {
        cluster.settings.limits = Some(Limits { request_bytes, ..Limits::default() });
        let member = cluster.prepare(0, 0).await;
        cluster.admin(0).await.bootstrap(cluster.settings.request(0, vec![member])).await
    };
    for (request_bytes, message) in [
        (7 << 20, "request_bytes is 7340032: use at most 6291456"),
        (
            6 << 20,
            "log segments have 4194304 bytes, but requests of this partition need 6356992: start the node with larger segments",
        ),
    ] {
        let error = bootstrap(request_bytes).await.unwrap_err();
        assert_eq!((code(&error), error.message()), (ErrorCode::Invalid, message));
    }
    bootstrap(1 << 20).await.unwrap();
    // Bootstrap is idempotent.
    bootstrap(1 << 20).await.unwrap();
}

#[tokio::test]
async fn bootstrap_starts_at_a_level_that_has_epochs_and_that_the_node_supports() {
    use synod_proto::admin::v1::bootstrap_request::AtLevel;
    let cluster = Cluster::new(1).await;
    let members = vec![cluster.prepare(0, 0).await];
    let request = |feature_level, also_listed| BootstrapRequest {
        at_level: Some(AtLevel { feature_level, members: members.clone() }),
        members: also_listed,
        ..cluster.settings.request(0, Vec::new())
    };
    for (request, expected) in [
        (request(3, Vec::new()), ErrorCode::Invalid),
        (request(4, members.clone()), ErrorCode::Invalid),
        (request(u32::MAX, Vec::new()), ErrorCode::NotSupported),
        // No members.
        (BootstrapRequest { at_level: None, ..request(4, Vec::new()) }, ErrorCode::Invalid),
    ] {
        assert_eq!(code(&cluster.admin(0).await.bootstrap(request).await.unwrap_err()), expected);
    }
    cluster.admin(0).await.bootstrap(request(4, Vec::new())).await.unwrap();
    let served = synod_types::FeatureLevel::OLDEST_SERVED.get();
    cluster.until(0, "has raised its level", |replica| replica.feature_level == served).await;
}

#[tokio::test]
async fn bootstrap_rejects_time_after_maximum() {
    let cluster = Cluster::new(1).await;
    let member = cluster.prepare(0, 0).await;
    let bootstrap_configuration = cluster.settings.request(0, vec![member]);
    let late = BootstrapRequest { bootstrapped_ms: (1 << 43) + 1, ..bootstrap_configuration.clone() };
    let error = cluster.admin(0).await.bootstrap(late).await.unwrap_err();
    assert_eq!(code(&error), ErrorCode::Invalid);
    assert_eq!(error.message(), "bootstrapped_ms is 8796093022209: use at most 8796093022208");
    cluster.admin(0).await.bootstrap(bootstrap_configuration).await.unwrap();
}
