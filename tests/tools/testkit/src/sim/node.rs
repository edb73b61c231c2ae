//! A node: a host with its disk and clock, and the process that currently runs on it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use synod_node::{FileThresholds, LogWriter, ReplicaDir, Write};
use synod_protocol::Message;
use synod_replica::{Admin, ClientId, Damage, Features, FitnessReport, Input, Replica, SnapshotJob};
use synod_storage::Piece;
use synod_storage::disk::SimDisk;
use synod_storage::identity::Identity;
use synod_types::{LogIndex, MemberId, Monotonic};

use super::clock::NodeClock;

/// The parent of the replica directories on every node.
const DIRECTORY: &str = "/data/replicas/default/simulated";

/// The current speed of a host, as ranges in microseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pace {
    /// Delay until the replica's thread processes a message.
    pub(super) turn_us: (u64, u64),
    /// Duration of a sync.
    pub(super) sync_us: (u64, u64),
    /// The bytes of log entries that the disk stores in a second. Their time adds to that of a sync.
    pub(super) bandwidth: Option<u64>,
    /// How long each turn occupies the replica's thread.
    pub(super) turn_length: Duration,
}

impl Pace {
    pub(super) const NORMAL: Self =
        Self { turn_us: (5, 60), sync_us: (80, 1_500), bandwidth: None, turn_length: Duration::ZERO };

    /// The time in which the disk stores the entries of these writes.
    pub(super) fn time_for(self, writes: &[Write]) -> Duration {
        let Some(bandwidth) = self.bandwidth else { return Duration::ZERO };
        let entries = writes.iter().flat_map(|write| match write {
            Write::Persist(persist) => persist.entries.as_slice(),
            Write::Truncate(..) | Write::AbandonSegments => &[],
        });
        let bytes: u64 = entries.map(|entry| entry.data.len() as u64).sum();
        Duration::from_micros(bytes * 1_000_000 / bandwidth)
    }
}

/// A host with a disk and a clock.
pub(super) struct Node {
    pub(super) disk: SimDisk,
    /// Set if the disk belongs to a [cluster](super::cluster): the number of the directory on it.
    pub(super) share: Option<usize>,
    pub(super) replica_dir: Arc<ReplicaDir>,
    segment_bytes: u64,
    /// Whether the next process keeps large values and past versions in files.
    pub(super) file_thresholds: FileThresholds,
    /// The features of the version that runs on the node.
    pub(super) features: Features,
    pub(super) clock: NodeClock,
    pub(super) pace: Pace,
    pub(super) stage: Stage,
    /// Counts the processes of the node. Events scheduled for an earlier process are ignored.
    pub(super) incarnation: u64,
    /// The process is paused until this time.
    pub(super) paused_until: Option<Monotonic>,
    /// When the last waiting message in the sockets will have been read.
    pub(super) backlog_until: Monotonic,
    /// Number of effects after which the process is killed.
    pub(super) effects_left: Option<u64>,
    /// The member whose data is on the disk.
    pub(super) data_of: Option<MemberId>,
    /// Whether durable data was damaged. The node then does not count toward a quorum with data.
    pub(super) is_damaged: bool,
    /// Whether files of the state were damaged, which the node must repair.
    pub(super) has_damaged_values: bool,
    /// Whether the log was sealed when the last process ended.
    pub(super) was_sealed: bool,
    /// Whether the disk has returned an error. A start can then fail legitimately.
    pub(super) has_disk_error: bool,
}

/// The state of the process on a node.
pub(super) enum Stage {
    /// No process is running.
    Down,
    /// A process without a replica identity.
    Uninitialized,
    /// A process with an identity but without data.
    Waiting(Identity),
    /// A running replica.
    Running(Box<Process>),
    /// A process that could not start its replica.
    Failed,
}

/// A message to the thread of a replica.
pub(super) enum Mail {
    Input(Input),
    /// A protocol message from another node.
    Message(Message, usize, FitnessReport),
    Request(ClientId, synod_proto::session::v1::Request),
    PeerLost(usize),
    Admin(u64, Admin),
    Swap(u64, synod_protocol::Swap),
    /// The payloads of replies, which another thread has read by now.
    Payloads(Vec<Piece>),
}

/// The writes that the log has appended since its last sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Appended {
    /// There are none, or the log must sync them itself.
    ForLog,
    /// A journal can take a copy.
    Plain,
    /// They are durable in a journal.
    Copied,
}

