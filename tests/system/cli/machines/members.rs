//! The bootstrap of a group, and changes of its members.

use std::process::Stdio;

use synod_client::admin::{BootstrapRequest, Member, ReplicaName};
use synod_client::{Client, PartitionId};
use synod_harness::{DEADLINE, check, eventually, soon};
use synod_tests::running::{command, rust_driver};
use synod_tests::workload::driver::Driver;
use synod_tests::workload::drivers;
use tokio::io::{AsyncBufReadExt as _, BufReader};

use super::Machines;

#[tokio::test]
async fn group_keeps_its_data_and_clients_while_nodes_are_replaced() {
    let mut machines = Machines::new(2).await;
    machines.start("abc").await;
    machines.fails("status", 5, "synod group init").await;
    machines.ok("group init").await;
    machines.fails("group init", 4, "already exists").await;
    let addresses = ["a", "b", "c"].map(|node| machines.address(node, 0));
    let builder = Client::builder().addresses(addresses.clone()).request_timeout(DEADLINE);
    let client = builder.tls_dir(machines.dir.path().join("admins/shop")).build().await.unwrap();
    let hits = client.default_group().await.unwrap().counter("hits");
    assert_eq!(hits.increment(1).await.unwrap(), 1);
    let to = format!("--addresses {}", addresses.join(","));
    machines.fails(&format!("counter get hits {to} --ca tls/ca.crt"), 7, "client certificate").await;
    assert!(machines.ok(&format!("primitive list {to} --tls-dir admins/shop")).await.contains("hits"));
    machines
        .fails(&format!("counter get hits {to} --tls-dir etcd-clients/apiserver"), 7, "certificate")
        .await;
    machines.ok(&format!("status --wait 60s {to} --tls-dir admins/shop")).await;

    machines.wipe_and_start("a").await;
    assert_eq!(machines.ok("counter increment hits").await, "2\n");
    machines.fails("status", 5, "synod member replace a").await;
    machines.ok("member replace a").await;

    machines.kill("c").await;
    machines.fails("member replace c --timeout 1s", 5, "node c does not respond").await;
    let current = "partitions: 2\nlimits: {waiters: 7}";
    machines.write("group.yaml", "abd", current);
    machines.ok("group certificates").await;
    machines.start("d").await;
    machines.fails("group apply", 4, "lacks the member on node c").await;
    machines.ok("member replace c").await;
    assert_eq!(machines.members().await, ["abd"; 2]);

    // The lost machine returns with its outdated file.
    machines.write("group.yaml", "abc", "partitions: 2");
    machines.start("c").await;
    machines.fails("member replace c", 4, "lacks the member on node d").await;
    machines.kill("c").await;
    machines.write("group.yaml", "abd", current);

    // Only the two new members remain.
    machines.kill("b").await;
    assert_eq!(hits.increment(1).await.unwrap(), 3);
    machines.ok("group apply").await;
    let statuses = [machines.admin("a").status().await.unwrap(), machines.admin("d").status().await.unwrap()];
    let mut replicas = statuses.iter().flat_map(|status| &status.replicas);
    assert!(
        replicas
            .any(|it| it.limits.as_ref().unwrap().waiters == 7
                && it.feature_level == it.supported_feature_level)
    );
}

/// The client knows only the nodes of the first set.
#[tokio::test]
async fn partitions_move_between_sets_under_load() {
    let mut machines = Machines::new(2).await;
    machines.write("group.yaml", "abc", "partitions: 2\nsets: [[a, b, c]]");
    machines.start("abc").await;
    machines.ok("group init").await;
    let mut client = command(rust_driver());
    client.env("SYNOD_ADDRESSES", ["a", "b", "c"].map(|node| machines.address(node, 0)).join(","));
    client.env("SYNOD_TLS_DIR", machines.dir.path().join("admins/shop")).env("SYNOD_TIMEOUT", "60s");
    let (driver, first) = Driver::start("rust", client).await;
    assert_eq!(first["ready"], true, "{first}");
    // Its streams carry nothing but the watch.
    let mut watcher = machines
        .command(&format!("map watch quiet --addresses {} --tls-dir admins/shop", machines.address("a", 0)));
    drivers::run(&[driver], async |run| {
        machines.write("group.yaml", "abcdef", "partitions: 2\nsets: [[a, b, c], [d, e, f]]");
        machines.ok("group certificates").await;
        machines.start("def").await;
        machines.ok("group apply").await;
        assert_eq!(machines.members().await, ["abc", "def"]);
        run.progress("the move").await;
        machines.ok("map put quiet bar first").await;
        machines.ok("map put quiet foo second").await;
        let mut watcher = watcher.arg("--initial").stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
        let mut lines = BufReader::new(watcher.stdout.take().unwrap()).lines();
        let mut expect_two = async || {
            for _ in 0..2 {
                soon("an event", lines.next_line()).await.unwrap().unwrap();
            }
        };
        expect_two().await;
        machines.kill("d").await;
        run.progress("a kill").await;

        machines.write("group.yaml", "abcdef", "partitions: 2\nsets: [[a, b, c]]");
        machines.ok("group apply").await;
        assert_eq!(machines.members().await, ["abc"; 2]);
        machines.kill("e").await;
        machines.kill("f").await;
        run.progress("the return").await;
        machines.ok("map put quiet bar third").await;
        machines.ok("map put quiet foo fourth").await;
        expect_two().await;
    })
    .await;
}

