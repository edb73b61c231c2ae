//! The random configuration of a run: number of replicas, types of faults, and thresholds.
//!
//! Each run uses only some types of faults. Runs with all faults at once resemble each other, and some bugs appear only
//! if a certain fault is absent.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_node::FileThresholds;
use synod_protocol::{ProtocolKind, raft};
use synod_types::{FeatureLevel, Limits};

use super::operations::LONG_KEY;
use super::random::SeededRandom;

/// The conditions of the network.
#[derive(Clone, Copy, Debug)]
pub(super) struct NetworkConditions {
    /// Rate of lost messages, in parts per million.
    pub(super) loss_ppm: u32,
    /// Rate of duplicated messages, in parts per million.
    pub(super) duplication_ppm: u32,
    /// Range of the usual delay. Messages overtake each other if it varies by more than the time between them.
    pub(super) delay_us: (u64, u64),
    /// Rate of late messages, in parts per million.
    pub(super) late_ppm: u32,
    /// Maximum additional delay of late messages.
    pub(super) late_ms: u64,
}

impl NetworkConditions {
    /// A reliable network.
    pub(super) const fn reliable() -> Self {
        Self { loss_ppm: 0, duplication_ppm: 0, delay_us: (50, 300), late_ppm: 0, late_ms: 1 }
    }
}

/// Declares the fault types and their names.
macro_rules! faults {
    ($($(#[$doc:meta])* $fault:ident = $name:literal,)*) => {
        /// A type of fault.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Fault {
            $($(#[$doc])* $fault,)*
        }

        impl Fault {
            /// All fault types.
            pub const ALL: &'static [Self] = &[$(Self::$fault,)*];

            /// The name in reports.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$fault => $name,)*
                }
            }
        }
    };
}

faults! {
    /// Messages are lost.
    Loss = "loss",
    /// Messages are duplicated.
    Duplication = "duplication",
    /// Messages overtake each other.
    Reordering = "reordering",
    /// Messages are delayed.
    Delay = "delay",
    /// A group of nodes is cut off from the others.
    Partition = "partition",
    /// Links are cut in one direction.
    OneWayPartition = "one-way partition",
    /// Links are cut so that reachability is not transitive.
    PartialPartition = "partial partition",
    /// A process is killed between two effects.
    Kill = "kill",
    /// Some nodes lose power: data that was not synced is lost.
    PowerCut = "power cut",
    /// A node loses power during a disk write.
    TornWrite = "torn write",
    /// A write returns an error.
    WriteError = "write error",
    /// A sync returns an error.
    SyncError = "sync error",
    /// Another operation on files or directories returns an error.
    FileError = "file error",
    /// The disk is full.
    NoSpace = "no space",
    /// A bit on the disk flips.
    BitFlip = "bit flip",
    /// A file is truncated.
    Truncation = "truncation",
    /// A disk is slow.
    SlowDisk = "slow disk",
    /// A node is slow.
    SlowNode = "slow node",
    /// Clocks run at different speeds.
    ClockDrift = "clock drift",
    /// Clocks jump, also backwards.
    ClockJump = "clock jump",
    /// A process is paused, and resumes with outdated state.
    Pause = "pause",
    /// A connection breaks although the other end is running.
    FalseAlarm = "false alarm",
    /// Leadership is transferred.
    Transfer = "transfer",
    /// Members are added, removed and exchanged.
    Membership = "membership",
    /// A volume is wiped; its node joins again as a new member.
    Wipe = "wipe",
    /// Nodes change to a new version one by one, and back.
    Upgrade = "upgrade",
    /// A client abandons a request that can still be executed.
    Abandon = "abandoned request",
    /// A request arrives again, much later.
    LateDuplicate = "late duplicate",
    /// A client is paused for longer than its session timeout.
    ClientPause = "client pause",
    /// A client sends more reads than a replica accepts, and takes no replies.
    ReadFlood = "read flood",
    /// The limit of the state is lowered to about its size.
    FullPartition = "full partition",
    /// Caches exceed their limits. Reports count the evicted entries.
    Eviction = "eviction",
    /// At the end, all replicas are lost except for one that lags behind, and the partition is recovered from it.
    LostMajority = "lost majority",
}

/// The configuration of a run.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) protocol: ProtocolKind,
    /// 0 means a majority.
    pub(super) accept_quorum: u32,
    /// The feature level at which the partition stays. Without one, it has or reaches the latest level.
    pub(super) level: Option<FeatureLevel>,
    /// A level that is not served, at which the partition is bootstrapped. Its first leader must raise it.
    pub(super) old_level: Option<FeatureLevel>,
    /// The number of the partition, and how many its group has.
    pub(super) partition: u32,
    pub(super) partitions: u32,
    pub(super) replicas: usize,
    /// Number of additional nodes without an initial replica.
    pub(super) spares: usize,
    pub(super) clients: usize,
    pub(super) faults: BTreeSet<Fault>,
    pub(super) conditions: NetworkConditions,
    /// How long faults are injected.
    pub(super) fault_duration: Duration,
    /// Range of the time between two faults, in milliseconds.
    pub(super) fault_interval_ms: (u64, u64),
    /// Maximum time between two requests of a client.
    pub(super) think_ms: u64,
    /// Maximum clock drift in either direction, in parts per million.
    pub(super) drift_ppm: u32,
    /// The protocol options of the replicas during a rolling update. Each process starts with one of them.
    pub(super) raft: Vec<raft::Options>,
    pub(super) replica: synod_replica::Options,
    pub(super) limits: Limits,
    pub(super) segment_bytes: u64,
    /// Whether values are damaged on all nodes at once. No fault of such a run may take the data of a whole node.
    pub(super) damages_values: bool,
    /// The time that each sync takes in addition, as on a volume in a network. Leaders then propose during their syncs.
    pub(super) sync_delay: Duration,
}

