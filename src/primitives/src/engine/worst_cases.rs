//! Tests of the bounds on work and space: a seeded search over all operations of all types, and the known worst cases.
//!
//! With `--nocapture`, the search prints the slowest step of each type. `docs/contributing/benchmarks.md` has the command.

#![expect(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "the report and the length of the search"
)]

use std::time::{Duration, Instant};

use bytes::Bytes;
use prost::Message as _;
use synod_effort::by_effort;
use synod_proto::etcd::etcdserverpb as etcd;
use synod_proto::map::v1::transact_request::operation::Operation as Part;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::{Command, Create, Options};
use synod_proto::samples::{Large, Samples, SeededRandom, make_plausible, typical};
use synod_proto::{keyspace, lock, map, queue, stream};
use synod_storage::state::StateRead as _;
use synod_types::{ErrorCode, FeatureLevel, PrimitiveId, PrimitiveKind, SessionId};

use crate::engine::quota;
use crate::engine::state_machine::state_machine;
use crate::testing::{Machine, described};
use crate::{Meter, state_bytes_with_reserve};

/// The most work of one step: the budget, and the access or response that exceeds it.
const WORK_MAX: u64 = Meter::BUDGET + Meter::SHARE / 2;

const MIB: usize = 1 << 20;

/// The search for the most expensive step of one type.
struct Search {
    machine: Machine,
    kind: PrimitiveKind,
    primitive: PrimitiveId,
    /// The longest step, its work and its name.
    slowest: (Duration, u64, String),
    work_max: u64,
}

/// The name of an operation.
fn name_of(operation: &dyn std::fmt::Debug) -> String {
    use std::fmt::Write as _;
    struct Name(String);
    impl std::fmt::Write for Name {
        fn write_str(&mut self, text: &str) -> std::fmt::Result {
            self.0.push_str(text);
            Err(std::fmt::Error)
        }
    }
    let mut name = Name(String::new());
    let _ = write!(name, "{operation:?}");
    name.0
}

impl Search {
    fn new(kind: PrimitiveKind) -> Self {
        let mut machine = Machine::new();
        (machine.limits.state_bytes, machine.limits.object_bytes) = (64 << 20, 64 << 20);
        machine.session = SessionId(1);
        let primitive = machine.create_on_first_use(kind, "p");
        Self { machine, kind, primitive, slowest: Default::default(), work_max: 0 }
    }

    /// Runs one step, and checks its work.
    fn step<T>(&mut self, name: String, step: impl FnOnce(&mut Machine) -> T) -> T {
        let (start, started) = (self.machine.meter.total(), Instant::now());
        let result = step(&mut self.machine);
        let (work, duration) = (self.machine.meter.since(start), started.elapsed());
        assert!(work <= WORK_MAX, "{} {name}: {work}", self.kind);
        self.work_max = self.work_max.max(work);
        self.slowest = std::mem::take(&mut self.slowest).max((duration, work, name));
        self.machine.take_changes();
        result
    }

    /// Returns whether the command was accepted.
    fn command(&mut self, operation: Operation) -> bool {
        let (primitive, name, before) = (self.primitive, name_of(&operation), self.machine.store.bytes());
        let ends_something = operation.kind().is_none_or(|kind| !state_machine(kind).adds_data(&operation))
            && quota::ends_something(&operation);
        let is_accepted =
            self.step(name.clone(), |machine| machine.apply::<()>(primitive, operation)).is_ok();
        let ceiling = state_bytes_with_reserve(&self.machine.limits).max(before);
        assert!(ends_something || self.machine.store.bytes() <= ceiling, "{name} exceeds the limit");
        is_accepted
    }

    /// Fires the first timers of the next minutes.
    fn fire_timers(&mut self) {
        let until = self.machine.now.plus_ms(100_000);
        let _ = (0..200).all(|_| self.step("a timer".to_owned(), |machine| machine.fire_timer(until)));
        self.machine.now = until;
    }

