//! Runs the members of one system as processes with separate directories.

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use anyhow::{Context as _, bail, ensure};
use serde::{Deserialize, Serialize};
use synod_harness::{
    Bootstrap, Certificates, Contact, Process, endpoint, eventually, eventually_blocking, http, ports,
};
use synod_proto::admin::v1::RaiseFeatureLevelRequest;
use synod_tests::running::Register;
use synod_types::{FeatureLevel, Limits};

use crate::cases::{Client, Set, Turn};
use crate::{Arguments, slow_disk};

/// The group in Synod.
pub(crate) const NAMESPACE: &str = "default";
pub(crate) const GROUP: &str = "bench";

/// The server of [`System::Constant`], relative to the directory of `synod`.
const FLOOR_PROGRAM: &str = "examples/etcd_floor";

/// The measured system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum System {
    Synod,
    /// The binary of Synod that a change is compared with.
    Baseline,
    /// Synod with protocol `Log` and two members.
    Log,
    Etcd,
    /// The floor of the etcd API: servers that answer with constants.
    Constant,
    /// NATS with a sync for every write.
    Nats,
    /// NATS with its default: it acknowledges writes before they are synced.
    NatsNoSync,
}

impl System {
    pub(crate) const fn is_synod(self) -> bool {
        matches!(self, Self::Synod | Self::Baseline | Self::Log)
    }

    pub(crate) const fn is_nats(self) -> bool {
        matches!(self, Self::Nats | Self::NatsNoSync)
    }
}

/// The binaries of the measured systems.
pub(crate) struct Binaries<'a> {
    arguments: &'a Arguments,
    pub(crate) has_go: bool,
    /// The systems that are selected and available.
    systems: Vec<System>,
}

impl<'a> Binaries<'a> {
    /// Builds the Go programs that the turns need, if Go is installed.
    pub(crate) fn new(arguments: &'a Arguments, turns: &[Turn]) -> anyhow::Result<Self> {
        if turns.iter().any(|turn| turn.set == Set::Production) {
            slow_disk::check()?;
        }
        let mut systems = vec![
            System::Synod,
            System::Baseline,
            System::Log,
            System::Etcd,
            System::Constant,
            System::Nats,
            System::NatsNoSync,
        ];
        systems.retain(|system| turns.iter().any(|turn| turn.set.systems().contains(system)));
        systems.retain(|&system| system != System::Baseline || arguments.baseline.is_some());
        systems.retain(|system| system.is_synod() || !arguments.alone);
        let floor = arguments.synod.with_file_name(FLOOR_PROGRAM);
        if systems.contains(&System::Constant) && !floor.exists() {
            println!(
                "Skipping the floor of the etcd API: build {} with `--example etcd_floor`",
                floor.display()
            );
            systems.retain(|&system| system != System::Constant);
        }
        let has_go = Command::new("go").arg("version").output().is_ok();
        let with_etcd = systems.contains(&System::Etcd);
        let with_nats = systems.contains(&System::Nats);
        let builds = [
            (with_etcd, "etcd", "./server", "server"),
            (with_etcd || turns.iter().any(Turn::needs_go), "etcd", "./load", "load"),
            (with_nats, "nats", "github.com/nats-io/nats-server/v2", "nats-server"),
            (with_nats, "nats", "./load", "nats-load"),
        ];
        for (_, module, package, program) in builds.into_iter().filter(|(is_needed, ..)| *is_needed) {
            if !has_go {
                println!(
                    "Measuring only Synod with its own client: the rest requires Go, see https://go.dev/dl"
                );
                systems.retain(|system| system.is_synod());
                break;
            }
            println!("building {package} in tests/bench/{module}");
            let bin = std::path::absolute(&arguments.dir)?.join("bin").join(program);
            let mut build = Command::new("go");
            build.args(["build", "-C", &format!("tests/bench/{module}"), "-o"]).arg(&bin).arg(package);
            if !build.status()?.success() {
                bail!("cannot build {package}: {build:?} failed");
            }
        }
        Ok(Self { arguments, has_go, systems })
    }

