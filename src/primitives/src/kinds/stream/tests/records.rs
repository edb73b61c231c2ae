//! Tests of which deliveries count, and of what listings show about a message.

use proptest::prelude::*;
use synod_effort::by_effort;
use synod_proto::primitive::v1::MessageState;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::stream::v1::*;
use synod_storage::state::StateRead as _;
use synod_types::{ErrorCode, FeatureLevel};

use super::Stream;
use crate::features::failures::TIMED_OUT;

/// A stream with the consumer "c".
fn consumed(messages: usize, max_deliveries: u32) -> Stream {
    let mut stream = Stream::new();
    stream.publish(&vec!["a"; messages]).unwrap();
    let options = ConsumerOptions { max_deliveries, backoff_ms: vec![100, 200, 300], ..Default::default() };
    stream.consumer("c", options).unwrap();
    stream
}

fn failure(error: &str, delay_ms: Option<u64>) -> RejectRequest {
    RejectRequest { error: error.into(), delay_ms, ..Default::default() }
}

fn excuse(delay_ms: Option<u64>) -> RejectRequest {
    RejectRequest { excused: true, delay_ms, ..Default::default() }
}

impl Stream {
    /// The name of the worker is also the ID of its request.
    fn fetch_as(&mut self, worker: &str) -> Option<Delivery> {
        let (request_id, consumer, worker) = (worker.into(), "c".into(), worker.into());
        let request =
            FetchRequest { request_id, consumer, worker, max_wait_ms: Some(9_000), ..Default::default() };
        self.machine
            .apply::<FetchResponse>(self.id, Operation::StreamFetch(request))
            .unwrap()
            .deliveries
            .pop()
    }

    fn settle(&mut self, delivery: &Delivery, how: RejectRequest) -> Result<u64, ErrorCode> {
        let request = RejectRequest { consumer: "c".into(), receipts: vec![delivery.receipt.clone()], ..how };
        self.machine.apply::<RejectResponse>(self.id, Operation::StreamReject(request)).map(|it| it.rejected)
    }

    fn withdraw_unseen(&mut self, consumer: &str, request_id: &str, after: u64) -> (bool, u64) {
        let (consumer, request_id) = (consumer.into(), request_id.into());
        let request =
            WithdrawRequest { consumer, request_id, unseen_after: Some(after), ..Default::default() };
        let done: WithdrawResponse = self.machine.apply(self.id, Operation::StreamWithdraw(request)).unwrap();
        (done.was_waiting, done.returned)
    }

    fn listed_pending(&mut self) -> Vec<PendingMessage> {
        let mut request = ListPendingRequest { consumer: "c".into(), limit: 2, ..Default::default() };
        let mut found = Vec::new();
        loop {
            let page: ListPendingResponse =
                self.machine.query(self.id, Query::StreamListPending(request.clone())).unwrap();
            found.extend(page.messages);
            request.after = page.next;
            if request.after.is_empty() {
                return found;
            }
        }
    }

    /// The deliveries, the excused ones and the error of each failed message.
    fn listed_failures(&mut self) -> Vec<(u32, u32, String)> {
        let request = ListFailedRequest { consumer: "c".into(), ..Default::default() };
        let page: ListFailedResponse = self.machine.query(self.id, Query::StreamListFailed(request)).unwrap();
        page.messages.into_iter().map(|it| (it.deliveries, it.excused, it.last_error)).collect()
    }
}

#[test]
fn pending_messages_have_their_state_times_worker_and_error() {
    let mut stream = consumed(4, 0);
    stream.fetch_as("crashes").unwrap();
    stream.machine.advance_ms(50);
    let [runs, fails, postpones] = ["runs", "fails", "postpones"].map(|it| stream.fetch_as(it).unwrap());
    stream.machine.advance_ms(10);
    stream.extend("c", &runs);
    assert_eq!(stream.settle(&fails, failure("no disk", Some(500))), Ok(1));
    assert_eq!(stream.settle(&postpones, excuse(Some(600))), Ok(1));
    stream.machine.advance_ms(45);
    let pending = stream.listed_pending();
    let shown = pending.iter().map(|it| (it.state(), it.age_ms, it.due_in_ms, &*it.worker, &*it.last_error));
    let expected = [
        (MessageState::Ready, Some(5), None, "crashes", TIMED_OUT),
        (MessageState::Running, Some(55), Some(55), "runs", ""),
        (MessageState::Retrying, Some(45), Some(455), "fails", "no disk"),
        (MessageState::Delayed, Some(45), Some(555), "postpones", ""),
    ];
    assert_eq!(Vec::from_iter(shown), expected);
}

