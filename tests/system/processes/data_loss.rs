//! A member loses its data: a new member replaces it and receives the state from a snapshot.

use synod_client::admin::Role;
use synod_effort::by_effort;
use synod_tests::workload::agreement::Agreement;
use synod_tests::workload::history_checker::check_history;
use synod_tests::workload::load::Load;
use synod_tests::workload::view::{PARTITIONS, Seen};
use synod_tests::workload::watchers::Watchers;

use super::cluster::Cluster;

/// Small enough for the log to be truncated during the test.
const OPTIONS: &str = "snapshotLogBytes: 1048576, logTailBytes: 0";
const VALUE_BYTES: usize = 8 << 10;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn f08_member_that_lost_its_data_is_replaced_from_a_snapshot() {
    let cluster = Cluster::start(OPTIONS).await;
    let watchers = Watchers::start(&cluster.view).await;
    let load = Load::start(&cluster.view, by_effort(4 * VALUE_BYTES, VALUE_BYTES)).await;
    let agreement = Agreement::start(&cluster.view);
    cluster
        .view
        .wait_for("all logs are truncated", |seen| {
            let mut leaders = seen.iter().filter(|seen| seen.replica.role() == Role::Leader);
            let are_cut = leaders.clone().all(|seen| seen.replica.first_log_index > 1);
            (leaders.by_ref().count() == PARTITIONS && are_cut).then_some(())
        })
        .await;

    cluster.view.wait_until_healthy().await;
    let affected = cluster.view.leader(0).await;
    let members = |seen: &[Seen]| -> Vec<u64> {
        let own = seen.iter().filter(|seen| seen.node == affected);
        own.map(|seen| seen.replica.member_id).collect()
    };
    let all_members = |seen: &[Seen]| Some(members(seen)).filter(|members| members.len() == PARTITIONS);
    let before = cluster.view.wait_for("the node reports its members", all_members).await;
    std::fs::remove_dir_all(cluster.node_dir(&affected)).unwrap();
    cluster
        .view
        .wait_for("new members replace the old ones", |seen| {
            let own: Vec<_> = seen.iter().filter(|seen| seen.node == affected).collect();
            let is_new = |id: u64| id != 0 && !before.contains(&id);
            let are_new = own.len() == PARTITIONS && own.iter().all(|seen| is_new(seen.replica.member_id));
            let by_snapshot = own.iter().all(|seen| seen.replica.snapshot_log_index > 0);
            (are_new && by_snapshot).then_some(())
        })
        .await;
    load.record.progress(20).await;
    cluster.view.wait_until_healthy().await;

    let record = load.record.clone();
    let last = load.finish().await;
    let acknowledged = check_history(&record.history());
    watchers.check(&last, &acknowledged).await;
    agreement.check(&cluster.view).await;
}
