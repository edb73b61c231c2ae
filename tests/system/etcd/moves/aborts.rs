//! Moves that end before the commit.

use std::fs;

use synod_harness::eventually;

use super::bad_input::ends_before_the_freeze;
use super::client::{Client, below, put};
use super::load::Load;
use super::retirement::assert_retired;
use super::site::{ABORT, CONFIRMED, Plan, Site, Version};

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

    site.import(&["--check"]).exits(0, &["passed"]).await;

    site.paused_at("shrink", CONFIRMED).await.kill().await;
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
async fn etcd_without_a_quorum_is_given_up_only_when_no_member_runs() {
    let mut site = Site::start(Plan::THREE).await;
    let mut load = Load::start(site.client()).await;
    site.paused_at("shrink", CONFIRMED).await.kill().await;
    (0..2).for_each(|machine| site.kill_member(machine));
    let assuming = [CONFIRMED, &["--assume-unchanged"]].concat();
    site.import(&[&assuming[..], &["--timeout=3s"]].concat())
        .exits(4, &["stop all members that are left"])
        .await;
    assert_eq!(site.state().await["stage"], "sealed");
    site.kill_member(2);
    let gone = ["--yes", "--stop-command", "echo script has run", "--assume-unchanged"];
    site.import(&gone).exits(0, &["no member of etcd runs", "script has run"]).await;
    load.verify_move().await;
}

/// Release 0.1.3 could leave this state, because it stopped etcd before the commit.
#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn etcd_that_was_stopped_after_the_seal_is_retired_once_a_majority_runs() {
    let mut site = Site::start(Plan::THREE).await;
    site.client().call(put("key/a", "1")).await;
    site.paused_at("shrink", CONFIRMED).await.kill().await;
    site.machines().for_each(|machine| site.kill_member(machine));
    site.import(&[CONFIRMED, &["--timeout=2s"]].concat()).exits(4, &["start a majority"]).await;
    (0..2).for_each(|machine| site.restart_member(machine));
    site.client().header().await;
    site.import(CONFIRMED).exits(0, &["step retire"]).await;
    assert_eq!(site.client().call(below("key")).await.count, 1);
    assert_retired(&mut site).await;
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn stopped_etcd_restarts_frozen_on_its_ports_and_an_abort_thaws_it() {
    for version in Version::ALL {
        let mut site = Site::start(Plan { version, ..Plan::ONE }).await;
        let mut load = Load::start(site.client()).await;
        site.paused_at("shrink", CONFIRMED).await.kill().await;
        site.kill_member(0);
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
    site.paused_at("shrink", CONFIRMED).await.kill().await;
    site.machines().for_each(|machine| site.kill_member(machine));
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
#[ignore = "needs ETCD"]
async fn bug_move_and_abort_without_credentials_change_nothing_in_real_etcd() {
    let site = Site::start(Plan { has_tls: true, ..Plan::ONE }).await;
    site.client().enable_users("secret").await;
    let login: &[&str] = &["--from-user=root", "--from-password-file=password"];
    ends_before_the_freeze(&site, site.import(CONFIRMED), 7, &["--from-user"]).await;
    fs::write(site.path("password"), "wrong").unwrap();
    let texts = ["authentication failed", "--from-password-file"];
    ends_before_the_freeze(&site, site.import(&[CONFIRMED, login].concat()), 7, &texts).await;

    fs::write(site.path("password"), "secret").unwrap();
    site.paused_at("shrink", &[CONFIRMED, login].concat()).await.kill().await;
    site.import(ABORT).exits(7, &["--from-user", "cannot be aborted"]).await;
    assert_eq!(site.state().await["stage"], "sealed");
    site.import(&[ABORT, login].concat()).succeeds().await;
    site.assert_etcd_serves("unused").await;
}
