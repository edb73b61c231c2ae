//! A backup, and its restore.

use synod_harness::soon;
use synod_tests::running::{Dev, binary, command};
use synod_tests::workload::entries::{assert_filled, fill};

/// Runs a command that must succeed.
async fn synod(dev: &Dev, arguments: &[&str]) {
    let mut synod = command(binary());
    synod.args(arguments).env("SYNOD_CONTROLLER", dev.controller_address());
    let output = soon("the command ends", synod.output()).await.unwrap();
    assert!(output.status.success(), "{arguments:?}: {output:?}");
}

#[tokio::test]
async fn backup_restores_a_group_whose_host_is_lost() {
    let [lost, store, other] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let file = store.path().join("shop.synod").display().to_string();
    let dev = Dev::with_group(lost.path(), "shop", "partitions: 2, replicas: 3", &[]).await;
    fill(&dev.client().await.default_group().await.unwrap(), 30).await;
    synod(&dev, &["backup", "create", "--file", &file]).await;
    dev.stop().await;
    lost.close().unwrap();

    let dev = Dev::with_group(other.path(), "sample", "partitions: 1, replicas: 1", &[]).await;
    synod(&dev, &["backup", "verify", "--from", &file]).await;
    synod(&dev, &["backup", "restore", "shop", "--from", &file]).await;
    let restored = dev.client().await.group("shop").await.unwrap();
    assert_filled(&restored, 30).await;
    assert_eq!(restored.counter("writes").increment(1).await.unwrap(), 1);
}
