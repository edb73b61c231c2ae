//! What clients notice of a fault.

use std::cell::Cell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{StreamExt as _, stream};
use synod_client::{Client, ErrorCode, Group, Map};
use synod_harness::{DEADLINE, endpoint, eventually, soon};
use synod_proto::etcd::etcdserverpb::kv_client::KvClient;
use synod_proto::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use synod_proto::etcd::etcdserverpb::watch_client::WatchClient;
use synod_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use synod_proto::etcd::etcdserverpb::{
    AlarmRequest, PutRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use tokio::sync::RwLock;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use super::site::Site;
use crate::host_cluster::NODES;
use crate::view::{PARTITIONS, View};

/// The result of writes that add data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Calls {
    Succeed,
    AreRejected,
    TimeOut,
}

pub(super) struct Clients {
    _client: Client,
    group: Group,
    rounds: Cell<u64>,
    /// Its writer pauses the load.
    pub(super) load: Arc<RwLock<()>>,
}

/// One key of each partition.
fn keys(map: &Map, round: u64) -> Vec<String> {
    let key = |partition: u32| {
        let mut keys = (0..).map(|number| format!("{round}-{number}"));
        keys.find(|key| map.partition_of(key).get() == partition).unwrap()
    };
    (0..PARTITIONS as u32).map(key).collect()
}

impl Clients {
    /// Keeps writing to each partition, because only writes reveal a bad disk.
    pub(super) async fn start(view: &View) -> Self {
        let (client, group) = view.client().await;
        let load = Arc::new(RwLock::new(()));
        for key in keys(&group.map("load"), 0) {
            let (map, load) = (group.map("load"), load.clone());
            tokio::spawn(async move {
                loop {
                    let running = load.read().await;
                    let _ = map.put(key.clone(), "value").await;
                    drop(running);
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            });
        }
        Self { _client: client, group, rounds: Cell::new(0), load }
    }

    /// The 90th percentile of puts that go to the partitions in turn.
    pub(super) async fn put_latency(&self) -> Duration {
        let (map, mut latencies) = (self.group.map("load"), Vec::new());
        for key in keys(&map, 0).into_iter().cycle().take(60) {
            let start = Instant::now();
            map.put(key, "value").await.unwrap();
            latencies.push(start.elapsed());
        }
        latencies.sort_unstable();
        latencies[latencies.len() * 9 / 10]
    }

    /// Adds an entry to each partition.
    async fn add(&self, timeout: Duration) -> Calls {
        let map = self.group.map("ballast").request_timeout(timeout);
        for key in keys(&map, self.rounds.replace(self.rounds.get() + 1)) {
            if let Err(error) = map.put(key, vec![7_u8; 64 << 10]).await {
                return match error.code() {
                    ErrorCode::ResourceExhausted => Calls::AreRejected,
                    ErrorCode::Timeout | ErrorCode::Unavailable => Calls::TimeOut,
                    _ => panic!("{error}"),
                };
            }
        }
        Calls::Succeed
    }

    /// Calls that must succeed get no second attempt.
    pub(super) async fn check(&self, expected: Calls) -> Result<(), String> {
        let found =
            self.add(if expected == Calls::TimeOut { Duration::from_secs(2) } else { DEADLINE }).await;
        assert!(found == expected || expected != Calls::Succeed, "calls {found:?}");
        if found == expected { Ok(()) } else { Err(format!("calls {found:?}")) }
    }

    pub(super) async fn fill(&self) {
        soon("the state is full", async { while self.add(DEADLINE).await == Calls::Succeed {} }).await;
    }

    pub(super) async fn clear(&self) {
        self.group.map("ballast").clear().await.unwrap();
    }
}

/// An etcd watch on one node, and a writer on the next one.
pub(super) struct EtcdWatch {
    responses: Streaming<WatchResponse>,
    writer: KvClient<Channel>,
    _watcher: WatchClient<Channel>,
}

impl EtcdWatch {
    pub(super) async fn start(site: &Site, node: usize) -> Self {
        let channel =
            |node: usize| endpoint(format!("127.0.0.1:{}", site.nodes[node].ports.etcd)).connect_lazy();
        let create = WatchCreateRequest { key: "watched".into(), ..Default::default() };
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let mut watcher = WatchClient::new(channel(node));
        let opened = soon("the watch", watcher.watch(stream::iter([request]).chain(stream::pending()))).await;
        let mut responses = opened.unwrap().into_inner();
        assert!(soon("the watch", responses.message()).await.unwrap().unwrap().created);
        let mut watch =
            Self { responses, writer: KvClient::new(channel((node + 1) % NODES)), _watcher: watcher };
        watch.receives("before").await;
        watch
    }

    /// Writes a value, and waits for its event.
    pub(super) async fn receives(&mut self, value: &'static str) {
        let put = PutRequest { key: "watched".into(), value: value.into(), ..Default::default() };
        eventually("the etcd put", async || self.writer.put(put.clone()).await).await;
        loop {
            let response = soon("the etcd event", self.responses.message()).await.unwrap().unwrap();
            assert!(!response.canceled, "{response:?}");
            if response.events.into_iter().filter_map(|it| it.kv).any(|kv| kv.value == put.value) {
                return;
            }
        }
    }

    /// Waits for the error after which etcd clients use another node.
    pub(super) async fn ends(&mut self) {
        let status = loop {
            match soon("the end of the etcd watch", self.responses.message()).await {
                Ok(response) => assert!(response.is_some_and(|it| !it.canceled)),
                Err(status) => break status,
            }
        };
        assert_eq!(status.code(), Code::Unavailable, "{status}");
    }
}

/// The call by which `etcdctl endpoint health` finds a member that serves only reads.
pub(super) async fn list_alarms(site: &Site, node: usize) -> Result<(), Status> {
    let channel = endpoint(format!("127.0.0.1:{}", site.nodes[node].ports.etcd)).connect_lazy();
    soon("the alarms", MaintenanceClient::new(channel).alarm(AlarmRequest::default())).await.map(drop)
}
