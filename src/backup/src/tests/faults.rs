//! The backup goes on across faults of the store and of leaders, and shows what it has lost.

use std::sync::mpsc;
use std::time::Duration;

use synod_proto::value::v1::SetRequest;

use super::*;

fn large_value(name: &str) -> Proposal {
    let value = [vec![7; 100], noise(name.bytes().map(u64::from).sum(), 900_000)].concat().into();
    command(name, Write::ValueSet(SetRequest { value, ..Default::default() }))
}

fn full_for(kind: &'static str) -> impl Fn(&str) -> Result<()> {
    move |name| if name.contains(kind) { Err(Error::new(ErrorCode::Unavailable, "no space")) } else { Ok(()) }
}

#[test]
fn every_time_restores_exactly_the_writes_before_it() {
    let world = World::new();
    let mut leader = world.leader();
    for second in 1..=9 {
        world.pass(1_000);
        leader.propose(increment());
        match second {
            3 | 8 => leader.upload(),
            5 => drop(leader.create_base().unwrap()),
            _ => {}
        }
    }
    world.pass(60_000);
    leader.upload();
    assert_eq!((world.windows(), world.files("bases").len()), (vec![(0, 69_000)], 2));
    for second in [1, 2, 3, 4, 6, 7, 8, 9] {
        let at = |ms| world.hits_at(Some(START_MS + ms)).unwrap();
        assert_eq!([at(1_000 * second), at(1_000 * second + 1)], [second as i64 - 1, second as i64]);
    }
    assert_eq!(world.hits_at(Some(START_MS + 69_000)), Ok(9));
    assert_eq!(world.hits_at(None), Ok(9));
    for outside in [START_MS - 1, START_MS + 69_001] {
        assert_fails(
            world.hits_at(Some(outside)),
            "outside the window of the backup of partition 0: use a time from 2027-01-15T08:00:00Z",
        );
    }
}

#[test]
fn unreachable_store_loses_nothing_until_the_queue_is_full() {
    let world = World::new();
    let mut leader = world.node_with(initial_state(0, 1), 3_000, 0);
    leader.upload();
    for (writes, windows) in [(5, vec![(0, 6_000)]), (50, vec![(0, 6_000), (57_000, 57_000)])] {
        world.store.is_unreachable.store(true, SeqCst);
        for _ in 0..writes {
            world.pass(1_000);
            leader.propose(increment());
            assert_fails(leader.round(), "unreachable");
            assert!(lock(&leader.shared.queue).bytes() <= 3_000);
        }
        assert_eq!(leader.status().problem, "unreachable");
        world.store.is_unreachable.store(false, SeqCst);
        world.pass(1_000);
        leader.upload();
        assert_eq!(world.windows(), windows);
        assert_eq!((leader.status().windows.len(), leader.status().problem.as_str()), (windows.len(), ""));
    }
    assert_eq!((world.hits_at(Some(START_MS + 6_000)), world.hits_at(None)), (Ok(5), Ok(55)));
    assert_fails(world.hits_at(Some(START_MS + 30_000)), "outside the window");
}

#[test]
fn bug_directory_that_has_vanished_is_reported_until_it_returns_or_the_user_starts_over() {
    let mut world = World::new();
    world.settings.replica_dir = Some(world.dir.path().to_owned());
    let mut leader = world.leader();
    let (own, share) = (world.path("store").join(ID), world.path("share"));
    std::fs::rename(world.path("store"), &share).unwrap();
    world.pass(1_000);
    leader.propose(open_session());
    assert_fails(leader.round(), "No such file");
    assert_fails(leader.round(), "has vanished: mount the directory");
    assert_fails(leader.create_base(), "has vanished: mount the directory");
    std::fs::rename(&share, world.path("store")).unwrap();
    leader.upload();
    for returns in [true, false] {
        std::fs::rename(&own, &share).unwrap();
        world.pass(1_000);
        leader.propose(increment());
        assert_fails(leader.round(), "No such file");
        assert_fails(leader.round(), "has vanished: mount the directory");
        assert_fails(leader.create_base(), "--start-over");
        assert_eq!((own.exists(), leader.status().windows.len()), (false, 0));
        if returns {
            std::fs::rename(&share, &own).unwrap();
            world.count(&mut leader, 1);
        } else {
            leader.writer.start_over();
            leader.create_base().unwrap();
            assert!(world.path("backup").exists(), "the next loss is noticed, too");
        }
        assert_eq!((world.hits_at(None), world.windows().len()), (Ok(if returns { 2 } else { 3 }), 1));
    }
}

