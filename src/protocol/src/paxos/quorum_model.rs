//! A model of elections and commits with flexible quorums, across a membership change. It checks that a term has one leader,
//! and that this leader has every entry that was committed in an earlier term.
//!
//! `stateright` explores all states. The sizes of the quorums are those of the code.
//!
//! | in the model | in the code |
//! |---|---|
//! | `Event::Elect` | `Paxos::answer_candidate`, `Paxos::can_elect` |
//! | `Event::Commit` | `Replication::advance_commit`, `Paxos::write_quorums` |
//! | `Group::voters` | `Paxos::voters_of_log` |
//!
//! **Not modeled:** time, disks and single messages. An election is one step, and an append contains the whole log. The
//! simulation in the `tests` module covers these.

use stateright::{Checker as _, HasDiscoveries, Model, Property};
use synod_effort::by_effort;
use synod_types::Quorums;

const SAFE: &str = "each term has one leader, with all earlier commits";
const CONTINUES: &str = "a later leader commits after the change";

const MEMBERS: usize = 5;
const TERM_MAX: u8 = 2;
const ENTRIES_MAX: usize = 2;

/// A set of members, one bit each.
type Set = u8;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Design {
    Implemented,
    /// A majority elects a leader, although it need not intersect an accept quorum.
    MajorityElects,
    /// Only the new voters count as soon as a change is in the log. This is safe with majorities.
    OnlyNewVoters,
    /// Only the old voters count until a change is committed.
    OnlyOldVoters,
}

struct Group {
    design: Design,
    accept_quorum: u32,
    old: Set,
    new: Set,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Member {
    term: u8,
    leads: bool,
    /// The terms of the entries. The first entry of term 1 is the membership change.
    log: [u8; ENTRIES_MAX + 1],
    length: usize,
    commit: usize,
}

impl Member {
    fn last(&self) -> (u8, usize) {
        (self.log.into_iter().max().unwrap(), self.length)
    }

