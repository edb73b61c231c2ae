//! The loads.

use std::process::Command;

use clap::ValueEnum;
use rustix::process::Signal;

use crate::Arguments;
use crate::disturbance::Disturbance;
use crate::servers::{Binaries, GROUP, NAMESPACE, Servers, System};

/// A set of loads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Set {
    /// Loads that both systems support, each with its own client.
    Compare,
    /// Puts to 1, 4 and 16 partitions on the same nodes. Synod only.
    Partitions,
    /// How long clients of Synod and etcd wait after the leader is killed or paused.
    Failover,
    /// The API of etcd v3 on both systems and on servers that answer with constants, with the same client.
    Etcd,
    /// The requests of kube-apiserver on Synod and etcd, with the same client and TLS.
    Kubernetes,
    /// The memory of Synod and etcd at equal request rates.
    Memory,
    /// A stream and a queue, compared with NATS with and without syncs.
    Streams,
    /// The types of primitives, compared with the map. Synod only.
    Types,
    /// The puts of each SDK, compared with the client of etcd in its language. Needs Python and Node.
    Sdks,
    /// Protocol Log with two replicas, compared with Raft with three.
    Protocols,
    /// Syncs that take 2 ms longer, TLS, a backup and four partitions, compared with etcd and NATS. Needs strace.
    Production,
    /// The cost of a write depending on the number of clients, value sizes, keys, watchers and sessions. Synod only.
    Growth,
    /// Overload and disturbances: a client with large values, a watch that is never read, snapshots. Synod only.
    Bad,
    /// The put of one client, to compare with the limits of the host. Part of every run.
    #[value(skip)]
    Floor,
}

impl Set {
    /// The selected loads of the set, in order.
    fn cases(self, arguments: &Arguments) -> Vec<&'static Case> {
        let all = match self {
            Self::Compare => COMPARE,
            Self::Partitions => PARTITION_COUNTS,
            Self::Failover => FAILOVER,
            Self::Etcd => ETCD,
            Self::Kubernetes => KUBERNETES,
            Self::Memory => MEMORY,
            Self::Streams => STREAMS,
            Self::Types => TYPES,
            Self::Sdks => SDKS,
            Self::Protocols => PROTOCOLS,
            Self::Production => PRODUCTION,
            Self::Growth => GROWTH,
            Self::Bad => BAD,
            Self::Floor => &[Case::FLOOR],
        };
        let is_selected = |case: &&Case| {
            let has_any = |texts: &[String]| texts.iter().any(|text| case.name.contains(text.as_str()));
            (arguments.only.is_empty() || has_any(&arguments.only)) && !has_any(&arguments.skip)
        };
        let any = all.iter().any(|case| is_selected(&case));
        // The other rates of their sets are compared with these.
        let is_needed = |case: &&Case| any && [MAP_PUT, RUST_PUT, ONE_PARTITION].contains(&case.name);
        all.iter().filter(|case| is_selected(case) || is_needed(case)).collect()
    }

    /// The systems that the set measures.
    pub(crate) const fn systems(self) -> &'static [System] {
        match self {
            Self::Compare | Self::Failover | Self::Kubernetes | Self::Memory | Self::Sdks => {
                &[System::Synod, System::Baseline, System::Etcd]
            }
            Self::Etcd => &[System::Synod, System::Baseline, System::Constant, System::Etcd],
            Self::Streams => &[System::Synod, System::Baseline, System::Nats, System::NatsNoSync],
            Self::Protocols => &[System::Synod, System::Baseline, System::Log],
            Self::Production => &[System::Synod, System::Baseline, System::Etcd, System::Nats],
            Self::Partitions | Self::Types | Self::Growth | Self::Bad | Self::Floor => {
                &[System::Synod, System::Baseline]
            }
        }
    }

    /// The turns with the selected loads.
    pub(crate) fn turns(self, arguments: &Arguments) -> Vec<Turn> {
        let cases = self.cases(arguments).into_iter();
        let mut loads = cases.map(|case| Load::of(case, arguments.seconds, arguments.keys)).peekable();
        if matches!(self, Self::Partitions | Self::Failover | Self::Kubernetes | Self::Memory | Self::Streams)
        {
            // Each load gets new members, so that no other load adds to their memory.
            return loads
                .map(|load| Turn { set: self, client: load.case.client(), loads: vec![load] })
                .collect();
        }
        if self == Self::Production {
            let loads: Vec<_> = loads.collect();
            let members = |load: &Load<'_>| (load.case.partitions, load.case.client(), load.case.operation);
            let turn = |loads: &[Load<'static>]| {
                let mut loads = loads.to_vec();
                loads[0].fill = loads[0].case.operation == "put";
                Turn { set: self, client: loads[0].case.client(), loads }
            };
            return loads.chunk_by(|one, next| members(one) == members(next)).map(turn).collect();
        }
        let Some(client) = loads.peek().map(|load| load.case.client()) else { return Vec::new() };
        let fill = Load { fill: true, ..Load::of(&Case::FILL, 1, arguments.keys) };
        vec![Turn { set: self, client, loads: std::iter::once(fill).chain(loads).collect() }]
    }
}

