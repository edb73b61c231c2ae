//! `status`, `group`, `primitive`, `member` and `completion`.

use serde_json::json;
use synod_tests::running::Dev;
use tokio::net::TcpStream;

use super::synod::{Synod, words};

#[tokio::test]
async fn status_group_primitive_and_member_describe_the_group() {
    let synod = Synod::start(2, 3).await;
    synod.ok(&["map", "put", "users", "alice", "1"]).await;

    let status = synod.ok(&["status", "--wait", "60s"]).await;
    let rows: Vec<Vec<_>> = status.lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(rows[0], ["GROUP", "PARTITION", "LEADER", "TERM", "READY", "LAG", "MESSAGE"]);
    assert_eq!(rows.len(), 3);
    for (partition, row) in rows[1..].iter().enumerate() {
        assert_eq!((row[0], row[1]), ("default/sample", partition.to_string().as_str()));
        assert!(row[2].starts_with("node-") && row[3] != "0" && row[4] == "3/3", "{row:?}");
    }

    let groups = synod.json(&["group", "list", "--all-namespaces"]).await;
    assert_eq!((&groups[0]["name"], &groups[0]["replicas"]), (&json!("sample"), &json!(3)));
    assert_eq!(synod.json(&["group", "list", "-n", "other"]).await, json!([]));
    assert_eq!(synod.json(&["group", "get"]).await["slots"], 32_768);
    assert_eq!(synod.run(&["status", "-n", "other"]).await.code, 3);
    assert_eq!(synod.ok(&["group", "status", "sample"]).await.lines().count(), 1 + 2 * 3);

    let listed = synod.json(&["primitive", "list", "--kind", "map"]).await;
    assert_eq!((listed.as_array().unwrap().len(), &listed[0]["name"]), (1, &json!("users")));
    assert_eq!(synod.json(&["primitive", "list", "--kind", "lock"]).await, json!([]));
    assert_eq!(synod.json(&["primitive", "get", "map", "users"]).await["application"], "default");
    assert_eq!(synod.json(&["primitive", "delete", "map", "users"]).await, json!({ "deleted": true }));
    assert_eq!(synod.json(&["primitive", "delete", "map", "users"]).await, json!({ "deleted": false }));
    assert_eq!(synod.run(&["primitive", "get", "map", "users"]).await.code, 3);

    members(&synod).await;
}

#[tokio::test]
async fn list_finds_the_primitive_in_trouble_and_json_has_its_details() {
    let synod = Synod::start(2, 1).await;
    let json = async |line: &str| synod.json(&words(line)).await;
    let rows: String = (0..300).map(|number| format!("{number},v\n")).collect();
    synod.run_with_input(&words("map import many --no-header"), rows.as_bytes()).await;
    synod.ok(&["value", "set", "large", &"v".repeat(100_000), "--ttl", "1h"]).await;
    for line in [
        "queue push backlog 1 2 3 --ttl 1h",
        "queue configure failing --max-deliveries 1",
        "queue push failing 1",
    ] {
        synod.line(line).await;
    }
    synod.line("queue receive failing --no-ack --visibility 100ms").await;
    let mut holder =
        synod.command(&words("lock run deploy -- cat")).stdin(std::process::Stdio::piped()).spawn().unwrap();
    synod.wait_until("lock status deploy", |status| status["holders"][0]["held_ms"].is_u64()).await;
    let mut waiter = synod.command(&words("lock run deploy -- true")).spawn().unwrap();
    synod.wait_until("lock status deploy", |status| status["queue"][0]["waited_ms"].as_u64() > Some(0)).await;
    synod.wait_until("queue failed failing", |failed| failed[0]["cause"] == "timed_out").await;
    assert!(json("queue failed failing").await[0]["failed_at"].as_str().unwrap().starts_with("20"));

    let firsts = [
        ("length", "many", 300),
        ("backlog", "backlog", 3),
        ("dead-letters", "failing", 1),
        ("waiters", "deploy", 1),
    ];
    for (order, name, number) in firsts {
        let first = json(&format!("primitive list --sort {order}")).await[0].take();
        assert_eq!((&first["name"], &first[order.replace('-', "_")]), (&json!(name), &json!(number)));
    }
    let table = synod.line("primitive list --sort bytes").await;
    assert_eq!(words(table.lines().nth(1).unwrap())[4..], ["97.75KiB", "-", "-", "-", "-"], "{table}");
    drop(holder.stdin.take());
    assert!(holder.wait().await.unwrap().success() && waiter.wait().await.unwrap().success());

    ttls(&synod).await;
}

