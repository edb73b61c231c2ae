//! The spec of a `PartitionGroup`.

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use synod_types::{FeatureLevel, PastFeature};

use super::backup_rules::{identity_is_named, restore_needs_new_group};
use super::rules::{
    log_partitions_are_limited, member_count_is_limited, name_is_not_reserved, name_is_valid_service_name,
    name_length_is_valid, partitions_are_immutable, replicas_fit_accept_quorum, sets_exclude_atomix_2019,
    sets_fit_partitions, sets_limit_partitions, voting_replicas_are_odd,
};
use super::{
    Atomix2019Spec, BackupSpec, BootstrapSpec, EtcdSpec, LimitsSpec, PartitionGroupStatus, PodSpec,
    ProtocolSpec, RecoverySpec, SET_PARTITIONS_MAX, SecuritySpec, StorageSpec,
};

/// Maximum number of partitions in a group. Each partition has a StatefulSet, a PodDisruptionBudget, a ConfigMap and
/// two Services, so one namespace should not have many more than a thousand. The data format would allow 32768.
pub const PARTITIONS_MAX: u32 = 1_024;

/// Maximum number of replicas per partition. More than seven would slow down every write and protect only against very
/// unlikely failures.
pub const REPLICAS_MAX: u32 = 7;

/// Maximum number of members in a group. The status lists all of them, and an object can have at most 1.5 MiB.
pub const MEMBERS_MAX: u32 = 4_096;

/// Maximum of `spec.featureLevel`. It can name a level of a later version.
const FEATURE_LEVEL_MAX: u32 = 1_000;

