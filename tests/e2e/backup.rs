//! A group under load is destroyed with its volumes, and restored to a chosen second or by its own manifest.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use synod_tests::running::binary;

use crate::datastore::without_kills;
use crate::kubectl::{Namespace, condition, kubectl, wait_until};
use crate::shortage::ClusterObjects;

/// A restore of the end can lack the writes of this time.
const LOSS_MAX: SignedDuration = SignedDuration::from_secs(5);

/// Number of concurrent writers whose writes are compared.
const WRITERS: usize = 3;

/// Minimum number of these writes on each side of the chosen second.
const WRITES_MIN: usize = 6;

pub(crate) const STORE: &str = "{url: 'file:///shop', volumeClaimName: backups}";

fn group(name: &str, field: &str) -> String {
    format!(
        "
apiVersion: synod.dev/v1alpha1
kind: PartitionGroup
metadata: {{name: {name}}}
spec:
  partitions: 2
  storage: {{whenDeleted: Delete}}
  {field}
"
    )
}

/// Creates the claim `backups`, which all pods can mount. The nodes of the local cluster share the files of this host. Another
/// cluster needs a default storage class with the access mode ReadWriteMany.
pub(crate) fn claim_shared_volume(namespace: &Namespace, keeps_files: bool) -> Option<ClusterObjects> {
    let name = namespace.name.as_str();
    let mut claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"},
        "spec": {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}},
    });
    let volume = std::env::var_os("CLUSTER").map(|cluster| {
        let path = PathBuf::from(cluster).join(name);
        kubectl(&["delete", "persistentvolume", name, "--ignore-not-found"]);
        if path.exists() && !keeps_files {
            std::fs::remove_dir_all(&path).unwrap();
        }
        std::fs::create_dir_all(&path).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o777)).unwrap();
        (claim["spec"]["storageClassName"], claim["spec"]["volumeName"]) = (json!(""), json!(name));
        let anywhere = json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]});
        let volume = json!({
            "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name},
            "spec": {
                "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteMany"], "local": {"path": path},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [anywhere]}},
            },
        });
        ClusterObjects::apply(namespace, &[volume])
    });
    namespace.apply(&claim.to_string());
    volume
}

/// A transaction that puts the keys of its number.
struct Write {
    number: u64,
    started: Timestamp,
    acknowledged: Option<Timestamp>,
}

/// Enough keys to be in both partitions.
fn keys(number: u64) -> [String; 4] {
    ["a", "b", "c", "d"].map(|part| format!("{number}-{part}"))
}

fn write(namespace: &Namespace, number: u64) -> Write {
    let puts = keys(number).map(|key| format!("put {key} 1")).join(" ");
    let command = format!("map transaction writes {puts} --group=shop --timeout=5s");
    let started = Timestamp::now();
    let (succeeded, _) = namespace.try_synod(&Vec::from_iter(command.split(' ')));
    Write { number, started, acknowledged: succeeded.then(Timestamp::now) }
}

/// Stops the writers, also if the test fails.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Writes until the group is destroyed. Returns the writes, and a second among them.
fn write_and_destroy(namespace: &Namespace) -> (Vec<Write>, Timestamp) {
    let (writes, numbers, is_over) =
        (Mutex::new(Vec::<Write>::new()), AtomicU64::new(0), AtomicBool::new(false));
    let wait_for_writes_after = |time: Timestamp| {
        wait_until("acknowledged writes", || {
            let count = writes
                .lock()
                .unwrap()
                .iter()
                .filter(|it| it.started > time && it.acknowledged.is_some())
                .count();
            if count >= WRITES_MIN { Ok(()) } else { Err(format!("only {count} after {time}")) }
        })
    };
    let chosen = std::thread::scope(|scope| {
        let _stop = StopOnDrop(&is_over);
        for _ in 0..WRITERS {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    let write = write(namespace, numbers.fetch_add(1, Ordering::Relaxed));
                    writes.lock().unwrap().push(write);
                }
            });
        }
        wait_for_writes_after(Timestamp::UNIX_EPOCH);
        let chosen = Timestamp::from_second(Timestamp::now().as_second() + 1).unwrap();
        wait_for_writes_after(chosen);
        wait_until("the backup has the chosen second and later writes", || {
            let (_, output) = namespace.try_synod(&["backup", "list", "--group=shop", "--output=json"]);
            let list: Value = serde_json::from_str(&output).unwrap_or_default();
            let until = list[0]["windows"]
                .as_array()
                .and_then(|it| it.last()?["until"].as_str()?.parse::<Timestamp>().ok());
            let is_stored =
                |it: &Write| it.started > chosen && it.acknowledged.is_some() && it.acknowledged < until;
            if writes.lock().unwrap().iter().any(is_stored) { Ok(()) } else { Err(output) }
        });
        namespace.kubectl(&["delete", "partitiongroup/shop", "pod/load", "--wait=false"]);
        chosen
    });
    wait_until("the pods and volumes are deleted", || {
        let left =
            namespace.kubectl(&["get", "pods,pvc", "--selector=synod.dev/group=shop", "--output=name"]);
        if left.trim().is_empty() { Ok(()) } else { Err(left) }
    });
    (writes.into_inner().unwrap(), chosen)
}

fn stored_keys(namespace: &Namespace, group: &str) -> BTreeSet<String> {
    let exported = namespace.synod(&["map", "export", "writes", "--group", group, "--format=jsonl"]);
    let key_of =
        |line: &str| serde_json::from_str::<Value>(line).unwrap()["key"].as_str().unwrap().to_owned();
    exported.lines().map(key_of).collect()
}

