//! The commands for counters, values, maps and sets.

use serde_json::json;
use synod_tests::running::binary;

use super::synod::Synod;

#[tokio::test]
async fn commands_print_only_their_results() {
    let synod = Synod::start(2, 1).await;
    counters(&synod).await;
    values(&synod).await;
    maps(&synod).await;
    caches(&synod).await;
    sets(&synod).await;
    sketches(&synod).await;
    removal_of_sketches(&synod).await;
    collections(&synod).await;
    conditions(&synod).await;
    indexed_maps(&synod).await;
    semaphores(&synod).await;
    objects(&synod).await;
    bytes(&synod).await;
    applications(&synod).await;
    fencing_tokens(&synod).await;
    keyspace_options(&synod).await;
}

async fn counters(synod: &Synod) {
    assert_eq!(synod.ok(&["counter", "get", "hits"]).await, "0\n");
    assert_eq!(synod.ok(&["counter", "increment", "hits"]).await, "1\n");
    assert_eq!(synod.ok(&["counter", "increment", "hits", "--by", "9"]).await, "10\n");
    assert_eq!(synod.ok(&["counter", "decrement", "hits", "--by", "-5"]).await, "15\n");
    assert_eq!(synod.ok(&["counter", "set", "hits", "-3", "--if-value", "15"]).await, "");
    let rejected = synod.run(&["counter", "set", "hits", "8", "--if-value", "15"]).await;
    assert_eq!((rejected.code, rejected.out.as_str()), (4, ""));
    assert!(rejected.err.contains("-3"), "{rejected:?}");
    assert_eq!(synod.json(&["counter", "get", "hits"]).await, json!({ "value": -3 }));
    assert_eq!(synod.json(&["counter", "set", "hits", "7"]).await, json!({ "value": 7, "previous": -3 }));
}

async fn objects(synod: &Synod) {
    let [from, to] = ["photo", "copy"].map(|name| synod.dir.path().join(name));
    let content = "0123456789".repeat(100_000);
    std::fs::write(&from, &content).unwrap();
    let stored = synod.json(&["objects", "put", "attachments", "photo", from.to_str().unwrap()]).await;
    assert_eq!(stored["size"], 1_000_000);
    assert_eq!(synod.json(&["objects", "info", "attachments", "photo"]).await, stored);
    assert_eq!(synod.ok(&["objects", "get", "attachments", "photo", to.to_str().unwrap()]).await, "");
    assert!(std::fs::read_to_string(&to).unwrap() == content);
    assert_eq!(synod.run_with_input(&["objects", "put", "attachments", "note"], b"hello").await.code, 0);
    assert_eq!(synod.ok(&["objects", "get", "attachments", "note"]).await, "hello");
    assert_eq!(synod.json(&["objects", "list", "attachments", "--prefix", "n"]).await[0]["name"], "note");
    assert_eq!(synod.json(&["objects", "delete", "attachments", "note"]).await, json!({ "deleted": true }));
    assert_eq!(synod.run(&["objects", "get", "attachments", "note"]).await.code, 3);
}

async fn values(synod: &Synod) {
    assert_eq!(synod.run(&["value", "get", "motd"]).await.code, 3);
    assert_eq!(synod.ok(&["value", "set", "motd", "hello"]).await, "");
    assert_eq!(synod.ok(&["value", "get", "motd"]).await, "hello\n");
    assert_eq!(synod.run(&["value", "insert", "motd", "again"]).await.code, 4);
    let found = synod.json(&["value", "get", "motd"]).await;
    let version = found["version"].to_string();
    assert_eq!(found["value"], "hello");
    assert_eq!(synod.ok(&["value", "update", "motd", "bye", "--if-version", &version]).await, "");
    assert_eq!(synod.run(&["value", "delete", "motd", "--if-version", &version]).await.code, 4);
    let deleted = synod.json(&["value", "delete", "motd"]).await;
    assert_eq!((&deleted["removed"], &deleted["previous"]["value"]), (&json!(true), &json!("bye")));
    assert_eq!(synod.json(&["value", "delete", "motd"]).await["removed"], false);
    assert_eq!(synod.run(&["value", "update", "motd", "1"]).await.code, 3);
}

