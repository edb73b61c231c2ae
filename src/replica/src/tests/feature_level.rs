//! Replicas of two versions in one partition.

use synod_proto::log::v1::proposal::Body;
use synod_proto::log::v1::{Proposal, RaiseFeatureLevel};
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::{self as primitive, Eviction};
use synod_proto::stream::v1::{self as stream, ConsumerOptions, CreateConsumerRequest, consumer_options};
use synod_protocol::{Entry, EntryKind};
use synod_types::{Error, LogIndex, Term};

use super::*;

const NEXT_LEVEL: FeatureLevel = FeatureLevel::LATEST;

/// A partition at the oldest level that is served.
fn partition(features: Features) -> Partition {
    let (metadata, options) =
        (bootstrap_configuration(Limits::default()).metadata(), Options { features, ..Options::default() });
    Partition::start(store(FeatureLevel::OLDEST_SERVED), History::default(), metadata, options)
}

fn decrement() -> Operation {
    Operation::CounterDecrement(counter::DecrementRequest { delta: 1, ..Default::default() })
}

/// A command with a field that no version knows.
fn with_unknown_field(operation: Operation) -> Bytes {
    let mut bytes = command(PrimitiveId(1), operation).to_vec();
    // Field 9999, a number.
    bytes.extend_from_slice(&[0xf8, 0xf0, 0x04, 1]);
    bytes.into()
}

fn store(feature_level: FeatureLevel) -> Box<dyn StateStore> {
    let BootstrapConfiguration { configuration, members, accept_quorum } =
        bootstrap_configuration(Limits::default());
    let configuration = Configuration { feature_level, ..configuration };
    let mut store = MemoryStore::default();
    BootstrapConfiguration { configuration, members, accept_quorum }.write(&mut store).unwrap();
    Box::new(store)
}

fn machine(features: Features, feature_level: FeatureLevel) -> Result<Machine, Error> {
    Machine::load(store(feature_level), History::default(), features)
}

/// The entry after the bootstrap, with one proposal.
fn entry(body: Body) -> Entry {
    let batch = Batch {
        time_ms: 2_000_000,
        proposals: vec![Proposal { body: Some(body), ..Proposal::default() }],
        ..Batch::default()
    };
    let data = batch.encode_to_vec().into();
    Entry { term: Term(1), index: LogIndex(2), kind: EntryKind::Normal, data }
}

#[test]
fn leader_rejects_unknown_commands_before_logging_them() {
    let mut partition = Partition::new();
    let counter = partition.create(PrimitiveKind::Counter, "c");
    let before = partition.replica.machine().applied();
    let unknown_kind = Create { application: "default".into(), kind: 99, name: "n".into(), options: None };
    for unknown in [
        with_unknown_field(increment()),
        Command { primitive: counter.get(), ..Default::default() }.encode_to_vec().into(),
        command(counter, Operation::Create(unknown_kind)),
        command(counter, Operation::LockAcquire(lock::AcquireRequest { mode: 99, ..Default::default() })),
    ] {
        let propose = Propose { command: unknown, ..Propose::default() };
        assert_eq!(partition.call(request::Body::Propose(propose)), Err(ErrorCode::NotSupported));
    }
    assert_eq!(partition.replica.machine().applied(), before);
}

#[test]
fn commands_of_next_level_are_accepted_after_it_was_raised() {
    let mut partition = partition(Features::simulated(true));
    let counter = partition.create(PrimitiveKind::Counter, "c");
    let before = partition.replica.machine().applied();
    assert_eq!(partition.propose(0, 0, 0, counter, decrement()), Err(ErrorCode::NotSupported));
    assert_eq!(partition.replica.machine().applied(), before);
    partition.propose(0, 0, 0, counter, increment()).unwrap();

    partition.input(Input::Admin(1, Admin::RaiseFeatureLevel(FeatureLevel(NEXT_LEVEL.get() + 1))));
    assert_eq!(partition.admin_replies[&1], Err(ErrorCode::NotSupported));
    partition.input(Input::Admin(2, Admin::RaiseFeatureLevel(NEXT_LEVEL)));
    assert!(partition.admin_replies[&2].is_ok());
    partition.propose(0, 0, 0, counter, decrement()).unwrap();
    partition.input(Input::Admin(3, Admin::RaiseFeatureLevel(FeatureLevel::OLDEST_SERVED)));
    assert_eq!(partition.replica.status().feature_level, NEXT_LEVEL, "the level never becomes lower");
    assert_eq!(partition.count(counter), Ok(0));
}

#[test]
fn replica_stops_at_entry_that_it_does_not_know() {
    let raise = RaiseFeatureLevel { level: NEXT_LEVEL.get() };
    for body in [
        Body::Command(command(PrimitiveId(1), decrement())),
        Body::Command(with_unknown_field(increment())),
        Body::RaiseFeatureLevel(raise),
    ] {
        let mut machine = machine(Features::simulated(false), FeatureLevel::OLDEST_SERVED).unwrap();
        let before = machine.state_hash();
        let error = machine.apply(&entry(body)).unwrap_err();
        assert_eq!(error.code(), ErrorCode::NotSupported, "{error}");
        assert!(error.message().contains("update Synod on this node"), "{error}");
        assert_eq!(machine.state_hash(), before);
    }
    let mut unknown_proposal = entry(Body::Command(command(PrimitiveId(1), increment())));
    unknown_proposal.data = [&unknown_proposal.data[..], &[0xf8, 0xf0, 0x04, 1]].concat().into();
    let mut machine = machine(Features::default(), FeatureLevel::OLDEST_SERVED).unwrap();
    assert_eq!(machine.apply(&unknown_proposal).unwrap_err().code(), ErrorCode::NotSupported);
}

#[test]
fn replica_rejects_state_with_higher_level() {
    assert!(machine(Features::simulated(true), NEXT_LEVEL).is_ok());
    let error = machine(Features::simulated(false), NEXT_LEVEL).map(|_| ()).unwrap_err();
    assert_eq!(error.code(), ErrorCode::NotSupported);
    assert_eq!(
        error.message(),
        "this version of Synod does not support feature level 6 of the partition, only up to 5: update Synod on this node"
    );
}

/// An old leader would reject them when it applies the entry, and a newer follower would execute them.
#[test]
fn bug_unknown_enum_values_in_options_are_not_logged() {
    let mut partition = Partition::new();
    let create = |kind: PrimitiveKind, options| {
        let options = Some(primitive::Options { of_type: Some(options) });
        Operation::Create(Create { application: "a".into(), kind: kind.number(), name: "n".into(), options })
    };
    let consumer = |options| {
        Operation::StreamCreateConsumer(CreateConsumerRequest {
            options: Some(options),
            ..Default::default()
        })
    };
    let eviction = Some(Eviction { policy: 99, ..Default::default() });
    let before = partition.replica.machine().applied();
    for unknown in [
        create(PrimitiveKind::Map, OfType::Map(map::Options { eviction })),
        create(PrimitiveKind::Hash, OfType::Hash(synod_proto::hash::v1::Options { eviction })),
        create(
            PrimitiveKind::Stream,
            OfType::Stream(stream::Options { retention: 99, ..Default::default() }),
        ),
        consumer(ConsumerOptions { acknowledgment: 99, ..Default::default() }),
        consumer(ConsumerOptions { start: Some(consumer_options::Start::StartAt(99)), ..Default::default() }),
    ] {
        assert_eq!(partition.propose(0, 0, 0, PrimitiveId(1), unknown), Err(ErrorCode::NotSupported));
    }
    assert_eq!(partition.replica.machine().applied(), before);
}
