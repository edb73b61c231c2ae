//! Errors have the same codes in all clients, and a cursor of one client works in the others.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::join_all;
use serde_json::json;
use synod_harness::{check, eventually, soon};
use tokio::time::sleep;

use super::cluster::{Cluster, name_on, nodes_of};
use super::drivers::{self, Driver};
use super::proxy::Mode;

/// A worker or a cleanup gives up after `UNAUTHENTICATED`.
#[tokio::test]
async fn call_without_a_quorum_reports_the_outage_although_its_last_grant_has_expired() {
    let mut cluster = Cluster::start().await;
    let drivers = drivers::connect_with(&cluster, &[("SYNOD_TIMEOUT", "8s")]).await;
    cluster.grants.are_brief.store(true, Ordering::SeqCst);
    for node in nodes_of(0).skip(1) {
        cluster.group.stop(node).await;
    }
    let calls = drivers.iter().flat_map(|driver| (0..40).map(move |step| (driver, step)));
    join_all(calls.map(async |(driver, step)| {
        // The deadlines cover the lifetime of a grant.
        sleep(Duration::from_millis(50) * step).await;
        let increment = json!({"name": name_on(0, "count"), "delta": 1});
        let error = driver.call("counter.increment", increment).await.expect_err(&driver.name);
        let code = error["code"].as_str().unwrap();
        assert!(["UNAVAILABLE", "NOT_LEADER", "TIMEOUT"].contains(&code), "{}: {error}", driver.name);
    }))
    .await;
}

/// The proxies hold a request beyond its timeout, and then deliver it.
#[tokio::test]
async fn retry_after_a_retryable_error_never_writes_twice() {
    let cluster = Cluster::steady().await;
    let drivers = drivers::connect(&cluster).await;
    let (rounds, uncertain) = (AtomicU64::new(0), RefCell::new(BTreeSet::new()));
    // A client that has to connect first sends nothing, and gets another round.
    eventually("each client has sent a write without a response", async || {
        let round = rounds.fetch_add(1, Ordering::Relaxed);
        let increment = |driver: &Driver| json!({"name": format!("{}-{round}", driver.name), "delta": 1});
        join_all(drivers.iter().map(|driver| driver.ok("counter.increment", increment(driver)))).await;
        cluster.proxies.send_replace(Mode::Stall);
        let brief = |driver| drivers::with(increment(driver), &json!({"timeoutMs": 500}));
        let outcomes =
            join_all(drivers.iter().map(|driver| driver.call("counter.increment", brief(driver)))).await;
        cluster.proxies.send_replace(Mode::Pass);
        for (driver, outcome) in drivers.iter().zip(outcomes) {
            let error = outcome.expect_err(&driver.name);
            assert_ne!(error["retryable"], error["mayHaveHappened"], "{}: {error}", driver.name);
            if error["retryable"] == true {
                let retried = driver.ok("counter.increment", increment(driver)).await;
                assert_eq!(retried["value"], 2, "{}: {error}", driver.name);
            } else {
                uncertain.borrow_mut().insert(&driver.name);
            }
        }
        check(uncertain.borrow().len(), |count| *count == drivers.len())
    })
    .await;
}

#[tokio::test]
async fn clients_agree_on_errors_and_cursors() {
    let cluster = Cluster::steady().await;
    for (driver, first) in drivers::start(&cluster, &[("SYNOD_TOKEN", "wrong")]).await {
        assert_eq!(
            (&first["error"]["code"], &first["error"]["retryable"]),
            (&json!("UNAUTHENTICATED"), &json!(false)),
            "{}",
            driver.name
        );
    }
    let drivers = drivers::connect(&cluster).await;
    let version = drivers[0].ok("map.put", json!({"name": "m", "key": "k", "value": "é"})).await["version"]
        .as_u64()
        .unwrap();
    let held =
        drivers[0].begin("lock.acquire", json!({"name": "busy", "leaseMs": 600_000, "waitMs": 0})).await;
    held.1.unwrap();
    for driver in &drivers {
        assert_eq!(
            driver.ok("map.get", json!({"name": "m", "key": "k"})).await,
            json!({"value": "é", "version": version})
        );
        for (code, op, request) in [
            ("EXPIRED", "lock.acquire", json!({"name": "busy", "leaseMs": 5_000, "waitMs": 0})),
            ("EXPIRED", "lock.acquire", json!({"name": "busy", "leaseMs": 5_000, "waitMs": 200})),
            ("CONFLICT", "map.put", json!({"name": "m", "key": "k", "value": "", "ifVersion": version + 1})),
            (
                "ALREADY_EXISTS",
                "map.transact",
                json!({"name": "m", "inserts": {"bar": "", "foo": "", "k": ""}}),
            ),
            ("FORBIDDEN", "counter.increment", json!({"name": "m", "delta": 1})),
            ("INVALID", "map.put", json!({"name": "m", "key": "k", "value": "x".repeat((1 << 20) + 1)})),
            ("INVALID", "counter.get", json!({"name": ""})),
        ] {
            let error = driver.call(op, request).await.expect_err(&driver.name);
            let seen = json!([error["code"], error["mayHaveHappened"], error["retryable"]]);
            assert_eq!(seen, json!([code, false, false]), "{}: {op}: {error}", driver.name);
        }
        assert_eq!(
            driver.ok("map.keys", json!({"name": "m"})).await["keys"],
            json!(["k"]),
            "{}",
            driver.name
        );

        let (_, started, mut lines) =
            driver.begin("map.watch", json!({"name": "m", "cursor": "0:1,1:1"})).await;
        let error = if let Err(error) = started {
            error
        } else {
            soon("the gap", lines.recv()).await.unwrap()["error"].clone()
        };
        assert_eq!(error["code"], "COMPACTED", "{}: {error}", driver.name);
    }

    // Each client continues where the one before it has stopped.
    let mut request = json!({"name": "log"});
    drivers[0].ok("map.put", json!({"name": "log", "key": "first", "value": ""})).await;
    for (number, driver) in drivers.iter().cycle().take(2 * drivers.len()).enumerate() {
        let put = async || {
            driver.ok("map.put", json!({"name": "log", "key": number.to_string(), "value": ""})).await
        };
        let earlier = if number > 0 { Some(put().await) } else { None };
        let (_, started, mut lines) = driver.begin("map.watch", request.clone()).await;
        started.unwrap();
        let written = if let Some(earlier) = earlier { earlier } else { put().await };
        let line = soon("an event", lines.recv()).await.unwrap();
        assert_eq!(line["event"]["version"], written["version"], "{}: {line}", driver.name);
        request["cursor"] = line["event"]["cursor"].clone();
    }
}

#[tokio::test]
async fn counter_that_would_overflow_fails_and_keeps_its_value() {
    let cluster = Cluster::start().await;
    let group = cluster.client().build().await.unwrap().default_group().await.unwrap();
    for (number, driver) in drivers::connect_with(&cluster, &[]).await.into_iter().enumerate() {
        let name = format!("full-{number}");
        let counter = group.counter(&name);
        counter.set(i64::MAX).await.unwrap();
        let error = driver
            .call("counter.increment", json!({"name": name, "delta": 1}))
            .await
            .expect_err(&driver.name);
        assert_eq!(
            (&error["code"], counter.get().await),
            (&json!("INVALID"), Ok(i64::MAX)),
            "{}",
            driver.name
        );
    }
}
