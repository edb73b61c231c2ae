//! Tests of imports and exports.

use bytes::Bytes;
use proptest::prelude::*;
use synod_effort::by_effort;
use synod_proto::etcd::authpb::{Role, User, UserAddOptions};
use synod_proto::etcd::etcdserverpb::RangeRequest;
use synod_proto::etcd::mvccpb::KeyValue;
use synod_proto::keyspace::v1::import_request::{Abort, Add, Begin, Commit, SkipRevisions, Step};
use synod_proto::keyspace::v1::record::{Item, Lease};
use synod_proto::keyspace::v1::{
    ExportRequest, ExportResponse, GrantLeaseRequest, GrantLeaseResponse, ImportRequest, ImportResponse,
    Record,
};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::samples::{Samples, SeededRandom};
use synod_storage::state::StateRead as _;
use synod_types::{ErrorCode, PrimitiveKind};

use super::tests::{Keyspace, delete, everything, put};

pub(super) fn version(key: &str, revision: i64) -> KeyValue {
    KeyValue {
        key: key.to_owned().into(),
        create_revision: 2,
        mod_revision: revision,
        version: 1,
        ..Default::default()
    }
}

pub(super) fn leased(key: &str, revision: i64) -> [Item; 2] {
    [
        Item::Lease(Lease { id: 7, ttl_ms: 1_000 }),
        Item::Version(KeyValue { lease: 7, ..version(key, revision) }),
    ]
}

impl Keyspace {
    pub(super) fn step(&mut self, import_id: u64, step: Step) -> Result<ImportResponse, ErrorCode> {
        self.machine
            .apply(self.id, Operation::KeyspaceImport(ImportRequest { import_id, run: 0, step: Some(step) }))
    }

    pub(super) fn begin(&mut self, revision: i64, compacted_revision: i64) -> u64 {
        self.step(0, Step::Begin(Begin { revision, compacted_revision })).unwrap().import_id
    }

    fn add(&mut self, id: u64, items: impl IntoIterator<Item = Item>) -> Result<u64, ErrorCode> {
        let records = items.into_iter().map(|item| Record { item: Some(item) }).collect();
        self.step(id, Step::Add(Add { records, through_revision: 0 })).map(|response| response.added)
    }

    fn commit(&mut self, id: u64) -> Result<i64, ErrorCode> {
        self.step(id, Step::Commit(Commit::default())).map(|response| response.revision)
    }

