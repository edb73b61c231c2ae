//! Map transactions over several partitions. Each partition is a world of its own, with its replicas, faults and invariants.
//! The worlds advance in step, and the callers run the code of `synod_transactions`. Some callers crash.
//!
//! Each transaction writes a key of its own on every partition, and half of them also a shared key. In the end:
//! - No key is locked.
//! - A transaction has written all of its keys or none: all if it was acknowledged, and none if it has certainly failed.
//! - The shared keys have the same value, because all partitions have ordered the transactions equally.

mod caller;

use std::collections::BTreeMap;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use synod_proto::map::v1::transact_request::{Operation, operation};
use synod_proto::map::v1::{GetRequest, GetResponse, LocksRequest, LocksResponse, PutRequest};
use synod_proto::primitive::v1::query::Operation as Read;
use synod_types::{Monotonic, partition_of_new_group};

use self::caller::{Caller, Exchange, MAP};
use super::invariants::{Check, Violation};
use super::random::SeededRandom;
use super::world::{Event, World};

/// The time by which the worlds advance together.
const STEP: Duration = Duration::from_millis(5);

/// How long transactions begin.
const DURATION: Duration = Duration::from_secs(15);

/// Maximum time after the last fault until no key is locked.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(120);

/// Maximum number of transactions in flight.
const IN_FLIGHT_MAX: usize = 3;

/// The name of the keys that several transactions write.
const SHARED: &str = "shared";

/// What a caller has learned about its transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Committed,
    /// It was acknowledged, but a later read did not find it.
    Invisible,
    Failed,
    Unknown,
}

/// A caller, or a leader that ends a transaction in place of one.
struct Task {
    /// The transaction of a caller.
    transaction: Option<usize>,
    crashes_at: Option<Monotonic>,
    work: Pin<Box<dyn Future<Output = Outcome>>>,
}

/// The partitions of a group, and the callers.
pub(super) struct Group {
    pub(super) worlds: Vec<World>,
    random: SeededRandom,
    now: Monotonic,
    exchange: Exchange,
    tasks: Vec<Task>,
    /// The outcome of each transaction, by its number.
    outcomes: Vec<Outcome>,
}

fn violation(what: String) -> Violation {
    Violation::new("atomic transactions", what)
}

impl Group {
    pub(super) fn new(worlds: Vec<World>, random: SeededRandom) -> Self {
        let (now, exchange) = (Monotonic::default(), Exchange::default());
        Self { worlds, random, now, exchange, tasks: Vec::new(), outcomes: Vec::new() }
    }

    /// Number of acknowledged transactions.
    pub(super) fn committed(&self) -> u64 {
        self.outcomes.iter().filter(|outcome| **outcome == Outcome::Committed).count() as u64
    }

    /// Runs transactions during faults, then checks all partitions.
    pub(super) fn run(&mut self) -> Check {
        for world in &mut self.worlds {
            world.begin()?;
            world.network.set_conditions(world.plan.conditions);
            world.schedule.at(world.now + Duration::from_secs(2), Event::InjectFault);
        }
        while self.now.since(Monotonic::default()) < DURATION {
            let in_flight = self.tasks.iter().filter(|task| task.transaction.is_some()).count();
            if in_flight < IN_FLIGHT_MAX && self.random.one_in(20) {
                self.begin_transaction();
            }
            self.step()?;
        }
        self.worlds.iter_mut().for_each(World::end_faults);
        let deadline = self.now + SETTLE_TIMEOUT;
        while let Some(what) = self.unsettled()? {
            if self.now > deadline {
                return Err(Violation::new(
                    "liveness",
                    format!("{SETTLE_TIMEOUT:?} after the last fault, {what}"),
                ));
            }
            self.step()?;
        }
        self.check()?;
        self.worlds.iter_mut().try_for_each(World::recover)
    }

    /// The keys with this name, one on each partition.
    fn keys(&self, name: &str) -> Vec<String> {
        let partitions = self.worlds.len() as u32;
        let on = |partition| {
            let mut keys = (0..u32::MAX).map(|number| format!("{name}/{number}"));
            keys.find(|key| partition_of_new_group(key.as_bytes(), partitions).get() == partition)
        };
        (0..partitions).filter_map(on).collect()
    }

