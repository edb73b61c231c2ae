//! Tests of moves.

use synod_effort::by_effort;
use synod_proto::etcd::authpb::{Permission, Role, User, UserAddOptions};
use synod_proto::etcd::etcdserverpb::RangeRequest;
use synod_proto::etcd::mvccpb::KeyValue;
use synod_proto::keyspace::v1::import_request::{
    Abort, Add, Advance, Begin, BeginMove, Commit, Compact, Remove, Resume, SkipRevisions, Step,
};
use synod_proto::keyspace::v1::r#move::Stage::{self, Copying, Following, Freezing, Sealed, Thawing};
use synod_proto::keyspace::v1::record::{Item, Lease};
use synod_proto::keyspace::v1::state_response::State;
use synod_proto::keyspace::v1::{ImportRequest, ImportResponse, Move, Record, Source};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::samples::SeededRandom;
use synod_storage::state::{KeyRange, StateRead as _, Table};
use synod_types::{ErrorCode, FeatureLevel};

use super::import_tests::{leased, version};
use super::tests::{Keyspace, delete, everything, put};
use crate::engine::files::discard_lost;
use crate::engine::recovery::skip_numbers;

const CLUSTER: u64 = 77;
const STAGES: [Stage; 5] = [Copying, Following, Freezing, Sealed, Thawing];

fn records(items: impl IntoIterator<Item = Item>) -> Vec<Record> {
    items.into_iter().map(|item| Record { item: Some(item) }).collect()
}

fn add(items: impl IntoIterator<Item = Item>, through_revision: i64) -> Step {
    Step::Add(Add { records: records(items), through_revision })
}

fn begin(revision: i64) -> Step {
    let source = Some(Source { cluster_id: CLUSTER, endpoints: vec!["http://etcd:2379".into()] });
    Step::BeginMove(BeginMove { revision, compacted_revision: 0, source })
}

fn advance(stage: Stage, revision: i64) -> Step {
    Step::Advance(Advance { stage: stage.into(), revision, ..Default::default() })
}

impl Keyspace {
    /// A move in a stage, with a snapshot of this revision.
    pub(super) fn moving(revision: i64, stage: Stage) -> Self {
        let mut keyspace = Self::new();
        keyspace.step(0, begin(revision)).unwrap();
        keyspace.reach(stage);
        keyspace
    }

    fn progress(&mut self) -> Move {
        self.state().progress.unwrap()
    }

    /// Takes a step of a run, also on a replica that was restored from a snapshot.
    fn send_as(&mut self, run: &Move, step: Step) -> Result<ImportResponse, ErrorCode> {
        let request = Operation::KeyspaceImport(ImportRequest {
            import_id: run.import_id,
            run: run.run,
            step: Some(step),
        });
        let mut restored = self.machine.restored();
        let result: Result<ImportResponse, _> = self.machine.apply(self.id, request.clone());
        assert_eq!(restored.apply::<ImportResponse>(self.id, request), result);
        assert_eq!(restored.hash(), self.machine.hash());
        result
    }

    fn send(&mut self, step: Step) -> Result<ImportResponse, ErrorCode> {
        let run = self.progress();
        self.send_as(&run, step)
    }

    fn reach(&mut self, last: Stage) {
        let now = self.progress();
        for stage in STAGES.into_iter().filter(|stage| (now.stage()..=last).contains(stage)) {
            self.send(advance(stage, now.revision)).unwrap();
        }
    }

    fn take_over(&mut self) -> i64 {
        self.reach(Sealed);
        self.send(Step::Commit(Commit::default())).unwrap().revision
    }

    fn hidden(&mut self) -> Vec<Item> {
        let import_id = self.progress().import_id;
        self.export(import_id, 0).0
    }

    fn versions_after(&mut self, revision: i64) -> Vec<Item> {
        let events = self.changes(revision).changes.into_iter().flat_map(|change| change.events);
        events.filter_map(|event| event.kv).map(Item::Version).collect()
    }

