//! Access control: what pods in another namespace can do with a group.

use serde_json::{Value, json};

use crate::SMALL;
use crate::kubectl::{Namespace, apply, condition, get, kubectl, wait};

/// Commands for each primitive type.
const COMMANDS: [&[&str]; 7] = [
    &["map", "put", "users", "alice", "1"],
    &["map", "list", "users"],
    &["set", "add", "tags", "blue"],
    &["counter", "increment", "hits"],
    &["value", "set", "motd", "hello"],
    &["lock", "run", "deploy", "--", "/synod", "--version"],
    &["election", "get", "leader"],
];

/// Another namespace, which is deleted on drop.
struct Elsewhere(String);

impl Elsewhere {
    fn new(name: &str) -> Self {
        kubectl(&["delete", "namespace", name, "--ignore-not-found"]);
        kubectl(&["create", "namespace", name]);
        Self(name.to_owned())
    }
}

impl Drop for Elsewhere {
    fn drop(&mut self) {
        kubectl(&["delete", "namespace", &self.0, "--wait=false"]);
    }
}

/// A pod that runs each command in a container of its own.
fn pod(name: &str, namespace: &str, group_namespace: &str, image: &str, commands: &[&[&str]]) -> Value {
    let container = |(number, command): (usize, &&[&str])| {
        json!({
            "name": format!("c{number}"),
            "image": image,
            "args": command,
            "env": [{"name": "SYNOD_NAMESPACE", "value": group_namespace}, {"name": "SYNOD_TIMEOUT", "value": "60s"}],
            "volumeMounts": [{"name": "token", "mountPath": "/var/run/secrets/synod.dev"}],
        })
    };
    let token = json!({"serviceAccountToken": {"audience": "synod.dev", "path": "token"}});
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "namespace": namespace},
        "spec": {
            "restartPolicy": "Never",
            "containers": commands.iter().enumerate().map(container).collect::<Vec<_>>(),
            "volumes": [{"name": "token", "projected": {"sources": [token]}}],
        },
    })
}

/// Runs commands in a pod, and returns the exit code and output of each.
fn run(
    group: &Namespace,
    namespace: &str,
    name: &str,
    image: &str,
    commands: &[&[&str]],
) -> Vec<(i64, String)> {
    apply(&pod(name, namespace, &group.name, image, commands).to_string());
    let pod = format!("pod/{name}");
    wait(namespace, &pod, |pod| ["Succeeded", "Failed"].iter().any(|phase| pod["status"]["phase"] == *phase));
    let statuses = get(namespace, &pod)["status"]["containerStatuses"].as_array().unwrap().clone();
    let namespace = format!("--namespace={namespace}");
    let code = |container: &str| {
        let status = statuses.iter().find(|status| status["name"] == container).unwrap();
        status["state"]["terminated"]["exitCode"].as_i64().unwrap()
    };
    (0..commands.len())
        .map(|number| format!("c{number}"))
        .map(|container| (code(&container), kubectl(&[&namespace, "logs", &pod, "--container", &container])))
        .collect()
}

/// Calls each port of a replica from another namespace, without credentials and with forged ones. No NetworkPolicy
/// applies, so the replica itself must deny the calls.
fn assert_replica_denies_direct_calls(group: &Namespace, namespace: &str) {
    let object = group.get("partitiongroup/small");
    let endpoint = object["status"]["partitions"][0]["members"][0]["endpoint"].as_str().unwrap();
    let (host, _) = endpoint.rsplit_once(':').unwrap();
    let (name, ca) = (format!("{}/small", group.name), object["status"]["caPem"].as_str().unwrap());
    let image = "localhost/stranger:e2e";
    let (code, output) = run(group, namespace, "direct", image, &[&[host, &name, ca]]).remove(0);
    assert_eq!(code, 0, "{output}");
    let results: Vec<_> = output.lines().collect();
    let expected = [
        "5678 without credentials: Unauthenticated: the call has neither a grant nor a client certificate",
        "5678 with forged credentials: Unauthenticated: invalid grant: its certificate is not trusted",
        // The replica accepts the TCP connection, but rejects the TLS handshake.
        "5680 without credentials: connection closed",
        "5680 with forged credentials: connection closed",
        "5681 without credentials: connection closed",
        "5681 with forged credentials: connection closed",
    ];
    assert_eq!(results.len(), expected.len(), "{output}");
    for (result, expected) in results.iter().zip(expected) {
        assert!(result.starts_with(expected), "the replica did not deny the call: {result}");
    }
}

#[test]
fn pod_in_another_namespace_is_denied_until_rbac_allows_it() {
    let group = Namespace::new("access");
    // The NetworkPolicy must not be the reason.
    group.apply(&format!("{SMALL}  security: {{networkPolicy: Disabled}}\n"));
    group.wait_ready("small");
    assert_eq!(condition(&group.get("partitiongroup/small"), "AccessControlled").0, "True");
    let elsewhere = Elsewhere::new("e2e-elsewhere");
    let image = "--output=jsonpath={.spec.template.spec.containers[0].image}";
    let image = kubectl(&["--namespace=synod-system", "get", "deployment/synod-operator", image]);

    assert_replica_denies_direct_calls(&group, &elsewhere.0);
    let run = |name| run(&group, &elsewhere.0, name, &image, &COMMANDS);
    for (code, output) in run("stranger") {
        assert!(code != 0 && output.contains("cannot get partitiongroups"), "{code}: {output}");
    }
    let bind = |name: &str, role: &str| {
        let (role, account) =
            (format!("--clusterrole={role}"), format!("--serviceaccount={}:default", elsewhere.0));
        group.kubectl(&["create", "rolebinding", name, &role, &account]);
    };
    // It can find the replicas, but they reject its calls.
    bind("viewer", "synod-viewer");
    for (code, output) in run("viewer") {
        assert!(code != 0 && output.contains("partitiongroups.synod.dev/data"), "{code}: {output}");
    }
    bind("client", "synod-client");
    for (command, (code, output)) in COMMANDS.iter().zip(run("client")) {
        assert_eq!(code, 0, "{command:?}: {output}");
    }
}

#[test]
fn pod_without_the_default_token_is_told_which_files_are_missing() {
    let group = Namespace::new("no-default-token");
    let elsewhere = Elsewhere::new("e2e-without-token");
    let image = "--output=jsonpath={.spec.template.spec.containers[0].image}";
    let image = kubectl(&["--namespace=synod-system", "get", "deployment/synod-operator", image]);
    let account = json!({
        "apiVersion": "v1",
        "kind": "ServiceAccount",
        "metadata": {"name": "default", "namespace": elsewhere.0},
        "automountServiceAccountToken": false,
    });
    // Kubernetes creates this account itself.
    kubectl(&["--namespace", &elsewhere.0, "wait", "--for=create", "serviceaccount/default"]);
    apply(&account.to_string());
    let (code, output) =
        run(&group, &elsewhere.0, "client", &image, &[&["counter", "get", "hits"]]).remove(0);
    assert_eq!(code, 2, "{output}");
    for expected in ["/var/run/secrets/kubernetes.io/serviceaccount", "automountServiceAccountToken"] {
        assert!(output.contains(expected), "{output}");
    }
}
