//! The messages in the frames of objects. The tags are persisted: they and their meaning never change.
//!
//! | object | first frame | other frames |
//! |---|---|---|
//! | head | [`Header`] | none |
//! | segment | [`Header`] | [`Entries`] |
//! | base | [`Header`] | the [pairs of the state](super::state) |
//! | pack | pairs | pairs |
//! | owner, mark | empty | none |
//! | verification | [`Verification`] | none |

use bytes::Bytes;
use synod_primitives::TransactionStep;
use synod_proto::peer::v1::SnapshotMetadata;
use synod_storage::state::StateHash;

/// The point of a timeline at which an object ends.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Header {
    #[prost(string, tag = "1")]
    pub(crate) group: String,
    #[prost(uint32, tag = "2")]
    pub(crate) partitions: u32,
    /// The last log entry.
    #[prost(uint64, tag = "3")]
    pub(crate) log_index: u64,
    /// The hash of the state after that entry.
    #[prost(message, required, tag = "4")]
    pub(crate) hash: Hash,
    /// The entries up to there contain all writes that were acknowledged before this time.
    #[prost(uint64, tag = "5")]
    pub(crate) time_ms: u64,
    /// The highest index or position that the group is known to have issued.
    #[prost(uint64, tag = "6")]
    pub(crate) number: u64,
    /// In a segment, the steps of its entries. In a base, the transactions that have not ended.
    #[prost(message, repeated, tag = "7")]
    pub(crate) steps: Vec<Step>,
    /// In a head: the newest base.
    #[prost(message, optional, tag = "8")]
    pub(crate) base: Option<LastBase>,
    /// In a base: where its other pairs are.
    #[prost(message, repeated, tag = "9")]
    pub(crate) packs: Vec<Pack>,
    /// Those of the state after the last entry. Missing in objects of earlier releases, and in a segment that is not the last of its round.
    #[prost(message, optional, tag = "10")]
    pub(crate) sizes: Option<Sizes>,
    /// In a head and a base. Missing if an earlier release has begun the timeline, or has written it last.
    #[prost(message, optional, tag = "11")]
    pub(crate) origin: Option<Origin>,
    /// In a head and a base, oldest first. Those before the timeline are of its ancestors.
    #[prost(message, repeated, tag = "12")]
    pub(crate) silences: Vec<Silence>,
    /// The epoch of the state.
    #[prost(fixed64, tag = "13")]
    pub(crate) epoch: u64,
    /// In a head and a base, for the time of the retention.
    #[prost(message, optional, tag = "14")]
    pub(crate) later_writes: Option<LaterWrites>,
    /// In a head and a base: when a new leader has last continued the timeline or an ancestor. 0 if none has.
    #[prost(uint64, tag = "15")]
    pub(crate) continued_ms: u64,
    /// A position that the group has reached. Unlike the index, it jumps only in an epoch. 0 in objects of earlier releases.
    #[prost(uint64, tag = "16")]
    pub(crate) position: u64,
}

/// How a timeline has begun.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Origin {
    /// The timeline that it follows, and the time until which that had the history of this group. 0 for the first one.
    #[prost(uint64, tag = "1")]
    pub(crate) parent: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) parent_ms: u64,
    /// Its first state.
    #[prost(uint64, tag = "3")]
    pub(crate) log_index: u64,
    #[prost(message, required, tag = "4")]
    pub(crate) hash: Hash,
    #[prost(uint64, tag = "5")]
    pub(crate) time_ms: u64,
    #[prost(enumeration = "Cause", tag = "6")]
    pub(crate) cause: i32,
    /// The last timelines of the other branches at that time.
    #[prost(uint64, repeated, tag = "7")]
    pub(crate) rivals: Vec<u64>,
    /// Whether two groups can have started at the same time. Then each one can look like the original, in different partitions.
    #[prost(bool, tag = "8")]
    pub(crate) is_contested: bool,
}

/// The partitions of a group that starts reach their backups within this time.
pub(crate) const START_MS: u64 = 60_000;

/// Why a leader has not continued the parent of a timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub(crate) enum Cause {
    /// It did not have the next entries, or the time went back.
    Gap = 0,
    /// The parent has entries that the group lacks, because it has started from copied or older volumes.
    OlderState = 1,
    /// A copy of the group has continued the parent.
    Displaced = 2,
}

/// A period without an entry or a round: no leader ran, or the clocks have jumped over it.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Silence {
    #[prost(uint64, tag = "1")]
    pub(crate) from_ms: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) until_ms: u64,
}

impl Silence {
    pub(crate) const fn ms(self) -> u64 {
        self.until_ms.saturating_sub(self.from_ms)
    }
}

/// A backup with writes that the group lacks.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct LaterWrites {
    #[prost(string, tag = "1")]
    pub(crate) id: String,
    /// The time and the number at its end.
    #[prost(uint64, tag = "2")]
    pub(crate) until_ms: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) number: u64,
    /// When the group has found it, and its epoch then.
    #[prost(uint64, tag = "4")]
    pub(crate) found_ms: u64,
    #[prost(fixed64, tag = "5")]
    pub(crate) epoch: u64,
}