    /// Repeats each accepted command with other keys, so that the state grows.
    fn run(&mut self, seed: u64, work: u64) {
        let (kind, primitive, mut random) = (self.kind, self.primitive, SeededRandom::new(seed));
        if let Some(options) = Large::new(kind, seed, 0).options() {
            let options = Some(Options { of_type: Some(options) });
            self.command(Operation::Create(Create { options, ..described(kind, "p").1 }));
        }
        for _ in 0..by_effort(4, 60) {
            let (seed, start) = (random.below(u64::MAX), self.machine.meter.total());
            for round in 0..200 {
                let command = Large::new(kind, seed, round).command().unwrap();
                if !self.command(command) || self.machine.meter.since(start) > work {
                    break;
                }
            }
            if let Some(query) = Large::new(kind, seed, 0).query() {
                self.step(name_of(&query), |machine| machine.query::<()>(primitive, query).is_ok());
            }
            if random.one_in(10) {
                self.fire_timers();
            }
        }
        self.step("the end of a session".to_owned(), |machine| machine.end_session(SessionId(1)));
        self.fire_timers();
        assert!(self.command(Operation::Delete(Default::default())), "{kind}: {}", self.machine.last_error());
        self.fire_timers();
    }
}

/// `SYNOD_SEARCH_SEEDS` searches longer.
#[test]
fn no_step_of_any_type_exceeds_the_budget_or_the_limit_of_the_state() {
    let seeds: u64 = std::env::var("SYNOD_SEARCH_SEEDS").map_or(1, |seeds| seeds.parse().unwrap());
    for kind in PrimitiveKind::ALL {
        let mut work_max = 0;
        let slowest = (0..seeds).map(|seed| {
            let mut search = Search::new(kind);
            search.run(seed, Meter::BUDGET / 2);
            work_max = search.work_max.max(work_max);
            search.slowest
        });
        let (duration, work, name) = slowest.max().unwrap();
        println!("{kind}: {duration:.1?} for {name}, with the work {work}; the most work: {work_max}");
    }
}

#[test]
fn full_partition_accepts_every_command_that_adds_nothing() {
    for kind in PrimitiveKind::ALL {
        let (mut machine, mut random, samples) = (Machine::new(), SeededRandom::new(1), Samples::default());
        machine.session = SessionId(1);
        let (primitive, mut accepted) = (machine.create(kind, "p"), 0);
        for number in 0..by_effort(150, 400) {
            let sample = samples.command(kind, machine.index.get(), &mut |bound| random.below(bound));
            let sample = sample
                .filter(|_| number % 4 > 0)
                .map_or_else(|| typical::commands(kind, number % 3).0, make_plausible);
            let (mut full, before) = (machine.restored(), machine.store.bytes());
            full.limits.state_bytes = before;
            let result = machine.apply::<()>(primitive, sample.clone());
            let result_if_full = full.apply::<()>(primitive, sample.clone());
            if result.is_ok() && machine.store.bytes() <= before {
                assert_eq!(result_if_full, Ok(()), "{sample:?}: {}", full.last_error());
                accepted += 1;
            } else if state_machine(kind).adds_data(&sample) {
                let has_room = quota::is_coordination(&full.environment(), &sample);
                let ceiling = if has_room { before + before / 16 } else { before };
                assert!(full.store.bytes() <= ceiling, "{sample:?}");
            }
        }
        assert!(accepted > 0, "{kind}");
    }
}

/// Replicas of different versions execute the same log, and work decides results. If this fails, restore the accesses of the
/// type, or add a feature level. The numbers of a level never change after its release: those of level 5 are from release `f33d055c`.
#[test]
fn work_of_each_level_is_fixed() {
    let levels = (2..=FeatureLevel::LATEST.get()).map(FeatureLevel);
    assert_eq!(levels.map(work_at).collect::<Vec<_>>(), WORK);
}

#[test]
fn typical_writes_need_at_most_1_percent_more_work_than_at_level_3() {
    for kind in PrimitiveKind::ALL {
        let [before, latest] = [FeatureLevel(3), FeatureLevel::LATEST].map(|level| {
            let mut machine = Machine::new();
            (machine.level, machine.session) = (level, SessionId(1));
            let primitive = machine.create_on_first_use(kind, "p");
            for number in 0..20 {
                machine.apply::<()>(primitive, typical::commands(kind, number).0).unwrap();
            }
            machine.meter.total()
        });
        assert!(latest <= before + before / 100, "{kind}: {before}, then {latest}");
    }
}

