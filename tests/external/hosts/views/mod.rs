//! Each fault, and what `synod status`, the console, the probes, the alerts and the dashboard must show during it.
//!
//! Each row is a test. They need `prometheus` in the path: `.ci/run views` runs them.

mod clients;
mod faults;
mod observers;
mod prometheus;
mod site;

use std::time::{Duration, Instant};

use synod_harness::{check, eventually};

use self::clients::{Calls, Clients, EtcdWatch, list_alarms};
use self::faults::Fault;
use self::observers::{DISK, Expected, LEADERLESS, Probes, STATE, UNFIT, show, show_no_problem};
use self::site::run_on_site;
use crate::host_cluster::NODES;
use crate::load::Load;

/// The nodes with the fault, by their role in the partition of etcd's keyspace.
#[derive(Clone, Copy)]
enum On {
    Leader,
    Follower,
    Followers,
    All,
}

macro_rules! table {
    ($($name:ident: $spec:literal, $fault:ident on $on:ident, calls $calls:ident, $expected:expr;)*) => {$(
        #[test]
        fn $name() {
            run_row($spec, Fault::$fault, On::$on, Calls::$calls, $expected);
        }
    )*};
}

table! {
    hanging_disk: "sets: 1, balanceLeaders: false", HangingDisk on Follower, calls Succeed, Expected {
        exit_code: 5,
        console: "warning",
        text: ["its disk hangs", "replace the volume"],
        probes: Probes::Unready("its disk hangs"),
        alerts: &[("SynodReplicaUnfit", "disk hangs. Check the volume")],
        panel: (UNFIT, 3.0),
    };
    all_disks_hang: "sets: 1", HangingDisk on All, calls TimeOut, Expected {
        exit_code: 5,
        console: "warning",
        text: ["its disk hangs", "replace the volume"],
        probes: Probes::Unready("its disk hangs"),
        alerts: &[("SynodDisksHang", "Check the storage system")],
        panel: (UNFIT, 9.0),
    };
    disks_of_followers_hang: "sets: 1, balanceLeaders: false", HangingDisk on Followers, calls TimeOut, Expected {
        exit_code: 5,
        console: "warning",
        text: ["its disk hangs", "replace the volume"],
        probes: Probes::Unready("its disk hangs"),
        alerts: &[("SynodDisksHang", "Check the storage system"), ("SynodNoCommits", "reach no quorum")],
        panel: (UNFIT, 9.0),
    };
    slow_disk: "sets: 1", SlowDisk on Leader, calls Succeed, Expected {
        exit_code: 5,
        console: "warning",
        text: ["its disk is much slower", "check the volume for throttling"],
        probes: Probes::Unhealthy("its disk is much slower"),
        alerts: &[("SynodReplicaUnfit", "throttling")],
        panel: (UNFIT, 3.0),
    };
    full_state: "limits: {stateBytes: 16Mi}", FullState on All, calls AreRejected, Expected {
        exit_code: 0,
        console: "warning",
        text: ["the state has reached the limit", "delete data"],
        probes: Probes::Unhealthy("ALARM NOSPACE"),
        alerts: &[("SynodStateFull", "Delete data"), ("SynodStateNearLimit", "Delete data")],
        panel: (STATE, 0.99),
    };
    full_set: "sets: 1, limits: {stateBytes: 16Mi}", FullState on All, calls AreRejected, Expected {
        exit_code: 0,
        console: "warning",
        text: ["the state has reached the limit", "delete data"],
        probes: Probes::Unhealthy("ALARM NOSPACE"),
        alerts: &[
            ("SynodStateFull", "Delete data"),
            ("SynodStateNearLimit", "Delete data"),
            ("SynodSetNearLimit", "spec.sets"),
        ],
        panel: (STATE, 0.99),
    };
    full_volume: "", FullVolume on Leader, calls Succeed, Expected {
        exit_code: 5,
        console: "warning",
        text: ["its volume is full", "raise spec.storage.size"],
        probes: Probes::Unhealthy("its volume is full"),
        alerts: &[("SynodReplicaUnfit", "volume is full"), ("SynodVolumeFull", "spec.storage.size")],
        panel: (DISK, 1.0),
    };
    all_volumes_full: "", FullVolume on All, calls AreRejected, Expected {
        exit_code: 0,
        console: "warning",
        text: ["too full for more data", "raise spec.storage.size"],
        probes: Probes::Ready,
        alerts: &[("SynodVolumeFull", "spec.storage.size"), ("SynodDiskNearLimit", "spec.storage.size")],
        panel: (DISK, 1.0),
    };
    cut_off_node: "sets: 1", CutOff on Follower, calls Succeed, Expected {
        exit_code: 5,
        console: "warning",
        text: ["cannot reach a leader", "check the network"],
        probes: Probes::Unready("has no leader"),
        alerts: &[("SynodReplicaUnfit", "Check the network")],
        panel: (UNFIT, 3.0),
    };
    all_nodes_cut_off: "", CutOff on All, calls TimeOut, Expected {
        exit_code: 5,
        console: "warning",
        text: ["cannot reach a leader", "check the network"],
        probes: Probes::Unready("has no leader"),
        alerts: &[("SynodNoLeader", "check the network")],
        panel: (LEADERLESS, 3.0),
    };
    all_nodes_down: "", Down on All, calls TimeOut, Expected {
        exit_code: 5,
        console: "unavailable",
        text: ["no member responds", "start these nodes"],
        probes: Probes::Silent,
        alerts: &[("SynodNoQuorum", "Start the missing replicas"), ("SynodNoLeader", "Start its replicas")],
        panel: (LEADERLESS, 3.0),
    };
}

