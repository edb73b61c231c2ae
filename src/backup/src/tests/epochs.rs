//! The epochs and revisions after any series of restores, recoveries and imports with a bump.

use std::collections::BTreeSet;

use synod_proto::keyspace::v1::import_request::{Begin, Commit, Step};
use synod_proto::keyspace::v1::{
    ChangesRequest, ChangesResponse, ImportRequest, ImportResponse, TransactResponse,
};
use synod_proto::samples::{SeededRandom, typical};
use synod_replica::number_by_clock;

use super::*;

const HOUR_MS: u64 = 3_600_000;
const REVISION_MAX: i64 = 10_i64.pow(14);

fn copy(machine: &Machine) -> Machine {
    Machine::load(machine.store().fork().unwrap(), History::default(), Features::default()).unwrap()
}

fn epoch(machine: &Machine) -> u64 {
    synod_primitives::epoch(machine.store()).unwrap()
}

fn at_level(level: u32, now_ms: u64) -> BootstrapConfiguration {
    let mut new = bootstrap(0, 1, now_ms);
    new.configuration.feature_level = FeatureLevel(level);
    new
}

fn apply(machine: &mut Machine, batch: &Batch) -> Vec<Outcome> {
    let (applied, data) = (machine.applied(), batch.encode_to_vec().into());
    let entry = Entry { term: applied.term, index: applied.log_index.next(), kind: EntryKind::Normal, data };
    machine.apply(&entry).unwrap().outcomes
}

/// Writes a key at this time, and returns the revision.
fn put(machine: &mut Machine, name: &str, time_ms: u64) -> i64 {
    let proposals = vec![command(name, typical::commands(PrimitiveKind::Keyspace, 0).0)];
    let batch = Batch { time_ms, proposals, timers_max: 100, ..Batch::default() };
    let response = apply(machine, &batch).remove(0).result.unwrap();
    TransactResponse::decode(response).unwrap().revision
}

fn changes_after(machine: &Machine, after_revision: i64) -> ChangesResponse {
    let changes = Read::KeyspaceChanges(ChangesRequest { after_revision, ..Default::default() });
    query(machine, id(PrimitiveKind::Keyspace, "etcd"), changes).unwrap()
}

fn restored(source: &Machine, level: u32, now_ms: u64) -> Machine {
    let mut machine = copy(source);
    machine.start_new_group(&at_level(level, now_ms), 0).unwrap();
    machine
}

fn recovered(source: &Machine, now_ms: u64) -> Machine {
    let mut machine = copy(source);
    machine.recover_at(&Member { id: now_ms + 1, ..Member::default() }, Term(1), now_ms).unwrap();
    machine
}

/// A new group that has imported a snapshot of this revision.
fn imported(revision: i64, skip_revisions: bool, now_ms: u64) -> Machine {
    let mut machine = state_of(&at_level(4, now_ms));
    let (before, mut import_id) = (epoch(&machine), 0);
    for step in [
        Step::Begin(Begin { revision, compacted_revision: revision }),
        Step::Commit(Commit { skip_revisions, ..Default::default() }),
    ] {
        let request = ImportRequest { import_id, step: Some(step), ..Default::default() };
        let response = execute(&mut machine, command("etcd", Write::KeyspaceImport(request))).result;
        import_id = ImportResponse::decode(response.unwrap()).unwrap().import_id;
    }
    assert_eq!(epoch(&machine) != before, skip_revisions);
    machine
}

