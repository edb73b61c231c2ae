//! What holds for every type, after random commands.

use bytes::Bytes;
use synod_effort::by_effort;
use synod_proto::etcd::etcdserverpb::RangeRequest;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{DescribeResponse, MessageState, Options, TtlRequest, TtlResponse};
use synod_proto::samples::{Samples, SeededRandom, make_plausible, typical};
use synod_proto::{hash, indexed_map, keyspace, list, map, multimap, objects, queue, stream, value};
use synod_storage::state::{KeyRange, StateRead as _, Table};
use synod_types::FeatureLevel;

use super::*;
use crate::can_undo;

/// The keys of random commands.
const KEYS: [&str; 5] = ["a", "ab", "b", "c", "0"];

/// The fields whose numbers come from the partition that wrote them.
const RENEWED: [&str; 4] = [" version: ", " revision: ", " content: ", " dead_letter_id: "];

/// Times before and after this shift have encodings of the same length, so trees have the same nodes.
const SHIFT_MS: i64 = 500_000;

fn cases() -> impl Iterator<Item = (PrimitiveKind, u64)> {
    let kinds = PrimitiveKind::ALL.into_iter().filter(|kind| can_undo(*kind));
    kinds.flat_map(|kind| (0..by_effort(8, 200)).map(move |seed| (kind, seed)))
}

/// Executes random commands on the primitive "p", and lets time pass.
fn use_randomly(machine: &mut Machine, kind: PrimitiveKind, random: &mut SeededRandom, count: u64) {
    let samples = Samples::default();
    let primitive = machine.create_on_first_use(kind, "p");
    for _ in 0..count {
        let operation = match random.below(20) {
            0 => {
                let mut options = samples.options(kind, &mut |bound| random.below(bound));
                // No leader evicts here what is too large for the cache, and an undo leaves it out.
                if let Some(
                    OfType::Hash(hash::v1::Options { eviction: Some(eviction), .. })
                    | OfType::Map(map::v1::Options { eviction: Some(eviction), .. }),
                ) = &mut options
                {
                    (eviction.max_entries, eviction.max_bytes) = (0, 0);
                }
                // At level 4, a replica rejects these options before the queue could check them.
                if let Some(OfType::Queue(queue)) = &mut options
                    && machine.level == FeatureLevel(4)
                {
                    queue.max_rate = None;
                    queue.rate_period_ms = None;
                    queue.dead_max_age_ms = None;
                }
                let options = options.map(|options| Options { of_type: Some(options) });
                Some(Operation::Create(Create { options, ..described(kind, "p").1 }))
            }
            1..5 => typical::writes_before_reads(kind, 1 + random.below(4)).last(),
            _ => samples
                .command(kind, machine.index.get(), &mut |bound| random.below(bound))
                .map(make_plausible),
        };
        // An undo waits for the end of an import or a transaction.
        let is_finished =
            |it: &Operation| !matches!(it, Operation::KeyspaceImport(_) | Operation::MapPrepare(_));
        if let Some(operation) = operation.filter(is_finished) {
            machine.session = SessionId(1 + random.below(2));
            machine.apply::<()>(primitive, operation).ok();
        }
        machine.advance_ms(random.below(8));
    }
}

fn show<R: prost::Message + Default + std::fmt::Debug>(
    machine: &mut Machine,
    kind: PrimitiveKind,
    query: Query,
) -> String {
    let mut text = format!("{:?}", machine.query::<R>(described(kind, "p").0, query));
    for field in RENEWED {
        let parts = text.split(field).map(|part| part.trim_start_matches(|it: char| it.is_ascii_digit()));
        text = Vec::from_iter(parts).join(field);
    }
    text
}

/// The encoded response, for a query whose numbers all stay.
fn raw(machine: &Machine, kind: PrimitiveKind, query: Query) -> String {
    let primitive = described(kind, "p").0.get();
    let operation = Some(query);
    let query = synod_proto::primitive::v1::Query { primitive, operation, must_exist: false };
    format!("{:?}", crate::query(&machine.store, machine.environment(), &query).unwrap())
}

macro_rules! request {
    ($variant:ident, $type:ty $(, $field:ident: $value:expr)*) => {{
        type Request = $type;
        Query::$variant(Request { $($field: $value,)* ..Default::default() })
    }};
}

