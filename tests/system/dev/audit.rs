//! The audit log of nodes.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::process::Command;

use synod_client::ErrorCode;
use synod_harness::{DEADLINE, ProcessGroup};
use synod_proto::map::v1::PutRequest;
use synod_proto::map::v1::map_client::MapClient;
use synod_proto::primitive::v1::PrimitiveReference;
use synod_tests::running::{Dev, binary};

use super::manifests::{group, write};

#[tokio::test]
async fn audit_log_has_writes_with_result_but_no_values() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let manifest = format!("{}  security: {{audit: Writes}}\n", group("sample", 1, 1));
    let file = write(dir.path(), "group.yaml", &manifest);
    let dev = Dev::ready(&data, &[&file]).await;
    let map = dev.client().await.default_group().await.unwrap().map("prices");
    map.put("apple", "secret").await.unwrap();
    map.get("apple").await.unwrap();
    assert_eq!(map.insert("apple", "secret").await.unwrap_err().code(), ErrorCode::AlreadyExists);
    // A clean stop writes the whole log.
    dev.stop().await;

    let log = std::fs::read_to_string(data.join("default/sample/node-0.log")).unwrap();
    let entries: Vec<_> = log.lines().filter(|line| line.contains("synod::audit: ")).collect();
    assert_eq!(entries.len(), 4, "{log}");
    for (line, expected) in entries.iter().zip([
        // The client creates the map when its first write is rejected.
        ["MapPut", "", "apple", "127.0.0.1:", "index=", "UNKNOWN_PRIMITIVE"],
        ["Create", "prices", "", "127.0.0.1:", "index=", "ok"],
        ["MapPut", "prices", "apple", "127.0.0.1:", "index=", "ok"],
        ["MapInsert", "prices", "apple", "127.0.0.1:", "index=", "ALREADY_EXISTS"],
    ]) {
        assert!(expected.iter().all(|part| line.contains(part)), "{line}\nexpected {expected:?}");
    }
    assert!(!log.contains("secret"));
}

#[tokio::test]
async fn bug_audit_log_ignores_the_etcd_user_that_a_synod_client_names() {
    use synod_proto::keyspace::v1::keyspace_client::KeyspaceClient;
    use synod_proto::keyspace::v1::{GrantLeaseRequest, Identity};

    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    let log = path.clone();
    let group = ProcessGroup::default().with_config(move |node| {
        node.program = Command::new("sh");
        node.program.args(["-c", r#"exec "$@" 2>"$0""#]).arg(&log).arg(binary());
        node.arguments = vec!["--audit=writes".into()];
    });
    let group = group.started(1).await.bootstrapped(1).await;
    let request = GrantLeaseRequest {
        primitive: Some(PrimitiveReference { name: "etcd".into(), ..Default::default() }),
        ttl_ms: 60_000,
        identity: Some(Identity { user: "mallory".into(), checked_index: 0 }),
        ..Default::default()
    };
    KeyspaceClient::new(group.channel(0).await).grant_lease(request).await.unwrap();
    let read = || std::fs::read_to_string(&path).unwrap();
    synod_harness::eventually("the write is logged", async || read().contains("KeyspaceGrantLease")).await;
    assert!(!read().contains("mallory"), "{}", read());
}

#[tokio::test]
async fn bug_node_serves_while_its_log_is_blocked_and_reports_each_missing_audit_line() {
    const PUTS: u64 = 1_200;
    let dir = tempfile::tempdir().unwrap();
    let pipe = dir.path().join("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    // Otherwise, opening one end would wait for the other one.
    let both_ends = File::options().read(true).write(true).open(&pipe).unwrap();
    let reader = BufReader::new(File::open(&pipe).unwrap());
    let group = ProcessGroup::default().with_config(move |node| {
        node.program = Command::new("sh");
        node.program.args(["-c", r#"exec "$@" 2>"$0""#]).arg(&pipe).arg(binary());
        node.arguments =
            vec!["--audit=writes".into(), "--log-format=json".into(), "--log=error,synod::audit=info".into()];
    });
    let group = group.started(1).await.bootstrapped(1).await;
    drop(both_ends);

    let mut maps = MapClient::new(group.channel(0).await);
    let primitive = Some(PrimitiveReference { name: "m".into(), ..Default::default() });
    let put = |key: String| PutRequest { primitive: primitive.clone(), key, ..Default::default() };
    maps.put(put("first".into())).await.unwrap();
    for _ in 0..PUTS {
        // The key is too long, but the log has it.
        let rejected = maps.put(put("k".repeat(16_000))).await.unwrap_err();
        assert_eq!(rejected.code(), tonic::Code::InvalidArgument, "{rejected}");
    }

    let read = tokio::task::spawn_blocking(|| {
        let mut written = 0;
        reader.lines().find_map(|line| {
            let entry: serde_json::Value = serde_json::from_str(&line.unwrap()).unwrap();
            written += u64::from(entry["fields"]["result"] == "INVALID");
            Some((written, entry["fields"]["lines"].as_u64().filter(|_| entry["target"] == "synod::audit")?))
        })
    });
    let (written, dropped) = tokio::time::timeout(DEADLINE, read).await.unwrap().unwrap().unwrap();
    assert!(written > 1_000 && dropped > 0, "{written} lines, and {dropped} dropped");
    assert_eq!(written + dropped, PUTS);
}
