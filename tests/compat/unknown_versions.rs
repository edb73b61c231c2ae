//! Data of a newer version is reported as such, and stays as it is.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use prost::Message as _;
use synod_client::ErrorCode;
use synod_client::admin::{Admin, Phase, ReplicaName};
use synod_node::{Opened, ReplicaDir};
use synod_proto::admin::v1::DiscardRequest;
use synod_proto::admin::v1::admin_client::AdminClient;
use synod_proto::log::v1::proposal::Body;
use synod_proto::log::v1::{Batch, Proposal, RaiseFeatureLevel};
use synod_protocol::{Entry, EntryKind};
use synod_replica::{Features, SnapshotJob};
use synod_storage::disk::RealDisk;
use synod_storage::snapshot::{SnapshotId, SnapshotMeta};
use synod_storage::wal;
use synod_types::{MemberId, PartitionId};

use super::archive::{files, start, unpack, with_standard_ports};
use super::data::repeats_reads;

const ARCHIVE: &str = "2179b389-raft";

fn replica(dir: &Path, node: u32, partition: u32) -> PathBuf {
    dir.join(format!(".synod/default/sample/node-{node}/replicas/default/sample/{partition}"))
}

/// The files in a folder of a replica, in the order of their names.
fn sorted(dir: &Path) -> Vec<PathBuf> {
    files(dir).into_keys().filter(|name| name != Path::new("lock")).map(|name| dir.join(name)).collect()
}

/// Gives a file version 9, and a layout of which only the magic number and the version are known.
fn make_newer(file: &Path, magic: &[u8; 8]) {
    let mut bytes = [&magic[..], &[0x5a; 120]].concat();
    let version = if magic == b"SYNODSNP" { 8 } else { 12 };
    bytes[version..version + 4].copy_from_slice(&9_u32.to_le_bytes());
    std::fs::write(file, bytes).unwrap();
}

/// Opens a replica as a version that has one more feature level.
fn open_as_newer(path: &Path) -> (ReplicaDir, Opened) {
    let dir = ReplicaDir::new(Arc::new(RealDisk), path.to_owned(), 8 << 20, Features::simulated_successor());
    let mut opened = dir.open(&dir.identity().unwrap().unwrap()).unwrap();
    for entry in &opened.start.entries {
        opened.machine.apply_ignoring_membership(entry).unwrap();
    }
    (dir, opened)
}

/// Commits an entry that raises the feature level, and saves a snapshot after it if requested.
fn raise_level(path: &Path, with_snapshot: bool) {
    let (dir, Opened { mut wal, mut machine, mut snapshot, start, .. }) = open_as_newer(path);
    let body = Some(Body::RaiseFeatureLevel(RaiseFeatureLevel {
        level: Features::simulated_successor().supported().get(),
    }));
    let batch = Batch { proposals: vec![Proposal { body, ..Proposal::default() }], ..Batch::default() };
    let (term, index, data) =
        (start.hard_state.term, machine.applied().log_index.next(), batch.encode_to_vec());
    let entries = &[wal::Entry { term, index, payload: data.clone().into(), ..Default::default() }];
    let hard_state = Some(wal::HardState { term, vote: MemberId(0), commit: index });
    wal.append(&wal::Batch { entries, hard_state, snapshot_mark: None }).unwrap();
    wal.sync().unwrap();
    if with_snapshot {
        machine.apply(&Entry { term, index, kind: EntryKind::Normal, data: data.into() }).unwrap();
        (snapshot.index, snapshot.term) = (index, term);
        let (state, history) = (machine.store().snapshot(), machine.history().clone());
        dir.save_snapshot(SnapshotJob { metadata: snapshot, state, history }, || {}).unwrap();
    }
}

fn add_section(path: &Path) {
    let (dir, Opened { machine, .. }) = open_as_newer(path);
    let id = SnapshotId { index: machine.applied().log_index, term: machine.applied().term };
    let meta = SnapshotMeta { id, header: Default::default() };
    let mut writer = dir.snapshots().unwrap().writer(&meta, machine.store().snapshot()).unwrap();
    writer.section(200, b"key", b"value").unwrap();
    writer.step(u64::MAX).unwrap();
    writer.finish().unwrap();
}

