//! Compares the numbers of lost entries with those after a recovery.

use std::collections::BTreeMap;

use bytes::{Buf as _, Bytes};
use prost::encoding::{WireType, decode_key, decode_varint};
use synod_proto::keyspace::v1::{ChangesRequest, ChangesResponse};
use synod_proto::primitive::v1::Command;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::samples::typical;
use synod_proto::stream::v1::{CreateConsumerRequest, FetchRequest, FetchResponse};
use synod_types::{FeatureLevel, Index, SessionId};

use super::*;
use crate::testing::{Machine, described};

const LENGTH: u64 = 1 << 32;

/// The fields of responses that count data. They go back with it.
const COUNTS: [(PrimitiveKind, &[u32]); 4] = [
    (PrimitiveKind::Counter, &[1]),
    (PrimitiveKind::List, &[1]),
    (PrimitiveKind::List, &[2]),
    (PrimitiveKind::Queue, &[1]),
];

/// The integers of a message, by the numbers of their fields.
type Numbers = BTreeMap<Vec<u32>, u64>;

/// `None` if the bytes are no message.
fn numbers(mut message: Bytes) -> Option<Numbers> {
    let mut found = Numbers::new();
    while message.has_remaining() {
        let (field, wire_type) = decode_key(&mut message).ok()?;
        let value = match wire_type {
            WireType::SixtyFourBit => message.try_get_u64_le().ok()?,
            WireType::Varint | WireType::LengthDelimited => decode_varint(&mut message).ok()?,
            _ => return None,
        };
        if wire_type != WireType::LengthDelimited {
            found.insert(vec![field], value);
            continue;
        }
        let length = usize::try_from(value).ok().filter(|length| *length <= message.len())?;
        let nested = numbers(message.split_to(length)).unwrap_or_default();
        found.extend(nested.into_iter().map(|(path, value)| ([&[field], &path[..]].concat(), value)));
    }
    Some(found)
}

/// Executes a typical write, and returns the integers in its response.
fn write(machine: &mut Machine, kind: PrimitiveKind, number: u64) -> Numbers {
    let (primitive, create) = described(kind, "a");
    let (write, removal) = typical::commands(kind, number);
    let mut apply = |operation| {
        let (primitive, first_use) = (primitive.get(), Some(create.clone()));
        machine.apply_encoded(Command {
            primitive,
            first_use,
            operation: Some(operation),
            ..Command::default()
        })
    };
    let response = apply(write).unwrap();
    removal.map(apply).transpose().unwrap();
    numbers(response).unwrap()
}

fn recovered(survivor: &Machine) -> Machine {
    let mut machine = survivor.restored();
    machine.index = Index(machine.index.get() + LENGTH);
    let environment = machine.environment();
    skip_numbers(&mut machine.store, environment, LENGTH).unwrap();
    machine
}

#[test]
fn no_type_issues_a_number_of_a_lost_entry_again() {
    let mut repeated = Vec::new();
    // Without an earlier write, the lost entries have created the primitive.
    let cases = [(FeatureLevel::FIRST, 1, 0), (FeatureLevel::LATEST, 1, 0), (FeatureLevel::LATEST, 0, 0)];
    for (level, writes, recoveries) in cases.into_iter().chain([(FeatureLevel::LATEST, 0, 1)]) {
        for kind in PrimitiveKind::ALL {
            let mut machine = Machine::new();
            (machine.level, machine.session) = (level, SessionId(1));
            (0..recoveries).for_each(|_| machine = recovered(&machine));
            (0..writes).for_each(|number| drop(write(&mut machine, kind, number)));
            // The first response can return old data, with its version.
            let mut survivor = recovered(&machine);
            let [_, after] = [1, 2].map(|number| write(&mut survivor, kind, number));
            let [first, last] = [1, 2].map(|number| write(&mut machine, kind, number));
            let grows = |path: &Vec<u32>| first.get(path) < last.get(path);
            let paths = last.keys().filter(|path| grows(path) && after.get(*path) <= last.get(*path));
            let paths = paths.filter(|path| !COUNTS.contains(&(kind, path)));
            repeated.extend(paths.map(|path| format!("{kind} {path:?}, level {level}, {writes} writes")));
        }
    }
    assert_eq!(repeated, [""; 0]);
}

#[test]
fn floor_has_no_effect_at_the_first_level() {
    for kind in [PrimitiveKind::IndexedMap, PrimitiveKind::Keyspace, PrimitiveKind::Stream] {
        let mut machine = Machine::new();
        machine.level = FeatureLevel::FIRST;
        let mut with_floor = recovered(&machine);
        machine.index = with_floor.index;
        assert_eq!(write(&mut with_floor, kind, 0), write(&mut machine, kind, 0));
    }
}

#[test]
fn watches_of_a_keyspace_cannot_continue_across_the_gap_but_after_it() {
    let (kind, mut machine) = (PrimitiveKind::Keyspace, Machine::new());
    let keyspace = described(kind, "a").0;
    (0..100).for_each(|number| drop(write(&mut machine, kind, number)));
    let mut machine = recovered(&machine);
    let changes = |machine: &mut Machine, after_revision| -> ChangesResponse {
        let request = ChangesRequest { after_revision, ..Default::default() };
        machine.query(keyspace, Query::KeyspaceChanges(request)).unwrap()
    };
    let start = changes(&mut machine, i64::MAX).revision;
    (0..100).for_each(|number| drop(write(&mut machine, kind, number)));
    machine.advance_ms(1_000);
    let of_lost_revision = changes(&mut machine, 150);
    assert_eq!((of_lost_revision.compacted_revision, of_lost_revision.changes.len()), (start, 0));
    let later = changes(&mut machine, start).changes;
    assert!(later.iter().map(|change| change.revision).eq(start + 1..=start + 100));
    assert!(later.iter().all(|change| change.events[0].prev_kv.is_some()), "the keys have survived");
}

#[test]
fn consumer_of_a_stream_receives_the_messages_on_both_sides_of_the_gap() {
    let (kind, mut machine) = (PrimitiveKind::Stream, Machine::new());
    let stream = described(kind, "a").0;
    write(&mut machine, kind, 0);
    let create = CreateConsumerRequest { name: "reader".into(), ..Default::default() };
    machine.apply::<()>(stream, Operation::StreamCreateConsumer(create)).unwrap();
    let mut machine = recovered(&machine);
    write(&mut machine, kind, 1);
    let fetch =
        FetchRequest { consumer: "reader".into(), request_id: "a".into(), count: 10, ..Default::default() };
    let fetched: FetchResponse = machine.apply(stream, Operation::StreamFetch(fetch)).unwrap();
    let sequences: Vec<_> = fetched.deliveries.into_iter().map(|it| it.message.unwrap().sequence).collect();
    assert_eq!(sequences, [1, LENGTH + 2]);
}
