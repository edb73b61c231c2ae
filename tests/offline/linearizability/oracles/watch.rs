//! The watch oracle.

use bytes::Bytes;
use synod_testkit::oracle::watch::{
    Change, Event, Filter, Keys, Received, Violation, Watcher, history_violations, violations,
};

/// Changes 1 to 4, of keys a, b, a, b.
fn log() -> Vec<Change<u64>> {
    let key = |position: u64| Bytes::from_static(if position % 2 == 1 { b"a" } else { b"b" });
    let change = |position| Change {
        position,
        index: position * 10,
        primitive: 1,
        key: key(position),
        event: position,
    };
    (1..=4).map(change).collect()
}

fn events(positions: &[u64], position: u64) -> Received<u64> {
    let event = |position: &u64| Event { position: *position, index: position * 10, event: *position };
    Received::Delivered { events: positions.iter().map(event).collect(), position }
}

fn check_history(received: Vec<Received<u64>>) -> Vec<Violation> {
    let filter = Filter { primitive: 1, keys: Keys::Exactly(Bytes::from_static(b"a")) };
    violations(&log(), &Watcher { filter, received, caught_up_to: Some(4) })
}

fn started(after: u64, position: u64) -> Received<u64> {
    Received::Started { after, position }
}

#[test]
fn watch_can_resume_on_another_stream() {
    assert_eq!(check_history(vec![started(0, 0), events(&[1, 3], 4)]), []);
    assert_eq!(check_history(vec![started(0, 0), events(&[1], 2), started(2, 2), events(&[3], 4)]), []);
    let received =
        vec![started(0, 0), Received::Compacted, Received::StateRead { position: 3 }, started(3, 3)];
    assert_eq!(check_history(received), [], "changes can be missed explicitly");
}

#[test]
fn every_violation_is_reported() {
    let start = || started(0, 0);
    for (received, expected) in [
        (vec![start(), events(&[3], 4)], Violation::Gap { step: 1, missing: 1 }),
        (vec![start(), events(&[1, 1, 3], 4)], Violation::Duplicate { step: 1, position: 1 }),
        (vec![start(), events(&[1, 2, 3], 4)], Violation::NotRequested { step: 1, position: 2 }),
        (vec![start(), events(&[1], 4)], Violation::ProgressAhead { step: 1, position: 4, missing: 3 }),
        (vec![start(), events(&[1], 2)], Violation::Missing { missing: 3 }),
        (vec![events(&[1, 3], 4)], Violation::NotStarted { step: 0 }),
        (
            vec![start(), events(&[1], 1), started(1, 3), events(&[], 4)],
            Violation::StartedElsewhere { step: 2, after: 1, position: 3 },
        ),
    ] {
        let found = check_history(received.clone());
        assert!(found.contains(&expected), "{received:?}: {found:?}");
    }
}

#[test]
fn incomplete_history_is_detected() {
    assert_eq!(history_violations(&log()), []);
    let mut holed = log();
    holed.remove(1);
    assert_eq!(history_violations(&holed), [Violation::History { change: 1, position: 3, index: 30 }]);
}

#[test]
fn watch_on_unchanged_partition_is_valid() {
    let check_history = |position| {
        let filter = Filter { primitive: 1, keys: Keys::All };
        let received = vec![started(0, 7), events(&[], position)];
        violations::<u64>(&[], &Watcher { filter, received, caught_up_to: Some(7) })
    };
    assert_eq!(check_history(7), []);
    assert!(check_history(8).contains(&Violation::Future { step: 1, position: 8 }));
}
