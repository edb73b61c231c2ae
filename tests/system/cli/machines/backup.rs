//! Backups, and the groups that start from them.

use std::fs;

use serde_json::Value;
use synod_harness::eventually;

use super::Machines;

#[tokio::test]
async fn group_with_sets_starts_from_a_backup_with_fewer_partitions() {
    let mut machines = Machines::new(1).await;
    let store = format!("{{url: 'file://{}/store'}}", machines.dir.path().display());
    machines.write(
        "group.yaml",
        "a",
        &format!("backup: {{id: one, destination: {store}, verifyInterval: Never}}"),
    );
    machines.start("a").await;
    machines.ok("group init").await;
    for key in ["w", "x", "y", "z"] {
        machines.ok(&format!("map put m {key} value")).await;
    }
    machines.ok("backup create").await;
    machines.kill("a").await;

    let larger = format!("partitions: 4\nsets: [[b], [c]]\nbootstrap: {{fromBackup: {{source: {store}}}}}");
    machines.write("group.yaml", "bc", &larger);
    machines.ok("group certificates").await;
    machines.start("bc").await;
    machines.fails("group init", 2, "give the new group another name").await;
    let file = machines.dir.path().join("group.yaml");
    fs::write(&file, fs::read_to_string(&file).unwrap().replace("group: main", "group: larger")).unwrap();
    machines.ok("group certificates").await;
    machines.wipe_and_start("b").await;
    machines.wipe_and_start("c").await;
    machines.ok("group init").await;
    assert_eq!(machines.members().await, ["b", "c", "c", "b"]);
    assert_eq!(machines.ok("map len m").await, "4\n");
}

#[tokio::test]
async fn lost_group_is_restored_from_its_backup_which_no_new_group_overwrites() {
    let mut machines = Machines::new(2).await;
    let dir = machines.dir.path().to_owned();
    fs::create_dir_all(dir.join("secrets/backup-key")).unwrap();
    fs::write(dir.join("secrets/backup-key/key"), "k".repeat(32)).unwrap();
    let (store, key) =
        (format!("{{url: 'file://{}/store'}}", dir.display()), "encryption: {secretName: backup-key}");
    // A verification would record the damage below.
    let backup = |id: &str| {
        format!("partitions: 2\nbackup: {{id: {id}, destination: {store}, {key}, verifyInterval: Never}}\n")
    };
    let restored = format!("{}bootstrap: {{fromBackup: {{id: one, source: {store}, {key}}}}}", backup("two"));
    machines.write("group.yaml", "a", &backup("one"));
    machines.start("a").await;
    machines.ok("group init").await;
    machines.ok("value set motto kept").await;
    machines.ok("backup create").await;
    machines.fails("backup restore copy --from store", 2, "run `synod group init`").await;
    machines.wipe_and_start("a").await;
    machines.fails("group init", 4, "backup.id: \"one\" has the backup of an earlier group").await;
    machines.assert_no_member_id("a").await;
    machines.kill("a").await;

    // With damaged bases of partition 1, the first command ends halfway.
    let flip = || {
        for base in fs::read_dir(dir.join("store/one/1/bases")).unwrap().map(|entry| entry.unwrap().path()) {
            let mut bytes = fs::read(&base).unwrap();
            *bytes.last_mut().unwrap() ^= 1;
            fs::write(base, bytes).unwrap();
        }
    };
    flip();
    machines.write("group.yaml", "abc", &restored);
    machines.start("abc").await;
    machines.fails("group init", 6, "partition 1: cannot restore the backup").await;
    machines.write("empty.yaml", "abc", &backup("two"));
    machines.fails("group init --config empty.yaml", 4, "an unfinished restore").await;
    flip();
    machines.ok("group init").await;
    assert_eq!(machines.members().await, ["abc"; 2]);
    assert_eq!(machines.ok("value get motto").await, "kept\n");
    machines.fails("group init", 4, "already exists").await;
    machines.ok("backup create").await;
    machines.ok("backup verify --from store --id two --keys secrets/backup-key").await;
}