    fn write_any(&mut self, random: &mut SeededRandom) -> i64 {
        let key = random.below(4).to_string();
        let writes = [vec![delete(&key, "4")], vec![put(&key, "a")], vec![put("9", &key), put(&key, "b")]];
        self.run(random.pick(&writes).unwrap()).unwrap().0
    }

    /// Sends the next versions of the source, from the stored progress.
    fn follow(&mut self, source: &mut Self, count: usize) {
        let Move { revision, partial_versions, .. } = self.progress();
        let rest = source.versions_after(revision).split_off(partial_versions as usize);
        let through_revision = if rest.len() <= count { source.state().revision } else { 0 };
        self.send(add(rest.into_iter().take(count), through_revision)).unwrap();
    }
}

#[test]
fn moved_history_equals_its_source_after_interruptions_compactions_and_thaws() {
    for seed in 0..by_effort(16, 500) {
        let (mut random, mut source, mut compacted) = (SeededRandom::new(seed), Keyspace::new(), 0);
        let revision = (0..random.below(10)).fold(1, |_, _| source.write_any(&mut random));
        let mut copy = Keyspace::moving(revision, Copying);
        copy.send(add(source.versions_after(0), 0)).unwrap();
        copy.reach(Following);
        for _ in 0..60 {
            let before = copy.progress();
            assert_eq!(copy.hidden(), source.export(0, before.revision).0, "seed {seed}");
            match random.below(10) {
                0 => {
                    copy.machine.change_leader_after_ms(600_000);
                    copy.send(Step::Resume(Resume {})).unwrap();
                    assert_eq!(copy.send_as(&before, Step::Abort(Abort {})), Err(ErrorCode::Conflict));
                }
                1 => {
                    let revision = random.below(before.revision as u64 + 1) as i64;
                    copy.send(Step::Compact(Compact { revision })).unwrap();
                    compacted = revision.max(compacted);
                }
                2 => {
                    for stage in [Freezing, Thawing, Following] {
                        copy.send(advance(stage, 0)).unwrap();
                    }
                }
                3..6 => copy.follow(&mut source, random.below(5) as usize),
                _ => assert!(source.write_any(&mut random) >= before.revision),
            }
        }
        copy.reach(Freezing);
        copy.follow(&mut source, usize::MAX);
        assert_eq!(copy.state().keys, source.state().keys, "seed {seed}");
        let revision = copy.take_over();
        assert_eq!((copy.state().moved_from, copy.changes(0).compacted_revision), (CLUSTER, compacted));
        assert_eq!(copy.changes(compacted - 1).changes, source.changes(compacted - 1).changes, "seed {seed}");
        for revision in compacted..=revision {
            let range = RangeRequest { revision, ..everything() };
            assert_eq!(copy.read(range.clone()), source.read(range), "seed {seed}");
        }
        assert_eq!(copy.put("next", ""), source.put("next", ""), "seed {seed}");
    }
}

/// As `work_of_each_level_is_fixed`, whose samples have no moves and no freezes.
#[test]
fn work_of_a_move_and_a_freeze_is_fixed_at_level_4() {
    let mut random = SeededRandom::new(1);
    let mut source = Keyspace::new();
    let revision = (0..20).fold(1, |_, _| source.write_any(&mut random));
    let mut copy = Keyspace::new();
    copy.machine.level = FeatureLevel(4);
    let mut totals = Vec::new();
    copy.step(0, begin(revision)).unwrap();
    let steps = [
        add(source.versions_after(0), 0),
        advance(Following, revision),
        Step::Resume(Resume {}),
        Step::Compact(Compact { revision: revision / 2 }),
        Step::Remove(Remove::default()),
        advance(Freezing, revision),
        advance(Sealed, revision),
        Step::Commit(Commit::default()),
    ];
    for step in steps {
        totals.push(copy.machine.meter.total());
        copy.send(step).unwrap();
    }
    for frozen in [true, false] {
        totals.push(copy.machine.meter.total());
        copy.freeze(frozen).unwrap();
    }
    totals.push(copy.machine.meter.total());
    assert_eq!(
        totals,
        [6_443, 306_494, 315_379, 324_266, 383_045, 393_488, 402_387, 411_288, 429_739, 435_014, 439_286]
    );
}

