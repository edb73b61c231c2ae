//! Tests of the consumers of a stream.

use std::collections::BTreeSet;

use bytes::Bytes;
use proptest::prelude::*;
use synod_effort::by_effort;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::event::Event as AnyEvent;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{Command, Delete, FenceGuard};
use synod_proto::stream::v1::consumer_options::Start as StartAt;
use synod_proto::stream::v1::event::Event as EventKind;
use synod_proto::stream::v1::*;
use synod_types::{ErrorCode, SessionId};

use super::Stream;

fn options() -> ConsumerOptions {
    ConsumerOptions { acknowledgment_wait_ms: 100, ..Default::default() }
}

/// The sequence numbers of deliveries.
fn sequences(deliveries: &[Delivery]) -> Vec<u64> {
    deliveries.iter().map(|delivery| delivery.message.as_ref().unwrap().sequence).collect()
}

impl Stream {
    pub(super) fn consumer(&mut self, name: &str, options: ConsumerOptions) -> Result<bool, ErrorCode> {
        let request =
            CreateConsumerRequest { name: name.into(), options: Some(options), ..Default::default() };
        let done: Result<CreateConsumerResponse, _> =
            self.machine.apply(self.id, Operation::StreamCreateConsumer(request));
        done.map(|done| done.created)
    }

    fn delete_consumer(&mut self, name: &str) -> bool {
        let request = DeleteConsumerRequest { name: name.into(), ..Default::default() };
        let done: DeleteConsumerResponse =
            self.machine.apply(self.id, Operation::StreamDeleteConsumer(request)).unwrap();
        done.deleted
    }

    fn request(
        &mut self,
        consumer: &str,
        count: u64,
        max_wait_ms: Option<u64>,
    ) -> Result<FetchResponse, ErrorCode> {
        self.requests += 1;
        let (request_id, consumer) = (format!("r{}", self.requests), consumer.to_owned());
        let request = FetchRequest { request_id, consumer, count, max_wait_ms, ..Default::default() };
        self.machine.apply(self.id, Operation::StreamFetch(request))
    }

    pub(super) fn fetch(&mut self, consumer: &str, count: u64) -> Vec<Delivery> {
        self.request(consumer, count, None).unwrap().deliveries
    }

    fn fetched(&mut self, consumer: &str, count: u64) -> Vec<u64> {
        sequences(&self.fetch(consumer, count))
    }

    fn end(&mut self, consumer: &str, deliveries: &[Delivery], failed: bool) -> u64 {
        let receipts = deliveries.iter().map(|delivery| delivery.receipt.clone()).collect();
        let request =
            AcknowledgeRequest { consumer: consumer.into(), receipts, failed, ..Default::default() };
        let done: AcknowledgeResponse =
            self.machine.apply(self.id, Operation::StreamAcknowledge(request)).unwrap();
        done.acknowledged
    }

    fn acknowledge(&mut self, consumer: &str, deliveries: &[Delivery]) -> u64 {
        self.end(consumer, deliveries, false)
    }

    fn reject(&mut self, consumer: &str, delivery: &Delivery, delay_ms: Option<u64>) -> u64 {
        let (consumer, receipts) = (consumer.into(), vec![delivery.receipt.clone()]);
        let request = RejectRequest { consumer, receipts, delay_ms, ..Default::default() };
        let done: RejectResponse = self.machine.apply(self.id, Operation::StreamReject(request)).unwrap();
        done.rejected
    }

    pub(super) fn extend(&mut self, consumer: &str, delivery: &Delivery) -> Bytes {
        let (consumer, receipts) = (consumer.into(), vec![delivery.receipt.clone()]);
        let request = ExtendRequest { consumer, receipts, ..Default::default() };
        let done: ExtendResponse = self.machine.apply(self.id, Operation::StreamExtend(request)).unwrap();
        done.receipts[0].clone()
    }

    pub(super) fn info_of(&mut self, consumer: &str) -> Consumer {
        let mut after = String::new();
        loop {
            let request = ListConsumersRequest { after, ..Default::default() };
            let page: ListConsumersResponse =
                self.machine.query(self.id, Query::StreamListConsumers(request)).unwrap();
            after = page.consumers.last().expect("the consumer exists").name.clone();
            if let Some(found) = page.consumers.into_iter().find(|found| found.name == consumer) {
                return found;
            }
        }
    }

    /// The outcomes of waiting requests since the last call, and the messages that failed.
    pub(super) fn events(&mut self) -> Vec<(String, Vec<u64>)> {
        let shown = |event| match event {
            AnyEvent::Stream(Event { event: Some(EventKind::Delivered(event)) }) => {
                Some((event.request_id, sequences(&event.deliveries)))
            }
            AnyEvent::Stream(Event { event: Some(EventKind::GaveUp(event)) }) => {
                Some((event.request_id, Vec::new()))
            }
            AnyEvent::Stream(Event { event: Some(EventKind::Failed(event)) }) => {
                Some((event.consumer, vec![event.sequence]))
            }
            _ => None,
        };
        self.machine.take_events().into_iter().filter_map(shown).collect()
    }
}