/// The loads that run in order on the same members.
pub(crate) struct Turn {
    pub(crate) set: Set,
    pub(crate) client: Client,
    pub(crate) loads: Vec<Load<'static>>,
}

impl Turn {
    /// Whether a load generator is a Go program.
    pub(crate) fn needs_go(&self) -> bool {
        self.set == Set::Sdks || (self.client != Client::Own && self.set != Set::Failover)
    }

    /// A short turn for the put of one client.
    pub(crate) fn floor() -> Self {
        Self { set: Set::Floor, client: Client::Own, loads: vec![Load::of(&Case::FLOOR, 1, 1_000)] }
    }
}

/// The client that sends a load.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Client {
    /// Each system's own.
    Own,
    /// That of etcd, also for Synod.
    Etcd,
    /// That of etcd, with TLS.
    EtcdTls,
}

/// A load for the generators of all systems in its set.
#[derive(Clone, Copy)]
pub(crate) struct Case {
    pub(crate) name: &'static str,
    operation: &'static str,
    /// 0 for no operations during the measurement.
    clients: u32,
    /// Number of keys, which are written before a measurement without a rate; 0 for the default of the run.
    keys: u64,
    value_bytes: u32,
    /// Number of locks or queues; 0 for one per client.
    names: u32,
    watchers: u32,
    watch_prefix: &'static str,
    /// Number of idle sessions. Synod only.
    sessions: u32,
    /// Operations per second; 0 for no limit.
    pub(crate) rate: u32,
    /// The disturbance during the load.
    pub(crate) disturbance: Disturbance,
    /// Further options of the load generator for etcd.
    etcd: &'static [&'static str],
    /// The language of the load generator, for the script `sdk`.
    pub(crate) language: Option<&'static str>,
    /// Whether it must run long enough for snapshots, reused segments and a full history.
    is_steady: bool,
    warmup_seconds: u32,
    /// Number of partitions, if not that of the run.
    pub(crate) partitions: Option<u32>,
    /// The signal for the leader, if this measures a failover.
    pub(crate) signal: Option<Signal>,
}

const fn case(name: &'static str, operation: &'static str, clients: u32) -> Case {
    Case {
        name,
        operation,
        clients,
        keys: 0,
        value_bytes: 256,
        names: 0,
        watchers: 0,
        watch_prefix: "",
        sessions: 0,
        rate: 0,
        disturbance: Disturbance::Nothing,
        etcd: &[],
        language: None,
        is_steady: false,
        warmup_seconds: 2,
        partitions: None,
        signal: None,
    }
}

const fn steady(name: &'static str, operation: &'static str, clients: u32) -> Case {
    Case { is_steady: true, ..case(name, operation, clients) }
}

