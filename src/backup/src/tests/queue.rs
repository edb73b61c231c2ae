//! During an outage of the store, the queue continues in files. If those fail, too, the backup gets a gap and nothing wrong.

use super::*;

/// A leader after its first base, whose store has become unreachable.
fn in_outage(world: &World) -> Node {
    let mut leader = world.node_with(initial_state(0, 1), 3_000, 0);
    leader.upload();
    leader.change_queue(|queue| queue.limit_blocks(1 << 20));
    world.store.is_unreachable.store(true, SeqCst);
    leader
}

/// Increments the counter once a second.
fn write(world: &World, leader: &Node, times: u32) {
    for _ in 0..times {
        world.pass(1_000);
        leader.propose(increment());
        assert!(lock(&leader.shared.queue).bytes() <= 3_000);
    }
}

/// Ends the outage after 100 writes. Returns which of these seconds can be restored.
fn restorable<const COUNT: usize>(world: &World, leader: &mut Node, seconds: [u64; COUNT]) -> [bool; COUNT] {
    world.store.is_unreachable.store(false, SeqCst);
    world.pass(1_000);
    leader.upload();
    assert_eq!((world.hits_at(None), lock(&leader.shared.queue).block_bytes()), (Ok(100), 0));
    seconds.map(|second| match world.hits_at(Some(START_MS + 1_000 * second + 1)) {
        Ok(hits) => {
            assert_eq!(hits, second as i64);
            true
        }
        failed => {
            assert_fails(failed, "outside the window");
            false
        }
    })
}

#[test]
fn bug_queue_continues_in_files_as_far_as_the_volume_allows() {
    for (bytes_max, has_gap) in [(1 << 20, false), (3_000, true)] {
        let world = World::new();
        let mut leader = in_outage(&world);
        write(&world, &leader, 100);
        leader.change_queue(|queue| queue.limit_blocks(bytes_max));
        assert!((1..=bytes_max).contains(&lock(&leader.shared.queue).block_bytes()));
        assert_eq!(restorable(&world, &mut leader, [5, 90]), [true, !has_gap]);
    }
}

#[test]
fn queue_that_cannot_write_a_file_tries_again_with_the_next_limit() {
    for (failing_writes, has_gap) in [(9, false), (50, true)] {
        let world = World::new();
        let mut leader = in_outage(&world);
        let away = world.dir.path().with_extension("away");
        std::fs::rename(world.dir.path(), &away).unwrap();
        write(&world, &leader, failing_writes);
        std::fs::rename(&away, world.dir.path()).unwrap();
        let queue = lock(&leader.shared.queue);
        assert!(queue.block_bytes() == 0 && queue.bytes() > 1_500, "{queue:?}");
        drop(queue);
        leader.change_queue(|queue| queue.limit_blocks(1 << 20));
        write(&world, &leader, 100 - failing_writes);
        assert_eq!(restorable(&world, &mut leader, [5, 90]), [!has_gap; 2]);
    }
}

/// The file has no name.
#[cfg(target_os = "linux")]
#[test]
fn damaged_file_of_the_queue_costs_the_times_from_the_damage_to_the_end_of_the_outage() {
    use std::os::unix::fs::FileExt as _;
    let world = World::new();
    let mut leader = in_outage(&world);
    write(&world, &leader, 100);
    let is_own = |path: &PathBuf| path.read_link().is_ok_and(|it| it.parent() == Some(world.dir.path()));
    let path = files_in("/proc/self/fd".as_ref()).into_iter().find(is_own).unwrap();
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(b"damage", file.metadata().unwrap().len() / 2).unwrap();
    assert_eq!(restorable(&world, &mut leader, [5, 90]), [true, false]);
}
