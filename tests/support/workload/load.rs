//! Closed-loop writers: each sends its next operation when the previous one has completed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use synod_client::{Client, Group};
use synod_effort::by_effort;
use synod_testkit::sim::SeededRandom;
use synod_types::{PrimitiveId, PrimitiveKind};
use tokio::task::JoinHandle;

use super::record::Record;
use super::view::View;

pub const WRITERS: u64 = 64;
const CLIENTS: u64 = 16;
const COUNTERS: u64 = 5;
const KEYS: u64 = 24;

/// The map that all writers use.
pub const MAP: &str = "shared";

/// Pause between two operations of a writer. It keeps the number of operations low in long runs.
const PACE: Duration = Duration::from_millis(20);

/// Minimum duration of the faults, from `SYNOD_PROCESSES_SECONDS`. Each fault occurs at least once in any case.
pub fn duration() -> Duration {
    let seconds = std::env::var("SYNOD_PROCESSES_SECONDS").map_or(0, |seconds| seconds.parse().unwrap());
    Duration::from_secs(seconds)
}

pub fn counters() -> impl Iterator<Item = String> {
    (0..COUNTERS).map(|number| format!("counter-{number}"))
}

pub fn keys() -> impl Iterator<Item = String> {
    (0..KEYS).map(|number| format!("key-{number}"))
}

/// The running writers.
pub struct Load {
    pub record: Arc<Record>,
    stop: Arc<AtomicBool>,
    clients: Vec<(Client, Group)>,
    writers: Vec<JoinHandle<()>>,
}

/// The final state.
#[derive(Clone, Debug, Default)]
pub struct Last {
    pub increments: BTreeMap<PrimitiveId, i64>,
    /// The version of each key, 0 if it does not exist.
    pub versions: BTreeMap<String, u64>,
}

impl Load {
    /// Starts the writers. Their values have at least this size.
    pub async fn start(view: &View, value_bytes: usize) -> Self {
        let clients = join_all((0..CLIENTS).map(|_| view.client())).await;
        let (record, stop) = (Arc::new(Record::new()), Arc::new(AtomicBool::new(false)));
        let writers = (0..by_effort(CLIENTS, WRITERS)).map(|number| {
            let (_, group) = &clients[usize::try_from(number % CLIENTS).unwrap()];
            let writer = Writer {
                number,
                group: group.clone(),
                record: record.clone(),
                stop: stop.clone(),
                value_bytes,
            };
            tokio::spawn(writer.run())
        });
        let writers = writers.collect();
        Self { record, stop, clients, writers }
    }

    /// Stops the writers after their current operation, reads everything back, and closes the clients.
    pub async fn finish(self) -> Last {
        let Self { record, stop, clients, writers } = self;
        stop.store(true, Ordering::SeqCst);
        join_all(writers).await.into_iter().for_each(Result::unwrap);
        let (_, group) = &clients[0];
        let mut last = Last::default();
        for name in counters() {
            let id = PrimitiveId::of("default", PrimitiveKind::Counter, &name);
            let value = record.count(WRITERS, &group.counter(name)).await.expect("cannot read the counter");
            last.increments.insert(id, value);
        }
        let map = group.map(MAP);
        for key in keys() {
            let found = record.get(WRITERS, &map, &key).await.expect("cannot read the map");
            last.versions.insert(key, found.map_or(0, |found| found.version.get()));
        }
        join_all(clients.iter().map(|(client, _)| client.close())).await;
        last
    }
}

struct Writer {
    number: u64,
    group: Group,
    record: Arc<Record>,
    stop: Arc<AtomicBool>,
    value_bytes: usize,
}

impl Writer {
    async fn run(self) {
        let counters: Vec<_> = counters().map(|name| self.group.counter(name)).collect();
        let (map, keys): (_, Vec<_>) = (self.group.map(MAP), keys().collect());
        let mut random = SeededRandom::new(self.number);
        let mut pick = |count: usize| usize::try_from(random.below(count as u64)).unwrap();
        let mut done = 0;
        while !self.stop.load(Ordering::SeqCst) {
            done += 1;
            let key = &keys[pick(keys.len())];
            match pick(8) {
                0..=2 => drop(self.record.increment(self.number, &counters[pick(counters.len())]).await),
                3..=5 => {
                    let mut value = format!("{}-{done}-", self.number).into_bytes();
                    value.resize(self.value_bytes.max(value.len()), b'.');
                    drop(self.record.put(self.number, &map, key, value.into()).await);
                }
                6 => drop(self.record.get(self.number, &map, key).await),
                _ => drop(self.record.count(self.number, &counters[pick(counters.len())]).await),
            }
            super::pace(PACE).await;
        }
    }
}
