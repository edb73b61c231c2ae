//! A restore of one partition into twelve, compared with a restore into one.

use synod_effort::by_effort;
use synod_primitives::{Environment, descriptions};
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::{Eviction, LenResponse, Options, StatsResponse};
use synod_proto::samples::typical;
use synod_proto::{hash, map, multimap, set};
use synod_replica::machine::Applied;
use synod_storage::state::{KeyRange, Table};
use synod_types::Index;

use super::*;

const PARTITIONS: u32 = 12;

/// More than a command removes at once.
const KEYS: u64 = 150;

fn names(kind: PrimitiveKind) -> impl Iterator<Item = String> {
    (0..by_effort(1, 3)).map(move |number| format!("{kind}-{number}"))
}

fn owner(key: &str) -> usize {
    SlotTable::new(PARTITIONS).unwrap().partition_of(key.as_bytes()).get() as usize
}

/// A write to a key, with a TTL for some, and the read of that key.
fn keyed(kind: PrimitiveKind, number: u64) -> (String, Write, Read) {
    let (key, ttl_ms) = (format!("key-{number}"), number.is_multiple_of(3).then_some(3_600_000));
    let of = || key.clone();
    let (write, read) = match kind {
        PrimitiveKind::Map => (
            Write::MapPut(map::v1::PutRequest {
                key: of(),
                value: of().into(),
                ttl_ms,
                ..Default::default()
            }),
            Read::MapGet(map::v1::GetRequest { key: of(), ..Default::default() }),
        ),
        PrimitiveKind::Set => (
            Write::SetAdd(set::v1::AddRequest { element: of(), ttl_ms, ..Default::default() }),
            Read::SetContains(set::v1::ContainsRequest { element: of(), ..Default::default() }),
        ),
        PrimitiveKind::MultiMap => (
            Write::MultimapAdd(multimap::v1::AddRequest {
                key: of(),
                values: vec![of()],
                ..Default::default()
            }),
            Read::MultimapContains(multimap::v1::ContainsRequest {
                key: of(),
                value: of(),
                ..Default::default()
            }),
        ),
        _ => {
            let field =
                |name| hash::v1::Field { name: format!("{name}"), value: vec![7; 99].into(), version: 0 };
            let fields = (0..=number % 50).map(field).collect();
            (
                Write::HashSet(hash::v1::SetRequest { key: of(), fields, ttl_ms, ..Default::default() }),
                Read::HashGet(hash::v1::GetRequest {
                    key: of(),
                    names: vec!["0".into()],
                    ..Default::default()
                }),
            )
        }
    };
    (key, write, read)
}

fn answer(machine: &Machine, kind: PrimitiveKind, name: &str, read: Read) -> Result<Bytes> {
    let query = Query { primitive: id(kind, name).get(), operation: Some(read), ..Query::default() };
    // The answer about a free lock has the index of the partition as its last fencing token.
    let environment = Environment { index: Index(1), ..machine.query_environment() };
    synod_primitives::query(machine.store(), environment, &query).unwrap()
}

/// Restores the backup of a leader into one partition, and into twelve.
fn both(world: &World, leader: &mut Node) -> (Machine, Vec<Machine>) {
    world.pass(1);
    leader.upload();
    let (repository, plan) = (world.repository(), world.repository().plan(None, None).unwrap());
    let into = |partitions| restore_into(&repository, &plan, partitions, world.pass(0)).unwrap();
    (into(1).remove(0), into(PARTITIONS))
}

fn records(machine: &Machine, table: Table) -> usize {
    machine.store().keys(table, KeyRange::all()).count()
}