/// Longer than a replica needs for any verdict about its fitness.
const HEALTHY_TIME: Duration = Duration::from_secs(20);

#[test]
fn healthy_group_under_load_raises_nothing() {
    // During a transfer, a partition has no leader for a moment.
    run_on_site("sets: 1, balanceLeaders: false", async |site| {
        eventually("no view shows a problem", async || show_no_problem(site).await).await;
        let (load, start) = (Load::start(&site.view, 1 << 10).await, Instant::now());
        while start.elapsed() < HEALTHY_TIME {
            load.record.progress(20).await;
            show_no_problem(site).await.unwrap();
        }
        for title in ["Requests", "Log sync, 99th percentile"] {
            assert!(prometheus::panel(title).await.unwrap() > 0.0, "{title}");
        }
        let raised = prometheus::query("last_over_time(ALERTS[20s])").await.unwrap();
        assert!(raised.is_empty(), "{raised:?}");
        load.finish().await;
    });
}

fn run_row(spec: &str, fault: Fault, on: On, calls: Calls, expected: Expected) {
    run_on_site(spec, async |site| {
        let clients = Clients::start(&site.view).await;
        eventually("no view shows a problem", async || show_no_problem(site).await).await;
        let normal = clients.put_latency().await;
        let leader = site.etcd_leader().await;
        let nodes = match on {
            On::Leader => vec![leader],
            On::Follower => vec![(leader + 1) % NODES],
            On::Followers => (0..NODES).filter(|node| *node != leader).collect(),
            On::All => (0..NODES).collect(),
        };
        let others = match calls {
            Calls::TimeOut => Probes::Unready("commits no writes"),
            _ => Probes::Ready,
        };
        let mut watch = EtcdWatch::start(site, nodes[0]).await;

        let paused = fault.inject(site, &clients, &nodes).await;
        if calls == Calls::Succeed {
            print_figure(fault, &clients, &mut watch, normal).await;
        }
        eventually("all views show the fault", async || {
            fault.sustain(site, &nodes).await;
            show(site, &expected, &nodes, others).await?;
            clients.check(calls).await
        })
        .await;
        if fault == Fault::HangingDisk && calls == Calls::TimeOut {
            assert_eq!(
                list_alarms(site, leader).await.unwrap_err().message(),
                "etcdserver: request timed out"
            );
        }
        if fault == Fault::CutOff {
            watch.ends().await;
        } else if calls == Calls::Succeed {
            watch.receives("while unfit").await;
        }

        drop(paused);
        fault.repair(site, &clients, &nodes).await;
        eventually("all views recover", async || show_no_problem(site).await).await;
        clients.check(Calls::Succeed).await.unwrap();
        list_alarms(site, leader).await.unwrap();
    });
}

/// Measures how long clients notice a fault that has just begun.
async fn print_figure(fault: Fault, clients: &Clients, watch: &mut EtcdWatch, normal: Duration) {
    let start = Instant::now();
    if fault == Fault::HangingDisk {
        // A sync that has begun before the fault might cover the first write.
        watch.receives("first").await;
        watch.receives("second").await;
        println!("\nfigure: an etcd watch on a hanging disk continues after {:.1?}", start.elapsed());
    } else if fault == Fault::SlowDisk {
        let latency = eventually("puts are fast again", async || {
            check(clients.put_latency().await, |latency| *latency <= 2 * normal)
        })
        .await;
        println!(
            "\nfigure: with syncs of 150 ms on one node, the 90th percentile of puts is {latency:.1?} after {:.1?}; \
             normally {normal:.1?}",
            start.elapsed()
        );
    }
}
