//! Data directories of another protocol.

use std::net::SocketAddr;

use synod_protocol::ProtocolKind::{Log, Paxos, Raft};

use super::Cluster;
use crate::{Config, Node, StartError};

#[tokio::test]
async fn node_starts_only_with_the_protocol_of_its_replicas() {
    for (own, other, name) in [(Raft, Log, "raft"), (Log, Paxos, "log"), (Paxos, Raft, "paxos")] {
        let mut cluster = Cluster::new(0).await;
        let (any, dir) = (SocketAddr::from((cluster.address, 0)), cluster.dir.path().join("0"));
        let config = |protocol| Config {
            protocol,
            client_listen: any,
            peer_listen: any,
            admin_listen: any,
            metrics_listen: None,
            ..Config::new("node-0".to_owned(), dir.clone())
        };
        cluster.nodes.insert(0, Node::start(config(own)).await.unwrap());
        let member = cluster.prepare(0, 0).await;
        cluster.stop(0).await;

        let Err(StartError::Data { source, .. }) = Node::start(config(other)).await else {
            panic!("{other:?} does not reject the data of {own:?}");
        };
        assert!(source.to_string().contains(&format!("--protocol {name}")), "{source}");
        cluster.nodes.insert(0, Node::start(config(own)).await.unwrap());
        assert_eq!(cluster.replica(0).await.member_id, member.id);
    }
}
