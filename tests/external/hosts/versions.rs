//! Nodes of two versions in one group, and files from a newer version.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

use synod_client::admin::{Phase, ReplicaName};
use synod_client::stream::Stream;
use synod_client::{ErrorCode, Lock};
use synod_effort::by_effort;
use synod_harness::eventually;
use synod_tests::interface::last_release;
use synod_tests::manual::commands::{Terminal, commands};
use synod_tests::manual::pages::{Page, assert_none};
use synod_tests::running::binary;
use synod_tests::workload::driver::Driver;
use synod_tests::workload::drivers;
use synod_types::{FeatureLevel, MemberId, PartitionId};
use tokio::process::Command;

use crate::agreement::Agreement;
use crate::history_checker::check_history;
use crate::holders::Holders;
use crate::host_cluster::{HostCluster, NODES, Options, run_on_hosts};
use crate::load::Load;
use crate::view::{GROUP, PARTITIONS};

const PROGRESS: u64 = 20;

const SEGMENT_HEADER_BYTES: usize = 64;

/// Increases the format version in the header of a file. The version follows the eight-byte magic number; in identity
/// files and log segments, the checksum of the header comes first.
fn make_newer(file: &mut [u8]) {
    let header_bytes = match &file[..8] {
        b"SYNODSNP" => return file[8] += 100,
        b"SYNODWAL" => SEGMENT_HEADER_BYTES,
        _ => file.len(),
    };
    file[12] += 1;
    let checksum = crc32c::crc32c(&file[12..header_bytes]);
    file[8..12].copy_from_slice(&checksum.to_le_bytes());
}

/// One file of each format, each from a different partition.
fn files(cluster: &HostCluster, node: usize) -> Vec<PathBuf> {
    let dir = cluster.hosts[node].data_dir().join("replicas/default/sample");
    let newest = |dir: &Path| {
        let names = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
        let files = names.filter(|path| path.extension().is_some_and(|kind| kind != "tmp"));
        // Spare segments of the log contain only zeros.
        files.filter(|path| std::fs::read(path).unwrap().first() != Some(&0)).max().unwrap()
    };
    vec![dir.join("0/identity"), newest(&dir.join("1/snapshots")), newest(&dir.join("2/log"))]
}

#[test]
fn f14_files_of_newer_version_are_rejected_and_kept() {
    run_on_hosts(Options::default(), async |cluster| {
        let load = Load::start(&cluster.view, 1).await;
        load.record.progress(PROGRESS).await;
        let node = cluster.leader(0).await;
        cluster.kill(node).await;
        let files = files(cluster, node);
        let before: Vec<_> = files.iter().map(|file| std::fs::read(file).unwrap()).collect();
        let mut newer = before.clone();
        for (file, bytes) in files.iter().zip(&mut newer) {
            make_newer(bytes);
            std::fs::write(file, bytes).unwrap();
        }
        cluster.start(node);
        let name = cluster.view.nodes().nth(node).unwrap();
        let problems = cluster.view.wait_for("the node reports files that it cannot read", |seen| {
            let own = seen.iter().filter(|seen| seen.node == name && seen.replica.phase() == Phase::Outdated);
            let problems: Vec<_> = own.map(|seen| seen.replica.problem.clone()).collect();
            (problems.len() == PARTITIONS).then_some(problems)
        });
        for problem in problems.await {
            assert!(problem.contains("newer version"), "{problem}");
        }
        load.record.progress(PROGRESS).await;
        cluster.kill(node).await;
        for ((file, before), newer) in files.iter().zip(&before).zip(&newer) {
            assert!(std::fs::read(file).unwrap() == *newer, "{} must not be changed", file.display());
            std::fs::write(file, before).unwrap();
        }
        cluster.start(node);
        cluster.view.wait_until_healthy().await;
        let record = load.record.clone();
        load.finish().await;
        check_history(&record.history());
    });
}

/// Arguments that simulate the two versions. Only the new one knows the feature level that allows to decrement counters.
const OLD: &[&str] = &["--simulated-version", "old"];
const NEW: &[&str] = &["--simulated-version", "new"];

