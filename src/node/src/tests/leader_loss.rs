//! Forwarded and waiting calls when their leader hangs, is busy, is replaced or is out of reach.

use std::sync::{Arc, Mutex};

use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use prost::Message as _;
use synod_proto::counter::v1::{IncrementResponse, WatchRequest};
use synod_proto::group::v1 as group;
use synod_proto::group::v1::group_client::GroupClient;
use synod_proto::lock::v1 as lock;
use synod_proto::lock::v1::lock_client::LockClient;
use synod_proto::queue::v1 as queue;
use synod_proto::queue::v1::queue_client::QueueClient;
use synod_proto::session::v1::session_client::SessionClient;
use synod_proto::session::v1::session_server::{Session, SessionServer};
use synod_proto::session::v1::{self as session, ClientFrame, Reply, ServerFrame, reply, request};
use synod_proto::types::v1::Kind;
use synod_types::Reason;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::wrappers::{TcpListenerStream, UnboundedReceiverStream};
use tonic::{Code, Request, Response, Streaming};

use super::*;
use crate::net::dialer::Dialer;
use crate::service::{Destination, Forwarder, run_command};

/// The port for clients of a leader that answers pings, but requests only when the test does. It accepts one stream.
struct Port {
    requests: mpsc::UnboundedSender<session::Request>,
    replies: Mutex<Option<mpsc::UnboundedReceiver<Reply>>>,
}

#[synod_proto::service]
impl Session for Port {
    type StreamStream = BoxStream<'static, Result<ServerFrame, Status>>;

    async fn stream(
        &self,
        request: Request<Streaming<ClientFrame>>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        let replies =
            self.replies.lock().unwrap().take().ok_or_else(|| Status::internal("a second stream"))?;
        let requests = self.requests.clone();
        tokio::spawn(request.into_inner().try_for_each(move |frame| {
            frame.requests.into_iter().for_each(|request| drop(requests.send(request)));
            std::future::ready(Ok(()))
        }));
        let frame = |reply| Ok(ServerFrame { replies: vec![reply], deliveries: Vec::new() });
        Ok(Response::new(UnboundedReceiverStream::new(replies).map(frame).boxed()))
    }

    async fn open(
        &self,
        _: Request<session::OpenRequest>,
    ) -> Result<Response<session::OpenResponse>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn keep_alive(
        &self,
        _: Request<session::KeepAliveRequest>,
    ) -> Result<Response<session::KeepAliveResponse>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn close(
        &self,
        _: Request<session::CloseRequest>,
    ) -> Result<Response<session::CloseResponse>, Status> {
        Err(Status::unimplemented(""))
    }
}

/// Three nodes. Node 0 is the leader, and the requests that others forward to it arrive at the test.
async fn with_scripted_leader()
-> (Cluster, mpsc::UnboundedReceiver<session::Request>, mpsc::UnboundedSender<Reply>) {
    with_scripted_leader_of(1).await
}

/// The same for the first of several partitions. The others are not bootstrapped.
async fn with_scripted_leader_of(
    partitions: u32,
) -> (Cluster, mpsc::UnboundedReceiver<session::Request>, mpsc::UnboundedSender<Reply>) {
    let (requests, forwarded) = mpsc::unbounded_channel();
    let (answer, replies) = mpsc::unbounded_channel();
    let mut cluster = Cluster::new(3).await;
    cluster.settings.partitions = partitions;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut contacts = cluster.contacts();
    contacts[0].member.client_address = listener.local_addr().unwrap().to_string();
    let port = SessionServer::new(Port { requests, replies: Mutex::new(Some(replies)) });
    tokio::spawn(
        crate::grpc_server().add_service(port).serve_with_incoming(TcpListenerStream::new(listener)),
    );
    cluster.settings.run(&contacts, 0).await;
    let running = |number| cluster.nodes[&number].host.running(GROUP, 0).ok();
    eventually("node 0 leads", async || {
        let (leader, first): (Arc<_>, _) = (running(cluster.leader().await)?, running(0)?.member);
        if leader.member != first {
            run_command(&leader, synod_replica::Admin::Transfer(Some(first))).await.ok()?;
        }
        (running(1)?.summary().borrow().leadership.leader == Some(first)).then_some(())
    })
    .await;
    (cluster, forwarded, answer)
}

/// A request whose deadline no test reaches.
fn patient<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(100 * DEADLINE);
    request
}

