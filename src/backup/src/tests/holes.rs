//! Each object of a backup is removed or damaged in turn. That costs only the times that need it, and the group heals the backup.

use std::fs;

use synod_effort::by_effort;
use synod_proto::samples::SeededRandom;

use super::*;

/// A write each second, and a base after these seconds.
const SECONDS: u64 = 7;
const BASES: [u64; 3] = [0, 2, 5];

fn backup(partitions: u32) -> (World, Vec<Node>) {
    let world = World::new();
    let mut nodes: Vec<_> =
        (0..partitions).map(|it| world.node_with(initial_state(it, partitions), 1 << 20, 0)).collect();
    let own = first_counter(partitions);
    nodes.swap(0, own);
    nodes.iter_mut().for_each(Node::upload);
    for second in 1..=SECONDS {
        world.count(&mut nodes[0], 1);
        for node in &mut nodes {
            node.upload();
            if BASES.contains(&second) {
                node.create_base().unwrap();
            }
        }
    }
    (world, nodes)
}

/// The partition of the counter.
fn first_counter(partitions: u32) -> usize {
    SlotTable::new(partitions).unwrap().partition_of(b"hits").get() as usize
}

fn hits_at(world: &World, time_ms: Option<u64>) -> Result<i64> {
    let repository = world.repository();
    Ok(restore(&repository, &repository.plan(None, time_ms)?, world.pass(0))?.iter().map(hits).sum())
}

/// Whether the state after a second needs an object.
fn needs(kind: &str, number: u64, second: u64) -> bool {
    let base = *BASES.iter().rfind(|base| **base <= second).unwrap();
    match kind {
        "bases" => number == 0 && base == 0,
        "log" => (base..second).contains(&number),
        _ => false,
    }
}

#[test]
fn bug_one_bad_object_costs_only_the_times_that_need_it_and_is_healed() {
    let mut random = SeededRandom::new(1);
    let objects = [("heads", 1), ("bases", BASES.len() as u64), ("log", SECONDS)];
    let objects = objects.into_iter().flat_map(|(kind, count)| (0..count).map(move |number| (kind, number)));
    let mut variants = [(1, false), (1, true), (2, false), (2, true)].into_iter().cycle();
    for (kind, number) in objects.step_by(by_effort(3, 1)) {
        for (partitions, is_removed) in variants.by_ref().take(by_effort(1, 4)) {
            let (world, mut nodes) = backup(partitions);
            let dir = world.path(&format!("store/{ID}/{}/{kind}", first_counter(partitions)));
            let (file, case) =
                (&files_in(&dir)[number as usize], format!("{kind} {number}, {partitions}, {is_removed}"));
            if is_removed {
                fs::remove_file(file).unwrap();
            } else {
                let mut bytes = fs::read(file).unwrap();
                // An object with another version or key ID might be intact.
                let position = random.between(17, bytes.len() as u64 - 1) as usize;
                bytes[position] ^= 1 << random.below(8);
                fs::write(file, bytes).unwrap();
            }
            let check = |second: u64, time_ms| {
                let expected = (!needs(kind, number, second)).then_some(second as i64);
                let restored = hits_at(&world, time_ms);
                assert_eq!(restored.clone().ok(), expected, "{case}, after {second}: {restored:?}");
            };
            (1..=SECONDS).for_each(|second| check(second, Some(START_MS + 1_000 * second)));
            check(SECONDS, None);

            assert_eq!(world.verify(None).is_ok(), !needs(kind, number, SECONDS), "{case}");
            if kind == "bases" && number == 2 && !is_removed {
                assert!(world.repository().list().unwrap()[0].problem.is_some(), "{case}");
            }
            world.pass(30_000);
            for _ in 0..2 {
                world.count(&mut nodes[0], 1);
                nodes.iter_mut().for_each(Node::upload);
            }
            assert_eq!(hits_at(&world, None), Ok(SECONDS as i64 + 2), "{case}");
            let windows =
                crate::common_windows(&nodes.iter().map(|it| it.status().windows).collect::<Vec<_>>());
            for second in 1..=SECONDS {
                let is_shown = windows
                    .iter()
                    .any(|it| (it.from_ms..=it.until_ms).contains(&(START_MS + 1_000 * second)));
                assert_eq!(is_shown, !needs(kind, number, second), "{case}, after {second}: {windows:?}");
            }
        }
    }
}

#[test]
fn bug_leader_finds_a_missing_segment_without_a_verification() {
    let (world, mut nodes) = backup(1);
    fs::remove_file(world.files("log").last().unwrap()).unwrap();
    world.pass(3_600_000);
    world.count(&mut nodes[0], 2);
    assert_eq!((world.hits_at(None), nodes[0].status().windows.len()), (Ok(SECONDS as i64 + 2), 2));
}

#[test]
fn verifications_cover_the_whole_window_and_notice_a_repair() {
    let world = World::new();
    let mut leader = world.leader();
    world.count(&mut leader, 60);
    leader.create_base().unwrap();
    let file = &world.files("log")[55];
    let intact = fs::read(file).unwrap();
    fs::write(file, &intact[1..]).unwrap();
    let warnings: Vec<_> = (0..5).map(|_| world.warnings().len()).collect();
    assert_eq!((warnings, world.windows()), (vec![0, 0, 0, 2, 2], vec![(0, 55_000), (60_000, 60_000)]));
    fs::write(file, intact).unwrap();
    assert_eq!((world.warnings().len(), world.windows().len()), (0, 1));
}
