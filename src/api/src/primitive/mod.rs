//! The custom resource `Primitive`: a primitive that the operator creates in a group.
#![cfg_attr(
    feature = "kubernetes",
    expect(unreachable_pub, reason = "the derive of the schema repeats each struct inside a function")
)]

mod options;
#[cfg(feature = "kubernetes")]
mod rules;
mod spec;
#[cfg(feature = "kubernetes")]
mod status;

pub use options::*;
#[cfg(feature = "kubernetes")]
pub use spec::Primitive;
pub use spec::{DeletionPolicy, PrimitiveKind, PrimitiveSpec};
#[cfg(feature = "kubernetes")]
pub use status::PrimitiveStatus;

#[cfg(test)]
mod tests;
