//! The Kubernetes operator: reconciles groups and primitives with their custom resources.
//!
//! It runs nodes in pods. `synod-controller` plans their membership and serves their clients.

pub mod kubernetes;

/// The earlier names of two modules of `synod-controller`.
#[expect(deprecated)]
pub use synod_controller::{membership, service as controller};
