//! All clients share counters, keys, queues and a lock, while leaders are killed and paused, replies are lost and grants expire.

use std::sync::atomic::Ordering;
use std::time::Duration;

use rustix::process::Signal;
use synod_effort::by_effort;
use synod_tests::workload::drivers::{NAMES, QUEUES, Run, keys_of, run};
use tokio::time::sleep;

use super::cluster::{Cluster, PARTITIONS};
use super::drivers;
use super::proxy::Mode;

async fn inject_faults(run: &Run, cluster: &mut Cluster, clients: u64) {
    for partition in 0..by_effort(1, PARTITIONS) {
        let leader = cluster.group.leader_of(partition).await;
        cluster.group.stop(leader).await;
        run.progress("a killed leader").await;
        cluster.run(leader).await;
    }
    let leader = cluster.group.leader_of(0).await;
    cluster.signal(leader, Signal::STOP);
    run.progress("a paused leader").await;
    cluster.signal(leader, Signal::CONT);
    cluster.grants.surprise.store(true, Ordering::SeqCst);
    let issued = cluster.grants.issued.load(Ordering::SeqCst);
    // Each client takes a grant that it does not renew in time, and then another one.
    for round in 0.. {
        cluster.proxies.send_replace(Mode::LoseReplies);
        // The length of the fault.
        sleep(Duration::from_millis(50)).await;
        cluster.proxies.send_replace(Mode::Pass);
        run.progress("lost replies").await;
        if round >= by_effort(1, 4) && cluster.grants.issued.load(Ordering::SeqCst) >= issued + 2 * clients {
            break;
        }
    }
    cluster.grants.surprise.store(false, Ordering::SeqCst);
}

#[test]
fn names_are_on_different_partitions() {
    let slots = synod_types::SlotTable::new(PARTITIONS).unwrap();
    for [a, b] in
        [NAMES.map(String::from), QUEUES.map(String::from), Vec::from_iter(keys_of(17)).try_into().unwrap()]
    {
        assert_ne!(slots.partition_of(a.as_bytes()), slots.partition_of(b.as_bytes()), "{a} {b}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn histories_are_linearizable_under_faults() {
    let mut cluster = Cluster::start().await;
    let drivers = drivers::connect(&cluster).await;
    run(&drivers, async |run| inject_faults(run, &mut cluster, drivers.len() as u64).await).await;
}
