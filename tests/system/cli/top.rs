//! `synod top`.

use serde_json::Value;

use super::synod::{Synod, words};

#[tokio::test]
async fn top_names_the_busiest_and_the_largest_of_all_nodes_as_text() {
    let synod = Synod::start(2, 3).await;
    synod.ok(&["value", "set", "large", &"v".repeat(100_000), "-a", "archive"]).await;
    let rows: String = (0..300).map(|number| format!("{number},v\n")).collect();
    let top = synod_harness::eventually("all accounts are published", async || {
        synod.run_with_input(&words("map import pages\u{202e} --no-header -a blog"), rows.as_bytes()).await;
        synod_harness::check(synod.json(&words("top --rows 1")).await, |top| {
            let is_first = |list: &str| top[list][0]["application"] == "blog";
            ["applications", "primitives", "clients"].into_iter().all(is_first)
                && top["applications"][0]["stored_bytes"].as_u64() > Some(300 * 80)
                && top["primitives"][1]["name"] == "large"
        })
    })
    .await;
    assert_eq!(top["applications"].as_array().unwrap().len(), 2);
    assert!(top["applications"][1]["stored_bytes"].as_u64() > Some(100_000), "{top}");
    assert_eq!(top["clients"][0]["address"], "127.0.0.1");
    assert!(top["clients"][0]["mean_waiting_ms"].as_f64() > Some(0.0), "{top}");

    let text = synod.run(&["top"]).await.out;
    assert_eq!(text.lines().filter(|line| line.starts_with("APPLICATION ")).count(), 3, "{text}");
    assert!(text.contains("pages") && !text.contains('\u{202e}'), "{text}");
    assert_eq!(synod.run(&words("top --rows 0")).await.code, 2);
}

#[tokio::test]
async fn top_omits_the_polls_of_an_unused_etcd_port() {
    let synod = Synod::with_spec("partitions: 1, replicas: 3, etcd: {}").await;
    synod.line("map put pages a 1 -a blog").await;
    let is_published = |row: &Value| row["application"] == "blog" && row["stored_bytes"].as_u64() > Some(0);
    synod.wait_until("top", |top| top["applications"].as_array().unwrap().iter().any(is_published)).await;
    let top = synod.json(&["top"]).await;
    assert!(top["clients"].as_array().unwrap().iter().all(|row| row["address"] == "127.0.0.1"), "{top}");
}

#[tokio::test]
async fn application_at_its_limit_reads_and_deletes_and_stops_no_other() {
    let synod = Synod::with_spec("partitions: 1, replicas: 3, limits: {applicationBytes: 1Mi}").await;
    let value = vec![b'v'; 600_000];
    let put = async |line: &str| synod.run_with_input(&words(line), &value).await;
    assert_eq!(put("map put pages a - -a blog").await.code, 0);
    synod.wait_until("top", |top| top["applications"][0]["share_of_limit"].as_f64() > Some(0.55)).await;
    let rejected = put("map put pages b - -a blog").await;
    for part in ["the application is full: \"blog\"", "limit of 1048576", "spec.limits.applicationBytes"] {
        assert!(rejected.err.contains(part), "{}", rejected.err);
    }
    assert_eq!(put("map put pages a - -a shop").await.code, 0);
    assert!(synod.line("map get pages a -a blog").await.len() >= value.len());
    synod.line("map remove pages a -a blog").await;
    assert_eq!(put("map put pages b - -a blog").await.code, 0);
}
