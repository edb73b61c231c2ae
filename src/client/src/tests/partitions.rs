//! Groups with several partitions, names and primitive types, and the consistency of reads.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::TryStreamExt as _;
use synod_harness::eventually;
use synod_types::{ErrorCode, PrimitiveKind, SlotTable};

use super::cluster::{Cluster, Shape};
use crate::{Consistency, Group, Version, Versioned};

async fn three_partitions() -> (Cluster, Group) {
    Cluster::with_group(Shape { nodes: 1, partitions: 3, ..Shape::default() }).await
}

#[tokio::test]
async fn map_spreads_keys_by_hash_slot_and_combines_all_partitions() {
    let (_cluster, group) = three_partitions().await;
    let map = group.map("users");
    let mut expected: Vec<_> = (0..60).map(|key| format!("key-{key}")).collect();
    for key in &expected {
        map.insert(key, key.clone()).await.unwrap();
    }
    let table = SlotTable::new(3).unwrap();
    let used: BTreeSet<_> = expected.iter().map(|key| table.partition_of(key.as_bytes())).collect();
    assert_eq!(used.len(), 3, "the keys of this test are on all partitions");
    let described = group.primitives(None).await.unwrap();
    assert_eq!(described.len(), 1);
    assert_eq!((described[0].name.as_str(), described[0].kind), ("users", PrimitiveKind::Map));
    assert_eq!(described[0].partitions.len(), 3);

    assert_eq!(map.len().await.unwrap(), 60);
    expected.sort();
    let entries: Vec<_> = map.entries().try_collect().await.unwrap();
    let keys: Vec<_> = entries.iter().map(|entry| entry.key.clone()).collect();
    assert_eq!(keys, expected, "in the order of the keys, over all partitions");
    let some: Vec<_> = map.entries_with_prefix("key-1").try_collect().await.unwrap();
    assert_eq!(some.len(), 11);
    assert_eq!(map.clear().await.unwrap(), 60);
    assert_eq!(map.len().await.unwrap(), 0);
    assert_eq!(map.get("key-1").await.unwrap(), None);
}

#[tokio::test]
async fn listing_returns_all_entries_over_several_chunks() {
    let (_cluster, group) = three_partitions().await;
    let map = group.map("m");
    let puts = (0..2_500).map(|key| map.put(format!("{key:05}"), vec![7_u8; 200]).into_future());
    futures::future::try_join_all(puts).await.unwrap();
    let entries: Vec<_> = map.entries().try_collect().await.unwrap();
    assert_eq!(entries.len(), 2_500);
    assert!(entries.is_sorted_by(|a, b| a.key < b.key));
}

#[tokio::test]
async fn set_combines_the_elements_of_all_partitions() {
    let (_cluster, group) = three_partitions().await;
    let set = group.set("tags");
    for element in ["a", "b", "c", "d", "e"] {
        assert!(set.add(element).await.unwrap());
        assert!(!set.add(element).await.unwrap());
    }
    assert_eq!(set.len().await.unwrap(), 5);
    assert!(set.contains("c").await.unwrap());
    assert!(set.remove("c").await.unwrap());
    assert!(!set.remove("c").await.unwrap() && !set.contains("c").await.unwrap());
    let elements: Vec<_> = set.elements().try_collect().await.unwrap();
    assert_eq!(elements, ["a", "b", "d", "e"]);
    assert_eq!(set.clear().await.unwrap(), 4);
}

#[tokio::test]
async fn map_entries_have_versions_and_ttls() {
    let (_cluster, group) = three_partitions().await;
    let map = group.map("m");
    let first = map.put("k", "1").await.unwrap();
    assert_eq!(first.previous, None);
    let second = map.put("k", "2").if_version(first.version).await.unwrap();
    let previous = Versioned { value: "1".into(), version: first.version };
    assert_eq!(second.previous, Some(previous));
    let code = |error: crate::Error| error.code();
    assert_eq!(map.put("k", "3").if_version(first.version).await.map_err(code), Err(ErrorCode::Conflict));
    assert_eq!(map.put("k", "3").if_version(Version(0)).await.map_err(code), Err(ErrorCode::Conflict));
    assert_eq!(map.update("k", "3").if_version(Version(0)).await.map_err(code), Err(ErrorCode::Invalid));
    assert_eq!(map.remove("k").if_version(Version(0)).await.map_err(code), Err(ErrorCode::Invalid));
    assert_eq!(map.insert("k", "3").await.map_err(code), Err(ErrorCode::AlreadyExists));
    assert_eq!(map.update("none", "3").await.map_err(code), Err(ErrorCode::NotFound));
    assert_eq!(map.remove("none").await.unwrap(), None);
    let remove = map.remove("none").if_version(first.version).await;
    assert_eq!(remove.map_err(code), Err(ErrorCode::NotFound));
    let third = map.update("k", "3").if_version(second.version).await.unwrap();
    let removed = map.remove("k").if_version(third.version).await.unwrap().unwrap();
    assert_eq!(removed.value, "3");
    map.put("short", "1").ttl(Duration::from_millis(30)).await.unwrap();
    eventually("the entry expires", async || map.get("short").await.unwrap().is_none()).await;
}