async fn caches(synod: &Synod) {
    for (kind, put) in [("map", ["a", "1"]), ("hash", ["a", "field=1"])] {
        let limits = ["--max-entries", "100", "--policy", "oldest", "--default-ttl", "1h"];
        assert_eq!(synod.ok(&[&[kind, "configure", "cache"][..], &limits].concat()).await.lines().count(), 3);
        let verb = if kind == "map" { "put" } else { "set" };
        synod.ok(&[kind, verb, "cache", put[0], put[1]]).await;
        let stats = synod.json(&[kind, "stats", "cache"]).await;
        assert_eq!((&stats[0]["entries"], &stats[0]["evictions"]), (&json!(1), &json!(0)));
        assert_eq!(
            synod.ok(&[kind, "configure", "cache", "--no-eviction"]).await.matches(": unset (was ").count(),
            3
        );
        let stats = synod.json(&[kind, "stats", "cache"]).await;
        assert_eq!(
            ["entries", "bytes", "has_limits"].map(|it| &stats[0][it]),
            [&json!(1), &json!(0), &json!(false)]
        );
        assert_eq!(synod.run(&[kind, "configure", "cache"]).await.code, 2);
        synod.ok(&["primitive", "delete", kind, "cache"]).await;
    }
}

async fn maps(synod: &Synod) {
    assert_eq!(synod.ok(&["map", "put", "users", "alice", "1", "--ttl", "1h"]).await, "");
    assert_eq!(synod.ok(&["map", "get", "users", "alice"]).await, "1\n");
    let missing = synod.run(&["map", "get", "users", "bob"]).await;
    assert_eq!((missing.code, missing.out.as_str()), (3, ""));
    assert!(missing.err.contains("\"bob\""), "{missing:?}");
    let written = synod.json(&["map", "put", "users", "alice", "2"]).await;
    assert_eq!(written["previous"]["value"], "1");
    let version = written["version"].to_string();
    assert_eq!(synod.ok(&["map", "put", "users", "alice", "3", "--if-version", &version]).await, "");
    let stale = synod.run(&["map", "put", "users", "alice", "4", "--if-version", &version]).await;
    assert_eq!(stale.code, 4);
    assert!(stale.err.contains("hint: "), "{stale:?}");
    assert_eq!(synod.run(&["map", "insert", "users", "alice", "5"]).await.code, 4);
    assert_eq!(synod.ok(&["map", "increment", "users", "alice"]).await, "4\n");
    assert_eq!(synod.ok(&["map", "increment", "stock", "apples", "--by", "-2"]).await, "-2\n");
    assert_eq!(synod.run(&["map", "update", "users", "bob", "5"]).await.code, 3);
    // Enough keys for both partitions.
    for key in ["bob", "carol", "dave", "erin"] {
        assert_eq!(synod.ok(&["map", "insert", "users", key, "two words"]).await, "");
    }
    assert_eq!(synod.ok(&["map", "len", "users"]).await, "5\n");
    let list = synod.ok(&["map", "list", "users"]).await;
    let keys: Vec<_> = list.lines().map(|line| line.split(' ').next().unwrap()).collect();
    assert_eq!(keys, ["KEY", "alice", "bob", "carol", "dave", "erin"]);
    let two = synod.json(&["map", "list", "users", "--prefix", "a", "--limit", "2"]).await;
    assert_eq!((two.as_array().unwrap().len(), &two[0]["value"]), (1, &json!("4")));
    assert_eq!(synod.json(&["map", "list", "users", "--limit", "2"]).await[1]["key"], "bob");
    let one = synod.json(&["map", "list", "users", "--from", "carol", "--to", "dave"]).await;
    assert_eq!((one.as_array().unwrap().len(), &one[0]["key"]), (1, &json!("carol")));
    assert_eq!(synod.json(&["map", "remove", "users", "bob"]).await["removed"], true);
    assert_eq!(synod.json(&["map", "remove", "users", "bob"]).await["removed"], false);
    assert_eq!(synod.json(&["map", "clear", "users"]).await, json!({ "removed": 4 }));
    assert_eq!(synod.json(&["map", "list", "users"]).await, json!([]));
}

