//! `import` and `export`.

use super::synod::{Output, Synod, words};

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
        assert_eq!(synod.ok(&[kind, "export", &copy]).await, file, "{kind}");
        // These two list only one key at a time.
        for format in ["json", "yaml"].into_iter().filter(|_| !["hash", "multimap"].contains(&kind)) {
            let (copy, listed) =
                (format!("{kind}-{format}"), synod.ok(&[kind, "list", kind, "-o", format]).await);
            let imported = synod.run_with_input(&[kind, "import", &copy], listed.as_bytes()).await;
            assert_eq!(imported.code, 0, "{kind}: {imported:?}");
            assert_eq!(synod.ok(&[kind, "export", &copy]).await, file, "{kind}");
        }
    }
}

#[tokio::test]
async fn import_names_the_bad_line_and_resumes_there() {
    let synod = Synod::start(2, 1).await;
    let import =
        async |command: &str, file: &str| synod.run_with_input(&words(command), file.as_bytes()).await;
    let check = |output: Output, line: u64| {
        assert_eq!(output.code, 2, "{output:?}");
        assert!(output.err.starts_with(&format!("error: line {line}: ")), "{output:?}");
        assert!(output.err.ends_with(&format!("--from-line {line}\n")), "{output:?}");
    };
    check(import("list import steps", "value\na\nb,c\nd\n").await, 3);
    assert_eq!(
        import("list import steps --from-line 3", "value\na\nb\nd\n").await.out,
        "imported 2 entries\n"
    );
    assert_eq!(synod.line("list export steps --format csv").await, "value,encoding\na,\nb,\nd,\n");

    let array = import("list import items", r#"[{"value":"a","note":1},null,"c"]"#).await;
    for part in ["skipped the column \"note\"", "error: item 2: ", "--from-line 2"] {
        assert!(array.code == 2 && array.err.contains(part), "{array:?}");
    }

    // Only the group rejects an empty key. Keys are repeated, and the last value wins.
    let rows: String = (0..1_000).map(|number| format!("k{};{number}\r\n", number % 400)).collect();
    for kind in ["map", "keyspace"] {
        check(
            import(&format!("{kind} import {kind}"), &format!("key;value\r\n{rows};empty\r\n")).await,
            1_002,
        );
        assert_eq!(synod.line(&format!("{kind} export {kind}")).await.lines().count(), 400);
        assert_eq!(synod.line(&format!("{kind} get {kind} k199")).await, "999\n");
    }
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
        let output = synod.run(&[kind, "export", kind, file.to_str().unwrap()]).await;
        assert_eq!((output.code, std::fs::read(&file).unwrap()), (0, vec![]), "{kind}: {output:?}");
    }
}

