//! The forms of a `PartitionGroup` that earlier releases have. They convert to those in [`crate::v1alpha1`], and delegate to them.

pub mod latest;
pub mod manifest;
mod methods;
pub(crate) mod restore;
mod structs;

pub use structs::*;
