//! The names and labels of the metrics of a node, and of its gateway for etcd clients.

use synod_harness::{eventually, http};
use synod_tests::interface::Interface;

use super::group::Group;

#[tokio::test]
async fn node_metrics_of_the_releases_exist() {
    let group = Group::start().await;
    // The metrics of errors and of snapshots exist only after the first one.
    for (command, code) in
        [("map put m key 1", 0), ("map insert m key 2", 4), ("member snapshot --partition 0", 0)]
    {
        let output = group.command(command).output().await.unwrap();
        assert_eq!(output.status.code(), Some(code), "{command}: {output:?}");
    }
    let mut interface = Interface::default();
    // The node samples its disk and backlogs in the background.
    eventually("the node serves all metrics", async || {
        scrape(group.port("metrics").unwrap(), "synod_", &mut interface).await;
        if let Some(port) = group.port("etcd") {
            scrape(port, "etcd_", &mut interface).await;
        }
        interface.compare("metrics")
    })
    .await;
    interface.check("metrics");
}

/// Adds the series with this prefix that a port serves.
async fn scrape(port: u64, prefix: &str, interface: &mut Interface) {
    let page = http::get(format!("127.0.0.1:{port}"), "/metrics").await.unwrap().body;
    for line in page.lines().filter(|line| line.starts_with(prefix)) {
        interface.add_series(line.rsplit_once(' ').unwrap().0);
    }
}