    /// All pages of an export, and their number.
    pub(super) fn export(&mut self, import_id: u64, revision: i64) -> (Vec<Item>, u32) {
        let (mut items, mut start, mut pages) = (Vec::new(), Bytes::new(), 0);
        while pages == 0 || !start.is_empty() {
            let request = ExportRequest { identity: None, import_id, revision, start };
            let page: ExportResponse = self.machine.query(self.id, Query::KeyspaceExport(request)).unwrap();
            items.extend(page.records.into_iter().filter_map(|record| record.item));
            (start, pages) = (page.next, pages + 1);
        }
        (items, pages)
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(by_effort(16, 256)))]

    #[test]
    fn imported_history_equals_its_source_and_can_be_compacted(
        writes in prop::collection::vec((0..4_u8, 0..3_u8), 1..80), compacted in 0..40_i64, step in 1..30_usize,
    ) {
        let (mut source, mut copy) = (Keyspace::new(), Keyspace::new());
        source.put("first", "");
        for (key, action) in writes {
            let key = key.to_string();
            let others = [vec![delete(&key, "3")], vec![put(&key, "a")], vec![put(&key, "b"), put("9", &key)]];
            source.run(others[usize::from(action)].clone()).unwrap();
        }
        let history = source.changes(0);
        let (revision, compacted) = (history.revision, compacted.min(history.revision));
        let events = history.changes.into_iter().flat_map(|change| change.events);
        let versions: Vec<_> = events.filter_map(|event| event.kv).map(Item::Version).collect();
        let id = copy.begin(revision, compacted);
        for part in versions.chunks(step) {
            prop_assert_eq!(copy.add(id, part.to_vec()), Ok(part.len() as u64));
        }
        prop_assert_eq!(copy.commit(id), Ok(revision));
        prop_assert_eq!(copy.changes(compacted - 1).changes, source.changes(compacted - 1).changes);
        for revision in compacted..=revision {
            let range = RangeRequest { revision, ..everything() };
            prop_assert_eq!(copy.read(range.clone()), source.read(range));
        }
        for keyspace in [&mut source, &mut copy] {
            prop_assert_eq!(keyspace.put("first", "again"), revision + 1);
            keyspace.compact(revision + 1).unwrap();
            keyspace.machine.advance_ms(1_000);
        }
        for key in ["0", "1", "2", "3", "9", "first"] {
            prop_assert_eq!(copy.history(key), source.history(key));
        }
    }

    /// The samples of all types never have the ID of an import.
    #[test]
    fn random_steps_have_the_same_result_on_a_restored_replica_and_a_deletion_leaves_nothing(seed: u64) {
        let (samples, mut random) = (Samples::default(), SeededRandom::new(seed));
        let mut keyspace = Keyspace::new();
        let mut import_id = keyspace.begin(5, 3);
        for _ in 0..300 {
            let mut command = samples.command(PrimitiveKind::Keyspace, 3, &mut |bound| random.below(bound)).unwrap();
            match &mut command {
                Operation::KeyspaceImport(request) => request.import_id = import_id,
                _ if keyspace.changes(i64::MAX).first_write_index == 0 => continue,
                _ => {}
            }
            let is_import = matches!(command, Operation::KeyspaceImport(_));
            let mut restored = keyspace.machine.restored();
            for machine in [&mut restored, &mut keyspace.machine] {
                if !is_import {
                    let _ = machine.apply::<()>(keyspace.id, command.clone());
                } else if let Ok(response) = machine.apply::<ImportResponse>(keyspace.id, command.clone()) {
                    import_id = response.import_id;
                }
                machine.advance_ms(100);
            }
            prop_assert_eq!(restored.hash(), keyspace.machine.hash());
        }
        keyspace.export(0, 0);
        let _ = keyspace.machine.apply::<()>(keyspace.id, Operation::Delete(Default::default()));
        keyspace.machine.advance_ms(0);
        prop_assert!(keyspace.machine.is_empty());
    }
}

#[test]
fn import_is_invisible_and_its_leases_stand_still_until_the_commit() {
    let mut keyspace = Keyspace::new();
    let id = keyspace.begin(40, 0);
    keyspace.add(id, leased("a", 30)).unwrap();
    keyspace.machine.advance_ms(200_000);
    assert_eq!((keyspace.export(0, 0).0, keyspace.changes(0).revision), (Vec::new(), 1));
    assert_eq!(keyspace.export(id, 0).0, leased("a", 30));
    assert_eq!(keyspace.commit(id), Ok(40));
    keyspace.machine.advance_ms(999);
    assert_eq!(keyspace.export(0, 0).0, leased("a", 30));
    keyspace.machine.advance_ms(1);
    assert_eq!((keyspace.export(0, 0).0, keyspace.changes(0).revision), (Vec::new(), 41));
}

#[test]
fn aborted_idle_or_replaced_import_leaves_nothing() {
    let ends: [fn(&mut Keyspace, u64); 3] = [
        |keyspace, id| assert!(keyspace.step(id, Step::Abort(Abort {})).is_ok()),
        |keyspace, _| assert!(keyspace.machine.advance_ms(300_000) > 0),
        |keyspace, _| {
            let other = keyspace.begin(1, 0);
            keyspace.step(other, Step::Abort(Abort {})).unwrap();
        },
    ];
    for end in ends {
        let mut keyspace = Keyspace::new();
        let id = keyspace.begin(500, 0);
        keyspace.add(id, leased("a", 2)).unwrap();
        keyspace.add(id, (3..500).map(|revision| Item::Version(version("a", revision)))).unwrap();
        end(&mut keyspace, id);
        keyspace.machine.advance_ms(0);
        assert!(keyspace.machine.is_empty(), "{} records", keyspace.machine.store.len());
        assert_eq!(keyspace.commit(id), Err(ErrorCode::Expired));
    }
}

