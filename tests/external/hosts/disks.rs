//! Disk errors, full disks and slow disks under load.

use std::io::Write as _;
use std::os::unix::fs::DirEntryExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use synod_client::ErrorCode;
use synod_client::admin::{Phase, Replica, ReplicaName, Role};
use synod_effort::by_effort;
use synod_harness::{eventually, soon};
use synod_proto::admin::v1::UnfitCause;
use synod_proto::counter::v1 as counter;
use synod_proto::counter::v1::counter_client::CounterClient;
use synod_proto::primitive::v1::PrimitiveReference;
use synod_tests::running::protocol;
use synod_types::{PartitionId, SlotTable};
use tonic::transport::Endpoint;

use crate::agreement::Agreement;
use crate::history_checker::check_history;
use crate::host_cluster::{HostCluster, NODES, Options, run_on_hosts};
use crate::links::Link;
use crate::load::{Load, WRITERS};
use crate::view::{GROUP, PARTITIONS, Seen};
use crate::watchers::Watchers;

const PROGRESS: u64 = 20;

/// A load on the cluster with all its checkers.
struct Run {
    watchers: Watchers,
    load: Load,
    agreement: Agreement,
}

impl Run {
    async fn start(cluster: &HostCluster, value_bytes: usize) -> Self {
        let watchers = Watchers::start(&cluster.view).await;
        let load = Load::start(&cluster.view, value_bytes).await;
        let run = Self { watchers, load, agreement: Agreement::start(&cluster.view) };
        run.load.record.progress(PROGRESS).await;
        run
    }

    async fn check(self, cluster: &HostCluster) {
        let record = self.load.record.clone();
        let last = self.load.finish().await;
        let acknowledged = check_history(&record.history());
        self.watchers.check(&last, &acknowledged).await;
        self.agreement.check(&cluster.view).await;
    }
}

/// The replicas on a node.
async fn replicas(cluster: &HostCluster, node: usize) -> Vec<Replica> {
    let name = cluster.view.nodes().nth(node).unwrap();
    let seen = cluster.view.replica_statuses().await.into_iter();
    seen.filter(|seen| seen.node == name).map(|seen| seen.replica).collect()
}

/// Waits until every replica on a node has stopped because of the disk failure.
async fn wait_until_failed(cluster: &HostCluster, node: usize) {
    wait_until_stopped(cluster, node, Phase::Failed, "the disk failed").await;
}

async fn wait_until_stopped(cluster: &HostCluster, node: usize, phase: Phase, why: &str) {
    let name = cluster.view.nodes().nth(node).unwrap();
    let failed = cluster.view.wait_for("every replica on the node has stopped", |seen| {
        let own = seen.iter().filter(|seen| seen.node == name && seen.replica.phase() == phase);
        let problems: Vec<_> = own.map(|seen| seen.replica.problem.clone()).collect();
        (problems.len() == PARTITIONS).then_some(problems)
    });
    let problems = failed.await;
    assert!(problems.iter().all(|problem| problem.contains(why)), "{problems:?}");
}

#[test]
fn f02_replica_with_disk_error_stops_until_its_process_restarts() {
    run_on_hosts(Options::default(), async |cluster| {
        let run = Run::start(cluster, 1).await;
        for fault in ["sync-error", "write-error"] {
            let node = cluster.leader(0).await;
            cluster.hosts[node].inject_disk_fault(fault, "");
            wait_until_failed(cluster, node).await;
            run.load.record.progress(PROGRESS).await;
            // A working disk is not sufficient: accepted data might have been lost.
            cluster.hosts[node].clear_disk_faults();
            run.load.record.progress(PROGRESS).await;
            let after = replicas(cluster, node).await;
            assert_eq!(after.len(), PARTITIONS);
            assert!(after.iter().all(|replica| replica.phase() == Phase::Failed), "{fault}: {after:#?}");
            cluster.kill(node).await;
            cluster.start(node);
            cluster.view.wait_until_healthy().await;
        }
        run.check(cluster).await;
    });
}

