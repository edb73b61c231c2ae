//! `synod dev` opens the data directories that releases wrote, and continues from them: first at the oldest feature level that is
//! served, then at the latest one.
//!
//! An archive in `data/` has `group.yaml`, the directory `.synod`, and `expected.txt` with reads and the output of the release.
//! One whose name ends with `-backup` has the backup file `sample.synod` instead of the first two.
//! To add a release, run `data/record` with its binary for each protocol, and list the new archives below. Never change an
//! existing archive.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use synod_harness::eventually;
use synod_storage::disk::RealDisk;
use synod_storage::{Journal, JournalSizes};
use synod_types::FeatureLevel;
use tokio::time::Instant;

use super::archive::{data_dir, shell, start, stdout, unpack, with_standard_ports};

macro_rules! archives {
    (short { $($short_test:ident: $short_name:literal,)* } full { $($test:ident: $name:literal,)* }) => {
        $(#[test] fn $short_test() { check($short_name); })*
        $(#[test] #[cfg_attr(short_effort, ignore = "needs the full effort")] fn $test() { check($name); })*

        #[test]
        fn every_archive_has_a_test() {
            for file in std::fs::read_dir(data_dir()).unwrap() {
                let file = file.unwrap().file_name().into_string().unwrap();
                let tested = [$($short_name,)* $($name,)* super::migration::RANDOM];
                assert!(file.strip_suffix(".tar.xz").is_none_or(|name| tested.contains(&name)), "{file}");
            }
        }
    };
}

// Without root, these tests take turns on the standard ports. So the short effort has only the last release.
archives! {
    short {
        opens_f33d055c_paxos_killed: "f33d055c-paxos-killed",
    }
    full {
        opens_cd5f0c6_raft: "cd5f0c6-raft",
        opens_cd5f0c6_raft_killed: "cd5f0c6-raft-killed",
        opens_2179b389_raft: "2179b389-raft",
        opens_2179b389_raft_killed: "2179b389-raft-killed",
        opens_2179b389_paxos: "2179b389-paxos",
        opens_2179b389_paxos_killed: "2179b389-paxos-killed",
        opens_2179b389_log: "2179b389-log",
        opens_2179b389_log_killed: "2179b389-log-killed",
        opens_feb2c603_raft_killed: "feb2c603-raft-killed",
        opens_feb2c603_paxos_killed: "feb2c603-paxos-killed",
        opens_feb2c603_log_killed: "feb2c603-log-killed",
        restores_feb2c603_backup: "feb2c603-backup",
        opens_6506583c_raft_killed: "6506583c-raft-killed",
        opens_6506583c_paxos_killed: "6506583c-paxos-killed",
        opens_6506583c_log_killed: "6506583c-log-killed",
        restores_6506583c_backup: "6506583c-backup",
        opens_2cbec2ae_raft_killed: "2cbec2ae-raft-killed",
        opens_2cbec2ae_paxos_killed: "2cbec2ae-paxos-killed",
        opens_2cbec2ae_log_killed: "2cbec2ae-log-killed",
        restores_2cbec2ae_backup: "2cbec2ae-backup",
        opens_f33d055c_raft_killed: "f33d055c-raft-killed",
        opens_f33d055c_log_killed: "f33d055c-log-killed",
        restores_f33d055c_backup: "f33d055c-backup",
    }
}

/// The feature level of the data in an archive.
fn level_of(name: &str) -> FeatureLevel {
    match name.split_once('-').unwrap().0 {
        "cd5f0c6" | "2179b389" => FeatureLevel::FIRST,
        "feb2c603" => FeatureLevel(2),
        "6506583c" => FeatureLevel(3),
        "2cbec2ae" => FeatureLevel(4),
        "f33d055c" => FeatureLevel(5),
        other => panic!("add the feature level of release {other}"),
    }
}

/// The timeout of the sessions that hold the lock `brief` and lead the election `brief-leader`.
const BRIEF: Duration = Duration::from_secs(6);

fn check(name: &str) {
    let unpacked = unpack(name);
    if name.starts_with("feb2c603") {
        omit_expired(unpacked.path());
    }
    if name.ends_with("-backup") { restores(name, unpacked.path()) } else { opens(name, unpacked.path()) }
}

/// The entries `carol1` and `carol2` had a TTL of one day, and from level 2 on, the time since the recording counts.
fn omit_expired(dir: &Path) {
    let expected = std::fs::read_to_string(dir.join("expected.txt")).unwrap();
    let (before, entries) = expected.split_once(",\n  {\"key\":\"carol1\"").unwrap();
    let (_, after) = entries.split_once("\n]").unwrap();
    std::fs::write(dir.join("expected.txt"), format!("{before}\n]{after}")).unwrap();
}

fn restores(name: &str, dir: &Path) {
    let head = "apiVersion: synod.dev/v1alpha1\nkind: PartitionGroup\nmetadata: {name: empty}";
    std::fs::write(dir.join("group.yaml"), format!("{head}\nspec: {{partitions: 1, replicas: 1}}\n"))
        .unwrap();
    with_standard_ports(async || {
        let dev = start(dir);
        dev.wait_for_stdout("Press Ctrl-C to stop").await;
        stdout(dir, "synod backup restore copy --from sample.synod --replicas 1").await;
        if name.starts_with("feb2c603") {
            tokio::join!(
                expires(dir, "map get users carol1 --group copy"),
                expires(dir, "map get users carol2 --group copy")
            );
        }
        eventually("the copy has the latest feature level", async || {
            let status = json(dir, "synod member status --group copy -o json").await;
            let replicas = status.as_array().unwrap();
            let is_raised = |replica: &Value| replica["feature_level"] == FeatureLevel::LATEST.get();
            !replicas.is_empty() && replicas.iter().all(is_raised)
        })
        .await;
        repeats_reads(dir).await;
        assert_eq!(stdout(dir, "synod counter increment hits --group copy").await, "43\n");
        dev.stop().await;
    });
}

/// The logs of one node lack a committed write until its journal is replayed. In a running group, another node would hide its loss.
fn journal_completes_the_logs(dir: &Path) {
    let note = std::fs::read_to_string(dir.join("journaled.txt")).unwrap();
    let (node, element) = note.trim().split_once(' ').unwrap();
    let logs =
        [0, 1].map(|partition| dir.join(node).join(format!("replicas/default/sample/{partition}/log")));
    let is_in_logs = || Command::new("grep").args(["-rqF", element]).args(&logs).status().unwrap().success();
    assert!(!is_in_logs(), "the archive needs no replay");
    Journal::new(Arc::new(RealDisk), dir.join(node).join("journal"), JournalSizes::default())
        .recover(&logs)
        .unwrap();
    assert!(is_in_logs(), "the replay has lost {element}");
}

fn opens(name: &str, dir: &Path) {
    let level = level_of(name);
    if level >= FeatureLevel(3) {
        journal_completes_the_logs(unpack(name).path());
    }
    let file = dir.join("group.yaml");
    // The leaders must raise the level by themselves, although the spec holds it.
    let held = format!("spec: {{featureLevel: {}, ", level.get());
    let manifest = std::fs::read_to_string(&file).unwrap();
    with_standard_ports(async || {
        std::fs::write(&file, manifest.replace("spec: {", &held)).unwrap();
        let started = Instant::now();
        let dev = start(dir);
        dev.wait_for_stdout("Press Ctrl-C to stop").await;
        if name.ends_with("-killed") {
            tokio::join!(
                takes_over(dir, "lock", "brief", started),
                takes_over(dir, "election", "brief-leader", started),
                expires(dir, "map get brief-map key"),
                expires(dir, "value get brief-value"),
                eventually("the element expires", async || stdout(dir, "synod set len brief-set").await
                    == "0\n"),
            );
        }
        repeats_reads(dir).await;
        eventually("the replicas agree", async || replicas_agree(dir, FeatureLevel::OLDEST_SERVED).await)
            .await;
        dev.stop().await;

        std::fs::write(&file, &manifest).unwrap();
        let dev = start(dir);
        dev.wait_for_stdout("Press Ctrl-C to stop").await;
        eventually("the replicas agree", async || replicas_agree(dir, FeatureLevel::LATEST).await).await;
        repeats_reads(dir).await;
        assert_eq!(stdout(dir, "synod counter increment hits").await, "43\n");
        let version =
            async || json(dir, "synod map get users alice1 -o json").await["version"].as_u64().unwrap();
        let before = version().await;
        stdout(dir, "synod map put users alice1 new").await;
        assert!(version().await > before);
        dev.stop().await;
    });
}

async fn json(dir: &Path, command: &str) -> Value {
    serde_json::from_str(&stdout(dir, command).await).unwrap()
}

pub(crate) async fn repeats_reads(dir: &Path) {
    let expected = format!("\n{}", std::fs::read_to_string(dir.join("expected.txt")).unwrap());
    let reads: Vec<_> = expected.split("\n$ ").skip(1).map(|read| read.split_once('\n').unwrap()).collect();
    assert!(reads.len() >= 6, "{expected}");
    for (command, old) in reads {
        let new = stdout(dir, command).await;
        let is_same = if command.ends_with("-o json") {
            contains(&serde_json::from_str(&new).unwrap(), &serde_json::from_str(old).unwrap())
        } else {
            new.trim_end() == old.trim_end()
        };
        assert!(is_same, "{command}: the release printed\n{old}\nand this build prints\n{new}");
    }
}

/// Whether `new` equals `old`, except for additional fields and the time that has passed.
fn contains(new: &Value, old: &Value) -> bool {
    match (new, old) {
        (Value::Object(new), Value::Object(old)) => old.iter().all(|(key, old)| {
            new.get(key).is_some_and(|new| {
                if key == "ttl_left_ms" && old.is_u64() {
                    (Some(1)..=old.as_u64()).contains(&new.as_u64())
                } else if key == "age_ms" && old.is_u64() {
                    new.as_u64() >= old.as_u64()
                } else {
                    contains(new, old)
                }
            })
        }),
        (Value::Array(new), Value::Array(old)) => {
            new.len() == old.len() && new.iter().zip(old).all(|(new, old)| contains(new, old))
        }
        _ => new == old,
    }
}

/// The client that the archive's holder belongs to might still run. So the next holder must wait for its session timeout.
async fn takes_over(dir: &Path, kind: &str, name: &str, started: Instant) {
    let fence = stdout(dir, &format!("synod {kind} run {name} -- sh -c 'echo $SYNOD_FENCE'")).await;
    assert!(started.elapsed() >= BRIEF, "{kind} {name} was free after {:?}", started.elapsed());
    let previous = std::fs::read_to_string(dir.join(format!("{name}.fence"))).unwrap();
    assert!(fence.trim().parse::<u64>().unwrap() > previous.trim().parse().unwrap(), "{fence} {previous}");
}

async fn expires(dir: &Path, read: &str) {
    const NOT_FOUND: i32 = 3;
    eventually(read, async || shell(dir, &format!("synod {read}")).await.status.code() == Some(NOT_FOUND))
        .await;
}

/// Whether all replicas are running at this feature level, and those of each partition have the same state.
async fn replicas_agree(dir: &Path, level: FeatureLevel) -> bool {
    let status = json(dir, "synod member status -o json").await;
    let replicas = status.as_array().unwrap();
    replicas.iter().all(|one| {
        let own: Vec<_> = replicas.iter().filter(|other| other["partition"] == one["partition"]).collect();
        let hash = one["state_hash"].as_str().unwrap();
        one["phase"] == "running"
            && one["feature_level"] == level.get()
            && own.len() > 1
            && own.iter().all(|other| other["state_hash"] == hash)
    })
}