/// The chunks of all objects.
fn chunks(machine: &mut Machine) -> String {
    let kind = PrimitiveKind::Objects;
    let primitive = described(PrimitiveKind::Objects, "p").0;
    let listed: objects::v1::ListResponse =
        machine.query(primitive, Query::ObjectsList(Default::default())).unwrap();
    let all = listed.objects.iter().flat_map(|it| (0..it.chunks).map(|number| (it.content, number)));
    all.map(|(content, number)| {
        raw(machine, kind, request!(ObjectsRead, objects::v1::ReadRequest, content: content, number: number))
    })
    .collect()
}

/// What clients can read of one key, or of a primitive without keys.
fn read_key(machine: &mut Machine, kind: PrimitiveKind, key: &str) -> String {
    use PrimitiveKind as Kind;
    let key = key.to_owned();
    let items = vec![Bytes::from(key.clone())];
    match kind {
        Kind::Value => show::<value::v1::GetResponse>(machine, kind, Query::ValueGet(Default::default())),
        Kind::Map => {
            show::<map::v1::GetResponse>(machine, kind, request!(MapGet, map::v1::GetRequest, key: key))
        }
        Kind::Set => {
            raw(machine, kind, request!(SetContains, synod_proto::set::v1::ContainsRequest, element: key))
        }
        Kind::Hash => show::<hash::v1::FieldsResponse>(
            machine,
            kind,
            request!(HashFields, hash::v1::FieldsRequest, key: key),
        ),
        Kind::MultiMap => show::<multimap::v1::GetResponse>(
            machine,
            kind,
            request!(MultimapGet, multimap::v1::GetRequest, key: key),
        ),
        Kind::List => show::<list::v1::GetResponse>(machine, kind, Query::ListGet(Default::default())),
        Kind::IndexedMap => {
            show::<indexed_map::v1::ListResponse>(machine, kind, Query::IndexedMapList(Default::default()))
        }
        Kind::Queue => {
            let states = (0..6).flat_map(|state| {
                let query = request!(QueueList, queue::v1::ListRequest, state: state);
                machine
                    .query::<queue::v1::ListResponse>(described(kind, "p").0, query)
                    .unwrap_or_default()
                    .messages
            });
            let mut all =
                Vec::from_iter(states.map(|it| queue::v1::Message { dead_letter_id: 0, age_ms: None, ..it }));
            // Those that return to the queue later have a new place in it.
            all.sort_by_key(|it| {
                (it.state, it.record.clone().filter(|_| it.due_in_ms.is_some()).map(|it| it.id))
            });
            format!("{all:?}")
        }
        Kind::Keyspace => {
            let range = Some(RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() });
            let query = request!(KeyspaceRange, keyspace::v1::RangeRequest, range: range);
            show::<keyspace::v1::RangeResponse>(machine, kind, query)
        }
        Kind::Stream => {
            let consumers = Query::StreamListConsumers(Default::default());
            let pending = request!(StreamListPending, stream::v1::ListPendingRequest, consumer: key);
            [Query::StreamList(Default::default()), consumers, pending]
                .map(|it| raw(machine, kind, it))
                .concat()
        }
        Kind::Objects => {
            show::<objects::v1::ListResponse>(machine, kind, Query::ObjectsList(Default::default()))
                + &chunks(machine)
        }
        Kind::Bloom => raw(machine, kind, Query::BloomExport(Default::default())),
        Kind::CountMin => raw(
            machine,
            kind,
            request!(CountMinQuery, synod_proto::count_min::v1::QueryRequest, items: items),
        ),
        _ => raw(machine, kind, typical::read(kind, 0)),
    }
}

/// What clients can read of the primitive "p", with its TTLs.
fn read(machine: &mut Machine, kind: PrimitiveKind) -> Vec<String> {
    let mut all = Vec::from_iter(KEYS.map(|key| read_key(machine, kind, key)));
    for key in KEYS.into_iter().chain([""]) {
        all.push(show::<TtlResponse>(machine, kind, request!(Ttl, TtlRequest, keys: vec![key.to_owned()])));
    }
    all
}

fn options(machine: &Machine, kind: PrimitiveKind) -> Option<Options> {
    crate::description_of(&machine.store, described(kind, "p").0).unwrap()?.options
}

/// A machine after random commands, without waiting requests.
fn used(kind: PrimitiveKind, seed: u64) -> (Machine, SeededRandom) {
    used_on(Machine::new(), kind, seed)
}

