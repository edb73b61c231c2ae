//! What the first feature level serves, the latest one serves, too. The first has no budget, and level 2 rejects large commands.

use bytes::Bytes;
use synod_effort::by_effort;
use synod_proto::etcd::etcdserverpb as etcd;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::{Create, Options};
use synod_proto::samples::{Large, SeededRandom};
use synod_proto::{keyspace, stream};
use synod_types::{FeatureLevel, PrimitiveId, PrimitiveKind, SessionId};

use crate::Meter;
use crate::engine::meter::over_budget;
use crate::testing::{Machine, described};

/// Applies a command to a copy of the state.
fn apply_at(
    level: FeatureLevel,
    machine: &Machine,
    primitive: PrimitiveId,
    command: &Operation,
) -> Result<(), String> {
    let mut copy = machine.copy();
    copy.level = level;
    copy.apply::<()>(primitive, command.clone()).map_err(|_| copy.last_error().to_owned())
}

/// `SYNOD_SEARCH_SEEDS` searches longer.
#[test]
#[expect(clippy::disallowed_methods, reason = "the length of the search")]
fn no_large_command_of_any_type_that_the_first_level_accepts_is_too_much_work() {
    let seeds: u64 = std::env::var("SYNOD_SEARCH_SEEDS").map_or(1, |seeds| seeds.parse().unwrap());
    for (kind, seed) in
        PrimitiveKind::ALL.into_iter().flat_map(|kind| (0..seeds).map(move |seed| (kind, seed)))
    {
        let (mut machine, mut random) = (Machine::new(), SeededRandom::new(seed));
        machine.session = SessionId(1);
        let primitive = machine.create_on_first_use(kind, "p");
        if let Some(options) = Large::new(kind, seed, 0).options() {
            let options = Some(Options { of_type: Some(options) });
            let _ = machine
                .apply::<()>(primitive, Operation::Create(Create { options, ..described(kind, "p").1 }));
        }
        for _ in 0..by_effort(4, 40) {
            let (seed, start) = (random.below(u64::MAX), machine.meter.total());
            // Each accepted command is repeated with other keys, so that the state grows.
            for command in (0..200).map(|round| Large::new(kind, seed, round).command().unwrap()) {
                let is_accepted = machine.apply::<()>(primitive, command.clone()).is_ok();
                if !is_accepted && machine.last_error() == over_budget().message() {
                    let first = apply_at(FeatureLevel::FIRST, &machine, primitive, &command);
                    assert!(first.is_err(), "{kind}, {seed}: {:.200}", format!("{command:?}"));
                }
                if !is_accepted || machine.meter.since(start) > Meter::BUDGET / 2 {
                    break;
                }
            }
            machine.take_changes();
        }
    }
}

/// Checks commands on a state that each level has built in the same way.
fn assert_only_level_2_rejects(build: impl Fn(&mut Machine) -> (PrimitiveId, Vec<Operation>)) {
    for (written, applied) in [(1, 1), (2, 2), (2, 3), (3, 3)] {
        let mut machine = Machine::new();
        machine.level = FeatureLevel(written);
        let (primitive, commands) = build(&mut machine);
        let expected = if applied == 2 { Err(over_budget().message().to_owned()) } else { Ok(()) };
        for command in commands {
            let result = apply_at(FeatureLevel(applied), &machine, primitive, &command);
            assert_eq!(result, expected, "written at {written}, applied at {applied}: {command:?}");
        }
    }
}

#[test]
fn bug_stream_commands_pass_large_messages() {
    use stream::v1::consumer_options::Start;
    use stream::v1::{
        AcknowledgeRequest, Acknowledgment, ConsumerOptions, CreateConsumerRequest, FetchRequest,
        FetchResponse, NewMessage, PublishRequest, PurgeRequest, Retention,
    };
    let create = |name: &str, options| {
        let request =
            CreateConsumerRequest { name: name.into(), options: Some(options), ..Default::default() };
        Operation::StreamCreateConsumer(request)
    };
    let publish = |subject: &str, payload| {
        let messages = vec![NewMessage { subject: subject.into(), payload, ..Default::default() }];
        Operation::StreamPublish(PublishRequest { messages, ..Default::default() })
    };
    assert_only_level_2_rejects(|machine| {
        let options = stream::v1::Options { retention: Retention::Interest.into(), ..Default::default() };
        let (id, payload) =
            (machine.configure("s", OfType::Stream(options)), Bytes::from(vec![0; 1_000_000]));
        let cumulative = ConsumerOptions { acknowledgment: Acknowledgment::All.into(), ..Default::default() };
        for command in
            [create("batch", cumulative), create("idle", Default::default()), publish("config", "1".into())]
        {
            machine.apply::<()>(id, command).unwrap();
        }
        let mut receipts = Vec::new();
        for number in 0..120 {
            machine.apply::<()>(id, publish("images", payload.clone())).unwrap();
            let (request_id, consumer) = (number.to_string(), "batch".to_owned());
            let fetch = FetchRequest { request_id, consumer, count: 2, ..Default::default() };
            let mut fetched: FetchResponse = machine.apply(id, Operation::StreamFetch(fetch)).unwrap();
            receipts = vec![fetched.deliveries.pop().unwrap().receipt];
            machine.take_changes();
        }
        let start = Some(Start::StartAt(stream::v1::Start::Last.into()));
        let commands = vec![
            Operation::StreamAcknowledge(AcknowledgeRequest {
                consumer: "batch".into(),
                receipts,
                ..Default::default()
            }),
            create(
                "latest",
                ConsumerOptions {
                    filters: vec!["config.*".into(), "config".into()],
                    start,
                    ..Default::default()
                },
            ),
            Operation::StreamPurge(PurgeRequest { filter: "*".into(), keep: 110, ..Default::default() }),
        ];
        (id, commands)
    });
}

#[test]
fn bug_deletion_of_large_values_succeeds() {
    let transact = |request| {
        let success = vec![etcd::RequestOp { request: Some(request) }];
        let transaction = Some(etcd::TxnRequest { success, ..Default::default() });
        Operation::KeyspaceTransact(keyspace::v1::TransactRequest { transaction, ..Default::default() })
    };
    assert_only_level_2_rejects(|machine| {
        let id = machine.create(PrimitiveKind::Keyspace, "k");
        for key in 0..120 {
            let put = etcd::PutRequest {
                key: vec![b'k', key].into(),
                value: vec![0; 1 << 20].into(),
                ..Default::default()
            };
            machine.apply::<()>(id, transact(etcd::request_op::Request::RequestPut(put))).unwrap();
        }
        let delete = etcd::DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false };
        (id, vec![transact(etcd::request_op::Request::RequestDeleteRange(delete))])
    });
}
