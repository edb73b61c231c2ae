//! Errors before anything starts: each message has the problem, its location and the next step.

use std::net::TcpListener;
use std::path::Path;

use synod_tests::running::{Dev, Output};

use super::manifests::{group, write};

/// Exit code for invalid files.
const FILES: i32 = 2;
/// Exit code for errors of the host.
const HOST: i32 = 1;

/// Runs `synod dev`, which must fail without output on standard output.
async fn failed(dir: &Path, arguments: &[&str]) -> Output {
    let output = Dev::start(dir, arguments).ended().await;
    assert_eq!(output.out, "", "`synod dev` started");
    output
}

async fn assert_fails(dir: &Path, arguments: &[&str], code: i32, expected: &[&str]) {
    let output = failed(dir, arguments).await;
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    for text in expected {
        assert!(output.err.contains(text), "{text}: {}", output.err);
    }
}

#[tokio::test]
async fn invalid_files_fail_with_path_and_line() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let sample = group("sample", 3, 3);
    let cases: [(&str, String, &[&str]); 10] = [
        ("unknown.yaml", sample.replace("replicas", "replcas"), &["line 7", "spec.replcas", "replicas"]),
        (
            "type.yaml",
            sample.replace("partitions: 3", "partitions: three"),
            &["line 6", "spec.partitions", "three"],
        ),
        ("zero.yaml", group("sample", 3, 0), &["line 7", "spec.replicas", "0", "1"]),
        ("even.yaml", group("sample", 3, 2), &["line 7", "spec.replicas", "use 1 or 3 instead of 2"]),
        ("slots.yaml", group("sample", 40_000, 1), &["line 6", "spec.partitions", "40000", "1024"]),
        ("none.yaml", group("sample", 0, 1), &["line 6", "spec.partitions", "0", "1"]),
        ("broken.yaml", sample.replace("  name", " \tname"), &["broken.yaml", "line 4"]),
        (
            "kind.yaml",
            sample.replace("PartitionGroup", "PartitionGruop"),
            &["kind", "PartitionGruop", "PartitionGroup"],
        ),
        ("empty.yaml", String::new(), &["empty.yaml"]),
        (
            "orphan.yaml",
            format!(
                "{sample}---\napiVersion: synod.dev/v1alpha1\nkind: Primitive\nmetadata: {{name: users}}\nspec: {{group: smaple, kind: Map}}\n"
            ),
            &["spec.group", "group default/smaple not found: use one of default/sample"],
        ),
    ];
    for (name, text, expected) in cases {
        let file = write(dir.path(), name, &text);
        assert_fails(&data, &[&file], FILES, &[expected, &[name]].concat()).await;
    }
    let missing = dir.path().join("missing.yaml");
    assert_fails(&data, &[missing.to_str().unwrap()], FILES, &["missing.yaml"]).await;
    assert!(!data.join("state.yaml").exists(), "a failed start created state.yaml");
}

#[tokio::test]
async fn port_in_use_fails_with_port_and_purpose() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let file = write(dir.path(), "group.yaml", &group("sample", 1, 1));
    let dev = Dev::ready(&data, &[&file]).await;
    let ports = &dev.state().groups[0].nodes[0].ports;
    let (controller, peer) = (dev.state().controller_port, ports.peer);
    assert!(dev.stop().await.status.success());
    for (port, purpose) in
        [(controller, "the controller"), (peer, "other nodes of node-0 of group default/sample")]
    {
        let taken = TcpListener::bind(("127.0.0.1", port)).unwrap();
        let in_use = format!(
            "port {port} is in use: another program listens on 127.0.0.1:{port}, which is needed for {purpose}"
        );
        assert_fails(&data, &[&file], HOST, &[&in_use, "stop that program"]).await;
        drop(taken);
    }
    Dev::ready(&data, &[&file]).await;
}

#[tokio::test]
async fn metrics_port_in_use_moves_for_a_new_group_and_an_existing_one() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let file = write(dir.path(), "group.yaml", &group("sample", 1, 1));
    let base = synod_harness::ports::reserve_for(&data);
    let mut port = base + 4;
    for _ in 0..2 {
        let _prometheus = TcpListener::bind(("127.0.0.1", port)).unwrap();
        let dev = Dev::start_with_arguments(&data, &[&format!("--port-base={base}"), &file]);
        dev.wait_for_stdout("Press Ctrl-C to stop").await;
        let moved = dev.state().groups[0].nodes[0].ports.metrics;
        let note = format!("port {port} is in use: node-0 of default/sample serves metrics on port {moved}");
        std::net::TcpStream::connect(("127.0.0.1", moved)).unwrap();
        let output = dev.stop().await;
        assert!(moved != port && format!("{}{}", output.out, output.err).contains(&note), "{output:?}");
        port = moved;
    }
}

