//! Groups on plain machines: three processes of `synod node --config` on loopback, with TLS.

use std::collections::BTreeMap;
use std::fs;
use std::net::TcpListener;
use std::process::Stdio;
use std::sync::atomic::{AtomicU16, Ordering};

use serde_json::Value;
use synod_client::admin::{Admin, BootstrapRequest, Member, ReplicaName};
use synod_client::{Client, PartitionId, Trust};
use synod_harness::{DEADLINE, check, eventually, soon};
use synod_proto::map::v1::PutRequest;
use synod_proto::map::v1::map_client::MapClient;
use synod_proto::primitive::v1::PrimitiveReference;
use synod_tests::running::{binary, command, rust_driver};
use synod_tests::workload::driver::Driver;
use synod_tests::workload::drivers;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

use super::synod::{Output, words};

/// The ports of a node, as distances from its port for clients.
const PORTS: [i16; 4] = [0, 2, 3, 3_412];

struct Machines {
    running: BTreeMap<&'static str, Child>,
    dir: TempDir,
    /// An address of this process alone, so that no other test takes the port of a stopped node.
    host: String,
    ports: BTreeMap<&'static str, u16>,
}

impl Machines {
    /// Writes the file for the nodes a to c, and issues their certificates.
    async fn new(partitions: u32) -> Self {
        static NEXT: AtomicU16 = AtomicU16::new(3_310);
        let [_, high, middle, low] = std::process::id().to_be_bytes();
        let host = format!("127.{}.{middle}.{low}", high + 1);
        let is_free = |port: &u16| {
            PORTS.iter().all(|distance| {
                TcpListener::bind((host.as_str(), port.wrapping_add_signed(*distance))).is_ok()
            })
        };
        let free = || std::iter::repeat_with(|| NEXT.fetch_add(10, Ordering::Relaxed)).find(is_free).unwrap();
        let ports = ["a", "b", "c", "d", "e", "f"].map(|name| (name, free())).into();
        let machines = Self { running: BTreeMap::new(), dir: tempfile::tempdir().unwrap(), host, ports };
        machines.write("group.yaml", "abc", &format!("partitions: {partitions}"));
        machines.ok("group certificates --admin shop --etcd-client apiserver").await;
        machines
    }

    fn address(&self, node: &str, distance: u16) -> String {
        format!("{}:{}", self.host, self.ports[node] + distance)
    }

    fn write(&self, file: &str, nodes: &str, more: &str) {
        let nodes = nodes.chars().map(|name| format!("  {name}: {}\n", self.address(&name.to_string(), 0)));
        let text = format!("group: main\nnodes:\n{}{more}\n", nodes.collect::<String>());
        fs::write(self.dir.path().join(file), text).unwrap();
    }

    fn command(&self, line: &str) -> Command {
        let mut command = command(binary());
        command.args(words(line)).current_dir(self.dir.path());
        if !line.contains("--addresses") {
            command.env("SYNOD_CONFIG", "group.yaml");
        }
        command.stdin(Stdio::null());
        command
    }

    /// Starts nodes, and waits until they have loaded their data.
    async fn start(&mut self, nodes: &'static str) {
        for node in nodes.matches(char::is_alphabetic) {
            let options = format!("--data-dir data/{node} --tls-dir nodes/{node} --listen {}", self.host);
            let mut command = self.command(&format!("node --name {node} {options} --wal-segment-bytes 8Mi"));
            let log = self.dir.path().join(format!("{node}.log"));
            self.running.insert(node, command.stderr(fs::File::create(&log).unwrap()).spawn().unwrap());
            let has_started = async || {
                let log = fs::read_to_string(&log).unwrap();
                assert!(!log.contains("error: "), "{log}");
                log.contains("node started")
            };
            eventually("the node starts", has_started).await;
        }
    }

    async fn kill(&mut self, node: &str) {
        self.running.remove(node).unwrap().kill().await.unwrap();
    }

    async fn wipe_and_start(&mut self, node: &'static str) {
        self.kill(node).await;
        fs::remove_dir_all(self.dir.path().join("data").join(node)).unwrap();
        self.start(node).await;
    }

    async fn run(&self, line: &str) -> Output {
        let output = timeout(DEADLINE, self.command(line).output()).await.expect(line).unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        Output { code: output.status.code().unwrap(), out: text(output.stdout), err: text(output.stderr) }
    }

    async fn ok(&self, line: &str) -> String {
        let output = self.run(line).await;
        assert_eq!(output.code, 0, "{line}: {output:?}");
        output.out
    }

    /// Runs a command that must fail. With a short timeout, a busy host can be another reason for exit code 5, so it tries again.
    async fn fails(&self, line: &str, code: i32, message: &str) {
        eventually(&format!("{line} reports {message:?}"), async || {
            let output = self.run(line).await;
            let is_reported = output.err.contains(message) || output.out.contains(message);
            assert!(output.code == code && (is_reported || code == 5), "{line}: {output:?}");
            is_reported.then_some(()).ok_or(output)
        })
        .await;
    }