#[tokio::test]
async fn forwarded_calls_stop_waiting_for_a_leader_that_was_replaced() {
    let (mut cluster, mut forwarded, _answer) = with_scripted_leader().await;
    let (mut reader, mut writer) = (cluster.counter(1).await, cluster.counter(1).await);
    let read = tokio::spawn(async move { reader.get(patient(GetRequest { primitive: named("c") })).await });
    let write = IncrementRequest { primitive: named("c"), delta: 1, wrap: false };
    let write = tokio::spawn(async move { writer.increment(patient(write)).await });
    for _ in 0..2 {
        soon("a forwarded request", forwarded.recv()).await;
    }
    cluster.stop(0).await;
    assert_eq!(soon("the read", read).await.unwrap().unwrap().into_inner().value, 0);
    let unknown = soon("the write", write).await.unwrap().unwrap_err();
    assert!(unknown.code() == Code::Unavailable && WireError::from_status(&unknown).may_have_happened);
    assert_eq!(count(&mut cluster.counter(1).await, "c").await, 0, "a write without a session is sent once");
}

#[tokio::test]
async fn node_of_another_partition_stops_waiting_for_a_leader_that_was_replaced() {
    let (mut cluster, mut forwarded, _answer) = with_scripted_leader_of(2).await;
    cluster.start(3).await;
    cluster.settings.run(&[cluster.contact(3)], 1).await;
    let members = cluster.nodes[&1].host.running(GROUP, 0).unwrap().summary().borrow().members.clone();
    let mut addresses = Vec::from_iter(members.into_iter().map(|it| (it.node, it.client_address)));
    addresses.sort();
    cluster.nodes[&3].set_partition_addresses(addresses.into_iter().map(|it| it.1).collect());
    let slots = synod_types::SlotTable::new(2).unwrap();
    let mut names = (0..).map(|number| format!("c{number}"));
    let name = names.find(|name| slots.partition_of(name.as_bytes()).get() == 0).unwrap();
    let mut reader = cluster.counter(3).await;
    let read = tokio::spawn(async move { reader.get(patient(GetRequest { primitive: named(&name) })).await });
    soon("a forwarded request", forwarded.recv()).await;
    cluster.stop(0).await;
    assert_eq!(soon("the read", read).await.unwrap().unwrap().into_inner().value, 0);
}

#[tokio::test]
async fn write_is_sent_again_on_the_same_stream_until_a_large_command_is_complete() {
    let (cluster, mut forwarded, answer) = with_scripted_leader().await;
    let mut counter = cluster.counter(1).await;
    let write = tokio::spawn(async move { increment(&mut counter, "c").await });
    let in_progress = reply::Body::Error(Reason::WriteInProgress.error("wait").into());
    let result = reply::Body::Result(IncrementResponse { value: 7 }.encode_to_vec().into());
    for body in std::iter::repeat_n(in_progress, 5).chain([result]) {
        let tag = soon("a forwarded request", forwarded.recv()).await.unwrap().tag;
        answer.send(Reply { tag, index: 1, body: Some(body) }).unwrap();
    }
    assert_eq!(write.await.unwrap().unwrap(), 7);
}

#[tokio::test]
async fn write_waits_for_a_leader_that_has_handed_over() {
    let (cluster, mut forwarded, answer) = with_scripted_leader().await;
    let mut counter = cluster.counter(1).await;
    let write = tokio::spawn(async move { increment(&mut counter, "c").await });
    let tag = soon("a forwarded request", forwarded.recv()).await.unwrap().tag;
    let [old, follower, new] = [0, 1, 2].map(|number| cluster.nodes[&number].host.running(GROUP, 0).unwrap());
    run_command(&old, synod_replica::Admin::Transfer(Some(new.member))).await.unwrap();
    soon("the new leader", follower.summary().wait_for(|it| it.leadership.leader == Some(new.member)))
        .await
        .unwrap();
    let body = reply::Body::Result(IncrementResponse { value: 7 }.encode_to_vec().into());
    answer.send(Reply { tag, index: 1, body: Some(body) }).unwrap();
    assert_eq!(write.await.unwrap().unwrap(), 7);
}

async fn end_of<T>(responses: Result<Response<Streaming<T>>, Status>) -> Result<(), Status> {
    responses.unwrap().into_inner().map_ok(drop).try_collect().await
}

