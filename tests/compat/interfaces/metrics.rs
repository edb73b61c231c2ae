//! The names and labels of the metrics of a node, and of its gateway for etcd clients.

use synod_tests::interface::Interface;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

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
    scrape(group.port("metrics").unwrap(), "synod_", &mut interface).await;
    if let Some(port) = group.port("etcd") {
        scrape(port, "etcd_", &mut interface).await;
    }
    interface.check("metrics");
}

/// Adds the series with this prefix that a port serves.
async fn scrape(port: u64, prefix: &str, interface: &mut Interface) {
    let mut stream = TcpStream::connect(format!("127.0.0.1:{port}")).await.unwrap();
    stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n").await.unwrap();
    let mut page = String::new();
    stream.read_to_string(&mut page).await.unwrap();
    for line in page.lines().filter(|line| line.starts_with(prefix)) {
        interface.add_series(line.rsplit_once(' ').unwrap().0);
    }
}
