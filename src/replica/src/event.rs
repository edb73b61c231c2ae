//! The inputs and effects of a replica.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_primitives::{ScanChunks, UnfinishedTransaction};
use synod_proto::log::v1::proposal;
use synod_proto::session::v1::{Request, reply};
use synod_proto::types::v1::Member;
use synod_protocol::{Configuration, Message, Persist, Role, SnapshotMetadata, Token};
use synod_storage::state::{StateSnapshot, StateStore};
use synod_storage::{Piece, PieceId};
use synod_types::space::Space;
use synod_types::{Error, EtcdPermission, FeatureLevel, Index, Limits, LogIndex, MemberId, Position, Term};

use crate::Features;
use crate::access::Caller;
use crate::fitness::FitnessReport;
use crate::machine::{AppliedEntry, History};
use crate::neighbors::Neighbors;
use crate::repair::RepairReport;

/// Identifies a client connection: a session stream or a unary call. Chosen by the driver and never reused.
pub type ClientId = u64;

/// Identifies a request of a client; the reply carries the same tag.
pub type Tag = u64;

/// Limits and intervals of a replica. They do not affect the replicated state, so the replicas of a partition can have
/// different values. Limits that affect the state are in [`Limits`](synod_types::Limits).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The features that this version of Synod knows.
    pub features: Features,
    /// Maximum number of writes that wait for their commit.
    pub writes_in_flight_max: usize,
    /// Maximum total size of the writes that were not added to the log yet, in bytes.
    pub writes_queued_bytes_max: usize,
    /// Maximum number of reads that wait to be served. At most half of them can wait for an index. In addition, the same
    /// number of keep-alives can wait, so that reads never end a session. One user can use a quarter of each.
    pub reads_in_flight_max: usize,
    /// Maximum number of reads, and of keep-alives, that wait to be served for one client.
    pub client_reads_in_flight_max: usize,
    /// Maximum size of the replies to one client that were not reported as sent, in bytes. At this size, its reads
    /// wait. At twice this size, its writes are rejected.
    pub client_reply_bytes_max: usize,
    /// Maximum size of the replies to all clients that were not reported as sent, in bytes. At this size, only reads of
    /// clients that take their replies are served; at twice this size, all reads wait. For one user, the sizes are halved.
    pub reply_bytes_max: usize,
    /// Maximum number of watches. Every 256 bytes of a filter count as one more. One user can use a quarter.
    pub watches_max: usize,
    /// Maximum size of the commands in one log entry, in bytes.
    pub batch_bytes_max: usize,
    /// Maximum number of timers that one log entry fires. More of them would delay heartbeats and requests.
    pub timers_per_entry_max: u64,
    /// The work after which a flush leaves further committed entries to the next one, and likewise further reads. So
    /// heartbeats and keep-alives do not wait for all of them. See [`synod_primitives::Meter`].
    pub step_work_max: u64,
    /// Maximum size of the events handed out for one client and not yet reported as sent, in bytes.
    pub events_in_flight_bytes_max: usize,
    /// Size of the log applied since the last snapshot at which the next one is taken, in bytes. A large state waits
    /// for up to 4 times this size, or for half the size of its last snapshot.
    pub snapshot_log_bytes: u64,
    /// Size of the log kept in memory behind a snapshot, in bytes. Members that lag slightly catch up from it.
    pub log_tail_bytes: u64,
    /// Interval of progress notifications to watches without events.
    pub progress_interval: Duration,
    /// How long a read waits for an index, or for a client that takes no replies, at least. It ends with an error before
    /// twice this time has passed.
    pub read_timeout: Duration,
    /// Interval at which the leader compares the states of the members.
    pub state_check_interval: Duration,
    /// Maximum duration of a leadership transfer. After it, the transfer is reported as failed.
    pub transfer_timeout: Duration,
    /// How long the leader's disk can delay entries that the other members have committed. After that, the leader
    /// transfers leadership, unless their disks are slow, too.
    pub slow_disk_timeout: Duration,
    /// The keyspace whose first revision a leader derives from the clock.
    pub clock_keyspace: Option<ClockKeyspace>,
}

