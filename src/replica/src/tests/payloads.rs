//! Messages in files: log entries refer to their payloads, and only replies and events read them.

use std::path::Path;
use std::sync::Arc;

use synod_proto::queue::v1 as queue;
use synod_proto::stream::v1 as stream;
use synod_storage::disk::{Disk as _, DiskErrorKind, Operation as DiskOperation, SimDisk};
use synod_storage::state::{ChunkDir, FileThresholds, KeyRange};

use super::upgrade::OldLog;
use super::*;

const MESSAGES: u8 = 8;
const PAYLOAD_BYTES: usize = 50_000;

pub(super) fn payload(number: u8) -> Bytes {
    vec![number; PAYLOAD_BYTES].into()
}

/// A partition with a stream that has the consumer `c`, and a queue. Both have messages in files.
fn partition() -> (Partition, SimDisk, [PrimitiveId; 2]) {
    partition_at(FeatureLevel::LATEST)
}

/// As [`partition`], with data that was written at this level.
fn partition_at(level: FeatureLevel) -> (Partition, SimDisk, [PrimitiveId; 2]) {
    let disk = SimDisk::new(1);
    let dir = ChunkDir::new(Arc::new(disk.clone()), "/chunks".into(), FileThresholds::SMALLEST);
    let mut log = OldLog::in_store(MemoryStore::with_chunks_in(dir), level);
    let ids = [log.create(PrimitiveKind::Stream, "s"), log.create(PrimitiveKind::Queue, "q")];
    log.execute(ids[0], create_consumer("c", Vec::new()));
    for payload in (0..MESSAGES).map(payload) {
        let push = queue::PushRequest { values: vec![payload.clone()], ..Default::default() };
        let messages = vec![stream::NewMessage { subject: "a".into(), payload, ..Default::default() }];
        let publish = stream::PublishRequest { messages, ..Default::default() };
        log.execute(ids[0], Operation::StreamPublish(publish));
        log.execute(ids[1], Operation::QueuePush(push));
    }
    let mut partition = log.start();
    partition.run_until_leading();
    (partition, disk, ids)
}

pub(super) fn create_consumer(name: &str, filters: Vec<String>) -> Operation {
    let options = Some(stream::ConsumerOptions { filters, ..Default::default() });
    Operation::StreamCreateConsumer(stream::CreateConsumerRequest {
        name: name.into(),
        options,
        ..Default::default()
    })
}

pub(super) fn fetch(consumer: &str) -> Operation {
    let (request_id, consumer) = (consumer.to_owned(), consumer.to_owned());
    Operation::StreamFetch(stream::FetchRequest { request_id, consumer, count: 2, ..Default::default() })
}

pub(super) fn payloads(result: Bytes) -> Vec<Bytes> {
    let deliveries = stream::FetchResponse::decode(result).unwrap().deliveries;
    deliveries.into_iter().map(|delivery| delivery.message.unwrap().payload).collect()
}

#[test]
fn no_entry_reads_or_stores_a_payload_that_it_hands_out() {
    let (mut partition, disk, [stream, queue]) = partition();
    let (session_id, before) = (partition.open(10_000), partition.replica.machine().store().bytes());
    assert!(partition.replica.flush(partition.now).is_empty());
    partition.held_payloads = Some(Vec::new());
    disk.fail_nth(DiskOperation::Open, 1, DiskErrorKind::Io);
    let purge = stream::PurgeRequest { filter: "*".into(), keep: 1, ..Default::default() };
    let commands = [
        (stream, fetch("c")),
        (stream, create_consumer("other", vec!["b".into()])),
        (stream, fetch("other")),
        (stream, Operation::StreamPurge(purge)),
        (
            queue,
            Operation::QueueReceive(queue::ReceiveRequest {
                request_id: "r".into(),
                visibility_ms: 1_000,
                ..Default::default()
            }),
        ),
        (queue, Operation::QueuePop(queue::PopRequest::default())),
    ];
    let mut tags = Vec::new();
    for (sequence, (primitive, operation)) in (1..).zip(commands) {
        let propose =
            Propose { session_id, sequence, acknowledged: 0, command: command(primitive, operation) };
        tags.push(partition.send(request::Body::Propose(propose)));
        assert!(partition.replica.machine().store().bytes() < before + PAYLOAD_BYTES as u64 / 4);
    }
    assert_eq!((disk.failures(DiskOperation::Open), partition.reply(tags[0])), (0, None));

    disk.clear_faults();
    Piece::load_all(&partition.held_payloads.take().unwrap());
    partition.input(Input::PayloadsLoaded);
    let mut results = tags.into_iter().map(|tag| match partition.reply(tag) {
        Some(Ok(reply::Body::Result(result))) => result,
        other => panic!("{tag}: {other:?}"),
    });
    assert_eq!(payloads(results.next().unwrap()), [payload(0), payload(1)]);
    assert_eq!(results.filter(|result| result.len() > PAYLOAD_BYTES).count(), 2, "the queue hands out two");
}

