//! The usage of every type.

use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::{Describe, DescribeResponse};
use synod_proto::samples::typical;
use synod_proto::stream::v1 as stream;
use synod_storage::state::StateRead as _;
use synod_types::{PrimitiveId, SessionId};

use super::*;
use crate::testing::Machine;

fn usage(machine: &mut Machine, id: PrimitiveId) -> Usage {
    let describe = Read::Describe(Describe { with_usage: true, ..Default::default() });
    machine.query::<DescribeResponse>(id, describe).unwrap().primitives[0].usage.unwrap()
}

fn filled(kind: PrimitiveKind, writes: u64) -> (Machine, PrimitiveId) {
    let mut machine = Machine::new();
    machine.session = SessionId(1);
    let id = machine.create(kind, "p");
    for write in typical::writes_before_reads(kind, writes) {
        machine.apply::<()>(id, write).unwrap();
    }
    (machine, id)
}

#[test]
fn empty_primitive_has_the_size_of_its_name() {
    for kind in PrimitiveKind::ALL {
        let mut machine = Machine::new();
        let id = machine.create(kind, "p");
        assert_eq!(usage(&mut machine, id).bytes, machine.store.bytes(), "{kind}");
    }
}

/// A type that forgets its contents fails here.
#[test]
fn bytes_of_every_type_are_all_of_its_data_and_cost_no_scan() {
    for kind in PrimitiveKind::ALL {
        let work = [3, 60].map(|writes| {
            let (mut machine, id) = filled(kind, writes);
            let tables = [Table::Data, Table::Chunks, Table::Archive, Table::Payloads];
            let all: u64 = tables.iter().map(|table| machine.store.size(*table, b"").bytes).sum();
            let start = machine.meter.total();
            assert!(all > 0);
            assert_eq!(usage(&mut machine, id).bytes, all, "{kind}");
            machine.meter.since(start)
        });
        assert!(work[1] < work[0] + work[0] / 4, "{kind}: {work:?}");
    }
}

#[test]
fn collections_have_their_length() {
    use PrimitiveKind::*;
    for kind in [Map, Set, List, IndexedMap, Queue, Stream, Keyspace, Objects] {
        let (mut machine, id) = filled(kind, 7);
        assert_eq!(usage(&mut machine, id).length, Some(7), "{kind}");
    }
}

#[test]
fn backlog_of_a_stream_is_exact_or_says_that_it_is_a_bound() {
    let mut machine = Machine::new();
    let id =
        machine.configure("s", OfType::Stream(stream::Options { max_messages: 3, ..Default::default() }));
    let consume = |machine: &mut Machine, name: &str, filters: Vec<String>| {
        let options = Some(stream::ConsumerOptions { filters, ..Default::default() });
        let request = stream::CreateConsumerRequest { name: name.into(), options, ..Default::default() };
        machine.apply::<()>(id, Write::StreamCreateConsumer(request)).unwrap();
    };
    let publish = |machine: &mut Machine, count| {
        let messages = vec![stream::NewMessage { subject: "a".into(), ..Default::default() }; count];
        machine
            .apply::<()>(id, Write::StreamPublish(stream::PublishRequest { messages, ..Default::default() }))
            .unwrap();
    };
    let numbers = |machine: &mut Machine| {
        let Usage { backlog, dead_letters, is_upper_bound, .. } = usage(machine, id);
        (backlog.unwrap(), dead_letters.unwrap(), is_upper_bound)
    };
    consume(&mut machine, "all", vec![]);
    publish(&mut machine, 3);
    let fetch = stream::FetchRequest { request_id: "r".into(), consumer: "all".into(), ..Default::default() };
    let fetched: stream::FetchResponse = machine.apply(id, Write::StreamFetch(fetch)).unwrap();
    let receipts = vec![fetched.deliveries[0].receipt.clone()];
    let fail =
        stream::AcknowledgeRequest { consumer: "all".into(), receipts, failed: true, ..Default::default() };
    machine.apply::<()>(id, Write::StreamAcknowledge(fail)).unwrap();
    assert_eq!(numbers(&mut machine), (2, 1, false));
    publish(&mut machine, 2);
    assert_eq!(
        numbers(&mut machine),
        (3, 0, false),
        "the limit has removed the failed message and the next one"
    );
    consume(&mut machine, "some", vec!["b".into()]);
    assert_eq!(numbers(&mut machine), (6, 0, true));
}
