//! The primitive types.

use std::fmt;
use std::str::FromStr;

use crate::{Error, ErrorCode, Purpose};

/// Declares the types, each with its number, name and purpose, and whether it is keyed.
macro_rules! kinds {
    ($($(#[$doc:meta])* $Kind:ident = $number:literal, $name:literal, $Purpose:ident, keyed: $keyed:literal;)+) => {
        /// The type of a primitive. The discriminants and names are persisted and on the wire: they never change.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u8)]
        pub enum PrimitiveKind {
            $($(#[$doc])* $Kind = $number,)+
        }

        impl PrimitiveKind {
            /// Every type, in the order of the discriminants.
            pub const ALL: [Self; [$($number),+].len()] = [$(Self::$Kind),+];

            /// The lowercase name, as in the CLI and in [`PrimitiveId::of`](crate::PrimitiveId::of).
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$Kind => $name,)+ }
            }

            /// What the type is for.
            pub const fn purpose(self) -> Purpose {
                match self { $(Self::$Kind => Purpose::$Purpose,)+ }
            }

            /// Whether the entries of one primitive are distributed over all partitions by key. A primitive of any other
            /// type is stored on the partition of its name.
            pub const fn is_keyed(self) -> bool {
                match self { $(Self::$Kind => $keyed,)+ }
            }
        }
    };
}

kinds! {
    /// A 64-bit signed number.
    Counter = 1, "counter", Data, keyed: false;
    /// One versioned byte string.
    Value = 2, "value", Data, keyed: false;
    /// A map from strings to byte strings, distributed over all partitions by key.
    Map = 3, "map", Data, keyed: true;
    /// A set of strings, distributed over all partitions by element.
    Set = 4, "set", Data, keyed: true;
    /// A read-write lock with fencing tokens.
    Lock = 5, "lock", Coordination, keyed: false;
    /// A leader election.
    Election = 6, "election", Coordination, keyed: false;
    /// A map from strings to sets of strings, distributed over all partitions by key.
    MultiMap = 7, "multimap", Data, keyed: true;
    /// A map from strings to small maps, distributed over all partitions by key.
    Hash = 8, "hash", Data, keyed: true;
    /// A sequence of byte strings.
    List = 9, "list", Data, keyed: false;
    /// A map whose entries also have a permanent index.
    IndexedMap = 10, "indexed-map", Data, keyed: false;
    /// A queue of byte strings, which are delivered until they are acknowledged.
    Queue = 11, "queue", Messaging, keyed: false;
    /// A number of permits, with fencing tokens.
    Semaphore = 12, "semaphore", Coordination, keyed: false;
    /// Byte keys in order, with their history.
    Keyspace = 13, "keyspace", Data, keyed: false;
    /// A log of messages with subjects, which consumers read at their own pace.
    Stream = 14, "stream", Messaging, keyed: false;
    /// A set of items that can only be tested, in a few bits for each.
    Bloom = 15, "bloom", Statistics, keyed: false;
    /// The estimated number of different items.
    HyperLogLog = 16, "hyperloglog", Statistics, keyed: false;
    /// The estimated count of each item.
    CountMin = 17, "count-min", Statistics, keyed: false;
    /// The most frequent items.
    TopK = 18, "top-k", Statistics, keyed: false;
    /// The estimated distribution of numbers.
    TDigest = 19, "t-digest", Statistics, keyed: false;
    /// Large byte strings under names.
    Objects = 20, "objects", Data, keyed: false;
}

impl PrimitiveKind {
    /// The type with this discriminant, or `None` if there is none.
    pub fn from_number(number: u32) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.number() == number)
    }

    /// The discriminant.
    pub const fn number(self) -> u32 {
        self as u32
    }
}

impl fmt::Display for PrimitiveKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for PrimitiveKind {
    type Err = Error;

    /// Parses the lowercase name.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`] for any other string. The message lists the valid names.
    fn from_str(text: &str) -> Result<Self, Error> {
        Self::ALL.into_iter().find(|kind| kind.as_str() == text).ok_or_else(|| {
            let known = Self::ALL.map(Self::as_str).join(", ");
            Error::new(ErrorCode::Invalid, format!("unknown primitive type \"{text}\": use one of {known}"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_every_name_and_number() {
        for kind in PrimitiveKind::ALL {
            assert_eq!(kind.as_str().parse::<PrimitiveKind>().unwrap(), kind);
            assert_eq!(PrimitiveKind::from_number(kind.number()), Some(kind));
        }
        for unknown in [0, 99] {
            assert_eq!(PrimitiveKind::from_number(unknown), None);
        }
    }

    #[test]
    fn unknown_type_error_lists_valid_names() {
        let error = "table".parse::<PrimitiveKind>().unwrap_err();
        assert_eq!(error.code(), ErrorCode::Invalid);
        assert!(error.to_string().contains("counter, value, map, set, lock, election"), "{error}");
    }
}
