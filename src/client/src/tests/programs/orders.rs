//! A shop publishes its orders as a stream. Billing and shipping read them independently of each other.

use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use synod_client::stream::{Change, Consumer};
use synod_client::{Client, Group, Result};
use synod_harness::{eventually, soon};

use super::process;

/// Publishes an order once, however often the shop retries, also after a restart.
async fn place(group: &Group, id: &str, articles: &str) -> Result<()> {
    let order = group.stream("orders").publish(format!("orders.{id}"), articles.to_owned());
    order.message_id(id).await?;
    Ok(())
}

/// The position of the billing processes. They divide the orders among them.
async fn billing(group: &Group) -> Result<Consumer> {
    let orders = group.stream("orders");
    orders.consumer("billing").acknowledgment_wait(Duration::from_millis(300)).max_deliveries(3).await
}

/// Writes an invoice for each order.
async fn bill(group: &Group) -> Result<()> {
    let invoices = group.map("invoices");
    let mut orders = billing(group).await?.messages();
    while let Some(order) = orders.try_next().await? {
        if order.message.payload.is_empty() {
            order.terminate("invalid order").await?;
            continue;
        }
        // An order can arrive twice. Then its invoice is written twice, under the same key.
        invoices.put(&order.message.subject, order.message.payload.clone()).await?;
        order.acknowledge().await?;
    }
    Ok(())
}

#[tokio::test]
async fn every_order_is_billed_although_a_process_is_interrupted() {
    let client = Client::embedded().await.unwrap();
    let group = client.default_group().await.unwrap();
    for (id, articles) in [("17", "2 books"), ("18", "1 lamp"), ("17", "2 books")] {
        place(&group, id, articles).await.unwrap();
    }
    assert_eq!(group.stream("orders").info().await.unwrap().messages, 2, "a retry publishes nothing");

    // This process receives an order, and is then interrupted.
    let (_interrupted, other) = process(&client).await;
    let received = billing(&other).await.unwrap().fetch().await.unwrap();
    assert_eq!((&*received[0].message.subject, received[0].deliveries), ("orders.17", 1));

    let billing = tokio::spawn(async move { bill(&process(&client).await.1).await });
    let invoices = group.map("invoices");
    eventually("both invoices", async || invoices.len().await.unwrap() == 2).await;
    assert_eq!(invoices.get("orders.17").await.unwrap().unwrap().value, "2 books");
    eventually("nothing is left to bill", async || {
        let billing = group.stream("orders").consumers().next().await.unwrap().unwrap();
        billing.pending == 0 && billing.next_sequence == 3
    })
    .await;
    assert!(!received[0].acknowledge().await.unwrap(), "the order belongs to another process now");
    billing.abort();
}

#[tokio::test]
async fn order_without_articles_is_reported_and_does_not_stop_the_others() {
    let client = Client::embedded().await.unwrap();
    let group = client.default_group().await.unwrap();
    let mut changes = group.stream("orders").events().await.unwrap();
    place(&group, "1", "").await.unwrap();
    place(&group, "2", "1 pen").await.unwrap();
    let billing = tokio::spawn({
        let group = group.clone();
        async move { bill(&group).await }
    });
    let failed = async {
        loop {
            if let Change::Failed { consumer, sequence } = changes.next().await.unwrap().unwrap().change {
                return (consumer, sequence);
            }
        }
    };
    assert_eq!(soon("the report", failed).await, ("billing".to_owned(), 1));
    let invoices = group.map("invoices");
    eventually("the other invoice", async || invoices.get("orders.2").await.unwrap()).await;
    assert!(invoices.get("orders.1").await.unwrap().is_none());
    billing.abort();
}

#[tokio::test]
async fn shipping_reads_all_orders_although_it_starts_later() {
    let client = Client::embedded().await.unwrap();
    let group = client.default_group().await.unwrap();
    for id in ["1", "2", "3"] {
        place(&group, id, "1 cup").await.unwrap();
    }
    let billed = billing(&group).await.unwrap().fetch().max(10).await.unwrap();
    billing(&group).await.unwrap().acknowledge_all(&billed).await.unwrap();
    let shipping = group.stream("orders").consumer("shipping").await.unwrap();
    let shipped = shipping.fetch().max(10).await.unwrap();
    let subjects: Vec<_> = shipped.iter().map(|order| &*order.message.subject).collect();
    assert_eq!(subjects, ["orders.1", "orders.2", "orders.3"]);
}
