//! After a move, etcd never accepts a write again.

use std::fs;

use futures::future::join_all;
use synod_harness::eventually;
use synod_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use synod_proto::etcd::etcdserverpb::{AlarmRequest, AlarmType, MemberAddRequest, MemberListRequest};
use tonic::Code;

use super::client::{Client, below, put};
use super::load::Load;
use super::site::{ABORT, CONFIRMED, Plan, Site, Version};

fn client_of(site: &Site, machine: usize) -> Client {
    Client::new(vec![site.channel(machine, "root")]).impatient(0)
}

/// The machine of the member that knows the voter which never starts.
async fn last_member(site: &Site) -> usize {
    let mut machines = site.machines().cycle();
    eventually("the last member answers", async || {
        let machine = machines.next()?;
        let members = client_of(site, machine).attempt(MemberListRequest::default()).await.ok()?.members;
        members.iter().any(|member| member.peer_ur_ls[0].contains("retired")).then_some(machine)
    })
    .await
}

/// Starts all old members in the place of the nodes, and lets a maintenance job disarm their alarm. Each rejected request takes
/// four election timeouts.
pub(super) async fn assert_retired(site: &mut Site) {
    let logs = Vec::from_iter(site.machines().map(|machine| site.path(&format!("m{machine}.log"))));
    for (machine, log) in logs.iter().enumerate() {
        site.kill_node(machine);
        site.kill_member(machine);
        fs::write(log, "").unwrap();
    }
    site.restart_etcd();
    eventually("the last member runs", async || {
        logs.iter().any(|log| fs::read_to_string(log).unwrap().contains("retired-by-synod"))
    })
    .await;
    let disarm = AlarmRequest {
        action: AlarmAction::Deactivate.into(),
        member_id: 1,
        alarm: AlarmType::Corrupt.into(),
    };
    let site = &*site;
    join_all(site.machines().map(async |machine| {
        let mut client = client_of(site, machine);
        assert!(client.attempt(disarm).await.is_err(), "member {machine} can disarm alarms");
        let rejected = client.attempt(put("probe", "")).await.unwrap_err();
        assert_ne!(rejected.code(), Code::DataLoss, "only the alarm protects member {machine}");
        assert!(client.attempt(below("probe")).await.is_err(), "member {machine} serves linearizable reads");
    }))
    .await;
}