/// Desired state of the group.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "synod.dev",
    version = "v1alpha1",
    kind = "PartitionGroup",
    plural = "partitiongroups",
    shortname = "pg",
    shortname = "pgroup",
    category = "synod",
    namespaced,
    status = "PartitionGroupStatus",
    derive = "PartialEq",
    attr = "non_exhaustive",
    doc = "A PartitionGroup is a replicated store for coordination primitives, such as maps, queues, locks and leader elections, and optionally for etcd clients. It distributes keys over partitions. Each partition has several replicas and acknowledges a write after a quorum of them has stored it.",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].status"#,
        description = "Whether the spec is applied, every partition has a leader and all members are ready"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].reason"#,
        description = "Reason for the value of Ready"
    ),
    printcolumn(
        name = "Partitions",
        type_ = "string",
        json_path = ".status.summary.partitions",
        description = "Partitions that serve requests, and total"
    ),
    printcolumn(
        name = "Members",
        type_ = "string",
        json_path = ".status.summary.members",
        description = "Members that are ready, and total"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp",
        description = "Time since the group was created"
    ),
    printcolumn(
        name = "Replicas",
        type_ = "integer",
        json_path = ".spec.replicas",
        description = "Desired number of replicas per partition",
        priority = 1
    ),
    printcolumn(
        name = "Protocol",
        type_ = "string",
        json_path = ".spec.protocol.type",
        description = "Replication protocol",
        priority = 1
    ),
    printcolumn(
        name = "Version",
        type_ = "string",
        json_path = ".status.version",
        description = "Version of Synod that the members run",
        priority = 1
    ),
    printcolumn(
        name = "Sets",
        type_ = "string",
        json_path = ".status.sets.summary",
        description = "Node sets that host partitions, and partitions that must still move",
        priority = 1
    ),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].message"#,
        description = "Description of the state, and what to do if there is a problem",
        priority = 1
    ),
    validation = name_length_is_valid(),
    validation = name_is_valid_service_name(),
    validation = name_is_not_reserved()
)]
#[x_kube(
    validation = voting_replicas_are_odd(),
    validation = super::rules::replicas_are_not_zero(),
    validation = replicas_fit_accept_quorum(),
    validation = log_partitions_are_limited(),
    validation = member_count_is_limited(),
    validation = identity_is_named("has(self.backup)", "backup.destination"),
    validation = identity_is_named("has(self.bootstrap)", "bootstrap.fromBackup.source"),
    validation = restore_needs_new_group(),
    validation = super::backup_rules::restore_has_one_source(),
    validation = sets_fit_partitions(),
    validation = sets_limit_partitions(),
    validation = sets_exclude_atomix_2019(),
    validation = super::rules::max_sets_is_in_range(),
    validation = super::etcd_rules::certificates_need_tls()
)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct PartitionGroupSpec {
    /// Number of partitions. 1 to 1024, with protocol `Log` to 128; `partitions` times `replicas` must not exceed 4096. Immutable, because it
    /// determines the partition of each key. Partitions let a group spread its data and load over more pods. On the same
    /// pods, more partitions lower the write throughput.
    #[schemars(range(min = 1, max = PARTITIONS_MAX))]
    #[x_kube(validation = partitions_are_immutable())]
    pub partitions: u32,

    /// Number of replicas per partition. 1, 3, 5 or 7. Defaults to 3. A partition with 3 replicas tolerates the loss
    /// of one, with 5 of two, with 7 of three, and with 1 of none. With protocol `Log`: 1 to 7, and a partition tolerates
    /// the loss of all but one. Can be changed at any time, for example with `kubectl scale`.
    #[serde(default = "default_replicas")]
    #[schemars(range(min = 1, max = REPLICAS_MAX))]
    pub replicas: u32,

    /// Replication protocol of the partitions.
    #[serde(default)]
    pub protocol: ProtocolSpec,

    /// Has no effect: a write is always on the disks of a quorum before it is acknowledged. Must be
    /// `Quorum` if it is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub durability: Option<Durability>,

    /// Volumes of the replicas. `synod dev` stores data in a directory and uses only `whenDeleted` and `whenScaled`.
    #[serde(default)]
    pub storage: StorageSpec,

    /// Continuous backup, from which a new group can be restored to any time in a window. Replicas restart when this
    /// changes, except for `verifyInterval`, `restoreIfExists` and `skipRestore`. Disabled by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupSpec>,

    /// The first data of a new group. Cannot be added to an existing group. Can be removed after the group has become ready.
    /// Defaults to no data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<BootstrapSpec>,

    /// Limits of each partition. They can change on a running group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<LimitsSpec>,

    /// Encryption, authentication and sources of connections.
    #[serde(default)]
    pub security: SecuritySpec,

    /// The API of etcd v3, for existing programs. Disabled by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd: Option<EtcdSpec>,

    /// The protocol of Atomix clients of 2019, for existing programs. These clients use neither encryption nor
    /// authentication: every pod that can connect has access to all data. Replicas restart when this changes. Disabled
    /// by default.
    #[serde(rename = "atomix2019", default, skip_serializing_if = "Option::is_none")]
    pub atomix_2019: Option<Atomix2019Spec>,

    /// Settings of the replicas' pods. `synod dev` ignores them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<PodSpec>,

    /// Settings of the Services. `synod dev` ignores them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<super::ServiceSpec>,

    /// How the operator applies changes to running pods.
    #[serde(default)]
    pub update_policy: UpdatePolicy,

    /// Highest feature level to which the operator raises the partitions. A number below 5 counts as 5. Defaults to the
    /// highest level that all replicas support. Set it to the current level before an upgrade to keep a rollback possible.
    /// A level is never lowered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = FEATURE_LEVEL_MAX))]
    pub feature_level: Option<u32>,

    /// Partitions to recover after they have permanently lost their majority. Each continues with one surviving
    /// member. The operator waits while the partition has a leader, or while a member that might have data is
    /// unreachable.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = PARTITIONS_MAX))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["partition".to_owned()]))]
    pub recovery: Vec<RecoverySpec>,

    /// Whether the operator stops making changes to the group. It still reports the status, renews certificates, and
    /// serves the failovers of protocol `Log`. Defaults to false.
    #[serde(default)]
    pub paused: bool,

    /// Number of node sets that the partitions share. A node set is one StatefulSet with `replicas` pods. 1 to `partitions`, which must then
    /// be at most 128. Can be changed at any time: whole partitions move while the group serves. The partitions of a node set share
    /// `limits.stateBytes`. Replicas restart when the field is added or removed. By default, each partition has its own pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = SET_PARTITIONS_MAX))]
    pub sets: Option<u32>,
    /// Whether the nodes of a node set hand over leadership until each leads as many partitions as the others. Replicas of node sets
    /// restart when this changes. Defaults to true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub balance_leaders: Option<bool>,

    /// Number of node sets to which the group grows by itself, when `status.sets.recommended` stays higher for 5 minutes. From `sets` to
    /// `partitions`. To remove the added node sets, lower or remove this field. Only the operator uses it. By default, the group does
    /// not grow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = SET_PARTITIONS_MAX))]
    pub max_sets: Option<u32>,

    /// Labels and annotations of every object of the group, including its pods, volume claims, Secrets and Jobs. Those in `pod`,
    /// `service` and `storage` take precedence. Replicas restart when this changes. `synod dev` ignores it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub common_metadata: Option<super::CommonMetadata>,

    /// Whether the pods of the group are stopped. The group keeps its members and volumes, and continues with its data when this is
    /// false again. The operator first completes a move or a restore, and waits for the backup. `synod dev` ignores it. Defaults to
    /// false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hibernated: bool,

    /// Whether each StatefulSet has a PodDisruptionBudget. Use false only if the cluster forbids them: a drain can then evict a
    /// majority of the replicas at once. `synod dev` ignores it. Defaults to true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disruption_budgets: Option<bool>,
}

