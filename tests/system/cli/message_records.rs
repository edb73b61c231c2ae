//! IDs, states and errors of messages, their export, and the note about a name in another application.

use serde_json::{Value, json};

use super::synod::{Synod, words};

/// Runs a command that prints a list, and returns some fields of each item.
async fn fields(synod: &Synod, command: &str, names: &str) -> Value {
    let items = synod.json(&words(command)).await;
    let of = |item: &Value| -> Value { names.split(' ').map(|name| item[name].clone()).collect() };
    items.as_array().unwrap().iter().map(of).collect()
}

/// Receives a message, and passes its receipt to a second command.
async fn settle(synod: &Synod, receive: &str, command: &str) {
    let received = synod.json(&words(&format!("{receive} --no-ack"))).await;
    synod.line(&format!("{command} -- {}", received["receipt"].as_str().unwrap())).await;
}

/// Starts a group whose queue `jobs` has one message in each state, with the state as its ID.
async fn with_all_states() -> Synod {
    let synod = Synod::start(1, 1).await;
    for (id, command) in [
        ("running", "extend jobs --visibility 1h"),
        ("retrying", "nack jobs --delay 1h --error \x1b[2Jbusy"),
        ("delayed", "nack jobs --delay 1h --later"),
        ("dead", "nack jobs --never --error broken"),
    ] {
        synod.line(&format!("queue push jobs work --id {id}")).await;
        settle(&synod, "queue receive jobs", &format!("queue {command}")).await;
    }
    synod.line("queue push jobs work --id ready --header sum==1+1 --priority 3").await;
    synod
}

#[tokio::test]
async fn message_is_found_retried_and_canceled_by_its_id() {
    let synod = with_all_states().await;
    let expected = json!([
        ["running", "running", 0, null],
        ["retrying", "retrying", 0, "\x1b[2Jbusy"],
        ["delayed", "delayed", 1, null],
        ["ready", "ready", 0, null],
        ["dead", "dead", 0, "broken"],
    ]);
    assert_eq!(
        fields(&synod, "queue list jobs --all", "message_id state excused last_error").await,
        expected
    );
    let table = synod.run(&words("queue list jobs --state retrying")).await.out;
    assert!(table.lines().count() == 2 && table.contains(r"\u{1b}[2Jbusy"), "{table}");
    let status = synod.json(&words("queue status jobs")).await;
    assert_eq!([&status["delayed"], &status["retrying"]], [2, 1]);
    assert!(status["oldest_ready_age_ms"].is_u64(), "{status}");

    let duplicate = synod.run(&words("queue push jobs other --id ready")).await;
    assert!(duplicate.code == 0 && duplicate.err.contains("duplicate"), "{duplicate:?}");
    let expected = json!({ "value": "work", "message_id": "ready", "headers": [["sum", "=1+1"]] });
    assert_eq!(synod.json(&words("queue receive jobs")).await, expected);
    for (command, code) in [
        ("retry jobs running", 4),
        ("retry jobs dead", 0),
        ("cancel jobs running", 0),
        ("cancel jobs running", 3),
        ("retry jobs running", 3),
        ("get jobs running", 3),
        ("push jobs a b --id one", 2),
        ("push jobs a --id=", 2),
        ("push jobs a --header name", 2),
        ("push jobs a --delay 2h --ttl 1h", 2),
    ] {
        let output = synod.run(&words(&format!("queue {command}"))).await;
        assert_eq!(output.code, code, "{command}: {output:?}");
    }
    assert_eq!(fields(&synod, "queue list jobs", "message_id").await, json!([["dead"]]));
    let assigned = synod.line("queue push jobs plain --print-id").await;
    assert_eq!(synod.json(&["queue", "get", "jobs", assigned.trim()]).await["value"], "plain");
}

