//! The labels and annotations of the objects that the operator creates.

use std::collections::BTreeMap;

use synod_types::PartitionId;

/// The application: `synod`. Recommended by Kubernetes, like the next two.
pub const NAME: &str = "app.kubernetes.io/name";
/// The instance of the application: the name of the group.
pub const INSTANCE: &str = "app.kubernetes.io/instance";
/// The tool that manages the object: `synod-operator`.
const MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// The group that an object belongs to.
pub const GROUP: &str = "synod.dev/group";
/// The partition that an object belongs to.
pub const PARTITION: &str = "synod.dev/partition";
/// Label of a pod while the rule that separates the replicas must not count it.
pub const MAY_SHARE_NODE: &str = "synod.dev/may-share-node";
/// Label of a namespace whose pods can read the metrics, with the value `true`.
pub const METRICS: &str = "synod.dev/metrics";

/// Annotation of a volume claim: the UID of the group whose data the volume has.
pub const DATA_OF: &str = "synod.dev/data-of";
/// Annotation of a volume claim: the number of partitions of that group.
pub const PARTITIONS: &str = "synod.dev/partitions";
/// Annotation of a volume claim: the replication protocol of that group. Missing for Raft.
pub const PROTOCOL: &str = "synod.dev/protocol";
/// Annotation of a volume claim: `protocol.acceptQuorum` of that group, if it is set.
pub const ACCEPT_QUORUM: &str = "synod.dev/accept-quorum";
/// Annotation of a volume claim: the number of sets and pods of that group, and the size of the state, in JSON.
pub const LAYOUT: &str = "synod.dev/layout";
/// Annotation of a volume claim: its own UID. A claim that a tool has restored has that of the original.
pub const CLAIM_UID: &str = "synod.dev/claim-uid";

/// Annotation of a group: the version for which its callers are prepared.
pub const ACCEPT_UPGRADE: &str = "synod.dev/accept-upgrade";

/// Annotation of a group whose members are too old for a rolling update. With the value `true`, the StatefulSets get the new image, and
/// the user then deletes all pods at once.
pub const RESTART_ALL: &str = "synod.dev/restart-all";

/// Annotation of a Secret: the name of the GroupClient whose credentials it has.
pub const CLIENT: &str = "synod.dev/client";

/// Annotation of a pod whose group sets no image: the image of the operator that created its template.
pub const OPERATOR_IMAGE: &str = "synod.dev/operator-image";

/// The labels of objects that belong to the operator itself.
pub fn of_operator() -> BTreeMap<String, String> {
    BTreeMap::from(
        [(NAME, "synod"), (MANAGED_BY, "synod-operator")]
            .map(|(key, value)| (key.to_owned(), value.to_owned())),
    )
}

/// The labels by which NetworkPolicies select the pods of the operator.
pub fn of_operator_pods() -> BTreeMap<String, String> {
    BTreeMap::from(
        [(NAME, "synod"), ("app.kubernetes.io/component", "operator")]
            .map(|(key, value)| (key.to_owned(), value.to_owned())),
    )
}

/// The label that Kubernetes gives each namespace.
pub fn of_namespace(name: &str) -> BTreeMap<String, String> {
    BTreeMap::from([("kubernetes.io/metadata.name".to_owned(), name.to_owned())])
}

/// The labels of all objects of a group.
pub fn of_group(group: &str) -> BTreeMap<String, String> {
    BTreeMap::from(
        [(NAME, "synod"), (INSTANCE, group), (MANAGED_BY, "synod-operator"), (GROUP, group)]
            .map(|(key, value)| (key.to_owned(), value.to_owned())),
    )
}

/// The labels of all objects of one partition.
pub fn of_partition(group: &str, partition: PartitionId) -> BTreeMap<String, String> {
    let mut labels = of_group(group);
    labels.insert(PARTITION.to_owned(), partition.to_string());
    labels
}

/// The label selector for all pods of a group.
pub fn pod_selector(group: &str) -> String {
    format!("{GROUP}={group}")
}
