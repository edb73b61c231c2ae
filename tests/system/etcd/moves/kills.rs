//! The command, or the leader of either side, is killed at each step. `SYNOD_MOVE_SEED` shifts the moments within the steps.

use std::time::Duration;

use synod_effort::variable_or;
use tokio::time::sleep;

use super::command::Running;
use super::load::Load;
use super::retirement::assert_retired;
use super::site::{ABORT, CONFIRMED, Plan, Site, Version};

const STEPS: [&str; 12] = [
    "check", "copy", "follow", "verify", "freeze", "finish", "shrink", "retire", "commit", "stop", "thaw",
    "abort",
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Victim {
    Command,
    EtcdLeader,
    SynodLeader,
}

/// Lets a paused command run for a moment, so that a kill can hit a request in flight.
async fn enter_step(command: &mut Running, seed: u64) {
    command.proceed();
    sleep(Duration::from_millis(seed * 7 % 23)).await;
}

/// Kills the victim at a step of a command. Returns the command that must succeed.
async fn kill(
    site: &mut Site,
    load: &mut Load,
    victim: Victim,
    step: &str,
    options: &[&str],
    seed: u64,
) -> Running {
    let mut command = site.paused_at(step, options).await;
    if matches!(step, "follow" | "verify" | "freeze") {
        load.progresses().await;
    }
    // A leader that dies after it has removed a member takes the quorum with it.
    let must_return = victim == Victim::EtcdLeader && matches!(step, "shrink" | "retire");
    let is_within_step = seed % 2 == 1 && !must_return;
    match victim {
        Victim::Command => {
            command.kill().await;
            // A second command could complete these steps, and would not pause there.
            if !matches!(step, "commit" | "stop") {
                let mut second = site.paused_at(step, options).await;
                enter_step(&mut second, seed).await;
                second.kill().await;
            }
            return site.import(options);
        }
        Victim::EtcdLeader => {
            let leader = site.leader_of_etcd().await;
            if is_within_step {
                enter_step(&mut command, seed).await;
                site.kill_member(leader);
            } else {
                site.restart_member(leader);
            }
        }
        Victim::SynodLeader => {
            let leader = site.leader_of_synod().await;
            if is_within_step {
                enter_step(&mut command, seed).await;
            }
            site.restart_node(leader);
        }
    }
    command
}

async fn kill_at_each_step(version: Version, victim: Victim) {
    let first_seed = variable_or::<u64>("SYNOD_MOVE_SEED", 0, 0) + version as u64;
    for (step, seed) in STEPS.into_iter().zip(first_seed..) {
        // A retired etcd has no leader.
        if victim == Victim::EtcdLeader && matches!(step, "commit" | "stop") {
            continue;
        }
        println!("== kill at the step {step}");
        let mut site = Site::start(Plan { version, ..Plan::THREE }).await;
        let mut load = Load::start(site.client()).await;
        if matches!(step, "thaw" | "abort") {
            site.paused_at("shrink", CONFIRMED).await.kill().await;
            kill(&mut site, &mut load, victim, step, ABORT, seed).await.succeeds().await;
            site.assert_etcd_serves("unused").await;
            load.verify(1).await;
        } else {
            kill(&mut site, &mut load, victim, step, CONFIRMED, seed).await.succeeds().await;
            site.assert_synod_serves().await;
            load.verify_move().await;
            if matches!(step, "shrink" | "retire" | "commit" | "stop") {
                drop(load);
                assert_retired(&mut site).await;
            }
        }
    }
}

macro_rules! matrix {
    ($($name:ident: $version:ident, $victim:ident;)*) => {$(
        #[tokio::test]
        #[ignore = "needs ETCD and the full effort"]
        async fn $name() {
            kill_at_each_step(Version::$version, Victim::$victim).await;
        }
    )*};
}

matrix! {
    move_from_3_4_survives_killed_command: V34, Command;
    move_from_3_4_survives_killed_etcd_leader: V34, EtcdLeader;
    move_from_3_4_survives_killed_synod_leader: V34, SynodLeader;
    move_from_3_5_survives_killed_command: V35, Command;
    move_from_3_5_survives_killed_etcd_leader: V35, EtcdLeader;
    move_from_3_5_survives_killed_synod_leader: V35, SynodLeader;
    move_from_3_6_survives_killed_command: V36, Command;
    move_from_3_7_survives_killed_command: V37, Command;
    move_from_3_7_survives_killed_etcd_leader: V37, EtcdLeader;
    move_from_3_7_survives_killed_synod_leader: V37, SynodLeader;
}