/// A running replica.
pub(super) struct Process {
    pub(super) member: MemberId,
    pub(super) replica: Replica,
    /// `None` after a failure.
    pub(super) log: Option<LogWriter>,
    pub(super) writes: Vec<Write>,
    pub(super) is_writing: bool,
    /// The commit index in the last write to the log. After a restart, the replica applies its log only up to there.
    pub(super) logged_commit: LogIndex,
    pub(super) appended: Appended,
    /// Counts syncs, to detect idle periods.
    pub(super) syncs: u64,
    /// Whether the log is sealed, so that damage to any record is detected.
    pub(super) is_sealed: bool,
    pub(super) inbox: Vec<Mail>,
    pub(super) turn_at: Option<Monotonic>,
    /// The end of the last turn.
    pub(super) busy_until: Monotonic,
    pub(super) addresses: BTreeMap<MemberId, usize>,
    pub(super) unknown_members: BTreeMap<MemberId, usize>,
    pub(super) saving: Option<SnapshotJob>,
    pub(super) streams: BTreeSet<ClientId>,
    /// Why the replica has stopped permanently.
    pub(super) failed: Option<String>,
    /// Whether a file with a large value or past versions was damaged, or could not be read.
    pub(super) has_chunk_fault: bool,
    /// The round of repair that has begun.
    pub(super) round: Option<Damage>,
    /// The start of the current measuring period, and the number of idle turns since.
    pub(super) idle_turns: (Monotonic, u32),
}

impl Process {
    pub(super) fn new(member: MemberId, replica: Replica, log: LogWriter) -> Self {
        Self {
            member,
            replica,
            log: Some(log),
            writes: Vec::new(),
            is_writing: false,
            logged_commit: LogIndex(0),
            appended: Appended::ForLog,
            syncs: 0,
            is_sealed: false,
            inbox: Vec::new(),
            turn_at: None,
            busy_until: Monotonic::default(),
            addresses: BTreeMap::new(),
            unknown_members: BTreeMap::new(),
            saving: None,
            streams: BTreeSet::new(),
            failed: None,
            has_chunk_fault: false,
            round: None,
            idle_turns: (Monotonic::default(), 0),
        }
    }

    /// Passes an input to the core.
    pub(super) fn handle(&mut self, local: Monotonic, input: Input) {
        super::inputs::record(&input);
        self.replica.handle(local, input);
    }
}

impl Node {
    pub(super) fn new(seed: u64, clock: NodeClock, segment_bytes: u64) -> Self {
        let (disk, features) = (SimDisk::new(seed), Features::simulated(true));
        Self {
            replica_dir: Arc::new(replica_dir(&disk, 0, segment_bytes, features)),
            disk,
            share: None,
            segment_bytes,
            file_thresholds: FileThresholds::default(),
            features,
            clock,
            pace: Pace::NORMAL,
            stage: Stage::Down,
            incarnation: 0,
            paused_until: None,
            backlog_until: Monotonic::default(),
            effects_left: None,
            data_of: None,
            is_damaged: false,
            has_damaged_values: false,

            was_sealed: false,
            has_disk_error: false,
        }
    }

    /// Opens the replica directory again for a new process.
    pub(super) fn reopen_replica_dir(&mut self) {
        let dir = replica_dir(&self.disk, self.share.unwrap_or(0), self.segment_bytes, self.features);
        self.replica_dir = Arc::new(dir.with_file_thresholds(self.file_thresholds));
    }

    /// Replaces the volume with an empty one.
    pub(super) fn replace_disk(&mut self, seed: u64) {
        self.disk = SimDisk::new(seed);
        self.data_of = None;
        self.is_damaged = false;
        self.has_damaged_values = false;

        self.has_disk_error = false;
        self.reopen_replica_dir();
    }

    pub(super) fn process(&self) -> Option<&Process> {
        match &self.stage {
            Stage::Running(process) => Some(process),
            _ => None,
        }
    }

    pub(super) fn process_mut(&mut self) -> Option<&mut Process> {
        match &mut self.stage {
            Stage::Running(process) => Some(process),
            _ => None,
        }
    }

    /// Whether damage to any record of the log is detected: the log is sealed, or was when its process ended.
    pub(super) fn is_sealed(&self) -> bool {
        self.process().map_or(self.was_sealed, |process| process.is_sealed)
    }

    /// The replica, unless it has stopped.
    pub(super) fn working(&self) -> Option<&Process> {
        self.process().filter(|process| process.failed.is_none())
    }

    /// The member on this node, as known to its process.
    pub(super) fn member(&self) -> Option<MemberId> {
        match &self.stage {
            Stage::Running(process) => Some(process.member),
            Stage::Waiting(identity) => Some(identity.member),
            Stage::Down | Stage::Uninitialized | Stage::Failed => None,
        }
    }
}

fn replica_dir(disk: &SimDisk, number: usize, segment_bytes: u64, features: Features) -> ReplicaDir {
    ReplicaDir::new(
        Arc::new(disk.clone()),
        PathBuf::from(format!("{DIRECTORY}/{number}")),
        segment_bytes,
        features,
    )
}
