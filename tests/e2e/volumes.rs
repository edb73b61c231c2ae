//! A full volume: the status names it, and the member recovers when the volume is expanded.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::json;

use crate::kubectl::{Namespace, condition, leader};
use crate::shortage::{ClusterObjects, storage_class};
use crate::workload::under_load;
use crate::{SINGLE, SMALL};

const SIZE: &str = "1Gi";
const MORE: &str = "2Gi";

fn mount(options: &str, at: &Path) -> bool {
    let options = format!("{options},mode=0777");
    let mounted = Command::new("mount").args(["-t", "tmpfs", "-o", &options, "tmpfs"]).arg(at).status();
    mounted.is_ok_and(|mounted| mounted.success())
}

/// Converts a Kubernetes quantity into a mount option.
fn kernel_size(size: &str) -> String {
    size.replace("Gi", "g")
}

/// A tmpfs volume for each node of the local cluster of `tests/e2e/cluster`, and the expansion that a storage driver
/// would do.
struct Volumes {
    class: &'static str,
    directory: PathBuf,
    nodes: Vec<String>,
    _objects: ClusterObjects,
}

impl Volumes {
    fn create(namespace: &Namespace, class: &'static str) -> Self {
        let (directory, nodes) = (crate::local::cluster().join(class), namespace.names("nodes"));
        let mut objects = vec![storage_class(class, "kubernetes.io/no-provisioner")];
        objects[0]["allowVolumeExpansion"] = json!(true);
        for node in &nodes {
            let path = directory.join(node);
            fs::create_dir_all(&path).unwrap();
            assert!(
                mount(&format!("size={}", kernel_size(SIZE)), &path),
                "cannot mount {path:?}: run as root"
            );
            let here = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [node]});
            objects.push(json!({
                "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": format!("{class}-{node}")},
                "spec": {
                    "capacity": {"storage": SIZE}, "accessModes": ["ReadWriteOnce"], "storageClassName": class,
                    "persistentVolumeReclaimPolicy": "Retain", "local": {"path": path},
                    "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}},
                },
            }));
        }
        Self { class, directory, nodes, _objects: ClusterObjects::apply(namespace, &objects) }
    }

    /// The storage of a group with these volumes.
    fn storage(&self) -> String {
        format!("{{storageClassName: {}, size: {SIZE}}}", self.class)
    }

    /// Fills the volume of a node.
    fn fill(&self, node: &str) {
        let mut ballast = File::create(self.directory.join(node).join("ballast")).unwrap();
        while ballast.write_all(&[1; 4_096]).is_ok() {}
    }

    /// Raises the size in the spec of a group, and expands the volume of each claim when that requests it.
    fn expand(&self, namespace: &Namespace, group: &str) {
        namespace.patch(&format!("partitiongroup/{group}"), &json!({"spec": {"storage": {"size": MORE}}}));
        for claim in namespace.names("persistentvolumeclaims") {
            let claim = format!("persistentvolumeclaim/{claim}");
            let took = namespace.wait(&claim, |it| it["spec"]["resources"]["requests"]["storage"] == MORE);
            println!("{claim} requests more after {:.1} s", took.as_secs_f64());
            let volume = namespace.get(&claim)["spec"]["volumeName"].as_str().unwrap().to_owned();
            let node = self.nodes.iter().find(|node| volume.ends_with(node.as_str())).unwrap();
            assert!(mount(&format!("remount,size={}", kernel_size(MORE)), &self.directory.join(node)));
            let capacity = json!({"capacity": {"storage": MORE}});
            namespace.patch(&format!("persistentvolume/{volume}"), &json!({ "spec": capacity }));
            let status = json!({ "status": capacity }).to_string();
            namespace.kubectl(&["patch", &claim, "--subresource=status", "--type=merge", "--patch", &status]);
        }
    }
}

impl Drop for Volumes {
    fn drop(&mut self) {
        for node in &self.nodes {
            // Pods might still use the volume, so unmount it lazily.
            let at = self.directory.join(node);
            let _ = Command::new("umount").arg("--lazy").arg(at).status();
        }
    }
}

#[test]
#[ignore = "needs the local cluster"]
fn full_volume_is_reported_and_the_member_recovers_after_its_expansion() {
    let namespace = Namespace::new("full");
    let volumes = Volumes::create(&namespace, "e2e-limited");
    namespace.apply(&SMALL.replace("{whenDeleted: Retain}", &volumes.storage()));
    namespace.wait_ready("small");
    let group = namespace.get("partitiongroup/small");
    let pod = ["small-p0-0", "small-p0-1"].into_iter().find(|pod| leader(&group, 0).as_deref() != Some(*pod));
    let pod = namespace.get(&format!("pod/{}", pod.unwrap()));
    let node = pod["spec"]["nodeName"].as_str().unwrap();
    under_load(&namespace, "filling a volume", || {
        volumes.fill(node);
        // The log has preallocated space. Large values use it up.
        let image = pod["spec"]["containers"][0]["image"].as_str().unwrap();
        let load = ["bench", "--clients=2", "--value-bytes=65536", "--keys=50", "--duration-s=600"];
        namespace.start_pod("load", image, &load);
        namespace.wait_for_message("small", "Degraded", "True", "raise spec.storage.size");
        namespace.kubectl(&["delete", "pod/load", "--wait=false"]);
        let group = namespace.get("partitiongroup/small");
        assert_eq!(condition(&group, "QuorumLost").0, "False", "the other members have a quorum");
        volumes.expand(&namespace, "small");
        let recovered = namespace.wait_ready("small");
        println!("recovered after {:.1} s", recovered.as_secs_f64());
        namespace.wait("partitiongroup/small", |group| condition(group, "Degraded").0 == "False");
    });
}

#[test]
#[ignore = "needs the local cluster"]
fn bug_small_volume_rejects_data_until_it_is_expanded() {
    let namespace = Namespace::new("limits");
    let volumes = Volumes::create(&namespace, "e2e-small");
    namespace.apply(&format!("{SINGLE}  storage: {}\n", volumes.storage()));
    namespace.wait_ready("single");
    let image = namespace.get("pod/single-p0-0")["spec"]["containers"][0]["image"].clone();
    for seed in 1..=3 {
        let load = "bench --fill --keys=9000 --value-bytes=100000 --clients=4 --duration-s=1 --rate=1";
        let (pod, load) = (format!("load-{seed}"), format!("{load} --seed={seed}"));
        namespace.start_pod(&pod, image.as_str().unwrap(), &load.split(' ').collect::<Vec<_>>());
        namespace.wait(&format!("pod/{pod}"), |pod| pod["status"]["phase"] == "Failed");
        let log = namespace.kubectl(&["logs", &pod]);
        assert!(log.contains("volume"), "{log}");
    }
    namespace.wait_for_message("single", "StoragePressure", "True", "raise spec.storage.size");
    let entries = || namespace.synod(&["map", "len", "bench", "--application=synod-bench"]);
    assert!(entries().trim().parse::<u64>().unwrap() > 3_000);

    volumes.expand(&namespace, "single");
    namespace.wait("partitiongroup/single", |group| condition(group, "StoragePressure").0 == "False");
    namespace.synod(&["map", "put", "more", "key", &"x".repeat(100_000)]);
    namespace.synod(&["map", "clear", "bench", "--application=synod-bench"]);
    assert_eq!(entries().trim(), "0");
}
