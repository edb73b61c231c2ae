//! An argument means the same in all clients, and a call for a whole map covers all its partitions.

use futures::future::join_all;
use serde_json::{Value, json};
use synod_tests::running::Dev;

use super::drivers::{self, Driver, with};

/// Keys of all three partitions, in order.
fn keys() -> Vec<String> {
    let keys = Vec::from_iter((0..12).map(|number| format!("key-{number:02}")));
    let slots = synod_types::SlotTable::new(3).unwrap();
    assert!(
        (0..3).all(|partition| keys.iter().any(|key| slots.partition_of(key.as_bytes()).get() == partition))
    );
    keys
}

/// A request for a primitive that only this client and this rule use.
fn request(driver: &Driver, rule: &str) -> Value {
    json!({"name": format!("{}-{rule}", driver.name), "key": "k", "value": "v"})
}

async fn assert_rejected(driver: &Driver, op: &str, request: Value, code: &str) {
    let what = format!("{}: {op} {request}", driver.name);
    let error = driver.call(op, request).await.expect_err(&what);
    let seen = json!([error["code"], error["mayHaveHappened"], error["retryable"]]);
    assert_eq!(seen, json!([code, false, false]), "{what}: {error}");
}

async fn unknown_option_is_an_error(driver: &Driver) {
    // In Rust, such a call does not compile.
    if driver.name == "rust" {
        return;
    }
    let map = request(driver, "option");
    driver.ok("map.put", map.clone()).await;
    assert_rejected(driver, "map.clear", with(map.clone(), &json!({"prefix": "other"})), "INVALID").await;
    assert_eq!(driver.ok("map.len", map).await["len"], 1, "{}", driver.name);
}

async fn version_0_requires_missing_data(driver: &Driver) {
    for (op, code) in [
        ("map.put", "CONFLICT"),
        ("value.set", "CONFLICT"),
        ("hash.set", "CONFLICT"),
        ("map.transact", "ALREADY_EXISTS"),
    ] {
        let write = with(request(driver, op), &json!({"ifVersion": 0, "inserts": {"k": "v"}}));
        driver.ok(op, write.clone()).await;
        assert_rejected(driver, op, write, code).await;
    }
}

async fn empty_argument_removes_nothing(driver: &Driver) {
    for (add, remove, field) in
        [("keyspace.put", "keyspace.remove", "prefix"), ("stream.publish", "stream.purge", "filter")]
    {
        let selecting = |text: &str| with(request(driver, remove), &json!({field: text}));
        driver.ok(add, request(driver, remove)).await;
        assert_rejected(driver, remove, selecting(""), "INVALID").await;
        assert_eq!(driver.ok(remove, selecting("k")).await["removed"], 1, "{}: {remove}", driver.name);
    }
}

async fn listing_length_and_token_cover_all_partitions(driver: &Driver) {
    let map = request(driver, "whole");
    let fenced = |key: &str, fence: u64| with(map.clone(), &json!({"key": key, "lock": "l", "fence": fence}));
    for key in keys() {
        driver.ok("map.put", fenced(&key, 1)).await;
    }
    assert_eq!(driver.ok("map.keys", map.clone()).await["keys"], json!(keys()), "{}", driver.name);
    assert_eq!(driver.ok("map.len", map.clone()).await["len"], keys().len(), "{}", driver.name);

    driver.ok("map.create", fenced("", 2)).await;
    for key in keys() {
        assert_rejected(driver, "map.put", fenced(&key, 1), "NOT_HELD").await;
    }
    driver.ok("map.put", fenced("k", 2)).await;
}

#[tokio::test]
async fn clients_agree_on_options_versions_empty_arguments_and_whole_maps() {
    let dir = tempfile::tempdir().unwrap();
    let dev = Dev::with_group(dir.path(), "shop", "partitions: 3, replicas: 1", &[]).await;
    join_all(drivers::connect_to_dev(&dev).await.iter().map(async |driver| {
        unknown_option_is_an_error(driver).await;
        version_0_requires_missing_data(driver).await;
        empty_argument_removes_nothing(driver).await;
        listing_length_and_token_cover_all_partitions(driver).await;
    }))
    .await;
}