    fn begin_transaction(&mut self) {
        let (number, partitions) = (self.outcomes.len(), self.worlds.len() as u32);
        self.outcomes.push(Outcome::Unknown);
        let own = self.keys(&number.to_string());
        let put = |key: &String| {
            let put = PutRequest { key: key.clone(), value: number.to_string().into(), ..Default::default() };
            Operation { operation: Some(operation::Operation::Put(put)), number: 0 }
        };
        let shared = if self.random.one_in(2) { self.keys(SHARED) } else { Vec::new() };
        let operations = own.iter().chain(&shared).map(put).collect();
        let partition_of = move |key: &str| partition_of_new_group(key.as_bytes(), partitions).get();
        let probe = self.random.pick(&own).unwrap_or_default();
        let caller = Caller::new(&self.exchange, self.now + self.random.ms(500, 8_000));
        let work = Box::pin(async move {
            match synod_transactions::commit(&caller, operations, partition_of).await {
                Ok(_) => match synod_transactions::get(&caller, partition_of(&probe), &probe).await {
                    Ok(None) => Outcome::Invisible,
                    _ => Outcome::Committed,
                },
                Err(error) if error.may_have_happened() => Outcome::Unknown,
                Err(_) => Outcome::Failed,
            }
        });
        let crashes_at = self.random.one_in(20).then(|| self.now + self.random.ms(0, 60));
        self.tasks.push(Task { transaction: Some(number), crashes_at, work });
    }

    /// Advances the worlds, and then lets the tasks continue.
    fn step(&mut self) -> Check {
        self.now = self.now + STEP;
        for (partition, world) in (0..).zip(&mut self.worlds) {
            world.run_until(self.now)?;
            for unfinished in std::mem::take(&mut world.unfinished) {
                let caller = Caller::new(&self.exchange, self.now + Duration::from_secs(5));
                let work = Box::pin(async move {
                    // After a failure, the leader reports the transaction again.
                    let _ = synod_transactions::finish(&caller, partition, unfinished.transaction).await;
                    Outcome::Unknown
                });
                self.tasks.push(Task { transaction: None, crashes_at: None, work });
            }
        }
        self.exchange.run(self.now, &mut self.worlds, &mut self.random);
        self.tasks.retain_mut(|task| {
            let Poll::Ready(outcome) = task.work.as_mut().poll(&mut Context::from_waker(Waker::noop()))
            else {
                return task.crashes_at.is_none_or(|at| at > self.now);
            };
            if let Some(number) = task.transaction {
                self.outcomes[number] = outcome;
            }
            false
        });
        Ok(())
    }

    /// Reads the committed state of a partition.
    fn read<R: Message + Default>(world: &World, query: Read) -> Result<Option<R>, Violation> {
        let machine = world.checker.committed_log.machine();
        let result =
            synod_primitives::query(machine.store(), machine.query_environment(), &MAP.query(query))?;
        result.ok().map(R::decode).transpose().map_err(|error| violation(error.to_string()))
    }

    /// Why the state of the map can still change.
    fn unsettled(&self) -> Result<Option<String>, Violation> {
        if self.tasks.iter().any(|task| task.transaction.is_some()) {
            return Ok(Some("a caller waits".to_owned()));
        }
        for (partition, world) in self.worlds.iter().enumerate() {
            let locks: Option<LocksResponse> = Self::read(world, Read::MapLocks(LocksRequest::default()))?;
            if let Some(transaction) = locks.unwrap_or_default().transactions.first() {
                return Ok(Some(format!("{transaction:?} locks keys of partition {partition}")));
            }
        }
        Ok(None)
    }

    /// The value of the keys with this name, which must be the same on all partitions.
    fn value(&self, name: &str) -> Result<Option<Bytes>, Violation> {
        let mut values = BTreeMap::new();
        for (key, world) in self.keys(name).into_iter().zip(&self.worlds) {
            let get = Read::MapGet(GetRequest { key: key.clone(), ..Default::default() });
            values.insert(Self::read::<GetResponse>(world, get)?.map(|found| found.value), key);
        }
        if values.len() > 1 {
            return Err(violation(format!("keys that are written together differ: {values:?}")));
        }
        Ok(values.into_keys().next().flatten())
    }

    fn check(&self) -> Check {
        for (number, outcome) in self.outcomes.iter().enumerate() {
            match (outcome, self.value(&number.to_string())?) {
                (Outcome::Unknown, _) | (Outcome::Committed, Some(_)) | (Outcome::Failed, None) => {}
                (_, value) => {
                    return Err(violation(format!(
                        "transaction {number} is {outcome:?}, and wrote {value:?}"
                    )));
                }
            }
        }
        self.value(SHARED).map(drop)
    }
}
