//! The audit log of nodes.

use synod_client::ErrorCode;
use synod_tests::running::Dev;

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
    let entries: Vec<_> = log.lines().filter(|line| line.contains("synod::audit")).collect();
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
