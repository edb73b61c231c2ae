//! `spec.etcd`: the API of etcd v3.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};
use synod_types::{PartitionId, SlotTable};

use super::PartitionGroupSpec;
use super::rules::origins_have_no_path;

/// The API of etcd v3, on port 2379 of the replicas.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct EtcdSpec {
    /// Name of the keyspace that etcd clients use. 1 to 255 bytes. The replicas of its partition serve it. Replicas restart
    /// when this changes. Defaults to `etcd`.
    #[serde(default = "default_keyspace")]
    #[schemars(length(min = 1, max = crate::names::PRIMITIVE_NAME_BYTES_MAX))]
    pub keyspace: String,

    /// Time for which clients can read and watch past revisions, in hours. At most 87600. 0 keeps them until a client compacts
    /// them. Replicas restart when this changes. Defaults to 24.
    #[serde(default = "default_history_hours")]
    #[schemars(range(max = 87_600))]
    pub history_hours: u32,

    /// Interval between the progress notifications of a watch without events, in milliseconds. 100 to 86400000. Replicas
    /// restart when this changes. Defaults to 600000 (10 minutes).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 100, max = 86_400_000))]
    pub progress_interval_ms: Option<u32>,

    /// Origins of the web pages that can use the JSON gateway and its WebSockets, for example `https://shop.example`. `*` allows
    /// all, and an empty list none. At most 32. Replicas restart when this changes. Defaults to `*`, and in `synod dev` to none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32), inner(length(max = 300)))]
    #[x_kube(validation = origins_have_no_path())]
    pub allowed_origins: Option<Vec<String>>,
}

impl Default for EtcdSpec {
    fn default() -> Self {
        Self {
            keyspace: default_keyspace(),
            history_hours: default_history_hours(),
            progress_interval_ms: None,
            allowed_origins: None,
        }
    }
}

fn default_keyspace() -> String {
    "etcd".to_owned()
}

const fn default_history_hours() -> u32 {
    24
}

impl PartitionGroupSpec {
    /// What a partition serves to etcd clients, if it has their keyspace.
    pub fn etcd_of(&self, partition: PartitionId) -> Option<&EtcdSpec> {
        let etcd = self.etcd.as_ref()?;
        let slots = SlotTable::new(self.partitions).ok()?;
        (slots.partition_of(etcd.keyspace.as_bytes()) == partition).then_some(etcd)
    }
}
