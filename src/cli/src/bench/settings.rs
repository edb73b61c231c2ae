//! The options of `synod bench`.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::bail;
use serde::Serialize;

use super::connect::Target;
use super::keys::Distribution;
use super::mix::Mix;
use super::operation;
use crate::output::Printing;

/// Measure the throughput and latency of a group under load.
///
/// By default, each client starts an operation when its previous one has ended (closed loop). This measures the maximum
/// throughput. With --rate, operations start at a fixed rate (open loop). This measures the latency at that load, from
/// the scheduled start of each operation.
///
/// The benchmark writes to primitives of the application "synod-bench" whose names start with "bench". It does not
/// delete them.
#[derive(clap::Args)]
#[command(after_long_help = EXAMPLES)]
pub struct Arguments {
    #[arg(
        long,
        value_name = "OP=WEIGHT,...",
        default_value = "put=1",
        help = "Operations and their weights",
        long_help = operation::help()
    )]
    mix: Mix,

    /// Number of clients, which is the maximum number of concurrent operations.
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    clients: u32,

    /// Number of connections that the clients share. Each connection has its own session.
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    connections: u32,

    /// Number of operations to start per second [default: as many as the clients can do].
    #[arg(long, value_name = "PER_SECOND", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,

    /// Duration of the measurement, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=86_400))]
    duration_s: u32,

    /// Duration of the warm-up before the measurement, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 2, value_parser = clap::value_parser!(u32).range(..=86_400))]
    warmup_s: u32,

    /// Number of keys in the map.
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..=1_000_000_000))]
    keys: u64,

    /// Size of a key in bytes, 1 to 4096.
    #[arg(long, value_name = "BYTES", default_value_t = 64, value_parser = crate::size::<u16>(1..=4096))]
    key_bytes: u16,

    /// Size of a value in bytes, at most 4 MiB.
    #[arg(long, value_name = "BYTES", default_value_t = 256, value_parser = crate::size::<u32>(0..=4 << 20))]
    value_bytes: u32,

    /// Distribution of the keys.
    #[arg(long, value_name = "DISTRIBUTION", default_value = "uniform")]
    distribution: Distribution,

    /// Number of counters, locks, queues and lists to use [default: one per client].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    names: Option<u32>,

    /// Write all keys of the map before the warm-up.
    #[arg(long)]
    fill: bool,

    /// Number of watchers of the map during the run.
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=1_000_000))]
    watchers: u32,

    /// Prefix of the watched keys. Keys are numbers with leading zeros.
    #[arg(long, value_name = "PREFIX", default_value = "0")]
    watch_prefix: String,

    /// Number of idle sessions during the run, on the first partition.
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=10_000_000))]
    sessions: u32,

    /// Timeout of the idle sessions, in seconds. Each sends four keep-alives per timeout.
    #[arg(long, value_name = "SECONDS", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=86_400))]
    session_timeout_s: u32,

    /// ID of a server process whose CPU, memory and disk usage is reported. Can be repeated [default: the processes on
    /// this host that listen on the addresses of the group].
    #[arg(long, value_name = "PID")]
    pid: Vec<u32>,

    /// Seed for the choice of keys and values.
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    seed: u64,

    // After the other options, which would otherwise be listed under the heading of these.
    #[command(flatten)]
    target: Target,

    /// HTML file to write, with the report and plots of throughput and latency.
    #[arg(long, value_name = "FILE", help_heading = "Output options")]
    html: Option<PathBuf>,

    /// Print no progress messages.
    #[arg(long, short, help_heading = "Output options")]
    quiet: bool,

    #[command(flatten)]
    printing: Printing,
}

const EXAMPLES: &str = "\
Examples:
  # Maximum write throughput of the group of `synod dev`
  synod bench
  # 10% writes, 90% reads
  synod bench --mix put=1,get=9 --clients 256 --connections 16
  # Latency at 10,000 writes per second
  synod bench --rate 10000 --clients 10000
  # Messages per second through one queue
  synod bench --mix queue --names 1
  # 16 clients that compete for one lock
  synod bench --mix lock=1 --clients 16 --names 1
  # Writes while 1,000 watchers wait for other keys
  synod bench --watchers 1000 --watch-prefix other
  # Cost of 100,000 idle sessions
  synod bench --rate 1 --clients 1 --sessions 100000
  # Without a controller
  synod bench --endpoints 127.0.0.1:5678,127.0.0.1:5688,127.0.0.1:5698 --group sample --partitions 3";

/// The validated options of `synod bench`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Settings {
    #[serde(skip)]
    pub(super) target: Target,
    pub(super) mix: Mix,
    pub(super) clients: usize,
    pub(super) connections: usize,
    #[serde(rename = "ratePerSecond")]
    pub(super) rate: Option<u32>,
    #[serde(skip)]
    pub(super) duration: Duration,
    #[serde(skip)]
    pub(super) warmup: Duration,
    pub(super) keys: u64,
    pub(super) key_bytes: usize,
    pub(super) value_bytes: usize,
    pub(super) distribution: Distribution,
    pub(super) names: usize,
    pub(super) fill: bool,
    pub(super) watchers: usize,
    pub(super) watch_prefix: String,
    pub(super) sessions: usize,
    #[serde(skip)]
    pub(super) session_timeout: Duration,
    #[serde(skip)]
    pub(super) pids: Vec<u32>,
    pub(super) seed: u64,
    #[serde(skip)]
    pub(super) html: Option<PathBuf>,
    #[serde(skip)]
    pub(super) quiet: bool,
    #[serde(skip)]
    pub(super) printing: Printing,
}

impl Arguments {
    pub(super) fn resolve(self) -> anyhow::Result<Settings> {
        let last_key = self.keys.saturating_sub(1).to_string();
        let key_bytes = usize::from(self.key_bytes);
        if last_key.len() > key_bytes {
            bail!(
                "{} keys need more than {key_bytes} bytes per key: use --key-bytes {} or more",
                self.keys,
                last_key.len()
            );
        }
        let clients = usize::try_from(self.clients)?;
        Ok(Settings {
            target: self.target,
            mix: self.mix,
            clients,
            connections: usize::try_from(self.connections)?.min(clients),
            rate: self.rate,
            duration: Duration::from_secs(self.duration_s.into()),
            warmup: Duration::from_secs(self.warmup_s.into()),
            keys: self.keys,
            key_bytes,
            value_bytes: usize::try_from(self.value_bytes)?,
            distribution: self.distribution,
            names: usize::try_from(self.names.unwrap_or(self.clients))?,
            fill: self.fill,
            watchers: usize::try_from(self.watchers)?,
            watch_prefix: self.watch_prefix,
            sessions: usize::try_from(self.sessions)?,
            session_timeout: Duration::from_secs(self.session_timeout_s.into()),
            pids: self.pid,
            seed: self.seed,
            html: self.html,
            quiet: self.quiet,
            printing: self.printing,
        })
    }
}
