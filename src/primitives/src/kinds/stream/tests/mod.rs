//! Tests of the messages of a stream.

mod consumers;
mod losses;
mod payloads;
mod records;

use std::collections::BTreeMap;

use proptest::prelude::*;
use synod_effort::by_effort;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{self as primitive, Create, CreateResponse, Delete};
use synod_proto::stream::v1::*;
use synod_storage::state::StateRead as _;
use synod_types::{ErrorCode, PrimitiveId, PrimitiveKind};

use crate::testing::{Machine, described};

struct Stream {
    machine: Machine,
    id: PrimitiveId,
    requests: u64,
}

/// A message whose payload is its subject.
fn message(subject: &str) -> NewMessage {
    NewMessage { subject: subject.into(), payload: subject.to_owned().into(), ..Default::default() }
}

impl Stream {
    fn new() -> Self {
        let mut machine = Machine::new();
        let id = machine.create_on_first_use(PrimitiveKind::Stream, "s");
        Self { machine, id, requests: 0 }
    }

    fn with(options: Options) -> Self {
        let mut stream = Self::new();
        stream.configure(options).unwrap();
        stream
    }

    fn configure(&mut self, options: Options) -> Result<CreateResponse, ErrorCode> {
        let (id, create) = described(PrimitiveKind::Stream, "s");
        let options = Some(primitive::Options { of_type: Some(OfType::Stream(options)) });
        self.machine.apply(id, Operation::Create(Create { options, ..create }))
    }

    fn send(
        &mut self,
        messages: Vec<NewMessage>,
        expected_sequence: Option<u64>,
    ) -> Result<Vec<(u64, bool)>, ErrorCode> {
        let request = PublishRequest { messages, expected_sequence, ..Default::default() };
        let done: PublishResponse = self.machine.apply(self.id, Operation::StreamPublish(request))?;
        Ok(done.messages.into_iter().map(|published| (published.sequence, published.duplicate)).collect())
    }

    /// Publishes one message for each subject.
    fn publish(&mut self, subjects: &[&str]) -> Result<Vec<(u64, bool)>, ErrorCode> {
        self.send(subjects.iter().map(|subject| message(subject)).collect(), None)
    }

    fn publish_with_id(&mut self, message_id: &str) -> (u64, bool) {
        self.send(vec![NewMessage { message_id: message_id.into(), ..message("a") }], None).unwrap()[0]
    }

    /// The sequence numbers of all messages that match.
    fn list(&mut self, filter: &str) -> Vec<u64> {
        self.list_with(&ListRequest { filter: filter.into(), ..Default::default() })
    }

    fn list_with(&mut self, request: &ListRequest) -> Vec<u64> {
        let (mut sequence, mut found) = (0, Vec::new());
        loop {
            let request = ListRequest { sequence, limit: 3, ..request.clone() };
            let page: ListResponse = self.machine.query(self.id, Query::StreamList(request)).unwrap();
            found.extend(page.messages.into_iter().map(|message| message.sequence));
            sequence = page.next_sequence;
            if sequence == 0 {
                return found;
            }
        }
    }

    fn get(&mut self, sequence: u64, subject: &str) -> Option<(u64, String)> {
        let request = GetRequest { sequence, subject: subject.into(), ..Default::default() };
        let found: Result<GetResponse, _> = self.machine.query(self.id, Query::StreamGet(request));
        found.ok()?.message.map(|message| (message.sequence, message.subject))
    }

    fn info(&mut self) -> InfoResponse {
        self.machine.query(self.id, Query::StreamInfo(Default::default())).unwrap()
    }

    fn purge(&mut self, request: PurgeRequest) -> u64 {
        let done: PurgeResponse = self.machine.apply(self.id, Operation::StreamPurge(request)).unwrap();
        done.removed
    }

    fn remove(&mut self, sequence: u64) -> bool {
        let request = RemoveRequest { sequence, ..Default::default() };
        let done: RemoveResponse = self.machine.apply(self.id, Operation::StreamRemove(request)).unwrap();
        done.removed
    }
}

