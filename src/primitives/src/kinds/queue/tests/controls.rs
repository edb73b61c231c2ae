//! The pause, the rate, the age of dead letters, the counts and the import of windows.

use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::{Create, DeliveryCounts};

use super::*;
use crate::testing::described;

impl Queue {
    fn set_options(&mut self, options: Options) -> Result<(), ErrorCode> {
        let options = Some(synod_proto::primitive::v1::Options { of_type: Some(OfType::Queue(options)) });
        self.machine
            .apply(self.id, Operation::Create(Create { options, ..described(PrimitiveKind::Queue, "q").1 }))
    }

    fn set_paused(&mut self, paused: bool) -> bool {
        self.run::<SetPausedResponse>(Operation::QueueSetPaused(SetPausedRequest { primitive: None, paused }))
            .was_paused
    }

    fn status(&mut self) -> LenResponse {
        self.machine.query(self.id, Query::QueueLen(Default::default())).unwrap()
    }

    fn wait(&mut self, count: u64) -> ReceiveResponse {
        self.receive(ReceiveRequest { count, max_wait_ms: Some(3_600_000), ..Default::default() })
    }

    /// Acknowledges all messages as soon as they arrive. Returns the time of each delivery.
    fn drain(&mut self) -> Vec<u64> {
        let (start, mut times) = (self.machine.now.get(), Vec::new());
        while self.status().ready > 0 {
            let mut messages = self.wait(128).messages;
            while messages.is_empty() {
                self.machine.advance_ms(1);
                messages.extend(self.events().into_iter().flat_map(|event| match event {
                    EventKind::Delivered(delivered) => delivered.messages,
                    _ => Vec::new(),
                }));
            }
            for message in messages {
                assert!(self.acknowledge(message.receipt));
                times.push(self.machine.now.get() - start);
            }
        }
        times
    }
}

#[test]
fn paused_queue_accepts_pushes_and_delivers_nothing_until_it_is_resumed() {
    let mut queue = Queue::new();
    assert!(!queue.set_paused(true));
    queue.run::<()>(Operation::QueueClear(Default::default()));
    assert!(queue.wait(1).waiting);
    queue.add(&["a", "b"]);
    queue.set_options(Options { max_deliveries: 3, ..Default::default() }).unwrap();
    assert_eq!(queue.receive(ReceiveRequest::default()), ReceiveResponse::default());
    queue.machine.advance_ms(0);
    assert_eq!((queue.pop(1, false).len(), queue.machine.advance_ms(60_000)), (0, 0));
    assert_eq!((queue.len(), queue.status().paused), ([2, 0, 0, 0, 1], true));
    assert!(queue.set_paused(false));
    assert_eq!((queue.len(), queue.status().paused), ([1, 0, 1, 0, 0], false));
}

#[test]
fn resumed_or_deleted_queue_leaves_nothing() {
    let mut queue = Queue::new();
    queue.set_paused(true);
    queue.set_paused(false);
    assert!(queue.machine.is_empty());
    queue.set_options(Options { max_rate: Some(1), ..Default::default() }).unwrap();
    queue.add(&["a", "b"]);
    assert!([queue.wait(1), queue.wait(1)].map(|it| it.waiting) == [false, true]);
    queue.run::<()>(Operation::Delete(Delete {}));
    queue.machine.advance_ms(1_000);
    assert!(queue.machine.is_empty());
}

#[test]
fn rate_spaces_the_deliveries_and_each_job_needs_one() {
    for (max_rate, rate_period_ms, last_ms) in
        [(10, 0, 9_900), (7, 100, 1_409), (10_000, 0, 0), (1_000, 0, 80)]
    {
        let mut queue = Queue::new();
        queue
            .set_options(Options {
                max_rate: Some(max_rate),
                rate_period_ms: Some(rate_period_ms),
                ..Default::default()
            })
            .unwrap();
        queue.add(&["job"; 100]);
        let times = queue.drain();
        assert_eq!((times.len(), times.last()), (100, Some(&last_ms)), "{max_rate} in {rate_period_ms} ms");
        assert_eq!(queue.status().outcomes, Some(DeliveryCounts { succeeded: 100, ..Default::default() }));
    }
}

