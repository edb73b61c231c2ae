//! A plan has the size of each partition.

use synod_proto::samples::SeededRandom;

use super::*;
use crate::format::messages::Sizes;
use crate::format::names::{Folder, Kind};
use crate::read::catalog;
use crate::read::sizes::count;

pub(super) fn sizes_of(machine: &Machine) -> (u64, u64) {
    let store = machine.store();
    (store.bytes(), store.disk_bytes() + store.payload_bytes())
}

fn planned(world: &World, time_ms: Option<u64>) -> (u64, u64) {
    let cut = world.repository().plan(None, time_ms).unwrap().cuts[0];
    (cut.state_bytes, cut.disk_bytes)
}

fn set(leader: &Node, number: u64, bytes: usize) {
    let set = synod_proto::value::v1::SetRequest { value: noise(number, bytes).into(), ..Default::default() };
    leader.propose(command(&format!("value-{number}"), Write::ValueSet(set))).result.unwrap();
}

#[test]
fn plan_has_the_sizes_of_the_last_upload_before_its_time() {
    let (world, mut random) = (World::new(), SeededRandom::new(1));
    let (mut leader, mut expected) = (world.leader(), Vec::new());
    for round in 0..12 {
        let before = sizes_of(&lock(&leader.machine));
        world.pass(250);
        leader.propose(message(round, 1_000)).result.unwrap();
        expected.push((world.pass(250), before));
        world.pass(250);
        set(&leader, round % 2, 4 + random.below(50_000) as usize);
        let (now_ms, after) = (world.pass(250), sizes_of(&lock(&leader.machine)));
        leader.upload();
        if round == 5 {
            leader.create_base().unwrap();
        }
        assert_eq!(planned(&world, None), after);
        expected.push((now_ms, after));
    }
    for (time_ms, sizes) in expected {
        assert_eq!(planned(&world, Some(time_ms)), sizes, "{time_ms}");
    }
    assert_eq!(world.verify(None).unwrap().plan.cuts, world.repository().plan(None, None).unwrap().cuts);
}

#[test]
fn segment_that_ends_before_the_checkpoint_does_not_get_its_sizes() {
    let world = World::new();
    let (mut leader, mut states) = (world.leader(), Vec::new());
    for number in 0..crate::write::shared::SEGMENT_BYTES as u64 / 500_000 + 3 {
        world.pass(10);
        set(&leader, number, 500_000);
        states.push((world.pass(10), sizes_of(&lock(&leader.machine)).0));
    }
    leader.upload();
    assert!(world.files("log").len() > 1);
    for (time_ms, bytes) in states.into_iter().rev().take(3) {
        assert!(planned(&world, Some(time_ms)).0 <= bytes, "{time_ms}");
    }
}

#[test]
fn count_of_a_base_is_exact_within_its_budget_and_lower_beyond_it_or_after_damage() {
    for has_packs in [false, true] {
        let world = World::new();
        let mut leader = world.node_with(state_of(&bootstrap(0, 1, START_MS)), 1 << 20, 0);
        leader.writer.has_packs = has_packs;
        for number in 0..6 {
            set(&leader, number, 400_000);
            leader.propose(message(number, 100_000)).result.unwrap();
        }
        leader.upload();
        let (bucket, folder) = (world.repository().bucket, Folder { id: ID.to_owned(), partition: 0 });
        let base = catalog::list(&bucket, &folder, Kind::Base).unwrap()[0];
        let within = |bytes_max| count(&bucket, &folder, &base, bytes_max);
        let (state_bytes, disk_bytes) = sizes_of(&lock(&leader.machine));
        assert_eq!(within(u64::MAX).unwrap(), Sizes { state_bytes, disk_bytes });

        let part = within(1).unwrap();
        assert!(
            (1 << 20..state_bytes).contains(&part.state_bytes) && part.disk_bytes <= disk_bytes,
            "{part:?}"
        );
        if has_packs {
            assert!(
                part.state_bytes > state_bytes / 10 * 9 && part.disk_bytes > disk_bytes / 10 * 9,
                "{part:?}"
            );
        }

        let file = world.files("bases").remove(0);
        let mut bytes = std::fs::read(&file).unwrap();
        bytes[2_000_000] ^= 1;
        std::fs::write(file, bytes).unwrap();
        assert!((1 << 20..state_bytes).contains(&within(u64::MAX).unwrap().state_bytes));
        world.store.is_unreachable.store(true, SeqCst);
        assert_fails(within(u64::MAX), "unreachable");
    }
}
