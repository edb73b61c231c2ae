//! The replica of the releases, with its inputs and effects. These types cannot grow, so they convert and delegate.

#![allow(deprecated)]

use std::sync::Arc;

use bytes::Bytes;
use synod_primitives::{ScanChunks, UnfinishedTransaction};
use synod_proto::session::v1::{Request, reply};
use synod_proto::types::v1::Member;
use synod_protocol::{Configuration, Leadership, Message, Persist, Protocol, Role, SnapshotMetadata, Token};
use synod_storage::state::StateStore;
use synod_types::{Error, Index, LogIndex, MemberId, Monotonic, Position, PrimitiveId, Term};

use crate::machine::{AppliedEntry, Machine};
use crate::{Admin, Caller, ClientId, DamagedFile, History, Options, SnapshotJob, Status, Tag, internal};

/// One replica of a partition.
///
/// A driver calls [`Replica::handle`] for each input, then [`Replica::flush`], and carries out the [`Effect`]s in order. It calls
/// [`Replica::flush`] again no later than [`Replica::deadline`]. A flush reads the payloads of replies from their files.
#[deprecated(note = "gets no new features: run replicas with `synod_node::Node`")]
pub struct Replica {
    inner: internal::Replica,
    /// The applied entries that the driver has not taken yet.
    recorded: Vec<AppliedEntry>,
}

impl Replica {
    /// Creates a replica from matching state and protocol: `machine` has the state of `snapshot`, `protocol` was
    /// started from `snapshot`, and the snapshot file has `snapshot_bytes`.
    pub fn new(
        now: Monotonic,
        member: MemberId,
        options: Options,
        protocol: Box<dyn Protocol>,
        machine: Machine,
        snapshot: SnapshotMetadata,
        snapshot_bytes: u64,
    ) -> Self {
        let mut inner =
            internal::Replica::new(now, member, options, protocol, machine, snapshot, snapshot_bytes);
        inner.read_payloads_inline();
        Self { inner, recorded: Vec::new() }
    }

    /// Processes one input. The next [`Replica::flush`] returns the resulting effects.
    pub fn handle(&mut self, now: Monotonic, input: Input) {
        self.inner.handle(now, input.into_internal());
    }

    /// Reports what the wall clock shows at `now`, in milliseconds since 1970. Call it before each step. Without wall clocks,
    /// log time stops while no replica runs.
    pub fn set_wall_clock(&mut self, now: Monotonic, wall_ms: u64) {
        self.inner.handle(now, internal::Input::WallClock(wall_ms));
    }

    /// Reports the free space of the volume, beyond the next segments of the log. If the log and a snapshot could need all of it,
    /// this leader rejects writes that add data. So the partition can still be emptied.
    pub const fn set_free_bytes(&mut self, bytes: u64) {
        self.inner.set_free_bytes(bytes);
    }

    /// Lets a client name primitives by the IDs of release `cd5f0c6`. Must precede its requests. These IDs can collide, so
    /// admit only a client that is not authenticated and can access everything.
    pub fn admit_legacy_client(&mut self, client: ClientId) {
        self.inner.handle(self.inner.now(), internal::Input::LegacyClient(client));
    }

    /// Starts or ends recording the applied entries for a backup. While it is on, take them after each flush.
    pub fn record_entries(&mut self, is_on: bool) {
        self.inner.handle(self.inner.now(), internal::Input::RecordEntries(is_on));
        if !is_on {
            self.recorded.clear();
        }
    }

    /// The entries that were applied since the last call. If a snapshot has replaced the state, their indexes have a gap.
    pub fn take_recorded(&mut self) -> Vec<AppliedEntry> {
        std::mem::take(&mut self.recorded)
    }

    /// Returns the disk writes and messages of a follower before it applies entries. An append also commits earlier entries:
    /// this way, the disk works while they are applied. Optional; the next call must be [`Replica::flush`].
    pub fn flush_writes(&mut self, now: Monotonic) -> Vec<Effect> {
        self.inner.flush_writes(now).into_iter().filter_map(|effect| self.convert(effect)).collect()
    }

    /// Does all work that the inputs have made possible, and returns the effects.
    pub fn flush(&mut self, now: Monotonic) -> Vec<Effect> {
        self.inner.flush(now).into_iter().filter_map(|effect| self.convert(effect)).collect()
    }

    /// The application and the name of the primitive that a client names by this ID, if it exists.
    pub fn name_of(&self, client: ClientId, id: PrimitiveId) -> Option<(String, String)> {
        self.inner.name_of(client, id)
    }

    /// The latest time at which [`Replica::flush`] must be called again, even without input.
    pub fn deadline(&self) -> Monotonic {
        self.inner.deadline()
    }

    /// The current status. Expensive: it hashes the state and copies the member list.
    pub fn status(&self) -> Status {
        self.inner.status()
    }

    /// The current role, term and leader. Cheap.
    pub fn leadership(&self) -> Leadership {
        self.inner.leadership()
    }