#[test]
fn each_consumer_gets_the_messages_that_match_in_order() {
    let mut stream = Stream::new();
    stream.publish(&["a.x", "b", "a.y", "a.x"]).unwrap();
    let filters = vec!["a.x".to_owned(), "b".to_owned()];
    assert_eq!(stream.consumer("some", ConsumerOptions { filters, ..options() }), Ok(true));
    assert_eq!(stream.consumer("all", options()), Ok(true));
    assert_eq!(stream.consumer("all", options()), Ok(false));
    assert_eq!((stream.fetched("all", 3), stream.fetched("all", 3)), (vec![1, 2, 3], vec![4]));
    assert_eq!((stream.fetched("some", 9), stream.fetched("some", 9)), (vec![1, 2, 4], vec![]));
    assert_eq!(stream.request("other", 1, None), Err(ErrorCode::NotFound));
    let changed = ConsumerOptions { filters: vec!["c".into()], ..options() };
    assert_eq!(stream.consumer("all", changed), Err(ErrorCode::AlreadyExists));
}

#[test]
fn message_is_delivered_again_unless_it_is_acknowledged() {
    let mut stream = Stream::new();
    stream.publish(&["a", "b"]).unwrap();
    stream.consumer("c", options()).unwrap();
    let first = stream.fetch("c", 2);
    assert_eq!(stream.acknowledge("c", &first[1..]), 1);
    stream.machine.advance_ms(99);
    assert!(stream.fetch("c", 2).is_empty());
    stream.machine.advance_ms(1);
    let again = stream.fetch("c", 2);
    assert_eq!((sequences(&again), again[0].deliveries), (vec![1], 2));
    assert_eq!(stream.acknowledge("c", &first), 0, "only the last receipt counts");
    assert_eq!((stream.acknowledge("c", &again), stream.acknowledge("c", &again)), (1, 0));
    stream.machine.advance_ms(1_000);
    assert!(stream.fetch("c", 2).is_empty());
    assert_eq!(stream.info_of("c").pending, 0);
}

#[test]
fn messages_are_delivered_again_in_the_order_of_their_deadlines_and_before_new_ones() {
    let mut stream = Stream::new();
    stream.publish(&["a", "b", "c"]).unwrap();
    stream.consumer("c", options()).unwrap();
    let first = stream.fetch("c", 1);
    stream.machine.advance_ms(10);
    let others = stream.fetch("c", 2);
    stream.machine.advance_ms(10);
    stream.publish(&["d"]).unwrap();
    assert_eq!(stream.reject("c", &others[1], None), 1);
    assert!(!stream.extend("c", &first[0]).is_empty());
    stream.machine.advance_ms(100);
    assert_eq!(stream.fetched("c", 9), [3, 2, 1, 4]);
}

#[test]
fn rejected_message_returns_after_its_delay_and_its_receipt_ends() {
    let mut stream = Stream::new();
    stream.publish(&["a"]).unwrap();
    stream.consumer("c", options()).unwrap();
    let first = stream.fetch("c", 1).remove(0);
    assert_eq!(stream.reject("c", &first, Some(100)), 1);
    assert_eq!(
        (stream.reject("c", &first, None), stream.acknowledge("c", std::slice::from_ref(&first))),
        (0, 0)
    );
    assert_eq!(stream.extend("c", &first), "");
    stream.machine.advance_ms(99);
    assert!(stream.fetch("c", 1).is_empty());
    stream.machine.advance_ms(1);
    let mut second = stream.fetch("c", 1).remove(0);
    stream.machine.advance_ms(60);
    second.receipt = stream.extend("c", &second);
    stream.machine.advance_ms(99);
    assert!(stream.fetch("c", 1).is_empty());
    assert_eq!(stream.acknowledge("c", &[second]), 1);
}

#[test]
fn message_that_was_delivered_too_often_stays_in_the_stream() {
    let mut stream = Stream::new();
    stream.publish(&["bad", "worse", "good"]).unwrap();
    stream.consumer("c", ConsumerOptions { max_deliveries: 2, ..options() }).unwrap();
    let bad = stream.fetch("c", 1);
    let worse = stream.fetch("c", 1);
    assert_eq!(stream.end("c", &worse, true), 1);
    assert_eq!(stream.events(), [("c".into(), vec![2])]);
    assert_eq!(stream.reject("c", &bad[0], None), 1);
    assert_eq!(stream.fetched("c", 1), [1]);
    stream.machine.advance_ms(100);
    assert_eq!(stream.fetched("c", 9), [3]);
    assert_eq!(stream.events(), [("c".into(), vec![1])]);
    assert_eq!((stream.list(""), stream.info_of("c").pending), (vec![1, 2, 3], 1));
}

