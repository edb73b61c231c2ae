//! Copies of a group, and clocks that jump: no branch hides another, and no time changes its state.

use std::sync::atomic::AtomicI64;
use std::time::Duration;

use super::*;
use crate::{discard, list, plan_if_exists};

const HOUR_MS: i64 = 3_600_000;
const GROUP: &str = "default/group-1800000000000";

fn hits_of(world: &World, id: &str, time_ms: Option<u64>) -> Result<i64> {
    let repository = world.repository();
    let plan = repository.plan(Some(id), time_ms)?;
    let replay = |partition| repository.replay(&plan, partition, MemoryStore::default(), &mut |_| {});
    (0..plan.cuts.len() as u32).map(|partition| replay(partition).map(|machine| hits(&machine))).sum()
}

/// The names of the branches in a message.
fn branches(message: &str) -> Vec<String> {
    message.split(' ').filter(|word| word.contains('@')).map(str::to_owned).collect()
}

fn fork_of(world: &World, id: &str) -> Option<String> {
    list(&world.repository()).unwrap().into_iter().find(|it| it.summary.id == id).unwrap().fork
}

/// Each of these leaders adds its number, and uploads, every 10 seconds.
fn run(world: &World, nodes: &mut [(&mut Node, i64)], times: u32) -> u64 {
    for _ in 0..times {
        world.pass(10_000);
        for (node, delta) in nodes.iter_mut() {
            world.pass(1);
            node.propose(add(*delta));
            world.pass(1);
            node.upload();
        }
    }
    world.pass(0)
}

#[test]
fn bug_copy_of_the_volumes_forks_the_backup_and_a_restore_must_choose() {
    let world = World::new();
    let mut original = world.leader();
    let shared_ms = run(&world, &mut [(&mut original, 1)], 2);
    let mut copy = world.start_from(&original.volume());
    run(&world, &mut [(&mut original, 1)], 1);
    let forked_ms = run(&world, &mut [(&mut copy, 100), (&mut original, 1)], 1);
    run(&world, &mut [(&mut original, 1), (&mut copy, 100)], 4);

    let fork = fork_of(&world, ID).unwrap();
    let [first, second] = &branches(&fork)[..] else { panic!("{fork}") };
    assert!(fork.contains(&format!("{second} (branched off at")), "{fork}");
    assert!(original.status().fork.ends_with(&format!("this group writes {first}")));
    assert!(copy.status().fork.ends_with(&format!("this group writes {second}")));
    assert_eq!((copy.begin_needed_epoch(), original.begin_needed_epoch()), (true, false));
    for time_ms in [None, Some(forked_ms)] {
        assert_fails(world.hits_at(time_ms), &fork);
        assert_fails(world.verify(time_ms), &fork);
    }
    assert_eq!(original.status().verification_problem, "");
    assert_eq!(world.hits_at(Some(shared_ms)), Ok(2));
    assert_eq!([first, second].map(|id| hits_of(&world, id, None).unwrap()), [8, 502]);
    assert_eq!([first, second].map(|id| hits_of(&world, id, Some(forked_ms)).unwrap()), [4, 102]);

    assert_fails(discard(&world.repository(), ID), "not one of several branches");
    assert_fails(discard(&world.repository(), "one@7"), "has no branch 7");
    assert_fails(hits_of(&world, "one@first", None), "invalid branch");
    for _ in 0..2 {
        discard(&world.repository(), second).unwrap();
    }
    assert_fails(discard(&world.repository(), first), "not one of several branches");
    run(&world, &mut [(&mut original, 1)], 4);
    assert_eq!(
        (world.hits_at(None), fork_of(&world, ID), original.status().fork),
        (Ok(12), None, String::new())
    );
    assert_eq!(hits_of(&world, second, None), Ok(502), "a discarded branch stays until it expires");
    run(&world, &mut [(&mut copy, 100)], 1);
    assert_fails(world.hits_at(None), "the backup has forked");
}

