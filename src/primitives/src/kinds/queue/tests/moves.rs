//! Moves of messages with their records.

use std::pin::pin;
use std::sync::Mutex;
use std::task::{Context, Poll, Waker};

use synod_proto::map::v1::Transaction;
use synod_proto::primitive::v1::transfer_request::{Add, Step, Take};
use synod_proto::primitive::v1::{MoveRequest, TransferRequest, TransferResponse, Transferred};
use synod_transactions::{Side, Sides, transfer};
use synod_types::{Error, FeatureLevel, PartitionId, SlotTable};

use super::*;

#[test]
fn moved_message_keeps_its_record_and_only_a_message_with_its_id_blocks_it() {
    let mut queue = Queue::new();
    let (source, destination) = (queue.id, queue.machine.create_on_first_use(PrimitiveKind::Queue, "to"));
    let record = MessageRecord { headers: vec![header("h", "v")], ..with_id("a") };
    queue.push(&["job"], PushRequest { records: vec![record], ..Default::default() });
    queue.take().unwrap();
    queue.machine.advance_ms(100);
    let record = queue.get("a").unwrap().record.unwrap();
    assert_eq!(record.last_error, "not acknowledged in time");
    queue.id = destination;
    queue.enqueue("a", PushRequest::default());
    let command = Operation::QueueMove(MoveRequest { destination: "to".into(), ..Default::default() });
    assert_eq!(queue.machine.apply::<()>(source, command.clone()), Err(ErrorCode::AlreadyExists));
    queue.pop(1, false);
    queue.machine.apply::<()>(source, command).unwrap();
    let moved = queue.receive(ReceiveRequest { max_deliveries: 1, ..Default::default() }).messages.remove(0);
    assert_eq!(moved.record, Some(MessageRecord { deliveries: 2, excused: 1, ..record }));
    assert!(queue.acknowledge(moved.receipt));
    queue.machine.advance_ms(120_000);
    assert!(queue.machine.is_empty());
}

/// A queue on each of two partitions.
fn queues() -> [Queue; 2] {
    [(0, "bar"), (1, "foo")].map(|(partition, name)| {
        let mut machine = Machine::new();
        (machine.placement.partition, machine.placement.slots) =
            (PartitionId(partition), SlotTable::new(2).unwrap());
        Queue { id: machine.create_on_first_use(PrimitiveKind::Queue, name), machine, requests: 0 }
    })
}

#[test]
fn message_cannot_be_canceled_until_its_move_is_decided() {
    for level in [FeatureLevel(3), FeatureLevel::LATEST] {
        let [mut queue, _] = queues();
        queue.machine.level = level;
        queue.add(&["job"]);
        queue.machine.level = FeatureLevel::LATEST;
        let id = queue.list(MessageState::Ready).remove(0).record.unwrap().id;
        let transaction = Some(Transaction { decided_by: 1, begun_at: 1 });
        let step = |step| Operation::QueueTransfer(TransferRequest { transaction, step: Some(step) });
        queue.run::<()>(step(Step::Take(Take::default())));
        let found = queue.get(&id).unwrap();
        assert_eq!(queue.list(MessageState::Delayed), [found]);
        let cancel = Operation::QueueCancel(CancelRequest { primitive: None, id: id.clone() });
        assert_eq!(queue.machine.apply::<()>(queue.id, cancel), Err(ErrorCode::Conflict));
        queue.run::<()>(step(Step::Resolve(false)));
        assert!(queue.cancel(&id) == MessageState::Ready && queue.machine.is_empty());
    }
}

/// Adds a value as the destination of a move.
fn arrive(queue: &mut Queue, value: Option<Transferred>) -> Result<(), ErrorCode> {
    let step =
        |transaction, step| Operation::QueueTransfer(TransferRequest { transaction, step: Some(step) });
    let begun: TransferResponse = queue.run(step(None, Step::Begin(Default::default())));
    queue
        .machine
        .apply(queue.id, step(begun.transaction, Step::Add(Add { value, to_front: false, source: 1 })))
}

#[test]
fn bug_plain_message_can_move_back_before_its_source_knows_that_it_has_left() {
    for (id, expected) in [("", Ok(())), ("a", Err(ErrorCode::Conflict))] {
        let [mut queue, _] = queues();
        queue.enqueue(id, PushRequest::default());
        let transaction = Some(Transaction { decided_by: 1, begun_at: 1 });
        let step = |step| Operation::QueueTransfer(TransferRequest { transaction, step: Some(step) });
        let taken: TransferResponse = queue.run(step(Step::Take(Take::default())));
        assert_eq!(arrive(&mut queue, taken.value.clone()), expected);
        queue.run::<()>(step(Step::Resolve(true)));
        if expected.is_err() {
            assert_eq!(arrive(&mut queue, taken.value), Ok(()));
        }
        let id = queue.list(MessageState::Ready).remove(0).record.unwrap().id;
        assert_eq!((queue.cancel(&id), queue.len()), (MessageState::Ready, [0; 5]));
    }
}

#[test]
fn bug_equal_assigned_ids_of_two_partitions_do_not_block_a_move() {
    let mut queues = queues();
    let [first, second] = queues.each_mut().map(|queue| queue.enqueue("", PushRequest::default()).id);
    assert_eq!(first, second);
    let (sides, request) = (Partitions(Mutex::new(queues)), MoveRequest::default());
    let result = pin!(transfer(&sides, 0, &request)).poll(&mut Context::from_waker(Waker::noop()));
    assert_eq!(result.map(|result| result.is_ok()), Poll::Ready(true));
    let [_, mut destination] = sides.0.into_inner().unwrap();
    let listed = destination.list(MessageState::Ready);
    assert!(listed.into_iter().map(|it| it.record.unwrap().id == first).eq([true, false]));
}

struct Partitions(Mutex<[Queue; 2]>);

impl Sides for Partitions {
    async fn step(&self, side: Side, request: TransferRequest) -> Result<TransferResponse, Error> {
        let mut queues = self.0.lock().unwrap();
        let queue = &mut queues[usize::from(!side.is_source)];
        Ok(queue.run(Operation::QueueTransfer(request)))
    }

    async fn clean_up(&self, side: Side, request: TransferRequest) -> bool {
        self.step(side, request).await.is_ok()
    }
}

#[test]
fn move_to_another_partition_keeps_an_assigned_or_chosen_id() {
    for id in ["", "a"] {
        let [mut source, destination] = queues();
        let id = source.enqueue(id, PushRequest::default()).id;
        let (sides, request) = (Partitions(Mutex::new([source, destination])), MoveRequest::default());
        let result = pin!(transfer(&sides, 0, &request)).poll(&mut Context::from_waker(Waker::noop()));
        assert_eq!(result.map(|result| result.is_ok()), Poll::Ready(true));
        let [mut source, mut destination] = sides.0.into_inner().unwrap();
        assert_eq!((source.len(), destination.len()), ([0; 5], [1, 0, 0, 0, 0]));
        assert!(destination.get(&id).is_some());
    }
}
