//! The trait that every consensus protocol implements, and its data types.

use std::time::Duration;

use bytes::Bytes;
use synod_types::{LogIndex, MemberId, Monotonic, Term};

use crate::membership::Swap;
use crate::{Change, Configuration, Membership, Message};

/// An entry of the replicated log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The term of the leader that appended the entry.
    pub term: Term,
    /// The position in the log.
    pub index: LogIndex,
    /// How to interpret `data`.
    pub kind: EntryKind,
    /// The payload. Empty in entries that the protocol itself appends.
    pub data: Bytes,
}

/// The type of an entry. The numbers are persisted and sent to other members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum EntryKind {
    /// A command for the state machine.
    Normal = 0,
    /// A membership change. When committed, it must be passed to [`Protocol::apply_membership`].
    Membership = 2,
}

impl EntryKind {
    /// The kind with this number, or `None` if the number is unknown.
    pub fn from_number(number: u32) -> Option<Self> {
        [Self::Normal, Self::Membership].into_iter().find(|kind| *kind as u32 == number)
    }
}

/// What a member must persist in addition to its log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// The latest term that the member has seen.
    pub term: Term,
    /// The candidate that received its vote in that term.
    pub vote: Option<MemberId>,
    /// The commit index. Can lag behind the true one.
    pub commit: LogIndex,
}

/// The position of a snapshot in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotMetadata {
    /// The last entry that the snapshot includes.
    pub index: LogIndex,
    /// The term of that entry.
    pub term: Term,
    /// The membership as of that entry.
    pub membership: Membership,
}

/// The persisted state with which a member starts.
#[derive(Clone, Debug, Default)]
pub struct Start {
    /// The last hard state in the write-ahead log.
    pub hard_state: HardState,
    /// The snapshot from which the state machine was restored. Its index is the last applied entry.
    pub snapshot: SnapshotMetadata,
    /// The entries after the snapshot.
    pub entries: Vec<Entry>,
}

impl Start {
    /// Checks that no entry is missing.
    pub(crate) fn check(&self) -> Result<(), Rejected> {
        let Self { hard_state, snapshot, entries } = self;
        let mut last = snapshot.index;
        for entry in entries.iter().filter(|entry| entry.index > snapshot.index) {
            if entry.index != last.next() {
                return Err(Rejected::Fatal(format!("entry {} is missing from the log", last.next())));
            }
            last = entry.index;
        }
        if hard_state.commit > last {
            return Err(Rejected::Fatal(format!(
                "the log ends at entry {last}, but entries up to {} were committed: entries are lost",
                hard_state.commit
            )));
        }
        Ok(())
    }
}

/// Identifies a write that [`Output::persist`] requested. Tokens increase.
pub type Token = u64;

/// Data to make durable. All of it must be on disk before the token is reported.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Persist {
    /// The token to pass to [`Protocol::persisted`] when everything below is on disk.
    pub token: Token,
    /// If set, discard the log and start a new one after this snapshot, which is already on disk.
    pub snapshot: Option<SnapshotMetadata>,
    /// Entries to append. An entry replaces an existing one with the same index and everything after it.
    pub entries: Vec<Entry>,
    /// The hard state to write after the entries.
    pub hard_state: Option<HardState>,
}

/// The result of [`Protocol::read`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadReady {
    /// This read, and all reads with a smaller context, can be served once the state machine has applied `index`.
    pub context: u64,
    /// The commit index at the time when leadership was confirmed.
    pub index: LogIndex,
}

/// The role of a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// Appends entries to the log and replicates them.
    Leader,
    /// Replicates the log of the leader and votes.
    #[default]
    Follower,
    /// Requests votes to become the leader.
    Candidate,
    /// Replicates the log of the leader and does not vote.
    Learner,
}

/// What the caller must do. Process the fields in order, except `send`, which can be processed at any time.
#[derive(Debug, Default)]
pub struct Output {
    /// Messages to send. They need not wait for `persist`. The network can lose, duplicate or reorder them.
    pub send: Vec<(MemberId, Message)>,
    /// Messages to members that need entries which the log no longer has. Send the latest snapshot first, then the
    /// message, and report the result with [`Protocol::snapshot_sent`].
    pub send_snapshot: Vec<(MemberId, Message)>,
    /// Whether a member needs a newer snapshot than the latest one. Take one, then call [`Protocol::snapshot_saved`].
    pub snapshot_needed: bool,
    /// Data to write.
    pub persist: Option<Persist>,
    /// If set, replace the state machine with this snapshot. It arrived with a message passed to [`Protocol::step`].
    pub restored: Option<SnapshotMetadata>,
    /// Entries to apply after `restored`, in order. Their indexes have no gaps.
    pub committed: Vec<Entry>,
    /// Reads that can be served.
    pub reads: Vec<ReadReady>,
}

