//! Reads and changes primitives directly at the leaders, so that no proxy and no client under test is involved.

use futures::future::join_all;
use synod_harness::{check, eventually};
use synod_proto::admin::v1::Replica;
use synod_proto::election::v1::election_client::ElectionClient;
use synod_proto::lock::v1::lock_client::LockClient;
use synod_proto::primitive::v1::PrimitiveReference;
use synod_proto::queue::v1::queue_client::QueueClient;
use synod_proto::semaphore::v1::semaphore_client::SemaphoreClient;
use synod_proto::stream::v1::stream_client::StreamClient;
use synod_proto::{election, lock, queue, stream};
use synod_types::{PrimitiveKind, SlotTable};
use tonic::Status;
use tonic::transport::Channel;

use super::cluster::{Cluster, PARTITIONS, nodes_of};

/// A lease, timeout or wait that no test outlasts. So only a cleanup can end what a client holds.
pub(crate) const LONG_MS: u64 = 600_000;

/// The consumer of each stream.
pub(crate) const CONSUMER: &str = "c";

pub(crate) struct Inspector(Vec<Channel>);

/// How many clients hold something of a primitive, and how many wait.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    pub(crate) held: u64,
    pub(crate) waiting: u64,
}

pub(crate) fn named(name: &str) -> Option<PrimitiveReference> {
    Some(PrimitiveReference { name: name.into(), ..Default::default() })
}

fn unique() -> String {
    format!("{:?}", std::time::SystemTime::now())
}

impl Inspector {
    /// Connects to the current leaders.
    pub(crate) async fn new(cluster: &Cluster) -> Self {
        let leader = async |partition| cluster.group.channel(cluster.group.leader_of(partition).await).await;
        Self(join_all((0..PARTITIONS).map(leader)).await)
    }

    /// Connects to a node of each partition that has a leader, except for one that is isolated.
    pub(crate) async fn without(cluster: &Cluster, isolated: usize) -> Self {
        let former = cluster.group.replica(isolated).await.member_id;
        let other = async |partition| {
            let node = nodes_of(partition).find(|node| *node != isolated).unwrap();
            let is_led = |it: &Replica| {
                it.leader != 0 && (it.leader != former || !nodes_of(partition).contains(&isolated))
            };
            cluster.group.until(node, "another leader", is_led).await;
            cluster.group.channel(node).await
        };
        Self(join_all((0..PARTITIONS).map(other)).await)
    }

    pub(crate) fn channel(&self, name: &str) -> Channel {
        self.0[SlotTable::new(PARTITIONS).unwrap().partition_of(name.as_bytes()).get() as usize].clone()
    }

    async fn usage(&self, kind: PrimitiveKind, name: &str) -> Result<Usage, Status> {
        let (channel, primitive) = (self.channel(name), named(name));
        let (held, waiting) = match kind {
            PrimitiveKind::Lock | PrimitiveKind::Semaphore => {
                let get = lock::v1::GetRequest { primitive, fence: 0 };
                let found = match kind {
                    PrimitiveKind::Lock => LockClient::new(channel).get(get).await?.into_inner(),
                    _ => SemaphoreClient::new(channel).get(get).await?.into_inner(),
                };
                (found.holders.len() as u64, found.queue.len() as u64)
            }
            PrimitiveKind::Election => {
                let found = ElectionClient::new(channel).get(election::v1::GetRequest { primitive }).await?;
                let term = found.into_inner().term.unwrap_or_default();
                (u64::from(!term.leader.is_empty()), term.queue.len() as u64)
            }
            PrimitiveKind::Queue => {
                let len =
                    QueueClient::new(channel).len(queue::v1::LenRequest { primitive }).await?.into_inner();
                (len.received, len.waiting)
            }
            // A returned message stays pending, so `drain` counts the held ones.
            _ => (0, self.consumer(name).await?.waiting),
        };
        Ok(Usage { held, waiting })
    }

    /// The number of messages that were delivered and not acknowledged.
    pub(crate) async fn pending(&self, kind: PrimitiveKind, name: &str) -> u64 {
        if kind == PrimitiveKind::Queue {
            return self.usage(kind, name).await.unwrap().held;
        }
        self.consumer(name).await.unwrap().pending
    }

    async fn consumer(&self, name: &str) -> Result<stream::v1::Consumer, Status> {
        let list = stream::v1::ListConsumersRequest { primitive: named(name), ..Default::default() };
        Ok(StreamClient::new(self.channel(name)).list_consumers(list).await?.into_inner().consumers.remove(0))
    }

    pub(crate) async fn until(&self, kind: PrimitiveKind, name: &str, condition: impl Fn(&Usage) -> bool) {
        let reached = async || check(self.usage(kind, name).await.map_err(|it| it.to_string())?, &condition);
        eventually(&format!("the {kind} {name} has the expected holders and waiters"), reached).await;
    }

    /// Takes a free lock, or the only permit of a semaphore.
    pub(crate) async fn acquire(&self, kind: PrimitiveKind, name: &str) {
        let (primitive, request_id, mode) = (named(name), "inspector".into(), lock::v1::Mode::Write.into());
        let acquire = lock::v1::AcquireRequest {
            primitive,
            request_id,
            mode,
            lease_ms: Some(LONG_MS),
            ..Default::default()
        };
        match kind {
            PrimitiveKind::Lock => LockClient::new(self.channel(name)).acquire(acquire).await,
            _ => {
                SemaphoreClient::new(self.channel(name))
                    .acquire(lock::v1::AcquireRequest { limit: 1, ..acquire })
                    .await
            }
        }
        .unwrap();
    }

