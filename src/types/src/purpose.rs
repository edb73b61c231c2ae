//! What the primitive types are for. Help and reference group them by purpose.

use crate::PrimitiveKind;

/// The purpose of a primitive type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Purpose {
    /// Storing data.
    Data,
    /// Coordinating processes.
    Coordination,
    /// Passing messages between processes.
    Messaging,
    /// Estimates about many values, in little space.
    Statistics,
}

impl Purpose {
    /// Every purpose, in the order of help and reference.
    pub const ALL: [Self; 4] = [Self::Data, Self::Coordination, Self::Messaging, Self::Statistics];

    /// The title of the group.
    pub const fn title(self) -> &'static str {
        match self {
            Self::Data => "Data",
            Self::Coordination => "Coordination",
            Self::Messaging => "Queues and streams",
            Self::Statistics => "Statistics",
        }
    }

    /// The primitive types with this purpose.
    pub fn kinds(self) -> impl Iterator<Item = PrimitiveKind> {
        PrimitiveKind::ALL.into_iter().filter(move |kind| kind.purpose() == self)
    }
}