#[tokio::test]
async fn all_waiting_calls_end_on_a_node_that_is_cut_off() {
    let mut cluster = Cluster::of_partitions(3, 1).await;
    cluster.leader().await;
    let node = cluster.channel(0).await;
    let (mut locks, mut queues) = (LockClient::new(node.clone()), QueueClient::new(node.clone()));
    let acquire = |id: &str| lock::AcquireRequest {
        primitive: named("l"),
        request_id: id.into(),
        mode: lock::Mode::Write.into(),
        lease_ms: Some(600_000),
        ..Default::default()
    };
    locks.acquire(acquire("holder")).await.unwrap();
    let receive = queue::ReceiveRequest {
        primitive: named("q"),
        request_id: "r".into(),
        visibility_ms: 1_000,
        max_wait_ms: Some(600_000),
        ..Default::default()
    };
    let (mut waiter, mut receiver, acquire) = (locks.clone(), queues.clone(), acquire("waiter"));
    let acquire = tokio::spawn(async move { waiter.acquire(acquire).await.map(drop) });
    let receive = tokio::spawn(async move { receiver.receive(receive).await.map(drop) });
    eventually("both requests wait", async || {
        let lock = locks.get(lock::GetRequest { primitive: named("l"), fence: 0 }).await.unwrap();
        let len = queues.len(queue::LenRequest { primitive: named("q") }).await.unwrap();
        lock.get_ref().queue.len() == 1 && len.get_ref().waiting == 1
    })
    .await;
    let (mut counter, mut group) = (CounterClient::new(node.clone()), GroupClient::new(node.clone()));
    let unary = counter.watch(WatchRequest { primitive: named("c"), after_position: 0 }).await;
    let whole = group::WatchRequest { primitive: named("m"), kind: Kind::Map.into(), ..Default::default() };
    let whole = group.watch(whole).await;
    let follow = group.follow(group::FollowRequest { primitive: named("k"), ..Default::default() }).await;
    let watch = session::Request { tag: 1, body: Some(request::Body::Watch(Default::default())) };
    let frame = ClientFrame { hello: Some(Default::default()), requests: vec![watch], ..Default::default() };
    let session = SessionClient::new(node)
        .stream(synod_proto::session_stream(stream::iter([frame]).chain(stream::pending())))
        .await;
    cluster.stop(1).await;
    cluster.stop(2).await;
    let write = patient(IncrementRequest { primitive: named("c"), delta: 1, wrap: false });
    let calls = [
        acquire.map(Result::unwrap).boxed(),
        receive.map(Result::unwrap).boxed(),
        end_of(unary).boxed(),
        end_of(whole).boxed(),
        end_of(follow).boxed(),
        end_of(session).boxed(),
        counter.increment(write).map(|result| result.map(drop)).boxed(),
    ];
    for (number, end) in soon("the ends", futures::future::join_all(calls)).await.into_iter().enumerate() {
        assert_eq!(end.map_err(|status| status.code()), Err(Code::Unavailable), "call {number}");
    }
}

#[tokio::test]
async fn watch_of_a_partition_on_another_node_continues_after_its_restart() {
    let mut cluster = Cluster::new(2).await;
    bootstrap_separately(&mut cluster).await;
    let mut counter = cluster.counter(0).await;
    // The name belongs to partition 1.
    increment(&mut counter, "foo").await.unwrap();
    let watch = counter.watch(WatchRequest { primitive: named("foo"), after_position: 0 }).await;
    let mut events = watch.unwrap().into_inner().try_filter(|it| std::future::ready(it.event.is_some()));
    let mut positions = Vec::new();
    for _ in 0..2 {
        increment(&mut counter, "foo").await.unwrap();
        positions.push(soon("an event", events.next()).await.unwrap().unwrap().position);
        cluster.stop(1).await;
        cluster.start(1).await;
        cluster.leader_of(1).await;
        count(&mut counter, "foo").await;
    }
    assert_eq!(positions[0] + 1, positions[1]);
}

#[tokio::test]
async fn node_without_replicas_is_unavailable() {
    let cluster = Cluster::new(1).await;
    assert_eq!(increment(&mut cluster.counter(0).await, "c").await.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test]
async fn bug_calls_that_wait_for_a_stream_share_the_failure_to_open_it() {
    const CALLS: usize = 100;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (accepted, connections) = mpsc::unbounded_channel();
    tokio::spawn(async move { while listener.accept().await.is_ok() && accepted.send(()).is_ok() {} });
    let forwarder = Forwarder::new(Dialer::new(None));
    let destination = Destination { address, group: GROUP.into(), partition: 0, sender: Default::default() };
    let call =
        |_| forwarder.forward(destination.clone(), request::Body::KeepAlive(Default::default()), None, None);
    for result in soon("the calls end", futures::future::join_all((0..CALLS).map(call))).await {
        assert_eq!(result.unwrap_err().code(), ErrorCode::NotLeader);
    }
    assert!(connections.len() < CALLS / 10, "{} connections", connections.len());
}
