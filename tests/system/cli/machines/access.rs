//! Certificates, revocations and the audit log.

use std::fs;

use synod_harness::{check, eventually};
use synod_proto::map::v1::PutRequest;
use synod_proto::map::v1::map_client::MapClient;
use synod_proto::primitive::v1::PrimitiveReference;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

use super::Machines;

#[tokio::test]
async fn bug_audit_log_names_each_caller_and_one_of_them_can_be_revoked() {
    let mut machines = Machines::new(1).await;
    machines.write("group.yaml", "abc", "audit: Writes");
    machines.ok("group certificates --client cart --allow write=default").await;
    machines.start("abc").await;
    machines.ok("group init").await;
    let read = |file: &str| fs::read_to_string(machines.dir.path().join(file)).unwrap();
    // Unlike the command, these calls stay on their node, so two of three are forwarded.
    for client in ["credentials/cart", "admins/shop"] {
        let file = |name| read(&format!("{client}/{name}"));
        let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(file("ca.crt")));
        let tls = tls.identity(Identity::from_pem(file("tls.crt"), file("tls.key")));
        for address in file("addresses").lines() {
            let endpoint =
                Endpoint::from_shared(format!("https://{address}")).unwrap().tls_config(tls.clone()).unwrap();
            let primitive = Some(PrimitiveReference { name: "orders".into(), ..Default::default() });
            let put = PutRequest { primitive, key: "17".into(), ..Default::default() };
            eventually("a put", async || MapClient::new(endpoint.connect_lazy()).put(put.clone()).await)
                .await;
        }
    }
    let cart = format!("--addresses {} --tls-dir credentials/cart", machines.address("a", 0));
    machines.ok("map put prices apple 1 -a other").await;
    machines
        .fails(&format!("map get prices apple -a other {cart}"), 7, "scope of its certificate is too narrow")
        .await;
    machines.ok("backup create --file all.synod --tls-dir admins/shop").await;

    machines.write("group.yaml", "abc", "audit: Writes\nrevoked: [{certificate: cart}]");
    assert!(machines.ok("status --wait 60s").await.contains("other revocations than the file"));
    assert!(machines.run("group apply").await.err.contains("revoked: \"cart\""));
    assert_eq!(machines.ok("group apply").await, "nothing to change\n");
    assert!(!machines.ok("status --wait 60s").await.contains("revocations"));
    machines.fails(&format!("map get orders 17 {cart}"), 7, "is revoked").await;
    fs::rename(machines.dir.path().join("credentials/cart"), machines.dir.path().join("leaked")).unwrap();
    let issued = machines.run("group certificates --client cart --allow write=default").await.err;
    let advice = issued.split('`').find(|it| it.starts_with("issuedBefore")).expect(&issued);
    machines.write(
        "group.yaml",
        "abc",
        &format!("audit: Writes\nrevoked: [{{certificate: cart, {advice}}}]"),
    );
    machines.ok("group apply").await;
    machines.ok(&format!("map get orders 17 {cart}")).await;
    let leaked = format!("map get orders 17 --addresses {} --tls-dir leaked", machines.address("a", 0));
    machines.fails(&leaked, 7, "is revoked").await;
    machines.write("group.yaml", "abc", "revoked: [{certificate: cart}, {certificate: admin}]");
    machines.fails("group apply", 2, "cannot revoke \"admin\"").await;
    machines.write("group.yaml", "abc", "revoked: [{certificate: b}]");
    machines.fails("group apply", 2, "is a node of the group").await;

    for words in [
        &["MapPut", "caller=\"certificate:cart\"", "caller_address=", "forwarded_by=\"certificate:"][..],
        &["MapPut", "user=\"synod://default/main\"", "caller=\"certificate:shop\"", "forwarded_by="],
        &["MapGet", "caller=\"certificate:cart\"", "result=\"FORBIDDEN\""],
        &["Admin/ExportBackup", "caller=\"certificate:shop\"", "result=\"ok\""],
        &["Admin/Revoke", "caller=\"certificate:admin\"", "cart"],
        &["caller=\"certificate:cart\"", "result=\"UNAUTHENTICATED\"", "is revoked"],
    ] {
        eventually(&format!("the audit log has {words:?}"), async || {
            let logs = ["a.log", "b.log", "c.log"].map(read).concat();
            let entries =
                Vec::from_iter(logs.lines().filter(|line| line.contains("synod::audit")).map(str::to_owned));
            check(entries, |entries| {
                entries.iter().any(|entry| words.iter().all(|word| entry.contains(word)))
            })
        })
        .await;
    }
}