    /// The systems of a set, in the order of their turns. The baseline is first in every second round.
    pub(crate) fn order(&self, set: Set, round: u32) -> Vec<System> {
        let mut systems = set.systems().to_vec();
        systems.retain(|system| self.systems.contains(system));
        if round.is_multiple_of(2) {
            systems.sort_by_key(|&system| system != System::Baseline);
        }
        systems
    }

    fn server(&self, system: System) -> PathBuf {
        match (system, &self.arguments.baseline) {
            (System::Etcd, _) => self.arguments.dir.join("bin/server"),
            (System::Constant, _) => self.arguments.synod.with_file_name(FLOOR_PROGRAM),
            (System::Nats | System::NatsNoSync, _) => self.arguments.dir.join("bin/nats-server"),
            // With a directory, a name is not searched in the PATH.
            (System::Baseline, Some(baseline)) => Path::new(".").join(baseline),
            _ => Path::new(".").join(&self.arguments.synod),
        }
    }

    /// The load generator of a system.
    pub(crate) fn load(&self, system: System) -> PathBuf {
        match system {
            System::Synod | System::Baseline | System::Log => self.server(system),
            System::Etcd | System::Constant => self.arguments.dir.join("bin/load"),
            System::Nats | System::NatsNoSync => self.arguments.dir.join("bin/nats-load"),
        }
    }

    /// The arguments of the members that the user has added.
    fn further_arguments(&self, system: System) -> &[String] {
        match system {
            System::Synod | System::Log => &self.arguments.node_argument,
            System::Baseline => &self.arguments.baseline_argument,
            System::Etcd | System::Constant | System::Nats | System::NatsNoSync => &[],
        }
    }

    /// The arguments of a member of each system, for the saved results.
    pub(crate) fn configurations(&self) -> Vec<(System, Vec<String>)> {
        let member =
            MemberConfig { number: 0, client: 1, peer: 2, admin: 3, metrics: 4, etcd: 5, dir: "DIR".into() };
        let configuration = |&system: &System| {
            let mut arguments = member.arguments(system, std::slice::from_ref(&member), None, false);
            arguments.extend_from_slice(self.further_arguments(system));
            (system, arguments)
        };
        self.systems.iter().map(configuration).collect()
    }
}

/// The ports and the directory of a member.
struct MemberConfig {
    number: usize,
    client: u16,
    peer: u16,
    admin: u16,
    metrics: u16,
    /// The port of Synod for clients of etcd.
    etcd: u16,
    dir: PathBuf,
}

