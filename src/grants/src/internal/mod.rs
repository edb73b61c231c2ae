//! Items for the other crates of Synod. They can change in any release.

mod client;
pub mod revocations;

pub use client::ClientIdentity;
