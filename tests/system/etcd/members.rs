//! The roles of members.

use synod_harness::{check, eventually};
use synod_proto::etcd::etcdserverpb::MemberListRequest;
use synod_proto::etcd::etcdserverpb::cluster_client::ClusterClient;

use super::server::{Clients, Synod};

#[tokio::test]
async fn replaced_member_is_a_voter_on_every_node() {
    let synod = Synod::start(3).await;
    let list = async |port| {
        let mut cluster = ClusterClient::new(Clients::connect(port).await.channel);
        cluster
            .member_list(MemberListRequest::default())
            .await
            .map(|it| it.into_inner().members)
            .unwrap_or_default()
    };
    let old = list(synod.ports()[0]).await.into_iter().find(|member| member.name == "node-1").unwrap();
    synod.dev.replace_node("store", "node-1").await;
    for port in synod.ports() {
        eventually("the new member is a voter", async || {
            check(list(port).await, |all| {
                all.iter().filter(|it| it.id != old.id && !it.is_learner).count() >= 3
            })
        })
        .await;
    }
}