/// In place of arguments: the binary of a release, or the current one.
const RELEASE: &[&str] = &["release"];
const CURRENT: &[&str] = &[];

/// The binary of a release.
fn release() -> PathBuf {
    std::env::var_os("SYNOD_OLD_BINARY")
        .expect("SYNOD_OLD_BINARY is not set: run tests/system/processes/upgrade")
        .into()
}

fn version_of(program: &Path) -> String {
    String::from_utf8(std::process::Command::new(program).arg("--version").output().unwrap().stdout).unwrap()
}

/// The binary of a node, and its additional arguments.
pub(crate) fn program(arguments: &'static [&'static str]) -> (PathBuf, &'static [&'static str]) {
    if arguments == RELEASE { (release(), &[]) } else { (binary().to_owned(), arguments) }
}

/// Runs `synod bench` of the release again and again until `stop` is set. No operation may fail.
async fn run_old_client(endpoints: &str, stop: &Cell<bool>) {
    let mut operations = 0;
    while !stop.get() {
        let mut bench = Command::new(release());
        bench.args([
            "bench",
            "--endpoints",
            endpoints,
            "--partitions",
            &PARTITIONS.to_string(),
            "--group",
            GROUP,
        ]);
        bench.args([
            "--mix",
            "put=2,get=2,increment=1,lock=1",
            "--clients",
            "4",
            "--rate",
            "50",
            "--keys",
            "100",
        ]);
        bench.args(["--warmup-s", "0", "--duration-s", "5", "--timeout", "90s", "--output", "json"]);
        let output = bench.kill_on_drop(true).output().await.unwrap();
        // The exit code is also not 0 if all operations of a run are still waiting for an election.
        let report: serde_json::Value = serde_json::from_slice(&output.stdout)
            .unwrap_or_else(|_| panic!("{}", String::from_utf8_lossy(&output.stderr)));
        for operation in report["operations"].as_array().unwrap() {
            assert_eq!(operation["failed"], 0, "the client of the release failed: {report:#}");
            operations += operation["succeeded"].as_u64().unwrap();
        }
    }
    assert!(operations > 0);
    println!("the client \"{}\" completed {operations} operations without an error", release().display());
}

/// At full effort, more messages than a snapshot copies.
fn backlog_len() -> u64 {
    by_effort(12, 300)
}

fn payload(sequence: u64) -> Vec<u8> {
    sequence.to_le_bytes().repeat(32 << 10)
}

/// Consumes the backlog with a new consumer.
async fn read_backlog(backlog: &Stream, consumer: &str) {
    let (consumer, mut sequence) = (backlog.consumer(consumer).await.unwrap(), 0);
    while sequence < backlog_len() {
        for delivery in consumer.fetch().max(4).await.unwrap() {
            sequence += 1;
            assert!(delivery.message.payload == payload(sequence), "message {sequence}");
            assert!(delivery.acknowledge().await.unwrap());
        }
    }
}

/// Saves a snapshot of these partitions on a node.
async fn snapshot(cluster: &HostCluster, node: usize, partitions: Range<u32>) {
    let (_, admin) = cluster.view.admins().swap_remove(node);
    for partition in partitions.map(PartitionId) {
        admin.snapshot(ReplicaName { group: &format!("default/{GROUP}"), partition }).await.unwrap();
    }
}

/// Makes a node the leader of a partition.
async fn lead(cluster: &HostCluster, node: usize, partition: u32) {
    let admins = cluster.view.admins();
    let replicas = admins[node].1.status().await.unwrap().replicas;
    let member = replicas.iter().find(|replica| replica.partition == partition).unwrap().member_id;
    let replica = ReplicaName { group: &format!("default/{GROUP}"), partition: PartitionId(partition) };
    eventually("the node leads the partition", async || {
        let leader = cluster.leader(partition).await;
        if leader != node {
            // If this fails, the next attempt finds the same leader or its successor.
            drop(admins[leader].1.transfer_leadership(replica, Some(MemberId(member))).await);
        }
        cluster.leader(partition).await == node
    })
    .await;
}

