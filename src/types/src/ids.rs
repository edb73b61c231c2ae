//! Identifiers. Only equality has a meaning, not their order.

use std::fmt;

use sha2::{Digest as _, Sha256};
use xxhash_rust::xxh3::xxh3_64;

use crate::PrimitiveKind;

/// Declares an integer newtype with the conversions that all number types of this crate have.
macro_rules! number {
    ($(#[$doc:meta])* $name:ident, $inner:ty) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub $inner);

        impl $name {
            /// The plain number.
            pub const fn get(self) -> $inner {
                self.0
            }
        }

        impl From<$inner> for $name {
            fn from(value: $inner) -> Self {
                Self(value)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }
    };
}
pub(crate) use number;

number! {
    /// The number of a partition in its group: 0 to N-1. N never changes.
    PartitionId, u32
}

number! {
    /// The Raft identity of a replica. A replica that has lost its data gets a new ID, so that votes and
    /// acknowledgments of the old member never count for the new one (raft-rs issue 571). 0 is never used.
    MemberId, u64
}

number! {
    /// A client's session with one partition: the [`Index`](crate::Index) of the command that opened it. 0 means "no
    /// session": requests are not deduplicated.
    SessionId, u64
}

number! {
    /// The number of a request in its session: 1, 2, 3… A retry has the same number.
    Sequence, u64
}

number! {
    /// The ID of a primitive: a hash of application, type and name, so that every partition and every client computes
    /// the same ID. Creating a primitive fails if its ID collides with that of another one.
    PrimitiveId, u64
}

impl PrimitiveId {
    const HASH_BITS: u32 = 58;

    /// Computes the ID of a primitive. From the highest bit, it consists of:
    ///
    /// - A set bit, so that the ID is greater than every index of a command.
    /// - The number of the type in 5 bits, so that no type finds the records of another one.
    /// - The first 58 bits of the SHA-256 of `application \0 kind \0 name`. With a weaker hash, a user could compute a name
    ///   that has the ID of a primitive of another application.
    ///
    /// Part of the persisted format. None of the three contains a NUL byte, which
    /// [`Application`](crate::Application) and [`PrimitiveName`](crate::PrimitiveName) ensure.
    pub fn of(application: &str, kind: PrimitiveKind, name: &str) -> Self {
        let mut hasher = Sha256::new();
        for part in [application, "\0", kind.as_str(), "\0", name] {
            hasher.update(part.as_bytes());
        }
        let digest: [u8; 32] = hasher.finalize().into();
        let hash = u64::from_be_bytes(digest.first_chunk::<8>().copied().unwrap_or_default());
        Self((Self::prefix(kind) << Self::HASH_BITS) | (hash >> (u64::BITS - Self::HASH_BITS)))
    }

    /// Computes the ID that release `cd5f0c6` gives a primitive: the 64-bit XXH3 of `application \0 kind \0 name`. Its data
    /// and its clients use this ID. It is never stored.
    ///
    /// A user can choose a name that has the same result as a primitive of another application. So equal results never
    /// prove that two primitives are the same.
    pub fn legacy(application: &str, kind: PrimitiveKind, name: &str) -> Self {
        Self(xxh3_64([application, kind.as_str(), name].join("\0").as_bytes()))
    }

    /// Whether a primitive of this type can have this ID.
    pub const fn has_kind(self, kind: PrimitiveKind) -> bool {
        self.0 >> Self::HASH_BITS == Self::prefix(kind)
    }

    /// The lowest ID that a primitive of this type can have. The IDs of a type are adjacent.
    pub const fn first_of(kind: PrimitiveKind) -> Self {
        Self(Self::prefix(kind) << Self::HASH_BITS)
    }

    const fn prefix(kind: PrimitiveKind) -> u64 {
        0b10_0000 | kind as u64
    }
}

#[cfg(test)]
mod tests {
    use crate::{PrimitiveId, PrimitiveKind};

    #[test]
    fn primitive_id_hashes_application_kind_and_name() {
        let id = PrimitiveId::of("default", PrimitiveKind::Map, "users");
        assert_eq!(id.get(), 0x8e73_a906_a2cb_ce47);
        assert_ne!(id, PrimitiveId::of("default", PrimitiveKind::Set, "users"));
        assert_ne!(id, PrimitiveId::of("other", PrimitiveKind::Map, "users"));
    }

    #[test]
    fn legacy_id_hashes_application_kind_and_name() {
        assert_eq!(PrimitiveId::legacy("default", PrimitiveKind::Map, "users").get(), 0xc622_fcf8_8b0f_a16c);
    }

    #[test]
    fn primitive_id_belongs_to_one_type() {
        for kind in PrimitiveKind::ALL {
            let id = PrimitiveId::of("default", kind, "p");
            let kinds: Vec<_> = PrimitiveKind::ALL.into_iter().filter(|kind| id.has_kind(*kind)).collect();
            assert_eq!(kinds, [kind]);
            assert!(!PrimitiveId(id.get() - (1 << 63)).has_kind(kind), "an index is no ID");
        }
    }
}
