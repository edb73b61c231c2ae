//! The rules that all verbs share, as far as they need a group. The verbs come from the examples in the help, of which every
//! verb has one.

use futures::future::join_all;
use serde_json::{Value, json};
use synod_harness::DEADLINE;
use tokio::time::timeout;

use super::synod::{Synod, words};

fn examples() -> impl Iterator<Item = Vec<&'static str>> {
    let lines =
        include_str!("../../../src/cli/src/syntax/examples.txt").lines().filter(|line| !line.is_empty());
    lines.map(|line| words(line.trim_start_matches('*')))
}

#[tokio::test]
async fn values_pass_through_pipes_unchanged() {
    let synod = Synod::start(1, 1).await;
    let value = "{\n\t\"job\": \"\x1b[31m\\n\"\n}";
    synod.line("stream create-consumer stream c").await;
    let verbs: [(&str, &[&str]); 7] = [
        ("value put value -", &["value get value"]),
        ("map transaction map put k -", &["map get map k", "map transaction map get k"]),
        ("multimap add multimap k -", &["multimap sample multimap k"]),
        ("list append list -", &["list get list 0", "list move list other"]),
        ("queue push queue -", &["queue move queue moved", "queue pop moved"]),
        ("queue push queue -", &["queue receive queue"]),
        ("stream publish stream a -", &["stream get stream 1", "stream fetch stream c"]),
    ];
    for (write, reads) in verbs {
        assert_eq!(synod.run_with_input(&words(write), value.as_bytes()).await.code, 0, "{write}");
        for read in reads {
            assert_eq!(synod.line(read).await, format!("{value}\n"), "{read}");
        }
    }
    synod.run(&["hash", "set", "hash", "k", &format!("f={value}"), "g=-"]).await;
    assert_eq!(synod.line("hash get hash k f").await, format!("{value}\n"));
    assert_eq!(synod.line("hash get hash k g").await, "-\n");
    synod.run(&["queue", "push", "lines", "a\nb", "c"]).await;
    for read in ["queue list lines", "queue receive lines --max 2", "stream follow stream --from 1 --limit 1"]
    {
        let output = synod.run(&words(read)).await;
        assert!(output.code == 0 && output.out.contains("\\n"), "{read}: {output:?}");
        assert!(output.err.contains("-o json") && output.err.contains("--null"), "{read}: {output:?}");
        assert!(!read.contains("receive") || output.out == "a\\nb\nc\n", "{output:?}");
    }
    assert_eq!(synod.line("stream follow stream --from 1 --limit 1 --null").await, format!("{value}\0"));
    assert_eq!(synod.run_with_input(&words("queue push queue - -"), b"once").await.code, 2);
    for (format, expected) in
        [("json", "{\"value\":\"a\"}\n{\"value\":\"-5\"}\n"), ("yaml", "---\nvalue: a\n---\nvalue: '-5'\n")]
    {
        synod.line("queue push several a -5").await;
        assert_eq!(
            synod.line(&format!("-o {format} -g default/sample queue receive several --max 2")).await,
            expected
        );
    }
    let error = synod.run(&["stream", "fetch", "stream", "c\x1b[31m"]).await.err;
    assert!(error.contains("\\u{1b}") && !error.contains('\x1b'), "{error:?}");

    let revision = synod.line("keyspace put keyspace a 1").await;
    assert_eq!(synod.json(&words("keyspace get keyspace a")).await["revision"].to_string(), revision.trim());
    let version = synod.json(&words("list list other")).await[0]["version"].clone();
    synod.line(&format!("list set other 0 new --if-version {version}")).await;
}

#[tokio::test]
async fn no_verb_loses_data_or_keeps_running_when_its_output_fails() {
    let synod = Synod::start(1, 1).await;
    let old = synod.dir.path().join("old.jsonl");
    for example in examples().filter(|words| words[1] == "export") {
        std::fs::write(&old, "old").unwrap();
        let output =
            synod.run(&[example[0], "export", "mistyped", old.to_str().unwrap(), "--existing"]).await;
        assert!(output.code == 3 && !output.err.contains("warning"), "{example:?}: {output:?}");
        assert_eq!(std::fs::read_to_string(&old).unwrap(), "old");
        let output = synod.run(&[example[0], "export", "mistyped", old.to_str().unwrap()]).await;
        assert!(output.code == 3 && output.err.contains("mistyped"), "{example:?}: {output:?}");
        assert_eq!(std::fs::read_to_string(&old).unwrap(), "old");
    }

    synod.line("queue push jobs job").await;
    synod.line("stream create-consumer orders billing").await;
    synod.line("stream publish orders a order").await;
    for example in examples().filter(|words| ["receive", "pop", "fetch"].contains(&words[1])) {
        for closed in [">&-", "1</dev/null"] {
            let output =
                synod.shell(&format!("synod {} {closed}", example.join(" "))).output().await.unwrap();
            assert_eq!(output.status.code(), Some(1), "{example:?} {closed}: {output:?}");
        }
    }
    assert_eq!(synod.line("stream fetch orders billing").await, "order\n");
    let discarded = synod.shell("synod queue pop jobs >/dev/null").output().await.unwrap();
    assert!(discarded.status.success(), "{discarded:?}");

    for example in examples().filter(|words| ["watch", "follow"].contains(&words[1])) {
        let name = format!("idle-{}", example[0]);
        let mut child = synod.command(&[example[0], example[1], &name]).spawn().unwrap();
        drop(child.stdout.take());
        let output = timeout(DEADLINE, child.wait_with_output()).await.expect(&name).unwrap();
        assert_eq!(output.status.code(), Some(141), "{example:?}: {output:?}");
    }
}