#[test]
fn backoff_replaces_the_acknowledgment_wait() {
    let mut stream = Stream::new();
    stream.publish(&["a"]).unwrap();
    stream.consumer("c", ConsumerOptions { backoff_ms: vec![100, 300], ..options() }).unwrap();
    for wait_ms in [100, 300, 300] {
        assert_eq!(stream.fetched("c", 1), [1]);
        stream.machine.advance_ms(wait_ms - 1);
        assert!(stream.fetch("c", 1).is_empty());
        stream.machine.advance_ms(1);
    }
}

#[test]
fn leader_change_restarts_the_acknowledgment_wait() {
    let mut stream = Stream::new();
    stream.publish(&["a", "b"]).unwrap();
    stream.consumer("c", options()).unwrap();
    let first = stream.fetch("c", 2);
    stream.machine.change_leader_after_ms(150);
    assert_eq!(stream.reject("c", &first[1], None), 1);
    assert_eq!(stream.fetched("c", 2), [2], "a rejected message does not wait");
    let waiting = stream.request("c", 1, Some(1_000)).unwrap();
    stream.machine.advance_ms(99);
    assert!(waiting.waiting && stream.events().is_empty());
    stream.machine.advance_ms(1);
    assert_eq!(stream.events(), [("r3".into(), vec![1])]);
}

#[test]
fn waiting_requests_get_messages_in_the_order_of_arrival() {
    let mut stream = Stream::new();
    stream.consumer("c", ConsumerOptions { filters: vec!["a".into()], ..options() }).unwrap();
    for max_wait_ms in [50, 1_000, 1_000, 1_000] {
        assert!(stream.request("c", 1, Some(max_wait_ms)).unwrap().waiting);
    }
    stream.machine.advance_ms(50);
    assert_eq!(stream.events(), [("r1".into(), vec![])]);
    stream.publish(&["x", "a", "x", "a"]).unwrap();
    assert_eq!(stream.events(), [("r2".into(), vec![2]), ("r3".into(), vec![4])]);
    assert_eq!(stream.info_of("c").waiting, 1);
    stream.machine.advance_ms(100);
    assert_eq!(stream.events(), [("r4".into(), vec![2])], "a message that returns is delivered too");
    assert_eq!(stream.fetched("c", 9), [4]);
    stream.machine.session = SessionId(7);
    assert!(stream.request("c", 1, Some(1_000)).unwrap().waiting);
    stream.machine.end_session(SessionId(7));
    assert_eq!((stream.events(), stream.info_of("c").waiting), (vec![("r6".into(), vec![])], 0));
}

#[test]
fn many_waiting_consumers_are_served_in_steps() {
    let mut stream = Stream::new();
    for number in 0..4 {
        stream.consumer(&number.to_string(), options()).unwrap();
        stream.request(&number.to_string(), 1, Some(60_000)).unwrap();
    }
    let large = NewMessage { subject: "a".into(), payload: vec![0; 600_000].into(), ..Default::default() };
    let request = PublishRequest { messages: vec![large], ..Default::default() };
    stream.machine.apply::<PublishResponse>(stream.id, Operation::StreamPublish(request)).unwrap();
    assert_eq!(stream.events().len(), 2, "one command delivers about 1 MiB");
    stream.machine.advance_ms(0);
    assert_eq!(stream.events().len(), 2);
}

#[test]
fn at_level_2_messages_that_do_not_match_are_skipped_in_steps() {
    let mut stream = Stream::new();
    stream.machine.level = synod_types::FeatureLevel(2);
    for _ in 0..30 {
        stream.publish(&["x"; 100]).unwrap();
    }
    stream.publish(&["a"]).unwrap();
    stream.consumer("c", ConsumerOptions { filters: vec!["a".into()], ..options() }).unwrap();
    assert!(stream.request("c", 1, None).unwrap().waiting, "one command examines only some of them");
    stream.machine.advance_ms(0);
    assert_eq!(stream.events(), [("r1".into(), vec![3_001])]);
}

#[test]
fn fetch_that_has_done_its_share_of_work_continues_in_timers() {
    let mut stream = Stream::new();
    // Each token is compared with the filter.
    let [other, wanted] = ["x", "a"].map(|last| "t.".repeat(120) + last);
    for _ in 0..300 {
        stream.publish(&[other.as_str(); 100]).unwrap();
    }
    stream.publish(&[&wanted]).unwrap();
    stream.consumer("c", ConsumerOptions { filters: vec![wanted], ..options() }).unwrap();
    let start = stream.machine.meter.total();
    assert!(stream.request("c", 1, None).unwrap().waiting);
    assert!(stream.machine.meter.since(start) < crate::Meter::BUDGET / 2);
    stream.machine.advance_ms(0);
    assert_eq!(stream.events(), [("r1".into(), vec![30_001])]);
}

