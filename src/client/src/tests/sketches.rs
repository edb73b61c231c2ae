//! Tests of the probabilistic types.

use futures::StreamExt as _;
use synod_harness::eventually;
use synod_types::{ErrorCode, PrimitiveKind};

use super::cluster::LEASE;
use crate::bloom::Change;
use crate::{Client, bloom, count_min, t_digest, top_k};

/// Two names on different partitions.
fn names(group: &crate::Group) -> [String; 2] {
    let first = "s0".to_owned();
    let partition = group.partition_of(first.as_bytes());
    let mut others = (1..).map(|number| format!("s{number}"));
    let second = others.find(|name| group.partition_of(name.as_bytes()) != partition).unwrap();
    [first, second]
}

#[tokio::test]
async fn sketches_on_different_partitions_are_merged() {
    let client = Client::embedded().partitions(3).await.unwrap();
    let group = client.default_group().await.unwrap();
    let [one, other] = names(&group);
    let (a, b) = (group.hyperloglog(&one), group.hyperloglog(&other));
    a.merge(&b).await.unwrap();
    assert_eq!(a.count().await.unwrap(), 0);
    a.add(["1", "2"]).await.unwrap();
    b.add(["2", "3"]).await.unwrap();
    a.merge(&b).await.unwrap();
    assert_eq!((a.count().await.unwrap(), b.count().await.unwrap()), (3, 2));

    let group = group.with_application("counts").unwrap();
    let (a, b) = (group.count_min(&one), group.count_min(&other));
    a.merge(&b).await.unwrap();
    b.configure(count_min::Options { width: 50, depth: 3 }).await.unwrap();
    assert_eq!(b.increment([("x", 2), ("y", 0), ("z", 1)]).await.unwrap(), [2, 0, 1]);
    a.merge(&b).await.unwrap();
    a.merge(&b).await.unwrap();
    assert_eq!(a.count_each(["x", "z"]).await.unwrap(), [4, 2]);
    assert_eq!((a.total().await.unwrap(), b.total().await.unwrap()), (6, 3));

    let group = group.with_application("numbers").unwrap();
    let (a, b) = (group.t_digest(&one), group.t_digest(&other));
    a.merge(&b).await.unwrap();
    assert_eq!((a.quantile(0.5).await.unwrap(), a.cdf(1.0).await.unwrap()), (None, None));
    a.add([1.0, 2.0]).await.unwrap();
    b.add([6.0]).await.unwrap();
    a.merge(&b).await.unwrap();
    assert_eq!(a.quantiles([0.0, 0.5, 1.0]).await.unwrap(), [1.0, 2.0, 6.0]);
    assert_eq!((a.rank(5.0).await.unwrap(), a.cdf(6.0).await.unwrap()), (2, Some(1.0)));
    assert_eq!(a.trimmed_mean(0.0, 1.0).await.unwrap(), Some(3.0));
    assert_eq!(a.info().await.unwrap(), t_digest::Info { count: 3, min: Some(1.0), max: Some(6.0) });
}

#[tokio::test]
async fn options_change_only_before_the_first_item() {
    let client = Client::embedded().await.unwrap();
    let group = client.default_group().await.unwrap();
    let seen = group.bloom("seen");
    let small = bloom::Options { capacity: 10, ..Default::default() };
    seen.configure(small).await.unwrap();
    assert_eq!(seen.info().await.unwrap().capacity, 10);
    assert_eq!(seen.add(["a", "a"]).await.unwrap(), [true, false]);
    assert_eq!(seen.contains_each(["a", "b"]).await.unwrap(), [true, false]);
    seen.configure(small).await.unwrap();
    let rejected = seen.configure(bloom::Options::default()).await.unwrap_err();
    assert_eq!(rejected.code(), ErrorCode::Invalid);

    let top = group.top_k("top");
    top.configure(top_k::Options { k: 1, ..Default::default() }).await.unwrap();
    assert_eq!(top.add(["a", "b", "b"]).await.unwrap(), ["a"]);
    assert_eq!((top.count("a").await.unwrap(), top.count("b").await.unwrap()), (None, Some(2)));
}

#[tokio::test]
async fn sketches_accept_counts_and_expire() {
    let client = Client::embedded().await.unwrap();
    let group = client.default_group().await.unwrap();
    let (top, latencies) = (group.top_k("top"), group.t_digest("latencies"));
    top.reset().await.unwrap();
    top.configure(top_k::Options { k: 1, ..Default::default() }).await.unwrap();
    assert_eq!(top.increment([("a", 5), ("b", 9)]).await.unwrap(), ["a"]);
    top.reset().await.unwrap();
    assert_eq!(top.increment([("a", 1), ("b", 2)]).await.unwrap(), ["a"], "the options stay");

    latencies.expire(Some(LEASE)).await.unwrap();
    latencies.add_repeated([(1.0, 3), (7.0, 1)]).await.unwrap();
    assert_eq!(
        (latencies.value_at(3).await.unwrap(), latencies.value_at(4).await.unwrap()),
        (Some(7.0), None)
    );
    eventually("the data expires", async || latencies.info().await.unwrap().count == 0).await;
}

