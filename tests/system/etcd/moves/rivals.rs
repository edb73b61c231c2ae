//! A second command, or a job that disarms alarms or adds members, interferes with a move.

use synod_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use synod_proto::etcd::etcdserverpb::{AlarmRequest, AlarmType, MemberAddRequest, MemberRemoveRequest};

use super::load::Load;
use super::site::{ABORT, CONFIRMED, Plan, Site, Version};

const REPLACED: &[&str] = &["another command has taken over"];

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn command_that_continues_after_an_abort_neither_freezes_nor_commits() {
    let mut site = Site::start(Plan::ONE).await;
    let mut load = Load::start(site.client()).await;
    for step in ["follow", "verify", "freeze", "finish", "shrink", "retire", "commit"] {
        let late = site.paused_at(step, CONFIRMED).await;
        if step == "commit" {
            site.restart_member_with(0, &["--force-new-cluster"]);
            site.client().header().await;
        }
        site.import(ABORT).succeeds().await;
        late.exits(4, REPLACED).await;
        site.assert_etcd_serves("unused").await;
        load.verify(1).await;
    }
    site.import(CONFIRMED).succeeds().await;
    load.verify_move().await;
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn replaced_commands_do_not_lift_the_freeze_of_the_latest_one() {
    let site = Site::start(Plan::ONE).await;
    let mut load = Load::start(site.client()).await;
    let mut replaced = Vec::new();
    // The third command thaws etcd, so the first three belong to an earlier freeze.
    for (step, options) in [
        ("freeze", CONFIRMED),
        ("finish", CONFIRMED),
        ("abort", ABORT),
        ("shrink", CONFIRMED),
        ("thaw", ABORT),
    ] {
        replaced.push(site.paused_at(step, options).await);
    }
    let latest = site.paused_at("shrink", CONFIRMED).await;
    for command in replaced {
        command.exits(4, REPLACED).await;
        site.assert_neither_is_writable().await;
    }
    latest.succeeds().await;
    load.verify_move().await;
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn writes_after_another_program_has_disarmed_the_alarm_are_moved() {
    for (step, is_killed) in [("finish", false), ("shrink", false), ("shrink", true)] {
        let site = Site::start(Plan::ONE).await;
        let mut load = Load::start(site.client()).await;
        let mut command = site.paused_at(step, CONFIRMED).await;
        site.client().disarm().await;
        load.progresses().await;
        if is_killed {
            command.kill().await;
            command = site.import(CONFIRMED);
        }
        command.exits(0, &["has lifted the freeze"]).await;
        load.verify_move().await;
    }
}

/// These versions accept writes again when any alarm ends, although they still list that of the move.
#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn writes_after_the_end_of_another_alarm_are_moved() {
    for version in [Version::V34, Version::V35] {
        let site = Site::start(Plan { version, ..Plan::ONE }).await;
        let mut load = Load::start(site.client()).await;
        let command = site.paused_at("finish", CONFIRMED).await;
        for action in [AlarmAction::Activate, AlarmAction::Deactivate] {
            let request =
                AlarmRequest { action: action.into(), member_id: 1, alarm: AlarmType::Nospace.into() };
            site.client().call(request).await;
        }
        load.progresses().await;
        command.exits(0, &["has lifted the freeze"]).await;
        load.verify_move().await;
    }
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn bug_member_that_is_added_after_the_check_prevents_the_commit() {
    let site = Site::start(Plan::ONE).await;
    let mut client = site.client();
    for (step, is_killed) in [("verify", false), ("finish", false), ("shrink", false), ("shrink", true)] {
        let mut command = site.paused_at(step, CONFIRMED).await;
        let added =
            client.call(MemberAddRequest { peer_ur_ls: vec![site.peer_url(1)], is_learner: true }).await;
        if is_killed {
            command.kill().await;
            command = site.import(CONFIRMED);
        }
        let ended = command.exits(2, &["missing from --from"]).await;
        assert_eq!(ended.err.contains("step thaw"), step != "verify", "{ended:?}");
        site.assert_etcd_serves("catching-up").await;
        client.call(MemberRemoveRequest { id: added.member.unwrap().id }).await;
    }
    site.import(CONFIRMED).succeeds().await;
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn bug_only_one_of_two_copies_of_an_etcd_is_committed() {
    let site = Site::start(Plan::ONE).await;
    let mut load = Load::start(site.client()).await;
    let other = [CONFIRMED, &["--keyspace=other", "--allow-port-mismatch"]].concat();
    let second = site.paused_at("freeze", &other).await;
    let first = site.paused_at("shrink", CONFIRMED).await;
    second.exits(2, &["alarm CORRUPT", "step thaw"]).await;
    assert!(!site.import(&other).exits(2, &["alarm CORRUPT"]).await.err.contains("step freeze"));
    site.assert_neither_is_writable().await;
    first.succeeds().await;
    load.verify_move().await;
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn bug_rerun_with_wrong_tls_options_does_not_take_etcd_for_stopped() {
    let site = Site::start(Plan { has_tls: true, ..Plan::ONE }).await;
    let mut load = Load::start(site.client()).await;
    site.paused_at("shrink", CONFIRMED).await.kill().await;
    site.client().disarm().await;
    load.progresses().await;
    // Without a client certificate.
    let line =
        format!("import etcd --yes --stop-command true --from-ca stranger/ca.crt --from {}", site.url(0));
    site.synod(&line).exits(5, &["--from-cert"]).await;
    site.assert_etcd_serves("catching-up").await;
    site.import(CONFIRMED).succeeds().await;
    load.verify_move().await;
}

#[tokio::test]
#[ignore = "needs ETCD"]
async fn bug_rerun_does_not_commit_a_copy_that_it_cannot_compare_with_real_etcd() {
    let mut site = Site::start(Plan::ONE).await;
    let mut load = Load::start(site.client()).await;
    site.paused_at("shrink", CONFIRMED).await.kill().await;
    site.client().disarm().await;
    load.progresses().await;
    site.kill_member(0);
    let impatient = [CONFIRMED, &["--timeout=3s"]].concat();
    site.import(&impatient)
        .exits(4, &["might be out of date", "start a majority", "--assume-unchanged"])
        .await;
    assert_eq!(site.state().await["stage"], "sealed");
    site.restart_etcd();
    site.client().header().await;
    site.import(CONFIRMED).exits(0, &["has lifted the freeze"]).await;
    load.verify_move().await;
}