impl Plan {
    /// Derives the configuration from the seed.
    pub(super) fn of(random: &mut SeededRandom) -> Self {
        let faults = choose_faults(random);
        let has = |fault| faults.contains(&fault);
        let conditions = NetworkConditions {
            loss_ppm: if has(Fault::Loss) { 10_000 * random.between(1, 20) as u32 } else { 0 },
            duplication_ppm: if has(Fault::Duplication) { 10_000 * random.between(1, 20) as u32 } else { 0 },
            delay_us: (50, if has(Fault::Reordering) { random.between(2_000, 60_000) } else { 300 }),
            late_ppm: if has(Fault::Delay) { 10_000 * random.between(1, 10) as u32 } else { 0 },
            late_ms: random.between(20, 2_000),
        };
        let drift_ppm = if has(Fault::ClockDrift) { 1_000 * random.between(1, 45) as u32 } else { 0 };
        let rejects_writes = random.one_in(4);
        let request_bytes = if random.one_in(8) { 4_096 * random.between(2, 16) } else { 4_096 };
        Self {
            protocol: ProtocolKind::Raft,
            accept_quorum: 0,
            level: None,
            old_level: None,
            partition: 0,
            partitions: 1,
            replicas: random.pick(&[1, 2, 3, 3, 3, 3, 4, 5]).unwrap_or(3),
            spares: if has(Fault::Membership) { 2 } else { 0 },
            clients: random.between(2, 5) as usize,
            conditions,
            fault_duration: random.ms(5_000, 30_000),
            fault_interval_ms: (random.between(10, 300), random.between(400, 3_000)),
            think_ms: random.between(20, 400),
            drift_ppm,
            raft: raft_options(random, has(Fault::ClockJump), rejects_writes),
            replica: replica_options(random, rejects_writes),
            limits: limits(random, request_bytes, rejects_writes),
            segment_bytes: 2 * request_bytes + 4_096 * random.between(2, 14),
            damages_values: false,
            sync_delay: Duration::from_millis(random.clone().one_in(3).into()),
            faults,
        }
    }

    /// As [`Plan::of`], for any protocol.
    pub(super) fn with_protocol(protocol: ProtocolKind, random: &mut SeededRandom) -> Self {
        let plan = Self::of(random);
        match protocol {
            ProtocolKind::Raft => plan,
            ProtocolKind::Log => plan.with_backups(random),
            ProtocolKind::Paxos => plan.with_flexible_quorums(random),
        }
    }

    /// The same configuration with a primary and backups. Most groups have two replicas.
    fn with_backups(self, random: &mut SeededRandom) -> Self {
        let replicas = random.pick(&[1, 2, 2, 2, 3, 3]).unwrap_or(2);
        Self { protocol: ProtocolKind::Log, replicas, ..self }
    }

    /// The same configuration with Paxos. In most groups, writes need less than a majority.
    fn with_flexible_quorums(self, random: &mut SeededRandom) -> Self {
        let replicas = random.pick(&[1, 2, 3, 4, 4, 5, 5, 5]).unwrap_or(5);
        let accept_quorum = random.pick(&[0, 1, 2, 2, 2, 2, 3]).unwrap_or(2);
        Self { protocol: ProtocolKind::Paxos, accept_quorum, replicas, ..self }
    }

