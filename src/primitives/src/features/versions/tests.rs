//! Tests of compare-and-set, on all types that have versions.

use bytes::Bytes;
use synod_proto::etcd::etcdserverpb as etcd;
use synod_proto::map::v1::transact_request::operation::Operation as Part;
use synod_proto::primitive::v1::Command;
use synod_proto::samples::typical;
use synod_proto::{hash, indexed_map, keyspace, list, map, objects, queue, value};
use synod_types::{FeatureLevel, PrimitiveId, PrimitiveKind as Kind};

use super::*;
use crate::testing::{Machine, described};

/// A write with the data of the type's first write, and the condition that nothing was written since. The version of that
/// write is `version`.
fn conditional_writes(kind: PrimitiveKind, version: u64) -> Vec<Command> {
    let own = |operation| Command { operation: Some(operation), ..Command::default() };
    let shared = |operation| Command { expected_version: Some(version), ..own(operation) };
    let expected_version = version;
    match (kind, first_write(kind)) {
        // A counter compares its value, a stream its last sequence number, and the others have no data.
        (Kind::Counter | Kind::Stream | Kind::Lock | Kind::Semaphore | Kind::Election, _) => Vec::new(),
        (_, Operation::ValueSet(set)) => {
            let update =
                value::v1::UpdateRequest { value: set.value, expected_version, ..Default::default() };
            vec![own(Operation::ValueUpdate(update))]
        }
        (_, Operation::MapPut(put)) => {
            let put = map::v1::PutRequest { expected_version, ..put };
            let (key, value) = (put.key.clone(), put.value.clone());
            let update = map::v1::UpdateRequest { key, value, expected_version, ..Default::default() };
            let operations = vec![map::v1::transact_request::Operation {
                operation: Some(Part::Put(put.clone())),
                number: 0,
            }];
            let transact = map::v1::TransactRequest { operations, ..Default::default() };
            [Operation::MapPut(put), Operation::MapUpdate(update), Operation::MapTransact(transact)]
                .map(own)
                .into()
        }
        (_, Operation::HashSet(set)) => {
            vec![own(Operation::HashSet(hash::v1::SetRequest { expected_version, ..set }))]
        }
        (_, Operation::IndexedMapAppend(indexed_map::v1::AppendRequest { key, value, .. })) => {
            let update =
                indexed_map::v1::UpdateRequest { key, value, expected_version, ..Default::default() };
            vec![own(Operation::IndexedMapUpdate(update))]
        }
        (_, Operation::ListInsert(insert)) => {
            let set = list::v1::SetRequest { value: insert.values[0].clone(), ..Default::default() };
            vec![shared(Operation::ListSet(set)), shared(Operation::ListTrim(Default::default()))]
        }
        (_, Operation::QueuePush(push)) => {
            let (request_id, visibility_ms) = ("r".to_owned(), 1_000);
            let receive = queue::v1::ReceiveRequest { request_id, visibility_ms, ..Default::default() };
            vec![shared(Operation::QueuePush(push)), shared(Operation::QueueReceive(receive))]
        }
        (_, Operation::ObjectsCommit(commit)) => {
            let commit = objects::v1::CommitRequest { upload_id: String::new(), ..commit };
            let with_own = objects::v1::CommitRequest { expected_version: Some(version), ..commit.clone() };
            vec![shared(Operation::ObjectsCommit(commit)), own(Operation::ObjectsCommit(with_own))]
        }
        (_, Operation::KeyspaceTransact(mut request)) => {
            let transaction = request.transaction.as_mut().unwrap();
            let Some(etcd::request_op::Request::RequestPut(put)) = &transaction.success[0].request else {
                panic!()
            };
            transaction.compare = vec![etcd::Compare {
                key: put.key.clone(),
                target: etcd::compare::CompareTarget::Version.into(),
                target_union: Some(etcd::compare::TargetUnion::Version(1)),
                ..Default::default()
            }];
            vec![own(Operation::KeyspaceTransact(request))]
        }
        (_, write) => vec![shared(write)],
    }
}

fn first_write(kind: PrimitiveKind) -> Operation {
    typical::writes_before_reads(kind, 1).next().unwrap()
}

