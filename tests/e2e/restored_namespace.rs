//! A tool such as Velero saves a namespace with its volumes, and restores it after further writes.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use crate::backup::{STORE, claim_shared_volume};
use crate::kubectl::{Namespace, condition, wait_until};
use crate::shortage::ClusterObjects;

/// In the order in which Velero creates them.
const KINDS: &str = "persistentvolumeclaims,secrets,configmaps,serviceaccounts,pods,services,statefulsets";

/// The file that ends the restore of a volume.
const DONE: &str = "restored.yaml";

fn manifest(fields: &str) -> String {
    let head = "apiVersion: synod.dev/v1alpha1, kind: PartitionGroup, metadata: {name: shop}";
    format!("{{{head}, spec: {{partitions: 1, storage: {{whenDeleted: Delete}}, {fields}}}}}")
}

fn copy_files(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").arg(from.join(".")).arg(to).status().unwrap().success());
}

/// Comes from the same numbers as a fencing token.
fn put(namespace: &Namespace, value: &str) -> u64 {
    namespace.synod(&["map", "put", "orders", "last", value]);
    let entry: Value =
        serde_json::from_str(&namespace.synod(&["map", "get", "orders", "last", "-o", "json"])).unwrap();
    entry["version"].as_u64().unwrap()
}

/// What the tool has saved.
struct Saved {
    objects: Vec<Value>,
    /// A volume for each claim, and the directory with its files.
    volumes: Vec<(Value, PathBuf)>,
    _dir: tempfile::TempDir,
}

impl Saved {
    fn of(namespace: &Namespace) -> Self {
        let dir = tempfile::tempdir_in(std::env::var_os("CLUSTER").unwrap()).unwrap();
        let list = namespace.kubectl(&["get", KINDS, "--selector=synod.dev/group=shop", "--output=json"]);
        let mut objects = serde_json::from_str::<Value>(&list).unwrap()["items"].as_array().unwrap().clone();
        let mut volumes = Vec::new();
        for object in &mut objects {
            let old = object["metadata"].take();
            object["metadata"] =
                json!({"name": old["name"], "labels": old["labels"], "annotations": old["annotations"]});
            object.as_object_mut().unwrap().remove("status");
            if object["kind"] == "Service" && object["spec"]["clusterIP"] != "None" {
                object["spec"].as_object_mut().unwrap().retain(|field, _| !field.starts_with("clusterIP"));
            }
            if object["kind"] == "PersistentVolumeClaim" {
                let old_name = object["spec"]["volumeName"].as_str().unwrap().to_owned();
                let mut spec = namespace.get(&format!("persistentvolume/{old_name}"))["spec"].clone();
                let name = format!("copy-of-{old_name}");
                let files = dir.path().join(&old_name);
                copy_files(Path::new(spec["local"]["path"].as_str().unwrap()), &files);
                spec["local"]["path"] = json!(dir.path().join(&name));
                spec["persistentVolumeReclaimPolicy"] = json!("Retain");
                spec.as_object_mut().unwrap().remove("claimRef");
                object["spec"]["volumeName"] = json!(name);
                let annotations = object["metadata"]["annotations"].as_object_mut().unwrap();
                annotations.retain(|name, _| !name.contains("kubernetes.io/"));
                let volume = json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec});
                volumes.push((volume, files));
            }
        }
        Self { objects, volumes, _dir: dir }
    }

    /// The directory of each new volume, and that of the saved files.
    fn directories(&self) -> impl Iterator<Item = (&Path, &Path)> {
        self.volumes
            .iter()
            .map(|(it, files)| (Path::new(it["spec"]["local"]["path"].as_str().unwrap()), &**files))
    }

    fn fill_volumes(&self) {
        for (volume, files) in self.directories() {
            copy_files(files, volume);
            std::fs::write(volume.join(DONE), manifest("replicas: 1")).unwrap();
        }
    }

    /// Gives each pod an init container that fails until the files are there.
    fn wait_for_files(&mut self) {
        for pod in self.objects.iter_mut().filter(|it| it["kind"] == "Pod") {
            let own = &pod["spec"]["containers"][0];
            pod["spec"]["initContainers"] = json!([{
                "name": "restore-wait", "image": own["image"], "args": ["validate", format!("/var/lib/synod/{DONE}")],
                "volumeMounts": own["volumeMounts"], "resources": own["resources"], "securityContext": own["securityContext"],
            }]);
        }
    }

    fn create(&self, namespace: &Namespace) -> ClusterObjects {
        for (volume, _) in self.directories() {
            assert!(
                Command::new("install").args(["-d", "-m", "0777"]).arg(volume).status().unwrap().success()
            );
        }
        let volumes = Vec::from_iter(self.volumes.iter().map(|(volume, _)| volume.clone()));
        let volumes = ClusterObjects::apply(namespace, &volumes);
        let list = json!({"apiVersion": "v1", "kind": "List", "items": self.objects});
        let (succeeded, output) = namespace.try_kubectl(&["create", "-f", "-"], Some(&list.to_string()));
        assert!(succeeded, "{output}");
        volumes
    }
}

