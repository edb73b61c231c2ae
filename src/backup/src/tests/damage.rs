//! A damaged backup gives an error that names the cause, and never a shorter restore.

use std::fs;

use super::*;
use crate::format::frames::Version;
use crate::format::messages::Header;
use crate::format::names::{Folder, Kind};
use crate::read::catalog;

/// A base, and three segments with one increment each.
fn backup() -> (World, Node) {
    let world = World::new();
    let mut leader = world.leader();
    world.count(&mut leader, 3);
    (world, leader)
}

fn needed(world: &World) -> Vec<PathBuf> {
    [world.files("bases"), world.files("log")].concat()
}

fn name(file: &Path) -> &str {
    file.file_name().unwrap().to_str().unwrap()
}

#[test]
fn missing_object_is_an_error() {
    let (world, _) = backup();
    assert_eq!(needed(&world).len(), 4);
    for file in needed(&world) {
        fs::rename(&file, world.path("aside")).unwrap();
        for time_ms in [None, Some(world.pass(0))] {
            assert_fails(world.hits_at(time_ms), "is missing");
        }
        fs::rename(world.path("aside"), &file).unwrap();
    }
    fs::remove_file(&world.files("heads")[0]).unwrap();
    assert_eq!(world.hits_at(None), Ok(3), "the segments are complete without a head");
    fs::remove_file(&world.files("log")[1]).unwrap();
    assert!(
        world.repository().list().unwrap()[0].problem.as_ref().unwrap().contains("lacks the entries 3 to 3")
    );
}

#[test]
fn missing_partition_is_an_error() {
    for present in 0..2 {
        let world = World::new();
        world.node_with(initial_state(present, 2), 1_000, 0).upload();
        assert_fails(world.hits_at(None), &format!("partition {} is missing", 1 - present));
        assert_eq!(world.windows(), []);
    }
}

#[test]
fn truncated_or_changed_object_is_named() {
    let (world, _) = backup();
    for file in needed(&world) {
        let intact = fs::read(&file).unwrap();
        for length in (0..intact.len()).step_by(37).chain([intact.len() - 1]) {
            fs::write(&file, &intact[..length]).unwrap();
            assert_fails(world.hits_at(None), &format!("{}\" is truncated", name(&file)));
            let mut changed = intact.clone();
            changed[length] ^= 1;
            fs::write(&file, changed).unwrap();
            assert_fails(world.hits_at(None), name(&file));
        }
        fs::write(&file, intact).unwrap();
    }
    assert_eq!(world.hits_at(None), Ok(3));
}

#[test]
fn object_that_ends_after_a_frame_is_truncated() {
    let keys = crate::format::keys::Keys::read(None).unwrap();
    let frames = [vec![1], vec![2], vec![3]].map(Ok).into_iter();
    let blocks: Vec<_> =
        crate::format::frames::seal(&keys.current, "name", Version::Plain, frames).unwrap().collect();
    for (order, cause) in [
        (&[0, 1, 2][..], "truncated"),
        (&[0, 2, 1, 3], "wrong checksum"),
        (&[0, 1, 2, 3, 3], "follow its end"),
    ] {
        let blocks: Vec<_> = order.iter().map(|number| blocks[*number].clone()).collect();
        let mut frames =
            crate::format::frames::Frames::open(&keys, "name", Box::new(blocks.into_iter())).unwrap();
        assert_fails((0..5).try_for_each(|_| frames.next().map(drop)), cause);
    }
}

#[test]
fn swapped_object_is_named() {
    let (world, _) = backup();
    let log = world.files("log");
    fs::copy(&log[0], &log[1]).unwrap();
    assert_fails(world.hits_at(None), &format!("{}\" is swapped or renamed", name(&log[1])));
}

#[test]
fn wrong_or_missing_key_is_named() {
    let (mut world, _) = backup();
    assert!(world.verify(None).unwrap().is_recorded);
    fs::write(world.path("keys/key"), "another key, with at least 32 bytes").unwrap();
    for time_ms in [None, Some(world.pass(0))] {
        assert_fails(world.hits_at(time_ms), "wrong key");
    }
    world.settings.location.keys = None;
    assert_fails(world.hits_at(None), "no key was given");
    let listed = world.repository().list().unwrap().remove(0);
    assert!(listed.is_encrypted);
    assert_eq!(listed.verification_problem, None, "the verification has not failed");
}