    pub(crate) async fn release(&self, kind: PrimitiveKind, name: &str) {
        let release = lock::v1::ReleaseRequest {
            primitive: named(name),
            request_id: "inspector".into(),
            ..Default::default()
        };
        match kind {
            PrimitiveKind::Lock => LockClient::new(self.channel(name)).release(release).await,
            _ => SemaphoreClient::new(self.channel(name)).release(release).await,
        }
        .unwrap();
    }

    /// Ends the ownership of the only holder.
    pub(crate) async fn force_release(&self, kind: PrimitiveKind, name: &str) {
        let get = lock::v1::GetRequest { primitive: named(name), fence: 0 };
        let found = match kind {
            PrimitiveKind::Lock => LockClient::new(self.channel(name)).get(get).await,
            _ => SemaphoreClient::new(self.channel(name)).get(get).await,
        };
        let fence = found.unwrap().into_inner().holders[0].fence;
        let release = lock::v1::ForceReleaseRequest { primitive: named(name), fence };
        match kind {
            PrimitiveKind::Lock => LockClient::new(self.channel(name)).force_release(release).await,
            _ => SemaphoreClient::new(self.channel(name)).force_release(release).await,
        }
        .unwrap();
    }

    /// Enters a candidate of the inspector.
    pub(crate) async fn enter(&self, name: &str, session: u64) {
        let mut enter = tonic::Request::new(election::v1::EnterRequest {
            primitive: named(name),
            candidate: "inspector".into(),
        });
        let uuid = format!("019b5d3a-7c00-7d21-8f3e-{session:012x}");
        enter.metadata_mut().insert("synod-session", uuid.parse().unwrap());
        enter.metadata_mut().insert("synod-sequence", 1.into());
        enter.metadata_mut().insert("synod-session-timeout-ms", LONG_MS.into());
        ElectionClient::new(self.channel(name)).enter(enter).await.unwrap();
    }

    pub(crate) async fn evict(&self, name: &str, candidate: &str) {
        let evict = election::v1::EvictRequest { primitive: named(name), candidate: candidate.into() };
        ElectionClient::new(self.channel(name)).evict(evict).await.unwrap();
    }

    pub(crate) async fn create_consumer(&self, name: &str, acknowledgment_wait_ms: u64) {
        let options = Some(stream::v1::ConsumerOptions { acknowledgment_wait_ms, ..Default::default() });
        let create =
            stream::v1::CreateConsumerRequest { primitive: named(name), name: CONSUMER.into(), options };
        StreamClient::new(self.channel(name)).create_consumer(create).await.unwrap();
    }

    /// Adds messages whose values are these numbers.
    pub(crate) async fn add(&self, kind: PrimitiveKind, name: &str, values: impl Iterator<Item = u64>) {
        let (primitive, values) = (named(name), values.map(|value| value.to_string().into()));
        if kind == PrimitiveKind::Queue {
            let push = queue::v1::PushRequest { primitive, values: values.collect(), ..Default::default() };
            QueueClient::new(self.channel(name)).push(push).await.unwrap();
        } else {
            let message =
                |payload| stream::v1::NewMessage { subject: "s".into(), payload, ..Default::default() };
            let publish = stream::v1::PublishRequest {
                primitive,
                messages: values.map(message).collect(),
                ..Default::default()
            };
            StreamClient::new(self.channel(name)).publish(publish).await.unwrap();
        }
    }

    /// Waits for this many messages. Returns the number of each, and how often it was delivered before, in order.
    pub(crate) async fn drain(&self, kind: PrimitiveKind, name: &str, count: usize) -> Vec<(u64, u32)> {
        let mut found = Vec::new();
        let number = |value: &[u8]| std::str::from_utf8(value).unwrap().parse::<u64>().unwrap();
        eventually(&format!("the {kind} {name} delivers {count} messages"), async || {
            let (channel, primitive, request_id) = (self.channel(name), named(name), unique());
            if kind == PrimitiveKind::Queue {
                let receive = queue::v1::ReceiveRequest {
                    primitive,
                    request_id,
                    count: 100,
                    visibility_ms: LONG_MS,
                    ..Default::default()
                };
                let messages =
                    QueueClient::new(channel).receive(receive).await.unwrap().into_inner().messages;
                found.extend(messages.iter().map(|it| (number(&it.value), it.deliveries - 1)));
            } else {
                let fetch = stream::v1::FetchRequest {
                    primitive,
                    request_id,
                    consumer: CONSUMER.into(),
                    count: 100,
                    ..Default::default()
                };
                let deliveries =
                    StreamClient::new(channel).fetch(fetch).await.unwrap().into_inner().deliveries;
                found.extend(
                    deliveries
                        .into_iter()
                        .map(|it| (number(&it.message.unwrap().payload), it.deliveries - 1)),
                );
            }
            check(found.clone(), |found| found.len() >= count)
        })
        .await;
        found.sort_unstable();
        found
    }
}
