//! An undo harms nothing that is there, and counts what it leaves out.

use synod_proto::primitive::v1::event::Event;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::undo::Survey;
use synod_proto::primitive::v1::{CollectionOptions, Eviction, ExpireRequest};
use synod_proto::samples::typical;
use synod_proto::{hash, list, map, multimap, queue, stream};
use synod_types::{ErrorCode, FeatureLevel};

use super::*;

const CACHES: [PrimitiveKind; 2] = [PrimitiveKind::Map, PrimitiveKind::Hash];

fn cache(kind: PrimitiveKind, max_entries: u64, max_bytes: u64) -> OfType {
    let eviction = Some(Eviction { max_entries, max_bytes, ..Default::default() });
    if kind == PrimitiveKind::Map {
        OfType::Map(map::v1::Options { eviction })
    } else {
        OfType::Hash(hash::v1::Options { eviction })
    }
}

/// Writes entries of 10 bytes to a map or a hash, whose keys begin with a letter.
fn write_keys(machine: &mut Machine, kind: PrimitiveKind, letter: char, count: u64) {
    let primitive = machine.create_on_first_use(kind, "p");
    for key in (0..count).map(|number| format!("{letter}{number:04}")) {
        let write = if kind == PrimitiveKind::Map {
            Operation::MapPut(map::v1::PutRequest { key, value: "value".into(), ..Default::default() })
        } else {
            let fields = vec![hash::v1::Field { name: "f".into(), value: "text".into(), version: 0 }];
            Operation::HashSet(hash::v1::SetRequest { key, fields, ..Default::default() })
        };
        machine.apply::<()>(primitive, write).unwrap();
    }
}

fn write_typical(machine: &mut Machine, kind: PrimitiveKind, numbers: std::ops::Range<u64>) -> PrimitiveId {
    let primitive = machine.create_on_first_use(kind, "p");
    for write in typical::writes_before_reads(kind, numbers.end).skip(numbers.start as usize) {
        machine.apply::<()>(primitive, write).unwrap();
    }
    primitive
}

/// The number of entries in a cache, which must not make the leader evict any.
#[track_caller]
fn entries_within_limits(machine: &Machine, backup: &Backup) -> u64 {
    let excess = crate::cache_excess(&machine.store, backup.primitive).unwrap().unwrap();
    assert_eq!((excess.entries, excess.bytes), (0, 0));
    excess.total
}

fn options(machine: &Machine, backup: &Backup) -> Option<OfType> {
    crate::description_of(&machine.store, backup.primitive).unwrap()?.options?.of_type
}

#[test]
fn cache_takes_only_the_entries_for_which_it_has_room() {
    for kind in CACHES {
        for limits in [cache(kind, 5, 0), cache(kind, 0, 50)] {
            let mut machine = Machine::new();
            machine.configure("p", limits.clone());
            write_keys(&mut machine, kind, 'a', 5);
            let backup = Backup::of(&machine, kind).unwrap();
            let mut machine = Machine::new();
            machine.configure("p", limits);
            write_keys(&mut machine, kind, 'b', 3);
            let response = backup.undo(&mut machine, false).unwrap();
            assert_eq!((response.restored, response.no_room, response.removed), (2, 3, 0), "{kind}");
            assert_eq!(entries_within_limits(&machine, &backup), 5, "{kind}");
        }
    }
}

#[test]
fn replaced_cache_gets_all_entries_without_exceeding_its_limit_in_between() {
    for kind in CACHES {
        let mut machine = Machine::new();
        machine.configure("p", cache(kind, 5, 0));
        let mut earlier = machine.copy();
        write_keys(&mut earlier, kind, 'a', 5);
        write_keys(&mut machine, kind, 'b', 5);
        let backup = Backup::of(&earlier, kind).unwrap();
        let id = backup.commit(&mut machine, true);
        while machine.fire_timer(machine.now) {
            entries_within_limits(&machine, &backup);
        }
        let response = backup.finish(&mut machine, id).unwrap();
        assert_eq!((response.restored, response.no_room, response.removed), (5, 0, 5), "{kind}");
    }
}

