//! Machines that each run a member of etcd and a Synod node, which waits for the port of that member.

use std::collections::BTreeMap;
use std::fs;
use std::net::IpAddr;
use std::ops::Range;
use std::path::PathBuf;

use rcgen::DnType;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use synod_harness::{Certificates, Contact, Pair, Process, endpoint, eventually, ports};
use synod_proto::admin::v1::Role;
use synod_proto::etcd::etcdserverpb::StatusRequest;
use synod_tests::running::{binary, command};
use tempfile::TempDir;
use tokio::process::Command;
use tonic::Code;
use tonic::transport::Channel;

use super::client::{Client, put};
use super::command::Running;
use crate::etcd::server::Etcd;

/// The ports of the first machine. Those of a node follow from its client port.
const CLIENT_PORT: usize = 4_400;
const ADMIN_PORT: usize = CLIENT_PORT + 3;
const METRICS_PORT: usize = CLIENT_PORT + 3_412;
const ETCD_PORT: usize = CLIENT_PORT - 3_299;
const ETCD_PEER_PORT: usize = ETCD_PORT + 1;

/// Kills all members. They stay zombies of the test, and have closed their ports when only one thread is left.
const STOP_SCRIPT: &str = "
pids=$(cat ./*.pid)
kill -KILL $pids
for pid in $pids; do
  while grep -qsE '^State:.[^Z]|^Threads:.([2-9]|1.)' /proc/$pid/status; do sleep 0.01; done
done
";

/// The options that confirm a move.
pub(super) const CONFIRMED: &[&str] = &["--yes", "--stop-command", "sh stop"];

pub(super) const ABORT: &[&str] = &["--abort"];

#[derive(Clone, Copy, Debug)]
pub(super) enum Version {
    V34,
    V35,
    V36,
    V37,
}

impl Version {
    pub(super) const ALL: [Self; 4] = [Self::V34, Self::V35, Self::V36, Self::V37];

    fn program(self) -> PathBuf {
        let latest = Etcd::program();
        let name = match self {
            Self::V34 => "etcd34",
            Self::V35 => "etcd35",
            Self::V36 => "etcd36",
            Self::V37 => return latest,
        };
        std::env::var_os(name.to_uppercase()).map_or_else(|| latest.with_file_name(name), PathBuf::from)
    }
}

#[derive(Clone, Copy)]
pub(super) struct Plan {
    pub(super) version: Version,
    pub(super) machines: usize,
    /// Whether both systems require a client certificate.
    pub(super) has_tls: bool,
    /// The fields of `limits` in the file of the group.
    pub(super) limits: &'static str,
    /// For both systems.
    pub(super) election_timeout_ms: u32,
}

impl Plan {
    pub(super) const ONE: Self =
        Self { version: Version::V37, machines: 1, has_tls: false, limits: "", election_timeout_ms: 500 };
    pub(super) const THREE: Self = Self { machines: 3, ..Self::ONE };
}

pub(super) struct Site {
    members: BTreeMap<usize, Process>,
    nodes: BTreeMap<usize, Process>,
    /// The certificates with which the nodes start their etcd port.
    pub(super) etcd_tls_dir: &'static str,
    plan: Plan,
    etcd: PathBuf,
    /// The cluster ID of etcd.
    source: u64,
    pub(super) host: IpAddr,
    /// That of etcd.
    pub(super) ca: Certificates,
    dir: TempDir,
}

impl Site {
    /// Starts both systems.
    pub(super) async fn start(plan: Plan) -> Self {
        let etcd = plan.version.program();
        let host = ports::unique_address();
        let (ca, dir) = (Certificates::for_host(host), tempfile::tempdir().unwrap());
        let mut site = Self {
            members: BTreeMap::new(),
            nodes: BTreeMap::new(),
            etcd_tls_dir: "server",
            plan,
            etcd,
            source: 0,
            host,
            ca,
            dir,
        };
        site.write_files();
        site.restart_etcd();
        if plan.has_tls {
            site.synod("group certificates").succeeds().await;
        }
        site.machines().for_each(|machine| site.restart_node(machine));
        // A node would take a free port as soon as it has data.
        for machine in site.machines() {
            site.source = Client::new(vec![site.channel(machine, "root")]).header().await.cluster_id;
            let log = site.path(&format!("n{machine}.log"));
            eventually("the node starts", async || {
                fs::read_to_string(&log).unwrap().contains("node started")
            })
            .await;
        }
        site.synod("group init").succeeds().await;
        site
    }

    fn write_files(&self) {
        let Plan { has_tls, limits, election_timeout_ms, .. } = self.plan;
        let nodes = self.joined(|machine| format!(" n{machine}: '{}'", self.address(machine, CLIENT_PORT)));
        let access = if has_tls { "Certificate" } else { "Open" };
        let group = format!(
            "group: main\ntls: {has_tls}\nnodes: {{{nodes}}}\nlimits: {{{limits}}}\n\
             protocol: {{type: Raft, raft: {{heartbeatMs: 100, electionTimeoutMs: {election_timeout_ms}}}}}\n\
             etcd: {{awaitImport: true, access: {access}}}\n"
        );
        fs::write(self.path("group.yaml"), group).unwrap();
        fs::write(self.path("stop"), STOP_SCRIPT).unwrap();
        for name in ["server", "stranger"] {
            self.certificate(name).write(&self.path(name), &self.ca.pem());
        }
    }

    /// The metrics of the member of etcd or of the Synod node on a machine.
    pub(super) async fn metrics(&self, machine: usize, is_of_etcd: bool) -> String {
        let address = self.address(machine, if is_of_etcd { ETCD_PORT } else { METRICS_PORT });
        synod_harness::http::get(address, "/metrics").await.unwrap().body
    }

    fn certificate(&self, user: &str) -> Pair {
        self.ca.issue_with(&[], |params| params.distinguished_name.push(DnType::CommonName, user))
    }

    /// A file in the working directory of all processes.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(super) fn machines(&self) -> Range<usize> {
        0..self.plan.machines
    }

    fn joined(&self, of_machine: impl Fn(usize) -> String) -> String {
        Vec::from_iter(self.machines().map(of_machine)).join(",")
    }

    fn address(&self, machine: usize, port: usize) -> String {
        format!("{}:{}", self.host, port + 10 * machine)
    }

    pub(super) fn url(&self, machine: usize) -> String {
        format!("{}://{}", if self.plan.has_tls { "https" } else { "http" }, self.address(machine, ETCD_PORT))
    }

    pub(super) fn peer_url(&self, machine: usize) -> String {
        format!("http://{}", self.address(machine, ETCD_PEER_PORT))
    }

    pub(super) fn channel(&self, machine: usize, user: &str) -> Channel {
        let address = self.address(machine, ETCD_PORT);
        if self.plan.has_tls {
            self.ca.endpoint(address, Some(&self.certificate(user))).connect_lazy()
        } else {
            endpoint(address).connect_lazy()
        }
    }

    /// A client of the system that has the ports. With TLS, its certificate names the user.
    pub(super) fn client_of(&self, user: &str) -> Client {
        Client::new(self.machines().map(|machine| self.channel(machine, user)).collect())
    }

    pub(super) fn client(&self) -> Client {
        self.client_of("root")
    }

    fn command(&self, program: impl AsRef<std::ffi::OsStr>, line: &str) -> Command {
        let mut command = command(program);
        command.args(line.split(' ')).current_dir(self.dir.path()).env("SYNOD_CONFIG", "group.yaml");
        command
    }

    pub(super) fn synod(&self, line: &str) -> Running {
        Running::spawn(&mut self.command(binary(), line))
    }

    /// Starts `synod import etcd --from`. With TLS, its certificate names no user of etcd.
    pub(super) fn import(&self, options: &[&str]) -> Running {
        let line = format!("import etcd -o json --from {}", self.joined(|machine| self.url(machine)));
        let mut command = self.command(binary(), &line);
        if self.plan.has_tls {
            command.args([
                "--from-ca=stranger/ca.crt",
                "--from-cert=stranger/tls.crt",
                "--from-key=stranger/tls.key",
                "--from-settings=/dev/null",
            ]);
        }
        Running::spawn(command.args(options))
    }

    /// As [`Site::import`], and waits until the command pauses before a step.
    pub(super) async fn paused_at(&self, step: &str, options: &[&str]) -> Running {
        self.import(&[options, &["--pause-at", step]].concat()).until("paused").await
    }

    /// The options that `etcd` and `etcdutl` share.
    fn member_options(&self, machine: usize) -> String {
        let (cluster, peer) =
            (self.joined(|other| format!("m{other}={}", self.peer_url(other))), self.peer_url(machine));
        format!(
            "--name m{machine} --data-dir m{machine} --initial-cluster {cluster} --initial-advertise-peer-urls {peer}"
        )
    }

    pub(super) fn kill_member(&mut self, machine: usize) {
        if let Some(process) = self.members.remove(&machine) {
            // First, so that the script never reads an ID that another process can have.
            fs::remove_file(self.path(&format!("m{machine}.pid"))).unwrap();
            drop(process);
        }
    }

    /// Kills a member of etcd if it runs, and starts it.
    pub(super) fn restart_member(&mut self, machine: usize) {
        self.restart_member_with(machine, &[]);
    }

    pub(super) fn restart_member_with(&mut self, machine: usize, flags: &[&str]) {
        self.kill_member(machine);
        let (url, peer) = (self.url(machine), self.peer_url(machine));
        let mut command = self.command(&self.etcd, &self.member_options(machine));
        command.args([
            "--listen-client-urls",
            &url,
            "--advertise-client-urls",
            &url,
            "--listen-peer-urls",
            &peer,
        ]);
        command.args(["--bcrypt-cost=4", "--quota-backend-bytes=8000000000"]).args(flags);
        command.arg(format!("--election-timeout={}", self.plan.election_timeout_ms));
        if self.plan.has_tls {
            command.args(["--cert-file=server/tls.crt", "--key-file=server/tls.key"]);
            command.args(["--trusted-ca-file=server/ca.crt", "--client-cert-auth"]);
        }
        let process = Process::spawn(command.as_std_mut(), self.path(&format!("m{machine}.log")));
        fs::write(self.path(&format!("m{machine}.pid")), format!("{}\n", process.id())).unwrap();
        self.members.insert(machine, process);
    }

    /// The member keeps its ports, but answers neither clients nor other members.
    pub(super) fn cut_off_member(&self, machine: usize) {
        let pid = Pid::from_raw(self.members[&machine].id().try_into().unwrap()).unwrap();
        kill_process(pid, Signal::STOP).unwrap();
    }

    pub(super) fn restart_etcd(&mut self) {
        self.machines().for_each(|machine| self.restart_member(machine));
    }

    pub(super) fn kill_node(&mut self, machine: usize) {
        self.nodes.remove(&machine);
    }

    /// Kills a Synod node if it runs, and starts it.
    pub(super) fn restart_node(&mut self, machine: usize) {
        self.kill_node(machine);
        let line = format!("node --name n{machine} --data-dir n{machine} --listen {}", self.host);
        let mut command = self.command(binary(), &line);
        command.args(["--exit-with-parent", "--wal-segment-bytes=8Mi"]);
        if self.plan.has_tls {
            command.args([
                format!("--tls-dir=nodes/n{machine}"),
                format!("--etcd-tls-dir={}", self.etcd_tls_dir),
            ]);
        }
        let process = Process::spawn(command.as_std_mut(), self.path(&format!("n{machine}.log")));
        self.nodes.insert(machine, process);
    }

    /// Restarts the only node with another text in the file of the group.
    pub(super) fn change_group(&mut self, from: &str, to: &str) {
        let file = fs::read_to_string(self.path("group.yaml")).unwrap();
        assert!(file.contains(from), "{file}");
        fs::write(self.path("group.yaml"), file.replace(from, to)).unwrap();
        self.restart_node(0);
    }

    /// Restarts the only member with these flags. Its node is down meanwhile, because it could take the port.
    pub(super) async fn change_etcd(&mut self, flags: &[&str]) {
        self.kill_node(0);
        self.restart_member_with(0, flags);
        self.client().header().await;
        self.restart_node(0);
    }

    /// Replaces a frozen group with a new etcd, as the manual describes.
    pub(super) async fn move_back(&mut self) {
        let [etcdctl, etcdutl] = ["etcdctl", "etcdutl"].map(|name| self.etcd.with_file_name(name));
        let save = format!("--endpoints {} --dial-timeout 60s snapshot save synod.db", self.url(0));
        Running::spawn(&mut self.command(etcdctl, &save)).succeeds().await;
        self.nodes.clear();
        for machine in self.machines() {
            fs::remove_dir_all(self.path(&format!("m{machine}"))).unwrap();
            let restore = format!(
                "snapshot restore synod.db --initial-cluster-token back {}",
                self.member_options(machine)
            );
            Running::spawn(&mut self.command(&etcdutl, &restore)).succeeds().await;
        }
        self.restart_etcd();
    }

    pub(super) async fn leader_of_etcd(&self) -> usize {
        let mut machines = self.machines().cycle();
        eventually("etcd has a leader", async || {
            let machine = machines.next()?;
            let status =
                Client::new(vec![self.channel(machine, "root")]).attempt(StatusRequest {}).await.ok()?;
            (status.header?.member_id == status.leader).then_some(machine)
        })
        .await
    }

    pub(super) async fn leader_of_synod(&self) -> usize {
        let mut machines = self.machines().cycle();
        eventually("the group has a leader", async || {
            let machine = machines.next()?;
            let node = Contact::new("", "", "", &endpoint(self.address(machine, ADMIN_PORT)));
            (node.running_replica(0).await.ok()?.role() == Role::Leader).then_some(machine)
        })
        .await
    }

    /// The output of `synod keyspace state`.
    pub(super) async fn state(&self) -> Value {
        serde_json::from_str(&self.synod("keyspace state etcd -o json").succeeds().await.out).unwrap()
    }

    /// Checks that etcd has the ports, has no alarm and accepts writes, and that the keyspace is in this state.
    pub(super) async fn assert_etcd_serves(&self, state: &str) {
        let mut client = self.client();
        let alarms = client.alarms().await;
        assert!(alarms.is_empty(), "{alarms:?}");
        assert_eq!(client.call(put("probe", "")).await.header.unwrap().cluster_id, self.source);
        assert_eq!(self.state().await["state"], state);
    }

    pub(super) async fn assert_neither_is_writable(&self) {
        self.client().assert_rejects(put("probe", ""), Code::DataLoss).await;
        self.synod("keyspace put etcd probe 1").exits(4, &[]).await;
    }

    /// Checks that Synod accepts writes at each address of etcd.
    pub(super) async fn assert_synod_serves(&self) {
        for machine in self.machines() {
            let written = Client::new(vec![self.channel(machine, "root")]).call(put("probe", "")).await;
            assert_ne!(written.header.unwrap().cluster_id, self.source);
        }
    }
}
