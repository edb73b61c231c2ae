//! Members of simulated partitions.

use std::collections::BTreeSet;

use synod_proto::types::v1::{Limits, Member};

/// A partition: its group ("namespace/name") and its number.
pub(super) type Partition = (String, u32);

#[derive(Default)]
pub(super) struct Membership {
    pub(super) members: Vec<Member>,
    /// The members that have data.
    pub(super) started: BTreeSet<u64>,
    pub(super) leader: u64,
    pub(super) term: u64,
    pub(super) limits: Option<Limits>,
}

impl Membership {
    pub(super) fn holds_data(&self, id: u64) -> bool {
        self.started.contains(&id) && self.members.iter().any(|member| member.id == id)
    }

    /// Starts an initial member. As soon as a majority has started, the first of them becomes the leader.
    pub(super) fn start(&mut self, id: u64) {
        self.started.insert(id);
        if self.leader == 0 && self.started.len() > self.members.len() / 2 {
            self.take_over(self.started.first().copied().unwrap_or_default());
        }
    }

    /// Starts a member again. The only one leads at once, and so does one that completes a majority without a leader.
    pub(super) fn restart(&mut self, id: u64, runs: impl Fn(&str) -> bool) {
        let running =
            self.members.iter().filter(|it| runs(&it.node) && self.started.contains(&it.id)).count();
        if (self.members.len() == 1 || self.leader == 0 && running > self.members.len() / 2)
            && self.holds_data(id)
        {
            self.take_over(id);
        }
    }

    /// Gives a member the data of the partition, if there is a leader.
    pub(super) fn replicate_to(&mut self, id: u64) {
        if self.leader != 0 && self.members.iter().any(|member| member.id == id) {
            self.started.insert(id);
        }
    }

    /// Makes a member the leader in a new term.
    pub(super) fn take_over(&mut self, id: u64) {
        self.leader = id;
        self.term += 1;
    }

    /// Removes the data of a member. Without a majority, the partition has no leader.
    pub(super) fn lose(&mut self, id: u64) {
        self.started.remove(&id);
        let remaining = self.members.iter().filter(|member| self.started.contains(&member.id)).count();
        if remaining <= self.members.len() / 2 {
            self.leader = 0;
        }
    }

    /// Recovers the partition from one member, which gets a new ID.
    pub(super) fn recover(&mut self, survivor: u64, id: u64) {
        self.members.retain(|member| member.id == survivor);
        self.members.iter_mut().for_each(|member| member.id = id);
        self.started = BTreeSet::from([id]);
        self.take_over(id);
    }
}
