//! `spec.limits`: the limits of each partition.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};
use synod_types::Limits;

use super::rules::request_fits_key_and_value;

/// Limits of each partition. They can change on a running group.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = request_fits_key_and_value())]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct LimitsSpec {
    /// Maximum size of an encoded request, in bytes. 65536 to 6291456 (6 MiB). Defaults to 1572864 (1.5 MiB).
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "crate::size::optional")]
    #[schemars(range(min = 65_536, max = synod_types::REQUEST_BYTES_MAX))]
    pub request_bytes: Option<u64>,

    /// Maximum size of a map key or set element, in bytes. 64 to 65536. Defaults to 4096.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "crate::size::optional")]
    #[schemars(range(min = 64, max = 65_536))]
    pub key_bytes: Option<u64>,

    /// Maximum size of a value, in bytes. At least 1024, and at least 1024 less than `requestBytes` minus `keyBytes`.
    /// Defaults to 1048576 (1 MiB).
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "crate::size::optional")]
    #[schemars(range(min = 1_024, max = synod_types::REQUEST_BYTES_MAX))]
    pub value_bytes: Option<u64>,

    /// Maximum number of operations in a transaction. 1 to 10000. Defaults to 128.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10_000))]
    pub transaction_operations: Option<u64>,

    /// Maximum number of open sessions per partition. 2 to 1000000. A client has one for data, and one for locks, semaphores and
    /// elections. Defaults to 100000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 2, max = 1_000_000))]
    pub sessions: Option<u64>,

    /// Maximum size of the results that each session keeps until its client acknowledges them, in bytes. 4194304 (4 MiB)
    /// to 268435456 (256 MiB). Defaults to 16777216 (16 MiB).
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "crate::size::optional")]
    #[schemars(range(min = 4_194_304, max = 268_435_456))]
    pub session_result_bytes: Option<u64>,

    /// Has no effect: use `sessionResultBytes`. 16 to 1000000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 16, max = 1_000_000))]
    pub session_results: Option<u64>,

    /// Maximum number of waiters of a lock, and of candidates of an election. 1 to 1000000. Defaults to 10000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub waiters: Option<u64>,

    /// Maximum number of changes that each partition keeps for watchers that lag. 1000 to 10000000. Defaults to
    /// 1000000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1_000, max = 10_000_000))]
    pub history_changes: Option<u64>,

    /// Maximum size of the changes that each partition keeps for watchers that lag, in bytes. Changes older than 10
    /// seconds use at most 16 MiB of it. 1048576 (1 MiB) to 1073741824 (1 GiB). Defaults to 134217728 (128 MiB).
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "crate::size::optional")]
    #[schemars(range(min = 1_048_576, max = 1_073_741_824))]
    pub history_bytes: Option<u64>,

    /// Maximum size of the state of each partition, in bytes: of all keys and values, with 64 bytes for each. Beyond it,
    /// writes that add data are rejected; reads and deletes continue. 16777216 (16 MiB) to 68719476736 (64 GiB). Defaults
    /// to half of the pod's memory limit after `historyBytes` is subtracted, and at most 2147483648 (2 GiB).
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "crate::size::optional")]
    #[schemars(range(min = 16_777_216, max = 68_719_476_736_u64))]
    pub state_bytes: Option<u64>,

    /// Maximum size of the objects of each partition, in bytes. If it is set, the messages of its streams and queues can have
    /// the same size, or `stateBytes` if that is greater; otherwise, their limit follows `storage.size`. Both are on disk,
    /// not in memory. 1048576 (1 MiB) to 1099511627776 (1 TiB). Defaults to 1342177280 (1.25 GiB).
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "crate::size::optional")]
    #[schemars(range(min = 1_048_576, max = 1_099_511_627_776_u64))]
    pub object_bytes: Option<u64>,

    /// Maximum size of the messages of all streams and queues of each partition, in bytes. They are on disk, not in memory.
    /// 1048576 (1 MiB) to 1099511627776 (1 TiB). Takes precedence over `objectBytes` and
    /// `storage.size`, which the limit follows by default.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "crate::size::optional")]
    #[schemars(range(min = 1_048_576, max = 1_099_511_627_776_u64))]
    pub message_bytes: Option<u64>,

    /// Maximum size of the primitives of each application on each partition, in bytes: in memory and on disk. Beyond it, writes
    /// of that application that add data are rejected; reads and deletes continue. 1048576 (1 MiB) to 1099511627776 (1 TiB).
    /// Defaults to no limit.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "crate::size::optional")]
    #[schemars(range(min = 1_048_576, max = 1_099_511_627_776_u64))]
    pub application_bytes: Option<u64>,
}

impl LimitsSpec {
    /// The limits that have a fixed default: the values that are set, and the defaults for the others.
    pub fn resolve(self) -> Limits {
        let default = Limits::default();
        Limits {
            request_bytes: self.request_bytes.unwrap_or(default.request_bytes),
            key_bytes: self.key_bytes.unwrap_or(default.key_bytes),
            value_bytes: self.value_bytes.unwrap_or(default.value_bytes),
            transaction_operations: self.transaction_operations.unwrap_or(default.transaction_operations),
            sessions: self.sessions.unwrap_or(default.sessions),
            session_result_bytes: self.session_result_bytes.unwrap_or(default.session_result_bytes),
            waiters: self.waiters.unwrap_or(default.waiters),
            history_changes: self.history_changes.unwrap_or(default.history_changes),
            history_bytes: self.history_bytes.unwrap_or(default.history_bytes),
            state_bytes: self.state_bytes.unwrap_or(default.state_bytes),
            object_bytes: self.object_bytes.unwrap_or(default.object_bytes),
        }
    }
}

impl From<&Limits> for LimitsSpec {
    fn from(limits: &Limits) -> Self {
        let Limits {
            request_bytes,
            key_bytes,
            value_bytes,
            transaction_operations,
            sessions,
            session_result_bytes,
            waiters,
            history_changes,
            history_bytes,
            state_bytes,
            object_bytes,
        } = *limits;
        Self {
            request_bytes: Some(request_bytes),
            key_bytes: Some(key_bytes),
            value_bytes: Some(value_bytes),
            transaction_operations: Some(transaction_operations),
            sessions: Some(sessions),
            session_result_bytes: Some(session_result_bytes),
            session_results: None,
            waiters: Some(waiters),
            history_changes: Some(history_changes),
            history_bytes: Some(history_bytes),
            state_bytes: Some(state_bytes),
            object_bytes: Some(object_bytes),
            message_bytes: None,
            application_bytes: None,
        }
    }
}