impl MemberConfig {
    fn arguments(
        &self,
        system: System,
        all: &[Self],
        tls_dir: Option<&Path>,
        is_production: bool,
    ) -> Vec<String> {
        let Self { number, client, peer, admin, metrics, etcd, dir } = self;
        let (name, dir) = (format!("node-{number}"), dir.display());
        let mut arguments = match system {
            System::Synod | System::Baseline | System::Log => vec![
                "node".to_owned(),
                format!("--name={name}"),
                format!("--data-dir={dir}"),
                format!("--client-listen=127.0.0.1:{client}"),
                format!("--peer-listen=127.0.0.1:{peer}"),
                format!("--admin-listen=127.0.0.1:{admin}"),
                format!("--metrics-listen=127.0.0.1:{metrics}"),
                format!("--etcd-listen=127.0.0.1:{etcd}"),
            ],
            System::Constant => vec![format!("127.0.0.1:{client}")],
            System::Etcd => {
                let peer_scheme = if is_production { "https" } else { "http" };
                let peers = all.iter().map(|member| {
                    format!("node-{}={peer_scheme}://127.0.0.1:{}", member.number, member.peer)
                });
                let scheme = if tls_dir.is_some() { "https" } else { "http" };
                vec![
                    format!("--name={name}"),
                    format!("--data-dir={dir}"),
                    format!("--listen-client-urls={scheme}://127.0.0.1:{client}"),
                    format!("--advertise-client-urls={scheme}://127.0.0.1:{client}"),
                    format!("--listen-peer-urls={peer_scheme}://127.0.0.1:{peer}"),
                    format!("--initial-advertise-peer-urls={peer_scheme}://127.0.0.1:{peer}"),
                    format!("--listen-metrics-urls=http://127.0.0.1:{metrics}"),
                    format!("--initial-cluster={}", peers.collect::<Vec<_>>().join(",")),
                    // Space for the history of all writes. By default, etcd rejects writes at 2 GB.
                    "--quota-backend-bytes=8589934592".to_owned(),
                    "--log-level=error".to_owned(),
                ]
            }
            System::Nats | System::NatsNoSync => {
                let routes = all.iter().map(|member| format!("nats://127.0.0.1:{}", member.peer));
                vec![
                    format!("--server_name={name}"),
                    "--jetstream".to_owned(),
                    format!("--store_dir={dir}"),
                    "--addr=127.0.0.1".to_owned(),
                    format!("--port={client}"),
                    format!("--http_port={metrics}"),
                    format!("--cluster_name={GROUP}"),
                    format!("--cluster=nats://127.0.0.1:{peer}"),
                    format!("--routes={}", routes.collect::<Vec<_>>().join(",")),
                ]
            }
        };
        match (system, tls_dir.map(Path::display)) {
            (System::Log, _) => arguments.push("--protocol=log".to_owned()),
            (System::Nats, _) => arguments.push("--config=tests/bench/nats/sync.conf".to_owned()),
            (System::Synod | System::Baseline, Some(tls)) => arguments.push(format!("--etcd-tls-dir={tls}")),
            (System::Etcd, Some(tls)) => arguments.extend([
                format!("--cert-file={tls}/tls.crt"),
                format!("--key-file={tls}/tls.key"),
                // As etcd recommends. If HTTP shares a port with TLS, gRPC runs on a slower server.
                format!("--listen-client-http-urls=https://127.0.0.1:{admin}"),
            ]),
            _ => {}
        }
        match (system, tls_dir.filter(|_| is_production).map(Path::display)) {
            (System::Synod | System::Baseline, Some(tls)) => arguments.extend([
                format!("--tls-dir={tls}"),
                // As for etcd, whose clients have no certificate.
                "--etcd-access=open".to_owned(),
                format!("--backup-url={}", self.dir.with_file_name("backup").display()),
                format!("--backup-id={GROUP}"),
                // Any secret file can be the key.
                format!("--backup-keys={tls}/tls.key"),
            ]),
            (System::Etcd, Some(tls)) => arguments.extend([
                format!("--peer-cert-file={tls}/tls.crt"),
                format!("--peer-key-file={tls}/tls.key"),
                format!("--peer-trusted-ca-file={tls}/ca.crt"),
                "--peer-client-cert-auth".to_owned(),
            ]),
            _ => {}
        }
        arguments
    }

    /// The file in which a [slow disk](slow_disk) records the syncs.
    fn trace(&self) -> PathBuf {
        self.dir.with_extension("syncs")
    }
}

/// Running members. They are killed when this is dropped.
pub(crate) struct Servers {
    pub(crate) system: System,
    pub(crate) partitions: u32,
    pub(crate) client: Client,
    /// The directory with the certificate of the members, if the client uses TLS.
    pub(crate) tls_dir: Option<PathBuf>,
    is_production: bool,
    members: Vec<MemberConfig>,
    children: Vec<Process>,
    pub(crate) register: Option<Register>,
    dir: PathBuf,
}

