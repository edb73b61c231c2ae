//! The file of a group: its checks, its changes, and the warnings about nodes that differ from it.

use std::fs;

use synod_harness::{check, eventually};

use super::Machines;

#[tokio::test]
async fn validate_names_what_must_change_before_an_upgrade() {
    let machines = Machines::new(1).await;
    let path = |name: &str| machines.dir.path().join(name);
    machines.write("group.yaml", "abc", "etcd: {}");
    machines.ok("group certificates --client cart --allow read --allow write=default").await;
    machines.ok("group certificates --client till --allow write=orders").await;
    let notes = machines.ok("validate --strict group.yaml").await;
    assert!(notes.contains("SYNOD_METRICS_LISTEN") && notes.contains("etcd.allowedOrigins"), "{notes}");
    let fix = notes.split('`').find_map(|part| part.strip_prefix("synod ")).expect(&notes);
    assert_eq!(fix, "group certificates --client cart --allow read --allow write=default --allow-etcd write");
    machines.ok(fix).await;
    // A renewal keeps that permission.
    machines.ok("group certificates").await;
    machines.write("group.yaml", "abc", "etcd: {allowedOrigins: []}");
    let notes = machines.ok("validate --strict group.yaml").await;
    assert!(!notes.contains("--allow-etcd") && !notes.contains("allowedOrigins"), "{notes}");

    // The clients of 0.1.3 have the certificates that administrators get now.
    fs::rename(path("admins"), path("clients")).unwrap();
    machines.fails("validate --strict group.yaml", 2, "--client shop --allow").await;
    fs::rename(path("nodes/c"), path("elsewhere")).unwrap();
    machines.ok("validate group.yaml --node-tls-dir elsewhere").await;
    let ca = synod_harness::Certificates::default();
    let certificate =
        ca.issue_with(&["synod://default/main"], |params| params.serial_number = Some(7.into()));
    certificate.write(&path("own-ca"), &ca.pem());
    fs::write(path("own-ca/ca.crl"), ca.revocation_list(&[8]).0).unwrap();
    machines.ok("validate group.yaml --node-tls-dir own-ca").await;
    fs::write(path("own-ca/ca.crl"), ca.revocation_list(&[7, 8]).0).unwrap();
    machines.fails("validate group.yaml --node-tls-dir own-ca", 2, "own-ca/tls.crt: ca.crl revokes it").await;
    for dir in ["elsewhere", "nodes/b", "tls"] {
        let list = format!("{dir}/ca.crl");
        fs::write(path(&list), "-----BEGIN X509 CRL-----\nMIIB").unwrap();
        machines.fails("validate group.yaml --node-tls-dir elsewhere", 2, &list).await;
    }
}

#[tokio::test]
async fn limit_of_messages_follows_the_file() {
    let mut machines = Machines::new(1).await;
    machines.write("group.yaml", "a", "limits: {messageBytes: 2Mi}");
    machines.start("a").await;
    let limits = async || machines.admin("a").status().await.unwrap().replicas[0].limits.unwrap();
    machines.ok("group init").await;
    assert_eq!(limits().await.message_bytes, 2 << 20);

    machines.write("group.yaml", "a", "limits: {messageBytes: 2Mi, waiters: 7}");
    machines.ok("group apply").await;
    assert_eq!(limits().await.waiters, 7);

    machines.write("group.yaml", "a", "limits: {messageBytes: 3Mi}");
    machines.ok("group apply").await;
    assert_eq!(limits().await.message_bytes, 3 << 20);
}

