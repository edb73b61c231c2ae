//! Data directories of another protocol, or that do not name theirs.

use synod_proto::admin::v1::{DiscardRequest, Phase};
use synod_protocol::ProtocolKind::{Log, Paxos, Raft};

use super::{Cluster, GROUP};
use crate::{Config, Node, StartError};

#[tokio::test]
async fn node_starts_only_with_the_protocol_of_its_replicas() {
    for (own, other, name) in [(Raft, Log, "raft"), (Log, Paxos, "log"), (Paxos, Raft, "paxos")] {
        let mut cluster =
            Cluster::default().with_config(move |config| config.protocol = own).started(1).await;
        let member = cluster.prepare(0, 0).await;
        cluster.stop(0).await;

        let config = Config { protocol: other, ..cluster.config(0) };
        let Err(StartError::Data { source, .. }) = Node::start(config).await else {
            panic!("{other:?} does not reject the data of {own:?}");
        };
        assert!(source.to_string().contains(&format!("--protocol {name}")), "{source}");
        cluster.start(0).await;
        assert_eq!(cluster.replica(0).await.member_id, member.id);
    }
}

#[tokio::test]
async fn replica_whose_protocol_file_is_damaged_can_be_replaced() {
    for (protocol, content) in
        [(Log, None), (Paxos, Some("")), (Paxos, Some("pax")), (Log, Some("lof")), (Raft, Some("\0\0\0\0"))]
    {
        let mut cluster =
            Cluster::default().with_config(move |config| config.protocol = protocol).started(1).await;
        let dir = cluster.config(0).data_dir;
        let member = cluster.prepare(0, 0).await;
        cluster.stop(0).await;
        let file = dir.join("replicas").join(GROUP).join("0/protocol");
        content.map_or_else(|| std::fs::remove_file(&file), |it| std::fs::write(&file, it)).unwrap();

        cluster.start(0).await;
        let replica = cluster.replica(0).await;
        assert_eq!((replica.phase(), replica.member_id), (Phase::Failed, member.id), "{content:?}");
        let discard = DiscardRequest { group: GROUP.into(), partition: 0, member_id: member.id };
        cluster.admin(0).await.discard(discard).await.unwrap();
        assert!(
            dir.join("replicas").join(GROUP).join("0.damaged").exists(),
            "only damaged data is set aside"
        );
        assert_ne!(cluster.prepare(0, 0).await.id, member.id);
    }
}
