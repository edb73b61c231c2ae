//! Requests for the names and keys of other partitions, and cursors of other histories.

use synod_proto::log::v1::proposal::Body;
use synod_proto::primitive::v1::{Delete, Describe, DescribeResponse, TransferRequest};
use synod_proto::samples::{Samples, SeededRandom, typical};

use super::*;

/// A partition of a group with several, and a name of each.
struct Placed {
    partition: Partition,
    own: String,
    foreign: String,
}

fn placed(random: &mut SeededRandom) -> Placed {
    let count = random.between(2, 7);
    let slots = SlotTable::new(count as u32).unwrap();
    let here = PartitionId(random.below(count) as u32);
    let mut name = |is_own| loop {
        let name = format!("name-{}", random.below(1 << 30));
        if (slots.partition_of(name.as_bytes()) == here) == is_own {
            break name;
        }
    };
    let (own, foreign) = (name(true), name(false));
    let mut bootstrap = bootstrap_configuration(Limits::default());
    bootstrap.configuration.placement = Placement { partition: here, slots };
    let mut store = MemoryStore::default();
    bootstrap.write(&mut store).unwrap();
    let partition =
        Partition::start(Box::new(store), History::default(), bootstrap.metadata(), Options::default());
    Placed { partition, own, foreign }
}

fn named(kind: PrimitiveKind, name: &str) -> (u64, Create) {
    let create =
        Create { application: "default".into(), kind: kind.number(), name: name.into(), options: None };
    (PrimitiveId::of("default", kind, name).get(), create)
}

fn encoded(primitive: u64, first_use: Option<&Create>, operation: Operation) -> Bytes {
    let (first_use, operation) = (first_use.cloned(), Some(operation));
    Command { primitive, first_use, operation, ..Default::default() }.encode_to_vec().into()
}

/// `Create`, the steps of a transfer, and random commands of a type.
fn commands(kind: PrimitiveKind, create: &Create, random: &mut SeededRandom) -> Vec<Operation> {
    let mut commands = vec![Operation::Create(create.clone()), typical::commands(kind, 0).0];
    match kind {
        PrimitiveKind::List => commands.push(Operation::ListTransfer(TransferRequest::default())),
        PrimitiveKind::Queue => commands.push(Operation::QueueTransfer(TransferRequest::default())),
        _ => {}
    }
    let samples = Samples::default();
    commands.extend((0..30).filter_map(|_| samples.command(kind, 1, &mut |bound| random.below(bound))));
    commands
}

impl Partition {
    fn write_encoded(&mut self, command: Bytes) -> Result<reply::Body, ErrorCode> {
        self.call(request::Body::Propose(Propose { command, ..Propose::default() }))
    }

    /// Writes a command to the log as the leader of a release does.
    fn write_unchecked(&mut self, command: Bytes) {
        self.last_tag += 1;
        self.report(Input::Propose(self.last_tag, Body::Command(command)));
        self.flush();
        self.admin_replies[&self.last_tag].unwrap();
    }

    fn query_of(&mut self, primitive: u64, operation: query::Operation) -> Result<reply::Body, ErrorCode> {
        let query = Query { primitive, must_exist: true, operation: Some(operation) }.encode_to_vec().into();
        self.call(request::Body::Query(synod_proto::session::v1::Query { query, ..Default::default() }))
    }

    fn describe_by_name(&mut self, primitive: u64, create: &Create) -> Result<usize, ErrorCode> {
        let Create { application, name, .. } = create.clone();
        let describe = query::Operation::Describe(Describe { application, name, ..Default::default() });
        let reply::Body::Result(result) = self.query_of(primitive, describe)? else { panic!("no result") };
        Ok(DescribeResponse::decode(result).unwrap().primitives.len())
    }

    fn watch_of(&mut self, primitive: u64, create: Option<&Create>, key: &str) -> Result<(), ErrorCode> {
        let filter = (!key.is_empty()).then(|| watch::Filter::Key(key.to_owned().into()));
        let watch = Watch { primitive, description: create.cloned(), filter, ..Watch::default() };
        self.call(request::Body::Watch(watch)).map(drop)
    }
}

fn for_all_kinds(is_keyed: bool, test: impl Fn(PrimitiveKind, Placed, &mut SeededRandom)) {
    for seed in 0..4 {
        let mut random = SeededRandom::new(seed);
        for kind in PrimitiveKind::ALL.into_iter().filter(|kind| kind.is_keyed() == is_keyed) {
            test(kind, placed(&mut random), &mut random);
        }
    }
}