#[test]
fn bug_one_name_selects_the_original_in_all_partitions_whoever_has_continued_the_timeline() {
    let world = World::new();
    let [mut busy, mut idle] = [0, 1].map(|it| world.node_with(initial_state(it, 2), 1 << 20, 0));
    run(&world, &mut [(&mut busy, 1), (&mut idle, 1)], 2);
    let [mut busy_copy, mut idle_copy] = [&busy, &idle].map(|it| world.start_from(&it.volume()));
    run(&world, &mut [(&mut busy, 1)], 1);
    run(&world, &mut [(&mut busy_copy, 100), (&mut idle_copy, 100), (&mut busy, 1), (&mut idle, 1)], 8);
    assert!(!idle.begin_needed_epoch(), "a copy does not disturb the clients of the original");
    let named = branches(&fork_of(&world, ID).unwrap());
    assert_eq!(Vec::from_iter(named.iter().map(|id| hits_of(&world, id, None).unwrap())), [21, 1_604]);
    discard(&world.repository(), &named[1]).unwrap();
    assert_eq!(hits_of(&world, ID, None), Ok(21));
}

#[test]
fn bug_name_of_the_original_does_not_select_the_copy_in_a_partition_that_has_not_forked() {
    let world = World::new();
    let [mut first, mut second] = [0, 1].map(|it| world.node_with(initial_state(it, 2), 1 << 20, 0));
    run(&world, &mut [(&mut first, 1), (&mut second, 1)], 2);
    let [mut first_copy, mut second_copy] = [&first, &second].map(|it| world.start_from(&it.volume()));
    let end_ms = run(&world, &mut [(&mut first, 1), (&mut second, 1)], 1);
    run(&world, &mut [(&mut first_copy, 100), (&mut second_copy, 100), (&mut first, 1)], 4);
    let named = branches(&fork_of(&world, ID).unwrap());
    assert_fails(hits_of(&world, &named[0], None), "partition 1 continues only in the other branch");
    assert_eq!(
        (hits_of(&world, &named[0], Some(end_ms)), hits_of(&world, &named[1], None)),
        (Ok(6), Ok(804))
    );
}

#[test]
fn bug_name_of_the_copy_does_not_select_the_original_in_a_partition_that_has_not_forked() {
    let world = World::new();
    let [mut first, mut second] = [0, 1].map(|it| world.node_with(initial_state(it, 2), 1 << 20, 0));
    run(&world, &mut [(&mut first, 1), (&mut second, 1)], 2);
    let mut first_copy = world.start_from(&first.volume());
    run(&world, &mut [(&mut first, 1), (&mut first_copy, 100), (&mut second, 1)], 4);
    let named = branches(&fork_of(&world, ID).unwrap());
    assert_fails(hits_of(&world, &named[1], None), "partition 1 has no branch of this group");
    assert_eq!(hits_of(&world, &named[0], None), Ok(12));
}

#[test]
fn bug_groups_that_have_started_together_need_a_number_for_each_partition() {
    let world = World::new();
    let mut stopped = [0, 1].map(|it| world.node_with(initial_state(it, 2), 1 << 20, 0));
    stopped.iter_mut().for_each(|node| _ = run(&world, &mut [(node, 1)], 1));
    let [mut a0, mut a1] = stopped.each_ref().map(|it| world.start_from(&it.volume()));
    let [mut b0, mut b1] = stopped.each_ref().map(|it| world.start_from(&it.volume()));
    // Each group is the first in one partition.
    run(&world, &mut [(&mut a0, 1), (&mut b1, 100), (&mut b0, 100), (&mut a1, 1)], 5);
    let [first, second] = [&a0, &a1].map(|it| it.status().fork.rsplit('@').next().unwrap().to_owned());
    assert_fails(hits_of(&world, &format!("{ID}@{first}"), None), "append a comma");
    assert_fails(discard(&world.repository(), &format!("{ID}@{first}")), "append a comma");
    assert_eq!(hits_of(&world, &format!("{ID}@{first},{second}"), None), Ok(12));
}

