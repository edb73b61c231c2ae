//! The field of a request that an error is about.

use std::fmt;

/// A field that the message of an error names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidField {
    /// The name, as in the message.
    pub name: String,
    /// The numbers, if the value is out of range.
    pub range: Option<OutOfRange>,
}

/// A value and the bounds that it violates. Both bounds are allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutOfRange<T = u64> {
    /// The value in the request.
    pub value: T,
    /// The minimum.
    pub min: T,
    /// The maximum.
    pub max: T,
}

/// The text that follows the name of the field in a message.
impl<T: fmt::Display> fmt::Display for OutOfRange<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "is {}: use {} to {}", self.value, self.min, self.max)
    }
}
