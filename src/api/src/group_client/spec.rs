//! The spec of a `GroupClient`.

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use synod_types::AccessLevel;

use super::GroupClientStatus;
use super::rules::{
    group_is_immutable, has_access, name_is_a_label, secret_name_is_immutable, secret_name_is_valid,
};
use crate::primitive::rules::{group_name_is_valid, has_no_control_characters, length_in_bytes_is_valid};

/// Maximum number of applications of a client. Admission checks a permission for each, and Kubernetes allows a policy 28 checks.
pub const CLIENT_APPLICATIONS_MAX: usize = 16;

/// Desired state of the client.
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[kube(
    group = "synod.dev",
    version = "v1alpha1",
    kind = "GroupClient",
    plural = "groupclients",
    shortname = "gclient",
    category = "synod",
    namespaced,
    status = "GroupClientStatus",
    derive = "PartialEq",
    attr = "non_exhaustive",
    doc = "A GroupClient gives a program access to applications of a PartitionGroup. The operator keeps a Secret with its certificate and the address of the group. Deleting the object revokes its certificates.",
    printcolumn(
        name = "Group",
        type_ = "string",
        json_path = ".spec.group",
        description = "PartitionGroup that the client uses"
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].status"#,
        description = "Whether the Secret has a valid certificate with the declared permissions"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].reason"#,
        description = "Reason for the value of Ready"
    ),
    printcolumn(
        name = "Secret",
        type_ = "string",
        json_path = ".status.secretName",
        description = "Secret with the credentials"
    ),
    printcolumn(
        name = "Expires",
        type_ = "string",
        json_path = ".status.expiresAt",
        description = "End of the validity of the certificate"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp",
        description = "Time since the object was created"
    ),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].message"#,
        description = "Description of the state, and what to do if there is a problem",
        priority = 1
    ),
    validation = name_is_a_label(),
    validation = has_access(),
    validation = secret_name_is_immutable()
)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct GroupClientSpec {
    /// Name of the PartitionGroup that the client uses, in the same namespace. The group must have TLS. Immutable.
    #[schemars(length(min = 1, max = crate::names::GROUP_NAME_MAX))]
    #[x_kube(validation = group_name_is_valid(), validation = group_is_immutable())]
    pub group: String,

    /// Permission for all applications of the group. `Read`: read and watch. `Write`: also create and change primitives,
    /// acquire locks and enter elections. `Delete`: also delete primitives, and take locks and leadership from other
    /// clients. You need the same permission for `partitiongroups/data` to declare it. Defaults to none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<ClientAccess>,

    /// Additional permissions for single applications. At most 16. If a change removes a permission, the operator revokes the
    /// earlier certificates 10 minutes after it has updated the Secret.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = CLIENT_APPLICATIONS_MAX))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".to_owned()]))]
    pub applications: Vec<ApplicationAccess>,

    /// Permission for the keyspace of etcd clients while its Auth is enabled: `Read`, `Write` or `Delete`. etcd's users and roles do
    /// not restrict it. The client also needs the permission for the application `default`. You need the same permission for
    /// `partitiongroups/etcd` to declare it. Defaults to none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd: Option<ClientAccess>,

    /// Name of the Secret that the operator creates, with the keys `ca.crt`, `tls.crt`, `tls.key` and `addresses`. Defaults
    /// to `metadata.name`. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = secret_name_is_valid())]
    pub secret_name: Option<String>,
}

/// The permission of a client for one application.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ApplicationAccess {
    /// Name of the application. 1 to 255 bytes without control characters.
    #[schemars(length(min = 1, max = crate::names::PRIMITIVE_NAME_BYTES_MAX))]
    #[x_kube(validation = length_in_bytes_is_valid(), validation = has_no_control_characters())]
    pub name: String,

    /// `Read`, `Write` or `Delete`, as for `spec.access`.
    pub access: ClientAccess,
}

/// A permission for data. Each includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub enum ClientAccess {
    /// Read and watch.
    #[default]
    Read,
    /// Create and change primitives, acquire locks, and enter elections.
    Write,
    /// Delete primitives, and take locks and leadership from other clients.
    Delete,
}

impl From<ClientAccess> for AccessLevel {
    fn from(access: ClientAccess) -> Self {
        match access {
            ClientAccess::Read => Self::Read,
            ClientAccess::Write => Self::Write,
            ClientAccess::Delete => Self::Administer,
        }
    }
}

impl GroupClient {
    /// The name of the Secret: `spec.secretName`, or the name of the object.
    pub fn secret_name(&self) -> &str {
        self.spec.secret_name.as_deref().or(self.metadata.name.as_deref()).unwrap_or_default()
    }
}
