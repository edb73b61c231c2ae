//! A leader loop never keeps the leadership for a function that has failed, has exited or hangs.

use futures::future::join_all;
use serde_json::{Value, json};
use synod_types::PrimitiveKind::{Election, Lock};

use super::cluster::Cluster;
use super::drivers::{self, Driver, Running, with};
use super::inspector::{Inspector, LONG_MS, Usage};
use super::jobs::MODES;

pub(crate) async fn lead<'a>(driver: &'a Driver, name: &str, options: Value) -> Running<'a> {
    let request = json!({"name": name, "candidate": "c", "timeoutMs": LONG_MS});
    driver.run("election.lead", with(request, &options)).await
}

/// Waits for the next call of the function, whose term must be greater.
pub(crate) async fn term_after(leader: &mut Running<'_>, before: u64) -> u64 {
    let term = leader.next("leading").await["leading"].as_u64().unwrap();
    assert!(term > before, "{}: term {term} after {before}", leader.driver.name);
    term
}

async fn end(leader: &Running<'_>, how: &str, wrap: bool) {
    leader.driver.ok("leader.finish", json!({"of": leader.id, "how": how, "wrap": wrap})).await;
}

async fn failure_resigns_and_reaches_the_program(inspector: &Inspector, driver: &Driver) {
    // With a cleanup time, some clients run the function on another thread.
    for options in [json!({}), json!({"cleanupMs": LONG_MS})] {
        for how in ["error", "panic", "exit"] {
            let name = format!("{}-{how}", driver.name);
            let mut leader = lead(driver, &name, options.clone()).await;
            leader.next("leading").await;
            end(&leader, how, false).await;
            assert_eq!(leader.next("error").await["error"]["code"], "FUNCTION", "{name} {options}");
            inspector.until(Election, &name, |usage| *usage == Usage::default()).await;
        }
    }
}

async fn outdated_term_campaigns_again_and_success_resigns(inspector: &Inspector, driver: &Driver) {
    let name = format!("{}-outdated", driver.name);
    let mut leader = lead(driver, &name, json!({})).await;
    let mut term = term_after(&mut leader, 0).await;
    for wrap in [false, true] {
        end(&leader, "notHeld", wrap).await;
        term = term_after(&mut leader, term).await;
    }
    end(&leader, "ok", false).await;
    leader.next("ended").await;
    inspector.until(Election, &name, |usage| *usage == Usage::default()).await;
}

async fn loss_and_stop_end_the_function(
    inspector: &Inspector,
    driver: &Driver,
    (mode, cleanup_ms): (&str, u64),
) {
    let [name, lock] = ["election", "lock"].map(|it| format!("{}-{mode}loss-{it}", driver.name));
    inspector.acquire(Lock, &lock).await;
    let mut leader = lead(driver, &name, json!({"mode": mode, "lock": lock, "cleanupMs": cleanup_ms})).await;
    let term = term_after(&mut leader, 0).await;
    inspector.until(Lock, &lock, |usage| usage.waiting == u64::from(mode == "lock")).await;
    inspector.evict(&name, "c").await;
    leader.next("stopped").await;
    term_after(&mut leader, term).await;
    leader.cancel().await;
    leader.next("stopped").await;
    leader.next("ended").await;
    inspector.until(Election, &name, |usage| *usage == Usage::default()).await;
    inspector.until(Lock, &lock, |usage| usage.waiting == 0).await;
}

async fn result_after_a_loss_is_ignored(inspector: &Inspector, driver: &Driver) {
    let name = format!("{}-late", driver.name);
    let mut leader = lead(driver, &name, json!({"mode": "deaf"})).await;
    let term = term_after(&mut leader, 0).await;
    // The rival delays the next call, so that the result is that of the first.
    let mut rival = lead(driver, &name, json!({"candidate": "rival"})).await;
    inspector.until(Election, &name, |usage| usage.waiting == 1).await;
    inspector.evict(&name, "c").await;
    leader.next("stopped").await;
    end(&leader, "ok", false).await;
    let term = term_after(&mut rival, term).await;
    rival.cancel().await;
    term_after(&mut leader, term).await;
}

async fn time_limit_passes_the_leadership_on(inspector: &Inspector, driver: &Driver) {
    let name = format!("{}-limit", driver.name);
    let mut leader =
        lead(driver, &name, json!({"mode": "deaf", "timeLimitMs": 200, "cleanupMs": 1_000})).await;
    let term = term_after(&mut leader, 0).await;
    let mut rival = lead(driver, &name, json!({"candidate": "rival"})).await;
    leader.next("stopped").await;
    term_after(&mut rival, term).await;
    inspector.until(Election, &name, |usage| usage.waiting == 1).await;
}

#[tokio::test]
async fn leader_loops_resign_or_campaign_again_however_their_functions_end() {
    let cluster = Cluster::steady().await;
    let (inspector, drivers) = (Inspector::new(&cluster).await, drivers::connect(&cluster).await);
    join_all(drivers.iter().map(async |driver| {
        tokio::join!(
            failure_resigns_and_reaches_the_program(&inspector, driver),
            outdated_term_campaigns_again_and_success_resigns(&inspector, driver),
            join_all(MODES.map(|mode| loss_and_stop_end_the_function(&inspector, driver, mode))),
            result_after_a_loss_is_ignored(&inspector, driver),
            time_limit_passes_the_leadership_on(&inspector, driver),
        );
    }))
    .await;
}