/// Whether the condition of a write was met.
fn wins(machine: &mut Machine, id: PrimitiveId, mut command: Command) -> bool {
    if let Some(Operation::ObjectsCommit(commit)) = &mut command.operation {
        commit.upload_id = format!("upload {}", machine.index);
    }
    let is_etcd = matches!(command.operation, Some(Operation::KeyspaceTransact(_)));
    let succeeded = |response: Bytes| {
        let response: keyspace::v1::TransactResponse = prost::Message::decode(response).unwrap();
        response.succeeded
    };
    match machine.apply_encoded(Command { primitive: id.get(), ..command }) {
        Ok(response) => !is_etcd || succeeded(response),
        Err(error) => {
            assert_eq!(error.code(), ErrorCode::Conflict, "{error}");
            false
        }
    }
}

/// The types on which two equal writes with the same condition both succeed.
fn types_with_two_winners(level: FeatureLevel) -> Vec<PrimitiveKind> {
    let mut found = Vec::new();
    for kind in PrimitiveKind::ALL {
        for number in 0..conditional_writes(kind, 0).len() {
            let mut machine = Machine::new();
            machine.level = level;
            let id = machine.create(kind, "p");
            machine.apply::<()>(id, first_write(kind)).unwrap();
            let write = conditional_writes(kind, machine.index.get()).remove(number);
            assert!(wins(&mut machine, id, write.clone()), "{write:?}");
            found.extend(wins(&mut machine, id, write).then_some(kind));
        }
    }
    found.dedup();
    found
}

#[test]
fn exactly_one_of_two_conditional_writes_of_equal_data_wins_on_every_type() {
    assert_eq!(types_with_two_winners(FeatureLevel::LATEST), []);
}

#[test]
fn conditional_write_that_changes_nothing_keeps_the_version_at_the_first_level() {
    use PrimitiveKind::{Bloom, HyperLogLog, List, Map, MultiMap, Queue, Set};
    assert_eq!(
        types_with_two_winners(FeatureLevel::FIRST),
        [Map, Set, MultiMap, List, Queue, Bloom, HyperLogLog]
    );
}

#[test]
fn put_that_skips_an_equal_value_keeps_the_version() {
    let mut machine = Machine::new();
    let id = machine.create(PrimitiveKind::Map, "m");
    let put =
        Operation::MapPut(map::v1::PutRequest { key: "k".into(), skip_if_equal: true, ..Default::default() });
    machine.apply::<()>(id, put.clone()).unwrap();
    let (hash, _) = (machine.hash(), machine.take_events());
    machine.apply::<()>(id, put).unwrap();
    assert_eq!((machine.hash(), machine.take_events()), (hash, Vec::new()));
}

fn write(machine: &mut Machine, kind: Kind, expected: u64) -> Result<u64, ErrorCode> {
    let (id, create) = described(kind, "p");
    let operation = Some(typical::commands(kind, machine.index.get()).0);
    let command = Command {
        primitive: id.get(),
        first_use: Some(create),
        guard: None,
        expected_options: None,
        expected_version: Some(expected),
        operation,
    };
    machine.apply_encoded(command).map(|_| machine.index.get()).map_err(|error| error.code())
}

#[test]
fn write_succeeds_only_with_the_current_version() {
    for kind in [
        Kind::List,
        Kind::MultiMap,
        Kind::Queue,
        Kind::Bloom,
        Kind::HyperLogLog,
        Kind::CountMin,
        Kind::TopK,
        Kind::TDigest,
    ] {
        let mut machine = Machine::new();
        assert_eq!(write(&mut machine, kind, 1), Err(ErrorCode::Conflict), "{kind}");
        let first = write(&mut machine, kind, 0).unwrap();
        let second = write(&mut machine, kind, first).unwrap();
        for wrong in [0, first, second + 1] {
            assert_eq!(write(&mut machine, kind, wrong), Err(ErrorCode::Conflict), "{kind}");
        }
    }
}

#[test]
fn condition_is_rejected_where_it_has_no_meaning() {
    for kind in [Kind::Map, Kind::Counter, Kind::Objects] {
        assert_eq!(write(&mut Machine::new(), kind, 0), Err(ErrorCode::Invalid), "{kind}");
    }
}
