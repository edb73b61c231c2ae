//! Backups of running groups, and restores into new ones.

use synod_backup::{Export, Location, Repository, RestorePlan, Settings};
use synod_proto::admin::v1::{
    Configuration, ConfigureRequest, CreateBackupRequest, ExportBackupRequest, PlanRestoreRequest,
    RestoreRequest,
};
use synod_proto::objects::v1::objects_client::ObjectsClient;
use synod_proto::objects::v1::{AppendRequest, CommitRequest, ReadRequest};
use synod_protocol::ProtocolKind;
use synod_replica::Admin;
use synod_types::{Clock as _, MemberId};

use super::*;
use crate::SystemClock;
use crate::host::backup::export;
use crate::host::driver::Mail;
use crate::service::{ask, run_command};

/// Three nodes without replicas.
async fn nodes(configure: impl Fn(&mut Config) + Send + Sync + 'static) -> Cluster {
    Cluster::default().with_config(configure).started(3).await
}

fn base_request() -> CreateBackupRequest {
    CreateBackupRequest { group: GROUP.into(), ..Default::default() }
}

fn location(path: &std::path::Path) -> Location {
    Location::new(path.to_str().unwrap())
}

/// Does what the controller does for protocol Log, and returns the leader.
async fn elect(cluster: &Cluster, epoch: u64) -> usize {
    if cluster.nodes.values().any(|node| node.host.config().protocol == ProtocolKind::Log) {
        let mut members = Vec::new();
        for number in cluster.nodes.keys() {
            members.push(cluster.replica(*number).await.member_id);
        }
        members.sort_unstable();
        let configuration = Some(Configuration { epoch, term: epoch + 1, primary: members[0], members });
        for number in cluster.nodes.keys() {
            let request =
                ConfigureRequest { group: GROUP.into(), partition: 0, configuration: configuration.clone() };
            cluster.admin(*number).await.configure(request).await.unwrap();
        }
    }
    cluster.leader().await
}

async fn restore(cluster: &Cluster, plan: &RestorePlan) -> Result<(), Status> {
    let mut members = Vec::new();
    for number in 0..3 {
        members.push(cluster.prepare(number, 0).await);
    }
    let request =
        RestoreRequest { bootstrap: Some(cluster.settings.request(0, members)), plan: Some(plan.clone()) };
    for number in 0..3 {
        let mut admin = cluster.admin(number).await;
        eventually("the restore ends", async || {
            check(admin.restore(request.clone()).await, |it| {
                it.as_ref().map_or(true, |it| it.get_ref().is_done)
            })
        })
        .await?;
    }
    Ok(())
}

async fn plan(cluster: &Cluster, time_ms: Option<u64>) -> Result<RestorePlan, Status> {
    let request = PlanRestoreRequest { group: GROUP.into(), time_ms, ..Default::default() };
    Ok(cluster.admin(0).await.plan_restore(request).await?.into_inner().plan.unwrap())
}

/// A time after everything that has happened, and before everything that will.
async fn boundary_ms() -> u64 {
    let time_ms = SystemClock.wall_ms() + 2;
    while SystemClock.wall_ms() <= time_ms + 1 {
        sleep(Duration::from_millis(1)).await;
    }
    time_ms
}

/// Waits until the backup has all writes so far, and returns the number of its windows.
async fn stored(cluster: &Cluster, leader: usize) -> usize {
    let now_ms = boundary_ms().await;
    let windows = |replica: &Replica| replica.backup.clone().unwrap_or_default().windows;
    let has_all = |replica: &Replica| windows(replica).last().is_some_and(|window| window.until_ms >= now_ms);
    windows(&cluster.until(leader, "all writes stored", has_all).await).len()
}

