//! Local copies of maps, and the TTLs of entries.

use std::collections::BTreeMap;

use futures::future::join_all;
use serde_json::{Value, json};
use synod_client::Group;
use synod_harness::{check, eventually, soon};
use synod_proto::map::v1::map_client::MapClient;
use synod_proto::map::v1::{PutRequest, RemoveRequest};
use synod_tests::running::{Dev, binary, command};
use synod_types::{Limits, PrimitiveKind};

use super::cluster::{Cluster, PARTITIONS, name_on};
use super::drivers::{self, Driver};
use super::inspector::{Inspector, LONG_MS, named};
use super::proxy::Mode;

const HISTORY_CHANGES: u64 = 20;

type Entries = BTreeMap<String, String>;

/// One copy in each client.
struct Copies<'a>(Vec<(&'a Driver, Value)>);

impl<'a> Copies<'a> {
    async fn load(drivers: &'a [Driver], request: Value) -> Self {
        let load = async |driver: &'a Driver| {
            (driver, json!({"of": driver.run("map.copy", request.clone()).await.id}))
        };
        Self(join_all(drivers.iter().map(load)).await)
    }

    async fn assert_now(&self, current: bool, entries: &Entries) {
        for (driver, copy) in &self.0 {
            let found = driver.ok("copy.read", copy.clone()).await;
            assert_eq!(found, json!({"current": current, "entries": entries}), "{}", driver.name);
        }
    }

    /// Waits until each copy is current or is not. Its first such read must have these entries.
    async fn until(&self, current: bool, entries: &Entries) {
        join_all(self.0.iter().map(async |(driver, copy)| {
            let read =
                async || check(driver.ok("copy.read", copy.clone()).await, |it| it["current"] == current);
            let found = eventually(&format!("{}: current is {current}", driver.name), read).await;
            assert_eq!(found["entries"], json!(entries), "{}", driver.name);
        }))
        .await;
    }

    /// Waits until each copy is current with these entries.
    async fn until_equal(&self, entries: &Entries) {
        let expected = json!({"current": true, "entries": entries});
        for (driver, copy) in &self.0 {
            let read = async || check(driver.ok("copy.read", copy.clone()).await, |it| *it == expected);
            eventually(&format!("{}: the copy equals its map", driver.name), read).await;
        }
    }
}

async fn put(inspector: &Inspector, map: &str, key: &str, value: &str) {
    let put = PutRequest {
        primitive: named(map),
        key: key.into(),
        value: value.to_owned().into(),
        ..Default::default()
    };
    MapClient::new(inspector.channel(key)).put(put).await.unwrap();
}

/// Writes this many entries on each partition of the map `flags`, and removes its first entry.
async fn change(inspector: &Inspector, entries: &mut Entries, count: u64, value: &str) {
    if let Some((key, _)) = entries.pop_first() {
        let mut map = MapClient::new(inspector.channel(&key));
        map.remove(RemoveRequest { primitive: named("flags"), key, expected_version: 0 }).await.unwrap();
    }
    for (partition, number) in (0..PARTITIONS).flat_map(|partition| (0..count).map(move |it| (partition, it)))
    {
        let key = name_on(partition, &format!("{value}/{number}"));
        put(inspector, "flags", &key, value).await;
        entries.insert(key, value.to_owned());
    }
}

async fn move_history_on(inspector: &Inspector) {
    for partition in (0..PARTITIONS).cycle().take(2 * PARTITIONS as usize * HISTORY_CHANGES as usize) {
        put(inspector, "busy", &name_on(partition, "key"), "").await;
    }
}

async fn copy_has_a_prefix_and_a_limit(inspector: &Inspector, drivers: &[Driver]) {
    put(inspector, "small", "a/1", "x").await;
    put(inspector, "small", "b/1", &"x".repeat(1_000)).await;
    let copies = Copies::load(drivers, json!({"name": "small", "prefix": "a/", "maxBytes": 208})).await;
    put(inspector, "small", "b/2", "x").await;
    for value in ["y", "z"] {
        put(inspector, "small", "a/2", value).await;
    }
    copies
        .until_equal(&[("a/1", "x"), ("a/2", "z")].map(|(key, value)| (key.into(), value.into())).into())
        .await;
    put(inspector, "small", "a/2", "zz").await;
    for (driver, copy) in &copies.0 {
        let read = async || driver.call("copy.read", copy.clone()).await.err().ok_or("it still has entries");
        let loaded = driver.call("map.copy", json!({"name": "small", "maxBytes": 208})).await;
        for error in [eventually("the copy ends", read).await, loaded.expect_err(&driver.name)] {
            assert_eq!(error["code"], "RESOURCE_EXHAUSTED", "{}: {error}", driver.name);
            assert!(error["message"].as_str().unwrap().contains("limit of 208 bytes"), "{error}");
        }
    }
}