#[test]
fn bug_partition_whose_original_returns_after_the_copy_needs_its_own_number() {
    // The second partition of the copy starts this many rounds before its first, and the original's returns that many after it.
    for (before, after) in [(0, 15), (4, 4)] {
        let world = World::new();
        let [mut busy, mut idle] = [0, 1].map(|it| world.node_with(initial_state(it, 2), 1 << 20, 0));
        run(&world, &mut [(&mut busy, 1), (&mut idle, 1)], 2);
        let [mut busy_copy, mut idle_copy] = [&busy, &idle].map(|it| world.start_from(&it.volume()));
        run(&world, &mut [(&mut busy, 1)], 1);
        run(&world, &mut [(&mut idle_copy, 100), (&mut busy, 1)], before);
        run(&world, &mut [(&mut busy_copy, 100), (&mut idle_copy, 100), (&mut busy, 1)], after);
        let mut idle = world.start_from(&idle.volume());
        run(&world, &mut [(&mut busy_copy, 100), (&mut idle_copy, 100), (&mut busy, 1), (&mut idle, 1)], 5);
        let [first, second] =
            [&busy, &idle].map(|it| it.status().fork.rsplit('@').next().unwrap().to_owned());
        assert_fails(hits_of(&world, &format!("{ID}@{first}"), None), "append a comma");
        assert_eq!(
            hits_of(&world, &format!("{ID}@{first},{second}"), None),
            Ok((15 + before + after).into())
        );
    }
}

#[test]
fn bug_original_that_returns_after_its_copy_begins_an_epoch() {
    let world = World::new();
    let mut original = world.leader();
    let snapshot = original.volume();
    run(&world, &mut [(&mut original, 1)], 9);
    let mut copy = world.start_from(&snapshot);
    copy.upload();
    assert!(copy.begin_needed_epoch());
    let issued = copy.propose(add(100)).index;
    run(&world, &mut [(&mut copy, 100)], 1);
    let mut returned = world.start_from(&original.volume());
    returned.upload();
    assert!(returned.status().later_writes.contains("has later writes"), "{:?}", returned.status());
    assert!(returned.begin_needed_epoch() && returned.propose(increment()).index > issued);
}

#[test]
fn bug_discarded_branch_with_two_timelines_does_not_return_when_it_expires() {
    let mut world = World::new();
    (world.settings.base_interval, world.settings.retention) =
        (Duration::from_secs(20), Duration::from_secs(20));
    let mut original = world.leader();
    let mut copy = world.start_from(&original.volume());
    run(&world, &mut [(&mut original, 1), (&mut copy, 100)], 2);
    // The next leader of the copy lacks this entry in its queue, so it begins a timeline.
    copy.propose(add(100));
    let mut copy = world.start_from(&copy.volume());
    run(&world, &mut [(&mut original, 1), (&mut copy, 100)], 3);
    assert_eq!(world.files("heads").len(), 3);
    discard(&world.repository(), &branches(&fork_of(&world, ID).unwrap())[1]).unwrap();
    run(&world, &mut [(&mut original, 1)], 12);
    assert_eq!((world.hits_at(None), world.files("heads").len()), (Ok(17), 1));
}

#[test]
fn bug_retention_of_one_branch_leaves_the_other() {
    let mut world = World::new();
    (world.settings.base_interval, world.settings.retention) =
        (Duration::from_secs(20), Duration::from_secs(20));
    let mut original = world.leader();
    let mut copy = world.start_from(&original.volume());
    run(&world, &mut [(&mut original, 1), (&mut copy, 100)], 2);
    run(&world, &mut [(&mut copy, 100)], 12);
    let named = branches(&fork_of(&world, ID).unwrap());
    assert_eq!(hits_of(&world, &named[0], None), Ok(2));
    discard(&world.repository(), &named[0]).unwrap();
    run(&world, &mut [(&mut copy, 100)], 3);
    assert_eq!((world.files("heads").len(), world.hits_at(None)), (1, Ok(1_700)));
}

#[test]
fn bug_older_volumes_begin_an_epoch_and_report_the_later_writes() {
    for id in [ID, "adopted"] {
        let mut world = World::new();
        let mut original = world.leader();
        run(&world, &mut [(&mut original, 1)], 1);
        let snapshot = original.volume();
        let end_ms = run(&world, &mut [(&mut original, 1)], 3);
        let issued = original.propose(increment()).index;
        world.settings.id = id.to_owned();
        world.pass(1_000);
        let mut restored = world.start_from(&snapshot);
        restored.upload();
        // The first leader ends before its proposal, and the next one makes up for that.
        let mut next = world.start_from(&restored.volume());
        next.upload();
        assert!(next.status().later_writes.contains("can repeat"));
        assert!(next.begin_needed_epoch() && next.propose(add(100)).index > issued);
        run(&world, &mut [(&mut next, 100)], 4);
        let status = next.status();
        let expected = format!(
            "the backup one has later writes: to get them back, restore the time {}",
            crate::format_time(end_ms)
        );
        assert!(status.later_writes.ends_with(&expected) && !next.begin_needed_epoch(), "{status:?}");
        assert_eq!((status.fork.as_str(), fork_of(&world, id)), ("", None));
        let listed = list(&world.repository()).unwrap().into_iter().find(|it| it.summary.id == id).unwrap();
        let planned =
            [None, Some(world.pass(0) - 2_000)].map(|time| world.repository().plan(Some(id), time).unwrap());
        assert!(
            listed.later_writes.unwrap().ends_with(&expected) && planned[0].later_writes.ends_with(&expected)
        );
        assert_eq!(planned[1].later_writes, "");
        assert_eq!((hits_of(&world, id, None), hits_of(&world, ID, Some(end_ms))), (Ok(501), Ok(4)));
    }
}

