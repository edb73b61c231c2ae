//! Kills processes with SIGKILL: each leader in turn, a majority, and all of them.

use synod_effort::by_effort;
use synod_harness::eventually;
use synod_storage::disk::RealDisk;
use synod_storage::needs_replay;
use synod_tests::workload::agreement::Agreement;
use synod_tests::workload::history_checker::check_history;
use synod_tests::workload::holders::Holders;
use synod_tests::workload::load::Load;
use synod_tests::workload::view::PARTITIONS;
use synod_tests::workload::watchers::Watchers;

use super::cluster::Cluster;

/// Number of writes that each partition must acknowledge between two faults.
const PROGRESS: u64 = 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_acknowledged_write_is_lost_when_processes_are_killed() {
    let mut cluster = Cluster::start("").await;
    let watchers = Watchers::start(&cluster.view).await;
    let load = Load::start(&cluster.view, 1).await;
    let holders = Holders::start(&cluster.view, &load.record).await;
    let agreement = Agreement::start(&cluster.view);
    load.record.progress(PROGRESS).await;

    for partition in 0..by_effort(1, PARTITIONS as u32) {
        let leader = cluster.view.leader(partition).await;
        cluster.kill(&[leader]).await;
        load.record.progress(PROGRESS).await;
        cluster.view.wait_until_healthy().await;
    }

    let leader = cluster.view.leader(0).await;
    let other = cluster.view.nodes().find(|node| *node != leader).unwrap();
    cluster.kill(&[leader, other]).await;
    load.record.progress(PROGRESS).await;
    cluster.view.wait_until_healthy().await;

    let in_journal = |node: String| {
        let log = cluster.node_dir(&node).join("replicas/default/sample/0/log");
        needs_replay(&RealDisk, &log).unwrap()
    };
    eventually("the logs depend on the journals", async || cluster.view.nodes().all(in_journal)).await;
    cluster = cluster.kill_all().await;
    load.record.progress(PROGRESS).await;
    cluster.view.wait_until_healthy().await;

    let grants = holders.check().await;
    let record = load.record.clone();
    let last = load.finish().await;
    let acknowledged = check_history(&record.history());
    println!("{} writes of the map acknowledged, {grants} grants", acknowledged.versions.len());
    watchers.check(&last, &acknowledged).await;
    agreement.check(&cluster.view).await;
}

/// A short run for each of the other protocols.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_and_paxos_stay_linearizable_when_a_leader_is_killed() {
    for protocol in ["Log", "Paxos"] {
        println!("protocol {protocol}");
        let cluster = Cluster::with_protocol(protocol, "").await;
        let watchers = Watchers::start(&cluster.view).await;
        let load = Load::start(&cluster.view, 1).await;
        let agreement = Agreement::start(&cluster.view);
        load.record.progress(PROGRESS).await;
        cluster.kill(&[cluster.view.leader(0).await]).await;
        load.record.progress(PROGRESS).await;
        cluster.view.wait_until_healthy().await;

        let record = load.record.clone();
        let last = load.finish().await;
        watchers.check(&last, &check_history(&record.history())).await;
        agreement.check(&cluster.view).await;
    }
}
