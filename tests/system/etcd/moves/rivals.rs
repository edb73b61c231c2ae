//! A second command, or a job that disarms alarms, interferes with a move.

use synod_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use synod_proto::etcd::etcdserverpb::{AlarmRequest, AlarmType};

use super::load::Load;
use super::site::{ABORT, CONFIRMED, Plan, Site, Version};

const REPLACED: &[&str] = &["another command has taken over"];

#[tokio::test]
#[cfg_attr(short_effort, ignore = "needs the full effort")]
async fn command_that_continues_after_an_abort_neither_freezes_nor_commits() {
    let Some(mut site) = Site::start(Plan::ONE).await else { return };
    let mut load = Load::start(site.client()).await;
    for step in ["follow", "verify", "freeze", "finish", "stop", "commit"] {
        let late = site.paused_at(step, CONFIRMED).await;
        if step == "commit" {
            site.restart_etcd();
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
#[cfg_attr(short_effort, ignore = "needs the full effort")]
async fn replaced_commands_do_not_lift_the_freeze_of_the_latest_one() {
    let Some(site) = Site::start(Plan::ONE).await else { return };
    let mut load = Load::start(site.client()).await;
    let mut replaced = Vec::new();
    // The third command thaws etcd, so the first three belong to an earlier freeze.
    for (step, options) in
        [("freeze", CONFIRMED), ("finish", CONFIRMED), ("abort", ABORT), ("stop", CONFIRMED), ("thaw", ABORT)]
    {
        replaced.push(site.paused_at(step, options).await);
    }
    let latest = site.paused_at("stop", CONFIRMED).await;
    for command in replaced {
        command.exits(4, REPLACED).await;
        site.assert_neither_is_writable().await;
    }
    latest.succeeds().await;
    load.verify_move().await;
}

#[tokio::test]
#[cfg_attr(short_effort, ignore = "needs the full effort")]
async fn writes_after_another_program_has_disarmed_the_alarm_are_moved() {
    for (step, is_killed) in [("finish", false), ("stop", false), ("stop", true)] {
        let Some(site) = Site::start(Plan::ONE).await else { return };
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
#[cfg_attr(short_effort, ignore = "needs the full effort")]
async fn writes_after_the_end_of_another_alarm_are_moved() {
    for version in [Version::V34, Version::V35] {
        let Some(site) = Site::start(Plan { version, ..Plan::ONE }).await else { return };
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