async fn sets(synod: &Synod) {
    assert_eq!(synod.ok(&["set", "add", "tags", "blue"]).await, "");
    assert_eq!(synod.json(&["set", "add", "tags", "blue"]).await, json!({ "added": false }));
    assert_eq!(synod.ok(&["set", "contains", "tags", "blue"]).await, "true\n");
    let no = synod.run(&["set", "contains", "tags", "red"]).await;
    assert_eq!((no.code, no.out.as_str(), no.err.as_str()), (4, "false\n", ""));
    synod.ok(&["set", "add", "tags", "amber"]).await;
    assert_eq!(synod.json(&["set", "list", "tags"]).await, json!(["amber", "blue"]));
    assert_eq!(synod.ok(&["set", "len", "tags"]).await, "2\n");
    assert_eq!(synod.json(&["set", "remove", "tags", "blue"]).await, json!({ "removed": true }));
    assert_eq!(synod.json(&["set", "clear", "tags"]).await, json!({ "removed": 1 }));
}

/// Values are returned unchanged in every encoding.
async fn sketches(synod: &Synod) {
    assert_eq!(synod.ok(&["bloom", "add", "seen", "a", "b", "a"]).await, "2\n");
    assert_eq!(synod.ok(&["bloom", "contains", "seen", "a"]).await, "true\n");
    let missing = synod.run(&["bloom", "contains", "seen", "c"]).await;
    assert_eq!((missing.code, missing.out.as_str()), (4, "false\n"));
    assert_eq!(synod.run(&["bloom", "configure", "seen", "--capacity", "5"]).await.code, 2);
    assert_eq!(synod.ok(&["hyperloglog", "add", "visitors", "a", "b", "a"]).await, "");
    assert_eq!(synod.ok(&["hyperloglog", "merge", "all", "visitors"]).await, "");
    assert_eq!(synod.ok(&["hyperloglog", "count", "all"]).await, "2\n");
    assert_eq!(synod.ok(&["count-min", "increment", "requests", "a", "--by", "5"]).await, "5\n");
    assert_eq!(synod.ok(&["count-min", "count", "requests"]).await, "5\n");
    assert_eq!(synod.ok(&["top-k", "add", "searches", "b", "a", "b"]).await, "");
    let expected = json!([{ "value": "b", "count": 2 }, { "value": "a", "count": 1 }]);
    assert_eq!(synod.json(&["top-k", "list", "searches"]).await, expected);
    assert_eq!(synod.run(&["t-digest", "quantile", "latency", "0.5"]).await.code, 3);
    assert_eq!(synod.ok(&["t-digest", "add", "latency", "1.5", "-3", "2"]).await, "");
    assert_eq!(synod.ok(&["t-digest", "quantile", "latency", "0.5"]).await, "1.5\n");
    assert_eq!(synod.ok(&["t-digest", "rank", "latency", "-3"]).await, "1\n");
}

async fn removal_of_sketches(synod: &Synod) {
    synod.ok(&["top-k", "add", "searches", "a", "--count", "4"]).await;
    synod.ok(&["t-digest", "add", "latency", "0", "--count", "4"]).await;
    for (read, before) in [
        (&["bloom", "contains", "seen", "a"][..], "true\n"),
        (&["hyperloglog", "count", "all"], "2\n"),
        (&["count-min", "count", "requests"], "5\n"),
        (&["top-k", "count", "searches", "a"], "5\n"),
        (&["t-digest", "rank", "latency", "2"], "7\n"),
    ] {
        synod.ok(&[read[0], "expire", read[2], "1h"]).await;
        assert_eq!(synod.ok(read).await, before);
        synod.ok(&[read[0], "reset", read[2]]).await;
        assert_ne!(synod.run(read).await.out, before);
    }
}

