//! The custom resources of Synod in the API group `synod.dev`, their validation, and a parser for manifests.
//!
//! The custom resources are [`v1alpha1::PartitionGroup`], [`Primitive`] and [`v1alpha1::GroupClient`].
//! Each field declares its description and constraints
//! in one place. The derives generate the schema of the custom resource definition ([`crds`]) from them. The same
//! schema, with its CEL rules, validates objects without an API server ([`v1alpha1::manifest::read`],
//! [`v1alpha1::PartitionGroup::validate`]).
//!
//! Invariants:
//! - [`v1alpha1::manifest::check`] accepts the same files as `kubectl apply`. Its module lists the few exceptions.
//! - Every list, string and number of a spec is bounded, so that the API server can estimate the cost of the rules.
//!
//! What must not go here: a client of the API server, async code, the behavior of the operator.

pub mod conditions;
mod crd;
mod group_client;
#[doc(hidden)]
pub mod internal;
pub mod labels;
pub mod login;
pub mod names;
mod node_options;
mod partition_group;
mod primitive;
mod problem;
mod quantity;
#[deprecated(
    note = "lacks later fields of a PartitionGroup, so a replace removes them: use the item with this name in `synod_api::v1alpha1`"
)]
mod released;
mod rule;
mod size;
#[cfg(test)]
mod tests {
    mod released;
}
mod text;
pub mod v1alpha1;
mod validation;

pub use crd::crds;
pub use partition_group::{
    AccessType, AuditLevel, Configuration, DataLoss, Durability, MEMBERS_MAX, MemberRole, NetworkPolicyMode,
    PARTITIONS_MAX, PartitionPhase, ProtocolType, REPLICAS_MAX, ReadConfirmation, TlsType, UpdateType,
    VolumePolicy,
};
pub use partition_group::{
    BackupGap, BackupSpec, BackupStatus, BootstrapSpec, CredentialsSpec, CredentialsType, EncryptionSpec,
    FromBackupSpec, LATEST, RestoredFrom, StoreSpec, Verification,
};
pub use partition_group::{CanaryStatus, EtcdAccess, LogLevel, PullPolicy, ServiceSpec, ServiceType};
pub use primitive::*;
pub use problem::{Location, Problem};
#[expect(deprecated)]
pub use released::{
    Atomix2019Spec, EtcdSpec, LimitsSpec, MemberStatus, PartitionGroup, PartitionGroupSpec,
    PartitionGroupStatus, PartitionStatus, PodSpec, ProtocolOptions, ProtocolSpec, RecoverySpec,
    SecuritySpec, StatusSummary, StorageSpec, TlsSpec, UpdatePolicy, latest, manifest,
};

/// The API group of all custom resources.
pub const GROUP: &str = "synod.dev";

/// The API version of all custom resources.
pub const VERSION: &str = "v1alpha1";

/// The value of `apiVersion` in a manifest: [`GROUP`] and [`VERSION`].
pub const API_VERSION: &str = "synod.dev/v1alpha1";