#[tokio::test]
async fn data_directory_in_use_fails_with_process_id() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let file = write(dir.path(), "group.yaml", &group("sample", 1, 1));
    let dev = Dev::ready(&data, &[&file]).await;
    let holder = format!("in use by another `synod dev` (process {})", dev.pid().as_raw_nonzero());
    assert_fails(&data, &[&file], HOST, &[&holder, "--data-dir"]).await;
    dev.group_is_ready("sample").await;
}

#[tokio::test]
async fn immutable_field_change_fails_and_keeps_data() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let file = write(dir.path(), "group.yaml", &group("sample", 2, 1));
    let dev = Dev::ready(&data, &[&file]).await;
    let client = dev.client().await;
    client.default_group().await.unwrap().counter("hits").increment(7).await.unwrap();
    client.close().await;
    assert!(dev.stop().await.status.success());

    let other = write(dir.path(), "other.yaml", &group("sample", 3, 1));
    let expected = [
        "other.yaml",
        "document 1",
        "spec.partitions: the number of partitions cannot be changed: leave it at 2",
        "nothing was changed",
    ];
    assert_fails(&data, &[&other], FILES, &expected).await;

    let dev = Dev::ready(&data, &[&file]).await;
    let group = dev.client().await.default_group().await.unwrap();
    assert_eq!(group.counter("hits").get().await.unwrap(), 7);
}

#[tokio::test]
async fn damaged_data_directory_fails_and_is_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let file = write(dir.path(), "group.yaml", &group("sample", 1, 1));
    let dev = Dev::ready(&data, &[&file]).await;
    assert!(dev.stop().await.status.success());
    let state = data.join("state.yaml");
    let whole = std::fs::read(&state).unwrap();

    std::fs::write(&state, &whole[..whole.len() / 2]).unwrap();
    assert_fails(&data, &[&file], HOST, &["state.yaml", "is damaged", "move"]).await;
    assert_eq!(std::fs::read(&state).unwrap(), whole[..whole.len() / 2]);
    std::fs::remove_file(&state).unwrap();
    assert_fails(&data, &[&file], HOST, &["contains data of nodes", "state.yaml", "is missing"]).await;
    assert!(!state.exists());
    std::fs::write(&state, "version: 99\n").unwrap();
    assert_fails(&data, &[&file], HOST, &["a newer version of Synod", "99"]).await;

    std::fs::write(&state, &whole).unwrap();
    let dev = Dev::ready(&data, &[&file]).await;
    assert!(dev.stop().await.status.success());
    let nothing = write(dir.path(), "nothing", "");
    assert_fails(Path::new(&nothing), &[&file], HOST, &["cannot use the data directory", "nothing"]).await;
}

/// Damage in acknowledged log entries must not be treated as the end of the log.
#[tokio::test]
async fn damaged_log_is_reported_and_not_truncated() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let file = write(dir.path(), "group.yaml", &group("sample", 1, 1));
    let dev = Dev::ready(&data, &[&file]).await;
    let client = dev.client().await;
    let map = client.default_group().await.unwrap().map("users");
    for number in 0..20 {
        map.put(format!("key-{number}"), vec![b'x'; 1_000]).await.unwrap();
    }
    client.close().await;
    let log = dev.group_dir("sample").join("node-0/replicas/default/sample/0/log/0000000000000001.wal");
    assert!(dev.stop().await.status.success());
    let mut bytes = std::fs::read(&log).unwrap();
    let middle = bytes.windows(100).position(|window| window == [b'x'; 100]).unwrap();
    bytes[middle] = b'y';
    std::fs::write(&log, &bytes).unwrap();

    let dev = Dev::start(&data, &[&file]);
    dev.wait_for_stderr("0000000000000001.wal").await;
    let now = dev.controller().group("default", "sample").await.unwrap();
    assert!(!now.ready);
    let ended = dev.stop().await;
    assert!(!ended.out.contains("Synod is running"), "{ended:?}");
    assert_eq!(std::fs::read(&log).unwrap(), bytes, "the log was changed");
}