#[test]
fn f02_node_with_full_disk_recovers_without_data_loss() {
    let options = Options {
        volume_bytes: Some(160 << 20),
        feature_level: None,
        arguments: &["--wal-segment-bytes", "4194304", "--snapshot-log-bytes", "4194304"],
    };
    run_on_hosts(options, async |cluster| {
        let run = Run::start(cluster, 1).await;
        let node = cluster.leader(0).await;
        let filler = fill(cluster, node);
        use_up_log_segments(cluster, node).await;
        wait_until_stopped(cluster, node, Phase::Stalled, "the disk is full").await;
        run.load.record.progress(PROGRESS).await;
        std::fs::remove_dir_all(filler).unwrap();
        cluster.view.wait_until_healthy().await;
        run.check(cluster).await;
    });
}

#[test]
fn full_volumes_reject_messages_and_recover_after_a_purge() {
    let options = Options {
        volume_bytes: Some(by_effort(176, 256) << 20),
        feature_level: None,
        arguments: &["--wal-segment-bytes", "4194304", "--snapshot-log-bytes", "16777216"],
    };
    run_on_hosts(options, async |cluster| {
        let (client, group) = cluster.view.client().await;
        let (orders, payload) = (group.stream("orders"), |number: u64| number.to_le_bytes().repeat(32 << 10));
        let mut stored = 0;
        let full = loop {
            match orders.publish("orders", payload(stored)).await {
                Ok(_) => stored += 1,
                Err(error) => break error,
            }
        };
        assert!(full.code() == ErrorCode::ResourceExhausted && full.message().contains("volume"), "{full}");
        assert!(stored > 200, "only {stored} messages of 256 KiB fit");
        cluster.view.wait_until_healthy().await;

        let consumer = orders.consumer("all").await.unwrap();
        let mut read = 0;
        while read < stored {
            for delivery in consumer.fetch().max(4).await.unwrap() {
                assert!(delivery.message.payload == payload(read), "message {read}");
                assert!(delivery.acknowledge().await.unwrap());
                read += 1;
            }
        }
        assert_eq!(orders.purge().await.unwrap(), stored);

        for again in 0..stored / 2 {
            eventually("the purge frees space", async || orders.publish("orders", payload(again)).await)
                .await;
        }
        cluster.view.wait_until_healthy().await;
        client.close().await;
    });
}

#[test]
fn partition_that_fills_the_volumes_of_a_set_leaves_space_for_its_neighbors() {
    let options = Options {
        volume_bytes: Some(by_effort(176, 256) << 20),
        feature_level: None,
        arguments: &["--in-set", "--wal-segment-bytes", "4194304", "--snapshot-log-bytes", "16777216"],
    };
    run_on_hosts(options, async |cluster| {
        let ((client, group), payload) = (cluster.view.client().await, vec![7; 256 << 10]);
        let slots = SlotTable::new(PARTITIONS as u32).unwrap();
        let stream = |partition| {
            let mut names = (0..).map(|number| format!("orders-{number}"));
            group
                .stream(names.find(|it| slots.partition_of(it.as_bytes()) == PartitionId(partition)).unwrap())
        };
        // A snapshot and a new segment can use up the reserve for rejections. The client then retries until its timeout.
        let large = stream(0).request_timeout(Duration::from_secs(2));
        let fill = async || loop {
            match large.publish("orders", payload.clone()).await {
                Err(error) if error.code() != ErrorCode::Timeout => break error,
                _ => {}
            }
        };
        // The first time takes long, and must not count against the time limit below.
        fill().await;
        for partition in (1..PARTITIONS as u32).flat_map(|partition| [partition; 4]) {
            // While the full one uses its reserve for a snapshot, the others can be rejected, too.
            eventually("a neighbor of the full partition accepts a message", async || {
                let full = fill().await;
                assert!(
                    full.code() == ErrorCode::ResourceExhausted && full.message().contains("volume"),
                    "{full}"
                );
                stream(partition).publish("orders", payload.clone()).await
            })
            .await;
        }
        cluster.view.wait_until_healthy().await;
        client.close().await;
    });
}