fn work_at(level: FeatureLevel) -> [u64; 20] {
    PrimitiveKind::ALL.map(|kind| {
        let mut machine = Machine::new();
        (machine.level, machine.session) = (level, SessionId(1));
        let primitive = machine.create_on_first_use(kind, "p");
        let mut random = SeededRandom::new(1);
        let samples = Samples::of_level(level);
        for number in 0..300 {
            let sample = samples.command(kind, machine.index.get(), &mut |bound| random.below(bound));
            for command in [typical::commands(kind, number).0].into_iter().chain(sample.map(make_plausible)) {
                let _ = machine.apply::<()>(primitive, command);
            }
            machine.advance_ms(20);
        }
        machine.end_session(SessionId(1));
        machine.meter.total()
    })
}

/// The work of the test above, for each level from 2 and each type.
const WORK: [[u64; 20]; 5] = [
    [
        1_153_125, 1_845_883, 2_161_009, 2_615_465, 5_082_813, 18_507_028, 1_511_000, 2_163_998, 2_685_260,
        3_251_285, 3_136_978, 5_480_872, 2_691_526, 4_576_405, 2_903_421, 2_520_654, 6_861_899, 6_525_093,
        2_252_764, 9_933_591,
    ],
    [
        1_153_125, 1_845_883, 2_161_009, 2_615_465, 5_084_200, 18_507_028, 1_511_000, 2_163_998, 2_685_260,
        3_251_285, 3_134_431, 5_485_241, 2_690_212, 4_267_687, 2_903_421, 2_520_654, 6_861_899, 6_525_093,
        2_252_764, 9_933_591,
    ],
    [
        1_274_964, 1_845_883, 2_161_009, 2_615_465, 5_084_200, 18_507_028, 1_511_000, 2_163_998, 2_685_260,
        3_251_285, 3_271_109, 5_485_241, 2_693_812, 4_226_561, 2_903_421, 2_520_654, 6_861_899, 6_525_093,
        2_252_764, 9_933_591,
    ],
    [
        1_274_964, 1_845_883, 2_374_228, 2_615_465, 5_084_200, 18_507_028, 1_511_000, 2_163_998, 2_685_260,
        3_251_285, 3_170_320, 5_485_241, 2_693_812, 4_226_601, 2_903_421, 2_520_654, 6_861_899, 6_525_093,
        2_252_764, 9_933_591,
    ],
    [
        1_269_688, 1_845_883, 1_878_853, 2_615_465, 5_084_200, 18_507_028, 1_511_000, 2_163_998, 2_685_260,
        3_251_285, 3_170_320, 5_485_241, 2_693_812, 4_226_601, 2_903_421, 2_520_654, 6_861_899, 6_525_093,
        2_252_764, 9_933_591,
    ],
];

/// The work of a part of a test.
fn work_of<T>(machine: &mut Machine, part: impl FnOnce(&mut Machine) -> T) -> (u64, T) {
    let start = machine.meter.total();
    let result = part(machine);
    (machine.meter.since(start), result)
}

/// Fires the timers that are due after a time, and checks the work of each.
fn advance_in_steps(machine: &mut Machine, duration_ms: u64) {
    let until = machine.now.plus_ms(duration_ms);
    while let (work, true) = work_of(machine, |machine| machine.fire_timer(until)) {
        assert!(work <= WORK_MAX, "{work}");
    }
    machine.now = until;
}

fn transaction(success: impl IntoIterator<Item = etcd::request_op::Request>) -> etcd::TxnRequest {
    let success = success.into_iter().map(|request| etcd::RequestOp { request: Some(request) }).collect();
    etcd::TxnRequest { success, ..Default::default() }
}

fn transact(success: impl IntoIterator<Item = etcd::request_op::Request>) -> Operation {
    Operation::KeyspaceTransact(keyspace::v1::TransactRequest {
        transaction: Some(transaction(success)),
        ..Default::default()
    })
}

/// A keyspace with keys of 1 MiB, which belong to lease 1.
fn large_keyspace(keys: u8) -> (Machine, PrimitiveId) {
    let mut machine = Machine::new();
    let keyspace = machine.create(PrimitiveKind::Keyspace, "k");
    let grant = keyspace::v1::GrantLeaseRequest { id: 1, ttl_ms: 1_000, ..Default::default() };
    machine.apply::<()>(keyspace, Operation::KeyspaceGrantLease(grant)).unwrap();
    for key in 0..keys {
        let put = etcd::PutRequest {
            key: vec![b'k', key].into(),
            value: vec![0; MIB].into(),
            lease: 1,
            ..Default::default()
        };
        machine.apply::<()>(keyspace, transact([etcd::request_op::Request::RequestPut(put)])).unwrap();
    }
    (machine, keyspace)
}

