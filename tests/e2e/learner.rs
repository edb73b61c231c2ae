//! A learner does not count for the disruption budget.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::SMALL;
use crate::kubectl::{Namespace, condition, wait_until};

const GROUP: &str = "partitiongroup/small";
const BUDGET: &str = "poddisruptionbudget/small-p0";
const LEARNER: &str = "small-p0-3";

/// Time in which the readiness probe runs 4 times.
const PROBES: Duration = Duration::from_secs(8);

/// Repeats a `synod member` command until it succeeds and its output passes a check.
fn member(namespace: &Namespace, arguments: &[&str], check: impl Fn(&str) -> bool) {
    let command = [&["member"][..], arguments].concat();
    wait_until(&command.join(" "), || {
        let (succeeded, output) = namespace.try_synod(&command);
        if succeeded && check(&output) { Ok(()) } else { Err(output) }
    });
}

/// Adds a fourth replica as a learner. The group is paused, so that the operator does not promote or remove it.
fn add_learner(namespace: &Namespace) {
    namespace.patch(GROUP, &json!({"spec": {"paused": true}}));
    namespace.wait(GROUP, |group| condition(group, "Paused").0 == "True");
    namespace.kubectl(&["scale", "statefulset/small-p0", "--replicas=4"]);
    let pod = format!("pod/{LEARNER}");
    namespace.wait(&pod, |pod| pod["status"]["phase"] == "Running");
    let group = namespace.get(GROUP);
    let endpoint = group["status"]["partitions"][0]["members"][0]["endpoint"].as_str().unwrap();
    let (_, domain) = endpoint.split_once(':').and_then(|(host, _)| host.split_once('.')).unwrap();
    let pod = namespace.get(&pod);
    let ports = pod["spec"]["containers"][0]["ports"].as_array().unwrap();
    let [client, peer, admin] = ["client", "peer", "admin"].map(|name| {
        let port = ports.iter().find(|port| port["name"] == name).unwrap();
        format!("--{name}-address={LEARNER}.{domain}:{}", port["containerPort"])
    });
    member(namespace, &["join", "--partition=0", &client, &peer, &admin], |_| true);
    member(namespace, &["status"], |table| {
        table.lines().any(|row| row.contains(LEARNER) && row.contains("learner"))
    });
}

fn allows(budget: &Value, ready: u64, evictions: u64) -> bool {
    let status = &budget["status"];
    status["expectedPods"] == 4
        && status["currentHealthy"] == ready
        && status["disruptionsAllowed"] == evictions
}

#[test]
fn learner_blocks_evictions_until_it_is_promoted() {
    let namespace = Namespace::new("learner");
    namespace.apply_unchanged(SMALL);
    namespace.wait_ready("small");
    add_learner(&namespace);
    namespace.wait(BUDGET, |budget| allows(budget, 3, 0));
    let started = Instant::now();
    namespace.wait(&format!("pod/{LEARNER}"), |pod| {
        assert_eq!(condition(pod, "Ready").0, "False", "a learner must not be ready");
        started.elapsed() > PROBES
    });
    namespace.wait(BUDGET, |budget| allows(budget, 3, 0));

    member(&namespace, &["promote", "--partition=0", LEARNER], |_| true);
    namespace.wait(BUDGET, |budget| allows(budget, 4, 1));
}
