//! A group that grows to more StatefulSets and shrinks again, with clients of the last release.

use serde_json::{Value, json};
use synod_tests::workload::driver::Driver;
use synod_tests::workload::drivers;
use tokio::process::Command;

use crate::kubectl::{Namespace, is_ready};
use crate::operator::kill_all;
use crate::workload::under_load;

const GROUP: &str = "
apiVersion: synod.dev/v1alpha1
kind: PartitionGroup
metadata: {name: shared}
spec:
  partitions: 12
  sets: 1
  storage: {whenDeleted: Delete, whenScaled: Delete}
";

const OBJECT: &str = "partitiongroup/shared";

/// Starts the driver of the Go SDK of the last release in a pod.
async fn released_client(namespace: &Namespace, pod: &str) -> Driver {
    namespace.start_pod(pod, "localhost/released:e2e", &[]);
    namespace.wait(&format!("pod/{pod}"), |pod| pod["status"]["phase"] == "Running");
    let mut exec = Command::new("kubectl");
    exec.args(["--namespace", &namespace.name, "exec", "--stdin", pod, "--", "/released"]);
    let (driver, first) = Driver::start(pod, exec).await;
    assert_eq!(first["ready"], true, "{first}");
    driver
}

/// Changes the number of sets. While partitions move, it kills the operator, a pod of the first set and one of the second.
fn change_sets(namespace: &Namespace, sets: usize) {
    namespace.patch(OBJECT, &json!({"spec": {"sets": sets}}));
    let is_current = |group: &Value| group["status"]["sets"]["desired"] == sets;
    let left = |group: &Value| group["status"]["sets"]["moving"].as_u64().unwrap();
    let mut took = namespace.wait(OBJECT, |group| is_current(group) && left(group) > 0);
    for (remaining, pod) in [(7, None), (5, Some("shared-p0-1")), (3, Some("shared-p1-2"))] {
        took += namespace.wait(OBJECT, |group| left(group) <= remaining);
        println!("{}", namespace.kubectl(&["get", OBJECT, "--output=wide"]));
        match pod {
            Some(pod) => drop(namespace.kubectl(&[
                "delete",
                "pod",
                pod,
                "--grace-period=0",
                "--force",
                "--ignore-not-found",
            ])),
            None => kill_all(),
        }
    }
    took += namespace.wait(OBJECT, |group| is_ready(group) && group["status"]["sets"]["current"] == sets);
    println!("{sets} sets after {:.1} s\n{}", took.as_secs_f64(), namespace.synod(&["status"]));
    for partition in namespace.get(OBJECT)["status"]["sets"]["partitions"].as_array().unwrap() {
        assert!(
            partition["set"].as_u64() < Some(sets as u64) && partition["movingTo"].is_null(),
            "{partition}"
        );
    }
    for kind in ["pods", "persistentvolumeclaims"] {
        let is_of_group = |it: &&Value| it["metadata"]["labels"]["synod.dev/group"] == "shared";
        namespace.wait(kind, |all| {
            all["items"].as_array().unwrap().iter().filter(is_of_group).count() == 3 * sets
        });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn twelve_partitions_move_to_three_sets_and_back_while_pods_are_killed() {
    let namespace = Namespace::exclusive("sets");
    namespace.apply(GROUP);
    namespace.wait_ready("shared");
    let clients = [released_client(&namespace, "first").await, released_client(&namespace, "second").await];
    // One lock on each partition stays held.
    let (slots, mut held) = (synod_types::SlotTable::new(12).unwrap(), Vec::new());
    for partition in 0..12 {
        let mut names = (0..1_000).map(|number| format!("held-{number}"));
        let name = names.find(|name| slots.partition_of(name.as_bytes()).get() == partition).unwrap();
        held.push(
            clients[0].run("lock.acquire", json!({"name": name, "leaseMs": 60_000, "waitMs": 0})).await,
        );
    }
    let namespace = std::sync::Arc::new(namespace);
    drivers::run(&clients, async |run| {
        for sets in [3, 1] {
            let namespace = namespace.clone();
            tokio::task::spawn_blocking(move || change_sets(&namespace, sets)).await.unwrap();
            run.progress("the moves").await;
        }
    })
    .await;
    for lock in held {
        assert_eq!(lock.driver.ok("lock.held", json!({"of": lock.id})).await["held"], true);
    }
}

#[test]
fn existing_group_adopts_sets_and_gives_them_up() {
    let namespace = Namespace::new("adoption");
    namespace.apply(&GROUP.replace("partitions: 12\n  sets: 1", "partitions: 2"));
    namespace.wait_ready("shared");
    under_load(&namespace, "adopting sets", || {
        for (sets, pods) in [(json!(1), 0), (Value::Null, 3)] {
            let first_set = ["pod/shared-p0-0", "pod/shared-p0-1", "pod/shared-p0-2"];
            let before = first_set.map(|pod| (pod, namespace.get(pod)["metadata"]["uid"].clone()));
            namespace.patch(OBJECT, &json!({"spec": {"sets": sets}}));
            // On a slow host, all restarts and the move together exceed one timeout.
            for (pod, uid) in before {
                namespace.wait(pod, |now| now["metadata"]["uid"] != uid);
            }
            namespace.wait(OBJECT, |group| is_ready(group) && group["status"]["sets"]["current"] == sets);
            namespace.wait("statefulset/shared-p1", |set| set["spec"]["replicas"] == pods);
        }
    });
}