#[tokio::test]
async fn watch_reports_changes_without_data() {
    let client = Client::embedded().await.unwrap();
    let group = client.default_group().await.unwrap();
    let seen = group.bloom("seen");
    let mut changes = seen.events().await.unwrap();
    seen.add(["a"]).await.unwrap();
    group.delete(PrimitiveKind::Bloom, "seen").await.unwrap();
    for expected in [Change::Updated, Change::Deleted] {
        assert_eq!(changes.next().await.unwrap().unwrap().change, expected);
    }
}

#[tokio::test]
async fn bloom_merge_adds_all_items_once_and_keeps_the_error_rate() {
    let client = Client::embedded().partitions(3).await.unwrap();
    let group = client.default_group().await.unwrap();
    let [a, b] = names(&group).map(|name| group.bloom(name));
    let items = |numbers: std::ops::Range<u32>| numbers.map(|number| number.to_string());
    b.configure(bloom::Options { capacity: 1_300, ..Default::default() }).await.unwrap();
    b.add(items(0..500)).await.unwrap();
    a.merge(&b).await.unwrap();
    a.add(items(500..700)).await.unwrap();
    b.add(items(700..1_000)).await.unwrap();
    a.merge(&b).await.unwrap();
    let version = a.version().await.unwrap();
    a.merge(&b).await.unwrap();
    assert_eq!(a.version().await.unwrap(), version);
    a.clone().if_version(version).merge(&b).await.unwrap();
    assert_eq!(a.clone().if_version(version).merge(&b).await.unwrap_err().code(), ErrorCode::Conflict);
    assert!(!a.contains_each(items(0..1_000)).await.unwrap().contains(&false));
    assert!(a.info().await.unwrap().items.abs_diff(1_000) < 50);
    b.add(items(1_000..2_000)).await.unwrap();
    assert_eq!(a.merge(&b).await.unwrap_err().code(), ErrorCode::ResourceExhausted);
    assert!(
        !a.contains_each(items(0..1_000)).await.unwrap().contains(&false),
        "a failed merge keeps the items"
    );

    // A filter that has grown has several pages.
    let copy = group.bloom("copy");
    copy.merge(&b).await.unwrap();
    assert!(!copy.contains_each(items(1_000..2_000)).await.unwrap().contains(&false));
    group.bloom("other").add(["x"]).await.unwrap();
    assert_eq!(a.merge(&group.bloom("other")).await.unwrap_err().code(), ErrorCode::Invalid);
}

#[tokio::test]
async fn top_k_merge_adds_counts_of_any_size() {
    let client = Client::embedded().partitions(3).await.unwrap();
    let group = client.default_group().await.unwrap();
    let [a, b] = names(&group).map(|name| group.top_k(name));
    for (list, item) in [(&a, "x"), (&b, "x"), (&b, "y")] {
        list.increment([(item, 100_000)]).await.unwrap();
    }
    a.merge(&b).await.unwrap();
    a.add(["y"]).await.unwrap();
    assert_eq!((a.count("x").await.unwrap(), a.count("y").await.unwrap()), (Some(200_000), Some(100_001)));
}

#[tokio::test]
async fn top_k_merge_counts_items_that_the_other_list_does_not_show() {
    let client = Client::embedded().partitions(1).await.unwrap();
    let group = client.default_group().await.unwrap();
    let (a, b) = (group.top_k("a"), group.top_k("b"));
    for (list, counts) in [(&a, [("x", 100), ("y", 10)]), (&b, [("x", 90), ("y", 110)])] {
        list.configure(top_k::Options { k: 1, ..Default::default() }).await.unwrap();
        list.increment(counts).await.unwrap();
    }
    a.merge(&b).await.unwrap();
    assert_eq!(a.count("x").await.unwrap(), Some(190));
}

#[tokio::test]
async fn bug_read_accepts_as_many_items_as_a_write() {
    let client = Client::embedded().partitions(1).await.unwrap();
    let group = client.default_group().await.unwrap();
    let items = |count: u32, bytes: usize| (0..count).map(move |number| format!("{number:0bytes$}"));

    let filter = group.bloom("filter");
    filter.add(items(1_000, 500)).await.unwrap();
    assert_eq!(filter.contains_each(items(1_000, 500)).await.unwrap(), [true; 1_000]);

    let (a, b) = (group.top_k("a"), group.top_k("b"));
    a.configure(top_k::Options { k: 100, ..Default::default() }).await.unwrap();
    a.add(items(100, 200)).await.unwrap();
    b.increment([("x", 1_000)]).await.unwrap();
    a.merge(&b).await.unwrap();
    assert_eq!(a.count("x").await.unwrap(), Some(1_000));
}
