//! The keyspace, with the example that uses all of it, against an embedded group.

#[path = "../../examples/kvi.rs"]
#[expect(dead_code, reason = "the example has a main function of its own")]
mod example;

use std::cmp::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt as _, TryStreamExt as _};
use synod_harness::{eventually, soon};
use synod_proto::keyspace::v1::state_response::State;
use synod_types::ErrorCode;

use super::cluster::{Cluster, Shape};
use super::proxy::Proxy;
use crate::Client;
use crate::internal::{freeze_keyspace, keyspace_state};
use crate::keyspace::{Condition, Keys, Options, Step};

#[tokio::test]
async fn example_sees_what_it_has_written() {
    let store = example::Store::open("mem:", "traffic").await.unwrap();
    let seen = example::demonstrate(&store).await.unwrap();
    let expected = [
        "blue to green: false",
        "red to green: true",
        "green: true, go: Some(b\"yes\")",
        "changed to Some(b\"green\")",
        "3 keys, last deleted: true",
        "go was first set to Some(b\"yes\")",
    ];
    assert_eq!(seen, expected);
}

#[tokio::test]
async fn past_revisions_can_be_read_and_watched_until_they_are_compacted() {
    let client = Client::embedded().partitions(2).await.unwrap();
    let config = client.default_group().await.unwrap().keyspace("config");
    let first = config.put("a", "1").await.unwrap();
    let second = config.put("a", "2").if_revision(first).await.unwrap();
    let conflict = config.put("a", "3").if_revision(first).await.unwrap_err();
    assert_eq!(conflict.code(), ErrorCode::Conflict);
    assert_eq!(config.delete(Keys::prefix("a")).await.unwrap(), 1);
    let past: Vec<_> = config.range_at(Keys::all(), first).try_collect().await.unwrap();
    assert_eq!(past[0].value, "1");
    let mut changes = config.watch(Keys::all(), Some(first));
    let changed = changes.try_next().await.unwrap().unwrap();
    assert_eq!((changed.revision, changed.previous.unwrap().value), (second, "1".into()));
    assert!(changes.try_next().await.unwrap().unwrap().entry.is_none(), "deleted");
    config.compact(second + 1).await.unwrap();
    let compacted = config.watch(Keys::all(), Some(first)).try_next().await.unwrap_err();
    assert_eq!(compacted.code(), ErrorCode::Compacted);
}

#[tokio::test]
async fn temporary_key_outlives_its_ttl_until_it_is_dropped() {
    let client = Client::embedded().await.unwrap();
    let keyspace = client.default_group().await.unwrap().keyspace("members");
    let (sender, mut changes) = tokio::sync::mpsc::unbounded_channel();
    let _callback = keyspace.on_change(Keys::all(), move |change| sender.send(change).is_ok()).await.unwrap();
    let ttl = Duration::from_secs(3);
    let kept = keyspace.put_temporary("kept", "", ttl).await.unwrap();
    drop(keyspace.put_temporary("dropped", "", ttl).await.unwrap());
    while changes.recv().await.unwrap().unwrap().entry.is_some() {}
    assert!(keyspace.get("kept").await.unwrap().is_some());
    kept.delete().await.unwrap();
    assert_eq!(keyspace.get("kept").await.unwrap(), None);
}

#[tokio::test]
async fn conditions_compare_values_in_the_order_of_bytes() {
    let client = Client::embedded().await.unwrap();
    let keyspace = client.default_group().await.unwrap().keyspace("config");
    keyspace.put("a", "10").await.unwrap();
    for (condition, holds) in [
        (Condition::value_is("a", Ordering::Less, "9"), true),
        (Condition::value_is("a", Ordering::Greater, "9"), false),
        (Condition::value_differs("a", "9"), true),
        (Condition::value_differs("missing", "9"), false),
    ] {
        assert_eq!(keyspace.transaction().when(condition).await.unwrap().succeeded, holds);
    }
}