#[test]
fn limits_of_the_backup_apply_only_if_the_current_entries_fit() {
    for kind in CACHES {
        let mut earlier = Machine::new();
        earlier.configure("p", cache(kind, 450, 0));
        write_keys(&mut earlier, kind, 'a', 20);
        let backup = Backup::of(&earlier, kind).unwrap();

        // A cache counts so many entries in several steps.
        let mut machine = Machine::new();
        write_keys(&mut machine, kind, 'b', 440);
        let mut fuller = machine.copy();
        let response = backup.undo(&mut machine, false).unwrap();
        assert_eq!((response.restored, response.no_room, response.keeps_options), (10, 10, false), "{kind}");
        assert_eq!(entries_within_limits(&machine, &backup), 450, "{kind}");

        // The entries arrive after the undo has begun.
        let begun = backup.stage(&mut fuller, false).unwrap();
        write_keys(&mut fuller, kind, 'c', 11);
        backup.step(&mut fuller, begun.id, Step::Commit(Commit::default())).unwrap();
        fuller.advance_ms(0);
        let response = backup.finish(&mut fuller, begun.id).unwrap();
        assert_eq!(
            (begun.keeps_options, response.keeps_options, response.restored),
            (false, true, 20),
            "{kind}"
        );
        assert_eq!(options(&fuller, &backup), None, "{kind}");
    }
}

#[test]
fn options_stay_out_if_another_partition_has_rejected_them() {
    let mut earlier = Machine::new();
    earlier.configure("p", cache(PrimitiveKind::Map, 5, 0));
    let backup = Backup::of(&earlier, PrimitiveKind::Map).unwrap();
    let mut machine = Machine::new();
    let id = backup.stage(&mut machine, false).unwrap().id;
    backup.step(&mut machine, id, Step::Commit(Commit { keeps_options: true })).unwrap();
    assert_eq!(options(&machine, &backup), None);
}

#[test]
fn maximum_age_of_the_backup_discards_no_current_dead_letter() {
    let mut earlier = Machine::new();
    earlier.configure(
        "p",
        OfType::Queue(queue::v1::Options { dead_max_age_ms: Some(10), ..Default::default() }),
    );
    let backup = Backup::of(&earlier, PrimitiveKind::Queue).unwrap();
    let mut machine = Machine::new();
    let queue = machine.create_on_first_use(PrimitiveKind::Queue, "p");
    let push = queue::v1::PushRequest { values: vec!["job".into()], dead: true, ..Default::default() };
    machine.apply::<()>(queue, Operation::QueuePush(push)).unwrap();
    assert!(backup.undo(&mut machine, false).unwrap().keeps_options);
    machine.advance_ms(100);
    assert_eq!(Backup::of(&machine, PrimitiveKind::Queue).unwrap().length, Some(1));
}

#[test]
fn maximum_length_of_the_primitive_holds() {
    let shared = CollectionOptions { max_len: 3, default_ttl_ms: 0 };
    // The current values, and how many keys then return or have no room. The last two types have one for all values.
    for (options, current, expected) in [
        (OfType::Queue(queue::v1::Options { max_len: 3, ..Default::default() }), 1, (2, 2)),
        (OfType::IndexedMap(shared), 1, (2, 2)),
        (OfType::Objects(shared), 1, (2, 2)),
        (OfType::Multimap(shared), 0, (0, 1)),
        (OfType::List(shared), 0, (0, 1)),
    ] {
        let kind = options.kind().unwrap();
        let mut earlier = Machine::new();
        write_typical(&mut earlier, kind, 0..4);
        let backup = Backup::of(&earlier, kind).unwrap();
        let mut machine = Machine::new();
        machine.index = earlier.index;
        machine.configure("p", options);
        write_typical(&mut machine, kind, 4..4 + current);
        let response = backup.undo(&mut machine, false).unwrap();
        assert_eq!((response.restored, response.no_room), expected, "{kind}");
    }
}

