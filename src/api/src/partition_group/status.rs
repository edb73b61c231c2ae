//! The status of a `PartitionGroup`. Clients find the members through it.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::rules::LOG_PARTITIONS_MAX;
use super::spec::{PARTITIONS_MAX, REPLICAS_MAX};
use super::{BackupStatus, Configuration, RestoreStatus, RestoredFrom, SetsStatus};

/// Maximum number of members that one partition reports. During a replacement, the old and the new member both count.
pub(super) const MEMBERS_PER_PARTITION_MAX: u32 = 2 * REPLICAS_MAX;

/// Observed state of the group, written by the operator.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct PartitionGroupStatus {
    /// Generation of the spec that the operator last processed. -1 until an operator has seen the group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Generation of the spec that the operator last applied completely. `Ready` is true only if this is the current one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub applied_generation: Option<i64>,

    /// UID of the earlier group whose objects and data this group has adopted, for example after a restore of its
    /// namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adopted_from: Option<String>,

    /// Conditions of the group. Exactly one of `Ready`, `Reconciling` and `Stalled` is true. The others are
    /// `Progressing`, `Degraded`, `QuorumLost`, `StatePressure`, `StoragePressure`,
    /// `CertificatesReady`, `AccessControlled`, `SpecRejected` and `Paused`, and with `spec.backup` also `BackedUp`.
    /// `Hibernated` is present from the request to stop until the group serves again.
    /// `RevocationsApplied` is present while callers are revoked. The
    /// message of a condition describes the problem and what to do.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 24))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".to_owned()]))]
    pub conditions: Vec<Condition>,

    /// Set in the group that gets a new image of the operator before all others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub canary: Option<super::CanaryStatus>,

    /// Number of members per partition. If partitions differ, the smallest number.
    #[serde(default)]
    pub replicas: u32,

    /// Label selector for the pods of the group.
    #[serde(default)]
    pub selector: String,

    /// Number of partitions that serve requests.
    #[serde(default)]
    pub ready_partitions: u32,

    /// Number of members in all partitions.
    #[serde(default)]
    pub members: u32,

    /// Number of members that are ready.
    #[serde(default)]
    pub ready_members: u32,

    /// Totals for display.
    #[serde(default)]
    pub summary: StatusSummary,

    /// Which further failures the group tolerates at the moment, as a message for users.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub fault_tolerance: String,

    /// Version of Synod that the members run. If members differ, the oldest version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,

    /// Feature level of the partitions. If partitions differ, the highest level. The group can run only versions of Synod
    /// that support it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub feature_level: Option<u32>,

    /// CA certificates with which clients verify the replicas, in PEM. Missing if the group does not use TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_pem: Option<String>,

    /// Users who get no new credentials for the group. This includes those whose entries in `spec.security.revoked` were
    /// removed without `liftedAt`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 4_096))]
    pub revoked_users: Vec<String>,

    /// State of the continuous backup. Missing without `spec.backup`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupStatus>,

    /// The backup from which the group has started, or is being restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_from: Option<RestoredFrom>,

    /// Progress of the restore from a backup. Set only while partitions load the backup, or cannot load it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreStatus>,

    /// State of each partition, ordered by ID.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = PARTITIONS_MAX))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub partitions: Vec<PartitionStatus>,

    /// With protocol `Log`: the replicas that have all acknowledged writes. Never edit this list or restore it from a
    /// backup. If it is missing, the operator rebuilds it when all replicas respond.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = LOG_PARTITIONS_MAX))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub configurations: Vec<Configuration>,

    /// Where the partitions live. Missing if each has its own pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sets: Option<SetsStatus>,

    /// The progress of the group. Missing while it is ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<super::ProgressStatus>,

    /// Name of the Service of the whole group, if it is not that of the group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
}

/// Totals for display.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct StatusSummary {
    /// Partitions that serve requests, and total, for example `3/3`.
    #[serde(default)]
    pub partitions: String,

    /// Members that are ready, and total, for example `9/9`.
    #[serde(default)]
    pub members: String,
}

/// State of a partition.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct PartitionStatus {
    /// Number of the partition: 0 to `partitions` - 1.
    pub id: u32,

    /// Phase of the partition: `Pending`, `Bootstrapping`, `Serving`, `Electing` or `QuorumLost`. The partitions of a hibernated
    /// group have no quorum either.
    pub phase: PartitionPhase,

    /// Member ID of the leader. Missing while no leader is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,

    /// Term of the leader. Grows with every election.
    #[serde(default)]
    pub term: u64,

    /// State of each member.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MEMBERS_PER_PARTITION_MAX))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub members: Vec<MemberStatus>,

    /// Time at which the partition was bootstrapped. While this is set, the operator never bootstraps the partition
    /// again, because its data might still exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrapped_at: Option<Time>,

    /// Former ID of the member from which the partition was recovered through `spec.recovery`. Writes that this
    /// member did not have are lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovered_from: Option<String>,
}

/// Phase of a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PartitionPhase {
    /// The partition waits for its initial members.
    #[default]
    Pending,
    /// The partition is being bootstrapped.
    Bootstrapping,
    /// The partition has a leader and a quorum.
    Serving,
    /// The partition has a quorum but no leader.
    Electing,
    /// The partition has no quorum.
    QuorumLost,
}

/// State of a member. A replica that has lost its data becomes a new member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct MemberStatus {
    /// ID of the member, in decimal digits. A string, because many JSON parsers round numbers of this size.
    pub id: String,

    /// Synod node (on Kubernetes: pod) that hosts the member.
    pub node: String,

    /// Role of the member.
    pub role: MemberRole,

    /// Whether the member responds and has caught up.
    pub ready: bool,

    /// Number of log entries that the member is behind its leader.
    #[serde(default)]
    pub lag: u64,

    /// Version of Synod that the member runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,

    /// Address for clients, as host:port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,

    /// Why the member is not ready, or a problem that a ready member has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// Role of a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum MemberRole {
    /// The member does not respond.
    #[default]
    Unknown,
    /// The member orders the writes.
    Leader,
    /// The member follows a leader and votes.
    Follower,
    /// The member requests votes in an election.
    Candidate,
    /// The member receives the log but does not vote yet.
    Learner,
}

impl PartitionGroupStatus {
    /// Computes all totals from `partitions`. `expected` is the number of partitions in the spec.
    pub fn count(&mut self, expected: u32) {
        let serving = |partition: &&PartitionStatus| partition.phase == PartitionPhase::Serving;
        let members = || self.partitions.iter().flat_map(|partition| &partition.members);
        let ready_partitions = count_of(self.partitions.iter().filter(serving));
        let ready_members = count_of(members().filter(|member| member.ready));
        let all_members = count_of(members());
        let sizes = self.partitions.iter().map(|partition| count_of(&partition.members));
        self.replicas = sizes.min().unwrap_or(0);
        self.ready_partitions = ready_partitions;
        self.ready_members = ready_members;
        self.members = all_members;
        self.summary = StatusSummary {
            partitions: format!("{ready_partitions}/{expected}"),
            members: format!("{ready_members}/{all_members}"),
        };
    }
}

fn count_of<T>(items: impl IntoIterator<Item = T>) -> u32 {
    u32::try_from(items.into_iter().count()).unwrap_or(u32::MAX)
}