async fn ttl_and_value_change_separately(group: &Group, driver: &Driver) {
    let entry = |fields| drivers::with(json!({"name": "sessions", "key": driver.name}), &fields);
    let left_ms = async || {
        let ttls = group.ttls_left(PrimitiveKind::Map, "sessions", [&driver.name]).await.unwrap();
        ttls[&driver.name].as_millis() as u64
    };
    assert_eq!(driver.ok("map.expire", entry(json!({"ttlMs": LONG_MS}))).await["found"], false);
    driver.ok("map.put", entry(json!({"value": "a", "ttlMs": LONG_MS}))).await;
    let written = driver.ok("map.put", entry(json!({"value": "b", "keepTtl": true}))).await;
    assert!(left_ms().await <= LONG_MS, "{}", driver.name);
    assert_eq!(driver.ok("map.expire", entry(json!({"ttlMs": 3 * LONG_MS}))).await["found"], true);
    assert!(left_ms().await > 2 * LONG_MS, "{}", driver.name);
    assert_eq!(
        driver.ok("map.get", entry(json!({}))).await,
        json!({"value": "b", "version": written["version"]})
    );
}

#[tokio::test]
async fn copy_equals_its_map_after_a_failover_and_a_long_disconnection() {
    let mut cluster =
        Cluster::with_limits(Limits { history_changes: HISTORY_CHANGES, ..Limits::default() }).await;
    let (mut inspector, drivers) = (Inspector::new(&cluster).await, drivers::connect(&cluster).await);
    copy_has_a_prefix_and_a_limit(&inspector, &drivers).await;
    let group = cluster.client().build().await.unwrap().default_group().await.unwrap();
    join_all(drivers.iter().map(|driver| ttl_and_value_change_separately(&group, driver))).await;

    let (mut flags, quiet) = (Entries::new(), json!({"name": "quiet"}));
    change(&inspector, &mut flags, 3, "first").await;
    let copies = Copies::load(&drivers, json!({"name": "flags"})).await;
    copies.assert_now(true, &flags).await;
    let watches = join_all(drivers.iter().map(|driver| driver.run("map.watch", quiet.clone()))).await;

    move_history_on(&inspector).await;
    let leader = cluster.group.leader_of(0).await;
    cluster.group.stop(leader).await;
    inspector = Inspector::new(&cluster).await;
    change(&inspector, &mut flags, 3, "failover").await;
    copies.until_equal(&flags).await;
    cluster.rejoin(leader).await;

    // The connections stay open. The history has the changes of the first round, and loses those of the second.
    for (count, value) in [(2, "kept"), (HISTORY_CHANGES, "lost")] {
        cluster.proxies.send_replace(Mode::Stall);
        copies.until(false, &flags).await;
        move_history_on(&inspector).await;
        let earlier = flags.clone();
        change(&inspector, &mut flags, count, value).await;
        copies.assert_now(false, &earlier).await;
        cluster.proxies.send_replace(Mode::Pass);
        copies.until(true, &flags).await;
    }

    put(&inspector, "quiet", "sale", "on").await;
    for mut watch in watches {
        assert_eq!(watch.next("event").await["event"]["key"], "sale", "{}", watch.driver.name);
    }
}

async fn synod(dev: &Dev, arguments: &[&str]) {
    let mut synod = command(binary());
    synod.args(arguments).env("SYNOD_CONTROLLER", dev.controller_address());
    let output = soon("the command ends", synod.output()).await.unwrap();
    assert!(output.status.success(), "{arguments:?}: {output:?}");
}

#[tokio::test]
async fn copy_equals_its_map_after_a_restore() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("shop.synod").display().to_string();
    let dev = Dev::with_group(dir.path(), "shop", "partitions: 2, replicas: 1", &[]).await;
    let drivers = drivers::connect_to_dev(&dev).await;
    let write = async |entries: &mut Entries, keys: [&str; 3], value: &str| {
        for key in keys {
            drivers[0].ok("map.put", json!({"name": "flags", "key": key, "value": value})).await;
            entries.insert(key.to_owned(), value.to_owned());
        }
    };
    let mut saved = Entries::new();
    write(&mut saved, ["a", "b", "c"], "saved").await;
    let copies = Copies::load(&drivers, json!({"name": "flags"})).await;
    synod(&dev, &["backup", "create", "--file", &file]).await;
    let mut later = saved.clone();
    write(&mut later, ["b", "d", "e"], "later").await;
    copies.until_equal(&later).await;

    synod(&dev, &["group", "delete", "shop"]).await;
    copies.until(false, &later).await;
    synod(&dev, &["backup", "restore", "shop", "--from", &file, "--replicas", "1"]).await;
    copies.until(true, &saved).await;
    write(&mut saved, ["a", "f", "g"], "restored").await;
    copies.until_equal(&saved).await;
}