async fn group_is_restored_to_a_time(protocol: ProtocolKind) {
    let dir = tempfile::tempdir().unwrap();
    let mut settings = Settings::new(location(dir.path()), "old");
    settings.upload_interval = Duration::from_millis(50);
    let mut old =
        nodes(move |config| (config.protocol, config.backup) = (protocol, Some(settings.clone()))).await;
    old.bootstrap(0).await;
    let mut leader = elect(&old, 1).await;
    stored(&old, leader).await;
    increment(&mut old.counter(leader).await, "hits").await.unwrap();
    old.assert_consistent().await;
    old.stop(leader).await;
    leader = elect(&old, 2).await;
    increment(&mut old.counter(leader).await, "hits").await.unwrap();
    let time_ms = boundary_ms().await;
    increment(&mut old.counter(leader).await, "hits").await.unwrap();
    let base = old.admin(leader).await.create_backup(base_request()).await;
    assert!(base.unwrap().into_inner().time_ms > time_ms);
    assert_eq!(stored(&old, leader).await, 1, "the change of the leader leaves no gap");
    assert!(old.nodes[&leader].host.metrics.page().contains("synod_backup_window_end_timestamp_seconds{"));
    let last_index = old.replica(leader).await.index;

    let source = location(dir.path());
    let new =
        nodes(move |config| (config.protocol, config.restore_from) = (protocol, Some(source.clone()))).await;
    let error = plan(&new, Some(time_ms + 3_600_000)).await.unwrap_err();
    assert!(error.message().contains("outside the window"), "{error}");
    let plan = plan(&new, Some(time_ms)).await.unwrap();
    let error = restore(&new, &RestorePlan { backup_id: "other".into(), ..plan.clone() }).await.unwrap_err();
    assert!(error.message().contains("is missing"), "{error}");
    restore(&new, &plan).await.unwrap();
    let leader = elect(&new, 1).await;
    assert_eq!(increment(&mut new.counter(leader).await, "hits").await.unwrap(), 3);
    assert!(new.replica(leader).await.index > last_index);
    new.assert_consistent().await;

    restore(&new, &plan).await.unwrap();
    assert_eq!(count(&mut new.counter(leader).await, "hits").await, 3, "a restore overwrites nothing");
}

#[tokio::test]
async fn raft_group_is_restored_to_a_time() {
    group_is_restored_to_a_time(ProtocolKind::Raft).await;
}

#[tokio::test]
async fn paxos_group_is_restored_to_a_time() {
    group_is_restored_to_a_time(ProtocolKind::Paxos).await;
}

#[tokio::test]
async fn log_group_is_restored_to_a_time() {
    group_is_restored_to_a_time(ProtocolKind::Log).await;
}

#[tokio::test]
async fn writes_do_not_wait_for_a_store_that_fails() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("blocked"), "").unwrap();
    let mut settings = Settings::new(location(&dir.path().join("blocked/store")), "old");
    settings.upload_interval = Duration::from_millis(50);
    let cluster = nodes(move |config| config.backup = Some(settings.clone())).await.bootstrapped(1).await;
    let leader = cluster.leader().await;
    let fails =
        |replica: &Replica| replica.backup.as_ref().is_some_and(|it| it.problem.contains("cannot create"));
    cluster.until(leader, "problem reported", fails).await;
    assert_eq!(increment(&mut cluster.counter(leader).await, "hits").await.unwrap(), 1);
    std::fs::remove_file(dir.path().join("blocked")).unwrap();
    stored(&cluster, leader).await;
}

#[tokio::test]
async fn group_without_backup_settings_is_exported_to_a_file() {
    let (cluster, dir) = (Cluster::of_partitions(1, 2).await, tempfile::tempdir().unwrap());
    increment(&mut cluster.counter(0).await, "hits").await.unwrap();
    let (mut export, mut streams) = (Export::new(dir.path(), 2).unwrap(), Vec::new());
    for partition in 0..2 {
        let request = ExportBackupRequest { group: GROUP.into(), partition };
        streams.push(cluster.admin(0).await.export_backup(request).await.unwrap().into_inner());
    }
    let mut messages = futures::stream::select_all(streams);
    while !export.is_complete() {
        let message = tokio::time::timeout(DEADLINE, futures::StreamExt::next(&mut messages)).await;
        export.add(&message.unwrap().unwrap().unwrap()).unwrap();
    }
    let file = dir.path().join("group.synod");
    export.write_file(&file, None, &mut |_| {}).unwrap();
    let verified =
        Repository::open(&location(&file)).unwrap().verify(None, None, dir.path(), &mut |_| {}).unwrap();
    let restored: Vec<_> = verified.partitions.into_iter().map(|partition| partition.keys).collect();
    assert_eq!(restored, cluster.replicas(0).await.iter().map(|replica| replica.keys).collect::<Vec<_>>());
}

