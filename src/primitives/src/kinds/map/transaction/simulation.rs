//! Simulation of clients that execute transactions over several partitions, with the code that real clients use. Clients stop at
//! any step, as after a crash, and others must continue. Leaders end what is left, and can crash as well.
//!
//! Each partition is a state machine of its own. A seed determines which client makes the next step, and which one stops.

use std::collections::{BTreeMap, VecDeque};
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::{Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use prost::Message;
use synod_effort::by_effort;
use synod_proto::map::v1 as wire;
use synod_proto::map::v1::event::Event as EventKind;
use synod_proto::map::v1::transact_request::Operation;
use synod_proto::map::v1::transact_request::operation::Operation as Part;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::event::Event;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_storage::state::{StateRead as _, Table};
use synod_transactions::{Partitions, commit, finish, get, locks_of_command, unblock};
use synod_types::{Error, ErrorCode, PartitionId, PrimitiveId, PrimitiveKind, SlotTable};

use crate::UnfinishedTransaction;
use crate::records::keys::{Record, data_range};
use crate::testing::Machine;

const PARTITIONS: u32 = 3;

pub(super) type Task<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The partitions of a map.
pub(super) struct Group {
    machines: Mutex<Vec<Machine>>,
    slots: SlotTable,
    pub(super) map: PrimitiveId,
    /// Commands that clients have sent without waiting for them.
    later: Mutex<VecDeque<(u32, Write)>>,
    random: Mutex<u64>,
}

/// Lets other clients make steps.
async fn step() {
    let mut is_done = false;
    poll_fn(|_| if std::mem::replace(&mut is_done, true) { Poll::Ready(()) } else { Poll::Pending }).await;
}

/// Makes one step of a client.
pub(super) fn poll<T>(task: &mut Task<'_, T>) -> Option<T> {
    match task.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => Some(result),
        Poll::Pending => None,
    }
}

pub(super) fn run<T>(mut task: Task<'_, T>) -> T {
    loop {
        if let Some(result) = poll(&mut task) {
            return result;
        }
    }
}

impl Group {
    pub(super) fn new(seed: u64) -> Self {
        let slots = SlotTable::new(PARTITIONS).unwrap();
        let mut map = PrimitiveId(0);
        let machine = |partition| {
            let mut machine = Machine::new();
            machine.placement.slots = slots.clone();
            machine.placement.partition = PartitionId(partition);
            map = machine.create(PrimitiveKind::Map, "m");
            machine
        };
        let machines = Mutex::new((0..PARTITIONS).map(machine).collect());
        Self { machines, slots, map, later: Mutex::default(), random: Mutex::new(seed) }
    }

    pub(super) fn machines(&self) -> MutexGuard<'_, Vec<Machine>> {
        self.machines.lock().unwrap()
    }

    fn random(&self, bound: usize) -> usize {
        let mut state = self.random.lock().unwrap();
        *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (*state >> 33) as usize % bound
    }

    fn partition_of(&self, key: &str) -> u32 {
        self.slots.partition_of(key.as_bytes()).get()
    }

    pub(super) fn apply<R: Message + Default>(&self, partition: u32, command: Write) -> Result<R, Error> {
        let mut machines = self.machines();
        let machine = &mut machines[partition as usize];
        let applied = machine.apply(self.map, command);
        applied.map_err(|code| Error::new(code, machine.last_error()))
    }

    /// Lets time pass on all partitions.
    pub(super) fn advance_ms(&self, duration_ms: u64) {
        for machine in self.machines().iter_mut() {
            machine.advance_ms(duration_ms);
        }
    }

    /// Reads an entry, and checks that a sequential read would not return an older one afterward.
    pub(super) fn get<'a>(&'a self, key: &'a str) -> Task<'a, Option<wire::Versioned>> {
        Box::pin(async move {
            let partition = self.partition_of(key);
            let found = get(self, partition, key).await.unwrap();
            let request =
                wire::GetRequest { key: key.to_owned(), ignore_transactions: true, ..Default::default() };
            let stored: Result<wire::GetResponse, _> =
                self.machines()[partition as usize].query(self.map, Read::MapGet(request));
            let version = |found: &wire::Versioned| found.version;
            assert!(stored.map_or(0, |stored| stored.version) >= found.as_ref().map_or(0, version), "{key}");
            found
        })
    }

    /// The transactions that leaders must end, with their partitions.
    fn take_unfinished(&self) -> Vec<(u32, UnfinishedTransaction)> {
        let mut machines = self.machines();
        let reported = (0..).zip(machines.iter_mut());
        reported
            .flat_map(|(partition, machine)| {
                machine.take_unfinished().into_iter().map(move |unfinished| (partition, unfinished))
            })
            .collect()
    }

    /// What the leader of a partition does with a reported transaction.
    fn finish(&self, (partition, unfinished): (u32, UnfinishedTransaction)) -> Task<'_, ()> {
        assert_eq!(unfinished.map, self.map);
        Box::pin(async move { finish(self, partition, unfinished.transaction).await.unwrap() })
    }

    /// Lets time pass while only leaders do something. Afterward, nothing about transactions is stored.
    pub(super) fn let_leaders_finish(&self) {
        for _ in 0..10 {
            self.advance_ms(20_000);
            for unfinished in self.take_unfinished() {
                run(self.finish(unfinished));
            }
        }
        for machine in self.machines().iter() {
            for record in [Record::Transaction, Record::Decision] {
                let left = machine.store.scan(Table::Data, data_range(self.map, record, b"")).count();
                assert_eq!(left, 0, "{record:?}");
            }
        }
    }

    pub(super) fn transact(
        &self,
        parts: Vec<Part>,
    ) -> Task<'_, Result<Vec<wire::transact_response::Result>, Error>> {
        let operations =
            parts.into_iter().map(|part| Operation { operation: Some(part), number: 0 }).collect();
        Box::pin(commit(self, operations, |key| self.partition_of(key)))
    }

    fn unblock(&self, partition: u32, locks: wire::LocksRequest) -> Task<'_, Result<(), Error>> {
        Box::pin(unblock(self, partition, locks))
    }
}