#[test]
fn each_step_is_accepted_only_in_its_stages_and_from_the_latest_run() {
    let steps: [(Step, &[Stage]); 13] = [
        (advance(Copying, 5), &[Copying]),
        (advance(Following, 5), &[Copying, Following, Thawing]),
        (advance(Freezing, 5), &[Following, Freezing]),
        (advance(Sealed, 5), &[Freezing, Sealed]),
        (advance(Thawing, 5), &[Freezing, Sealed, Thawing]),
        (add([], 0), &[Copying, Following, Freezing]),
        (Step::Remove(Remove::default()), &[Copying, Following, Freezing]),
        (Step::Compact(Compact { revision: 5 }), &[Following, Freezing, Sealed, Thawing]),
        (Step::Commit(Commit::default()), &[Sealed]),
        (Step::Abort(Abort {}), &[Copying, Following, Thawing]),
        (begin(5), &[]),
        (Step::Begin(Begin { revision: 5, compacted_revision: 0 }), &[]),
        (Step::SkipRevisions(SkipRevisions::default()), &[]),
    ];
    for (step, stages) in steps {
        for stage in STAGES {
            let mut keyspace = Keyspace::moving(5, stage);
            let old = keyspace.progress();
            keyspace.send(Step::Resume(Resume {})).unwrap();
            assert_eq!(keyspace.send_as(&old, step.clone()), Err(ErrorCode::Conflict));
            let expected = if stages.contains(&stage) { Ok(()) } else { Err(ErrorCode::Conflict) };
            assert_eq!(keyspace.send(step.clone()).map(drop), expected, "{step:?} in {stage:?}");
        }
    }
}

#[test]
fn each_freeze_has_its_own_id_and_prevents_a_deletion_until_it_is_thawed() {
    let (mut keyspace, mut ids) = (Keyspace::moving(5, Following), Vec::new());
    for stage in [Freezing, Freezing, Sealed, Thawing, Following, Freezing] {
        ids.push(keyspace.send(advance(stage, 5)).unwrap().progress.unwrap().freeze_id);
        let deleted = keyspace.machine.copy().apply::<()>(keyspace.id, Operation::Delete(Default::default()));
        assert_eq!(deleted.is_ok(), stage == Following);
    }
    assert_eq!(ids[1..5], [ids[0], ids[0], ids[0], 0]);
    assert!(0 < ids[0] && ids[0] < ids[5], "{ids:?}");
}

#[test]
fn missing_repeated_and_incomplete_revisions_are_rejected() {
    let mut keyspace = Keyspace::moving(5, Freezing);
    let change = |revision, through| add([Item::Version(version("a", revision))], through);
    for invalid in [
        change(5, 0),
        change(7, 0),
        change(i64::MIN, 0),
        change(6, 7),
        add([], 6),
        add([], 4),
        Step::Compact(Compact { revision: 6 }),
    ] {
        assert_eq!(keyspace.send(invalid.clone()), Err(ErrorCode::Invalid), "{invalid:?}");
    }
    keyspace.send(change(6, 0)).unwrap();
    assert_eq!(keyspace.send(change(8, 0)), Err(ErrorCode::Invalid));
    assert_eq!(keyspace.send(advance(Sealed, 5)), Err(ErrorCode::Conflict));
    keyspace.send(change(7, 7)).unwrap();
    assert_eq!(keyspace.send(advance(Sealed, 8)), Err(ErrorCode::Conflict));
    assert_eq!(keyspace.take_over(), 7);
}

