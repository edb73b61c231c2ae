//! What is known about the fencing token of a grant.

/// An inclusive range that contains a fencing token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct FenceRange {
    least: u64,
    most: u64,
}

impl FenceRange {
    /// Any fencing token that is at least `least`.
    pub(super) const fn from(least: u64) -> Self {
        Self { least, most: u64::MAX }
    }

    pub(super) const fn least(self) -> u64 {
        self.least
    }

    /// Whether the fencing token is known to be this one.
    pub(super) const fn is(self, fence: u64) -> bool {
        self.least == fence && self.most == fence
    }

    /// Whether the fencing token is still unknown and can be this one.
    pub(super) const fn can_turn_out_to_be(self, fence: u64) -> bool {
        self.least <= fence && fence <= self.most && self.least != self.most
    }

    /// The intersection with the range from `least` to `most`; `None` if it is empty.
    pub(super) fn within(self, least: u64, most: u64) -> Option<Self> {
        let range = Self { least: self.least.max(least), most: self.most.min(most) };
        (range.least <= range.most).then_some(range)
    }
}