impl PartitionGroupSpec {
    /// A group with this number of partitions, and the defaults of all other fields.
    pub fn new(partitions: u32) -> Self {
        Self {
            partitions,
            replicas: default_replicas(),
            protocol: ProtocolSpec::default(),
            durability: None,
            storage: StorageSpec::default(),
            backup: None,
            bootstrap: None,
            limits: None,
            security: SecuritySpec::default(),
            etcd: None,
            atomix_2019: None,
            pod: None,
            service: None,
            update_policy: UpdatePolicy::default(),
            feature_level: None,
            recovery: Vec::new(),
            paused: false,
            sets: None,
            balance_leaders: None,
            max_sets: None,
            common_metadata: None,
            hibernated: false,
            disruption_budgets: None,
        }
    }

    /// The limits of each partition that have a fixed default: the values that the spec sets, and the defaults for the others.
    pub fn limits(&self) -> synod_types::Limits {
        self.limits.clone().unwrap_or_default().resolve()
    }

    /// The highest feature level to which partitions can be raised, if there is one. A paused group keeps its level.
    pub fn feature_level_max(&self) -> Option<FeatureLevel> {
        if self.paused {
            return Some(FeatureLevel::FIRST);
        }
        self.feature_level.map(|level| FeatureLevel(level).max(FeatureLevel::OLDEST_SERVED))
    }

    /// Why `featureLevel` does not hold its level, and what to do. The spec stays valid, because stored groups have such numbers.
    pub fn feature_level_warning(&self) -> Option<String> {
        let oldest = FeatureLevel::OLDEST_SERVED;
        let level = self.feature_level.filter(|level| FeatureLevel(*level) < oldest)?;
        let restores =
            self.bootstrap.is_some() || self.backup.as_ref().is_some_and(|backup| backup.restore_if_exists);
        let next = if restores && FeatureLevel(level) < PastFeature::Epochs.level() {
            "it only gives a restore the old numbering of revisions, so remove the field when the group is ready".to_owned()
        } else {
            format!("set the field to {oldest}, or remove it")
        };
        Some(format!("level {level} cannot be held, because each partition rises to level {oldest}: {next}"))
    }
}

/// Has no effect: a write is always on the disks of a quorum before it is acknowledged. Must be
/// `Quorum` if it is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub enum Durability {
    /// On the disks of as many replicas as the protocol requires.
    Quorum,
}

/// How the operator applies changes to running pods.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct UpdatePolicy {
    /// How pods are replaced after a change. `Rolling`: the operator updates partition 0 first, and replaces the pods of a
    /// partition one at a time. The leader is last and transfers its leadership first. `OnDelete`: a pod is replaced only when you delete it. Defaults
    /// to Rolling.
    #[serde(rename = "type", default)]
    pub update_type: UpdateType,
}

/// How pods that differ from the spec are replaced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum UpdateType {
    /// The operator replaces them one at a time, the leader last.
    #[default]
    Rolling,
    /// A user deletes them.
    OnDelete,
}

const fn default_replicas() -> u32 {
    3
}
