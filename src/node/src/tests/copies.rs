//! Data directories that were copied from another node.

use std::process::Command;

use synod_proto::admin::v1::Phase;

use super::{Cluster, count, increment};

#[tokio::test]
async fn copied_data_directory_takes_no_part_and_names_the_original() {
    let mut cluster = Cluster::of_partitions(3, 1).await;
    increment(&mut cluster.counter(0).await, "hits").await.unwrap();
    let path = |cluster: &Cluster, number: usize| cluster.dir.path().join(number.to_string());
    cluster.stop(0).await;
    cluster.stop(1).await;
    std::fs::remove_dir_all(path(&cluster, 1)).unwrap();
    let copied = Command::new("cp").arg("-r").args([path(&cluster, 0), path(&cluster, 1)]).status().unwrap();
    assert!(copied.success());
    cluster.start(0).await;
    cluster.start(1).await;
    let copy = cluster.replica(1).await;
    assert_eq!(Phase::try_from(copy.phase), Ok(Phase::Failed), "{copy:?}");
    assert!(!copy.is_damaged, "the controller must not replace it");
    assert_eq!(copy.member_id, 0, "the member ID belongs to the original");
    for part in ["partition 0", "on node-0", "move \""] {
        assert!(copy.problem.contains(part), "{copy:?}");
    }
    let original = cluster.until(0, "a leader", |replica| replica.leader != 0).await;
    assert_eq!(original.members.len(), 3, "the member whose data is missing remains a voter");
    assert_eq!(count(&mut cluster.counter(0).await, "hits").await, 1);
}