/// Waits until every replica has applied the entries that any has now. If the next node stopped before, its partitions would be
/// unavailable for a time that depends on the host, and the sessions of clients could expire.
async fn catch_up(cluster: &HostCluster) {
    cluster.view.wait_until_healthy().await;
    let mut goals = None;
    let caught_up = cluster.view.wait_for("all replicas catch up", |seen| {
        let seen = Some(seen).filter(|seen| seen.len() == NODES * PARTITIONS)?;
        let applied: Vec<_> =
            seen.iter().map(|it| (it.replica.partition, it.replica.applied_log_index)).collect();
        let is_reached = |goal: &(u32, u64)| applied.iter().all(|now| now.0 != goal.0 || now.1 >= goal.1);
        goals.get_or_insert_with(|| applied.clone()).iter().all(is_reached).then_some(())
    });
    caught_up.await;
}

/// The checksums of the files below a directory, except for logs, chunks and unfinished files. The release records each of its
/// starts in the log before it reads the feature level, and the other two are not durable.
fn checksums(dir: &Path) -> BTreeMap<PathBuf, u32> {
    let mut found = BTreeMap::new();
    for path in std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.ends_with("log") || path.ends_with("chunks") || path.extension().is_some_and(|it| it == "tmp")
        {
            continue;
        }
        if path.is_dir() {
            found.extend(checksums(&path));
        } else {
            let checksum = crc32c::crc32c(&std::fs::read(&path).unwrap());
            found.insert(path, checksum);
        }
    }
    found
}

/// Starts the release on data of the latest feature level, which one partition has in a snapshot and the others in the log.
async fn release_rejects_raised_level(cluster: &mut HostCluster, node: usize) {
    snapshot(cluster, node, 0..1).await;
    cluster.kill(node).await;
    let dir = cluster.hosts[node].data_dir().join("replicas");
    let before = checksums(&dir);
    assert!(before.len() >= 2 * PARTITIONS, "each replica has an identity and a snapshot: {before:?}");
    cluster.start_with(node, RELEASE);
    let name = cluster.view.nodes().nth(node).unwrap();
    let problems = cluster.view.wait_for("the release stops", |seen| {
        let own = seen.iter().filter(|seen| seen.node == name && !seen.replica.problem.is_empty());
        // A running replica can have a temporary problem.
        let own = own.filter(|seen| seen.replica.phase() != Phase::Running);
        let problems: Vec<_> = own.map(|seen| (seen.replica.phase(), seen.replica.problem.clone())).collect();
        (problems.len() == PARTITIONS).then_some(problems)
    });
    for (phase, problem) in problems.await {
        println!("{phase:?}: {problem}");
        let names_level = problem.contains(&format!("feature level {}", FeatureLevel::LATEST.get()));
        // The release meets an unknown section of a snapshot before it checks the level.
        let names_snapshot = problem.contains("data of a newer version (section ");
        assert!(
            (names_level || names_snapshot) && problem.contains("update Synod on this node"),
            "{problem}"
        );
        assert_ne!(phase, Phase::Failed, "a controller would replace the replica");
    }
    cluster.kill(node).await;
    assert_eq!(checksums(&dir), before, "the release changed files");
    cluster.start_with(node, CURRENT);
    cluster.view.wait_until_healthy().await;
}

/// Runs a test with a group of the release.
fn run_on_release(level: FeatureLevel, test: impl AsyncFnOnce(&mut HostCluster) + Send) {
    assert_ne!(
        version_of(&release()),
        version_of(binary()),
        "SYNOD_OLD_BINARY must be a release, not this build"
    );
    let options = Options { arguments: RELEASE, feature_level: Some(level), ..Options::default() };
    run_on_hosts(options, async |cluster| {
        cluster.wait_for_feature_level(level).await;
        test(cluster).await;
    });
}

fn client_addresses(cluster: &HostCluster) -> String {
    let addresses: Vec<_> = cluster.view.nodes.iter().map(|node| node.client.as_str()).collect();
    addresses.join(",")
}

/// The clients of a group whose nodes change their version.
struct Upgrade {
    load: Load,
    backlog: Stream,
    lock: Lock,
    last_fence: Cell<u64>,
}

