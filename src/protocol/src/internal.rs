//! Items for the other crates of Synod. They can change in any release.

pub use crate::membership::Swap;
