//! The members of a group, and how they change.

use bytes::Bytes;
use synod_types::MemberId;

use crate::Rejected;

/// The members of a group, as configured by the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// The voters. Commits and elections need a quorum of them.
    pub voters: Vec<MemberId>,
    /// Members that receive the log and do not vote.
    pub learners: Vec<MemberId>,
    /// During joint consensus: the voters of the old configuration, whose majority is needed as well.
    pub voters_outgoing: Vec<MemberId>,
    /// Members that become learners when joint consensus ends.
    pub learners_next: Vec<MemberId>,
    /// Whether the leader ends joint consensus automatically.
    pub auto_leave: bool,
    /// With Paxos: how many voters must store an entry; see [`Quorums`](synod_types::Quorums). 0 means a majority, and is the
    /// value with other protocols. It never changes after the bootstrap.
    pub accept_quorum: u32,
}

impl Membership {
    /// A membership with voters only, as at bootstrap.
    pub fn of_voters(voters: impl IntoIterator<Item = MemberId>) -> Self {
        let mut voters: Vec<_> = voters.into_iter().collect();
        voters.sort_unstable();
        voters.dedup();
        Self { voters, ..Self::default() }
    }

    /// All members in any role, sorted by ID.
    pub fn all(&self) -> Vec<MemberId> {
        let mut all: Vec<_> = [&self.voters, &self.learners, &self.voters_outgoing, &self.learners_next]
            .into_iter()
            .flatten()
            .copied()
            .collect();
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Checks whether a change is valid. `leader` proposes it.
    pub(crate) fn check(&self, change: &Change, leader: MemberId) -> Result<(), Rejected> {
        let problem = match change {
            Change::AddLearner { member, .. } if self.all().contains(member) => "is already a member",
            Change::AddLearner { .. } => return Ok(()),
            Change::Promote(member) if !self.learners.contains(member) => "is not a learner",
            Change::Promote(_) => return Ok(()),
            Change::Remove(member) if !self.all().contains(member) => "is not a member",
            Change::Remove(member) if self.voters == [*member] => "is the last voter",
            Change::Remove(member) if *member == leader => "is the leader: transfer leadership first",
            Change::Remove(_) => return Ok(()),
        };
        let (Change::AddLearner { member, .. } | Change::Promote(member) | Change::Remove(member)) = change;
        Err(Rejected::Invalid(format!("member {member} {problem}")))
    }

    /// Checks whether a swap is valid. `leader` proposes it.
    pub(crate) fn check_swap(&self, Swap { learner, voter }: Swap, leader: MemberId) -> Result<(), Rejected> {
        self.check(&Change::Promote(learner), leader)?;
        if !self.voters.contains(&voter) {
            return Err(Rejected::Invalid(format!("member {voter} is not a voter")));
        }
        self.check(&Change::Remove(voter), leader)
    }
}

/// A membership change in which a learner takes the place of a voter. Until it has ended, every decision needs a quorum of the
/// old voters and one of the new voters. Neither set has both members, so their common failure counts as one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Swap {
    /// The member that becomes a voter.
    pub learner: MemberId,
    /// The member that is removed.
    pub voter: MemberId,
}

impl Swap {
    /// The swap that leads from one set of voters to another, if each has a member that the other lacks.
    pub(crate) fn between(old: &[MemberId], new: &[MemberId]) -> Option<Self> {
        let learner = *new.iter().find(|member| !old.contains(member))?;
        Some(Self { learner, voter: *old.iter().find(|member| !new.contains(member))? })
    }
}

/// A membership change. It affects one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds a learner.
    AddLearner {
        /// The new member.
        member: MemberId,
        /// Application data about the member, stored with the entry. Opaque to the protocol.
        context: Bytes,
    },
    /// Makes a learner a voter.
    Promote(MemberId),
    /// Removes a voter or learner.
    Remove(MemberId),
}