#[test]
fn commit_that_skips_revisions_keeps_the_keys_and_compacts_all_history() {
    let mut keyspace = Keyspace::new();
    let id = keyspace.begin(9, 0);
    keyspace.add(id, [version("a", 8), version("a", 9)].map(Item::Version)).unwrap();
    let commit = Step::Commit(Commit { skip_revisions: true, ..Default::default() });
    let revision = keyspace.step(id, commit).unwrap().revision;
    assert!(revision > 1_000_000, "{revision}");
    assert_eq!((keyspace.changes(9).compacted_revision, keyspace.all()), (revision, vec![version("a", 9)]));
    assert_eq!(keyspace.put("a", "next"), revision + 1);
}

#[test]
fn revisions_are_skipped_only_once_and_only_before_the_first_write() {
    let skip = |keyspace: &mut Keyspace| {
        keyspace.step(0, Step::SkipRevisions(SkipRevisions::default())).unwrap().revision
    };
    let (mut unused, mut used) = (Keyspace::new(), Keyspace::new());
    let revision = skip(&mut unused);
    assert!(revision > 1_000_000, "{revision}");
    assert_eq!((skip(&mut unused), unused.put("a", "")), (revision, revision + 1));
    used.grant(1, 1_000).unwrap();
    assert_eq!(skip(&mut used), 1);
}

#[test]
fn import_replaces_only_a_provisional_revision_and_ends_its_watches() {
    use synod_proto::keyspace::v1::Event;
    use synod_proto::primitive::v1::event::Event::Keyspace as Of;
    for provisional in [true, false] {
        let mut keyspace = Keyspace::new();
        let by_clock = keyspace.step(0, Step::SkipRevisions(SkipRevisions { provisional })).unwrap().revision;
        let aborted = keyspace.begin(9, 0);
        assert_eq!(keyspace.step(aborted, Step::Abort(Abort {})).unwrap().revision, by_clock);
        let id = keyspace.begin(9, 0);
        keyspace.add(id, leased("a", 9)).unwrap();
        keyspace.machine.take_events();
        let (events, compacted) = if provisional { (vec![0, 9], 0) } else { (vec![by_clock], by_clock) };
        assert_eq!(keyspace.commit(id).ok(), events.last().copied());
        let expected = Vec::from_iter(events.into_iter().map(|revision| Of(Event { revision })));
        assert_eq!(keyspace.machine.take_events(), expected);
        assert_eq!(keyspace.changes(1).compacted_revision, compacted);
    }
}

#[test]
fn import_never_overwrites_a_write() {
    let mut keyspace = Keyspace::new();
    let id = keyspace.begin(9, 0);
    keyspace.add(id, leased("a", 9)).unwrap();
    keyspace.put("b", "acknowledged");
    assert_eq!(keyspace.commit(id), Err(ErrorCode::AlreadyExists));
    keyspace.step(id, Step::Abort(Abort {})).unwrap();
    let again = Step::Begin(Begin { revision: 9, compacted_revision: 0 });
    assert_eq!(keyspace.step(0, again), Err(ErrorCode::AlreadyExists));
    assert_eq!(Vec::from_iter(keyspace.all().into_iter().map(|found| found.key)), ["b"]);
}

