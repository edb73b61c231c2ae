//! Data directories of earlier groups on the volume of a node.

use std::net::SocketAddr;

use synod_proto::admin::v1::{StatusRequest, StoredReplica};

use super::{Cluster, GROUP};
use crate::{Config, Node};

#[tokio::test]
async fn status_lists_the_replicas_with_data_in_other_directories_of_the_volume() {
    let mut cluster = Cluster::of_partitions(1, 1).await;
    cluster.prepare(0, 1).await;
    cluster.stop(0).await;
    let (any, volume) = (SocketAddr::from((cluster.address, 0)), cluster.dir.path().to_owned());
    std::fs::write(volume.join("file"), "").unwrap();
    let config = Config {
        client_listen: any,
        peer_listen: any,
        admin_listen: any,
        metrics_listen: None,
        volume_dir: Some(volume.clone()),
        ..Config::new("node-0", volume.join("new"))
    };
    cluster.nodes.insert(0, Node::start(config).await.unwrap());
    let status = cluster.admin(0).await.status(StatusRequest {}).await.unwrap().into_inner();
    assert_eq!(status.replicas, []);
    let bootstrapped = StoredReplica { directory: "0".into(), group: GROUP.into(), partition: 0 };
    assert_eq!(status.stored_replicas, [bootstrapped]);
}