#[test]
fn bug_directory_is_private_and_loses_its_unfinished_files() {
    use std::os::unix::fs::PermissionsExt as _;
    let world = World::new();
    let mut leader = world.leader();
    let own = world.path("store").join(ID);
    let of_others = || std::fs::metadata(&own).unwrap().permissions().mode() & 7;
    assert_eq!(of_others(), 0);
    std::fs::set_permissions(&own, std::fs::Permissions::from_mode(0o755)).unwrap();
    let [old, recent] = [7_200, 0].map(|age| {
        let path = own.join(format!("0/bases/{age}#1"));
        let modified = std::time::SystemTime::now() - Duration::from_secs(age);
        std::fs::File::create(&path).unwrap().set_modified(modified).unwrap();
        path
    });
    world.pass(3_600_000);
    leader.upload();
    assert_eq!((of_others(), old.exists(), recent.exists()), (0, false, true));
}

#[test]
fn bug_restore_lists_only_the_segments_near_its_time() {
    let mut world = World::new();
    world.store = Faulty::new(Objects::new(object_store::memory::InMemory::new(), Vec::new()));
    let mut leader = world.leader();
    for _ in 0..3 {
        world.count(&mut leader, 100);
        leader.create_base().unwrap();
        world.count(&mut leader, 3);
    }
    for (time_ms, hits) in [(None, 309), (Some(START_MS + 102_000), 102)] {
        world.store.listed.store(0, SeqCst);
        assert_eq!(world.hits_at(time_ms), Ok(hits));
        assert!(world.store.listed.load(SeqCst) < 30, "{:?}", world.store.listed);
    }
}

#[test]
fn bug_many_rounds_and_an_idle_leader_write_few_heads() {
    let world = World::new();
    let (mut leader, heads) = (world.leader(), Arc::new(AtomicU64::new(0)));
    world.count(&mut leader, 10);
    let counted = heads.clone();
    world.store.set(move |name| {
        counted.fetch_add(name.contains("/heads/").into(), SeqCst);
        Ok(())
    });
    // 20 seconds with a round every 100 ms.
    for (writes, expected) in [(true, 20), (false, 2)] {
        for _ in 0..200 {
            world.pass(100);
            writes.then(|| leader.propose(increment()));
            leader.writer.round(Vec::new(), false).unwrap();
        }
        assert_eq!(heads.swap(0, SeqCst), expected);
    }
}

#[test]
fn full_store_keeps_no_part_of_an_object() {
    let world = World::new();
    let mut leader = world.leader();
    (0..10).for_each(|number| drop(leader.propose(large_value(&format!("v{number}")))));
    world.count(&mut leader, 1);
    world.store.set(full_for("/bases/"));
    assert_fails(leader.create_base(), "no space");
    assert_eq!((leader.status().problem.as_str(), world.files("bases").len()), ("no space", 1));
    world.count(&mut leader, 1);
    assert_eq!(world.hits_at(None), Ok(2), "segments continue without the base");
    world.store.set(|_| Ok(()));
    leader.create_base().unwrap();
    assert_eq!((leader.status().problem.as_str(), world.hits_at(None)), ("", Ok(2)));
    assert!(world.repository().plan(None, None).unwrap().bytes > 9_000_000);
}