#[test]
fn consumer_with_too_many_pending_messages_gets_no_new_ones() {
    let mut stream = Stream::new();
    stream.publish(&["a", "b", "c"]).unwrap();
    stream.consumer("c", ConsumerOptions { max_pending: 2, ..options() }).unwrap();
    let first = stream.fetch("c", 9);
    assert_eq!(sequences(&first), [1, 2]);
    assert!(stream.request("c", 1, Some(50)).unwrap().waiting);
    assert_eq!(stream.acknowledge("c", &first[..1]), 1);
    assert_eq!(stream.events(), [("r2".into(), vec![3])]);
}

#[test]
fn acknowledgment_of_all_includes_earlier_messages() {
    let mut stream = Stream::new();
    stream.publish(&["a"; 5]).unwrap();
    let acknowledgment = Acknowledgment::All.into();
    stream.consumer("c", ConsumerOptions { acknowledgment, ..options() }).unwrap();
    let first = stream.fetch("c", 5);
    assert_eq!(stream.acknowledge("c", &first[2..3]), 3);
    stream.machine.advance_ms(100);
    assert_eq!(stream.fetched("c", 9), [4, 5]);
}

#[test]
fn bug_acknowledgment_of_a_removed_message_includes_earlier_messages() {
    let mut stream = Stream::new();
    stream.publish(&["a"; 5]).unwrap();
    let acknowledgment = Acknowledgment::All.into();
    stream.consumer("c", ConsumerOptions { acknowledgment, max_pending: 5, ..options() }).unwrap();
    let first = stream.fetch("c", 5);
    assert!(stream.remove(1) && stream.remove(5));
    assert!(stream.fetch("c", 5).is_empty());
    assert_eq!(stream.acknowledge("c", &first[4..]), 4, "only message 1 is no longer pending");
    stream.machine.advance_ms(100);
    assert!(stream.fetch("c", 5).is_empty());
}

#[test]
fn consumer_starts_where_its_options_say() {
    let mut stream = Stream::new();
    stream.publish(&["a", "b"]).unwrap();
    stream.machine.advance_ms(1_000);
    let time_ms = stream.machine.now.get();
    stream.publish(&["a", "c", "b"]).unwrap();
    let at = |start: Start| Some(StartAt::StartAt(start.into()));
    for (start, expected) in [
        (None, &[1, 2, 3, 4, 5, 6][..]),
        (at(Start::First), &[1, 2, 3, 4, 5, 6]),
        (at(Start::New), &[6]),
        (at(Start::Last), &[5, 6]),
        (at(Start::LastPerSubject), &[3, 4, 5, 6]),
        (Some(StartAt::StartSequence(4)), &[4, 5, 6]),
        (Some(StartAt::StartSequence(9)), &[]),
        (Some(StartAt::StartTimeMs(time_ms)), &[3, 4, 5, 6]),
        (Some(StartAt::StartTimeMs(time_ms + 1)), &[6]),
    ] {
        let mut stream = Stream { machine: stream.machine.restored(), ..stream };
        let acknowledgment = Acknowledgment::None.into();
        stream.consumer("c", ConsumerOptions { start, acknowledgment, ..options() }).unwrap();
        stream.publish(&["a"]).unwrap();
        assert_eq!(stream.fetched("c", 9), expected, "{start:?}");
        assert!(stream.fetch("c", 9).is_empty() && stream.info_of("c").pending == 0);
    }
}

#[test]
fn consumer_finds_the_last_message_that_matches_however_old_it_is() {
    let mut stream = Stream::new();
    stream.publish(&["a.x", "b"]).unwrap();
    for _ in 0..20 {
        stream.publish(&["c"; 100]).unwrap();
    }
    let start = Some(StartAt::StartAt(Start::Last.into()));
    for (filters, expected) in [(&["a.x"][..], 1), (&["a.*"], 1), (&["a.*", "b"], 2), (&["d", "a.x", "b"], 2)]
    {
        let filters = filters.iter().map(|filter| (*filter).to_owned()).collect();
        stream.consumer("last", ConsumerOptions { filters, start, ..options() }).unwrap();
        assert_eq!(stream.fetched("last", 1), [expected]);
        stream.delete_consumer("last");
    }
}

#[test]
fn removed_messages_do_not_count_toward_the_maximum_of_pending_ones() {
    let mut stream = Stream::new();
    stream.consumer("c", ConsumerOptions { max_pending: 2, ..options() }).unwrap();
    stream.publish(&["a"; 4]).unwrap();
    assert_eq!(stream.fetched("c", 9), [1, 2]);
    assert!(stream.request("c", 9, Some(1_000)).unwrap().waiting);
    assert!(stream.remove(2));
    assert_eq!(stream.events(), [("r2".to_owned(), vec![3])]);
    stream.purge(PurgeRequest::default());
    stream.publish(&["a"; 3]).unwrap();
    assert_eq!(stream.fetched("c", 9), [5, 6]);
}

