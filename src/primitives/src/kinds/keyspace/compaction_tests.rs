//! Tests of the size of the history and of the pace of compactions.

use synod_proto::etcd::etcdserverpb::range_request::SortOrder;
use synod_proto::etcd::etcdserverpb::request_op::Request;
use synod_proto::etcd::etcdserverpb::{DeleteRangeRequest, RangeRequest as Range};
use synod_proto::keyspace::v1::Options;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::{self as primitive, Create, Delete};
use synod_storage::state::{KeyRange, StateRead as _, Table};
use synod_types::{ErrorCode, FeatureLevel, PrimitiveKind};

use super::tests::{Keyspace, everything, put};
use crate::testing::described;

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
fn older_changes_are_packed_into_few_records() {
    for (level, archived) in [(FeatureLevel(2), 10), (FeatureLevel::LATEST, 0)] {
        let mut keyspace = Keyspace::new();
        keyspace.machine.level = level;
        for revision in 2..=320 {
            keyspace.put(&revision.to_string(), "");
        }
        // The registry and the header, the keys, and the changes.
        assert_eq!(keyspace.machine.store.len(), 3 + 319 + 10);
        assert_eq!(keyspace.machine.store.keys(Table::Archive, KeyRange::all()).count(), archived);
    }
}

#[test]
fn at_level_2_large_revision_is_archived_at_once_in_bounded_records() {
    let mut keyspace = Keyspace::new();
    keyspace.machine.level = FeatureLevel(2);
    keyspace.run((100..200).map(|number| put(&number.to_string().repeat(1_000), "")).collect()).unwrap();
    let records = keyspace.machine.store.scan(Table::Archive, KeyRange::all());
    let sizes: Vec<_> = records.map(|record| record.unwrap().1.len()).collect();
    assert!(sizes.len() == 17 && sizes.iter().all(|bytes| *bytes < 20_000), "{sizes:?}");
    assert_eq!(keyspace.changes(1).changes[0].events.len(), 100);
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

#[test]
fn request_reads_a_bounded_part_of_large_past_versions() {
    let (mut keyspace, value) = (Keyspace::new(), "v".repeat(1 << 20));
    let revision = (10..80).map(|key| keyspace.put(&key.to_string(), &value)).last().unwrap();
    for key in 10..80 {
        keyspace.put(&key.to_string(), "");
    }
    let past = Range { revision, keys_only: true, ..everything() };
    let page = keyspace.read(past.clone()).unwrap();
    assert_eq!((page.kvs.len(), &*page.next_key), (8, &b"18"[..]));
    let first = keyspace.read(Range { limit: 1, ..past.clone() }).unwrap();
    assert_eq!((first.count, &*first.next_key), (70, &b""[..]), "to count keys reads no values");
    let sorted = Range { sort_order: SortOrder::Descend.into(), ..past };
    assert_eq!(keyspace.read(sorted), Err(ErrorCode::ResourceExhausted));
    assert!(keyspace.machine.last_error().contains("past versions"));
}

fn delete_everything() -> Request {
    Request::RequestDeleteRange(DeleteRangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        prev_kv: false,
    })
}

#[test]
fn bug_transaction_counts_the_versions_that_it_replaces_and_then_reads() {
    let (mut keyspace, value) = (Keyspace::new(), "v".repeat(1 << 20));
    let current = (10..50).map(|key| keyspace.put(&key.to_string(), &value)).last().unwrap();
    let range = |revision| Request::RequestRange(Range { revision, keys_only: true, ..everything() });
    for revision in [current, current - 1] {
        let done = keyspace.run(vec![delete_everything(), range(revision), range(revision)]);
        assert_eq!(done, Err(ErrorCode::ResourceExhausted));
        assert!(keyspace.machine.last_error().contains("past versions"));
    }
    assert_eq!(keyspace.run(vec![delete_everything(), range(current)]).unwrap().0, current + 1);
}

#[test]
fn bug_transaction_counts_deleted_keys_if_it_reads_the_revision_before_its_writes() {
    let mut keyspace = Keyspace::new();
    for part in 0..10 {
        keyspace.run((0..100).map(|key| put(&format!("{part}/{key}"), "")).collect()).unwrap();
    }
    let (revision, _) = keyspace.run(vec![delete_everything()]).unwrap();
    let range = Request::RequestRange(Range { revision, count_only: true, ..everything() });
    let done = keyspace.run([vec![put("new", "")], vec![range; 101]].concat());
    assert_eq!(done, Err(ErrorCode::ResourceExhausted));
    assert!(keyspace.machine.last_error().contains("100000 keys"));
}