#[tokio::test]
async fn leadership_passes_in_order_and_skips_a_candidate_that_stops_waiting() {
    let client = Client::embedded().await.unwrap();
    let keyspace = client.default_group().await.unwrap().keyspace("config");
    let ttl = Duration::from_secs(600);
    let first = keyspace.campaign("main", "a", ttl).await.unwrap();
    let mut changes = keyspace.watch(Keys::all(), Some(first.fence()));
    let enter = |value: &'static str| {
        let keyspace = keyspace.clone();
        tokio::spawn(async move { keyspace.campaign("main", value, ttl).await })
    };
    let second = enter("b");
    changes.try_next().await.unwrap();
    let third = enter("c");
    changes.try_next().await.unwrap();
    second.abort();
    let withdrawn = tokio::time::timeout(Duration::from_secs(60), changes.try_next()).await.unwrap();
    assert_eq!(withdrawn.unwrap().unwrap().previous.unwrap().value, "b");
    let mut leaders = keyspace.observe("main");
    assert_eq!(leaders.try_next().await.unwrap().unwrap().value, "a");
    first.proclaim("a2").await.unwrap();
    assert_eq!(leaders.try_next().await.unwrap().unwrap().value, "a2");
    assert!(!third.is_finished());
    let fence = first.fence();
    first.release().await.unwrap();
    let third = third.await.unwrap().unwrap();
    assert!(third.fence() > fence);
    assert_eq!(leaders.try_next().await.unwrap().unwrap().value, "c");
}

#[tokio::test]
async fn lock_is_lost_and_not_granted_after_the_keys_were_deleted() {
    let client = Client::embedded().await.unwrap();
    let keyspace = client.default_group().await.unwrap().keyspace("config");
    let ttl = Duration::from_secs(600);
    let held = keyspace.lock("deploy", ttl).await.unwrap();
    let holder = keyspace.leader("deploy").await.unwrap().unwrap();
    assert_eq!(holder.key, format!("deploy/{:x}", holder.lease.unwrap()), "the key that etcd uses");
    let delete = async {
        keyspace.watch(Keys::all(), Some(held.fence())).try_next().await.unwrap();
        keyspace.delete(Keys::all()).await.unwrap();
    };
    let (waited, (), ()) = tokio::join!(keyspace.lock("deploy", ttl), delete, held.lost());
    assert_eq!(waited.unwrap_err().code(), ErrorCode::Expired);
    assert!(!keyspace.transaction().when(held.condition()).await.unwrap().succeeded);
}

#[tokio::test]
async fn lock_outlives_its_ttl_and_is_lost_before_another_client_gets_it() {
    let (cluster, group) = Cluster::with_group(Shape { nodes: 1, proxies: true, ..Shape::default() }).await;
    let (other, ttl) = (cluster.direct_group().await.keyspace("config"), Duration::from_secs(5));
    let held = group.keyspace("config").lock("deploy", ttl).await.unwrap();
    tokio::time::timeout(ttl + ttl / 5, held.lost()).await.expect_err("the lease is renewed");
    cluster.proxies().for_each(Proxy::pause);
    let next = soon("the next holder", other.lock("deploy", ttl)).await.unwrap();
    assert!(held.lost().now_or_never().is_some(), "two holders at the same time");
    assert!(next.fence() > held.fence());
}

/// The runtime of the program has one thread, so nothing else runs on it while it is blocked.
#[tokio::test]
async fn blocked_program_keeps_its_lock_and_its_temporary_key() {
    let client = Client::embedded().await.unwrap();
    let (keyspace, ttl) = (client.default_group().await.unwrap().keyspace("config"), Duration::from_secs(3));
    let held = keyspace.lock("deploy", ttl).await.unwrap();
    let _member = keyspace.put_temporary("member", "", ttl).await.unwrap();
    std::thread::sleep(ttl + ttl / 3);
    assert!(held.lost().now_or_never().is_none());
    assert!(keyspace.transaction().when(held.condition()).await.unwrap().succeeded);
    assert!(keyspace.get("member").await.unwrap().is_some());
}

