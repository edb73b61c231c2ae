//! Compare-and-set for types whose writes have no condition of their own.

use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::{VersionRequest, VersionResponse};
use synod_types::Version;

use crate::error::Result;
use crate::handle::Handle;

/// Adds `if_version` to a handle. With a query, also adds `version` for the whole primitive.
macro_rules! versioned {
    ($handle:ident $(, $query:ident)?) => {
        impl $handle {
            /// Writes through this handle fail with [`ErrorCode::Conflict`](synod_types::ErrorCode::Conflict) unless the
            /// data has this [version](Self::version). 0: there must be no data. A write that succeeds gives existing data a new
            /// version, also if it changes nothing else.
            #[must_use]
            pub const fn if_version(mut self, version: synod_types::Version) -> Self {
                self.handle.if_version = Some(version.get());
                self
            }
            $(
                /// Returns the version, which changes when data is added or removed, or 0 if there is no data. Read it
                /// before the data on which a write depends.
                ///
                /// # Errors
                /// See [`Error`](crate::Error).
                pub async fn version(&self) -> $crate::Result<synod_types::Version> {
                    $crate::primitives::versions::read(&self.handle, Read::$query, String::new()).await
                }
            )?
        }
    };
}
pub(super) use versioned;

/// The version of a key, or of the whole primitive if the key is empty.
pub(super) async fn read(handle: &Handle, query: fn(VersionRequest) -> Read, key: String) -> Result<Version> {
    let partition = if key.is_empty() { handle.name_partition() } else { handle.partition_of(&key) };
    let found: Option<VersionResponse> =
        handle.read(partition, query(VersionRequest { primitive: None, key })).await?;
    Ok(Version(found.unwrap_or_default().version))
}
