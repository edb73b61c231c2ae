//! Runs the members of one system as processes with separate directories.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use serde::{Deserialize, Serialize};
use synod_client::admin::{Admin, BootstrapRequest, Member, MemberRole, ReplicaName};
use synod_tests::running::{Register, raise_feature_level};
use synod_types::{Limits, PartitionId, slot_count};

use crate::Arguments;
use crate::cases::Set;

/// The group in Synod.
pub(crate) const NAMESPACE: &str = "default";
pub(crate) const GROUP: &str = "bench";

/// Maximum time for members to become ready.
const TIMEOUT: Duration = Duration::from_secs(60);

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
}

impl System {
    pub(crate) const fn is_synod(self) -> bool {
        matches!(self, Self::Synod | Self::Baseline | Self::Log)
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
    /// Builds the Go programs that the sets need, if Go is installed.
    pub(crate) fn new(arguments: &'a Arguments, sets: &[Set]) -> anyhow::Result<Self> {
        let mut systems = vec![System::Synod, System::Baseline, System::Log, System::Etcd];
        systems.retain(|system| sets.iter().any(|set| set.systems().contains(system)));
        systems.retain(|&system| system != System::Baseline || arguments.baseline.is_some());
        systems.retain(|system| system.is_synod() || !arguments.alone);
        let has_go = Command::new("go").arg("version").output().is_ok();
        let with_etcd = systems.contains(&System::Etcd);
        let builds = [
            (with_etcd, "etcd", "./server"),
            (with_etcd || sets.iter().any(|set| set.uses_etcd_client()), "etcd", "./load"),
        ];
        for (_, module, package) in builds.into_iter().filter(|(is_needed, ..)| *is_needed) {
            if !has_go {
                println!(
                    "Measuring only Synod with its own client: the rest requires Go, see https://go.dev/dl"
                );
                systems.retain(|system| system.is_synod());
                break;
            }
            println!("building {package} in tests/bench/{module}");
            let bin = std::path::absolute(&arguments.dir)?.join("bin");
            fs::create_dir_all(&bin)?;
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
            // With a directory, a name is not searched in the PATH.
            (System::Baseline, Some(baseline)) => Path::new(".").join(baseline),
            _ => Path::new(".").join(&self.arguments.synod),
        }
    }

    /// The load generator of a system.
    pub(crate) fn load(&self, system: System) -> PathBuf {
        match system {
            System::Synod | System::Baseline | System::Log => self.server(system),
            System::Etcd => self.arguments.dir.join("bin/load"),
        }
    }

    /// The arguments of the members that the user has added.
    fn further_arguments(&self, system: System) -> &[String] {
        match system {
            System::Synod | System::Log => &self.arguments.node_argument,
            System::Baseline => &self.arguments.baseline_argument,
            System::Etcd => &[],
        }
    }

    /// The arguments of a member of each system, for the saved results.
    pub(crate) fn configurations(&self) -> Vec<(System, Vec<String>)> {
        let member =
            MemberConfig { number: 0, client: 1, peer: 2, admin: 3, metrics: 4, etcd: 5, dir: "DIR".into() };
        let configuration = |&system: &System| {
            let mut arguments = member.arguments(system, std::slice::from_ref(&member));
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
    fn arguments(&self, system: System, all: &[Self]) -> Vec<String> {
        let Self { number, client, peer, admin, metrics, etcd, dir } = self;
        let (name, dir) = (format!("node-{number}"), dir.display());
        match system {
            System::Log => [self.arguments(System::Synod, all), vec!["--protocol=log".to_owned()]].concat(),
            System::Synod | System::Baseline => vec![
                "node".to_owned(),
                format!("--name={name}"),
                format!("--data-dir={dir}"),
                format!("--client-listen=127.0.0.1:{client}"),
                format!("--peer-listen=127.0.0.1:{peer}"),
                format!("--admin-listen=127.0.0.1:{admin}"),
                format!("--metrics-listen=127.0.0.1:{metrics}"),
                format!("--etcd-listen=127.0.0.1:{etcd}"),
            ],
            System::Etcd => {
                let peers = all
                    .iter()
                    .map(|member| format!("node-{}=http://127.0.0.1:{}", member.number, member.peer));
                vec![
                    format!("--name={name}"),
                    format!("--data-dir={dir}"),
                    format!("--listen-client-urls=http://127.0.0.1:{client}"),
                    format!("--advertise-client-urls=http://127.0.0.1:{client}"),
                    format!("--listen-peer-urls=http://127.0.0.1:{peer}"),
                    format!("--initial-advertise-peer-urls=http://127.0.0.1:{peer}"),
                    format!("--listen-metrics-urls=http://127.0.0.1:{metrics}"),
                    format!("--initial-cluster={}", peers.collect::<Vec<_>>().join(",")),
                    // Space for the history of all writes. By default, etcd rejects writes at 2 GB.
                    "--quota-backend-bytes=8589934592".to_owned(),
                    "--log-level=error".to_owned(),
                ]
            }
        }
    }
}

/// Running members. They are killed when this is dropped.
pub(crate) struct Servers {
    pub(crate) system: System,
    pub(crate) partitions: u32,
    /// Whether the load generator for etcd is used, also for Synod.
    pub(crate) serves_etcd_clients: bool,
    members: Vec<MemberConfig>,
    children: Vec<Child>,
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
        serves_etcd_clients: bool,
    ) -> anyhow::Result<Self> {
        let dir = std::path::absolute(dir)?.join("data");
        if dir.exists() {
            fs::remove_dir_all(&dir)?;
        }
        let members = members(&dir, if system == System::Log { 2 } else { 3 })?;
        let mut servers = Self {
            system,
            partitions,
            serves_etcd_clients,
            members: Vec::new(),
            children: Vec::new(),
            register: None,
            dir,
        };
        for member in &members {
            fs::create_dir_all(&member.dir)?;
            let log = fs::File::create(member.dir.with_extension("log"))?;
            let child = Command::new(binaries.server(system))
                .args(member.arguments(system, &members))
                .args(binaries.further_arguments(system))
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(log)
                .spawn()?;
            servers.children.push(child);
        }
        servers.members = members;
        servers.wait_until(|member| TcpStream::connect(("127.0.0.1", member.client)).is_ok())?;
        if system.is_synod() {
            tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
                for partition in 0..partitions {
                    servers.bootstrap(partition, partitions).await?;
                }
                anyhow::Ok(())
            })?;
        }
        if system == System::Log {
            let admins =
                (0..).map(|number| format!("node-{number}")).zip(servers.admin_endpoints()).collect();
            servers.register =
                Some(Register::start(format!("{NAMESPACE}/{GROUP}"), partitions as usize, admins));
        }
        let leader = match system {
            System::Synod | System::Baseline | System::Log => "synod_replica_leader{",
            System::Etcd => "etcd_server_has_leader ",
        };
        let leaders = if system == System::Etcd { 1.0 } else { f64::from(partitions) };
        servers.wait_until(|_| servers.sum(leader).is_some_and(|sum| sum >= leaders))?;
        if system.is_synod() {
            servers.raise_feature_level(partitions)?;
        }
        Ok(servers)
    }

