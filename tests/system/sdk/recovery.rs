//! Clients continue by themselves after restarts, isolated nodes, outages and idle times. While a quorum is reachable, no call fails.

use std::cell::Cell;
use std::time::Duration;

use futures::future::join_all;
use rustix::process::Signal;
use serde_json::{Value, json};
use synod_effort::by_effort;
use synod_harness::{check, eventually};
use synod_types::PrimitiveKind::{Election, Lock, Queue};
use tokio::time::sleep;

use super::cluster::{Cluster, NODES, PARTITIONS, name_on, nodes_of};
use super::drivers::{self, Driver, Running};
use super::inspector::{Inspector, LONG_MS, Usage};
use super::proxy::Mode;
use super::seed::Choices;
use super::workers;

/// The lease of a leadership that a fault ends. It must outlast the elections of a busy host.
const LEASE_MS: u64 = 30_000;

/// The timeout of a session that only counts writes.
const SESSION_TIMEOUT: Duration = Duration::from_secs(60);

fn candidacy(name: &str, candidate: &str, timeout_ms: u64) -> Value {
    json!({"name": name, "candidate": candidate, "timeoutMs": timeout_ms})
}

/// Increments a counter on each partition. Returns the value of the last one.
async fn count(driver: &Driver) -> u64 {
    let mut value = 0;
    for partition in 0..PARTITIONS {
        let increment = json!({"name": name_on(partition, &format!("{}-count", driver.name)), "delta": 1});
        value = driver.ok("counter.increment", increment).await["value"].as_u64().unwrap();
    }
    value
}

/// A leader is killed, and campaigns again under its name.
async fn restart_under_the_same_name(cluster: &mut Cluster) {
    let lead = async |driver: &Driver| {
        let request = candidacy(&format!("{}-restart", driver.name), "pod-0", LEASE_MS);
        driver.ok("election.campaign", request).await["term"].as_u64().unwrap()
    };
    let (first, second) = (drivers::connect(cluster).await, drivers::connect(cluster).await);
    let before = join_all(first.iter().map(lead)).await;
    drop(first);
    let after = join_all(second.iter().map(lead)).await;
    assert!(before.iter().zip(&after).all(|(before, after)| before < after), "{before:?} {after:?}");
}

/// A leader loop is evicted while it waits, and while it leads.
async fn evict_a_leader_loop(cluster: &Cluster, drivers: &[Driver]) {
    let inspector = Inspector::new(cluster).await;
    for (session, driver) in (200..).zip(drivers) {
        let name = format!("{}-evicted", driver.name);
        inspector.enter(&name, session).await;
        let mut leader = driver.run("election.lead", candidacy(&name, "c", LONG_MS)).await;
        for candidate in ["c", "inspector"] {
            inspector.until(Election, &name, |usage| usage.waiting == 1).await;
            inspector.evict(&name, candidate).await;
        }
        leader.next("leading").await;
        inspector.evict(&name, "c").await;
        leader.next("stopped").await;
        leader.next("leading").await;
    }
}

/// Clients wait for a lock and for a leadership, while each replica in turn is cut off from the others, but not from them.
async fn wait_on_an_isolated_node(cluster: &mut Cluster, drivers: &[Driver]) {
    for node in nodes_of(0) {
        let [lock, election] = ["lock", "election"].map(|it| name_on(0, &format!("{it}-without-{node}")));
        let inspector = Inspector::new(cluster).await;
        inspector.acquire(Lock, &lock).await;
        inspector.enter(&election, node as u64).await;
        let waiters = join_all(drivers.iter().map(async |driver| {
            let take = async |op, request, give_back| {
                let (id, outcome, _) = driver.begin(op, request).await;
                outcome.unwrap_or_else(|error| panic!("{}: {op}: {error}", driver.name));
                driver.ok(give_back, json!({"of": id})).await;
            };
            tokio::join!(
                take(
                    "lock.acquire",
                    json!({"name": lock, "leaseMs": LONG_MS, "waitMs": LONG_MS}),
                    "lock.release"
                ),
                take("election.campaign", candidacy(&election, &driver.name, LONG_MS), "election.resign"),
            );
        }));
        let fault = async {
            for (kind, name) in [(Lock, &lock), (Election, &election)] {
                inspector.until(kind, name, |usage| usage.waiting == drivers.len() as u64).await;
            }
            cluster.isolate(node, true);
            let inspector = Inspector::without(cluster, node).await;
            inspector.release(Lock, &lock).await;
            inspector.evict(&election, "inspector").await;
        };
        tokio::join!(waiters, fault);
        cluster.isolate(node, false);
    }
}

