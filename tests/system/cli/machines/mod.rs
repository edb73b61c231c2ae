//! Groups on plain machines: three processes of `synod node --config` on loopback, with TLS.

mod access;
mod backup;
mod group_file;
mod members;

use std::collections::BTreeMap;
use std::fs;
use std::net::TcpListener;
use std::process::Stdio;
use std::sync::atomic::{AtomicU16, Ordering};

use serde_json::Value;
use synod_client::Trust;
use synod_client::admin::Admin;
use synod_harness::{DEADLINE, eventually};
use synod_tests::running::{binary, command};
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::time::timeout;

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