#[test]
fn bug_waiting_fetch_with_an_outdated_token_gets_no_message() {
    let send = |stream: &mut Stream, fence, operation| {
        let (primitive, guard) = (stream.id.get(), Some(FenceGuard { lock: 1, fence }));
        let command = Command { primitive, guard, operation: Some(operation), ..Default::default() };
        stream.machine.apply_encoded(command).unwrap();
    };
    let fetch = |request_id: &str| {
        let (request_id, consumer) = (request_id.to_owned(), "c".to_owned());
        Operation::StreamFetch(FetchRequest {
            request_id,
            consumer,
            max_wait_ms: Some(1_000),
            ..Default::default()
        })
    };
    let mut stream = Stream::new();
    stream.consumer("c", options()).unwrap();
    send(&mut stream, 6, fetch("first"));
    send(&mut stream, 7, fetch("second"));
    stream.publish(&["a"]).unwrap();
    assert_eq!(stream.events(), [("first".to_owned(), vec![]), ("second".to_owned(), vec![1])]);

    send(&mut stream, 7, fetch("third"));
    let publish = PublishRequest { messages: vec![super::message("a")], ..Default::default() };
    send(&mut stream, 8, Operation::StreamPublish(publish));
    assert_eq!(stream.events(), [("third".to_owned(), vec![])], "the token of the running command counts");
    assert_eq!(stream.fetched("c", 9), [2]);
}

#[test]
fn consumers_continue_after_all_messages_were_purged() {
    for retention in [Retention::Limits, Retention::Interest, Retention::WorkQueue] {
        let mut stream = Stream::with(Options { retention: retention.into(), ..Default::default() });
        stream.consumer("c", options()).unwrap();
        stream.publish(&["a", "b", "c"]).unwrap();
        let delivered = stream.fetch("c", 2);
        assert_eq!(stream.purge(PurgeRequest::default()), 3);
        stream.publish(&["d"]).unwrap();
        stream.machine.advance_ms(100);
        let last = stream.fetch("c", 9);
        assert_eq!(sequences(&last), [4], "purged messages are not delivered again");
        assert_eq!((stream.acknowledge("c", &delivered), stream.acknowledge("c", &last)), (0, 1));
        assert_eq!(stream.info_of("c").pending, 0);
        assert_eq!(stream.list("").len(), usize::from(retention == Retention::Limits));
    }
}

#[test]
fn work_queue_removes_acknowledged_messages() {
    let mut stream = Stream::with(Options { retention: Retention::WorkQueue.into(), ..Default::default() });
    stream.publish(&["a.x", "b", "a.y"]).unwrap();
    let of = |filter: &str| ConsumerOptions { filters: vec![filter.into()], ..options() };
    stream.consumer("a", of("a.>")).unwrap();
    stream.consumer("b", of("b")).unwrap();
    for invalid in [
        options(),
        of("a.x"),
        ConsumerOptions { acknowledgment: Acknowledgment::None.into(), ..of("c") },
        ConsumerOptions { start: Some(StartAt::StartSequence(2)), ..of("c") },
    ] {
        assert_eq!(stream.consumer("c", invalid), Err(ErrorCode::Invalid));
    }
    let first = stream.fetch("a", 9);
    assert_eq!(stream.acknowledge("a", &first[..1]), 1);
    assert_eq!(stream.list(""), [2, 3]);
    stream.machine.advance_ms(100);
    assert_eq!(stream.fetched("a", 9), [3]);
}

#[test]
fn messages_stay_until_all_interested_consumers_have_acknowledged_them() {
    let mut stream = Stream::with(Options { retention: Retention::Interest.into(), ..Default::default() });
    assert_eq!(stream.publish(&["a"]), Ok(vec![(1, false)]));
    assert!(stream.list("").is_empty(), "no consumer needs the message");
    let of = |filter: &str| ConsumerOptions { filters: vec![filter.into()], ..options() };
    stream.consumer("all", options()).unwrap();
    stream.consumer("a", of("a")).unwrap();
    stream.consumer("slow", of("a")).unwrap();
    stream.publish(&["a", "b", "a"]).unwrap();
    let (all, a) = (stream.fetch("all", 9), stream.fetch("a", 9));
    assert_eq!(stream.acknowledge("all", &all), 3);
    assert_eq!(stream.list(""), [2, 4], "only one consumer wanted the other message");
    assert_eq!(stream.acknowledge("a", &a[..1]), 1);
    assert_eq!(stream.fetched("slow", 1), [2]);
    assert!(stream.delete_consumer("slow") && !stream.delete_consumer("slow"));
    assert_eq!(stream.list(""), [4], "a deleted consumer does not count");
    assert_eq!(stream.acknowledge("a", &a[1..]), 1);
    assert!(stream.list("").is_empty());
}

