//! The API version `v1alpha1`.

pub mod manifest;