    fn raise_feature_level(&self, partitions: u32) -> anyhow::Result<()> {
        let group = format!("{NAMESPACE}/{GROUP}");
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            let admins = self.members.iter().map(|member| Admin::new(&format!("127.0.0.1:{}", member.admin)));
            let admins: Vec<_> = admins.collect::<Result<_, _>>()?;
            for partition in (0..partitions).map(PartitionId) {
                raise_feature_level(&admins, ReplicaName { group: &group, partition }).await;
            }
            Ok(())
        })
    }

    fn wait_until(&self, condition: impl Fn(&MemberConfig) -> bool) -> anyhow::Result<()> {
        let begin = Instant::now();
        while !self.members.iter().all(&condition) {
            if begin.elapsed() > TIMEOUT {
                bail!("the members are not ready; see the logs in {}", self.dir.display());
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(())
    }

    /// Bootstraps one partition on all nodes.
    async fn bootstrap(&self, partition: u32, partitions: u32) -> anyhow::Result<()> {
        let group = format!("{NAMESPACE}/{GROUP}");
        let replica = ReplicaName { group: &group, partition: PartitionId(partition) };
        let (mut admins, mut members) = (Vec::new(), Vec::new());
        for member in &self.members {
            let admin = Admin::new(&format!("127.0.0.1:{}", member.admin))?;
            members.push(Member {
                id: admin.prepare(replica).await?.member.get(),
                node: format!("node-{}", member.number),
                peer_address: format!("127.0.0.1:{}", member.peer),
                client_address: format!("127.0.0.1:{}", member.client),
                role: MemberRole::Voter.into(),
            });
            admins.push(admin);
        }
        let request = BootstrapRequest {
            group: group.clone(),
            partition,
            members,
            partitions,
            slots: slot_count(partitions)?,
            // Allow the sessions of the load generator in addition to the idle ones, and as much history as etcd.
            limits: Some((&Limits { sessions: 1_000_000, state_bytes: 8 << 30, ..Limits::default() }).into()),
            bootstrapped_ms: 1,
            accept_quorum: 0,
        };
        for admin in admins {
            admin.bootstrap(request.clone()).await?;
        }
        Ok(())
    }

    pub(crate) fn endpoints(&self) -> Vec<String> {
        let is_gateway = self.serves_etcd_clients && self.system.is_synod();
        let port = |member: &MemberConfig| if is_gateway { member.etcd } else { member.client };
        self.members.iter().map(|member| format!("127.0.0.1:{}", port(member))).collect()
    }

    /// The addresses for administrators.
    pub(crate) fn admin_endpoints(&self) -> Vec<String> {
        self.members.iter().map(|member| format!("127.0.0.1:{}", member.admin)).collect()
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        self.children.iter().map(Child::id).collect()
    }

    /// Number of log syncs by all members so far, according to their metrics.
    pub(crate) fn syncs(&self) -> Option<u64> {
        let name = match self.system {
            System::Synod | System::Baseline | System::Log => "synod_replica_log_sync_seconds_count{",
            System::Etcd => "etcd_disk_wal_fsync_duration_seconds_count ",
        };
        self.sum(name).map(|syncs| syncs as u64)
    }

    /// The address of the Synod member that is leader.
    pub(crate) fn leader(&self) -> anyhow::Result<String> {
        let leads = |member: &&MemberConfig| {
            let metrics = get_metrics(member.metrics).unwrap_or_default();
            metrics.lines().any(|line| line.starts_with("synod_replica_leader{") && line.ends_with(" 1"))
        };
        let leader = self.members.iter().find(leads).context("there is no leader")?;
        Ok(format!("127.0.0.1:{}", leader.client))
    }

    /// The sum of a metric over all members; `None` if a member does not respond.
    fn sum(&self, name: &str) -> Option<f64> {
        let mut sum = 0.0;
        for member in &self.members {
            let metrics = get_metrics(member.metrics).ok()?;
            let lines = metrics.lines().filter(|line| line.starts_with(name));
            sum += lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum::<f64>();
        }
        Some(sum)
    }

    /// Stops the members and removes their data.
    pub(crate) fn stop(mut self) -> anyhow::Result<()> {
        self.kill();
        fs::remove_dir_all(&self.dir).context("cannot remove the data")
    }

    fn kill(&mut self) {
        for child in &mut self.children {
            // The process might have ended by itself.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Members with free ports.
fn members(dir: &Path, count: usize) -> anyhow::Result<Vec<MemberConfig>> {
    // Hold all ports until all are known, so that they differ.
    let ports: Vec<_> = (0..5 * count).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<_, _>>()?;
    let ports: Vec<_> =
        ports.iter().map(|port| Ok(port.local_addr()?.port())).collect::<std::io::Result<_>>()?;
    let member = |(number, ports): (usize, &[u16])| MemberConfig {
        number,
        client: ports[0],
        peer: ports[1],
        admin: ports[2],
        metrics: ports[3],
        etcd: ports[4],
        dir: dir.join(format!("node-{number}")),
    };
    Ok(ports.chunks_exact(5).enumerate().map(member).collect())
}

fn get_metrics(port: u16) -> anyhow::Result<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}
