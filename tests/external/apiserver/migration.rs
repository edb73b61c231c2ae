//! Kubernetes moves its data from etcd to Synod and back, with the steps of `docs/etcd-takeover.md`.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use synod_tests::running::{Dev, binary};

use crate::control_plane::{ControlPlane, program, start_etcd};

const GROUP: &str = "apiVersion: synod.dev/v1alpha1
kind: PartitionGroup
metadata: {name: store}
spec: {partitions: 1, replicas: 3, etcd: {}}";

const KINDS: &str = "namespaces,deployments,replicasets,pods,services,configmaps,secrets,serviceaccounts,events,\
                     clusterroles,customresourcedefinitions";

fn run(program: impl AsRef<Path>, arguments: &[&str]) {
    let output = Command::new(program.as_ref()).args(arguments).output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
}

fn version(object: &Value) -> u64 {
    object["metadata"]["resourceVersion"].as_str().unwrap().parse().unwrap()
}

/// The objects by their UIDs.
fn objects(plane: &ControlPlane) -> BTreeMap<String, Value> {
    let list: Value =
        serde_json::from_str(&plane.kubectl(&["get", KINDS, "--all-namespaces", "--output=json"])).unwrap();
    let items = list["items"].as_array().unwrap().iter();
    items.map(|item| (item["metadata"]["uid"].to_string(), item.clone())).collect()
}

/// The resource version of the whole store.
fn latest(plane: &ControlPlane) -> u64 {
    version(&serde_json::from_str(&plane.kubectl(&["get", "--raw", "/api/v1/pods"])).unwrap())
}

/// Scales the workload, and runs its controllers until they are done. Across a move, they would wait up to a minute to reconnect.
fn scale(plane: &ControlPlane, replicas: u64) {
    let _controllers = plane.start_controllers("deployment,replicaset,serviceaccount");
    plane.kubectl(&["scale", "deployment/web", &format!("--replicas={replicas}")]);
    plane.wait("deployment/web", |web| web["status"]["replicas"] == replicas);
    assert_eq!(plane.kubectl(&["get", "pods", "--output=name"]).lines().count() as u64, replicas);
}

/// Moves the data, and checks that the cluster continues where it was. `copy` gets a snapshot, and returns the new address.
fn move_to(plane: &mut ControlPlane, snapshot: &str, replicas: u64, copy: impl FnOnce() -> String) {
    let (before, last) = (objects(plane), latest(plane));
    assert!(before.len() > 80, "{}", before.len());
    plane.replace_store(|old| {
        let first = old.split(',').next().unwrap();
        run(program("etcdctl"), &["--endpoints", first, "snapshot", "save", snapshot]);
        copy()
    });
    let after = objects(plane);
    for (uid, object) in &before {
        let found = after.get(uid).unwrap_or_else(|| panic!("lost: {object}"));
        // The API server changes some objects when it starts.
        assert!(found == object || version(found) > version(object), "{object}\nbecame\n{found}");
    }
    let secret = |objects: &BTreeMap<_, Value>| objects.values().find(|it| it["kind"] == "Secret").cloned();
    assert_eq!(secret(&after).unwrap(), secret(&before).unwrap());
    assert!(latest(plane) >= last);
    scale(plane, replicas);
    assert!(version(&plane.find("deployment/web").unwrap()) > last);
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_moves_to_synod_and_back_and_keeps_its_objects_and_resource_versions() {
    let (mut plane, dir) = (ControlPlane::start(), tempfile::tempdir().unwrap());
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    plane.kubectl(&["create", "deployment", "web", "--image=localhost/web"]);
    plane.kubectl(&["expose", "deployment", "web", "--port=80"]);
    plane.kubectl(&["create", "secret", "generic", "password", "--from-literal=password=secret"]);
    scale(&plane, 3);

    std::fs::write(path("group.yaml"), GROUP).unwrap();
    let dev = Dev::ready(path("synod").as_ref(), &[&path("group.yaml")]).await;
    move_to(&mut plane, &path("etcd.db"), 5, || {
        run(binary(), &["import", "etcd", &path("etcd.db"), "--controller", &dev.controller_address()]);
        let nodes = dev.state().groups.remove(0).nodes;
        Vec::from_iter(nodes.iter().map(|node| format!("http://127.0.0.1:{}", node.ports.etcd))).join(",")
    });

    let mut etcd = None;
    let [store, peers] = plane.free_ports().map(|port| format!("http://127.0.0.1:{port}"));
    move_to(&mut plane, &path("synod.db"), 7, || {
        drop(dev);
        let restore = ["snapshot", "restore", &path("synod.db"), "--data-dir", &path("etcd")];
        let cluster =
            ["--initial-advertise-peer-urls", &peers, "--initial-cluster", &format!("default={peers}")];
        run(program("etcdutl"), &[&restore[..], &cluster].concat());
        etcd = Some(start_etcd(dir.path(), &store, &peers));
        store
    });
}