async fn collections(synod: &Synod) {
    synod.ok(&["multimap", "add", "teams", "a", "1", "2"]).await;
    synod.ok(&["multimap", "add", "teams", "b", "2"]).await;
    for (verb, values) in
        [("union", json!(["1", "2"])), ("intersection", json!(["2"])), ("difference", json!(["1"]))]
    {
        assert_eq!(synod.json(&["multimap", verb, "teams", "a", "b"]).await, values);
    }
    assert_eq!(synod.ok(&["multimap", "sample", "teams", "b"]).await, "2\n");
    synod.ok(&["queue", "push", "chores", "a", "b"]).await;
    assert_eq!(synod.ok(&["queue", "pop", "chores", "--back"]).await, "b\n");

    synod.ok(&["list", "append", "steps", "a", "b", "c"]).await;
    let version = synod.json(&["list", "get", "steps", "0"]).await["version"].to_string();
    synod.ok(&["list", "trim", "steps", "1", "2", "--if-version", &version]).await;
    assert_eq!(synod.run(&["list", "clear", "steps", "--if-version", &version]).await.code, 4);
    assert_eq!(synod.ok(&["list", "get", "steps", "0"]).await, "b\n");
}

/// Transactions, versions and options, with the primitives of [`collections`].
async fn conditions(synod: &Synod) {
    let version = synod.ok(&["multimap", "version", "teams", "a"]).await;
    let add = format!("multimap add teams a 3 --if-version {version}");
    synod.ok(&["hash", "set", "people", "alice", "role=admin"]).await;
    let version = synod.json(&["hash", "get", "people", "alice", "role"]).await["version"].to_string();
    let remove = format!("hash remove people alice role --if-version {version}");
    for (command, code, out) in [
        (remove.as_str(), 0, ""),
        (remove.as_str(), 4, ""),
        ("map transaction accounts put a 1 put b -2 ttl 1h check c 0", 0, ""),
        ("map transaction accounts put a 5 insert b 5", 4, ""),
        ("map transaction accounts put a", 2, ""),
        ("map transaction accounts get a get c get b", 0, "1\n\n-2\n"),
        (add.as_str(), 0, ""),
        (add.as_str(), 4, ""),
        ("multimap expire teams missing 1h", 3, ""),
        (
            "queue configure chores --max-len 5 --default-ttl 1h",
            0,
            "default-ttl: 1h (was unset)\nmax-len: 5 (was unset)\n",
        ),
        ("queue push chores c --if-version 0", 4, ""),
        ("queue pop chores --wait 10s", 0, "a\n"),
        ("queue push chores c --if-version 0 --ttl 2h", 0, ""),
        ("value set first-writer a --if-version 0", 0, ""),
        ("value set first-writer b --if-version 0", 4, ""),
    ] {
        let done = synod.run(&command.split_whitespace().collect::<Vec<_>>()).await;
        assert_eq!((done.code, &*done.out), (code, out), "{command}: {done:?}");
    }
}

