//! Changes to the installations of Synod through Helm. The functions return whether they succeeded, for use on drop.

use std::process::Command;

use crate::kubectl::{Namespace, kubectl};

pub(crate) const CHART: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/synod");

pub(crate) fn helm(arguments: &[&str]) -> bool {
    let _paused = crate::datastore::without_kills();
    Command::new("helm").args(arguments).status().is_ok_and(|status| status.success())
}

/// Changes a value of the release `synod`, and waits until the previous pods of the operator are gone.
pub(crate) fn upgrade(value: &str) -> bool {
    const NAMESPACE: &str = "--namespace=synod-system";
    let _paused = crate::datastore::without_kills();
    let pods = kubectl(&[NAMESPACE, "get", "pods", "--output=name"]);
    let previous = pods.lines().filter(|pod| pod.starts_with("pod/synod-operator-"));
    let (mut helm, mut wait) = (Command::new("helm"), Command::new("kubectl"));
    helm.args(["upgrade", "synod", CHART, NAMESPACE, "--reuse-values", "--wait", "--set", value]);
    wait.args([NAMESPACE, "wait", "--for=delete", "--timeout=180s"]).args(previous);
    [helm, wait].iter_mut().all(|command| command.status().is_ok_and(|status| status.success()))
}

#[test]
fn notes_of_the_chart_lead_to_a_working_client() {
    let namespace = Namespace::new("notes");
    namespace.kubectl(&["label", "namespace", &namespace.name, "pod-security.kubernetes.io/enforce-"]);
    let _paused = crate::datastore::without_kills();
    let notes =
        Command::new("helm").args(["get", "notes", "synod", "--namespace=synod-system"]).output().unwrap();
    let notes = String::from_utf8(notes.stdout).unwrap();
    let commands: Vec<_> =
        notes.split("\n\n").filter(|paragraph| paragraph.starts_with("kubectl ")).collect();
    let script =
        commands.join("\n").replace("default", &namespace.name).replace("partitions: 3", "partitions: 1");
    let script = format!("kubectl() {{ command kubectl --namespace={} \"$@\"; }}\n{script}", namespace.name);
    let output = Command::new("sh").args(["-ec", &script]).output().unwrap();
    assert!(output.status.success() && output.stdout.ends_with(b"\n1\n"), "{output:?}");
}