#[tokio::test]
async fn value_can_be_inserted_updated_and_deleted() {
    let (_cluster, group) = three_partitions().await;
    let value = group.value("v");
    assert_eq!(value.get().await.unwrap(), None);
    assert_eq!(value.delete().await.unwrap(), None);
    let code = |error: crate::Error| error.code();
    assert_eq!(value.update("x").await.map_err(code), Err(ErrorCode::NotFound));
    assert_eq!(value.set("x").if_version(Version(1)).await.map_err(code), Err(ErrorCode::Conflict));
    let version = value.insert("1").await.unwrap();
    assert_eq!(value.insert("1").await.map_err(code), Err(ErrorCode::AlreadyExists));
    let written = value.update("2").if_version(version).await.unwrap();
    assert_eq!(written.previous.unwrap().value, "1");
    assert_eq!(value.delete().if_version(version).await.map_err(code), Err(ErrorCode::Conflict));
    assert_eq!(value.set("3").await.unwrap().previous.unwrap().value, "2");
    assert_eq!(value.get().await.unwrap().unwrap().value, "3");
    assert_eq!(value.delete().await.unwrap().unwrap().value, "3");
}

#[tokio::test]
async fn compare_and_set_fails_if_the_counter_has_another_value() {
    let (_cluster, group) = three_partitions().await;
    let counter = group.counter("c");
    assert_eq!(counter.get().await.unwrap(), 0);
    assert_eq!(counter.set(5).await.unwrap(), 0);
    counter.compare_and_set(5, 7).await.unwrap();
    let error = counter.compare_and_set(5, 9).await.unwrap_err();
    assert_eq!((error.code(), error.may_have_happened()), (ErrorCode::Conflict, false));
    assert_eq!(counter.decrement(10).await.unwrap(), -3);
}

#[tokio::test]
async fn name_of_another_primitive_type_is_rejected_on_all_partitions() {
    let (_cluster, group) = three_partitions().await;
    group.counter("shared").increment(1).await.unwrap();
    let map = group.map("shared");
    let code = |error: crate::Error| error.code();
    // The name partition rejects the name, whatever the partition of the key.
    for key in ["a", "b", "c", "d", "e", "f"] {
        let error = map.put(key, "1").await.unwrap_err();
        assert_eq!(error.code(), ErrorCode::Forbidden, "{key}");
        assert!(error.to_string().contains("used by an existing counter"), "{error}");
        assert_eq!(map.get(key).await.map_err(code), Err(ErrorCode::Forbidden));
    }
    assert_eq!(map.len().await.map_err(code), Err(ErrorCode::Forbidden));
    assert_eq!(map.entries().try_collect::<Vec<_>>().await.map_err(code), Err(ErrorCode::Forbidden));
    assert_eq!(map.events().await.map(|_| ()).map_err(code), Err(ErrorCode::Forbidden));
    assert_eq!(group.lock("shared").acquire().await.map(|_| ()).map_err(code), Err(ErrorCode::Forbidden));
    assert_eq!(group.with_application("other").unwrap().map("shared").len().await.unwrap(), 0);
}

#[tokio::test]
async fn existing_handle_does_not_create_the_primitive() {
    let (_cluster, group) = three_partitions().await;
    let code = |error: crate::Error| error.code();
    let map = group.map("m").existing();
    for key in ["a", "b", "c", "d"] {
        assert_eq!(map.get(key).await.map_err(code), Err(ErrorCode::NotFound));
        assert_eq!(map.put(key, "1").await.map_err(code), Err(ErrorCode::NotFound));
        assert_eq!(map.remove(key).await.map_err(code), Err(ErrorCode::NotFound));
    }
    assert_eq!(map.len().await.map_err(code), Err(ErrorCode::NotFound));
    assert_eq!(map.events().await.map(|_| ()).map_err(code), Err(ErrorCode::NotFound));
    assert_eq!(group.counter("c").existing().get().await.map_err(code), Err(ErrorCode::NotFound));
    let error = group.lock("l").existing().acquire().await.unwrap_err();
    assert!(error.to_string().contains("lock \"l\" does not exist"), "{error}");
    assert_eq!(group.primitives(None).await.unwrap(), [], "nothing was created");

    // A primitive that exists on its name partition can be used on all partitions.
    group.map("m").ensure().await.unwrap();
    assert_eq!(map.len().await.unwrap(), 0);
    for key in ["a", "b", "c", "d"] {
        assert_eq!(map.get(key).await.unwrap(), None);
        map.put(key, "1").await.unwrap();
    }
    assert_eq!(map.len().await.unwrap(), 4);
}