/// Saves a group, and writes once more. Returns the version of that write.
fn save_and_continue(namespace: &Namespace, manifest: &str) -> (Saved, u64) {
    namespace.apply(manifest);
    namespace.wait_ready("shop");
    put(namespace, "saved");
    let saved = Saved::of(namespace);
    // More numbers than the restored group takes for its start.
    let puts =
        (0..200).flat_map(|key| ["put".to_owned(), key.to_string(), "later".to_owned()]).collect::<Vec<_>>();
    for part in puts.chunks(30) {
        namespace.synod(&Vec::from_iter(
            ["map", "transaction", "other"].into_iter().chain(part.iter().map(String::as_str)),
        ));
    }
    (saved, put(namespace, "later"))
}

fn assert_continues_above(namespace: &Namespace, issued: u64) {
    namespace.wait_ready("shop");
    assert_eq!(namespace.synod(&["map", "get", "orders", "last"]).trim(), "saved");
    let next = put(namespace, "next");
    assert!(next > issued, "{next} after {issued}");
}

#[test]
#[ignore = "needs the local cluster"]
fn bug_group_on_snapshots_of_its_volumes_issues_no_number_again() {
    let manifest = manifest("replicas: 3");
    let (saved, issued) = save_and_continue(&Namespace::new("snapshots"), &manifest);
    let namespace = Namespace::new("snapshots");
    saved.fill_volumes();
    let _volumes = saved.create(&namespace);
    namespace.apply(&manifest);
    assert_continues_above(&namespace, issued);
}

#[test]
#[ignore = "needs the local cluster"]
fn bug_pods_wait_for_their_files_and_the_group_reports_the_later_writes() {
    // The test saves and compares all pods, so there must be none that verifies.
    let manifest =
        manifest(&format!("backup: {{destination: {STORE}, restoreIfExists: true, verifyInterval: Never}}"));
    let (mut saved, issued) = {
        let namespace = Namespace::new("files");
        let _store = claim_shared_volume(&namespace, false);
        let saved = save_and_continue(&namespace, &manifest);
        namespace.synod(&["backup", "create"]);
        saved
    };
    let namespace = Namespace::new("files");
    let _store = claim_shared_volume(&namespace, true);
    saved.wait_for_files();
    let _volumes = saved.create(&namespace);
    let uids = || namespace.kubectl(&["get", "pods", "--output=jsonpath={.items[*].metadata.uid}"]);
    let restored_pods = uids();
    namespace.apply(&manifest);
    namespace.wait("statefulset/shop-p0", |set| set["status"]["observedGeneration"].as_u64() > Some(1));
    // The kubelet waits 10 seconds before the second restart. The operator looks twice a second.
    wait_until("the pods have waited", || {
        let pod =
            namespace.try_kubectl(&["get", "pod/shop-p0-0", "--output=jsonpath={..restartCount}"], None).1;
        assert_eq!(uids(), restored_pods, "the operator has replaced a pod");
        pod.split(' ')
            .any(|count| count.parse::<u32>().is_ok_and(|count| count >= 2))
            .then_some(())
            .ok_or(pod)
    });
    saved.fill_volumes();
    assert_continues_above(&namespace, issued);
    namespace.wait("partitiongroup/shop", |group| condition(group, "BackedUp").1 == "LaterWrites");
}