#[test]
fn withdrawal_returns_only_the_unseen_messages_of_its_request() {
    let mut stream = consumed(4, 1);
    let [seen, lost, extended, _] = ["a", "a", "a", "b"].map(|it| stream.fetch_as(it).unwrap());
    stream.extend("c", &extended);
    assert_eq!(stream.fetch_as("a"), None);
    stream.publish(&["a"]).unwrap();
    assert_eq!((stream.fetch_as("a"), stream.fetch_as("next")), (None, None));
    stream.events();
    assert_eq!(stream.withdraw_unseen("c", "a", seen.index), (true, 2));
    assert_eq!(stream.withdraw_unseen("c", "a", seen.index), (false, 0));
    assert_eq!(stream.withdraw_unseen("unknown", "a", 0), (false, 0));
    stream.machine.advance_ms(1);
    assert_eq!(stream.events(), [("a".to_owned(), vec![]), ("next".to_owned(), vec![2])]);
    assert_eq!(stream.settle(&lost, failure("", None)), Ok(0));
    let again = stream.fetch_as("last").unwrap();
    assert_eq!((again.deliveries, again.message.unwrap().sequence), (1, 5));
}

#[test]
fn long_error_is_cut_and_other_bad_input_is_rejected() {
    let mut stream = consumed(1, 0);
    let (request_id, consumer, worker) = ("r".into(), "c".into(), "w".repeat(129));
    let fetch = Operation::StreamFetch(FetchRequest { request_id, consumer, worker, ..Default::default() });
    assert_eq!(stream.machine.apply::<()>(stream.id, fetch), Err(ErrorCode::Invalid));
    let list = ListPendingRequest { consumer: "c".into(), after: "x".into(), ..Default::default() };
    assert_eq!(
        stream.machine.query::<()>(stream.id, Query::StreamListPending(list)),
        Err(ErrorCode::Invalid)
    );
    let delivery = stream.fetch_as("w").unwrap();
    assert_eq!(
        stream.settle(&delivery, RejectRequest { unstarted: true, ..excuse(None) }),
        Err(ErrorCode::Invalid)
    );

    let (consumer, receipts, error) = ("c".into(), vec![delivery.receipt], "€".repeat(400));
    let request = AcknowledgeRequest { primitive: None, consumer, receipts, failed: true, error };
    stream.machine.apply::<AcknowledgeResponse>(stream.id, Operation::StreamAcknowledge(request)).unwrap();
    assert_eq!(stream.listed_failures(), [(1, 0, "€".repeat(341))]);
}

#[test]
fn partition_without_reserve_accepts_a_rejection_without_its_error() {
    for max_deliveries in [0, 1] {
        let mut stream = consumed(1, max_deliveries);
        let delivery = stream.fetch_as("w").unwrap();
        let before = stream.machine.store.bytes();
        stream.machine.limits.state_bytes = before / 2;
        assert_eq!(stream.settle(&delivery, failure(&"e".repeat(1_000), Some(500))), Ok(1));
        assert!(stream.machine.store.bytes() <= before);
    }
}

#[test]
fn delivery_of_level_3_has_no_details_and_can_be_excused_at_the_next_level() {
    let mut stream = consumed(1, 2);
    stream.machine.level = FeatureLevel(3);
    stream.fetch("c", 1);
    stream.machine.advance_ms(100);
    let delivery = stream.fetch("c", 1).remove(0);
    assert_eq!((delivery.deliveries, delivery.index, &*delivery.last_error), (2, 0, ""));
    stream.machine.level = FeatureLevel::LATEST;
    let pending = stream.listed_pending().remove(0);
    assert_eq!((pending.state(), pending.age_ms), (MessageState::Running, None));
    assert_eq!(stream.settle(&delivery, excuse(None)), Ok(1));
    assert_eq!(stream.fetch_as("w").map(|it| (it.deliveries, it.excused)), Some((3, 1)));
}