impl Upgrade {
    /// Waits for more writes, and checks that the next fencing token is greater than all earlier ones.
    async fn progress(&self) {
        self.load.record.progress(PROGRESS).await;
        let guard = self.lock.acquire().await.unwrap();
        let fence = guard.fence().get();
        let previous = self.last_fence.replace(fence);
        assert!(fence > previous, "the fencing token {fence} follows {previous}");
        guard.release().await.unwrap();
    }

    /// Replaces the program of a node. The next one starts from a snapshot and a log of the previous one.
    async fn replace(&self, cluster: &mut HostCluster, node: usize, version: &'static [&'static str]) {
        snapshot(cluster, node, 0..PARTITIONS as u32).await;
        self.progress().await;
        cluster.restart_with(node, version).await;
        catch_up(cluster).await;
        self.progress().await;
    }
}

/// Starts a group of the release at a feature level, and loads it with clients of both versions. `roll` must leave this
/// version on all nodes. The group then gets the latest level, and the history of the clients is checked.
fn upgrade_from(level: FeatureLevel, roll: impl AsyncFnOnce(&mut HostCluster, &Upgrade) + Send) {
    run_on_release(level, async |cluster| {
        let (client, group) = cluster.view.client().await;
        let backlog = group.stream("backlog");
        for sequence in 1..=backlog_len() {
            backlog.publish("a", payload(sequence)).await.unwrap();
        }
        let load = Load::start(&cluster.view, 1).await;
        let holders = Holders::start(&cluster.view, &load.record).await;
        let agreement = Agreement::start(&cluster.view);
        let upgrade = Upgrade { load, backlog, lock: group.lock("upgrade"), last_fence: Cell::new(0) };
        let endpoints = client_addresses(cluster);
        let stop = Cell::new(false);
        let steps = async {
            roll(cluster, &upgrade).await;
            // No controller runs, so only the leaders can have raised the level, and no further than they must.
            cluster.wait_for_feature_level(FeatureLevel::OLDEST_SERVED).await;
            cluster.raise_feature_level().await;
            upgrade.progress().await;
            release_rejects_raised_level(cluster, 0).await;
            upgrade.progress().await;
            read_backlog(&upgrade.backlog, "raised").await;
            stop.set(true);
        };
        tokio::join!(steps, run_old_client(&endpoints, &stop));
        assert!(holders.check().await > 0, "no lock was granted");
        client.close().await;
        let record = upgrade.load.record.clone();
        upgrade.load.finish().await;
        check_history(&record.history());
        agreement.check(&cluster.view).await;
    });
}

/// The first new node raises one partition while the release has its majority. The others follow when they get a new leader.
async fn roll_and_raise(cluster: &mut HostCluster, upgrade: &Upgrade) {
    upgrade.replace(cluster, 0, CURRENT).await;
    lead(cluster, 0, 0).await;
    let raised = cluster.view.wait_for("the nodes of the release apply the raise", |seen| {
        let own = seen.iter().filter(|seen| seen.replica.partition == 0);
        let raised = own.filter(|seen| seen.replica.feature_level == FeatureLevel::OLDEST_SERVED.get());
        (raised.count() == NODES).then_some(())
    });
    raised.await;
    for node in 1..NODES {
        upgrade.replace(cluster, node, CURRENT).await;
    }
}

#[test]
fn rolling_upgrade_from_release_at_level_1_loses_nothing() {
    upgrade_from(FeatureLevel::FIRST, roll_and_raise);
}

#[test]
fn rolling_upgrade_from_release_at_level_4_loses_nothing() {
    upgrade_from(FeatureLevel(4), roll_and_raise);
}

#[test]
fn rolling_upgrade_from_release_at_level_5_and_back_loses_nothing() {
    upgrade_from(FeatureLevel(5), async |cluster, upgrade| {
        for version in [CURRENT, RELEASE, CURRENT] {
            for node in 0..NODES {
                upgrade.replace(cluster, node, version).await;
                if version == RELEASE && node == 1 {
                    // Both versions execute the fetches.
                    read_backlog(&upgrade.backlog, "mixed").await;
                }
            }
        }
    });
}