/// The running replicas on a node that report a problem: partition, problem, and log index of the newest snapshot.
fn problems_of(seen: &[Seen], name: &str) -> Vec<(u32, String, u64)> {
    let own = seen.iter().filter(|seen| seen.node == name && seen.replica.phase() == Phase::Running);
    let replicas = own.map(|seen| &seen.replica).filter(|replica| !replica.problem.is_empty());
    replicas.map(|it| (it.partition, it.problem.clone(), it.snapshot_log_index)).collect()
}

#[test]
fn f02_snapshot_that_does_not_fit_is_reported_and_saved_later() {
    // The preallocated log segments last longer than this test.
    let options = Options {
        volume_bytes: Some(256 << 20),
        feature_level: None,
        arguments: &["--wal-segment-bytes", "16777216", "--snapshot-log-bytes", "1048576"],
    };
    run_on_hosts(options, async |cluster| {
        let run = Run::start(cluster, 1).await;
        let node = cluster.leader(0).await;
        let name = cluster.view.nodes().nth(node).unwrap();
        let filler = fill(cluster, node);
        let problem = request_failing_snapshot(cluster, node).await;
        assert!(problem.contains("snapshot"), "{problem}");
        let seen =
            cluster.view.wait_for("a replica on the node reports that it cannot save a snapshot", |seen| {
                problems_of(seen, &name).into_iter().next()
            });
        let (partition, problem, before) = seen.await;
        assert!(problem.contains("snapshot") && problem.contains(DISK_FULL), "{problem}");
        run.load.record.progress(PROGRESS).await;
        std::fs::remove_dir_all(filler).unwrap();
        wait_until_running(cluster, &name).await;
        let replicas = replicas(cluster, node).await;
        let after = replicas.iter().find(|replica| replica.partition == partition).unwrap();
        assert!(before < after.snapshot_log_index, "{before} {after:?}");
        cluster.view.wait_until_healthy().await;
        run.check(cluster).await;
    });
}

/// Isolates a node from the other nodes, but not from clients, until it can catch up only with snapshots.
async fn fall_behind(cluster: &mut HostCluster, node: usize) {
    set_links_to_others(cluster, node, Link::CUT);
    if protocol() == "Log" {
        // A running node could exclude the others and continue alone.
        cluster.kill(node).await;
        let excluded = cluster.view.wait_for("all primaries have excluded the node", |seen| {
            let leaders = seen.iter().filter(|seen| seen.replica.role() == Role::Leader);
            let known = leaders.filter_map(|seen| seen.replica.configuration.as_ref());
            (known.filter(|known| known.members.len() < NODES).count() == PARTITIONS).then_some(())
        });
        excluded.await;
        cluster.start(node);
    }
    let name = cluster.view.nodes().nth(node).unwrap();
    let behind =
        cluster.view.wait_for("the other logs no longer contain the entries that the node lacks", |seen| {
            let of = |partition: u32| seen.iter().filter(move |seen| seen.replica.partition == partition);
            let is_behind = |partition: u32| {
                let own = of(partition).find(|seen| seen.node == name)?.replica.last_log_index;
                let mut others = of(partition).filter(|seen| seen.node != name);
                let leads = others.clone().any(|seen| seen.replica.role() == Role::Leader);
                (leads && others.all(|seen| own + 1 < seen.replica.first_log_index)).then_some(())
            };
            (0..PARTITIONS as u32).all(|partition| is_behind(partition).is_some()).then_some(())
        });
    behind.await;
}

fn set_links_to_others(cluster: &HostCluster, node: usize, link: Link) {
    let others = (0..NODES).filter(|other| *other != node);
    others.for_each(|other| cluster.network.set_both(node, other, link));
}

