//! A client keeps its lock and its leadership while its program blocks, and notices their loss by its own clock, or at the release.

use futures::future::join_all;
use serde_json::json;
use synod_harness::soon;
use synod_types::PrimitiveKind::{Lock, Semaphore};

use super::cluster::Cluster;
use super::drivers::{self, Driver};
use super::inspector::{Inspector, LONG_MS};
use super::proxy::Mode;

const LEASE_MS: u64 = 8_000;

#[tokio::test]
async fn ownership_survives_a_blocked_program_and_ends_without_a_network() {
    let cluster = Cluster::steady().await;
    let drivers = drivers::connect(&cluster).await;
    let acquire = |driver: &Driver, wait_ms: u64| json!({"name": format!("lock-{}", driver.name), "leaseMs": LEASE_MS, "waitMs": wait_ms});
    let campaign = |driver: &Driver, candidate| json!({"name": driver.name, "candidate": candidate, "timeoutMs": LEASE_MS});
    let owners = drivers.iter().map(async |driver| {
        let (id, acquired, mut lock) = driver.begin("lock.acquire", acquire(driver, 0)).await;
        let (_, elected, mut leadership) = driver.begin("election.campaign", campaign(driver, "first")).await;
        driver.ok("block", json!({"ms": LEASE_MS + 1_000})).await;
        assert_eq!(driver.ok("lock.held", json!({"of": id})).await["held"], true, "{}", driver.name);
        assert_eq!(
            driver.call("lock.acquire", acquire(driver, 0)).await.unwrap_err()["code"],
            "EXPIRED",
            "{}",
            driver.name
        );
        assert!(lock.try_recv().is_err() && leadership.try_recv().is_err(), "{} reports a loss", driver.name);
        (
            driver,
            id,
            acquired.unwrap()["fence"].as_u64().unwrap(),
            elected.unwrap()["term"].as_u64().unwrap(),
            [lock, leadership],
        )
    });
    let mut owners = join_all(owners).await;

    cluster.proxies.send_replace(Mode::Stall);
    for (driver, id, _, _, lines) in &mut owners {
        for lines in lines {
            assert_eq!(
                soon(&format!("{} reports the loss", driver.name), lines.recv()).await.unwrap()["lost"],
                true
            );
        }
        assert_eq!(driver.ok("lock.held", json!({"of": id})).await["held"], false, "{}", driver.name);
    }
    cluster.proxies.send_replace(Mode::Pass);

    let successors = owners.iter().zip(drivers.iter().cycle().skip(1)).map(
        async |((before, _, fence, term, _), driver)| {
            let acquired = driver.ok("lock.acquire", acquire(before, 60_000)).await;
            assert!(acquired["fence"].as_u64().unwrap() > *fence, "{}", driver.name);
            let (id, elected, _) = driver.begin("election.campaign", campaign(before, "second")).await;
            assert!(elected.unwrap()["term"].as_u64().unwrap() > *term, "{}", driver.name);
            driver.ok("election.resign", json!({"of": id})).await;
        },
    );
    join_all(successors).await;
}

#[tokio::test]
async fn release_reports_a_loss_before_the_next_renewal() {
    let cluster = Cluster::steady().await;
    let (inspector, drivers) = (Inspector::new(&cluster).await, drivers::connect(&cluster).await);
    for driver in &drivers {
        for (op, kind) in
            [("lock.acquire", Lock), ("lock.acquireAll", Lock), ("semaphore.acquire", Semaphore)]
        {
            let name = format!("{}-{op}", driver.name);
            let names = [name.clone(), format!("{name}-other")];
            let request =
                json!({"name": name, "names": names, "limit": 1, "leaseMs": LONG_MS, "waitMs": LONG_MS});
            let (id, acquired, _) = driver.begin(op, request).await;
            acquired.unwrap();
            inspector.force_release(kind, &name).await;
            let error = driver.call("lock.release", json!({"of": id})).await.expect_err(&name);
            assert_eq!(error["code"], "NOT_HELD", "{name}: {error}");
        }
        let name = format!("{}-election", driver.name);
        let campaign = json!({"name": name, "candidate": "c", "timeoutMs": LONG_MS});
        let (id, elected, _) = driver.begin("election.campaign", campaign).await;
        elected.unwrap();
        inspector.evict(&name, "c").await;
        let error = driver.call("election.resign", json!({"of": id})).await.expect_err(&name);
        assert_eq!(error["code"], "NOT_HELD", "{name}: {error}");
    }
}