#[tokio::test]
async fn every_configure_reports_its_changes_and_keeps_the_other_options() {
    let synod = Synod::start(1, 1).await;
    for example in examples().filter(|words| words[1] == "configure" && !words.contains(&"--unset")) {
        let changes = synod.json(&example).await["changes"].clone();
        let option = changes[0]["option"].as_str().unwrap_or_else(|| panic!("{example:?} changes nothing"));
        assert!(example.contains(&&*format!("--{option}")), "{example:?}: {changes}");
        if example[0] != "map" {
            let unset = synod.json(&[&example[..3], &["--unset", option]].concat()).await;
            let expected =
                json!([{ "option": option, "value": Value::Null, "previous": changes[0]["value"] }]);
            assert_eq!(unset["changes"], expected, "{example:?}");
        }
    }
    assert_eq!(synod.line("map configure users --default-ttl 1m").await, "default-ttl: 1m (was 5m)\n");

    let all = "--subject a --subject b.* --retention work-queue --max-messages 5 --max-bytes 1Mi --max-messages-per-subject 2 \
               --max-age 90s --max-message-bytes 1k --max-consumers 3 --reject-new --duplicate-window 1500ms";
    assert_eq!(synod.line(&format!("stream configure all {all}")).await.lines().count(), 10);
    assert_eq!(
        synod.line("stream configure all --merge --max-messages 6").await,
        "max-messages: 6 (was 5)\n"
    );
    synod
        .line("stream create-consumer orders c --filter a --filter b --since 1h --backoff 1s --backoff 1m")
        .await;
    assert_eq!(
        synod.line("stream create-consumer orders c --max-pending 5").await,
        "max-pending: 5 (was unset)\n"
    );
}

#[tokio::test]
async fn concurrent_changes_of_different_options_all_apply() {
    let synod = Synod::start(2, 1).await;
    for (command, options) in [
        ("stream configure s", ["--max-messages 5", "--max-age 1h", "--max-consumers 3", "--subject a"]),
        (
            "stream create-consumer s c",
            ["--ack-wait 1m", "--max-pending 5", "--max-deliveries 3", "--backoff 1s"],
        ),
        ("map configure m", ["--max-entries 50", "--max-bytes 1Mi", "--policy oldest", "--default-ttl 1h"]),
    ] {
        let lines = options.map(|option| format!("{command} {option}"));
        join_all(lines.iter().map(|line| synod.line(line))).await;
        assert_eq!(synod.line(&format!("{command} {}", options.join(" "))).await, "", "{command}");
    }
}

#[tokio::test]
async fn options_change_and_protect_unread_messages_at_level_5() {
    let synod = Synod::with_spec("partitions: 1, replicas: 1, featureLevel: 5").await;
    synod.line("stream configure s --retention work-queue").await;
    let changes = synod.line("stream configure s --max-messages 1").await;
    assert_eq!(changes, "max-messages: 1 (was unset)\nreject-new: true (was unset)\n");
    synod.line("stream create-consumer s c --filter a").await;
    assert_eq!(
        synod.line("stream create-consumer s c --max-pending 5").await,
        "max-pending: 5 (was unset)\n"
    );
    assert_eq!(synod.line("stream configure s --discard-old").await, "reject-new: unset (was true)\n");
    assert_eq!(synod.line("stream configure s --max-messages 2").await, "max-messages: 2 (was 1)\n");
}

#[tokio::test]
async fn full_work_queue_rejects_messages_unless_it_discards_and_counts_them() {
    let synod = Synod::start(1, 1).await;
    synod.line("stream configure s --retention work-queue --max-messages 1").await;
    synod.line("stream create-consumer s c").await;
    synod.line("stream publish s a first").await;
    let full = synod.run(&words("stream publish s a second")).await;
    assert!(
        full.code == 5 && full.err.contains("the stream is full") && full.err.contains("--discard-old"),
        "{full:?}"
    );
    let kept = synod.run(&words("stream configure s --unset reject-new")).await;
    assert!(kept.code == 4 && kept.err.contains("--reject-new still applies"), "{kept:?}");
    let changes = synod.line("stream configure s --discard-old").await;
    assert_eq!(changes, "discard-old: true (was unset)\nreject-new: unset (was true)\n");
    synod.line("stream publish s a third").await;
    let table = synod.line("stream consumers s").await;
    assert!(table.contains("EXPIRED\n") && table.ends_with(" 1\n"), "{table}");
    let worker = synod.run(&words("stream run s c --until-empty -- cat")).await;
    assert!(worker.out == "third" && worker.err.contains("1 lost"), "{worker:?}");
}

#[tokio::test]
async fn no_error_about_a_duration_names_a_field_of_the_protocol() {
    let synod = Synod::start(1, 1).await;
    let mut rejected = 0;
    // These verbs cover each option that reaches a group.
    let verbs = ["configure", "create-consumer", "push", "receive", "fetch", "run", "set"];
    for example in examples().filter(|words| verbs.contains(&words[1])) {
        let help = synod.ok(&[example[0], example[1], "-h"]).await;
        let words = words(&help);
        let options = words.windows(2).filter(|pair| pair[1] == "<DURATION>").map(|pair| pair[0]);
        for option in options.filter(|option| {
            !["--timeout", "--grace", "--time-limit"].contains(option) && !option.contains("retry")
        }) {
            let names = example.iter().copied().take_while(|word| !word.starts_with("--"));
            let command = if example[1] == "run" { &["--", "true"][..] } else { &[] };
            let arguments: Vec<_> = names.chain([option, "9999d"]).chain(command.iter().copied()).collect();
            let output = synod.run(&arguments).await;
            assert!(!output.err.contains('_'), "{arguments:?}: {output:?}");
            rejected += u32::from(output.code == 2);
        }
    }
    assert!(rejected > 20, "{rejected}");
}
