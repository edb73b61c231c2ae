//! Tests of streams and their consumers.

use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use synod_types::ErrorCode;

use crate::stream::{Acknowledgment, Change, NewMessage, Options, StartAt};
use crate::{Client, Group};

async fn group() -> (Client, Group) {
    let client = Client::embedded().await.unwrap();
    let group = client.default_group().await.unwrap();
    (client, group)
}

#[tokio::test]
async fn watch_reports_remove_and_purge() {
    let (_client, group) = group().await;
    let orders = group.stream("orders");
    orders.publish_all(["a", "a", "a", "b"].map(|subject| NewMessage::new(subject, "0"))).await.unwrap();
    let mut events = orders.events().await.unwrap();
    orders.remove(2).await.unwrap();
    orders.purge().filter("a").await.unwrap();
    let purged = Change::Purged { count: 2, filter: "a".to_owned(), sequences: 0..4 };
    for expected in [Change::Removed { sequence: 2 }, purged] {
        assert_eq!(events.next().await.unwrap().unwrap().change, expected);
    }
}

#[tokio::test]
async fn consumer_gets_messages_that_are_published_later() {
    let (_client, group) = group().await;
    let orders = group.stream("orders");
    let consumer = orders.consumer("billing").filter("orders.*").await.unwrap();
    let mut messages = consumer.messages();
    let publish = async {
        while orders.consumers().next().await.unwrap().unwrap().waiting == 0 {
            tokio::task::yield_now().await;
        }
        orders.publish("other", "0").await.unwrap();
        orders.publish("orders.1", "a").header("k", "v").await.unwrap()
    };
    let (delivery, published) = tokio::join!(messages.next(), publish);
    let mut delivery = delivery.unwrap().unwrap();
    let message = delivery.message.clone();
    assert_eq!((message.sequence, published.sequence, &*message.payload), (2, 2, &b"a"[..]));
    assert_eq!(message.headers, [("k".to_owned(), "v".to_owned())]);
    delivery.extend().await.unwrap();
    assert!(delivery.reject(None, "").await.unwrap() && !delivery.acknowledge().await.unwrap());
    assert_eq!(delivery.extend().await.unwrap_err().code(), ErrorCode::NotHeld);
    let again = messages.next().await.unwrap().unwrap();
    assert!(again.deliveries == 2 && again.acknowledge().await.unwrap());
    drop(messages);
    assert!(consumer.fetch().wait(Duration::from_millis(50)).await.unwrap().is_empty());
    assert!(consumer.delete().await.unwrap() && !consumer.delete().await.unwrap());
    assert_eq!(consumer.fetch().await.unwrap_err().code(), ErrorCode::NotFound);
}

#[tokio::test]
async fn messages_are_published_read_and_purged_in_batches() {
    let (_client, group) = group().await;
    let log = group.stream("log");
    log.configure(Options { max_messages: Some(1_200), ..Options::default() }).await.unwrap();
    for _ in 0..13 {
        let message =
            |number: usize| NewMessage::new(if number.is_multiple_of(2) { "even" } else { "odd" }, "x");
        log.publish_all((0..100).map(message)).await.unwrap();
    }
    assert_eq!(log.messages(0).try_collect::<Vec<_>>().await.unwrap().len(), 1_200);
    assert_eq!(log.messages_of("odd", 0).try_collect::<Vec<_>>().await.unwrap().len(), 600);
    assert_eq!(log.last("odd").await.unwrap().unwrap().sequence, 1_300);
    assert_eq!(log.get(100).await.unwrap(), None);

    let reader = log.consumer("reader").start(StartAt::Sequence(1_250)).acknowledgment(Acknowledgment::All);
    let reader = reader.await.unwrap();
    let deliveries = reader.fetch().max(100).await.unwrap();
    assert_eq!((deliveries.len(), reader.acknowledge_all(&deliveries[50..]).await.unwrap()), (51, 51));

    assert_eq!(log.purge().filter("even").keep(10).await.unwrap(), 590);
    assert_eq!(log.purge().await.unwrap(), 610);
    let conflict = log.publish("odd", "y").if_last(7).await.unwrap_err();
    assert_eq!(conflict.code(), ErrorCode::Conflict);
    let first = log.publish("odd", "y").message_id("1").if_last(1_300).await.unwrap();
    let second = log.publish("odd", "y").message_id("1").await.unwrap();
    assert_eq!((first.sequence, second.sequence, second.is_duplicate), (1_301, 1_301, true));

    for _ in 0..11 {
        log.publish_all((0..100).map(|_| NewMessage::new("odd", "x"))).await.unwrap();
    }
    assert_eq!(log.purge().keep(5).await.unwrap(), 1_096, "in two steps");
}

#[tokio::test]
async fn bug_purge_before_0_or_with_an_empty_filter_removes_nothing() {
    let (_client, group) = group().await;
    let log = group.stream("log");
    log.publish("a", "x").await.unwrap();
    assert_eq!(log.purge().before(0).await.unwrap(), 0);
    assert_eq!(log.purge().filter("").await.unwrap_err().code(), ErrorCode::Invalid);
    assert_eq!(log.purge().before(2).await.unwrap(), 1);
}
