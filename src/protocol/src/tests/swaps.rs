//! Swaps of a voter with a learner in the same zone.

use bytes::Bytes;
use synod_effort::by_effort;
use synod_types::MemberId;

use super::{Group, MS};
use crate::membership::Swap;
use crate::{Change, Membership, ProtocolKind, Rejected};

/// The protocol, the number of voters, and the accept quorum.
type Shape = (ProtocolKind, u64, u32);

const SHAPES: [Shape; 3] =
    [(ProtocolKind::Raft, 3, 0), (ProtocolKind::Paxos, 3, 0), (ProtocolKind::Paxos, 5, 2)];

/// A group that member 1 leads, and the swap of its last voter with a learner that has caught up.
fn with_learner((kind, voters, accept_quorum): Shape, seed: u64) -> (Group, Swap) {
    let mut group = Group::new(kind, seed);
    group.bootstrap(voters, accept_quorum);
    group.run(50 * MS);
    let number = group.add_member();
    let learner = MemberId(number as u64);
    let change = Change::AddLearner { member: learner, context: Bytes::new() };
    group.call(1, |protocol, _| protocol.change(&change)).unwrap().unwrap();
    group.run_until(|group| group.members[number].applied.index == group.history.last());
    group.run(200 * MS);
    (group, Swap { learner, voter: MemberId(voters) })
}

fn current_swap(group: &Group, number: usize) -> Option<Swap> {
    group.members[number].protocol.as_ref()?.current_swap()
}

/// Calls `fault` after each event of a swap, in a run of its own. The group must then end or abandon the swap, and serve requests.
fn after_each_event(shape: Shape, seed: u64, fault: impl Fn(&mut Group)) {
    let mut was_reported = false;
    for events in 0.. {
        let (mut group, swap) = with_learner(shape, seed);
        let old = group.history.membership.clone();
        let voters = (1..shape.1).map(MemberId).chain([swap.learner]);
        let new = Membership { accept_quorum: shape.2, ..Membership::of_voters(voters) };
        let delays: Vec<_> = (0..group.members.len()).map(|_| group.pick(&[MS, 2 * MS, 9 * MS])).collect();
        group.route = Box::new(move |message| Some(delays[message.to.get() as usize]));
        group.call(1, |protocol, _| protocol.swap(swap)).unwrap().unwrap();
        group.propose(1).unwrap();
        for _ in 0..events {
            group.step(u64::MAX);
        }
        was_reported |= current_swap(&group, 1) == Some(swap);
        let has_ended =
            new.voters.iter().all(|it| group.members[it.get() as usize].applied.membership == new);
        fault(&mut group);
        assert!(
            (0..100).any(|_| serves(&mut group)),
            "{shape:?}, seed {seed}, {events} events:\n{}",
            group.describe()
        );
        assert!([old, new].contains(&group.history.membership), "{:?}", group.history.membership);
        if has_ended {
            return assert!(was_reported);
        }
    }
}

/// Whether a leader without a swap confirms a read and commits a write.
fn serves(group: &mut Group) -> bool {
    let leader = group.leader().filter(|leader| group.read(*leader));
    let written = leader.and_then(|leader| group.propose(leader));
    group.run(100 * MS);
    leader.zip(written).is_some_and(|(leader, index)| {
        let member = &group.members[leader];
        member.applied.index >= index && member.reads.is_empty() && current_swap(group, leader).is_none()
    })
}

#[test]
fn group_survives_the_loss_of_any_zone_at_each_step_of_a_swap() {
    for (seed, shape) in (0..by_effort(3, 90)).zip(SHAPES.into_iter().cycle()) {
        let last = shape.1 as usize;
        for zone in [&[1][..], &[2], &[last, last + 1]] {
            after_each_event(shape, seed, |group| {
                zone.iter().for_each(|number| group.lose(*number));
            });
        }
    }
}

#[test]
fn swap_ends_after_all_members_restart_from_snapshots_without_the_leader() {
    for (seed, shape) in (0..by_effort(3, 90)).zip(SHAPES.into_iter().cycle()) {
        after_each_event(shape, seed, |group| {
            group.lose(1);
            for number in 2..group.members.len() {
                group.members[number].save_snapshot();
                group.crash(number);
                group.start(number);
            }
        });
    }
}

#[test]
fn leader_and_learner_alone_do_not_commit_a_swap() {
    for shape in SHAPES {
        let (mut group, swap) = with_learner(shape, 1);
        group.partition(&[1, swap.learner.get() as usize]);
        group.call(1, |protocol, _| protocol.swap(swap)).unwrap().unwrap();
        group.run_until(|group| group.leader() > Some(1));
        assert_eq!(group.history.membership.learners, [swap.learner]);
    }
}

#[test]
fn swap_requires_a_learner_and_a_voter_that_does_not_lead() {
    for shape in &SHAPES[..2] {
        let (mut group, valid) = with_learner(*shape, 1);
        let mut propose = |number, swap| group.call(number, |protocol, _| protocol.swap(swap)).unwrap();
        for (learner, voter) in [(4, 1), (4, 4), (4, 9), (2, 3), (9, 3)] {
            let swap = Swap { learner: MemberId(learner), voter: MemberId(voter) };
            assert!(matches!(propose(1, swap), Err(Rejected::Invalid(_))), "{swap:?}");
        }
        assert_eq!(propose(2, valid), Err(Rejected::NotLeader));
        propose(1, valid).unwrap();
        assert_eq!(propose(1, valid), Err(Rejected::Busy));
    }
}
