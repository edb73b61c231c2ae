//! Records the operations of all clients as inputs and outputs of the models.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use bytes::Bytes;
use synod_client::{Error, Map, Versioned, Written};
use synod_harness::DEADLINE;
use synod_testkit::linearizability::models::primitives::{Input, Output};
use synod_testkit::linearizability::models::{
    EntryAction, EntryAnswer, Shard, Versioned as Shown, counter, map,
};
use synod_testkit::linearizability::{Completion, Operation};
use synod_types::{Monotonic, PrimitiveId, PrimitiveKind};
use tokio::sync::Notify;

use super::view::PARTITIONS;

pub type Op = Operation<Input, Output>;

/// The history of a run, recorded with one clock.
pub struct Record {
    started: Instant,
    history: Mutex<Vec<Op>>,
    /// Number of acknowledged map writes for each partition.
    acknowledged: [AtomicU64; PARTITIONS],
    changed: Notify,
}

impl Record {
    pub(super) fn new() -> Self {
        let history = Mutex::new(Vec::new());
        Self { started: Instant::now(), history, acknowledged: Default::default(), changed: Notify::new() }
    }

    pub fn now(&self) -> Monotonic {
        Monotonic::from_nanos(u64::try_from(self.started.elapsed().as_nanos()).unwrap())
    }

    pub fn history(&self) -> Vec<Op> {
        self.history.lock().unwrap().clone()
    }

    /// Records the outcome of an operation. Returns the result if there is one.
    fn add<T: Clone>(
        &self,
        client: u64,
        input: Input,
        invoked_at: Monotonic,
        result: Result<T, Error>,
        output: impl Fn(Result<T, synod_types::ErrorCode>) -> Output,
    ) -> Option<T> {
        let result = result.map_err(synod_types::Error::from);
        // The client repeats a request only with the same session and sequence number, so its error covers all
        // attempts.
        let operation = match Completion::of(result.as_ref(), false) {
            Completion::Returned(answer) => {
                let answer = output(answer.cloned());
                Operation::answered(client, input, invoked_at, self.now(), answer)
            }
            Completion::Unknown => Operation::open(client, input, invoked_at),
            Completion::NotExecuted => return None,
        };
        self.history.lock().unwrap().push(operation);
        result.ok()
    }

    pub async fn increment(&self, client: u64, on: &synod_client::Counter) -> Option<i64> {
        let invoked_at = self.now();
        let result = on.increment(1).await;
        let input = counter_input(on.name(), counter::Action::Increment(1));
        self.add(client, input, invoked_at, result, |value| Output::Counter(value.map(number)))
    }

    pub async fn count(&self, client: u64, on: &synod_client::Counter) -> Option<i64> {
        let invoked_at = self.now();
        let result = on.get().await;
        let input = counter_input(on.name(), counter::Action::Get);
        self.add(client, input, invoked_at, result, |value| Output::Counter(value.map(number)))
    }

    /// Records a counter read that did not use the client library.
    pub fn counted(&self, client: u64, name: &str, invoked_at: Monotonic, value: i64) {
        let input = counter_input(name, counter::Action::Get);
        self.add(client, input, invoked_at, Ok(value), |value| Output::Counter(value.map(number)));
    }

    pub async fn put(&self, client: u64, on: &Map, key: &str, value: Bytes) -> Option<Written> {
        let invoked_at = self.now();
        let result = on.put(key, value.clone()).await;
        let input = map_input(on, key, EntryAction::Put { value, ttl: None, expected: 0 });
        let written = self.add(client, input, invoked_at, result, |written: Result<Written, _>| {
            one(written.map(|Written { version, previous, .. }| EntryAnswer::Written {
                version: version.get(),
                previous: previous.map(shown),
            }))
        });
        if written.is_some() {
            self.acknowledged[partition_index(on, key)].fetch_add(1, Ordering::SeqCst);
            self.changed.notify_waiters();
        }
        written
    }

    pub async fn get(&self, client: u64, on: &Map, key: &str) -> Option<Option<Versioned>> {
        let invoked_at = self.now();
        let result = on.get(key).await;
        let input = map_input(on, key, EntryAction::Get);
        self.add(client, input, invoked_at, result, |found: Result<Option<Versioned>, _>| {
            let found = found.and_then(|found| found.ok_or(synod_types::ErrorCode::NotFound));
            one(found.map(|found| EntryAnswer::Found(shown(found))))
        })
    }

    /// Waits until every partition has acknowledged this many more writes.
    pub async fn progress(&self, more: u64) {
        let now = || self.acknowledged.each_ref().map(|count| count.load(Ordering::SeqCst));
        let goal = now().map(|count| count + more);
        let reached = tokio::time::timeout(DEADLINE, async {
            loop {
                let mut changed = std::pin::pin!(self.changed.notified());
                changed.as_mut().enable();
                if now().iter().zip(goal).all(|(count, goal)| *count >= goal) {
                    return;
                }
                changed.await;
            }
        });
        assert!(reached.await.is_ok(), "after {DEADLINE:?}, acknowledged {:?} of {goal:?}", now());
    }
}

fn partition_index(on: &Map, key: &str) -> usize {
    usize::try_from(on.partition_of(key).get()).unwrap()
}

fn id(kind: PrimitiveKind, name: &str) -> PrimitiveId {
    PrimitiveId::of("default", kind, name)
}

fn counter_input(name: &str, action: counter::Action) -> Input {
    Input::Counter(counter::Input { counter: id(PrimitiveKind::Counter, name), action })
}

fn map_input(on: &Map, key: &str, action: EntryAction) -> Input {
    let shard = Shard { primitive: id(PrimitiveKind::Map, on.name()), partition: on.partition_of(key) };
    Input::Map(map::Input { shard, action: map::Action::One(key.to_owned(), action) })
}

const fn number(value: i64) -> counter::Number {
    counter::Number { value, previous: None }
}

fn shown(Versioned { value, version }: Versioned) -> Shown {
    Shown { value, version: version.get() }
}

fn one(answer: Result<EntryAnswer, synod_types::ErrorCode>) -> Output {
    Output::Map(answer.map(map::Output::One))
}
