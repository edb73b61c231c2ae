//! A full volume: the status names it, and the member recovers when the volume is expanded.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use crate::SMALL;
use crate::kubectl::{Namespace, condition, leader};
use crate::shortage::{ClusterObjects, storage_class};
use crate::workload::under_load;

const CLASS: &str = "e2e-limited";
const SIZE: &str = "1Gi";
const MORE: &str = "2Gi";
const NODES: [&str; 3] = ["node-1", "node-2", "node-3"];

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
    directory: PathBuf,
    _objects: ClusterObjects,
}

impl Volumes {
    /// Returns `None` if the cluster is not the local one.
    fn create(namespace: &Namespace) -> Option<Self> {
        let directory = PathBuf::from(std::env::var_os("CLUSTER")?).join(CLASS);
        let mut class = storage_class(CLASS, "kubernetes.io/no-provisioner");
        class["allowVolumeExpansion"] = json!(true);
        let mut objects = vec![class];
        for node in NODES {
            let path = directory.join(node);
            fs::create_dir_all(&path).ok()?;
            if !mount(&format!("size={}", kernel_size(SIZE)), &path) {
                return None;
            }
            let here = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [node]});
            objects.push(json!({
                "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": Self::volume_name(node)},
                "spec": {
                    "capacity": {"storage": SIZE}, "accessModes": ["ReadWriteOnce"], "storageClassName": CLASS,
                    "persistentVolumeReclaimPolicy": "Retain", "local": {"path": path},
                    "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}},
                },
            }));
        }
        Some(Self { directory, _objects: ClusterObjects::apply(namespace, &objects) })
    }

    fn volume_name(node: &str) -> String {
        format!("{CLASS}-{node}")
    }

    /// Fills the volume of a node.
    fn fill(&self, node: &str) {
        let mut ballast = File::create(self.directory.join(node).join("ballast")).unwrap();
        while ballast.write_all(&[1; 4_096]).is_ok() {}
    }

    /// Expands the volume of a claim to the requested size.
    fn expand(&self, namespace: &Namespace, claim: &str, node: &str, size: &str) {
        let options = format!("remount,size={}", kernel_size(size));
        assert!(mount(&options, &self.directory.join(node)));
        let capacity = json!({"capacity": {"storage": size}});
        let volume = format!("persistentvolume/{}", Self::volume_name(node));
        namespace.patch(&volume, &json!({ "spec": capacity }));
        let status = json!({ "status": capacity }).to_string();
        namespace.kubectl(&["patch", claim, "--subresource=status", "--type=merge", "--patch", &status]);
    }
}

impl Drop for Volumes {
    fn drop(&mut self) {
        for node in NODES {
            // Pods might still use the volume, so unmount it lazily.
            let at = self.directory.join(node);
            let _ = Command::new("umount").arg("--lazy").arg(at).status();
        }
    }
}

#[test]
fn full_volume_is_reported_and_the_member_recovers_after_its_expansion() {
    let namespace = Namespace::new("full");
    let Some(volumes) = Volumes::create(&namespace) else {
        println!("skipped: this test needs the local cluster of tests/e2e/cluster");
        return;
    };
    let storage = format!("{{storageClassName: {CLASS}, size: {SIZE}}}");
    namespace.apply(&SMALL.replace("{whenDeleted: Retain}", &storage));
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
        namespace.patch("partitiongroup/small", &json!({"spec": {"storage": {"size": MORE}}}));
        for claim in namespace.names("persistentvolumeclaims") {
            let claim = format!("persistentvolumeclaim/{claim}");
            let requests_more =
                |claim: &Value| claim["spec"]["resources"]["requests"]["storage"].as_str() == Some(MORE);
            let took = namespace.wait(&claim, requests_more);
            let volume = namespace.get(&claim)["spec"]["volumeName"].as_str().unwrap().to_owned();
            println!("{claim} requests more after {:.1} s", took.as_secs_f64());
            let node = NODES.into_iter().find(|node| Volumes::volume_name(node) == volume).unwrap();
            volumes.expand(&namespace, &claim, node, MORE);
        }
        let recovered = namespace.wait_ready("small");
        println!("recovered after {:.1} s", recovered.as_secs_f64());
        namespace.wait("partitiongroup/small", |group| condition(group, "Degraded").0 == "False");
    });
}
