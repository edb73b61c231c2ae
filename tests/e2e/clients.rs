//! Programs with the Secret of a GroupClient, while the operator and the API server are stopped.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use synod_harness::eventually_blocking;

use crate::datastore::without_kills;
use crate::kubectl::{Namespace, condition, get, is_ready, items, kubectl, leader, wait};
use crate::{SMALL, local};

const CLIENT: &str = "
apiVersion: synod.dev/v1alpha1
kind: GroupClient
metadata: {name: cart}
spec:
  group: small
  applications: [{name: orders, access: Write}]
";

/// Longer than the session of a lock lasts without its client.
const AFTER_KILL: Duration = Duration::from_secs(20);

const OPERATOR: &str = "deployment/synod-operator";

/// A pod with the Secret, and without any token. Its own process waits for input, which keeps the pod running.
fn pod(image: &Value) -> Value {
    let container = json!({
        "name": "main",
        "image": image,
        "args": ["validate", "-"],
        "stdin": true,
        "env": [
            {"name": "SYNOD_CREDENTIALS", "value": "/credentials"},
            {"name": "SYNOD_APPLICATION", "value": "orders"},
            {"name": "SYNOD_TIMEOUT", "value": "60s"},
        ],
        "resources": {"requests": {"cpu": "100m"}},
        "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
        "volumeMounts": [{"name": "credentials", "mountPath": "/credentials"}],
    });
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "programs"},
        "spec": {
            "automountServiceAccountToken": false,
            "terminationGracePeriodSeconds": 1,
            "securityContext": {"runAsNonRoot": true, "runAsUser": 65532, "seccompProfile": {"type": "RuntimeDefault"}},
            "containers": [container],
            "volumes": [{"name": "credentials", "secret": {"secretName": "cart"}}],
        },
    })
}

/// Stops the operator, and then the process of the API server. Both continue on drop.
struct Outage {
    operators: Value,
}

impl Outage {
    fn start() -> Self {
        let outage = Self { operators: get("synod-system", OPERATOR)["spec"]["replicas"].take() };
        kubectl(&["--namespace=synod-system", "scale", OPERATOR, "--replicas=0"]);
        let is_operator =
            |pod: &Value| pod["metadata"]["labels"]["app.kubernetes.io/component"] == "operator";
        wait("synod-system", "pods", |pods| !items(&pods["items"]).iter().any(is_operator));
        assert!(signal_api_server("-STOP"));
        outage
    }
}

impl Drop for Outage {
    fn drop(&mut self) {
        signal_api_server("-CONT");
        kubectl(&["--namespace=synod-system", "scale", OPERATOR, &format!("--replicas={}", self.operators)]);
        wait("synod-system", OPERATOR, |it| it["status"]["readyReplicas"] == self.operators);
        wait("", "nodes", |nodes| {
            items(&nodes["items"]).iter().all(|node| condition(node, "Ready").0 == "True")
        });
    }
}

fn signal_api_server(signal: &str) -> bool {
    let pid = std::fs::read_to_string(local::cluster().join("pid/kube-apiserver")).unwrap();
    Command::new("kill").args([signal, pid.trim()]).status().unwrap().success()
}

/// Starts a new process of `synod` in the pod.
fn start(namespace: &Namespace, arguments: &str) -> Child {
    let mut command = Command::new(Path::new(local::CHECKOUT).join("tests/e2e/cluster/container"));
    command.args([&namespace.name, "programs", "exec", "/synod"]).args(arguments.split(' '));
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// The output of a process, or its errors.
fn finish(process: Child) -> Result<String, String> {
    let output = process.wait_with_output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

#[test]
#[ignore = "needs the local cluster"]
fn programs_start_write_and_keep_a_lock_without_operator_and_api_server_while_a_leader_is_killed() {
    local::cluster();
    let namespace = Namespace::exclusive("clients");
    let _paused = without_kills();
    // With Raft: the protocol Log needs the operator for a failover.
    namespace.apply_unchanged(&format!("{SMALL}---{CLIENT}"));
    namespace.wait_ready("small");
    namespace.wait("groupclient/cart", is_ready);
    let image = &get("synod-system", OPERATOR)["spec"]["template"]["spec"]["containers"][0]["image"];
    namespace.apply_unchanged(&pod(image).to_string());
    namespace.wait("pod/programs", |pod| condition(pod, "Ready").0 == "True");
    let before = namespace.get("partitiongroup/small");
    let run = |arguments: &str| finish(start(&namespace, arguments));
    let fence = || {
        let status = run("lock status deploy --output=json")?;
        serde_json::from_str::<Value>(&status).unwrap()["holders"][0]["fence"].as_u64().ok_or(status)
    };

    let outage = Outage::start();
    let mut holder = start(&namespace, "lock run deploy -- /synod lock watch deploy");
    let held = eventually_blocking("a program has the lock", fence);
    assert_eq!(run("counter increment hits").as_deref(), Ok("1"));
    let denial = run("counter increment hits --application=other").unwrap_err();
    assert!(denial.contains("cart"), "{denial}");
    local::script("tests/e2e/cluster/container", &[&namespace.name, &leader(&before, 0).unwrap(), "kill"]);
    let killed = Instant::now();
    for count in 2_u32.. {
        assert_eq!(run("counter increment hits"), Ok(count.to_string()));
        if count == 2 {
            println!("figure: a new program wrote {:.1?} after the leader was killed", killed.elapsed());
        } else if killed.elapsed() > AFTER_KILL {
            break;
        }
    }
    assert_eq!(fence(), Ok(held));
    assert!(holder.try_wait().unwrap().is_none(), "{:?}", finish(holder));
    drop(outage);
    let term = |group: &Value| group["status"]["partitions"][0]["term"].as_u64();
    namespace.wait("partitiongroup/small", |group| is_ready(group) && term(group) > term(&before));

    namespace.kubectl(&["delete", "groupclient/cart"]);
    let deleted = Instant::now();
    let denial = eventually_blocking("the certificate is rejected", || {
        run("counter get hits").err().ok_or("accepted")
    });
    println!(
        "figure: the certificate was rejected {:.1?} after the deletion of its client",
        deleted.elapsed()
    );
    assert!(denial.contains("revoked"), "{denial}");
    eventually_blocking("the holder loses the lock", || holder.try_wait().unwrap().is_some());
}
