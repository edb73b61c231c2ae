//! The names of the objects that the operator creates for a group, and its field managers.
//!
//! | object | name | example |
//! |---|---|---|
//! | Service of the group, ServiceAccount | `<group>`, or `<group>-synod` if that is taken | `sample` |
//! | StatefulSet, client Service, PodDisruptionBudget, ConfigMap of a partition | `<group>-p<partition>` | `sample-p0` |
//! | headless Service of a partition | `<group>-p<partition>-peers` | `sample-p0-peers` |
//! | Secret with the CA certificate and key of the group | `<group>-ca` | `sample-ca` |
//! | Secret with the TLS certificate of a partition | `<group>-p<partition>-tls` | `sample-p0-tls` |
//! | Secret with the client certificate of the operator for a group | `<group>-admin-tls` | `sample-admin-tls` |
//! | Job that verifies the backup | `<group>-verify` | `sample-verify` |
//! | Secret with the certificate for etcd clients | `<group>-etcd-client-tls` | `sample-etcd-client-tls` |
//! | pod of a replica | `<group>-p<partition>-<ordinal>` | `sample-p0-2` |
//! | PersistentVolumeClaim of a replica | `data-<group>-p<partition>-<ordinal>` | `data-sample-p0-2` |
//!
//! Invariants:
//! - The objects of two groups in a namespace never have the same name. Therefore group names must not end in
//!   `-p<digits>` or `-p<digits>-peers`.
//! - The longest StatefulSet name leaves 11 characters for the suffix that Kubernetes appends in a label of at most 63
//!   characters. Therefore a group name has at most 40 characters.

use synod_types::PartitionId;

/// Maximum length of a group name, in characters.
pub(crate) const GROUP_NAME_MAX: usize = 40;

/// Maximum length of an application or primitive name, in bytes.
pub(crate) const PRIMITIVE_NAME_BYTES_MAX: u32 = 255;

/// Regular expression for group names: valid names for a Service, which start with a letter (RFC 1035).
pub(crate) const GROUP_NAME_PATTERN: &str = "^[a-z]([a-z0-9-]*[a-z0-9])?$";

/// Regular expression for names that are reserved for partitions.
pub(crate) const PARTITION_NAME_PATTERN: &str = "-p[0-9]+(-peers)?$";

/// The field manager of objects that the operator writes for a `PartitionGroup`.
pub const PARTITION_GROUP_FIELD_MANAGER: &str = "synod-partition-group";

/// The field manager of objects that the operator writes for a `Primitive`.
pub const PRIMITIVE_FIELD_MANAGER: &str = "synod-primitive";

/// The field manager of objects that the operator writes for a `GroupClient`.
pub const GROUP_CLIENT_FIELD_MANAGER: &str = "synod-group-client";

/// Name of the Service or the ServiceAccount of a group, if an object of another owner has the name of the group.
pub fn alternative(group: &str) -> String {
    format!("{group}-synod")
}

/// Name of the StatefulSet, client Service, PodDisruptionBudget and ConfigMap of a partition.
pub fn partition(group: &str, partition: PartitionId) -> String {
    format!("{group}-p{partition}")
}

/// Name of the headless Service that provides the DNS names of a partition's pods.
pub fn headless_service(group: &str, partition: PartitionId) -> String {
    format!("{group}-p{partition}-peers")
}

/// Name of the Secret with the CA certificate and key of a group.
pub fn ca_secret(group: &str) -> String {
    format!("{group}-ca")
}

/// Name of the Secret with the TLS certificate of a partition's replicas.
pub fn tls_secret(group: &str, partition: PartitionId) -> String {
    format!("{group}-p{partition}-tls")
}

/// Name of the Secret with the certificate with which the operator connects to the replicas and signs grants.
pub fn admin_secret(group: &str) -> String {
    format!("{group}-admin-tls")
}

/// Name of the Job that verifies the backup of a group.
pub fn verification_job(group: &str) -> String {
    format!("{group}-verify")
}

/// Name of the Secret with the certificate for etcd clients.
pub fn etcd_client_secret(group: &str) -> String {
    format!("{group}-etcd-client-tls")
}

/// Name of the pod of a replica.
pub fn pod(group: &str, partition: PartitionId, ordinal: u32) -> String {
    format!("{group}-p{partition}-{ordinal}")
}

/// Name of the data volume in the pods and in the StatefulSet's volume claim templates.
pub const VOLUME: &str = "data";

/// Name of the PersistentVolumeClaim of a replica, as the StatefulSet creates it.
pub fn volume_claim(group: &str, partition: PartitionId, ordinal: u32) -> String {
    format!("{VOLUME}-{}", pod(group, partition, ordinal))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition_group::{PARTITIONS_MAX, REPLICAS_MAX};

    #[test]
    fn longest_names_fit_kubernetes_limits() {
        let longest = "x".repeat(GROUP_NAME_MAX);
        let last = PartitionId(PARTITIONS_MAX - 1);
        let revision_hash = 11;
        assert!(partition(&longest, last).len() + revision_hash <= 63);
        for name in [headless_service(&longest, last), pod(&longest, last, REPLICAS_MAX - 1)] {
            assert!(synod_types::check_label("object", &name).is_ok(), "{name}");
        }
    }
}