#[test]
fn bug_sorts_by_value_count_the_bytes_that_they_compare() {
    let (mut machine, keyspace) = large_keyspace(32);
    let sort = etcd::request_op::Request::RequestRange(etcd::RangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        limit: 1,
        keys_only: true,
        sort_order: etcd::range_request::SortOrder::Ascend.into(),
        sort_target: etcd::range_request::SortTarget::Value.into(),
        ..Default::default()
    });
    assert_eq!(machine.apply::<()>(keyspace, transact([sort.clone()])), Ok(()));
    let sorts = etcd::request_op::Request::RequestTxn(transaction(vec![sort; 55]));
    let (work, result) =
        work_of(&mut machine, |machine| machine.apply::<()>(keyspace, transact(vec![sorts; 55])));
    assert_eq!(result, Err(ErrorCode::ResourceExhausted));
    assert!(work <= WORK_MAX && machine.last_error().contains("too much work"), "{work}");
}

#[test]
fn at_level_2_deletion_that_copies_too_much_is_undone_and_a_lease_ends_in_steps() {
    let (mut machine, keyspace) = large_keyspace(120);
    machine.level = FeatureLevel(2);
    let delete = etcd::DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false };
    let delete = transact([etcd::request_op::Request::RequestDeleteRange(delete)]);
    // The machine checks that a rejected command has changed nothing.
    assert_eq!(machine.apply::<()>(keyspace, delete), Err(ErrorCode::ResourceExhausted));
    advance_in_steps(&mut machine, 1_000);
    let range =
        etcd::RangeRequest { key: "k".into(), range_end: "l".into(), count_only: true, ..Default::default() };
    let range = keyspace::v1::RangeRequest { range: Some(range), ..Default::default() };
    let left: keyspace::v1::RangeResponse =
        machine.query(keyspace, synod_proto::primitive::v1::query::Operation::KeyspaceRange(range)).unwrap();
    assert_eq!((left.count, left.next_key), (0, Bytes::new()));
}

#[test]
fn first_level_has_no_budget() {
    let (mut machine, keyspace) = large_keyspace(120);
    machine.level = FeatureLevel::FIRST;
    let delete = etcd::DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false };
    let delete = transact([etcd::request_op::Request::RequestDeleteRange(delete)]);
    let (work, result) = work_of(&mut machine, |machine| machine.apply::<()>(keyspace, delete));
    assert!(result.is_ok() && work > WORK_MAX, "{result:?} {work}");
}

fn create_consumer(name: usize, options: stream::v1::ConsumerOptions) -> Operation {
    let request = stream::v1::CreateConsumerRequest {
        name: name.to_string(),
        options: Some(options),
        ..Default::default()
    };
    Operation::StreamCreateConsumer(request)
}

fn publish(subject: &str, count: usize) -> Operation {
    let messages = vec![stream::v1::NewMessage { subject: subject.into(), ..Default::default() }; count];
    Operation::StreamPublish(stream::v1::PublishRequest { messages, ..Default::default() })
}

fn stream_messages(machine: &mut Machine, stream: PrimitiveId) -> u64 {
    let info = synod_proto::primitive::v1::query::Operation::StreamInfo(Default::default());
    machine.query::<stream::v1::InfoResponse>(stream, info).unwrap().messages
}

#[test]
fn bug_filters_of_many_consumers_are_compared_in_steps() {
    let mut machine = Machine::new();
    let options =
        stream::v1::Options { retention: stream::v1::Retention::Interest.into(), ..Default::default() };
    let (stream, tokens) = (machine.configure("s", OfType::Stream(options)), "a.".repeat(120));
    for name in 0..100 {
        let filters = (0..64).map(|filter| format!("{tokens}{name}.{filter}")).collect();
        machine
            .apply::<()>(
                stream,
                create_consumer(name, stream::v1::ConsumerOptions { filters, ..Default::default() }),
            )
            .unwrap();
    }
    let (work, result) = work_of(&mut machine, |machine| {
        machine.apply::<()>(stream, publish(&format!("{tokens}unwanted"), 64))
    });
    assert!(result.is_ok() && work <= WORK_MAX, "{result:?} {work}");
    assert!(stream_messages(&mut machine, stream) > 0, "timers check the rest");
    advance_in_steps(&mut machine, 0);
    assert_eq!(stream_messages(&mut machine, stream), 0);
}