impl Partitions for Group {
    async fn write<R: Message + Default>(&self, partition: u32, command: Write, _: bool) -> Result<R, Error> {
        loop {
            step().await;
            let result = self.apply(partition, command.clone());
            step().await;
            match result {
                Err(error) if error.code() == ErrorCode::Locked => {
                    self.unblock(partition, locks_of_command(&command)).await?;
                }
                result => return result,
            }
        }
    }

    async fn read<R: Message + Default>(&self, partition: u32, query: Read) -> Result<Option<R>, Error> {
        step().await;
        let result = self.machines()[partition as usize].query(self.map, query);
        step().await;
        match result {
            Err(ErrorCode::NotFound) => Ok(None),
            result => Ok(Some(result.map_err(|code| Error::new(code, "query"))?)),
        }
    }

    fn write_later(&self, partition: u32, command: Write) {
        self.later.lock().unwrap().push_back((partition, command));
    }

    async fn pause(&self, _: u32) -> bool {
        step().await;
        self.advance_ms(1);
        true
    }
}

pub(super) fn put(key: &str, value: &str, expected_version: u64) -> Part {
    let (key, value) = (key.to_owned(), value.to_owned().into());
    Part::Put(wire::PutRequest { key, value, expected_version, ..Default::default() })
}

fn read(key: &str) -> Part {
    Part::Read(wire::ReadRequest { key: key.to_owned() })
}

/// One key on each partition, in the order of the partitions.
pub(super) fn one_key_each(group: &Group) -> Vec<String> {
    let key_on = |partition| {
        let mut keys = (0..).map(|number| format!("k{number}"));
        keys.find(|key| group.partition_of(key) == partition).unwrap()
    };
    (0..PARTITIONS).map(key_on).collect()
}

fn number(value: Option<&wire::Versioned>) -> i64 {
    value.map_or(0, |found| std::str::from_utf8(&found.value).unwrap().parse().unwrap())
}

/// Checks that leaders end everything that clients have left, and that the events lead to the same entries.
fn check_end(group: &Group, copy: &mut BTreeMap<String, wire::Versioned>) {
    group.let_leaders_finish();
    for machine in group.machines().iter_mut() {
        for event in machine.take_events() {
            let Event::Map(wire::Event { key, event: Some(change) }) = event else { continue };
            match change {
                EventKind::Inserted(inserted) => assert!(copy.insert(key, inserted.value.unwrap()).is_none()),
                EventKind::Updated(updated) => {
                    assert_eq!(copy.insert(key, updated.value.unwrap()), updated.previous);
                }
                EventKind::Removed(removed) => assert_eq!(copy.remove(&key), removed.value),
            }
        }
    }
}

#[test]
fn transaction_is_atomic_if_its_client_stops_after_any_step() {
    let mut committed = 0;
    for steps in 0.. {
        let group = Group::new(1);
        let keys = one_key_each(&group);
        let old = run(group.transact(keys.iter().map(|key| put(key, "1", 0)).collect())).unwrap();
        let mut transaction = group.transact(keys.iter().map(|key| put(key, "2", 0)).collect());
        let is_done = (0..steps).any(|_| poll(&mut transaction).is_some());
        drop(transaction);

        // A reader does not wait. The partitions are read in both directions, so no order of the changes is hidden.
        let order = || keys.iter().chain(keys.iter().rev());
        let seen: Vec<_> = order().map(|key| number(run(group.get(key)).as_ref())).collect();
        assert!(seen.iter().all(|value| *value == seen[0]), "after {steps} steps: {seen:?}");

        // A writer waits for the timeout, and then for nothing else.
        let last = run(group.transact(keys.iter().map(|key| read(key)).collect())).unwrap();
        let last: Vec<_> = last.into_iter().map(|result| result.previous.unwrap()).collect();
        assert!(last.iter().all(|found| number(Some(found)) == seen[0]), "after {steps} steps: {last:?}");
        let is_newer = last.iter().zip(&old).all(|(found, old)| found.version > old.version);
        assert_eq!(is_newer, seen[0] == 2);
        check_end(&group, &mut BTreeMap::new());
        committed += seen[0] - 1;
        if is_done {
            break;
        }
    }
    assert!(committed > 3, "the client also stops after the decision");
}

