//! The usage of a primitive on several partitions.

use crate::primitive::v1::Usage;

impl Usage {
    /// The sum of two parts. It is unknown if that of one part is, because its node is too old.
    pub fn sum(one: Option<Self>, other: Option<Self>) -> Option<Self> {
        let (one, other) = one.zip(other)?;
        // Only maps, sets, multimaps and hashes have several parts.
        let length = one.length.zip(other.length).map(|(one, other)| one + other);
        Some(Self { bytes: one.bytes + other.bytes, length, ..one })
    }
}