#[test]
fn restore_that_requires_encryption_rejects_a_plain_object() {
    let mut world = World::new();
    let keys = world.settings.location.keys.take();
    world.count(&mut world.leader(), 1);
    world.settings.location.requires_encryption = true;
    assert_fails(Repository::open(&world.settings.location), "no key was given");
    world.settings.location.keys = keys;
    world.pass(1_000);
    world.count(&mut world.leader(), 2);
    assert_eq!(world.hits_at(None), Ok(2));
    assert_fails(world.hits_at(Some(START_MS)), "is not encrypted, but encryption is required");
}

#[test]
fn bug_only_a_verification_of_the_end_with_a_working_store_replaces_the_result() {
    let (world, _) = backup();
    let problem = || world.repository().list().unwrap().remove(0).verification_problem;
    world.verify(None).unwrap();
    let outage = &mut |_| world.store.is_unreachable.store(true, SeqCst);
    assert_fails(world.repository().verify(None, None, &world.path("scratch"), outage), "unreachable");
    world.store.is_unreachable.store(false, SeqCst);
    assert_eq!(problem(), None);
    fs::write(&world.files("log")[2], "").unwrap();
    assert_fails(world.verify(None), "truncated; the times up to 2027-01-15T08:00:02Z do not need it");
    assert!(!world.verify(Some(START_MS + 2_000)).unwrap().is_recorded);
    assert!(problem().unwrap().contains("truncated"));
}

#[test]
fn replay_compares_the_state_after_each_entry() {
    let (world, mut leader) = backup();
    // The entry in the backup is not the one that the group has applied.
    let (_, mut entry) = apply(&mut lock(&leader.machine), Term(1), increment());
    entry.data = Bytes::new();
    lock(&leader.shared.queue).push(&entry, world.pass(1), true);
    world.count(&mut leader, 1);
    assert_fails(world.hits_at(None), "the state after entry 5 has another hash");
}

#[test]
fn replay_compares_the_state_of_a_base() {
    let (world, _) = backup();
    let (bucket, folder) = (world.repository().bucket, Folder { id: ID.into(), partition: 0 });
    let base = folder.object(&catalog::list(&bucket, &folder, Kind::Base).unwrap()[0]);
    let (header, _): (Header, _) = bucket.first_message(&base).unwrap();
    bucket.write_message(&base.name, &header).unwrap();
    assert_fails(world.hits_at(None), "its state has another hash");
}

#[test]
fn verification_restores_and_the_leader_reports_its_result() {
    let (world, mut leader) = backup();
    let mut last = crate::Progress::default();
    let verified =
        world.repository().verify(None, None, &world.path("scratch"), &mut |now| last = now).unwrap();
    assert_eq!(verified.partitions[0].state_hash, lock(&leader.machine).state_hash().to_string());
    assert_eq!(
        (last.done_bytes, last.total_bytes, verified.is_recorded),
        (verified.plan.bytes, verified.plan.bytes, true)
    );
    assert_eq!(files_in(&world.path("scratch")), [] as [PathBuf; 0]);
    world.pass(30_000);
    leader.upload();
    assert!(leader.status().verified_ms > 0 && leader.status().verification_problem.is_empty());

    fs::write(&world.files("log")[1], "").unwrap();
    assert_fails(world.repository().verify(None, None, &world.path("scratch"), &mut |_| {}), "truncated");
    world.pass(30_000);
    leader.upload();
    assert!(leader.status().verification_problem.contains("truncated"));
}

#[test]
fn portable_file_has_the_state_at_its_time_and_is_whole_or_rejected() {
    let (world, _) = backup();
    let (repository, file) = (world.repository(), world.path("copy [ü%20].synod"));
    let plan = repository.plan(Some(ID), Some(START_MS + 2_000)).unwrap();
    let write = || repository.write_file(&plan, &file, None, &world.path("scratch"), &mut |_| {});
    assert_eq!(write().unwrap(), fs::metadata(&file).unwrap().len());
    let read = || {
        let copy = Repository::open(&Location::new(file.to_str().unwrap()))?;
        let own = copy.plan(None, None)?;
        assert_eq!((own.time_ms, own.highest_number), (plan.time_ms, plan.highest_number));
        restore(&copy, &own, START_MS).map(|group| hits(&group[0]))
    };
    fs::remove_file(&world.files("log")[0]).unwrap();
    assert_fails(write(), "is missing");
    assert_eq!(read(), Ok(2), "a failure leaves the earlier file");
    let intact = fs::read(&file).unwrap();
    for length in [0, 100, intact.len() - 1] {
        fs::write(&file, &intact[..length]).unwrap();
        assert_fails(read(), "is truncated, or is not a backup file");
    }
}
