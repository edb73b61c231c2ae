//! The sample manifests of the releases, and their deprecated fields.

use synod_tests::interface::released_samples;
use synod_tests::running::Dev;

#[tokio::test]
#[cfg_attr(short_effort, ignore = "needs the full effort")]
async fn dev_runs_the_sample_manifests_of_the_releases() {
    for samples in released_samples() {
        let dir = tempfile::tempdir().unwrap();
        let files = ["partitiongroup.yaml", "primitive.yaml"].map(|name| samples.join(name));
        let dev = Dev::ready(dir.path(), &files.each_ref().map(|file| file.to_str().unwrap())).await;
        assert_eq!(dev.group_is_ready("sample").await.partitions.len(), 3);
        assert!(dev.stop().await.status.success());
    }
}

#[tokio::test]
async fn dev_ignores_deprecated_fields() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("group.yaml");
    let head = "apiVersion: synod.dev/v1alpha1\nkind: PartitionGroup\nmetadata: {name: sample}";
    let spec = "{partitions: 1, replicas: 1, durability: Quorum, limits: {sessionResults: 16}}";
    std::fs::write(&file, format!("{head}\nspec: {spec}\n")).unwrap();
    let dev = Dev::ready(&dir.path().join("data"), &[file.to_str().unwrap()]).await;
    let counter = dev.client().await.default_group().await.unwrap().counter("hits");
    futures::future::try_join_all((0..100).map(|_| counter.increment(1))).await.unwrap();
    assert_eq!(counter.get().await.unwrap(), 100);
    assert!(dev.stop().await.status.success());
}
