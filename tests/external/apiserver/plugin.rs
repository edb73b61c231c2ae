//! `kubectl synod` with the identity and the permissions of a user.

use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;

use rustix::process::Pid;
use serde_json::json;
use synod_harness::eventually_blocking;
use synod_tests::running::{binary, is_running};

use crate::control_plane::{ControlPlane, Operator};

const OBJECTS: &str = "
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Namespace, metadata: {name: shop}}
- {apiVersion: synod.dev/v1alpha1, kind: PartitionGroup, metadata: {name: orders, namespace: shop}, spec: {partitions: 1}}
- {apiVersion: synod.dev/v1alpha1, kind: PartitionGroup, metadata: {name: books}, spec: {partitions: 1}}
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: default, namespace: synod-system}}
- apiVersion: v1
  kind: Pod
  metadata: {name: operator, namespace: synod-system, labels: {app: operator}}
  spec: {containers: [{name: operator, image: synod}]}
- apiVersion: v1
  kind: Service
  metadata: {name: synod-controller, namespace: synod-system}
  spec: {selector: {app: operator}, ports: [{port: 5679}]}
";

/// Replaces only the kubelet: if the API server has allowed the port forwarding, the address is that of the operator.
/// A script `lost-NAME` has what happens instead for a pod or Service.
const KUBECTL: &str = r#"#!/bin/sh
here=$(dirname "$0")
PATH=${PATH#*:}
case " $* " in *" port-forward "*) ;; *) exec kubectl "$@" ;; esac
error=$(kubectl "$@" 2>&1)
case $error in *"does not have a host assigned"*) ;; *) echo "$error" >&2 && exit 1 ;; esac
echo $$ >>"$here/pids"
for object; do
    case $object in pod/* | service/*) [ ! -f "$here/lost-${object#*/}" ] || . "$here/lost-${object#*/}" ;; esac
done
echo "Forwarding from 127.0.0.1:PORT -> 5679"
exec sleep 600
"#;

fn install(dir: &Path, operator: &Operator) {
    let (_, port) = operator.controller.rsplit_once(':').unwrap();
    std::fs::write(dir.join("kubectl"), KUBECTL.replace("PORT", port)).unwrap();
    std::fs::set_permissions(dir.join("kubectl"), std::fs::Permissions::from_mode(0o755)).unwrap();
    symlink(binary(), dir.join("kubectl-synod")).unwrap();
}

#[test]
fn plugin_has_exactly_the_permissions_of_its_user() {
    let (plane, dir) = (ControlPlane::from_pool(), tempfile::tempdir().unwrap());
    plane.apply(OBJECTS);
    let running = r#"--patch={"status": {"phase": "Running"}}"#;
    plane.kubectl(&["--namespace=synod-system", "patch", "pod/operator", "--subresource=status", running]);
    let operator = plane.start_operator("first");
    install(dir.path(), &operator);
    let (path, alice) = (dir.path().display(), plane.kubeconfig("alice"));
    let plugin = |command: &str| {
        plane.shell(&format!("PATH={path}:$PATH kubectl-synod {command} --kubeconfig {}", alice.display()))
    };
    // Her group has the permission, not her name.
    plane.kubectl(&[
        "--namespace=shop",
        "create",
        "rolebinding",
        "a",
        "--clusterrole=synod-editor",
        "--group=shop",
    ]);

    let denied = plugin("group list -n shop").unwrap_err();
    assert!(denied.contains("Forbidden") && denied.contains("\"alice\""), "{denied}");
    for fix in denied.split('`').filter(|part| part.contains("binding ")) {
        plane.shell(&fix.replace("USER", "alice")).unwrap();
    }
    let lists = |command: &str| plugin(command).is_ok_and(|groups| groups.contains("orders"));
    eventually_blocking("she finds the group", || lists("group list -n shop"));
    assert!(lists("-n default group list --namespace shop"));
    let elsewhere = plugin("group list").unwrap_err();
    assert!(
        elsewhere.contains(r#""alice" cannot list partitiongroups.synod.dev in namespace "default""#),
        "{elsewhere}"
    );
    let exec = "kubectl auth can-i create pods --subresource=exec --namespace=synod-system --as=alice";
    assert!(plane.shell(exec).is_err());

    let guessed = format!("PATH={path}:$PATH SYNOD_TOKEN=synod-login.00 kubectl-synod group list");
    let error = plane.shell(&guessed).unwrap_err();
    assert!(error.contains("the token is invalid"), "{error}");

    assert_forwarding_ends(dir.path());
}

#[test]
fn plugin_uses_another_operator_if_the_nodes_of_ready_ones_are_lost() {
    let (plane, dir) = (ControlPlane::from_pool(), tempfile::tempdir().unwrap());
    plane.apply(OBJECTS);
    let kubectl =
        |command: &str| plane.shell(&format!("kubectl --namespace=synod-system {command}")).unwrap();
    for (pod, app) in
        [("second", "operator"), ("third", "operator"), ("unready", "operator"), ("other", "other")]
    {
        kubectl(&format!("run {pod} --image=synod --labels=app={app}"));
    }
    for pod in ["operator", "second", "third", "unready", "other"] {
        let ready = if pod == "unready" { "False" } else { "True" };
        let status =
            json!({"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": ready}]}});
        kubectl(&format!("patch pod/{pod} --subresource=status --patch='{status}'"));
    }
    let operator = plane.start_operator("first");
    install(dir.path(), &operator);
    kubectl("create rolebinding connect --role=synod-connect --user=alice");
    kubectl("create clusterrolebinding login --clusterrole=synod-login --user=alice");
    kubectl("create rolebinding edit --clusterrole=synod-editor --user=alice --namespace=shop");
    let (path, alice) = (dir.path().display(), plane.kubeconfig("alice"));
    let list = format!("PATH={path}:$PATH kubectl-synod group list -n shop --kubeconfig {}", alice.display());
    eventually_blocking("she finds the group", || plane.shell(&list).is_ok_and(|it| it.contains("orders")));

    let lose =
        |name: &str, script: &str| std::fs::write(dir.path().join(format!("lost-{name}")), script).unwrap();
    let (hangs, fails) = ("exec sleep 600", "echo 'error: error dialing backend: no route to host'; exit 1");
    for script in [hangs, fails] {
        for name in ["synod-controller", "operator", "second"] {
            lose(name, script);
        }
        assert!(plane.shell(&list).unwrap().contains("orders"), "{script}");
    }
    lose("third", fails);
    let error = plane.shell(&list).unwrap_err();
    assert!(error.contains("no route to host") && error.contains("get pods"), "{error}");
    assert_forwarding_ends(dir.path());
}

fn assert_forwarding_ends(dir: &Path) {
    let pids = std::fs::read_to_string(dir.join("pids")).unwrap();
    let pids: Vec<_> = pids.lines().map(|pid| Pid::from_raw(pid.parse().unwrap()).unwrap()).collect();
    eventually_blocking("port forwarding ends with its command", || !pids.iter().copied().any(is_running));
}
