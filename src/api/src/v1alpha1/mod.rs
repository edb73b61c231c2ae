//! The custom resources with all fields of this version.
//!
//! Later versions add fields to the structs of a group. Start with `new` or `default`, and assign the fields that you need.
//! A program that replaces a whole object removes the fields that its version of this crate lacks, so prefer patches.

pub mod manifest;

pub use crate::group_client::*;
pub use crate::partition_group::*;
pub use crate::primitive::*;