#[tokio::test]
async fn nested_transactions_choose_their_branches_and_write_in_one_revision() {
    let client = Client::embedded().await.unwrap();
    let keyspace = client.default_group().await.unwrap().keyspace("config");
    let before = keyspace.put("old", "1").await.unwrap();
    let inner = Step::transaction(
        vec![Condition::missing("old")],
        vec![Step::put("wrong", "")],
        vec![Step::get(Keys::one("old")), Step::delete(Keys::one("old")), Step::put("b", "2")],
    );
    // The condition does not see the earlier put.
    let outer = Step::transaction(vec![Condition::missing("a")], vec![inner], vec![Step::put("wrong", "")]);
    let transaction = keyspace.transaction().then(Step::put("a", "1")).then(outer);
    let done = transaction.then(Step::get(Keys::one("b"))).await.unwrap();
    assert_eq!((done.succeeded, done.revision, done.deleted), (true, before + 1, 1));
    assert_eq!(done.nested_succeeded, [true, false]);
    let read: Vec<_> = done.entries.into_iter().map(|entry| entry.key).collect();
    assert_eq!(read, ["old", "b"]);
    let stored: Vec<_> = keyspace.range(Keys::all()).try_collect().await.unwrap();
    let stored: Vec<_> = stored.into_iter().map(|entry| (entry.key, entry.revision)).collect();
    assert_eq!(stored, [(Bytes::from("a"), before + 1), (Bytes::from("b"), before + 1)]);
}

#[tokio::test]
async fn transaction_with_more_than_32_nested_levels_is_rejected() {
    let client = Client::embedded().await.unwrap();
    let keyspace = client.default_group().await.unwrap().keyspace("config");
    let nest = |step: Step| Step::transaction(Vec::new(), vec![step], Vec::new());
    let deepest = (0..32).fold(Step::put("a", "1"), |step, _| nest(step));
    let error = keyspace.transaction().then(nest(deepest.clone())).await.unwrap_err();
    assert_eq!(error.code(), ErrorCode::Invalid);
    assert!(error.message().contains("at most 32 levels"), "{error}");
    assert_eq!(keyspace.transaction().then(deepest).await.unwrap().nested_succeeded, [true; 32]);
}

#[tokio::test]
async fn renewals_of_a_lease_continue_after_a_freeze() {
    let client = Client::embedded().await.unwrap();
    let keyspace = client.default_group().await.unwrap().keyspace("members");
    assert!(keyspace_state(&keyspace).await.unwrap().limits.is_some());
    let lease = keyspace.lease(Duration::from_secs(6)).await.unwrap();
    freeze_keyspace(&keyspace, true).await.unwrap();
    let thaw = async {
        assert!(lease.renew().await.unwrap_err().is_keyspace_paused());
        assert_eq!(keyspace_state(&keyspace).await.unwrap().state(), State::Frozen);
        freeze_keyspace(&keyspace, false).await.unwrap();
        lease.clone().revoke().await.unwrap();
    };
    let (end, ()) = tokio::join!(lease.keep_alive(), thaw);
    assert_eq!(end.code(), ErrorCode::Expired);
}

#[tokio::test]
async fn key_that_a_transaction_puts_with_a_lease_ends_with_the_lease() {
    let client = Client::embedded().await.unwrap();
    let keyspace = client.default_group().await.unwrap().keyspace("members");
    let lease = keyspace.lease(Duration::from_secs(600)).await.unwrap();
    let leased = Step::put_with_lease("leased", "", &lease);
    let transaction = keyspace.transaction().then(Step::put("plain", "")).then(leased);
    let revision = transaction.clone().await.unwrap().revision;
    assert_eq!(keyspace.get("leased").await.unwrap().unwrap().lease, Some(lease.id()));
    lease.revoke().await.unwrap();
    assert_eq!(transaction.await.unwrap_err().code(), ErrorCode::NotFound);
    assert_eq!(keyspace.get("leased").await.unwrap(), None);
    assert_eq!(keyspace.get("plain").await.unwrap().unwrap().revision, revision);
}