#[tokio::test]
async fn all_listings_of_a_queue_have_the_same_columns() {
    let synod = with_all_states().await;
    for (command, id) in [("list jobs", "ready"), ("failed jobs", "dead"), ("get jobs running", "running")] {
        let table = synod.line(&format!("queue {command}")).await;
        let rows = Vec::from_iter(table.lines().map(words));
        assert_eq!(rows[0], words("ID STATE AGE DUE DELIVERIES WORKER ERROR MESSAGE"), "{table}");
        assert!(rows.len() == 2 && rows[1][0] == id, "{table}");
    }
    let status = synod.line("queue status jobs").await;
    let rows = Vec::from_iter(status.lines().map(words));
    assert_eq!(rows, [words("READY DELAYED RECEIVED DEAD WAITING PAUSED"), words("1 2 1 1 0 no")]);
}

#[tokio::test]
async fn redrive_takes_the_ids_of_dead_letters_and_leaves_other_messages_alone() {
    let synod = with_all_states().await;
    for id in ["17", "numbered"] {
        synod.line(&format!("queue push jobs work --id {id} --priority 9")).await;
        settle(&synod, "queue receive jobs", "queue nack jobs --never").await;
    }
    let others = synod.run(&words("queue redrive jobs running retrying ready missing --discard")).await;
    assert!(others.code == 3 && others.err.contains("running, retrying, ready, missing"), "{others:?}");
    let unknown = synod.run(&words("queue redrive jobs missing")).await;
    let expected = "error: not among the dead letters: missing\nhint: `synod queue failed` lists their IDs\n";
    assert_eq!((unknown.code, unknown.err.as_str()), (3, expected));

    let failed = synod.json(&words("queue failed jobs")).await;
    // A dead letter without an ID is listed under such a name.
    let by_number = format!("@dead-{}", failed[2]["id"].as_str().unwrap());
    assert_eq!(synod.json(&["queue", "get", "jobs", &by_number]).await["message_id"], "numbered");
    let discarded = synod.json(&["queue", "redrive", "jobs", "dead", &by_number, "--discard"]).await;
    assert_eq!(discarded, json!({ "moved": 2 }));
    assert_eq!(synod.json(&words("queue redrive jobs 17")).await, json!({ "moved": 1 }));
    assert_eq!(
        fields(&synod, "queue list jobs --all", "message_id").await,
        json!([["running"], ["retrying"], ["delayed"], ["17"], ["ready"]])
    );
}

#[tokio::test]
async fn redrive_rejects_a_number_that_is_also_the_id_of_another_message() {
    let synod = Synod::start(1, 1).await;
    synod.line("queue push jobs work --id first").await;
    settle(&synod, "queue receive jobs", "queue nack jobs --never").await;
    let number = synod.json(&words("queue failed jobs")).await[0]["id"].as_str().unwrap().to_owned();
    synod.line(&format!("queue push jobs work --id {number}")).await;

    for state in ["ready", "dead"] {
        if state == "dead" {
            settle(&synod, "queue receive jobs", "queue nack jobs --never").await;
        }
        let before = fields(&synod, "queue list jobs --all", "message_id").await;
        let both = synod.run(&["queue", "redrive", "jobs", "first", &number, "--discard"]).await;
        assert!(both.code == 2 && both.err.contains(&format!("@dead-{number}")), "{state}: {both:?}");
        assert_eq!(fields(&synod, "queue list jobs --all", "message_id").await, before, "{state}");
    }
    synod.line(&format!("queue redrive jobs @dead-{number} --discard")).await;
    assert_eq!(fields(&synod, "queue list jobs --all", "message_id").await, json!([[number]]));
    assert_eq!(synod.json(&["queue", "redrive", "jobs", &number]).await, json!({ "moved": 1 }));
}