#[tokio::test]
async fn bug_client_gets_no_certificate_without_a_scope() {
    let machines = Machines::new(1).await;
    let refused = machines.run("group certificates --client cart").await;
    assert!(
        refused.code == 2 && refused.err.contains("--allow") && refused.err.contains("--admin cart"),
        "{refused:?}"
    );
    assert!(["clients", "credentials"].iter().all(|dir| !machines.dir.path().join(dir).exists()));
}

/// A group with the clients cart and till, and a command with which a client reads from node c.
async fn with_two_clients() -> (Machines, impl Fn(&str) -> String) {
    let mut machines = Machines::new(1).await;
    machines.ok("group certificates --client cart --client till --allow read").await;
    machines.start("abc").await;
    machines.ok("group init").await;
    machines.ok("map put cards alice secret").await;
    let address = machines.address("c", 0);
    let read_as = move |client: &str| {
        format!("map get cards alice --sequential --addresses {address} --tls-dir credentials/{client}")
    };
    eventually("node c has the value", async || {
        check(machines.run(&read_as("cart")).await, |read| read.code == 0)
    })
    .await;
    (machines, read_as)
}

#[tokio::test]
async fn bug_isolated_node_applies_the_revocations_of_its_file() {
    let (mut machines, read_as) = with_two_clients().await;
    for node in ["a", "b", "c"] {
        machines.kill(node).await;
    }
    machines.write("group.yaml", "abc", "revoked: [{certificate: cart}]");
    machines.start("c").await;
    machines.fails(&read_as("cart"), 7, "is revoked").await;

    // The file of one node does not change the others, and the status says that it differs.
    machines.write("group.yaml", "abc", "");
    machines.start("ab").await;
    assert!(machines.ok("status --wait 60s").await.contains("also rejects \"cart\""));
    assert_eq!(machines.admin("a").status().await.unwrap().revocations.unwrap().entries, []);
    machines.ok(&read_as("till")).await;
}

#[tokio::test]
async fn bug_older_file_lifts_no_revocation() {
    let (machines, read_as) = with_two_clients().await;
    machines.write("group.yaml", "abc", "revoked: [{certificate: cart}]");
    machines.ok("group apply").await;
    let mut refusal = String::new();
    for older in [
        "",
        "revoked: [{certificate: cart, issuedBefore: 2020-01-01T00:00:00Z}]",
        "revoked: [{certificate: cart, liftedAt: 2020-01-01T00:00:00Z}]",
        "revoked: [{certificate: till}]",
    ] {
        machines.write("group.yaml", "abc", older);
        let refused = machines.run("group apply").await;
        assert!(refused.code == 4 && refused.err.contains("revocation of \"cart\""), "{older}: {refused:?}");
        refusal = refused.err;
    }
    machines.fails(&read_as("cart"), 7, "is revoked").await;
    machines.ok(&read_as("till")).await;

    let lift = refusal.split('`').find(|part| part.starts_with("{certificate")).expect(&refusal);
    machines.write("group.yaml", "abc", &format!("revoked: [{lift}]"));
    assert!(machines.run("group apply").await.err.contains("no longer revoked: \"cart\""));
    machines.ok(&read_as("cart")).await;
    machines.write("group.yaml", "abc", "");
    assert_eq!(machines.ok("group apply").await, "nothing to change\n");
}

#[tokio::test]
async fn node_with_the_certificate_of_the_administrator_does_not_start() {
    let machines = Machines::new(1).await;
    machines.write("group.yaml", "a", "");
    let node = format!("node --name a --data-dir data/a --listen {}", machines.host);
    machines.fails(&node, 1, "set --tls-dir to a copy of the directory nodes/a").await;
}