#[tokio::test]
async fn wrong_file_names_its_field_and_changes_nothing() {
    let mut machines = Machines::new(1).await;
    let node = format!("node --data-dir data/a --listen {} --wal-segment-bytes 8Mi", machines.host);
    machines.fails(&format!("{node} --name x"), 1, "nodes: there is no node \"x\"").await;
    machines.fails(&format!("{node} --name a --tls-dir missing"), 1, "tls: cannot read").await;
    machines.fails(&format!("{node} --name a --protocol log"), 2, "--protocol").await;
    machines.write("group.yaml", "abc", "protocol: {type: Log}");
    machines.fails(&format!("{node} --name a"), 1, "group.yaml: protocol.type: Log needs the operator").await;
    machines.fails("group init", 2, "protocol.type: Log needs the operator").await;
    assert!(!machines.dir.path().join("data").exists());

    machines.write("group.yaml", "a", "");
    machines.start("a").await;
    machines.ok("group init").await;
    machines.ok("group certificates --valid-for 29d").await;
    let warns = async || {
        check(machines.run("status").await, |it| it.out.contains("the certificate of the node expires on"))
    };
    eventually("the status has the new expiry", warns).await;
    machines.write("group.yaml", "a", "partitions: 2");
    machines.fails("group apply", 2, "partitions: node a has 1").await;
    machines.write("paxos.yaml", "a", "protocol: {type: Paxos, acceptQuorum: 1}");
    machines.fails("group apply --config paxos.yaml", 2, "protocol.acceptQuorum: ").await;
    machines.kill("a").await;
    machines
        .fails(&format!("{node} --name a --tls-dir nodes/a"), 1, "partitions: the number cannot be changed")
        .await;

    fs::remove_dir_all(machines.dir.path().join("ca")).unwrap();
    machines.fails("group certificates", 2, "has no CA").await;
}

#[tokio::test]
async fn status_names_the_port_that_it_cannot_reach() {
    let machines = Machines::new(1).await;
    let status = machines.run(&format!("status --addresses {}", machines.address("a", 0))).await;
    assert!(status.err.contains("at its admin port "), "{status:?}");
}

#[tokio::test]
async fn commands_warn_if_the_client_port_exposes_the_keys_of_etcd() {
    let mut machines = Machines::new(1).await;
    machines.write("group.yaml", "a", "");
    machines.start("a").await;
    for (fields, line, warns) in [
        ("access: Open\netcd: {}", "group init", true),
        ("access: Open\netcd: {}", "status --wait 60s", true),
        ("access: Open\netcd: {}", "group status", true),
        ("etcd: {access: Open}", "status", false),
        ("access: Open", "status", false),
    ] {
        machines.write("group.yaml", "a", fields);
        let output = machines.run(line).await;
        assert_eq!((output.code, output.err.contains("etcd.access: Open")), (0, warns), "{line}: {output:?}");
    }
}

#[tokio::test]
async fn commands_name_the_nodes_that_have_not_restarted_with_the_file() {
    let mut machines = Machines::new(1).await;
    machines.write("group.yaml", "abc", "access: Open\netcd: {}");
    machines.start("abc").await;
    machines.ok("group init").await;
    machines.write("group.yaml", "abc", "etcd: {}\naudit: Writes\nlimits: {waiters: 7}");
    let difference = "with other settings than the file has: access, audit; restart";
    // A node that a busy host delays is missing from a warning.
    for line in ["group apply", "status", "status --wait 60s -o json", "group status"] {
        eventually(line, async || {
            let output = machines.run(line).await;
            let is_warned = output.err.contains(&format!("warning: nodes a, b, c run {difference}"))
                && output.err.contains("client port of nodes a, b, c can read");
            (output.code == 0 && is_warned && !output.out.contains("warning")).then_some(()).ok_or(output)
        })
        .await;
    }

    for node in ["a", "b"] {
        machines.kill(node).await;
        machines.start(node).await;
    }
    machines.fails("status --wait 60s", 0, &format!("warning: node c runs {difference}")).await;
    let without_file = format!("status --wait 60s --addresses {} --tls-dir tls", machines.address("a", 0));
    machines.fails(&without_file, 0, "client port of node c can read").await;

    machines.kill("c").await;
    machines.start("c").await;
    let output = machines.run("status --wait 60s").await;
    assert!(output.code == 0 && !output.err.contains("warning"), "{output:?}");
}

#[tokio::test]
async fn node_rejects_an_etcd_port_that_could_not_open() {
    let machines = Machines::new(1).await;
    for (fields, options, message) in [
        ("tls: false\netcd: {access: Certificate}", "", "requires TLS"),
        ("tls: false\netcd: {}", "--etcd-tls-dir missing", "--etcd-tls-dir"),
        (
            "etcd: {access: Open, plainText: true}",
            "--tls-dir nodes/a --etcd-tls-dir nodes/a",
            "conflicts with --etcd-tls-dir",
        ),
    ] {
        machines.write("group.yaml", "a", fields);
        let output = machines
            .run(&format!("node --name a --data-dir data --listen {} {options}", machines.host))
            .await;
        assert!(output.code != 0 && output.err.contains(message), "{fields}: {output:?}");
    }
}
