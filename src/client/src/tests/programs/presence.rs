//! Shows who is online in a chat, and who is in which room.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use synod_client::set::Change;
use synod_client::{Client, Group, Result};
use synod_harness::soon;

use super::process;

/// Shows a user as online for this time. Returns whether the user was offline.
async fn sign_in(group: &Group, user: &str, time: Duration) -> Result<bool> {
    group.set("online").add(user).ttl(time).await
}

/// The users who are in all of these rooms.
async fn in_all(group: &Group, rooms: &[&str]) -> Result<BTreeSet<String>> {
    group.multimap("rooms").intersection(rooms.iter().copied()).await
}

#[tokio::test]
async fn others_see_who_comes_and_who_disappears() {
    let client = Client::embedded().partitions(3).await.unwrap();
    let group = client.default_group().await.unwrap();
    let (_browser, alice) = process(&client).await;
    let mut changes = group.set("online").events().element("alice").await.unwrap();
    let (hour, moment) = (Duration::from_secs(3_600), Duration::from_millis(100));
    assert!(sign_in(&alice, "alice", hour).await.unwrap());
    assert!(!sign_in(&alice, "alice", moment).await.unwrap(), "she stays online");
    let mut seen = Vec::new();
    for _ in 0..2 {
        seen.push(soon("a change", changes.next()).await.unwrap().unwrap().change);
    }
    let element = || "alice".to_owned();
    let expected =
        [Change::Added { element: element() }, Change::Removed { element: element(), expired: true }];
    assert_eq!(seen, expected);
    assert!(group.set("online").elements().try_collect::<Vec<_>>().await.unwrap().is_empty());
}

#[tokio::test]
async fn users_of_several_rooms_are_found() {
    let client = Client::embedded().partitions(3).await.unwrap();
    let group = client.default_group().await.unwrap();
    let rooms = group.multimap("rooms");
    rooms.add("rust", ["alice", "bob", "carol"]).await.unwrap();
    rooms.add("raft", ["bob", "carol", "dave"]).await.unwrap();
    rooms.remove("raft", ["carol"]).await.unwrap();
    assert_eq!(in_all(&group, &["rust", "raft"]).await.unwrap(), BTreeSet::from(["bob".to_owned()]));
    assert!(in_all(&group, &["rust", "empty"]).await.unwrap().is_empty());
}
