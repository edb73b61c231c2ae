//! IDs, headers, times and errors of messages.

use synod_proto::primitive::v1::delivery_failure::Cause;
use synod_types::FeatureLevel;

use super::*;

fn by_worker() -> ReceiveRequest {
    ReceiveRequest { worker: "w".into(), ..Default::default() }
}

#[test]
fn message_keeps_its_record_and_shows_its_state_until_it_is_acknowledged() {
    let mut queue = Queue::new();
    queue.machine.wall_offset_ms = Some(5);
    let record = MessageRecord { headers: vec![header("tenant", "eu")], ..with_id("a") };
    queue.push(
        &["job"],
        PushRequest { records: vec![record.clone()], delay_ms: Some(50), ..Default::default() },
    );
    let expect = |queue: &mut Queue, state: MessageState, due_in_ms: Option<u64>, worker: &str| {
        queue.machine.advance_ms(10);
        let found = queue.get("a").unwrap();
        assert_eq!(
            (found.state(), found.age_ms, found.due_in_ms, &*found.worker),
            (state, Some(10), due_in_ms, worker)
        );
        assert_eq!(queue.list(state), [found]);
    };
    expect(&mut queue, MessageState::Delayed, Some(40), "");
    queue.machine.advance_ms(40);
    expect(&mut queue, MessageState::Ready, None, "");
    let receipt = queue.receive(by_worker()).messages[0].receipt;
    expect(&mut queue, MessageState::Running, Some(90), "w");
    queue
        .settle(receipt, RejectRequest { error: "€".repeat(500), delay_ms: Some(500), ..Default::default() });
    expect(&mut queue, MessageState::Retrying, Some(490), "w");
    queue.retry("a");
    let receipt = queue.receive(by_worker()).messages[0].receipt;
    queue.settle(receipt, RejectRequest { dead: true, ..Default::default() });
    expect(&mut queue, MessageState::Dead, None, "w");
    let last_failure = queue.get("a").unwrap().failure;
    assert_eq!(last_failure.unwrap().cause(), Cause::Terminated);
    queue.retry("a");
    let last = queue.receive(by_worker()).messages.remove(0);
    let expected = MessageRecord {
        pushed_ms: 1_000_005,
        deliveries: 1,
        last_error: "€".repeat(341),
        last_failure,
        ..record
    };
    assert_eq!((last.record, last.failure), (Some(expected), None));
    assert!(queue.acknowledge(last.receipt) && queue.get("a").is_none());
    queue.machine.advance_ms(120_000);
    assert!(queue.machine.is_empty());
}

#[test]
fn first_of_equal_ids_wins_and_a_clear_ends_the_windows() {
    for front in [false, true] {
        let mut queue = Queue::new();
        let (values, records) =
            (vec!["1".into(), "2".into(), "3".into()], ["@a", "b", "@a"].map(with_id).to_vec());
        let pushed: PushResponse =
            queue.run(Operation::QueuePush(PushRequest { values, records, front, ..Default::default() }));
        assert!(pushed.results.iter().map(|result| result.duplicate).eq([false, false, true]));
        assert_eq!(queue.events(), [EventKind::Pushed(event::Pushed { count: 2 })]);
        assert_eq!(queue.pop(9, false), ["1", "2"]);
        queue.machine.advance_ms(119_999);
        assert!(queue.enqueue("@a", PushRequest::default()).duplicate);
        queue.run::<()>(Operation::QueueClear(Default::default()));
        assert!(queue.machine.is_empty());
    }
}

#[test]
fn assigned_id_names_no_later_message_and_can_be_imported() {
    let mut queue = Queue::new();
    let id = queue.enqueue("", PushRequest { front: true, priority: 255, ..Default::default() }).id;
    assert!(queue.enqueue(&id, PushRequest::default()).duplicate);
    assert_eq!(queue.get(&id.replace('@', "@1")), None);
    queue.pop(1, false);
    queue.enqueue("", PushRequest { front: true, priority: 255, ..Default::default() });
    assert_eq!(queue.get(&id), None);
    assert!(!queue.enqueue(&id, PushRequest { dead: true, ..Default::default() }).duplicate);
    assert_eq!(queue.retry(&id), MessageState::Dead);
    assert!(queue.pop(9, false).len() == 2 && queue.machine.is_empty());
}

