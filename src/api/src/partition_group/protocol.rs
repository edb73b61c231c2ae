//! `spec.protocol`: the replication protocol and its options. Each protocol with options has its own field.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::rules::{
    accept_quorum_is_immutable, election_timeout_fits_heartbeats, option_requires_protocol,
    protocol_is_immutable,
};

/// Replication protocol of the partitions.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(
    validation = option_requires_protocol("raft", "Raft"),
    validation = option_requires_protocol("log", "Log"),
    validation = option_requires_protocol("paxos", "Paxos"),
    validation = option_requires_protocol("acceptQuorum", "Paxos"),
    validation = accept_quorum_is_immutable()
)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ProtocolSpec {
    /// Replication protocol. `Raft`: a write needs a majority of the replicas. `Log`: a primary with followers, so two
    /// replicas tolerate the loss of one; a failover needs the operator and the API server. `Paxos`: a write needs
    /// `acceptQuorum` replicas. Defaults to Raft. Immutable.
    #[serde(rename = "type", default)]
    #[x_kube(validation = protocol_is_immutable())]
    pub protocol: ProtocolType,

    /// Number of replicas that store a write before it is acknowledged. 2 to 4, and at most a majority of `replicas`. A
    /// partition tolerates the loss of one replica less than this number. Only allowed with type `Paxos`. Defaults to a
    /// majority. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 2, max = 4))]
    pub accept_quorum: Option<u32>,

    /// How a leader confirms linearizable reads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reads: Option<ReadConfirmation>,

    /// Options of Raft. Only allowed with type `Raft`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub raft: Option<ProtocolOptions>,

    /// Options of Log. A follower that delays writes for `electionTimeoutMs` is excluded. Only allowed with type `Log`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log: Option<ProtocolOptions>,

    /// Options of Paxos. Only allowed with type `Paxos`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paxos: Option<ProtocolOptions>,
}

impl ProtocolSpec {
    /// The options of the selected protocol, if the spec has any.
    pub const fn options(&self) -> Option<&ProtocolOptions> {
        match self.protocol {
            ProtocolType::Raft => self.raft.as_ref(),
            ProtocolType::Log => self.log.as_ref(),
            ProtocolType::Paxos => self.paxos.as_ref(),
        }
    }
}

/// A replication protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ProtocolType {
    /// A majority elects a leader. A write is committed when a majority has stored it.
    #[default]
    Raft,
    /// A primary with followers. A write is committed when all of them have stored it.
    Log,
    /// Multi-Paxos. A write is committed when `acceptQuorum` replicas have stored it.
    Paxos,
}

impl ProtocolType {
    /// The value for `synod node --protocol`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Raft => "raft",
            Self::Log => "log",
            Self::Paxos => "paxos",
        }
    }
}

/// How the leader confirms that a linearizable read is current. `Lease`: by its clock, without a round trip; a pause of
/// its virtual machine can cause stale reads. `Quorum`: by a round trip, which relies on no clock. Defaults to Quorum. Can
/// change on a running group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub enum ReadConfirmation {
    /// By a lease, which its clock measures.
    Lease,
    /// By a round trip to a quorum.
    Quorum,
}

impl ReadConfirmation {
    /// The value for `synod node --reads`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Lease => "lease",
            Self::Quorum => "quorum",
        }
    }
}

/// Options of a protocol. During a rolling update, replicas have different values: `docs/operate.md` describes the
/// effect.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = election_timeout_fits_heartbeats())]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ProtocolOptions {
    /// Interval between heartbeats of the leader, in milliseconds. 10 to 5000. Defaults to 50. Can change on a running
    /// group.
    #[serde(default = "default_heartbeat_ms")]
    #[schemars(range(min = 10, max = 5_000))]
    pub heartbeat_ms: u32,

    /// Time without a heartbeat after which a follower starts an election, in milliseconds. 50 to 60000, and at least
    /// five times `heartbeatMs`. Defaults to 1000. Followers detect a crashed leader earlier, by its closed
    /// connections.
    #[serde(default = "default_election_timeout_ms")]
    #[schemars(range(min = 50, max = 60_000))]
    pub election_timeout_ms: u32,

    /// Size of the log after which a replica takes the next snapshot, in bytes. 1048576 (1 MiB) to 17179869184 (16
    /// GiB). Defaults to 67108864 (64 MiB). A large state waits for up to 4 times this size, or for half the size of its
    /// last snapshot. Smaller values make restarts faster but write more to disk. Log entries that all members have use
    /// at most an eighth of this size in memory.
    #[serde(default = "default_snapshot_log_bytes", deserialize_with = "crate::size::deserialize")]
    #[schemars(range(min = 1_048_576, max = 17_179_869_184_u64))]
    pub snapshot_log_bytes: u64,

    /// Size of the log that stays in memory after a snapshot, in bytes, so that followers that lag slightly do not
    /// need the whole snapshot. 0 to 1073741824 (1 GiB). Defaults to 4194304 (4 MiB).
    #[serde(default = "default_log_tail_bytes", deserialize_with = "crate::size::deserialize")]
    #[schemars(range(min = 0, max = 1_073_741_824))]
    pub log_tail_bytes: u64,
}

impl Default for ProtocolOptions {
    fn default() -> Self {
        Self {
            heartbeat_ms: default_heartbeat_ms(),
            election_timeout_ms: default_election_timeout_ms(),
            snapshot_log_bytes: default_snapshot_log_bytes(),
            log_tail_bytes: default_log_tail_bytes(),
        }
    }
}

const fn default_heartbeat_ms() -> u32 {
    50
}

const fn default_election_timeout_ms() -> u32 {
    1_000
}

const fn default_snapshot_log_bytes() -> u64 {
    64 << 20
}

const fn default_log_tail_bytes() -> u64 {
    4 << 20
}
