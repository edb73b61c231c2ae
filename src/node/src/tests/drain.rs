//! Graceful shutdown of nodes, one after the other, while a client writes.

use synod_effort::by_effort;
use synod_proto::session::v1::OpenRequest;
use synod_proto::session::v1::session_client::SessionClient;
use synod_types::MemberId;
use tokio::sync::watch;
use tonic::{Code, Request};

use super::*;
use crate::host::handle::ReplicaStatus;

/// Writes within one session, and uses another node whenever one fails. Retries keep their sequence number.
struct RetryingWriter {
    addresses: Vec<SocketAddr>,
    at: usize,
    client: Option<CounterClient<Channel>>,
    session: u64,
}

impl RetryingWriter {
    async fn new(cluster: &Cluster) -> Self {
        let open =
            OpenRequest { group: GROUP.into(), partition: 0, timeout_ms: 60_000, client: String::new() };
        let mut sessions = SessionClient::new(cluster.channel(0).await);
        let session = sessions.open(open).await.unwrap().into_inner().session_id;
        let addresses = cluster.ports.values().map(|ports| ports.client).collect();
        Self { addresses, at: 0, client: None, session }
    }

    /// Sends a write until it is acknowledged, and returns the count.
    async fn write(&mut self, sequence: u64) -> i64 {
        loop {
            match self.try_once(sequence).await {
                Ok(value) => return value,
                Err(Some(status)) => {
                    let passes = [Code::Unavailable, Code::Cancelled, Code::Unknown, Code::DeadlineExceeded];
                    assert!(passes.contains(&status.code()), "{status}");
                }
                Err(None) => {}
            }
            self.client = None;
            self.at = (self.at + 1) % self.addresses.len();
        }
    }

    async fn try_once(&mut self, sequence: u64) -> Result<i64, Option<Status>> {
        let client = match &mut self.client {
            Some(client) => client,
            None => {
                let channel = endpoint(self.addresses[self.at]).connect().await.map_err(|_| None)?;
                self.client.insert(CounterClient::new(channel))
            }
        };
        let mut request = Request::new(IncrementRequest { primitive: named("hits"), delta: 1, wrap: false });
        let metadata = request.metadata_mut();
        metadata.insert("synod-session", self.session.into());
        metadata.insert("synod-sequence", sequence.into());
        if sequence > 1 {
            metadata.insert("synod-acknowledged", (sequence - 1).into());
        }
        // A write that the node holds until its deadline fails the test.
        request.set_timeout(2 * DEADLINE);
        client.increment(request).await.map(|answer| answer.into_inner().value).map_err(Some)
    }
}

#[tokio::test]
async fn rolling_restart_hands_over_leadership_and_loses_no_write() {
    // A transfer of leadership is abandoned after one election timeout.
    let cluster = Cluster::default().with_config(|config| config.raft.election_ticks *= 3);
    let mut cluster = cluster.started(3).await.bootstrapped(1).await;
    let mut writer = RetryingWriter::new(&cluster).await;
    let restarts = by_effort(2, 6);
    let (round, rounds) = watch::channel(0);
    let writing = tokio::spawn(async move {
        let mut sequence = 0;
        while *rounds.borrow() < restarts {
            sequence += 1;
            let count = soon("the write is acknowledged", writer.write(sequence)).await;
            assert_eq!(count, sequence as i64, "each write is executed once and in order");
        }
        sequence
    });
    // Each round stops the current leader.
    for number in 0..restarts {
        let led = cluster.leader().await;
        let summary = cluster.nodes[&led].host.running(GROUP, 0).unwrap().summary();
        let term = summary.borrow().leadership.term;
        cluster.stop(led).await;
        assert!(summary.borrow().leadership.term > term, "the next term starts before the leader stops");
        cluster.leader().await;
        cluster.start(led).await;
        cluster.leader().await;
        round.send(number + 1).unwrap();
    }
    let written = writing.await.unwrap();
    assert_eq!(count(&mut cluster.counter(0).await, "hits").await, written as i64);
    cluster.assert_consistent().await;
}

#[tokio::test]
async fn shutdown_rejects_new_calls_with_unambiguous_error() {
    let mut cluster = Cluster::of_partitions(3, 1).await;
    let leader = cluster.leader().await;
    let mut client = cluster.counter(leader).await;
    increment(&mut client, "hits").await.unwrap();
    let node = cluster.nodes.remove(&leader).unwrap();
    let stopping = tokio::spawn(node.stop());
    let mut acknowledged = 1;
    let rejected = async {
        loop {
            match increment(&mut client, "hits").await {
                Ok(value) => acknowledged = value,
                Err(status) => break status,
            }
        }
    };
    let error = soon("the node rejects a call", rejected).await;
    assert_eq!((code(&error), error.code()), (ErrorCode::Unavailable, Code::Unavailable));
    assert!(!WireError::from_status(&error).may_have_happened, "{error}");
    assert_eq!(error.message(), "the node is shutting down: try another node");
    stopping.await.unwrap();
    let next = cluster.leader().await;
    assert_eq!(count(&mut cluster.counter(next).await, "hits").await, acknowledged);
}

#[tokio::test]
async fn stopped_node_keeps_identities_of_its_replicas() {
    let mut cluster = Cluster::of_partitions(1, 1).await;
    let member = cluster.replica(0).await.member_id;
    let mut admin = cluster.admin(0).await;
    let host = cluster.nodes[&0].host.clone();
    let handle = host.handle(GROUP, 0).unwrap();
    let stopped = host.clone();
    tokio::task::spawn_blocking(move || stopped.stop()).await.unwrap();
    assert!(matches!(handle.status(), ReplicaStatus::Failed(Some(id), _) if id.get() == member));
    let attempts = [
        host.prepare(GROUP, 0).map(drop),
        host.discard(GROUP, 0, MemberId(member)),
        host.recover(GROUP, 0, MemberId(member)).map(drop),
        host.handle("default/another", 0).map(drop),
    ];
    for attempt in attempts {
        assert_eq!(attempt.unwrap_err().code(), ErrorCode::Unavailable);
    }
    let error = admin.status(StatusRequest {}).await.unwrap_err();
    assert_eq!(code(&error), ErrorCode::Unavailable, "no misleading status after the replicas have stopped");
    drop((handle, host));
    cluster.stop(0).await;
    cluster.start(0).await;
    assert_eq!(cluster.replica(0).await.member_id, member);
}