/// How the names of the loads for partitions begin, and the load that they are compared with.
pub(crate) const PARTITIONS: &str = "partitions: ";
pub(crate) const ONE_PARTITION: &str = "partitions: 1";

const fn partitions(name: &'static str, count: u32) -> Case {
    Case { partitions: Some(count), keys: 100_000, ..steady(name, "put", 64) }
}

const PARTITION_COUNTS: &[Case] =
    &[partitions(ONE_PARTITION, 1), partitions("partitions: 4", 4), partitions("partitions: 16", 16)];

const FAILOVER: &[Case] = &[
    Case { signal: Some(Signal::KILL), partitions: Some(1), ..case("failover: leader killed", "put", 1) },
    Case { signal: Some(Signal::STOP), partitions: Some(1), ..case("failover: leader paused", "put", 1) },
];

const COMPARE: &[Case] = &[
    case("put, 1 client", "put", 1),
    steady("put, 64 clients", "put", 64),
    case("put, 256 clients", "put", 256),
    case("get, 64 clients", "get", 64),
    case("get, 256 clients", "get", 256),
    case("sequential get, 64", "get-sequential", 64),
    case("lock pair, 64 locks", "lock", 64),
    Case { names: 1, ..case("lock pair, 16 on one", "lock", 16) },
    Case { watchers: 1_000, watch_prefix: "other", ..case("put, 1000 watch others", "put", 64) },
    Case { watchers: 1_000, watch_prefix: "0", ..case("put, 1000 watch these", "put", 64) },
    Case { sessions: 100_000, rate: 10, ..case("100000 sessions", "put", 1) },
];

const ETCD_PUT: &str = "etcd API: put, 64 clients";
const ETCD_GET: &str = "etcd API: range, 1 key";

/// The leases are last, because they expire only after the load.
const ETCD: &[Case] = &[
    case("etcd API: memory of all keys", "put", 0),
    steady(ETCD_PUT, "put", 64),
    case("etcd API: put, 256 clients", "put", 256),
    case(ETCD_GET, "get", 64),
    Case { etcd: &["--range", "100"], ..case("etcd API: range, 100 keys", "get", 64) },
    Case {
        watch_prefix: "0",
        etcd: &["--watch-members"],
        ..steady("etcd API: put, watchers on every member", "put", 64)
    },
    Case { watchers: 1_000, watch_prefix: "0", ..case("etcd API: 1000 watchers", "put", 64) },
    Case { etcd: &["--compact"], ..case("etcd API: compaction", "put", 64) },
    Case { etcd: &["--versions", "5"], ..case("etcd API: memory, 5 versions", "put", 0) },
    Case { etcd: &["--leases", "100000"], ..case("etcd API: 100000 leases", "put", 0) },
];

/// Loads that differ only for Synod. etcd runs one of each list in a round, and the result counts for all.
pub(crate) const SAME_ON_ETCD: [&[&str]; 9] = [
    &["put, 64 clients", ETCD_PUT],
    &["put, 256 clients", "etcd API: put, 256 clients"],
    &["get, 64 clients", ETCD_GET],
    &["put, 1000 watch these", "etcd API: 1000 watchers"],
    &["put, 1000 a second", "etcd API: put, 1000 a second"],
    &PUTS_OF_1,
    &PUTS_OF_8,
    &PUTS_OF_64,
    &PUTS_AT_RATE,
];

/// The puts of the set for production: to 4 partitions, to 1 partition, and through the etcd API.
pub(crate) const PUTS_OF_1: [&str; 3] = [
    "production: 4 partitions, 1 client",
    "production: 1 partition, 1 client",
    "production: etcd API, 1 client",
];
pub(crate) const PUTS_OF_8: [&str; 3] = [
    "production: 4 partitions, 8 clients",
    "production: 1 partition, 8 clients",
    "production: etcd API, 8 clients",
];
pub(crate) const PUTS_OF_64: [&str; 3] = [
    "production: 4 partitions, 64 clients",
    "production: 1 partition, 64 clients",
    "production: etcd API, 64 clients",
];
const PUTS_AT_RATE: [&str; 2] =
    ["production: 4 partitions, 1000 a second", "production: etcd API, 1000 a second"];