#[test]
fn f02_received_snapshot_that_does_not_fit_is_reported_and_retried() {
    let options = Options {
        volume_bytes: Some(256 << 20),
        feature_level: None,
        arguments: &[
            "--wal-segment-bytes",
            "16777216",
            "--snapshot-log-bytes",
            "1048576",
            "--log-tail-bytes",
            "0",
        ],
    };
    run_on_hosts(options, async |cluster| {
        let run = Run::start(cluster, 8 << 10).await;
        let node = cluster.leader(0).await;
        let name = cluster.view.nodes().nth(node).unwrap();
        fall_behind(cluster, node).await;
        let filler = fill(cluster, node);
        set_links_to_others(cluster, node, Link::default());
        let seen = cluster.view.wait_for(
            "a replica on the node reports that it cannot receive a snapshot",
            |seen| {
                problems_of(seen, &name)
                    .into_iter()
                    .map(|(_, problem, _)| problem)
                    .find(|it| it.contains("receive"))
            },
        );
        let problem = seen.await;
        assert!(problem.contains("cannot receive a snapshot") && problem.contains(DISK_FULL), "{problem}");
        run.load.record.progress(PROGRESS).await;
        std::fs::remove_dir_all(filler).unwrap();
        wait_until_running(cluster, &name).await;
        cluster.view.wait_until_healthy().await;
        run.check(cluster).await;
    });
}

/// Waits until every replica on a node is running without problems.
async fn wait_until_running(cluster: &HostCluster, name: &str) {
    let well = cluster.view.wait_for("every replica on the node is running without problems", |seen| {
        let runs = |seen: &&Seen| seen.node == name && seen.replica.phase() == Phase::Running;
        (seen.iter().filter(runs).count() == PARTITIONS && problems_of(seen, name).is_empty()).then_some(())
    });
    well.await;
}

/// The operating system's error message for a full volume.
const DISK_FULL: &str = "No space left on device";

/// Requests snapshots until there is no space for one. Each snapshot can free space, which is filled again.
async fn request_failing_snapshot(cluster: &HostCluster, node: usize) -> String {
    let (_, admin) = cluster.view.admins().swap_remove(node);
    eventually("no space is left for a snapshot", async || {
        fill(cluster, node);
        let replica = ReplicaName { group: GROUP, partition: PartitionId(0) };
        match admin.snapshot(replica).await.map_err(|error| error.to_string()) {
            Err(problem) if problem.contains(DISK_FULL) => Ok(problem),
            other => Err(other),
        }
    })
    .await
}

/// Links the segments below `dir` into `to`, so that their removal frees no space.
fn pin_segments(dir: &Path, to: &Path) {
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        if dir.ends_with("log") {
            // The node can have removed the file, and an earlier call can have linked it.
            let _ = std::fs::hard_link(entry.path(), to.join(entry.ino().to_string()));
        } else {
            pin_segments(&entry.path(), to);
        }
    }
}

/// Fills the volume of a node completely, with files in the returned directory.
fn fill(cluster: &HostCluster, node: usize) -> PathBuf {
    let host = &cluster.hosts[node];
    let path = host.path(&host.data_dir().join("filler"));
    std::fs::create_dir_all(&path).unwrap();
    pin_segments(&host.path(&host.data_dir().join("replicas")), &path);
    let mut file = std::fs::File::options().create(true).append(true).open(path.join("zeros")).unwrap();
    let mut bytes = vec![0; 1 << 20];
    while !bytes.is_empty() {
        if file.write_all(&bytes).is_err() {
            bytes.truncate(bytes.len() / 2);
        }
    }
    path
}

/// Overwrites a large value on each partition until its replica on the node has stalled, or with 32 MiB in all.
async fn use_up_log_segments(cluster: &HostCluster, node: usize) {
    let (_client, group) = cluster.view.client().await;
    let map = group.map("ballast");
    for _ in 0..64 {
        for replica in replicas(cluster, node).await.iter().filter(|it| it.phase() != Phase::Stalled) {
            let mut keys = (0..).map(|number| format!("{number}"));
            let key = keys.find(|key| map.partition_of(key).get() == replica.partition);
            // The outcome can be unknown, because the leader can be the replica that stalls.
            let put = map.put(key.unwrap(), vec![1; 512 << 10]).await;
            // Until it has handed over, it rejects the put.
            let is_expected = |code| matches!(code, ErrorCode::Timeout | ErrorCode::ResourceExhausted);
            assert!(put.as_ref().err().is_none_or(|error| is_expected(error.code())), "{put:?}");
        }
    }
}

