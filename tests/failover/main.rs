//! Measures how long writes are interrupted when a leader is killed: `cargo run --release --package synod-tests
//! --example failover [KILLS]`.
//!
//! Writers continuously write to a group of three partitions with three replicas each. Repeatedly, the node that leads
//! a partition is killed with SIGKILL. The gap is the longest time without an acknowledged write on a partition that
//! the node led. The time until another node is leader is measured separately, to distinguish elections from other
//! causes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use rustix::process::{Signal, kill_process};
use synod_client::admin::{Admin, Phase, Role};
use synod_client::{Client, Map};
use synod_harness::eventually;
use synod_tests::running::Dev;
use synod_tests::workload::view::{GROUP, Seen, View, replica_statuses};
use tokio::time::sleep;

const PARTITIONS: u32 = 3;
const WRITERS_EACH: usize = 4;
const KILLS_DEFAULT: usize = 21;

/// Polling interval for the leader. The error of the election times is half of it.
const POLL_INTERVAL: Duration = Duration::from_millis(4);

type Acknowledged = Arc<Mutex<Vec<Instant>>>;

/// The effect of killing a node on a partition that it led.
#[derive(Clone, Copy, Debug)]
struct Gap {
    elected: Duration,
    gap: Duration,
}

#[tokio::main]
async fn main() {
    let kills = std::env::args().nth(1).map_or(KILLS_DEFAULT, |kills| kills.parse().unwrap());
    let dir = tempfile::tempdir().unwrap();
    let dev = Dev::ready(dir.path(), &[]).await;
    let client = dev.client().await;
    let map = client.group(GROUP).await.unwrap().map("load");
    let acknowledged: Vec<Acknowledged> = (0..PARTITIONS).map(|_| Acknowledged::default()).collect();
    for partition in 0..PARTITIONS {
        for number in 0..WRITERS_EACH {
            let acknowledged = acknowledged[partition as usize].clone();
            tokio::spawn(write(map.clone(), key(&map, partition, number), acknowledged));
        }
    }
    let admins = View::of(&dev).admins();
    let mut worst_gaps = Vec::new();
    for kill in 0..kills {
        wait_until_healthy(&admins, &acknowledged).await;
        let partition = u32::try_from(kill).unwrap() % PARTITIONS;
        let leaders = leaders(&admins).await;
        let (victim, _) = leaders[&partition].clone();
        let led: Vec<_> = leaders
            .iter()
            .filter(|(_, (node, _))| *node == victim)
            .map(|(id, (_, term))| (*id, *term))
            .collect();
        let pid = dev.node_pid(GROUP, &victim).unwrap();
        let killed_at = Instant::now();
        kill_process(pid, Signal::KILL).unwrap();
        let gaps = watch(&admins, &victim, &led, &acknowledged, killed_at).await;
        println!("kill {kill} of {victim}: {gaps:?}");
        worst_gaps.extend(gaps.values().copied().max_by_key(|gap| gap.gap));
        eventually("the node is restarted", async || {
            dev.node_pid(GROUP, &victim).is_some_and(|new| new != pid)
        })
        .await;
    }
    report("time until another node was leader", worst_gaps.iter().map(|gap| gap.elected).collect());
    report("time without an acknowledged write", worst_gaps.iter().map(|gap| gap.gap).collect());
    Client::close(&client).await;
    dev.stop().await;
}

/// A key that belongs to a partition.
fn key(map: &Map, partition: u32, number: usize) -> String {
    let mut keys = (0..).map(|salt| format!("key-{number}-{salt}"));
    keys.find(|key| map.partition_of(key).get() == partition).unwrap()
}

async fn write(map: Map, key: String, acknowledged: Acknowledged) {
    for value in 0_u64.. {
        if map.put(&key, value.to_string()).await.is_ok() {
            acknowledged.lock().unwrap().push(Instant::now());
        }
    }
}

/// The leader and the term of each partition.
async fn leaders(admins: &[(String, Admin)]) -> BTreeMap<u32, (String, u64)> {
    let mut leaders = BTreeMap::new();
    for Seen { node, replica } in replica_statuses(admins).await {
        let known = leaders.get(&replica.partition).map_or(0, |(_, term)| *term);
        if replica.role() == Role::Leader && replica.term > known {
            leaders.insert(replica.partition, (node, replica.term));
        }
    }
    leaders
}

/// Waits until every replica is running and up to date, and all partitions acknowledge writes.
async fn wait_until_healthy(admins: &[(String, Admin)], acknowledged: &[Acknowledged]) {
    eventually("the group is healthy", async || {
        let replicas = replica_statuses(admins).await;
        let running = replicas.iter().filter(|seen| seen.replica.phase() == Phase::Running).count();
        let leads = |seen: &&Seen| seen.replica.role() == Role::Leader;
        let is_level = replicas.iter().filter(leads).all(|leader| {
            leader.replica.members.iter().all(|member| member.active && member.matched_log_index > 0)
        });
        let are_led = replicas.iter().filter(leads).count() == PARTITIONS as usize;
        running == 3 * PARTITIONS as usize && is_level && are_led
    })
    .await;
    let started = Instant::now();
    let is_written = |times: &Acknowledged| times.lock().unwrap().last().is_some_and(|at| *at > started);
    eventually("all partitions acknowledge writes", async || acknowledged.iter().all(is_written)).await;
    // Wait until the leader's lease has its full length again, and the work after the restart is done.
    sleep(Duration::from_millis(500)).await;
}

/// Waits until every partition that the killed node led acknowledges writes again.
async fn watch(
    admins: &[(String, Admin)],
    victim: &str,
    led: &[(u32, u64)],
    acknowledged: &[Acknowledged],
    killed_at: Instant,
) -> BTreeMap<u32, Gap> {
    let others: Vec<_> = admins.iter().filter(|(node, _)| node != victim).cloned().collect();
    let mut elected: BTreeMap<u32, Duration> = BTreeMap::new();
    let mut written = 0;
    while elected.len() < led.len() || written < led.len() {
        sleep(POLL_INTERVAL).await;
        for (partition, (_, term)) in leaders(&others).await {
            if led.iter().any(|(id, old)| *id == partition && term > *old) {
                elected.entry(partition).or_insert_with(|| killed_at.elapsed());
            }
        }
        // Acknowledgements in flight when the node was killed can arrive slightly later.
        let calm = killed_at + Duration::from_millis(50);
        let is_back = |id: u32| acknowledged[id as usize].lock().unwrap().last().is_some_and(|at| *at > calm);
        written = led.iter().filter(|(id, _)| elected.contains_key(id) && is_back(*id)).count();
    }
    let gap = |id: u32| Gap { elected: elected[&id], gap: longest(&acknowledged[id as usize], killed_at) };
    led.iter().map(|(id, _)| (*id, gap(*id))).collect()
}

/// The longest time between two acknowledgements, starting shortly before `since`.
fn longest(acknowledged: &Acknowledged, since: Instant) -> Duration {
    let times = acknowledged.lock().unwrap();
    let first = times.partition_point(|at| *at < since).saturating_sub(1);
    times[first..].windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
}

fn report(what: &str, mut times: Vec<Duration>) {
    times.sort_unstable();
    let (median, worst) = (times[times.len() / 2], times[times.len() - 1]);
    println!("{what}: median {} ms, worst {} ms of {}", median.as_millis(), worst.as_millis(), times.len());
}