#[test]
fn segments_pass_a_slow_base() {
    let world = World::new();
    let mut leader = world.leader();
    let (release, gate) = mpsc::channel::<()>();
    let gate = Mutex::new(gate);
    world.store.set(move |name| {
        if name.contains("/bases/") {
            let _ = lock(&gate).recv();
        }
        Ok(())
    });
    leader.writer.is_eager = false;
    world.pass(1_000);
    leader.writer.round(vec![Box::new(drop)], true).unwrap();
    world.count(&mut leader, 3);
    assert_eq!((world.hits_at(None), leader.status().last_base_ms), (Ok(3), START_MS));
    drop(release);
    leader.writer.is_eager = true;
    leader.upload();
    assert_eq!((world.hits_at(None), leader.status().last_base_ms), (Ok(3), START_MS + 1_000));
}

/// A leader after its first base, and a follower.
fn pair(world: &World) -> [Node; 2] {
    let nodes = [world.leader(), world.node_with(initial_state(0, 1), 32 << 20, 0)];
    nodes[1].leads.store(false, SeqCst);
    nodes
}

fn replicate(world: &World, nodes: &[Node; 2], proposal: &Proposal) {
    world.pass(1_000);
    nodes.iter().for_each(|node| drop(node.propose(proposal.clone())));
    world.pass(1);
}

#[test]
fn next_leader_continues_wherever_an_upload_was_interrupted() {
    for interrupted in ["/log/", "/heads/", "/bases/"] {
        let world = World::new();
        let mut nodes = pair(&world);
        replicate(&world, &nodes, &increment());
        world.store.set(full_for(interrupted));
        assert!(nodes[0].create_base().is_err());
        world.store.set(|_| Ok(()));
        let [_, mut next] = nodes;
        next.term = Term(2);
        next.leads.store(true, SeqCst);
        let end_ms = world.count(&mut next, 2);
        assert_eq!(
            (world.hits_at(None), world.windows()),
            (Ok(3), vec![(0, end_ms - START_MS)]),
            "{interrupted}"
        );
        assert_eq!(world.files("heads").len(), 1);
    }
}

#[test]
fn leader_that_is_elected_again_continues_from_the_stored_head() {
    let world = World::new();
    let mut leader = world.leader();
    leader.propose(increment());
    world.pass(1);
    leader.writer.round(Vec::new(), false).unwrap();
    leader.term = Term(2);
    world.count(&mut leader, 1);
    assert_eq!((world.hits_at(None), world.files("heads").len()), (Ok(2), 1));
}

#[test]
fn two_leaders_can_upload_at_once() {
    let world = World::new();
    let mut nodes = pair(&world);
    nodes[1].leads.store(true, SeqCst);
    for number in 1..=12 {
        replicate(&world, &nodes, &increment());
        for (node, every) in nodes.iter_mut().zip([2, 3]) {
            if number % every == 0 {
                world.pass(1);
                node.upload();
            }
        }
    }
    assert!(world.files("log").len() > 6, "segments overlap");
    for number in 0..12 {
        assert_eq!(world.hits_at(Some(START_MS + 1_001 * number + 500)), Ok(number as i64));
    }
    assert_eq!((world.hits_at(None), world.windows().len()), (Ok(12), 1));
}

#[test]
fn follower_drops_only_what_is_stored() {
    let world = World::new();
    let mut nodes = pair(&world);
    (0..2).for_each(|_| replicate(&world, &nodes, &large_value("v")));
    nodes[0].upload();
    replicate(&world, &nodes, &increment());
    let [_, mut follower] = nodes;
    assert_fails(follower.round(), "not the leader");
    assert!((1..1_000).contains(&lock(&follower.shared.queue).bytes()));
    follower.leads.store(true, SeqCst);
    follower.upload();
    assert_eq!((world.hits_at(None), world.files("bases").len()), (Ok(1), 1));
}