#[test]
fn unused_consumer_expires_unless_a_request_waits() {
    let mut stream = Stream::new();
    stream.publish(&["a"]).unwrap();
    stream.consumer("c", ConsumerOptions { inactive_ms: Some(1_000), ..options() }).unwrap();
    stream.machine.advance_ms(900);
    let first = stream.fetch("c", 1);
    assert_eq!(stream.acknowledge("c", &first), 1);
    assert!(stream.request("c", 1, Some(2_000)).unwrap().waiting);
    stream.machine.change_leader_after_ms(2_500);
    stream.machine.advance_ms(999);
    assert_eq!(stream.info().consumers, 1);
    stream.machine.advance_ms(1);
    assert_eq!(stream.info().consumers, 0);
    assert_eq!(stream.request("c", 1, None), Err(ErrorCode::NotFound));
}

#[test]
fn deletion_ends_waiting_requests_and_leaves_no_state() {
    let mut stream = Stream::new();
    stream.publish(&["a"]).unwrap();
    stream.consumer("c", ConsumerOptions { inactive_ms: Some(1_000), ..options() }).unwrap();
    stream.fetch("c", 1);
    stream.request("c", 1, Some(1_000)).unwrap();
    stream.machine.apply::<()>(stream.id, Operation::Delete(Delete {})).unwrap();
    assert_eq!(stream.events(), [("r2".into(), vec![])]);
    stream.machine.advance_ms(0);
    assert!(stream.machine.is_empty());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(by_effort(16, 256)))]

    /// Also on a replica that was restored from a snapshot.
    #[test]
    fn every_message_is_delivered_until_it_is_acknowledged_and_never_afterward(
        steps in prop::collection::vec((0u8..10, 0u64..20), 1..150),
        retention in 0i32..3,
        restored_at in 0usize..150,
    ) {
        let mut stream = Stream::with(Options { retention, ..Default::default() });
        stream.consumer("c", options()).unwrap();
        let (mut held, mut done, mut last) = (Vec::<Delivery>::new(), BTreeSet::new(), 0);
        for (at, (kind, number)) in steps.into_iter().enumerate() {
            if at == restored_at {
                stream.machine = stream.machine.restored();
            }
            let chosen = (!held.is_empty()).then(|| number as usize % held.len());
            match (kind, chosen) {
                (0..3, _) => {
                    last += 1;
                    stream.publish(&["a"]).unwrap();
                }
                (3 | 4, _) => {
                    let fetched = stream.fetch("c", number % 5 + 1);
                    prop_assert!(sequences(&fetched).iter().all(|sequence| !done.contains(sequence)));
                    held.extend(fetched);
                }
                (5 | 6, Some(chosen)) => {
                    let delivery = held.swap_remove(chosen);
                    if stream.acknowledge("c", std::slice::from_ref(&delivery)) == 1 {
                        done.extend(sequences(&[delivery]));
                    }
                }
                (7, Some(chosen)) => {
                    stream.reject("c", &held[chosen], Some(number));
                }
                (8, Some(chosen)) => {
                    stream.extend("c", &held[chosen]);
                }
                _ => {
                    stream.machine.advance_ms(number * 5);
                }
            }
        }
        stream.machine.advance_ms(2_000);
        let (mut left, messages) = (BTreeSet::new(), stream.info().messages);
        loop {
            let fetched = stream.fetch("c", 9);
            if fetched.is_empty() {
                break;
            }
            // A client gets only one suspect at a time.
            stream.acknowledge("c", &fetched);
            left.extend(sequences(&fetched));
        }
        let expected: BTreeSet<_> = (1..=last).filter(|sequence| !done.contains(sequence)).collect();
        prop_assert_eq!(&left, &expected);
        let stored = if retention == 0 { last } else { expected.len() as u64 };
        prop_assert_eq!(messages, stored);
    }
}

/// Options with which no wait ends during a test.
fn patient(max_pending: u32) -> ConsumerOptions {
    ConsumerOptions { max_pending, acknowledgment_wait_ms: 3_600_000, ..Default::default() }
}

#[test]
fn message_that_a_limit_removes_is_no_longer_pending() {
    for acknowledgment in [Acknowledgment::Explicit, Acknowledgment::All] {
        for limit in [
            Options { max_age_ms: 100, ..Default::default() },
            Options { max_messages: 1, ..Default::default() },
            Options { max_messages_per_subject: 1, ..Default::default() },
            Options { max_bytes: 100, ..Default::default() },
        ] {
            let mut stream = Stream::with(limit.clone());
            stream
                .consumer("c", ConsumerOptions { acknowledgment: acknowledgment.into(), ..patient(1) })
                .unwrap();
            stream.publish(&["a"]).unwrap();
            assert_eq!(stream.fetched("c", 1), [1]);
            assert!(stream.request("c", 1, Some(1_000)).unwrap().waiting);
            stream.machine.advance_ms(100);
            stream.publish(&["a"]).unwrap();
            stream.machine.advance_ms(0);
            assert_eq!(stream.events(), [("r2".into(), vec![2])], "{limit:?}");
            assert_eq!(stream.info_of("c").pending, 1, "{limit:?}");
        }
    }
}

