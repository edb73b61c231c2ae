//! Limits that change with the manifest of a group.

use futures::future::try_join_all;
use synod_client::admin::Admin;
use synod_client::{ErrorCode, Map};
use synod_harness::{check, eventually};
use synod_tests::running::Dev;

use super::manifests::{group, write};

/// Waits until the map accepts a value of this size.
async fn until_accepted(map: &Map, bytes: usize) {
    eventually("the limit changes", async || {
        let put = map.put("k", vec![0; bytes]).await;
        put.inspect_err(|error| assert_eq!(error.code(), ErrorCode::Invalid, "{error}"))
    })
    .await;
}

#[tokio::test]
async fn changed_limits_apply_to_existing_group() {
    let dir = tempfile::tempdir().unwrap();
    let (data, base) = (dir.path().join("data"), group("sample", 1, 1));
    let file = write(dir.path(), "group.yaml", &format!("{base}  limits: {{valueBytes: 2048}}\n"));
    let dev = Dev::ready(&data, &[&file]).await;
    let map = dev.client().await.default_group().await.unwrap().map("m");
    map.put("k", vec![0; 2_048]).await.unwrap();
    assert_eq!(map.put("k", vec![0; 2_049]).await.unwrap_err().code(), ErrorCode::Invalid);
    dev.stop().await;

    let limits = "{valueBytes: 16384, stateBytes: 16777216}";
    write(dir.path(), "group.yaml", &format!("{base}  limits: {limits}\n"));
    let dev = Dev::ready(&data, &[&file]).await;
    let map = dev.client().await.default_group().await.unwrap().map("m");
    until_accepted(&map, 16_384).await;
    try_join_all((0..800).map(|key| map.put(key.to_string(), vec![1; 16_384]).into_future())).await.unwrap();
    dev.wait_for_stderr("the state uses more than 70 % of the limit of 16777216 bytes: delete data").await;
}

#[tokio::test]
async fn limit_of_messages_applies_until_it_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    for (limits, own_limit, expected) in
        [("{messageBytes: 1Mi}", 1 << 20, Some(ErrorCode::ResourceExhausted)), ("{}", 0, None)]
    {
        let file = write(dir.path(), "group.yaml", &format!("{}  limits: {limits}\n", group("sample", 1, 1)));
        let dev = Dev::ready(&dir.path().join("data"), &[&file]).await;
        let admin = Admin::new(&format!("127.0.0.1:{}", dev.state().groups[0].nodes[0].ports.admin)).unwrap();
        eventually("the replica has the limit", async || {
            check(admin.status().await.unwrap().replicas[0].limits.unwrap(), |it| {
                it.message_bytes == own_limit
            })
        })
        .await;
        let queue = dev.client().await.default_group().await.unwrap().queue("q");
        queue.push([vec![1; 600_000]]).await.unwrap();
        assert_eq!(queue.push([vec![2; 600_000]]).await.err().map(|error| error.code()), expected);
        dev.stop().await;
    }
}

/// With the defaults, these writes cause no snapshot, and all their entries stay in memory.
#[tokio::test]
async fn sizes_of_the_log_apply_to_a_running_group() {
    let dir = tempfile::tempdir().unwrap();
    let protocol = "  protocol: {type: Raft, raft: {snapshotLogBytes: 1048576, logTailBytes: 0}}\n";
    let file = write(dir.path(), "group.yaml", &(group("sample", 1, 1) + protocol));
    let dev = Dev::ready(&dir.path().join("data"), &[&file]).await;
    let admin = Admin::new(&format!("127.0.0.1:{}", dev.state().groups[0].nodes[0].ports.admin)).unwrap();
    let before = admin.status().await.unwrap().replicas[0].last_log_index;
    let map = dev.client().await.default_group().await.unwrap().map("m");
    for value in 0..12 {
        map.put("k", vec![value; 100_000]).await.unwrap();
    }
    let replica = eventually("the replica has a snapshot", async || {
        check(admin.status().await.unwrap().replicas.remove(0), |it| it.snapshot_log_index > before)
    })
    .await;
    assert!(replica.first_log_index >= replica.snapshot_log_index, "{replica:?}");
}