impl Output {
    /// Whether there is nothing to do.
    pub const fn is_empty(&self) -> bool {
        self.send.is_empty()
            && self.send_snapshot.is_empty()
            && !self.snapshot_needed
            && self.persist.is_none()
            && self.restored.is_none()
            && self.committed.is_empty()
            && self.reads.is_empty()
    }
}

/// Why a call had no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejected {
    /// This member is not the leader. Nothing was appended.
    #[error("this member is not the leader")]
    NotLeader,
    /// Too many entries are uncommitted, a membership change is in progress, or leadership is being transferred.
    /// Nothing was appended; retry later.
    #[error("too many changes are in progress")]
    Busy,
    /// The request or message is invalid in the current state.
    #[error("{0}")]
    Invalid(String),
    /// This member has lost data that it had acknowledged, or a committed entry is corrupt. It must stop and be
    /// replaced.
    #[error("{0}")]
    Fatal(String),
}

/// The replication progress of a member, as the leader knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The member.
    pub member: MemberId,
    /// The last entry that is known to be durable on the member.
    pub matched: LogIndex,
    /// Whether the leader received a message from the member within the last election timeout. If the group has a
    /// [`Configuration`], a voter outside it is not active.
    pub active: bool,
}

/// The role of a member and the current leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The role of this member.
    pub role: Role,
    /// The current term.
    pub term: Term,
    /// The current leader, if this member knows it.
    pub leader: Option<MemberId>,
}

/// The state of a member, for diagnostics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The role of this member and the current leader.
    pub leadership: Leadership,
    /// The first entry that is still in memory.
    pub first_index: LogIndex,
    /// The last entry, durable or not. A backup of a primary reports its last durable entry.
    pub last_index: LogIndex,
    /// The term of the last entry. Of two logs, the one with the later last term is more up-to-date; if the terms are
    /// equal, the longer one is.
    pub last_term: Term,
    /// The commit index.
    pub commit: LogIndex,
    /// The current membership.
    pub membership: Membership,
    /// Whether the log has a membership change that is not applied, but already counts in elections.
    pub has_pending_change: bool,
    /// On the leader: the progress of each member. Empty on other members.
    pub progress: Vec<Progress>,
    /// The latest known content of the register outside the group. `None` if the protocol has no register.
    pub configuration: Option<Configuration>,
    /// See [`Protocol::proposal`].
    pub proposal: Option<Configuration>,
}

/// A consensus protocol.
///
/// The caller must follow these rules. Calls can be interleaved in any way.
/// 1. After each call, call [`Protocol::output`] and process the result, until it is empty.
/// 2. Make each `persist` durable in the order received, then report it. Never report data that is not durable. After
///    a failed write, report nothing more.
/// 3. Apply committed entries in order. Pass entries of kind [`EntryKind::Membership`] to
///    [`Protocol::apply_membership`]. Then call [`Protocol::applied`].
/// 4. Call [`Protocol::tick`] at [`Protocol::deadline`] or later.
/// 5. Pass the time of a monotonic clock that keeps running while the host is suspended. Read it just before the call.
pub trait Protocol: Send {
    /// Processes a message from another member.
    ///
    /// # Errors
    /// [`Rejected::Invalid`] if the message was dropped, [`Rejected::Fatal`] if this member must stop.
    fn step(&mut self, now: Monotonic, message: Message) -> Result<(), Rejected>;

    /// Appends an entry to the log of the leader and returns its index. The entry is committed if [`Output::committed`]
    /// later contains this index with the current term.
    ///
    /// # Errors
    /// [`Rejected::NotLeader`] or [`Rejected::Busy`]. Nothing was appended.
    fn propose(&mut self, data: Bytes) -> Result<LogIndex, Rejected>;

    /// Advances the timers. A call counts as at most one tick, however late it is. This way, a process that was paused
    /// does not mistake its own pause for a silent leader.
    fn tick(&mut self, now: Monotonic);

    /// When to call [`Protocol::tick`] next.
    fn deadline(&self) -> Monotonic;

    /// Reports that the write with this token, and all earlier ones, are durable.
    fn persisted(&mut self, now: Monotonic, token: Token);

