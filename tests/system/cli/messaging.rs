//! The commands for streams and queues, and moves between lists.

use std::time::Duration;

use serde_json::{Value, json};
use synod_harness::eventually;

use super::synod::Synod;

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
    stream_receipts(&synod).await;
}

/// Runs a command with `--no-ack` that must print this message, and returns the receipt.
async fn receipt(synod: &Synod, command: &str, message: &str) -> String {
    let line = synod.ok(&command.split_whitespace().chain(["--no-ack"]).collect::<Vec<_>>()).await;
    let (receipt, printed) = line.trim_end().split_once(' ').unwrap();
    assert_eq!(printed, message, "{command}");
    receipt.to_owned()
}

/// Runs a command with a receipt as its last argument, and checks its exit code.
async fn check_receipt(synod: &Synod, command: &str, receipt: &str, code: i32) {
    check(synod, &[(format!("{command} {receipt}").as_str(), code, "")]).await;
}

async fn stream_receipts(synod: &Synod) {
    let steps = [
        ("stream publish tasks new a", 0, "1\n"),
        ("stream publish tasks new b", 0, "2\n"),
        ("stream publish tasks new c", 0, "3\n"),
        ("stream create-consumer tasks worker", 0, ""),
        ("stream ack tasks worker no!", 2, ""),
    ];
    check(synod, &steps).await;
    let fetch = "stream fetch tasks worker";
    let first = receipt(synod, fetch, "a").await;
    check_receipt(synod, "stream nack tasks worker", &first, 0).await;
    let second = receipt(synod, fetch, "a").await;
    for verb in ["ack", "nack", "extend", "terminate"] {
        check_receipt(synod, &format!("stream {verb} tasks worker"), &first, 4).await;
    }
    let extended = record(synod, &format!("stream extend tasks worker {second}")).await;
    check_receipt(synod, "stream ack tasks worker", extended["receipt"].as_str().unwrap(), 0).await;
    check_receipt(synod, "stream terminate tasks worker", &receipt(synod, fetch, "b").await, 0).await;
    check_receipt(synod, "stream nack --delay 1h tasks worker", &receipt(synod, fetch, "c").await, 0).await;
    check(synod, &[(fetch, 3, "")]).await;
    assert_eq!(column(synod, "stream consumers tasks", "pending").await, json!([1]), "the delayed message");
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
    let time = second[0]["time"].as_str().unwrap();
    assert_eq!(second, json!([{ "sequence": 2, "subject": "us.1", "value": "b", "time": time }]));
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
    let time = first["time"].as_str().unwrap();
    assert_eq!(first, json!({ "sequence": 1, "subject": "eu.1", "value": "a", "time": time }));
    let steps = [
        ("stream get orders --last eu.2", 0, "c\n"),
        ("stream remove orders 3", 0, ""),
        ("stream remove orders 3", 3, ""),
        ("stream get orders 3", 3, ""),
        ("stream get orders --last eu.2", 3, ""),
        ("stream get orders 4", 0, "d\n"),
        ("stream get orders", 2, ""),
        ("stream configure recent --max-messages 1", 0, "max-messages: 1 (was unset)\n"),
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
    queue_receipts(&synod).await;
}

async fn queue_receipts(synod: &Synod) {
    check(synod, &[("queue push tasks a b", 0, "")]).await;
    let first = receipt(synod, "queue receive tasks", "a").await;
    check_receipt(synod, "queue nack tasks", &first, 0).await;
    let again = record(synod, "queue receive tasks --no-ack --visibility 1h").await;
    assert_eq!((&again["value"], &again["deliveries"]), (&json!("a"), &json!(2)));
    for verb in ["ack", "nack", "extend"] {
        check_receipt(synod, &format!("queue {verb} tasks"), &first, 4).await;
    }
    let second = again["receipt"].as_str().unwrap();
    check_receipt(synod, "queue extend tasks", second, 0).await;
    check_receipt(synod, "queue ack tasks", second, 0).await;

    // Only the short visibility timeout lets the message return during the wait.
    let first = receipt(synod, "queue receive tasks --visibility 1h", "b").await;
    check_receipt(synod, "queue extend --visibility 100ms tasks", &first, 0).await;
    let second = receipt(synod, "queue receive tasks --wait 60s", "b").await;
    check_receipt(synod, "queue nack --delay 1h tasks", &second, 0).await;
    let status = json!({
        "ready": 0, "delayed": 1, "received": 0, "dead": 0, "waiting": 0, "retrying": 1, "suspects": 0, "paused": false,
        "outcomes": { "succeeded": 1, "failed": 2, "timed_out": 1, "expired": 0, "dead": 0 },
    });
    assert_eq!(record(synod, "queue status tasks").await, status);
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
        synod.wait_until("queue status jobs", |status| status["waiting"] == 1).await;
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
        // Another client lets the only delivery time out.
        assert_eq!(queue.receive().visibility(Duration::from_millis(100)).await.unwrap().len(), 1);
        eventually("the message is a dead letter", async || {
            check(synod, &[("queue receive mail", 3, "")]).await;
            record(synod, "queue status mail").await["dead"] == 1
        })
        .await;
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
    for part in ["--from 1 --to 2", "--from 1 --limit 1"] {
        assert_eq!(column(&synod, &format!("list values done {part}"), "value").await, json!(["a"]));
    }
}
