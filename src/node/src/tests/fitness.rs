//! A replica that applies nothing although it knows its leader, and connections that break although no node has crashed.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use synod_proto::counter::v1::{GetResponse, WatchRequest};
use synod_proto::lock::v1 as lock;
use synod_proto::lock::v1::lock_client::LockClient;
use synod_proto::peer::v1::peer_server::{Peer, PeerServer};
use synod_proto::peer::v1::{self as peer, Frame, FrameResponse, message};
use synod_proto::primitive::v1::query;
use synod_proto::session::v1::session_client::SessionClient;
use synod_proto::session::v1::{self as session, ClientFrame, ServerFrame, request};
use synod_protocol::MessageKind;
use synod_types::{Index, PrimitiveId, PrimitiveKind};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Code, Request, Response, Streaming};

use super::*;
use crate::Primitives;
use crate::host::Host;
use crate::net::tls::PeerIdentity;
use crate::service::run_command;

/// A port for peers that can lose all entries, and passes the heartbeats.
struct LossyPort {
    host: Arc<Host>,
    loses: Arc<AtomicBool>,
}

#[synod_proto::service]
impl Peer for LossyPort {
    type StreamStream = BoxStream<'static, Result<FrameResponse, Status>>;

    async fn stream(
        &self,
        request: Request<Streaming<Frame>>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        let (host, loses) = (self.host.clone(), self.loses.clone());
        tokio::spawn(request.into_inner().try_for_each(move |frame| {
            for sent in frame.messages {
                let is_append = matches!(&sent.body, Some(message::Body::Raft(it)) if it.kind == MessageKind::Append as u32);
                if !(is_append && loses.load(Ordering::Relaxed)) {
                    host.deliver(&PeerIdentity::Unchecked, sent, None);
                }
            }
            ready(Ok(()))
        }));
        Ok(Response::new(stream::pending().boxed()))
    }

    async fn install_snapshot(
        &self,
        _: Request<Streaming<peer::SnapshotChunk>>,
    ) -> Result<Response<peer::InstallSnapshotResponse>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn read_pieces(
        &self,
        _: Request<peer::ReadPiecesRequest>,
    ) -> Result<Response<peer::ReadPiecesResponse>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn offer_files(
        &self,
        _: Request<peer::OfferFilesRequest>,
    ) -> Result<Response<peer::OfferFilesResponse>, Status> {
        Err(Status::unimplemented(""))
    }
}

/// Bootstraps a partition that node 0 leads. The others reach one node at another address.
async fn bootstrap_with_detour(cluster: &Cluster, number: usize, address: SocketAddr) {
    let mut contacts = cluster.contacts();
    contacts[number].member.peer_address = address.to_string();
    cluster.settings.run(&contacts, 0).await;
    let running = |number| cluster.nodes[&number].host.running(GROUP, 0).ok();
    eventually("node 0 leads", async || {
        let (leader, first): (Arc<_>, _) = (running(cluster.leader().await)?, running(0)?.member);
        run_command(&leader, synod_replica::Admin::Transfer(Some(first))).await.ok()
    })
    .await;
    increment(&mut cluster.counter(0).await, "c").await.unwrap();
    cluster.assert_consistent().await;
}

/// Watches the counter as the Rust client does.
async fn watch_in_session(node: Channel) -> Streaming<ServerFrame> {
    let primitive = PrimitiveId::of("default", PrimitiveKind::Counter, "c").get();
    let body = Some(request::Body::Watch(session::Watch { primitive, ..Default::default() }));
    let requests = vec![session::Request { tag: 1, body }];
    let frame = ClientFrame { hello: Some(Default::default()), requests, ..Default::default() };
    let frames = synod_proto::session_stream(stream::iter([frame]).chain(stream::pending()));
    let mut answers = SessionClient::new(node).stream(frames).await.unwrap().into_inner();
    soon("the start of the watch", answers.message()).await.unwrap().unwrap();
    answers
}

