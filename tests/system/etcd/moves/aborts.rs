//! Moves that end before the commit.

use std::fs;

use synod_harness::eventually;

use super::client::Client;
use super::load::Load;
use super::site::{ABORT, CONFIRMED, Plan, Site, UNCHANGED, Version};

#[tokio::test]
#[ignore = "needs ETCD"]
async fn real_etcd_is_frozen_only_after_a_confirmation_and_an_abort_leaves_it_as_it_was() {
    let site = Site::start(Plan::ONE).await;
    let mut load = Load::start(site.client()).await;
    let unconfirmed = site.import(&[]).until("note: the copy equals etcd").await;
    load.progresses().await;
    unconfirmed.terminate();
    assert!(!unconfirmed.ended().await.err.contains("step freeze"));
    site.assert_etcd_serves("catching-up").await;

    let interrupted = site.paused_at("finish", CONFIRMED).await;
    site.assert_neither_is_writable().await;
    interrupted.terminate();
    assert_ne!(interrupted.until("step thaw").await.ended().await.code, Some(0));
    site.assert_etcd_serves("catching-up").await;

    site.import(&["--yes", "--stop-command", "false"]).exits(4, &["step thaw", "etcd is not frozen"]).await;
    site.assert_etcd_serves("catching-up").await;
    site.import(&["--check"]).exits(0, &["passed"]).await;

    site.paused_at("stop", CONFIRMED).await.kill().await;
    site.import(&["--check"]).exits(2, &["frozen", "--abort"]).await;
    eventually("the status shows the freeze", async || {
        site.synod("status -o json").ended().await.out.contains("stage sealed: etcd is frozen")
    })
    .await;
    site.import(&[]).exits(2, &["--yes", "--abort"]).await;
    site.assert_neither_is_writable().await;
    site.import(ABORT).exits(0, &["aborted: etcd is writable"]).await;
    site.import(ABORT).succeeds().await;
    site.assert_etcd_serves("unused").await;
    load.verify(1).await;
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn member_that_the_stop_command_has_missed_prevents_the_commit() {
    let site = Site::start(Plan::THREE).await;
    let mut load = Load::start(site.client()).await;
    let incomplete = ["--yes", "--stop-command", "kill -KILL $(cat m0.pid m1.pid)"];
    site.import(&incomplete).exits(4, &["etcd still answers", &site.url(2)]).await;
    assert_eq!(site.state().await["stage"], "sealed");
    site.import(UNCHANGED).succeeds().await;
    load.verify_move().await;
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn stopped_etcd_restarts_frozen_on_its_ports_and_an_abort_thaws_it() {
    for version in Version::ALL {
        let mut site = Site::start(Plan { version, ..Plan::ONE }).await;
        let mut load = Load::start(site.client()).await;
        site.paused_at("commit", CONFIRMED).await.kill().await;
        site.import(&["--abort", "--timeout", "5s"]).exits(5, &["start etcd"]).await;
        assert_eq!(site.state().await["stage"], "thawing");
        site.restart_etcd();
        site.assert_neither_is_writable().await;
        site.import(ABORT).succeeds().await;
        site.assert_etcd_serves("unused").await;
        load.verify(1).await;
    }
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn bug_node_that_has_missed_the_start_of_the_move_leaves_the_port_to_etcd() {
    let mut site = Site::start(Plan::THREE).await;
    // Waits for the feature level, which needs all nodes.
    site.import(&["--check"]).succeeds().await;
    site.kill_node(0);
    site.paused_at("commit", CONFIRMED).await.kill().await;
    (1..3).for_each(|machine| site.kill_node(machine));
    let log = site.path("n0.log");
    fs::write(&log, "").unwrap();
    site.restart_node(0);
    eventually("the node waits", async || fs::read_to_string(&log).unwrap().contains("port stays closed"))
        .await;
    site.restart_node(1);
    assert_eq!(site.state().await["stage"], "sealed");
    site.restart_etcd();
    Client::new(vec![site.channel(0, "root")]).header().await;
    site.import(ABORT).succeeds().await;
    site.assert_etcd_serves("unused").await;
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn mistyped_stop_command_thaws_etcd_while_it_has_a_quorum() {
    let mut site = Site::start(Plan::THREE).await;
    let mut load = Load::start(site.client()).await;
    let mistyped = ["--yes", "--stop-command", "./absent"];
    let follower = (site.leader_of_etcd().await + 1) % 3;
    site.kill_member(follower);
    site.import(&mistyped).exits(4, &["127", "etcd is not frozen"]).await;
    load.progresses().await;
    site.import(&["--yes", "--stop-command", "false"]).exits(4, &["--yes", "--abort"]).await;
    assert_eq!(site.state().await["stage"], "sealed");
    (0..3).for_each(|machine| site.kill_member(machine));
    site.import(&[&mistyped[..], &["--assume-unchanged"]].concat()).exits(4, &["127", "--yes"]).await;
    assert_eq!(site.state().await["stage"], "sealed");
    site.import(&["--yes", "--stop-command", "true", "--assume-unchanged"]).succeeds().await;
    load.verify_move().await;
}

#[tokio::test]
#[ignore = "needs ETCD"]
async fn bug_abort_without_credentials_keeps_the_stage_with_real_etcd() {
    let site = Site::start(Plan { has_tls: true, ..Plan::ONE }).await;
    site.client().enable_users("secret").await;
    fs::write(site.path("password"), "secret").unwrap();
    let login: &[&str] = &["--from-user=root", "--from-password-file=password"];
    site.paused_at("stop", &[CONFIRMED, login].concat()).await.kill().await;
    site.import(ABORT).exits(7, &["--from-user", "cannot be aborted"]).await;
    assert_eq!(site.state().await["stage"], "sealed");
    site.import(&[ABORT, login].concat()).succeeds().await;
    site.assert_etcd_serves("unused").await;
}
