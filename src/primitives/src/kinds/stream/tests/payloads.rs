//! Tests of the table `Payloads`, which has the messages from feature level 2 on.

use synod_effort::by_effort;
use synod_types::FeatureLevel;

use super::*;

const SUBJECTS: [&str; 3] = ["a.x", "a.y", "b"];

/// All that a reader can see.
fn seen(stream: &mut Stream) -> impl PartialEq + std::fmt::Debug + use<> {
    let lists = ["", "a.*", "a.x", "b"].map(|filter| stream.list(filter));
    let found = SUBJECTS.map(|subject| [0, 1, 3, 8].map(|sequence| stream.get(sequence, subject)));
    (lists, found, stream.info())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(by_effort(16, 256)))]

    #[test]
    fn stream_with_messages_in_both_tables_equals_one_with_all_in_one(
        steps in prop::collection::vec((0..8_u8, 0..3_usize, 1..16_u64), 1..40),
        raised_at in 0..20_usize,
    ) {
        let options = || Options { max_messages_per_subject: 4, ..Default::default() };
        let (mut mixed, mut plain) = (Stream::with(options()), Stream::with(options()));
        mixed.machine.level = FeatureLevel::FIRST;
        for (number, (step, subject, sequence)) in steps.into_iter().enumerate() {
            if number == raised_at {
                mixed.machine.level = FeatureLevel::LATEST;
            }
            let [done, expected] = [&mut mixed, &mut plain].map(|stream| match step {
                0 | 1 => u64::from(stream.remove(sequence)),
                2 if sequence < 3 => stream.purge(PurgeRequest::default()),
                2 => stream.purge(PurgeRequest { filter: SUBJECTS[subject].into(), keep: 1, ..Default::default() }),
                _ => stream.publish(&[SUBJECTS[subject]]).unwrap()[0].0,
            });
            prop_assert_eq!((done, seen(&mut mixed)), (expected, seen(&mut plain)));
        }
        mixed.machine.apply::<()>(mixed.id, Operation::Delete(Delete {})).unwrap();
        mixed.machine.advance_ms(0);
        prop_assert!(mixed.machine.is_empty());
    }
}

#[test]
fn messages_beyond_their_limit_are_rejected_until_a_purge() {
    let mut stream = Stream::new();
    (stream.machine.limits.state_bytes, stream.machine.limits.object_bytes) = (100_000, 1_000_000);
    let large = || vec![NewMessage { payload: vec![0; 4_000].into(), ..message("a") }];
    let stored = (0..).take_while(|_| stream.send(large(), None).is_ok()).count();
    assert!((245..250).contains(&stored), "{stored} messages");
    assert!(stream.machine.last_error().contains("raise spec.limits.messageBytes"));
    assert!(stream.machine.store.bytes() < 100 * stored as u64);
    assert_eq!(stream.purge(PurgeRequest::default()), stored as u64);
    stream.machine.advance_ms(0);
    assert_eq!(stream.machine.store.payload_bytes(), 0);
    assert_eq!(stream.send(large(), None), Ok(vec![(stored as u64 + 1, false)]));
}

#[test]
fn message_counts_as_much_as_at_level_2_except_at_level_3() {
    for subject in ["a".to_owned(), "a".repeat(255)] {
        let [second, third, latest] = [2, 3, FeatureLevel::LATEST.get()].map(|level| {
            let mut stream = Stream::new();
            stream.machine.level = FeatureLevel(level);
            stream.publish(&[subject.as_str(); 10]).unwrap();
            stream.machine.restored().store.bytes()
        });
        assert_eq!(latest, second);
        assert!(third > second + 10 * subject.len() as u64);
    }
}
