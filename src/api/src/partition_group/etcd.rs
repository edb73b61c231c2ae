//! `spec.etcd`: the API of etcd v3.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use synod_types::{PartitionId, SlotTable};

use super::PartitionGroupSpec;
use super::etcd_rules::{
    import_keeps_its_revisions, plain_text_excludes_certificates, urls_have_host_and_port,
};
use super::rules::origins_have_no_path;

/// The API of etcd v3, on port 2379 of the replicas.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = plain_text_excludes_certificates(), validation = import_keeps_its_revisions())]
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
    /// all. At most 32. Replicas restart when this changes. Defaults to none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32), inner(length(max = 300)))]
    #[x_kube(validation = origins_have_no_path())]
    pub allowed_origins: Option<Vec<String>>,

    /// Clients that can connect to the etcd port. It has no effect on other ports. `Certificate`: those with a client
    /// certificate or a grant. `Open`: all, so enable the users of etcd to require passwords. Replicas restart when this
    /// changes. Defaults to the access of the client port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<EtcdAccess>,

    /// Name of a Secret with `tls.crt`, `tls.key` and `ca.crt` for the etcd port only, for example those of an existing etcd.
    /// The port accepts each client certificate that `ca.crt` has signed, and its common name is the etcd user. Replicas load
    /// new content without a restart, and restart when the name changes. Defaults to the certificates of the group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub tls_secret_name: Option<String>,

    /// Whether the etcd port has no TLS, although the other ports have it. Passwords and data are then not encrypted. Requires
    /// `access: Open`. Replicas restart when this changes. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub plain_text: bool,

    /// Client URLs of each member in the member list, for example `https://etcd.shop.svc:2379`. `{node}` stands for the name
    /// of the member's pod or node. At most 32. Replicas restart when this changes. Defaults to the address of the member.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(max = 300)))]
    #[x_kube(validation = urls_have_host_and_port())]
    pub advertise_urls: Vec<String>,

    /// Whether clients can list the members without a password while users are enabled, as Patroni 3.0 requires. Replicas
    /// restart when this changes. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub public_member_list: bool,

    /// Whether etcd clients get `Unavailable` until `synod import etcd` has filled the keyspace. The field can stay set
    /// afterward. Replicas restart when this changes. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub await_import: bool,

    /// Whether the revisions of a new keyspace start at a number derived from the time, and not at 1. A group that is created
    /// again then repeats no revision. By default, they do from feature level 6 on, but an import keeps the revisions of its source.
    /// True also applies to an import. Replicas restart when this changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revisions_by_clock: Option<bool>,
}

/// Clients that can connect to the etcd port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub enum EtcdAccess {
    /// Those with a client certificate or a grant.
    Certificate,
    /// All.
    Open,
}

impl EtcdAccess {
    /// The value of the option `--etcd-access` of a node.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Certificate => "restricted",
            Self::Open => "open",
        }
    }
}

impl Default for EtcdSpec {
    fn default() -> Self {
        Self {
            keyspace: default_keyspace(),
            history_hours: default_history_hours(),
            progress_interval_ms: None,
            allowed_origins: None,
            access: None,
            tls_secret_name: None,
            plain_text: false,
            advertise_urls: Vec::new(),
            public_member_list: false,
            await_import: false,
            revisions_by_clock: None,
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
