//! The snapshot files of etcd 3.4 to 3.7: a bbolt database, followed by its SHA-256.
//!
//! [`Snapshot`] reads one as the items of a keyspace, and [`Builder`] writes one. Both block, and use little memory for a file
//! of any size.

mod bolt;
mod builder;
mod error;
mod schema;
mod snapshot;
mod sorter;
mod summary;

#[cfg(test)]
mod tests;

pub use self::builder::{Builder, Built};
pub use self::error::Error;
pub use self::snapshot::{Checksum, Snapshot};
pub use self::summary::{Part, Summary};
