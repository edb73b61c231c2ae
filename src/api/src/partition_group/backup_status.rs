//! `status.backup`, `status.restore` and `status.restoredFrom`.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// State of the continuous backup. Times are in the format of RFC 3339.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct BackupStatus {
    /// ID of the backup, for `spec.bootstrap.fromBackup.id`. It is the UID of the group.
    #[serde(default)]
    pub id: String,

    /// Earliest time to which all partitions can be restored. Missing until each has a base.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restorable_from: Option<String>,

    /// A time up to which all partitions can be restored. Updated once a minute, so the backup can be newer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restorable_until: Option<String>,

    /// Time of the latest base. If partitions differ, the earliest time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_base: Option<String>,

    /// Periods to which the group cannot be restored, for example because the store was unreachable. The latest 16.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = BackupStatus::GAPS_MAX))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub gaps: Vec<BackupGap>,

    /// Result of the latest verification, scheduled or manual.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_verification: Option<Verification>,
}

impl BackupStatus {
    /// Maximum length of `gaps`.
    pub const GAPS_MAX: u32 = 16;
}

/// A period to which a group cannot be restored.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BackupGap {
    /// Last time before the gap that can be restored.
    pub from: String,

    /// First time after the gap that can be restored.
    pub until: String,
}

/// Result of a verification.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Verification {
    /// Time of the verification.
    pub time: String,

    /// Whether the restored state was the same as the original one.
    pub succeeded: bool,

    /// Why the verification failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The backup from which a group has started.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RestoredFrom {
    /// ID of the restored backup.
    pub id: String,

    /// Time to which the group is restored, in the format of RFC 3339.
    pub time: String,

    /// The group that has written the backup, as `namespace/name`. While that group exists in this namespace, clients that name no
    /// group do not get this one.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub group: String,
}

/// Progress of the restore from a backup.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RestoreStatus {
    /// Percentage of its backup that the slowest partition has loaded. 0 while a partition has a failure.
    #[serde(default)]
    pub percent: u32,

    /// Why the last attempt has failed, and what to do. The operator retries. Missing if no attempt has failed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub failure: String,
}

impl RestoreStatus {
    /// A restore that has not failed if `failure` is empty.
    pub const fn new(percent: u32, failure: String) -> Self {
        Self { percent, failure }
    }
}

impl BackupGap {
    /// The gap between two times.
    pub const fn new(from: String, until: String) -> Self {
        Self { from, until }
    }
}

impl Verification {
    /// A verification that has succeeded, unless there is a `problem`.
    pub const fn new(time: String, problem: Option<String>) -> Self {
        Self { time, succeeded: problem.is_none(), message: problem }
    }
}

impl RestoredFrom {
    /// A backup and a time.
    pub const fn new(id: String, time: String) -> Self {
        Self { id, time, group: String::new() }
    }
}
