//! A group takes over from a running etcd, behind the Service that its clients already use.

use std::process::Command;

use serde_json::json;
use synod_tests::running::binary;

use crate::datastore::without_kills;
use crate::kubectl::{Namespace, wait_until};
use crate::{SMALL, local};

const ETCDCTL: &str = "localhost/etcdctl:e2e";
const SERVICE: &str = "--endpoints=http://etcd:2379";
const OPTIONS: &[&str] = &[SERVICE, "--dial-timeout=60s", "--command-timeout=60s"];

const SETTINGS: &str =
    "  etcd: {awaitImport: true, access: Open, plainText: true, advertiseUrls: ['http://etcd:2379']}\n";

/// A retired etcd ends the watch of etcdctl after three election timeouts. On a busy host, its pod needs that long to stop.
const ETCD: &str = "
apiVersion: v1
kind: Service
metadata: {name: etcd}
spec:
  selector: {app: etcd}
  ports: [{port: 2379, targetPort: 2379}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: etcd}
spec:
  serviceName: etcd
  selector: {matchLabels: {app: etcd}}
  template:
    metadata: {labels: {app: etcd}}
    spec:
      terminationGracePeriodSeconds: 1
      securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: etcd
        image: localhost/etcd:e2e
        args: ['--data-dir=/data/etcd', '--listen-client-urls=http://0.0.0.0:2379', '--advertise-client-urls=http://etcd:2379',
          '--heartbeat-interval=1000', '--election-timeout=10000']
        readinessProbe: {tcpSocket: {port: 2379}, periodSeconds: 1}
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, emptyDir: {}}]
";

/// Runs the move on this host, which reaches the pods of the local cluster.
fn take_over(namespace: &Namespace) {
    let pod = namespace.get("pod/etcd-0");
    let from = format!("http://{}:2379", pod["status"]["podIP"].as_str().unwrap());
    let switch = json!([
        {"op": "replace", "path": "/spec/selector", "value": {"synod.dev/group": "small"}},
        {"op": "replace", "path": "/spec/ports/0/targetPort", "value": "etcd"},
    ]);
    let kubectl = format!("kubectl --namespace {}", namespace.name);
    let stop = format!(
        "{kubectl} patch service/etcd --type=json --patch '{switch}' && {kubectl} scale statefulset/etcd --replicas=0 && \
         {kubectl} wait --for=delete pod/etcd-0 --timeout=50s"
    );
    let dir = tempfile::tempdir().unwrap();
    let plugin = dir.path().join("kubectl-synod");
    std::os::unix::fs::symlink(binary(), &plugin).unwrap();
    let _paused = without_kills();
    let mut command = Command::new(plugin);
    command.args([
        "import",
        "etcd",
        "-n",
        &namespace.name,
        "--from",
        &from,
        "--yes",
        "--stop-command",
        &stop,
    ]);
    let output = command.output().unwrap();
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && log.contains("step retire"), "{log}");
    println!("{log}");
}

/// Changes the key, and returns a response with the new revision. An election can leave the outcome of a put unknown, so this
/// reads the key before it tries again.
fn put_once(namespace: &Namespace, value: &str) -> String {
    let attempt = |number| {
        let pod = format!("put-{number}");
        namespace.start_pod(&pod, ETCDCTL, &[OPTIONS, &["put", "key", value, "--write-out=fields"]].concat());
        let (has_succeeded, log) = namespace.try_finish_pod(&pod);
        if has_succeeded {
            return Some(log);
        }
        assert!(log.contains("possibly due to previous leader failure"), "{log}");
        let get = [OPTIONS, &["get", "key", "--write-out=fields"]].concat();
        Some(namespace.run_pod(&format!("get-{number}"), ETCDCTL, &get)).filter(|it| it.contains(value))
    };
    (0..3).find_map(attempt).expect("three elections in a row")
}

#[test]
#[ignore = "needs the local cluster"]
fn watch_continues_behind_the_service_of_etcd() {
    local::cluster();
    let (namespace, etcd) = (Namespace::new("etcd-move"), local::tool("etcd"));
    for name in ["etcd", "etcdctl"] {
        let (image, program) = (format!("localhost/{name}:e2e"), etcd.with_file_name(name));
        local::script("tests/e2e/cluster/image", &[&image, program.to_str().unwrap()]);
    }
    namespace.apply_unchanged(ETCD);
    namespace.apply(&format!("{SMALL}{SETTINGS}"));
    namespace.wait("statefulset/etcd", |set| set["status"]["readyReplicas"] == 1);
    namespace.wait_ready("small");
    let awaits =
        |group: &serde_json::Value| group["status"]["conditions"].to_string().contains("awaiting an import");
    namespace.wait("partitiongroup/small", awaits);

    let etcdctl = |pod: &str, words: &[&str]| namespace.run_pod(pod, ETCDCTL, &[OPTIONS, words].concat());
    let watch_has = |values: &[&str]| {
        wait_until("the events of the watch", || {
            let (_, log) = namespace.try_kubectl(&["logs", "watch"], None);
            let is_complete = log.lines().filter(|line| line.starts_with("on-")).eq(values.iter().copied());
            if is_complete { Ok(()) } else { Err(log) }
        });
    };
    etcdctl("before", &["put", "key", "on-etcd"]);
    namespace.start_pod("watch", ETCDCTL, &[SERVICE, "--dial-timeout=60s", "watch", "--rev=1", "key"]);
    watch_has(&["on-etcd"]);

    take_over(&namespace);
    let put = put_once(&namespace, "on-synod");
    assert!(put.lines().any(|line| line == "\"Revision\" : 3"), "{put}");
    watch_has(&["on-etcd", "on-synod"]);
    assert_eq!(etcdctl("members", &["member", "list"]).matches(", http://etcd:2379,").count(), 3);
    namespace.wait("partitiongroup/small", |group| !awaits(group));
}