#[tokio::test]
async fn watches_waits_and_local_reads_continue_while_a_replica_applies_nothing() {
    let (cluster, listener) = (Cluster::new(3).await, TcpListener::bind("127.0.0.1:0").await.unwrap());
    let (host, loses) = (cluster.nodes[&2].host.clone(), Arc::new(AtomicBool::new(false)));
    let (address, port) =
        (listener.local_addr().unwrap(), LossyPort { host: host.clone(), loses: loses.clone() });
    tokio::spawn(
        crate::grpc_server()
            .add_service(PeerServer::new(port))
            .serve_with_incoming(TcpListenerStream::new(listener)),
    );
    bootstrap_with_detour(&cluster, 2, address).await;
    let node = cluster.channel(2).await;
    let (mut counter, mut locks) = (CounterClient::new(node.clone()), LockClient::new(node.clone()));
    let watch = counter.watch(WatchRequest { primitive: named("c"), after_position: 0 }).await;
    let mut events = watch.unwrap().into_inner().try_filter(|it| ready(it.event.is_some()));
    let in_session = watch_in_session(node.clone()).await;

    loses.store(true, Ordering::Relaxed);
    increment(&mut counter, "c").await.unwrap();
    for (id, lease_ms) in [("holder", 2_000), ("waiter", 600_000)] {
        let acquire = lock::AcquireRequest {
            primitive: named("l"),
            request_id: id.into(),
            mode: lock::Mode::Write.into(),
            lease_ms: Some(lease_ms),
            ..Default::default()
        };
        soon("the lock", locks.acquire(acquire)).await.unwrap();
    }
    soon("an event from the leader", events.next()).await.unwrap().unwrap();
    assert_eq!(super::http::get(&cluster.nodes[&2], "/readyz").await.status, 503);
    assert_eq!(cluster.replica(2).await.unfit_cause(), synod_proto::admin::v1::UnfitCause::Lagging);
    super::http::page_where(&cluster.nodes[&2], |page| page.contains(r#"cause="lagging"} 1"#)).await;
    let of_gateway = Primitives(host.clone()).open(PrimitiveKind::Counter, "c").unwrap();
    let read =
        of_gateway.read_here::<GetResponse>(query::Operation::CounterGet(GetRequest::default()), Index(0));
    assert_eq!(read.await.unwrap().value, 2);

    let end = soon("the end of the stream", in_session.map_ok(drop).try_collect::<()>()).await;
    assert_eq!(end.unwrap_err().code(), Code::Unavailable);
    let mut relayed = watch_in_session(node)
        .await
        .try_filter(|frame| ready(frame.deliveries.iter().any(|it| !it.events.is_empty())));
    increment(&mut counter, "c").await.unwrap();
    soon("a relayed event", relayed.next()).await.unwrap().unwrap();
    let before = soon("an event from the leader", events.next()).await.unwrap().unwrap().position;

    loses.store(false, Ordering::Relaxed);
    eventually("the watch has returned", async || {
        host.problems().is_empty() && cluster.replica(2).await.watches == 1
    })
    .await;
    increment(&mut counter, "c").await.unwrap();
    assert!(soon("an event from the replica", events.next()).await.unwrap().unwrap().position > before);
}

#[tokio::test]
async fn only_a_failed_reconnection_causes_an_election() {
    let cluster = Cluster::default().with_config(|config| {
        // Neither a promise delays an election, nor does a busy host cause one.
        (config.raft.lease, config.raft.election_ticks) = (Duration::ZERO, 100_000);
    });
    let (mut cluster, listener) = (cluster.started(3).await, TcpListener::bind("127.0.0.1:0").await.unwrap());
    let (address, target) = (listener.local_addr().unwrap(), cluster.nodes[&0].peer_address());
    let reset = Arc::new(Notify::new());
    let of_proxy = reset.clone();
    tokio::spawn(async move {
        while let Ok((mut from, _)) = listener.accept().await {
            let Ok(mut to) = TcpStream::connect(target).await else { continue };
            let reset = of_proxy.clone();
            from.set_nodelay(true).and_then(|()| to.set_nodelay(true)).unwrap();
            tokio::spawn(async move {
                tokio::select! {
                    _ = tokio::io::copy_bidirectional(&mut from, &mut to) => {}
                    () = reset.notified() => {}
                }
            });
        }
    });
    bootstrap_with_detour(&cluster, 0, address).await;
    let follower = cluster.nodes[&1].host.running(GROUP, 0).unwrap().summary();
    let elections = || {
        let summary = follower.borrow();
        (summary.leadership.term, summary.leader_changes)
    };
    let (before, mut counter) = (elections(), cluster.counter(0).await);
    for _ in 0..10 {
        reset.notify_waiters();
        increment(&mut counter, "c").await.unwrap();
        assert_eq!(elections(), before);
        let have_answered =
            |it: &Replica| it.members.iter().all(|member| member.matched_log_index == it.last_log_index);
        cluster.until(0, "both followers are connected", have_answered).await;
    }
    // The proxy still accepts connections, and no test lasts as long as the election timeout.
    drop(cluster.nodes.remove(&0));
    reset.notify_waiters();
    eventually("another node leads", async || elections().1 > before.1).await;
}