#[tokio::test]
async fn deleted_primitive_can_be_created_again_with_another_type() {
    let (_cluster, group) = three_partitions().await;
    let map = group.map("m");
    for key in ["a", "b", "c", "d"] {
        map.put(key, "1").await.unwrap();
    }
    assert!(group.delete(PrimitiveKind::Map, "m").await.unwrap());
    assert!(!group.delete(PrimitiveKind::Map, "m").await.unwrap());
    assert_eq!(group.primitives(None).await.unwrap(), []);
    group.set("m").add("x").await.unwrap();
    let error = map.put("a", "1").await.unwrap_err();
    assert_eq!(error.code(), ErrorCode::Forbidden, "the name now belongs to a set");
}

#[tokio::test]
async fn invalid_names_keys_and_values_are_rejected_with_the_limit() {
    let (_cluster, group) = three_partitions().await;
    let long = "x".repeat(5_000);
    for (outcome, expected) in [
        (group.map("").put("a", "1").await, "primitive name"),
        (group.map("a\nb").put("a", "1").await, "control character"),
        (group.map("m").put("", "1").await, "the key is empty"),
        (group.map("m").put(long, "1").await, "the key has 5000 bytes: use at most 4096"),
        (group.map("m").put("a", vec![0_u8; (1 << 20) + 1]).await, "the value has 1048577 bytes"),
        (group.map("m").put("a", vec![0_u8; 2 << 20]).await, "request too large"),
        (group.map("m").put("a", vec![0_u8; 64 << 20]).await, "request too large"),
        (group.map("m").put("a", "1").ttl(Duration::ZERO).await, "ttl_ms is 0"),
    ] {
        let error = outcome.unwrap_err();
        assert_eq!(error.code(), ErrorCode::Invalid, "{error}");
        assert!(error.to_string().contains(expected), "{error}");
    }
    assert_eq!(group.map("m").put("a", vec![0_u8; 1 << 20]).await.unwrap().previous, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sequential_reads_never_go_back_in_time() {
    let (cluster, group) = Cluster::with_group(Shape::default()).await;
    let (counter, map) = (group.counter("c"), group.map("m"));
    let sequential = counter.clone().consistency(Consistency::Sequential);
    for expected in 1..=100 {
        counter.increment(1).await.unwrap();
        assert_eq!(sequential.get().await.unwrap(), expected, "own writes are visible");
    }
    // This client need not see what another one wrote, but it must not go back.
    let mut seen = 0;
    let other = cluster.group().await.counter("c");
    for _ in 0..50 {
        other.increment(1).await.unwrap();
        let now = sequential.get().await.unwrap();
        assert!(now >= seen, "{now} after {seen}");
        seen = now;
    }
    map.put("a", "1").await.unwrap();
    let entries: Vec<_> =
        map.clone().consistency(Consistency::Sequential).entries().try_collect().await.unwrap();
    assert_eq!(entries.len(), 1);
    let missing = group.value("none").existing().consistency(Consistency::Sequential).get().await;
    assert_eq!(missing.unwrap_err().code(), ErrorCode::NotFound);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sequential_reads_work_without_a_majority() {
    let (mut cluster, group) = Cluster::with_group(Shape::default()).await;
    let counter = group.counter("c");
    counter.set(7).await.unwrap();
    let sequential = counter.clone().consistency(Consistency::Sequential);
    for _ in 0..10 {
        assert_eq!(sequential.get().await.unwrap(), 7);
    }
    let leader = cluster.nodes.leader_of(0).await;
    cluster.kill(leader).await;
    cluster.kill((leader + 1) % 3).await;
    // The remaining replica cannot become the leader, but it serves its data.
    for _ in 0..10 {
        assert_eq!(sequential.get().await.unwrap(), 7);
    }
}

#[tokio::test]
async fn description_has_the_options_of_a_primitive() {
    let (_cluster, group) = three_partitions().await;
    let tags = group.set("tags");
    tags.add("red").await.unwrap();
    assert_eq!(group.primitives(None).await.unwrap()[0].options, None);
    tags.configure(crate::set::Options { default_ttl: Some(Duration::from_secs(60)) }).await.unwrap();
    let options = group.primitives(None).await.unwrap().remove(0).options;
    let Some(crate::PrimitiveOptions::Set(options)) = options else { panic!("no options of a set") };
    assert_eq!(options.default_ttl_ms, 60_000);
}