    pub(super) fn has(&self, fault: Fault) -> bool {
        self.faults.contains(&fault)
    }

    /// Which parts of the state are in files. In half of all runs, nearly all are, and snapshots refer to them. In the others,
    /// snapshots copy the files, so every node can lose any of them.
    pub(super) fn file_thresholds(&self) -> FileThresholds {
        let mut thresholds = FileThresholds::SMALLEST;
        if self.refers_to_files() {
            thresholds.copied_bytes = 0;
        }
        thresholds
    }

    /// The size of the log that a process gets in memory. In two of three runs, most starts apply a part of it first.
    pub(super) const fn start_log_bytes(&self, incarnation: u64) -> u64 {
        match ((self.segment_bytes / 4_096) % 3, incarnation % 3) {
            (1, _) | (_, 1) => u64::MAX,
            (_, 2) => 500,
            _ => 1,
        }
    }

    pub(super) const fn refers_to_files(&self) -> bool {
        (self.segment_bytes / 4_096) % 2 == 1
    }
}

/// Chooses some fault types; in some runs almost none.
fn choose_faults(random: &mut SeededRandom) -> BTreeSet<Fault> {
    let one_in = random.between(1, 6);
    // Most runs have the latest feature level from the start, and space for all writes.
    let is_rare = |fault| matches!(fault, Fault::Upgrade | Fault::FullPartition | Fault::LostMajority);
    let chosen = Fault::ALL
        .iter()
        .copied()
        .filter(|fault| random.below(if is_rare(*fault) { 18 } else { 6 }) < one_in);
    chosen.collect()
}

/// The protocol options before and after a rolling update; often there is none.
fn raft_options(random: &mut SeededRandom, clocks_jump: bool, rejects_writes: bool) -> Vec<raft::Options> {
    let (append_bytes_max, appends_in_flight_max) = (random.between(256, 8_192), random.between(2, 64));
    let mut options = || {
        let tick_ms = if random.one_in(12) { random.between(1_000, 1_500) } else { random.between(25, 150) };
        let (tick, default) = (Duration::from_millis(tick_ms), raft::Options::default());
        raft::Options {
            tick,
            election_ticks: (random.between(500, 2_000) / tick_ms).max(5) as usize,
            // Leases require clocks that do not jump.
            lease: if clocks_jump { Duration::ZERO } else { tick * 4 },
            append_bytes_max,
            appends_in_flight_max: appends_in_flight_max as usize,
            uncommitted_bytes_max: if rejects_writes { 20_000 } else { default.uncommitted_bytes_max },
            ..default
        }
    };
    let both = vec![options(), options()];
    if random.one_in(3) { both } else { both.into_iter().take(1).collect() }
}

/// The replicated limits. If `rejects_writes`, clients reach them.
fn limits(random: &mut SeededRandom, request_bytes: u64, rejects_writes: bool) -> Limits {
    let mut limits = Limits {
        request_bytes,
        key_bytes: LONG_KEY.len() as u64,
        history_changes: random.between(10, 300),
        ..Limits::default()
    };
    if rejects_writes {
        limits.sessions = random.between(8, 20);
        limits.session_result_bytes = random.between(1, 2_000);
        limits.waiters = random.between(1, 5);
    }
    limits
}

fn replica_options(random: &mut SeededRandom, rejects_writes: bool) -> synod_replica::Options {
    let default = synod_replica::Options::default();
    let lowered = |low: u64, default| if rejects_writes { low as usize } else { default };
    let options = synod_replica::Options {
        reads_in_flight_max: random.between(16, 64) as usize,
        client_reply_bytes_max: lowered(random.between(1, 20_000), default.client_reply_bytes_max),
        writes_in_flight_max: lowered(random.between(3, 30), default.writes_in_flight_max),
        batch_bytes_max: random.between(200, 4_096) as usize,
        timers_per_entry_max: random.between(1, 8),
        snapshot_log_bytes: random.between(1_000, 20_000),
        log_tail_bytes: random.between(0, 4_000),
        // The smallest value is below the size of one event, so that any unread event puts a watch behind.
        events_in_flight_bytes_max: random.between(1, 600) as usize,
        progress_interval: random.ms(200, 3_000),
        state_check_interval: random.ms(50, 3_000),
        ..default
    };
    // In a third of the runs, a step has work for only a few entries and reads.
    let is_short = options.batch_bytes_max.is_multiple_of(3);
    let step_work_max = if is_short { 5 * options.batch_bytes_max as u64 } else { options.step_work_max };
    synod_replica::Options { step_work_max, ..options }
}