/// A change of a replica's directory, and what its error must name.
type Case = (fn(&Path), &'static str);

/// Applies one case to each partition of one node, and runs the group.
fn check(cases: [Case; 3]) {
    let unpacked = unpack(ARCHIVE);
    let dir = unpacked.path();
    let paths = [0, 1, 2].map(|partition| replica(dir, 2, partition));
    for (path, (change, _)) in paths.iter().zip(cases) {
        change(path);
        // The start of a replica removes such files: unfinished ones, chunks and segments of the archive.
        std::fs::create_dir_all(path.join("chunks")).unwrap();
        for leftover in ["chunks/1.chunk", "snapshots/writing.tmp", "log/preparing.tmp"] {
            std::fs::write(path.join(leftover), "of a newer version").unwrap();
        }
    }
    let before = paths.each_ref().map(|path| files(path));
    with_standard_ports(async || {
        let dev = start(dir);
        let admin = Admin::new("127.0.0.1:5701").unwrap();
        for (partition, (_, named)) in (0..).zip(cases) {
            let name = ReplicaName { group: "default/sample", partition: PartitionId(partition) };
            let status = async || {
                let replicas = admin.status().await.ok()?.replicas;
                replicas.into_iter().find(|replica| replica.partition == partition)
            };
            let replica = synod_harness::eventually("the replica stops", &status).await;
            let problem = &replica.problem;
            assert_eq!(replica.phase(), Phase::Outdated, "{problem}");
            assert!(problem.contains(named) && problem.contains("update Synod on this node"), "{problem}");
            let prepared = admin.prepare(name).await.unwrap_err();
            let request =
                DiscardRequest { group: name.group.into(), partition, member_id: replica.member_id.max(1) };
            let status = AdminClient::connect("http://127.0.0.1:5701")
                .await
                .unwrap()
                .discard(request)
                .await
                .unwrap_err();
            let discarded = synod_types::Error::from(synod_proto::types::v1::Error::from_status(&status));
            assert_eq!([prepared.code(), discarded.code()], [ErrorCode::NotSupported; 2]);
            assert_no_bad_advice(&format!("{problem} {prepared} {discarded}"));
        }
        // The supervisor has planned its next step for these replicas, and the others serve the data.
        dev.wait_for_stderr("the replica then continues with its data").await;
        repeats_reads(dir).await;
        let output = dev.stop().await;
        assert_no_bad_advice(&format!("{}{}", output.out, output.err));
    });
    for (path, before) in paths.iter().zip(before) {
        assert!(files(path) == before, "\"{}\" was changed", path.display());
    }
}

fn assert_no_bad_advice(text: &str) {
    for word in ["damaged", "corrupt", "delete", "replac", "away"] {
        assert!(!text.contains(word), "\"{word}\" in: {text}");
    }
}

#[test]
fn newer_identity_snapshot_and_log_are_kept() {
    check([
        (|dir| make_newer(&dir.join("identity"), b"SYNOD-ID"), "format version 9"),
        (|dir| make_newer(&sorted(&dir.join("snapshots"))[1], b"SYNODSNP"), "format version 9"),
        (|dir| make_newer(&sorted(&dir.join("log"))[0], b"SYNODWAL"), "format version 9"),
    ]);
}

#[test]
fn newer_files_that_the_start_does_not_need_are_kept() {
    check([
        (|dir| make_newer(&sorted(&dir.join("snapshots"))[0], b"SYNODSNP"), "format version 9"),
        (|dir| make_newer(&sorted(&dir.join("log"))[1], b"SYNODWAL"), "format version 9"),
        (|dir| std::fs::write(dir.join("protocol"), "chain").unwrap(), "protocol \"chain\""),
    ]);
}

#[test]
fn newer_content_in_known_formats_is_kept() {
    check([
        (|dir| raise_level(dir, true), "feature level 7"),
        (|dir| raise_level(dir, false), "feature level 7"),
        (add_section, "section 200"),
    ]);
}

#[test]
fn newer_state_of_dev_is_kept() {
    for (known, newer, named) in [
        ("version: 1", "version: 9", "format version 9"),
        ("  nodes:", "  zones: 3\n  nodes:", "unknown field `zones`"),
        ("type: Raft", "type: Chain", "unknown variant `Chain`"),
    ] {
        let unpacked = unpack(ARCHIVE);
        let (dir, state) = (unpacked.path(), unpacked.path().join(".synod/state.yaml"));
        std::fs::write(&state, std::fs::read_to_string(&state).unwrap().replacen(known, newer, 1)).unwrap();
        let data = || {
            files(dir).into_iter().filter(|(path, _)| !path.ends_with("supervisor.lock")).collect::<Vec<_>>()
        };
        let before = data();
        with_standard_ports(async || {
            let output = start(dir).ended().await;
            assert!(!output.status.success());
            assert!(
                output.err.contains(named) && output.err.contains("use a newer version"),
                "{}",
                output.err
            );
            assert_no_bad_advice(&output.err);
        });
        assert!(data() == before, "the data directory was changed");
    }
}