#[test]
fn volumes_with_a_longer_log_from_before_an_epoch_begin_another_although_their_index_follows_the_clock() {
    let world = World::new();
    let mut original = world.leader();
    let snapshots = [1, 10].map(|times| {
        run(&world, &mut [(&mut original, 1)], times);
        original.volume()
    });
    for snapshot in &snapshots {
        let now_ms = world.pass(60_000);
        let mut restored = world.start_from(snapshot);
        restored.propose_at(now_ms, true, increment());
        restored.upload();
        assert!(restored.begin_needed_epoch(), "{:?}", snapshot.applied());
        run(&world, &mut [(&mut restored, 100)], 1);
    }
}

#[test]
fn own_volumes_need_no_epoch() {
    for (id, unsaved) in [(ID, 0), (ID, 1), ("adopted", 0), ("adopted", 1)] {
        let mut world = World::new();
        let mut original = world.leader();
        run(&world, &mut [(&mut original, 1)], 2);
        original.propose(add(0));
        (unsaved == 0).then(|| original.upload());
        world.settings.id = id.to_owned();
        let mut restarted = world.start_from(&original.volume());
        run(&world, &mut [(&mut restarted, 1)], 4);
        let status = restarted.status();
        assert_eq!(
            (status.fork + &status.later_writes, restarted.begin_needed_epoch()),
            (String::new(), false)
        );
        assert_eq!(hits_of(&world, id, None), Ok(6));
    }
}

/// The leader of a group that `restoreIfExists` has started under a new ID.
fn restore_if_exists(world: &mut World, id: &str) -> Result<Node> {
    world.settings.id = id.to_owned();
    let plan = plan_if_exists(&world.settings, GROUP, None)?.unwrap();
    let mut bootstrap = bootstrap(0, 1, world.pass(1_000));
    bootstrap.configuration.group = GROUP.to_owned();
    let machine = world.repository().restore(&plan, &bootstrap, MemoryStore::default(), &mut |_| Ok(()))?;
    Ok(world.node_with(machine, 1 << 20, 0))
}

#[test]
fn bug_rehearsal_with_the_same_manifest_does_not_replace_the_real_backup() {
    let mut world = World::new();
    let mut production = world.leader();
    run(&world, &mut [(&mut production, 1)], 1);
    let mut rehearsal = restore_if_exists(&mut world, "rehearsal").unwrap();
    run(&world, &mut [(&mut rehearsal, 100), (&mut production, 1)], 6);
    run(&world, &mut [(&mut rehearsal, 100)], 1);
    let expected = "have written rehearsal (begun later, written until";
    for message in [production.status().fork, rehearsal.status().fork, fork_of(&world, ID).unwrap()] {
        assert!(message.contains("rehearsal (begun later, written until"), "{message}");
    }
    let verify = crate::verify(&world.repository(), Some(ID), None, &world.path("scratch"), &mut |_| {});
    assert!(verify.unwrap().1[0].contains(expected));
    assert_fails(restore_if_exists(&mut world, "real"), expected);
    discard(&world.repository(), "rehearsal").unwrap();
    assert_fails(discard(&world.repository(), ID), "not one of several branches");
    let mut real = restore_if_exists(&mut world, "real").unwrap();
    run(&world, &mut [(&mut real, 1)], 3);
    assert_eq!((hits_of(&world, "real", None), real.status().fork), (Ok(10), String::new()));
}

