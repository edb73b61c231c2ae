//! How users see the options of primitives in JSON.

use serde::Serializer;

use crate::primitive::v1::eviction::Policy;

impl Policy {
    /// The name that users know.
    pub const fn name(self) -> &'static str {
        match self {
            Self::LeastRecentlyUsed => "least-recently-used",
            Self::LeastFrequentlyUsed => "least-frequently-used",
            Self::Oldest => "oldest",
        }
    }
}

pub(crate) fn is_unset<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Writes the name of an eviction policy instead of its number.
pub(crate) fn policy<S: Serializer>(number: &i32, serializer: S) -> Result<S::Ok, S::Error> {
    match Policy::try_from(*number) {
        Ok(policy) => serializer.serialize_str(policy.name()),
        Err(_) => serializer.serialize_i32(*number),
    }
}