#[test]
fn stream_with_lower_limits_takes_nothing_instead_of_discarding_messages() {
    let kind = PrimitiveKind::Stream;
    let mut earlier = Machine::new();
    write_typical(&mut earlier, kind, 0..4);
    let backup = Backup::of(&earlier, kind).unwrap();
    let none = stream::v1::Options::default;
    for (limits, expected) in [
        (stream::v1::Options { max_messages: 3, ..none() }, (0, 4)),
        (stream::v1::Options { max_bytes: 1_000, ..none() }, (0, 4)),
        (stream::v1::Options { max_messages_per_subject: 3, ..none() }, (0, 4)),
        (stream::v1::Options { max_messages: 4, ..none() }, (4, 0)),
    ] {
        let mut machine = Machine::new();
        machine.configure("p", OfType::Stream(limits));
        let no_room = backup.undo(&mut machine, false).unwrap().no_room;
        assert_eq!((Backup::of(&machine, kind).unwrap().length.unwrap(), no_room), expected);
        delete(&mut machine, backup.primitive);
        machine.advance_ms(1_000);
        assert!(machine.is_empty());
    }
}

#[test]
fn replaced_stream_reports_no_deletion_and_keeps_its_newer_consumers() {
    use stream::v1::event::Event as Change;
    let kind = PrimitiveKind::Stream;
    let mut machine = Machine::new();
    machine.session = SessionId(1);
    let id = write_typical(&mut machine, kind, 0..2);
    let backup = Backup::of(&machine, kind).unwrap();
    write_typical(&mut machine, kind, 2..3);
    let fetch = |machine: &mut Machine, consumer: &str| -> Result<Vec<u64>, ErrorCode> {
        let request = stream::v1::FetchRequest {
            consumer: consumer.into(),
            request_id: "r".into(),
            count: 9,
            ..Default::default()
        };
        let response = machine.apply::<stream::v1::FetchResponse>(id, Operation::StreamFetch(request))?;
        Ok(Vec::from_iter(response.deliveries.into_iter().map(|it| it.message.unwrap().sequence)))
    };
    for (name, inactive_ms) in [("lasting", None), ("idle", Some(100))] {
        let options = Some(stream::v1::ConsumerOptions { inactive_ms, ..Default::default() });
        let request = stream::v1::CreateConsumerRequest { name: name.into(), options, ..Default::default() };
        machine.apply::<()>(id, Operation::StreamCreateConsumer(request)).unwrap();
    }
    assert_eq!(fetch(&mut machine, "lasting"), Ok(vec![1, 2, 3]));
    machine.take_events();

    backup.undo(&mut machine, true).unwrap();
    let changes = Vec::from_iter(machine.take_events().into_iter().filter_map(|event| match event {
        Event::Stream(event) => event.event,
        _ => None,
    }));
    assert!(matches!(changes[..], [Change::Purged(_), Change::Appended(_)]), "{changes:?}");
    write_typical(&mut machine, kind, 3..4);
    assert_eq!(fetch(&mut machine, "lasting"), Ok(vec![1, 2, 4]), "it had acknowledged nothing");
    machine.advance_ms(100);
    assert_eq!(fetch(&mut machine, "idle"), Err(ErrorCode::NotFound));
}