#[test]
fn twelve_partitions_equal_their_source_for_all_types() {
    let world = World::new();
    let mut leader = world.leader();
    let (keyed_kinds, others): (Vec<_>, Vec<_>) =
        PrimitiveKind::ALL.into_iter().partition(|it| it.is_keyed());
    assert_eq!(keyed_kinds.len() + others.len(), 20);
    for (kind, name) in others.iter().flat_map(|kind| names(*kind).map(move |name| (*kind, name))) {
        let session_id = leader.propose(open_session()).index.get();
        for (sequence, write) in (1..).zip(typical::writes_before_reads(kind, KEYS)) {
            leader.propose(Proposal { session_id, sequence, ..command(&name, write) }).result.unwrap();
        }
    }
    for (kind, number) in keyed_kinds.iter().flat_map(|kind| (0..KEYS).map(move |number| (*kind, number))) {
        leader.propose(command(kind.as_str(), keyed(kind, number).1)).result.unwrap();
    }
    let (source, group) = both(&world, &mut leader);

    for (kind, name) in others.iter().flat_map(|kind| names(*kind).map(move |name| (*kind, name))) {
        for number in (0..KEYS).step_by(by_effort(15, 1)) {
            let [expected, found] = [&source, &group[owner(&name)]]
                .map(|machine| answer(machine, kind, &name, typical::read(kind, number)).unwrap());
            assert_eq!(found, expected, "{name}");
        }
        let has = |machine: &&Machine| descriptions(machine.store()).any(|it| it.unwrap().name == name);
        assert_eq!(group.iter().filter(has).count(), usize::from(has(&&source)), "{name}");
    }
    for kind in keyed_kinds {
        for (key, _, read) in (0..KEYS).map(|number| keyed(kind, number)) {
            let [expected, found] = [&source, &group[owner(&key)]]
                .map(|it| answer(it, kind, kind.as_str(), read.clone()).unwrap());
            assert!(!found.is_empty() && found == expected, "{kind} {key}");
        }
        let len = match kind {
            PrimitiveKind::Map => Read::MapLen(Default::default()),
            PrimitiveKind::Set => Read::SetLen(Default::default()),
            PrimitiveKind::Hash => Read::HashLen(Default::default()),
            _ => Read::MultimapLen(Default::default()),
        };
        for (partition, machine) in group.iter().enumerate() {
            let own = (0..KEYS).filter(|number| owner(&keyed(kind, *number).0) == partition).count();
            let found: LenResponse = query(machine, id(kind, kind.as_str()), len.clone()).unwrap();
            assert_eq!(found.keys, own as u64, "{kind}");
        }
    }
    // Each record has one heir, except for the headers of the four types with keys, and the alarm of the hash.
    for table in [Table::Data, Table::Chunks, Table::Archive, Table::Payloads] {
        let mut heirs = std::collections::BTreeMap::<_, usize>::new();
        for key in group.iter().flat_map(|machine| machine.store().keys(table, KeyRange::all())) {
            *heirs.entry(key.to_vec()).or_default() += 1;
        }
        assert_eq!(heirs.len(), records(&source, table), "{table:?}");
        heirs.retain(|_, count| *count > 1);
        assert_eq!(heirs.len(), if table == Table::Data { 5 } else { 0 }, "{heirs:?}");
    }
}

#[test]
fn clear_in_progress_ends_and_caches_count_their_share() {
    let (world, kind) = (World::new(), PrimitiveKind::Map);
    let mut leader = world.leader();
    let eviction = Some(Eviction { max_entries: 1_200, ..Eviction::default() });
    let options = Some(Options { of_type: Some(OfType::Map(map::v1::Options { eviction })) });
    let create = Create { application: "default".into(), kind: kind.number(), name: "m".into(), options };
    let create = Command {
        primitive: id(kind, "m").get(),
        operation: Some(Write::Create(create)),
        ..Command::default()
    };
    let body = Some(Body::Command(create.encode_to_vec().into()));
    leader.propose(Proposal { body, ..Proposal::default() }).result.unwrap();
    for number in 0..1_000 {
        leader.propose(command("m", keyed(kind, number).1)).result.unwrap();
    }
    leader.propose(command("m", Write::MapClear(Default::default()))).result.unwrap();
    leader.propose(command("m", keyed(kind, 998).1)).result.unwrap();
    let (source, group) = both(&world, &mut leader);
    assert!(records(&source, Table::Data) > 500, "the clear has ended");

    for (partition, machine) in group.iter().enumerate() {
        let own = u64::from(partition == owner("key-998"));
        let stats: StatsResponse = query(machine, id(kind, "m"), Read::MapStats(Default::default())).unwrap();
        assert_eq!(stats.entries, own);
        assert_eq!((records(machine, Table::Data) as u64, records(machine, Table::Timers)), (2 * own, 0));
    }
}

#[test]
fn deletion_in_progress_ends_before_a_keyspace_is_dropped() {
    use synod_proto::etcd::etcdserverpb as etcd;
    use synod_proto::etcd::etcdserverpb::request_op::Request;
    let transact = |requests: Vec<Request>| {
        let success = requests.into_iter().map(|it| etcd::RequestOp { request: Some(it) }).collect();
        let transaction = Some(etcd::TxnRequest { success, ..Default::default() });
        command(
            "etcd",
            Write::KeyspaceTransact(synod_proto::keyspace::v1::TransactRequest {
                transaction,
                ..Default::default()
            }),
        )
    };
    let put = |key: u32| {
        Request::RequestPut(etcd::PutRequest { key: format!("k{key}").into(), ..Default::default() })
    };
    let (world, mut machine) = (World::new(), initial_state(0, 1));
    for first in (0..20_000).step_by(125) {
        execute(&mut machine, transact((first..first + 125).map(put).collect())).result.unwrap();
    }
    let all = etcd::DeleteRangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
    let batch =
        Batch { proposals: vec![transact(vec![Request::RequestDeleteRange(all)])], ..Batch::default() };
    let (Applied { log_index, term, .. }, data) = (machine.applied(), batch.encode_to_vec().into());
    machine.apply(&Entry { term, index: log_index.next(), kind: EntryKind::Normal, data }).unwrap();
    assert_eq!(machine.next_deadline().map(LogTime::get), Some(START_MS), "the deletion has ended");
    world.node_with(machine, 32 << 20, 0).upload();

    let plan = world.repository().plan(None, None).unwrap();
    let group = restore_into(&world.repository(), &plan, 2, world.pass(1)).unwrap();
    let kept: Vec<_> = group.iter().map(|machine| descriptions(machine.store()).count()).collect();
    assert_eq!(kept[1 - owner("etcd") % 2], 0);
    assert_eq!(kept[owner("etcd") % 2], 1);
}