#[tokio::test]
async fn settings_files_import_and_resume_as_the_hint_says() {
    let synod = Synod::start(1, 1).await;
    let expected = "{\"key\":\"color\",\"value\":\"blue\"}\n{\"key\":\"size\",\"value\":\"1.10\"}\n";
    for (name, text) in [
        ("object.json", r#"{"color": "blue", "size": 1.10}"#),
        ("mapping.yaml", "# Settings\rcolor: blue\rsize: 1.10\r"),
        ("flow.YML", "[{key: color, value: blue}, {key: size, value: 1.10}]\n"),
        ("exported.yaml", expected),
        ("table.json", "key,value\ncolor,blue\nsize,1.10\n"),
    ] {
        let (map, file) = (name.to_lowercase(), synod.dir.path().join(name));
        std::fs::write(&file, text).unwrap();
        let output = synod.run(&["map", "import", &map, file.to_str().unwrap()]).await;
        assert!(output.code == 0 && !output.err.contains("warning"), "{name}: {output:?}");
        assert_eq!(synod.ok(&["map", "export", &map]).await, expected, "{name}");
    }
    let stopped = synod
        .run_with_input(&words("map import m"), br#"{"color":"blue","unset":null,"size":"\ud800"}"#)
        .await;
    assert!(stopped.code == 2 && stopped.err.contains("item 3: invalid JSON"), "{stopped:?}");
    assert!(stopped.err.contains("skipped the setting \"unset\""), "{stopped:?}");
    let title = synod.run_with_input(&words("map import m --from-line 2"), br#"{"day":1,"count":0}"#).await;
    assert!(title.code == 0 && title.err.contains("--format document"), "{title:?}");
    let resume = format!("map import m {}", stopped.err.split_once("resume with ").unwrap().1.trim());
    synod.run_with_input(&words(&resume), br#"{"color":"skipped","unset":null,"size":1.10}"#).await;
    assert_eq!(synod.line("map export m").await, expected);
}

#[tokio::test]
async fn yaml_merge_keys_import_as_fields_with_one_warning() {
    let synod = Synod::start(1, 1).await;
    let settings = b"base: &base {port: 1}\ntest:\n  <<: *base\nlive:\n  <<: *base\n";
    let output = synod.run_with_input(&words("map import m"), settings).await;
    assert!(output.code == 0 && output.err.matches("merge key").count() == 1, "{output:?}");
    assert_eq!(synod.line("map get m live").await.trim_end(), r#"{"<<":{"port":1}}"#);
    let plain = synod.run_with_input(&words("map import m"), b"'<<': shift\n").await;
    assert!(plain.code == 0 && !plain.err.contains("warning"), "{plain:?}");
}

#[tokio::test]
async fn export_to_a_json_file_is_an_array_or_warns() {
    let synod = Synod::start(1, 1).await;
    let file = synod.dir.path().join("steps.json");
    for count in 0..3 {
        let array = synod.run(&words("list export steps --format json")).await;
        assert_eq!(serde_json::from_str::<Vec<serde_json::Value>>(&array.out).unwrap().len(), count);
        synod.line("list append steps a").await;
    }
    let output = synod.run(&["list", "export", "steps", file.to_str().unwrap()]).await;
    assert!(output.code == 0 && output.err.contains("--format json "), "{output:?}");
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "{\"value\":\"a\"}\n".repeat(3));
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
async fn exports_of_consul_and_etcdctl_get_a_warning_with_the_option_that_decodes_them() {
    let synod = Synod::start(1, 1).await;
    let consul = "[\n\t{\n\t\t\"key\": \"color\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"Ymx1ZQ==\"\n\t},\n\t{\"key\": \"dir/\", \"flags\": 7, \"value\": \"\"}\n]\n";
    let etcdctl = r#"{"header":{"cluster_id":14841639068965178418,"revision":3,"raft_term":2},"kvs":[{"key":"Y29sb3I=","version":1,"value":"Ymx1ZQ=="},{"key":"ZGlyLw==","lease":7587}],"count":2}"#;
    for (format, file, (key, undecoded), lost) in [
        ("consul", consul, ("color", "Ymx1ZQ==\n"), "flags"),
        ("etcdctl", etcdctl, ("count", "2\n"), "leases"),
    ] {
        let plain = synod.run_with_input(&words("keyspace import plain"), file.as_bytes()).await;
        assert!(plain.code == 0 && plain.err.contains(&format!("use --format {format}\n")), "{plain:?}");
        assert_eq!(synod.ok(&["keyspace", "get", "plain", key]).await, undecoded);
        let decoded =
            synod.run_with_input(&["keyspace", "import", format, "--format", format], file.as_bytes()).await;
        assert!(
            decoded.code == 0 && decoded.err.lines().count() == 1 && decoded.err.contains(lost),
            "{decoded:?}"
        );
        let expected = "{\"key\":\"color\",\"value\":\"blue\"}\n{\"key\":\"dir/\",\"value\":\"\"}\n";
        assert_eq!(synod.ok(&["keyspace", "export", format]).await, expected);
    }
}