#[test]
fn messages_are_found_by_sequence_number_subject_and_filter() {
    let mut stream = Stream::new();
    stream.publish(&["a.x", "b.x", "a.y"]).unwrap();
    assert_eq!(stream.publish(&["a.x", "a"]), Ok(vec![(4, false), (5, false)]));
    assert_eq!(stream.get(2, ""), Some((2, "b.x".into())));
    assert_eq!(stream.get(0, "a.x"), Some((4, "a.x".into())), "the last one");
    assert_eq!(stream.get(2, "a.x"), Some((4, "a.x".into())), "the next one");
    assert_eq!((stream.get(9, ""), stream.get(5, "a.x"), stream.get(0, "x")), (None, None, None));
    for (filter, expected) in
        [("", &[1, 2, 3, 4, 5][..]), ("a.x", &[1, 4]), ("a.*", &[1, 3, 4]), ("*.x", &[1, 2, 4]), ("c.>", &[])]
    {
        assert_eq!(stream.list(filter), expected, "{filter}");
    }
    let info = stream.info();
    assert_eq!((info.messages, info.first_sequence, info.last_sequence, info.subjects), (5, 1, 5, 4));
}

#[test]
fn sequence_numbers_never_repeat() {
    let mut stream = Stream::new();
    stream.publish(&["a", "a"]).unwrap();
    assert!(stream.remove(2) && !stream.remove(2) && stream.remove(1));
    assert_eq!(stream.info().first_sequence, 3);
    assert_eq!(stream.publish(&["a"]), Ok(vec![(3, false)]));
}

#[test]
fn publish_rejects_unexpected_sequence_numbers() {
    let mut stream = Stream::new();
    let expecting = |subject: &str, sequence| {
        vec![NewMessage { expected_subject_sequence: Some(sequence), ..message(subject) }]
    };
    assert_eq!(stream.send(vec![message("a")], Some(1)), Err(ErrorCode::Conflict));
    assert_eq!(stream.send(vec![message("a")], Some(0)), Ok(vec![(1, false)]));
    assert_eq!(stream.send(expecting("b", 1), None), Err(ErrorCode::Conflict));
    assert_eq!(stream.send(expecting("b", 0), None), Ok(vec![(2, false)]));
    assert_eq!(stream.send(expecting("a", 1), Some(1)), Err(ErrorCode::Conflict));
    assert_eq!(
        stream.machine.last_error(),
        "expected that the last message has sequence number 1, but found 2"
    );
    assert_eq!(stream.send(expecting("a", 1), Some(2)), Ok(vec![(3, false)]));
}

#[test]
fn message_id_prevents_duplicates_also_after_a_leader_change_and_a_snapshot() {
    let mut stream = Stream::new();
    assert_eq!(stream.publish_with_id("x"), (1, false));
    stream.machine.change_leader_after_ms(60_000);
    stream.machine = stream.machine.restored();
    assert_eq!(stream.publish_with_id("x"), (1, true));
    assert!(stream.remove(1));
    assert_eq!(stream.publish_with_id("x"), (1, true), "also if the message was removed");
    stream.machine.advance_ms(59_999);
    assert_eq!(stream.publish_with_id("x"), (1, true));
    stream.machine.advance_ms(1);
    assert_eq!(stream.publish_with_id("x"), (2, false), "the duplicate window has ended");
    let twice = || vec![NewMessage { message_id: "y".into(), ..message("a") }; 2];
    assert_eq!(stream.send(twice(), None), Ok(vec![(3, false), (3, true)]));
}

#[test]
fn message_ids_are_forgotten_in_steps() {
    let mut stream = Stream::with(Options { duplicate_window_ms: 1_000, ..Default::default() });
    for number in 0..250 {
        stream.publish_with_id(&number.to_string());
    }
    let full = stream.machine.store.len();
    assert_eq!(stream.machine.advance_ms(1_000), 3);
    assert_eq!(stream.machine.store.len(), full - 2 * 250 - 1, "two records for each ID, and the timer");
}

#[test]
fn limits_remove_the_oldest_messages() {
    let mut stream = Stream::with(Options { max_messages: 2, ..Default::default() });
    stream.publish(&["a", "b", "c"]).unwrap();
    assert_eq!(stream.list(""), [2, 3]);
    let mut stream = Stream::with(Options { max_bytes: 2 * 66, ..Default::default() });
    stream.publish(&["a", "b", "c"]).unwrap();
    assert_eq!((stream.list(""), stream.info().bytes), (vec![2, 3], 132));
    let mut stream = Stream::with(Options { max_messages_per_subject: 1, ..Default::default() });
    stream.publish(&["a", "b", "a", "b", "b"]).unwrap();
    assert_eq!(stream.list(""), [3, 5]);
}