    /// Reports that the state machine has applied all entries up to `index`.
    fn applied(&mut self, index: LogIndex);

    /// Requests a linearizable read. The protocol confirms that this member is still the leader, then returns `context`
    /// in [`Output::reads`]. `context` must increase with each call. If leadership is lost, no result is returned.
    ///
    /// # Errors
    /// [`Rejected::NotLeader`].
    fn read(&mut self, now: Monotonic, context: u64) -> Result<(), Rejected>;

    /// Proposes a membership change and returns the index of its entry.
    ///
    /// # Errors
    /// [`Rejected::NotLeader`], [`Rejected::Busy`] while another change is in progress, or [`Rejected::Invalid`].
    fn change(&mut self, change: &Change) -> Result<LogIndex, Rejected>;

    /// As [`Protocol::change`], for a swap. All members must know swaps.
    ///
    /// A primary with backups needs none: each of them can continue alone, so one more voter never lowers the fault tolerance.
    fn swap(&mut self, _swap: Swap) -> Result<LogIndex, Rejected> {
        Err(Rejected::Invalid(
            "this protocol has no swaps: promote the learner, then remove the voter".to_owned(),
        ))
    }

    /// The swap that counts in the quorums of this member, and has not ended. Cheap.
    fn current_swap(&self) -> Option<Swap> {
        None
    }

    /// Applies a committed entry of kind [`EntryKind::Membership`]. Returns the new membership, and the context of
    /// [`Change::AddLearner`] if the entry adds a member.
    ///
    /// # Errors
    /// [`Rejected::Fatal`] if the entry cannot be decoded or applied.
    fn apply_membership(&mut self, entry: &Entry) -> Result<(Membership, Bytes), Rejected>;

    /// Reports that a member has probably crashed, because a new connection to it has failed. This is only a hint:
    /// a false alarm costs at most an election that changes nothing.
    fn suspect(&mut self, now: Monotonic, member: MemberId);

    /// Starts a transfer of leadership to a voter. It has succeeded when that voter is the leader. It can fail without
    /// an error.
    ///
    /// # Errors
    /// [`Rejected::NotLeader`] or [`Rejected::Invalid`].
    fn transfer(&mut self, to: MemberId) -> Result<(), Rejected>;

    /// Reports whether a snapshot was sent successfully.
    fn snapshot_sent(&mut self, to: MemberId, success: bool);

    /// Reports that a snapshot of the state machine is on disk. Entries before `keep_from` are removed from memory;
    /// members that need them receive the snapshot.
    fn snapshot_saved(&mut self, snapshot: SnapshotMetadata, keep_from: LogIndex);

    /// Removes entries before `keep_from` from memory. Keeps entries that are not applied here and, on the leader,
    /// entries that another member is not known to have, while all entries together have at most `bytes_max`. If a member
    /// needs a removed entry, it receives a snapshot.
    fn compact(&mut self, keep_from: LogIndex, bytes_max: u64);

    /// Reports the content of the register outside the group. Repeated and late reports have no effect. Protocols that elect
    /// their leaders have no such register and ignore this.
    fn configured(&mut self, _now: Monotonic, _configuration: &Configuration) {}

    /// The next content of the register that this member proposes. The caller writes it if it
    /// [can replace](Configuration::can_replace) the current content. Cheap.
    fn proposal(&self) -> Option<&Configuration> {
        None
    }

    /// Whether this member is in the latest configuration that it knows. True if the protocol has no register. Cheap.
    fn is_in_configuration(&self) -> bool {
        true
    }

    /// The minimum election timeout. Cheap.
    fn min_election_timeout(&self) -> Duration {
        crate::Options::default().election_timeout()
    }

    /// Returns what the caller must do now.
    fn output(&mut self, now: Monotonic) -> Output;

    /// The role of this member and the current leader. Cheap.
    fn leadership(&self) -> Leadership;

    /// The state of this member, for diagnostics. Expensive.
    fn status(&self) -> Status;

    /// The commit index that this member knows. Cheap.
    fn commit(&self) -> LogIndex;

    /// The largest commit index that this member or a leader that it heard from has reported. This member might lack
    /// entries up to it. Cheap.
    fn known_commit(&self) -> LogIndex;

    /// When the leader lease expires, or `None` without a lease. Until then, reads need no round trip. Cheap.
    fn lease_until(&self) -> Option<Monotonic>;

    /// Whether this member is the leader and has committed an entry in its own term. Only then does its commit index
    /// include all entries that earlier leaders committed.
    fn is_settled_leader(&self) -> bool;
}