#[test]
fn bug_fetches_and_waiting_requests_stay_within_the_reserve() {
    let mut machine = Machine::new();
    (machine.limits.state_bytes, machine.session) = (400_000, SessionId(1));
    let stream = machine.create(PrimitiveKind::Stream, "s");
    let fetch = |consumer: usize, id: usize, max_wait_ms| {
        let (request_id, consumer) = (format!("{consumer}-{id}"), consumer.to_string());
        Operation::StreamFetch(stream::v1::FetchRequest {
            request_id,
            consumer,
            count: 128,
            max_wait_ms,
            ..Default::default()
        })
    };
    for name in 0..100 {
        machine.apply::<()>(stream, create_consumer(name, Default::default())).unwrap();
    }
    // Few of them are served by the command that publishes.
    let payload = Bytes::from(vec![0; 2_000]);
    let messages = vec![stream::v1::NewMessage { subject: "a".into(), payload, ..Default::default() }; 128];
    for name in 0..50 {
        machine.apply::<()>(stream, fetch(name, 0, Some(60_000))).unwrap();
    }
    machine.limits.state_bytes = 600_000;
    machine
        .apply::<()>(
            stream,
            Operation::StreamPublish(stream::v1::PublishRequest { messages, ..Default::default() }),
        )
        .unwrap();
    advance_in_steps(&mut machine, 5_000);
    let reserve = state_bytes_with_reserve(&machine.limits);
    assert!((reserve..reserve + 50_000).contains(&machine.store.bytes()), "{}", machine.store.bytes());
    assert_eq!(machine.apply::<()>(stream, fetch(99, 1, None)), Err(ErrorCode::ResourceExhausted));
    assert!(machine.last_error().starts_with("the partition is full"), "{}", machine.last_error());
}

#[test]
fn bug_full_partition_delivers_messages_but_lets_no_request_wait() {
    let mut machine = Machine::new();
    let stream = machine.create(PrimitiveKind::Stream, "s");
    machine.apply::<()>(stream, create_consumer(0, Default::default())).unwrap();
    machine.apply::<()>(stream, publish("a", 100)).unwrap();
    machine
        .apply::<()>(
            stream,
            create_consumer(
                1,
                stream::v1::ConsumerOptions { filters: vec!["b".into()], ..Default::default() },
            ),
        )
        .unwrap();
    machine.limits.state_bytes = machine.store.bytes();
    let fetch = |consumer: &str| {
        let (request_id, consumer) = (consumer.to_owned(), consumer.to_owned());
        Operation::StreamFetch(stream::v1::FetchRequest {
            request_id,
            consumer,
            max_wait_ms: Some(1_000),
            ..Default::default()
        })
    };
    let fetched: stream::v1::FetchResponse = machine.apply(stream, fetch("0")).unwrap();
    assert_eq!(fetched.deliveries.len(), 1);
    assert_eq!(machine.apply::<()>(stream, fetch("1")), Err(ErrorCode::ResourceExhausted));
}

#[test]
fn bug_large_dead_letters_are_moved_in_steps() {
    let mut machine = Machine::new();
    let queue = machine.create(PrimitiveKind::Queue, "q");
    // A timeout counts only if its worker has no other message.
    let receive = |worker: u32, max_deliveries| {
        let request = queue::v1::ReceiveRequest {
            request_id: "r".into(),
            worker: worker.to_string(),
            visibility_ms: 100,
            max_deliveries,
            ..Default::default()
        };
        Operation::QueueReceive(request)
    };
    for worker in 0..120 {
        let push = queue::v1::PushRequest { values: vec![vec![0; MIB].into()], ..Default::default() };
        machine.apply::<()>(queue, Operation::QueuePush(push)).unwrap();
        machine.apply::<()>(queue, receive(worker, 0)).unwrap();
    }
    advance_in_steps(&mut machine, 100);
    let (work, result) = work_of(&mut machine, |machine| machine.apply::<()>(queue, receive(0, 1)));
    assert!(result.is_ok() && work <= WORK_MAX, "{result:?} {work}");
    advance_in_steps(&mut machine, 0);
    let redrive =
        Operation::QueueRedrive(queue::v1::RedriveRequest { count: 1, discard: true, ..Default::default() });
    assert_eq!(machine.apply(queue, redrive), Ok(queue::v1::RedriveResponse { moved: 1, left: 119 }));
}