#[test]
fn backlog_has_the_age_of_the_first_message_that_matches() {
    let mut stream = Stream::new();
    for subject in ["a", "b", "b"] {
        stream.publish(&[subject]).unwrap();
        stream.machine.advance_ms(10);
    }
    for (name, filter, expected) in
        [("all", None, Some(30)), ("b", Some("b"), Some(20)), ("x", Some("x"), None)]
    {
        let filters = Vec::from_iter(filter.map(str::to_owned));
        stream.consumer(name, ConsumerOptions { filters, ..Default::default() }).unwrap();
        let request = BacklogRequest { consumer: name.into(), ..Default::default() };
        let page: BacklogResponse = stream.machine.query(stream.id, Query::StreamBacklog(request)).unwrap();
        assert_eq!(page.oldest_age_ms, expected, "{name}");
    }
}

#[test]
fn listing_since_a_time_has_the_same_messages_in_both_directions() {
    let mut stream = Stream::new();
    let start_ms = stream.machine.environment().wall_ms();
    for number in 0..12 {
        // Each level stores its messages in another way.
        stream.machine.level = FeatureLevel(1 + number / 3);
        stream.machine.advance_ms(1);
        stream.publish(&[if number % 2 == 0 { "a.x" } else { "b" }]).unwrap();
    }
    assert!(stream.remove(5) && stream.remove(12));
    for filter in ["", "a.x", "a.*", "c"] {
        for (first, newest_first) in (0..14).flat_map(|first| [(first, false), (first, true)]) {
            let since_ms = start_ms + first;
            let request = ListRequest { filter: filter.into(), since_ms, newest_first, ..Default::default() };
            let mut expected = stream.list(filter);
            expected.retain(|sequence| *sequence >= first);
            if newest_first {
                expected.reverse();
            }
            assert_eq!(stream.list_with(&request), expected, "{request:?}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(by_effort(64, 2_000)))]

    #[test]
    fn only_failures_and_timeouts_count_toward_the_maximum_and_the_backoff(
        ends in prop::collection::vec(0..5_u8, 1..20),
    ) {
        let mut stream = consumed(1, 3);
        let (mut failures, mut excused, mut error) = (0_u32, 0_u32, "");
        let mut earlier: Vec<Delivery> = Vec::new();
        for end in ends {
            let delivery = stream.fetch_as("w").unwrap();
            let found = (delivery.deliveries, delivery.excused, &*delivery.last_error);
            prop_assert_eq!(found, (failures + excused + 1, excused, error));
            for outdated in &earlier {
                prop_assert_eq!(stream.settle(outdated, excuse(None)), Ok(0));
            }
            let wait_ms = 100 * u64::from(failures + 1);
            prop_assert_eq!(stream.listed_pending().remove(0).due_in_ms, Some(wait_ms));
            let unstarted = RejectRequest { unstarted: true, ..Default::default() };
            match end {
                0 => prop_assert_eq!(stream.settle(&delivery, unstarted), Ok(1)),
                1 => prop_assert_eq!(stream.withdraw_unseen("c", "w", 0), (false, 1)),
                2 => {
                    prop_assert_eq!(stream.settle(&delivery, excuse(None)), Ok(1));
                    excused += 1;
                }
                3 => {
                    prop_assert_eq!(stream.settle(&delivery, failure("no disk", None)), Ok(1));
                    (failures, error) = (failures + 1, "no disk");
                }
                _ => {
                    stream.machine.advance_ms(wait_ms);
                    (failures, error) = (failures + 1, TIMED_OUT);
                }
            }
            stream.machine.advance_ms(1);
            earlier.push(delivery);
            let dead = (failures == 3).then(|| (3 + excused, excused, error.to_owned()));
            prop_assert_eq!(stream.listed_failures(), Vec::from_iter(dead));
            if failures == 3 {
                let redrive = RedriveRequest { consumer: "c".into(), sequence: 1, ..Default::default() };
                stream.machine.apply::<RedriveResponse>(stream.id, Operation::StreamRedrive(redrive)).unwrap();
                (failures, excused) = (0, 0);
            }
        }
    }
}
