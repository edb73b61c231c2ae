//! Tests of maps, maps of counters and values.

use std::time::Duration;

use synod_proto::atomix_v4::countermap::v1 as numbers;
use synod_proto::atomix_v4::countermap::v1::counter_map_client::CounterMapClient;
use synod_proto::atomix_v4::map::v1::commit_request::operation::Operation as What;
use synod_proto::atomix_v4::map::v1::commit_request::{self, Operation};
use synod_proto::atomix_v4::map::v1::commit_response::result::Result as Done;
use synod_proto::atomix_v4::map::v1::event::Event as Change;
use synod_proto::atomix_v4::map::v1::map_client::MapClient;
use synod_proto::atomix_v4::map::v1::*;
use synod_proto::atomix_v4::value::v1 as values;
use synod_proto::atomix_v4::value::v1::value_client::ValueClient;
use tonic::Code;

use super::{Server, all, code, id, next};

fn put(key: &str, value: &'static str, prev_version: u64) -> PutRequest {
    PutRequest { id: id("users"), key: key.to_owned(), value: value.into(), prev_version, ttl: None }
}

#[tokio::test]
async fn map_writes_have_the_conditions_and_errors_of_atomix() {
    let server = Server::start().await;
    let mut map = MapClient::new(server.connect());
    let first = map.put(put("a", "1", 0)).await.unwrap().into_inner();
    assert!(first.version > 0 && first.prev_value.is_none());
    assert_eq!(code(map.put(put("a", "2", first.version + 1)).await), Code::Aborted);
    assert_eq!(code(map.put(put("b", "2", first.version)).await), Code::Aborted);
    let second = map.put(put("a", "2", first.version)).await.unwrap().into_inner();
    let previous = second.prev_value.unwrap();
    assert_eq!((previous.value, previous.version), ("1".into(), first.version));
    let equal = map.put(put("a", "2", second.version)).await.unwrap().into_inner();
    assert_eq!(equal.version, second.version, "an equal value keeps the version");

    let insert = |key: &str| InsertRequest { id: id("users"), key: key.into(), value: "3".into(), ttl: None };
    assert_eq!(code(map.insert(insert("a")).await), Code::AlreadyExists);
    let third = map.insert(insert("b")).await.unwrap().into_inner().version;
    let update = |key: &str, prev_version| {
        let (id, key, value) = (id("users"), key.to_owned(), "4".into());
        UpdateRequest { id, key, value, prev_version, ttl: None }
    };
    assert_eq!(code(map.update(update("c", 0)).await), Code::NotFound);
    assert_eq!(code(map.update(update("b", third + 1)).await), Code::Aborted);
    map.update(update("b", third)).await.unwrap();

    let get = |key: &str| GetRequest { id: id("users"), key: key.to_owned() };
    assert_eq!(map.get(get("b")).await.unwrap().into_inner().value.unwrap().value, "4");
    assert_eq!(code(map.get(get("c")).await), Code::NotFound);
    let size = SizeRequest { id: id("users") };
    assert_eq!(map.size(size.clone()).await.unwrap().into_inner().size, 2);
    let remove =
        |key: &str, prev_version| RemoveRequest { id: id("users"), key: key.to_owned(), prev_version };
    assert_eq!(code(map.remove(remove("a", first.version)).await), Code::Aborted);
    assert_eq!(map.remove(remove("a", 0)).await.unwrap().into_inner().value.unwrap().value, "2");
    assert_eq!(code(map.remove(remove("a", 0)).await), Code::NotFound);
    map.clear(ClearRequest { id: id("users") }).await.unwrap();
    assert_eq!(map.size(size).await.unwrap().into_inner().size, 0);
}

