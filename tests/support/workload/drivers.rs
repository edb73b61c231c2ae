//! Drivers that share counters, keys, queues and a lock, and the checks of their history.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures::future::join_all;
use serde_json::{Value, json};
use synod_harness::{DEADLINE, eventually, soon};
use synod_testkit::linearizability::models::counter::{self, CounterModel};
use synod_testkit::linearizability::models::register::{self, RegisterModel};
use synod_testkit::linearizability::{Budget, Model, Operation, check};
use synod_testkit::oracle::lock::{Holding, violations};
use synod_types::{Monotonic, PrimitiveId};
use tokio::sync::watch;

use super::driver::{Driver, Lines, Outcome};

/// Two names on different partitions.
pub const NAMES: [&str; 2] = ["bar", "foo"];

/// Time between two rounds of a worker. It limits the load.
const PACE: Duration = Duration::from_millis(30);

type History<M> = RefCell<Vec<Operation<<M as Model>::Input, <M as Model>::Output>>>;

/// Whether a write has happened. `None`: unknown.
type Happened = Option<bool>;

/// The workers and their history.
pub struct Run {
    started: Instant,
    is_over: Cell<bool>,
    last_number: Cell<u64>,
    /// The successful rounds of each worker.
    rounds: watch::Sender<BTreeMap<String, u64>>,
    counters: History<CounterModel>,
    registers: History<RegisterModel>,
    transactions: RefCell<BTreeMap<u64, Happened>>,
    pushes: RefCell<BTreeMap<String, Happened>>,
    holdings: RefCell<Vec<Holding>>,
}

/// Only faults of the network or the cluster can fail a request. A repeated insert would return `ALREADY_EXISTS`.
fn happened(outcome: &Outcome) -> Happened {
    let Err(error) = outcome else { return Some(true) };
    assert!(error["retryable"] == true || error["mayHaveHappened"] == true, "{error}");
    (error["mayHaveHappened"] == false).then_some(false)
}

/// As [`happened`], for a write in several steps. If a long fault ends its session before the deciding step, it has no effect.
fn happened_in_steps(outcome: &Outcome) -> Happened {
    match outcome {
        Err(error) if error["code"] == "SESSION_NOT_FOUND" && error["mayHaveHappened"] == false => {
            Some(false)
        }
        _ => happened(outcome),
    }
}

fn number(value: &Value) -> u64 {
    value.as_u64().or_else(|| value.as_str()?.parse().ok()).unwrap_or(0)
}

impl Run {
    fn now(&self) -> Monotonic {
        Monotonic::from_nanos(self.started.elapsed().as_nanos() as u64)
    }

    fn unique(&self) -> u64 {
        self.last_number.replace(self.last_number.get() + 1) + 1
    }

    fn record<I, O>(
        &self,
        history: &RefCell<Vec<Operation<I, O>>>,
        input: I,
        at: Monotonic,
        output: Result<O, Value>,
    ) -> bool {
        let is_ok = output.is_ok();
        history.borrow_mut().extend(match output {
            Ok(output) => Some(Operation::answered(0, input, at, self.now(), output)),
            Err(error) => happened(&Err(error)).is_none().then(|| Operation::open(0, input, at)),
        });
        is_ok
    }

    async fn work(&self, driver: &Driver, what: &str, round: impl AsyncFn(&Self, &Driver) -> bool) {
        let name = format!("{} {what}", driver.name);
        self.rounds.send_modify(|rounds| rounds.extend([(name.clone(), 0)]));
        while !self.is_over.get() {
            if round(self, driver).await {
                self.rounds.send_modify(|rounds| *rounds.get_mut(&name).unwrap() += 1);
            }
            super::pace(PACE).await;
        }
    }

    /// Waits until every worker has begun and finished a round. Each round uses two partitions.
    pub async fn progress(&self, after: &str) {
        let (before, mut rounds) = (self.rounds.borrow().clone(), self.rounds.subscribe());
        let stuck = |now: &BTreeMap<String, u64>| {
            Vec::from_iter(
                now.iter().filter(|(name, count)| **count < before[*name] + 2).map(|it| it.0.clone()),
            )
        };
        let reached =
            tokio::time::timeout(DEADLINE, rounds.wait_for(|now| stuck(now).is_empty())).await.is_ok();
        assert!(reached, "no progress after {after}: {:?}", stuck(&self.rounds.borrow()));
    }

