//! The custom resources of Synod in the API group `synod.dev`, their validation, and a parser for manifests.
//!
//! The custom resources are [`PartitionGroup`], with its [later fields](latest), and [`Primitive`].
//! Each field declares its description and constraints
//! in one place. The derives generate the schema of the custom resource definition ([`crds`]) from them. The same
//! schema, with its CEL rules, validates objects without an API server ([`manifest::read`],
//! [`PartitionGroup::validate`]).
//!
//! Invariants:
//! - [`manifest::check`] accepts the same files as `kubectl apply`. [`manifest`] lists the few exceptions.
//! - Every list, string and number of a spec is bounded, so that the API server can estimate the cost of the rules.
//!
//! What must not go here: a client of the API server, async code, the behavior of the operator.

pub mod conditions;
mod crd;
pub mod labels;
pub mod latest;
pub mod login;
pub mod names;
mod partition_group;
mod primitive;
mod problem;
mod rule;
mod size;
pub mod v1alpha1;
mod validation;

pub use crd::crds;
pub use partition_group::{
    AccessType, Atomix2019Spec, AuditLevel, Configuration, DataLoss, Durability, EtcdSpec, LimitsSpec,
    MEMBERS_MAX, MemberRole, MemberStatus, NetworkPolicyMode, PARTITIONS_MAX, PartitionGroup,
    PartitionGroupSpec, PartitionGroupStatus, PartitionPhase, PartitionStatus, PodSpec, ProtocolOptions,
    ProtocolSpec, ProtocolType, REPLICAS_MAX, ReadConfirmation, RecoverySpec, SecuritySpec, StatusSummary,
    StorageSpec, TlsSpec, TlsType, UpdatePolicy, UpdateType, VolumePolicy,
};
pub use partition_group::{
    BackupGap, BackupSpec, BackupStatus, BootstrapSpec, CredentialsSpec, CredentialsType, EncryptionSpec,
    FromBackupSpec, LATEST, RestoredFrom, StoreSpec, Verification,
};
pub use partition_group::{CanaryStatus, LogLevel, PullPolicy, ServiceSpec, ServiceType};
pub use primitive::*;
pub use problem::{Location, Problem};
pub use v1alpha1::manifest;

/// The API group of all custom resources.
pub const GROUP: &str = "synod.dev";

/// The API version of all custom resources.
pub const VERSION: &str = "v1alpha1";

/// The value of `apiVersion` in a manifest: [`GROUP`] and [`VERSION`].
pub const API_VERSION: &str = "synod.dev/v1alpha1";
