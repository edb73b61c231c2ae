//! A backup belongs to one group, and a later group with its name finds it.

use std::fs;

use super::*;

const GROUP: &str = "default/group-1800000000000";

/// The leader of a partition of a group that is bootstrapped now.
fn new_leader(world: &World, group: &str, (partition, partitions): (u32, u32)) -> Node {
    let mut bootstrap = bootstrap(partition, partitions, world.pass(1_000));
    bootstrap.configuration.group = group.to_owned();
    world.node_with(state_of(&bootstrap), 1 << 20, 0)
}

fn all_files(world: &World) -> Vec<PathBuf> {
    let own = world.path("store").join(ID);
    ["heads", "bases", "log", "../owners", "../1"]
        .iter()
        .flat_map(|dir| files_in(&own.join("0").join(dir)))
        .collect()
}

#[test]
fn bug_other_group_neither_writes_nor_deletes_in_a_backup() {
    for lacks_owner in [false, true] {
        let world = World::new();
        let mut owner = world.leader();
        world.count(&mut owner, 2);
        if lacks_owner {
            fs::remove_dir_all(world.path("store/one/owners")).unwrap();
        }
        let before = all_files(&world);
        world.pass(100 * 86_400_000);
        let places = [("default/other", (0, 1)), (GROUP, (0, 1)), (GROUP, (1, 2))];
        for (group, place) in places {
            let mut other = new_leader(&world, group, place);
            assert_fails(other.create_base(), "belongs to another group");
            assert_eq!((other.status().windows, all_files(&world)), (Vec::new(), before.clone()));
        }
        owner.term = Term(2);
        world.count(&mut owner, 1);
        assert_eq!((world.hits_at(None), world.windows().len()), (Ok(3), 1), "the window continues");
        assert_eq!(files_in(&world.path("store/one/owners")).len(), 1);
    }
}

#[test]
fn of_two_groups_that_begin_at_once_one_gives_way() {
    let world = World::new();
    let first = Arc::new(Mutex::new(new_leader(&world, "default/first", (0, 1))));
    let (mut second, other) = (new_leader(&world, "default/second", (0, 1)), first.clone());
    // The first one claims the backup after the second has found it unused.
    world.store.set(move |name| {
        if name.contains("/owners/")
            && let Ok(mut first) = other.try_lock()
        {
            first.round().unwrap();
        }
        Ok(())
    });
    assert_fails(second.round(), "belongs to another group");
    world.store.set(|_| Ok(()));
    world.count(&mut lock(&first), 1);
    assert_eq!(world.repository().plan(None, None).unwrap().group, "default/first");
    assert_eq!(files_in(&world.path("store/one/owners")).len(), 1);
}

fn found(world: &World, group: &str) -> Result<Option<String>> {
    let settings = Settings { id: "next".to_owned(), ..world.settings.clone() };
    Ok(crate::plan_if_exists(&settings, group, None)?.map(|plan| plan.backup_id))
}

#[test]
fn new_group_finds_the_newest_complete_backup_of_its_name() {
    let mut world = World::new();
    assert_eq!(found(&world, GROUP), Ok(None));
    for (id, group, partitions, expected) in [
        ("z", GROUP, 1, "z"),
        ("a", GROUP, 1, "a"),
        ("other", "default/other", 1, "a"),
        ("half", GROUP, 2, "a"),
    ] {
        world.settings.id = id.to_owned();
        let mut leader = new_leader(&world, group, (0, partitions));
        world.count(&mut leader, 1);
        assert_eq!(found(&world, GROUP), Ok(Some(expected.to_owned())), "after {id}");
        assert_eq!(
            leader.status().earlier_id,
            [("a", "z"), ("half", "a")].iter().find(|it| it.0 == id).map_or("", |it| it.1)
        );
    }
    fs::remove_dir_all(world.path("store/a/owners")).unwrap();
    assert_eq!(found(&world, GROUP), Ok(Some("a".to_owned())), "as release feb2c603 writes it");
}

#[test]
fn bug_search_for_an_earlier_backup_is_repeated_after_an_outage() {
    let mut world = World::new();
    world.count(&mut world.leader(), 1);
    world.settings.id = "next".to_owned();
    let mut leader = new_leader(&world, GROUP, (0, 1));
    world.store.has_no_root.store(true, SeqCst);
    world.count(&mut leader, 1);
    assert_eq!((leader.status().earlier_id.as_str(), leader.status().problem.as_str()), ("", ""));
    world.store.has_no_root.store(false, SeqCst);
    world.pass(30_000);
    leader.upload();
    assert_eq!(leader.status().earlier_id, ID);
}

#[test]
fn backup_whose_heads_cannot_be_read_does_not_look_unfinished() {
    let world = World::new();
    let mut nodes = [0, 1].map(|partition| new_leader(&world, GROUP, (partition, 2)));
    for partition in [0, 1, 0] {
        world.pass(1_000);
        nodes[partition].upload();
    }
    assert_eq!(found(&world, GROUP), Ok(Some(ID.to_owned())));
    fs::write(world.path("keys/key"), "another key, with at least 32 bytes").unwrap();
    assert_fails(found(&world, GROUP), "wrong key");
}

#[test]
fn backup_that_cannot_be_read_never_counts_as_none() {
    let world = World::new();
    world.count(&mut world.leader(), 2);
    for file in [world.files("bases"), world.files("log")].concat() {
        fs::rename(&file, world.path("aside")).unwrap();
        assert_fails(found(&world, GROUP), "the backup \"one\" exists, but");
        let by_id = crate::plan_if_exists(&world.settings, "", Some(ID));
        assert_eq!(by_id.unwrap_err().code(), ErrorCode::Corrupt);
        fs::rename(world.path("aside"), &file).unwrap();
    }
    fs::write(world.path("keys/key"), "another key, with at least 32 bytes").unwrap();
    assert_fails(found(&world, GROUP), "wrong key");
    assert_eq!(found(&world, "default/other"), Ok(None));
    fs::remove_dir_all(world.path("store/one/owners")).unwrap();
    assert_fails(found(&world, "default/other"), "wrong key");
}