    const fn append(&mut self) {
        self.log[self.length] = self.term;
        self.length += 1;
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    members: [Member; MEMBERS],
    /// The log of the first leader as each member has acknowledged it. An acknowledgment can arrive late.
    matched: [usize; MEMBERS],
    /// The number of entries that the first leader has committed.
    committed: usize,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Event {
    Append,
    Copy { from: usize, to: usize },
    Commit { leader: usize, length: usize },
    Elect { candidate: usize, supporters: Set },
}

fn set_of(contains: impl Fn(usize) -> bool) -> Set {
    (0..MEMBERS).filter(|member| contains(*member)).map(|member| 1 << member).sum()
}

impl Group {
    fn voters(&self, member: &Member) -> [Set; 2] {
        match self.design {
            _ if member.log[0] != 1 => [self.old; 2],
            _ if member.commit > 0 => [self.new; 2],
            Design::OnlyNewVoters => [self.new; 2],
            Design::OnlyOldVoters => [self.old; 2],
            _ => [self.old, self.new],
        }
    }

    fn is_quorum(&self, member: &Member, agreeing: Set, elects: bool) -> bool {
        self.voters(member).into_iter().all(|voters| {
            let accept_quorum =
                if elects && self.design == Design::MajorityElects { 0 } else { self.accept_quorum };
            let sizes = Quorums::of(voters.count_ones() as usize, accept_quorum);
            (voters & agreeing).count_ones() as usize >= if elects { sizes.election } else { sizes.write }
        })
    }
}

impl Model for Group {
    type State = State;
    type Action = Event;

    /// Member 0 leads in term 1.
    fn init_states(&self) -> Vec<State> {
        let mut state =
            State { members: [Member { term: 1, ..Member::default() }; MEMBERS], ..State::default() };
        state.members[0].leads = true;
        vec![state]
    }

    fn actions(&self, state: &State, events: &mut Vec<Event>) {
        let all = &state.members;
        events.extend((all[0].term == 1 && all[0].length < ENTRIES_MAX).then_some(Event::Append));
        for (number, member) in all.iter().enumerate() {
            if member.term < TERM_MAX {
                let willing =
                    set_of(|voter| all[voter].term < TERM_MAX && all[voter].last() <= member.last());
                let sets = (0..=willing).filter(|set| set & !willing == 0 && set >> number & 1 == 1);
                let sets = sets.filter(|set| self.is_quorum(member, *set, true));
                events.extend(sets.map(|supporters| Event::Elect { candidate: number, supporters }));
            }
            if !member.leads {
                continue;
            }
            let followers = (0..MEMBERS).filter(|to| *to != number && all[*to].term <= member.term);
            events.extend(followers.map(|to| Event::Copy { from: number, to }));
            for length in
                (member.commit + 1..=member.length).filter(|length| member.log[length - 1] == member.term)
            {
                let has = |voter: usize| {
                    all[voter].log[length - 1] == member.term
                        || (member.term == 1 && state.matched[voter] >= length)
                };
                events.extend(
                    self.is_quorum(member, set_of(has), false)
                        .then_some(Event::Commit { leader: number, length }),
                );
            }
        }
    }

    fn next_state(&self, state: &State, event: Event) -> Option<State> {
        let mut next = state.clone();
        let all = &mut next.members;
        match event {
            Event::Append => all[0].append(),
            Event::Copy { from, to } => {
                all[to] =
                    Member { leads: false, commit: all[from].commit.max(all[to].commit).min(1), ..all[from] };
                if all[from].term == 1 {
                    next.matched[to] = all[from].length;
                }
            }
            Event::Commit { leader, length } => {
                all[leader].commit = length;
                if all[leader].term == 1 {
                    next.committed = length;
                }
            }
            Event::Elect { candidate, supporters } => {
                for voter in (0..MEMBERS).filter(|voter| supporters >> voter & 1 == 1) {
                    (all[voter].term, all[voter].leads) = (TERM_MAX, voter == candidate);
                }
                all[candidate].append();
            }
        }
        if all[0].term > 1 {
            next.matched = [0; MEMBERS];
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        fn successors(state: &State) -> impl Iterator<Item = &Member> {
            state.members.iter().filter(|member| member.leads && member.term > 1)
        }
        vec![
            Property::always(SAFE, |_, state: &State| {
                let has_all = |leader: &Member| leader.log[..state.committed].iter().all(|term| *term == 1);
                successors(state).count() <= 1 && successors(state).all(has_all)
            }),
            Property::sometimes(CONTINUES, |_, state: &State| {
                successors(state).any(|leader| leader.commit > ENTRIES_MAX)
            }),
        ]
    }
}

#[test]
fn quorums_of_one_membership_intersect() {
    assert_eq!(Quorums::of(5, 2), Quorums { write: 2, election: 4 });
    for (voters, accept_quorum) in (1..=9).flat_map(|voters| (0..=10).map(move |accept| (voters, accept))) {
        let Quorums { write, election } = Quorums::of(voters, accept_quorum);
        assert!(
            write + election > voters && (write..=voters).contains(&election),
            "{accept_quorum} of {voters}"
        );
    }
}

#[test]
fn later_leader_has_all_committed_entries() {
    for (accept_quorum, old, new) in [
        (2, 0b01111, 0b11111),
        (2, 0b11111, 0b01111),
        (1, 0b01111, 0b11111),
        (3, 0b11111, 0b01111),
        (0, 0b00111, 0b01011),
        (2, 0b01111, 0b10111),
    ] {
        let group = Group { design: Design::Implemented, accept_quorum, old, new };
        let checker = group.checker().target_state_count(by_effort(30_000, usize::MAX)).spawn_bfs().join();
        eprintln!("{accept_quorum} of {old:05b}, then of {new:05b}: {} states", checker.unique_state_count());
        checker.assert_properties();
    }
}

#[test]
fn quorums_that_do_not_intersect_lose_committed_entries() {
    for design in [Design::MajorityElects, Design::OnlyNewVoters, Design::OnlyOldVoters] {
        let group = Group { design, accept_quorum: 2, old: 0b01111, new: 0b11111 };
        let checker = group.checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
        let path = checker.discovery(SAFE).unwrap_or_else(|| panic!("no lost entry found for {design:?}"));
        eprintln!("{design:?}: {:?}", path.into_actions());
    }
}
