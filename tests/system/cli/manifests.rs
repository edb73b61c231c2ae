//! The commands that read manifests: `validate` and `group create`.

use serde_json::{Value, json};

use super::synod::Synod;

fn group(name: &str, spec: &str) -> String {
    format!(
        "{{apiVersion: synod.dev/v1alpha1, kind: PartitionGroup, metadata: {{name: {name}}},\n spec: {{{spec}}}}}\n"
    )
}

#[tokio::test]
async fn validate_reports_all_files_and_group_create_takes_the_same_input() {
    let synod = Synod::start(1, 1).await;
    let dir = synod.dir.path().join("manifests");
    std::fs::create_dir(&dir).unwrap();
    std::fs::write(dir.join("a.yaml"), group("a", "partitions: 0, replicas: 2")).unwrap();
    std::fs::write(dir.join("b.yaml"), group("b", "partitions: 1, etcd: null")).unwrap();
    let (b, dir) = (dir.join("b.yaml").display().to_string(), dir.to_str().unwrap());

    let output = synod.run_with_input(&["validate", dir, "-", "-o", "json"], b"a:\n\tb: 1\n").await;
    let result: Value = serde_json::from_str(&output.out).unwrap();
    assert_eq!((output.code, &result["valid"]), (2, &json!(false)), "{output:?}");
    let place = |it: &Value| json!([it["severity"], it["file"], it["line"], it["column"], it["field"]]);
    let places: Vec<_> = result["messages"].as_array().unwrap().iter().map(place).collect();
    let expected = [
        json!(["error", format!("{dir}/a.yaml"), 2, 9, "spec.partitions"]),
        json!(["error", format!("{dir}/a.yaml"), 2, 24, "spec.replicas"]),
        json!(["warning", b, 2, 24, "spec.etcd"]),
        json!(["error", "standard input", 2, 1, null]),
    ];
    assert_eq!(places, expected);
    let text = synod.ok(&["validate", &b]).await;
    assert!(text.starts_with(&format!("{b}:2:24: warning: spec.etcd: ")), "{text}");
    assert!(text.ends_with("\n1 valid object, 0 errors, 1 warning\n"), "{text}");
    assert_eq!(synod.run(&["validate", "--strict", &b]).await.code, 2);
    assert_eq!(synod.run(&["validate", "-"]).await.code, 2, "empty input is not valid");

    assert_eq!(synod.run(&["group", "create", dir]).await.code, 2);
    assert_eq!(synod.json(&["group", "list"]).await.as_array().unwrap().len(), 1, "no group was created");
    let small = "partitions: 1, replicas: 1, limits: {stateBytes: 100MB}";
    let input =
        [group("c", small), "{apiVersion: v1, kind: Service}\n".to_owned(), group("d", small)].join("---\n");
    let created = synod.run_with_input(&["group", "create", "-", "-n", "shop"], input.as_bytes()).await;
    assert!(
        created.code == 0 && created.err.contains("note: skipped an object of kind \"Service\""),
        "{created:?}"
    );
    let groups = synod.json(&["group", "list", "-n", "shop"]).await;
    assert_eq!([&groups[0]["name"], &groups[1]["name"]], ["c", "d"]);
}

#[tokio::test]
async fn address_of_a_node_as_controller_names_the_cause() {
    let synod = Synod::start(1, 1).await;
    let node = format!("127.0.0.1:{}", synod.dev.state().groups[0].nodes[0].ports.client);
    let output = synod.run(&["status", "--controller", &node]).await;
    assert!(output.code != 0 && output.err.contains("is not a controller"), "{output:?}");
}

#[tokio::test]
async fn address_of_the_controller_as_a_node_names_the_cause() {
    let synod = Synod::start(1, 1).await;
    let mut command =
        synod.command(&["map", "get", "a", "b", "--addresses", &synod.dev.controller_address()]);
    let output = command.env_remove("SYNOD_CONTROLLER").output().await.unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("is not a node"), "{output:?}");
}

#[tokio::test]
async fn validate_checks_the_file_of_a_group_on_plain_machines() {
    let synod = Synod::start(1, 1).await;
    let file = synod.dir.path().join("machines.yaml");
    let path = file.to_str().unwrap();
    std::fs::write(&file, "group: main\nnodes: {a: 10.0.0.1, b: 10.0.0.2, c: 10.0.0.3}\n").unwrap();
    assert_eq!(synod.ok(&["validate", path]).await, "1 valid object, 0 errors, 0 warnings\n");
    assert_eq!(synod.json(&["validate", path]).await["objects"][0]["name"], "main");
    let utf16 = "\u{feff}group: main\r\nnodes: {a: 10.0.0.1, b: 10.0.0.2, c: 10.0.0.3}\r\n".encode_utf16();
    std::fs::write(&file, Vec::from_iter(utf16.flat_map(u16::to_le_bytes))).unwrap();
    assert_eq!(synod.json(&["validate", path]).await["objects"][0]["name"], "main");
    std::fs::write(&file, "group: main\nnods: {a: 10.0.0.1}\n").unwrap();
    let output = synod.run(&["validate", path]).await;
    assert!(
        output.code == 2 && output.out.starts_with(&format!("{path}: error: nods: unknown field")),
        "{output:?}"
    );
}
