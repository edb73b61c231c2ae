//! Tests of limits that meet unread messages.

use synod_proto::stream::v1::consumer_options::Start as StartAt;
use synod_proto::stream::v1::*;
use synod_types::{ErrorCode, FeatureLevel};

use super::Stream;
use crate::Meter;

const FULL: Result<(), ErrorCode> = Err(ErrorCode::ResourceExhausted);

fn limited(retention: Retention) -> Options {
    Options { retention: retention.into(), max_messages: 2, ..Default::default() }
}

fn filtered(filter: &str) -> ConsumerOptions {
    ConsumerOptions { filters: vec![filter.into()], ..Default::default() }
}

impl Stream {
    fn lost(&mut self, consumer: &str) -> u64 {
        self.info_of(consumer).outcomes.unwrap_or_default().expired
    }

    /// Publishes three messages one by one for a consumer, and returns the result of the last.
    fn overfill(&mut self) -> Result<(), ErrorCode> {
        self.consumer("c", Default::default()).unwrap();
        self.publish(&["a"]).and_then(|_| self.publish(&["a"])).and_then(|_| self.publish(&["a"])).map(drop)
    }
}

#[test]
fn each_limit_rejects_new_messages_by_default_if_they_wait_for_consumers() {
    for retention in [Retention::Interest, Retention::WorkQueue] {
        let unlimited = Options { retention: retention.into(), ..Default::default() };
        for options in [
            limited(retention),
            Options { max_bytes: 140, ..unlimited.clone() },
            Options { max_messages_per_subject: 2, ..unlimited },
        ] {
            let mut stream = Stream::with(options.clone());
            assert_eq!((stream.overfill(), stream.list("")), (FULL, vec![1, 2]), "{options:?}");
            let mut stream = Stream::with(Options { discard_old: true, ..options.clone() });
            assert_eq!((stream.overfill(), stream.lost("c")), (Ok(()), 1), "{options:?}");
            stream.configure(options).unwrap();
            assert_eq!(stream.overfill(), FULL, "the choice was removed");
        }
    }
    let both = Options { reject_new: true, discard_old: true, ..limited(Retention::Limits) };
    assert_eq!(Stream::new().configure(both), Err(ErrorCode::Invalid));
}

#[test]
fn stream_of_level_5_keeps_discarding_only_if_it_had_a_limit() {
    for (max_messages, result, lost) in [(2, Ok(()), 1), (0, FULL, 0)] {
        let mut stream = Stream::new();
        stream.machine.level = FeatureLevel(5);
        stream.configure(Options { max_messages, ..limited(Retention::WorkQueue) }).unwrap();
        stream.machine.level = FeatureLevel::LATEST;
        stream.configure(limited(Retention::WorkQueue)).unwrap();
        assert_eq!((stream.overfill(), stream.lost("c")), (result, lost));
    }
}

#[test]
fn level_5_counts_no_unread_message() {
    let mut stream = Stream::new();
    stream.machine.level = FeatureLevel(5);
    stream.configure(limited(Retention::WorkQueue)).unwrap();
    assert_eq!((stream.overfill(), stream.lost("c")), (Ok(()), 0));
}

#[test]
fn consumer_counts_each_message_once_that_it_would_have_delivered() {
    let mut stream = Stream::with(Options { max_messages: 4, max_age_ms: 1_000, ..Default::default() });
    stream.publish(&["a", "a", "b", "b"]).unwrap();
    let from =
        |start: Start| ConsumerOptions { start: Some(StartAt::StartAt(start.into())), ..Default::default() };
    stream.consumer("new", from(Start::New)).unwrap();
    stream.publish(&["b"]).unwrap();
    // These consumers start behind the first one.
    stream.consumer("a", filtered("a")).unwrap();
    stream.consumer("last", from(Start::LastPerSubject)).unwrap();
    stream.consumer("pending", Default::default()).unwrap();
    assert_eq!(stream.fetch("pending", 1).len(), 1);
    stream.publish(&["c", "c"]).unwrap();
    let names = ["new", "a", "last", "pending"];
    assert_eq!(names.map(|name| stream.lost(name)), [0, 1, 1, 2]);
    assert!(stream.remove(4));
    stream.machine.advance_ms(1_000);
    assert_eq!(names.map(|name| stream.lost(name)), [3, 1, 4, 5], "the age counts, but a removal does not");
}

#[test]
fn losses_of_many_consumers_with_long_filters_are_counted_in_steps() {
    let mut stream = Stream::with(Options { max_messages_per_subject: 1, ..Default::default() });
    let subject = "a.".repeat(120) + "z";
    for name in 0..100 {
        let others = (0..63).map(|filter| format!("{subject}.{filter}"));
        let filters = others.chain([subject.clone()]).collect();
        stream.consumer(&name.to_string(), ConsumerOptions { filters, ..Default::default() }).unwrap();
    }
    let start = stream.machine.meter.total();
    stream.publish(&[subject.as_str(); 32]).unwrap();
    assert!(stream.machine.meter.since(start) <= Meter::BUDGET);
    stream.machine.advance_ms(0);
    assert_eq!((stream.list(""), stream.lost("0"), stream.lost("99")), (vec![32], 31, 31));
}
