//! Primitives of different types with the same name.

use std::time::Duration;

use synod_client::{ErrorCode, PrimitiveKind};
use synod_proto::atomix_v4::lock::v1::lock_client::LockClient;
use synod_proto::atomix_v4::map::v1::map_client::MapClient;
use synod_proto::atomix_v4::set::v1::set_client::SetClient;
use synod_proto::atomix_v4::topic::v1::topic_client::TopicClient;
use synod_proto::atomix_v4::{lock, map, set, topic};
use tonic::Code;

use super::{Server, code, connect, id, next, serve};

fn put(name: &str) -> map::v1::PutRequest {
    map::v1::PutRequest { id: id(name), key: "k".into(), value: "v".into(), ..Default::default() }
}

fn add(name: &str) -> set::v1::AddRequest {
    set::v1::AddRequest { id: id(name), element: Some(set::v1::Element { value: "e".into() }), ttl: None }
}

#[tokio::test]
async fn map_and_set_with_the_same_name_keep_their_own_data() {
    let server = Server::start().await;
    // Stored data can have a primitive under its name, as Synod clients do.
    server.group.set("old").add("stored").await.unwrap();
    let (mut maps, mut sets) = (MapClient::new(server.connect()), SetClient::new(server.connect()));
    for name in ["old", "new"] {
        maps.create(map::v1::CreateRequest { id: id(name), tags: Vec::new() }).await.unwrap();
        let mut events = sets.events(set::v1::EventsRequest { id: id(name) }).await.unwrap().into_inner();
        next(&mut events).await;
        tokio::try_join!(maps.put(put(name)), sets.add(add(name))).unwrap();
        assert!(next(&mut events).await.event.unwrap().event.is_some());
    }
    assert_eq!(server.group.set("old").len().await.unwrap(), 2);
    // The set stays where it is when its name becomes free.
    assert!(server.group.delete(PrimitiveKind::Map, "new").await.unwrap());

    let other = connect(serve(server.group.clone(), "pod-2").await);
    let (mut maps, mut sets) = (MapClient::new(other.clone()), SetClient::new(other));
    for (name, elements, entries) in [("old", 2, 1), ("new", 1, 0)] {
        let set = sets.size(set::v1::SizeRequest { id: id(name) }).await.unwrap().into_inner();
        let map = maps.size(map::v1::SizeRequest { id: id(name) }).await.unwrap().into_inner();
        assert_eq!((set.size, map.size), (elements, entries), "{name}");
    }
}

#[tokio::test]
async fn lock_has_one_holder_after_the_other_primitive_with_its_name_is_emptied() {
    let server = Server::start().await;
    let value = server.group.value("job");
    value.set("a").await.unwrap();
    let request = || lock::v1::LockRequest { id: id("job"), timeout: Some(Default::default()) };
    let mut first = LockClient::new(server.connect());
    first.lock(request()).await.unwrap();
    value.delete().await.unwrap();

    let mut second = LockClient::new(connect(serve(server.group.clone(), "pod-2").await));
    second.lock(request()).await.unwrap_err();
    let native = server.group.lock("job").acquire().wait(Duration::ZERO).await;
    assert_eq!(native.unwrap_err().code(), ErrorCode::Forbidden);
    first.unlock(lock::v1::UnlockRequest { id: id("job") }).await.unwrap();
    second.lock(request()).await.unwrap();
}

#[tokio::test]
async fn opened_topic_has_its_limits_and_released_lock_leaves_nothing() {
    let server = Server::start().await;
    let create = topic::v1::CreateRequest { id: id("news"), tags: Vec::new() };
    let mut topics = TopicClient::new(server.connect());
    topics.create(create).await.unwrap();
    topics.publish(topic::v1::PublishRequest { id: id("news"), payload: "a".into() }).await.unwrap();
    let mut locks = LockClient::new(server.connect());
    locks.lock(lock::v1::LockRequest { id: id("job"), timeout: None }).await.unwrap();
    locks.unlock(lock::v1::UnlockRequest { id: id("job") }).await.unwrap();
    let primitives = server.group.primitives(None).await.unwrap();
    let found: Vec<_> = primitives.iter().map(|it| (it.name.as_str(), it.options.is_some())).collect();
    assert_eq!(found, [("news", true)]);
}

#[tokio::test]
async fn longest_name_has_only_one_type() {
    let server = Server::start().await;
    let name = "n".repeat(255);
    MapClient::new(server.connect()).put(put(&name)).await.unwrap();
    assert_eq!(code(SetClient::new(server.connect()).add(add(&name)).await), Code::PermissionDenied);
}