#[test]
fn lost_branch_of_a_recovery_is_never_mixed_in() {
    let world = World::new();
    let mut lost = world.leader();
    let mut survivor = initial_state(0, 1);
    execute(&mut survivor, increment());
    let before_ms = world.count(&mut lost, 5);
    survivor.recover_at(&Member { id: 9, ..Member::default() }, Term(1), 0).unwrap();
    world.pass(1_000);
    let mut survivor = world.node_with(survivor, 32 << 20, 0);
    survivor.upload();
    let after_ms = world.count(&mut survivor, 2);
    // The dropped members come back, and go on for longer.
    let late_ms = world.count(&mut lost, 4);
    assert_fails(world.hits_at(None), "the backup has forked");
    let dropped = format!("{ID}@{START_MS}");
    crate::discard(&world.repository(), &dropped).unwrap();
    let restored = [Some(before_ms), Some(after_ms), None].map(|time_ms| world.hits_at(time_ms).unwrap());
    assert_eq!(restored, [5, 3, 3]);
    assert_fails(world.hits_at(Some(late_ms)), "outside the window");
    let highest = world.repository().plan(None, Some(before_ms)).unwrap().highest_number;
    let applied = lock(&survivor.machine).applied();
    assert_eq!(highest, applied.position.get().max(applied.index.get()));
}

#[test]
fn other_history_with_the_same_indexes_begins_a_timeline() {
    let world = World::new();
    world.count(&mut world.leader(), 1);
    let mut other = world.node_with(initial_state(0, 1), 32 << 20, 0);
    other.propose(open_session());
    world.count(&mut other, 3);
    assert_eq!((world.hits_at(None), world.files("heads").len()), (Ok(3), 2));
}

#[test]
fn emptied_store_gets_a_new_base() {
    let mut world = World::new();
    world.store = Faulty::new(Objects::new(object_store::memory::InMemory::new(), Vec::new()));
    let mut leader = world.leader();
    world.store.list(ID).unwrap().iter().for_each(|object| world.store.delete(&object.name).unwrap());
    world.pass(30_000);
    world.count(&mut leader, 2);
    assert_eq!(world.hits_at(None), Ok(2));
}

#[test]
fn retention_keeps_its_window_and_fails_a_restore_that_it_overtakes() {
    let mut world = World::new();
    (world.settings.base_interval, world.settings.retention) =
        (Duration::from_secs(4), Duration::from_secs(5));
    world.count(&mut world.leader(), 1);
    world.pass(1_000);
    // Another timeline.
    let mut state = initial_state(0, 1);
    (0..2).for_each(|_| drop(execute(&mut state, increment())));
    let mut leader = world.node_with(state, 32 << 20, 0);
    let early_ms = world.count(&mut leader, 2);
    let (repository, early) = (world.repository(), world.repository().plan(None, Some(early_ms)).unwrap());
    std::fs::write(world.files("log")[0].with_file_name("notes"), "not from Synod").unwrap();
    for count in 5..35 {
        let now_ms = world.count(&mut leader, 1);
        if count > 10 {
            assert_eq!(world.hits_at(Some(now_ms - 5_000)), Ok(count - 5));
        }
    }
    let files = ["heads", "bases", "log"].map(|kind| world.files(kind).len());
    assert!(files[0] == 1 && files[1] <= 5 && files[2] <= 20, "{files:?}");
    assert!(world.files("log").iter().any(|file| file.ends_with("notes")));
    assert_fails(restore(&repository, &early, early_ms), "is missing");
    assert_fails(world.hits_at(Some(early_ms)), "outside the window");
}

#[test]
fn failed_retention_is_reported_and_repeated() {
    let mut world = World::new();
    (world.settings.base_interval, world.settings.retention) =
        (Duration::from_hours(1), Duration::from_hours(1));
    world.settings.upload_interval = Duration::from_hours(1);
    let mut leader = world.leader();
    world.store.keeps_all.store(true, SeqCst);
    for _ in 0..4 {
        world.pass(3_600_000);
        world.count(&mut leader, 1);
    }
    assert_eq!((leader.status().problem.as_str(), world.hits_at(None)), ("cannot delete", Ok(4)));
    world.store.keeps_all.store(false, SeqCst);
    world.pass(60_000);
    leader.upload();
    assert_eq!((leader.status().problem.as_str(), world.files("bases").len()), ("", 3));
}

