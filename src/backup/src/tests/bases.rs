//! Bases are compressed and share their packs.

use std::fs;
use std::time::Duration;

use super::*;
use crate::format::frames::Version;
use crate::format::keys::Keys;
use crate::store::bucket::Bucket;

const MESSAGE_BYTES: usize = 256 << 10;

fn add_messages(leader: &Node, numbers: Range<u64>) {
    numbers.for_each(|number| drop(leader.propose(message(number, MESSAGE_BYTES)).result.unwrap()));
}

/// The size of what a new base uploads.
fn base_bytes(world: &World, leader: &mut Node) -> u64 {
    world.pass(1_000);
    leader.upload();
    let before = lock(&leader.shared.status).uploaded_bytes;
    leader.create_base().unwrap();
    lock(&leader.shared.status).uploaded_bytes - before
}

fn assert_restores(world: &World, leader: &Node) {
    let verified = world.verify(None).unwrap();
    assert_eq!(verified.partitions[0].state_hash, lock(&leader.machine).state_hash().to_string());
}

/// `SYNOD_BASE_MIB` sets the size of the backlog.
#[test]
#[expect(clippy::print_stdout, reason = "the figure for the manual")]
fn second_base_uploads_only_what_has_changed() {
    let mebibytes: u64 = std::env::var("SYNOD_BASE_MIB").map_or(32, |it| it.parse().unwrap());
    let (world, mut new) = (World::new(), bootstrap(0, 1, START_MS));
    new.configuration.limits.object_bytes = u64::MAX;
    let mut leader = world.node_with(state_of(&new), 1 << 20, 0);
    add_messages(&leader, 0..4 * mebibytes);
    leader.upload();
    let first = lock(&leader.shared.status).uploaded_bytes;
    let second = base_bytes(&world, &mut leader);
    println!("the first base has uploaded {first} bytes, and the second {second}");
    assert!(first > mebibytes << 20 && second < first / 100);
    let packs = world.files("packs").len();
    add_messages(&leader, 1_000_000..1_000_001);
    base_bytes(&world, &mut leader);
    assert!(packs > 2 && world.files("packs").len() == packs + 1, "{packs}");
    assert_restores(&world, &leader);
}

#[test]
fn packs_are_uploaded_several_at_once() {
    let world = World::new();
    let mut leader = world.node_with(initial_state(0, 1), 1 << 20, 0);
    add_messages(&leader, 0..80);
    let (begun, changed) = (Mutex::new(0), std::sync::Condvar::new());
    world.store.set(move |name| {
        if name.contains("/packs/") {
            *lock(&begun) += 1;
            changed.notify_all();
            let waited =
                changed.wait_timeout_while(lock(&begun), Duration::from_secs(60), |count| *count < 2);
            assert!(!waited.unwrap().1.timed_out(), "the first pack is uploaded alone");
        }
        Ok(())
    });
    leader.upload();
    assert_restores(&world, &leader);
}

#[test]
fn base_is_compressed_and_has_packs_even_before_the_level_is_raised() {
    let sizes = [FeatureLevel(2), FeatureLevel::LATEST].map(|level| {
        let (world, mut new) = (World::new(), bootstrap(0, 1, START_MS));
        new.configuration.feature_level = level;
        let mut leader = world.node_with(state_of(&new), 1 << 20, 0);
        let set = synod_proto::value::v1::SetRequest { value: vec![7; 500_000].into(), ..Default::default() };
        leader.propose(command("value", Write::ValueSet(set))).result.unwrap();
        leader.propose(message(1, 10_000)).result.unwrap();
        leader.upload();
        assert_restores(&world, &leader);
        (fs::metadata(&world.files("bases")[0]).unwrap().len() / 100_000, world.files("packs").len())
    });
    assert_eq!(sizes, [(0, 1), (0, 1)]);
}