#[test]
fn no_tree_of_restores_recoveries_and_bumps_repeats_an_epoch_or_a_revision() {
    for seed in 0..synod_effort::by_effort(20, 2_000) {
        let (mut random, mut now_ms) = (SeededRandom::new(seed), START_MS);
        let mut machine = state_of(&at_level(4, now_ms));
        // Each state that can survive, with its revision and the last one of its epoch.
        let mut states: Vec<(Machine, i64, i64)> = Vec::new();
        let (mut epochs, mut revisions) = (BTreeSet::<u64>::new(), BTreeSet::<i64>::new());
        let mut follows_clock = true;
        for _ in 0..12 {
            assert!(epochs.insert(epoch(&machine)), "seed {seed}");
            let issued = [(); 3].map(|()| {
                now_ms += random.between(1, 1_000);
                let revision = put(&mut machine, "etcd", now_ms);
                assert!(!follows_clock || revisions.last() < Some(&revision), "seed {seed}");
                assert!(revisions.insert(revision) && revision < REVISION_MAX, "seed {seed}");
                (copy(&machine), revision)
            });
            let last = issued[2].1;
            states.extend(issued.map(|(state, revision)| (state, revision, last)));

            now_ms += random.pick(&[60_000, 2 * HOUR_MS, 1_000 * HOUR_MS]).unwrap();
            let (source, revision, seen) = &states[random.below(states.len() as u64) as usize];
            machine = match random.below(3) {
                0 => {
                    // Indexes or positions that a recovery has put ahead of the clock take the revisions with them.
                    let highest = source.applied().index.get().max(source.applied().position.get());
                    follows_clock &= highest < number_by_clock(LogTime(now_ms));
                    restored(source, 4, now_ms)
                }
                1 => recovered(source, now_ms),
                _ => imported(*revision, true, now_ms),
            };
            assert!(changes_after(&machine, *seen).compacted_revision > seen + 1, "seed {seed}");
        }
    }
}

#[test]
fn bug_restore_that_keeps_the_time_stays_below_a_later_one() {
    // After such a restore, log time is behind wall time.
    let (offset_ms, original) = (1_000 * HOUR_MS, state_of(&at_level(4, START_MS)));
    let now_ms = START_MS + offset_ms;
    let mut source = recovered(&original, now_ms);
    let wall_offset_ms = Some(offset_ms.cast_signed());
    apply(&mut source, &Batch { time_ms: START_MS, wall_offset_ms, ..Batch::default() });
    let mut later = restored(&source, 4, now_ms + 2 * HOUR_MS);
    source.keep_time();
    source.start_new_group(&at_level(4, now_ms + HOUR_MS), 0).unwrap();
    assert!(put(&mut source, "etcd", START_MS) < put(&mut later, "etcd", START_MS));
}

#[test]
fn revisions_rise_from_any_size_and_with_any_clock() {
    let by_clock = put(&mut imported(1, true, START_MS), "etcd", START_MS);
    for revision in [1, by_clock, REVISION_MAX / 2, 5 * REVISION_MAX, 18 * REVISION_MAX, 1 << 60] {
        let source = imported(revision, false, START_MS);
        for now_ms in [HOUR_MS, START_MS - HOUR_MS, START_MS + HOUR_MS] {
            for mut machine in
                [restored(&source, 4, now_ms), recovered(&source, now_ms), imported(revision, true, now_ms)]
            {
                let next = put(&mut machine, "etcd", now_ms);
                assert!(next > revision + 100_000_000, "{next} after {revision} at {now_ms}");
                assert_eq!(next < REVISION_MAX, revision < REVISION_MAX);
            }
        }
    }
}

#[test]
fn level_3_has_no_epoch_and_its_long_revisions_keep_rising_at_level_4() {
    let mut original = state_of(&at_level(3, START_MS));
    assert_eq!(put(&mut original, "etcd", START_MS), 2);
    let mut survivor = recovered(&original, START_MS + 1_000);
    assert_eq!((epoch(&survivor), put(&mut survivor, "etcd", START_MS)), (0, (1 << 32) + 3));

    let held = restored(&original, 1, START_MS + 1_000);
    assert_eq!((epoch(&held), held.configuration().feature_level), (0, FeatureLevel(3)));
    let long = number_by_clock(LogTime(START_MS + 1_000)).cast_signed() + 2;
    for name in ["etcd", "created-by-a-lost-write"] {
        assert_eq!(put(&mut copy(&held), name, START_MS), long);
        let [mut first, mut second] = [&original, &held].map(|it| restored(it, 4, START_MS + 2_000));
        assert!(epoch(&first) != 0 && epoch(&second) != 0);
        assert!((1 << 33..REVISION_MAX).contains(&put(&mut first, name, START_MS)));
        assert!(put(&mut second, name, START_MS) > long + 100_000);
    }
}