async fn bytes(synod: &Synod) {
    let put = ["map", "put", "files", "it", "-"];
    assert_eq!(synod.run_with_input(&put, b"\xff\x00\n").await.code, 0);
    assert_eq!(synod.ok(&["map", "get", "files", "it", "--base64"]).await, "/wAK\n");
    assert_eq!(synod.json(&["map", "get", "files", "it"]).await["value_base64"], "/wAK");
    let list = synod.run(&["map", "list", "files"]).await;
    assert!(list.code == 0 && list.out.contains(r#"b"\xff\x00\n""#), "{list:?}");
    assert!(list.err.contains("-o json"), "{list:?}");
    let raw = synod.command(&["map", "get", "files", "it", "--raw"]).output().await.unwrap();
    assert_eq!(raw.stdout, b"\xff\x00\n");
    synod.ok(&["map", "put", "files", "text", "--base64", "aGVsbG8="]).await;
    assert_eq!(synod.ok(&["map", "get", "files", "text"]).await, "hello\n");
    // It is not an error if the reader closes the output.
    for key in 0..50 {
        synod.ok(&["map", "put", "files", &format!("key-{key}"), &"x".repeat(4_096)]).await;
    }
    let mut child = synod.command(&["map", "list", "files", "-o", "json"]).spawn().unwrap();
    drop(child.stdout.take());
    let output = child.wait_with_output().await.unwrap();
    assert_eq!((output.status.code(), output.stderr.len()), (Some(141), 0), "{output:?}");
}

async fn applications(synod: &Synod) {
    synod.ok(&["counter", "increment", "hits", "--application", "shop"]).await;
    assert_eq!(synod.ok(&["counter", "get", "hits", "-a", "shop"]).await, "1\n");
    assert_eq!(synod.ok(&["counter", "get", "hits", "--sequential"]).await, "7\n");
    let listed = synod.json(&["primitive", "list", "-a", "shop"]).await;
    assert_eq!(listed.as_array().unwrap().len(), 1);
    assert_eq!(listed[0]["name"], "hits");
}

async fn keyspace_options(synod: &Synod) {
    for (option, history, max_age_ms) in [
        ("--history=5", 5, 0),
        ("--max-age=10m", 5, 600_000),
        ("--history=3", 3, 600_000),
        ("--no-max-age", 3, 0),
    ] {
        synod.ok(&["keyspace", "configure", "settings", "-a", "buckets", option]).await;
        let listed = synod.json(&["primitive", "list", "-a", "buckets"]).await;
        let expected = json!({ "history": history, "maxAgeMs": max_age_ms });
        assert_eq!(listed[0]["options"]["keyspace"], expected, "{option}");
    }
    let table = synod.ok(&["primitive", "get", "keyspace", "settings", "-a", "buckets"]).await;
    let last_column: Vec<_> = table.lines().filter_map(|line| line.split_whitespace().next_back()).collect();
    assert_eq!(last_column, ["OPTIONS", "history=3"], "{table}");
}

async fn indexed_maps(synod: &Synod) {
    for key in ["a", "b"] {
        synod.ok(&["indexed-map", "append", "journal", key, "1"]).await;
    }
    let last = synod.json(&["indexed-map", "last", "journal"]).await;
    assert_eq!(last["key"], "b");
    assert_eq!(synod.json(&["indexed-map", "last", "journal", "--before", "2"]).await["key"], "a");
    assert_eq!(synod.run(&["indexed-map", "last", "journal", "--before", "1"]).await.code, 3);
    let version = last["version"].to_string();
    for (key, code) in [("a", 4), ("b", 0)] {
        assert_eq!(
            synod.run(&["indexed-map", "remove", "journal", key, "--if-version", &version]).await.code,
            code
        );
    }
    assert_eq!(synod.ok(&["indexed-map", "len", "journal"]).await, "1\n");
}

async fn semaphores(synod: &Synod) {
    let script = format!(r#"{} semaphore check permits "$SYNOD_FENCE""#, binary().display());
    assert_eq!(synod.ok(&["semaphore", "run", "permits", "--", "sh", "-c", &script]).await, "true\n");
    assert_eq!(synod.run(&["semaphore", "check", "permits", "1"]).await.code, 4);
}

/// Types with keys on all partitions, types on one partition, and types that clients hold.
async fn fencing_tokens(synod: &Synod) {
    let writes: [&[&str]; 5] = [
        &["map", "put", "guarded-map", "key", "1"],
        &["counter", "increment", "guarded-counter"],
        &["keyspace", "put", "guarded-keyspace", "key", "1"],
        &["queue", "push", "guarded-queue", "1"],
        &["lock", "run", "guarded-lock"],
    ];
    for write in writes {
        let guarded = |fence| {
            let command: &[&str] = if write[0] == "lock" { &["--", "true"] } else { &[] };
            [write, &["--if-fence", fence], command].concat()
        };
        assert_eq!(synod.run(&guarded("deploy:7")).await.code, 0, "{write:?}");
        let late = synod.run(&guarded("deploy:6")).await;
        assert!(late.code == 4 && late.err.contains("outdated"), "{write:?}: {late:?}");
        assert_eq!(synod.run(&guarded("other:6")).await.code, 0, "{write:?}");
    }
    let script = r#"synod map put guarded-map key 2 --if-fence "deploy:$SYNOD_FENCE""#;
    let script = script.replace("synod", binary().to_str().unwrap());
    synod.ok(&["lock", "run", "deploy", "--", "sh", "-c", &script]).await;
    assert_eq!(synod.ok(&["map", "get", "guarded-map", "key"]).await, "2\n");
}