#[test]
fn revision_stays_incomplete_if_its_step_runs_out_of_work() {
    let mut keyspace = Keyspace::moving(1, Following);
    let Move { import_id, run, .. } = keyspace.progress();
    let items = (0..15_000).map(|key| Item::Version(version(&key.to_string(), 2)));
    let request = Operation::KeyspaceImport(ImportRequest { import_id, run, step: Some(add(items, 2)) });
    let ImportResponse { added, .. } = keyspace.machine.apply(keyspace.id, request).unwrap();
    assert!((1..15_000).contains(&added), "{added}");
    assert_eq!((keyspace.progress().revision, keyspace.progress().partial_versions), (1, added));
}

#[test]
fn replaced_lease_keeps_its_keys_and_gets_its_full_ttl_at_the_commit() {
    let mut keyspace = Keyspace::moving(2, Copying);
    let lease = |id, ttl_ms| Item::Lease(Lease { id, ttl_ms });
    keyspace.send(add(leased("a", 2).into_iter().rev().chain([lease(8, 1)]), 0)).unwrap();
    let bytes = keyspace.state().used_bytes;
    keyspace.send(add([lease(7, 2_000)], 0)).unwrap();
    assert_eq!(keyspace.state().used_bytes, bytes);
    let removed = keyspace.send(Step::Remove(Remove { records: records([lease(8, 0), lease(9, 0)]) }));
    assert_eq!(removed.unwrap().added, 2);
    assert_eq!(keyspace.machine.advance_ms(3_600_000), 0);
    keyspace.take_over();
    assert_eq!(keyspace.leases(), [7]);
    keyspace.machine.advance_ms(1_999);
    assert_eq!(keyspace.all().len(), 1);
    keyspace.machine.advance_ms(1);
    assert!(keyspace.all().is_empty());
}

#[test]
fn users_keep_a_replaced_role_and_the_commit_cannot_disable_them() {
    let role = |name: &'static str, key: &'static str| {
        let key_permission = vec![Permission { key: key.into(), ..Default::default() }];
        Item::Role(Role { name: name.into(), key_permission })
    };
    let user = |name: &'static str| {
        let (options, roles) = (Some(UserAddOptions::default()), vec!["a".to_owned(), "root".to_owned()]);
        Item::User(User { name: name.into(), password: "hash".into(), roles, options })
    };
    let mut keyspace = Keyspace::moving(1, Freezing);
    let seal =
        Step::Advance(Advance { stage: Sealed.into(), revision: 1, users_enabled: true, auth_revision: 9 });
    assert_eq!(keyspace.send(seal.clone()), Err(ErrorCode::Conflict), "there is no user root");
    keyspace.send(add([role("a", "old"), role("b", "old"), user("gone"), user("root")], 0)).unwrap();
    keyspace.send(add([role("a", "new")], 0)).unwrap();
    keyspace.send(Step::Remove(Remove { records: records([role("b", ""), user("gone")]) })).unwrap();
    assert_eq!(keyspace.send(seal).unwrap().progress.unwrap().auth_revision, 9);
    let commit = |key: &'static str, skip_revisions| {
        Step::Commit(Commit { token_key: key.into(), auth_revision: 9, skip_revisions })
    };
    assert_eq!(keyspace.send(commit("", false)), Err(ErrorCode::Invalid));
    assert_eq!(keyspace.send(commit("key", true)), Err(ErrorCode::Invalid));
    keyspace.send(commit("key", false)).unwrap();
    assert_eq!(keyspace.export(0, 0).0, [role("a", "new"), user("root")]);
}

/// A move whose compaction has begun, and needs more steps.
fn compacting() -> Keyspace {
    let mut keyspace = Keyspace::moving(1, Following);
    let versions = (3..=700).map(|revision| Item::Version(version("a", revision)));
    keyspace.send(add(leased("b", 2).into_iter().chain(versions), 700)).unwrap();
    keyspace.send(Step::Compact(Compact { revision: 700 })).unwrap();
    keyspace
}

