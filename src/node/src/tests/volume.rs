//! Data directories of earlier groups on the volume of a node.

use synod_proto::admin::v1::{StatusRequest, StoredReplica};

use super::{Cluster, GROUP};

#[tokio::test]
async fn status_lists_the_replicas_with_data_in_other_directories_of_the_volume() {
    let mut cluster = Cluster::of_partitions(1, 1).await;
    cluster.prepare(0, 1).await;
    cluster.stop(0).await;
    let volume = cluster.dir.path().to_owned();
    std::fs::write(volume.join("file"), "").unwrap();
    cluster.configure(move |config| {
        (config.data_dir, config.volume_dir) = (volume.join("new"), Some(volume.clone()))
    });
    cluster.start(0).await;
    let status = cluster.admin(0).await.status(StatusRequest {}).await.unwrap().into_inner();
    assert_eq!(status.replicas, []);
    assert!((1..status.volume.unwrap().free_bytes).contains(&status.room_bytes), "{status:?}");
    let bootstrapped = StoredReplica { directory: "0".into(), group: GROUP.into(), partition: 0 };
    assert_eq!(status.stored_replicas, [bootstrapped]);
}