#[test]
fn new_lease_avoids_the_imported_ids_that_another_group_has_chosen() {
    let grant = |keyspace: &mut Keyspace| {
        let request =
            Operation::KeyspaceGrantLease(GrantLeaseRequest { ttl_ms: 1_000, ..Default::default() });
        keyspace.machine.apply(keyspace.id, request).map(|granted: GrantLeaseResponse| granted.id)
    };
    let (mut source, mut copy) = (Keyspace::new(), Keyspace::new());
    let imported = Vec::from_iter((0..20).map(|_| grant(&mut source).unwrap()));
    let id = copy.begin(1, 0);
    copy.add(id, source.export(0, 0).0).unwrap();
    copy.commit(id).unwrap();
    assert!(!imported.contains(&grant(&mut copy).unwrap()));
    assert_eq!(copy.export(0, 0).0.len(), 21);
}

#[test]
pub(super) fn versions_out_of_order_or_beyond_the_limits_are_rejected() {
    let mut keyspace = Keyspace::new();
    let id = keyspace.begin(9, 0);
    keyspace.add(id, [Item::Version(version("a", 5))]).unwrap();
    for invalid in [version("a", 4), version("a", 10), version("", 6), version(&"k".repeat(5_000), 6)] {
        assert_eq!(keyspace.add(id, [Item::Version(invalid)]), Err(ErrorCode::Invalid));
    }
}

#[test]
fn key_that_etcd_has_changed_twice_in_a_revision_has_one_change() {
    let mut keyspace = Keyspace::new();
    let id = keyspace.begin(3, 0);
    let deletion = KeyValue { key: "a".into(), mod_revision: 3, ..Default::default() };
    keyspace.add(id, [version("a", 2), version("a", 3), deletion.clone()].map(Item::Version)).unwrap();
    keyspace.commit(id).unwrap();
    let events = keyspace.changes(2).changes.remove(0).events;
    let found: Vec<_> = events.into_iter().map(|event| (event.kv, event.prev_kv)).collect();
    assert_eq!(found, [(Some(deletion), Some(version("a", 2)))]);
}

#[test]
fn step_ends_when_it_has_used_its_share_of_work() {
    let mut keyspace = Keyspace::new();
    let id = keyspace.begin(3, 0);
    let keys = || (0..120).map(|number| number.to_string());
    for key in keys() {
        keyspace
            .add(id, [Item::Version(KeyValue { value: vec![0; 1 << 20].into(), ..version(&key, 2) })])
            .unwrap();
    }
    let added = keyspace.add(id, keys().map(|key| Item::Version(version(&key, 3)))).unwrap();
    assert!((1..30).contains(&added), "{added}");
}

#[test]
fn export_has_all_parts_and_the_keys_of_one_revision() {
    let mut keyspace = Keyspace::new();
    let (options, roles) = (Some(UserAddOptions::default()), vec!["a".to_owned(), "root".to_owned()]);
    let mut items = vec![
        Item::Role(Role { name: "a".into(), key_permission: Vec::new() }),
        Item::User(User { name: "root".into(), password: "hash".into(), roles, options }),
    ];
    items.extend((1..1_200).map(|id| Item::Lease(Lease { id, ttl_ms: 5_000 })));
    items.extend((0..1_200).map(|number| Item::Version(version(&format!("{number:04}"), 2))));
    let id = keyspace.begin(2, 2);
    let enable = Step::Commit(Commit { token_key: "key".into(), auth_revision: 5, skip_revisions: false });
    assert_eq!(keyspace.step(id, enable.clone()), Err(ErrorCode::Conflict), "there is no user root");
    assert_eq!(keyspace.add(id, items.clone()), Ok(items.len() as u64));
    keyspace.step(id, enable).unwrap();
    keyspace.run(vec![put("0001", "new"), put("new", ""), delete("1", "2")]).unwrap();
    assert_eq!(keyspace.export(0, 2), (items, 3));
    let anonymous = ExportRequest { identity: Some(Default::default()), ..Default::default() };
    assert!(keyspace.machine.query::<ExportResponse>(keyspace.id, Query::KeyspaceExport(anonymous)).is_err());
}
