//! Which members must agree.

use synod_types::{LogIndex, MemberId};

/// A number of members out of a set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Quorum {
    pub(crate) members: Vec<MemberId>,
    pub(crate) needed: usize,
}

impl Quorum {
    /// Whether enough members agree.
    pub(crate) fn is_reached(&self, agrees: &dyn Fn(MemberId) -> bool) -> bool {
        self.members.iter().filter(|member| agrees(**member)).count() >= self.needed
    }

    /// The last entry that enough members have.
    pub(super) fn last_stored(&self, matched: &dyn Fn(MemberId) -> LogIndex) -> LogIndex {
        let indexes = self.members.iter().map(|member| matched(*member));
        indexes.filter(|index| self.is_reached(&|member| matched(member) >= *index)).max().unwrap_or_default()
    }
}