impl Servers {
    /// Starts the members with empty directories and waits for a leader. `partitions` applies to Synod only.
    pub(crate) fn start(
        binaries: &Binaries<'_>,
        system: System,
        dir: &Path,
        partitions: u32,
        turn: &Turn,
    ) -> anyhow::Result<Self> {
        let is_production = turn.set == Set::Production;
        let dir = std::path::absolute(dir)?.join("data");
        if dir.exists() {
            fs::remove_dir_all(&dir)?;
        }
        fs::create_dir_all(&dir)?;
        let members = members(&dir, if system == System::Log { 2 } else { 3 });
        let mut servers = Self {
            system,
            partitions,
            client: turn.client,
            tls_dir: (turn.client == Client::EtcdTls || is_production).then(|| dir.join("tls")),
            is_production,
            members: Vec::new(),
            children: Vec::new(),
            register: None,
            dir,
        };
        let certificates = Certificates::default();
        if let Some(dir) = &servers.tls_dir {
            // Synod's own client uses it too, because a baseline might not know certificates of clients.
            certificates.write(dir, &[&format!("synod://{NAMESPACE}/{GROUP}")]);
        }
        for member in &members {
            fs::create_dir_all(&member.dir)?;
            let program = binaries.server(system);
            let mut command = if is_production {
                slow_disk::command(&program, &member.trace())
            } else {
                Command::new(program)
            };
            command.args(member.arguments(system, &members, servers.tls_dir.as_deref(), is_production));
            command.args(binaries.further_arguments(system));
            // As the operator starts the nodes that partitions share.
            command.env("SYNOD_IN_SET", (partitions > 1).to_string());
            servers.children.push(Process::spawn(&mut command, member.dir.with_extension("log")));
        }
        servers.members = members;
        servers.wait_until(|member| TcpStream::connect(("127.0.0.1", member.client)).is_ok());
        if system == System::Log {
            let admins =
                (0..).map(|number| format!("node-{number}")).zip(servers.admin_endpoints()).collect();
            servers.register =
                Some(Register::start(format!("{NAMESPACE}/{GROUP}"), partitions as usize, admins));
        }
        if system.is_synod() {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(servers.bootstrap(&certificates));
        }
        let has = |metric, leaders| servers.sum(metric).is_some_and(|sum| sum >= f64::from(leaders));
        servers.wait_until(|member| match system {
            System::Synod | System::Baseline | System::Log => has("synod_replica_leader{", partitions),
            System::Etcd => has("etcd_server_has_leader ", 1),
            System::Constant => true,
            System::Nats | System::NatsNoSync => {
                get(member.metrics, "/healthz").is_ok_and(|response| response.status == 200)
            }
        });
        let share = f64::from(partitions / servers.members.len() as u32);
        servers.wait_until(|member| {
            !system.is_synod()
                || system == System::Log
                || metric(member, "synod_replica_leader{") >= Some(share)
        });
        if is_production && system.is_synod() {
            eventually_blocking("the backup runs", || has("synod_backup_uploaded_bytes_total{", 1));
        }
        Ok(servers)
    }

    fn wait_until(&self, condition: impl Fn(&MemberConfig) -> bool) {
        eventually_blocking("the members are ready", || self.members.iter().all(&condition));
    }

    /// Bootstraps all partitions on all nodes, at the highest feature level that their program supports.
    async fn bootstrap(&self, certificates: &Certificates) {
        let settings = Bootstrap {
            group: format!("{NAMESPACE}/{GROUP}"),
            partitions: self.partitions,
            // Allow the sessions of the load generator in addition to the idle ones, and as much history as etcd.
            limits: Some((&Limits { sessions: 1_000_000, state_bytes: 8 << 30, ..Limits::default() }).into()),
            bootstrapped_ms: 1,
            // The program can be that of the last release.
            feature_level: FeatureLevel::OLDEST_SERVED,
        };
        let administrator = certificates.issue(&[&format!("synod://{}/admin", settings.group)]);
        let contact = |it: &MemberConfig| {
            let [client, peer, admin] =
                [it.client, it.peer, it.admin].map(|port| format!("127.0.0.1:{port}"));
            let admin = if self.is_production {
                certificates.endpoint(admin, Some(&administrator))
            } else {
                endpoint(admin)
            };
            Contact::new(format!("node-{}", it.number), client, peer, &admin)
        };
        let nodes: Vec<_> = self.members.iter().map(contact).collect();
        for partition in 0..self.partitions {
            settings.run(&nodes, partition).await;
            let replica =
                eventually("the replica runs", async || nodes[0].running_replica(partition).await).await;
            let level = replica.supported_feature_level;
            let request = RaiseFeatureLevelRequest { group: settings.group.clone(), partition, level };
            let mut admins = nodes.iter().map(|node| node.admin.clone()).cycle();
            let raise = async || admins.next().unwrap().raise_feature_level(request.clone()).await;
            eventually("the leader raises the feature level", raise).await;
        }
    }