#[test]
fn invalid_push_names_its_reason() {
    let of = |record| PushRequest { records: vec![record], ..Default::default() };
    let with_headers = |headers| of(MessageRecord { headers, ..Default::default() });
    for (request, reason) in [
        (of(with_id(&"x".repeat(256))), "id has 256 bytes"),
        (of(with_id("a\nb")), "control character"),
        (of(MessageRecord { excused: 1, ..Default::default() }), "excused is 1"),
        (of(MessageRecord { pushed_ms: u64::MAX, ..Default::default() }), "pushed_ms"),
        (with_headers(vec![header("", "")]), "header is empty"),
        (with_headers(vec![header("a", ""); 2]), "two headers"),
        (with_headers(vec![header("a", ""); 65]), "65 headers"),
        (with_headers(vec![header("a", &"x".repeat(8_192))]), "8193 bytes"),
        (PushRequest { records: vec![with_id(""); 2], ..Default::default() }, "2 records"),
        (PushRequest { duplicate_window_ms: Some(u64::MAX), ..Default::default() }, "duplicate_window_ms"),
        (PushRequest { dead: true, delay_ms: Some(1), ..Default::default() }, "delay_ms"),
        (
            PushRequest { delay_ms: Some(7), ttl_ms: Some(7), ..Default::default() },
            "7 ms, and its TTL of 7 ms",
        ),
    ] {
        let (mut queue, request) = (Queue::new(), PushRequest { values: vec!["job".into()], ..request });
        assert_eq!(
            queue.machine.apply::<()>(queue.id, Operation::QueuePush(request)),
            Err(ErrorCode::Invalid)
        );
        assert!(queue.machine.last_error().contains(reason), "{}", queue.machine.last_error());
    }
}

#[test]
fn other_invalid_requests_are_rejected() {
    let mut queue = Queue::new();
    let receive = ReceiveRequest {
        request_id: "r".into(),
        visibility_ms: 100,
        worker: "w".repeat(129),
        ..Default::default()
    };
    for command in [
        Operation::QueueReceive(receive),
        Operation::QueueReject(RejectRequest { excused: true, unstarted: true, ..Default::default() }),
        Operation::QueueReject(RejectRequest { dead: true, delay_ms: Some(1), ..Default::default() }),
        Operation::QueueCancel(Default::default()),
        Operation::QueueRetry(Default::default()),
    ] {
        assert_eq!(queue.machine.apply::<()>(queue.id, command), Err(ErrorCode::Invalid));
    }
    for query in [
        Query::QueueGet(Default::default()),
        Query::QueueList(ListRequest { state: 6, ..Default::default() }),
    ] {
        assert_eq!(queue.machine.query::<()>(queue.id, query), Err(ErrorCode::Invalid));
    }
}

#[test]
fn bug_delay_beyond_the_default_ttl_is_rejected_from_level_4() {
    for (level, expected) in [(3, Ok(())), (4, Err(ErrorCode::Invalid))] {
        let (mut machine, options) =
            (Machine::new(), Options { default_ttl_ms: 2_000, ..Default::default() });
        machine.level = FeatureLevel(level);
        let id = machine.configure("q", synod_proto::primitive::v1::options::OfType::Queue(options));
        let push = PushRequest { values: vec!["job".into()], delay_ms: Some(4_000), ..Default::default() };
        assert_eq!(machine.apply::<()>(id, Operation::QueuePush(push)), expected);
    }
}

#[test]
fn messages_of_level_3_are_listed_and_get_an_id_with_their_next_state() {
    let mut queue = Queue::new();
    queue.machine.level = FeatureLevel(3);
    queue.add(&["dead", "running", "ready"]);
    let first = queue.receive(ReceiveRequest { max_deliveries: 1, ..Default::default() }).messages.remove(0);
    assert_eq!((queue.reject(first.receipt, None), first.record), (1, None));
    queue.take().unwrap();
    let delayed = || PushRequest { delay_ms: Some(100), ..Default::default() };
    queue.push(&["old 1", "old 2"], delayed());
    let ready = queue.list(MessageState::Ready).remove(0).record.unwrap();
    assert_eq!((queue.age_ms(), ready.pushed_ms), (None, 0));

    queue.machine.level = FeatureLevel::LATEST;
    queue.push(&["new 1", "new 2"], delayed());
    for (state, expected) in [
        (MessageState::Delayed, vec![true, true, false, false]),
        (MessageState::Running, vec![true]),
        (MessageState::Dead, vec![true]),
    ] {
        assert!(
            queue.list(state).into_iter().map(|it| it.record.unwrap().id.is_empty()).eq(expected),
            "{state:?}"
        );
    }
    queue.machine.advance_ms(100);
    assert_eq!(queue.age_ms(), Some(100));
    queue.run::<()>(Operation::QueueRedrive(Default::default()));
    let all = queue.receive(ReceiveRequest { count: 9, ..Default::default() }).messages;
    let values = Vec::from_iter(all.iter().map(|message| message.value.clone()));
    assert_eq!(values, ["running", "ready", "old 1", "old 2", "new 1", "new 2", "dead"]);
    assert_eq!(queue.get(&ready.id).unwrap().value, "ready");
    for message in all {
        assert_eq!(queue.cancel(&message.record.unwrap().id), MessageState::Running);
    }
    assert!(queue.machine.is_empty());
}

