//! `synod top`.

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