#[test]
fn expired_data_is_counted_by_the_client_and_by_the_partition() {
    let expire = ExpireRequest { primitive: None, ttl_ms: Some(10) };
    let push =
        queue::v1::PushRequest { values: vec!["job".into(); 2], ttl_ms: Some(10), ..Default::default() };
    let put = map::v1::PutRequest { key: "k".into(), ttl_ms: Some(10), ..Default::default() };
    let aging = OfType::Stream(stream::v1::Options { max_age_ms: 100, ..Default::default() });
    let options = Some(synod_proto::primitive::v1::Options { of_type: Some(aging) });
    for (kind, last_write, expected) in [
        (PrimitiveKind::Map, Operation::MapPut(put), (3, 1)),
        (PrimitiveKind::Queue, Operation::QueuePush(push), (3, 2)),
        (PrimitiveKind::List, Operation::ListExpire(expire.clone()), (0, 1)),
        (PrimitiveKind::Bloom, Operation::BloomExpire(expire), (0, 1)),
        (
            PrimitiveKind::Stream,
            Operation::Create(Create { options, ..described(PrimitiveKind::Stream, "p").1 }),
            (1, 3),
        ),
    ] {
        let mut machine = Machine::new();
        let primitive = write_typical(&mut machine, kind, 0..3);
        machine.apply::<()>(primitive, last_write).unwrap();
        let state = Settled::new(Box::new(machine.store.clone()), machine.environment(), &[]).unwrap();
        let mut backup = Backup::of(&machine, kind).unwrap();
        delete(&mut machine, primitive);
        machine.advance_ms(100);
        let all = state.primitives().unwrap();
        let count = |state: &Settled<'_>| state.count(&all[0], Portion::ALL).unwrap();
        backup.begin.expired = count(&state) - count(&state.at(machine.now, &all).unwrap());
        assert_eq!(backup.begin.expired, expected.1, "{kind}");
        let response = backup.undo(&mut machine, false).unwrap();
        assert_eq!((response.restored, response.expired), expected, "{kind}");
    }
}

#[test]
fn survey_returns_the_lowest_held_tokens_in_pages_under_the_ids_that_guards_have() {
    let mut machine = Machine::new();
    machine.session = SessionId(1);
    for number in 0..600 {
        machine.create(PrimitiveKind::Lock, &format!("free-{number}"));
    }
    let mut expected = Vec::new();
    for (kind, holders) in
        [(PrimitiveKind::Lock, 1), (PrimitiveKind::Election, 2), (PrimitiveKind::Semaphore, 2)]
    {
        let issuer = machine.create(kind, kind.as_str());
        expected.push((described(PrimitiveKind::Lock, kind.as_str()).0.get(), machine.index.get() + 1));
        (0..holders)
            .for_each(|number| machine.apply::<()>(issuer, typical::commands(kind, number).0).unwrap());
    }
    let mut found = Vec::new();
    let mut tokens_from = Some(0);
    for _ in 0..2 {
        let operation =
            Some(Operation::Undo(Undo { id: 0, step: Some(Step::Survey(Survey { tokens_from })) }));
        let response = machine.apply_encoded(Command { operation, ..Command::default() }).unwrap();
        let page = UndoResponse::decode(response).unwrap();
        found.extend(page.held_tokens.iter().map(|token| (token.lock, token.fence)));
        tokens_from = page.next_tokens;
    }
    assert_eq!((found, tokens_from), (expected, None));
}

#[test]
fn list_returns_whole_although_clients_take_its_room_meanwhile() {
    let kind = PrimitiveKind::List;
    let mut earlier = Machine::new();
    write_typical(&mut earlier, kind, 0..300);
    let backup = Backup::of(&earlier, kind).unwrap();
    let mut machine = Machine::new();
    machine.configure("p", OfType::List(CollectionOptions { max_len: 300, default_ttl_ms: 0 }));
    backup.commit(&mut machine, false);
    assert!(machine.fire_timer(machine.now));
    write_typical(&mut machine, kind, 0..1);
    machine.advance_ms(0);
    assert_eq!(Backup::of(&machine, kind).unwrap().length, Some(301));
}

#[test]
fn replace_fails_instead_of_dropping_a_consumer_that_the_backup_does_not_allow() {
    let with_consumer = |name: &str| {
        let mut machine = Machine::new();
        let id = machine
            .configure("p", OfType::Stream(stream::v1::Options { max_consumers: 1, ..Default::default() }));
        let request = stream::v1::CreateConsumerRequest { name: name.into(), ..Default::default() };
        machine.apply::<()>(id, Operation::StreamCreateConsumer(request)).unwrap();
        machine
    };
    let backup = Backup::of(&with_consumer("old"), PrimitiveKind::Stream).unwrap();
    let error = backup.undo(&mut with_consumer("new"), true).unwrap_err();
    assert!(error.code() == ErrorCode::Conflict && error.message().contains("\"new\""), "{error}");
}