#[tokio::test]
async fn bug_backup_is_verified_by_default_and_is_replaced_only_on_request() {
    let mut machines = Machines::new(2).await;
    let dir = machines.dir.path().to_owned();
    fs::create_dir_all(dir.join("secrets/key")).unwrap();
    fs::write(dir.join("secrets/key/key"), "k".repeat(32)).unwrap();
    let store = dir.join("store");
    let backup = |fields: &str| {
        let destination = format!("destination: {{url: 'file://{}'}}", store.display());
        format!("partitions: 2\nbackup: {{{fields}, {destination}, encryption: {{secretName: key}}}}")
    };
    machines.write("group.yaml", "a", &backup("id: one"));
    machines.start("a").await;
    machines.ok("group init").await;
    eventually("the node has verified the backup", async || {
        let list = machines.run("backup list --from store --keys secrets/key -o json").await.out;
        let backup = serde_json::from_str::<Value>(&list).unwrap_or_default()[0].clone();
        (backup["verified"].is_string() && backup["verification_problem"].is_null()).then_some(()).ok_or(list)
    })
    .await;

    machines.write("group.yaml", "a", &backup("id: two, verifyInterval: Never"));
    machines.wipe_and_start("a").await;
    machines.fails("group init", 4, "has left the backup one,").await;
    machines.assert_no_member_id("a").await;
    machines.write("group.yaml", "a", &backup("id: two, verifyInterval: Never, skipRestore: one"));
    machines.ok("group init").await;
    machines.ok("backup create").await;

    // As if the share were not mounted. No write is in progress that could create the directory again.
    machines.kill("a").await;
    fs::rename(&store, dir.join("share")).unwrap();
    machines.start("a").await;
    machines.ok("status --wait 60s").await;
    machines.fails("backup create", 3, "--start-over").await;
    assert!(!store.exists());
    machines.ok("backup create --start-over").await;
    machines.ok("backup verify --from store --keys secrets/key").await;
}

#[tokio::test]
async fn bug_older_volume_begins_an_epoch_and_reports_the_later_writes() {
    let mut machines = Machines::new(2).await;
    let dir = machines.dir.path().to_owned();
    let copy = |from: &str, to: &str| {
        let _ = fs::remove_dir_all(dir.join(to));
        assert!(
            std::process::Command::new("cp")
                .args(["-a", from, to])
                .current_dir(&dir)
                .status()
                .unwrap()
                .success()
        );
    };
    let store = format!("{{url: 'file://{}/store'}}", dir.display());
    machines.write(
        "group.yaml",
        "a",
        &format!("partitions: 2\nbackup: {{id: one, destination: {store}, verifyInterval: Never}}"),
    );
    machines.start("a").await;
    machines.ok("group init").await;
    machines.ok("backup create").await;
    machines.kill("a").await;
    copy("data/a", "older");
    machines.start("a").await;
    let write = async |machines: &Machines| -> u64 {
        machines.ok("value set motto new").await;
        serde_json::from_str::<Value>(&machines.ok("value get motto -o json").await).unwrap()["version"]
            .as_u64()
            .unwrap()
    };
    for _ in 0..5 {
        write(&machines).await;
    }
    let issued = write(&machines).await;
    machines.ok("backup create").await;
    machines.kill("a").await;

    copy("older", "data/a");
    machines.start("a").await;
    eventually("the group has begun an epoch", async || {
        let status = machines.run("status").await.out;
        (status.contains("the backup one has later writes") && !status.contains("can repeat"))
            .then_some(())
            .ok_or(status)
    })
    .await;
    machines.ok("backup create").await;
    assert!(write(&machines).await > issued);
    machines.ok("backup verify --from store").await;
    machines.fails("backup discard one --from store", 4, "not one of several branches").await;
}

#[tokio::test]
async fn deleted_map_returns_from_a_file_into_the_running_group() {
    let mut machines = Machines::new(2).await;
    machines.write("group.yaml", "a", "partitions: 2");
    machines.start("a").await;
    for line in ["group init", "map put m k v", "backup create --file b.synod", "primitive delete map m"] {
        machines.ok(line).await;
    }
    machines.ok("backup undo map m --from b.synod").await;
    assert_eq!(machines.ok("map get m k").await, "v\n");
}
