//! Tests of the queue.

mod controls;
mod cost;
mod model;
mod moves;
mod records;

use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::event::Event as AnyEvent;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{Delete, MessageState};
use synod_proto::queue::v1::event::Event as EventKind;
use synod_proto::queue::v1::*;
use synod_storage::state::StateRead as _;
use synod_types::{ErrorCode, PrimitiveId, PrimitiveKind, SessionId};

use crate::testing::Machine;

struct Queue {
    machine: Machine,
    id: PrimitiveId,
    requests: u64,
}

impl Queue {
    fn new() -> Self {
        let mut machine = Machine::new();
        let id = machine.create_on_first_use(PrimitiveKind::Queue, "q");
        Self { machine, id, requests: 0 }
    }

    fn push(&mut self, values: &[&'static str], request: PushRequest) {
        let values = values.iter().map(|value| (*value).into()).collect();
        let request = PushRequest { values, ..request };
        self.machine.apply::<PushResponse>(self.id, Operation::QueuePush(request)).unwrap();
    }

    fn add(&mut self, values: &[&'static str]) {
        self.push(values, PushRequest::default());
    }

    fn pop(&mut self, count: u64, back: bool) -> Vec<String> {
        let request = PopRequest { count, back, ..Default::default() };
        let done: PopResponse = self.machine.apply(self.id, Operation::QueuePop(request)).unwrap();
        done.values.into_iter().map(|value| String::from_utf8(value.to_vec()).unwrap()).collect()
    }

    fn receive(&mut self, request: ReceiveRequest) -> ReceiveResponse {
        self.requests += 1;
        let request =
            ReceiveRequest { request_id: format!("r{}", self.requests), visibility_ms: 100, ..request };
        self.machine.apply(self.id, Operation::QueueReceive(request)).unwrap()
    }

    fn take(&mut self) -> Option<(u64, String, u32)> {
        shown(self.receive(ReceiveRequest::default()).messages)
    }

    fn acknowledge(&mut self, receipt: u64) -> bool {
        let request = AcknowledgeRequest { receipts: vec![receipt], ..Default::default() };
        let done: AcknowledgeResponse =
            self.machine.apply(self.id, Operation::QueueAcknowledge(request)).unwrap();
        done.acknowledged == 1
    }

    fn reject(&mut self, receipt: u64, delay_ms: Option<u64>) -> u64 {
        let request = RejectRequest { receipts: vec![receipt], delay_ms, ..Default::default() };
        let done: RejectResponse = self.machine.apply(self.id, Operation::QueueReject(request)).unwrap();
        done.rejected
    }

    /// Lets received messages fail. Unlike a timeout, this counts for each of them.
    fn fail(&mut self, messages: &[Message]) {
        let receipts = messages.iter().map(|message| message.receipt).collect();
        self.run::<()>(Operation::QueueReject(RejectRequest { receipts, ..Default::default() }));
    }

    fn len(&mut self) -> [u64; 5] {
        let len: LenResponse = self.machine.query(self.id, Query::QueueLen(Default::default())).unwrap();
        [len.ready, len.delayed, len.received, len.dead, len.waiting]
    }

    fn run<R: prost::Message + Default>(&mut self, operation: Operation) -> R {
        self.machine.apply(self.id, operation).unwrap()
    }

    /// Pushes one message. The queue assigns an ID if this one is empty.
    fn enqueue(&mut self, id: &str, request: PushRequest) -> PushResult {
        let request = PushRequest { values: vec!["job".into()], records: vec![with_id(id)], ..request };
        self.run::<PushResponse>(Operation::QueuePush(request)).results.remove(0)
    }

    fn settle(&mut self, receipt: u64, request: RejectRequest) {
        let done: RejectResponse =
            self.run(Operation::QueueReject(RejectRequest { receipts: vec![receipt], ..request }));
        assert_eq!(done.rejected, 1);
    }

    fn get(&mut self, id: &str) -> Option<Message> {
        let get = Query::QueueGet(GetRequest { primitive: None, id: id.into() });
        self.machine.query::<GetResponse>(self.id, get).unwrap().message
    }

    fn cancel(&mut self, id: &str) -> MessageState {
        self.run::<CancelResponse>(Operation::QueueCancel(CancelRequest { primitive: None, id: id.into() }))
            .previous()
    }

    fn retry(&mut self, id: &str) -> MessageState {
        self.run::<RetryResponse>(Operation::QueueRetry(RetryRequest { primitive: None, id: id.into() }))
            .previous()
    }

    /// The messages in a state, from pages of one message.
    fn list(&mut self, state: MessageState) -> Vec<Message> {
        let (mut request, mut all) =
            (ListRequest { state: state.into(), limit: 1, ..Default::default() }, Vec::new());
        loop {
            let page: ListResponse = self.machine.query(self.id, Query::QueueList(request.clone())).unwrap();
            all.extend(page.messages);
            if page.next.is_empty() {
                return all;
            }
            request.after = page.next;
        }
    }

    fn age_ms(&mut self) -> Option<u64> {
        let len: LenResponse = self.machine.query(self.id, Query::QueueLen(Default::default())).unwrap();
        len.oldest_ready_age_ms
    }

    /// The events since the last call.
    fn events(&mut self) -> Vec<EventKind> {
        let of_queue = |any| match any {
            AnyEvent::Queue(Event { event }) => event,
            _ => None,
        };
        self.machine.take_events().into_iter().filter_map(of_queue).collect()
    }

    /// The requests that got a message since the last call, and those that ended without one.
    fn outcomes(&mut self) -> Vec<(String, Option<String>)> {
        let outcome = |event| match event {
            AnyEvent::Queue(Event { event: Some(EventKind::Delivered(event)) }) => {
                Some((event.request_id, shown(event.messages).map(|(_, value, _)| value)))
            }
            AnyEvent::Queue(Event { event: Some(EventKind::GaveUp(event)) }) => {
                Some((event.request_id, None))
            }
            _ => None,
        };
        self.machine.take_events().into_iter().filter_map(outcome).collect()
    }
}

fn with_id(id: &str) -> MessageRecord {
    MessageRecord { id: id.into(), ..Default::default() }
}

fn header(name: &str, value: &str) -> MessageHeader {
    MessageHeader { name: name.into(), value: value.into() }
}

/// The receipt, value and deliveries of the first message.
fn shown(messages: Vec<Message>) -> Option<(u64, String, u32)> {
    let message = messages.into_iter().next()?;
    Some((message.receipt, String::from_utf8(message.value.to_vec()).unwrap(), message.deliveries))
}

#[test]
fn messages_are_ordered_by_priority_and_then_by_place() {
    let mut queue = Queue::new();
    queue.add(&["c", "d"]);
    queue.push(&["a", "b"], PushRequest { front: true, ..Default::default() });
    queue.push(&["urgent"], PushRequest { priority: 9, ..Default::default() });
    assert_eq!(queue.pop(3, false), ["urgent", "a", "b"]);
    assert_eq!(queue.pop(9, true), ["d", "c"]);
    assert!(queue.pop(1, false).is_empty() && queue.machine.is_empty(), "an empty queue disappears");
}

#[test]
fn received_message_is_delivered_again_unless_it_is_acknowledged() {
    let mut queue = Queue::new();
    queue.add(&["a"]);
    let (first, _, _) = queue.take().unwrap();
    assert_eq!(queue.take(), None);
    assert_eq!(queue.machine.advance_ms(99), 0);
    queue.machine.advance_ms(1);
    let (second, value, deliveries) = queue.take().unwrap();
    assert_eq!((value.as_str(), deliveries), ("a", 2));
    assert!(second > first && !queue.acknowledge(first), "only the last receipt counts");
    assert!(queue.acknowledge(second));
    queue.machine.advance_ms(1_000);
    assert!(queue.machine.is_empty());
}

#[test]
fn rejected_message_returns_to_its_place_at_once_or_after_a_delay() {
    let mut queue = Queue::new();
    queue.add(&["a", "b"]);
    let (receipt, _, _) = queue.take().unwrap();
    assert_eq!((queue.reject(receipt, None), queue.reject(receipt, None)), (1, 0));
    let (receipt, value, _) = queue.take().unwrap();
    assert_eq!((value.as_str(), queue.reject(receipt, Some(500))), ("a", 1));
    assert_eq!(queue.len(), [1, 1, 0, 0, 0]);
    assert!(!queue.acknowledge(receipt));
    assert_eq!(queue.take().unwrap().1, "b");
    queue.machine.advance_ms(500);
    assert_eq!(queue.take().unwrap().1, "a");
}

#[test]
fn waiting_requests_get_messages_in_the_order_of_arrival() {
    let mut queue = Queue::new();
    let wait = |max_wait_ms| ReceiveRequest { max_wait_ms: Some(max_wait_ms), ..Default::default() };
    for max_wait_ms in [50, 1_000, 1_000, 1_000] {
        assert!(queue.receive(wait(max_wait_ms)).waiting);
    }
    queue.machine.advance_ms(50);
    assert_eq!(queue.outcomes(), [("r1".into(), None)]);
    queue.add(&["a", "b"]);
    assert_eq!(queue.outcomes(), [("r2".into(), Some("a".into())), ("r3".into(), Some("b".into()))]);
    assert_eq!(queue.len(), [0, 0, 2, 0, 1]);
    queue.machine.advance_ms(100);
    assert_eq!(
        queue.outcomes(),
        [("r4".into(), Some("a".into()))],
        "a message that returns is delivered too"
    );
}

#[test]
fn waiting_request_ends_with_its_session() {
    let mut queue = Queue::new();
    queue.machine.session = SessionId(7);
    queue.receive(ReceiveRequest { max_wait_ms: Some(10_000), ..Default::default() });
    queue.machine.end_session(SessionId(7));
    assert_eq!(queue.outcomes(), [("r1".into(), None)]);
    assert!(queue.machine.is_empty());
}

#[test]
fn message_that_was_delivered_too_often_becomes_a_dead_letter() {
    let mut queue = Queue::new();
    queue.add(&["bad", "good"]);
    let limited = || ReceiveRequest { max_deliveries: 2, ..Default::default() };
    for _ in 0..2 {
        let (receipt, value, _) = shown(queue.receive(limited()).messages).unwrap();
        assert_eq!((value.as_str(), queue.reject(receipt, None)), ("bad", 1));
    }
    assert_eq!(shown(queue.receive(limited()).messages).unwrap().1, "good");
    assert_eq!(queue.len(), [0, 0, 1, 1, 0]);
    let request = ListRequest { dead: true, ..Default::default() };
    let dead: ListResponse = queue.machine.query(queue.id, Query::QueueList(request)).unwrap();
    assert_eq!(shown(dead.messages).unwrap().1, "bad");
    let moved = queue.machine.apply(queue.id, Operation::QueueRedrive(Default::default()));
    assert_eq!(moved, Ok(RedriveResponse { moved: 1, left: 0 }));
    assert_eq!(queue.take().map(|(_, value, deliveries)| (value, deliveries)), Some(("bad".into(), 1)));
}

#[test]
fn extended_message_stays_hidden_and_a_leader_change_restarts_the_timeout() {
    let mut queue = Queue::new();
    queue.add(&["a"]);
    let (receipt, _, _) = queue.take().unwrap();
    let extend =
        |receipt| Operation::QueueExtend(ExtendRequest { receipt, visibility_ms: 500, ..Default::default() });
    queue.machine.apply::<ExtendResponse>(queue.id, extend(receipt)).unwrap();
    queue.machine.advance_ms(499);
    queue.machine.change_leader_after_ms(1);
    queue.machine.advance_ms(499);
    assert_eq!(queue.take(), None);
    queue.machine.advance_ms(1);
    assert!(queue.take().is_some());
    let late: Result<ExtendResponse, _> = queue.machine.apply(queue.id, extend(receipt));
    assert_eq!(late, Err(ErrorCode::NotHeld));
}

#[test]
fn deletion_ends_waiting_requests_and_leaves_no_state() {
    let mut queue = Queue::new();
    queue.push(&["late"], PushRequest { delay_ms: Some(1_000), ..Default::default() });
    queue.receive(ReceiveRequest { max_wait_ms: Some(10_000), ..Default::default() });
    queue.machine.apply::<()>(queue.id, Operation::Delete(Delete {})).unwrap();
    assert_eq!(queue.outcomes(), [("r1".into(), None)]);
    queue.machine.advance_ms(0);
    assert!(queue.machine.is_empty());
}

#[test]
fn cleared_queues_of_one_session_do_not_share_their_messages() {
    let mut machine = Machine::new();
    let queues = ["a", "b"].map(|name| machine.create(PrimitiveKind::Queue, name));
    let wait = |request_id: &str| {
        let (request_id, max_wait_ms) = (request_id.to_owned(), Some(60_000));
        Operation::QueueReceive(ReceiveRequest {
            request_id,
            visibility_ms: 100,
            max_wait_ms,
            ..Default::default()
        })
    };
    let push = |value: &'static str| {
        Operation::QueuePush(PushRequest { values: vec![value.into(), "last".into()], ..Default::default() })
    };
    for queue in queues {
        for session in [7, 8] {
            machine.session = SessionId(session);
            machine.apply::<ReceiveResponse>(queue, wait(&format!("r{session}"))).unwrap();
        }
        let delayed = PushRequest { values: vec!["x".into()], delay_ms: Some(60_000), ..Default::default() };
        machine.apply::<PushResponse>(queue, Operation::QueuePush(delayed)).unwrap();
        machine.apply::<ClearResponse>(queue, Operation::QueueClear(Default::default())).unwrap();
    }
    machine.end_session(SessionId(7));
    for (queue, value) in queues.into_iter().zip(["of a", "of b"]) {
        machine.apply::<PushResponse>(queue, push(value)).unwrap();
    }
    for queue in queues {
        let left: LenResponse = machine.query(queue, Query::QueueLen(Default::default())).unwrap();
        assert_eq!((left.ready, left.received), (1, 1));
        let pop = Operation::QueuePop(PopRequest { count: 5, ..Default::default() });
        assert_eq!(machine.apply::<PopResponse>(queue, pop).unwrap().values, ["last"]);
    }
}

#[test]
fn message_behind_many_dead_letters_is_delivered() {
    let mut queue = Queue::new();
    queue.machine.limits.transaction_operations = 1_000;
    for _ in 0..2 {
        queue.add(&["bad"; 600]);
    }
    for taken in [600; 2].map(|count| queue.receive(ReceiveRequest { count, ..Default::default() })) {
        assert_eq!(taken.messages.len(), 600);
        queue.fail(&taken.messages);
    }
    queue.add(&["good"]);
    queue.machine.take_events();
    let request = ReceiveRequest { max_deliveries: 1, ..Default::default() };
    assert!(queue.receive(request).waiting, "one command moves only some of the dead letters");
    queue.machine.advance_ms(0);
    assert_eq!(queue.outcomes(), [("r3".into(), Some("good".into()))]);
}

#[test]
fn withdrawn_request_gets_no_message() {
    let mut queue = Queue::new();
    queue.receive(ReceiveRequest { max_wait_ms: Some(10_000), ..Default::default() });
    let withdraw =
        || Operation::QueueWithdraw(WithdrawRequest { request_id: "r1".into(), ..Default::default() });
    for was_waiting in [true, false] {
        assert_eq!(
            queue.machine.apply(queue.id, withdraw()),
            Ok(WithdrawResponse { was_waiting, returned: 0 })
        );
    }
    queue.add(&["a"]);
    assert_eq!(queue.len(), [1, 0, 0, 0, 0]);
}

#[test]
fn each_request_receives_from_its_own_end() {
    let mut queue = Queue::new();
    let wait = |back| ReceiveRequest { back, max_wait_ms: Some(1_000), ..Default::default() };
    queue.receive(wait(true));
    queue.receive(wait(false));
    queue.add(&["a", "b", "c", "d"]);
    let expected = [("r1", "d"), ("r2", "a")].map(|(id, value)| (id.to_owned(), Some(value.to_owned())));
    assert_eq!(queue.outcomes(), expected);
    assert_eq!(queue.receive(wait(true)).messages[0].value, "c");
}

#[test]
fn pop_receive_and_acknowledge_emit_one_event_unless_they_change_nothing() {
    let mut queue = Queue::new();
    queue.add(&["a", "b", "c", "d"]);
    queue.events();
    queue.pop(2, false);
    assert_eq!(queue.events(), [EventKind::Popped(event::Popped { count: 2 })]);
    let messages = queue.receive(ReceiveRequest { count: 5, ..Default::default() }).messages;
    assert_eq!(queue.events(), [EventKind::Received(event::Received { count: 2 })]);
    let receipts = vec![messages[0].receipt, messages[1].receipt, messages[0].receipt];
    let request = AcknowledgeRequest { receipts, ..Default::default() };
    queue.machine.apply::<AcknowledgeResponse>(queue.id, Operation::QueueAcknowledge(request)).unwrap();
    assert_eq!(queue.events(), [EventKind::Acknowledged(event::Acknowledged { count: 2 })]);
    assert!(queue.pop(1, false).is_empty() && queue.take().is_none());
    assert!(!queue.acknowledge(messages[0].receipt) && queue.reject(messages[0].receipt, None) == 0);
    assert!(queue.events().is_empty());
}

#[test]
fn events_report_the_return_of_a_message_before_its_expiry() {
    let returned = || EventKind::Returned(event::Returned { count: 1 });
    let mut queue = Queue::new();
    queue.push(&["a"], PushRequest { delay_ms: Some(10), ttl_ms: Some(150), ..Default::default() });
    queue.events();
    queue.machine.advance_ms(10);
    assert_eq!(queue.events(), [EventKind::DelayEnded(event::DelayEnded {})]);
    queue.take().unwrap();
    queue.events();
    queue.machine.advance_ms(100);
    assert_eq!(queue.events(), [returned()]);
    let (receipt, _, _) = queue.take().unwrap();
    queue.machine.advance_ms(50);
    queue.events();
    assert_eq!(queue.reject(receipt, None), 1);
    assert_eq!(queue.events(), [returned(), EventKind::Expired(event::Expired {})]);
}

#[test]
fn events_report_dead_letters_and_their_removal() {
    for (discard, expected) in [
        (false, EventKind::Redriven(event::Redriven { count: 2 })),
        (true, EventKind::Discarded(event::Discarded { count: 2 })),
    ] {
        let mut queue = Queue::new();
        queue.add(&["a", "b"]);
        let taken = queue.receive(ReceiveRequest { count: 2, ..Default::default() });
        queue.fail(&taken.messages);
        queue.events();
        queue.receive(ReceiveRequest { max_deliveries: 1, ..Default::default() });
        assert_eq!(queue.events(), [EventKind::DeadLettered(event::DeadLettered { count: 2 })]);
        let redrive = Operation::QueueRedrive(RedriveRequest { discard, ..Default::default() });
        queue.machine.apply::<RedriveResponse>(queue.id, redrive).unwrap();
        assert_eq!(queue.events(), [expected]);
    }
}

impl Queue {
    fn limit_deliveries(&mut self, max_deliveries: u32) {
        let options = Options { max_deliveries, ..Default::default() };
        self.machine.configure("q", synod_proto::primitive::v1::options::OfType::Queue(options));
    }
}

#[test]
fn message_is_a_dead_letter_as_soon_as_its_last_delivery_fails() {
    let failures: [fn(&mut Queue, u64) -> u64; 3] = [
        |queue, receipt| queue.reject(receipt, None),
        |queue, receipt| queue.reject(receipt, Some(1_000)),
        |queue, _| queue.machine.advance_ms(100),
    ];
    for (fail, (of_queue, of_request)) in failures.iter().flat_map(|fail| [(fail, (1, 0)), (fail, (9, 1))]) {
        let mut queue = Queue::new();
        queue.limit_deliveries(of_queue);
        queue.push(&["poison"], PushRequest { ttl_ms: Some(500), ..Default::default() });
        let received = queue.receive(ReceiveRequest { max_deliveries: of_request, ..Default::default() });
        queue.events();
        fail(&mut queue, received.messages[0].receipt);
        assert_eq!(queue.len(), [0, 0, 0, 1, 0]);
        let dead = EventKind::DeadLettered(event::DeadLettered { count: 1 });
        assert_eq!(queue.events(), [EventKind::Returned(event::Returned { count: 1 }), dead]);
        queue.machine.advance_ms(2_000);
        assert_eq!((queue.pop(1, false).len(), queue.len()), (0, [0, 0, 0, 1, 0]));
    }
}

#[test]
fn lower_maximum_of_deliveries_turns_ready_messages_into_dead_letters_in_steps() {
    let mut queue = Queue::new();
    (0..3).for_each(|_| queue.add(&["failed"; 100]));
    for taken in [100; 3].map(|count| queue.receive(ReceiveRequest { count, ..Default::default() })) {
        queue.fail(&taken.messages);
    }
    queue.add(&["new"]);
    queue.limit_deliveries(1);
    assert_eq!(queue.machine.advance_ms(0), 4);
    assert_eq!(queue.len(), [1, 0, 0, 300, 0]);
}

#[test]
fn failed_message_stays_ready_until_the_next_request_at_the_first_level() {
    let mut queue = Queue::new();
    queue.machine.level = synod_types::FeatureLevel::FIRST;
    queue.limit_deliveries(1);
    queue.add(&["poison"]);
    let (receipt, ..) = queue.take().unwrap();
    queue.reject(receipt, None);
    assert_eq!(queue.len(), [1, 0, 0, 0, 0]);
    assert_eq!((queue.take(), queue.len()), (None, [0, 0, 0, 1, 0]));
}

#[test]
fn withdrawal_can_name_the_session_of_the_request() {
    let mut queue = Queue::new();
    queue.machine.session = synod_types::SessionId(7);
    queue.receive(ReceiveRequest { max_wait_ms: Some(10_000), ..Default::default() });
    queue.machine.session = synod_types::SessionId(0);
    for (session_id, was_waiting) in [(0, false), (8, false), (7, true), (7, false)] {
        let withdraw = WithdrawRequest { request_id: "r1".into(), session_id, ..Default::default() };
        let done = queue.machine.apply(queue.id, Operation::QueueWithdraw(withdraw));
        assert_eq!(done, Ok(WithdrawResponse { was_waiting, returned: 0 }), "{session_id}");
    }
}

#[test]
fn redrive_of_one_dead_letter_leaves_the_others() {
    let mut queue = Queue::new();
    queue.add(&["a", "b", "c"]);
    let taken = queue.receive(ReceiveRequest { count: 3, max_deliveries: 1, ..Default::default() });
    queue.fail(&taken.messages);
    let list = Query::QueueList(ListRequest { dead: true, ..Default::default() });
    let dead = queue.machine.query::<ListResponse>(queue.id, list).unwrap().messages;
    for (letter, discard, moved, left) in [(1, false, 1, 2), (1, false, 0, 2), (2, true, 1, 1)] {
        let request =
            RedriveOneRequest { primitive: None, discard, dead_letter_id: dead[letter].dead_letter_id };
        let done = queue.machine.apply(queue.id, Operation::QueueRedriveOne(request));
        assert_eq!(done, Ok(RedriveResponse { moved, left }));
    }
    assert_eq!(queue.pop(9, false), ["b"]);
}

#[test]
fn large_value_is_stored_once_and_removed_with_its_message() {
    let large: &'static str = "x".repeat(1_000).leak();
    let limited = || ReceiveRequest { max_deliveries: 1, ..Default::default() };
    let redrive = |discard| Operation::QueueRedrive(RedriveRequest { discard, ..Default::default() });
    let ends: [&dyn Fn(&mut Queue); 7] = [
        &|queue| assert_eq!(queue.pop(1, false), [large]),
        &|queue| {
            let (receipt, value, _) = queue.take().unwrap();
            assert!(value == large && queue.acknowledge(receipt));
        },
        &|queue| assert!(queue.machine.advance_ms(1_000) > 0),
        &|queue| {
            queue.machine.advance_ms(950);
            queue.take().unwrap();
            queue.machine.advance_ms(100);
        },
        &|queue| {
            queue.receive(limited());
            queue.machine.advance_ms(100);
            queue.machine.apply::<()>(queue.id, redrive(true)).unwrap();
        },
        &|queue| {
            queue.receive(limited());
            queue.machine.advance_ms(100);
            queue.machine.apply::<()>(queue.id, redrive(false)).unwrap();
            assert_eq!(
                (queue.machine.store.payload_bytes(), queue.pop(1, false)),
                (1_000, vec![large.into()])
            );
        },
        &|queue| queue.machine.apply::<()>(queue.id, Operation::QueueClear(Default::default())).unwrap(),
    ];
    for (number, end) in ends.iter().enumerate() {
        let mut queue = Queue::new();
        queue.push(&[large], PushRequest { ttl_ms: Some(1_000), ..Default::default() });
        assert!(queue.machine.store.payload_bytes() == 1_000 && queue.machine.store.bytes() < 1_000);
        let listed: ListResponse =
            queue.machine.query(queue.id, Query::QueueList(Default::default())).unwrap();
        assert_eq!(shown(listed.messages).unwrap().1, large);
        end(&mut queue);
        assert!(queue.machine.is_empty(), "case {number}");
    }
}

#[test]
fn unstarted_message_keeps_its_place_and_its_count_of_deliveries() {
    let mut queue = Queue::new();
    queue.add(&["a", "b"]);
    for _ in 0..3 {
        let received = queue.receive(ReceiveRequest { max_deliveries: 1, ..Default::default() });
        let (receipt, value, deliveries) = shown(received.messages).unwrap();
        assert_eq!((value.as_str(), deliveries), ("a", 1));
        let reject = RejectRequest { receipts: vec![receipt; 2], unstarted: true, ..Default::default() };
        let done: RejectResponse = queue.machine.apply(queue.id, Operation::QueueReject(reject)).unwrap();
        assert_eq!((done.rejected, queue.len()), (1, [2, 0, 0, 0, 0]));
    }
}