/// Starts the conformance drivers in `SYNOD_DRIVERS`, which has a line `name=command` for each.
async fn start_drivers(cluster: &HostCluster) -> Vec<Driver> {
    let lines =
        std::env::var("SYNOD_DRIVERS").expect("SYNOD_DRIVERS is not set: run tests/system/processes/upgrade");
    let mut drivers = Vec::new();
    for line in lines.lines() {
        let (name, command) = line.split_once('=').unwrap();
        let mut shell = Command::new("bash");
        shell.args(["-c", &format!("exec {command}")]);
        shell.env("SYNOD_ADDRESSES", client_addresses(cluster)).env("SYNOD_TIMEOUT", "60s");
        let (driver, first) = Driver::start(name, shell).await;
        assert_eq!(first["ready"], true, "{name}: {first}");
        drivers.push(driver);
    }
    drivers
}

#[test]
#[ignore = "needs the last release"]
fn sdks_of_release_work_through_a_rolling_upgrade() {
    run_on_release(FeatureLevel(5), async |cluster| {
        let drivers = start_drivers(cluster).await;
        drivers::run(&drivers, async |run| {
            for node in 0..NODES {
                cluster.restart_with(node, CURRENT).await;
                catch_up(cluster).await;
                run.progress(&format!("the upgrade of node {node}")).await;
            }
            cluster.raise_feature_level().await;
            run.progress("the raise").await;
        })
        .await;
    });
}

/// This tests the Rust client of the release with every type. The release cannot read a backup of the latest level, so the
/// pages with backups are missing.
#[tokio::test]
#[ignore = "needs the last release"]
async fn program_of_release_runs_its_manual_with_current_nodes() {
    let program = format!("{} ", release().display());
    let mut problems = Vec::new();
    for name in ["cli.md", "concepts.md", "jobs.md", "operate.md", "primitives.md", "streams.md"] {
        let page = Page::read(last_release().join("manual").join(name).to_str().unwrap());
        let terminal = Terminal::of_release(&last_release()).await;
        for (command, shown) in commands(&page) {
            if let Err(problem) = terminal.run(&command.replace("synod ", &program), &shown).await {
                problems.push(format!("{name}: `{command}`: {problem}"));
            }
        }
    }
    assert_none(&problems);
}

#[test]
fn rolling_upgrade_and_rollback_lose_nothing() {
    let options =
        Options { arguments: OLD, feature_level: Some(FeatureLevel::OLDEST_SERVED), ..Options::default() };
    run_on_hosts(options, async |cluster| {
        let (load, agreement) = (Load::start(&cluster.view, 1).await, Agreement::start(&cluster.view));
        let (client, group) = cluster.view.client().await;
        let counter = group.counter("upgrade");
        counter.set(10).await.unwrap();
        for (node, version) in [(0, NEW), (1, NEW), (0, OLD), (2, NEW), (0, NEW)] {
            let error = counter.decrement(1).await.unwrap_err();
            assert_eq!(error.code(), ErrorCode::NotSupported, "{error}");
            cluster.restart_with(node, version).await;
            cluster.view.wait_until_healthy().await;
            load.record.progress(PROGRESS).await;
        }
        cluster.raise_feature_level().await;
        assert_eq!(counter.decrement(1).await.unwrap(), 9);

        let node = cluster.leader(0).await;
        cluster.restart_with(node, OLD).await;
        let name = cluster.view.nodes().nth(node).unwrap();
        let problems = cluster.view.wait_for("the old version stops", |seen| {
            let own = seen.iter().filter(|seen| seen.node == name && seen.replica.phase() == Phase::Outdated);
            let problems: Vec<_> = own.map(|seen| seen.replica.problem.clone()).collect();
            (problems.len() == PARTITIONS).then_some(problems)
        });
        for problem in problems.await {
            assert!(problem.contains("update Synod on this node"), "{problem}");
        }
        assert_eq!(counter.decrement(1).await.unwrap(), 8);
        load.record.progress(PROGRESS).await;
        cluster.restart_with(node, NEW).await;
        cluster.view.wait_until_healthy().await;
        assert_eq!(counter.get().await.unwrap(), 8);
        client.close().await;
        let record = load.record.clone();
        load.finish().await;
        check_history(&record.history());
        agreement.check(&cluster.view).await;
    });
}