/// An empty machine with the same wall time as another one, and a log time that is further ahead.
fn ahead_of(other: &Machine) -> Machine {
    let mut machine = Machine::new();
    machine.now = other.now.plus_ms(SHIFT_MS.unsigned_abs());
    machine.wall_offset_ms = Some(-SHIFT_MS);
    machine
}

fn used_on(mut machine: Machine, kind: PrimitiveKind, seed: u64) -> (Machine, SeededRandom) {
    let mut random = SeededRandom::new(seed);
    machine.level =
        [FeatureLevel(5), FeatureLevel::LATEST, FeatureLevel(5), FeatureLevel(4)][seed as usize % 4];
    use_randomly(&mut machine, kind, &mut random, 60);
    machine.level = FeatureLevel::LATEST;
    for session in [1, 2] {
        machine.end_session(SessionId(session));
    }
    let mut write = typical::writes_before_reads(kind, 1).last().unwrap();
    // A counter that is 0 has no data.
    if let Operation::CounterIncrement(increment) = &mut write {
        increment.delta = 1_000;
    }
    machine.apply::<()>(described(kind, "p").0, write).ok();
    machine.advance_ms(0);
    (machine, random)
}

/// Prints only the start of the first difference.
#[track_caller]
fn assert_reads_alike(one: &mut Machine, other: &mut Machine, kind: PrimitiveKind, seed: u64) {
    for (one, other) in read(one, kind).into_iter().zip(read(other, kind)) {
        let start = one
            .bytes()
            .zip(other.bytes())
            .take_while(|(one, other)| one == other)
            .count()
            .saturating_sub(200);
        assert!(one == other, "{kind} {seed}:\n{:.600}\n{:.600}", &one[start..], &other[start..]);
    }
}

/// Whether the primitive is a stream with a message that a consumer works on.
fn has_running_messages(machine: &mut Machine, kind: PrimitiveKind) -> bool {
    let pending = |consumer: &str| {
        let query =
            request!(StreamListPending, stream::v1::ListPendingRequest, consumer: consumer.to_owned());
        machine
            .query::<stream::v1::ListPendingResponse>(described(kind, "p").0, query)
            .unwrap_or_default()
            .messages
    };
    kind == PrimitiveKind::Stream
        && KEYS.into_iter().flat_map(pending).any(|it| it.state() == MessageState::Running)
}

fn assert_nothing_stays(mut machine: Machine, case: &str) {
    let all: DescribeResponse = machine.query(PrimitiveId(0), Query::Describe(Default::default())).unwrap();
    for session in [SessionId(1), SessionId(2), SESSION] {
        machine.end_session(session);
    }
    for found in all.primitives {
        delete(&mut machine, PrimitiveId(found.primitive));
    }
    machine.advance_ms(24 * 3_600_000);
    for table in Table::ALL.into_iter().filter(|table| *table != Table::Meta) {
        assert_eq!(Vec::from_iter(machine.store.keys(table, KeyRange::all())), [], "{case}: {table:?}");
    }
}

#[test]
fn records_of_every_type_translate_into_those_of_another_clock() {
    for (kind, seed) in cases() {
        let (original, _) = used(kind, seed);
        let (other, _) = used_on(ahead_of(&Machine::new()), kind, seed);
        for (from, to, shift_ms) in [(&original, &other, SHIFT_MS), (&other, &original, -SHIFT_MS)] {
            let translated = Backup::shifted(from, kind, shift_ms).map(|it| it.records).unwrap_or_default();
            let expected = Backup::of(to, kind).map(|it| it.records).unwrap_or_default();
            assert_eq!(translated.len(), expected.len(), "{kind} {seed}");
            for (translated, expected) in translated.into_iter().zip(expected) {
                assert_eq!(translated, expected, "{kind} {seed}");
            }
        }
    }
}

