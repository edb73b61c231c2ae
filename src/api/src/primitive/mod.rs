//! The custom resource `Primitive`: a primitive that the operator creates in a group.
#![expect(unreachable_pub, reason = "the derive of the schema repeats each struct inside a function")]

mod options;
pub(crate) mod rules;
mod spec;
mod status;

pub use options::*;
pub use spec::{DeletionPolicy, Primitive, PrimitiveKind, PrimitiveSpec};
pub use status::PrimitiveStatus;

#[cfg(test)]
mod tests;