#[test]
fn rate_holds_while_the_queue_is_empty_and_a_new_one_applies_at_once() {
    let mut queue = Queue::new();
    let hourly = Options { max_rate: Some(1), rate_period_ms: Some(3_600_000), ..Default::default() };
    queue.set_options(hourly).unwrap();
    queue.add(&["a"]);
    assert_eq!(queue.drain(), [0]);
    queue.add(&["b", "c"]);
    assert!(queue.wait(1).waiting && queue.wait(1).waiting);
    queue.set_options(Options { rate_period_ms: Some(50), ..hourly }).unwrap();
    queue.machine.advance_ms(49);
    assert_eq!(queue.len(), [2, 0, 0, 0, 2]);
    queue.machine.advance_ms(1);
    assert_eq!(queue.len(), [1, 0, 1, 0, 1]);
    queue.set_options(Options { max_deliveries: 9, ..Default::default() }).unwrap();
    queue.machine.advance_ms(0);
    assert_eq!(queue.len(), [1, 0, 1, 0, 1], "the options of an older client keep the rate");
    queue.set_options(Options { max_rate: Some(0), ..Default::default() }).unwrap();
    queue.machine.advance_ms(0);
    assert_eq!(queue.len(), [0, 0, 2, 0, 0]);
}

#[test]
fn dead_letters_leave_at_their_maximum_age_also_those_from_before_the_option() {
    let (mut queue, dead) =
        (Queue::new(), PushRequest { dead: true, duplicate_window_ms: Some(0), ..Default::default() });
    queue.push(&["old"; 128], dead.clone());
    queue.machine.advance_ms(600);
    queue.set_options(Options { dead_max_age_ms: Some(1_000), ..Default::default() }).unwrap();
    // The options of an older client keep the age.
    queue.set_options(Options { max_deliveries: 9, ..Default::default() }).unwrap();
    queue.enqueue("new", dead.clone());
    for (pause_ms, left) in [(399, 129), (1, 1), (599, 1), (1, 0)] {
        queue.machine.advance_ms(pause_ms);
        assert_eq!(queue.status().dead, left);
    }
    assert!(!queue.enqueue("new", dead).duplicate);
}

#[test]
fn invalid_controls_are_rejected_with_their_field() {
    let none = Options::default();
    for (options, field) in [
        (Options { max_rate: Some(1_000_001), ..none }, "max_rate"),
        (Options { rate_period_ms: Some(5), ..none }, "rate_period_ms"),
        (Options { max_rate: Some(1), rate_period_ms: Some(u64::MAX), ..none }, "rate_period_ms"),
        (Options { dead_max_age_ms: Some(u64::MAX), ..none }, "dead_max_age_ms"),
    ] {
        let mut queue = Queue::new();
        assert_eq!(queue.set_options(options), Err(ErrorCode::Invalid));
        assert!(queue.machine.last_error().contains(field), "{}", queue.machine.last_error());
    }
}

#[test]
fn counts_have_each_end_and_outlast_the_messages() {
    let mut queue = Queue::new();
    queue.set_options(Options { max_deliveries: 2, ..Default::default() }).unwrap();
    queue.add(&["bad"]);
    let (receipt, ..) = queue.take().unwrap();
    queue.reject(receipt, None);
    queue.take().unwrap();
    queue.push(&["late"], PushRequest { ttl_ms: Some(50), ..Default::default() });
    queue.machine.advance_ms(100);
    queue.add(&["good"]);
    queue.drain();
    queue.run::<()>(Operation::QueueClear(Default::default()));
    let expected = DeliveryCounts { succeeded: 1, failed: 1, timed_out: 1, expired: 1, dead: 1 };
    assert_eq!(queue.status().outcomes, Some(expected));
}

#[test]
fn bug_windows_of_finished_jobs_move_to_another_queue() {
    let (mut old, mut new, push) = (Queue::new(), Queue::new(), PushRequest::default);
    old.enqueue("finished", push());
    old.drain();
    old.enqueue("ready", push());
    old.machine.advance_ms(20_000);
    let ListWindowsResponse { windows, .. } =
        old.machine.query(old.id, Query::QueueListWindows(Default::default())).unwrap();
    assert_eq!(windows, [DuplicateWindow { id: "finished".into(), left_ms: 100_000 }]);
    new.run::<()>(Operation::QueueAddWindows(AddWindowsRequest { primitive: None, windows }));
    new.machine.advance_ms(99_999);
    assert!(new.enqueue("finished", push()).duplicate);
    new.machine.advance_ms(1);
    assert!(new.machine.is_empty());
}