    async fn count(&self, driver: &Driver) -> bool {
        let mut is_ok = true;
        for (counter, name) in (0..).map(PrimitiveId).zip(NAMES) {
            for (op, action) in
                [("counter.increment", counter::Action::Increment(1)), ("counter.get", counter::Action::Get)]
            {
                let at = self.now();
                let outcome = driver.call(op, json!({"name": name, "delta": 1})).await;
                let output = outcome
                    .map(|ok| Ok(counter::Number { value: ok["value"].as_i64().unwrap(), previous: None }));
                is_ok &= self.record(&self.counters, counter::Input { counter, action }, at, output);
            }
        }
        is_ok
    }

    /// Each value is unique, so it stands for its version.
    async fn compare_and_set(&self, driver: &Driver) -> bool {
        let mut is_ok = true;
        for (register, key) in (0..).zip(NAMES) {
            let (at, input) = (self.now(), |action| register::Input { register, action });
            let found = driver.call("map.get", json!({"name": "registers", "key": key})).await;
            let output = found.clone().map(|ok| register::Output::Read(number(&ok["value"])));
            is_ok &= self.record(&self.registers, input(register::Action::Read), at, output);
            let (found, value, at) = (found.unwrap_or_default(), self.unique(), self.now());
            let mut put = json!({"name": "registers", "key": key, "value": value.to_string()});
            let (action, output) = if number(&found["version"]) == 0 || value % 4 == 0 {
                (
                    register::Action::Write(value),
                    driver.call("map.put", put).await.map(|_| register::Output::Written),
                )
            } else {
                put["ifVersion"] = found["version"].clone();
                let output = match driver.call("map.put", put).await {
                    Err(error) if error["code"] == "CONFLICT" && error["mayHaveHappened"] == false => {
                        Ok(false)
                    }
                    outcome => outcome.map(|_| true),
                };
                (
                    register::Action::CompareAndSet(number(&found["value"]), value),
                    output.map(register::Output::Compared),
                )
            };
            is_ok &= self.record(&self.registers, input(action), at, output);
        }
        is_ok
    }

    async fn transact(&self, driver: &Driver) -> bool {
        let id = self.unique();
        let inserts: BTreeMap<_, _> = keys_of(id).map(|key| (key, "")).collect();
        let outcome = driver.call("map.transact", json!({"name": "ledger", "inserts": inserts})).await;
        self.transactions.borrow_mut().insert(id, happened_in_steps(&outcome));
        outcome.is_ok()
    }

    async fn push_and_move(&self, driver: &Driver) -> bool {
        let value = self.unique().to_string();
        let pushed = driver.call("queue.push", json!({"name": QUEUES[0], "value": value})).await;
        self.pushes.borrow_mut().insert(value, happened(&pushed));
        let moved = driver.call("queue.move", json!({"name": QUEUES[0], "destination": QUEUES[1]})).await;
        happened_in_steps(&moved) == Some(true) && pushed.is_ok()
    }

    /// The client holds the lock from its grant until the last question that it answers with yes.
    async fn lock(&self, driver: &Driver) -> bool {
        let requested_at = self.now();
        let (id, acquired, _) =
            driver.begin("lock.acquire", json!({"name": "lock", "leaseMs": 3_000, "waitMs": 20_000})).await;
        let Ok(acquired) = acquired else { return false };
        let (from, mut until) = (self.now(), None);
        for _ in 0..3 {
            let asked = self.now();
            until =
                (driver.ok("lock.held", json!({"of": id})).await["held"] == true).then_some(asked).or(until);
        }
        let (holder, fence) = (self.unique(), number(&acquired["fence"]));
        self.holdings.borrow_mut().extend(until.map(|until| Holding {
            holder,
            fence,
            reading: false,
            requested_at,
            from,
            until,
        }));
        driver.call("lock.release", json!({"of": id})).await.is_ok()
    }
}

/// Two names on different partitions.
pub const QUEUES: [&str; 2] = ["queue-a", "queue-b"];

/// The keys of a transaction, on both partitions.
pub fn keys_of(id: u64) -> impl Iterator<Item = String> {
    ["a", "b"].into_iter().map(move |part| format!("{id}-{part}"))
}