const fn production(name: &'static str, partitions: u32, clients: u32) -> Case {
    Case { partitions: Some(partitions), warmup_seconds: 1, ..case(name, "put", clients) }
}

/// Adjacent loads with the same partitions, client and operation share their members.
const PRODUCTION: &[Case] = &[
    production(PUTS_OF_1[0], 4, 1),
    production(PUTS_OF_8[0], 4, 8),
    production(PUTS_OF_64[0], 4, 64),
    Case { rate: 1_000, ..production(PUTS_AT_RATE[0], 4, 64) },
    production(PUTS_OF_1[1], 1, 1),
    production(PUTS_OF_8[1], 1, 8),
    production(PUTS_OF_64[1], 1, 64),
    production(PUTS_OF_1[2], 4, 1),
    production(PUTS_OF_8[2], 4, 8),
    production(PUTS_OF_64[2], 4, 64),
    Case { rate: 1_000, ..production(PUTS_AT_RATE[1], 4, 64) },
    Case { operation: "stream", ..production("production: stream, 1 client", 4, 1) },
    Case { operation: "stream", ..production("production: stream, 64 clients", 4, 64) },
];

/// Conditional updates of 2 KiB objects, with a watch on every member and periodic compaction.
const fn kubernetes(name: &'static str, clients: u32) -> Case {
    let etcd = &["--watch-members", "--compact-every", "2s"];
    Case { keys: 10_000, value_bytes: 2 << 10, watch_prefix: "0", etcd, ..case(name, "update", clients) }
}

const KUBERNETES: &[Case] =
    &[kubernetes("kubernetes: update, 1 client", 1), kubernetes("kubernetes: update, 64 clients", 64)];

/// The keys are not written first, because each system would do that at its own rate.
const MEMORY: &[Case] = &[
    Case { keys: 10_000, rate: 1_000, ..case("put, 1000 a second", "put", 64) },
    Case { keys: 10_000, rate: 1_000, ..case("etcd API: put, 1000 a second", "put", 64) },
    Case { rate: 500, ..kubernetes("kubernetes: update, 500 a second", 64) },
];

const STREAMS: &[Case] = &[
    case("stream, 1 client", "stream", 1),
    steady("stream, 64 clients", "stream", 64),
    Case { rate: 1_000, ..case("stream, 1000 a second", "stream", 64) },
    Case { names: 1, ..case("queue, 64 clients", "queue", 64) },
];

/// How the names of the loads for types begin.
pub(crate) const TYPE: &str = "type: ";

/// The load that the types are compared with.
pub(crate) const MAP_PUT: &str = "type: map put";

/// A new type needs only an entry in the operations of `synod bench`, and one here.
const TYPES: &[Case] = &[
    case(MAP_PUT, "put", 64),
    case("type: hash set", "hash-set", 64),
    case("type: multimap add", "multimap-add", 64),
    case("type: keyspace put", "keyspace-put", 64),
    case("type: list push", "list-push", 64),
    case("type: counter increment", "increment", 64),
    case("type: queue, receive and acknowledge", "queue", 64),
    case("type: stream, publish and acknowledge", "stream", 64),
    case("type: lock, acquire and release", "lock", 64),
];

/// The load that the SDKs are compared with. Like them, it has one connection.
pub(crate) const RUST_PUT: &str = "sdk: put, Rust";

const SDKS: &[Case] = &[
    Case { language: Some("rust"), ..case(RUST_PUT, "put", 64) },
    Case { language: Some("go"), ..case("sdk: put, Go", "put", 64) },
    Case { language: Some("typescript"), ..case("sdk: put, TypeScript", "put", 64) },
    Case { language: Some("python"), ..case("sdk: put, Python", "put", 64) },
];

const PROTOCOLS: &[Case] =
    &[case("protocol: put, 64 clients", "put", 64), case("protocol: put, 256 clients", "put", 256)];