#[test]
fn clock_that_jumps_ahead_does_not_delete_the_window() {
    let world = World::new();
    let mut leader = world.leader();
    let mut times = Vec::new();
    for _ in 0..3 {
        times.push(world.count(&mut leader, 1));
        world.pass(86_400_000);
    }
    world.pass(365 * 86_400_000);
    world.count(&mut leader, 2);
    assert_eq!(times.into_iter().map(|at| world.hits_at(Some(at)).unwrap()).collect::<Vec<_>>(), [1, 2, 3]);
}

#[test]
fn new_key_starts_a_base_and_old_objects_need_the_old_key() {
    let world = World::new();
    let mut leader = world.leader();
    leader.propose(large_value("v"));
    let before_ms = world.count(&mut leader, 2);
    for file in [world.files("bases"), world.files("log")].concat() {
        let stored = std::fs::read(file).unwrap();
        assert!(!stored.windows(16).any(|part| part == [7; 16] || part.starts_with(b"default/")));
    }
    std::fs::rename(world.path("keys/key"), world.path("keys/old")).unwrap();
    world.pass(1_000);
    assert_fails(leader.round(), "cannot read the encryption key");
    std::fs::write(world.path("keys/key"), "the second key, which is long enough\n").unwrap();
    world.count(&mut leader, 2);
    assert_eq!((world.hits_at(Some(before_ms)), world.files("bases").len()), (Ok(2), 2));
    std::fs::remove_file(world.path("keys/old")).unwrap();
    assert_eq!(world.hits_at(None), Ok(4));
    assert_fails(world.hits_at(Some(before_ms)), "wrong key");
    assert!(!world.warnings().is_empty());
    assert_eq!(world.windows()[0].0, 0, "a verification without a key does not shorten the window");
}

#[test]
fn bug_store_that_lists_in_no_order_restores_every_time() {
    let world = World::new();
    let mut leader = world.leader();
    let times: Vec<_> = (0..4).map(|_| world.count(&mut leader, 1)).collect();
    world.store.is_unordered.store(true, SeqCst);
    assert_eq!(Vec::from_iter(times.iter().map(|ms| world.hits_at(Some(*ms)).unwrap())), [1, 2, 3, 4]);
}

#[test]
fn bug_head_that_cannot_be_replaced_stops_neither_bases_nor_the_retention() {
    let mut world = World::new();
    (world.settings.base_interval, world.settings.retention) =
        (Duration::from_secs(4), Duration::from_secs(5));
    let mut leader = world.leader();
    world.store.set(full_for("/heads/"));
    for _ in 0..30 {
        world.pass(1_000);
        leader.propose(increment());
        assert_fails(leader.round(), "no space");
    }
    assert!(leader.status().last_base_ms > START_MS + 20_000 && world.files("bases").len() <= 5);
    assert_eq!(world.hits_at(None), Ok(30));
}

#[test]
fn bug_backup_that_falls_behind_reports_its_age() {
    let world = World::new();
    let machine = initial_state(0, 1);
    let state = Mutex::new(copy_of(&machine));
    let source = move || Ok(Checkpoint::of(&lock(&state), START_MS));
    let uploader = crate::Uploader::start(world.settings.clone(), &machine, source).unwrap();
    let status =
        |age_ms| crate::status_at(&uploader, world.settings.upload_interval, START_MS + age_ms).of_leader;
    while status(0).is_none_or(|it| it.windows.is_empty()) {
        let (done, flushed) = mpsc::channel();
        uploader.flush(move || done.send(()).unwrap());
        flushed.recv().unwrap();
    }
    assert_eq!([20_000, 70_000].map(|age_ms| status(age_ms).unwrap().behind_ms), [0, 70_000]);
}