    /// The last entry that this replica knows to be committed. Cheap.
    pub fn commit(&self) -> LogIndex {
        self.inner.commit()
    }

    /// Until when, by its own clock, this replica serves linearizable reads from its lease. `None` if it must confirm
    /// its leadership with other members. Cheap.
    pub fn lease_until(&self) -> Option<Monotonic> {
        self.inner.lease_until()
    }

    /// The configuration that this replica proposes, if the partition has a primary and backups. Cheap.
    pub fn proposed_configuration(&self) -> Option<&synod_protocol::Configuration> {
        self.inner.proposed_configuration()
    }

    /// Number of writes that wait for their outcome. Cheap.
    pub const fn writes_in_flight(&self) -> usize {
        self.inner.writes_in_flight()
    }

    /// Whether this replica has applied nearly everything that it knows to be committed, and could replace a primary. Cheap.
    pub fn has_caught_up(&self) -> bool {
        self.inner.has_caught_up()
    }

    /// The state machine, for inspection.
    pub const fn machine(&self) -> &Machine {
        self.inner.machine()
    }

    fn convert(&mut self, effect: internal::Effect) -> Option<Effect> {
        use internal::Effect as Inner;
        Some(match effect {
            Inner::Persist(persist) => Effect::Persist(persist),
            Inner::Send(to, message) => Effect::Send(to, message),
            Inner::SendSnapshot(to, message) => Effect::SendSnapshot(to, message),
            Inner::TruncateLog(index, term) => Effect::TruncateLog(index, term),
            Inner::Reply { client, tag, index, body } => Effect::Reply { client, tag, index, body },
            Inner::Scan { client, tag, index, chunks } => Effect::Scan { client, tag, index, chunks },
            Inner::Deliver { client, tag, events, position } => {
                Effect::Deliver { client, tag, events, position }
            }
            Inner::Unfinished(transaction) => Effect::Unfinished(transaction),
            Inner::AdminReply(request, answer) => Effect::AdminReply(request, answer),
            Inner::Members(members) => Effect::Members(members),
            Inner::Role { role, term, leader } => Effect::Role { role, term, leader },
            Inner::Failed(error) => Effect::Failed(error),
            Inner::SaveSnapshot { job, .. } => Effect::SaveSnapshot(job),
            Inner::Applied(entries) => {
                self.recorded.extend(entries);
                return None;
            }
            // A replica that reads payloads inline never returns this effect.
            Inner::LoadPayloads(_) => return None,
        })
    }
}

/// An event that a replica must process.
#[deprecated(note = "gets no new features: run replicas with `synod_node::Node`")]
pub enum Input {
    /// Only time has passed.
    Tick,
    /// A message from another member. Messages that offer a snapshot arrive as `SnapshotReceived` instead.
    Message(Message),
    /// The configuration of a partition with a primary and backups, as stored outside the partition.
    Configured(Configuration),
    /// The connection to a member was closed or refused: its process has probably ended.
    PeerLost(MemberId),
    /// This write and all earlier ones are durable.
    Persisted(Token),
    /// The user of a client and its permissions. Replaces the previous one.
    Caller(ClientId, Arc<Caller>),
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
}

impl Input {
    fn into_internal(self) -> internal::Input {
        use internal::Input as Inner;
        match self {
            Self::Tick => Inner::Tick,
            Self::Message(message) => Inner::Message(message),
            Self::Configured(configuration) => Inner::Configured(configuration),
            Self::PeerLost(member) => Inner::PeerLost(member),
            Self::Persisted(token) => Inner::Persisted(token),
            Self::Caller(client, caller) => Inner::Caller(client, caller),
            Self::Request(client, request) => Inner::Request(client, request),
            Self::Disconnected(client) => Inner::Disconnected(client),
            Self::EventsSent(client, bytes) => Inner::EventsSent(client, bytes),
            Self::RepliesSent(client, bytes) => Inner::RepliesSent(client, bytes),
            Self::Admin(request, admin) => Inner::Admin(request, admin),
            Self::SnapshotSaved(metadata, outcome) => Inner::SnapshotSaved(metadata, outcome),
            Self::SnapshotSent(member, success) => Inner::SnapshotSent(member, success),
            Self::SnapshotReceived { message, store, history, bytes } => {
                Inner::SnapshotReceived { message, store, history, bytes }
            }
            Self::DiskFailed(error) => Inner::DiskFailed(error),
            Self::Damaged(file) => Inner::Damaged(file),
        }
    }
}

/// An action that the driver must carry out. Effects are carried out in the order in which they are returned, except
/// that messages can overtake writes.
#[deprecated(note = "gets no new features: run replicas with `synod_node::Node`")]
pub enum Effect {
    /// Make the data durable, then report `Persisted`.
    Persist(Persist),
    /// Send a message to a member. The message can be lost.
    Send(MemberId, Message),
    /// Send the newest snapshot and this message to a member, then report `SnapshotSent`.
    SendSnapshot(MemberId, Message),
    /// Write a snapshot, then report `SnapshotSaved`.
    SaveSnapshot(SnapshotJob),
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