#[test]
fn removed_message_is_pending_only_while_its_receipt_covers_a_stored_one() {
    let mut stream = Stream::new();
    stream
        .consumer("c", ConsumerOptions { acknowledgment: Acknowledgment::All.into(), ..patient(0) })
        .unwrap();
    stream.publish(&["a"; 3]).unwrap();
    stream.fetch("c", 3);
    stream.remove(2);
    assert_eq!(stream.info_of("c").pending, 3);
    stream.remove(1);
    assert_eq!(stream.info_of("c").pending, 1);
}

#[test]
fn pending_messages_are_forgotten_in_steps_and_leave_no_state() {
    use synod_storage::state::StateRead as _;
    let mut stream = Stream::new();
    stream.consumer("a", patient(0)).unwrap();
    (0..5).for_each(|_| drop(stream.publish(&["a"; 100]).unwrap()));
    let fetch_all = |stream: &mut Stream, name| (0..5).for_each(|_| drop(stream.fetch(name, 100)));
    fetch_all(&mut stream, "a");
    let records = stream.machine.store.len();
    stream.consumer("b", patient(0)).unwrap();
    fetch_all(&mut stream, "b");
    stream.delete_consumer("b");
    assert_eq!((stream.machine.advance_ms(0), stream.machine.store.len()), (2, records));
    stream.purge(PurgeRequest::default());
    assert_eq!(stream.info_of("a").pending, 300);
    stream.machine.advance_ms(0);
    assert_eq!(stream.info_of("a").pending, 0);
    stream.delete_consumer("a");
    assert_eq!(stream.machine.store.len(), 3, "the header, and two records of the registry");
}

#[test]
fn message_fails_as_soon_as_its_last_delivery_does() {
    let mut stream = Stream::new();
    stream.consumer("c", ConsumerOptions { max_deliveries: 2, ..options() }).unwrap();
    stream.publish(&["a"; 3]).unwrap();
    for first in stream.fetch("c", 3) {
        stream.reject("c", &first, None);
    }
    let last = stream.fetch("c", 2);
    assert_eq!(stream.reject("c", &last[0], Some(1_000)), 1);
    assert_eq!(stream.events(), [("c".into(), vec![1])]);
    stream.machine.change_leader_after_ms(50);
    stream.machine.advance_ms(99);
    assert_eq!((stream.info_of("c").pending, stream.events().len()), (2, 0));
    stream.machine.advance_ms(1);
    assert_eq!((stream.info_of("c").pending, stream.events()), (1, vec![("c".into(), vec![2])]));
    stream.consumer("c", ConsumerOptions { max_deliveries: 1, ..options() }).unwrap();
    stream.machine.advance_ms(0);
    assert_eq!((stream.info_of("c").pending, stream.events()), (0, vec![("c".into(), vec![3])]));
}

#[test]
fn consumer_does_not_expire_while_a_client_can_work_on_its_message() {
    for (acknowledges, left_ms) in [(true, 100), (false, 3_599_000)] {
        let mut stream = Stream::new();
        stream.publish(&["a"]).unwrap();
        stream.consumer("c", ConsumerOptions { inactive_ms: Some(100), ..patient(0) }).unwrap();
        let deliveries = stream.fetch("c", 1);
        stream.machine.advance_ms(1_000);
        if acknowledges {
            assert_eq!(stream.acknowledge("c", &deliveries), 1);
        }
        stream.machine.advance_ms(left_ms - 1);
        assert_eq!(stream.info().consumers, 1);
        stream.machine.advance_ms(1);
        assert_eq!(stream.info().consumers, 0);
    }
}

#[test]
fn deliveries_of_the_first_level_end_at_the_next_one() {
    let mut stream = Stream::new();
    stream.machine.level = synod_types::FeatureLevel::FIRST;
    stream.consumer("c", ConsumerOptions { max_deliveries: 1, ..options() }).unwrap();
    stream.publish(&["a"; 2]).unwrap();
    let deliveries = stream.fetch("c", 2);
    assert_eq!((stream.machine.advance_ms(100), stream.info_of("c").pending), (0, 2));
    stream.machine.level = synod_types::FeatureLevel::LATEST;
    assert_eq!(stream.acknowledge("c", &deliveries[..1]), 1);
    stream.machine.advance_ms(0);
    assert_eq!((stream.info_of("c").pending, stream.events()), (0, vec![("c".into(), vec![2])]));
}

impl Stream {
    fn failed(&mut self, consumer: &str) -> Vec<u64> {
        let request = ListFailedRequest { consumer: consumer.into(), ..Default::default() };
        let page: ListFailedResponse = self.machine.query(self.id, Query::StreamListFailed(request)).unwrap();
        sequences(&page.messages)
    }

