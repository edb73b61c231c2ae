//! What etcd stores in its buckets.
//!
//! | bucket | key | value |
//! |---|---|---|
//! | `key` | [`Revision`] | `KeyValue`; only the key for a deletion; nothing if the revision was only skipped |
//! | `lease` | ID | [`Lease`] |
//! | `authUsers`, `authRoles` | name | `User`, `Role` |
//! | `auth`, `meta` | the names below | |

use bytes::Buf as _;

pub(crate) const AUTH: &str = "auth";
pub(crate) const ROLES: &str = "authRoles";
pub(crate) const USERS: &str = "authUsers";
pub(crate) const KEYS: &str = "key";
pub(crate) const LEASES: &str = "lease";
pub(crate) const META: &str = "meta";

/// All buckets, in the order of their names. A restore fills those about the cluster.
pub(crate) const BUCKETS: [&str; 10] =
    ["alarm", AUTH, ROLES, USERS, "cluster", KEYS, LEASES, "members", "members_removed", META];

/// In `auth`: one byte, 0 or 1.
pub(crate) const AUTH_ENABLED: &str = "authEnabled";
/// In `auth`: 8 bytes, big-endian.
pub(crate) const AUTH_REVISION: &str = "authRevision";
/// In `meta`: the [`Revision`] of the last compaction that has started, and that has ended.
pub(crate) const COMPACTIONS: [&str; 2] = ["scheduledCompactRev", "finishedCompactRev"];
/// In `meta`, since etcd 3.6: the version as text.
pub(crate) const STORAGE_VERSION: &str = "storageVersion";

/// Size of the SHA-256 after the database.
pub(crate) const CHECKSUM_BYTES: u64 = 32;

/// The place of a change in the history.
pub(crate) struct Revision {
    pub(crate) main: i64,
    /// Counts the changes of a revision.
    pub(crate) sub: u64,
    pub(crate) is_deletion: bool,
}

impl Revision {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mark: &[u8] = if self.is_deletion { b"t" } else { b"" };
        [&self.main.to_be_bytes()[..], b"_", &self.sub.to_be_bytes(), mark].concat()
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let (main, separator) = (bytes.try_get_i64().ok()?, bytes.try_get_u8().ok()?);
        let sub = bytes.try_get_u64().ok()?;
        let is_valid = main >= 0 && separator == b'_' && matches!(bytes, b"" | b"t");
        is_valid.then_some(Self { main, sub, is_deletion: !bytes.is_empty() })
    }
}

/// A lease.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Lease {
    #[prost(int64, tag = "1")]
    pub(crate) id: i64,
    #[prost(uint64, tag = "2")]
    pub(crate) ttl_seconds: u64,
}