/// A keyspace of the default application whose revisions start at the clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClockKeyspace {
    /// The name of the keyspace.
    pub name: String,
    /// Whether an import still gets the revisions of its source. Such a start waits for feature level 6.
    pub is_provisional: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            features: Features::default(),
            writes_in_flight_max: 16_384,
            writes_queued_bytes_max: 64 << 20,
            reads_in_flight_max: 65_536,
            client_reads_in_flight_max: 8_192,
            client_reply_bytes_max: 8 << 20,
            reply_bytes_max: 128 << 20,
            watches_max: 1_000_000,
            batch_bytes_max: 1 << 20,
            timers_per_entry_max: 1_000,
            step_work_max: synod_primitives::Meter::SHARE,
            events_in_flight_bytes_max: 1 << 20,
            snapshot_log_bytes: 64 << 20,
            log_tail_bytes: 4 << 20,
            progress_interval: Duration::from_secs(5),
            read_timeout: Duration::from_secs(5),
            state_check_interval: Duration::from_secs(10),
            transfer_timeout: Duration::from_secs(3),
            slow_disk_timeout: Duration::from_millis(500),
            clock_keyspace: None,
        }
    }
}

/// An administrative request.
#[derive(Clone, Debug, PartialEq)]
pub enum Admin {
    /// Adds a prepared replica as a learner.
    AddLearner(Member),
    /// Promotes a learner that has caught up to a voter.
    Promote(MemberId),
    /// Removes a member.
    Remove(MemberId),
    /// Transfers leadership to this member, or to the fittest voter that has caught up furthest.
    Transfer(Option<MemberId>),
    /// Raises the feature level. All members must support the new one.
    RaiseFeatureLevel(FeatureLevel),
    /// Changes the limits of the partition.
    SetLimits(Limits),
    /// Takes a snapshot now.
    Snapshot,
}

/// An event that a replica must process.
pub enum Input {
    /// Only time has passed.
    Tick,
    /// A message from another member. Messages that offer a snapshot arrive as `SnapshotReceived` instead.
    Message(Message),
    /// The configuration of a partition with a primary and backups, as stored outside the partition.
    Configured(Configuration),
    /// A new connection to a member has failed: its process has probably ended.
    PeerLost(MemberId),
    /// This write and all earlier ones are durable.
    Persisted(Token),
    /// The user of a client and its permissions. Replaces the previous one.
    Caller(ClientId, Arc<Caller>),
    /// What a client can do with keyspaces whose Auth is enabled. Must precede its requests. Without it, the client is exempt.
    EtcdPermission(ClientId, EtcdPermission),
    /// A request from a client.
    Request(ClientId, Request),
    /// A client disconnected. Nothing more is sent to it; its session stays open.
    Disconnected(ClientId),
    /// This many bytes of events were sent to a client.
    EventsSent(ClientId, usize),
    /// Replies with a total [`payload_bytes`](crate::payload_bytes) of this many bytes were sent to a client. Can be
    /// reported late, up to half of [`SMALL_REPLY_BYTES`](crate::SMALL_REPLY_BYTES).
    RepliesSent(ClientId, usize),
    /// An administrative request; the reply is an `AdminReply` with the same number.
    Admin(u64, Admin),
    /// The requested snapshot is durable and has this size in bytes, or could not be saved. [`Corrupt`](synod_types::ErrorCode::Corrupt)
    /// means that the state cannot be read, and stops the replica. After other errors, it tries again.
    SnapshotSaved(SnapshotMetadata, Result<u64, Error>),
    /// Whether sending a snapshot to a member succeeded.
    SnapshotSent(MemberId, bool),
    /// A snapshot from another member is durable. The message that offers it comes with it.
    SnapshotReceived {
        /// The message that offers the snapshot.
        message: Message,
        /// The state in the snapshot.
        store: Box<dyn StateStore>,
        /// The change history in the snapshot.
        history: History,
        /// The size of the snapshot in bytes.
        bytes: u64,
    },
    /// The write-ahead log or the disk failed, with the reason to report. The replica must stop.
    DiskFailed(Error),
    /// A durable file is damaged or missing. The replica replaces it from its state.
    Damaged(DamagedFile),
    /// The wall clock, in milliseconds since 1970. Without wall clocks, log time stops while no replica runs.
    WallClock(u64),
    /// The free space of the volume, beyond what the rest of the node needs. If the log and a snapshot could need all of it, a leader
    /// rejects writes that add data. So the partition can still be emptied.
    FreeBytes(u64),
    /// The space of the whole node, and the size of the log segments that snapshots of this replica can remove.
    NodeSpace(Space, u64),
    /// The other replicas of a node in a set.
    Neighbors(Neighbors),
    /// The fitness of another member, according to its latest message.
    PeerFitness(MemberId, FitnessReport),
    /// A sync of the log has ended.
    Synced {
        /// Excludes the time in queues, so that a busy replica does not seem to have a slow disk.
        took: Duration,
        /// Whether the log shares its syncs with other logs of the node.
        is_shared: bool,
    },
    /// Whether a backup needs [`Effect::Applied`] from now on.
    RecordEntries(bool),
    /// As `Admin`, for a request that is a proposal for the log.
    Propose(u64, proposal::Body),
    /// As `Admin`, for a request to discard the next lost pieces.
    DiscardLost(u64),
    /// As `Admin`, for a request to swap a voter with a learner.
    Swap(u64, synod_protocol::Swap),
    /// The pieces of the last [`Effect::LoadPayloads`] were loaded, as far as possible.
    PayloadsLoaded,
    /// A round of repair has these pieces of damaged files in memory. The replica writes them again.
    Rewrite(Vec<Piece>),
    /// A round of repair has ended. Do not report it if a restart can still rebuild the pieces.
    Repaired(RepairReport),
    /// Another member cannot apply this entry, and has asked for these pieces. If one is gone, a leader sends it a snapshot.
    PeerBlocked(MemberId, LogIndex, Vec<PieceId>),
}