#[test]
fn foreign_name_is_rejected_before_the_log() {
    for_all_kinds(false, |kind, Placed { mut partition, own, foreign }, random| {
        let (id, create) = named(kind, &foreign);
        let before = partition.replica.commit();
        for command in commands(kind, &create, random) {
            let result = partition.write_encoded(encoded(id, Some(&create), command.clone()));
            assert_eq!(result, Err(ErrorCode::WrongPartition), "{command:?}");
        }
        assert_eq!(partition.replica.commit(), before, "{kind}");
        assert_eq!(partition.describe_by_name(id, &create), Err(ErrorCode::WrongPartition), "{kind}");
        assert_eq!(partition.watch_of(id, Some(&create), ""), Err(ErrorCode::Invalid), "{kind}");

        let (id, create) = named(kind, &own);
        assert_eq!(partition.describe_by_name(id, &create), Ok(0), "{kind}");
        // The key of such a watch is no key of a partition, but for example the ID of a request.
        assert_eq!(partition.watch_of(id, Some(&create), &foreign), Ok(()), "{kind}");
        for command in commands(kind, &create, random) {
            let result = partition.write_encoded(encoded(id, Some(&create), command.clone()));
            assert_ne!(result, Err(ErrorCode::WrongPartition), "{command:?}");
        }
    });
}

#[test]
fn stored_foreign_primitive_can_only_be_read_and_deleted() {
    for_all_kinds(false, |kind, Placed { mut partition, foreign, .. }, random| {
        let (id, create) = named(kind, &foreign);
        partition.write_unchecked(encoded(id, None, Operation::Create(create.clone())));
        // Only a session can own these.
        let is_owned =
            matches!(kind, PrimitiveKind::Lock | PrimitiveKind::Semaphore | PrimitiveKind::Election);
        for write in typical::writes_before_reads(kind, 1).filter(|_| !is_owned) {
            partition.write_unchecked(encoded(id, None, write));
        }
        let before = partition.replica.commit();
        let (_, other) = named(PrimitiveKind::Map, "other");
        for command in commands(kind, &create, random) {
            let first_use = random.pick(&[None, Some(&create), Some(&other)]).flatten();
            let result = partition.write_encoded(encoded(id, first_use, command.clone()));
            assert_eq!(result, Err(ErrorCode::WrongPartition), "{command:?}");
        }
        assert_eq!(partition.replica.commit(), before, "{kind}");
        assert_eq!(partition.watch_of(id, None, ""), Err(ErrorCode::Invalid), "{kind}");
        assert_eq!(partition.describe_by_name(id, &create), Ok(1), "{kind}");
        let read = match kind {
            PrimitiveKind::Lock => query::Operation::LockGet(Default::default()),
            PrimitiveKind::Semaphore => query::Operation::SemaphoreGet(Default::default()),
            _ => typical::read(kind, 0),
        };
        partition.query_of(id, read).unwrap();
        let check = query::Operation::LockCheckFence(Default::default());
        assert_eq!(partition.query_of(id, check), Err(ErrorCode::WrongPartition), "{kind}");
        partition.write_encoded(encoded(id, None, Operation::Delete(Delete {}))).unwrap();
        assert_eq!(partition.describe_by_name(id, &create), Err(ErrorCode::WrongPartition), "{kind}");
    });
}

#[test]
fn keyed_primitive_has_any_name_but_no_watch_of_a_foreign_key() {
    for_all_kinds(true, |kind, Placed { mut partition, own, foreign }, _| {
        let (id, create) = named(kind, &foreign);
        assert_eq!(partition.describe_by_name(id, &create), Ok(0), "{kind}");
        assert_eq!(partition.watch_of(id, Some(&create), &foreign), Err(ErrorCode::Invalid), "{kind}");
        partition.write_encoded(encoded(id, None, Operation::Create(create))).unwrap();
        assert_eq!(partition.watch_of(id, None, &foreign), Err(ErrorCode::Invalid), "{kind}");
        assert_eq!(partition.watch_of(id, None, &own), Ok(()), "{kind}");
        assert_eq!(partition.watch_of(id, None, ""), Ok(()), "{kind}");
    });
}

#[test]
fn leader_rejects_watch_after_a_position_that_its_history_has_not_reached() {
    let mut partition = Partition::new();
    let map = partition.create(PrimitiveKind::Map, "map");
    partition.put(map, "a", "1");
    partition.run(ms(500));
    let last = partition.replica.machine().history().last().get();
    for (after, expected) in [(last, Ok(())), (last + 1, Err(ErrorCode::Compacted))] {
        let tag = partition.watch(map, after, None);
        assert_eq!(partition.reply(tag).unwrap().map(drop), expected);
    }
}