#[tokio::test]
async fn map_streams_start_with_an_empty_event_and_report_every_change() {
    let server = Server::start().await;
    let mut map = MapClient::new(server.connect());
    map.put(put("a", "1", 0)).await.unwrap();
    let request = |key: &str| EventsRequest { id: id("users"), key: key.to_owned() };
    let mut events = map.events(request("")).await.unwrap().into_inner();
    let mut of_b = map.events(request("b")).await.unwrap().into_inner();
    for stream in [&mut events, &mut of_b] {
        assert_eq!(next(stream).await.event, Some(Event::default()));
    }
    let watch = EntriesRequest { id: id("users"), watch: true };
    let mut entries = map.entries(watch).await.unwrap().into_inner();
    assert_eq!(next(&mut entries).await.entry.unwrap().key, "a");

    map.put(put("a", "2", 0)).await.unwrap();
    let Some(Change::Updated(updated)) = next(&mut events).await.event.unwrap().event else {
        panic!("no update")
    };
    assert_eq!((updated.value.unwrap().value, updated.prev_value.unwrap().value), ("2".into(), "1".into()));
    map.remove(RemoveRequest { id: id("users"), key: "a".into(), prev_version: 0 }).await.unwrap();
    let Some(Change::Removed(removed)) = next(&mut events).await.event.unwrap().event else {
        panic!("no removal")
    };
    assert_eq!((removed.value.unwrap().value, removed.expired), ("2".into(), false));

    let ttl = Some(Duration::from_millis(50).try_into().unwrap());
    map.put(PutRequest { ttl, ..put("b", "3", 0) }).await.unwrap();
    for stream in [&mut events, &mut of_b] {
        assert!(matches!(next(stream).await.event.unwrap().event, Some(Change::Inserted(_))));
        let removed = next(stream).await.event.unwrap();
        assert!(
            matches!(removed.event, Some(Change::Removed(removed)) if removed.expired),
            "{}",
            removed.key
        );
    }
    // This stream repeats an entry when it is removed. Only the changes of one key are ordered.
    let mut values = Vec::new();
    for _ in 0..4 {
        values.push(next(&mut entries).await.entry.unwrap().value.unwrap().value);
    }
    values.sort();
    assert_eq!(values, ["2", "2", "3", "3"]);
    map.put(put("c", "4", 0)).await.unwrap();
    let present = all(map.entries(EntriesRequest { id: id("users"), watch: false }).await).await;
    assert_eq!(present.len(), 1);
}

#[tokio::test]
async fn transaction_over_several_partitions_is_executed_completely_or_not_at_all() {
    let server = Server::start().await;
    let mut map = MapClient::new(server.connect());
    let version = map.put(put("old", "1", 0)).await.unwrap().into_inner().version;
    let operation = |what| Operation { operation: Some(what) };
    let transaction = |prev_version| {
        let inserts = ["a", "b", "c", "d"].map(|key| {
            let (key, value) = (key.to_owned(), "2".into());
            operation(What::Insert(commit_request::Insert { key, value, ttl: None }))
        });
        let remove = commit_request::Remove { key: "old".into(), prev_version };
        let operations = inserts.into_iter().chain([operation(What::Remove(remove))]).collect();
        CommitRequest { id: id("users"), operations }
    };
    assert_eq!(code(map.commit(transaction(version + 1)).await), Code::Aborted);
    assert_eq!(server.group.map("users").len().await.unwrap(), 1);
    let results = map.commit(transaction(version)).await.unwrap().into_inner().results;
    assert_eq!(results.len(), 5);
    assert!(matches!(&results[0].result, Some(Done::Insert(inserted)) if inserted.version > 0));
    assert!(matches!(&results[4].result, Some(Done::Remove(removed)) if removed.value.is_some()));
    assert_eq!(server.group.map("users").len().await.unwrap(), 4);
    let nothing = CommitRequest { id: id("users"), operations: Vec::new() };
    assert!(map.commit(nothing).await.unwrap().into_inner().results.is_empty());
    let equal = |key: &str| {
        operation(What::Put(commit_request::Put { key: key.into(), value: "2".into(), ..Default::default() }))
    };
    let puts = CommitRequest { id: id("users"), operations: ["a", "b", "c", "d"].map(equal).into() };
    for result in map.commit(puts).await.unwrap().into_inner().results {
        let Some(Done::Put(put)) = result.result else { panic!("not the result of a put") };
        assert_eq!(put.version, put.prev_value.unwrap().version, "an equal value keeps the version");
    }
}