/// A kind of file that a running replica can replace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamagedFile {
    /// A snapshot. The replica saves another one.
    Snapshot,
    /// A segment of the log. The replica saves a snapshot, and truncates the log up to it.
    Log,
}

/// A snapshot to write in the background.
pub struct SnapshotJob {
    /// The log position and membership of the snapshot.
    pub metadata: SnapshotMetadata,
    /// The state.
    pub state: Box<dyn StateSnapshot>,
    /// The history.
    pub history: History,
}

/// An action that the driver must carry out. Effects are carried out in the order in which they are returned, except
/// that messages can overtake writes.
pub enum Effect {
    /// Make the data durable, then report `Persisted`.
    Persist(Persist),
    /// Send a message to a member. The message can be lost.
    Send(MemberId, Message),
    /// Send the newest snapshot and this message to a member, then report `SnapshotSent`.
    SendSnapshot(MemberId, Message),
    /// Write a snapshot, then report `SnapshotSaved`.
    SaveSnapshot {
        /// The snapshot.
        job: SnapshotJob,
        /// Whether the snapshot must refer to all files, and replace all earlier snapshots.
        saves_space: bool,
    },
    /// [Load](Piece::load_all) the payloads that replies wait for on another thread, then report `PayloadsLoaded`. It is the last
    /// effect of a flush, and only one load is in progress at a time.
    LoadPayloads(Vec<Piece>),
    /// Pass these applied entries to the backup. It is the first effect of a flush, so the backup has every entry that a reply
    /// reflects. If a snapshot has replaced the state, their indexes have a gap.
    Applied(Vec<AppliedEntry>),
    /// A durable snapshot covers the log up to this entry, which has this term: remove the log up to it.
    TruncateLog(LogIndex, Term),
    /// Reply to a client.
    Reply {
        /// The client.
        client: ClientId,
        /// The request.
        tag: Tag,
        /// The reply reflects all commands up to this index.
        index: Index,
        /// The reply.
        body: reply::Body,
    },
    /// Read a scan in chunks and send them as the reply.
    Scan {
        /// The client.
        client: ClientId,
        /// The request.
        tag: Tag,
        /// The reply reflects all commands up to this index.
        index: Index,
        /// The chunks.
        chunks: ScanChunks,
    },
    /// Deliver events to a watch, and report `EventsSent` with their size when they have been sent.
    Deliver {
        /// The client.
        client: ClientId,
        /// The watch.
        tag: Tag,
        /// Encoded events, in order.
        events: Vec<Bytes>,
        /// All events of this watch up to this position have been delivered.
        position: Position,
    },
    /// End a transaction over several partitions in place of its client, with `synod_transactions::finish`. Only the leader of a
    /// partition returns this. It can be ignored: the leader returns it again until the transaction has ended.
    Unfinished(UnfinishedTransaction),
    /// Reply to an administrative request, with the affected member ID or log index.
    AdminReply(u64, Result<u64, Error>),
    /// The current members; sent after each change.
    Members(Vec<Member>),
    /// The role, term or known leader has changed.
    Role {
        /// The new role.
        role: Role,
        /// The new term.
        term: Term,
        /// The leader, if known.
        leader: Option<MemberId>,
    },
    /// The replica has stopped permanently, for this reason. It must be replaced.
    Failed(Error),
}