async fn ttls(synod: &Synod) {
    synod.ok(&["objects", "put", "files", "k", "/dev/null", "--ttl", "1h"]).await;
    for (write, read, place) in [
        ("", "value get large", ""),
        ("", "queue list backlog", "/2"),
        ("", "objects list files", "/0"),
        ("map put many 99 v --ttl 1h", "map get many 99", ""),
        ("", "map list many", "/299"),
        ("hash set users alice f=v --ttl 1h", "hash fields users alice", "/0"),
        ("indexed-map append log k v --ttl 1h", "indexed-map get log k", ""),
        ("counter expire hits 1h", "counter get hits", ""),
        ("set add online alice --ttl 1h", "primitive ttl set online alice", ""),
    ] {
        if !write.is_empty() {
            synod.line(write).await;
        }
        let found = synod.json(&words(read)).await;
        let left = found.pointer(&format!("{place}/ttl_left_ms")).and_then(serde_json::Value::as_u64);
        assert!(left.is_some_and(|left| (3_000_000..=3_600_000).contains(&left)), "{read}: {found}");
    }
    assert_eq!(synod.json(&words("map get many 98")).await.get("ttl_left_ms"), None);
    assert_eq!(synod.run(&words("primitive ttl map many 98")).await.code, 3);
}

async fn members(synod: &Synod) {
    let replicas = synod.json(&["member", "status"]).await;
    let replicas = replicas.as_array().unwrap();
    assert_eq!(replicas.len(), 2 * 3);
    assert!(replicas.iter().all(|replica| replica["phase"] == "running"), "{replicas:?}");

    let log_index: u64 = synod.ok(&["member", "snapshot", "-p", "1"]).await.trim().parse().unwrap();
    let on = synod.ok(&["member", "snapshot", "-p", "1", "--on", "node-2"]).await;
    assert!(log_index > 0 && on.trim().parse::<u64>().unwrap() > 0);

    // A node that leads both partitions hands one over.
    let leader_of = |replicas: &serde_json::Value, partition: u32| {
        let mut replicas = replicas.as_array()?.iter();
        replicas
            .find(|it| it["partition"] == partition && it["role"] == "leader")
            .map(|it| it["node"].clone())
    };
    synod
        .wait_until("member status", |it| leader_of(it, 0).zip(leader_of(it, 1)).is_some_and(|(a, b)| a != b))
        .await;
    let other = leader_of(&synod.json(&["member", "status"]).await, 1).unwrap();
    for node in ["node-0", "node-1", "node-2"].into_iter().filter(|node| other != *node) {
        let leads = synod.ok(&["member", "transfer-leadership", "-p", "0", "--to", node]).await;
        let replicas = synod.json(&["member", "status"]).await;
        let leader = replicas.as_array().unwrap().iter().find(|replica| {
            replica["partition"] == 0 && replica["role"] == "leader" && replica["node"] == node
        });
        let leader = leader.unwrap_or_else(|| panic!("{node} is not the leader: {replicas}"));
        assert_eq!(leader["member"].to_string(), leads.trim());
    }
}

#[tokio::test]
async fn completion_scripts_contain_all_commands() {
    let synod = Synod::start(1, 1).await;
    for shell in ["bash", "zsh", "fish"] {
        let script = synod.ok(&["completion", shell]).await;
        assert!(script.contains("transfer-leadership") && script.contains("increment"), "{shell}");
    }
    assert_eq!(synod.run(&["completion", "abacus"]).await.code, 2);
}

#[tokio::test]
async fn status_names_a_full_port_and_who_has_its_connections() {
    let dir = tempfile::tempdir().unwrap();
    let dev = Dev::start_with_open_files(256, dir.path(), &[]);
    dev.wait_for_stdout("Press Ctrl-C to stop").await;
    let port = dev.state().groups[0].nodes[0].ports.client;
    let synod = Synod::of(dir, dev);
    // The port admits 25.
    let mut leaked = Vec::new();
    for _ in 0..32 {
        leaked.push(TcpStream::connect(("127.0.0.1", port)).await.unwrap());
    }
    let parts = [r#"port \"clients\" of node node-0 is full"#, "by 127.0.0.1: close unused clients"];
    synod.wait_until("status", |it| parts.iter().all(|part| it.to_string().contains(part))).await;
    drop(leaked);
    synod.wait_until("status", |it| !it.to_string().contains("is full")).await;
}