/// The leader loop, a waiting candidate, a worker and a watch of one client.
struct Program<'a> {
    driver: &'a Driver,
    leader: Running<'a>,
    term: u64,
    worker: Running<'a>,
    watch: Running<'a>,
}

impl<'a> Program<'a> {
    async fn start(driver: &'a Driver, fault: &str, lease_ms: u64) -> Self {
        let name = |what| format!("{}-{fault}-{what}", driver.name);
        let mut leader = driver.run("election.lead", candidacy(&name("election"), "c", lease_ms)).await;
        let term = leader.next("leading").await["leading"].as_u64().unwrap();
        let worker = workers::start(driver, Queue, &name("queue"), LONG_MS, 0).await;
        Self {
            driver,
            leader,
            term,
            worker,
            watch: driver.run("map.watch", json!({"name": name("map")})).await,
        }
    }

    async fn until_connected(&self, expected: bool) {
        eventually(&format!("{} reports connected={expected}", self.driver.name), async || {
            let connected = self.driver.ok("state", json!({})).await["connected"] == true;
            let stale = self.driver.ok("watch.stale", json!({"of": self.watch.id})).await["stale"] == true;
            check((connected, stale), |state| *state == (expected, !expected))
        })
        .await;
    }

    /// Checks that all parts still work, and that they stop cleanly.
    async fn finish(mut self, inspector: &Inspector, fault: &str) {
        let name = |what| format!("{}-{fault}-{what}", self.driver.name);
        assert_eq!(self.watch.received(), None, "{}", name("map"));
        self.until_connected(true).await;
        self.driver.ok("map.put", json!({"name": name("map"), "key": "k", "value": ""})).await;
        self.watch.next("event").await;
        // A request that a failed node has left behind would take the message.
        inspector.until(Queue, &name("queue"), |usage| usage.waiting > 0).await;
        inspector.add(Queue, &name("queue"), 0..1).await;
        let (value, deliveries) = workers::started(&mut self.worker).await;
        assert_eq!(deliveries, 1, "{}", name("queue"));
        workers::finish(&self.worker, &value, false).await;
        self.leader.cancel().await;
        self.leader.next("stopped").await;
        self.leader.next("ended").await;
        inspector.until(Queue, &name("queue"), |usage| usage.held == 0).await;
        self.worker.cancel().await;
        self.worker.next("ended").await;
        for (kind, what) in [(Election, "election"), (Queue, "queue")] {
            inspector.until(kind, &name(what), |usage| *usage == Usage::default()).await;
        }
    }
}