/// Waits until a node leads no partition, while writes continue.
async fn wait_until_not_leader(cluster: &HostCluster, node: usize) {
    for partition in 0..PARTITIONS as u32 {
        eventually("another node leads", async || cluster.leader(partition).await != node).await;
    }
}

#[test]
fn f15_node_with_slow_disk_gives_up_leadership_and_does_not_slow_writes() {
    run_on_hosts(Options::default(), async |cluster| {
        let run = Run::start(cluster, 1).await;
        let slow = cluster.leader(0).await;
        cluster.hosts[slow].inject_disk_fault("sync-ms", "1500");
        wait_until_not_leader(cluster, slow).await;
        run.load.record.progress(PROGRESS).await;
        // A write that waits for this disk is now never acknowledged.
        cluster.hosts[slow].inject_disk_fault("sync-hang", "");
        run.load.record.progress(WRITERS + PROGRESS).await;
        cluster.hosts[slow].clear_disk_faults();
        cluster.view.wait_until_healthy().await;
        run.check(cluster).await;
    });
}

/// Waits until every replica on a node reports this cause.
async fn wait_for_cause(cluster: &HostCluster, node: usize, cause: UnfitCause) {
    eventually(cause.as_str_name(), async || {
        replicas(cluster, node).await.iter().filter(|it| it.unfit_cause() == cause).count() == PARTITIONS
    })
    .await;
}

#[test]
#[cfg_attr(short_effort, ignore = "needs the full effort")]
fn f15_node_with_throttled_disk_is_unfit_until_the_disk_recovers() {
    run_on_hosts(Options::default(), async |cluster| {
        let run = Run::start(cluster, 1).await;
        let slow = cluster.leader(0).await;
        cluster.hosts[slow].inject_disk_fault("sync-ms", "150");
        wait_for_cause(cluster, slow, UnfitCause::SlowDisk).await;
        wait_until_not_leader(cluster, slow).await;
        cluster.hosts[slow].clear_disk_faults();
        wait_for_cause(cluster, slow, UnfitCause::Unspecified).await;
        run.check(cluster).await;
    });
}

#[test]
#[cfg_attr(short_effort, ignore = "needs the full effort")]
fn f15_watch_continues_on_a_node_whose_disk_hangs() {
    run_on_hosts(Options::default(), async |cluster| {
        let run = Run::start(cluster, 1).await;
        let partition = SlotTable::new(PARTITIONS as u32).unwrap().partition_of(b"watched").get();
        let node = (cluster.leader(partition).await + 1) % NODES;
        let endpoint = Endpoint::from_shared(format!("http://{}", cluster.view.nodes[node].client)).unwrap();
        let mut client = CounterClient::new(endpoint.connect().await.unwrap());
        let primitive = Some(PrimitiveReference { name: "watched".into(), ..Default::default() });
        let increment = counter::IncrementRequest { primitive: primitive.clone(), delta: 1, wrap: false };
        client.increment(increment.clone()).await.unwrap();
        let watch = client.watch(counter::WatchRequest { primitive, after_position: 0 }).await;
        let mut watch = watch.unwrap().into_inner();
        cluster.hosts[node].inject_disk_fault("sync-hang", "");
        wait_for_cause(cluster, node, UnfitCause::HangingDisk).await;
        client.increment(increment).await.unwrap();
        soon("the event", async { while watch.message().await.unwrap().unwrap().event.is_none() {} }).await;
        cluster.hosts[node].clear_disk_faults();
        wait_for_cause(cluster, node, UnfitCause::Unspecified).await;
        run.check(cluster).await;
    });
}