#[test]
fn replace_counts_the_items_of_a_type_that_it_empties() {
    for kind in [PrimitiveKind::List, PrimitiveKind::Queue, PrimitiveKind::Stream] {
        let mut machine = Machine::new();
        write_typical(&mut machine, kind, 0..3);
        let backup = Backup::of(&machine, kind).unwrap();
        write_typical(&mut machine, kind, 3..5);
        for (replace, removed) in [(false, 0), (true, 5)] {
            let checked =
                backup.step(&mut machine, 0, Step::Check(Begin { replace, ..backup.begin })).unwrap();
            let done = backup.undo(&mut machine, replace).unwrap();
            assert_eq!((checked.removed, done.removed), (removed, removed), "{kind}");
        }
    }
}

#[test]
fn undo_of_an_earlier_client_is_only_replayed() {
    let kind = PrimitiveKind::Map;
    let mut machine = Machine::new();
    machine.level = FeatureLevel(5);
    machine.configure("p", cache(kind, 2, 0));
    let mut earlier = machine.copy();
    write_keys(&mut earlier, kind, 'a', 2);
    write_keys(&mut machine, kind, 'b', 2);
    let mut backup = Backup::of(&earlier, kind).unwrap();
    backup.begin.is_adapted = false;
    let mut upgraded = machine.copy();
    let replayed = backup.undo(&mut machine, false).unwrap();
    assert_eq!(replayed, UndoResponse { has_ended: true, restored: 2, ..Default::default() });

    let id = backup.stage(&mut upgraded, false).unwrap().id;
    upgraded.level = FeatureLevel(6);
    for step in [Step::Begin(backup.begin), Step::Commit(Commit::default())] {
        assert_eq!(backup.step(&mut upgraded, id, step).unwrap_err().code(), ErrorCode::NotSupported);
    }
}

#[test]
fn many_small_values_return_in_order_for_less_work_than_a_write_of_each() {
    const COUNT: u64 = 2_000;
    for kind in [PrimitiveKind::List, PrimitiveKind::MultiMap] {
        let mut original = Machine::new();
        let primitive = original.create_on_first_use(kind, "p");
        for first in (0..COUNT).step_by(100) {
            let values = (first..first + 100).map(|number| format!("{number:040}"));
            let write = if kind == PrimitiveKind::List {
                let values = values.map(Into::into).collect();
                Operation::ListInsert(list::v1::InsertRequest { values, ..Default::default() })
            } else {
                let request = multimap::v1::AddRequest {
                    key: "k".into(),
                    values: values.collect(),
                    ..Default::default()
                };
                Operation::MultimapAdd(request)
            };
            original.apply::<()>(primitive, write).unwrap();
        }
        let backup = Backup::of(&original, kind).unwrap();
        let mut machine = Machine::new();
        backup.commit(&mut machine, false);
        let start = machine.meter.total();
        machine.advance_ms(0);
        let work = machine.meter.since(start) / COUNT;
        assert!(work < 3_000, "{kind}: {work} for each value");
        for number in (0..COUNT).step_by(97).chain([COUNT - 1]) {
            let value = format!("{number:040}");
            if kind == PrimitiveKind::List {
                let found: list::v1::GetResponse =
                    machine.query(primitive, typical::read(kind, number)).unwrap();
                assert_eq!(found.values, [value]);
            } else {
                let request = multimap::v1::ContainsRequest { key: "k".into(), value, ..Default::default() };
                let found: multimap::v1::ContainsResponse =
                    machine.query(primitive, Query::MultimapContains(request)).unwrap();
                assert!(found.contains, "{number}");
            }
        }
    }
}
