//! The Kubernetes operator: reconciles groups and primitives with their custom resources.
//!
//! It runs nodes in pods. `synod-controller` plans their membership and serves their clients.

pub mod kubernetes;