#[tokio::test]
async fn watch_rejects_the_empty_key_as_get_does() {
    let client = Client::embedded().await.unwrap();
    let keyspace = client.default_group().await.unwrap().keyspace("config");
    keyspace.put("a", "1").await.unwrap();
    let mut changes = keyspace.watch(Keys::one(""), Some(1));
    for error in [
        keyspace.get("").await.unwrap_err(),
        changes.try_next().await.unwrap_err(),
        keyspace.on_change(Keys::one(""), |_| true).await.unwrap_err(),
    ] {
        assert_eq!(error.code(), ErrorCode::Invalid);
        assert!(error.message().contains("key is not provided"), "{error}");
    }
    assert_eq!(changes.try_next().await.unwrap(), None);
    assert_eq!(keyspace.watch(Keys::prefix(""), Some(1)).try_next().await.unwrap().unwrap().key, "a");
}

#[tokio::test]
async fn history_is_trimmed_by_the_maximum_age_and_not_by_writes() {
    let client = Client::embedded().await.unwrap();
    let keyspace = client.default_group().await.unwrap().keyspace("settings");
    keyspace.configure(Options { history: 2, max_age: None }).await.unwrap();
    for key in ["a", "a", "a", "a", "b"] {
        keyspace.put(key, "").await.unwrap();
    }
    let revisions = async || {
        let versions: Vec<_> = keyspace.history("a").try_collect().await.unwrap();
        versions.iter().map(|version| version.revision).collect::<Vec<_>>()
    };
    assert_eq!(revisions().await, [5, 4, 3, 2]);
    keyspace.configure(Options { history: 2, max_age: Some(Duration::from_secs(1)) }).await.unwrap();
    let kept =
        eventually("the compaction", async || Some(revisions().await).filter(|kept| kept.len() < 4)).await;
    assert_eq!(kept, [5, 4]);
}

#[tokio::test]
async fn leases_are_listed_with_their_keys_until_they_end() {
    let client = crate::Client::embedded().await.unwrap();
    let (keyspace, ttl) = (client.default_group().await.unwrap().keyspace("k"), Duration::from_secs(600));
    let lease = keyspace.lease(ttl).await.unwrap();
    let id = lease.id();
    keyspace.put("a", "1").lease(&lease).await.unwrap();
    assert_eq!(keyspace.leases().try_collect::<Vec<_>>().await.unwrap(), [id]);
    let status = keyspace.lease_status(id).await.unwrap().unwrap();
    assert_eq!((status.ttl, status.keys), (ttl, vec!["a".into()]));
    lease.revoke().await.unwrap();
    assert_eq!(keyspace.lease_status(id).await.unwrap(), None);
}

#[tokio::test]
async fn empty_argument_of_a_deletion_is_invalid_in_every_branch() {
    let client = Client::embedded().await.unwrap();
    let keyspace = client.default_group().await.unwrap().keyspace("k");
    keyspace.put("a", "1").await.unwrap();
    for keys in [Keys::prefix(""), Keys::one(""), Keys::range("", "z"), Keys::range("a", "")] {
        assert_eq!(keyspace.delete(keys.clone()).await.unwrap_err().code(), ErrorCode::Invalid, "{keys:?}");
        let nested = Step::transaction(Vec::new(), Vec::new(), vec![Step::delete(keys)]);
        let transaction = keyspace.transaction().then(Step::put("b", "2")).then(nested);
        assert_eq!(transaction.await.unwrap_err().code(), ErrorCode::Invalid);
    }
    assert_eq!(keyspace.delete(Keys::all()).await.unwrap(), 1);
}

#[tokio::test]
async fn release_reports_a_deleted_key_and_an_ended_lease() {
    let client = Client::embedded().await.unwrap();
    let (keyspace, ttl) = (client.default_group().await.unwrap().keyspace("k"), Duration::from_secs(3_600));
    let held = keyspace.lock("deploy", ttl).await.unwrap();
    keyspace.delete(Keys::all()).await.unwrap();
    let next = keyspace.lock("deploy", ttl).await.unwrap();
    assert_eq!(held.release().await.unwrap_err().code(), ErrorCode::NotHeld);
    next.release().await.unwrap();
    assert_eq!(keyspace.leases().try_next().await.unwrap(), None);

    let lease = keyspace.lease(ttl).await.unwrap();
    lease.clone().revoke().await.unwrap();
    assert_eq!(lease.revoke().await.unwrap_err().code(), ErrorCode::NotHeld);
}