#[test]
fn release_grants_the_most_readers_in_steps() {
    let mut machine = Machine::new();
    machine.session = SessionId(1);
    let lock = machine.create(PrimitiveKind::Lock, "l");
    for id in 0..=10_000 {
        let mode = if id == 0 { lock::v1::Mode::Write } else { lock::v1::Mode::Read }.into();
        let request = lock::v1::AcquireRequest { request_id: id.to_string(), mode, ..Default::default() };
        machine.acknowledged = machine.index;
        machine.apply::<()>(lock, Operation::LockAcquire(request)).unwrap();
    }
    machine.take_changes();
    let release = lock::v1::ReleaseRequest { request_id: "0".into(), ..Default::default() };
    machine.apply::<()>(lock, Operation::LockRelease(release)).unwrap();
    assert!(machine.take_changes().len() < 10_000);
    advance_in_steps(&mut machine, 0);
    let (work, result) =
        work_of(&mut machine, |machine| machine.apply::<()>(lock, Operation::Delete(Default::default())));
    assert!(result.is_ok() && work <= WORK_MAX, "{result:?} {work}");
    let is_lost = |event: &_| {
        matches!(
            event,
            synod_proto::primitive::v1::event::Event::Lock(lock::v1::Event {
                event: Some(lock::v1::event::Event::Lost(_)),
                ..
            })
        )
    };
    assert_eq!(
        machine.take_events().into_iter().filter(is_lost).count(),
        10_000,
        "all readers held the lock"
    );
}

/// A map with one value, on a partition whose state has reached its limit.
fn full_map() -> (Machine, PrimitiveId) {
    let mut machine = Machine::new();
    let map = machine.create(PrimitiveKind::Map, "m");
    let put = map::v1::PutRequest { key: "k".into(), value: vec![0; 50_000].into(), ..Default::default() };
    machine.apply::<()>(map, Operation::MapPut(put)).unwrap();
    machine.limits.state_bytes = machine.store.bytes();
    (machine, map)
}

fn of_key(operation: Part) -> Vec<map::v1::transact_request::Operation> {
    vec![map::v1::transact_request::Operation { operation: Some(operation), number: 0 }]
}

#[test]
fn bug_full_partition_prepares_a_transaction_that_only_removes() {
    let (mut machine, map) = full_map();
    let prepare = |operation| {
        Operation::MapPrepare(map::v1::PrepareRequest {
            operations: of_key(operation),
            timeout_ms: 1_000,
            transaction: None,
        })
    };
    let put = Part::Put(map::v1::PutRequest { key: "new".into(), ..Default::default() });
    assert_eq!(machine.apply::<()>(map, prepare(put)), Err(ErrorCode::ResourceExhausted));
    let remove = Part::Remove(map::v1::RemoveRequest { key: "k".into(), ..Default::default() });
    let prepared: map::v1::PrepareResponse = machine.apply(map, prepare(remove)).unwrap();
    machine.limits.state_bytes = 1;
    let begun_at = prepared.transaction.unwrap().begun_at;
    machine
        .apply::<()>(
            map,
            Operation::MapDecide(map::v1::DecideRequest { begun_at, commit: true, participants: vec![1] }),
        )
        .unwrap();
    assert!(machine.store.bytes() < 1_000);
}

#[test]
fn bug_large_result_is_not_stored_beyond_the_reserve_unless_it_replaces_data() {
    let (mut machine, map) = full_map();
    (machine.limits.state_bytes, machine.session) = (1_000, SessionId(1));
    let read = Part::Read(map::v1::ReadRequest { key: "k".into() });
    let read =
        Operation::MapTransact(map::v1::TransactRequest { operations: of_key(read), ..Default::default() });
    assert_eq!(machine.apply::<()>(map, read), Err(ErrorCode::ResourceExhausted));
    let remove = Operation::MapRemove(map::v1::RemoveRequest { key: "k".into(), ..Default::default() });
    let removed = machine.apply_encoded(Command {
        primitive: map.get(),
        operation: Some(remove),
        ..Default::default()
    });
    assert!(map::v1::RemoveResponse::decode(removed.unwrap()).unwrap().encoded_len() > 50_000);
}