#[tokio::test]
#[ignore = "needs ETCD"]
async fn bug_real_etcd_accepts_no_write_after_its_retirement_and_the_status_names_the_node_without_its_port()
{
    let mut site = Site::start(Plan::THREE).await;
    let mut load = Load::start(site.client()).await;
    let failing = ["--yes", "--stop-command", "true"];
    site.import(&failing).exits(4, &["step retire", "etcd still answers", "the move is complete"]).await;
    let last = last_member(&site).await;
    let missing = format!("node n{last} cannot open its etcd port");
    let has_port =
        async |machine| site.metrics(machine, false).await.contains("synod_node_etcd_port_missing 0");
    eventually("the status names the node", async || {
        site.synod("status").ended().await.out.contains(&missing)
    })
    .await;
    assert!(!has_port(last).await);

    // Scripts can still have this option.
    site.import(&[CONFIRMED, &["--retire"]].concat()).exits(0, &["already complete", "step stop"]).await;
    site.assert_synod_serves().await;
    assert!(has_port(last).await && !site.synod("status").ended().await.out.contains("etcd port"));
    load.verify_move().await;
    drop(load);
    assert_retired(&mut site).await;
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn member_that_is_cut_off_during_the_retirement_accepts_no_write_either() {
    for (version, machines) in Version::ALL.map(|version| (version, 3)).into_iter().chain([(Version::V37, 5)])
    {
        let mut site = Site::start(Plan { version, machines, ..Plan::THREE }).await;
        site.client().call(put("key/a", "1")).await;
        let command = site.paused_at("verify", CONFIRMED).await;
        site.cut_off_member((site.leader_of_etcd().await + 1) % machines);
        command.succeeds().await;
        site.assert_synod_serves().await;
        assert_eq!(site.client().call(below("key")).await.count, 1);
        assert_retired(&mut site).await;
    }
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn etcd_with_passwords_is_retired() {
    for version in Version::ALL {
        let mut site = Site::start(Plan { version, has_tls: true, ..Plan::THREE }).await;
        site.client().enable_users("secret").await;
        fs::write(site.path("password"), "secret").unwrap();
        site.import(&[CONFIRMED, &["--from-user=root", "--from-password-file=password"]].concat())
            .succeeds()
            .await;
        site.assert_synod_serves().await;
        assert_retired(&mut site).await;
    }
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn abort_at_each_step_of_a_retirement_makes_etcd_writable() {
    for version in Version::ALL {
        let mut site = Site::start(Plan { version, ..Plan::THREE }).await;
        let mut load = Load::start(site.client()).await;
        site.paused_at("shrink", CONFIRMED).await.kill().await;
        assert!(!site.import(ABORT).succeeds().await.err.contains("member add"));
        site.assert_etcd_serves("unused").await;

        site.paused_at("retire", CONFIRMED).await.kill().await;
        site.import(ABORT).exits(0, &["etcd has 1 of the 3 members", "member add"]).await;
        site.assert_etcd_serves("unused").await;
        load.verify(1).await;

        let last = site.leader_of_etcd().await;
        let only = |options: &str| format!("import etcd --from {} {options}", site.url(last));
        let abort = only("--abort");
        site.synod(&only("--yes --stop-command false --pause-at commit")).until("paused").await.kill().await;
        site.synod(&abort).exits(4, &["etcd is retired", "--force-new-cluster"]).await;
        assert_eq!(site.state().await["stage"], "sealed");
        site.restart_member_with(last, &["--force-new-cluster"]);
        site.client().header().await;
        site.synod(&abort).succeeds().await;
        site.assert_etcd_serves("unused").await;
        load.verify(1).await;
    }
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn writes_after_a_disarmed_alarm_are_moved_by_a_retirement_and_survive_the_way_back() {
    let mut site = Site::start(Plan::THREE).await;
    let mut load = Load::start(site.client()).await;
    let command = site.paused_at("retire", CONFIRMED).await;
    site.client().disarm().await;
    load.progresses().await;
    command.exits(0, &["has lifted the freeze"]).await;
    load.verify_move().await;
    site.import(CONFIRMED).exits(0, &["already complete"]).await;

    let revision = site.synod("keyspace freeze etcd").succeeds().await.out.trim().parse().unwrap();
    load.has_watched(revision).await;
    site.move_back().await;
    load.verify(3).await;
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn bug_second_abort_keeps_the_copy_if_the_wrong_member_was_revived() {
    let mut site = Site::start(Plan::THREE).await;
    // From now on, no node takes a free port.
    site.paused_at("follow", CONFIRMED).await.kill().await;
    let behind = (site.leader_of_etcd().await + 1) % 3;
    site.kill_member(behind);
    site.client().call(put("key/a", "1")).await;
    site.paused_at("commit", CONFIRMED).await.kill().await;
    let last = last_member(&site).await;
    site.machines().for_each(|machine| site.kill_member(machine));
    site.import(&["--abort", "--timeout", "2s"]).exits(5, &["--force-new-cluster"]).await;

    site.restart_member_with(behind, &["--force-new-cluster"]);
    for options in [ABORT, CONFIRMED] {
        site.import(options).exits(4, &["etcd has lost writes", "--abort --assume-unchanged"]).await;
        assert_eq!(site.state().await["stage"], "thawing");
    }
    site.kill_member(behind);
    site.restart_member_with(last, &["--force-new-cluster"]);
    site.import(ABORT).succeeds().await;
    assert_eq!(site.client().call(below("key")).await.count, 1);
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn bug_write_just_before_the_retirement_prevents_the_commit_and_names_the_last_member() {
    let mut site = Site::start(Plan::THREE).await;
    site.paused_at("retire", CONFIRMED).await.kill().await;
    let last = site.leader_of_etcd().await;
    let mut client = Client::new(vec![site.channel(last, "root")]);
    client.disarm().await;
    client.call(put("key/a", "1")).await;
    // As the command does if its last look has just missed the write.
    let peer_ur_ls = vec!["unix://retired-by-synod:0".to_owned()];
    client.call(MemberAddRequest { peer_ur_ls, is_learner: false }).await;

    let named = format!("its last member is at {}", site.url(last));
    site.import(CONFIRMED).exits(4, &[&named, "--force-new-cluster"]).await;
    site.restart_member_with(last, &["--force-new-cluster"]);
    client.header().await;
    site.import(CONFIRMED).succeeds().await;
    site.assert_synod_serves().await;
    assert_eq!(site.client().call(below("key")).await.count, 1);
}