impl LaterWrites {
    pub(crate) fn describe(&self, needs_epoch: bool) -> String {
        let numbers = if needs_epoch {
            "; tokens and revisions can repeat until an epoch has begun, and none begins below feature level 5"
        } else {
            ""
        };
        format!(
            "the group has started from copied or older volumes, and the backup {} has later writes: to get them back, restore the time {}{numbers}",
            self.id,
            crate::time::format_time(self.until_ms)
        )
    }
}

/// The size of a state in memory, and that of its objects and messages.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Sizes {
    #[prost(uint64, tag = "1")]
    pub(crate) state_bytes: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) disk_bytes: u64,
}

/// The name and size of a pack.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Pack {
    /// The time of the first base that has it.
    #[prost(uint64, tag = "1")]
    pub(crate) time_ms: u64,
    #[prost(message, required, tag = "2")]
    pub(crate) digest: Hash,
    #[prost(uint64, tag = "3")]
    pub(crate) bytes: u64,
}

/// What decides when the next base is due.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct LastBase {
    #[prost(uint64, tag = "1")]
    pub(crate) time_ms: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) bytes: u64,
    #[prost(fixed64, tag = "3")]
    pub(crate) key_id: u64,
    /// The number and size of the segments that were uploaded since.
    #[prost(uint64, tag = "4")]
    pub(crate) segments: u64,
    #[prost(uint64, tag = "5")]
    pub(crate) segment_bytes: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Hash {
    #[prost(fixed64, tag = "1")]
    high: u64,
    #[prost(fixed64, tag = "2")]
    low: u64,
}

impl Hash {
    pub(crate) const fn new(number: u128) -> Self {
        Self { high: (number >> 64) as u64, low: number as u64 }
    }

    pub(crate) const fn get(self) -> u128 {
        (self.high as u128) << 64 | self.low as u128
    }
}

impl From<StateHash> for Hash {
    fn from(hash: StateHash) -> Self {
        Self::new(hash.as_u128())
    }
}

/// A step of a transaction over several partitions.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Step {
    #[prost(uint32, tag = "1")]
    pub(crate) decided_by: u32,
    #[prost(uint64, tag = "2")]
    pub(crate) begun_at: u64,
    /// The number of a [`Stage`](synod_primitives::Stage).
    #[prost(uint32, tag = "3")]
    pub(crate) stage: u32,
    #[prost(uint32, repeated, tag = "4")]
    pub(crate) participants: Vec<u32>,
    #[prost(uint64, tag = "5")]
    pub(crate) log_index: u64,
    /// The time of the entry. 0 in a base.
    #[prost(uint64, tag = "6")]
    pub(crate) time_ms: u64,
}

impl Step {
    pub(crate) fn of(step: &TransactionStep, log_index: u64, time_ms: u64) -> Self {
        let (decided_by, begun_at) = (step.transaction.decided_by, step.transaction.begun_at);
        let (stage, participants) = (step.stage as u32, step.participants.clone());
        Self { decided_by, begun_at, stage, participants, log_index, time_ms }
    }
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Entries {
    #[prost(message, repeated, tag = "1")]
    pub(crate) entries: Vec<Entry>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Entry {
    #[prost(uint64, tag = "1")]
    pub(crate) log_index: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) term: u64,
    /// A time after the writes in the entry were sent, and before they were acknowledged.
    #[prost(uint64, tag = "3")]
    pub(crate) time_ms: u64,
    /// As in [`AppliedEntry`](synod_replica::machine::AppliedEntry).
    #[prost(bytes = "bytes", tag = "4")]
    pub(crate) data: Bytes,
    /// For a membership entry, its result. Index and term are not used.
    #[prost(message, optional, boxed, tag = "5")]
    pub(crate) members: Option<Box<SnapshotMetadata>>,
    /// The hash of the state after the entry.
    #[prost(message, required, tag = "6")]
    pub(crate) hash: Hash,
}

/// The result of the last verification.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Verification {
    #[prost(uint64, tag = "1")]
    pub(crate) time_ms: u64,
    #[prost(string, optional, tag = "2")]
    pub(crate) problem: Option<String>,
    /// The objects that are damaged, and the bases that need such a pack.
    #[prost(string, repeated, tag = "3")]
    pub(crate) unusable: Vec<String>,
    #[prost(message, repeated, tag = "4")]
    pub(crate) holes: Vec<Hole>,
    /// The next verification checks the objects after this name.
    #[prost(string, tag = "5")]
    pub(crate) checked: String,
}

/// The end of a run, after which entries are missing.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Hole {
    #[prost(uint32, tag = "1")]
    pub(crate) partition: u32,
    #[prost(uint64, tag = "2")]
    pub(crate) timeline: u64,
    /// The last entry before the hole, and the last time that can be restored.
    #[prost(uint64, tag = "3")]
    pub(crate) after: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) time_ms: u64,
}