#[test]
fn compaction_of_a_move_continues_in_the_background_and_after_the_commit() {
    for commits in [false, true] {
        let mut keyspace = compacting();
        if commits {
            keyspace.take_over();
        }
        keyspace.machine.advance_ms(500);
        assert_eq!(keyspace.machine.store.keys(Table::Archive, KeyRange::all()).count(), 1);
    }
}

#[test]
fn aborted_or_deleted_move_leaves_nothing_and_cannot_step_into_the_next_one() {
    for deletes in [false, true] {
        let mut keyspace = compacting();
        let old = keyspace.progress();
        if deletes {
            keyspace.machine.apply::<()>(keyspace.id, Operation::Delete(Default::default())).unwrap();
        } else {
            assert_eq!(keyspace.send(Step::Abort(Abort {})).unwrap().progress, None);
        }
        keyspace.machine.advance_ms(0);
        assert!(keyspace.machine.is_empty());
        assert_eq!(keyspace.send_as(&old, Step::Resume(Resume {})), Err(ErrorCode::Expired));
        keyspace.step(0, begin(1)).unwrap();
        assert_eq!(keyspace.send_as(&old, Step::Resume(Resume {})), Err(ErrorCode::Expired));
    }
}

#[test]
fn move_replaces_the_import_of_a_file_but_no_data_and_no_later_revision() {
    let (mut importing, mut skipped) = (Keyspace::new(), Keyspace::new());
    let file = importing.begin(9, 0);
    importing.step(0, begin(5)).unwrap();
    assert_eq!(importing.step(file, Step::Commit(Commit::default())), Err(ErrorCode::Expired));
    importing.take_over();
    assert_eq!(importing.step(0, begin(9)), Err(ErrorCode::AlreadyExists));
    skipped.step(0, Step::SkipRevisions(SkipRevisions::default())).unwrap();
    assert_eq!(skipped.step(0, begin(9)), Err(ErrorCode::Conflict));
    let mut by_default = Keyspace::new();
    by_default.step(0, Step::SkipRevisions(SkipRevisions { provisional: true })).unwrap();
    by_default.step(0, begin(5)).unwrap();
    by_default.take_over();
    assert_eq!(by_default.put("a", ""), 6);
}

#[test]
fn move_can_only_be_given_up_after_a_recovery_or_the_loss_of_a_version() {
    for recovers in [false, true] {
        let mut keyspace = Keyspace::moving(3, Copying);
        let large = KeyValue { value: vec![0; 100_000].into(), ..version("a", 2) };
        keyspace.send(add([large, version("a", 3)].map(Item::Version), 0)).unwrap();
        keyspace.reach(Sealed);
        let (environment, store) = (keyspace.machine.environment(), &mut keyspace.machine.store);
        if recovers {
            skip_numbers(store, environment, 1_000).unwrap();
        } else {
            let key = store.keys(Table::Archive, KeyRange::all()).next().unwrap();
            let lost = store.piece(Table::Archive, &key).unwrap().unwrap().id().clone();
            discard_lost(store, environment, &[lost], &mut Vec::new()).unwrap();
        }
        keyspace.send(Step::Resume(Resume {})).unwrap();
        // The command repeats this step before it stops etcd.
        assert_eq!(keyspace.send(advance(Sealed, 3)), Err(ErrorCode::Conflict));
        assert_eq!(keyspace.send(Step::Commit(Commit::default())), Err(ErrorCode::Conflict));
        keyspace.send(advance(Thawing, 0)).unwrap();
        assert_eq!(keyspace.send(advance(Following, 0)), Err(ErrorCode::Conflict));
        keyspace.send(Step::Abort(Abort {})).unwrap();
        assert_eq!(keyspace.state().state(), State::Unused);
    }
}

#[test]
fn move_in_a_full_partition_adds_nothing_but_can_end() {
    let mut keyspace = Keyspace::moving(1, Following);
    keyspace.machine.limits.state_bytes = 1;
    assert_eq!(keyspace.send(add(leased("a", 2), 2)), Err(ErrorCode::ResourceExhausted));
    assert_eq!(keyspace.take_over(), 1);
}
