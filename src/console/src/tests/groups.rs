//! The list of groups, their status and their metrics.

use serde_json::json;
use synod_harness::{check, eventually};
use synod_node::ClientAccess;

use super::fixture::{ORDERS, Served, resource};

const READY: [&str; 3] = ["Ready", "True", "Reconciled"];

#[tokio::test]
async fn list_of_1000_groups_has_pages_with_the_problems_first() {
    let mut groups: Vec<_> =
        (0..996).map(|number| resource("a", &format!("g{number:03}"), &[READY])).collect();
    groups.extend([
        resource("z", "new", &[]),
        resource("z", "rolling", &[["Ready", "False", "Rolling"], ["Degraded", "True", "Rolling"]]),
        resource("z", "unsaved", &[READY, ["BackedUp", "False", "UploadFailed"]]),
        resource("z", "stopped", &[["Ready", "False", "NoQuorum"], ["QuorumLost", "True", "NoQuorum"]]),
    ]);
    let served = Served::of(groups).await;
    let names = async |route| {
        let page = served.get("admin", route).await;
        page["groups"]
            .as_array()
            .unwrap()
            .iter()
            .map(|it| it["name"].as_str().unwrap().to_owned())
            .collect::<Vec<_>>()
    };
    let first = names("groups").await;
    assert_eq!(first.len(), 50);
    assert_eq!(first[..5], ["stopped", "unsaved", "new", "rolling", "g000"]);
    assert_eq!(names("groups?offset=999").await, ["g995"]);
    assert_eq!(names("groups?filter=Z/RO").await, ["rolling"]);
    let counts = json!({"unavailable": 1, "warning": 1, "changing": 2, "ready": 996});
    assert_eq!(served.get("admin", "groups").await["counts"], counts);
}

#[tokio::test]
async fn upgrade_warning_is_a_problem_if_it_needs_an_action() {
    let groups = [("a", "AccessChanges"), ("b", "VersionTooOld")]
        .map(|(name, reason)| resource("z", name, &[READY, ["UpgradeWarning", "True", reason]]));
    let page = Served::of(groups.into()).await.get("admin", "groups").await;
    let problem = json!({"health": "warning", "condition": "UpgradeWarning", "reason": "VersionTooOld"});
    assert_eq!(page["groups"][0]["problems"], json!([problem]));
    assert_eq!(page["groups"][1]["problems"], json!([]));
}

#[tokio::test]
async fn group_has_its_whole_status() {
    let group = resource("shop", "orders", &[READY]);
    let served = Served::of(vec![group.clone()]).await;
    assert_eq!(served.get("viewer", &format!("group?{ORDERS}")).await["status"], json!(group.status));
    assert_eq!(served.error("viewer", "group?namespace=shop&group=other").await.0, 404);
}

#[tokio::test]
async fn metrics_show_the_writes_to_a_node() {
    let served = Served::with_node(ClientAccess::Restricted).await;
    let metrics = eventually("a write is measured", async || {
        served.put("cart", "alice", b"1").await;
        check(served.get("viewer", &format!("metrics?{ORDERS}")).await, |metrics| {
            metrics["points"].as_array().unwrap().last().is_some_and(|point| point["syncTail"].is_number())
        })
    })
    .await;
    let (point, size) = (metrics["points"].as_array().unwrap().last().unwrap(), &metrics["sizes"]["0"]);
    for value in
        [&point["requests"], &point["commitMedian"], &point["syncTail"], &size["bytes"], &size["limit"]]
    {
        assert!(value.as_f64().is_some_and(|value| value > 0.0), "{metrics}");
    }
}
