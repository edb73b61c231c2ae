//! The custom resources of Synod in the API group `synod.dev`, their validation, and a parser for manifests.
//!
//! The custom resources are [`v1alpha1::PartitionGroup`], [`v1alpha1::Primitive`] and [`v1alpha1::GroupClient`].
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
pub mod labels;
pub mod login;
pub mod names;
mod node_options;
mod partition_group;
mod primitive;
mod problem;
mod quantity;
mod rule;
mod size;
mod text;
pub mod v1alpha1;
mod validation;

pub use crd::crds;
pub use node_options::{Host, NodeOption, node_options};
pub use problem::{Location, Problem};
pub use quantity::Quantity;
pub use text::decode_text;
pub use v1alpha1::manifest::syntax::{parse_value, syntax_problem};

/// The API group of all custom resources.
pub const GROUP: &str = "synod.dev";

/// The API version of all custom resources.
pub const VERSION: &str = "v1alpha1";

/// The value of `apiVersion` in a manifest: [`GROUP`] and [`VERSION`].
pub const API_VERSION: &str = "synod.dev/v1alpha1";
