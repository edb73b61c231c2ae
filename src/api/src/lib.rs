//! The custom resources of Synod in the API group `synod.dev`, their validation, and a parser for manifests.
//!
//! The custom resources are [`PartitionGroup`] and [`Primitive`]. Each field declares its description and constraints
//! in one place. The derives generate the schema of the custom resource definition ([`crds`]) from them. The same
//! schema, with its CEL rules, validates objects without an API server ([`manifest::read`],
//! [`PartitionGroup::validate`]).
//!
//! Invariants:
//! - [`manifest::read`] accepts the same files as `kubectl apply`. [`manifest`] lists the few exceptions.
//! - Every list, string and number of a spec is bounded, so that the API server can estimate the cost of the rules.
//!
//! What must not go here: a client of the API server, async code, the behavior of the operator.

pub mod conditions;
#[cfg(feature = "kubernetes")]
mod crd;
mod derives;
pub mod labels;
pub mod manifest;
pub mod names;
mod partition_group;
mod primitive;
mod problem;
#[cfg(not(feature = "kubernetes"))]
mod resource;
#[cfg(feature = "kubernetes")]
mod rule;
mod validation;

#[cfg(feature = "kubernetes")]
pub use crd::crds;
pub use partition_group::{
    AccessType, Atomix2019Spec, AuditLevel, Configuration, DataLoss, EtcdSpec, LimitsSpec, MEMBERS_MAX,
    NetworkPolicyMode, PARTITIONS_MAX, PartitionGroupSpec, ProtocolOptions, ProtocolSpec, ProtocolType,
    REPLICAS_MAX, RecoverySpec, SecuritySpec, StorageSpec, TlsSpec, TlsType, UpdatePolicy, UpdateType,
    VolumePolicy,
};
#[cfg(feature = "kubernetes")]
pub use partition_group::{
    MemberRole, MemberStatus, PartitionGroup, PartitionGroupStatus, PartitionPhase, PartitionStatus, PodSpec,
    StatusSummary,
};
pub use primitive::*;
pub use problem::{Location, Problem};
#[cfg(not(feature = "kubernetes"))]
pub use resource::{Metadata, PartitionGroup, Primitive, Resource};

/// The API group of all custom resources.
pub const GROUP: &str = "synod.dev";

/// The API version of all custom resources.
pub const VERSION: &str = "v1alpha1";

/// The value of `apiVersion` in a manifest: [`GROUP`] and [`VERSION`].
pub const API_VERSION: &str = "synod.dev/v1alpha1";