/// No node is reachable for longer than a lease. The leader loop stops its function and leads again, and a candidate keeps waiting.
async fn outlast_an_outage(cluster: &mut Cluster, drivers: &[Driver]) {
    let mut programs =
        join_all(drivers.iter().map(|driver| Program::start(driver, "outage", LEASE_MS))).await;
    let inspector = Inspector::new(cluster).await;
    inspector.enter("waited", 100).await;
    let candidates = join_all(drivers.iter().map(async |driver| {
        let (id, outcome, _) =
            driver.begin("election.campaign", candidacy("waited", &driver.name, LEASE_MS)).await;
        outcome.unwrap_or_else(|error| panic!("{}: {error}", driver.name));
        driver.ok("election.resign", json!({"of": id})).await;
    }));
    let fault = async {
        inspector.until(Election, "waited", |usage| usage.waiting == drivers.len() as u64).await;
        cluster.proxies.send_replace(Mode::Stall);
        for program in &mut programs {
            assert_eq!(program.leader.next("stopped").await["stopped"], program.term);
            program.until_connected(false).await;
        }
        inspector.until(Election, "waited", |usage| usage.waiting == 0).await;
        cluster.proxies.send_replace(Mode::Pass);
        inspector.evict("waited", "inspector").await;
    };
    tokio::join!(candidates, fault);
    for mut program in programs {
        assert!(program.leader.next("leading").await["leading"].as_u64().unwrap() > program.term);
        program.finish(&inspector, "outage").await;
    }
}

/// Each node is stopped or killed, and started again. Every write succeeds and counts once, and no leadership ends.
async fn roll(cluster: &mut Cluster, drivers: &[Driver], choices: &mut Choices) {
    let programs = join_all(drivers.iter().map(|driver| Program::start(driver, "update", LONG_MS))).await;
    let is_over = Cell::new(false);
    let writers = join_all(drivers.iter().map(async |driver| {
        let mut expected = count(driver).await;
        while !is_over.get() {
            expected += 1;
            assert_eq!(count(driver).await, expected, "{}", driver.name);
            synod_tests::workload::pace(Duration::from_millis(30)).await;
        }
    }));
    let update = async {
        for node in NODES {
            if choices.below(2) == 0 {
                cluster.terminate(node).await
            } else {
                cluster.group.stop(node).await
            }
            cluster.rejoin(node).await;
        }
        is_over.set(true);
    };
    tokio::join!(writers, update);
    let inspector = Inspector::new(cluster).await;
    join_all(programs.into_iter().map(|program| program.finish(&inspector, "update"))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[cfg_attr(short_effort, ignore = "needs the full effort")]
async fn clients_recover_from_one_fault_after_another() {
    let (mut cluster, mut choices) = (Cluster::start().await, Choices::new());
    let drivers = drivers::connect(&cluster).await;
    for fault in choices.shuffled(["restart", "eviction", "isolation", "outage", "update"]) {
        println!("{fault}");
        match fault {
            "restart" => restart_under_the_same_name(&mut cluster).await,
            "eviction" => evict_a_leader_loop(&cluster, &drivers).await,
            "isolation" => wait_on_an_isolated_node(&mut cluster, &drivers).await,
            "outage" => outlast_an_outage(&mut cluster, &drivers).await,
            _ => roll(&mut cluster, &drivers, &mut choices).await,
        }
    }
}

/// The clients outlast their sessions, grants and connections. Then their nodes restart, or a leader is paused.
#[tokio::test]
async fn first_write_after_an_idle_time_succeeds_despite_a_fault() {
    let mut cluster = Cluster::start().await;
    let (before_stop, before_pause) = (drivers::connect(&cluster).await, drivers::connect(&cluster).await);
    join_all(before_stop.iter().chain(&before_pause).map(count)).await;
    // The length of the idle time. At short effort, only the grants end.
    sleep(by_effort(super::controller::LIFETIME, SESSION_TIMEOUT) + Duration::from_secs(3)).await;
    for node in NODES {
        cluster.terminate(node).await;
        cluster.rejoin(node).await;
    }
    assert!(join_all(before_stop.iter().map(count)).await.iter().all(|value| *value == 3));
    for driver in &before_pause {
        // A read connects, and does not use the session.
        driver.ok("counter.get", json!({"name": "any"})).await;
    }
    let node = cluster.group.leader_of(0).await;
    cluster.signal(node, Signal::STOP);
    assert!(join_all(before_pause.iter().map(count)).await.iter().all(|value| *value == 4));
}