#[test]
fn age_is_that_of_the_oldest_ready_message_of_any_priority_and_end() {
    for (priority, front) in [(0, false), (0, true), (255, false), (255, true)] {
        let mut queue = Queue::new();
        queue.push(&["delayed"], PushRequest { delay_ms: Some(1_400), ..Default::default() });
        queue.machine.advance_ms(1_000);
        assert_eq!(queue.age_ms(), None);
        queue.push(&["oldest"], PushRequest { priority, front, ..Default::default() });
        queue.machine.advance_ms(500);
        for (priority, front) in [(priority, false), (priority, true), (7, false)] {
            queue.push(&["new"; 20], PushRequest { priority, front, ..Default::default() });
        }
        assert_eq!(queue.age_ms(), Some(500), "{priority} {front}");
    }
}

#[test]
fn withdrawal_returns_the_unseen_message_of_a_waiting_request_to_the_next_one() {
    let mut queue = Queue::new();
    for worker in ["lost", "next"] {
        let (worker, max_wait_ms) = (worker.to_owned(), Some(1_000));
        queue.receive(ReceiveRequest { worker, max_wait_ms, max_deliveries: 1, ..Default::default() });
    }
    queue.enqueue("a", PushRequest::default());
    for (after, returned) in [(u64::MAX, 0), (0, 1), (0, 0)] {
        let request =
            WithdrawRequest { request_id: "r1".into(), unseen_after: Some(after), ..Default::default() };
        assert_eq!(queue.run::<WithdrawResponse>(Operation::QueueWithdraw(request)).returned, returned);
    }
    let found = queue.get("a").unwrap();
    assert_eq!((&*found.worker, found.deliveries), ("next", 1));
}

#[test]
fn full_partition_delivers_and_settles_without_the_texts() {
    let mut queue = Queue::new();
    for id in ["a", "b", "c"] {
        queue.enqueue(id, PushRequest::default());
    }
    queue.add(&["filler"; 100]);
    queue.machine.limits.state_bytes = queue.machine.store.bytes();
    let received = queue.receive(ReceiveRequest { count: 2, ..by_worker() }).messages;
    queue.machine.limits.state_bytes = 1;
    queue.settle(
        received[0].receipt,
        RejectRequest { error: "e".into(), delay_ms: Some(50), ..Default::default() },
    );
    assert!(queue.acknowledge(received[1].receipt) && queue.pop(1, false) == ["job"]);
    let found = queue.get("a").unwrap();
    assert!(found.worker.is_empty() && found.record.unwrap().last_error.is_empty());
    assert_eq!(queue.cancel("a"), MessageState::Retrying);
}

#[test]
fn headers_count_toward_the_size_of_a_delivery() {
    let mut queue = Queue::new();
    let record = MessageRecord { headers: vec![header("h", &"x".repeat(8_191))], ..Default::default() };
    queue.push(&["job"; 128], PushRequest { records: vec![record; 128], ..Default::default() });
    assert_eq!(queue.receive(ReceiveRequest { count: 128, ..Default::default() }).messages.len(), 127);
}

#[test]
fn bug_retry_beyond_the_ttl_ends_with_the_ttl() {
    for ttl_ms in [10, 80] {
        let mut queue = Queue::new();
        queue.enqueue("a", PushRequest { ttl_ms: Some(ttl_ms), ..Default::default() });
        let receipt = queue.receive(by_worker()).messages[0].receipt;
        queue.machine.advance_ms(50);
        queue.reject(receipt, Some(3_600_000));
        assert_eq!(queue.get("a").is_some(), ttl_ms == 80);
        queue.machine.advance_ms(30);
        assert_eq!((queue.retry("a"), queue.len()), (MessageState::Unspecified, [0; 5]));
    }
}