#[test]
fn rejected_operation_releases_all_locks_and_names_its_position() {
    let group = Group::new(1);
    let keys = one_key_each(&group);
    let parts = vec![put(&keys[2], "1", 9), put(&keys[0], "1", 0), put(&keys[1], "1", 0)];
    let error = run(group.transact(parts)).unwrap_err();
    assert_eq!(error.code(), ErrorCode::Conflict);
    assert!(error.message().starts_with("operation 1: "), "{error}");
    check_end(&group, &mut BTreeMap::new());
    assert!(keys.iter().all(|key| run(group.get(key)).is_none()));
}

const ACCOUNTS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
const BALANCE: i64 = 100;

/// Transfers an amount between two accounts.
async fn transfer(group: &Group) {
    let (from, to) = (ACCOUNTS[group.random(6)], ACCOUNTS[group.random(6)]);
    let amount = group.random(9) as i64;
    let (Some(payer), Some(payee)) = (group.get(from).await, group.get(to).await) else { return };
    let paid = (number(Some(&payer)) - amount).to_string();
    let received = (number(Some(&payee)) + amount).to_string();
    let parts = vec![put(from, &paid, payer.version), put(to, &received, payee.version)];
    match group.transact(parts).await {
        Ok(_) => {}
        Err(error) if [ErrorCode::Conflict, ErrorCode::Timeout].contains(&error.code()) => {}
        Err(error) => panic!("{error}"),
    }
}

/// Reads all accounts with one transaction.
async fn audit(group: &Group) {
    match group.transact(ACCOUNTS.iter().map(|key| read(key)).collect()).await {
        Ok(results) => {
            let sum: i64 = results.iter().map(|result| number(result.previous.as_ref())).sum();
            assert_eq!(sum, BALANCE * ACCOUNTS.len() as i64);
        }
        Err(error) => assert_eq!(error.code(), ErrorCode::Timeout, "{error}"),
    }
}

/// Increments two numbers that are always equal.
async fn increment_twins(group: &Group, [one, other]: [&str; 2]) {
    let found = group.get(one).await;
    let next = (number(found.as_ref()) + 1).to_string();
    let version = found.map_or(0, |found| found.version);
    let _ = group.transact(vec![put(one, &next, version), put(other, &next, 0)]).await;
}

/// A client that has seen one half of a transaction must see the other.
async fn compare_twins(group: &Group, [one, other]: [&str; 2]) {
    let first = number(group.get(one).await.as_ref());
    let second = number(group.get(other).await.as_ref());
    assert!(second >= first, "{other} is {second} after {one} was {first}");
}

fn client<'a>(group: &'a Group, twins: [&'a str; 2]) -> Task<'a, ()> {
    let [one, other] = twins;
    match group.random(10) {
        0..4 => Box::pin(transfer(group)),
        4 => Box::pin(audit(group)),
        5 | 6 => Box::pin(increment_twins(group, twins)),
        7 | 8 => Box::pin(compare_twins(group, twins)),
        _ => Box::pin(compare_twins(group, [other, one])),
    }
}

fn simulate(seed: u64) {
    let group = Group::new(seed);
    let keys = one_key_each(&group);
    let twins = [keys[2].as_str(), keys[0].as_str()];
    run(group.transact(ACCOUNTS.iter().map(|key| put(key, &BALANCE.to_string(), 0)).collect())).unwrap();
    run(group.transact(twins.iter().map(|key| put(key, "0", 0)).collect())).unwrap();
    let mut clients: Vec<_> = (0..8).map(|_| client(&group, twins)).collect();
    let mut leaders = Vec::new();
    for _ in 0..2_000 {
        let next = group.random(clients.len());
        let has_crashed = group.random(60) == 0;
        if has_crashed || poll(&mut clients[next]).is_some() {
            clients[next] = client(&group, twins);
        }
        if group.random(4) == 0 {
            let later = group.later.lock().unwrap().pop_front();
            if let Some((partition, command)) = later {
                let _: wire::ForgetResponse = group.apply(partition, command).unwrap();
            }
        }
        leaders.extend(group.take_unfinished().into_iter().map(|unfinished| group.finish(unfinished)));
        if !leaders.is_empty() {
            let next = group.random(leaders.len());
            let has_crashed = group.random(60) == 0;
            if has_crashed || poll(&mut leaders[next]).is_some() {
                drop(leaders.swap_remove(next));
            }
        }
        if group.random(100) == 0 {
            // Clocks of partitions are independent.
            let partition = group.random(PARTITIONS as usize);
            group.machines()[partition].advance_ms(6_000);
        }
    }
    drop((clients, leaders));
    let mut copy = BTreeMap::new();
    check_end(&group, &mut copy);
    for (key, entry) in &copy {
        assert_eq!(run(group.get(key)).as_ref(), Some(entry), "state derived from events");
    }
    run(Box::pin(audit(&group)));
}

#[test]
fn sum_of_all_accounts_never_changes_while_clients_crash() {
    for seed in 0..by_effort(15, 150) {
        simulate(seed);
    }
}