    fn redrive(&mut self, consumer: &str, sequence: u64, discard: bool) -> Result<bool, ErrorCode> {
        let request = RedriveRequest { primitive: None, consumer: consumer.into(), sequence, discard };
        self.machine.apply(self.id, Operation::StreamRedrive(request)).map(|RedriveResponse { found }| found)
    }

    fn backlog(&mut self, consumer: &str) -> u64 {
        let request = BacklogRequest { consumer: consumer.into(), ..Default::default() };
        self.machine.query::<BacklogResponse>(self.id, Query::StreamBacklog(request)).unwrap().messages
    }
}

#[test]
fn failed_messages_are_listed_and_redriven_one_by_one() {
    let mut stream = Stream::new();
    stream.publish(&["a", "a", "a", "a"]).unwrap();
    stream.consumer("c", ConsumerOptions { max_deliveries: 1, ..options() }).unwrap();
    stream.consumer("other", options()).unwrap();
    let deliveries = stream.fetch("c", 4);
    stream.end("c", &deliveries[..1], true);
    stream.reject("c", &deliveries[1], None);
    stream.acknowledge("c", &deliveries[3..]);
    stream.machine.advance_ms(100);
    assert_eq!((stream.failed("c"), stream.failed("other")), (vec![1, 2, 3], vec![]));

    assert_eq!(stream.redrive("c", 4, false), Ok(false), "it was acknowledged");
    assert_eq!(stream.redrive("other", 2, false), Ok(false));
    assert_eq!((stream.redrive("c", 2, false), stream.redrive("c", 2, false)), (Ok(true), Ok(false)));
    assert_eq!(stream.redrive("c", 3, true), Ok(true));
    let again = stream.fetch("c", 4);
    assert_eq!((sequences(&again), again[0].deliveries, stream.failed("c")), (vec![2], 1, vec![1]));
    stream.machine.advance_ms(100);
    assert_eq!(stream.failed("c"), [1, 2], "it can fail again");

    stream.consumer("c", ConsumerOptions { max_pending: 1, ..options() }).unwrap();
    assert_eq!(stream.redrive("c", 1, false), Ok(true));
    assert_eq!(stream.redrive("c", 2, false), Err(ErrorCode::ResourceExhausted));
    stream.delete_consumer("c");
    stream.consumer("c", options()).unwrap();
    assert_eq!(stream.failed("c"), [0; 0]);
}

#[test]
fn discarded_failure_frees_the_message_of_a_work_queue() {
    let mut stream = Stream::with(Options { retention: Retention::WorkQueue.into(), ..Default::default() });
    stream.publish(&["a"]).unwrap();
    stream.consumer("c", ConsumerOptions { max_deliveries: 1, ..options() }).unwrap();
    stream.fetch("c", 1);
    stream.machine.advance_ms(100);
    assert_eq!((stream.list(""), stream.redrive("c", 1, true)), (vec![1], Ok(true)));
    assert_eq!((stream.list(""), stream.failed("c")), (vec![], vec![]));
}

#[test]
fn backlog_is_the_number_of_messages_that_a_consumer_will_deliver() {
    let last_per_subject = Some(StartAt::StartAt(Start::LastPerSubject.into()));
    for has_gap in [false, true] {
        let mut stream = Stream::new();
        stream.publish(&["a", "b", "c", "a", "b"]).unwrap();
        if has_gap {
            let remove = Operation::StreamRemove(RemoveRequest { primitive: None, sequence: 3 });
            stream.machine.apply::<RemoveResponse>(stream.id, remove).unwrap();
        }
        for (name, options) in [
            ("all", options()),
            ("some", ConsumerOptions { filters: vec!["a".into(), "c".into()], ..options() }),
            ("last", ConsumerOptions { start: last_per_subject, ..options() }),
        ] {
            stream.consumer(name, options).unwrap();
            stream.fetch(name, 1);
            assert_eq!(stream.backlog(name), stream.fetch(name, 9).len() as u64, "{name}");
            assert_eq!(stream.backlog(name), 0, "{name}");
        }
    }
}

#[test]
fn unstarted_message_keeps_its_count_of_deliveries_and_gets_a_new_receipt() {
    let mut stream = Stream::new();
    stream.publish(&["a"]).unwrap();
    stream.consumer("c", ConsumerOptions { max_deliveries: 1, ..options() }).unwrap();
    let mut receipts = Vec::new();
    for _ in 0..3 {
        let delivery = stream.fetch("c", 1).remove(0);
        assert!(delivery.deliveries == 1 && !receipts.contains(&delivery.receipt), "{delivery:?}");
        receipts.push(delivery.receipt);
        let (consumer, receipts) = ("c".into(), receipts.clone());
        let reject = RejectRequest { consumer, receipts, unstarted: true, ..Default::default() };
        let done: RejectResponse = stream.machine.apply(stream.id, Operation::StreamReject(reject)).unwrap();
        assert_eq!(done.rejected, 1);
        assert_eq!(stream.fetch("c", 1), []);
        stream.machine.advance_ms(1);
    }
}