#[tokio::test]
async fn leadership_is_not_handed_over_during_an_export() {
    let cluster = Cluster::of_partitions(3, 1).await;
    let leader = cluster.leader().await;
    let other = MemberId(cluster.replica((leader + 1) % 3).await.member_id);
    let running = cluster.nodes[&leader].host.running(GROUP, 0).unwrap();
    let mut messages = export(&running).await.unwrap();
    messages.recv().await.unwrap().unwrap();
    cluster.assert_consistent().await;
    let hand_over = async || ask(&running, |answer| Mail::HandOver(other, answer)).await;
    assert_eq!(hand_over().await.map_err(|error| error.code()), Err(ErrorCode::Conflict));
    drop(messages);
    assert_eq!(eventually("the export has ended", hand_over).await, other.get());
}

/// Programs repeat the call after this error, but not after one in the stream.
#[tokio::test]
async fn export_does_not_begin_during_a_transfer() {
    let cluster = Cluster::of_partitions(3, 1).await;
    let running = cluster.nodes[&cluster.leader().await].host.running(GROUP, 0).unwrap();
    cluster.assert_consistent().await;
    let (_, exported) = tokio::join!(biased; run_command(&running, Admin::Transfer(None)), export(&running));
    assert_eq!(exported.err().map(|error| error.code()), Some(ErrorCode::NotLeader));
}

/// A group with a backup and an object. The leader's copy is damaged, and no snapshot can rebuild it. Also returns a read of it.
async fn with_damaged_object(size: usize, store: &std::path::Path) -> (Cluster, usize, ReadRequest) {
    let mut settings = Settings::new(location(store), "old");
    settings.upload_interval = Duration::from_millis(50);
    let configure = move |config: &mut Config| {
        (config.backup, config.file_thresholds.copied_bytes) = (Some(settings.clone()), 0);
    };
    let cluster = Cluster::default().with_config(configure).started(size).await.bootstrapped(1).await;
    let leader = cluster.leader().await;
    stored(&cluster, leader).await;
    let mut objects = ObjectsClient::new(cluster.channel(leader).await);
    let data = vec![7u8; 100_000].into();
    objects
        .append(AppendRequest { primitive: named("files"), upload_id: "upload".into(), number: 0, data })
        .await
        .unwrap();
    let commit = CommitRequest {
        primitive: named("files"),
        name: "report".into(),
        upload_id: "upload".into(),
        chunks: 1,
        size: 100_000,
        ..CommitRequest::default()
    };
    let content = objects.commit(commit).await.unwrap().into_inner().object.unwrap().content;
    let running = cluster.nodes[&leader].host.running(GROUP, 0).unwrap();
    for _ in 0..2 {
        increment(&mut cluster.counter(leader).await, "hits").await.unwrap();
        run_command(&running, Admin::Snapshot).await.unwrap();
    }
    cluster.assert_consistent().await;
    let chunks = cluster.dir.path().join(format!("{leader}/replicas/{GROUP}/0/chunks"));
    let path = std::fs::read_dir(chunks).unwrap().next().unwrap().unwrap().path();
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[50_000] ^= 1;
    std::fs::write(path, bytes).unwrap();
    (cluster, leader, ReadRequest { primitive: named("files"), content, number: 0 })
}

#[tokio::test]
async fn requested_base_waits_for_the_repair_of_a_value() {
    let (store, scratch) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (cluster, leader, _) = with_damaged_object(3, store.path()).await;
    let request = base_request();
    cluster.admin(leader).await.create_backup(request).await.unwrap();
    let from = location(store.path());
    let verify =
        move || Repository::open(&from).unwrap().verify(None, None, scratch.path(), &mut |_| {}).map(drop);
    tokio::task::spawn_blocking(verify).await.unwrap().unwrap();
}

#[tokio::test]
async fn backups_report_a_lost_value_as_a_read_does() {
    let store = tempfile::tempdir().unwrap();
    let (cluster, leader, read) = with_damaged_object(1, store.path()).await;
    let mut admin = cluster.admin(leader).await;
    let of_base = admin.create_backup(base_request()).await.unwrap_err();
    assert!(of_base.message().contains("discard-lost"), "{of_base}");
    let of_export =
        admin.export_backup(ExportBackupRequest { group: GROUP.into(), partition: 0 }).await.unwrap_err();
    let of_read = ObjectsClient::new(cluster.channel(leader).await).read(read).await.unwrap_err();
    for error in [of_base, of_export] {
        assert_eq!((code(&error), error.message()), (ErrorCode::Corrupt, of_read.message()));
    }
    let names_it =
        |replica: &Replica| replica.backup.as_ref().is_some_and(|it| it.problem.contains("discard-lost"));
    cluster.until(leader, "the status names the loss", names_it).await;
}