#[test]
fn messages_are_removed_when_they_are_too_old() {
    let mut stream = Stream::with(Options { max_age_ms: 1_000, ..Default::default() });
    stream.publish(&["a"]).unwrap();
    stream.machine.advance_ms(500);
    stream.publish(&["b"; 120]).unwrap();
    stream.machine.advance_ms(499);
    assert_eq!(stream.info().messages, 121);
    stream.machine.advance_ms(1);
    assert_eq!(stream.info().messages, 120);
    assert_eq!(stream.machine.advance_ms(500), 2, "the work of one step is bounded");
    assert_eq!((stream.info().messages, stream.machine.advance_ms(10_000)), (0, 0));
}

#[test]
fn full_stream_rejects_new_messages_if_it_keeps_old_ones() {
    let options =
        Options { reject_new: true, max_messages: 3, max_messages_per_subject: 2, ..Default::default() };
    let mut stream = Stream::with(options);
    assert_eq!(stream.publish(&["a", "a", "a"]), Err(ErrorCode::ResourceExhausted));
    assert_eq!(
        stream.machine.last_error(),
        "the stream is full: it can have at most 2 messages of a subject"
    );
    assert_eq!(stream.publish_with_id("x"), (1, false));
    stream.publish(&["b", "b"]).unwrap();
    assert_eq!(stream.publish(&["c"]), Err(ErrorCode::ResourceExhausted));
    assert_eq!(stream.publish_with_id("x"), (1, true), "a duplicate needs no space");
    assert!(stream.remove(1));
    stream.publish(&["c"]).unwrap();
}

#[test]
fn lower_limits_remove_messages_in_steps() {
    let mut stream = Stream::new();
    for _ in 0..5 {
        stream.publish(&["a", "b", "b", "c"].repeat(25)).unwrap();
    }
    stream.configure(Options { max_messages_per_subject: 10, ..Default::default() }).unwrap();
    assert!(stream.info().messages >= 400, "the work of one command is bounded");
    stream.machine.advance_ms(0);
    assert_eq!(stream.info().messages, 30);
    stream.configure(Options { max_messages: 3, ..Default::default() }).unwrap();
    assert_eq!(stream.list("").len(), 3);
}

#[test]
fn options_decide_which_messages_are_accepted() {
    let subjects = vec!["orders.>".to_owned()];
    let mut stream = Stream::with(Options { subjects, max_message_bytes: 30, ..Default::default() });
    assert_eq!(stream.publish(&["orders.a", "x"]), Err(ErrorCode::Invalid));
    assert_eq!(stream.publish(&["orders.with.a.long.name"]), Err(ErrorCode::Invalid));
    stream.publish(&["orders.a"]).unwrap();
    let queue = Options { retention: Retention::WorkQueue.into(), ..Default::default() };
    assert_eq!(stream.configure(queue), Err(ErrorCode::Invalid));
    for invalid in [
        Options { max_age_ms: 99, ..Default::default() },
        Options { retention: 9, ..Default::default() },
        Options { subjects: vec!["a..b".into()], ..Default::default() },
        Options { max_consumers: 1_001, ..Default::default() },
    ] {
        assert_eq!(stream.configure(invalid), Err(ErrorCode::Invalid));
    }
}

#[test]
fn purge_removes_what_matches_except_for_the_last_messages() {
    let mut stream = Stream::new();
    for _ in 0..10 {
        stream.publish(&["a.x", "b"].repeat(60)).unwrap();
    }
    let some = PurgeRequest { filter: "a.*".into(), before_sequence: 1_001, keep: 3, ..Default::default() };
    assert_eq!(stream.purge(some), 497);
    assert_eq!(stream.list("a.x")[..4], [995, 997, 999, 1_001]);
    assert_eq!(stream.purge(PurgeRequest::default()), 703);
    let info = stream.info();
    assert_eq!((info.messages, info.bytes, info.subjects, info.first_sequence), (0, 0, 0, 1_201));
}