#[test]
fn retry_of_a_fetch_has_its_payloads_after_a_purge() {
    let (mut partition, _, [stream, _]) = partition();
    let session = partition.open(10_000);
    let first = partition.propose(session, 1, 0, stream, fetch("c")).unwrap();
    partition.propose(0, 0, 0, stream, Operation::StreamPurge(Default::default())).unwrap();
    assert_eq!(partition.propose(session, 1, 0, stream, fetch("c")), Ok(first.clone()));
    assert_eq!(payloads(first), [payload(0), payload(1)]);
}

/// A partition with one member has no other one to ask.
struct Alone(Vec<Piece>);

impl crate::RepairHost for Alone {
    fn ask(&mut self, _: &Member, _: &[Piece], _: synod_types::LogIndex) -> Option<crate::Copies> {
        None
    }

    fn rewrite(&mut self, pieces: Vec<Piece>) -> bool {
        self.0.extend(pieces);
        true
    }
}

#[test]
fn bug_move_that_could_reach_a_lost_message_is_not_logged() {
    let (mut partition, disk, [_, queue]) = partition();
    // The newest file has the last message of the queue.
    let newest = disk.list("/chunks".as_ref()).unwrap().into_iter().max().unwrap();
    disk.flip_bit(&Path::new("/chunks").join(newest), 1_000, 0).unwrap();
    let store = partition.replica.machine().store();
    assert_eq!(store.scan(Table::Payloads, KeyRange::all()).filter(Result::is_err).count(), 1);
    let report = partition.replica.damage().repair(&mut Alone(Vec::new()));
    partition.report(Input::Repaired(report));
    let (_, name) = partition.replica.lost_pieces().next().unwrap();
    assert!(name.contains("queue \"q\""), "{name}");

    let first = Operation::QueueMove(Default::default());
    assert_eq!(partition.propose(0, 0, 0, queue, first), Err(ErrorCode::Corrupt));
    partition.propose(0, 0, 0, queue, Operation::QueuePop(Default::default())).unwrap();
}

#[test]
fn piece_is_not_lost_while_another_member_has_applied_more() {
    let (mut partition, disk, _) = partition();
    let newest = disk.list("/chunks".as_ref()).unwrap().into_iter().max().unwrap();
    disk.flip_bit(&Path::new("/chunks").join(newest), 1_000, 0).unwrap();
    let store = partition.replica.machine().store();
    assert_eq!(store.scan(Table::Payloads, KeyRange::all()).filter(Result::is_err).count(), 1);

    // The next entry might remove the piece.
    let applied = partition.replica.machine().applied().log_index;
    for (last_applied, lost) in [(applied.next(), 0), (applied, 1)] {
        let report = partition.replica.damage().repair(&mut Alone(Vec::new()));
        partition.report(Input::Repaired(crate::RepairReport { last_applied, ..report }));
        assert_eq!(partition.replica.lost_pieces().count(), lost);
    }
}

#[test]
fn entry_that_needs_a_lost_message_of_level_2_stops_the_partition_until_it_is_discarded() {
    let (mut partition, disk, [stream, _]) = partition_at(FeatureLevel(2));
    let map = partition.create(PrimitiveKind::Map, "m");
    partition.input(Input::Admin(1, Admin::RaiseFeatureLevel(FeatureLevel::LATEST)));
    // The oldest file has the first message of the stream.
    let oldest = disk.list("/chunks".as_ref()).unwrap().into_iter().min().unwrap();
    disk.flip_bit(&Path::new("/chunks").join(oldest), 1_000, 0).unwrap();
    let propose = Propose { command: command(stream, fetch("c")), ..Default::default() };
    let tag = partition.send(request::Body::Propose(propose));
    let report = partition.replica.damage().repair(&mut Alone(Vec::new()));
    partition.report(Input::Repaired(report));
    partition.run(ms(500));
    assert_eq!(partition.reply(tag), None);
    let cause = partition.replica.blocked().unwrap();
    assert!(cause.message().contains("message 1 in stream \"s\""), "{cause}");
    assert_eq!(partition.propose(0, 0, 0, map, put("k", "v")), Err(ErrorCode::Unavailable));

    partition.report(Input::DiscardLost(2));
    partition.run(ms(500));
    let Some(Ok(reply::Body::Result(result))) = partition.reply(tag) else { panic!("no result") };
    assert_eq!(payloads(result), [payload(1), payload(2)]);
    partition.put(map, "k", "v");
}

#[test]
fn bug_too_many_open_files_only_delay_a_reply() {
    let (mut partition, disk, [stream, _]) = partition();
    disk.fail_nth(DiskOperation::Open, 1, DiskErrorKind::Io);
    let propose = Propose { command: command(stream, fetch("c")), ..Default::default() };
    let tag = partition.send(request::Body::Propose(propose));
    assert_eq!((disk.failures(DiskOperation::Open), partition.reply(tag)), (1, None));
    partition.run(ms(500));
    let Some(Ok(reply::Body::Result(result))) = partition.reply(tag) else { panic!("no result") };
    assert_eq!(payloads(result), [payload(0), payload(1)]);
    assert!(!partition.replica.needs_repair() && partition.failed.is_none());
}