    pub(crate) fn endpoints(&self) -> Vec<String> {
        let is_gateway = self.client != Client::Own && self.system.is_synod();
        let port = |member: &MemberConfig| if is_gateway { member.etcd } else { member.client };
        self.members.iter().map(|member| format!("127.0.0.1:{}", port(member))).collect()
    }

    /// The addresses for each system's own client.
    pub(crate) fn client_endpoints(&self) -> Vec<String> {
        self.members.iter().map(|member| format!("127.0.0.1:{}", member.client)).collect()
    }

    /// The addresses for administrators.
    pub(crate) fn admin_endpoints(&self) -> Vec<String> {
        self.members.iter().map(|member| format!("127.0.0.1:{}", member.admin)).collect()
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        self.children.iter().map(Process::id).collect()
    }

    /// The files with the syncs of each member, if its disk is [slow](slow_disk).
    pub(crate) fn traces(&self) -> Vec<PathBuf> {
        self.members.iter().filter(|_| self.is_production).map(MemberConfig::trace).collect()
    }

    /// The writes to the state store of all members of Synod so far, and the commands that they have applied.
    pub(crate) fn store_writes_and_commands(&self) -> Option<[f64; 2]> {
        let sum = |name| self.system.is_synod().then(|| self.sum(name))?;
        Some([sum("synod_replica_store_writes{")?, sum("synod_replica_applied_index{")?])
    }

    /// The address of the member of Synod or etcd that is leader.
    pub(crate) fn leader(&self) -> anyhow::Result<String> {
        Ok(self.client_endpoints().swap_remove(self.leader_number()?))
    }

    /// The position of that member in the lists.
    pub(crate) fn leader_number(&self) -> anyhow::Result<usize> {
        let name = if self.system.is_synod() { "synod_replica_leader{" } else { "etcd_server_is_leader " };
        self.members.iter().position(|member| metric(member, name) >= Some(1.0)).context("there is no leader")
    }

    /// The sum of a metric over all members; `None` if a member does not respond.
    fn sum(&self, name: &str) -> Option<f64> {
        self.members.iter().map(|member| metric(member, name)).sum()
    }

    /// Stops the members and removes their data.
    pub(crate) fn stop(mut self) -> anyhow::Result<()> {
        if self.is_production && self.system.is_synod() {
            let errors = self.sum("synod_backup_errors_total{");
            ensure!(errors == Some(0.0), "the backup has failed: see the logs in {}", self.dir.display());
        }
        self.children.clear();
        fs::remove_dir_all(&self.dir).context("cannot remove the data")
    }
}

/// Members with free ports.
fn members(dir: &Path, count: usize) -> Vec<MemberConfig> {
    let member = |(number, first): (usize, u16)| {
        let [client, peer, admin, metrics, etcd] = [0, 1, 2, 3, 4].map(|offset| first + offset);
        MemberConfig { number, client, peer, admin, metrics, etcd, dir: dir.join(format!("node-{number}")) }
    };
    // One block for the whole run, because only one system runs at a time.
    static FIRST: OnceLock<u16> = OnceLock::new();
    (0..count).zip((*FIRST.get_or_init(|| ports::reserve_for(dir))..).step_by(5)).map(member).collect()
}

/// The sum of the series of a member that start with `name`; `None` if it does not respond.
fn metric(member: &MemberConfig, name: &str) -> Option<f64> {
    let metrics = get(member.metrics, "/metrics").ok()?.body;
    let lines = metrics.lines().filter(|line| line.starts_with(name));
    Some(lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum())
}

fn get(port: u16, path: &str) -> Result<http::Response, String> {
    http::get_blocking(format!("127.0.0.1:{port}"), path)
}
