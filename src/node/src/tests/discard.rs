//! Discarding the data of a removed member, so that its node can host a new member.

use synod_proto::admin::v1::{AddLearnerRequest, DiscardRequest, Phase};
use synod_types::ErrorCode;

use super::{Cluster, GROUP, code, remove_member};

#[tokio::test]
async fn discard_deletes_removed_member_and_allows_a_new_one() {
    let cluster = Cluster::of_partitions(3, 1).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let removed = cluster.replica(follower).await.member_id;
    let mut admin = cluster.admin(leader).await;
    remove_member(&mut admin, removed).await;

    let discard = |member_id| DiscardRequest { group: GROUP.into(), partition: 0, member_id };
    let mut there = cluster.admin(follower).await;
    let error = there.discard(discard(removed + 1)).await.unwrap_err();
    assert_eq!(code(&error), ErrorCode::Conflict, "the data of another member is never discarded");
    there.discard(discard(removed)).await.unwrap();
    let discarded = cluster
        .until(follower, "uninitialized", |replica| replica.phase == Phase::Uninitialized as i32)
        .await;
    assert_eq!(discarded.member_id, 0);
    there.discard(discard(removed)).await.unwrap();

    let member = cluster.prepare(follower, 0).await;
    assert_ne!(member.id, removed);
    let learner = AddLearnerRequest { group: GROUP.into(), partition: 0, member: Some(member.clone()) };
    admin.add_learner(learner).await.unwrap();
    let joined =
        cluster.until(follower, "has a snapshot", |replica| replica.phase == Phase::Running as i32).await;
    assert_eq!(joined.member_id, member.id);
}