const GROWTH: &[Case] = &[
    case("1 client", "put", 1),
    case("4 clients", "put", 4),
    case("16 clients", "put", 16),
    case("64 clients", "put", 64),
    case("256 clients", "put", 256),
    case("1024 clients", "put", 1_024),
    Case { value_bytes: 16, ..case("values of 16 B", "put", 64) },
    Case { value_bytes: 1 << 10, ..case("values of 1 KiB", "put", 64) },
    Case { value_bytes: 4 << 10, ..case("values of 4 KiB", "put", 64) },
    Case { value_bytes: 16 << 10, ..case("values of 16 KiB", "put", 64) },
    Case { value_bytes: 64 << 10, keys: 1_000, ..case("values of 64 KiB", "put", 64) },
    Case { keys: 1_000, ..case("1000 keys", "put", 64) },
    Case { keys: 100_000, ..case("100000 keys", "put", 64) },
    Case { keys: 1_000_000, ..case("1 M keys", "put", 64) },
    Case { keys: 3_000_000, ..case("3 M keys", "put", 64) },
    Case { watchers: 10, watch_prefix: "other", ..case("10 watchers", "put", 64) },
    Case { watchers: 10_000, watch_prefix: "other", ..case("10000 watchers", "put", 64) },
    Case { sessions: 1_000, ..case("1000 sessions", "put", 64) },
    Case { sessions: 10_000, ..case("10000 sessions", "put", 64) },
    Case { sessions: 100_000, ..case("100000 sessions", "put", 64) },
];

const BAD: &[Case] = &[
    case("nothing else", "put", 256),
    Case { disturbance: Disturbance::LargeValues, ..case("with values of 1 MiB", "put", 256) },
    Case { disturbance: Disturbance::StuckWatcher, ..case("with a stuck watcher", "put", 256) },
    Case { disturbance: Disturbance::Snapshots, ..case("while snapshots are taken", "put", 256) },
    case("nothing else, again", "put", 256),
    // An open loop that requests ten times the possible throughput, and more concurrent writes than a replica accepts.
    // Excess requests are rejected immediately.
    Case { rate: 500_000, ..case("overload, 500000 a second", "put", 20_000) },
    case("after the overload", "put", 256),
];

impl Case {
    /// Fills the map. One client writes for a short time.
    pub(crate) const FILL: Self = case("filled", "put", 1);

    /// The load that is compared with the limits of the host.
    pub(crate) const FLOOR: Self = case("floor: put, 1 client", "put", 1);

    /// Whether a system of its set can run this load.
    pub(crate) fn runs_on(&self, system: System) -> bool {
        match system {
            System::Constant => [ETCD_PUT, ETCD_GET].contains(&self.name),
            System::Synod | System::Baseline | System::Log => true,
            System::Etcd => self.sessions == 0 && self.name != RUST_PUT && self.operation != "stream",
            System::Nats | System::NatsNoSync => ["stream", "queue"].contains(&self.operation),
        }
    }

    fn client(&self) -> Client {
        match self.name.split_once(": ") {
            Some(("etcd API" | "failover", _)) => Client::Etcd,
            Some(("kubernetes", _)) => Client::EtcdTls,
            Some(("production", load)) if load.starts_with("etcd API") => Client::EtcdTls,
            _ => Client::Own,
        }
    }
}

/// A load with its duration and size.
#[derive(Clone, Copy)]
pub(crate) struct Load<'a> {
    pub(crate) case: &'a Case,
    pub(crate) seconds: u32,
    pub(crate) keys: u64,
    pub(crate) fill: bool,
}

impl<'a> Load<'a> {
    /// A load with its own number of keys, or the default.
    pub(crate) fn of(case: &'a Case, seconds: u32, keys: u64) -> Self {
        let keys = if case.keys == 0 { keys } else { case.keys };
        let seconds = if case.is_steady { seconds } else { seconds.div_ceil(6) };
        // The client renews each lease every 20 seconds. A shorter load would see only a part of that work.
        let seconds = if case.etcd.contains(&"--leases") { 20 } else { seconds };
        Self { case, seconds, keys, fill: case.keys > 0 && case.rate == 0 }
    }