#[tokio::test]
async fn wiped_majority_forms_no_second_group() {
    let mut machines = Machines::new(1).await;
    let store = machines.dir.path().join("store");
    // A verification could write into a data directory while it is wiped.
    let backup = format!(
        "backup: {{id: one, destination: {{url: 'file://{}'}}, verifyInterval: Never}}",
        store.display()
    );
    machines.write("group.yaml", "abc", &backup);
    machines.start("abc").await;
    machines.ok("group init").await;
    machines.ok("value set motto kept").await;
    // The other two can have acknowledged the write without a.
    let admin = machines.admin("a");
    let mut committed = 0;
    for node in ["a", "b", "c"] {
        committed = committed.max(machines.admin(node).status().await.unwrap().replicas[0].commit_log_index);
    }
    let applied = async || admin.status().await.unwrap().replicas[0].applied_log_index >= committed;
    eventually("the node applies its log", applied).await;
    admin.snapshot(ReplicaName { group: "default/main", partition: PartitionId(0) }).await.unwrap();

    machines.kill("a").await;
    machines.ok("value set motto later --timeout 60s").await;
    machines.ok("backup create").await;
    machines.wipe_and_start("b").await;
    machines.wipe_and_start("c").await;
    for command in ["group init", "member recover --accept-data-loss"] {
        machines.fails(&format!("{command} --timeout 1s"), 5, "node a does not respond").await;
    }
    for command in ["member replace b c", "group apply"] {
        machines.fails(&format!("{command} --timeout 1s"), 5, "waiting for a").await;
    }
    machines.fails("value set motto second --timeout 1s", 5, "cannot find the group").await;

    machines.start("a").await;
    machines.fails("group init", 4, "node a has its data").await;
    machines.fails("member replace b c --timeout 1s", 5, "majority is permanently lost").await;
    machines.fails("status", 5, "synod member recover").await;
    machines.assert_no_member_id("bc").await;
    let recovery = machines.run("member recover --accept-data-loss").await;
    assert!(
        recovery.code == 0 && recovery.err.contains("\"one\" is newer than the surviving"),
        "{recovery:?}"
    );
    assert_eq!(machines.members().await, ["abc"]);
    assert_eq!(machines.ok("value get motto").await, "kept\n");

    // The advice still holds when the recovered group has written the backup.
    machines.ok("backup create").await;
    let (_, time) = recovery.err.lines().find_map(|line| line.split_once("time: ")).unwrap();
    let source = format!("source: {{url: 'file://{}'}}", store.display());
    machines.write("group.yaml", "a", &format!("bootstrap: {{fromBackup: {{{source}, time: {time}}}}}"));
    machines.wipe_and_start("a").await;
    let init = machines.run("group init").await;
    assert!(
        init.code == 0 && init.err.contains(&format!("as of {}, which is", time.trim_matches('"'))),
        "{init:?}"
    );
    assert_eq!(machines.ok("value get motto").await, "later\n");
}

#[tokio::test]
async fn interrupted_init_continues_with_the_same_initial_state() {
    continue_init(None).await;
}

#[tokio::test]
async fn interrupted_init_continues_with_the_same_epoch() {
    continue_init(Some(4)).await;
}

/// The first node has the configuration of an earlier command, with another time and other limits.
async fn continue_init(level: Option<u32>) {
    use synod_proto::admin::v1::bootstrap_request::AtLevel;
    let mut machines = Machines::new(1).await;
    // At level 6, the index would no longer show the time of the bootstrap.
    machines.write("group.yaml", "abc", "partitions: 1\nfeatureLevel: 5");
    machines.start("abc").await;
    let (replica, mut members) =
        (ReplicaName { group: "default/main", partition: PartitionId(0) }, Vec::new());
    for node in ["a", "b", "c"] {
        let id = machines.admin(node).prepare(replica).await.unwrap().member.get();
        let (client_address, peer_address) = (machines.address(node, 0), machines.address(node, 2));
        members.push(Member { id, node: node.to_owned(), client_address, peer_address, role: 0 });
    }
    let request = BootstrapRequest {
        group: replica.group.to_owned(),
        at_level: level.map(|feature_level| AtLevel { feature_level, members: std::mem::take(&mut members) }),
        members,
        partitions: 1,
        slots: synod_types::slot_count(1).unwrap(),
        limits: Some((&synod_types::Limits { waiters: 7, ..Default::default() }).into()),
        bootstrapped_ms: 1_700_000_000_123,
        ..BootstrapRequest::default()
    };
    machines.admin("a").bootstrap(request).await.unwrap();
    machines.ok("group init").await;
    let agreed = async || {
        let mut replicas = Vec::new();
        for node in ["a", "b", "c"] {
            replicas.extend(machines.admin(node).status().await.unwrap().replicas);
        }
        check(replicas, |all| all.iter().all(|it| it.applied_log_index == all[0].applied_log_index))
    };
    let replicas = eventually("the replicas apply the same entries", agreed).await;
    assert!(replicas.iter().all(|it| it.state_hash == replicas[0].state_hash), "{replicas:?}");
    // The limits of the file follow in the log.
    assert_eq!(
        (replicas[1].index >> 10, replicas[1].limits.as_ref().unwrap().waiters),
        (1_700_000_000_123, 10_000)
    );
}
