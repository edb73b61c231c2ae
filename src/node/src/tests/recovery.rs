//! Recovery of a partition that has permanently lost its majority, from a single remaining member.

use synod_proto::admin::v1::{AddLearnerRequest, Phase, RecoverRequest, RecoverResponse, Replica, Role};
use synod_proto::indexed_map::v1::AppendRequest;
use synod_proto::indexed_map::v1::indexed_map_client::IndexedMapClient;
use synod_types::{Clock as _, ErrorCode};
use tonic::Status;

use super::{Cluster, GROUP, code, count, increment, named, promote_learner};
use crate::SystemClock;

async fn recover(cluster: &Cluster, number: usize, member_id: u64) -> Result<RecoverResponse, Status> {
    let request = RecoverRequest { group: GROUP.into(), partition: 0, member_id };
    cluster.admin(number).await.recover(request).await.map(tonic::Response::into_inner)
}

/// Adds an entry to an indexed map, and returns its index.
async fn append(cluster: &Cluster, number: usize, key: &str) -> u64 {
    let request = AppendRequest { primitive: named("releases"), key: key.into(), ..Default::default() };
    IndexedMapClient::new(cluster.channel(number).await).append(request).await.unwrap().into_inner().index
}

#[tokio::test]
async fn recovered_partition_keeps_data_and_excludes_old_members() {
    let mut cluster = Cluster::of_partitions(3, 1).await;
    let leader = cluster.leader().await;
    let (survivor, lost, wiped) = ((leader + 1) % 3, leader, (leader + 2) % 3);
    let mut counter = cluster.counter(leader).await;
    assert_eq!(append(&cluster, leader, "before").await, 1);
    for _ in 0..5 {
        increment(&mut counter, "hits").await.unwrap();
    }
    cluster.assert_consistent().await;
    let before = cluster.replica(survivor).await;
    let old_id = before.member_id;
    let error = recover(&cluster, survivor, old_id).await.unwrap_err();
    assert_eq!(code(&error), ErrorCode::Conflict, "the partition has a leader: {error}");

    // The lost entries can have followed the clock until now.
    let lost_index = synod_replica::number_by_clock(synod_types::LogTime(SystemClock.wall_ms()));
    cluster.stop(lost).await;
    cluster.stop(wiped).await;
    std::fs::remove_dir_all(cluster.dir.path().join(wiped.to_string())).unwrap();
    cluster.until(survivor, "no leader", |replica| replica.leader == 0).await;
    let error = recover(&cluster, survivor, old_id + 1).await.unwrap_err();
    assert_eq!(code(&error), ErrorCode::Conflict, "wrong member ID: {error}");
    let new_id = recover(&cluster, survivor, old_id).await.unwrap().member_id;
    assert_ne!(new_id, old_id);

    let recovered = cluster.until(survivor, "leader", |replica| replica.role == Role::Leader as i32).await;
    assert_eq!((recovered.member_id, recovered.members.len()), (new_id, 1));
    let mut counter = cluster.counter(survivor).await;
    assert_eq!(count(&mut counter, "hits").await, 5);
    assert_eq!(increment(&mut counter, "hits").await.unwrap(), 6);
    let index = cluster.replica(survivor).await.index;
    assert!(index > lost_index.max(before.index), "index {index} can belong to a lost command");
    assert_eq!(append(&cluster, survivor, "after").await, (1 << 32) + 2);
    let error = recover(&cluster, survivor, new_id).await.unwrap_err();
    assert_eq!(code(&error), ErrorCode::Conflict, "the member is the leader: {error}");

    // The returning old member finds no other member that knows it. The wiped replica joins as a new member.
    cluster.start(lost).await;
    cluster.start(wiped).await;
    let member = cluster.prepare(wiped, 0).await;
    let mut admin = cluster.admin(survivor).await;
    let learner = AddLearnerRequest { group: GROUP.into(), partition: 0, member: Some(member.clone()) };
    admin.add_learner(learner).await.unwrap();
    cluster.until(wiped, "running", |replica| replica.phase == Phase::Running as i32).await;
    let has_caught_up = |replica: &Replica| {
        let learner = replica.members.iter().find(|it| it.member.as_ref().unwrap().id == member.id);
        learner.is_some_and(|it| it.active && it.matched_log_index >= replica.commit_log_index)
    };
    cluster.until(survivor, "new member caught up", has_caught_up).await;
    promote_learner(&mut admin, member.id).await;
    assert_eq!(increment(&mut counter, "hits").await.unwrap(), 7);
    let returned = cluster.replica(lost).await;
    assert_ne!(returned.role, Role::Leader as i32);
    assert!(returned.term < recovered.term, "term {} is not lower than {}", returned.term, recovered.term);
    // The new member ID survives a restart.
    cluster.stop(survivor).await;
    cluster.start(survivor).await;
    cluster
        .until(survivor, "running again", |replica| replica.member_id == new_id && replica.leader != 0)
        .await;
}
