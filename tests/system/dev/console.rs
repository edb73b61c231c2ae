//! The web console: its address, and the status that it has of local groups. `src/console/check` tests the pages.

use std::net::TcpListener;

use serde_json::Value;
use synod_harness::{eventually, http};
use synod_tests::running::{Dev, binary, command};

use super::manifests::{group, write};

fn address(dev: &Dev) -> String {
    let stdout = dev.stdout();
    stdout.lines().find_map(|line| line.strip_prefix("  console     http://")).expect(&stdout).to_owned()
}

fn sample(dev: &Dev) -> Value {
    let http::Response { status, body, .. } =
        http::get_blocking(address(dev), "/api/group?namespace=default&group=sample").unwrap();
    assert_eq!(status, 200, "{body}");
    serde_json::from_str(&body).unwrap()
}

#[tokio::test]
async fn console_takes_a_free_port_if_its_own_is_in_use() {
    let (dir, taken) = (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let port = taken.local_addr().unwrap().port().to_string();
    let file = write(dir.path(), "group.yaml", &group("sample", 1, 1));
    let dev = Dev::ready(dir.path(), &["--console-port", &port, &file]).await;
    dev.wait_for_stderr(&format!("cannot use --console-port {port}")).await;
    assert!(http::get_blocking(address(&dev), "/").unwrap().body.contains("<title>Synod</title>"));
    eventually("the group is ready", async || sample(&dev)["summary"]["health"] == "ready").await;
    assert_eq!(sample(&dev)["status"]["backup"], Value::Null);
}

#[tokio::test]
async fn new_group_does_not_start_until_its_store_can_be_read() {
    let (dir, store) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let dev = Dev::with_group(dir.path(), "other", "partitions: 1, replicas: 1", &[]).await;
    // A file is in the place of the directory.
    let destination = write(store.path(), "backups", "");
    let manifest =
        format!("{}  backup: {{destination: {{url: 'file://{destination}'}}}}\n", group("sample", 2, 1));
    let mut create = command(binary());
    create.args(["group", "create", &write(dir.path(), "sample.yaml", &manifest)]);
    assert!(create.env("SYNOD_CONTROLLER", dev.controller_address()).status().await.unwrap().success());
    eventually("the group waits", async || {
        sample(&dev)["summary"]["problems"][0]["reason"] == "BackupUnreadable"
    })
    .await;
    std::fs::remove_file(&destination).unwrap();
    eventually("the group has started", async || sample(&dev)["summary"]["health"] == "ready").await;
}

#[tokio::test]
async fn console_has_the_backup_window_and_the_cause_of_a_failed_upload() {
    let (dir, store) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    // A file is in the place of the directory.
    let destination = write(store.path(), "backups", "");
    let backup = format!("{{destination: {{url: 'file://{destination}'}}, skipRestore: Always}}");
    let manifest = format!("{}  backup: {backup}\n", group("sample", 2, 1));
    let dev = Dev::ready(dir.path(), &[&write(dir.path(), "group.yaml", &manifest)]).await;
    eventually("the upload fails", async || {
        sample(&dev)["summary"]["problems"][0]["reason"] == "UploadFailed"
    })
    .await;
    assert_eq!(sample(&dev)["status"]["backup"]["restorableFrom"], Value::Null);

    std::fs::remove_file(&destination).unwrap();
    std::fs::create_dir_all(&destination).unwrap();
    eventually("the group has a window", async || {
        let group = sample(&dev);
        group["summary"]["health"] == "ready" && group["status"]["backup"]["restorableUntil"].is_string()
    })
    .await;
}
