//! Reads and watches, and their bounds.

use futures::future::join_all;
use serde_json::json;
use synod_node::ClientAccess;

use super::fixture::{ORDERS, Served};

fn users(route: &str, more: &str) -> String {
    format!("{route}?{ORDERS}&name=users&{more}")
}

#[tokio::test]
async fn listing_has_pages_and_the_start_of_each_value() {
    let served = Served::with_node(ClientAccess::Restricted).await;
    served.put("", "large", &vec![0xfe; 100_000]).await;
    let keys: Vec<_> = (0..60).map(|number| format!("key/{number:02}")).collect();
    join_all(keys.iter().map(|key| served.put("", key, b"\0<b>"))).await;

    let first = served.get("admin", &users("read/keys", "kind=map")).await;
    assert_eq!(first["entries"].as_array().unwrap().len(), 50);
    assert_eq!(first["entries"][0]["value"], json!({"size": 4, "hex": "003c623e"}));
    assert!(first["entries"][0]["version"].is_string());
    let rest = served.get("admin", &users("read/keys", "kind=map&prefix=key%2F&after=key%2F58")).await;
    assert_eq!((&rest["entries"][0]["key"], rest["entries"].get(1)), (&json!("key/59"), None));
    for (more, bytes) in [("key=large", 1_024), ("key=large&value_bytes=65536", 65_536)] {
        let entry = served.get("admin", &users("read/map-entry", more)).await;
        assert_eq!(entry["value"], json!({"size": 100_000, "hex": "fe".repeat(bytes)}));
    }
}

#[tokio::test]
async fn listing_of_large_values_is_cut() {
    let served = Served::with_node(ClientAccess::Restricted).await;
    for number in 0..12 {
        served.put("", &number.to_string(), &vec![1; 70_000]).await;
    }
    let page = served.get("admin", &users("read/keys", "kind=map&value_bytes=65536")).await;
    assert_eq!((page["entries"].as_array().unwrap().len(), &page["isCut"]), (8, &json!(true)));
}

#[tokio::test]
async fn watch_has_the_changes_of_its_prefix_and_ends_if_they_are_too_many() {
    let served = Served::with_node(ClientAccess::Restricted).await;
    served.put("", "a/0", b"0").await;
    let mut lines = served.watch("admin", &users("watch/events", "kind=map&prefix=a")).await;
    served.put("", "b/1", b"1").await;
    served.put("", "a/2", b"2").await;
    let change = loop {
        if let Some(event) = lines.next().await.unwrap()["events"].get(0) {
            break event["map"].clone();
        }
    };
    assert_eq!((&change["key"], &change["inserted"]["value"]["value"]["hex"]), (&json!("a/2"), &json!("32")));

    // An update has both values, so one change is more than the bytes of a window.
    for byte in [1, 2] {
        served.put("", "a/large", &vec![byte; 600_000]).await;
    }
    let mut last = None;
    while let Some(line) = lines.next().await {
        last = Some(line);
    }
    assert_eq!(last, Some(json!({"isCut": true})));
}
