//! What a move carries over, and the way back.

use std::time::{Duration, Instant};

use synod_harness::{eventually, soon};
use synod_proto::etcd::etcdserverpb::request_op::Request::RequestPut;
use synod_proto::etcd::etcdserverpb::*;
use tokio::time::sleep;
use tonic::Code;

use super::client::{below, put, user};
use super::load::Load;
use super::site::{ABORT, CONFIRMED, Plan, Site, Version};

#[tokio::test]
#[ignore = "needs ETCD"]
async fn clients_keep_writes_events_and_locks_through_a_move_and_back_with_real_etcd() {
    let mut site = Site::start(Plan::THREE).await;
    let mut load = Load::start(site.client()).await;
    let command = site.paused_at("freeze", CONFIRMED).await;
    site.assert_etcd_serves("catching-up").await;
    load.progresses().await;
    command.exits(0, &[", lag ", "writes paused for "]).await;
    site.assert_synod_serves().await;
    site.import(CONFIRMED).succeeds().await;
    site.import(ABORT).exits(4, &["the move is complete"]).await;
    load.verify_move().await;

    let revision = site.synod("keyspace freeze etcd").succeeds().await.out.trim().parse().unwrap();
    site.client().assert_rejects(put("probe", ""), Code::Unavailable).await;
    // The snapshot has no history for a watch that lags.
    load.has_watched(revision).await;
    site.move_back().await;
    load.verify(3).await;
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn certificates_keep_working_and_users_that_change_during_the_freeze_are_moved() {
    for version in Version::ALL {
        let site = Site::start(Plan { version, has_tls: true, ..Plan::ONE }).await;
        let mut root = site.client();
        root.call(user("alice", "old")).await;
        root.call(user("bob", "old")).await;
        root.enable_users("secret").await;
        let mut load = Load::start(site.client()).await;
        std::fs::write(site.path("password"), "secret\n").unwrap();
        let options = [CONFIRMED, &["--from-user=root", "--from-password-file=password"]].concat();
        let command = site.paused_at("finish", &options).await;
        root.call(AuthUserChangePasswordRequest {
            name: "alice".into(),
            password: "new".into(),
            ..Default::default()
        })
        .await;
        root.call(AuthUserDeleteRequest { name: "bob".into() }).await;
        command.exits(0, &["step thaw"]).await;

        load.verify_move().await;
        assert_eq!(root.call(AuthUserListRequest {}).await.users, ["alice", "root"]);
        let login = |password: &str| AuthenticateRequest { name: "alice".into(), password: password.into() };
        root.call(login("new")).await;
        root.assert_rejects(login("old"), Code::InvalidArgument).await;
        site.client_of("alice").assert_rejects(put("probe", ""), Code::PermissionDenied).await;
    }
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn lease_that_runs_out_during_the_freeze_gets_its_full_ttl_and_then_expires() {
    const TTL: Duration = Duration::from_secs(5);
    for version in Version::ALL {
        let site = Site::start(Plan { version, ..Plan::ONE }).await;
        let mut client = site.client();
        let id = client.call(LeaseGrantRequest { ttl: TTL.as_secs().cast_signed(), id: 0 }).await.id;
        let revision =
            client.call(PutRequest { lease: id, ..put("lock", "") }).await.header.unwrap().revision;
        let renewing = async {
            while client.call(LeaseKeepAliveRequest { id }).await.ttl > 0 {
                sleep(TTL / 20).await;
            }
        };
        let command = tokio::select! {
            command = site.paused_at("finish", CONFIRMED) => command,
            () = renewing => panic!("the lease has expired before the freeze"),
        };
        eventually("the lease runs out", async || {
            client.call(LeaseTimeToLiveRequest { id, keys: false }).await.ttl < 0
        })
        .await;
        let before_commit = Instant::now();
        command.succeeds().await;
        let (mut watch, mut changes) = (client.watch_after(revision), Vec::new());
        while changes.is_empty() {
            changes = soon("the lease expires", watch.changes()).await;
        }
        assert!(before_commit.elapsed() >= TTL, "the lease has expired early");
        assert!(changes[0].key == "lock" && changes[0].version == 0, "{changes:?}");
    }
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn move_follows_a_compaction_and_a_revision_that_is_larger_than_a_request() {
    for version in Version::ALL {
        let site = Site::start(Plan { version, ..Plan::ONE }).await;
        let mut client = site.client();
        for batch in 0..15 {
            let puts = (0..100).map(|number| put(&format!("many/{batch}/{number:02000}"), ""));
            let success = puts.map(|request| RequestOp { request: Some(RequestPut(request)) }).collect();
            client.call(TxnRequest { success, ..Default::default() }).await;
        }
        let command = site.paused_at("verify", CONFIRMED).await;
        let full = client.header().await.revision;
        client.call(CompactionRequest { revision: full - 1, physical: true }).await;
        client
            .call(DeleteRangeRequest { key: "many/".into(), range_end: "many0".into(), prev_kv: false })
            .await;
        command.succeeds().await;

        let count_at = |revision: i64| RangeRequest { revision, count_only: true, ..below("many") };
        assert_eq!(client.header().await.revision, full + 1);
        for (revision, count) in [(full - 1, 1_400), (full, 1_500), (full + 1, 0)] {
            assert_eq!(client.call(count_at(revision)).await.count, count);
        }
        client.assert_rejects(count_at(full - 2), Code::OutOfRange).await;
    }
}

#[tokio::test]
#[ignore = "needs ETCD"]
async fn bug_pause_reads_only_the_leases_that_can_have_changed_in_real_etcd() {
    let site = Site::start(Plan::ONE).await;
    let mut client = site.client();
    let mut ids = Vec::new();
    for id in [7].into_iter().chain([0; 50]) {
        ids.push(client.call(LeaseGrantRequest { ttl: 600, id }).await.id);
    }
    let reads = async || {
        let page = site.metrics(0, true).await;
        let line = page
            .lines()
            .find(|line| line.starts_with("grpc_server_started_total") && line.contains("LeaseTimeToLive"));
        line.unwrap().rsplit(' ').next().unwrap().parse::<u32>().unwrap()
    };
    let mut command =
        site.paused_at("freeze", &["--yes", "--stop-command", "echo stopping; sleep 600"]).await;
    // Two leases get another TTL under their ID, one ends, and one is new.
    for id in &ids[..3] {
        client.call(LeaseRevokeRequest { id: *id }).await;
    }
    for id in [ids[0], ids[1], 0] {
        ids.push(client.call(LeaseGrantRequest { ttl: 900, id }).await.id);
    }
    client.call(PutRequest { lease: ids[1], ..put("lock", "") }).await;
    let before = reads().await;
    command.proceed();
    let command = command.until("stopping").await;
    assert_eq!(reads().await - before, 3);
    command.terminate();
    command.ended().await;
    site.import(CONFIRMED).succeeds().await;
    for (id, ttl) in [(ids[0], 900), (ids[1], 900), (ids[2], 0), (ids[3], 600), (ids[53], 900)] {
        assert_eq!(client.call(LeaseTimeToLiveRequest { id, keys: false }).await.granted_ttl, ttl);
    }
}