    /// etcd's documentation recommends more connections. Synod's client uses one stream for each.
    const fn connections(system: System) -> u32 {
        match system {
            System::Synod | System::Baseline | System::Log | System::Nats | System::NatsNoSync => 4,
            System::Etcd | System::Constant => 16,
        }
    }

    /// The command that generates the load.
    pub(crate) fn command(&self, binaries: &Binaries<'_>, servers: &Servers) -> anyhow::Result<Command> {
        let Some(language) = self.case.language else { return Ok(self.generator(binaries, servers)) };
        let mut command = Command::new("tests/bench/sdk");
        let system = if servers.system.is_synod() { "synod" } else { "etcd" };
        command.args([system, language, &servers.leader()?, &self.seconds.to_string()]);
        command.env("SYNOD", binaries.load(servers.system));
        Ok(command)
    }

    fn generator(&self, binaries: &Binaries<'_>, servers: &Servers) -> Command {
        let Case { clients, watchers, watch_prefix, value_bytes, rate, .. } = *self.case;
        let system = if servers.client == Client::Own { servers.system } else { System::Etcd };
        let mut command = Command::new(binaries.load(system));
        if system.is_synod() {
            self.add_synod_arguments(&mut command, servers);
        } else {
            self.add_go_arguments(&mut command, servers);
        }
        if system == System::Etcd {
            command.args(["--names", &self.case.names.to_string()]).args(self.case.etcd);
        }
        if let Some(dir) = servers.tls_dir.as_ref().filter(|_| system == System::Etcd) {
            command.arg("--ca-file").arg(dir.join("ca.crt"));
        }
        let most = Self::connections(system);
        let connections = if clients == 0 { most } else { most.min(clients.max(watchers / 16)) };
        for (option, value) in [
            ("--clients", clients.to_string()),
            ("--connections", connections.to_string()),
            ("--value-bytes", value_bytes.to_string()),
        ] {
            command.args([option, &value]);
        }
        if !system.is_nats() {
            command.args(["--keys", &self.keys.to_string()]);
            command.args(["--watchers", &watchers.to_string(), "--watch-prefix", watch_prefix]);
        }
        if rate > 0 {
            command.args(["--rate", &rate.to_string()]);
        }
        if self.fill {
            command.arg("--fill");
        }
        command
    }

    fn add_synod_arguments(&self, command: &mut Command, servers: &Servers) {
        let Case { operation, names, sessions, .. } = *self.case;
        command.args(["bench", "--quiet", "--output", "json", "--namespace", NAMESPACE, "--group", GROUP]);
        command.args(["--mix", operation, "--duration-s", &self.seconds.to_string()]);
        if names > 0 {
            command.args(["--names", &names.to_string()]);
        }
        command.args(["--warmup-s", &self.case.warmup_seconds.to_string()]);
        let endpoints = servers.endpoints().join(",");
        match &servers.tls_dir {
            Some(dir) => command.args(["--addresses", &endpoints, "--tls-dir"]).arg(dir),
            None => {
                command.args(["--endpoints", &endpoints, "--partitions", &servers.partitions.to_string()])
            }
        };
        command.args(["--sessions", &sessions.to_string()]);
        for pid in servers.pids() {
            command.args(["--pid", &pid.to_string()]);
        }
    }

    fn add_go_arguments(&self, command: &mut Command, servers: &Servers) {
        let pids: Vec<_> = servers.pids().iter().map(u32::to_string).collect();
        command.args(["--operation", self.case.operation, "--duration", &format!("{}s", self.seconds)]);
        command.args(["--warmup", &format!("{}s", self.case.warmup_seconds)]);
        command.args(["--endpoints", &servers.endpoints().join(","), "--pids", &pids.join(",")]);
    }
}
