//! The configuration of a group that runs the [`Log`](crate::primary_backup::Log) protocol.
//!
//! It is stored in a register outside the group, which changes only by compare-and-swap. So the group itself needs no
//! majority to agree on it.

use synod_types::{MemberId, Term};

/// Which members must store a write before it is acknowledged, and which of them is the primary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Configuration {
    /// Increases by one with each change.
    pub epoch: u64,
    /// The term of the primary. Increases whenever another member becomes the primary, or the same one again.
    pub term: Term,
    /// The member that accepts writes.
    pub primary: MemberId,
    /// The primary and its backups, sorted. Each of them has every committed entry. A configuration without members
    /// is a fence: it ends all earlier terms, and no member leads in its own.
    pub members: Vec<MemberId>,
}

impl Configuration {
    /// The configuration of a new group. All members start with the bootstrap snapshot, which has term 1.
    pub fn initial(members: impl IntoIterator<Item = MemberId>) -> Self {
        let mut members: Vec<_> = members.into_iter().collect();
        members.sort_unstable();
        members.dedup();
        let primary = members.first().copied().unwrap_or_default();
        Self { epoch: 1, term: Term(2), primary, members }
    }

    /// Whether this configuration can replace `current` in the register. Everything that changes the register must check
    /// this and write the result in one atomic step.
    pub fn can_replace(&self, current: &Self) -> bool {
        current.epoch.checked_add(1) == Some(self.epoch)
    }

    /// The next configuration, with the same primary and these members.
    pub(crate) fn with_members(&self, members: impl IntoIterator<Item = MemberId>) -> Self {
        let mut members: Vec<_> = members.into_iter().collect();
        members.sort_unstable();
        Self { epoch: self.epoch.saturating_add(1), members, ..self.clone() }
    }

    /// The next configuration, in which `primary` leads in this term.
    pub(crate) fn with_primary(&self, primary: MemberId, term: Term) -> Self {
        Self { epoch: self.epoch.saturating_add(1), term, primary, members: self.members.clone() }
    }

    /// The configuration without a member.
    pub(crate) fn without(mut self, member: MemberId) -> Self {
        self.members.retain(|other| *other != member);
        self
    }
}