    /// Waits until the group is ready. Returns the nodes of the members of each partition.
    async fn members(&self) -> Vec<String> {
        let groups: Value = serde_json::from_str(&self.ok("status --wait 60s -o json").await).unwrap();
        let nodes = |partition: &Value| {
            let members = partition["members"].as_array().unwrap().iter();
            let mut nodes: Vec<_> = members.map(|member| member["node"].as_str().unwrap()).collect();
            nodes.sort_unstable();
            nodes.concat()
        };
        groups[0]["partitions"].as_array().unwrap().iter().map(nodes).collect()
    }

    fn admin(&self, node: &str) -> Admin {
        let read = |name| fs::read_to_string(self.dir.path().join("tls").join(name)).unwrap();
        let trust = Trust::ca(read("ca.crt")).unwrap().with_certificate(&read("tls.crt"), &read("tls.key"));
        Admin::with_trust(&trust, &self.address(node, 3)).unwrap()
    }

    async fn assert_no_member_id(&self, nodes: &str) {
        for node in nodes.matches(char::is_alphabetic) {
            let replicas = self.admin(node).status().await.unwrap().replicas;
            assert!(replicas.iter().all(|replica| replica.member_id == 0), "{node}: {replicas:?}");
        }
    }
}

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
async fn group_with_sets_starts_from_a_backup_with_fewer_partitions() {
    let mut machines = Machines::new(1).await;
    let store = format!("{{url: 'file://{}/store'}}", machines.dir.path().display());
    machines.write(
        "group.yaml",
        "a",
        &format!("backup: {{id: one, destination: {store}, verifyInterval: Never}}"),
    );
    machines.start("a").await;
    machines.ok("group init").await;
    for key in ["w", "x", "y", "z"] {
        machines.ok(&format!("map put m {key} value")).await;
    }
    machines.ok("backup create").await;
    machines.kill("a").await;

    let larger = format!("partitions: 4\nsets: [[b], [c]]\nbootstrap: {{fromBackup: {{source: {store}}}}}");
    machines.write("group.yaml", "bc", &larger);
    machines.ok("group certificates").await;
    machines.start("bc").await;
    machines.fails("group init", 2, "give the new group another name").await;
    let file = machines.dir.path().join("group.yaml");
    fs::write(&file, fs::read_to_string(&file).unwrap().replace("group: main", "group: larger")).unwrap();
    machines.ok("group certificates").await;
    machines.wipe_and_start("b").await;
    machines.wipe_and_start("c").await;
    machines.ok("group init").await;
    assert_eq!(machines.members().await, ["b", "c", "c", "b"]);
    assert_eq!(machines.ok("map len m").await, "4\n");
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

#[tokio::test]
async fn lost_group_is_restored_from_its_backup_which_no_new_group_overwrites() {
    let mut machines = Machines::new(2).await;
    let dir = machines.dir.path().to_owned();
    fs::create_dir_all(dir.join("secrets/backup-key")).unwrap();
    fs::write(dir.join("secrets/backup-key/key"), "k".repeat(32)).unwrap();
    let (store, key) =
        (format!("{{url: 'file://{}/store'}}", dir.display()), "encryption: {secretName: backup-key}");
    // A verification would record the damage below.
    let backup = |id: &str| {
        format!("partitions: 2\nbackup: {{id: {id}, destination: {store}, {key}, verifyInterval: Never}}\n")
    };
    let restored = format!("{}bootstrap: {{fromBackup: {{id: one, source: {store}, {key}}}}}", backup("two"));
    machines.write("group.yaml", "a", &backup("one"));
    machines.start("a").await;
    machines.ok("group init").await;
    machines.ok("value set motto kept").await;
    machines.ok("backup create").await;
    machines.fails("backup restore copy --from store", 2, "run `synod group init`").await;
    machines.wipe_and_start("a").await;
    machines.fails("group init", 4, "backup.id: \"one\" has the backup of an earlier group").await;
    machines.assert_no_member_id("a").await;
    machines.kill("a").await;

    // With damaged bases of partition 1, the first command ends halfway.
    let flip = || {
        for base in fs::read_dir(dir.join("store/one/1/bases")).unwrap().map(|entry| entry.unwrap().path()) {
            let mut bytes = fs::read(&base).unwrap();
            *bytes.last_mut().unwrap() ^= 1;
            fs::write(base, bytes).unwrap();
        }
    };
    flip();
    machines.write("group.yaml", "abc", &restored);
    machines.start("abc").await;
    machines.fails("group init", 6, "partition 1: cannot restore the backup").await;
    machines.write("empty.yaml", "abc", &backup("two"));
    machines.fails("group init --config empty.yaml", 4, "an unfinished restore").await;
    flip();
    machines.ok("group init").await;
    assert_eq!(machines.members().await, ["abc"; 2]);
    assert_eq!(machines.ok("value get motto").await, "kept\n");
    machines.fails("group init", 4, "already exists").await;
    machines.ok("backup create").await;
    machines.ok("backup verify --from store --id two --keys secrets/backup-key").await;
}

#[tokio::test]
async fn bug_backup_is_verified_by_default_and_is_replaced_only_on_request() {
    let mut machines = Machines::new(2).await;
    let dir = machines.dir.path().to_owned();
    fs::create_dir_all(dir.join("secrets/key")).unwrap();
    fs::write(dir.join("secrets/key/key"), "k".repeat(32)).unwrap();
    let store = dir.join("store");
    let backup = |fields: &str| {
        let destination = format!("destination: {{url: 'file://{}'}}", store.display());
        format!("partitions: 2\nbackup: {{{fields}, {destination}, encryption: {{secretName: key}}}}")
    };
    machines.write("group.yaml", "a", &backup("id: one"));
    machines.start("a").await;
    machines.ok("group init").await;
    eventually("the node has verified the backup", async || {
        let list = machines.run("backup list --from store --keys secrets/key -o json").await.out;
        let backup = serde_json::from_str::<Value>(&list).unwrap_or_default()[0].clone();
        (backup["verified"].is_string() && backup["verification_problem"].is_null()).then_some(()).ok_or(list)
    })
    .await;

    machines.write("group.yaml", "a", &backup("id: two, verifyInterval: Never"));
    machines.wipe_and_start("a").await;
    machines.fails("group init", 4, "has left the backup one,").await;
    machines.assert_no_member_id("a").await;
    machines.write("group.yaml", "a", &backup("id: two, verifyInterval: Never, skipRestore: one"));
    machines.ok("group init").await;
    machines.ok("backup create").await;

    // As if the share were not mounted. No write is in progress that could create the directory again.
    machines.kill("a").await;
    fs::rename(&store, dir.join("share")).unwrap();
    machines.start("a").await;
    machines.ok("status --wait 60s").await;
    machines.fails("backup create", 3, "--start-over").await;
    assert!(!store.exists());
    machines.ok("backup create --start-over").await;
    machines.ok("backup verify --from store --keys secrets/key").await;
}

#[tokio::test]
async fn bug_older_volume_begins_an_epoch_and_reports_the_later_writes() {
    let mut machines = Machines::new(2).await;
    let dir = machines.dir.path().to_owned();
    let copy = |from: &str, to: &str| {
        let _ = fs::remove_dir_all(dir.join(to));
        assert!(
            std::process::Command::new("cp")
                .args(["-a", from, to])
                .current_dir(&dir)
                .status()
                .unwrap()
                .success()
        );
    };
    let store = format!("{{url: 'file://{}/store'}}", dir.display());
    machines.write(
        "group.yaml",
        "a",
        &format!("partitions: 2\nbackup: {{id: one, destination: {store}, verifyInterval: Never}}"),
    );
    machines.start("a").await;
    machines.ok("group init").await;
    machines.ok("backup create").await;
    machines.kill("a").await;
    copy("data/a", "older");
    machines.start("a").await;
    let write = async |machines: &Machines| -> u64 {
        machines.ok("value set motto new").await;
        serde_json::from_str::<Value>(&machines.ok("value get motto -o json").await).unwrap()["version"]
            .as_u64()
            .unwrap()
    };
    for _ in 0..5 {
        write(&machines).await;
    }
    let issued = write(&machines).await;
    machines.ok("backup create").await;
    machines.kill("a").await;

    copy("older", "data/a");
    machines.start("a").await;
    eventually("the group has begun an epoch", async || {
        let status = machines.run("status").await.out;
        (status.contains("the backup one has later writes") && !status.contains("can repeat"))
            .then_some(())
            .ok_or(status)
    })
    .await;
    machines.ok("backup create").await;
    assert!(write(&machines).await > issued);
    machines.ok("backup verify --from store").await;
    machines.fails("backup discard one --from store", 4, "not one of several branches").await;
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
async fn node_with_the_certificate_of_the_administrator_does_not_start() {
    let machines = Machines::new(1).await;
    machines.write("group.yaml", "a", "");
    let node = format!("node --name a --data-dir data/a --listen {}", machines.host);
    machines.fails(&node, 1, "set --tls-dir to a copy of the directory nodes/a").await;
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

#[tokio::test]
async fn deleted_map_returns_from_a_file_into_the_running_group() {
    let mut machines = Machines::new(2).await;
    machines.write("group.yaml", "a", "partitions: 2");
    machines.start("a").await;
    for line in ["group init", "map put m k v", "backup create --file b.synod", "primitive delete map m"] {
        machines.ok(line).await;
    }
    machines.ok("backup undo map m --from b.synod").await;
    assert_eq!(machines.ok("map get m k").await, "v\n");
}
