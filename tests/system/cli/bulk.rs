//! `import` and `export`.

use serde_json::{Value, json};

use super::synod::{Synod, words};

/// Parses JSON lines, and removes what a queue assigns to each message.
fn without_records(file: &str) -> Vec<Value> {
    let mut entries = Vec::from_iter(file.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()));
    entries.iter_mut().for_each(|entry| drop(entry.as_object_mut().unwrap().remove("message_record")));
    entries
}

#[tokio::test]
async fn every_collection_gives_back_the_same_bytes_through_both_formats() {
    let synod = Synod::start(2, 1).await;
    let values = [r#""value":"""#, r#""value":"=1+1\r\n\"é\"""#, r#""valueBase64":"/wA=""#];
    let keyed = |prefix: &str| {
        values.iter().zip(1..).map(|(value, number)| format!("{{{prefix}\"k{number}\",{value}}}\n")).collect()
    };
    let files: [(&str, String); 9] = [
        ("map", keyed(r#""key":"#)),
        ("indexed-map", keyed(r#""key":"#)),
        ("keyspace", keyed(r#""key":"#) + "{\"keyBase64\":\"/w==\",\"value\":\"1\"}\n"),
        ("hash", keyed(r#""key":"a","field":"#) + &keyed(r#""key":"b","field":"#)),
        ("list", values.map(|value| format!("{{{value}}}\n")).concat().repeat(100)),
        ("queue", format!("{{\"value\":\"\",\"priority\":9}}\n{{{}}}\n", values.join("}\n{"))),
        (
            "stream",
            keyed(r#""subject":"#)
                + "{\"subject\":\"s\",\"value\":\"\",\"headers\":[[\"b\",\"1\"],[\"a\",\",\"]]}\n",
        ),
        ("set", "{\"element\":\"-1\"}\n{\"element\":\"a,b\"}\n".into()),
        ("multimap", "{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"a\",\"value\":\"2\"}\n".into()),
    ];
    for (kind, file) in files {
        let imported = synod.run_with_input(&[kind, "import", kind], file.as_bytes()).await;
        assert_eq!(
            imported.out,
            format!("imported {} entries\n", file.lines().count()),
            "{kind}: {imported:?}"
        );
        let (copy, csv) = (format!("{kind}-copy"), synod.dir.path().join("copy.csv"));
        synod.ok(&[kind, "export", kind, csv.to_str().unwrap()]).await;
        synod.ok(&[kind, "import", &copy, csv.to_str().unwrap()]).await;
        assert_eq!(
            without_records(&synod.ok(&[kind, "export", &copy]).await),
            without_records(&file),
            "{kind}"
        );
        // These two list only one key at a time.
        for format in ["json", "yaml"].into_iter().filter(|_| !["hash", "multimap"].contains(&kind)) {
            let (copy, listed) =
                (format!("{kind}-{format}"), synod.ok(&[kind, "list", kind, "-o", format]).await);
            let imported = synod.run_with_input(&[kind, "import", &copy], listed.as_bytes()).await;
            assert_eq!(imported.code, 0, "{kind}: {imported:?}");
            assert_eq!(
                without_records(&synod.ok(&[kind, "export", &copy]).await),
                without_records(&file),
                "{kind}"
            );
        }
    }
}

#[tokio::test]
async fn invalid_file_stores_nothing() {
    let synod = Synod::start(2, 1).await;
    // More than one batch comes before the bad line.
    let rows: String = (0..5_000).map(|number| format!("k{number};{number}\r\n")).collect();
    for (kind, file, error) in [
        ("list", "value\na\nb,c\nd\n".to_owned(), "line 3: "),
        ("list", r#"[{"value":"a"},null,"c"]"#.to_owned(), "item 2: "),
        ("queue", "[\"resize\",\"a.png\"]\n[\"resize\",\"b.png\"]\n".to_owned(), "--format lines"),
        ("map", format!("key;value\r\n{rows};empty\r\n"), "line 5002: "),
        (
            "map",
            "{\"primitive_options\":{\"map\":{\"typo\":1}}}\n{\"key\":\"a\",\"value\":1}".to_owned(),
            "typo",
        ),
        (
            "keyspace",
            "{\"primitive_options\":{\"map\":{}}}\n{\"key\":\"a\",\"value\":1}".to_owned(),
            "\"map\"",
        ),
    ] {
        let output = synod.run_with_input(&[kind, "import", "target"], file.as_bytes()).await;
        assert!(output.code == 2 && output.err.contains(error), "{error}: {output:?}");
    }
    assert_eq!(synod.json(&words("primitive list")).await, json!([]));
}

#[tokio::test]
async fn import_resumes_at_the_entry_that_the_group_has_rejected() {
    let synod = Synod::start(2, 1).await;
    let options = "{\"primitive_options\":{\"indexed_map\":{\"max_len\":9}}}\n";
    let file = options.to_owned()
        + &["a", "b", "c"].map(|key| format!("{{\"key\":\"{key}\",\"value\":\"1\"}}\n")).concat();
    synod.line("indexed-map append steps b taken").await;
    let stopped =
        synod.run_with_input(&words("indexed-map import steps --set-options"), file.as_bytes()).await;
    assert!(
        stopped.err.starts_with("error: line 3: ") && stopped.err.ends_with("--set-options --from-line 3\n"),
        "{stopped:?}"
    );
    synod.line("indexed-map remove steps b").await;
    let resumed = synod
        .run_with_input(&words("indexed-map import steps --set-options --from-line 3"), file.as_bytes())
        .await;
    assert_eq!(resumed.out, "imported 2 entries\n", "{resumed:?}");
    assert_eq!(synod.line("indexed-map export steps").await, file);

    // Keys are repeated, and the last value wins.
    let rows: String = (0..1_000).map(|number| format!("k{};{number}\r\n", number % 400)).collect();
    for kind in ["map", "keyspace"] {
        synod.run_with_input(&[kind, "import", kind], format!("key;value\r\n{rows}").as_bytes()).await;
        assert_eq!(synod.line(&format!("{kind} export {kind}")).await.lines().count(), 400);
        assert_eq!(synod.line(&format!("{kind} get {kind} k199")).await, "999\n");
    }
}

#[tokio::test]
async fn import_that_would_evict_or_discard_stores_nothing_unless_it_is_allowed() {
    let synod = Synod::start(1, 1).await;
    for (kind, limit, stored, file) in [
        ("map", "--max-entries 2", "put NAME old 1", "key,value\na,1\nb,2\n"),
        ("hash", "--max-bytes 9", "set NAME old f=1", "key,field,value\na,f,1\na,g,2\n"),
        ("stream", "--max-messages-per-subject 2", "publish NAME a old", "subject,value\na,1\na,2\n"),
    ] {
        synod.run(&words(&format!("{kind} configure {kind} {limit}"))).await;
        synod.line(&format!("{kind} {}", stored.replace("NAME", kind))).await;
        let before = synod.ok(&[kind, "export", kind]).await;
        let rejected = synod.run_with_input(&[kind, "import", kind], file.as_bytes()).await;
        assert!(rejected.code == 4 && rejected.err.contains(words(limit)[0]), "{rejected:?}");
        assert_eq!(synod.ok(&[kind, "export", kind]).await, before);
        let fitting = file.lines().take(2).collect::<Vec<_>>().join("\n");
        assert_eq!(synod.run_with_input(&[kind, "import", kind], fitting.as_bytes()).await.code, 0);
    }
    let replacing = synod.run_with_input(&words("map import map"), b"key,value\nold,2\na,2\n").await;
    assert_eq!(replacing.code, 0, "{replacing:?}");
    let allowed = synod.run_with_input(&words("map import map --allow-loss"), b"key,value\nb,2\n").await;
    assert!(allowed.code == 0 && allowed.err.contains("warning: the cache would evict"), "{allowed:?}");

    // The file can also bring the loss: by its limits, or by the TTL of a whole list or key.
    synod.line("map put plain old 1").await;
    synod.line("list append steps old").await;
    synod.line("multimap add teams a old").await;
    let limit = br#"{"primitive_options":{"map":{"eviction":{"default_ttl_ms":1}}}}"#;
    let kept = synod.run_with_input(&words("map import plain"), limit).await;
    assert!(kept.code == 0 && kept.err.contains("--set-options"), "{kept:?}");
    assert_eq!(synod.line("map export plain").await, "{\"key\":\"old\",\"value\":\"1\"}\n");
    let end = jiff::Timestamp::now() + std::time::Duration::from_hours(1);
    for (command, file) in [
        (
            "map import plain --set-options",
            r#"[{"primitive_options":{"map":{"eviction":{"max_entries":1}}}},{"key":"a","value":1}]"#
                .to_owned(),
        ),
        ("list import steps", format!("value,list_expires_at\na,{end}\n")),
        ("multimap import teams", format!("key,value,key_expires_at\na,new,{end}\n")),
        ("queue import jobs", "value,due_in_ms\na,60000\n".to_owned()),
        ("keyspace import keys", format!("key,value,expires_at\na,1,{end}\n")),
    ] {
        let output = synod.run_with_input(&words(command), file.as_bytes()).await;
        assert!(output.code == 4 && output.out.is_empty(), "{command}: {output:?}");
    }
}

#[tokio::test]
async fn export_fails_and_names_what_it_cannot_save_unless_it_is_allowed() {
    let synod = Synod::start(1, 1).await;
    let keyspace = synod.dev.client().await.default_group().await.unwrap().keyspace("keyspace");
    let lease = keyspace.lease(std::time::Duration::from_hours(1)).await.unwrap();
    keyspace.put("lock/holder", "me").lease(&lease).await.unwrap();
    keyspace.put("big", "a".repeat(300_000)).await.unwrap();
    synod.line("stream publish stream a b").await;
    synod.line("stream create-consumer stream billing").await;
    let file = synod.dir.path().join("old.jsonl");
    for (kind, loss) in [("keyspace", "\"lock/holder\""), ("stream", "consumers")] {
        std::fs::write(&file, "old").unwrap();
        let failed = synod.run(&[kind, "export", kind, file.to_str().unwrap()]).await;
        assert!(failed.code == 4 && failed.err.contains(loss), "{failed:?}");
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "old");
        let allowed = synod.run(&[kind, "export", kind, "--allow-loss"]).await;
        assert!(allowed.code == 0 && allowed.err.contains(loss), "{}", allowed.err);
        assert_eq!(allowed.out.lines().count(), 1);
    }
    for (source, code) in
        [("export keyspace", 2), ("export keyspace --format csv", 2), ("list keyspace -o jsonl", 4)]
    {
        let pipe =
            synod.shell(&format!("synod keyspace {source} | synod keyspace import copy")).output().await;
        assert_eq!(pipe.unwrap().status.code(), Some(code), "{source}");
    }
    assert_eq!(synod.run(&words("keyspace export copy")).await.code, 3);
}

#[tokio::test]
async fn times_in_a_file_are_absolute() {
    let synod = Synod::start(1, 1).await;
    let past = "2020-01-01T00:00:00Z";
    let later = jiff::Timestamp::now() + std::time::Duration::from_hours(2);
    let file = json!([
        { "value": "overdue", "message_record": { "state": "delayed", "due_at": past } },
        { "value": "later", "message_record": { "state": "delayed", "due_at": later } },
        { "value": "expired", "expires_at": past },
        { "message_record": { "message_id": "a", "state": "finished", "due_at": past } },
    ]);
    let output = synod.run_with_input(&words("queue import jobs"), file.to_string().as_bytes()).await;
    assert!(output.out == "imported 2 entries\n" && output.err.contains("skipped 1 entries"), "{output:?}");
    let exported = synod.line("queue export jobs --format json").await;
    let [delayed, ready] = serde_json::from_str::<[Value; 2]>(&exported).unwrap();
    assert_eq!([&ready["value"], &ready["message_record"]["state"]], ["overdue", "ready"]);
    let due: jiff::Timestamp = delayed["message_record"]["due_at"].as_str().unwrap().parse().unwrap();
    assert_eq!((due.as_second() - later.as_second() + 1_800) / 3_600, 0, "{exported}");
}

#[tokio::test]
async fn full_export_of_a_queue_from_0_1_3_imports() {
    let synod = Synod::start(1, 1).await;
    let file = r#"{"value":"","message_record":{"settings":{"dead_max_age_ms":0,"default_ttl_ms":0,"max_deliveries":3,"max_len":0,"max_rate":0,"paused":true,"rate_period_ms":0}}}
{"value":"b","message_record":{"deliveries":0,"due_in_ms":3599000,"excused":0,"message_id":"b","pushed_at":"2026-01-09T21:00:00.123Z","state":"delayed"}}
{"value":"","message_record":{"due_in_ms":3599000,"message_id":"done","state":"finished"}}
"#;
    let output = synod.run_with_input(&words("queue import jobs"), file.as_bytes()).await;
    assert_eq!(output.out, "imported 1 entries\n", "{output:?}");
    assert!(synod.run(&words("queue push jobs again --id done")).await.err.contains("duplicate"));
    let exported = without_records(&synod.line("queue export jobs").await);
    let options = json!({ "primitive_options": { "paused": true, "queue": { "max_deliveries": 3 } } });
    assert_eq!(exported, [options, json!({ "value": "b" }), json!({})]);
    let job = synod.run(&words("queue get jobs b -o json")).await;
    assert!(job.code == 0 && job.err.contains("is paused"), "{job:?}");
    assert_eq!(serde_json::from_str::<Value>(&job.out).unwrap()["state"], "delayed");
}

#[tokio::test]
async fn export_of_every_emptied_collection_replaces_the_file() {
    let synod = Synod::start(1, 1).await;
    let file = synod.dir.path().join("old.jsonl");
    for (kind, add, remove) in [
        ("map", "put NAME k v", "remove NAME k"),
        ("set", "add NAME v", "remove NAME v"),
        ("hash", "set NAME k f=v", "delete NAME k"),
        ("multimap", "add NAME k v", "remove NAME k v"),
        ("list", "append NAME v", "remove NAME 0"),
        ("indexed-map", "append NAME k v", "clear NAME"),
        ("keyspace", "put NAME k v", "delete NAME k"),
        ("queue", "push NAME v", "receive NAME"),
        ("stream", "publish NAME s v", "purge NAME"),
    ] {
        for verb in [add, remove] {
            synod.line(&format!("{kind} {}", verb.replace("NAME", kind))).await;
        }
        std::fs::write(&file, "old").unwrap();
        let mut arguments = vec![kind, "export", kind, file.to_str().unwrap()];
        // These two cannot be told from a mistyped name.
        arguments.extend(["list", "queue"].contains(&kind).then_some("--allow-loss"));
        let output = synod.run(&arguments).await;
        assert_eq!((output.code, std::fs::read(&file).unwrap()), (0, vec![]), "{kind}: {output:?}");
    }
}

#[tokio::test]
async fn export_rejects_a_name_that_import_would_read_as_settings() {
    let synod = Synod::start(1, 1).await;
    synod.line("map put m k v").await;
    let file = synod.dir.path().join("m.env");
    let output = synod.run(&["map", "export", "m", file.to_str().unwrap()]).await;
    assert!(output.code == 2 && !file.exists(), "{output:?}");
    for (verb, name) in [("export", "m"), ("import", "copy")] {
        synod.ok(&["map", verb, name, file.to_str().unwrap(), "--format", "jsonl"]).await;
    }
    assert_eq!(synod.line("map get copy k").await, "v\n");
}

#[tokio::test]
async fn import_pauses_a_queue_with_messages_only_on_request() {
    let synod = Synod::start(1, 1).await;
    synod.line("queue push live mine").await;
    let file = br#"[{"primitive_options":{"paused":true}},{"value":"new"}]"#;
    for (command, is_paused) in [("queue import live", false), ("queue import live --set-options", true)] {
        let output = synod.run_with_input(&words(command), file).await;
        assert!(output.code == 0 && output.err.contains("--set-options") != is_paused, "{output:?}");
        assert_eq!(synod.line("queue export live").await.contains("\"paused\":true"), is_paused);
    }
}

#[tokio::test]
async fn import_counts_the_entries_that_later_ones_replace() {
    let synod = Synod::start(1, 1).await;
    let file = b"key,field,value\na,f,1\na,g,2\na,g,3\nb,f,4\n";
    for (kind, count) in [("map", 2), ("keyspace", 2), ("hash", 1), ("multimap", 0)] {
        let output = synod.run_with_input(&[kind, "import", kind], file).await;
        let warning = format!("warning: {count} entries of the file were replaced");
        assert!(output.code == 0 && output.err.contains(&warning) == (count > 0), "{kind}: {output:?}");
    }
}

#[tokio::test]
async fn settings_files_import_as_keys_and_values() {
    let synod = Synod::start(1, 1).await;
    let expected = "{\"key\":\"color\",\"value\":\"blue\"}\n{\"key\":\"size\",\"value\":\"1.10\"}\n";
    for (name, text) in [
        ("object.json", r#"{"color": "blue", "size": 1.10}"#),
        ("mapping.yaml", "# Settings\rcolor: blue\rsize: 1.10\r"),
        ("flow.YML", "[{key: color, value: blue}, {key: size, value: 1.10}]\n"),
        ("exported.yaml", expected),
        ("exported.json", expected),
    ] {
        let (map, file) = (name.to_lowercase(), synod.dir.path().join(name));
        std::fs::write(&file, text).unwrap();
        let output = synod.run(&["map", "import", &map, file.to_str().unwrap()]).await;
        assert!(output.code == 0 && !output.err.contains("warning"), "{name}: {output:?}");
        assert_eq!(synod.ok(&["map", "export", &map]).await, expected, "{name}");
    }
    let unset = synod.run_with_input(&words("map import m"), br#"{"color":"blue","unset":null}"#).await;
    assert!(unset.code == 0 && unset.err.contains("skipped the setting \"unset\""), "{unset:?}");
}

#[tokio::test]
async fn export_to_a_json_file_is_an_array_that_imports_again() {
    let synod = Synod::start(1, 1).await;
    let path = synod.dir.path().join("steps.json");
    let file = path.to_str().unwrap();
    for count in 0..3 {
        let array = synod.run(&words("list export steps --format json")).await;
        assert_eq!(serde_json::from_str::<Vec<serde_json::Value>>(&array.out).unwrap().len(), count);
        synod.line("list append steps a").await;
    }
    synod.ok(&["list", "export", "steps", file]).await;
    let entries: Vec<serde_json::Value> = serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
    assert_eq!(entries.len(), 3);
    synod.ok(&["list", "import", "copy", file]).await;
    let lines = "{\"value\":\"a\"}\n".repeat(3);
    assert_eq!(synod.line("list export copy").await, lines);

    synod.ok(&["list", "export", "steps", file, "--format", "jsonl"]).await;
    assert_eq!(std::fs::read_to_string(file).unwrap(), lines);
    let yaml = synod.run(&["list", "export", "steps", path.with_extension("yaml").to_str().unwrap()]).await;
    assert!(yaml.code == 0 && yaml.err.contains("--format json "), "{yaml:?}");
}

#[tokio::test]
async fn only_record_of_a_jsonl_file_is_not_read_as_settings() {
    let synod = Synod::start(1, 1).await;
    let file = synod.dir.path().join("users.jsonl");
    std::fs::write(&file, "{\"id\":\"a\",\"email\":\"b\"}\n").unwrap();
    let output = synod.run(&["map", "import", "users", file.to_str().unwrap()]).await;
    assert!(output.code == 2 && output.err.contains("--columns"), "{output:?}");
}

#[tokio::test]
async fn import_says_how_it_has_read_the_file() {
    let synod = Synod::start(1, 1).await;
    for (name, text, format) in [
        ("a.csv", "key;value\na;${PATH}\n", "CSV with \"key\", \"value\", separated by ';'"),
        ("b.json", r#"{"a": "${PATH}"}"#, "one object of settings, whose fields are the keys"),
        ("c.env", "a=${PATH}\n", "a .env file, without expanding variables"),
        ("d.properties", "a = ${PATH}\n", "Java properties"),
    ] {
        let file = synod.dir.path().join(name);
        std::fs::write(&file, text).unwrap();
        let output = synod.run(&["map", "import", name, file.to_str().unwrap()]).await;
        assert_eq!(output.err, format!("note: read the file as {format}\n"));
        assert_eq!(output.out, "imported 1 entries\n");
        assert_eq!(synod.ok(&["map", "get", name, "a"]).await, "${PATH}\n");
    }
}

#[tokio::test]
async fn exports_of_consul_and_etcdctl_are_decoded_or_rejected() {
    let synod = Synod::start(1, 1).await;
    let consul = "[\n\t{\n\t\t\"key\": \"color\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"Ymx1ZQ==\"\n\t},\n\t{\"key\": \"dir/\", \"flags\": 7, \"value\": \"\"}\n]\n";
    let etcdctl = r#"{"header":{"cluster_id":14841639068965178418,"revision":3,"raft_term":2},"kvs":[{"key":"Y29sb3I=","version":1,"value":"Ymx1ZQ=="},{"key":"ZGlyLw=="},{"key":"bG9jaw==","lease":7587}],"count":3}"#;
    let expected = "{\"key\":\"color\",\"value\":\"blue\"}\n{\"key\":\"dir/\",\"value\":\"\"}\n";
    for (format, file, lost) in [("consul", consul, "flags"), ("etcdctl", etcdctl, "\"lock\"")] {
        let plain = synod.run_with_input(&["map", "import", format], file.as_bytes()).await;
        assert!(plain.code == 2 && plain.err.contains(&format!("use --format {format} or")), "{plain:?}");
        let arguments = ["map", "import", format, "--format", format, "--allow-loss"];
        let decoded = synod.run_with_input(&arguments, file.as_bytes()).await;
        assert!(
            decoded.code == 0 && decoded.err.lines().count() == 1 && decoded.err.contains(lost),
            "{decoded:?}"
        );
        assert_eq!(synod.ok(&["map", "export", format]).await, expected);
    }
    let keys_only = r#"{"header":{"revision":3},"kvs":[{"key":"Y29sb3I=","version":1}],"count":1}"#;
    for (file, loss) in [(etcdctl, "lease"), (keys_only, "no entry has a value")] {
        let output =
            synod.run_with_input(&words("map import consul --format etcdctl"), file.as_bytes()).await;
        assert!(output.code == 4 && output.err.contains(loss), "{output:?}");
    }
    assert_eq!(synod.line("map export consul").await, expected);
}