#[test]
fn remove_and_purge_have_one_event_if_they_remove_messages() {
    let mut stream = Stream::new();
    stream.publish(&["a", "b"].repeat(4)).unwrap();
    stream.machine.take_events();
    for _ in 0..2 {
        stream.remove(2);
        stream.purge(PurgeRequest { filter: "a".into(), from_sequence: 2, keep: 1, ..Default::default() });
    }
    assert_eq!([(); 2].map(|()| stream.purge(PurgeRequest::default())), [5, 0]);
    let purged = |count, filter: &str, from_sequence, before_sequence| {
        event::Event::Purged(event::Purged { count, filter: filter.into(), from_sequence, before_sequence })
    };
    let expected =
        [event::Event::Removed(event::Removed { sequence: 2 }), purged(2, "a", 2, 6), purged(5, "", 0, 9)];
    let expected = expected.map(|event| primitive::event::Event::Stream(Event { event: Some(event) }));
    assert_eq!(stream.machine.take_events(), expected);
}

#[test]
fn purge_of_some_messages_takes_bounded_steps() {
    for (filter, keep, before_sequence) in [("a", 0, 1_101), ("*", 0, 1_101), ("", 30, 1_071)] {
        let mut stream = Stream::new();
        for _ in 0..11 {
            stream.publish(&["a"; 100]).unwrap();
        }
        let first = PurgeRequest { filter: filter.into(), keep, ..Default::default() };
        let second = PurgeRequest { from_sequence: 1_001, before_sequence, keep: 0, ..first.clone() };
        let rest = PurgeResponse { removed: 1_000, from_sequence: 1_001, before_sequence };
        assert_eq!(stream.machine.apply(stream.id, Operation::StreamPurge(first)), Ok(rest));
        stream.publish(&["a"]).unwrap();
        let complete = PurgeResponse { removed: 100 - keep, ..Default::default() };
        assert_eq!(stream.machine.apply(stream.id, Operation::StreamPurge(second)), Ok(complete));
        assert_eq!(stream.info().messages, keep + 1);
    }
}

#[test]
fn purge_of_a_long_stream_takes_effect_at_once_and_leaves_its_consumers() {
    let mut stream = Stream::new();
    for _ in 0..1_001 {
        stream.publish(&["a", "b"].repeat(50)).unwrap();
    }
    let exact = PurgeRequest { filter: "a".into(), keep: 50_000, ..Default::default() };
    assert_eq!(stream.purge(exact), 50);
    let some = Operation::StreamPurge(PurgeRequest { filter: "*".into(), keep: 1, ..Default::default() });
    let rejected = stream.machine.apply::<PurgeResponse>(stream.id, some);
    assert_eq!(rejected, Err(ErrorCode::ResourceExhausted), "it would block the partition");
    assert_eq!(stream.purge(PurgeRequest { before_sequence: 1_001, ..Default::default() }), 950);

    for round in 0..2 {
        assert_eq!(stream.purge(PurgeRequest::default()), if round == 0 { 99_100 } else { 2 });
        assert!(stream.list("").is_empty() && stream.get(0, "a").is_none());
        assert_eq!(stream.publish(&["a", "c"]).unwrap()[0].0, 100_101 + 2 * round);
        assert_eq!((stream.list("").len(), stream.info().messages, stream.info().subjects), (2, 2, 2));
    }
    stream.machine.advance_ms(0);
    assert_eq!(stream.list("").len(), 2, "only old messages are removed later");
    stream.machine.apply::<()>(stream.id, Operation::Delete(Delete {})).unwrap();
    stream.machine.advance_ms(0);
    assert!(stream.machine.is_empty());
}

#[test]
fn unused_stream_leaves_no_state_and_a_deleted_one_neither() {
    let mut stream = Stream::new();
    stream.purge(PurgeRequest::default());
    assert!(!stream.remove(1) && stream.machine.is_empty());
    stream.configure(Options { max_age_ms: 5_000, ..Default::default() }).unwrap();
    for number in 0..150 {
        stream.publish_with_id(&number.to_string());
    }
    stream.machine.apply::<()>(stream.id, Operation::Delete(Delete {})).unwrap();
    stream.machine.advance_ms(0);
    assert!(stream.machine.is_empty());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(by_effort(16, 256)))]

    #[test]
    fn numbers_match_the_stored_messages(steps in prop::collection::vec((0u8..8, 0u64..40), 1..120)) {
        let subjects = ["a", "a.b", "b"];
        let mut stream = Stream::with(Options { max_messages_per_subject: 4, ..Default::default() });
        let (mut model, mut last) = (BTreeMap::<u64, &str>::new(), 0);
        for (kind, number) in steps {
            if kind < 3 {
                prop_assert_eq!(stream.remove(number), model.remove(&number).is_some());
                continue;
            }
            let subject = subjects[number as usize % 3];
            stream.publish(&[subject]).unwrap();
            last += 1;
            model.insert(last, subject);
            let of_subject: Vec<_> =
                model.iter().filter(|(_, found)| **found == subject).map(|(number, _)| *number).collect();
            if of_subject.len() > 4 {
                model.remove(&of_subject[0]);
            }
        }
        prop_assert!(stream.list("").into_iter().eq(model.keys().copied()));
        let info = stream.info();
        let used = subjects.iter().filter(|subject| model.values().any(|found| found == *subject)).count();
        let bytes: usize = model.values().map(|subject| 2 * subject.len() + 64).sum();
        prop_assert_eq!((info.messages, info.bytes), (model.len() as u64, bytes as u64));
        prop_assert_eq!((info.subjects, info.last_sequence), (used as u64, last));
    }
}