#[tokio::test]
async fn listing_shortens_errors_and_marks_a_message_that_expires_before_it_is_due() {
    let synod = Synod::start(1, 1).await;
    let error = format!("start{}end", "é".repeat(100));
    for (id, ttl) in [("short", "1h"), ("long", "3h")] {
        synod.line(&format!("queue push jobs work --id {id} --ttl {ttl}")).await;
        settle(&synod, "queue receive jobs", &format!("queue nack jobs --delay 2h --error {error}")).await;
        let table = synod.line(&format!("queue get jobs {id}")).await;
        assert!(table.contains(&error), "{table}");
        assert_eq!(table.contains("never(TTL)"), id == "short", "{table}");
        assert!(synod.json(&["queue", "get", "jobs", id]).await["ttl_left_ms"].is_u64());
    }
    let table = synod.line("queue list jobs --all").await;
    assert!(
        ["never(TTL)", "starté", "é...é", "éend"].into_iter().all(|part| table.contains(part)),
        "{table}"
    );
    assert_eq!(fields(&synod, "queue list jobs --all", "last_error").await, json!([[error], [error]]));
    let ready = synod.run(&words("queue list jobs")).await;
    assert!(ready.code == 0 && ready.err.contains("--all to list the others (2 retrying)"), "{ready:?}");
    assert_eq!(synod.json(&words("queue list jobs")).await, json!([]));
    let redrive = synod.run(&words("queue redrive jobs short")).await;
    assert!(redrive.code == 3 && redrive.err.contains("synod queue retry"), "{redrive:?}");
}

#[tokio::test]
async fn export_and_import_keep_the_records() {
    let synod = with_all_states().await;
    synod.line("queue push jobs plain").await;
    let records = async |queue: &str| {
        let names = "message_id value priority headers pushed_at deliveries last_error failed_at cause";
        let mut found = fields(&synod, &format!("queue list {queue} --all"), names).await;
        found.as_array_mut().unwrap().sort_by_key(Value::to_string);
        found
    };
    for format in ["jsonl", "csv"] {
        let file = synod.line(&format!("queue export jobs --format {format}")).await;
        for count in [6, 0] {
            let output = synod.run_with_input(&["queue", "import", format], file.as_bytes()).await;
            assert_eq!(output.out, format!("imported {count} entries\n"), "{output:?}");
            assert_eq!(output.err.contains("skipped 6 messages"), count == 0, "{output:?}");
        }
        assert_eq!(records(format).await, records("jobs").await);
        let status = synod.json(&["queue", "status", format]).await;
        assert_eq!([&status["ready"], &status["delayed"], &status["dead"]], [3, 2, 1]);
    }
}

#[tokio::test]
async fn bug_export_and_import_keep_the_settings_and_the_ids_of_finished_jobs() {
    let synod = Synod::start(1, 1).await;
    for command in [
        "configure old --max-rate 100 --rate-period 1m --dead-max-age 1h",
        "push old a --id done --duplicate-window 1h",
        "receive old",
        "pause old",
        "push old b",
    ] {
        synod.line(&format!("queue {command}")).await;
    }
    // This keeps the rate and the age.
    synod.line("queue configure old --max-deliveries 3").await;
    let file = synod.line("queue export old").await;
    for option in ["--all", "--full"] {
        assert_eq!(synod.line(&format!("queue export old {option}")).await.lines().count(), 3);
    }
    synod.run_with_input(&words("queue import new"), file.as_bytes()).await;
    assert_eq!(synod.run(&words("queue push new a --id done")).await.code, 0);
    let status = synod.run(&words("queue status new")).await;
    let row = words(status.out.lines().last().unwrap());
    assert!(row == ["1", "0", "0", "0", "0", "yes"] && status.err.contains("is paused"), "{status:?}");
    let listed = synod.line("primitive get queue new").await;
    assert!(
        ["paused", "maxRate=100", "deadMaxAgeMs=3600000"].iter().all(|it| listed.contains(it)),
        "{listed}"
    );
    let none = synod.run(&words("queue receive new")).await;
    assert!(none.code == 3 && none.err.contains("is paused"), "{none:?}");
    synod.line("queue configure new --unset max-rate").await;
    let unlimited = synod.line("primitive get queue new").await;
    assert!(!unlimited.contains("maxRate") && unlimited.contains("deadMaxAgeMs"), "{unlimited}");
    let period = synod.run(&words("queue configure new --rate-period 1m")).await;
    assert!(period.code != 0 && period.err.contains("without a maximum rate"), "{period:?}");
}

