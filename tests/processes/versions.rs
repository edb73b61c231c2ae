//! Nodes of two versions in one group, and files from a newer version.

use std::path::{Path, PathBuf};

use synod_client::ErrorCode;
use synod_client::admin::{Phase, ReplicaName};
use synod_tests::running::binary;
use synod_types::{FeatureLevel, PartitionId};

use crate::agreement::Agreement;
use crate::history_checker::check_history;
use crate::host_cluster::{HostCluster, Options, run_on_hosts};
use crate::load::Load;
use crate::view::{GROUP, PARTITIONS};

const PROGRESS: u64 = 20;

const SEGMENT_HEADER_BYTES: usize = 64;

/// Increases the format version in the header of a file. The version follows the eight-byte magic number; in identity
/// files and log segments, the checksum of the header comes first.
fn make_newer(file: &mut [u8]) {
    let header_bytes = match &file[..8] {
        b"SYNODSNP" => return file[8] += 1,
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

/// The binary of a node, and its additional arguments. `make upgrade` replaces the simulated old version with another build.
pub(crate) fn program(arguments: &'static [&'static str]) -> (PathBuf, &'static [&'static str]) {
    match std::env::var_os("SYNOD_OLD_BINARY") {
        Some(old) if arguments == OLD => (old.into(), &[]),
        _ => (binary().to_owned(), arguments),
    }
}

/// Raises the feature level of every partition, as the operator does when all members support it.
async fn raise_feature_level(cluster: &HostCluster, level: FeatureLevel) {
    for partition in 0..PARTITIONS as u32 {
        let leader = cluster.leader(partition).await;
        let (_, admin) = cluster.view.admins().swap_remove(leader);
        let replica = ReplicaName { group: &format!("default/{GROUP}"), partition: PartitionId(partition) };
        admin.raise_feature_level(replica, level).await.unwrap();
    }
}

#[test]
fn rolling_upgrade_and_rollback_lose_nothing() {
    run_on_hosts(Options { arguments: OLD, ..Options::default() }, async |cluster| {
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
        raise_feature_level(cluster, FeatureLevel(2)).await;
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