#[test]
fn deleted_primitive_of_every_type_reads_as_before_and_expires_as_before() {
    for (kind, seed) in cases() {
        let (mut original, _) = used(kind, seed);
        let is_other_group = seed % 2 == 0;
        let Some(backup) = Backup::shifted(&original, kind, if is_other_group { SHIFT_MS } else { 0 }) else {
            continue;
        };
        let mut machine = original.copy();
        delete(&mut machine, backup.primitive);
        // A partition that is behind the backup has smaller indexes.
        if is_other_group {
            machine = ahead_of(&original);
        }
        machine.take_changes();
        let response = backup.undo(&mut machine, false).unwrap();
        assert!(response.has_ended && response.problem.is_empty(), "{kind} {seed}: {response:?}");
        assert!(
            backup.length == Some(0)
                || response.restored == 0
                || machine.take_changes().iter().any(|it| it.primitive == backup.primitive),
            "{kind} {seed}: no event"
        );
        assert_eq!(options(&machine, kind), options(&original, kind), "{kind} {seed}");
        assert_reads_alike(&mut machine, &mut original, kind, seed);
        // The order of a queue then depends on when its messages have returned. An undo excuses the timeouts of running messages.
        if kind != PrimitiveKind::Queue && !has_running_messages(&mut original, kind) {
            for each in [&mut machine, &mut original] {
                each.advance_ms(150);
            }
            assert_reads_alike(&mut machine, &mut original, kind, seed);
        }
        assert_nothing_stays(machine, &format!("{kind} {seed}"));
    }
}

#[test]
fn replaced_primitive_of_every_type_reads_as_in_the_backup() {
    // A keyspace has new revisions, and a stream skips sequence numbers. They have tests of their own.
    for (kind, seed) in
        cases().filter(|(kind, _)| ![PrimitiveKind::Keyspace, PrimitiveKind::Stream].contains(kind))
    {
        let (mut original, mut random) = used(kind, seed);
        let Some(backup) = Backup::of(&original, kind) else { continue };
        let mut machine = original.copy();
        use_randomly(&mut machine, kind, &mut random, if kind == PrimitiveKind::Queue { 0 } else { 40 });
        original.advance_ms(machine.now.get() - original.now.get());
        backup.undo(&mut machine, true).unwrap();
        assert_eq!(options(&machine, kind), options(&original, kind), "{kind} {seed}");
        assert_reads_alike(&mut machine, &mut original, kind, seed);
    }
}

#[test]
fn repeated_undo_and_one_that_is_not_committed_change_nothing() {
    for (kind, seed) in cases() {
        let (mut machine, _) = used(kind, seed);
        let Some(backup) = Backup::of(&machine, kind) else { continue };
        let hash = machine.hash();
        let before = read(&mut machine, kind);
        machine.take_changes();
        backup.stage(&mut machine, true).unwrap();
        assert_eq!(read(&mut machine, kind), before, "{kind} {seed}");
        machine.end_session(SESSION);
        machine.advance_ms(0);
        assert_eq!(machine.hash(), hash, "{kind} {seed}");
        let restored = backup.undo(&mut machine, false).unwrap().restored;
        assert!(restored == 0 || backup.length == Some(0), "{kind} {seed}");
        assert_eq!(read(&mut machine, kind), before, "{kind} {seed}");
        assert_eq!(machine.take_changes(), [], "{kind} {seed}");
    }
}

#[test]
fn commands_snapshots_and_ended_sessions_during_an_undo_leave_a_usable_primitive_and_no_garbage() {
    for (kind, seed) in cases() {
        let (mut machine, mut random) = used(kind, seed);
        let Some(backup) = Backup::of(&machine, kind) else { continue };
        for _ in 0..3 {
            use_randomly(&mut machine, kind, &mut random, 10);
            let id = backup.stage(&mut machine, random.one_in(2)).unwrap().id;
            use_randomly(&mut machine, kind, &mut random, 3);
            backup.step(&mut machine, id, Step::Commit(Commit::default())).ok();
            for _ in 0..random.below(20) {
                machine.fire_timer(machine.now);
                let index = machine.index.get();
                match random.below(20) {
                    0 => machine.end_session(SESSION),
                    1 => machine = machine.restored(),
                    2 => delete(&mut machine, backup.primitive),
                    _ => Samples::default()
                        .command(kind, index, &mut |bound| random.below(bound))
                        .into_iter()
                        .for_each(|it| {
                            if !matches!(it, Operation::KeyspaceImport(_)) {
                                machine.apply::<()>(backup.primitive, make_plausible(it)).ok();
                            }
                        }),
                }
            }
            machine.advance_ms(0);
            let problem = backup.finish(&mut machine, id).unwrap_or_default().problem;
            assert!(problem.is_empty() || problem.contains("deleted"), "{kind} {seed}: {problem}");
            read(&mut machine, kind);
        }
        assert_nothing_stays(machine, &format!("{kind} {seed}"));
    }
}
