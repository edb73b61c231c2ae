//! Reads all views. An error describes the first one that differs from the expectation.

use std::fmt::Debug;
use std::time::Duration;

use serde_json::Value;
use synod_harness::{DEADLINE, check, http};
use synod_tests::running::{binary, command};

use super::prometheus;
use super::site::Site;

pub(super) const LEADERLESS: &str = "Partitions without a leader";
pub(super) const UNFIT: &str = "Unfit replicas";
pub(super) const STATE: &str = "State and messages, share of their limits";
pub(super) const DISK: &str = "Used disk space";

pub(super) struct Expected {
    /// Of `synod status`. A full group is ready, because it serves reads and deletions.
    pub(super) exit_code: i32,
    /// The health of the group.
    pub(super) console: &'static str,
    /// The cause and the remedy, in both.
    pub(super) text: [&'static str; 2],
    /// Of the nodes with the fault.
    pub(super) probes: Probes,
    /// Names, each with a part of its description.
    pub(super) alerts: &'static [(&'static str, &'static str)],
    /// A title, and the least value.
    pub(super) panel: (&'static str, f64),
}

/// The responses of `/readyz` and of etcd's `/health`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Probes {
    Ready,
    Unready(&'static str),
    /// Only `/health` fails. A pod that is not ready would block updates, drains and a change of the storage class.
    Unhealthy(&'static str),
    Silent,
}

fn require<T: Debug>(view: &str, state: T, condition: impl FnOnce(&T) -> bool) -> Result<(), String> {
    check(state, condition).map(drop).map_err(|state| format!("{view}: {state}"))
}

/// Checks that all views show a fault of these nodes. `others` has the probes of the remaining ones.
pub(super) async fn show(
    site: &Site,
    expected: &Expected,
    nodes: &[usize],
    others: Probes,
) -> Result<(), String> {
    let explains = |text: &str| expected.text.iter().all(|part| text.contains(*part));
    let (title, least) = expected.panel;
    require(title, prometheus::panel(title).await?, |value| *value >= least)?;
    let alerts = prometheus::alerts().await?;
    for &(name, part) in expected.alerts {
        let fits = |it: &Value| {
            it["labels"]["alertname"] == name && it["annotations"]["description"].to_string().contains(part)
        };
        require(name, &alerts, |alerts| alerts.iter().any(fits))?;
    }
    require("synod status", status(site).await, |(code, text)| {
        *code == expected.exit_code && explains(text)
    })?;
    require("the console", console(site).await?, |group| {
        group["summary"]["health"] == expected.console && explains(&group["status"]["conditions"].to_string())
    })?;
    for node in 0..site.nodes.len() {
        probe(site, node, if nodes.contains(&node) { expected.probes } else { others }).await?;
    }
    Ok(())
}

/// Checks that all views have data, and that none warns.
pub(super) async fn show_no_problem(site: &Site) -> Result<(), String> {
    // A rule can remember only a replica that it has seen.
    require("scraped nodes", prometheus::query("up == 1").await?, |up| up.len() == site.nodes.len())?;
    for (title, most) in
        [(LEADERLESS, 0.0), (UNFIT, 0.0), ("Failed replicas", 0.0), (STATE, 0.7), (DISK, 0.7)]
    {
        require(title, prometheus::panel(title).await?, |value| *value <= most)?;
    }
    let mut alerts = prometheus::alerts().await?;
    // It is about the syncs of the last 5 minutes, so it outlasts a repair.
    alerts.retain(|it| it["labels"]["alertname"] != "SynodSlowDisk");
    require("alerts", alerts, Vec::is_empty)?;
    require("synod status", status(site).await, |(code, text)| {
        *code == 0 && site.nodes.iter().all(|node| !text.contains(&format!("{}: ", node.name)))
    })?;
    require("the console", console(site).await?, |group| group["summary"]["health"] == "ready")?;
    for node in 0..site.nodes.len() {
        probe(site, node, Probes::Ready).await?;
    }
    Ok(())
}

async fn status(site: &Site) -> (i32, String) {
    let mut command = command(binary());
    command.arg("status").env("SYNOD_CONTROLLER", site.dev.controller_address());
    let output = command.output().await.unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

async fn console(site: &Site) -> Result<Value, String> {
    let stdout = site.dev.stdout();
    let address = stdout.lines().find_map(|line| line.strip_prefix("  console     http://")).expect(&stdout);
    let response = http::get(address, "/api/group?namespace=default&group=sample").await?;
    serde_json::from_str(&response.body).map_err(|_| format!("the console: {response:?}"))
}

async fn probe(site: &Site, node: usize, expected: Probes) -> Result<(), String> {
    let ports = &site.nodes[node].ports;
    let patience = if expected == Probes::Silent { Duration::from_millis(500) } else { DEADLINE };
    for (port, path) in [(ports.metrics, "/readyz"), (ports.etcd, "/health")] {
        let response = tokio::time::timeout(patience, http::get(format!("127.0.0.1:{port}"), path)).await;
        require(&format!("{path} of node {node}"), response, |response| match (expected, response) {
            (Probes::Ready, Ok(Ok(it))) => it.status == 200,
            (Probes::Unhealthy(_), Ok(Ok(it))) if path == "/readyz" => it.status == 200,
            (Probes::Unready(cause) | Probes::Unhealthy(cause), Ok(Ok(it))) => {
                it.status == 503 && it.body.replace("RAFT NO LEADER", "has no leader").contains(cause)
            }
            (Probes::Silent, Err(_)) => true,
            _ => false,
        })?;
    }
    Ok(())
}