/// Runs the workers with each driver while `faults` runs, and checks their history. Each worker has begun before.
pub async fn run(drivers: &[Driver], faults: impl AsyncFnOnce(&Run)) {
    let run = Run {
        started: Instant::now(),
        is_over: Cell::new(false),
        last_number: Cell::new(0),
        rounds: watch::Sender::default(),
        counters: RefCell::default(),
        registers: RefCell::default(),
        transactions: RefCell::default(),
        pushes: RefCell::default(),
        holdings: RefCell::default(),
    };
    let watches = join_all(drivers.iter().map(watch_ledger)).await;
    let workers = join_all(drivers.iter().map(async |driver| {
        tokio::join!(
            run.work(driver, "counters", Run::count),
            run.work(driver, "registers", Run::compare_and_set),
            run.work(driver, "transactions", Run::transact),
            run.work(driver, "queues", Run::push_and_move),
            run.work(driver, "lock", Run::lock),
        )
    }));
    let disturb = async {
        run.progress("the start").await;
        faults(&run).await;
        run.is_over.set(true);
    };
    tokio::join!(biased; workers, disturb);
    // Shows the loss of the last writes.
    while !(run.count(&drivers[0]).await && run.compare_and_set(&drivers[0]).await) {}

    let counters = check(&CounterModel, &run.counters.borrow(), Budget::default()).unwrap();
    let registers = check(&RegisterModel, &run.registers.borrow(), Budget::default()).unwrap();
    assert!(counters.is_linearizable() && registers.is_linearizable(), "{counters}\n{registers}");
    assert_eq!(violations(&run.holdings.borrow()), []);
    let transactions = run.transactions.take();
    for (driver, lines) in drivers.iter().zip(watches) {
        check_ledger(driver, transactions.clone(), lines).await;
    }
    check_queues(drivers, run.pushes.take()).await;
}

/// On a busy host, the start can take longer than the timeout of a call.
async fn watch_ledger(driver: &Driver) -> Lines {
    eventually(&format!("{} watches the ledger", driver.name), async || {
        let (_, started, lines) = driver.begin("map.watch", json!({"name": "ledger"})).await;
        // Asserts the kind of the error.
        happened(&started);
        started.map(|_| lines)
    })
    .await
}

/// Each transaction is whole or absent, and the watch has delivered each key once.
async fn check_ledger(driver: &Driver, transactions: BTreeMap<u64, Happened>, mut lines: Lines) {
    let keys: Vec<String> =
        serde_json::from_value(driver.ok("map.keys", json!({"name": "ledger"})).await["keys"].take())
            .unwrap();
    assert!(keys.is_sorted(), "{}", driver.name);
    let mut keys = BTreeSet::from_iter(keys);
    for (id, happened) in transactions {
        let found = keys_of(id).filter(|key| keys.contains(key)).count();
        assert!(
            found == happened.map_or(found, |it| 2 * usize::from(it)) && found != 1,
            "transaction {id}: {happened:?}, {found} keys"
        );
    }
    while !keys.is_empty() {
        let line = soon(&format!("{} delivers {} more events", driver.name, keys.len()), lines.recv())
            .await
            .unwrap();
        assert!(line["event"]["key"].as_str().is_some_and(|key| keys.remove(key)), "{}: {line}", driver.name);
    }
}

/// Each message is in one of the queues once. One whose move was interrupted arrives later.
async fn check_queues(drivers: &[Driver], mut pushes: BTreeMap<String, Happened>) {
    // The number of messages depends on the length of the run, so the deadline is for each one.
    let (mut drivers, mut last_taken) = (drivers.iter().cycle(), Instant::now());
    loop {
        for name in QUEUES {
            let take = json!({"name": name, "waitMs": 1});
            while let Some(value) =
                drivers.next().unwrap().ok("queue.take", take.clone()).await["value"].as_str()
            {
                assert!(
                    pushes.remove(value).is_some_and(|it| it != Some(false)),
                    "message {value} is unexpected"
                );
                last_taken = Instant::now();
            }
        }
        let missing: Vec<_> = pushes.iter().filter(|(_, happened)| **happened == Some(true)).collect();
        if missing.is_empty() {
            return;
        }
        assert!(last_taken.elapsed() < DEADLINE, "these messages do not arrive: {missing:?}");
    }
}