#[tokio::test]
async fn command_of_a_worker_answers_later_or_never_and_ends_at_its_time_limit() {
    let synod = Synod::start(1, 1).await;
    let run = async |options: &str, script: &str| {
        let worker = format!("queue run jobs --until-empty --worker-name w {options} -- sh -c");
        let output = synod.run(&[&words(&worker)[..], &[script]].concat()).await;
        assert_eq!(output.code, 0, "{output:?}");
        output.out
    };
    synod.line("queue push jobs work --id a --header k=v").await;
    let options = "--max-deliveries 2 --retry-delay 10ms --later-exit-code 75 --never-exit-code 65";
    let script = r#"echo "$SYNOD_MESSAGE_ID $SYNOD_HEADERS"; test $SYNOD_DELIVERIES = 3 && exit 65; exit 75"#;
    assert_eq!(run(options, script).await, "a {\"k\":\"v\"}\n".repeat(3));
    synod.line("queue push jobs work --id b").await;
    run("--max-deliveries 1 --time-limit 100ms", "exec sleep 600").await;
    let expected = json!([["a", "terminated", 2, "w"], ["b", "rejected", 0, "w"]]);
    assert_eq!(fields(&synod, "queue failed jobs", "message_id cause excused worker").await, expected);
    for command in ["queue failed jobs", "queue list jobs --state dead", "queue list jobs --dead"] {
        let table = synod.line(command).await;
        assert!(table.contains("exit code 65") && table.contains("time limit"), "{table}");
        let last = words(table.lines().last().unwrap());
        assert_eq!([last[0], last[1], last[last.len() - 1]], ["b", "dead", "work"], "{table}");
    }
    let errors = fields(&synod, "queue failed jobs", "message_id last_error").await;
    assert_eq!(errors[1], json!(["b", "time limit of 100ms exceeded"]));
}

#[tokio::test]
async fn stream_lists_messages_by_time_and_pending_ones_with_their_errors() {
    let synod = Synod::start(1, 1).await;
    for line in ["stream publish log s a", "stream publish log s b", "stream create-consumer log c"] {
        synod.line(line).await;
    }
    for (options, expected) in [
        ("--newest-first", json!([[2], [1]])),
        ("--newest-first --from 1", json!([[1]])),
        ("--since 1h", json!([[1], [2]])),
        ("--since 2999-01-01T00:00:00Z", json!([])),
    ] {
        assert_eq!(fields(&synod, &format!("stream list log {options}"), "sequence").await, expected);
    }
    let first = synod.json(&words("stream get log 1")).await;
    assert!(synod.line("stream list log --since 1h").await.contains(first["time"].as_str().unwrap()));
    settle(&synod, "stream fetch log c", "stream nack log c --delay 1h --error busy").await;
    settle(&synod, "stream fetch log c", "stream nack log c --never --error broken").await;
    let pending = fields(&synod, "stream pending log c", "sequence state last_error").await;
    assert_eq!(pending, json!([[1, "retrying", "busy"]]));
    assert_eq!(fields(&synod, "stream failed log c", "sequence last_error").await, json!([[2, "broken"]]));
}

#[tokio::test]
async fn name_that_exists_only_in_another_application_gets_a_note() {
    let synod = Synod::start(2, 1).await;
    for line in ["queue push mail letter", "stream publish orders a b", "map put users k v"] {
        synod.line(&format!("{line} -a shop")).await;
    }
    for (command, code) in [
        ("queue failed mail", 0),
        ("queue status mail", 0),
        ("queue redrive mail", 0),
        ("queue run mail --until-empty -- true", 0),
        ("stream status orders", 0),
        ("stream consumers orders", 0),
        ("map get users k", 3),
    ] {
        let output = synod.run(&words(command)).await;
        assert!(output.code == code && output.err.contains("but in \"shop\""), "{command}: {output:?}");
    }
    assert!(synod.run(&words("stream status mistyped")).await.err.contains("does not exist"));
    synod.line("queue push mail card").await;
    assert_eq!(synod.run(&words("queue failed mail")).await.err, "");
}