#[test]
fn bad_pack_is_uploaded_again() {
    for fault in ["removed", "emptied", "changed"] {
        let world = World::new();
        let mut leader = world.node_with(initial_state(0, 1), 1 << 20, 0);
        add_messages(&leader, 0..2);
        base_bytes(&world, &mut leader);
        let [pack] = &world.files("packs")[..] else { panic!("{:?}", world.files("packs")) };
        let mut bytes = fs::read(pack).unwrap();
        bytes[1_000] ^= 1;
        match fault {
            "removed" => fs::remove_file(pack),
            "emptied" => fs::write(pack, []),
            _ => fs::write(pack, bytes),
        }
        .unwrap();
        assert_fails(world.verify(None), pack.file_name().unwrap().to_str().unwrap());
        assert!(world.repository().list().unwrap()[0].verification_problem.is_some(), "{fault}");
        if fault == "removed" {
            world.pass(30_000);
            world.count(&mut leader, 1);
        } else {
            base_bytes(&world, &mut leader);
        }
        assert_restores(&world, &leader);
    }
}

#[test]
fn bug_new_base_repairs_a_bad_pack_that_no_verification_has_found() {
    for fault in ["removed", "emptied", "changed", "unencrypted", "changed and locked"] {
        let world = World::new();
        let mut leader = world.node_with(initial_state(0, 1), 1 << 20, 0);
        add_messages(&leader, 0..2);
        leader.upload();
        let earlier_ms = world.count(&mut leader, 1);
        // Without a further entry, the new base would also serve the earlier time.
        world.count(&mut leader, 1);
        let [pack] = &world.files("packs")[..] else { panic!("{:?}", world.files("packs")) };
        let name = pack.strip_prefix(world.path("store")).unwrap().to_str().unwrap().to_owned();
        let mut bytes = fs::read(pack).unwrap();
        bytes[1_000] ^= 1;
        match fault {
            "removed" => fs::remove_file(pack).unwrap(),
            "emptied" => fs::write(pack, []).unwrap(),
            "unencrypted" => {
                let object = Object { name: name.clone(), bytes: bytes.len() as u64 };
                let mut frames = world.repository().bucket.open(&object).unwrap();
                let content = std::iter::from_fn(|| frames.next().unwrap()).map(|frame| Ok(frame.to_vec()));
                let plain = Bucket::new(world.store.clone(), Keys::read(None).unwrap());
                plain.write(&name, Version::Compressed, 0, content).unwrap();
            }
            _ => fs::write(pack, bytes).unwrap(),
        }
        let is_locked = fault.ends_with("locked");
        world.store.set(move |written| {
            if is_locked && written == name {
                Err(Error::new(ErrorCode::Forbidden, "locked"))
            } else {
                Ok(())
            }
        });
        assert!(base_bytes(&world, &mut leader) > MESSAGE_BYTES as u64, "{fault}");
        assert_restores(&world, &leader);
        assert_eq!(world.hits_at(Some(earlier_ms)).ok(), (!is_locked).then_some(1), "{fault}");
    }
}

#[test]
fn needs_of_a_verification_are_known_once_all_partitions_have_a_window() {
    let world = World::new();
    let needs = || crate::needs(&world.settings).unwrap();
    let mut leaders = [0, 1].map(|partition| world.node_with(initial_state(partition, 2), 1 << 20, 0));
    for leader in &mut leaders {
        assert_eq!(needs(), None);
        leader.upload();
    }
    let largest = leaders.iter().map(|it| lock(&it.machine).store().bytes()).max();
    assert_eq!(needs().map(|it| it.state_bytes), largest);
}

#[test]
fn retention_deletes_a_pack_with_the_last_base_that_needs_it() {
    let mut world = World::new();
    (world.settings.base_interval, world.settings.retention) =
        (Duration::from_secs(2), Duration::from_secs(2));
    let mut leader = world.leader();
    for number in 0..20 {
        // Each new message changes the only pack.
        leader.propose(message(number, 10_000)).result.unwrap();
        let now_ms = world.count(&mut leader, if number < 19 { 1 } else { 20 });
        assert_restores(&world, &leader);
        assert!(number < 2 || world.hits_at(Some(now_ms - 2_000)).is_ok());
    }
    assert_eq!(world.files("packs").len(), 1);
}
