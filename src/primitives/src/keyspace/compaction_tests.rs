//! Tests of the size of the history and of the pace of compactions.

use synod_storage::state::StateRead as _;

use super::tests::{Keyspace, put};

#[test]
fn packed_changes_are_listed_from_every_revision_before_and_after_compactions() {
    let (mut keyspace, mut expected) = (Keyspace::new(), Vec::new());
    for revision in 2..100 {
        // The changes of revision 40 do not fit into one record.
        let count = if revision == 40 { 80 } else { 1 + revision % 2 };
        let keys: Vec<_> = (0..count).map(|number| format!("key/{}", revision % 13 + number)).collect();
        keyspace.run(keys.iter().map(|key| put(key, "")).collect()).unwrap();
        expected.extend(keys.into_iter().map(|key| (revision, bytes::Bytes::from(key))));
    }
    for first in 2..100 {
        expected.retain(|(revision, _)| *revision >= first);
        if first % 5 == 0 {
            keyspace.compact(first).unwrap();
        }
        let events = keyspace.changes(first - 1).changes.into_iter().flat_map(|change| change.events);
        let found: Vec<_> = events.filter_map(|event| event.kv).map(|it| (it.mod_revision, it.key)).collect();
        assert_eq!(found, expected, "from revision {first}");
    }
}

#[test]
fn changes_need_few_records() {
    let mut keyspace = Keyspace::new();
    for revision in 2..=320 {
        keyspace.put(&revision.to_string(), "");
    }
    // The registry and the header, the keys, and the changes.
    assert_eq!(keyspace.machine.store.len(), 3 + 319 + 10);
}

#[test]
fn compaction_keeps_up_with_writes() {
    let mut keyspace = Keyspace::new();
    for _ in 0..200 {
        keyspace.put("old", "");
    }
    keyspace.compact(201).unwrap();
    let before = keyspace.history("old").len();
    for _ in 0..70 {
        keyspace.put("new", "");
    }
    assert_eq!(keyspace.machine.advance_ms(5), 1);
    assert_eq!(keyspace.history("old").len(), before - 70);
}
