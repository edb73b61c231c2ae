//! The operations of the benchmark. A new one needs only an entry in [`OPERATIONS`].

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use synod_client::stream::Options as StreamOptions;
use synod_client::{Consistency, Group, Map, Result};

use super::keys::{Keys, Values};
use super::mix::Mix;

/// Name of the map that the benchmark writes.
pub(super) const MAP: &str = "bench";

/// Maximum length of the lists. A longer one is cleared.
const LIST_LEN_MAX: u64 = 10_000;

/// Size of the messages that are pushed at once to an empty queue.
const PUSH_BYTES: usize = 256 << 10;

/// Number of different values of each key of the multimap.
const MULTIMAP_VALUES: u32 = 1_000;

/// Number of writes after which the history of the keyspace is compacted.
const KEYSPACE_HISTORY: i64 = 100_000;

/// After how many messages of a stream the consumer reads them. It asks for more, so that it keeps up.
const STREAM_FETCH: u64 = 100;
const STREAM_FETCH_MAX: u64 = 128;

/// Maximum length of the stream.
const STREAM_LEN_MAX: u64 = 100_000;

/// A type of operation.
#[derive(Debug)]
pub(super) struct Operation {
    pub(super) name: &'static str,
    description: &'static str,
    perform: fn(&mut Worker) -> BoxFuture<'_, Result<()>>,
}

impl PartialEq for Operation {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Operation {}

/// All operations.
pub(super) static OPERATIONS: &[Operation] = &[
    Operation {
        name: "put",
        description: "write a key of a map",
        perform: |worker| {
            Box::pin(async move {
                let key = worker.key();
                worker.put(key).await
            })
        },
    },
    Operation {
        name: "get",
        description: "read a key of a map, linearizable",
        perform: |worker| {
            Box::pin(async move {
                let key = worker.key();
                worker.map.get(key).await.map(drop)
            })
        },
    },
    Operation {
        name: "get-sequential",
        description: "read a key of a map from any replica",
        perform: |worker| {
            Box::pin(async move {
                let map = worker.map.clone().consistency(Consistency::Sequential);
                map.get(worker.key()).await.map(drop)
            })
        },
    },
    Operation {
        name: "increment",
        description: "add to a counter",
        perform: |worker| {
            Box::pin(async move { worker.group.counter(worker.name("counter")).increment(1).await.map(drop) })
        },
    },
    Operation {
        name: "lock",
        description: "acquire and release a lock",
        perform: |worker| {
            Box::pin(async move { worker.group.lock(worker.name("lock")).acquire().await?.release().await })
        },
    },
    Operation {
        name: "queue",
        description: "receive and acknowledge a message",
        perform: |worker| {
            Box::pin(async move {
                let queue = worker.group.queue(worker.name("queue"));
                let mut messages = queue.receive().await?;
                if messages.is_empty() {
                    let count = (PUSH_BYTES / worker.work.values.bytes().max(1)).clamp(1, 128);
                    queue.push((0..count).map(|_| worker.value()).collect::<Vec<_>>()).await?;
                    messages = queue.receive().await?;
                }
                for message in messages {
                    message.acknowledge().await?;
                }
                Ok(())
            })
        },
    },
    Operation {
        name: "list-push",
        description: "append a value to a list",
        perform: |worker| {
            Box::pin(async move {
                let list = worker.group.list(worker.name("list"));
                if list.append([worker.value()]).await? >= LIST_LEN_MAX {
                    list.clear().await?;
                }
                Ok(())
            })
        },
    },
    Operation {
        name: "hash-set",
        description: "set a field of a key of a hash",
        perform: |worker| {
            Box::pin(async move {
                let hash = worker.group.hash("bench-hash");
                hash.set(worker.key(), [("field", worker.value())]).await.map(drop)
            })
        },
    },
    Operation {
        name: "multimap-add",
        description: "add a value to a key of a multimap",
        perform: |worker| {
            Box::pin(async move {
                let value = worker.random.random_range(0..MULTIMAP_VALUES).to_string();
                worker.group.multimap("bench-multimap").add(worker.key(), [value]).await.map(drop)
            })
        },
    },
    Operation {
        name: "keyspace-put",
        description: "write a key of a keyspace",
        perform: |worker| {
            Box::pin(async move {
                let keyspace = worker.group.keyspace("bench-keyspace");
                let revision = keyspace.put(worker.key(), worker.value()).await?;
                if revision % KEYSPACE_HISTORY == 0 {
                    keyspace.compact(revision).await?;
                }
                Ok(())
            })
        },
    },
    Operation {
        name: "stream",
        description: "publish a message, with a consumer that acknowledges all of them",
        perform: |worker| {
            Box::pin(async move {
                let stream = worker.group.stream("bench-stream");
                let published = stream.publish("bench", worker.value()).await?;
                if published.sequence % STREAM_FETCH == 1 {
                    let options =
                        StreamOptions { max_messages: Some(STREAM_LEN_MAX), ..StreamOptions::default() };
                    stream.configure(options).await?;
                    let consumer = stream.consumer("bench").await?;
                    let messages = consumer.fetch().max(STREAM_FETCH_MAX).await?;
                    if !messages.is_empty() {
                        consumer.acknowledge_all(&messages).await?;
                    }
                }
                Ok(())
            })
        },
    },
];

/// The help of the option that selects operations.
pub(super) fn help() -> String {
    let lines =
        OPERATIONS.iter().map(|Operation { name, description, .. }| format!("\n  {name:15} {description}"));
    format!("Operations and their weights:\n{}", lines.collect::<String>())
}

/// The configuration that all clients share.
#[derive(Debug)]
pub(super) struct Work {
    pub(super) mix: Mix,
    pub(super) keys: Keys,
    pub(super) values: Values,
    pub(super) names: usize,
    pub(super) seed: u64,
}

/// Performs operations one after another.
pub(super) struct Worker {
    work: Arc<Work>,
    random: SmallRng,
    group: Group,
    map: Map,
    number: usize,
}

impl Worker {
    pub(super) fn new(work: &Arc<Work>, number: usize, group: &Group) -> Self {
        let seed = work.seed.wrapping_add(u64::try_from(number).unwrap_or(0));
        Self {
            work: work.clone(),
            random: SmallRng::seed_from_u64(seed),
            group: group.clone(),
            map: group.map(MAP),
            number: number.checked_rem(work.names).unwrap_or(0),
        }
    }

    /// Chooses the next operation.
    pub(super) fn choose(&mut self) -> &'static Operation {
        self.work.mix.choose(&mut self.random)
    }

    /// Performs an operation.
    pub(super) async fn perform(&mut self, operation: &Operation) -> Result<()> {
        (operation.perform)(self).await
    }

    /// The name of the primitive of this client, for types that are stored on one partition.
    fn name(&self, kind: &str) -> String {
        format!("bench-{kind}-{}", self.number)
    }

    fn key(&mut self) -> String {
        self.work.keys.choose(&mut self.random)
    }

    fn value(&mut self) -> Bytes {
        self.work.values.choose(&mut self.random)
    }

    /// Writes the key with this number.
    pub(super) async fn fill(&mut self, number: u64) -> Result<()> {
        self.put(self.work.keys.key(number)).await
    }

    async fn put(&mut self, key: String) -> Result<()> {
        let value = self.value();
        self.map.put(key, value).omit_previous().await.map(drop)
    }
}