#[tokio::test]
async fn map_of_counters_compares_numbers() {
    use numbers::event::Event as Change;
    use numbers::*;

    let server = Server::start().await;
    let mut map = CounterMapClient::new(server.connect());
    let key = || "a".to_owned();
    let events = map.events(EventsRequest { id: id("sold"), key: String::new() }).await;
    let mut events = events.unwrap().into_inner();
    assert_eq!(next(&mut events).await.event, Some(Event::default()));
    let increment = |delta| IncrementRequest { id: id("sold"), key: key(), delta };
    assert_eq!(map.increment(increment(0)).await.unwrap().into_inner().prev_value, 0);
    assert_eq!(map.increment(increment(5)).await.unwrap().into_inner().prev_value, 1);
    let decrement = DecrementRequest { id: id("sold"), key: key(), delta: 2 };
    assert_eq!(map.decrement(decrement).await.unwrap().into_inner().prev_value, 6);
    assert_eq!(
        code(map.insert(InsertRequest { id: id("sold"), key: key(), value: 1 }).await),
        Code::AlreadyExists
    );
    let update = |prev_value| UpdateRequest { id: id("sold"), key: key(), value: 10, prev_value };
    assert_eq!(code(map.update(update(5)).await), Code::Aborted);
    assert_eq!(map.update(update(4)).await.unwrap().into_inner().prev_value, 4);
    let set = SetRequest { id: id("sold"), key: key(), value: -1 };
    assert_eq!(map.set(set).await.unwrap().into_inner().prev_value, 10);
    assert_eq!(map.get(GetRequest { id: id("sold"), key: key() }).await.unwrap().into_inner().value, -1);
    let remove = |prev_value| RemoveRequest { id: id("sold"), key: key(), prev_value };
    assert_eq!(code(map.remove(remove(0)).await), Code::Aborted);
    assert_eq!(map.remove(remove(-1)).await.unwrap().into_inner().value, -1);
    assert_eq!(code(map.remove(remove(-1)).await), Code::NotFound);
    let mut numbers = Vec::new();
    for _ in 0..6 {
        numbers.push(match next(&mut events).await.event.unwrap().event.unwrap() {
            Change::Inserted(inserted) => (0, inserted.value),
            Change::Updated(updated) => (updated.prev_value, updated.value),
            Change::Removed(removed) => (removed.value, 0),
        });
    }
    assert_eq!(numbers, [(0, 1), (1, 6), (6, 4), (4, 10), (10, -1), (-1, 0)]);
}

#[tokio::test]
async fn value_has_conditions_and_streams() {
    use values::event::Event as Change;
    use values::*;

    let server = Server::start().await;
    let mut value = ValueClient::new(server.connect());
    assert_eq!(code(value.get(GetRequest { id: id("v") }).await), Code::NotFound);
    assert_eq!(code(value.delete(DeleteRequest { id: id("v"), prev_version: 0 }).await), Code::NotFound);
    let mut events = value.events(EventsRequest { id: id("v") }).await.unwrap().into_inner();
    assert_eq!(next(&mut events).await.event, Some(Event::default()));
    let insert = || InsertRequest { id: id("v"), value: "1".into(), ttl: None };
    let first = value.insert(insert()).await.unwrap().into_inner().version;
    assert_eq!(code(value.insert(insert()).await), Code::AlreadyExists);
    let mut watch = value.watch(WatchRequest { id: id("v") }).await.unwrap().into_inner();
    let update = |prev_version| UpdateRequest { id: id("v"), value: "2".into(), prev_version, ttl: None };
    assert_eq!(code(value.update(update(first + 1)).await), Code::Aborted);
    let second = value.update(update(first)).await.unwrap().into_inner();
    assert_eq!(second.prev_value.unwrap().value, "1");
    assert_eq!(code(value.delete(DeleteRequest { id: id("v"), prev_version: first }).await), Code::Aborted);
    value.delete(DeleteRequest { id: id("v"), prev_version: second.version }).await.unwrap();
    value.set(SetRequest { id: id("v"), value: "3".into(), ttl: None }).await.unwrap();
    for expected in ["1", "2", "3"] {
        assert_eq!(next(&mut watch).await.value.unwrap().value, expected);
    }
    assert!(matches!(next(&mut events).await.event.unwrap().event, Some(Change::Created(_))));
    assert!(matches!(next(&mut events).await.event.unwrap().event, Some(Change::Updated(_))));
    let deleted = next(&mut events).await.event.unwrap().event;
    assert!(
        matches!(deleted, Some(Change::Deleted(deleted)) if deleted.value.as_ref().unwrap().value == "2")
    );
}

#[tokio::test]
async fn counter_map_wraps_around() {
    use synod_proto::atomix_v4::countermap::v1::IncrementRequest;
    use synod_proto::atomix_v4::countermap::v1::counter_map_client::CounterMapClient;

    let server = Server::start().await;
    let mut map = CounterMapClient::new(server.connect());
    for (delta, previous) in [(i64::MAX, 0), (1, i64::MAX), (1, i64::MIN)] {
        let increment = IncrementRequest { id: id("sold"), key: "a".to_owned(), delta };
        assert_eq!(map.increment(increment).await.unwrap().into_inner().prev_value, previous);
    }
}
