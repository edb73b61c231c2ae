//! The working types of the controller, for the other crates of Synod. They can change in any release.

pub mod backup;
pub mod certificates;
pub mod decide;
pub mod membership;
pub mod revocations;
pub mod sets;

pub use synod_grants::internal::ClientIdentity;

pub use crate::service::describe::{GroupView, PartitionView};
pub use crate::service::directory::Directory;
pub use crate::service::primitives::first_parts;
