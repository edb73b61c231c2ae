//! The status as Flux and Helm read it: through the library kstatus.

use std::io::{Seek as _, Write as _};
use std::process::Command;

use serde_json::{Value, json};

use crate::history::History;
use crate::kubectl::{Namespace, condition, is_ready};
use crate::terminal::Terminal;
use crate::{SINGLE, SMALL, local};

/// The verdict of the program in `kstatus/` for each object.
fn kstatus(objects: &[Value]) -> Vec<String> {
    let mut input = tempfile::tempfile().unwrap();
    input.write_all(objects.iter().map(Value::to_string).collect::<String>().as_bytes()).unwrap();
    input.rewind().unwrap();
    let ended = Command::new(local::tool("kstatus")).stdin(input).output().unwrap();
    assert!(ended.status.success(), "{ended:?}");
    String::from_utf8(ended.stdout).unwrap().lines().map(str::to_owned).collect()
}

#[test]
#[ignore = "needs the local cluster"]
fn kstatus_reports_a_denied_group_as_failed_and_then_its_recovery() {
    const GROUP: &str = "partitiongroup/single";
    local::cluster();
    let namespace = Namespace::exclusive("kstatus");
    let manifest = format!("{SINGLE}  commonMetadata: {{labels: {{owner: shop}}}}\n");
    let (_, created) = namespace.try_kubectl(&["create", "--output=json", "-f", "-"], Some(&manifest));
    let mut states = vec![serde_json::from_str::<Value>(&created).expect(&created)];
    let history = History::record(&namespace, "single");
    namespace.wait(GROUP, |group| {
        let (status, _, message) = condition(group, "Stalled");
        status == "True" && message.contains("the label team is required")
    });
    for spec in [json!({"commonMetadata": {"labels": {"team": "shop"}}}), json!({"replicas": 3})] {
        namespace.patch(GROUP, &json!({"spec": spec}));
        namespace.wait_ready("single");
    }

    states.extend(history.states());
    let mut verdicts = kstatus(&states);
    for (state, verdict) in states.iter().zip(&verdicts) {
        assert_eq!(verdict == "Current", is_ready(state), "{verdict}: {}", state["status"]);
    }
    verdicts.dedup();
    assert_eq!(verdicts, ["InProgress", "Failed", "InProgress", "Current", "InProgress", "Current"]);
}

#[test]
fn helm_4_waits_until_the_group_of_a_chart_is_ready() {
    let namespace = Namespace::exclusive("helm-wait");
    let terminal = Terminal::with_helm(&namespace, "helm4");
    terminal.write("shop/Chart.yaml", "{apiVersion: v2, name: shop, version: 1.0.0}");
    for (verb, replicas) in [("install", 1), ("upgrade", 3)] {
        terminal.write("shop/templates/group.yaml", &format!("{SMALL}  replicas: {replicas}\n"));
        terminal.run(&format!("helm {verb} shop ./shop --wait"));
        let group = namespace.get("partitiongroup/small");
        assert!(
            is_ready(&group) && group["status"]["readyMembers"] == replicas,
            "{verb}: {}",
            group["status"]
        );
    }
}