#[test]
fn message_larger_than_the_stream_is_rejected_and_removes_nothing() {
    let mut stream = Stream::with(Options { max_bytes: 66, ..Default::default() });
    stream.publish(&["a"]).unwrap();
    assert_eq!(stream.publish(&["ab"]), Err(ErrorCode::Invalid));
    assert_eq!(stream.list(""), [1]);
}

#[test]
fn retry_of_a_conditional_publish_is_a_duplicate() {
    let mut stream = Stream::new();
    let new =
        |id: &str| NewMessage { message_id: id.into(), expected_subject_sequence: Some(0), ..message(id) };
    assert_eq!(stream.send(vec![new("a"), new("b")], Some(0)), Ok(vec![(1, false), (2, false)]));
    assert_eq!(stream.send(vec![new("a"), new("b")], Some(0)), Ok(vec![(1, true), (2, true)]));
    assert_eq!(stream.send(vec![new("a"), new("c")], Some(0)), Err(ErrorCode::Conflict));
    assert_eq!(stream.send(Vec::new(), Some(0)), Err(ErrorCode::Conflict));
    let mut stream = Stream::new();
    stream.machine.level = synod_types::FeatureLevel::FIRST;
    assert_eq!(stream.send(vec![new("a")], None), Ok(vec![(1, false)]));
    assert_eq!(stream.send(vec![new("a")], None), Err(ErrorCode::Conflict));
}

#[test]
fn message_shows_wall_time_and_ages_in_log_time() {
    for offset_ms in [-500_000, 500_000] {
        let mut stream = Stream::with(Options { max_age_ms: 100, ..Default::default() });
        stream.machine.wall_offset_ms = Some(offset_ms);
        stream.publish(&["a"]).unwrap();
        let get = Query::StreamGet(GetRequest { sequence: 1, ..Default::default() });
        let found: GetResponse = stream.machine.query(stream.id, get).unwrap();
        assert_eq!(
            Some(found.message.unwrap().time_ms),
            stream.machine.now.get().checked_add_signed(offset_ms)
        );
        stream.machine.wall_offset_ms = Some(0);
        stream.machine.advance_ms(99);
        assert_eq!(stream.list(""), [1]);
        stream.machine.advance_ms(1);
        assert!(stream.list("").is_empty());
    }
}

#[test]
fn message_that_was_found_costs_the_work_of_a_search() {
    use synod_types::FeatureLevel;

    use super::{envelope, record};
    use crate::engine::context::View;
    use crate::engine::metered::Metered;

    let mut stream = Stream::new();
    for level in 1..=FeatureLevel::LATEST.get() {
        stream.machine.level = FeatureLevel(level);
        stream.publish(&["a", "a.longer.subject"]).unwrap();
        let meter = stream.machine.meter;
        let store = Metered::new(&stream.machine.store, meter);
        let view = View::new(&store, stream.machine.environment(), stream.id);
        let log = view.within(record::Header::read(&view).unwrap().log());
        for sequence in 1..=2 * u64::from(level) {
            let found = envelope::next(&log, sequence).unwrap().unwrap();
            let start = meter.total();
            let searched = envelope::get(&log, sequence).unwrap().unwrap();
            let work = meter.since(start);
            let again = envelope::get_again(&log, found).unwrap().unwrap();
            assert_eq!(
                (again.table, again.subkey, meter.since(start)),
                (searched.table, searched.subkey, 2 * work)
            );
        }
    }
}
