//! One run: random faults and requests, then a check that the group recovers.

use std::time::Duration;

use bytes::Bytes;
use synod_types::MemberId;

use super::member::store;
use super::{Group, MS};
use crate::membership::Swap;
use crate::{Change, Options, Persist, ProtocolKind};

/// Maximum number of members in a run, including removed ones.
const MEMBERS_MAX: usize = 7;

pub(super) fn run(kind: ProtocolKind, seed: u64) -> Group {
    let mut group = Group::new(kind, seed);
    group.options = Options {
        tick: Duration::from_millis(60),
        election_ticks: 4,
        lease: Duration::from_millis(100 * group.draw(3)),
        campaign_stagger: Duration::from_millis(20),
        append_bytes_max: 10 + group.draw(100),
        appends_in_flight_max: 1 + group.draw(8) as usize,
        ..Options::default()
    };
    let (voters, accept_quorum) = match kind {
        ProtocolKind::Raft => (1 + group.draw(5), 0),
        ProtocolKind::Log => (group.pick(&[1, 2, 2, 3]), 0),
        ProtocolKind::Paxos => (group.pick(&[1, 2, 3, 4, 4, 5, 5]), group.pick(&[0, 1, 2, 2, 2, 3])),
    };
    group.bootstrap(voters, accept_quorum);
    group.loss = [15, 10, 50].map(|most| group.draw(2) * group.draw(most));
    for _ in 0..70 {
        group.request();
        group.inject_fault();
        let longest = group.pick(&[2, 30, 100, 400]);
        let pause = group.draw(longest * MS);
        group.run(pause);
    }
    group.loss = [0; 3];
    group.heal();
    // With `Log`, a member whose removal was abandoned returns after 10 seconds.
    assert!((0..150).any(|_| group.serves()), "the group does not recover:\n{}", group.describe());
    group
}

impl Group {
    pub(super) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.draw(choices.len() as u64) as usize]
    }

    fn any_member(&mut self) -> usize {
        1 + self.draw(self.members.len() as u64 - 1) as usize
    }

    /// Sends a request to all members, so that replaced leaders receive it too.
    fn request(&mut self) {
        let (request, other) = (self.draw(16), MemberId(self.any_member() as u64));
        for number in 1..self.members.len() {
            match request {
                0..5 => drop(self.propose(number)),
                5..8 => self.change_members(number, other),
                8 => drop(self.call(number, |protocol, _| protocol.transfer(other))),
                _ => drop(self.read(number)),
            }
        }
    }

    fn change_members(&mut self, number: usize, other: MemberId) {
        let learners = &self.members[number].applied.membership.learners;
        let ready = learners.iter().copied().find(|learner| self.members[learner.get() as usize].has_data());
        let change = match ready {
            Some(learner) if self.kind != ProtocolKind::Log && self.draw(3) > 0 => {
                self.call(number, |protocol, _| protocol.swap(Swap { learner, voter: other }));
                return;
            }
            Some(learner) => Change::Promote(learner),
            None if self.members.len() > MEMBERS_MAX || self.draw(2) == 0 => Change::Remove(other),
            None => Change::AddLearner { member: MemberId(self.members.len() as u64), context: Bytes::new() },
        };
        let result = self.call(number, |protocol, _| protocol.change(&change));
        if matches!((change, result), (Change::AddLearner { .. }, Some(Ok(_)))) {
            self.add_member();
        }
    }

    fn inject_fault(&mut self) {
        let any = self.any_member();
        let number = self.leader().filter(|_| self.draw(2) == 0).unwrap_or(any);
        match self.draw(28) {
            0 => self.cut_power(number),
            1 | 2 => {
                self.cut_power(number);
                self.start(number);
            }
            3 => self.partition(&[number, any]),
            4 => {
                self.partition(&[number]);
                self.suspect(number);
            }
            5 => {
                let cuts = (0..4).fold(0, |cuts, _| cuts << 16 | self.draw(1 << 16) & self.draw(1 << 16));
                self.route = Box::new(move |message| {
                    (cuts >> (message.from.get() * 8 + message.to.get()) & 1 == 0).then_some(MS)
                });
            }
            6 => self.suspect(number),
            7 => self.members[number].sync = self.draw(600 * MS),
            8 | 9 => self.members[number].save_snapshot(),
            10 => {
                let keep_from = self.members[number].applied.index;
                self.call(number, |protocol, _| protocol.compact(keep_from, 0));
            }
            11..15 => self.heal(),
            // With Raft, a removed member can still be needed until the others have stored the commit index.
            15..22 if self.kind != ProtocolKind::Raft => self.delete_removed(),
            _ => {}
        }
    }

    /// Stops a member in the middle of a write.
    fn cut_power(&mut self, number: usize) {
        let kept = self.draw(3) as usize;
        if let Some((_, mut persist)) = self.members[number].writes.pop_front() {
            persist.entries.truncate(kept);
            store(&mut self.members[number].disk, Persist { hard_state: None, ..persist });
        }
        self.crash(number);
    }

    /// Permanently stops the members whose removal the leader has applied.
    fn delete_removed(&mut self) {
        if self.leader().is_none_or(|leader| self.members[leader].applied.index < self.history.last()) {
            return;
        }
        let all = self.history.membership.all();
        for number in (1..self.members.len()).filter(|number| !all.contains(&MemberId(*number as u64))) {
            self.members[number].is_deleted = self.members[number].has_data();
            self.crash(number);
        }
    }

    fn heal(&mut self) {
        self.partition(&[]);
        for number in 1..self.members.len() {
            self.members[number].sync = MS;
            self.start(number);
        }
    }

    /// Whether a read is confirmed and a write reaches all members within 100 ms. All voters must be backups again.
    fn serves(&mut self) -> bool {
        let leader = self.leader().filter(|leader| self.read(*leader));
        let written = leader.and_then(|leader| self.propose(leader));
        self.run(100 * MS);
        let (Some(leader), Some(index)) = (leader, written) else { return false };
        let membership = &self.history.membership;
        self.members[leader].reads.is_empty()
            && membership
                .all()
                .iter()
                .all(|member| self.members[member.get() as usize].applied.index >= index)
            && (self.kind != ProtocolKind::Log || self.register.members == membership.voters)
    }
}
