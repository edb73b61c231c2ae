//! A Prometheus with the alerts of the chart, and the queries of its dashboard.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use synod_harness::{Process, http};
use synod_tests::running::Node;

/// In the network of an isolated host.
const ADDRESS: &str = "127.0.0.1:900";

const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/synod/files");

pub(super) fn start(dir: &Path, nodes: &[Node]) -> Process {
    let targets: Vec<_> = nodes.iter().map(|node| format!("127.0.0.1:{}", node.ports.metrics)).collect();
    let config = json!({
        "global": {"scrape_interval": "2s", "evaluation_interval": "1s"},
        "rule_files": [format!("{FILES}/alerts.yaml")],
        "scrape_configs": [{"job_name": "synod", "static_configs": [{"targets": targets}]}],
    });
    std::fs::write(dir.join("prometheus.yaml"), config.to_string()).unwrap();
    let mut command = Command::new("prometheus");
    command.current_dir(dir).args(["--config.file=prometheus.yaml", "--storage.tsdb.path=tsdb"]);
    Process::spawn(command.args(["--web.listen-address", ADDRESS]), dir.join("prometheus.log"))
}

async fn list(route: &str, field: &str) -> Result<Vec<Value>, String> {
    let body = http::get(ADDRESS, &format!("/api/v1/{route}")).await?.body;
    let answer: Value = serde_json::from_str(&body).unwrap_or_default();
    answer["data"][field].as_array().cloned().ok_or(body)
}

/// The alerts whose condition is true. `alerts_test.yaml` checks after which time they fire.
pub(super) async fn alerts() -> Result<Vec<Value>, String> {
    list("alerts", "alerts").await
}

pub(super) async fn query(expression: &str) -> Result<Vec<Value>, String> {
    let encoded: Vec<_> = expression.bytes().map(|byte| format!("%{byte:02X}")).collect();
    list(&format!("query?query={}", encoded.concat()), "result").await
}

/// The highest value that a panel shows now.
pub(super) async fn panel(title: &str) -> Result<f64, String> {
    let text = std::fs::read_to_string(format!("{FILES}/dashboard.json")).unwrap();
    let text = text.replace("$group", "default/sample").replace("$__rate_interval", "8s");
    let dashboard: Value = serde_json::from_str(&text).unwrap();
    let panel = dashboard["panels"].as_array().unwrap().iter().find(|it| it["title"] == title).expect(title);
    let mut samples = Vec::new();
    for target in panel["targets"].as_array().unwrap() {
        samples.extend(query(target["expr"].as_str().unwrap()).await?);
    }
    let values = samples.iter().map(|it| it["value"][1].as_str().unwrap().parse::<f64>().unwrap());
    values.reduce(f64::max).ok_or_else(|| format!("the panel \"{title}\" has no data"))
}