#[test]
fn bug_full_partition_accepts_puts_after_a_deletion_of_all_keys_and_a_compaction() {
    // The changes of the smaller deletion are not packed.
    for (keys, was_compacted) in [(40, false), (1_000, false), (1_000, true)] {
        let (mut keyspace, value) = (Keyspace::new(), "v".repeat(10_000));
        for key in 0..keys {
            keyspace.put(&key.to_string(), &value);
        }
        let full = keyspace.machine.store.bytes();
        let (revision, _) = keyspace.run(vec![delete_everything()]).unwrap();
        if was_compacted {
            keyspace.compact(revision).unwrap();
            while keyspace.machine.advance_ms(5) > 0 {}
        }
        keyspace.machine.limits.state_bytes = full;
        assert_eq!(keyspace.run(vec![put("new", "")]), Err(ErrorCode::ResourceExhausted));
        keyspace.compact(revision).unwrap();
        while keyspace.machine.advance_ms(5) > 0 {}
        assert!(keyspace.machine.store.bytes() < full / 100);
        assert_eq!(keyspace.changes(revision - 1).changes[0].events.len(), keys, "watches miss no deletion");
        assert_eq!(keyspace.put("new", ""), revision + 1);
        assert_eq!(keyspace.read(Range { revision, ..everything() }).unwrap().count, 0);
    }
}

#[test]
fn compaction_of_a_full_partition_ends_if_its_revision_shares_a_record_with_later_ones() {
    let mut keyspace = Keyspace::new();
    let (revision, _) = keyspace.run((0..30).map(|key| put(&key.to_string(), "")).collect()).unwrap();
    while keyspace.put("later", "") < 32 {}
    keyspace.machine.limits.state_bytes = 1;
    keyspace.compact(revision).unwrap();
    assert_eq!(keyspace.machine.advance_ms(5), 1);
    assert_eq!(keyspace.history("later").len(), 30);
}

fn set_max_age(keyspace: &mut Keyspace, max_age_ms: u64) -> Result<(), ErrorCode> {
    let (id, create) = described(PrimitiveKind::Keyspace, "k");
    let options =
        Some(primitive::Options { of_type: Some(OfType::Keyspace(Options { history: 1, max_age_ms })) });
    keyspace.machine.apply(id, Operation::Create(Create { options, ..create }))
}

fn compacted_after(keyspace: &mut Keyspace, seconds: u64) -> i64 {
    keyspace.machine.advance_ms(seconds * 1_000);
    keyspace.changes(i64::MAX).compacted_revision
}

#[test]
fn revisions_are_compacted_after_their_maximum_age_and_never_earlier() {
    let mut keyspace = Keyspace::new();
    assert_eq!(set_max_age(&mut keyspace, 999), Err(ErrorCode::Invalid));
    set_max_age(&mut keyspace, 100_000).unwrap();
    let first = keyspace.put("a", "1");
    assert_eq!(compacted_after(&mut keyspace, 59), 0);
    let second = keyspace.put("a", "2");
    assert_eq!(compacted_after(&mut keyspace, 99), first);
    assert_eq!(compacted_after(&mut keyspace, 11), second);
    assert_eq!(keyspace.machine.advance_ms(1_000_000), 0, "an idle keyspace has no timer");
    let third = keyspace.put("a", "3");
    assert_eq!(compacted_after(&mut keyspace, 99), second);
    set_max_age(&mut keyspace, 1_000_000).unwrap();
    assert_eq!(compacted_after(&mut keyspace, 900), second);
    assert_eq!(compacted_after(&mut keyspace, 201), third);
    assert_eq!(keyspace.history("a"), [(third, 3), (second, 2)]);
    keyspace.put("a", "4");
    keyspace.machine.apply::<()>(keyspace.id, Operation::Delete(Delete {})).unwrap();
    assert!(keyspace.machine.is_empty());
}

#[test]
fn compaction_on_a_full_volume_frees_the_values_that_its_revision_has_deleted() {
    for (level, frees) in [(3, false), (4, true)] {
        let (mut keyspace, value) = (Keyspace::new(), "v".repeat(10_000));
        keyspace.machine.level = synod_types::FeatureLevel(level);
        for key in 0..40 {
            keyspace.put(&key.to_string(), &value);
        }
        let full = keyspace.machine.store.bytes();
        let (revision, _) = keyspace.run(vec![delete_everything()]).unwrap();
        keyspace.machine.meter.set_volume_full(true);
        keyspace.compact(revision).unwrap();
        while keyspace.machine.advance_ms(5) > 0 {}
        assert_eq!(keyspace.machine.store.bytes() < full / 100, frees, "level {level}");
    }
}