#[test]
fn bug_successor_with_a_slow_clock_is_still_the_newest_backup() {
    let mut world = World::new();
    let mut first = world.node_with(initial_state(0, 1), 1 << 20, 3_600_000);
    run(&world, &mut [(&mut first, 1)], 1);
    let mut second = restore_if_exists(&mut world, "second").unwrap();
    run(&world, &mut [(&mut second, 1)], 1);
    assert_eq!(hits(&restore_if_exists(&mut world, "third").unwrap().volume()), 2);
}

/// A leader whose clocks are all wrong by the same amount.
pub(super) fn with_clock(world: &World, machine: Machine, error_ms: &Arc<AtomicI64>) -> Node {
    let clock = world.clock.clone();
    let error_ms = error_ms.clone();
    let now_ms = move || clock.load(SeqCst).saturating_add_signed(error_ms.load(SeqCst));
    world.node_with_clock(machine, 1 << 20, Arc::new(now_ms))
}

#[test]
fn bug_clock_that_was_wrong_changes_neither_earlier_nor_later_times() {
    for wrong_ms in [-2 * HOUR_MS, 2 * HOUR_MS, 9_000 * HOUR_MS] {
        let mut world = World::new();
        (world.settings.base_interval, world.settings.retention) =
            (Duration::from_hours(1), Duration::from_mins(2));
        let error_ms = Arc::default();
        let mut leader = with_clock(&world, initial_state(0, 1), &error_ms);
        let mut expected = Vec::new();
        for (count, error) in (1..).zip([0, 0, 0, wrong_ms, 0, 0, 0]) {
            error_ms.store(error, SeqCst);
            // Many bases, as a busy group has.
            leader.create_base().unwrap();
            let time_ms = run(&world, &mut [(&mut leader, 1)], 1);
            expected.extend((error == 0).then_some((time_ms, count)));
            for (time_ms, count) in &expected {
                assert_eq!(world.hits_at(Some(*time_ms)), Ok(*count), "{wrong_ms}");
            }
        }
        assert_eq!((world.hits_at(None), fork_of(&world, ID)), (Ok(7), None));
        assert_eq!(leader.status().windows.last().unwrap().until_ms, world.pass(0));
        assert_fails(world.hits_at(Some(world.pass(0) + 5_000)), "outside the window");
        // The retention does not wait for the date that the clock has shown.
        let early_ms = expected[3].0;
        for _ in 0..5 {
            run(&world, &mut [(&mut leader, 1)], 12);
            leader.create_base().unwrap();
        }
        assert_fails(world.hits_at(Some(early_ms)), "outside the window");
    }
}

#[test]
fn bug_clock_that_is_corrected_in_two_steps_does_not_delete_the_window() {
    let mut world = World::new();
    (world.settings.base_interval, world.settings.retention) =
        (Duration::from_hours(1), Duration::from_mins(2));
    let error_ms = Arc::default();
    let mut leader = with_clock(&world, initial_state(0, 1), &error_ms);
    let early_ms = run(&world, &mut [(&mut leader, 1)], 2);
    for error in [0, 9_000 * HOUR_MS, 2 * HOUR_MS] {
        error_ms.store(error, SeqCst);
        run(&world, &mut [(&mut leader, 1)], 2);
        leader.create_base().unwrap();
    }
    let mut next = with_clock(&world, leader.volume(), &error_ms);
    run(&world, &mut [(&mut next, 1)], 2);
    assert_eq!(world.hits_at(Some(early_ms)), Ok(2));
}

#[test]
fn time_that_the_clocks_have_shown_twice_needs_a_choice() {
    let world = World::new();
    let error_ms = Arc::default();
    let mut leader = with_clock(&world, initial_state(0, 1), &error_ms);
    let twice_ms = run(&world, &mut [(&mut leader, 1)], 3);
    run(&world, &mut [(&mut leader, 1)], 4);
    error_ms.store(-65_000, SeqCst);
    run(&world, &mut [(&mut leader, 100)], 3);
    let message = world.hits_at(Some(twice_ms)).unwrap_err().message().replace([',', ':'], "");
    let restored =
        branches(&message).iter().map(|id| hits_of(&world, id, Some(twice_ms)).unwrap()).collect::<Vec<_>>();
    assert_eq!((restored, world.hits_at(None), fork_of(&world, ID)), (vec![3, 207], Ok(307), None));
}