/// Deletes the namespace during writes, once these have gone on for longer than a restore can lack. Returns the acknowledged ones.
fn write_and_delete(namespace: &Namespace, numbers: &AtomicU64) -> Vec<(u64, Timestamp)> {
    let (writes, is_over) = (Mutex::new(Vec::new()), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let _stop = StopOnDrop(&is_over);
        for _ in 0..WRITERS {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    let Write { number, acknowledged, .. } =
                        write(namespace, numbers.fetch_add(1, Ordering::Relaxed));
                    writes.lock().unwrap().extend(acknowledged.map(|time| (number, time)));
                }
            });
        }
        wait_until("enough writes", || match writes.lock().unwrap()[..] {
            [(_, first), .., (_, last)] if last > first + 2 * LOSS_MAX => Ok(()),
            ref writes => Err(format!("only {}", writes.len())),
        });
        kubectl(&["delete", "namespace", &namespace.name]);
    });
    writes.into_inner().unwrap()
}

#[test]
fn same_files_bring_a_group_back_after_each_loss_of_its_namespace() {
    let manifest = group("shop", &format!("backup: {{destination: {STORE}, restoreIfExists: true}}"));
    let (numbers, mut required) = (AtomicU64::new(0), BTreeSet::new());
    for losses in 0..=3 {
        let namespace = Namespace::new("disaster");
        let _volume = claim_shared_volume(&namespace, losses > 0);
        namespace.apply(&manifest);
        namespace.wait_ready("shop");
        let restored = if losses > 0 { stored_keys(&namespace, "shop") } else { BTreeSet::new() };
        let missing: Vec<_> = required.difference(&restored).collect();
        assert!(missing.is_empty() && restored.len().is_multiple_of(4), "after loss {losses}: {missing:?}");
        if losses < 3 {
            namespace.wait("partitiongroup/shop", |group| condition(group, "BackedUp").1 == "Current");
            let writes = write_and_delete(&namespace, &numbers);
            let end = writes.iter().map(|(_, time)| *time).max().unwrap();
            let old = writes.iter().filter(|(_, time)| *time < end - LOSS_MAX);
            required = restored.into_iter().chain(old.flat_map(|(number, _)| keys(*number))).collect();
        }
    }
}

#[test]
fn destroyed_group_is_restored_to_a_chosen_second() {
    let namespace = Namespace::new("backup");
    let _volume = claim_shared_volume(&namespace, false);
    let key = "a-key-for-tests-that-has-more-than-32-bytes";
    namespace.kubectl(&["create", "secret", "generic", "key", &format!("--from-literal=key={key}")]);
    let backup = format!("backup: {{destination: {STORE}, encryption: {{secretName: key}}}}");
    namespace.apply(&group("shop", &backup));
    namespace.wait_ready("shop");
    namespace.start_pod("load", "localhost/endurance:e2e", &["-"]);
    namespace.kubectl(&["wait", "--for=condition=Ready", "pod/load", "--timeout=180s"]);
    namespace.wait("partitiongroup/shop", |group| {
        condition(group, "BackedUp").0 == "True"
            && group["status"]["backup"]["lastVerification"]["succeeded"] == true
    });
    let visible = namespace.kubectl(&["get", "partitiongroups,events,jobs,pods", "--output=json"]);
    assert!(!visible.contains(key) && !namespace.kubectl(&["logs", "shop-p0-0"]).contains(key));

    let (writes, chosen) = write_and_destroy(&namespace);

    let from = format!("{{source: {STORE}, encryption: {{secretName: key}}, time: '{chosen}'}}");
    namespace.apply(&group("restored", &format!("bootstrap: {{fromBackup: {from}}}")));
    let took = namespace.wait_ready("restored");
    let restored = stored_keys(&namespace, "restored");
    for Write { number, started, acknowledged } in &writes {
        let found = keys(*number).iter().filter(|key| restored.contains(*key)).count();
        let allowed: &[usize] = match acknowledged {
            Some(acknowledged) if *acknowledged < chosen => &[4],
            _ if *started > chosen => &[0],
            _ => &[0, 4],
        };
        assert!(
            allowed.contains(&found),
            "write {number}, {started} to {acknowledged:?}, has {found} keys at {chosen}"
        );
    }
    namespace.synod(&["map", "put", "writes", "new", "1", "--group=restored"]);
    println!(
        "restored {} of {} transactions in {:.1} s",
        restored.len() / 4,
        writes.len(),
        took.as_secs_f64()
    );
    use_plugin(&namespace, restored.len());
}

/// Saves the restored group to a file on this host, and restores the end of the backup, which has more than `keys` keys.
fn use_plugin(namespace: &Namespace, keys: usize) {
    let dir = tempfile::tempdir().unwrap();
    let plugin = dir.path().join("kubectl-synod");
    std::os::unix::fs::symlink(binary(), &plugin).unwrap();
    let run = |command: &str| {
        let _paused = without_kills();
        let mut timeout = Command::new("timeout");
        timeout.arg("120").arg(&plugin).args(["--namespace", &namespace.name]).args(command.split(' '));
        let output = timeout.current_dir(dir.path()).output().unwrap();
        (output.status.code(), [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap()))
    };
    let ok = |command: &str| {
        let (code, [out, errors]) = run(command);
        assert_eq!(code, Some(0), "{command}: {errors}");
        out
    };
    ok("backup create --file restored.synod --group restored");
    ok("backup verify --from restored.synod");
    let source = "--from /shop --volume-claim backups --keys key --partitions 2 --replicas 1";
    let (code, [_, errors]) = run(&format!("backup restore restored {source}"));
    assert!(code == Some(4) && errors.contains("never overwrites"), "{code:?}: {errors}");
    ok(&format!("backup restore latest {source}"));
    let latest: usize = ok("map len writes --group latest").trim().parse().unwrap();
    assert!(latest > keys && latest.is_multiple_of(4), "{latest} keys at the end, {keys} before");
}
