//! The loads.

use std::process::Command;

use clap::ValueEnum;

use crate::disturbance::Disturbance;
use crate::servers::{Binaries, GROUP, NAMESPACE, Servers, System};

/// A set of loads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Set {
    /// Loads that both systems support, each with its own client.
    Compare,
    /// The API of etcd v3 on both systems, with the same client.
    Etcd,
    /// The types of primitives, compared with the map. Synod only.
    Types,
    /// Protocol Log with two replicas, compared with Raft with three.
    Protocols,
    /// The cost of a write depending on the number of clients, value sizes, keys, watchers and sessions. Synod only.
    Growth,
    /// Overload and disturbances: a client with large values, a watch that is never read, snapshots. Synod only.
    Bad,
}

impl Set {
    /// The loads of the set whose name contains a text, in order.
    pub(crate) fn cases(self, only: &str) -> Vec<&'static Case> {
        let all = match self {
            Self::Compare => COMPARE,
            Self::Etcd => ETCD,
            Self::Types => TYPES,
            Self::Protocols => PROTOCOLS,
            Self::Growth => GROWTH,
            Self::Bad => BAD,
        };
        let is_selected = |case: &&Case| case.name.contains(only);
        let any = all.iter().any(|case| is_selected(&case));
        // The rates of the types are compared with that of the map.
        let is_needed = |case: &&Case| any && case.name == MAP_PUT;
        all.iter().filter(|case| is_selected(case) || is_needed(case)).collect()
    }

    /// The systems that the set measures.
    pub(crate) const fn systems(self) -> &'static [System] {
        match self {
            Self::Compare | Self::Etcd => &[System::Synod, System::Baseline, System::Etcd],
            Self::Protocols => &[System::Synod, System::Baseline, System::Log],
            Self::Types | Self::Growth | Self::Bad => &[System::Synod, System::Baseline],
        }
    }

    /// Whether the load generator for etcd also measures Synod.
    pub(crate) fn uses_etcd_client(self) -> bool {
        self == Self::Etcd
    }
}

/// A load for both load generators.
#[derive(Clone, Copy)]
pub(crate) struct Case {
    pub(crate) name: &'static str,
    operation: &'static str,
    /// 0 for no operations during the measurement.
    clients: u32,
    /// Number of keys, which are written before the measurement; 0 for the default of the run.
    keys: u64,
    value_bytes: u32,
    /// Number of locks; 0 for one per client.
    names: u32,
    watchers: u32,
    watch_prefix: &'static str,
    /// Number of idle sessions. Synod only.
    pub(crate) sessions: u32,
    /// Operations per second; 0 for no limit.
    rate: u32,
    /// The disturbance during the load.
    pub(crate) disturbance: Disturbance,
    /// Further options of the load generator for etcd.
    etcd: &'static [&'static str],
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
    }
}

const COMPARE: &[Case] = &[
    case("put, 1 client", "put", 1),
    case("put, 64 clients", "put", 64),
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

/// The leases are last, because they expire only after the load.
const ETCD: &[Case] = &[
    case("etcd API: memory of all keys", "put", 0),
    case("etcd API: put, 64 clients", "put", 64),
    case("etcd API: put, 256 clients", "put", 256),
    case("etcd API: range, 1 key", "get", 64),
    Case { etcd: &["--range", "100"], ..case("etcd API: range, 100 keys", "get", 64) },
    Case { watchers: 1_000, watch_prefix: "0", ..case("etcd API: 1000 watchers", "put", 64) },
    Case { etcd: &["--compact"], ..case("etcd API: compaction", "put", 64) },
    Case { etcd: &["--versions", "5"], ..case("etcd API: memory, 5 versions", "put", 0) },
    Case { etcd: &["--leases", "100000"], ..case("etcd API: 100000 leases", "put", 0) },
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

/// How the names of the loads for protocols begin.
pub(crate) const PROTOCOL: &str = "protocol: ";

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
    pub(crate) const fn of(case: &'a Case, seconds: u32, keys: u64) -> Self {
        let keys = if case.keys == 0 { keys } else { case.keys };
        Self { case, seconds, keys, fill: case.keys > 0 }
    }

    /// etcd's documentation recommends more connections. Synod's client uses one stream for each.
    const fn connections(system: System) -> u32 {
        match system {
            System::Synod | System::Baseline | System::Log => 4,
            System::Etcd => 16,
        }
    }

    /// The command that generates the load.
    pub(crate) fn command(&self, binaries: &Binaries<'_>, servers: &Servers) -> Command {
        let Case { clients, watchers, watch_prefix, .. } = *self.case;
        let system = if servers.serves_etcd_clients { System::Etcd } else { servers.system };
        let mut command = Command::new(binaries.load(system));
        match system {
            System::Synod | System::Baseline | System::Log => self.add_synod_arguments(&mut command, servers),
            System::Etcd => self.add_etcd_arguments(&mut command, servers),
        }
        let most = Self::connections(system);
        let connections = if clients == 0 { most } else { most.min(clients.max(watchers / 16)) };
        for (option, value) in [
            ("--endpoints", servers.endpoints().join(",")),
            ("--clients", clients.to_string()),
            ("--connections", connections.to_string()),
            ("--keys", self.keys.to_string()),
            ("--watchers", watchers.to_string()),
            ("--watch-prefix", watch_prefix.to_owned()),
        ] {
            command.args([option, &value]);
        }
        if self.fill {
            command.arg("--fill");
        }
        command
    }

    fn add_synod_arguments(&self, command: &mut Command, servers: &Servers) {
        let Case { operation, names, sessions, rate, value_bytes, .. } = *self.case;
        command.args(["bench", "--quiet", "--output", "json", "--namespace", NAMESPACE, "--group", GROUP]);
        command.args(["--mix", operation, "--duration-s", &self.seconds.to_string()]);
        if names > 0 {
            command.args(["--names", &names.to_string()]);
        }
        command.args(["--partitions", &servers.partitions.to_string()]);
        command.args(["--sessions", &sessions.to_string()]);
        command.args(["--value-bytes", &value_bytes.to_string()]);
        if rate > 0 {
            command.args(["--rate", &rate.to_string()]);
        }
        for pid in servers.pids() {
            command.args(["--pid", &pid.to_string()]);
        }
    }

    fn add_etcd_arguments(&self, command: &mut Command, servers: &Servers) {
        let Case { operation, names, etcd, .. } = *self.case;
        let pids: Vec<_> = servers.pids().iter().map(u32::to_string).collect();
        command.args(["--operation", operation, "--duration", &format!("{}s", self.seconds)]);
        command.args(["--names", &names.to_string(), "--pids", &pids.join(",")]).args(etcd);
    }
}
