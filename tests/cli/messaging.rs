//! The commands for streams and queues, and moves between lists.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::synod::{Synod, TIMEOUT};

/// Runs each command, and checks its exit code and standard output.
async fn check(synod: &Synod, steps: &[(&str, i32, &str)]) {
    for &(command, code, out) in steps {
        let done = synod.run(&command.split_whitespace().collect::<Vec<_>>()).await;
        assert_eq!((done.code, done.out.as_str()), (code, out), "{command}: {done:?}");
    }
}

/// Runs a command that must succeed, and returns its JSON output.
async fn record(synod: &Synod, command: &str) -> Value {
    synod.json(&command.split_whitespace().collect::<Vec<_>>()).await
}

/// Runs a command that prints a list, and returns one field of each item.
async fn column(synod: &Synod, command: &str, field: &str) -> Value {
    let items = record(synod, command).await;
    items.as_array().unwrap().iter().map(|item| item[field].clone()).collect()
}

#[tokio::test]
async fn stream_commands_publish_list_fetch_and_remove_messages() {
    let synod = Synod::start(1, 1).await;
    publishing(&synod).await;
    consumers(&synod).await;
    removal(&synod).await;
}

async fn publishing(synod: &Synod) {
    let steps = [
        ("stream publish orders eu.1 a --message-id first", 0, "1\n"),
        ("stream publish orders us.1 b --if-last 1", 0, "2\n"),
        ("stream publish orders us.2 late --if-last 1", 4, ""),
        ("stream publish orders eu.2 c", 0, "3\n"),
    ];
    check(synod, &steps).await;
    let repeated = record(synod, "stream publish orders eu.1 a --message-id first").await;
    assert_eq!(repeated, json!({ "sequence": 1, "duplicate": true }));
    assert_eq!(column(synod, "stream list orders", "value").await, json!(["a", "b", "c"]));
    assert_eq!(column(synod, "stream list orders --filter eu.*", "sequence").await, json!([1, 3]));
    let second = record(synod, "stream list orders --from 2 --limit 1").await;
    assert_eq!(second, json!([{ "sequence": 2, "subject": "us.1", "value": "b" }]));
    let status = record(synod, "stream status orders").await;
    assert_eq!((&status["messages"], &status["lastSequence"]), (&json!(3), &json!(3)));
}

/// Continues with the messages of [`publishing`].
async fn consumers(synod: &Synod) {
    let steps = [
        ("stream create-consumer orders europe --filter eu.*", 0, ""),
        ("stream create-consumer orders latest --new", 0, ""),
        ("stream fetch orders europe --max 5", 0, "a\nc\n"),
        ("stream fetch orders europe", 3, ""),
        ("stream fetch orders latest", 3, ""),
        ("stream publish orders us.2 d", 0, "4\n"),
        ("stream fetch orders latest --wait 60s", 0, "d\n"),
    ];
    check(synod, &steps).await;
    assert_eq!(column(synod, "stream consumers orders", "name").await, json!(["europe", "latest"]));
    // `fetch` has acknowledged the messages.
    assert_eq!(column(synod, "stream consumers orders", "pending").await, json!([0, 0]));
    let delete = "stream delete-consumer orders latest";
    check(synod, &[(delete, 0, ""), (delete, 3, "")]).await;
    assert_eq!(column(synod, "stream consumers orders", "name").await, json!(["europe"]));
}

/// Continues with the messages of [`consumers`].
async fn removal(synod: &Synod) {
    assert_eq!(record(synod, "stream purge orders --filter us.* --keep 1").await, json!({ "removed": 1 }));
    assert_eq!(column(synod, "stream list orders", "value").await, json!(["a", "c", "d"]));
    let first = record(synod, "stream get orders 1").await;
    assert_eq!(first, json!({ "sequence": 1, "subject": "eu.1", "value": "a" }));
    let steps = [
        ("stream get orders --last eu.2", 0, "c\n"),
        ("stream remove orders 3", 0, ""),
        ("stream remove orders 3", 3, ""),
        ("stream get orders 3", 3, ""),
        ("stream get orders --last eu.2", 3, ""),
        ("stream get orders 4", 0, "d\n"),
        ("stream get orders", 2, ""),
        ("stream configure recent --max-messages 1", 0, ""),
        ("stream publish recent status old", 0, "1\n"),
        ("stream publish recent status new", 0, "2\n"),
    ];
    check(synod, &steps).await;
    assert_eq!(column(synod, "stream list recent", "value").await, json!(["new"]));
}

#[tokio::test]
async fn queue_commands_receive_messages_and_redrive_dead_letters() {
    let synod = Synod::start(1, 1).await;
    receiving(&synod).await;
    dead_letters(&synod).await;
}

async fn receiving(synod: &Synod) {
    let steps = [
        ("queue push jobs a b", 0, ""),
        ("queue push jobs urgent --priority 9", 0, ""),
        ("queue receive jobs", 0, "urgent\n"),
        ("queue receive jobs --max 5", 0, "a\nb\n"),
        ("queue receive jobs", 3, ""),
    ];
    check(synod, &steps).await;
    assert_eq!(record(synod, "queue status jobs").await["received"], 0, "messages are not acknowledged");

    let push = async {
        let started = Instant::now();
        while record(synod, "queue status jobs").await["waiting"] != 1 {
            assert!(started.elapsed() < TIMEOUT, "the receiver does not wait");
        }
        synod.ok(&["queue", "push", "jobs", "later"]).await;
    };
    let receive = ["queue", "receive", "jobs", "--wait", "60s"];
    let (received, ()) = tokio::join!(synod.ok(&receive), push);
    assert_eq!(received, "later\n");
}

async fn dead_letters(synod: &Synod) {
    synod.ok(&["queue", "configure", "mail", "--max-deliveries", "1"]).await;
    let client = synod.dev.client().await;
    let queue = client.default_group().await.unwrap().queue("mail");
    for (redrive, code, out) in
        [("queue redrive mail", 0, "letter\n"), ("queue redrive mail --discard", 3, "")]
    {
        synod.ok(&["queue", "push", "mail", "letter"]).await;
        // The CLI acknowledges every message, so another client lets the only delivery time out.
        assert_eq!(queue.receive().visibility(Duration::from_millis(100)).await.unwrap().len(), 1);
        let started = Instant::now();
        while record(synod, "queue status mail").await["dead"] != 1 {
            check(synod, &[("queue receive mail", 3, "")]).await;
            assert!(started.elapsed() < TIMEOUT, "the message does not become a dead letter");
        }
        assert_eq!(column(synod, "queue list mail --dead", "value").await, json!(["letter"]));
        assert_eq!(record(synod, redrive).await, json!({ "moved": 1 }));
        assert_eq!(record(synod, "queue list mail --dead").await, json!([]));
        check(synod, &[("queue receive mail", code, out)]).await;
    }
    client.close().await;
}

#[tokio::test]
async fn list_move_takes_and_adds_values_at_the_given_ends() {
    let synod = Synod::start(1, 1).await;
    let steps = [
        ("list append open a b c", 0, ""),
        ("list move open done", 0, "a\n"),
        ("list move open done --from-back", 0, "c\n"),
        ("list move open done --to-front", 0, "b\n"),
        ("list move open done", 3, ""),
        ("list len open", 0, "0\n"),
    ];
    check(&synod, &steps).await;
    assert_eq!(column(&synod, "list values done", "value").await, json!(["b", "a", "c"]));
}
